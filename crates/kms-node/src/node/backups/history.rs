//! The backups that were made from this store: the last complete one for operators and alerts, and the store's history
//! for restores.
//!
//! Each row has a version, 1, and then times in milliseconds, 8 bytes big endian each. The first row has the time at
//! which the last complete backup was made. The second has the time of the last backup, then start and end of each gap.
//! The third has the times of the latest single files. The fourth has the time of the last complete file of a series.

use crate::error::NodeError;
use kms_core::recovery::backup_folder::keys_without_backup;
use kms_core::recovery::legacy::StoreHistory;
use kms_proto::backup_codec::BackupHeader;
use kms_service::PublishedState;
use kms_store::{Keyspace, Store, StoreError};
use kms_types::Timestamp;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;

const LAST_KEY: &[u8] = b"backup/last";
const HISTORY_KEY: &[u8] = b"backup/history";
const FILES_KEY: &[u8] = b"backup/files";
const LAST_OF_SERIES_KEY: &[u8] = b"backup/last-of-series";
/// Most single files on record. A series ends if the Region makes more between two of its files.
const FILES_MAX: usize = 1_024;
const VERSION: u8 = 1;
/// A count reads every key. It is reused for this many times its duration, so that counting takes 5 % of a core at most.
const COUNT_REUSE: u32 = 20;

#[derive(Debug)]
pub(crate) struct BackupHistory {
    store: Arc<dyn Store>,
    last: Mutex<Option<Timestamp>>,
    last_of_series: Mutex<Option<Timestamp>>,
    history: Mutex<StoreHistory>,
    /// The last backup that was sent. It counts once the receiver has confirmed that it is on stable storage.
    sent: Mutex<Option<SentBackup>>,
    /// The last count of keys without a backup, and until when it is reused.
    counted: Mutex<Option<(usize, Instant)>>,
}

/// A backup that was sent completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentBackup {
    /// Identifies the backup.
    pub(crate) confirmation: [u8; 32],
    /// When it was made.
    pub(crate) taken_at: Timestamp,
    /// Whether it follows an earlier file in its directory, as the files of a timer do.
    pub(crate) follows_file: bool,
}

impl BackupHistory {
    /// Reads the rows, and records this start of the node. `since` identifies the store.
    ///
    /// # Errors
    /// Fails when the store does, or a row is damaged.
    pub(crate) fn open(store: Arc<dyn Store>, since: Timestamp, now: Timestamp) -> anyhow::Result<Self> {
        let mut history = load(store.as_ref(), since)?.unwrap_or(StoreHistory::new(since));
        let last = load_time(store.as_ref(), LAST_KEY)?;
        let last_of_series = load_time(store.as_ref(), LAST_OF_SERIES_KEY)?;
        // Earlier versions record only this.
        history.backed_up(last.unwrap_or(since));
        history.started(now);
        save(store.as_ref(), &history)?;
        Ok(Self {
            store,
            last: Mutex::new(last),
            last_of_series: Mutex::new(last_of_series),
            history: Mutex::new(history),
            sent: Mutex::default(),
            counted: Mutex::default(),
        })
    }

    /// Returns the history of the store.
    pub(crate) fn history(&self) -> StoreHistory {
        self.history.lock().clone()
    }

    /// Records that a backup is being made from this store; durable afterwards.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn made(&self, taken_at: Timestamp) -> Result<(), StoreError> {
        let mut history = self.history.lock();
        history.backed_up(taken_at);
        save(self.store.as_ref(), &history)
    }

    /// Records a single file, and returns its [`BackupHeader::series_since`]. A snapshot takes the record back together with
    /// the state, so a store that knows the `previous` file has all of its changes.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn add_file(
        &self,
        taken_at: Timestamp,
        previous: Option<&BackupHeader>,
    ) -> Result<Timestamp, StoreError> {
        let stored = self.store.get(Keyspace::Node, FILES_KEY)?.unwrap_or_default();
        let known = times(stored.strip_prefix(&[VERSION]).unwrap_or_default());
        self.store.put_durably(
            Keyspace::Node,
            FILES_KEY,
            &row([taken_at].into_iter().chain(known.clone()).take(FILES_MAX)),
        )?;

        let continued = previous.filter(|previous| known.clone().any(|time| time == previous.origin.taken_at));
        Ok(continued.and_then(|previous| previous.series_since).unwrap_or(taken_at))
    }

    /// Returns when the last complete backup of the present store was made.
    pub(crate) fn last(&self) -> Option<Timestamp> {
        *self.last.lock()
    }

    /// Returns when the last complete file was made that followed an earlier one. Neither the backup folder nor a file on
    /// its own counts, so this shows whether a timer still works.
    pub(crate) fn last_of_series(&self) -> Option<Timestamp> {
        *self.last_of_series.lock()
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
        self.record(backup.taken_at)?;

        if backup.follows_file {
            self.store.put_durably(Keyspace::Node, LAST_OF_SERIES_KEY, &row([backup.taken_at]))?;
            *self.last_of_series.lock() = Some(backup.taken_at);
        }
        Ok(true)
    }

    /// Records that a backup of this time is complete; durable afterwards.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn record(&self, taken_at: Timestamp) -> anyhow::Result<()> {
        self.store.put_durably(Keyspace::Node, LAST_KEY, &row([taken_at]))?;
        *self.last.lock() = Some(taken_at);
        *self.counted.lock() = None;
        Ok(())
    }

    /// Counts the keys with material that is on this Region's disk only, and newer than the `last` backup that counts.
    pub(crate) fn keys_without_backup(&self, published: &PublishedState, last: Option<Timestamp>) -> usize {
        let mut counted = self.counted.lock();
        if let Some((keys, _)) = counted.filter(|(_, until)| Instant::now() < *until) {
            return keys;
        }
        let began = Instant::now();
        let keys = published.read(|regional, control| keys_without_backup(regional, control, last));
        *counted = Some((keys, began + began.elapsed() * COUNT_REUSE));
        keys
    }
}

/// Reads the history of a store that exists `since` a time. Version 0.1 has recorded none.
pub(crate) fn load(store: &dyn Store, since: Timestamp) -> anyhow::Result<Option<StoreHistory>> {
    let Some(row) = store.get(Keyspace::Node, HISTORY_KEY)? else { return Ok(None) };
    let (last_backup, gaps) = parse(&row)?;
    let gaps = gaps.as_chunks().0.iter().map(|[from, until]| (*from, *until)).collect();
    Ok(Some(StoreHistory { since, last_backup, gaps }))
}

fn load_time(store: &dyn Store, key: &[u8]) -> anyhow::Result<Option<Timestamp>> {
    let Some(row) = store.get(Keyspace::Node, key)? else { return Ok(None) };
    Ok(Some(parse(&row)?.0))
}

fn save(store: &dyn Store, history: &StoreHistory) -> Result<(), StoreError> {
    let gaps = history.gaps.iter().flat_map(|(from, until)| [*from, *until]);
    store.put_durably(Keyspace::Node, HISTORY_KEY, &row([history.last_backup].into_iter().chain(gaps)))
}

fn row(times: impl IntoIterator<Item = Timestamp>) -> Vec<u8> {
    [VERSION].into_iter().chain(times.into_iter().flat_map(|time| time.millis().to_be_bytes())).collect()
}

fn times(bytes: &[u8]) -> impl Iterator<Item = Timestamp> + Clone {
    bytes.as_chunks().0.iter().map(|millis| Timestamp::from_millis(u64::from_be_bytes(*millis)))
}

/// Returns the first time of a row, and the pairs after it.
fn parse(row: &[u8]) -> anyhow::Result<(Timestamp, Vec<Timestamp>)> {
    let mut times = times(row.strip_prefix(&[VERSION]).filter(|times| times.len() % 16 == 8).unwrap_or_default());
    let first = times.next().ok_or_else(|| NodeError::damaged("the time of the last backup is damaged"))?;
    Ok((first, times.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    fn open(store: &Arc<dyn Store>, now: u64) -> BackupHistory {
        BackupHistory::open(Arc::clone(store), Timestamp::from_millis(1), Timestamp::from_millis(now)).unwrap()
    }

    #[test]
    fn the_history_survives_a_restart() {
        let (store, at) = (Arc::new(MemoryStore::default()) as Arc<dyn Store>, Timestamp::from_millis);
        open(&store, 5).made(at(7)).unwrap();
        let history = open(&store, 9).history();
        assert_eq!((history.last_backup, history.gaps), (at(7), vec![(at(1), at(5)), (at(7), at(9))]));
    }

    #[test]
    fn only_the_backup_that_was_sent_last_can_be_confirmed() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let backups = open(&store, 1);
        assert!(!backups.confirm(&[1; 32]).unwrap());
        for (id, at) in [(1, 7), (2, 258)] {
            let taken_at = Timestamp::from_millis(at);
            backups.sent(SentBackup { confirmation: [id; 32], taken_at, follows_file: false });
        }
        assert!(!backups.confirm(&[1; 32]).unwrap());
        assert_eq!(open(&store, 1).last(), None);
        assert!(backups.confirm(&[2; 32]).unwrap());
        // Frozen: these bytes are in databases in the field.
        assert_eq!(store.get(Keyspace::Node, LAST_KEY).unwrap(), Some(vec![1, 0, 0, 0, 0, 0, 0, 1, 2]));
        assert_eq!(open(&store, 1).last(), Some(Timestamp::from_millis(258)));
    }

    #[test]
    fn neither_the_folder_nor_a_file_on_its_own_hides_a_stopped_timer() {
        let (store, at) = (Arc::new(MemoryStore::default()) as Arc<dyn Store>, Timestamp::from_millis);
        let backups = open(&store, 1);
        let make_file = |taken_at, follows_file| {
            backups.sent(SentBackup { confirmation: [1; 32], taken_at, follows_file });
            assert!(backups.confirm(&[1; 32]).unwrap());
        };

        make_file(at(2), false);
        assert_eq!(backups.last_of_series(), None);

        make_file(at(3), true);
        make_file(at(4), false);
        backups.record(at(5)).unwrap();
        assert_eq!((backups.last_of_series(), backups.last()), (Some(at(3)), Some(at(5))));
        assert_eq!(open(&store, 6).last_of_series(), Some(at(3)));
    }
}
