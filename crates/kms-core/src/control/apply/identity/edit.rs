//! Changes that take effect only if the directory is as their proposer has read it.

use super::{Changes, check_document, check_unique_id};
use crate::control::identity::{
    AccessKeyEntry, DirectoryEdit, IdentityChange, NameId, PolicyEntry, PolicyId, PrincipalEntry, is_like,
};
use crate::control::{ControlState, JOURNAL_MAX, Refusal, SharedChange};
use kms_types::{IamPath, PrincipalId};
use std::sync::Arc;

impl ControlState {
    pub(super) fn edit_directory(&self, index: u64, seen: u64, edit: &DirectoryEdit) -> Changes {
        if self.may_have_changed_directory(seen) {
            return Err(Refusal::DirectoryChanged);
        }
        match edit {
            DirectoryEdit::Put(row) => self.put_row(row),
            DirectoryEdit::Rename { user, name, path, unique_id } => {
                let id = PrincipalId { account: user.account, name: name.clone() };
                self.rename_user(index, user, id, path, unique_id)
            }
            DirectoryEdit::DeleteUser(id) => self.delete_principal(index, id),
            DirectoryEdit::DeleteRole(id) => self.delete_role(index, id),
            DirectoryEdit::DeleteAccessKey(id) => self.delete_access_key(id),
            DirectoryEdit::DeletePolicy(id) => self.delete_policy(id),
            DirectoryEdit::DeleteProfile(id) => {
                self.identities.profile(id).ok_or(Refusal::PrincipalNotFound)?;
                Ok(vec![IdentityChange::DeleteProfile(id.clone())])
            }
        }
    }

    /// Returns whether the journal has a change of the directory after an index, or may have dropped one.
    fn may_have_changed_directory(&self, seen: u64) -> bool {
        let has_dropped = self.journal.len() >= JOURNAL_MAX && self.journal.keys().next().is_some_and(|it| *it > seen);
        has_dropped || self.journal_after(seen).any(|entry| entry.change == SharedChange::ChangePrincipals)
    }

    fn put_row(&self, row: &IdentityChange) -> Changes {
        let check = |document: &String| check_document(document, self.format_level);
        match row {
            IdentityChange::PutPrincipal(user) => {
                if self.identities.principal(&user.id).is_none() {
                    self.check_new_name(&NameId::User(user.id.clone()))?;
                }
                user.policies.values().chain(&user.boundary).try_for_each(check)?;
                self.check_user_row(user)?;
            }
            IdentityChange::PutRole(role) => {
                if self.identities.role(&role.id).is_none() {
                    self.check_new_name(&NameId::Role(role.id.clone()))?;
                }
                role.policies.values().chain(&role.boundary).chain([&role.trust]).try_for_each(check)?;
                self.check_role_row(role)?;
            }
            IdentityChange::PutPolicy(policy) => {
                self.check_policy_name(policy)?;
                self.check_policy_row(policy)?;
            }
            // The journal does not record new boxes, so the row may lack some.
            IdentityChange::PutAccessKey(key) => match self.identities.access_key(&key.id) {
                Some(known) if (&known.user, known.created_at) == (&key.user, key.created_at) => {
                    return self.change_access_key(&key.id, |known| known.enabled = key.enabled);
                }
                Some(_) | None => self.check_new_access_key_row(key)?,
            },
            IdentityChange::PutProfile(profile) => self.check_profile_row(profile)?,
            IdentityChange::PutIamApi(_) => {}
            _ => return Err(Refusal::Malformed),
        }
        Ok(vec![row.clone()])
    }

    /// Refuses a managed policy whose name another one has, apart from letter case.
    fn check_policy_name(&self, policy: &PolicyEntry) -> Result<(), Refusal> {
        let is_like_it =
            |it: &Arc<PolicyEntry>| it.id.account == policy.id.account && is_like(&it.id.name, &policy.id.name);
        let is_taken = match self.identities.policy(&policy.id) {
            Some(known) => known.unique_id != policy.unique_id,
            None => self.identities.policies().any(is_like_it),
        };
        if is_taken { Err(Refusal::PrincipalExists) } else { Ok(()) }
    }

    fn delete_policy(&self, id: &PolicyId) -> Changes {
        let reference = self.identities.policy(id).ok_or(Refusal::PolicyNotFound)?.reference();
        if self.identities.managed_in(id.account).any(|managed| managed.all().any(|to| *to == reference)) {
            return Err(Refusal::PolicyInUse);
        }
        Ok(vec![IdentityChange::DeletePolicy(id.clone())])
    }

    fn rename_user(&self, index: u64, from: &PrincipalId, id: PrincipalId, path: &IamPath, unique_id: &str) -> Changes {
        let user = self.identities.principal(from).ok_or(Refusal::PrincipalNotFound)?;
        check_unique_id(unique_id)?;
        if user.unique_id == unique_id {
            return Err(Refusal::Malformed);
        }
        let is_namesake = |it: &Arc<PrincipalEntry>| it.id.account == id.account && is_like(&it.id.name, &id.name);
        if id != *from && self.identities.principals().any(|other| other.id != *from && is_namesake(other)) {
            return Err(Refusal::PrincipalExists);
        }
        let deleted = (id != *from).then(|| IdentityChange::DeletePrincipal(from.clone()));
        let former = self.former(index, NameId::User(from.clone()), &user.path, &user.unique_id);
        let (path, unique_id) = (path.clone(), unique_id.to_owned());
        let renamed = PrincipalEntry { id: id.clone(), path, unique_id, ..PrincipalEntry::clone(user) };
        let keys = self.identities.access_keys_of(from).map(|key| {
            IdentityChange::PutAccessKey(Arc::new(AccessKeyEntry { user: id.clone(), ..AccessKeyEntry::clone(key) }))
        });
        let renamed = IdentityChange::PutPrincipal(Arc::new(renamed));
        Ok(deleted.into_iter().chain(former).chain([renamed]).chain(keys).collect())
    }
}
