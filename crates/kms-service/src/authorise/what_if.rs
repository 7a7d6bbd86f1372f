//! Questions about a decision for a replay: what it depends on, and whether only the Region's name is in the way.

use super::{Access, KeyView};
use crate::KeyEntry;
use kms_types::KeyArn;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

impl Access<'_> {
    /// Returns the condition keys that policies and grants test for this caller and action, in lower case.
    pub(crate) fn tested_keys(&self, entry: Option<&KeyEntry>) -> BTreeSet<String> {
        let mut tested = kms_policy::tested_keys(&self.request(&self.context), entry.map(|entry| &*entry.policy));
        let Some(entry) = entry else { return tested };

        for grantee in self.grantee_names() {
            let _all = entry.live.grants.walk(&grantee, &mut |grant| {
                let constraints = [grant.constraints.context_equals(), grant.constraints.context_subset()];
                for name in constraints.into_iter().flatten().flat_map(|pairs| pairs.keys()) {
                    tested.insert(
                        "kms:encryptioncontext:".chars().chain(name.chars().flat_map(char::to_lowercase)).collect(),
                    );
                }
                ControlFlow::Continue(())
            });
        }
        tested
    }

    /// Returns whether the request would be allowed if this Region and its key had the names of another Region.
    pub(crate) fn is_allowed_as(&self, entry: &KeyEntry, other: &KeyArn) -> bool {
        let access: Access<'_> = *self;
        let access = access.with(|request| request.requested_region(other.region.as_str()));
        access.decide_on_key(&KeyView { arn: other.to_string().into(), ..entry.view() }).is_allowed()
    }
}
