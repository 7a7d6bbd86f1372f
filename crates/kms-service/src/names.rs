//! Resolves the names of principals in policies and grants. The directory of principals decides which principal a name
//! means (`kms_core::control::identity::Meant`). Principals of the principals file have no history: their name always
//! means the same principal.

use crate::{EntityKind, Identity, IdentityError, KmsError, Service};
use arc_swap::ArcSwap;
use kms_core::control::identity::{IdentityState, Meant, NameId, RoleEntry};
use kms_core::regional::{GrantPrincipal, KeyRecord};
use kms_policy::{DocumentKind, PolicyDocument, PolicyError, with_principals};
use kms_types::{AccountId, IamName, NameEpoch, Partition};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How to handle a new policy or grant that names a user, role or session that does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnknownPrincipals {
    /// It is accepted, because the principal may be created later. The name then means the first principal that gets
    /// it.
    #[default]
    Accept,
    /// It is refused, as AWS does.
    Refuse,
}

/// Replaces account IDs in a new key policy by ARNs, like AWS.
pub(crate) fn with_account_arns(partition: Partition, policy: &str) -> String {
    with_principals(policy, |name| account_arn(partition, name))
}

/// Returns the ARN of an account's root, for an account ID.
fn account_arn(partition: Partition, name: &str) -> Option<String> {
    AccountId::parse(name).ok().map(|account| account.root_arn(partition))
}

/// A trust policy for operators.
#[derive(Clone, Debug)]
pub struct ShownTrust {
    /// The document, with unique IDs instead of the ARNs of deleted principals.
    pub document: String,
    /// The names in it that no principal has had.
    pub unclaimed: Vec<String>,
}

/// The names of the principals of the principals file.
#[derive(Debug, Default)]
pub(crate) struct FileNames(ArcSwap<BTreeSet<Arc<str>>>);

impl FileNames {
    /// Replaces the names. A session also brings its role's.
    pub(crate) fn replace<'a>(&self, principals: impl IntoIterator<Item = &'a Identity>) {
        let names = principals.into_iter().flat_map(Identity::names);
        self.0.store(Arc::new(names.map(Into::into).collect()));
    }

    pub(crate) fn has(&self, arn: &str) -> bool {
        self.0.load().contains(arn)
    }

    /// Returns the ARN of a user or role with this name, whatever its path and letter case.
    pub(crate) fn like(&self, kind: EntityKind, account: AccountId, name: &str) -> Option<Arc<str>> {
        let is_like = |arn: &&Arc<str>| {
            let (its_kind, its_account, its_name) = match NameId::of_arn(arn) {
                Some(NameId::User(id)) => (EntityKind::User, id.account, id.name),
                Some(NameId::Role(id)) => (EntityKind::Role, id.account, id.name),
                None => return false,
            };
            (its_kind, its_account) == (kind, account) && its_name.as_str().eq_ignore_ascii_case(name)
        };
        self.0.load().iter().find(is_like).cloned()
    }

    /// Refuses a new name that a principal of the file has. Policies that name that one would also mean the new one.
    pub(crate) fn check_free(&self, kind: EntityKind, account: AccountId, name: &IamName) -> Result<(), IdentityError> {
        match self.like(kind, account, name.as_str()) {
            Some(arn) => Err(IdentityError::Exists(format!("{arn}, a principal of the principals file,"))),
            None => Ok(()),
        }
    }
}

impl Service {
    /// Binds the names in a new key policy to the principals that have them now.
    ///
    /// # Errors
    /// [`KmsError::MalformedPolicy`] if a name is of another partition, or is unknown and such names are refused.
    pub(crate) fn with_names(&self, document: PolicyDocument) -> Result<PolicyDocument, KmsError> {
        if !document.is_of(self.partition()) || self.refused_name(document.principal_arns()).is_some() {
            return Err(KmsError::MalformedPolicy(PolicyError::InvalidPrincipal.to_string()));
        }
        let names = self.published().read(|_, control| control.identities().epoch_of(document.principal_arns()));
        Ok(document.with_names(names))
    }

    /// Returns the epoch that binds the names in a new grant to the principals that have them now.
    ///
    /// # Errors
    /// [`KmsError::InvalidPrincipal`] if a name is unknown and such names are refused.
    pub(crate) fn names_of_grant(
        &self,
        grantee: &GrantPrincipal,
        retiring: Option<&GrantPrincipal>,
    ) -> Result<NameEpoch, KmsError> {
        let names = || [Some(grantee), retiring].into_iter().flatten().filter_map(GrantPrincipal::arn);
        match self.refused_name(names()) {
            Some(name) => Err(KmsError::InvalidPrincipal(name.to_owned())),
            None => Ok(self.published().read(|_, control| control.identities().epoch_of(names()))),
        }
    }

    /// Returns the first name that is refused because no principal has it.
    pub(crate) fn refused_name<'a>(&self, arns: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        if self.config().unknown_principals == UnknownPrincipals::Accept {
            return None;
        }
        let file = self.published().file_names();
        let mut unknown = arns.into_iter().filter(|arn| !file.has(arn));
        self.published().read(|_, control| unknown.find(|arn| control.identities().lacks(arn)))
    }

    /// Returns a key policy as AWS shows it: with the unique IDs of deleted principals, and accounts as ARNs of their
    /// root.
    pub(crate) fn shown_policy(&self, record: &KeyRecord) -> String {
        self.published().read(|_, control| {
            with_principals(&record.policy, |name| {
                account_arn(self.partition(), name)
                    .or_else(|| self.shown_instead(name, record.policy_names, control.identities()))
            })
        })
    }

    /// Returns the trust policy of a role for operators.
    #[must_use]
    pub fn trust_of(&self, role: &RoleEntry, directory: &IdentityState) -> ShownTrust {
        let compiled = PolicyDocument::stored(&role.trust, DocumentKind::Trust).with_names(role.trust_names);
        ShownTrust {
            document: self.shown_trust(role, directory),
            unclaimed: self.unclaimed_names(&compiled, directory),
        }
    }

    /// Returns the trust policy of a role with the unique IDs of deleted principals, as AWS shows it.
    pub(crate) fn shown_trust(&self, role: &RoleEntry, directory: &IdentityState) -> String {
        with_principals(&role.trust, |arn| self.shown_instead(arn, role.trust_names, directory))
    }

    /// Returns the names in a document that no principal has had since it was written.
    pub(crate) fn unclaimed_names(&self, document: &PolicyDocument, directory: &IdentityState) -> Vec<String> {
        let file = self.published().file_names();
        let is_unclaimed = |arn: &&str| {
            directory.lacks(arn) && directory.meant(arn, document.names()) == Meant::Unknown && !file.has(arn)
        };
        let names: BTreeSet<&str> = document.principal_arns().filter(is_unclaimed).collect();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns what AWS shows in place of a name in a document: the unique ID of a deleted principal, or the new ARN of
    /// a renamed user.
    pub(crate) fn shown_instead(&self, arn: &str, names: NameEpoch, directory: &IdentityState) -> Option<String> {
        let shown = match directory.meant(arn, names) {
            Meant::Gone { unique_id } => unique_id,
            Meant::Renamed(user) => user.id.arn(self.partition(), &user.path),
            Meant::Present | Meant::Unknown => return None,
        };
        (!self.published().file_names().has(arn)).then_some(shown)
    }
}
