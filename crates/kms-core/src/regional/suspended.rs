//! Dates that destroy something.
//!
//! The owner of a key may have cancelled a deletion, or imported material again, in a change that the store lacks. So the
//! dates of a store that may lack changes are held, and so is every date that a merge brings. A held date destroys nothing
//! until the owner or an operator decides.

use super::{KeyRecord, Lifecycle};
use kms_types::{KeyId, KeyMaterialId, KeyState, Timestamp};

/// The scheduled deletion of a key, or the expiry of imported material.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScheduledDestruction {
    /// The key.
    pub key_id: KeyId,
    /// The material that expires; `None` for the deletion of the key.
    pub material_id: Option<KeyMaterialId>,
    /// The date; `None` for the deletion of a primary that waits for its replicas.
    pub at: Option<Timestamp>,
}

/// What an operator decides about held dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The dates take effect, at once if they have passed.
    Apply,
    /// The deletions are cancelled, and the material no longer expires.
    Discard,
}

impl KeyRecord {
    /// Returns the scheduled deletion, unless it has begun.
    #[must_use]
    pub const fn deletion(&self) -> Option<ScheduledDestruction> {
        let at = match self.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } => Some(deletion_date),
            Lifecycle::PendingReplicaDeletion { .. } => None,
            Lifecycle::Creating | Lifecycle::Enabled | Lifecycle::Disabled | Lifecycle::Deleting { .. } => return None,
        };
        Some(ScheduledDestruction { key_id: self.key_id, material_id: None, at })
    }

    /// Returns the scheduled deletion and the expiry of each imported material.
    pub fn dates(&self) -> impl Iterator<Item = ScheduledDestruction> {
        let expiries = self.materials.iter().filter_map(|version| {
            let (material_id, at) = (Some(version.material_id), Some(version.expires_at()?));
            Some(ScheduledDestruction { key_id: self.key_id, material_id, at })
        });
        self.deletion().into_iter().chain(expiries)
    }

    /// Returns the key state at a time. Expired material is unusable even if it has not been destroyed.
    #[must_use]
    pub fn state_at(&self, now: Timestamp) -> KeyState {
        let mut permanent = self.materials.iter().filter(|version| !version.is_pending());
        let has_expired = permanent.any(|version| version.expires_at().is_some_and(|at| at <= now));
        let is_settled = matches!(self.lifecycle, Lifecycle::Enabled | Lifecycle::Disabled);
        if has_expired && is_settled { KeyState::PendingImport } else { self.state() }
    }
}
