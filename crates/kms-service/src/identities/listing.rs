//! Lists the enabled principals of the directory.

use super::{EXPLAINED_SESSION, Identities};
use crate::Identity;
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
}
