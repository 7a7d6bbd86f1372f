//! The chart of a drill as a file, for the console.

use crate::figures::Course;
use crate::page::STYLE;
use crate::stage::Stage;
use crate::timeline::{Chart, Timeline};
use crate::verdict::millis;
use std::path::Path;
use std::time::Duration;

const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// The time axis of a running drill grows in these steps, so that its bars stay in place.
const AXIS_STEP_MS: u64 = 15_000;

/// Removes the chart when the drill ends.
struct Removed<'a>(&'a Path);

impl Drop for Removed<'_> {
    fn drop(&mut self) {
        drop(std::fs::remove_file(self.0));
    }
}

/// Keeps the chart up to date until the future is dropped. A failure to write it does not end the drill.
pub(crate) async fn draw(stage: &Stage<'_>) -> ! {
    let Some(path) = &stage.settings.live_chart else { std::future::pending::<!>().await };
    let (_removed, next) = (Removed(path), path.with_extension("next"));
    loop {
        tokio::time::sleep(REDRAW_INTERVAL).await;
        let svg = chart_file(&Timeline::of(&so_far(stage)).to_string()).unwrap_or_default();
        // Not synced, because the chart is of no use after a crash.
        drop(std::fs::write(&next, svg).and_then(|()| std::fs::rename(&next, path)));
    }
}

fn so_far(stage: &Stage<'_>) -> Chart {
    let duration_ms = millis(stage.journal.now()).div_ceil(AXIS_STEP_MS).max(1) * AXIS_STEP_MS;
    let regions = stage.load.callers.regions.iter();
    let samples: Vec<_> = regions.map(|called| (called.name().to_string(), called.samples())).collect();
    let course = Course::of(Duration::from_millis(duration_ms), &samples);
    Chart { duration_ms, course, steps: stage.journal.steps(), ..Chart::default() }
}

/// Returns the chart in a page as an SVG file with its styles.
pub fn chart_file(page: &str) -> Option<String> {
    let (chart, _) = page.split_once("<svg ")?.1.split_once("</svg>")?;
    let font = "svg { font-family: system-ui, sans-serif; }";
    Some(format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {chart}<style>{STYLE}{font}</style></svg>"#))
}
