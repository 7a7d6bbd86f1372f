//! The record of the audit log up to which every event has its row. After a start, only later records are searched, so
//! the time of a start does not depend on the length of the log.

use kms_audit::{Filter, Head, LogFiles, RecordHash, Search};
use kms_store::{Keyspace, Store};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// Row with that record's sequence number, 8 bytes big endian, and its hash. Absent or empty: the whole log is searched.
const SETTLED_KEY: &[u8] = b"audited/settled";
/// Records between two updates of the row. A start parses so many in about 30 ms.
const STEP: u64 = 10_000;

/// The row.
pub(super) struct Settled {
    store: Arc<dyn Store>,
    head: Mutex<Option<Head>>,
}

impl Settled {
    pub(super) fn read(store: &Arc<dyn Store>) -> anyhow::Result<Self> {
        let row = store.get(Keyspace::Node, SETTLED_KEY)?.unwrap_or_default();
        let head = row.split_first_chunk::<8>().and_then(|(sequence, hash)| {
            Some(Head { sequence: u64::from_be_bytes(*sequence), hash: RecordHash::from_bytes(hash.try_into().ok()?) })
        });
        Ok(Self { store: Arc::clone(store), head: Mutex::new(head) })
    }

    /// Stores the end of the log now and then. Every event in it must have a durable row.
    pub(super) async fn advance(&self, head: Head) {
        let stored = self.head.lock().map_or(0, |stored| stored.sequence);
        if head.sequence.abs_diff(stored) >= STEP
            && let Err(error) = self.write(Some(head)).await
        {
            tracing::warn!(%error, "the position in the audit log could not be stored; the next start searches more");
        }
    }

    /// Removes the position. Returns whether there was one.
    pub(super) async fn forget(&self) -> anyhow::Result<bool> {
        let had_one = self.head.lock().is_some();
        if had_one {
            self.write(None).await?;
        }
        Ok(had_one)
    }

    /// Returns a function that begins the search for events of a name. It blocks.
    pub(super) fn search(&self, files: LogFiles, name: &str) -> impl FnOnce() -> io::Result<Search> + use<> {
        let (head, filter) = (*self.head.lock(), Filter { operation: Some(name.to_owned()), ..Filter::default() });
        move || {
            // The log may be another one than when the row was written.
            let after = match head {
                Some(head) if files.record(head.sequence)? == Some(head) => files.position_after(head.sequence)?,
                Some(_) | None => None,
            };
            match after {
                Some(cursor) => Search::resume(files, filter, cursor),
                None => Ok(Search::new(files, filter)),
            }
        }
    }

    async fn write(&self, head: Option<Head>) -> anyhow::Result<()> {
        let row = head.map(|head| [&head.sequence.to_be_bytes(), head.hash.as_bytes().as_slice()].concat());
        let store = Arc::clone(&self.store);
        spawn_blocking(move || store.put_durably(Keyspace::Node, SETTLED_KEY, &row.unwrap_or_default())).await??;
        *self.head.lock() = head;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signatures::RegionSigner;
    use kms_audit::{AuditLog, LogName, MemoryVolume, Uuid, WriterOptions, WriterPorts};
    use kms_crypto::SigningKey;
    use kms_store::MemoryStore;
    use kms_types::{ClusterId, RegionName, Timestamp};

    #[tokio::test]
    async fn a_start_searches_after_the_stored_record_unless_the_log_lacks_it() {
        let name = LogName::new(ClusterId::parse("test").unwrap(), RegionName::parse("eu-west-1").unwrap());
        let signer = RegionSigner::new(Arc::new(SigningKey::generate(&crate::node::system::SystemEntropy).unwrap()));
        let ports = WriterPorts {
            volume: Arc::new(MemoryVolume::new()),
            clock: Arc::new(Timestamp::default),
            event_ids: Arc::new(Uuid::new_v4),
            signer: Arc::new(signer),
        };
        let options = WriterOptions { reserve_bytes: 0, ..WriterOptions::default() };
        let heads = [(); 3].map(|()| AuditLog::open(ports.clone(), name.clone(), &options).unwrap().status().head);
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let starts_found = || {
            let files = LogFiles::of(Arc::clone(&ports.volume), name.clone()).unwrap();
            Settled::read(&store).unwrap().search(files, "StartAuditLog")().unwrap().count()
        };
        let settled = Settled::read(&store).unwrap();
        settled.write(Some(heads[1])).await.unwrap();
        assert_eq!(starts_found(), 1);
        assert!(settled.forget().await.unwrap());
        assert_eq!(starts_found(), 3);
        settled.write(Some(Head { hash: heads[0].hash, ..heads[1] })).await.unwrap();
        assert_eq!(starts_found(), 3);
    }
}
