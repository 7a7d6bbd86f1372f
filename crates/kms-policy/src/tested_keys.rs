//! The condition keys that can change a decision, whatever values the request has for them.

use crate::{AccessRequest, CallerPolicies, PolicyDocument};
use std::collections::BTreeSet;

/// Returns the names of the condition keys that the caller's policies and a key policy test for a request, in lower case.
#[must_use]
pub fn tested_keys(request: &AccessRequest<'_>, key_policy: Option<&PolicyDocument>) -> BTreeSet<String> {
    let CallerPolicies { identity, boundary, session } = request.policies;
    let of_caller = identity.iter().chain(boundary).chain(session).map(|policy| &*policy.document);

    let mut tested = BTreeSet::new();
    for document in of_caller.chain(key_policy) {
        let keys = document.statements.iter().flat_map(|statement| statement.keys_for(request, document.names));
        tested.extend(keys.map(|key| key.name().to_ascii_lowercase()));
    }
    tested
}
