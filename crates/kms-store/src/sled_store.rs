//! The store on disk: sled with a sync after each flush.

mod cleaner;
mod compaction;

use std::{
    fs::File,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
    thread,
    time::{Duration, Instant},
};

use cleaner::{Cleaner, Usage};

use crate::{
    Corruption, DurableCallback, Keyspace, Row, Store, StoreError, WriteBatch,
    committer::Committer,
    layout,
    rows::{self, SEGMENT_BYTES, Stored, VALUE_BYTES_MAX, check_lengths},
    store::PAGE_ROWS,
    unsynced::{Duty, Unsynced, charge},
};

/// The row of [`Keyspace::Node`] with the format version of the whole store.
pub(crate) const FORMAT_KEY: &[u8] = b"format";
/// The format version that this code reads and writes, big-endian in the row [`FORMAT_KEY`].
pub(crate) const FORMAT_VERSION: u32 = 1;

/// How long threads of sled may keep the database file open after a store was closed in this process.
const REOPEN_DEADLINE: Duration = Duration::from_secs(5);

/// Most bytes of values that [`Store::remove_range`] removes with one batch, unless a single row has more. A batch holds
/// sled's process-wide lock.
const REMOVAL_BYTES_MAX: u64 = 1024 * 1024;

/// How a store is opened.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Target size of sled's page cache in bytes; default 8 MiB. sled counts pages as they are on disk, and small rows take
    /// three times that in memory. A node keeps its state itself, so a larger cache saves no measurable time.
    pub cache_bytes: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self { cache_bytes: 8 * 1024 * 1024 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Barrier {
    /// Flush sled's log, then sync the file.
    FlushAndSync,
    /// Flush sled's log only. A power cut can lose such writes; the power-cut test uses this to show that it finds
    /// losses.
    DangerFlushOnly,
}

/// A store on disk, in its own directory.
pub struct SledStore {
    directory: PathBuf,
    /// `None` only while the store is being dropped.
    engine: Option<Engine>,
    committer: Committer,
    unsynced: Arc<Unsynced>,
    usage: Arc<Usage>,
    /// Declared last, so that it is dropped last: another process must not open the directory earlier.
    _lock: File,
}

struct Engine {
    trees: [Tree; Keyspace::ALL.len()],
    db: sled::Db,
}

/// The database as the committer and its cleaner use it.
struct Disk {
    db: sled::Db,
    file: File,
    barrier: Barrier,
    unsynced: Arc<Unsynced>,
    usage: Arc<Usage>,
}

/// What a batch has done to a tree.
#[derive(Default)]
struct Written {
    /// Rows and chunks that were set or removed.
    changes: u64,
    removed_chunks: u64,
    /// Bytes by which the rows have grown.
    grown: i64,
}

struct Tree {
    rows: sled::Tree,
    /// The generation of the next value that is stored in chunks. Writers hold the lock for a batch, so that readers
    /// never see a range, or a value and its chunks, halfway through one.
    next_generation: RwLock<u64>,
}

impl SledStore {
    /// Opens the store in `directory`, or creates it with mode 0700. Compacts it if it is mostly free space. Fails if
    /// another process has it open, if it is damaged or has an unknown format, or on an I/O error.
    pub fn open(directory: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_behind(directory, &options, Barrier::FlushAndSync, true)
    }

    /// Opens a store that is not cleaned, as in version 0.2. Tests use it to get a file that is mostly free space.
    #[doc(hidden)]
    pub fn open_without_cleaner(directory: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_behind(directory, &options, Barrier::FlushAndSync, false)
    }

    /// Opens a store that acknowledges without syncing. A power cut loses acknowledged writes.
    #[doc(hidden)]
    pub fn open_with_danger_no_barrier(directory: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_behind(directory, &options, Barrier::DangerFlushOnly, true)
    }

    fn open_behind(
        directory: &Path,
        options: &StoreOptions,
        barrier: Barrier,
        cleans: bool,
    ) -> Result<Self, StoreError> {
        layout::create_directory(directory)?;
        let lock = layout::lock(directory)?;
        if !layout::is_created(directory)? {
            create(directory, options)?;
        }
        let database = layout::database(directory);
        let mut engine = Engine::recover(&database, options)?;
        let rows_bytes = engine.rows_bytes()?;
        if compaction::prepare(&engine, rows_bytes, directory, options) {
            drop(engine);
            layout::exchange(directory);
            engine = Engine::recover(&database, options)?;
        }
        layout::remove_temporary(directory)?;

        let file = File::options()
            .write(true)
            .open(database.join("db"))
            .map_err(|source| StoreError::io("open the database file", source))?;
        let (unsynced, usage) = (Arc::new(Unsynced::default()), Arc::new(Usage::default()));
        usage.add(0, rows_bytes.cast_signed());
        let db = engine.db.clone();
        let disk = Arc::new(Disk { db, file, barrier, unsynced: Arc::clone(&unsynced), usage: Arc::clone(&usage) });
        let mut cleaner = Cleaner::new(Arc::clone(&disk));
        let committer = Committer::start(move || disk.sync(), move || Ok(cleans && cleaner.clean()?))?;
        Ok(Self { directory: directory.to_path_buf(), engine: Some(engine), committer, unsynced, usage, _lock: lock })
    }

    /// Returns the size of the database file in bytes; 0 if it cannot be read.
    #[must_use]
    pub fn approximate_bytes(&self) -> u64 {
        Self::bytes_in(&self.directory)
    }

    /// Returns the same for the store in a directory, which need not be open.
    #[must_use]
    pub fn bytes_in(directory: &Path) -> u64 {
        layout::file_bytes(&layout::database(directory))
    }

    /// Returns the bytes of all rows, with an estimate of what sled stores for each besides key and value.
    #[must_use]
    pub fn rows_bytes(&self) -> u64 {
        self.usage.rows_bytes()
    }

    /// Returns the bytes that were written during cleaning since the store was opened.
    #[must_use]
    pub fn cleaned_bytes(&self) -> u64 {
        self.usage.cleaned_bytes()
    }

    /// Returns the number of barriers since the store was opened. Concurrent waiters share a barrier, so it is far
    /// lower than their number under load.
    #[must_use]
    pub fn barriers_total(&self) -> u64 {
        self.committer.barriers_total()
    }

    fn tree(&self, keyspace: Keyspace) -> Result<&Tree, StoreError> {
        self.engine.as_ref().map(|engine| &engine.trees[keyspace.index()]).ok_or(StoreError::Closed)
    }

    /// Adds a batch to the estimate of unsynced bytes. At half the bound it starts a barrier, at the bound it waits for
    /// one.
    fn bound_unsynced(&self, charged: u64) -> Result<(), StoreError> {
        match self.unsynced.add(charged) {
            Duty::None => Ok(()),
            Duty::AskForSync => {
                self.committer.on_durable(Box::new(|_| {}));
                Ok(())
            }
            Duty::WaitForSync => self.committer.barrier(),
        }
    }
}

impl Store for SledStore {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.tree(keyspace)?.get(key)
    }

    fn range(
        &self,
        keyspace: Keyspace,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, StoreError> {
        self.tree(keyspace)?.range(start, end, limit)
    }

    fn last(&self, keyspace: Keyspace) -> Result<Option<Row>, StoreError> {
        self.tree(keyspace)?.last()
    }

    fn write(&self, keyspace: Keyspace, batch: WriteBatch) -> Result<(), StoreError> {
        for (key, value) in &batch.changes {
            check_lengths(key, value.as_deref())?;
        }
        self.committer.check()?;
        if batch.is_empty() {
            return Ok(());
        }
        let tree = self.tree(keyspace)?;
        let charged = charge(&batch);
        let written = catch_unwind(AssertUnwindSafe(|| tree.write(batch)))
            .unwrap_or(Err(StoreError::corrupt(Corruption::Database)));
        if let Err(error) = &written {
            self.committer.poison(error);
        }
        let written = written?;
        self.usage.add(written.changes, written.grown);
        // Removing chunks makes sled rewrite the pages with the remaining ones.
        self.bound_unsynced(charged + written.removed_chunks * rows::CHUNK_BYTES as u64)
    }

    fn remove_range(&self, keyspace: Keyspace, start: &[u8], end: Option<&[u8]>) -> Result<(), StoreError> {
        loop {
            let keys = self.tree(keyspace)?.keys(start, end)?;
            if keys.is_empty() {
                return self.committer.check();
            }
            let mut batch = WriteBatch::new();
            keys.into_iter().for_each(|key| batch.remove(key));
            self.write(keyspace, batch)?;
        }
    }

    fn on_durable(&self, callback: DurableCallback) {
        self.committer.on_durable(callback);
    }

    fn barrier(&self) -> Result<(), StoreError> {
        self.committer.barrier()
    }
}

impl Drop for SledStore {
    fn drop(&mut self) {
        self.committer.stop();
        let engine = self.engine.take();
        // sled flushes and syncs when its last handle is dropped, and panics if that fails. Acknowledged writes are
        // durable already.
        if catch_unwind(AssertUnwindSafe(|| drop(engine))).is_err() {
            tracing::error!("closing the store failed; acknowledged writes are durable");
        }
    }
}

impl std::fmt::Debug for SledStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SledStore").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Engine {
    /// Lets sled recover an existing database, and makes the result durable.
    fn recover(database: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        layout::remove_unfinished_snapshots(database)?;
        let engine = Self::open(open_sled(database, options)?)?;
        // After its recovery, sled has cleared torn segments and renamed a new snapshot without syncing either.
        layout::sync_tree(database).map_err(|source| StoreError::io("sync its recovery", source))?;
        Ok(engine)
    }

    /// Opens the keyspaces of an existing database and checks its format.
    fn open(db: sled::Db) -> Result<Self, StoreError> {
        let names = db.tree_names();
        if !Keyspace::ALL.iter().all(|keyspace| names.iter().any(|name| name == keyspace.name().as_bytes())) {
            return Err(StoreError::corrupt(Corruption::Creation));
        }
        let engine = Self::open_trees(db)?;
        let format = engine.trees[Keyspace::Node.index()].get(FORMAT_KEY)?;
        let format = format.and_then(|bytes| <[u8; 4]>::try_from(bytes).ok()).map(u32::from_be_bytes);
        match format {
            Some(FORMAT_VERSION) => Ok(engine),
            Some(found) => Err(StoreError::UnknownFormat { found, supported: FORMAT_VERSION }),
            None => Err(StoreError::corrupt(Corruption::Creation)),
        }
    }

    /// Adds up all rows and chunks.
    fn rows_bytes(&self) -> Result<u64, StoreError> {
        let all = self.trees.iter().flat_map(|tree| tree.rows.iter());
        all.map(|item| item.map(|(key, value)| rows::item_bytes(&key, value.len())).map_err(read_failed)).sum()
    }

    fn open_trees(db: sled::Db) -> Result<Self, StoreError> {
        let [a, b, c, d, e] = Keyspace::ALL.map(|keyspace| Tree::open(&db, keyspace));
        Ok(Self { trees: [a?, b?, c?, d?, e?], db })
    }
}

impl Tree {
    fn open(db: &sled::Db, keyspace: Keyspace) -> Result<Self, StoreError> {
        let rows = db.open_tree(keyspace.name()).map_err(read_failed)?;
        let greatest = rows.range(rows::ROWS_END..rows::CHUNKS_END).next_back().transpose().map_err(read_failed)?;
        let next_generation = match greatest {
            Some((key, _)) => rows::chunk_generation(&key)?.saturating_add(1),
            None => 1,
        };
        Ok(Self { rows, next_generation: RwLock::new(next_generation) })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let key = rows::row_key(key);
        let Some(stored) = self.rows.get(&key).map_err(read_failed)? else {
            return Ok(None);
        };
        if let Stored::Inline(value) = rows::parse(&stored)? {
            return Ok(Some(value.to_vec()));
        }
        // Read the row again under the lock: another batch may have replaced its chunks.
        let _between_batches = self.next_generation.read().unwrap_or_else(PoisonError::into_inner);
        let stored = self.rows.get(&key).map_err(read_failed)?;
        stored.map(|stored| self.value(&stored)).transpose()
    }

    fn range(&self, start: &[u8], end: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, StoreError> {
        let _between_batches = self.next_generation.read().unwrap_or_else(PoisonError::into_inner);
        self.between(start, end).take(limit).map(|row| self.row(&row.map_err(read_failed)?)).collect()
    }

    fn last(&self) -> Result<Option<Row>, StoreError> {
        let _between_batches = self.next_generation.read().unwrap_or_else(PoisonError::into_inner);
        let last = self.between(b"", None).next_back().transpose().map_err(read_failed)?;
        last.map(|row| self.row(&row)).transpose()
    }

    /// Returns up to a page of keys to remove: the last ones if the range has no end, the first ones otherwise. An
    /// interrupted removal then leaves no gap.
    fn keys(&self, start: &[u8], end: Option<&[u8]>) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut range = self.between(start, end);
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while keys.len() < PAGE_ROWS && bytes < REMOVAL_BYTES_MAX {
            let Some(row) = (if end.is_some() { range.next() } else { range.next_back() }) else { break };
            let (key, stored) = row.map_err(read_failed)?;
            keys.push(rows::caller_key(&key)?.to_vec());
            bytes += match rows::parse(&stored)? {
                Stored::Inline(value) => value.len() as u64,
                Stored::Chunked { length, .. } => length,
            };
        }
        Ok(keys)
    }

    fn write(&self, batch: WriteBatch) -> Result<Written, StoreError> {
        let mut next_generation = self.next_generation.write().unwrap_or_else(PoisonError::into_inner);
        let (mut changes, mut written) = (Vec::new(), Written::default());
        for (key, value) in batch.changes {
            let key = rows::row_key(&key);
            written.changes += 1;
            if let Some(replaced) = self.rows.get(&key).map_err(read_failed)? {
                written.grown -= rows::row_bytes(&key, &replaced)?.cast_signed();
                if let Stored::Chunked { generation, length } = rows::parse(&replaced)? {
                    for index in 0..rows::chunk_count(length)? {
                        changes.push((rows::chunk_key(generation, index).into(), None));
                        written.changes += 1;
                        written.removed_chunks += 1;
                    }
                }
            }
            let stored = match value {
                None => {
                    changes.push((key.into(), None));
                    continue;
                }
                Some(value) if value.len() <= rows::CHUNK_BYTES => rows::inline(&value),
                Some(value) => {
                    let generation = *next_generation;
                    *next_generation = generation.saturating_add(1);
                    for (index, chunk) in (0..).zip(value.chunks(rows::CHUNK_BYTES)) {
                        changes.push((rows::chunk_key(generation, index).into(), Some(chunk.into())));
                        written.changes += 1;
                    }
                    rows::chunked(generation, value.len() as u64)
                }
            };
            written.grown += rows::row_bytes(&key, &stored)?.cast_signed();
            changes.push((key.into(), Some(stored.into())));
        }
        self.apply(changes).map_err(|error| StoreError::from_sled("write to the database", error))?;
        Ok(written)
    }

    /// Applies changes atomically. A single one needs no batch of sled, which costs two writes to the file.
    fn apply(&self, changes: Vec<(sled::IVec, Option<sled::IVec>)>) -> sled::Result<()> {
        match changes.as_slice() {
            [(key, Some(value))] => return self.rows.insert(key, value).map(drop),
            [(key, None)] => return self.rows.remove(key).map(drop),
            _ => {}
        }
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.rows.apply_batch(batch)
    }

    fn between(&self, start: &[u8], end: Option<&[u8]>) -> sled::Iter {
        let start = rows::row_key(start);
        let end = end.map_or_else(|| rows::ROWS_END.to_vec(), rows::row_key);
        // A range that ends before it starts is empty.
        let end = end.max(start.clone());
        self.rows.range(start..end)
    }

    fn row(&self, (key, stored): &(sled::IVec, sled::IVec)) -> Result<Row, StoreError> {
        Ok((rows::caller_key(key)?.to_vec(), self.value(stored)?))
    }

    /// Returns the value of a row, assembled from its chunks. The caller must hold the lock.
    fn value(&self, stored: &[u8]) -> Result<Vec<u8>, StoreError> {
        let (generation, length) = match rows::parse(stored)? {
            Stored::Inline(value) => return Ok(value.to_vec()),
            Stored::Chunked { generation, length } => (generation, length),
        };
        let incomplete = StoreError::corrupt(Corruption::Row);
        let length = usize::try_from(length).or(Err(incomplete.clone()))?;
        if length > VALUE_BYTES_MAX {
            return Err(incomplete);
        }
        let mut value = Vec::with_capacity(length);
        for index in 0..rows::chunk_count(length as u64)? {
            let chunk = self.rows.get(rows::chunk_key(generation, index)).map_err(read_failed)?;
            value.extend_from_slice(&chunk.ok_or_else(|| incomplete.clone())?);
        }
        if value.len() == length { Ok(value) } else { Err(incomplete) }
    }
}

impl Disk {
    /// Makes everything that was written so far durable.
    fn sync(&self) -> Result<(), StoreError> {
        // Before the flush, which may not cover writes that happen from now on.
        self.unsynced.sync_begins();
        self.db.flush().map_err(|error| StoreError::from_sled("flush the database", error))?;
        match self.barrier {
            // sled itself only calls sync_file_range on Linux. That neither flushes the disk's cache nor writes the
            // file's new size.
            Barrier::FlushAndSync => {
                self.file.sync_data().map_err(|source| StoreError::io("sync the database file", source))
            }
            Barrier::DangerFlushOnly => Ok(()),
        }
    }

    fn file_bytes(&self) -> Result<u64, StoreError> {
        Ok(self.file.metadata().map_err(|source| StoreError::io("read the size of the database file", source))?.len())
    }
}

/// Creates the database under a temporary name, syncs it, then renames it.
fn create(directory: &Path, options: &StoreOptions) -> Result<(), StoreError> {
    let db = open_sled(&layout::database_in_creation(directory), options)?;
    let engine = Engine::open_trees(db)?;
    let mut batch = WriteBatch::new();
    batch.put(FORMAT_KEY, FORMAT_VERSION.to_be_bytes());
    engine.trees[Keyspace::Node.index()].write(batch)?;
    engine.db.flush().map_err(|error| StoreError::from_sled("flush the database", error))?;
    drop(engine);
    layout::finish_creation(directory)
}

fn open_sled(database: &Path, options: &StoreOptions) -> Result<sled::Db, StoreError> {
    let config = sled::Config::new()
        .path(database)
        .cache_capacity(options.cache_bytes)
        .segment_size(SEGMENT_BYTES)
        // The committer decides when to flush.
        .flush_every_ms(None);
    let started = Instant::now();
    loop {
        // sled asserts much of what it reads. A failed assertion is reported as damage and must not end the process.
        let opened =
            catch_unwind(AssertUnwindSafe(|| config.open())).or(Err(StoreError::corrupt(Corruption::Database)))?;
        match opened {
            // This process holds the directory's lock, so only ending threads of sled can still hold the lock of the
            // database file.
            Err(sled::Error::Io(error))
                if error.kind() == std::io::ErrorKind::Other && started.elapsed() < REOPEN_DEADLINE =>
            {
                thread::sleep(Duration::from_millis(10));
            }
            opened => return opened.map_err(|error| StoreError::from_sled("open the database", error)),
        }
    }
}

fn read_failed(error: sled::Error) -> StoreError {
    StoreError::from_sled("read from the database", error)
}
