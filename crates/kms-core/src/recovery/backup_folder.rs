//! The rules of the backup folder: which commands need it, whether a store is complete, and which keys have no other
//! copy without it.

use crate::control::{ControlBody, ControlState, KeySet};
use crate::regional::{KeyRecord, Property, RegionalBody, RegionalChange, RegionalState, Stamp};
use kms_types::{KeyMaterialId, Origin, RegionName, Timestamp};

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

    /// Returns whether the command makes a change that a later store could not derive from the control log, a date or a
    /// backup. Such a change advances the Region's [`crate::control::Position`].
    #[must_use]
    pub fn is_own_change(&self) -> bool {
        match self {
            Self::ApplyDisableOrder(key_id, _) => !key_id.is_multi_region(),
            Self::CreateKey(_)
            | Self::RotateMaterial(_)
            | Self::ImportMaterial(_)
            | Self::RotateToImported { .. }
            | Self::DeleteImportedMaterial { .. }
            | Self::EnableKey(_)
            | Self::DisableKey(_)
            | Self::SetDescription(..)
            | Self::PutKeyPolicy(..)
            | Self::Tag(..)
            | Self::Untag(..)
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias(..)
            | Self::CreateGrant(_)
            | Self::DeleteGrant { .. }
            | Self::SetRotation(..)
            | Self::ScheduleDeletion(_)
            | Self::CancelDeletion(_) => true,
            Self::CreateReplica(_)
            | Self::InstallMaterial(_)
            | Self::RewrapMaterial(_)
            | Self::ExpireMaterial { .. }
            | Self::ExpectMaterial(_)
            | Self::SettleMaterial { .. }
            | Self::ForgetMaterial { .. }
            | Self::RecordUse(_)
            | Self::StartDeletionClock { .. }
            | Self::AwaitReplicaDeletion(_)
            | Self::BeginDeletion(_)
            | Self::DestroyKey(_)
            | Self::DestroyReplica { .. }
            | Self::RenewReplica { .. }
            | Self::DestroyRecorded(_)
            | Self::SuspendDestructions(_)
            | Self::ResolveSuspensions(..)
            | Self::Merge(_)
            | Self::DropTombstones(..)
            | Self::AdmitMaterial
            | Self::ForgetDestroyed(_) => false,
        }
    }
}

impl RegionalChange {
    /// Returns whether the control log has no copy of this row when a caller changes it. Without a backup it is lost with the disk.
    #[must_use]
    pub fn is_unshared(&self) -> bool {
        match self {
            Self::PutKey(record) => !record.is_multi_region(),
            // The only material that a caller gives to a multi-Region key is imported.
            Self::PutMaterial(..)
            | Self::PutAlias(_)
            | Self::DeleteAlias(..)
            | Self::PutGrant(_)
            | Self::DeleteGrant(..) => true,
            _ => false,
        }
    }
}

/// Returns whether a store has anything of which the control log has no copy.
#[must_use]
pub fn has_unshared_state(regional: &RegionalState) -> bool {
    regional.keys_after(None).any(|record| {
        let has_import =
            record.origin == Origin::External && record.materials.iter().any(|version| version.is_present());
        !record.is_multi_region()
            || has_import
            || regional.aliases_of(&record.key_id).next().is_some()
            || regional.grants_of(&record.key_id, None).next().is_some()
    })
}

/// What a Region knows about whether its store has all its changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// Whether the control log has a position that the store has not reached, and that no operator has given up.
    pub lacks_position: bool,
    /// Whether the store was found to be new or a copy, or to lack files. The control log may not have the position of the
    /// last changes, so only the folder or an operator ends this.
    pub is_suspect: bool,
    /// Whether a suspect store [lacks an import](lacks_import).
    pub lacks_import: bool,
    /// What the folder shows; `None` until it has been read since the start.
    pub folder: Option<FolderEvidence>,
}

/// What a Region has seen in its folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FolderEvidence {
    /// Whether it has files that the store lacks, and that no operator has given up.
    pub has_unmerged_files: bool,
    /// Whether it has files of an earlier, complete store, or the Region has merged such files from elsewhere. An empty
    /// mount point has none, and neither has what a waiting Region writes there.
    pub has_earlier_files: bool,
}

impl Evidence {
    /// Returns whether the store stays suspect.
    #[must_use]
    pub fn stays_suspect(self) -> bool {
        let lacks_files = self.folder.is_none_or(|folder| folder.has_unmerged_files || !folder.has_earlier_files);
        self.is_suspect && (lacks_files || self.lacks_import)
    }

    /// Returns whether the store may lack changes. A Region that restores itself then waits: it does not say that a key,
    /// an alias or a grant does not exist.
    #[must_use]
    pub fn lacks_changes(self) -> bool {
        self.lacks_position || self.stays_suspect()
    }
}

/// Returns whether a store that is suspect `since` a time lacks both an import that the control log has on record, and its
/// deletion. Until a Region has reported a position, nothing else shows that its folder is stale.
#[must_use]
pub fn lacks_import(
    region: &RegionName,
    (regional, control): (&RegionalState, &ControlState),
    since: Timestamp,
) -> bool {
    if control.positions(region).0.iter().any(|position| position.began < since) {
        return false;
    }
    let lacks = |set: &KeySet, id: KeyMaterialId| {
        let (added_at, last) = (set.holders.get(region)?.added_at, control.last_holding(region, &set.key_id, &id));
        let last = last.filter(|it| (added_at..since).contains(&it.from.at))?;
        let Some(record) = regional.key(&set.key_id) else { return Some(true) };
        let stamps = regional.stamps(record);
        let deleted = stamps.own.get(&Property::Import(id)).copied().unwrap_or_default();
        // An expiry has the step after the stamp of its import, and not its own time.
        let has_expired = deleted != Stamp::at(deleted.time()) && last.ended.is_some_and(|(mark, _)| mark.at < since);
        Some(!record.has_material(&id) && !has_expired && deleted.max(stamps.listed).time() < last.from.at)
    };
    let mut sets = control.key_sets().filter(|set| set.is_external());
    sets.any(|set| set.materials.iter().any(|version| lacks(set, version.material_id) == Some(true)))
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
    let set = control.key_set(&record.key_id).filter(|_| has_second_member(control));
    record.materials.iter().any(|version| {
        // The control log has generated material of a multi-Region key, and each Region its own import.
        let is_elsewhere = set
            .and_then(|set| set.material(&version.material_id))
            .is_some_and(|shared| version.import.is_none() || shared.imported_by.len() > 1);
        version.is_present() && !is_elsewhere && backed_up.is_none_or(|at| version.created_at >= at)
    })
}

/// Returns whether the control log outlasts the loss of one disk.
fn has_second_member(control: &ControlState) -> bool {
    control.regions().filter(|entry| control.takes_keys(&entry.region)).count() > 1
}
