//! Grants, and the commands that create them.

use kms_types::{AccountId, GrantId, GrantOperation, KeyId, NameEpoch, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A grant on a key of this Region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantRecord {
    /// The key.
    pub key_id: KeyId,
    /// Owner of the key.
    pub account: AccountId,
    /// The grant ID, unique among the grants of the key.
    pub grant_id: GrantId,
    /// The name with which a repeated request finds this grant.
    pub name: Option<String>,
    /// When it was created.
    pub created_at: Timestamp,
    /// The principal that may use the key.
    pub grantee: GrantPrincipal,
    /// The principal that may retire the grant.
    pub retiring: Option<GrantPrincipal>,
    /// Whom the names of grantee and retiring principal mean.
    pub names: NameEpoch,
    /// The account that created it.
    pub issuing_account: AccountId,
    /// The permitted operations.
    pub operations: BTreeSet<GrantOperation>,
    /// The conditions of the permission.
    pub constraints: GrantConstraints,
}

/// The principal of a grant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrantPrincipal {
    /// An ARN of an account, user, role, or session.
    Arn(String),
    /// A service, such as `ebs.amazonaws.com`.
    Service(String),
}

impl GrantPrincipal {
    /// Returns the ARN; `None` for a service.
    #[must_use]
    pub fn arn(&self) -> Option<&str> {
        match self {
            Self::Arn(arn) => Some(arn),
            Self::Service(_) => None,
        }
    }
}

/// Conditions under which a grant permits its operations, as its creator wrote them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantConstraints {
    /// See [`GrantConstraints::context_equals`].
    pub encryption_context_equals: Option<BTreeMap<String, String>>,
    /// See [`GrantConstraints::context_subset`].
    pub encryption_context_subset: Option<BTreeMap<String, String>>,
    /// The request must be made on behalf of this resource.
    pub source_arn: Option<String>,
}

impl GrantConstraints {
    /// Returns the pairs that the encryption context must have exactly. `None` for an empty map too, because clients
    /// send one for a constraint that they do not set.
    #[must_use]
    pub fn context_equals(&self) -> Option<&BTreeMap<String, String>> {
        self.encryption_context_equals.as_ref().filter(|pairs| !pairs.is_empty())
    }

    /// Returns the pairs that the encryption context must contain; `None` for an empty map too.
    #[must_use]
    pub fn context_subset(&self) -> Option<&BTreeMap<String, String>> {
        self.encryption_context_subset.as_ref().filter(|pairs| !pairs.is_empty())
    }
}

/// See [`super::RegionalBody::CreateGrant`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewGrant {
    /// The key.
    pub key_id: KeyId,
    /// Random, unless the caller has chosen it.
    pub grant_id: GrantId,
    /// Whether the caller has chosen the ID, to copy a grant of another Region. The ID then identifies a repeated request.
    pub is_id_chosen: bool,
    /// With a name, a second request with the same parameters returns the existing grant.
    pub name: Option<String>,
    /// The principal that may use the key.
    pub grantee: GrantPrincipal,
    /// The principal that may retire the grant.
    pub retiring: Option<GrantPrincipal>,
    /// Whom the names of grantee and retiring principal mean: the epoch of a text that is written now and names both.
    pub names: NameEpoch,
    /// The account that creates it.
    pub issuing_account: AccountId,
    /// The permitted operations.
    pub operations: BTreeSet<GrantOperation>,
    /// The conditions of the permission.
    pub constraints: GrantConstraints,
    /// Most grants on a key, as configured in the cluster.
    pub grant_limit: usize,
}
