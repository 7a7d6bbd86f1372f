//! The backup folder: every regional change is sealed to the recipient and synced there before it is stored.
//!
//! ```text
//! regional writer --- Recorder --- appender thread --- NNNNNN.changes     one record for each change
//!                        |
//!                  keeper thread --------------------- NNNNNN.backup      the state at the start of that file
//!                        |
//!                    Inspector ----------------------- earlier files      merged if the store lacks them
//! ```
//! Only dedicated threads touch the folder, and nothing waits for them without a deadline. So a volume that hangs stops
//! neither cryptography nor the withdrawal of access (`docs/adr/0027-backup-folder.md`).

mod bootstrap;
mod changes_file;
pub(crate) mod following;
mod inspector;
pub(crate) mod keeper;
mod legacy_copy;
mod pruning;
pub(crate) mod recorder;
mod self_restore;
mod survey;
mod writers;

use super::installation;
use super::ledger::Ledger;
use super::positions::Reached;
use super::staleness::{Staleness, UnmergedFiles};
use crate::config::{BackupFolderConfig, NodeConfig};
use kms_backup::{FolderFile, Generation};
use kms_core::control::{ControlChange, LossRecord, Positions};
use kms_core::recovery::backup::{Coverage, SharedBackup};
use kms_core::recovery::backup_folder::{Evidence, lacks_import};
use kms_core::recovery::legacy;
use kms_core::verdict;
use kms_crypto::BackupRecipient;
use kms_proto::cluster::v1::{BackupFolderStatus, FolderMerge};
use kms_proto::control_codec;
use kms_service::PublishedState;
use kms_store::StoreError;
use kms_types::{KeyId, RegionName, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use recorder::Recorder;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// A healthy volume may take this long for a sync.
const DEADLINE_MIN: Duration = Duration::from_secs(1);

/// A Region's backup folder.
#[derive(Debug)]
pub(crate) struct BackupFolder {
    config: BackupFolderConfig,
    recipient: BackupRecipient,
    reached: Arc<Reached>,
    staleness: Arc<Staleness>,
    published: Arc<PublishedState>,
    /// When the node has started.
    started: Timestamp,
    /// When a merge has last advanced.
    progressed: Mutex<Instant>,
    /// Longest wait for the volume.
    deadline: Duration,
    /// `None` while the folder cannot be written. The regional writer holds the lock until it has published a batch, so
    /// that a new file begins between two batches.
    recorder: Mutex<Option<Recorder>>,
    health: watch::Sender<Health>,
    unwritten: Mutex<Unwritten>,
    has_unwritten: Notify,
    /// Whether the folder lacks rows of the control state that were not applied one by one.
    needs_full: AtomicBool,
}

/// Changes of the control state that the next batch of the regional writer records.
#[derive(Debug, Default)]
struct Unwritten {
    key_sets: BTreeSet<KeyId>,
    /// The last change of each row of a [`SharedBackup`].
    shared: BTreeMap<Vec<u8>, ControlChange>,
}

#[derive(Clone, Debug)]
struct Health {
    phase: Phase,
    since: Instant,
    /// Why the last full backup could not be written.
    full_fault: Option<String>,
    /// The facts with which the Region began the last complete full backup.
    written: Facts,
    generation: Option<Generation>,
    /// Why old files could not be removed.
    removal_fault: Option<String>,
    found: Found,
    bootstrap: bootstrap::Guard,
    /// Surveys of the folder since the start of the node.
    surveys: u64,
    evidence: Evidence,
    /// The start at which the store became suspect, if it is.
    suspect_since: Option<Timestamp>,
    /// Whether files of a complete store have been merged since this one became suspect.
    has_merged: bool,
    /// Whether the API stays closed, because the Region has yet to merge its folder or to find it away.
    delays_start: bool,
    last_merge: Option<FolderMerge>,
}

/// What only headers and full backups record. A change of these facts needs new files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Facts {
    regions: BTreeSet<RegionName>,
    losses: Option<LossRecord>,
    is_partial: bool,
    /// Represents the known batches that the store lacks.
    missing_period: Option<(Timestamp, Timestamp)>,
}

/// What the last survey has found that the store lacks.
#[derive(Clone, Debug, Default)]
struct Found {
    /// Generations of this cluster.
    unrestored: Vec<Generation>,
    /// Generations of another cluster.
    foreign: Vec<Generation>,
    /// Those of them that the lost cluster has written.
    of_lost_cluster: Vec<Generation>,
    /// Generations that another node with this Region's keys has begun beside this one.
    of_second_writer: Vec<Generation>,
    /// Generations that another cluster has begun after this Region.
    of_later_cluster: Vec<Generation>,
    /// What those of this Region and of the lost cluster mean for the store's keys.
    unmerged: UnmergedFiles,
    /// Why one of the files cannot be read.
    read_fault: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// The control log lacks the Region's signing key, so a restore could not verify what the Region signs. A new Region
    /// that restores itself also waits here for the bootstrap of its cluster to end.
    Registering,
    /// The cluster is being migrated. The folder is only read, because it may show that the store is stale.
    Migrating,
    /// The folder is opened for the first time since the start of the node.
    Opening,
    /// Before that, the store gets what it lacks of the folder.
    Merging,
    /// Changes are recorded, and a full backup is on its way with those that the folder may have missed.
    CatchingUp,
    Current,
    Failed(String),
}

impl Health {
    fn enter(&mut self, phase: Phase) {
        (self.phase, self.since) = (phase, Instant::now());
    }

    const fn is_starting(&self) -> bool {
        matches!(self.phase, Phase::Registering | Phase::Migrating | Phase::Opening)
    }
}

impl BackupFolder {
    /// Returns the folder of a node that has one. It refuses new material until [`keeper::start`] has opened it.
    pub(crate) fn configured(
        node: &NodeConfig,
        recipient: Option<BackupRecipient>,
        (reached, staleness, published): (&Arc<Reached>, &Arc<Staleness>, &Arc<PublishedState>),
        started: Timestamp,
    ) -> Result<Option<Arc<Self>>, StoreError> {
        let Some((config, recipient)) = node.backup_folder.clone().zip(recipient) else { return Ok(None) };
        let ledger = &reached.ledger;
        // A withdrawal of access may wait for the opening and for an append, and must still end within its request.
        let deadline = (node.limits.api_request_timeout * 3 / 10).max(DEADLINE_MIN);
        let health = Health {
            phase: Phase::Registering,
            since: Instant::now(),
            full_fault: None,
            written: Facts::default(),
            generation: None,
            removal_fault: None,
            found: Found::default(),
            bootstrap: bootstrap::Guard::Unread,
            surveys: 0,
            evidence: Evidence::default(),
            suspect_since: ledger.suspect_since()?,
            has_merged: false,
            // The folder may show that a store which has written to it is stale.
            delays_start: config.self_restore || ledger.last_written()?.is_some(),
            last_merge: ledger.last_merge()?,
        };
        let folder = Self {
            config,
            recipient,
            reached: Arc::clone(reached),
            staleness: Arc::clone(staleness),
            published: Arc::clone(published),
            started,
            progressed: Mutex::new(Instant::now()),
            deadline,
            recorder: Mutex::default(),
            health: watch::Sender::new(health),
            unwritten: Mutex::default(),
            has_unwritten: Notify::new(),
            needs_full: AtomicBool::new(false),
        };
        folder.update(|_| {});
        Ok(Some(Arc::new(folder)))
    }

    fn facts(&self) -> Facts {
        let published = &self.published;
        Facts {
            regions: published.read(|_, control| installation::regions(control)),
            losses: published.read(|_, control| control.loss_record(published.region())),
            is_partial: self.is_incomplete(),
            missing_period: self.reached.missing_period(&self.recorded()),
        }
    }

    /// Returns the state for operators.
    pub(crate) fn status(&self) -> BackupFolderStatus {
        let health = self.health.borrow().clone();
        let waits = self.waits(&health);
        let has_present_facts = health.written == self.facts();
        let (state, refusal) = match health.phase {
            Phase::Registering => ("opening", "the control log does not have this Region's keys yet".to_owned()),
            Phase::Migrating => ("opening", "the cluster is being migrated".to_owned()),
            Phase::Opening | Phase::Merging => ("opening", String::new()),
            Phase::Current if has_present_facts => ("current", String::new()),
            Phase::CatchingUp | Phase::Current => ("catching up", String::new()),
            Phase::Failed(fault) => ("failed", fault),
        };
        BackupFolderStatus {
            directory: self.config.directory.display().to_string(),
            state: state.to_owned(),
            refusal,
            full_backup_fault: health.full_fault.unwrap_or_default(),
            generation: health.generation.map(|generation| generation.to_string()).unwrap_or_default(),
            unrestored_generations: texts(&health.found.unrestored),
            self_restore: self.config.self_restore,
            waits,
            foreign_generations: texts(&health.found.foreign),
            last_merge: health.last_merge,
            second_writer_generations: [texts(&health.found.of_second_writer), texts(&health.found.of_later_cluster)]
                .concat(),
        }
    }

    /// Returns the facts for the Region's verdict, and whether the folder has been read or found away since the start.
    pub(crate) fn condition(&self, is_unbootstrapped: bool) -> (verdict::Folder, bool) {
        self.refresh();
        let health = self.health.borrow().clone();
        let write_fault = if let Phase::Failed(fault) = &health.phase { Some(fault.clone()) } else { None };
        let is_read = health.surveys > 0 || write_fault.is_some();
        let folder = verdict::Folder {
            directory: self.config.directory.display().to_string(),
            prevents_founding: is_unbootstrapped && health.bootstrap == bootstrap::Guard::Prevents,
            write_fault,
            lacks_changes: is_read && health.evidence.lacks_changes(),
            waits: self.waits(&health),
            has_unmerged_files: !health.found.unrestored.is_empty(),
            has_lost_cluster: !health.found.of_lost_cluster.is_empty(),
            of_second_writer: texts(&health.found.of_second_writer),
            of_later_cluster: texts(&health.found.of_later_cluster),
            read_fault: health.found.read_fault,
            full_backup_fault: health.full_fault,
            removal_fault: health.removal_fault,
        };
        (folder, is_read)
    }

    /// Returns whether a key or alias that the store lacks may still return: automatically, with the data volume, or with
    /// the restore of a lost cluster.
    fn waits(&self, health: &Health) -> bool {
        let is_unknown = self.config.self_restore || health.bootstrap == bootstrap::Guard::Prevents;
        let is_awaited = self.restores_itself() || !health.found.of_lost_cluster.is_empty();
        health.phase == Phase::Registering && is_unknown || is_awaited && health.evidence.lacks_changes()
    }

    /// Returns whether the Region is `incomplete`, so that a backup of it is partial.
    pub(super) fn is_incomplete(&self) -> bool {
        self.health.borrow().evidence.lacks_changes() || self.published.awaits_changes()
    }

    /// Returns whether `backup.self_restore` is in force. A Region without stamps has no file that it could merge.
    fn restores_itself(&self) -> bool {
        self.config.self_restore && !self.published.read(|_, control| legacy::lacks_stamps(control))
    }

    /// Records that the store is new or a copy; durable afterwards.
    pub(crate) fn note_lack(&self) -> Result<(), StoreError> {
        if self.restores_itself() || self.lacks_import(self.started) { self.suspect() } else { Ok(()) }
    }

    fn lacks_import(&self, since: Timestamp) -> bool {
        self.published.read(|regional, control| lacks_import(self.published.region(), (regional, control), since))
    }

    fn suspect(&self) -> Result<(), StoreError> {
        self.mark_suspect(self.started)
    }

    fn mark_suspect(&self, start: Timestamp) -> Result<(), StoreError> {
        if !self.health.borrow().evidence.is_suspect {
            self.ledger().set_suspect_since(Some(start))?;
            self.update(|health| (health.suspect_since, health.has_merged) = (Some(start), false));
        }
        Ok(())
    }

    /// Ends the suspicion of the store; durable afterwards. The Region still merges files that turn up later.
    pub(crate) fn clear_suspicion(&self) -> Result<(), StoreError> {
        self.ledger().set_suspect_since(None)?;
        self.update(|health| health.suspect_since = None);
        // The files so far would make the next store wait again.
        self.needs_full.store(true, Ordering::Release);
        Ok(())
    }

    /// Records a merge, and the files whose whole contents the store has since; durable afterwards. With `keeps_files` they
    /// are never removed, because they have a key that was skipped.
    pub(crate) fn record_merge(
        &self,
        merged: &Coverage,
        merge: FolderMerge,
        keeps_files: bool,
    ) -> Result<(), StoreError> {
        let Health { evidence, found, .. } = self.health.borrow().clone();
        let has_all = !Evidence { is_suspect: true, ..evidence }.lacks_changes();
        let is_needless = has_all
            && found.unrestored.is_empty()
            && found.foreign.is_empty()
            && found.of_second_writer.is_empty()
            && found.of_later_cluster.is_empty();
        if !is_needless {
            self.ledger().set_last_merge(&merge)?;
        }
        // Files are removed a week after this time.
        let at = if keeps_files { u64::MAX } else { merge.at_ms };
        self.ledger().add_merged(merged, Timestamp::from_millis(at))?;
        if is_needless {
            return Ok(());
        }
        self.update(|health| {
            health.has_merged |= !merge.is_partial && !merged.is_empty();
            health.last_merge = Some(merge);
        });
        // A full backup that covers the files spares the next restore from reading them.
        self.needs_full.fetch_or(!merged.is_empty(), Ordering::AcqRel);
        Ok(())
    }

    /// Waits until [`Self::status`] shows what has been recorded so far, at most for the deadline.
    pub(crate) async fn surveyed(&self) {
        let mut health = self.health.subscribe();
        // The next survey may have begun already.
        let enough = health.borrow().surveys + 2;
        let is_over = |it: &Health| {
            it.surveys >= enough
                || it.found.unrestored.len() + it.found.foreign.len() + it.found.of_second_writer.len() == 0
                    && !it.evidence.lacks_changes()
        };
        let _surveyed = tokio::time::timeout(self.deadline, async { health.wait_for(is_over).await.is_ok() }).await;
    }

    /// Returns whether the Region has yet to merge its folder after the start, or to find it away.
    pub(crate) fn delays_start(&self) -> bool {
        self.health.borrow().delays_start
    }

    /// Waits until [`Self::delays_start`] is over. A Region without its signing key may need a majority or an operator,
    /// so that wait has the deadline.
    pub(crate) async fn merged(&self) {
        self.refresh();
        let mut health = self.health.subscribe();
        let has_key = async { health.wait_for(|it| !it.delays_start || it.phase != Phase::Registering).await.is_ok() };
        if tokio::time::timeout(self.deadline, has_key).await.is_ok() {
            // `following` reports a volume that hangs.
            let _merged = health.wait_for(|health| !health.delays_start).await.is_ok();
        }
    }

    fn is_below_floor(&self) -> bool {
        self.published.read(|_, control| control.is_below_floor())
    }

    fn ledger(&self) -> &Ledger {
        &self.reached.ledger
    }

    /// Returns this Region's positions in the control log.
    fn recorded(&self) -> Positions {
        self.published.read(|_, control| control.positions(self.published.region()))
    }

    /// Compares the store with the positions in the control log again.
    fn refresh(&self) {
        self.update(|_| {});
    }

    fn progress(&self) {
        *self.progressed.lock() = Instant::now();
    }

    fn update(&self, change: impl FnOnce(&mut Health)) {
        self.health.send_modify(|health| {
            change(health);
            let recorded = self.recorded();
            health.evidence.lacks_position = !recorded.0.iter().all(|position| self.reached.includes(position));
            health.evidence.is_suspect = health.suspect_since.is_some();
            health.evidence.lacks_import = health.suspect_since.is_some_and(|since| self.lacks_import(since));
            self.published.set_folder(health.surveys == 0, self.waits(health));

            let awaits_files =
                health.evidence.is_suspect && health.evidence.folder.is_some_and(|folder| folder.has_unmerged_files);
            self.staleness.set_files(if awaits_files { health.found.unmerged } else { UnmergedFiles::None });
        });
    }

    /// Changes the phase, unless a fault has been reported meanwhile.
    fn leave(&self, from: &Phase, to: Phase) {
        self.update(|health| {
            if health.phase == *from {
                health.enter(to);
            }
        });
    }

    /// Returns whether the folder has every change that this store has acknowledged.
    pub(crate) fn is_current(&self) -> bool {
        self.health.borrow().phase == Phase::Current
    }

    /// Returns the file to which this node is appending. Blocks during a batch.
    fn open_file(&self) -> Option<FolderFile> {
        self.recorder.lock().as_ref().map(|open| open.file)
    }

    /// Stops writing a generation that has been continued after a snapshot of this node. The keeper begins another one. Blocks.
    pub(super) fn end_generation(&self, id: u64) {
        let mut recorder = self.recorder.lock();
        if recorder.as_ref().is_some_and(|open| open.file.generation.id == id) {
            let fault = anyhow::anyhow!("the Region has later changes than this node, as after a return to a snapshot");
            self.fail(&mut recorder, &fault);
        }
    }

    /// Records that this node ends its generation, for the header of the next one; durable afterwards.
    pub(super) fn note_clean_stop(&self) -> Result<(), StoreError> {
        let generation = self.health.borrow().generation;
        generation.map_or(Ok(()), |generation| self.ledger().set_last_ended(generation))
    }

    /// Returns whether the folder is current, and the store lacks nothing of it.
    pub(super) fn is_complete(&self) -> bool {
        self.is_current() && !self.health.borrow().evidence.lacks_changes()
    }

    /// Counts everything that the store has now as changes of the open generation. Does nothing while the folder is closed.
    /// Blocks.
    pub(super) fn note_present_state(&self, now: Timestamp) -> Result<(), StoreError> {
        let recorder = self.recorder.lock();
        let Some(open) = recorder.as_ref() else { return Ok(()) };
        let row = self.reached.note_change(open.file.generation.id, open.batches, now);
        self.ledger().write([row])
    }

    /// Returns the store's positions, once the folder shows them durably too. A later store would otherwise wait for a batch
    /// that it has. Blocks.
    pub(super) fn settled_positions(&self) -> Positions {
        let _between_batches = self.checked_recorder();
        self.reached.own_changes()
    }

    /// Locks the recorder and syncs its file. Closes the file if it is not as this node has left it. Blocks.
    fn checked_recorder(&self) -> MutexGuard<'_, Option<Recorder>> {
        let mut recorder = self.recorder.lock();
        if let Some(Err(error)) = recorder.as_ref().map(|open| open.appender.append(Vec::new(), self.deadline)) {
            self.fail(&mut recorder, &error.into());
        }
        recorder
    }

    /// Returns whether the folder does not record changes yet after the start, and has not failed either.
    pub(crate) fn is_opening(&self) -> bool {
        let health = self.health.borrow();
        health.is_starting() || health.phase == Phase::Merging
    }

    /// Delays a change while the node opens the folder after its start, at most for the deadline.
    pub(crate) async fn opened(&self, adds_material: bool) {
        let since = match &*self.health.borrow() {
            Health { phase: Phase::Registering, .. } if adds_material => Instant::now(),
            Health { phase: Phase::Migrating, .. } if self.is_below_floor() => return,
            Health { phase: Phase::Migrating, .. } => Instant::now(),
            health if health.is_starting() => health.since,
            _ => return,
        };
        let mut health = self.health.subscribe();
        let opened = async { health.wait_for(|health| !health.is_starting()).await.is_ok() };
        // After the deadline the regional writer decides.
        let _opened = tokio::time::timeout_at((since + self.deadline).into(), opened).await;
    }

    /// Begins a batch of the regional writer.
    pub(crate) fn batch(&self) -> recorder::Batch<'_> {
        recorder::Batch::new(self, self.recorder.lock())
    }

    /// Queues the applied changes of the control state that a backup has.
    pub(crate) fn applied(&self, changes: &[ControlChange]) {
        let mut unwritten = self.unwritten.lock();
        for change in changes {
            match change {
                ControlChange::PutKeySet(set) => drop(unwritten.key_sets.insert(set.key_id)),
                ControlChange::PutFormatLevel(_) => self.replaced(),
                change if SharedBackup::has_row(change) => {
                    unwritten.shared.insert(control_codec::change_to_row(change).key, change.clone());
                }
                _ => continue,
            }
            self.has_unwritten.notify_one();
        }
    }

    /// Asks for a full backup, because a snapshot has replaced the control state, or its format level has risen.
    pub(crate) fn replaced(&self) {
        self.needs_full.store(true, Ordering::Release);
    }

    /// Closes the file of changes. The keeper opens another one.
    fn fail(&self, recorder: &mut MutexGuard<'_, Option<Recorder>>, fault: &anyhow::Error) {
        if let Some(failed) = recorder.take() {
            self.close(failed);
        }
        self.report(format!("{fault:#}"));
    }

    /// Ends the appends to a file of changes, and records how long this node has made it. Blocks.
    fn close(&self, recorder: Recorder) {
        if let Err(error) = self.ledger().set_closed_length(recorder.file, recorder.appender.close()) {
            tracing::error!(%error, "the store could not record the length of a backup file");
        }
    }

    fn report(&self, fault: String) {
        let failed = Phase::Failed(fault.clone());
        if self.health.borrow().phase != failed {
            let directory = self.config.directory.display();
            tracing::error!(%directory, fault, "the backup folder cannot be written; new key material is refused");
            self.update(|health| {
                health.enter(failed);
                health.delays_start = false;
            });
        }
    }
}

fn texts(generations: &[Generation]) -> Vec<String> {
    generations.iter().map(ToString::to_string).collect()
}
