//! The interface of the store: keyspaces, batches and the trait that both implementations share.

use std::collections::BTreeMap;

use crate::StoreError;

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Called once with the outcome: whether everything written before is on stable storage.
pub type DurableCallback = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// A group of rows. A batch is atomic within one keyspace and never spans two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keyspace {
    /// State of the node itself, and the store's own row `format`.
    Node,
    /// Entries, vote and bounds of the Raft log.
    RaftLog,
    /// The control state with its last-applied index.
    Control,
    /// The regional state.
    Regional,
    /// Snapshots of the control state, received or built.
    Snapshot,
}

impl Keyspace {
    /// Every keyspace, in the order of declaration.
    pub const ALL: [Self; 5] = [Self::Node, Self::RaftLog, Self::Control, Self::Regional, Self::Snapshot];

    /// Returns the persisted name, which must never change.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::RaftLog => "raft-log",
            Self::Control => "control",
            Self::Regional => "regional",
            Self::Snapshot => "snapshot",
        }
    }

    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

/// Changes that are applied atomically. For a key changed twice, the last change counts.
#[derive(Clone, Default)]
pub struct WriteBatch {
    pub(crate) changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl WriteBatch {
    /// Creates an empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.changes.insert(key.into(), Some(value.into()));
    }

    /// Removes `key`. Removing a missing key is not an error.
    pub fn remove(&mut self, key: impl Into<Vec<u8>>) {
        self.changes.insert(key.into(), None);
    }

    /// Returns whether the batch changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns how many keys the batch changes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Splits the batch into one for each row. Rows that need not change together are cheaper to write in this form.
    pub fn into_single_rows(self) -> impl Iterator<Item = Self> {
        self.changes.into_iter().map(|change| Self { changes: BTreeMap::from([change]) })
    }
}

impl std::fmt::Debug for WriteBatch {
    /// Shows the size only: rows hold wrapped key material, which does not belong in logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteBatch").field("keys", &self.changes.len()).finish_non_exhaustive()
    }
}

/// An ordered key-value store with atomic batches and an explicit barrier.
///
/// Keys are at most 1 KiB and values at most 16 MiB. Reads see every write that returned before them. All calls block;
/// reads take microseconds unless sled has to fetch a page from the disk.
pub trait Store: Send + Sync + std::fmt::Debug + 'static {
    /// Returns the value of `key`. Fails if the database cannot be read.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Returns rows with `start <= key < end` in key order, at most `limit`, or up to the last row with `end: None`.
    /// The rows are a consistent view: a concurrent batch is visible completely or not at all.
    fn range(&self, keyspace: Keyspace, start: &[u8], end: Option<&[u8]>, limit: usize)
    -> Result<Vec<Row>, StoreError>;

    /// Returns the row with the greatest key.
    fn last(&self, keyspace: Keyspace) -> Result<Option<Row>, StoreError>;

    /// Applies the batch atomically. It is visible at once, and durable after a barrier that starts later. Waits for a
    /// barrier when too much has been written without one. Fails if a key or value is too long, or if the store has
    /// stopped. After an error either nothing of the batch is visible or the store has stopped.
    fn write(&self, keyspace: Keyspace, batch: WriteBatch) -> Result<(), StoreError>;

    /// Removes every row with `start <= key < end`, in atomic batches of at most 1,024 rows. A crash can leave part of
    /// the range: the greater keys, or with `end: None` the smaller ones. A log truncated at either end therefore has no
    /// gap.
    fn remove_range(&self, keyspace: Keyspace, start: &[u8], end: Option<&[u8]>) -> Result<(), StoreError>;

    /// Calls back once everything written before this call is on stable storage, or with the error that leaves this
    /// unknown. Blocks while the bounded queue is full. The callback runs on the committer thread: it must not block
    /// and must not call the store.
    fn on_durable(&self, callback: DurableCallback);

    /// Blocks until everything written before is on stable storage. Fails after 60 seconds, or if a flush failed.
    fn barrier(&self) -> Result<(), StoreError>;

    /// Applies the batch atomically and blocks until it is on stable storage. After an error of the barrier the batch
    /// may or may not survive a restart.
    fn write_durably(&self, keyspace: Keyspace, batch: WriteBatch) -> Result<(), StoreError> {
        self.write(keyspace, batch)?;
        self.barrier()
    }

    /// Sets one key as [`Self::write_durably`] does.
    fn put_durably(&self, keyspace: Keyspace, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        batch.put(key, value);
        self.write_durably(keyspace, batch)
    }
}

/// Rows that [`scan_prefix`] and the stores fetch at a time. Bounds memory and how long a keyspace is locked.
pub(crate) const PAGE_ROWS: usize = 1024;

/// Iterates over every row whose key starts with `prefix`, in key order, one page at a time. A concurrent change may or
/// may not be visible. Ends after the first error.
pub fn scan_prefix<'a>(
    store: &'a dyn Store,
    keyspace: Keyspace,
    prefix: &[u8],
) -> impl Iterator<Item = Result<Row, StoreError>> + use<'a> {
    scan_range(store, keyspace, prefix.to_vec(), prefix_end(prefix))
}

/// Reads the rows from `start` to just before `end` page by page, like [`scan_prefix`].
pub fn scan_range(
    store: &dyn Store,
    keyspace: Keyspace,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
) -> impl Iterator<Item = Result<Row, StoreError>> {
    let mut next_start = Some(start);
    let mut page = Vec::new().into_iter();
    std::iter::from_fn(move || {
        loop {
            if let Some(row) = page.next() {
                return Some(Ok(row));
            }
            let start = next_start.take()?;
            let rows = match store.range(keyspace, &start, end.as_deref(), PAGE_ROWS) {
                Ok(rows) => rows,
                Err(error) => return Some(Err(error)),
            };
            if rows.len() == PAGE_ROWS {
                next_start = rows.last().map(|(key, _)| successor(key));
            }
            page = rows.into_iter();
        }
    })
}

/// Returns the least key greater than `key`.
pub(crate) fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = key.to_vec();
    next.push(0);
    next
}

/// Returns the least key greater than every key that starts with `prefix`, or `None` if every greater key has the
/// prefix.
fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let kept = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix.get(..=kept)?.to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_the_next_key_outside_it() {
        let cases: [(&[u8], Option<&[u8]>); 5] = [
            (b"", None),
            (b"a", Some(b"b")),
            (b"key/", Some(b"key0")),
            (b"a\xff\xff", Some(b"b")),
            (b"\xff\xff", None),
        ];
        for (prefix, expected) in cases {
            assert_eq!(prefix_end(prefix).as_deref(), expected, "{prefix:?}");
        }
    }

    #[test]
    fn the_last_change_of_a_key_counts() {
        let mut batch = WriteBatch::new();
        assert!(batch.is_empty());
        batch.put(*b"k", *b"1");
        batch.remove(*b"k");
        batch.put(*b"k", *b"2");
        assert_eq!(batch.len(), 1);
        assert_eq!(batch.changes.get(b"k".as_slice()), Some(&Some(b"2".to_vec())));
    }
}
