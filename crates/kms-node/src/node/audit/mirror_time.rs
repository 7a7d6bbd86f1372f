//! The last time at which a mirror had the whole audit log. A file keeps it across restarts.

use kms_files::files;
use kms_types::Timestamp;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file in the audit directory. It has the time in milliseconds since 1970.
const FILE: &str = "mirrored-until";
/// The file is written again when it is this far behind. So after a restart the time can be that much too early.
const FILE_LAG_MAX: Duration = Duration::from_secs(10 * 60);

/// The time up to which a mirror has every record.
#[derive(Debug)]
pub(super) struct MirrorTime {
    file: PathBuf,
    times: Mutex<Times>,
}

#[derive(Clone, Copy, Debug)]
struct Times {
    latest: Option<Timestamp>,
    /// The time of the last attempt to write the file.
    saved: Option<Timestamp>,
}

impl MirrorTime {
    /// Reads the file. Without a usable one, no mirror is known to have had the log.
    pub(super) fn read(audit_directory: &Path) -> Self {
        let file = audit_directory.join(FILE);
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let saved = text.trim().parse().ok().map(Timestamp::from_millis);
        Self { file, times: Mutex::new(Times { latest: saved, saved }) }
    }

    /// Returns the time; `None` if no mirror has ever had the log.
    pub(super) fn get(&self) -> Option<Timestamp> {
        self.times.lock().latest
    }

    /// Records that a mirror has every record from before `time`.
    pub(super) async fn set(&self, time: Timestamp) {
        {
            let mut times = self.times.lock();
            times.latest = Some(time);
            if times.saved.is_some_and(|saved| saved <= time && time.since(saved) < FILE_LAG_MAX) {
                return;
            }
            times.saved = Some(time);
        }

        let file = self.file.clone();
        let text = format!("{}\n", time.millis());
        let written = tokio::task::spawn_blocking(move || files::replace(&file, text.as_bytes(), 0o600)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!("cannot store how far the audit mirror has come; this will be retried");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_restart_keeps_the_time_to_within_ten_minutes() {
        let directory = tempfile::tempdir().unwrap();
        let minute = |minutes: u64| Timestamp::from_millis(minutes * 60_000);
        let time = MirrorTime::read(directory.path());
        assert_eq!(time.get(), None);

        // The last step follows a wall clock that was set back.
        for (reported, after_restart) in [(100, 100), (109, 100), (110, 110), (5, 5)] {
            time.set(minute(reported)).await;
            assert_eq!(time.get(), Some(minute(reported)));
            assert_eq!(MirrorTime::read(directory.path()).get(), Some(minute(after_restart)));
        }
    }
}
