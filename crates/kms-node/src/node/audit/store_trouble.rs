//! Records faults of the store in the audit log: its device fails, is full, or returns other data than was written.
//! Records the recovery when the store is open again.
//!
//! A failed store is not used again before a restart, so a run of the node has at most one fault. It is recorded
//! immediately, since the node may end because of it. The audit log has its own files and a reserve, so it can usually
//! still be written. A file beside it keeps the open fault for the next run, with its text if it could not be recorded.

use super::RegionAudit;
use kms_audit::ServiceEvent;
use kms_files::files;
use kms_store::{SledStore, Store, StoreError, StoreOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, OnceCell};
use tokio_util::sync::CancellationToken;

use super::watched_store::WatchedStore;

/// This Region's store, as the records name it.
const COMPONENT: &str = "Store";
/// Name of the file that keeps an open fault, in the directory of the audit log.
const NOTE: &str = "store-fault";
/// First line of that file: version, and whether the fault is in the log. The text of one that is not follows.
const RECORDED: &str = "1 recorded\n";
const UNRECORDED: &str = "1 unrecorded\n";

/// The fault of this run, if there is one.
#[derive(Debug)]
pub(crate) struct StoreTrouble {
    note: PathBuf,
    first: OnceLock<String>,
    noticed: Notify,
    recorded: OnceCell<()>,
}

/// What an earlier run left.
#[derive(Debug, PartialEq, Eq)]
enum Open {
    /// Its fault is in the log.
    Recorded,
    /// Its fault is not.
    Unrecorded(String),
}

/// Returns the directory of the store below a node's data directory.
pub(in crate::node) fn store_directory(data_dir: &Path) -> PathBuf {
    data_dir.join("store")
}

impl StoreTrouble {
    /// Keeps open faults in the directory of the audit log.
    pub(crate) fn new(audit_directory: &Path) -> Self {
        let note = audit_directory.join(NOTE);
        Self { note, first: OnceLock::new(), noticed: Notify::new(), recorded: OnceCell::new() }
    }

    /// Opens the store below a node's data directory and watches it. If that fails, the fault is kept for the next run.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn open(self: &Arc<Self>, data_dir: &Path, cache_bytes: usize) -> Result<Arc<dyn Store>, StoreError> {
        match SledStore::open(&store_directory(data_dir), StoreOptions { cache_bytes: cache_bytes as u64 }) {
            Ok(store) => Ok(Arc::new(WatchedStore::new(store, Arc::clone(self)))),
            Err(error) => {
                if let Some(text) = trouble(&error) {
                    self.keep(&format!("{UNRECORDED}{text}"));
                }
                Err(error)
            }
        }
    }

    /// Keeps an error of the store if it is a fault, and the first one.
    pub(crate) fn note(&self, error: &StoreError) {
        if let Some(text) = trouble(error)
            && self.first.set(text).is_ok()
        {
            self.noticed.notify_one();
        }
    }

    /// Returns the store fault of this run.
    pub(crate) fn text(&self) -> Option<&str> {
        self.first.get().map(String::as_str)
    }

    /// Records the end of an earlier fault, and the fault of this run when it comes, until shutdown.
    pub(crate) async fn run(self: Arc<Self>, audit: Arc<RegionAudit>, shutdown: CancellationToken) {
        self.recover(&audit).await;
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.noticed.notified() => self.record(&audit).await,
        }
    }

    /// Records the fault of this run, unless it is in the log already.
    pub(crate) async fn record(&self, audit: &RegionAudit) {
        let Some(text) = self.text() else { return };
        let recording = async {
            self.keep(&format!("{UNRECORDED}{text}"));
            if report(audit, ServiceEvent::ReportFault { component: COMPONENT, text }).await {
                self.keep(RECORDED);
            }
        };
        self.recorded.get_or_init(|| recording).await;
    }

    /// Records the fault that an earlier run could not record, and the recovery.
    async fn recover(&self, audit: &RegionAudit) {
        let open = match std::fs::read_to_string(&self.note) {
            Ok(note) => read(&note),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => {
                tracing::warn!(%error, "the kept fault of the store cannot be read");
                return;
            }
        };
        if let Open::Unrecorded(text) = &open
            && !report(audit, ServiceEvent::ReportFault { component: COMPONENT, text }).await
        {
            return;
        }
        let text = "The store was opened again, and holds everything that was acknowledged.";
        if report(audit, ServiceEvent::ReportRecovery { component: COMPONENT, text }).await
            && let Err(error) = std::fs::remove_file(&self.note)
        {
            tracing::warn!(%error, "the kept fault of the store cannot be removed");
        }
    }

    fn keep(&self, note: &str) {
        // Without the file the fault is still in the log, but its recovery will not be.
        if let Err(error) = files::replace(&self.note, note.as_bytes(), 0o600) {
            tracing::warn!(%error, "the fault of the store cannot be kept for the next start");
        }
    }
}

fn read(note: &str) -> Open {
    match note.strip_prefix(RECORDED) {
        Some(_) => Open::Recorded,
        None => Open::Unrecorded(note.strip_prefix(UNRECORDED).unwrap_or("A fault whose note is damaged.").to_owned()),
    }
}

/// Records an event; returns whether that succeeded.
async fn report(audit: &RegionAudit, event: ServiceEvent<'_>) -> bool {
    let recorded = audit.report(event).await;
    if let Err(error) = &recorded {
        tracing::error!(%error, "a fault of the store could not be recorded");
    }
    recorded.is_ok()
}

/// Describes a fault of the store for operators; `None` for an error that the caller or the configuration causes.
fn trouble(error: &StoreError) -> Option<String> {
    match error {
        StoreError::Io { .. }
        | StoreError::BarrierTimeout { .. }
        | StoreError::Poisoned { .. }
        | StoreError::Corrupt { .. } => Some(format!("{error}.")),
        StoreError::KeyTooLong { .. }
        | StoreError::ValueTooLong { .. }
        | StoreError::InUse { .. }
        | StoreError::UnknownFormat { .. }
        | StoreError::Closed => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::{DurableCallback, Keyspace, MemoryStore, Row, WriteBatch};

    /// A store whose device is full.
    #[derive(Debug)]
    struct Full;

    fn full() -> StoreError {
        StoreError::Io { action: "flush its log", source: Arc::new(io::Error::from_raw_os_error(28)) }
    }

    impl Store for Full {
        fn get(&self, _: Keyspace, _: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
            Ok(None)
        }
        fn range(&self, _: Keyspace, _: &[u8], _: Option<&[u8]>, _: usize) -> Result<Vec<Row>, StoreError> {
            Ok(Vec::new())
        }
        fn last(&self, _: Keyspace) -> Result<Option<Row>, StoreError> {
            Ok(None)
        }
        fn write(&self, _: Keyspace, _: WriteBatch) -> Result<(), StoreError> {
            Err(StoreError::KeyTooLong { length: 2, limit: 1 })
        }
        fn remove_range(&self, _: Keyspace, _: &[u8], _: Option<&[u8]>) -> Result<(), StoreError> {
            Ok(())
        }
        fn on_durable(&self, callback: DurableCallback) {
            callback(Err(full()));
        }
        fn barrier(&self) -> Result<(), StoreError> {
            Err(StoreError::Poisoned { cause: full().to_string().into() })
        }
    }

    #[test]
    fn the_first_trouble_is_kept_and_a_callers_mistake_is_none() {
        let trouble = Arc::new(StoreTrouble::new(Path::new("/nowhere")));
        let store = WatchedStore::new(Full, Arc::clone(&trouble));
        store.write(Keyspace::Node, WriteBatch::new()).unwrap_err();
        assert_eq!(trouble.text(), None);
        store.on_durable(Box::new(|durable| drop(durable.unwrap_err())));
        store.barrier().unwrap_err();
        let text = trouble.text().unwrap();
        assert!(text.starts_with("the store could not flush its log: No space left on device"), "{text}");
    }

    #[test]
    fn a_sound_store_is_passed_through() {
        let trouble = Arc::new(StoreTrouble::new(Path::new("/nowhere")));
        let store = WatchedStore::new(MemoryStore::default(), Arc::clone(&trouble));
        store.put_durably(Keyspace::Node, b"k", b"v").unwrap();
        assert_eq!(store.get(Keyspace::Node, b"k").unwrap(), Some(b"v".to_vec()));
        assert_eq!(store.last(Keyspace::Node).unwrap(), Some((b"k".to_vec(), b"v".to_vec())));
        assert_eq!(trouble.text(), None);
    }

    /// Frozen: released versions wrote such files.
    #[test]
    fn the_note_never_changes() {
        assert_eq!(read("1 recorded\n"), Open::Recorded);
        assert_eq!(read("1 unrecorded\nthe store is damaged."), Open::Unrecorded("the store is damaged.".into()));
    }
}
