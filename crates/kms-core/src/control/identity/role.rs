//! Roles: principals without permanent credentials, which other principals assume in sessions.

use super::{ManagedPolicies, PrincipalChange};
use kms_types::{IamName, IamPath, NameEpoch, RoleId, Timestamp};
use std::collections::BTreeMap;

/// A role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleEntry {
    /// Account and name.
    pub id: RoleId,
    /// The unique ID, `AROA…`. A role created later with the same name has another one, and sessions of this role
    /// are not valid for it.
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// When it was created.
    pub created_at: Timestamp,
    /// Whether it can be assumed and its sessions are accepted.
    pub enabled: bool,
    /// The text of the trust policy.
    pub trust: String,
    /// Whom the names in the trust policy mean.
    pub trust_names: NameEpoch,
    /// Longest session that may be asked for, in seconds: 3,600 to 43,200.
    pub max_session_seconds: u32,
    /// Identity policies by name: the texts of the documents.
    pub policies: BTreeMap<IamName, String>,
    /// The permission boundary: the text of the document.
    pub boundary: Option<String>,
    /// Managed policies.
    pub managed: ManagedPolicies,
    /// The description.
    pub description: String,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// See [`super::IdentityBody::CreateRole`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRole {
    /// Account and name.
    pub id: RoleId,
    /// A new unique ID.
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// The text of the trust policy.
    pub trust: String,
    /// Longest session, in seconds: 3,600 to 43,200.
    pub max_session_seconds: u32,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// One changed property of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// A property that users have too.
    Principal(PrincipalChange),
    /// Replaces the trust policy.
    Trust(String),
    /// Sets the longest session, in seconds: 3,600 to 43,200. Running sessions keep their end.
    MaxSessionSeconds(u32),
}
