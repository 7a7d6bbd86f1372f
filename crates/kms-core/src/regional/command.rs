//! The commands of the regional log.

use super::{KeyStamps, LastUse, NewGrant, Removal, Resolution, ScheduledDestruction};
use crate::RotationSchedule;
use crate::disable::DisableOrder;
use crate::recovery::merge::Cells;
use kms_types::{
    AccountId, AliasName, GrantId, ImportType, KeyId, KeyMaterialId, KeySpec, KeyUsage, NameEpoch, Origin,
    RotationType, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// One entry of the regional log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionalCommand {
    /// The Region's clock. If the body [needs a passed date](RegionalBody::needs_passed_date), a time that has
    /// certainly passed.
    pub at: Timestamp,
    /// The requested change.
    pub body: RegionalBody,
}

/// The kinds of regional command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionalBody {
    /// Creates a single-Region key.
    CreateKey(Box<CreateKey>),
    /// Creates the resource of a multi-Region key, primary or replica, without material.
    CreateReplica(Box<CreateReplica>),
    /// Installs material of a multi-Region key that was unsealed and wrapped for this Region.
    InstallMaterial(InstallMaterial),
    /// Adds new material to a single-Region key, current at once.
    RotateMaterial(RotateMaterial),
    /// `ImportKeyMaterial`.
    ImportMaterial(Box<ImportMaterial>),
    /// `RotateKeyOnDemand` of a single-Region key with imported material: makes the pending version current.
    RotateToImported {
        /// The key.
        key_id: KeyId,
        /// Most on-demand rotations of a key, as configured in the cluster.
        on_demand_limit: u32,
    },
    /// `DeleteImportedKeyMaterial`. Succeeds if the material is absent already.
    DeleteImportedMaterial {
        /// The key.
        key_id: KeyId,
        /// The version; `None` for the current one.
        material_id: Option<KeyMaterialId>,
    },
    /// Replaces wrapped material with the same material under a newer Region KEK. Skips material that has been deleted.
    RewrapMaterial(Vec<(KeyId, NewMaterial)>),
    /// Deletes expired imported material.
    ExpireMaterial {
        /// The key.
        key_id: KeyId,
        /// The version.
        material_id: KeyMaterialId,
    },
    /// Adds a version that the key set of a multi-Region key with imported material has, and that this Region should
    /// import.
    ExpectMaterial(Box<ExpectMaterial>),
    /// The key set has activated a pending version: associates it permanently with the key.
    SettleMaterial {
        /// The multi-Region key.
        key_id: KeyId,
        /// The version.
        material_id: KeyMaterialId,
    },
    /// The key set no longer has this version: removes it with its material.
    ForgetMaterial {
        /// The multi-Region key.
        key_id: KeyId,
        /// The version.
        material_id: KeyMaterialId,
        /// When the version was added to the key set.
        created_at: Timestamp,
        /// Whether a caller has deleted it. Otherwise it leaves no tombstone, so that a restore can return it.
        is_withdrawn: bool,
    },
    /// `EnableKey`.
    EnableKey(KeyId),
    /// `DisableKey`.
    DisableKey(KeyId),
    /// Applies an operator's order to disable the key, once. A scheduled deletion stays.
    ApplyDisableOrder(KeyId, DisableOrder),
    /// `UpdateKeyDescription`.
    SetDescription(KeyId, String),
    /// `PutKeyPolicy`: the document, and whom the names in it mean.
    PutKeyPolicy(KeyId, String, NameEpoch),
    /// `TagResource`.
    Tag(KeyId, BTreeMap<String, String>),
    /// `UntagResource`.
    Untag(KeyId, BTreeSet<String>),
    /// `CreateAlias`.
    CreateAlias(SetAlias),
    /// `UpdateAlias`.
    UpdateAlias(SetAlias),
    /// `DeleteAlias`.
    DeleteAlias(AccountId, AliasName),
    /// `CreateGrant`.
    CreateGrant(Box<NewGrant>),
    /// `RetireGrant` and `RevokeGrant`.
    DeleteGrant {
        /// The key.
        key_id: KeyId,
        /// The grant.
        grant_id: GrantId,
    },
    /// Records successful cryptographic operations. Only the latest one of a key is kept; unknown keys are skipped.
    RecordUse(Vec<(KeyId, LastUse)>),
    /// `EnableKeyRotation` and `DisableKeyRotation` of a single-Region key.
    SetRotation(KeyId, Option<RotationSchedule>),
    /// `ScheduleKeyDeletion`.
    ScheduleDeletion(ScheduleDeletion),
    /// Starts the waiting period of a former primary, or of a primary whose last replica is gone.
    StartDeletionClock {
        /// The key.
        key_id: KeyId,
        /// When it is deleted.
        deletion_date: Timestamp,
    },
    /// Makes a primary wait for its replicas, which were found when its waiting period ended.
    AwaitReplicaDeletion(KeyId),
    /// `CancelKeyDeletion`.
    CancelDeletion(KeyId),
    /// Begins the deletion of a multi-Region key in this Region after the waiting period. It can no longer be
    /// cancelled. Must precede every proposal that deletes the key or the replica.
    BeginDeletion(KeyId),
    /// Destroys a single-Region key after its waiting period, with its aliases and grants. If it has very many grants,
    /// the command deletes only some of them; the key then stays due.
    DestroyKey(KeyId),
    /// Destroys a resource that the key set no longer includes, in the same way.
    DestroyReplica {
        /// The multi-Region key.
        key_id: KeyId,
        /// When the resource was created.
        created_at: Timestamp,
    },
    /// Makes a resource that is set aside the one that the key set names. Unless the same replica returns, only its
    /// material stays.
    RenewReplica {
        /// When the former resource was created.
        created_at: Timestamp,
        /// The new resource.
        new: Box<CreateReplica>,
    },
    /// Destroys a single-Region key that the control log has on record as destroyed, in the same way.
    DestroyRecorded(KeyId),
    /// Holds dates of a store that may lack changes. Skips those that the keys no longer have.
    SuspendDestructions(Vec<ScheduledDestruction>),
    /// Carries out an operator's decision about held dates.
    ResolveSuspensions(BTreeSet<ScheduledDestruction>, Resolution),
    /// Merges what another source knows into the store; see [`crate::recovery::merge`].
    Merge(Box<Merge>),
    /// Drops tombstones from before this time, or as many of them as fit into one batch. It lists those of grants.
    DropTombstones(Timestamp, Vec<Removal>),
    /// Changes nothing. A Region submits it before it proposes new material to the control log, so that it refuses all
    /// new material under the same conditions.
    AdmitMaterial,
    /// Drops destroyed single-Region keys that the control log has on record.
    ForgetDestroyed(BTreeSet<KeyId>),
}

impl RegionalBody {
    /// Returns the tombstones of grants on which this command depends. If the store has one, the state must have it too
    /// while the command is applied. Otherwise a merge or a copy would restore a revoked grant.
    #[must_use]
    pub fn needed_tombstones(&self) -> Vec<Removal> {
        match self {
            Self::Merge(merge) => {
                let offered = merge.cells.grants.keys().map(|(key_id, grant_id)| Removal::Grant(*key_id, *grant_id));
                let revoked = merge.cells.removals.keys().filter(|it| matches!(it, Removal::Grant(..)));
                offered.chain(revoked.cloned()).collect()
            }
            Self::CreateGrant(grant) if grant.is_id_chosen => vec![Removal::Grant(grant.key_id, grant.grant_id)],
            Self::DropTombstones(_, grants) => grants.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the material that the command stores, with its keys.
    pub fn materials_mut(&mut self) -> Vec<(KeyId, &mut NewMaterial)> {
        match self {
            Self::CreateKey(body) => body.material.iter_mut().map(|material| (body.key_id, material)).collect(),
            Self::InstallMaterial(body) => body.materials.iter_mut().map(|material| (body.key_id, material)).collect(),
            Self::RotateMaterial(body) => vec![(body.key_id, &mut body.material)],
            Self::ImportMaterial(body) => vec![(body.key_id, &mut body.material)],
            Self::RewrapMaterial(materials) => materials.iter_mut().map(|(key_id, m)| (*key_id, m)).collect(),
            Self::Merge(body) => body.materials.iter_mut().map(|(key_id, m)| (*key_id, m)).collect(),
            Self::CreateReplica(_)
            | Self::RotateToImported { .. }
            | Self::DeleteImportedMaterial { .. }
            | Self::ExpireMaterial { .. }
            | Self::ExpectMaterial(_)
            | Self::SettleMaterial { .. }
            | Self::ForgetMaterial { .. }
            | Self::EnableKey(_)
            | Self::DisableKey(_)
            | Self::ApplyDisableOrder(..)
            | Self::SetDescription(..)
            | Self::PutKeyPolicy(..)
            | Self::Tag(..)
            | Self::Untag(..)
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias(..)
            | Self::CreateGrant(_)
            | Self::DeleteGrant { .. }
            | Self::RecordUse(_)
            | Self::SetRotation(..)
            | Self::ScheduleDeletion(_)
            | Self::StartDeletionClock { .. }
            | Self::AwaitReplicaDeletion(_)
            | Self::CancelDeletion(_)
            | Self::BeginDeletion(_)
            | Self::DestroyKey(_)
            | Self::DestroyReplica { .. }
            | Self::RenewReplica { .. }
            | Self::DropTombstones(..)
            | Self::AdmitMaterial
            | Self::DestroyRecorded(_)
            | Self::SuspendDestructions(_)
            | Self::ResolveSuspensions(..)
            | Self::ForgetDestroyed(_) => Vec::new(),
        }
    }

    /// Returns whether the command destroys or keeps something because a date has passed.
    #[must_use]
    pub const fn needs_passed_date(&self) -> bool {
        matches!(
            self,
            Self::BeginDeletion(_) | Self::CancelDeletion(_) | Self::DestroyKey(_) | Self::ExpireMaterial { .. }
        )
    }

    /// Returns whether its stamps take the earlier of the two clocks. No signature vouches for the wall clock of an
    /// operator's request, and a stamp from the future would outrank the requests that follow.
    #[must_use]
    pub const fn needs_early_stamp(&self) -> bool {
        matches!(self, Self::ResolveSuspensions(..))
    }
}

/// See [`RegionalBody::CreateKey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateKey {
    /// A new single-Region key ID.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsage,
    /// Origin of the material.
    pub origin: Origin,
    /// Description.
    pub description: String,
    /// Key policy document.
    pub policy: String,
    /// Whom the names in the key policy mean.
    pub policy_names: NameEpoch,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// First material. `None` exactly for origin EXTERNAL.
    pub material: Option<NewMaterial>,
}

/// See [`RegionalBody::CreateReplica`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateReplica {
    /// The multi-Region key ID.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsage,
    /// Origin of the material.
    pub origin: Origin,
    /// When the Region became a holder.
    pub created_at: Timestamp,
    /// Description.
    pub description: String,
    /// Key policy document.
    pub policy: String,
    /// Whom the names in the key policy mean.
    pub policy_names: NameEpoch,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Whether a key with imported material is disabled once it has that material, as it was before the Region lost its
    /// disk.
    pub disabled: bool,
    /// The stamps of these properties.
    pub stamps: KeyStamps,
}

/// See [`RegionalBody::Merge`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merge {
    /// What the source knows.
    pub cells: Cells,
    /// Where `cells` has all grants of its key that the source has.
    pub grants: GrantRange,
    /// The material that the store lacks for the result.
    pub materials: Vec<(KeyId, NewMaterial)>,
}

impl From<Cells> for RegionalBody {
    /// Returns the merge of cells that bring no material.
    fn from(cells: Cells) -> Self {
        Self::Merge(Box::new(Merge { cells, ..Merge::default() }))
    }
}

/// A range of grant IDs. A key with very many grants is merged in several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GrantRange {
    /// The last ID before the range; `None` for the first range.
    pub after: Option<GrantId>,
    /// The last ID in the range; `None` for the last range.
    pub until: Option<GrantId>,
}

/// See [`RegionalBody::InstallMaterial`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallMaterial {
    /// The key.
    pub key_id: KeyId,
    /// The versions, oldest first.
    pub materials: Vec<NewMaterial>,
    /// Whether these versions complete a key that is `Creating`.
    pub complete: bool,
    /// Whether the completed key is disabled, as it was before the Region lost its disk.
    pub disabled: bool,
}

/// See [`RegionalBody::RotateMaterial`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotateMaterial {
    /// The key.
    pub key_id: KeyId,
    /// The new material.
    pub material: NewMaterial,
    /// What started the rotation.
    pub rotation_type: RotationType,
    /// The next due date if the schedule started this rotation. `None` leaves the schedule unchanged.
    pub next_rotation_at: Option<Timestamp>,
    /// Most on-demand rotations of a key, as configured in the cluster.
    pub on_demand_limit: u32,
}

/// See [`RegionalBody::ImportMaterial`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportMaterial {
    /// The key.
    pub key_id: KeyId,
    /// The material.
    pub material: NewMaterial,
    /// Whether the caller expects the material to be new. Only used for single-Region symmetric keys: other keys keep
    /// their first material, or follow the key set.
    pub import_type: ImportType,
    /// When the material expires; `None` for never.
    pub expires_at: Option<Timestamp>,
    /// `None` keeps the description of an earlier import of the same material.
    pub description: Option<String>,
}

/// See [`RegionalBody::ExpectMaterial`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectMaterial {
    /// The multi-Region key.
    pub key_id: KeyId,
    /// The version.
    pub material_id: KeyMaterialId,
    /// When the key set added it.
    pub created_at: Timestamp,
    /// The description in the key set.
    pub description: String,
    /// Whether it is staged in the key set.
    pub pending: bool,
}

/// See [`RegionalBody::CreateAlias`] and [`RegionalBody::UpdateAlias`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAlias {
    /// Owner.
    pub account: AccountId,
    /// The name.
    pub name: AliasName,
    /// The new target key.
    pub target: KeyId,
    /// Most aliases of a key, as configured in the cluster.
    pub alias_limit: usize,
}

/// See [`RegionalBody::ScheduleDeletion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleDeletion {
    /// The key.
    pub key_id: KeyId,
    /// Waiting period in days.
    pub window_days: u32,
    /// When the key is deleted; `None` for a primary with replicas.
    pub deletion_date: Option<Timestamp>,
}

/// Material to be stored in this Region, wrapped under the Region KEK.
#[derive(Clone, PartialEq, Eq)]
pub struct NewMaterial {
    /// The material.
    pub material_id: KeyMaterialId,
    /// The wrapped bytes.
    pub wrapped: Vec<u8>,
}

impl fmt::Debug for NewMaterial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NewMaterial({}, {} bytes)", self.material_id, self.wrapped.len())
    }
}
