//! The results of a regional command.

use super::{
    AliasRecord, GrantRecord, KeyRecord, KeyStamps, LastUse, NewMaterial, Removal, ScheduledDestruction, Stamp,
};
use crate::StateFault;
use kms_types::{AccountId, AliasName, GrantId, KeyId, KeyMaterialId};
use std::sync::Arc;

/// The results of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionalApplied {
    /// The outcome for the caller.
    pub outcome: RegionalOutcome,
    /// Rows to persist, in one batch with the last-applied sequence number.
    pub changes: Vec<RegionalChange>,
}

/// The outcome of a regional command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionalOutcome {
    /// The command took effect.
    Done,
    /// `CreateGrant` found a grant of the same name with identical parameters, and changed nothing.
    GrantExists(GrantId),
    /// The command changed nothing.
    Refused(RegionalRefusal),
}

/// Why a regional command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegionalRefusal {
    /// The key does not exist.
    #[error("the key does not exist")]
    KeyNotFound,
    /// The key ID is in use.
    #[error("a key with this ID exists already")]
    KeyExists,
    /// The key state does not allow the operation.
    #[error("the key {0}")]
    State(StateFault),
    /// The alias does not exist.
    #[error("the alias does not exist")]
    AliasNotFound,
    /// The alias name is in use.
    #[error("an alias with this name exists already")]
    AliasExists,
    /// The limit of aliases per key is reached.
    #[error("the key has too many aliases")]
    TooManyAliases,
    /// The limit of tags per key would be exceeded.
    #[error("the key would have too many tags")]
    TooManyTags,
    /// UpdateAlias cannot switch between keys of different kinds.
    #[error("the keys are of different kinds")]
    KindMismatch,
    /// The material is installed already.
    #[error("the material is installed already")]
    MaterialExists,
    /// The key does not have this material version, or its bytes are not in this Region.
    #[error("the key has no such material")]
    MaterialNotFound,
    /// Material was imported as new but is known, or as existing but is unknown.
    #[error("the key material is not the expected one")]
    IncorrectMaterial,
    /// Only one imported material can wait for its rotation.
    #[error("the key material {pending} waits for its rotation")]
    PendingRotation {
        /// The pending material.
        pending: KeyMaterialId,
    },
    /// No imported material waits for a rotation.
    #[error("no key material waits for a rotation")]
    NothingPending,
    /// No automatic rotation is due.
    #[error("no automatic rotation of the key is due")]
    NotDue,
    /// The material has not expired yet, or never does.
    #[error("the key material has not expired")]
    NotExpired,
    /// The limit of grants per key is reached.
    #[error("the key has too many grants")]
    TooManyGrants,
    /// The key does not have this grant.
    #[error("the grant does not exist")]
    GrantNotFound,
    /// The grant ID is in use.
    #[error("a grant with this ID exists already")]
    GrantIdTaken,
    /// The chosen grant ID has a tombstone.
    #[error("a grant with this ID has ended")]
    GrantEnded,
    /// The limit of on-demand rotations is reached.
    #[error("the on-demand rotations of the key are used up")]
    RotationLimit,
    /// The command does not support this kind of key: single-Region or multi-Region, generated or imported material.
    #[error("the command does not support this kind of key")]
    WrongKind,
}

/// A changed row of the regional state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionalChange {
    /// Inserts or replaces a key.
    PutKey(Arc<KeyRecord>),
    /// Deletes a key.
    DeleteKey(KeyId),
    /// Inserts or replaces an alias.
    PutAlias(Arc<AliasRecord>),
    /// Deletes an alias.
    DeleteAlias(AccountId, AliasName),
    /// Stores wrapped material. The state in memory does not contain it.
    PutMaterial(KeyId, NewMaterial),
    /// Destroys wrapped material.
    DeleteMaterial(KeyId, KeyMaterialId),
    /// Adds a grant.
    PutGrant(Arc<GrantRecord>),
    /// Deletes a grant.
    DeleteGrant(KeyId, GrantId),
    /// Records the last use of a key.
    PutLastUse(KeyId, Arc<LastUse>),
    /// Deletes the last use together with its key.
    DeleteLastUse(KeyId),
    /// Stores the stamps of a key resource.
    PutStamps(KeyId, Arc<KeyStamps>),
    /// Deletes the stamps together with their key.
    DeleteStamps(KeyId),
    /// Stores a tombstone.
    PutRemoval(Removal, Stamp),
    /// Drops a tombstone.
    DeleteRemoval(Removal),
    /// Gives a stamp to all that a version without stamps has written; see [`crate::recovery::legacy`].
    PutUnstampedUntil(Stamp),
    /// Records a destroyed single-Region key until the control log has it on record.
    PutUnreported(KeyId),
    /// Deletes this record.
    DeleteUnreported(KeyId),
    /// Holds a date that the store had when it was found to be a copy.
    PutSuspension(ScheduledDestruction),
    /// Ends the hold.
    DeleteSuspension(ScheduledDestruction),
}
