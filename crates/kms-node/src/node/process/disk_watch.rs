//! Makes it safe to move a Region's volume to another machine.
//!
//! The watch: a node ends when its last successful sync of `data_dir/alive` began longer ago than a limit. The wait: a node
//! that finds another machine's boot ID in that file stays silent until that machine's limit has passed.
//!
//! Both threads are the watch's own, because a hanging disk blocks the runtime's.

use anyhow::Context as _;
use kms_files::files;
use kms_platform::time_since_boot as now;
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::task::spawn_blocking;

const FILE: &str = "alive";
/// Length of the file. It is overwritten in place, which needs no space and changes one sector.
const BYTES: usize = 64;
/// Longest time between two syncs, and between two readings of the clock.
const PERIOD: Duration = Duration::from_secs(1);
/// Time that the log gets for its last line. It is taken from the limit.
const LAST_WORDS: Duration = Duration::from_millis(50);
/// The limit that is assumed for a file that cannot be understood: the highest that can be configured.
const LIMIT_MAX: Duration = Duration::from_secs(120);
/// The threads need little stack, and a node may lock all its memory.
const STACK_BYTES: usize = 256 * 1024;

/// The file, and the watch over it if one is configured.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    alive: Arc<Mutex<Alive>>,
    /// What the file says while this node may speak.
    own: String,
    /// When a node on another machine has ended at the latest.
    silent_until: Duration,
}

#[derive(Debug)]
struct Alive {
    file: File,
    content: String,
}

impl DiskWatch {
    /// Begins the watch, which lasts as long as the process. `end` must end the process at once. Returns `None` if there
    /// is neither a limit nor the file of a former node.
    ///
    /// # Errors
    /// Fails when the file or the boot ID cannot be read.
    pub(crate) fn begin(data_dir: &Path, limit: Option<Duration>, end: fn() -> !) -> anyhow::Result<Option<Self>> {
        let path = data_dir.join(FILE);
        if limit.is_none() && !path.exists() {
            return Ok(None);
        }
        let synced = Arc::new(Mutex::new(now()));
        if let Some(limit) = limit {
            let synced = Arc::clone(&synced);
            spawn("disk-watch", move || guard(&synced, limit, end))?;
        }
        let alive = Alive::open(&path).with_context(|| format!("{} cannot be opened", path.display()))?;
        let boot_id =
            kms_platform::boot_id().context("the ID of this start of the machine cannot be read from /proc")?;
        let silent_until = now() + wait_after(&alive.content, &boot_id);
        let alive = Arc::new(Mutex::new(alive));
        if let Some(limit) = limit {
            let alive = Arc::clone(&alive);
            spawn("disk-sync", move || keep_syncing(&alive, &synced, PERIOD.min(limit / 10)))?;
        }
        let own = limit.map(|limit| format!("{boot_id} {}", limit.as_millis())).unwrap_or_default();
        Ok(Some(Self { alive, own, silent_until }))
    }

    /// Waits until no node on another machine can speak any more, and then writes this machine's boot ID. Written earlier,
    /// it would let the next start after a crash skip the wait.
    ///
    /// # Errors
    /// Fails when the file cannot be synced.
    pub(crate) async fn take_over(&self) -> anyhow::Result<()> {
        let wait = self.silent_until.saturating_sub(now());
        if !wait.is_zero() {
            tracing::warn!(?wait, "the node did not stop cleanly on another machine; waiting until it has ended there");
            tokio::time::sleep(wait).await;
        }
        self.write(self.own.clone()).await.context("the file `alive` of the data directory cannot be written")
    }

    /// Lets the next node start at once. This one must have closed its connections to the members.
    pub(crate) async fn release(&self) {
        if let Err(error) = self.write(String::new()).await {
            tracing::warn!(%error, "the clean stop could not be stored; a node on another machine will wait");
        }
    }

    async fn write(&self, content: String) -> io::Result<()> {
        let alive = Arc::clone(&self.alive);
        let write = move || {
            let mut alive = alive.lock();
            alive.content = content;
            alive.sync()
        };
        spawn_blocking(write).await?
    }
}

impl Alive {
    fn open(path: &Path) -> io::Result<Self> {
        path.parent().map_or(Ok(()), files::create_private_directory)?;
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        files::sync_parent(path)?;
        let mut bytes = [b' '; BYTES];
        file.read_at(&mut bytes, 0)?;
        let content = str::from_utf8(&bytes).unwrap_or("unreadable").trim().to_owned();
        Ok(Self { file, content })
    }

    fn sync(&self) -> io::Result<()> {
        let line = format!("{:width$}\n", self.content, width = BYTES - 1);
        match self.file.write_all_at(line.as_bytes(), 0).and_then(|()| self.file.sync_data()) {
            // A full disk is still this machine's.
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Ok(()),
            other => other,
        }
    }
}

/// Returns how long to wait for the node that has written `content`. On the same machine, the lock of the store excludes it.
fn wait_after(content: &str, boot_id: &str) -> Duration {
    let limit = match content.split_once(' ') {
        None if content.is_empty() => Duration::ZERO,
        Some((former, _)) if former == boot_id => Duration::ZERO,
        Some((_, millis)) => millis.parse().map_or(LIMIT_MAX, Duration::from_millis).min(LIMIT_MAX),
        None => LIMIT_MAX,
    };
    // The tenth covers clocks of different speed, and the time that a process takes to end.
    limit + limit / 10
}

fn keep_syncing(alive: &Mutex<Alive>, synced: &Mutex<Duration>, period: Duration) {
    loop {
        // The volume may be lost while a sync returns, so only its beginning counts.
        let began = now();
        let outcome = alive.lock().sync();
        match outcome {
            Ok(()) => *synced.lock() = began,
            Err(error) => tracing::warn!(%error, "the data directory cannot be synced"),
        }
        thread::sleep((began + period).saturating_sub(now()));
    }
}

fn guard(synced: &Mutex<Duration>, limit: Duration, end: fn() -> !) {
    loop {
        let deadline = *synced.lock() + limit.saturating_sub(LAST_WORDS);
        let Some(left) = deadline.checked_sub(now()) else { break };
        thread::sleep(left.min(PERIOD));
    }
    tracing::error!(
        fatal = true,
        "no sync of the data directory has succeeded within limits.disk_watch_ms; the node ends"
    );
    thread::sleep(LAST_WORDS);
    end()
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(work).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unclean_stop_on_another_machine_causes_a_wait() {
        for (content, seconds) in
            [("", 0), ("own 10000", 0), ("other 10000", 11), ("other ten", 132), ("other 99999999", 132), ("\0\0", 132)]
        {
            assert_eq!(wait_after(content, "own"), Duration::from_secs(seconds), "{content}");
        }
    }

    #[tokio::test]
    async fn a_node_without_a_watch_still_waits_and_keeps_the_former_boot_id_until_then() {
        let directory = tempfile::tempdir().unwrap();
        let begin = || DiskWatch::begin(directory.path(), None, || panic!("no watch")).unwrap();
        assert!(begin().is_none());
        let (path, began) = (directory.path().join(FILE), now());
        std::fs::write(&path, "other 200\n").unwrap();
        let watch = begin().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "other 200\n");
        watch.take_over().await.unwrap();
        assert!(now() - began >= Duration::from_millis(220));
        assert_eq!(std::fs::read_to_string(&path).unwrap().trim(), "");
    }
}
