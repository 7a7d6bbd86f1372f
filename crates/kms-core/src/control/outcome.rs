//! The results of a control command.

use super::{
    AuditBreak, AuditCheckpoint, DestroyedKey, FormatLevel, JournalEntry, KeyHistory, KeySet, MemberEntry, ProposalId,
    RegionEntry, ResidencyRules,
};
use kms_types::{KeyId, KeyMaterialId, RegionName};
use std::sync::Arc;

/// The results of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The outcome for the proposer.
    pub outcome: ControlOutcome,
    /// Rows to persist, in one batch with the last-applied index.
    pub changes: Vec<ControlChange>,
    /// What each node should do after the changes are persisted.
    pub effects: Vec<ControlEffect>,
}

/// The outcome for a proposer, the same on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlOutcome {
    /// The command took effect.
    Done,
    /// The command changed nothing.
    Refused(Refusal),
}

/// Why a control command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The key set does not exist.
    #[error("the key does not exist")]
    KeyNotFound,
    /// The key ID is in use.
    #[error("a key with this ID exists already")]
    KeyExists,
    /// Only the primary Region may propose this.
    #[error("the primary Region is {primary}")]
    NotPrimary {
        /// The primary Region at this index.
        primary: RegionName,
    },
    /// The primary has moved since the proposer read the state.
    #[error("the key is at epoch {current}")]
    WrongEpoch {
        /// The epoch at this index.
        current: u64,
    },
    /// The Region holds the key already.
    #[error("the Region holds the key already")]
    ReplicaExists,
    /// The Region does not hold the key, or its key is not ready.
    #[error("the Region has no usable replica of the key")]
    NoReplica,
    /// The Region is not in the directory, or is a witness.
    #[error("the Region is not part of the cluster or cannot hold keys")]
    RegionUnknown,
    /// The primary cannot be removed while replicas exist.
    #[error("replicas of the key exist")]
    ReplicasRemain,
    /// A key can have only one rotation in progress.
    #[error("a rotation is in progress")]
    RotationInProgress,
    /// The given material is not the staged one.
    #[error("this material is not staged")]
    NotStaged,
    /// The sealed boxes do not match the holders or material versions at this index.
    #[error("the sealed boxes do not match the Regions that hold the key")]
    BoxesMismatch,
    /// The limit of on-demand rotations is reached.
    #[error("the on-demand rotations of the key are used up")]
    RotationLimit,
    /// Keys of this kind have no rotation.
    #[error("keys of this kind are not rotated")]
    NotRotatable,
    /// The target Region is the primary already.
    #[error("the Region is the primary already")]
    AlreadyPrimary,
    /// A Region tried to change its role in the cluster.
    #[error("a Region cannot change between holding keys and witnessing")]
    RoleMismatch,
    /// Rotation is off or not due yet.
    #[error("no automatic rotation of the key is due")]
    NotDue,
    /// Only one imported material can wait for its rotation.
    #[error("the key material {pending} waits for its rotation")]
    PendingRotation {
        /// The staged material.
        pending: KeyMaterialId,
    },
    /// The key has this material already.
    #[error("the key has this material already")]
    MaterialExists,
    /// The key does not have this material version.
    #[error("the key has no such material")]
    MaterialNotFound,
    /// Keys of this kind keep their first material.
    #[error("the key material is not the one that was imported first")]
    IncorrectMaterial,
    /// A Region that was not excluded has not imported the material yet.
    #[error("a Region has yet to import the material")]
    ImportMissing,
    /// The name of the user or role, or its certificate, is in use.
    #[error("a user or role with this name or certificate exists already")]
    PrincipalExists,
    /// The user or role does not exist.
    #[error("the user or role does not exist")]
    PrincipalNotFound,
    /// The access key ID is in use.
    #[error("an access key with this ID exists already")]
    AccessKeyExists,
    /// The access key does not exist.
    #[error("the access key does not exist")]
    AccessKeyNotFound,
    /// The user or role has no policy of this name, or no permission boundary.
    #[error("the user or role has no such policy")]
    PolicyNotFound,
    /// A user or role refers to the managed policy.
    #[error("the policy is attached to a user or role, or is a permissions boundary")]
    PolicyInUse,
    /// The directory of principals has changed since the proposer read it.
    #[error("the directory of principals has changed meanwhile")]
    DirectoryChanged,
    /// A limit of the directory of principals is reached.
    #[error("a limit of users, roles, access keys, session token keys, policies or tags is reached")]
    IdentityLimit,
    /// The given sealing key differs from the Region's in the directory, or from the one that awaits confirmation.
    #[error("the sealing key is not the one in the list of Regions")]
    SealingKeyMismatch,
    /// No administrator would be left.
    #[error("this is the last administrator; create another one first")]
    LastAdministrator,
    /// A residency rule forbids the key in the Region.
    #[error("the residency rule {rule} does not allow the key in this Region")]
    ResidencyForbidden {
        /// Name of the rule.
        rule: String,
    },
    /// The residency rules have been replaced since the proposer read them.
    #[error("the residency rules are at version {current}")]
    ResidencyVersion {
        /// The version at this index.
        current: u64,
    },
    /// The Region has a node already, or the node number was used before.
    #[error("the Region has a node already, or the node number was used before")]
    MemberExists,
    /// No such node is a member.
    #[error("the node is not a member of the cluster")]
    MemberNotFound,
    /// A member that the plan of the change counts on has left.
    #[error("a Region whose keys the plan counts on was removed or replaced meanwhile")]
    MembersChanged,
    /// The Region still holds keys.
    #[error("the Region still holds keys")]
    KeysRemain,
    /// No other Region could hold keys afterwards.
    #[error("no other Region would be left to hold keys")]
    LastMember,
    /// The cluster has [`super::MEMBERS_MAX`] members.
    #[error("the cluster cannot have more Regions")]
    TooManyMembers,
    /// The key was deleted on purpose and does not come back.
    #[error("the key was deleted on purpose")]
    KeyWasDestroyed,
    /// The proposer is a witness, and a witness does not need this command.
    #[error("a witness cannot make this change; call a Region that holds keys")]
    Witness,
    /// A Region that does not hold the key adds to it from a backup, and no holder has confirmed that.
    #[error("no Region that holds the key has confirmed this backup; repeat the restore when one of them runs")]
    NotConfirmed,
    /// The command has a form that Meridian does not send.
    #[error("the command is malformed")]
    Malformed,
}

/// A changed row of the control state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlChange {
    /// Inserts or replaces a key set.
    PutKeySet(Arc<KeySet>),
    /// Deletes a key set.
    DeleteKeySet(KeyId),
    /// Inserts or replaces an entry of the list of Regions.
    PutRegion(Arc<RegionEntry>),
    /// Changes a row of the directory of principals.
    Identity(super::identity::IdentityChange),
    /// Replaces the residency rules.
    PutResidencyRules(Arc<ResidencyRules>),
    /// Inserts or replaces the history of a key.
    PutKeyHistory(Arc<KeyHistory>),
    /// Replaces the checkpoints of a Region's audit log, oldest first; at most [`super::CHECKPOINTS_MAX`].
    PutCheckpoints(RegionName, Arc<Vec<AuditCheckpoint>>),
    /// Records a declared break of a Region's audit log.
    PutAuditBreak(Arc<AuditBreak>),
    /// Adds an entry to the journal.
    PutJournal(Arc<JournalEntry>),
    /// Removes the journal entry with this index.
    DeleteJournal(u64),
    /// Raises the format level.
    PutFormatLevel(FormatLevel),
    /// Inserts or replaces the entry of a member.
    PutMember(Arc<MemberEntry>),
    /// Sets the epoch of the group.
    PutGroupEpoch(u64),
    /// Replaces the operators and revocations.
    PutOperators(Arc<super::Operators>),
    /// Replaces the Regions that a key has left, oldest first. An empty list removes the row.
    PutLeftRegions(KeyId, Vec<RegionName>),
    /// Records a destroyed single-Region key.
    PutDestroyedKey(DestroyedKey),
    /// Drops the record of a destroyed key.
    DeleteDestroyedKey(DestroyedKey),
    /// Records the outcome of a proposal. `slot` is below [`super::RECENT_PROPOSALS`].
    PutRecent {
        /// Position in the ring buffer.
        slot: u64,
        /// Number of outcomes recorded before this one.
        sequence: u64,
        /// The proposal.
        id: ProposalId,
        /// Its outcome.
        outcome: ControlOutcome,
    },
}

/// What each node should do after the changes are persisted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlEffect {
    /// Compare this key with the regional state; see [`crate::reconcile`].
    Reconcile(KeyId),
    /// The primary moved.
    PrimaryMoved {
        /// The key.
        key_id: KeyId,
        /// Former primary.
        from: RegionName,
        /// New primary.
        to: RegionName,
        /// The new epoch.
        epoch: u64,
    },
}
