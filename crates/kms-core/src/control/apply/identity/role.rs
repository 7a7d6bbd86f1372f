//! Commands about roles.

use super::{Changes, Common, check_document, check_tags, check_unique_id};
use crate::control::identity::{CreateRole, IdentityChange, ManagedPolicies, NameId, RoleChange, RoleEntry};
use crate::control::{ControlState, Refusal};
use kms_types::{RoleId, Timestamp, limits};
use std::sync::Arc;

impl ControlState {
    pub(super) fn create_role(&self, at: Timestamp, body: &CreateRole) -> Changes {
        check_unique_id(&body.unique_id)?;
        check_session_seconds(body.max_session_seconds)?;
        check_document(&body.trust, self.format_level)?;
        check_tags(&body.tags)?;
        let same_unique_id = |role: &Arc<RoleEntry>| role.unique_id == body.unique_id;
        if self.identities.role(&body.id).is_some() || self.identities.roles().any(same_unique_id) {
            return Err(Refusal::PrincipalExists);
        }
        self.check_new_name(&NameId::Role(body.id.clone()))?;
        if self.identities.roles_of(&body.id.account) >= limits::ROLES_PER_ACCOUNT_MAX {
            return Err(Refusal::IdentityLimit);
        }
        put_role(RoleEntry {
            id: body.id.clone(),
            unique_id: body.unique_id.clone(),
            path: body.path.clone(),
            created_at: at,
            enabled: true,
            trust: body.trust.clone(),
            trust_names: self.identities.latest_epoch(),
            max_session_seconds: body.max_session_seconds,
            policies: Default::default(),
            boundary: None,
            managed: ManagedPolicies::default(),
            description: String::new(),
            tags: body.tags.clone(),
        })
    }

    pub(super) fn change_role(&self, id: &RoleId, change: &RoleChange) -> Changes {
        let mut entry = RoleEntry::clone(self.identities.role(id).ok_or(Refusal::PrincipalNotFound)?);
        match change {
            RoleChange::Principal(change) => {
                let RoleEntry { enabled, policies, boundary, managed, .. } = &mut entry;
                Common { enabled, policies, boundary, managed }.change(change, self.format_level)?;
            }
            RoleChange::Trust(document) => {
                check_document(document, self.format_level)?;
                entry.trust.clone_from(document);
                entry.trust_names = self.identities.latest_epoch();
            }
            RoleChange::MaxSessionSeconds(seconds) => {
                check_session_seconds(*seconds)?;
                entry.max_session_seconds = *seconds;
            }
        }
        put_role(entry)
    }

    pub(super) fn delete_role(&self, index: u64, id: &RoleId) -> Changes {
        let role = self.identities.role(id).ok_or(Refusal::PrincipalNotFound)?;
        let former = self.former(index, NameId::Role(id.clone()), &role.path, &role.unique_id);
        Ok([IdentityChange::DeleteRole(id.clone())].into_iter().chain(former).collect())
    }
}

fn check_session_seconds(seconds: u32) -> Result<(), Refusal> {
    if limits::ROLE_SESSION_SECONDS.contains(&seconds) { Ok(()) } else { Err(Refusal::Malformed) }
}

fn put_role(entry: RoleEntry) -> Changes {
    Ok(vec![IdentityChange::PutRole(Arc::new(entry))])
}
