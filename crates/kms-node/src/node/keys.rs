//! Background work on callers' keys: replication, scheduled rotations and deletions, and records of their use.

pub(crate) mod destroyed_keys;
pub(crate) mod key_figures;
pub(crate) mod last_uses;
pub(crate) mod local_replicas;
pub(crate) mod missing_material;
pub(crate) mod quarantine;
pub(crate) mod reconciler;
pub(crate) mod schedules;
pub(crate) mod unacknowledged;
pub(crate) mod unreachable_primaries;
pub(crate) mod workers;

use kms_types::Timestamp;
use missing_material::MissingMaterial;
use parking_lot::Mutex;
use quarantine::Quarantine;
use reconciler::PendingKeys;
use std::sync::Arc;
use unacknowledged::Unacknowledged;

/// The keys for which work is outstanding, or that need an operator's attention.
#[derive(Debug)]
pub(crate) struct Keys {
    /// Keys that the reconciler has yet to check.
    pub(crate) pending: Arc<PendingKeys>,
    /// Keys of this Region without their newest material.
    pub(crate) missing: Arc<MissingMaterial>,
    /// Changes that some Region may not have applied yet.
    pub(crate) unacknowledged: Arc<Unacknowledged>,
    /// Keys that wait for their return or their destruction.
    pub(crate) set_aside: Arc<Quarantine>,
    /// When an operator last asked to unlock a key since the start.
    pub(crate) last_unlock: Mutex<Option<Timestamp>>,
}
