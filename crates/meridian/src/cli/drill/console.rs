//! Drills for the console: the chart of one that is running, and saved reports after their check.

use super::figures::Course;
use super::page::STYLE;
use super::report::Report;
use super::stage::Stage;
use super::timeline::Timeline;
use super::verify;
use crate::cli::signed::signing_keys;
use kms_client::Client;
use kms_console::{CheckedDrill, DRILL_CHART};
use kms_types::RegionName;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// The time axis of a running drill grows in these steps, so that its bars stay in place.
const AXIS_STEP_MS: u64 = 15_000;

/// Removes the chart when the drill ends.
struct Chart(PathBuf);

impl Drop for Chart {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0));
    }
}

/// Keeps the chart in the directory of the report up to date, until the future is dropped. A failure to write it does
/// not end the drill.
pub(super) async fn draw(stage: &Stage, directory: Option<&Path>) -> Infallible {
    let Some(directory) = directory else { return std::future::pending().await };
    let (chart, next) = (Chart(directory.join(DRILL_CHART)), directory.join("drill.running.next"));
    loop {
        tokio::time::sleep(REDRAW_INTERVAL).await;
        let svg = as_file(&Timeline::of(&so_far(stage)).to_string()).unwrap_or_default();
        // Not synced, because the chart is of no use after a crash.
        let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&next, svg));
        drop(written.and_then(|()| std::fs::rename(&next, &chart.0)));
    }
}

/// Returns a report with the members that the chart needs.
fn so_far(stage: &Stage) -> Report {
    let now_ms = u64::try_from(stage.journal.now().as_millis()).unwrap_or(u64::MAX);
    let duration_ms = now_ms.div_ceil(AXIS_STEP_MS).max(1) * AXIS_STEP_MS;
    let regions = stage.load.callers.regions.iter();
    let samples: Vec<_> = regions.map(|called| (called.name().to_string(), called.samples())).collect();
    let course = Course::of(Duration::from_millis(duration_ms), &samples);
    Report { duration_ms, course, steps: stage.journal.steps(), ..Report::default() }
}

/// Checks a saved report with the public keys that a Region lists.
pub(crate) async fn check(client: Client, region: RegionName, directory: PathBuf) -> anyhow::Result<CheckedDrill> {
    let keys = signing_keys(&client, &region).await?;
    let check = move || verify::check(&directory, client.cluster_id(), &keys);
    let (summary, statement, page) = tokio::task::spawn_blocking(check).await??;
    let page = String::from_utf8(page)?;
    Ok(CheckedDrill {
        drill: summary.drill,
        passed: summary.passed,
        signed_by: statement.region.to_string(),
        signed_at_ms: statement.stated_at.millis(),
        chart: as_file(&page).unwrap_or_default(),
        page,
    })
}

/// Returns the chart in a page as an SVG file with its styles.
fn as_file(page: &str) -> Option<String> {
    let (chart, _) = page.split_once("<svg ")?.1.split_once("</svg>")?;
    let font = "svg { font-family: system-ui, sans-serif; }";
    Some(format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {chart}<style>{STYLE}{font}</style></svg>"#))
}
