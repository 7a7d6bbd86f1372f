//! The changes of users, roles and managed policies, and their parameters in audit records.

use super::{EntityKind, EntityName};
use crate::identity_admin::check_session_seconds;
use crate::{IdentityError, Service};
use kms_audit::{Elements, Member};
use kms_core::control::identity::DESCRIPTION_CHARS_MAX;
use kms_policy::DocumentKind;
use kms_types::{AccessKeyId, IamName, IamPath};
use std::collections::BTreeMap;

/// A new user, role or managed policy.
#[derive(Clone, Debug, Default)]
pub struct NewEntity {
    /// The path.
    pub path: IamPath,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// For a user or role, the managed policy that is its permissions boundary.
    pub boundary: Option<String>,
    /// For a role, the trust policy. For a managed policy, its first version.
    pub document: Option<String>,
    /// For a role or managed policy, the description.
    pub description: Option<String>,
    /// For a role, the longest session in seconds.
    pub max_session_seconds: Option<u32>,
    /// For a user, the SPIFFE URI in its certificate. Only operators set it.
    pub certificate: Option<String>,
}

/// A change of one entity. Managed policies are given by name or ARN.
#[derive(Clone, Debug)]
pub enum Change {
    /// Creates the entity.
    Create(NewEntity),
    /// Deletes an entity. No user or role may refer to it.
    Delete {
        /// Whether its access keys, policies and versions are deleted with it. Operators may do that, and IAM refuses it.
        with_parts: bool,
    },
    /// Enables or disables a user or role. Only operators do that.
    Enable(bool),
    /// Adds tags, or replaces those with the same keys.
    Tag(BTreeMap<String, String>),
    /// Removes the tags with these keys.
    Untag(Vec<String>),
    /// Adds or replaces an inline policy of a user or role.
    PutInline(IamName, String),
    /// Removes an inline policy.
    DeleteInline(IamName),
    /// Attaches a managed policy to a user or role.
    Attach(String),
    /// Detaches a managed policy.
    Detach(String),
    /// Makes a managed policy the permissions boundary of a user or role, or removes the boundary.
    Boundary(Option<String>),
    /// Makes a document the permissions boundary of a user or role. Only operators do that.
    BoundaryDocument(String),
    /// Gives a user a new name, a new path, or both.
    Rename(Option<IamName>, Option<IamPath>),
    /// Creates an access key of a user.
    CreateAccessKey(crate::AccessKeyKind),
    /// Enables or disables an access key of a user.
    EnableAccessKey(AccessKeyId, bool),
    /// Deletes an access key of a user.
    DeleteAccessKey(AccessKeyId),
    /// Sets the description of a role, its longest session in seconds, or both.
    UpdateRole(Option<String>, Option<u32>),
    /// Replaces the trust policy of a role.
    Trust(String),
    /// Adds a version to a managed policy, and sets whether it comes into force.
    CreateVersion(String, bool),
    /// Puts a version of a managed policy into force.
    SetDefaultVersion(u32),
    /// Deletes a version that is not in force.
    DeleteVersion(u32),
    /// Adds the role of this name to an instance profile.
    AddRole(IamName),
    /// Removes the role of this name from an instance profile.
    RemoveRole(IamName),
}

impl EntityName {
    /// Returns the name as a parameter of an audit record.
    #[must_use]
    pub fn shown(&self) -> Elements<'static> {
        let member = match self.kind {
            EntityKind::User => Member::USER_NAME,
            EntityKind::Role => Member::ROLE_NAME,
            EntityKind::Profile => Member::INSTANCE_PROFILE_NAME,
            EntityKind::Policy if self.name.starts_with("arn:") => Member::POLICY_ARN,
            EntityKind::Policy => Member::POLICY_NAME,
        };
        Elements::new().text(member, self.name.clone())
    }
}

impl Change {
    /// Returns the parameters of the change for its audit record, with the names of IAM. None of them is a secret.
    #[must_use]
    pub fn shown(&self, name: &EntityName) -> Elements<'static> {
        let shown = name.shown();
        match self.clone() {
            Self::Create(NewEntity {
                path,
                tags,
                boundary,
                document,
                description,
                max_session_seconds,
                certificate,
            }) => {
                let is_role = name.kind == EntityKind::Role;
                let member = if is_role { Member::ASSUME_ROLE_POLICY_DOCUMENT } else { Member::POLICY_DOCUMENT };
                let shown = shown.text(Member::PATH, path.as_str().to_owned()).pairs(Member::TAGS, tags);
                let shown = with(with(shown, member, document), Member::PERMISSIONS_BOUNDARY, boundary);
                of_role(with(shown, Member::CERTIFICATE, certificate), description, max_session_seconds)
            }
            Self::Delete { .. } | Self::CreateAccessKey(_) => shown,
            Self::Enable(enabled) => shown.flag(Member::ENABLED, enabled),
            Self::BoundaryDocument(document) => shown.text(Member::PERMISSIONS_BOUNDARY, document),
            Self::AddRole(role) | Self::RemoveRole(role) => shown.text(Member::ROLE_NAME, role.to_string()),
            Self::Tag(tags) => shown.pairs(Member::TAGS, tags),
            Self::Untag(keys) => shown.texts(Member::TAG_KEYS, keys),
            Self::PutInline(name, document) => {
                shown.text(Member::POLICY_NAME, name.to_string()).text(Member::POLICY_DOCUMENT, document)
            }
            Self::DeleteInline(name) => shown.text(Member::POLICY_NAME, name.to_string()),
            Self::Attach(policy) | Self::Detach(policy) => shown.text(Member::POLICY_ARN, policy),
            Self::Boundary(policy) => with(shown, Member::PERMISSIONS_BOUNDARY, policy),
            Self::Rename(name, path) => {
                let shown = with(shown, Member::NEW_USER_NAME, name.map(|name| name.to_string()));
                with(shown, Member::NEW_PATH, path.map(|path| path.as_str().to_owned()))
            }
            Self::EnableAccessKey(id, enabled) => {
                let status = if enabled { "Active" } else { "Inactive" };
                shown.text(Member::ACCESS_KEY_ID, id.to_string()).text(Member::STATUS, status)
            }
            Self::DeleteAccessKey(id) => shown.text(Member::ACCESS_KEY_ID, id.to_string()),
            Self::UpdateRole(description, seconds) => of_role(shown, description, seconds),
            Self::Trust(document) => shown.text(Member::POLICY_DOCUMENT, document),
            Self::CreateVersion(document, is_default) => {
                shown.text(Member::POLICY_DOCUMENT, document).flag(Member::SET_AS_DEFAULT, is_default)
            }
            Self::SetDefaultVersion(number) | Self::DeleteVersion(number) => {
                shown.text(Member::VERSION_ID, format!("v{number}"))
            }
        }
    }
}

fn with(shown: Elements<'static>, member: Member, value: Option<String>) -> Elements<'static> {
    value.into_iter().fold(shown, |shown, value| shown.text(member, value))
}

fn of_role(shown: Elements<'static>, description: Option<String>, seconds: Option<u32>) -> Elements<'static> {
    let shown = with(shown, Member::DESCRIPTION, description);
    seconds.into_iter().fold(shown, |shown, seconds| shown.number(Member::MAX_SESSION_DURATION, seconds.into()))
}

impl Service {
    /// Checks the values of a change that depend on no entity. Returns it with the texts to store.
    pub(super) fn checked_change(&self, kind: EntityKind, mut change: Change) -> Result<Change, IdentityError> {
        let is_trust = kind == EntityKind::Role && matches!(change, Change::Create(_) | Change::Trust(_));
        let (document, description, seconds) = match &mut change {
            Change::Create(new) => (new.document.as_mut(), new.description.as_ref(), new.max_session_seconds),
            Change::UpdateRole(description, seconds) => (None, description.as_ref(), *seconds),
            Change::PutInline(_, document)
            | Change::BoundaryDocument(document)
            | Change::Trust(document)
            | Change::CreateVersion(document, _) => (Some(document), None, None),
            _ => (None, None, None),
        };
        seconds.into_iter().try_for_each(check_session_seconds)?;
        if let Some(length) = description.map(|text| text.chars().count()).filter(|it| *it > DESCRIPTION_CHARS_MAX) {
            let text = format!("the description has {length} characters, and the limit is {DESCRIPTION_CHARS_MAX}");
            return Err(IdentityError::Invalid(text));
        }
        if let Some(document) = document {
            *document = if is_trust {
                self.checked_trust(document)?
            } else {
                self.checked_document(document, DocumentKind::Identity)?.1
            };
        }
        Ok(change)
    }
}
