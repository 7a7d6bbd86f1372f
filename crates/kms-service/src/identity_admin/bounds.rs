//! Names the limit of the directory that a change exceeds. The control log's refusal has no details.

use kms_core::control::identity::{IdentityBody, PrincipalChange, RoleChange};
use kms_types::limits;
use std::collections::BTreeMap;

/// Describes the limit for which the control log has refused a change, and the size that the change would reach.
/// Documents are checked before they are proposed.
pub(super) fn exceeded(body: &IdentityBody) -> Option<String> {
    let full =
        |owner: &str, what: &str, limit: usize| format!("{owner} has {limit} {what} already, and the limit is {limit}");
    Some(match body {
        IdentityBody::CreatePrincipal(user) => {
            of_tags(&user.tags).unwrap_or_else(|| full("the account", "users", limits::USERS_PER_ACCOUNT_MAX))
        }
        IdentityBody::CreateRole(role) => {
            of_tags(&role.tags).unwrap_or_else(|| full("the account", "roles", limits::ROLES_PER_ACCOUNT_MAX))
        }
        IdentityBody::CreateAccessKey { .. } => full("the user", "access keys", limits::ACCESS_KEYS_PER_USER_MAX),
        IdentityBody::ChangePrincipal { change: PrincipalChange::PutPolicy(..), .. } => {
            full("the user", "policies", limits::POLICIES_PER_PRINCIPAL_MAX)
        }
        IdentityBody::ChangeRole { change: RoleChange::Principal(PrincipalChange::PutPolicy(..)), .. } => {
            full("the role", "policies", limits::POLICIES_PER_PRINCIPAL_MAX)
        }
        IdentityBody::CreateSessionKey { .. } => full("the cluster", "session token keys", limits::SESSION_KEYS_MAX),
        _ => return None,
    })
}

/// Describes the limit that tags exceed, if any.
pub(crate) fn of_tags(tags: &BTreeMap<String, String>) -> Option<String> {
    if tags.contains_key("") {
        return Some("the key of a tag has 0 bytes, and needs at least 1".to_owned());
    }
    let longest = |lengths: &mut dyn Iterator<Item = &String>| lengths.map(String::len).max().unwrap_or_default();
    let sizes = [
        ("the request", tags.len(), "tags", limits::TAGS_PER_PRINCIPAL_MAX),
        ("the key of a tag", longest(&mut tags.keys()), "bytes", limits::PRINCIPAL_TAG_KEY_BYTES_MAX),
        ("the value of a tag", longest(&mut tags.values()), "bytes", limits::PRINCIPAL_TAG_VALUE_BYTES_MAX),
    ];
    let (owner, size, what, limit) = sizes.into_iter().find(|(_, size, _, limit)| size > limit)?;
    Some(format!("{owner} has {size} {what}, and the limit is {limit}"))
}
