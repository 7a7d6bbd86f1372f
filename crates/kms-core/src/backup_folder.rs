//! The rules of the backup folder: which commands need it, and which keys have no other copy without it.

use crate::control::{ControlBody, ControlState};
use crate::regional::{KeyRecord, RegionalBody, RegionalState};
use kms_types::Timestamp;

impl RegionalBody {
    /// Returns whether the command creates a key or key material that the loss of this Region's disk would destroy.
    /// Installed material is also in the control log, and restored material is in a backup.
    #[must_use]
    pub const fn adds_material(&self) -> bool {
        matches!(
            self,
            Self::AdmitMaterial
                | Self::CreateKey(_)
                | Self::RotateMaterial(_)
                | Self::ImportMaterial(_)
                | Self::RotateToImported { .. }
        )
    }
}

impl ControlBody {
    /// Returns whether the command creates a key or key material in the proposing Region.
    #[must_use]
    pub const fn adds_material(&self) -> bool {
        matches!(self, Self::CreateKeySet(_) | Self::StageMaterial(_) | Self::OfferImportedMaterial(_))
    }
}

/// Counts the keys with material that only this Region's disk has. `backed_up` is the time of its last backup.
#[must_use]
pub fn keys_without_backup(regional: &RegionalState, control: &ControlState, backed_up: Option<Timestamp>) -> usize {
    regional.keys_after(None).filter(|record| is_without_backup(record, control, backed_up)).count()
}

/// Returns whether [`keys_without_backup`] counts a key.
#[must_use]
pub fn is_without_backup(record: &KeyRecord, control: &ControlState, backed_up: Option<Timestamp>) -> bool {
    let set = control.key_set(&record.key_id);
    record.materials.iter().any(|version| {
        // The control log has generated material of a multi-Region key, and each Region its own import.
        let is_elsewhere = set
            .and_then(|set| set.material(&version.material_id))
            .is_some_and(|shared| version.import.is_none() || shared.imported_by.len() > 1);
        version.is_present() && !is_elsewhere && backed_up.is_none_or(|at| version.created_at >= at)
    })
}
