//! Readings of pages. They run in the background and are kept, so that neither a slow Region nor many keys delay a page.

use crate::parts::clock;
use futures::FutureExt as _;
use futures::future::{BoxFuture, RemoteHandle};
use kms_client::watch::now_ms;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ENTRIES_MAX: usize = 64;
const IDLE_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Longest wait of a page for a reading that it has started.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// An outdated reading says so, unless a new one has begun within this time.
const AGE_SHOWN: Duration = Duration::from_secs(2);

type Value = Result<Arc<dyn Any + Send + Sync>, String>;

/// When a reading is repeated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refresh {
    /// The reading is outdated when this number has changed.
    pub(crate) revision: u64,
    /// Shortest time between two readings.
    pub(crate) pause: Duration,
    /// Whether the reading is short enough for a page to wait for it.
    pub(crate) is_short: bool,
}

/// What a page can show of a reading.
pub(crate) struct Reading<T> {
    pub(crate) value: Option<Arc<T>>,
    /// Why there is no value, or how old it is; empty for a current value.
    pub(crate) note: String,
    pub(crate) has_failed: bool,
}

#[derive(Default)]
pub(crate) struct Memo(Mutex<BTreeMap<String, Entry>>);

struct Entry {
    used: Instant,
    /// When the last reading began.
    started: Instant,
    /// The reading in progress, and its revision. Dropping the handle cancels it.
    running: Option<(RemoteHandle<Finished>, u64)>,
    last: Option<(Finished, u64)>,
}

struct Finished {
    value: Value,
    at: Instant,
    at_ms: u64,
}

impl Memo {
    /// Returns the last result under `key`, and starts `read` if a new one is due.
    pub(crate) async fn read<T: Send + Sync + 'static>(
        &self,
        key: String,
        refresh: Refresh,
        read: impl Future<Output = Result<T, impl ToString>> + Send + 'static,
    ) -> Reading<T> {
        let read = read.map(|read| match read {
            Ok(value) => Ok(Arc::new(value) as Arc<dyn Any + Send + Sync>),
            Err(error) => Err(error.to_string()),
        });
        match self.read_any(key, refresh, read.boxed()).await {
            Some((Ok(value), note)) => Reading { value: value.downcast().ok(), note, has_failed: false },
            Some((Err(note), _)) => Reading { value: None, note, has_failed: true },
            None => Reading { value: None, note: "Asking the Regions …".to_owned(), has_failed: false },
        }
    }

    async fn read_any(
        &self,
        key: String,
        refresh: Refresh,
        read: BoxFuture<'static, Value>,
    ) -> Option<(Value, String)> {
        if let Some(ended) = self.start_if_due(&key, refresh, read).filter(|_| refresh.is_short) {
            drop(tokio::time::timeout(WAIT_MAX, ended).await);
        }
        let mut entries = self.0.lock();
        let entry = entries.get_mut(&key)?;
        entry.collect();
        let (last, revision) = entry.last.as_ref()?;
        let is_old = *revision != refresh.revision && entry.started.elapsed() > AGE_SHOWN;
        let note = is_old.then(|| format!("Read at {}. There may be changes since.", clock(last.at_ms)));
        Some((last.value.clone(), note.unwrap_or_default()))
    }

    fn start_if_due(
        &self,
        key: &str,
        refresh: Refresh,
        read: BoxFuture<'static, Value>,
    ) -> Option<tokio::task::JoinHandle<()>> {
        let mut entries = self.0.lock();
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(key) {
            let oldest = entries.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone())?;
            entries.remove(&oldest);
        }
        let entry = entries.entry(key.to_owned()).or_insert(Entry {
            used: Instant::now(),
            started: Instant::now(),
            running: None,
            last: None,
        });
        entry.used = Instant::now();
        entry.collect();
        let is_due = entry.last.as_ref().is_none_or(|(last, revision)| match last.value {
            Ok(_) => *revision != refresh.revision && last.at.elapsed() >= refresh.pause,
            // A reading with a long pause is expensive also when it fails.
            Err(_) => last.at.elapsed() >= RETRY_PAUSE.max(refresh.pause / 10),
        });
        if entry.running.is_some() || !is_due {
            return None;
        }
        let (task, handle) = read.map(|value| Finished { value, at: Instant::now(), at_ms: now_ms() }).remote_handle();
        (entry.started, entry.running) = (Instant::now(), Some((handle, refresh.revision)));
        Some(tokio::spawn(task))
    }

    /// Forgets every reading, after a change by this console.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Forgets the readings that no page uses.
    pub(crate) fn tidy(&self) {
        self.0.lock().retain(|_, entry| entry.used.elapsed() < IDLE_MAX);
    }
}

impl Entry {
    /// Takes the result of the reading in progress, if it has ended.
    fn collect(&mut self) {
        let Some((handle, revision)) = &mut self.running else { return };
        if let Some(finished) = handle.now_or_never() {
            self.last = Some((finished, *revision));
            self.running = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(memo: &Memo, revision: u64, pause: u64, value: u32) -> Option<u32> {
        let refresh = Refresh { revision, pause: Duration::from_secs(pause), is_short: true };
        memo.read(String::new(), refresh, async move { Ok::<_, String>(value) }).await.value.map(|value| *value)
    }

    #[tokio::test]
    async fn a_reading_is_repeated_only_after_a_change_and_a_pause() {
        let memo = Memo::default();
        assert_eq!(read(&memo, 1, 0, 1).await, Some(1));
        assert_eq!(read(&memo, 1, 0, 2).await, Some(1));
        assert_eq!(read(&memo, 2, 3_600, 3).await, Some(1));
        assert_eq!(read(&memo, 2, 0, 4).await, Some(4));
    }
}
