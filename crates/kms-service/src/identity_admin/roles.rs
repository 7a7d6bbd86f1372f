//! Operators' changes of roles.

use super::IdentityError;
use crate::{EntityKind, Service};
use kms_core::control::identity::{CreateRole, IdentityBody, RoleChange, RoleEntry};
use kms_policy::{DocumentKind, PolicyError};
use kms_types::{IamPath, RoleId, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A new role.
#[derive(Clone, Debug)]
pub struct NewRole {
    /// Account and name.
    pub id: RoleId,
    /// The path.
    pub path: IamPath,
    /// The trust policy's document.
    pub trust: String,
    /// Longest session, in seconds; `None` for the default of an hour.
    pub max_session_seconds: Option<u32>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

impl Service {
    /// Creates a role, and the first session token key if there is none yet.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn create_role(&self, new: NewRole) -> Result<Arc<RoleEntry>, IdentityError> {
        let NewRole { id, path, trust, max_session_seconds, tags } = new;
        self.published().file_names().check_free(EntityKind::Role, id.account, &id.name)?;
        let trust = self.checked_trust(&trust)?;
        let max_session_seconds = max_session_seconds.unwrap_or(limits::ROLE_SESSION_SECONDS_DEFAULT);
        check_session_seconds(max_session_seconds)?;
        let unique_id = self.draw_id("AROA", 17)?;
        let body = CreateRole { id: id.clone(), unique_id, path, trust, max_session_seconds, tags };
        self.change(&id, IdentityBody::CreateRole(Box::new(body))).await?;
        // The role exists in any case. After a failure the background work creates the key a few seconds later.
        if let Err(error) = self.renew_session_key().await {
            tracing::debug!(%error, "the session token key of a new role could not be created yet");
        }
        self.role(&id)
    }

    /// Returns a role.
    ///
    /// # Errors
    /// [`IdentityError::NotFound`].
    pub fn role(&self, id: &RoleId) -> Result<Arc<RoleEntry>, IdentityError> {
        let found = self.published().read(|_, control| control.identities().role(id).cloned());
        found.ok_or_else(|| IdentityError::NotFound(format!("the {id}")))
    }

    /// Changes a role.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn change_role(&self, id: RoleId, change: RoleChange) -> Result<(), IdentityError> {
        let change = match change {
            RoleChange::Principal(change) => RoleChange::Principal(self.checked(change)?),
            RoleChange::Trust(text) => RoleChange::Trust(self.checked_trust(&text)?),
            RoleChange::MaxSessionSeconds(seconds) => {
                check_session_seconds(seconds)?;
                RoleChange::MaxSessionSeconds(seconds)
            }
        };
        self.change(&id.clone(), IdentityBody::ChangeRole { id, change }).await
    }

    /// Checks a new trust policy and the names in it. Returns the text to store.
    pub(crate) fn checked_trust(&self, text: &str) -> Result<String, IdentityError> {
        let (document, text) = self.checked_document(text, DocumentKind::Trust)?;
        if !document.is_of(self.partition()) || self.refused_name(document.principal_arns()).is_some() {
            return Err(PolicyError::InvalidPrincipal.into());
        }
        Ok(text)
    }

    /// Deletes a role; its sessions end.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn delete_role(&self, id: RoleId) -> Result<(), IdentityError> {
        self.change(&id.clone(), IdentityBody::DeleteRole { id }).await
    }
}

pub(crate) fn check_session_seconds(seconds: u32) -> Result<(), IdentityError> {
    let range = limits::ROLE_SESSION_SECONDS;
    if range.contains(&seconds) {
        return Ok(());
    }
    let (least, most) = (range.start(), range.end());
    Err(IdentityError::Invalid(format!("a role's longest session has {least} to {most} seconds, not {seconds}")))
}
