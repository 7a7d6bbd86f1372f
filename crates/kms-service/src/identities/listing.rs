//! Lists the principals of the directory.

use super::managed::KnownPolicies;
use super::users::user_identity;
use super::{EXPLAINED_SESSION, Identities, KnownRole};
use crate::Identity;
use kms_core::control::identity::IdentityState;
use kms_types::Timestamp;
use std::sync::Arc;

impl Identities {
    /// Returns each enabled user and role with its ARN. A role is represented by a session that begins now.
    pub fn all(&self, now: Timestamp) -> Vec<(Arc<str>, Arc<Identity>)> {
        let with_arn = |user: &Arc<Identity>| (Arc::clone(&user.arn), Arc::clone(user));
        let mut all: Vec<_> = self.users.by_id.lock().values().map(|user| with_arn(&user.identity)).collect();

        let roles = self.roles.load();
        all.extend(roles.all().map(|role| (Arc::clone(&role.arn), Arc::new(role.session(EXPLAINED_SESSION, now)))));
        all
    }

    /// As [`Self::all`] for the disabled ones. They are compiled for each call, so that no request can find them.
    pub fn disabled(&self, state: &IdentityState, now: Timestamp) -> Vec<(Arc<str>, Arc<Identity>)> {
        let policies = KnownPolicies::new(self.policies.partition);
        let mut disabled = Vec::new();

        for user in state.principals().filter(|user| !user.enabled) {
            let managed = policies.resolve(user.id.account, &user.managed, state);
            let identity = user_identity(user, policies.partition, &managed, state);
            disabled.push((Arc::clone(&identity.arn), Arc::new(identity)));
        }
        for entry in state.roles().filter(|role| !role.enabled) {
            let managed = policies.resolve(entry.id.account, &entry.managed, state);
            let role = KnownRole::of(policies.partition, entry, managed, state);
            disabled.push((Arc::clone(&role.arn), Arc::new(role.session(EXPLAINED_SESSION, now))));
        }
        disabled
    }
}
