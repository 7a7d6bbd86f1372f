//! The time of the Region's last complete backup, for operators and alerts.
//!
//! Row: version, 1, then the time at which the backup was made, in milliseconds, 8 bytes big endian.

use crate::exit::Failure;
use kms_store::{Keyspace, Store};
use kms_types::Timestamp;
use parking_lot::Mutex;
use std::sync::Arc;

const LAST_KEY: &[u8] = b"backup/last";
const VERSION: u8 = 1;

#[derive(Debug)]
pub(crate) struct Backups {
    store: Arc<dyn Store>,
    last: Mutex<Option<Timestamp>>,
    /// The last backup that was sent. It counts once the receiver has confirmed that it is on stable storage.
    sent: Mutex<Option<SentBackup>>,
}

/// A backup that was sent completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentBackup {
    /// Identifies the backup.
    pub(crate) confirmation: [u8; 32],
    /// When it was made.
    pub(crate) taken_at: Timestamp,
}

impl Backups {
    /// Reads the time from the store.
    ///
    /// # Errors
    /// Fails when the store does, or the row is damaged.
    pub(crate) fn open(store: Arc<dyn Store>) -> anyhow::Result<Self> {
        let last = store.get(Keyspace::Node, LAST_KEY)?.map(|row| parse(&row)).transpose()?;
        Ok(Self { store, last: Mutex::new(last), sent: Mutex::default() })
    }

    /// Returns when the last complete backup of the present store was made.
    pub(crate) fn last(&self) -> Option<Timestamp> {
        *self.last.lock()
    }

    /// Records that a backup was sent.
    pub(crate) fn sent(&self, backup: SentBackup) {
        *self.sent.lock() = Some(backup);
    }

    /// Counts the backup that was sent last as complete; durable afterwards. Returns `false` for any other backup.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn confirm(&self, confirmation: &[u8]) -> anyhow::Result<bool> {
        let sent = *self.sent.lock();
        let Some(backup) = sent.filter(|sent| sent.confirmation == *confirmation) else { return Ok(false) };
        let row = [[VERSION].as_slice(), &backup.taken_at.millis().to_be_bytes()].concat();
        self.store.put_durably(Keyspace::Node, LAST_KEY, &row)?;
        *self.last.lock() = Some(backup.taken_at);
        Ok(true)
    }
}

fn parse(row: &[u8]) -> anyhow::Result<Timestamp> {
    let millis = row.strip_prefix(&[VERSION]).and_then(|millis| millis.try_into().ok());
    let millis = millis.ok_or_else(|| Failure::damaged("the time of the last backup is damaged"))?;
    Ok(Timestamp::from_millis(u64::from_be_bytes(millis)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    #[test]
    fn only_the_backup_that_was_sent_last_can_be_confirmed() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let backups = Backups::open(Arc::clone(&store)).unwrap();
        assert!(!backups.confirm(&[1; 32]).unwrap());
        for (id, at) in [(1, 7), (2, 258)] {
            backups.sent(SentBackup { confirmation: [id; 32], taken_at: Timestamp::from_millis(at) });
        }
        assert!(!backups.confirm(&[1; 32]).unwrap());
        assert_eq!(Backups::open(Arc::clone(&store)).unwrap().last(), None);
        assert!(backups.confirm(&[2; 32]).unwrap());
        // Frozen: these bytes are in databases in the field.
        assert_eq!(store.get(Keyspace::Node, LAST_KEY).unwrap(), Some(vec![1, 0, 0, 0, 0, 0, 0, 1, 2]));
        assert_eq!(Backups::open(store).unwrap().last(), Some(Timestamp::from_millis(258)));
    }
}
