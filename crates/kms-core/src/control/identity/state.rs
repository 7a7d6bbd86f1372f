//! The state of the directory of principals.

use super::{
    AccessKeyEntry, FormerPrincipal, IdentityChange, ManagedPolicies, NameId, Pause, PolicyEntry, PolicyId, PolicyRef,
    PrincipalEntry, ProfileEntry, ProfileId, Revision, RoleEntry, SessionKeyEntry, Switch, Switched,
};
use kms_types::{AccessKeyId, AccountId, IamName, NameEpoch, PrincipalId, RoleId, Timestamp, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The directory of principals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdentityState {
    principals: BTreeMap<PrincipalId, Arc<PrincipalEntry>>,
    access_keys: BTreeMap<AccessKeyId, Arc<AccessKeyEntry>>,
    roles: BTreeMap<RoleId, Arc<RoleEntry>>,
    policies: BTreeMap<PolicyId, Arc<PolicyEntry>>,
    profiles: BTreeMap<ProfileId, Arc<ProfileEntry>>,
    /// Whether the IAM API is switched on; `None` if it was never switched.
    iam_api: Option<bool>,
    session_keys: BTreeMap<u64, Arc<SessionKeyEntry>>,
    /// Users and roles that were deleted, in that order.
    pub(super) former: BTreeMap<NameEpoch, Arc<FormerPrincipal>>,
    /// The time of the newest backup from which the directory has returned.
    restored_as_of: Option<Timestamp>,
    revision: Option<Revision>,
    /// Pauses by their slots.
    pub(super) pauses: BTreeMap<u8, Pause>,
    switches: BTreeMap<Switched, Switch>,
    /// Deletions by name; derived.
    pub(super) deletions: BTreeMap<NameId, BTreeSet<NameEpoch>>,
    /// Access keys by user; derived.
    keys_of: BTreeMap<PrincipalId, BTreeSet<AccessKeyId>>,
    /// Certificates that identify a user; derived.
    certificates: BTreeSet<String>,
    /// Users that have been renamed; derived.
    renamed: BTreeSet<PrincipalId>,
}

impl IdentityState {
    /// Returns a user.
    #[must_use]
    pub fn principal(&self, id: &PrincipalId) -> Option<&Arc<PrincipalEntry>> {
        self.principals.get(id)
    }

    /// Returns all users, ordered by account and name.
    pub fn principals(&self) -> impl Iterator<Item = &Arc<PrincipalEntry>> {
        self.principals.values()
    }

    /// Returns the users that follow one, or all, ordered by account and name.
    pub fn principals_after(&self, after: Option<&PrincipalId>) -> impl Iterator<Item = &Arc<PrincipalEntry>> {
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.clone()));
        self.principals.range((from, Bound::Unbounded)).map(|(_, entry)| entry)
    }

    /// Returns the users that have been renamed.
    pub(super) fn renamed_users(&self) -> impl Iterator<Item = &Arc<PrincipalEntry>> {
        self.renamed.iter().filter_map(|id| self.principals.get(id))
    }

    /// Returns an access key.
    #[must_use]
    pub fn access_key(&self, id: &AccessKeyId) -> Option<&Arc<AccessKeyEntry>> {
        self.access_keys.get(id)
    }

    /// Returns all access keys, ordered by ID.
    pub fn access_keys(&self) -> impl Iterator<Item = &Arc<AccessKeyEntry>> {
        self.access_keys.values()
    }

    /// Returns the access keys of a user.
    pub fn access_keys_of(&self, user: &PrincipalId) -> impl Iterator<Item = &Arc<AccessKeyEntry>> {
        self.keys_of.get(user).into_iter().flatten().filter_map(|id| self.access_keys.get(id))
    }

    /// Returns whether the certificate already identifies a user.
    #[must_use]
    pub fn has_certificate(&self, uri: &str) -> bool {
        self.certificates.contains(uri)
    }

    /// Returns a role.
    #[must_use]
    pub fn role(&self, id: &RoleId) -> Option<&Arc<RoleEntry>> {
        self.roles.get(id)
    }

    /// Returns all roles, ordered by account and name.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<RoleEntry>> {
        self.roles.values()
    }

    /// Returns the roles that follow one, or all, ordered by account and name.
    pub fn roles_after(&self, after: Option<&RoleId>) -> impl Iterator<Item = &Arc<RoleEntry>> {
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.clone()));
        self.roles.range((from, Bound::Unbounded)).map(|(_, entry)| entry)
    }

    /// Returns a managed policy.
    #[must_use]
    pub fn policy(&self, id: &PolicyId) -> Option<&Arc<PolicyEntry>> {
        self.policies.get(id)
    }

    /// Returns all managed policies, ordered by account and name.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<PolicyEntry>> {
        self.policies.values()
    }

    /// Returns an instance profile.
    #[must_use]
    pub fn profile(&self, id: &ProfileId) -> Option<&Arc<ProfileEntry>> {
        self.profiles.get(id)
    }

    /// Returns all instance profiles, ordered by account and name.
    pub fn profiles(&self) -> impl Iterator<Item = &Arc<ProfileEntry>> {
        self.profiles.values()
    }

    /// Returns the managed policy to which a user or role of an account refers. It is missing only while a restore
    /// replaces a policy by another one of its name.
    #[must_use]
    pub fn referred(&self, account: AccountId, to: &PolicyRef) -> Option<&Arc<PolicyEntry>> {
        self.policy(&PolicyId { account, name: to.name.clone() }).filter(|policy| policy.unique_id == to.unique_id)
    }

    /// Returns the managed policies of every user and role of an account.
    pub fn managed_in(&self, account: AccountId) -> impl Iterator<Item = &ManagedPolicies> {
        let users = self.principals().filter(move |user| user.id.account == account).map(|user| &user.managed);
        users.chain(self.roles().filter(move |role| role.id.account == account).map(|role| &role.managed))
    }

    /// Returns whether the cluster serves the IAM API.
    #[must_use]
    pub fn serves_iam(&self) -> bool {
        self.iam_api == Some(true)
    }

    /// Returns how the IAM API was last switched, if ever.
    pub(crate) const fn iam_api(&self) -> Option<bool> {
        self.iam_api
    }

    /// Returns whether a user or role has this name, apart from letter case.
    pub(in crate::control) fn has_name_like(&self, id: &NameId) -> bool {
        match id {
            NameId::User(id) => {
                self.principals.keys().any(|it| it.account == id.account && is_like(&it.name, &id.name))
            }
            NameId::Role(id) => self.roles.keys().any(|it| it.account == id.account && is_like(&it.name, &id.name)),
        }
    }

    /// Returns the session token key of an epoch.
    #[must_use]
    pub fn session_key(&self, epoch: u64) -> Option<&Arc<SessionKeyEntry>> {
        self.session_keys.get(&epoch)
    }

    /// Returns the stored session token keys, oldest first.
    pub fn session_keys(&self) -> impl DoubleEndedIterator<Item = &Arc<SessionKeyEntry>> {
        self.session_keys.values()
    }

    /// Returns the session token key that seals new tokens.
    #[must_use]
    pub fn newest_session_key(&self) -> Option<&Arc<SessionKeyEntry>> {
        self.session_keys.values().next_back()
    }

    /// Returns the time of the newest backup from which the directory has returned.
    #[must_use]
    pub const fn restored_as_of(&self) -> Option<Timestamp> {
        self.restored_as_of
    }

    /// Returns the place of this state in the control log; `None` below format level 8.
    #[must_use]
    pub const fn revision(&self) -> Option<Revision> {
        self.revision
    }

    /// Returns what a request has last done to something; `None` if none has since format level 8.
    #[must_use]
    pub fn switch(&self, of: &Switched) -> Option<&Switch> {
        self.switches.get(of)
    }

    /// Returns all switches.
    pub fn switches(&self) -> impl Iterator<Item = &Switch> {
        self.switches.values()
    }

    /// Returns how many users an account has.
    pub(in crate::control) fn users_of(&self, account: &AccountId) -> usize {
        self.principals.keys().filter(|id| id.account == *account).count()
    }

    /// Returns how many roles an account has.
    pub(in crate::control) fn roles_of(&self, account: &AccountId) -> usize {
        self.roles.keys().filter(|id| id.account == *account).count()
    }

    pub(crate) fn absorb(&mut self, change: &IdentityChange) {
        match change {
            IdentityChange::PutPrincipal(entry) => {
                self.forget_derived(&entry.id);
                self.renamed.extend((entry.renames() > 0).then(|| entry.id.clone()));
                self.certificates.extend(entry.certificate.clone());
                self.principals.insert(entry.id.clone(), Arc::clone(entry));
            }
            IdentityChange::DeletePrincipal(id) => {
                self.forget_derived(id);
                self.principals.remove(id);
            }
            IdentityChange::PutAccessKey(entry) => {
                self.forget_access_key(&entry.id);
                self.keys_of.entry(entry.user.clone()).or_default().insert(entry.id.clone());
                self.access_keys.insert(entry.id.clone(), Arc::clone(entry));
            }
            IdentityChange::DeleteAccessKey(id) => self.forget_access_key(id),
            IdentityChange::PutPolicy(entry) => {
                self.policies.insert(entry.id.clone(), Arc::clone(entry));
            }
            IdentityChange::DeletePolicy(id) => {
                self.policies.remove(id);
            }
            IdentityChange::PutProfile(entry) => {
                self.profiles.insert(entry.id.clone(), Arc::clone(entry));
            }
            IdentityChange::DeleteProfile(id) => {
                self.profiles.remove(id);
            }
            IdentityChange::PutIamApi(enabled) => self.iam_api = Some(*enabled),
            IdentityChange::PutRole(entry) => {
                self.roles.insert(entry.id.clone(), Arc::clone(entry));
            }
            IdentityChange::DeleteRole(id) => {
                self.roles.remove(id);
            }
            IdentityChange::PutSessionKey(entry) => {
                self.session_keys.insert(entry.epoch, Arc::clone(entry));
            }
            IdentityChange::DeleteSessionKey(epoch) => {
                self.session_keys.remove(epoch);
            }
            IdentityChange::PutRestoredAsOf(at) => self.restored_as_of = Some(*at),
            IdentityChange::PutRevision(revision) => self.revision = Some(*revision),
            IdentityChange::PutPause(pause) => {
                self.pauses.insert(pause.slot, *pause);
            }
            IdentityChange::PutSwitch(switch) => {
                self.switches.insert(switch.of.clone(), switch.clone());
            }
            IdentityChange::PutFormer(former) => {
                self.deletions.entry(former.id.clone()).or_default().insert(former.deleted);
                self.former.insert(former.deleted, Arc::clone(former));
            }
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = IdentityChange> {
        let principals = self.principals.values().map(|e| IdentityChange::PutPrincipal(Arc::clone(e)));
        let access_keys = self.access_keys.values().map(|e| IdentityChange::PutAccessKey(Arc::clone(e)));
        let roles = self.roles.values().map(|e| IdentityChange::PutRole(Arc::clone(e)));
        let session_keys = self.session_keys.values().map(|e| IdentityChange::PutSessionKey(Arc::clone(e)));
        let former = self.former.values().map(|f| IdentityChange::PutFormer(Arc::clone(f)));
        principals
            .chain(access_keys)
            .chain(roles)
            .chain(session_keys)
            .chain(former)
            .chain(self.restored_as_of.map(IdentityChange::PutRestoredAsOf))
            .chain(self.policies.values().map(|e| IdentityChange::PutPolicy(Arc::clone(e))))
            .chain(self.iam_api.map(IdentityChange::PutIamApi))
            .chain(self.profiles.values().map(|e| IdentityChange::PutProfile(Arc::clone(e))))
            .chain(self.revision.map(IdentityChange::PutRevision))
            .chain(self.switches().cloned().map(IdentityChange::PutSwitch))
            .chain(self.pauses.values().copied().map(IdentityChange::PutPause))
    }

    /// Checks the invariants of the directory, which must hold at every index.
    ///
    /// # Errors
    /// Describes the first broken invariant.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        for key in self.access_keys.values() {
            if !self.principals.contains_key(&key.user) {
                return Err("an access key has no user");
            }
            if key.boxes.is_empty() {
                return Err("no Region has the secret of an access key");
            }
        }
        self.check_roles()?;
        self.check_session_keys()
    }

    fn check_roles(&self) -> Result<(), &'static str> {
        let unique: BTreeSet<&str> = self.roles.values().map(|role| role.unique_id.as_str()).collect();
        if unique.len() != self.roles.len() {
            return Err("two roles have the same unique ID");
        }
        if !self.roles.values().all(|role| limits::ROLE_SESSION_SECONDS.contains(&role.max_session_seconds)) {
            return Err("the longest session of a role is out of range");
        }
        Ok(())
    }

    fn check_session_keys(&self) -> Result<(), &'static str> {
        if self.session_keys.len() > limits::SESSION_KEYS_MAX {
            return Err("there are too many session token keys");
        }
        let mut following = self.session_keys.keys().zip(self.session_keys.keys().skip(1));
        if following.any(|(epoch, next)| epoch.checked_add(1) != Some(*next)) {
            return Err("an epoch of the session token key is missing between others");
        }
        if self.session_keys.values().any(|key| key.boxes.is_empty()) {
            return Err("no Region has a session token key");
        }
        Ok(())
    }

    fn forget_access_key(&mut self, id: &AccessKeyId) {
        let Some(entry) = self.access_keys.remove(id) else { return };
        if let Some(own) = self.keys_of.get_mut(&entry.user) {
            own.remove(id);
            if own.is_empty() {
                self.keys_of.remove(&entry.user);
            }
        }
    }

    /// Removes a user from the derived sets.
    fn forget_derived(&mut self, id: &PrincipalId) {
        self.renamed.remove(id);
        if let Some(uri) = self.principals.get(id).and_then(|entry| entry.certificate.as_ref()) {
            self.certificates.remove(uri);
        }
    }
}

/// Returns whether two names are equal apart from letter case. IAM treats them as the same name.
pub(in crate::control) fn is_like(one: &IamName, other: &IamName) -> bool {
    one.as_str().eq_ignore_ascii_case(other.as_str())
}
