//! The commands of the control log that change one property of a user or role, whatever else has changed meanwhile.
//!
//! Operators' changes use them, so that a stream of calls of the IAM API cannot keep an operator from disabling a user.
//! They also work at every format level.

use super::{Change, Entity};
use kms_core::control::identity::{
    AccessKeyEntry, CreatePrincipal, CreateRole, DirectoryEdit, IdentityBody, IdentityChange, PrincipalChange,
    PrincipalEntry, RoleChange, RoleEntry,
};
use std::sync::Arc;

impl From<PrincipalChange> for Change {
    fn from(change: PrincipalChange) -> Self {
        match change {
            PrincipalChange::Enabled(enabled) => Self::Enable(enabled),
            PrincipalChange::PutPolicy(name, document) => Self::PutInline(name, document),
            PrincipalChange::DeletePolicy(name) => Self::DeleteInline(name),
            PrincipalChange::Boundary(Some(document)) => Self::BoundaryDocument(document),
            PrincipalChange::Boundary(None) => Self::Boundary(None),
        }
    }
}

impl From<RoleChange> for Change {
    fn from(change: RoleChange) -> Self {
        match change {
            RoleChange::Principal(change) => change.into(),
            RoleChange::Trust(document) => Self::Trust(document),
            RoleChange::MaxSessionSeconds(seconds) => Self::UpdateRole(None, Some(seconds)),
        }
    }
}

/// Returns the command with the effect of a planned edit, if there is one. `before` is the entity that the plan has found.
pub(super) fn of(change: &Change, before: Option<&Entity>, edit: &DirectoryEdit) -> Option<IdentityBody> {
    use IdentityChange::{PutAccessKey, PutPrincipal, PutRole};
    Some(match (change, edit.clone()) {
        (Change::Create(_), DirectoryEdit::Put(PutPrincipal(user))) => {
            let PrincipalEntry { id, unique_id, path, certificate, tags, .. } = Arc::unwrap_or_clone(user);
            IdentityBody::CreatePrincipal(Box::new(CreatePrincipal { id, unique_id, path, certificate, tags }))
        }
        (Change::Create(_), DirectoryEdit::Put(PutRole(role))) => {
            let RoleEntry { id, unique_id, path, trust, max_session_seconds, tags, .. } = Arc::unwrap_or_clone(role);
            IdentityBody::CreateRole(Box::new(CreateRole { id, unique_id, path, trust, max_session_seconds, tags }))
        }
        (Change::CreateAccessKey(_), DirectoryEdit::Put(PutAccessKey(key))) => {
            let AccessKeyEntry { id, user, boxes, .. } = Arc::unwrap_or_clone(key);
            IdentityBody::CreateAccessKey { id, user, boxes }
        }
        (_, DirectoryEdit::DeleteUser(id)) => IdentityBody::DeletePrincipal { id },
        (_, DirectoryEdit::DeleteRole(id)) => IdentityBody::DeleteRole { id },
        (_, DirectoryEdit::Put(PutPrincipal(user))) => {
            IdentityBody::ChangePrincipal { id: user.id.clone(), change: of_principal(change, before?)? }
        }
        (_, DirectoryEdit::Put(PutRole(role))) => {
            let change = match change {
                Change::Trust(document) => RoleChange::Trust(document.clone()),
                Change::UpdateRole(None, Some(seconds)) => RoleChange::MaxSessionSeconds(*seconds),
                _ => RoleChange::Principal(of_principal(change, before?)?),
            };
            IdentityBody::ChangeRole { id: role.id.clone(), change }
        }
        _ => return None,
    })
}

fn of_principal(change: &Change, before: &Entity) -> Option<PrincipalChange> {
    Some(match change {
        Change::Enable(enabled) => PrincipalChange::Enabled(*enabled),
        Change::PutInline(name, document) => PrincipalChange::PutPolicy(before.inline_name(name), document.clone()),
        Change::DeleteInline(name) => PrincipalChange::DeletePolicy(before.inline_name(name)),
        Change::BoundaryDocument(document) => PrincipalChange::Boundary(Some(document.clone())),
        Change::Boundary(None) => PrincipalChange::Boundary(None),
        _ => return None,
    })
}
