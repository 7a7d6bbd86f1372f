//! Operators' changes of the directory of principals. `iam` plans them, by the same rules as calls of the IAM API. When a
//! call returns, the change is effective in this Region.

mod reseal;
mod roles;
mod session_keys;

pub use roles::NewRole;
pub(crate) use roles::check_session_seconds;

use crate::{AuditDetails, Change, Changed, Entity, EntityKind, EntityName, KmsError, NewEntity, Service};
use kms_core::control::identity::{AccessKeyEntry, IdentityBody, PrincipalChange, PrincipalEntry, RecipientBoxes};
use kms_core::control::{ControlBody, ControlState, Refusal, RegionEntry, RegionRole};
use kms_crypto::SecretAccessKey;
use kms_policy::{DOCUMENT_BYTES_MAX, DocumentKind, PolicyDocument, PolicyError};
use kms_types::{AccessKeyId, IamPath, PrincipalId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Characters of unique IDs and access key IDs: base32 of RFC 4648, as AWS's.
const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// Most attempts to seal a new secret while the list of Regions changes.
const SEAL_ATTEMPTS: usize = 3;

/// Why the directory of principals was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The name, the certificate or the ID exists already.
    #[error("{0} exists already")]
    Exists(String),
    /// No such user, role, access key or policy.
    #[error("{0} does not exist")]
    NotFound(String),
    /// A limit is reached, or the change needs a higher format level.
    #[error("{0}")]
    Limit(String),
    /// An invalid policy document.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// An invalid value.
    #[error("{0}")]
    Invalid(String),
    /// Something that depends on the user, role, policy or version must be removed first.
    #[error("{0}")]
    Conflict(String),
    /// The caller is not allowed to make the call, or the IAM API is switched off. Carries the whole message.
    #[error("{0}")]
    Denied(String),
    /// Too many changes wait, or other changes came first too often. Nothing was changed, and the caller can retry.
    #[error("too many changes of users, roles and policies are in progress; try again")]
    Busy,
    /// The cluster has not raised its format level yet, which a new one does within a second.
    #[error("the cluster has only just been created, or its upgrade is not finished; try again")]
    Starting,
    /// The format level in force does not allow the change.
    #[error("{}", crate::ControlLogError::EarlierVersions)]
    UnfinishedUpgrade,
    /// The Region cannot reach a majority.
    #[error("no majority of Regions is within reach; it is not known whether the change took effect")]
    NoMajority,
    /// An internal error; the log has the details.
    #[error("an internal error; see the log")]
    Internal,
}

/// A new user.
#[derive(Clone, Debug)]
pub struct NewPrincipal {
    /// Account and name.
    pub id: PrincipalId,
    /// The path.
    pub path: IamPath,
    /// SPIFFE URI in the user's certificate.
    pub certificate: Option<String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}

/// Where an access key works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessKeyKind {
    /// On the AWS APIs.
    Api,
    /// On the listener of the external key store.
    Xks,
}

impl Service {
    /// Creates a user.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn create_principal(&self, new: NewPrincipal) -> Result<Arc<PrincipalEntry>, IdentityError> {
        let NewPrincipal { id, path, certificate, tags } = new;
        self.change_user(&id, Change::Create(NewEntity { path, tags, certificate, ..NewEntity::default() })).await?;
        self.principal(&id)
    }

    /// Returns a user by its name in any letter case.
    ///
    /// # Errors
    /// [`IdentityError::NotFound`].
    pub fn principal(&self, id: &PrincipalId) -> Result<Arc<PrincipalEntry>, IdentityError> {
        match self.read_account(id.account, |directory| directory.require(&user_name(id)))? {
            Entity::User(user) => Ok(user),
            _ => Err(IdentityError::Internal),
        }
    }

    /// Changes a user.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn change_principal(&self, id: PrincipalId, change: PrincipalChange) -> Result<(), IdentityError> {
        self.change_user(&id, change.into()).await.map(drop)
    }

    /// Deletes a user with its access keys and inline policies.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn delete_principal(&self, id: PrincipalId) -> Result<(), IdentityError> {
        self.change_user(&id, Change::Delete { with_parts: true }).await.map(drop)
    }

    /// Creates an access key of a user. The secret is only in this response and cannot be read later.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn create_access_key(
        &self,
        user: PrincipalId,
        kind: AccessKeyKind,
    ) -> Result<(Arc<AccessKeyEntry>, SecretAccessKey), IdentityError> {
        self.change_user(&user, Change::CreateAccessKey(kind)).await?.access_key.ok_or(IdentityError::Internal)
    }

    async fn change_user(&self, id: &PrincipalId, change: Change) -> Result<Changed, IdentityError> {
        self.change_at_once(id.account, &user_name(id), change).await
    }

    /// Creates the ID and the secret of an access key, and seals the secret to the Regions that serve requests.
    pub(crate) fn draw_access_key(
        &self,
        kind: AccessKeyKind,
    ) -> Result<(AccessKeyId, RecipientBoxes, SecretAccessKey), IdentityError> {
        let internal = |_| IdentityError::Internal;
        let (prefix, secret) = match kind {
            AccessKeyKind::Api => ("AKIA", SecretAccessKey::generate(self.entropy())),
            AccessKeyKind::Xks => (crate::XKS_ACCESS_KEY_PREFIX, SecretAccessKey::generate_for_xks(self.entropy())),
        };
        let id = AccessKeyId::parse(&self.draw_id(prefix, 16)?).map_err(|_invalid| IdentityError::Internal)?;
        let secret = secret.map_err(|_unavailable| IdentityError::Internal)?;
        let regions = self.published().read(|_, control| serving(control));
        let boxes = self.keyring().seal_secret_access_key(&id, &secret, regions.iter().map(AsRef::as_ref));
        Ok((id, boxes.map_err(internal)?, secret))
    }

    /// Disables an access key, or enables it again.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn enable_access_key(&self, id: AccessKeyId, enabled: bool) -> Result<(), IdentityError> {
        self.change(&id.clone(), IdentityBody::EnableAccessKey { id, enabled }).await
    }

    /// Deletes an access key.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn delete_access_key(&self, id: AccessKeyId) -> Result<(), IdentityError> {
        self.change(&id.clone(), IdentityBody::DeleteAccessKey { id }).await
    }

    async fn change(&self, what: &impl ToString, body: IdentityBody) -> Result<(), IdentityError> {
        self.propose_identity(body).await?.map_err(|refusal| refused(&what.to_string(), &refusal))
    }

    async fn propose_identity(&self, body: IdentityBody) -> Result<Result<(), Refusal>, IdentityError> {
        // The operator's request has its own audit record. The record of the change has its index in the control log.
        self.propose_identity_for(&AuditDetails::default(), body).await
    }

    /// Proposes a change, and adds its index to the details of an audit record.
    pub(crate) async fn propose_identity_for(
        &self,
        details: &AuditDetails,
        body: IdentityBody,
    ) -> Result<Result<(), Refusal>, IdentityError> {
        self.propose(details, ControlBody::Identity(body)).await.map_err(|error| match error {
            KmsError::DependencyTimeout | KmsError::OutcomeUnknown => IdentityError::NoMajority,
            KmsError::UnfinishedUpgrade => IdentityError::UnfinishedUpgrade,
            _ => IdentityError::Internal,
        })
    }

    /// Checks a new policy. Returns it with the text to store.
    pub(crate) fn checked_document(
        &self,
        text: &str,
        kind: DocumentKind,
    ) -> Result<(PolicyDocument, String), IdentityError> {
        let mut text = PolicyDocument::text_to_store(text).to_owned();
        if text.len() > DOCUMENT_BYTES_MAX {
            // As the AWS CLI prints it, most of a large policy is indentation. JSON has no line break within a text.
            text = text.lines().map(str::trim_ascii).collect::<Vec<_>>().join("\n");
        }
        let document = PolicyDocument::parse(&text, kind)?;
        let (size, limit) = (text.len(), kms_types::limits::DIRECTORY_POLICY_BYTES_MAX);
        if size > limit {
            return Err(IdentityError::Limit(format!("the policy has {size} bytes, and the limit is {limit} bytes")));
        }
        Ok((document, text))
    }

    pub(crate) fn draw_id(&self, prefix: &str, length: usize) -> Result<String, IdentityError> {
        let mut random = vec![0; length];
        self.entropy().fill(&mut random).map_err(|_unavailable| IdentityError::Internal)?;
        let characters = random.iter().map(|byte| char::from(ALPHABET[usize::from(byte & 31)]));
        Ok(prefix.chars().chain(characters).collect())
    }
}

fn user_name(id: &PrincipalId) -> EntityName {
    EntityName { kind: EntityKind::User, name: id.name.to_string() }
}

/// Returns the Regions that serve requests.
pub(crate) fn serving(control: &ControlState) -> Vec<Arc<RegionEntry>> {
    control.regions().filter(|entry| entry.role == RegionRole::Full).cloned().collect()
}

pub(crate) fn refused(what: &str, refusal: &Refusal) -> IdentityError {
    match refusal {
        Refusal::PrincipalExists | Refusal::AccessKeyExists => IdentityError::Exists(format!("the {what}")),
        Refusal::PrincipalNotFound => IdentityError::NotFound(format!("the {what}")),
        Refusal::AccessKeyNotFound => IdentityError::NotFound(format!("the access key {what}")),
        Refusal::PolicyNotFound => IdentityError::NotFound(format!("that policy of the {what}")),
        Refusal::IdentityLimit => IdentityError::Limit(format!("{what}: {refusal}")),
        // The list of Regions is not complete yet.
        Refusal::RegionUnknown => IdentityError::NoMajority,
        _ => IdentityError::Internal,
    }
}
