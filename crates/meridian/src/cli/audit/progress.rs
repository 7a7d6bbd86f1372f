//! Shows how far the reading of remote logs is: in place on a terminal, and otherwise as a line now and then.

use crate::output;
use kms_client::text::grouped;
use parking_lot::Mutex;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

/// Time between two reports on a terminal, and elsewhere.
const LIVE_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The progress of one command.
#[derive(Debug)]
pub(super) struct Progress {
    is_live: bool,
    /// When the next report is due; `None` after the end.
    due: Mutex<Option<Instant>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self { is_live: std::io::stderr().is_terminal(), due: Mutex::new(Some(Instant::now())) }
    }

    /// Reports the position in a file, unless the last report is recent.
    pub(super) fn report(&self, file: &str, read: u64, length: u64) {
        let mut due = self.due.lock();
        let Some(due) = due.as_mut().filter(|due| **due <= Instant::now()) else { return };
        *due = Instant::now() + if self.is_live { LIVE_INTERVAL } else { LINE_INTERVAL };
        let percent = (read.saturating_mul(100) / length.max(1)).min(100);
        let text = format!("Reading {file}: {percent} % of {} KiB …", grouped(length.div_ceil(1_024)));
        if self.is_live { output::live(text) } else { output::note(text) }
    }

    /// Erases the last report from the terminal, and makes no further ones.
    pub(super) fn end(&self) {
        if self.due.lock().take().is_some() && self.is_live {
            output::live("");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.end();
    }
}
