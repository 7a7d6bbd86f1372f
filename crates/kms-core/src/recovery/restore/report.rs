//! What a restore does with a key, for the operator.

use super::ReplicaName;
use crate::control::{KeySet, RestoreMaterial};
use crate::regional::{KeyRecord, RegionalChange, RegionalState};
use kms_types::{AliasName, GrantId, KeyId, KeyMaterialId, KeyState};

/// Whether a key returns, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The Region does not have the key any more, and it returns.
    Returns,
    /// The key exists and gets what it lacks.
    Completes,
    /// The key exists and stays as it is.
    Exists,
    /// The key was destroyed on purpose after the backup.
    Destroyed,
    /// The multi-Region key exists, but this Region no longer holds it.
    Left,
    /// The key was still being created, so the backup has no material of it.
    NoMaterial,
}

/// Why something that the backup has does not return.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A residency rule forbids the key here.
    #[error("the residency rule {0} does not allow it here")]
    Forbidden(String),
    /// The command needs a higher format level.
    #[error("it can return once the upgrade is finished: run `meridian upgrade finish`, then repeat the restore")]
    Upgrade,
    /// Only a holder can get the material.
    #[error("only a replica can take its material: replicate the key to this Region, then repeat the restore")]
    NotHeld,
    /// The source may have the last copy of a version, because none of these holders has confirmed that it has stored it.
    #[error(
        "the backup may have the last copy of its material, because no Region that holds the key has confirmed that it has \
         stored it: keep the backup, and repeat the restore when {0} is healthy"
    )]
    NotStored(String),
    /// The existing key and the backup are of different kinds, or share no material and the backup has no vouchers.
    #[error("the existing key has other material than the backup, and nothing shows that they are the same key")]
    OtherKey,
    /// The source is of another cluster; see [`super::OwnKeys`].
    #[error("this cluster has created it, so the backup of another cluster does not change it")]
    OwnKey,
    /// The store has made the source and lacks the key, but has no record of its destruction.
    #[error(
        "this Region has removed it, and nothing shows that it was destroyed: name it with `--destroyed` to restore it"
    )]
    Unexplained,
    /// The Region has reported an import as missing since a source without stamps was written, and has no tombstone of it.
    #[error(
        "data of an earlier version does not show whether its imported material {0} was lost or deleted: restore the \
         Region's latest backup folder first if it has one; otherwise name the key with `--destroyed` to restore the material, \
         or call DeleteImportedKeyMaterial for it and repeat the restore"
    )]
    UnexplainedImport(KeyMaterialId),
    /// The same, but the store is an older copy that still has the material.
    #[error(
        "data of an earlier version does not show whether its imported material {0} was lost or deleted, so the Region holds \
         it as expired: run `meridian region held-dates REGION --key KEY-ID` with `--discard` to keep it or `--apply` to \
         delete it, then repeat the restore"
    )]
    PresumedExpiry(KeyMaterialId),
    /// A folder without stamps would replace properties that the control log has kept.
    #[error(
        "the folder and the control log disagree about its key state, policy, description, tags or imports, and data of an \
         earlier version does not show which is later: restore the latest folder if this is a copy; otherwise add \
         `--prefer region` if the folder is stale, or `--prefer backup` if it has changes that were made without a majority"
    )]
    Dispute,
    /// Access depends on how the replicas in the source and the store relate, and their stamps do not show that.
    #[error(
        "data of an earlier version does not show whether the backup and the Region have the same replica: if they do, name \
         the key with `--same-replica`; if it was deleted in this Region and replicated again, add `--replicated-again \
         {stored}` if the Region has the new replica, or `--replicated-again {offered}` if the backup has it"
    )]
    Kinship {
        /// The replica in the store.
        stored: ReplicaName,
        /// The replica in the source.
        offered: ReplicaName,
    },
    /// More would be replaced than the operator agreed to.
    #[error("it has changed since the plan was made: repeat the restore")]
    Changed,
    /// The steps did not end in time.
    #[error("the Region has not installed it yet: repeat the restore")]
    Unfinished,
    /// A log refused a step.
    #[error("{0}")]
    Refused(String),
}

/// What a restore does with a key, or with a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    /// The key.
    pub key_id: KeyId,
    /// Whether it returns.
    pub fate: Fate,
    /// Why it does not return completely.
    pub obstacle: Option<Obstacle>,
    /// Whether a restore has taken a step for it. Always `false` in a plan.
    pub is_changed: bool,
    /// Generated material versions that are added to a key which exists in the cluster.
    pub materials: usize,
    /// Versions of imported material that return.
    pub imports: usize,
    /// Versions of imported material that are skipped, because they were deleted after the backup.
    pub imports_left_out: usize,
    /// Whether the key has a version afterwards of which no Region has the material.
    pub lacks_material: bool,
    /// Whether other Regions must import a version that returns before they can use the key again.
    pub others_must_import: bool,
    /// Aliases that return.
    pub aliases: Vec<AliasName>,
    /// Aliases that are skipped, because they name another key now.
    pub aliases_left_out: Vec<AliasName>,
    /// Grants that return.
    pub grants: Vec<GrantId>,
    /// Grants that are skipped, because their grantee was deleted or is another principal of the same name now.
    pub grants_left_out: usize,
    /// Whether the source has later properties than the Region, or removes or moves aliases, grants or imports.
    pub replaces: bool,
    /// Imported material that the Region has, and that the restore deletes.
    pub deleted_materials: Vec<KeyMaterialId>,
    /// Whether the key is enabled again.
    pub enables: bool,
    /// Whether the key gets another policy.
    pub has_other_policy: bool,
    /// Aliases that are deleted or moved.
    pub aliases_removed: usize,
    /// Grants that are revoked.
    pub grants_revoked: usize,
    /// Whether the key gets a deletion date, which is held.
    pub was_pending_deletion: bool,
    /// Whether the source is older than the Region's tombstones, so that its aliases and grants are skipped. So are
    /// the tags and pending imports of which an existing key knows nothing.
    pub is_outdated: bool,
}

impl KeyReport {
    pub(in crate::recovery) const fn new(key_id: KeyId) -> Self {
        Self {
            key_id,
            fate: Fate::Exists,
            obstacle: None,
            is_changed: false,
            materials: 0,
            imports: 0,
            imports_left_out: 0,
            lacks_material: false,
            others_must_import: false,
            aliases: Vec::new(),
            aliases_left_out: Vec::new(),
            grants: Vec::new(),
            grants_left_out: 0,
            replaces: false,
            deleted_materials: Vec::new(),
            enables: false,
            has_other_policy: false,
            aliases_removed: 0,
            grants_revoked: 0,
            was_pending_deletion: false,
            is_outdated: false,
        }
    }

    /// Returns the report of a key that stays as it is, because of an obstacle.
    #[must_use]
    pub fn refused(key_id: KeyId, obstacle: Obstacle) -> Self {
        Self { obstacle: Some(obstacle), ..Self::new(key_id) }
    }

    /// Adds a row that the merge changes in a store.
    pub(super) fn add(&mut self, row: &RegionalChange, store: &RegionalState) {
        match row {
            RegionalChange::PutKey(new) => store.key(&new.key_id).into_iter().for_each(|old| self.add_key(old, new)),
            RegionalChange::PutAlias(alias) => {
                let old = store.alias(&alias.account, &alias.name).map(|old| old.target);
                self.aliases.extend((old != Some(alias.target)).then(|| alias.name.clone()));
                let is_moved = old.is_some_and(|old| old != alias.target);
                self.aliases_removed = self.aliases_removed.saturating_add(is_moved.into());
            }
            RegionalChange::DeleteAlias(..) => self.aliases_removed = self.aliases_removed.saturating_add(1),
            RegionalChange::PutGrant(grant) => self.grants.push(grant.grant_id),
            RegionalChange::DeleteGrant(..) => self.grants_revoked = self.grants_revoked.saturating_add(1),
            RegionalChange::DeleteMaterial(_, material_id) => {
                self.deleted_materials.push(*material_id);
                self.replaces = true;
            }
            RegionalChange::PutSuspension(date) => self.was_pending_deletion |= date.material_id.is_none(),
            _ => {}
        }
        self.replaces |= self.aliases_removed > 0 || self.grants_revoked > 0;
    }

    fn add_key(&mut self, old: &KeyRecord, new: &KeyRecord) {
        let has_other_expiry = old.materials.iter().filter(|version| version.is_present()).any(|version| {
            new.material(&version.material_id).is_some_and(|later| later.expires_at() != version.expires_at())
        });
        let mut pending = old.materials.iter().filter(|version| version.is_pending());
        let rotates = pending.any(|version| new.material(&version.material_id).is_some_and(|it| !it.is_pending()));
        self.has_other_policy = (&old.policy, old.policy_names) != (&new.policy, new.policy_names);
        self.enables = new.state() == KeyState::Enabled && old.lifecycle != new.lifecycle;
        self.replaces |= self.has_other_policy
            || has_other_expiry
            || rotates
            || (old.lifecycle, &old.description, &old.tags, old.rotation)
                != (new.lifecycle, &new.description, &new.tags, new.rotation);
    }

    /// Adds the effect of a command for the key set. `record` is the key resource of the source.
    pub(super) fn add_addition(&mut self, body: &RestoreMaterial, set: &KeySet, record: &KeyRecord) {
        let (present, listed): (Vec<_>, Vec<_>) =
            body.versions.iter().partition(|it| record.has_material(&it.material_id));
        self.add_imports(present.iter().filter(|it| set.material(&it.material_id).is_none()).count());
        // The key then waits for an import in every Region.
        self.lacks_material |= listed.iter().any(|it| it.activation.is_some());
        self.replaces |= !listed.is_empty() || body.primary_epoch == Some(0);
    }

    /// Counts imports as returning that the merge has left out only because the key set has yet to get these `versions`.
    fn add_imports(&mut self, versions: usize) {
        let added = versions.min(self.imports_left_out);
        self.imports = self.imports.saturating_add(added);
        self.imports_left_out = self.imports_left_out.saturating_sub(added);
    }

    /// Gives an existing key the fate that its changes amount to.
    pub(super) fn settle(&mut self) {
        let adds = self.materials > 0 || self.imports > 0 || !self.aliases.is_empty() || !self.grants.is_empty();
        if self.fate == Fate::Exists && (adds || self.replaces) {
            self.fate = Fate::Completes;
        }
    }
}
