//! The thread that opens the backup folder, writes full backups and removes old files.
//!
//! A start, a fault and the regular interval have the same remedy: a new file of changes, and a full backup of the state
//! at which that file begins.

use super::changes_file::{Appender, Position};
use super::files::{self, FolderFile, Generation, Kind, RegionFiles};
use super::recorder::{Recorder, batches_key};
use super::{BackupFolder, Phase};
use crate::node::backup_file::{self, Snapshot};
use crate::node::handles::Handles;
use crate::node::system::SystemEntropy;
use anyhow::Context as _;
use kms_audit::Signer as _;
use kms_crypto::BackupSealer;
use kms_files::files::NewFile;
use kms_proto::backup_codec::{BackupEnd, encode_end, encode_header, signed_bytes};
use kms_store::{Keyspace, Store};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Time between two checks, and the first pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest pause after a failed full backup, unless the attempt itself took longer.
const PAUSE_MAX: Duration = Duration::from_secs(16);
/// Time between two checks for the Region's registration, for which changes wait.
const REGISTRATION_PAUSE: Duration = Duration::from_millis(20);
/// A file of changes that is larger than this and than its full backup is followed by a new full backup.
const CHANGES_BYTES_MIN: u64 = 64 << 20;
/// Bytes of a full backup in one write.
const WRITE_BYTES: usize = 256 * 1024;
/// How long a generation stays after it has been restored.
const RESTORED_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

struct Keeper {
    folder: Arc<BackupFolder>,
    files: RegionFiles,
    handles: Arc<Handles>,
    store: Arc<dyn Store>,
    shutdown: CancellationToken,
    runtime: Handle,
    /// The ID of the next new generation. Failed attempts share it, because each ID leaves a row in the store.
    next_id: u64,
    /// The full backup of the open file of changes.
    full: Option<Full>,
}

struct Full {
    file: FolderFile,
    bytes: u64,
    made: Instant,
}

/// Starts the thread. Returns a future that ends with it or at shutdown: the node does not wait for a volume that hangs.
///
/// # Errors
/// Fails when no thread can be started.
pub(crate) fn start(
    folder: Arc<BackupFolder>,
    handles: Arc<Handles>,
    store: Arc<dyn Store>,
    shutdown: CancellationToken,
) -> io::Result<WaitForCancellationFutureOwned> {
    let (files, ended) = (region_files(&folder, &handles), shutdown.child_token());
    let running = ended.clone().drop_guard();
    let keeper = Keeper {
        folder,
        files,
        handles,
        store,
        shutdown,
        runtime: Handle::current(),
        next_id: random_id(),
        full: None,
    };
    std::thread::Builder::new().name("backup-keeper".into()).spawn(move || {
        keeper.run();
        drop(running);
    })?;
    Ok(ended.cancelled_owned())
}

impl BackupFolder {
    /// Records that this store has what these earlier generations have. Blocks for as long as the volume does.
    ///
    /// # Errors
    /// Fails when the folder has further generations, lacks changes of this store, or cannot be written.
    pub(crate) fn confirm_restore(&self, handles: &Handles, restored: &[String]) -> anyhow::Result<()> {
        let health = self.health.borrow().clone();
        let own = health.generation.filter(|_| health.phase == Phase::Current);
        let own = own.context("the backup folder does not have all changes of this Region yet")?;
        let files = region_files(self, handles);
        let mut earlier = files::needed_generations(&files.list()?);
        anyhow::ensure!(earlier.pop() == Some(own), "another store has written to the backup folder");
        if let Some(other) = earlier.iter().find(|generation| !restored.contains(&generation.to_string())) {
            anyhow::bail!("the backup folder also has the generation {other}, which has not been restored");
        }
        if !earlier.is_empty() {
            NewFile::create(&files.path(FolderFile { generation: own, number: 0, kind: Kind::Restored }))?.finish()?;
        }
        self.health.send_modify(|health| health.unrestored.clear());
        Ok(())
    }
}

impl Keeper {
    fn run(mut self) {
        let (handles, started) = (Arc::clone(&self.handles), Instant::now());
        while !handles.registration.can_sign(&handles.control) && !self.shutdown.is_cancelled() {
            std::thread::sleep(REGISTRATION_PAUSE.max(started.elapsed() / 200).min(PAUSE));
        }
        self.folder.health.send_modify(|health| health.enter(Phase::Opening));
        let mut backoff = PAUSE;
        while !self.shutdown.is_cancelled() {
            let began = Instant::now();
            if self.is_due() && !self.renew() {
                std::thread::sleep(backoff.max(began.elapsed()).min(self.folder.config.full_interval));
                backoff = (backoff * 2).min(PAUSE_MAX);
            } else {
                backoff = PAUSE;
                std::thread::sleep(PAUSE);
            }
        }
    }

    fn is_due(&self) -> bool {
        let changed = self.folder.recorder.lock().as_ref().map(|recorder| recorder.bytes);
        let (Some(changed), Some(full)) = (changed, &self.full) else { return true };
        if !std::fs::metadata(self.files.path(full.file)).is_ok_and(|file| file.len() == full.bytes) {
            self.leave(&Phase::Current, Phase::CatchingUp);
            return true;
        }
        self.folder.needs_full.load(Ordering::Acquire)
            || full.made.elapsed() >= self.folder.config.full_interval
            || changed > full.bytes.max(CHANGES_BYTES_MIN)
    }

    /// Begins a file of changes and writes its full backup. Returns `false` if that backup failed.
    fn renew(&mut self) -> bool {
        let (changes, snapshot) = match self.open() {
            Ok(opened) => opened,
            Err(error) => {
                self.folder.fail(&mut self.folder.recorder.lock(), format!("{error:#}"));
                return true;
            }
        };
        let (file, taken_at) = (FolderFile { kind: Kind::Full, ..changes }, snapshot.header.origin.taken_at);
        let written = self.write_full(file, snapshot).and_then(|bytes| {
            self.handles.backups.record(taken_at)?;
            Ok(Full { file, bytes, made: Instant::now() })
        });
        let fault = written.as_ref().err().map(|error| format!("{error:#}"));
        self.folder.health.send_modify(|health| health.full_fault.clone_from(&fault));
        self.full = written.ok();
        self.leave(&Phase::Opening, Phase::CatchingUp);
        if let Some(fault) = fault {
            if !self.shutdown.is_cancelled() {
                tracing::error!(fault, "the full backup could not be written to the backup folder; it will be retried");
            }
            return false;
        }
        self.leave(&Phase::CatchingUp, Phase::Current);
        tracing::info!(file = self.files.name(file), "full backup written to the backup folder");
        if let Err(error) = self.remove_old_files(file.generation) {
            tracing::warn!(%error, "old files could not be removed from the backup folder");
        }
        true
    }

    /// Changes the phase, unless the regional writer has reported a fault meanwhile.
    fn leave(&self, from: &Phase, to: Phase) {
        self.folder.health.send_modify(|health| {
            if health.phase == *from {
                health.enter(to);
            }
        });
    }

    /// Lets the regional writer continue in a new file. Returns the file and the state at which it begins.
    fn open(&mut self) -> anyhow::Result<(FolderFile, Snapshot)> {
        let mut listed = self.files.list()?;
        self.files.remove_unfinished()?;
        let continued = self.continuation(&listed)?;
        let (file, batches) = match continued {
            Some(continued) => continued,
            None => {
                let number = listed.last().map_or(1, |last| last.generation.number.saturating_add(1));
                let generation = Generation { number, id: self.next_id };
                self.store.put_durably(Keyspace::Regional, &batches_key(generation), &0_u64.to_be_bytes())?;
                (FolderFile { generation, number: 1, kind: Kind::Changes }, 0)
            }
        };
        let (sealer, start) = self.signed_start()?;
        let appender = Appender::create(&self.files.path(file), batches, &start)?;
        self.next_id = random_id();
        listed.push(file);
        let mut unrestored = files::needed_generations(&listed);
        unrestored.pop();
        if continued.is_none() && !unrestored.is_empty() {
            tracing::warn!("the backup folder has changes that this store lacks; return them with `meridian restore`");
        }

        let (folder, handles, generation) = (&self.folder, &self.handles, file.generation);
        let mut recorder = folder.recorder.lock();
        // Counts as a batch, because the full backup may have changes that no batch in the folder has.
        let batches = self.stored_batches(generation)?.unwrap_or_default() + 1;
        self.store.put_durably(Keyspace::Regional, &batches_key(generation), &batches.to_be_bytes())?;
        appender.stored(batches);
        let (service, keyring) = (Arc::clone(&handles.service), Arc::clone(&handles.registration.keyring));
        let last_append = Instant::now();
        *recorder = Some(Recorder { service, keyring, generation, batches, sealer, appender, bytes: 0, last_append });
        folder.needs_full.store(false, Ordering::Release);
        folder.health.send_modify(|health| {
            let is_same = health.generation == Some(generation);
            match health.phase {
                Phase::Current if is_same => {}
                // The changes of a new generation are compared with its first full backup, so they wait for it.
                Phase::Opening if continued.is_none() => {}
                _ => health.enter(Phase::CatchingUp),
            }
            (health.generation, health.unrestored) = (Some(generation), unrestored);
        });
        Ok((file, Snapshot::take(handles, &folder.recipient)))
    }

    /// Returns the next file of the last generation and its batches so far; `None` if this store lacks some of them.
    fn continuation(&self, listed: &[FolderFile]) -> anyhow::Result<Option<(FolderFile, u64)>> {
        let Some(last) = listed.last() else { return Ok(None) };
        let own = listed.iter().filter(|file| file.generation == last.generation && file.kind == Kind::Changes);
        let mut batches = 0;
        // The file before the last one gets changes until the node has switched over.
        for file in own.rev().take(2) {
            match Position::read(&mut File::open(self.files.path(*file))?) {
                Ok(position) => batches = position.batches.max(batches),
                // A new generation keeps everything in the folder until an operator has restored it.
                Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            }
        }
        let next =
            FolderFile { generation: last.generation, number: last.number.saturating_add(1), kind: Kind::Changes };
        Ok(self.stored_batches(last.generation)?.filter(|stored| *stored >= batches).map(|_| (next, batches)))
    }

    fn stored_batches(&self, generation: Generation) -> anyhow::Result<Option<u64>> {
        let row = self.store.get(Keyspace::Regional, &batches_key(generation))?;
        Ok(row.and_then(|row| row.try_into().ok()).map(u64::from_be_bytes))
    }

    /// Returns the header of a file of changes, and its first record with the Region's signature.
    fn signed_start(&self) -> anyhow::Result<(BackupSealer, Vec<u8>)> {
        let recipient = &self.folder.recipient;
        let header = encode_header(&backup_file::header(&self.handles, recipient));
        let (mut sealer, mut start) = BackupSealer::begin(recipient, &header, &SystemEntropy)?;
        let signature = self.handles.signer.sign(&signed_bytes(&sealer.digest()))?;
        let signed = BackupEnd { keys: 0, signing_key_id: *signature.key.as_bytes(), signature: signature.bytes };
        start.extend(sealer.seal(&encode_end(&signed), [], &SystemEntropy)?);
        Ok((sealer, start))
    }

    /// Returns the length of the file.
    fn write_full(&self, file: FolderFile, snapshot: Snapshot) -> anyhow::Result<u64> {
        let (mut new, mut buffer, mut length) = (NewFile::create(&self.files.path(file))?, Vec::new(), 0);
        let sink = async |bytes: &[u8], _keys| {
            anyhow::ensure!(!self.shutdown.is_cancelled(), "the node stops");
            length += bytes.len() as u64;
            buffer.extend_from_slice(bytes);
            if buffer.len() >= WRITE_BYTES {
                new.write(&buffer)?;
                buffer.clear();
            }
            Ok(())
        };
        self.runtime.block_on(snapshot.write(&self.handles, &self.folder.recipient, sink))?;
        new.write(&buffer)?;
        new.finish()?;
        Ok(length)
    }

    fn remove_old_files(&self, own: Generation) -> io::Result<()> {
        let listed = self.files.list()?;
        if listed.last().is_none_or(|last| last.generation != own) {
            return Ok(());
        }
        let is_aged = |file| {
            let modified = std::fs::metadata(self.files.path(file)).and_then(|file| file.modified());
            modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age >= RESTORED_KEPT_FOR))
        };
        files::removable(&listed, is_aged).into_iter().try_for_each(|file| std::fs::remove_file(self.files.path(file)))
    }
}

fn region_files(folder: &BackupFolder, handles: &Handles) -> RegionFiles {
    RegionFiles {
        directory: folder.config.directory.clone(),
        cluster_id: handles.cluster_id.clone(),
        region: handles.service.region().clone(),
    }
}

fn random_id() -> u64 {
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    high ^ low
}
