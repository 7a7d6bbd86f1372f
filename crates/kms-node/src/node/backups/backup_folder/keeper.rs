//! The thread that opens the backup folder, writes full backups and removes old files.
//!
//! A start, a fault and the regular interval have the same remedy: a new file of changes, and a full backup of the state
//! at which that file begins. A start or a fault also begins a new generation, so that no two copies of a store ever
//! write the same file. The return to a snapshot with memory counts as a fault.

use super::changes_file::Appender;
use super::inspector::Inspector;
use super::pruning::prune;
use super::recorder::Recorder;
use super::survey::Survey;
use super::{BackupFolder, Facts, Phase};
use crate::listen::Stopping;
use crate::node::backups::backup_file::{self, BackupSource, Lacking, Snapshot};
use crate::node::backups::installation;
use crate::node::backups::ledger::{batches_key, receipt_row, reported_row};
use crate::node::backups::placement::Placement;
use crate::node::backups::positions::random_id;
use crate::node::membership::catch_up::CaughtUp;
use crate::node::process::system::SystemEntropy;
use kms_audit::Signer as _;
use kms_backup::{FolderFile, Generation, Kind, Position, RegionFiles};
use kms_core::recovery::backup::{Coverage, Reach, Receipt};
use kms_crypto::BackupSealer;
use kms_files::files::NewFile;
use kms_proto::backup_codec::{BackupEnd, BackupHeader, encode_end, signed_bytes};
use kms_proto::regional_codec::Row;
use std::cmp::Reverse;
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
/// Time between two checks for something that others wait for.
const SHORT_PAUSE: Duration = Duration::from_millis(20);
/// Longest wait until the control log has a new Region's own keys.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(5);
/// A file of changes that is larger than this and than its full backup is followed by a new full backup.
const CHANGES_BYTES_MIN: u64 = 64 << 20;
/// Most lacking generations that a header names. The next store waits again for any others.
const LACKING_MAX: usize = 64;
/// Most batches that a header names, because its size is limited.
const KNOWN_BATCHES_MAX: usize = 16;
/// Bytes of a full backup in one write.
const WRITE_BYTES: usize = 256 * 1024;

struct Keeper {
    folder: Arc<BackupFolder>,
    files: RegionFiles,
    placement: Arc<Placement>,
    source: Arc<BackupSource>,
    inspector: Inspector,
    shutdown: CancellationToken,
    runtime: Handle,
    /// The facts at the last check. They are read before the state, which may have become complete since.
    facts: Facts,
    /// [`BackupHeader::authorities`] at the last check.
    authorities: Vec<u64>,
    /// [`BackupHeader::follows`] of the next file.
    follows: u64,
    /// [`BackupHeader::succeeds`] of the next file.
    succeeds: u64,
    /// The full backup of the open file of changes.
    full: Option<Full>,
}

/// A new file of changes, and the state at which it begins.
struct Opened {
    changes: FolderFile,
    snapshot: Snapshot,
    /// How far the state has come in each generation.
    positions: Vec<(u64, Reach)>,
    /// The files whose contents the state has.
    survey: Survey,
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
    placement: Arc<Placement>,
    source: Arc<BackupSource>,
    caught_up: Arc<CaughtUp>,
    stopping: Arc<Stopping>,
    shutdown: CancellationToken,
) -> io::Result<WaitForCancellationFutureOwned> {
    let (directory, region) = (folder.config.directory.clone(), source.service.region().clone());
    let (files, ended) =
        (RegionFiles { directory, cluster_id: source.cluster_id.clone(), region }, shutdown.child_token());
    let running = ended.clone().drop_guard();
    let keeper = Keeper {
        inspector: Inspector::new(Arc::clone(&folder), Arc::clone(&source), caught_up, stopping),
        folder,
        files,
        placement,
        source,
        shutdown,
        runtime: Handle::current(),
        facts: Facts::default(),
        authorities: Vec::new(),
        follows: 0,
        succeeds: 0,
        full: None,
    };
    std::thread::Builder::new().name("backup-keeper".into()).spawn(move || {
        keeper.run();
        drop(running);
    })?;
    Ok(ended.cancelled_owned())
}

impl Keeper {
    fn run(mut self) {
        let (source, started) = (Arc::clone(&self.source), Instant::now());
        while !source.registration.can_sign(&source.control) && !self.shutdown.is_cancelled() {
            if source.control.status().is_unbootstrapped {
                self.folder.guard_bootstrap(&self.files, &source.tls);
            }
            std::thread::sleep(SHORT_PAUSE.max(started.elapsed() / 200).min(PAUSE));
        }
        self.read_while_migrating();
        let registered = Instant::now();
        while self.is_being_bootstrapped() && registered.elapsed() < BOOTSTRAP_WAIT && !self.shutdown.is_cancelled() {
            std::thread::sleep(SHORT_PAUSE);
        }
        self.folder.update(|health| health.enter(Phase::Opening));
        let (mut backoff, mut not_before) = (PAUSE, Instant::now());
        while !self.shutdown.is_cancelled() {
            let written = self.folder.checked_recorder().as_ref().map(|open| open.file);
            // A mount or an unmount ends the open file.
            if written.is_none() {
                self.placement.compare();
            }
            let inspected = self.inspector.inspect(&self.files);
            self.follow_facts();

            match inspected {
                // The survey took the open file for this store's own, and the file has failed since.
                Ok(_) if written != self.folder.open_file() => continue,
                Err(error) => self.folder.fail(&mut self.folder.recorder.lock(), &error),
                Ok(survey) if Instant::now() >= not_before && self.is_due() => {
                    let began = Instant::now();
                    let pause =
                        if self.renew(&survey, written) { Duration::ZERO } else { backoff.max(began.elapsed()) };
                    backoff = (pause * 2).clamp(PAUSE, PAUSE_MAX);
                    not_before = Instant::now() + pause.min(self.folder.config.full_interval);
                }
                Ok(_) => {}
            }
            let (paused, is_asked) = (Instant::now(), || self.folder.needs_full.load(Ordering::Acquire));
            let was_asked = is_asked();
            while paused.elapsed() < PAUSE && is_asked() == was_asked {
                std::thread::sleep(PAUSE / 10);
            }
        }
    }

    /// Surveys the folder, and writes nothing, until the format level allows changes.
    fn read_while_migrating(&mut self) {
        while self.folder.is_below_floor() && !self.shutdown.is_cancelled() {
            match self.inspector.inspect(&self.files) {
                Ok(_) => self.folder.update(|health| health.enter(Phase::Migrating)),
                Err(error) => self.folder.report(format!("{error:#}")),
            }

            let paused = Instant::now();
            while paused.elapsed() < PAUSE && self.folder.is_below_floor() {
                std::thread::sleep(SHORT_PAUSE);
            }
        }
    }

    /// Asks for new files if the facts in the newest ones are out of date.
    fn follow_facts(&mut self) {
        let facts = self.folder.facts();
        let authorities = installation::authorities(&self.source.tls);
        if facts != self.facts || authorities != self.authorities {
            self.facts = facts;
            self.authorities = authorities;
            self.folder.replaced();
        }
    }

    /// Returns whether a Region without keys cannot restore itself yet. It needs its own sealing and signing keys in the
    /// control log.
    fn is_being_bootstrapped(&self) -> bool {
        let service = &self.source.service;
        self.folder.config.self_restore
            && service.published().read(|regional, control| {
                let is_kept = control.region(service.region()).is_some_and(|it| !it.recovery.wrapped_keys.is_empty());
                regional.key_count() == 0 && !is_kept
            })
    }

    fn is_due(&self) -> bool {
        let changed = self.folder.recorder.lock().as_ref().map(|recorder| recorder.bytes);
        let (Some(changed), Some(full)) = (changed, &self.full) else { return true };
        if !std::fs::metadata(self.files.path(full.file)).is_ok_and(|file| file.len() == full.bytes) {
            self.folder.leave(&Phase::Current, Phase::CatchingUp);
            return true;
        }
        self.folder.needs_full.load(Ordering::Acquire)
            || full.made.elapsed() >= self.folder.config.full_interval
            || changed > full.bytes.max(CHANGES_BYTES_MIN)
    }

    /// Begins a file of changes and writes its full backup. Returns `false` if that backup failed.
    fn renew(&mut self, before: &Survey, written: Option<FolderFile>) -> bool {
        let Opened { changes, mut snapshot, positions, survey } = match self.open(before, written) {
            Ok(opened) => opened,
            Err(error) => {
                self.folder.fail(&mut self.folder.recorder.lock(), &error);
                return true;
            }
        };
        let (file, taken_at) = (FolderFile { kind: Kind::Full, ..changes }, snapshot.header.origin.taken_at);

        // Only the merged files have changes that the cluster has lost. The next store must find them there too.
        let has_lost_changes =
            !self.folder.reached.lost.items(&self.source.control.state(), &self.files.region).is_empty();
        let settled = if has_lost_changes { survey.without_merges() } else { survey.clone() };
        let removable = settled.removable(file, taken_at);
        snapshot.header = self.marked(snapshot.header);
        let written = self.covered(&settled, file).and_then(|covered| {
            let snapshot = snapshot.covering(Coverage { positions, ..covered }, self.lacking(&survey));
            let bytes = self.write_full(file, snapshot)?;
            self.source.history.record(taken_at)?;
            Ok(Full { file, bytes, made: Instant::now() })
        });
        let fault = written.as_ref().err().map(|error| format!("{error:#}"));
        self.folder.update(|health| {
            health.full_fault.clone_from(&fault);
            if fault.is_none() {
                health.written.clone_from(&self.facts);
            }
        });
        self.full = written.ok();
        self.folder.leave(&Phase::Opening, Phase::CatchingUp);
        if let Some(fault) = fault {
            if !self.shutdown.is_cancelled() {
                tracing::error!(fault, "the full backup could not be written to the backup folder; it will be retried");
            }
            return false;
        }
        self.folder.leave(&Phase::CatchingUp, Phase::Current);
        tracing::info!(file = self.files.name(file), "full backup written to the backup folder");

        let removed = prune(&self.files, self.folder.ledger(), self.folder.open_file(), &removable);
        if let Err(error) = &removed {
            tracing::warn!(%error, "old files could not be removed from the backup folder");
        }
        self.folder.update(|health| health.removal_fault = removed.err().map(|error| error.to_string()));
        true
    }

    /// Lets the regional writer continue in a new file. `written` was the open file during the survey.
    fn open(&mut self, before: &Survey, written: Option<FolderFile>) -> anyhow::Result<Opened> {
        let (folder, source) = (Arc::clone(&self.folder), Arc::clone(&self.source));
        self.files.remove_unfinished()?;
        let needs_full = folder.needs_full.swap(false, Ordering::AcqRel);
        let header = backup_file::header(&source, &folder.recipient);

        let mut recorder = folder.recorder.lock();
        let open = recorder.as_ref().map(|it| it.file);
        // Failed full backups must not fill the folder with files of changes.
        if let Some(file) = open
            && self.full.is_none()
            && !needs_full
        {
            return Ok(self.state_at(file, before.clone()));
        }
        if let Some(recorder) = recorder.as_mut() {
            recorder.append_mark(header.origin.taken_at, folder.deadline)?;
        }
        drop(recorder);

        let file = match open {
            Some(last) => FolderFile { number: last.number.saturating_add(1), kind: Kind::Changes, ..last },
            None => FolderFile { generation: self.next_generation(before)?, number: 1, kind: Kind::Changes },
        };
        let (generation, ledger) = (file.generation, folder.ledger());
        let (sealer, start) = self.signed_start(self.marked(header), before)?;
        let (appender, end) = self.create_changes(file, &start)?;

        let mut recorder = folder.recorder.lock();
        // Otherwise the survey may be wrong about that file, and its generation has ended.
        anyhow::ensure!(recorder.is_some() || written.is_none(), "the previous file of changes has failed");
        let previous = recorder.as_ref().map(|previous| (previous.file, previous.end.length));
        // Counts as a batch, because the full backup may have changes that no batch in the folder has.
        let batches = ledger.batches(generation.id)?.unwrap_or_default() + 1;
        ledger.set_batches(generation, batches)?;
        appender.stored(batches);
        let (service, keyring) = (Arc::clone(&source.service), Arc::clone(&source.registration.keyring));
        let (signer, last_append) = (Arc::clone(&source.registration.signer), Instant::now());
        let replaced = recorder.replace(Recorder {
            service,
            keyring,
            signer,
            file,
            batches,
            sealer,
            appender,
            bytes: 0,
            end,
            last_append,
        });
        if let Some(replaced) = replaced {
            folder.close(replaced);
        }
        folder.reached.end_unfiled(|_| true);

        folder.update(|health| {
            match health.phase {
                Phase::Current if health.generation == Some(generation) => {}
                // A restore needs the first full backup of a folder.
                Phase::Opening if before.0.is_empty() => {}
                _ => health.enter(Phase::CatchingUp),
            }
            health.generation = Some(generation);
        });
        let mut opened = self.state_at(file, before.clone());
        drop(recorder);

        // The state covers the previous file as far as this node has written it, whatever its length in the folder.
        if let Some((file, length)) = previous
            && let Some(entry) = opened.survey.0.iter_mut().find(|entry| entry.file == file)
        {
            entry.bytes = length;
        }
        Ok(opened)
    }

    /// Names a new generation, and records for its headers which ones it follows and succeeds.
    fn next_generation(&mut self, survey: &Survey) -> anyhow::Result<Generation> {
        let ended = self.folder.health.borrow().generation.map(|generation| generation.id);
        self.succeeds = ended.or(self.folder.ledger().last_ended()?).unwrap_or_default();
        self.follows = self.newest_generation(survey)?;

        let number = survey.0.last().map_or(1, |last| last.file.generation.number.saturating_add(1));
        Ok(Generation { number, id: random_id() })
    }

    /// Creates a file of changes. The store gets its rows first, so that it knows the file after a crash.
    fn create_changes(&self, file: FolderFile, start: &[u8]) -> anyhow::Result<(Appender, Receipt)> {
        let ledger = self.folder.ledger();
        let id = file.generation.id;
        let batches = ledger.batches(id)?;
        let end = Receipt { length: Position::BYTES, tail: 0 }.after(start);

        let mut rows = vec![receipt_row(file, end)];
        if batches.is_none() {
            rows.push(Row { key: batches_key(id), value: Some(0_u64.to_be_bytes().to_vec()) });
            rows.push(reported_row(id, 0));
        }
        ledger.write(rows.clone())?;

        let path = self.files.path(file);
        let created = Appender::create(&path, batches.unwrap_or_default(), start);
        if created.is_err() {
            if path.exists() {
                ledger.set_closed_length(file, end.length)?;
            } else {
                // A full volume causes an attempt every second.
                ledger.write(rows.into_iter().map(|row| Row { value: None, ..row }))?;
            }
        }
        let appender = created?;
        ledger.set_last_written(file.generation)?;
        Ok((appender, end))
    }

    /// Takes the present state. The caller holds the recorder, so that no batch is in progress.
    fn state_at(&self, changes: FolderFile, survey: Survey) -> Opened {
        // Before the rows, because a merge records its positions after them.
        let positions = self.folder.reached.in_each_generation(&self.folder.recorded());
        Opened { changes, positions, snapshot: Snapshot::take(&self.source, &self.folder.recipient), survey }
    }

    /// Returns the ID of the newest generation that no second writer has begun; zero if there is none.
    fn newest_generation(&self, survey: &Survey) -> anyhow::Result<u64> {
        for id in survey.0.iter().rev().map(|it| it.file.generation.id) {
            if !self.folder.ledger().is_of_second_writer(id)? {
                return Ok(id);
            }
        }
        Ok(0)
    }

    /// Adds to a header what only the folder knows.
    fn marked(&self, header: BackupHeader) -> BackupHeader {
        BackupHeader {
            is_partial: self.facts.is_partial,
            follows: self.follows,
            succeeds: self.succeeds,
            known_batches: self.known_batches(),
            ..header
        }
    }

    /// Returns [`BackupHeader::known_batches`]. If there are too many, those that the store lacks come first, then the latest.
    fn known_batches(&self) -> Vec<(u64, u64)> {
        let reached = &self.folder.reached;
        let mut known = [self.folder.recorded().0, reached.own_changes().0].concat();
        known.sort_by_cached_key(|position| (reached.includes(position), Reverse(position.at)));
        known.dedup();
        known.iter().take(KNOWN_BATCHES_MAX).map(|position| (position.generation, position.batch)).collect()
    }

    /// Returns the header of a file of changes, and its first record with the Region's signature.
    fn signed_start(&self, header: BackupHeader, survey: &Survey) -> anyhow::Result<(BackupSealer, Vec<u8>)> {
        let (recipient, lacking) = (&self.folder.recipient, self.lacking(survey));
        let (mut sealer, mut start) = backup_file::begin(&self.source, header, recipient, lacking)?;
        let signature = self.source.registration.signer.sign(&signed_bytes(&sealer.digest()))?;
        let signed = BackupEnd { keys: 0, signing_key_id: *signature.key.as_bytes(), signature: signature.bytes };
        start.extend(sealer.seal(&encode_end(&signed), [], &SystemEntropy)?);
        Ok((sealer, start))
    }

    /// Returns the generations that a header names as lacking; `None` unless the Region restores itself.
    fn lacking(&self, survey: &Survey) -> Option<Lacking> {
        let newest = survey.lacking().into_iter().rev().take(LACKING_MAX);
        self.folder.config.self_restore.then(|| newest.map(|(generation, bytes)| (generation.id, bytes)).collect())
    }

    /// Returns the files before `full` whose contents the store has.
    fn covered(&self, survey: &Survey, full: FolderFile) -> anyhow::Result<Coverage> {
        let mut coverage = Coverage::default();
        for entry in survey.covered(full).filter(|entry| entry.file.kind != Kind::Restored) {
            let name = self.files.name(entry.file);
            let receipts = self.folder.ledger().receipts(&self.files, entry.file)?;
            coverage.receipts.extend(receipts.into_iter().map(|receipt| (name.clone(), receipt)));
            coverage.files.push((name, entry.bytes));
        }
        Ok(coverage)
    }

    /// Returns the length of the file.
    fn write_full(&self, file: FolderFile, snapshot: Snapshot) -> anyhow::Result<u64> {
        let mut new = NewFile::create_checked(&self.files.path(file))?;
        let mut buffer = Vec::new();
        let mut end = Receipt::default();

        let sink = async |bytes: &[u8], _keys| {
            anyhow::ensure!(!self.shutdown.is_cancelled(), "the node stops");
            end = end.after(bytes);
            buffer.extend_from_slice(bytes);
            if buffer.len() >= WRITE_BYTES {
                new.write(&buffer)?;
                buffer.clear();
            }
            Ok(())
        };
        self.runtime.block_on(snapshot.write(&self.source, &self.folder.recipient, sink))?;
        new.write(&buffer)?;

        self.folder.ledger().write([receipt_row(file, end)])?;
        new.finish()?;
        Ok(end.length)
    }
}
