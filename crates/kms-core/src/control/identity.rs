//! The directory of principals: users with their access keys, roles, managed policies, and the keys of session tokens.
//!
//! A secret exists here only as sealed boxes, one for every Region that serves requests.

mod managed;
mod names;
mod pause;
mod profile;
mod revision;
mod role;
mod session_key;
mod state;
mod switch;

pub use managed::{
    ATTACHED_MAX, DESCRIPTION_CHARS_MAX, ManagedPolicies, POLICIES_PER_ACCOUNT_MAX, POLICY_VERSIONS_MAX, PolicyEntry,
    PolicyId, PolicyRef, PolicyVersion,
};
pub use names::{FormerPrincipal, Meant, NameId, RENAMES_MAX};
pub use pause::Pause;
pub use profile::{PROFILES_PER_ACCOUNT_MAX, ProfileEntry, ProfileId};
pub use revision::Revision;
pub use role::{CreateRole, RoleChange, RoleEntry};
pub use session_key::{SESSION_KEY_KEPT, SESSION_KEY_KEPT_FOR_ROLES, SESSION_KEY_PERIOD, SessionKeyEntry};
pub use state::IdentityState;
pub(super) use state::is_like;
pub(crate) use switch::with_enabled;
pub use switch::{Position, Switch, Switched};

use super::{FormatLevel, SealedBox};
use kms_types::{AccessKeyId, IamName, IamPath, PrincipalId, RegionName, RoleId, Timestamp, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrincipalEntry {
    /// Account and name.
    pub id: PrincipalId,
    /// The unique ID, `AIDA…`; a user created later with the same name has another one. After a rename it ends with a
    /// slash and the number of renames, so that it identifies the user under one name. Callers see [`Self::user_id`].
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// When it was created.
    pub created_at: Timestamp,
    /// Whether its access keys and its certificate are accepted.
    pub enabled: bool,
    /// SPIFFE URI of the client certificate that identifies the user on gRPC.
    pub certificate: Option<String>,
    /// Identity policies by name: the texts of the documents.
    pub policies: BTreeMap<IamName, String>,
    /// The permission boundary: the text of the document.
    pub boundary: Option<String>,
    /// Managed policies.
    pub managed: ManagedPolicies,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// A secret sealed to one Region, with the time that identifies the Region's sealing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecipientBox {
    /// When the Region registered its sealing key. A Region that has registered another one since cannot open the box.
    pub registered_at: Timestamp,
    /// The box.
    pub sealed: SealedBox,
}

/// Sealed boxes of one secret, by destination.
pub type RecipientBoxes = BTreeMap<RegionName, RecipientBox>;

/// An access key of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKeyEntry {
    /// Its ID.
    pub id: AccessKeyId,
    /// The user.
    pub user: PrincipalId,
    /// When it was created.
    pub created_at: Timestamp,
    /// Whether it is accepted.
    pub enabled: bool,
    /// The secret.
    pub boxes: RecipientBoxes,
}

/// A command about the directory of principals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityBody {
    /// Creates a user.
    CreatePrincipal(Box<CreatePrincipal>),
    /// Changes one property of a user.
    ChangePrincipal {
        /// The name or ID.
        id: PrincipalId,
        /// The change.
        change: PrincipalChange,
    },
    /// Deletes a user with its access keys.
    DeletePrincipal {
        /// The name or ID.
        id: PrincipalId,
    },
    /// Creates an access key for a user.
    CreateAccessKey {
        /// A new ID.
        id: AccessKeyId,
        /// The user.
        user: PrincipalId,
        /// The secret, sealed to exactly the Regions that serve requests.
        boxes: RecipientBoxes,
    },
    /// Disables an access key, or enables it again.
    EnableAccessKey {
        /// The name or ID.
        id: AccessKeyId,
        /// Whether it is accepted from now on.
        enabled: bool,
    },
    /// Deletes an access key.
    DeleteAccessKey {
        /// The name or ID.
        id: AccessKeyId,
    },
    /// Adds boxes of an access key's secret for Regions that have no box that they can open.
    ResealAccessKey {
        /// The access key.
        id: AccessKeyId,
        /// The new boxes.
        boxes: RecipientBoxes,
    },
    /// Creates a role.
    CreateRole(Box<CreateRole>),
    /// Changes one property of a role.
    ChangeRole {
        /// The name or ID.
        id: RoleId,
        /// The change.
        change: RoleChange,
    },
    /// Deletes a role, which ends its sessions.
    DeleteRole {
        /// The name or ID.
        id: RoleId,
    },
    /// Creates a session token key, which seals session tokens from now on. Deletes older keys whose sessions have all
    /// expired.
    CreateSessionKey {
        /// The newest epoch plus one; 1 for the first.
        epoch: u64,
        /// The key, sealed to exactly the Regions that serve requests.
        boxes: RecipientBoxes,
        /// Whether to delete every older key now, which ends all sessions.
        end_sessions: bool,
    },
    /// Adds boxes of a session token key for Regions that have no box that they can open.
    ResealSessionKey {
        /// The epoch.
        epoch: u64,
        /// The new boxes.
        boxes: RecipientBoxes,
    },
    /// Stores a row from a backup: a user, a role, an access key, a managed policy, a deleted principal, the switch of
    /// the IAM API, or the time of the backup.
    Restore(IdentityChange),
    /// Makes a change unless the directory has changed since the proposer read it. So whatever the proposer has checked,
    /// such as the permissions of its caller, still holds.
    Edit {
        /// [`super::ControlState::journal_end`] of the state that the proposer has read.
        seen: u64,
        /// The change.
        edit: DirectoryEdit,
    },
    /// Gives a new cluster its format level and switches its IAM API on, in one step. Changes nothing once the level
    /// has been raised.
    Begin(FormatLevel),
}

/// See [`IdentityBody::Edit`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryEdit {
    /// Creates or replaces a user, a role, a managed policy, an instance profile or the switch of the IAM API. Creates an
    /// access key, or sets whether it is enabled.
    Put(IdentityChange),
    /// Gives a user another ARN, and records the former one like that of a deleted user. The user keeps its access keys,
    /// policies and tags.
    Rename {
        /// The user.
        user: PrincipalId,
        /// The new name.
        name: IamName,
        /// The new path.
        path: IamPath,
        /// [`PrincipalEntry::unique_id_after_rename`]. Version 0.2 drew a new ID, which made the user another identity.
        unique_id: String,
    },
    /// Deletes a user with its access keys.
    DeleteUser(PrincipalId),
    /// Deletes a role, which ends its sessions.
    DeleteRole(RoleId),
    /// Deletes an access key.
    DeleteAccessKey(AccessKeyId),
    /// Deletes a managed policy to which no user or role refers.
    DeletePolicy(PolicyId),
    /// Deletes an instance profile.
    DeleteProfile(ProfileId),
}

/// See [`IdentityBody::CreatePrincipal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePrincipal {
    /// Account and name.
    pub id: PrincipalId,
    /// A new unique ID.
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// SPIFFE URI of the client certificate, if there is one.
    pub certificate: Option<String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// One changed property of a user or role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrincipalChange {
    /// Disables the principal, or enables it again.
    Enabled(bool),
    /// Adds or replaces an identity policy.
    PutPolicy(IamName, String),
    /// Removes an identity policy.
    DeletePolicy(IamName),
    /// Sets or removes the permission boundary.
    Boundary(Option<String>),
}

/// One changed row of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityChange {
    /// A user is new or changed.
    PutPrincipal(Arc<PrincipalEntry>),
    /// A user was deleted.
    DeletePrincipal(PrincipalId),
    /// An access key is new or changed.
    PutAccessKey(Arc<AccessKeyEntry>),
    /// An access key was deleted.
    DeleteAccessKey(AccessKeyId),
    /// A role is new or changed.
    PutRole(Arc<RoleEntry>),
    /// A role was deleted.
    DeleteRole(RoleId),
    /// A session token key is new or has new boxes.
    PutSessionKey(Arc<SessionKeyEntry>),
    /// The session token key of an epoch was deleted.
    DeleteSessionKey(u64),
    /// A user or role was deleted; the line stays.
    PutFormer(Arc<FormerPrincipal>),
    /// The directory has returned from a backup of this time.
    PutRestoredAsOf(Timestamp),
    /// A managed policy is new or changed.
    PutPolicy(Arc<PolicyEntry>),
    /// A managed policy was deleted.
    DeletePolicy(PolicyId),
    /// The IAM API was switched on or off.
    PutIamApi(bool),
    /// An instance profile is new or changed.
    PutProfile(Arc<ProfileEntry>),
    /// An instance profile was deleted.
    DeleteProfile(ProfileId),
    /// The directory or the residency rules have changed.
    PutRevision(Revision),
    /// A revision has ended a pause.
    PutPause(Pause),
    /// A request has opened or closed access.
    PutSwitch(Switch),
}

/// Returns whether one user or role can have these inline policies: a few of any size, or any number within AWS's limit on their size.
#[must_use]
pub fn inline_policies_fit(policies: &BTreeMap<IamName, String>) -> bool {
    let bytes: usize = policies.values().map(String::len).sum();
    let characters = policies.values().flat_map(|text| text.chars()).filter(|c| !c.is_whitespace());
    policies.len() <= limits::POLICIES_PER_PRINCIPAL_MAX
        || bytes <= limits::DIRECTORY_POLICY_BYTES_MAX && characters.count() <= limits::INLINE_POLICY_CHARS_MAX
}
