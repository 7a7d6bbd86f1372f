//! The space on this node's volumes and on its mirror's, and when each of them is full.

use crate::config::{NodeConfig, OldSegments};
use crate::node::process::beat;
use kms_audit::{Space, SpaceForecast, SpaceHistory};
use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Time between two samples.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a mirror's report takes precedence over less urgent ones, which may come from a second mirror.
const REPORT_PRECEDENCE: Duration = Duration::from_secs(10);

/// The volumes that the audit log can fill.
#[derive(Debug)]
pub(crate) struct Volumes {
    own: Vec<OwnVolume>,
    /// Stays when the reports stop, because a mirror whose volume is full sends none.
    mirror: Mutex<Option<(Instant, SpaceForecast)>>,
}

#[derive(Debug)]
struct OwnVolume {
    name: &'static str,
    directory: PathBuf,
    /// `None` while the volume cannot be measured.
    forecast: Mutex<Option<SpaceForecast>>,
}

impl Volumes {
    /// Lists the volumes of a node. The directory of the audit log must exist.
    pub(super) fn new(config: &NodeConfig) -> Self {
        let mut own = vec![OwnVolume::new("data", &config.data_dir)];

        let audit = super::directory(&config.data_dir);
        if device(&audit) != device(&config.data_dir) {
            own.push(OwnVolume::new("audit", &audit));
        }
        if let OldSegments::MoveTo(archive) = &config.audit.old_segments {
            own.push(OwnVolume::new("archive", archive));
        }
        Self { own, mirror: Mutex::new(None) }
    }

    /// Returns the latest forecast for each volume, with the volume's name.
    pub(crate) fn forecasts(&self) -> Vec<(&'static str, SpaceForecast)> {
        let own = self.own.iter().filter_map(|volume| Some((volume.name, (*volume.forecast.lock())?)));
        let mirror = self.mirror.lock().map(|(_, forecast)| ("mirror", forecast));
        own.chain(mirror).collect()
    }

    /// Processes what a mirror reports about its volume. Of several mirrors, the most urgent one counts.
    pub(crate) fn report_mirror(&self, forecast: SpaceForecast, now: Instant) {
        let urgency = |forecast: &SpaceForecast| (forecast.full_in.unwrap_or(Duration::MAX), forecast.space.free);

        let mut mirror = self.mirror.lock();
        let is_outranked = mirror.is_some_and(|(at, former)| {
            now.duration_since(at) < REPORT_PRECEDENCE && urgency(&former) < urgency(&forecast)
        });
        if !is_outranked {
            *mirror = Some((now, forecast));
        }
    }

    /// Samples the node's own volumes until it stops. A volume that hangs does not delay the others.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(futures::future::join_all(self.own.iter().map(OwnVolume::watch))).await;
    }
}

impl OwnVolume {
    fn new(name: &'static str, directory: &Path) -> Self {
        Self { name, directory: directory.to_owned(), forecast: Mutex::new(None) }
    }

    async fn watch(&self) {
        let start = Instant::now();
        let mut history = SpaceHistory::default();
        loop {
            let directory = self.directory.clone();
            let forecast = match tokio::task::spawn_blocking(move || Space::of(&directory)).await {
                Ok(Ok(space)) => {
                    history.add(start.elapsed(), space);
                    history.forecast(1)
                }
                Ok(Err(_)) | Err(_) => None,
            };
            *self.forecast.lock() = forecast;

            beat::next(INTERVAL).await;
        }
    }
}

fn device(directory: &Path) -> Option<u64> {
    directory.metadata().ok().map(|metadata| metadata.dev())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuller_of_two_mirrors_counts_while_it_reports() {
        let volumes = Volumes { own: Vec::new(), mirror: Mutex::new(None) };
        let start = Instant::now();
        for (second, free, shown) in [(0, 900, 900), (1, 50, 50), (2, 900, 50), (3, 40, 40), (13, 900, 900)] {
            let forecast = SpaceForecast { space: Space { size: 1_000, free }, full_in: None };
            volumes.report_mirror(forecast, start + Duration::from_secs(second));
            assert_eq!(volumes.forecasts()[0].1.space.free, shown, "second {second}");
        }
    }
}
