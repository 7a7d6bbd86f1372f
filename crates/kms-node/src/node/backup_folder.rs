//! The backup folder: every regional change is sealed to the recipient and synced there before it is stored.
//!
//! ```text
//! regional writer --- Recorder --- appender thread --- NNNNNN.changes     one record for each change
//!                        |
//!                  keeper thread --------------------- NNNNNN.backup      the state at the start of that file
//! ```
//! Only those two threads touch the folder, and nothing waits for them without a deadline. So a volume that hangs stops
//! neither cryptography nor the withdrawal of access (`docs/adr/0027-backup-folder.md`).

pub mod changes_file;
pub mod files;
pub(super) mod following;
pub(super) mod keeper;
pub(super) mod recorder;

use crate::config::{BackupFolderConfig, NodeConfig};
use files::Generation;
use kms_core::backup::SharedBackup;
use kms_core::control::ControlChange;
use kms_crypto::BackupRecipient;
use kms_proto::cluster::v1::BackupFolderStatus;
use kms_proto::control_codec;
use kms_types::KeyId;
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
    /// The last change of each row of users, roles and residency rules.
    shared: BTreeMap<Vec<u8>, ControlChange>,
}

#[derive(Clone, Debug)]
struct Health {
    phase: Phase,
    since: Instant,
    /// Why the last full backup could not be written.
    full_fault: Option<String>,
    generation: Option<Generation>,
    unrestored: Vec<Generation>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// The control log lacks the Region's signing key, so a restore could not verify what the Region signs.
    Registering,
    /// The folder is opened for the first time since the start of the node.
    Opening,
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
        matches!(self.phase, Phase::Registering | Phase::Opening)
    }
}

impl BackupFolder {
    /// Returns the folder of a node that has one. It refuses new material until [`keeper::start`] has opened it.
    pub(super) fn configured(node: &NodeConfig, recipient: Option<BackupRecipient>) -> Option<Arc<Self>> {
        let (config, recipient) = node.backup_folder.clone().zip(recipient)?;
        // A withdrawal of access may wait for the opening and for an append, and must still end within its request.
        let deadline = (node.limits.api_request_timeout * 3 / 10).max(DEADLINE_MIN);
        let health = Health {
            phase: Phase::Registering,
            since: Instant::now(),
            full_fault: None,
            generation: None,
            unrestored: Vec::new(),
        };
        Some(Arc::new(Self {
            config,
            recipient,
            deadline,
            recorder: Mutex::default(),
            health: watch::Sender::new(health),
            unwritten: Mutex::default(),
            has_unwritten: Notify::new(),
            needs_full: AtomicBool::new(false),
        }))
    }

    /// Returns the state for operators.
    pub(crate) fn status(&self) -> BackupFolderStatus {
        let health = self.health.borrow().clone();
        let (state, refusal) = match health.phase {
            Phase::Registering => ("opening", "the control log does not have this Region's signing key yet".to_owned()),
            Phase::Opening => ("opening", String::new()),
            Phase::CatchingUp => ("catching up", String::new()),
            Phase::Current => ("current", String::new()),
            Phase::Failed(fault) => ("failed", fault),
        };
        BackupFolderStatus {
            directory: self.config.directory.display().to_string(),
            state: state.to_owned(),
            refusal,
            full_backup_fault: health.full_fault.unwrap_or_default(),
            generation: health.generation.map(|generation| generation.to_string()).unwrap_or_default(),
            unrestored_generations: health.unrestored.iter().map(ToString::to_string).collect(),
        }
    }

    /// Returns whether the folder has every change that this store has acknowledged.
    pub(crate) fn is_current(&self) -> bool {
        self.health.borrow().phase == Phase::Current
    }

    /// Delays a change while the node opens the folder after its start, at most for the deadline.
    pub(super) async fn opened(&self, adds_material: bool) {
        let since = match &*self.health.borrow() {
            Health { phase: Phase::Registering, .. } if adds_material => Instant::now(),
            health if health.is_starting() => health.since,
            _ => return,
        };
        let mut health = self.health.subscribe();
        let opened = async { health.wait_for(|health| !health.is_starting()).await.is_ok() };
        // After the deadline the regional writer decides.
        let _opened = tokio::time::timeout_at((since + self.deadline).into(), opened).await;
    }

    /// Begins a batch of the regional writer.
    pub(super) fn batch(&self) -> recorder::Batch<'_> {
        recorder::Batch::new(self, self.recorder.lock())
    }

    /// Queues the applied changes of the control state that a backup has.
    pub(super) fn applied(&self, changes: &[ControlChange]) {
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

    /// Asks for a full backup, because a snapshot has replaced the control state, or backups have more of it now.
    pub(super) fn replaced(&self) {
        self.needs_full.store(true, Ordering::Release);
    }

    /// Closes the file of changes. The keeper opens another one.
    fn fail(&self, recorder: &mut MutexGuard<'_, Option<Recorder>>, fault: String) {
        **recorder = None;
        self.report(fault);
    }

    fn report(&self, fault: String) {
        let failed = Phase::Failed(fault.clone());
        if self.health.borrow().phase != failed {
            let directory = self.config.directory.display();
            tracing::error!(%directory, fault, "the backup folder cannot be written; new key material is refused");
            self.health.send_modify(|health| health.enter(failed));
        }
    }
}
