//! Managed policies as session policies. A session token has their unique IDs, and the version in force applies.

use super::compiled;
use kms_core::control::identity::{IdentityState, PolicyEntry};
use kms_policy::NamedPolicy;
use kms_types::Partition;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// A managed policy that is compiled when the first session needs it.
#[derive(Debug)]
pub(crate) struct SessionPolicy {
    pub(crate) entry: Arc<PolicyEntry>,
    pub(crate) arn: String,
    compiled: OnceLock<NamedPolicy>,
}

/// All managed policies, by unique ID.
pub(crate) type SessionPolicies = BTreeMap<String, Arc<SessionPolicy>>;

impl SessionPolicy {
    /// Returns the version in force, named by the policy's ARN.
    pub(crate) fn compiled(&self) -> NamedPolicy {
        self.compiled.get_or_init(|| compiled(&self.arn, &self.arn, self.entry.document())).clone()
    }
}

/// Returns the managed policies of the directory. Reuses unchanged ones, so that their sessions stay cached.
pub(super) fn load(partition: Partition, old: &SessionPolicies, state: &IdentityState) -> SessionPolicies {
    let one = |entry: &Arc<PolicyEntry>| match old.get(&entry.unique_id) {
        Some(same) if Arc::ptr_eq(&same.entry, entry) => Arc::clone(same),
        _ => Arc::new(SessionPolicy { entry: Arc::clone(entry), arn: entry.arn(partition), compiled: OnceLock::new() }),
    };
    state.policies().map(|entry| (entry.unique_id.clone(), one(entry))).collect()
}
