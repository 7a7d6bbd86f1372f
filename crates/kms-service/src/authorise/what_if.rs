//! Questions about a decision for a replay: what it depends on, and whether only the Region's name is in the way.

use super::{Access, KeyView};
use crate::{KeyEntry, KnownRole};
use kms_types::KeyArn;
use std::collections::BTreeSet;

impl Access<'_> {
    /// Returns the condition keys that policies and grants test for this caller and action, in lower case.
    pub(crate) fn tested_keys(&self, entry: Option<&KeyEntry>) -> BTreeSet<String> {
        let mut tested = kms_policy::tested_keys(&self.request(&self.context), entry.map(|entry| &*entry.policy));
        let Some(entry) = entry else { return tested };

        for grantee in self.grantee_names() {
            let names = entry.live.grants.context_names_for(&grantee);
            tested.extend(names.iter().map(|name| format!("kms:encryptioncontext:{name}")));
        }
        tested
    }

    /// Returns the condition keys that a role's trust policy tests for this caller and action, in lower case.
    pub(crate) fn tested_by_trust(&self, role: &KnownRole) -> BTreeSet<String> {
        kms_policy::tested_keys(&self.request(&self.context), Some(&role.trust))
    }

    /// Returns whether the request would be allowed if this Region and its key had the names of another Region.
    pub(crate) fn is_allowed_as(&self, entry: &KeyEntry, other: &KeyArn) -> bool {
        let access: Access<'_> = *self;
        let access = access.with(|request| request.requested_region(other.region.as_str()));
        access.decide_on_key(&KeyView { arn: other.to_string().into(), ..entry.view() }).is_allowed()
    }
}
