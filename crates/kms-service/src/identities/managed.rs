//! Compiled managed policies. All users and roles that refer to a policy share one compiled document.

use super::compiled;
use kms_core::control::identity::{IdentityState, ManagedPolicies, PolicyEntry, PolicyId, PolicyRef};
use kms_policy::{NamedPolicy, PolicyDocument};
use kms_types::{AccountId, Partition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The managed policies that users and roles refer to. Requests don't read this.
#[derive(Debug)]
pub(super) struct KnownPolicies {
    pub(super) partition: Partition,
    compiled: Mutex<BTreeMap<PolicyId, (Arc<PolicyEntry>, NamedPolicy)>>,
    /// Replaces a missing policy, which may have had a Deny.
    missing: Arc<PolicyDocument>,
}

/// The managed policies of one user or role, each named by its ARN.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) attached: Vec<NamedPolicy>,
    pub(super) boundary: Option<NamedPolicy>,
}

impl KnownPolicies {
    pub(super) fn new(partition: Partition) -> Self {
        Self { partition, compiled: Mutex::default(), missing: Arc::new(PolicyDocument::unreadable()) }
    }

    /// Returns the versions in force of the policies of a user or role.
    pub(super) fn resolve(&self, account: AccountId, managed: &ManagedPolicies, state: &IdentityState) -> Resolved {
        let one = |to: &PolicyRef| match state.referred(account, to) {
            Some(entry) => self.of(entry),
            None => NamedPolicy { name: to.name.as_str().into(), document: Arc::clone(&self.missing) },
        };
        Resolved { attached: managed.attached.iter().map(one).collect(), boundary: managed.boundary.as_ref().map(one) }
    }

    /// Drops the policies that were deleted.
    pub(super) fn forget_deleted(&self, state: &IdentityState) {
        self.compiled.lock().retain(|id, _| state.policy(id).is_some());
    }

    fn of(&self, entry: &Arc<PolicyEntry>) -> NamedPolicy {
        let mut known = self.compiled.lock();
        if let Some((_, same)) = known.get(&entry.id).filter(|(known, _)| Arc::ptr_eq(known, entry)) {
            return same.clone();
        }
        let arn = entry.arn(self.partition);
        let policy = compiled(&arn, &arn, entry.document());
        known.insert(entry.id.clone(), (Arc::clone(entry), policy.clone()));
        policy
    }
}

impl Resolved {
    /// Returns whether both have the same compiled documents.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.documents().eq(other.documents())
    }

    fn documents(&self) -> impl Iterator<Item = *const PolicyDocument> {
        self.attached.iter().chain(&self.boundary).map(|policy| Arc::as_ptr(&policy.document))
    }
}
