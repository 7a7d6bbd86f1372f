//! Managed policies: named documents with versions, which users and roles of their account refer to.

use kms_types::{AccountId, IamName, IamPath, Partition, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Most managed policies in one account (AWS default quota of IAM).
pub const POLICIES_PER_ACCOUNT_MAX: usize = 1_500;
/// Most versions of one managed policy.
pub const POLICY_VERSIONS_MAX: usize = 5;
/// Most managed policies attached to one user or role (the highest quota that AWS grants for both).
pub const ATTACHED_MAX: usize = 20;
/// Longest description of a role or managed policy, in characters.
pub const DESCRIPTION_CHARS_MAX: usize = 1_000;

/// Identifies a managed policy. Names are unique within an account, whatever the path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PolicyId {
    /// The account.
    pub account: AccountId,
    /// The name without its path.
    pub name: IamName,
}

/// A managed policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyEntry {
    /// Account and name.
    pub id: PolicyId,
    /// The unique ID, `ANPA…`. A policy created later with the same name has another one.
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// When it was created.
    pub created_at: Timestamp,
    /// The description.
    pub description: String,
    /// Versions by number.
    pub versions: BTreeMap<u32, PolicyVersion>,
    /// The number of the version in force.
    pub default_version: u32,
    /// The highest number that a version has ever had. Numbers are not used again.
    pub last_version: u32,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// One version of a managed policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyVersion {
    /// The text of the document.
    pub document: String,
    /// When it was created.
    pub created_at: Timestamp,
}

/// Refers to a managed policy of the same account. The unique ID keeps a restored user or role from getting another
/// policy of that name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PolicyRef {
    /// The policy's name.
    pub name: IamName,
    /// The policy's unique ID.
    pub unique_id: String,
}

/// The managed policies of a user or role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagedPolicies {
    /// Its attached policies.
    pub attached: BTreeSet<PolicyRef>,
    /// Its permissions boundary. A principal has this or a boundary document, never both.
    pub boundary: Option<PolicyRef>,
}

impl PolicyEntry {
    /// Returns the ARN.
    #[must_use]
    pub fn arn(&self, partition: Partition) -> String {
        format!("arn:{partition}:iam::{}:policy{}{}", self.id.account, self.path.as_str(), self.id.name)
    }

    /// Returns the text of the version in force.
    #[must_use]
    pub fn document(&self) -> &str {
        self.versions.get(&self.default_version).map_or("", |version| &version.document)
    }

    /// Returns a reference to this policy.
    #[must_use]
    pub fn reference(&self) -> PolicyRef {
        PolicyRef { name: self.id.name.clone(), unique_id: self.unique_id.clone() }
    }
}

impl ManagedPolicies {
    /// Returns the attached policies and the boundary.
    pub fn all(&self) -> impl Iterator<Item = &PolicyRef> {
        self.attached.iter().chain(&self.boundary)
    }
}
