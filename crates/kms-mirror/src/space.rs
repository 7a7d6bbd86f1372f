//! The space on the mirror's volume. The Regions show it in their status and metrics, since a mirror has no port.

use kms_audit::{Space, SpaceHistory};
use kms_proto::cluster::v1::VolumeSpace;
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

/// The samples of the mirror's volume.
#[derive(Default)]
pub(crate) struct MirrorSpace(Mutex<Samples>);

#[derive(Default)]
struct Samples {
    start: Option<Instant>,
    history: SpaceHistory,
    /// Each of them has an open segment on the volume.
    regions: BTreeSet<RegionName>,
}

impl MirrorSpace {
    /// Takes a sample and returns the report for a Region; `None` if the volume cannot be measured.
    pub(crate) fn report(&self, directory: &Path, region: &RegionName) -> Option<VolumeSpace> {
        let space = Space::of(directory).ok()?;

        let mut samples = self.0.lock();
        let elapsed = samples.start.get_or_insert_with(Instant::now).elapsed();
        samples.history.add(elapsed, space);
        samples.regions.insert(region.clone());

        let forecast = samples.history.forecast(samples.regions.len())?;
        Some(VolumeSpace {
            name: "mirror".to_owned(),
            size_bytes: space.size,
            free_bytes: space.free,
            full_in_ms: forecast.full_in.and_then(|left| left.as_millis().try_into().ok()),
        })
    }
}
