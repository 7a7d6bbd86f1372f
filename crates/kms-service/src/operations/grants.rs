//! Shared code of the operations on grants: principals, entries of lists, and grant IDs.

use crate::{KmsError, Service};
use kms_core::control::identity::IdentityState;
use kms_core::regional::GrantRecord;
pub use kms_core::regional::{GrantConstraints, GrantPrincipal};
use kms_types::{AccountId, GrantId, GrantOperation, KeyArn, Partition, Timestamp};
use std::collections::BTreeSet;

/// The API's `GrantListEntry`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct GrantListEntry {
    pub key: KeyArn,
    pub grant_id: GrantId,
    /// Empty for a grant without a name, as in AWS's samples.
    pub name: String,
    pub creation_date: Timestamp,
    /// `GranteePrincipal` or `GranteeServicePrincipal`.
    pub grantee: GrantPrincipal,
    /// `RetiringPrincipal` or `RetiringServicePrincipal`.
    pub retiring: Option<GrantPrincipal>,
    /// Shown as the ARN of the account.
    pub issuing_account: AccountId,
    /// In the API model's order.
    pub operations: Vec<GrantOperation>,
    pub constraints: GrantConstraints,
}

impl Service {
    /// Returns the names under which grants to a principal can be stored: the given one, and a user's former ones.
    pub(crate) fn stored_names(&self, given: &GrantPrincipal, directory: &IdentityState) -> BTreeSet<GrantPrincipal> {
        let user = given.arn().and_then(|arn| directory.user_with_arn(arn));
        let former = user.into_iter().flat_map(|user| directory.former_names(user));
        former.map(|(name, _)| GrantPrincipal::Arn(name.arn(self.partition()))).chain([given.clone()]).collect()
    }

    /// Returns the list entry of a grant. A deleted principal appears with its unique ID and a renamed user with its
    /// new ARN, as on AWS.
    pub(crate) fn grant_entry(&self, grant: &GrantRecord, directory: &IdentityState) -> GrantListEntry {
        let shown = |principal: &GrantPrincipal| {
            let other = principal.arn().and_then(|arn| self.shown_instead(arn, grant.names, directory));
            other.map_or_else(|| principal.clone(), GrantPrincipal::Arn)
        };
        GrantListEntry {
            key: self.key_arn(grant.account, grant.key_id),
            grant_id: grant.grant_id,
            name: grant.name.clone().unwrap_or_default(),
            creation_date: grant.created_at,
            grantee: shown(&grant.grantee),
            retiring: grant.retiring.as_ref().map(shown),
            issuing_account: grant.issuing_account,
            operations: grant.operations.iter().copied().collect(),
            constraints: grant.constraints.clone(),
        }
    }
}

/// Parses the `GrantId` of a request. A text that does not have the form of a grant ID is invalid, not unknown. AWS's
/// distinction is not verified.
pub(crate) fn parse_grant_id(grant_id: &str) -> Result<GrantId, KmsError> {
    GrantId::parse(grant_id).map_err(|_form| KmsError::InvalidGrantId(grant_id.to_owned()))
}

/// Returns the principal of two members of a request, one for an ARN and one for the name of a service. `None` if both
/// are absent.
/// `role` is the start of both members' names.
///
/// # Errors
/// A validation error if both are present (AWS's text is not verified), `InvalidArnException` for an ARN that cannot be
/// a principal.
pub(crate) fn principal_of(
    partition: Partition,
    role: &str,
    arn: Option<&String>,
    service: Option<&String>,
) -> Result<Option<GrantPrincipal>, KmsError> {
    match (arn, service) {
        (None, None) => Ok(None),
        (Some(arn), None) => parse_principal(partition, arn).map(Some),
        (None, Some(service)) => Ok(Some(GrantPrincipal::Service(service.clone()))),
        (Some(_), Some(_)) => Err(KmsError::service(format!(
            "You can specify either {role}Principal or {role}ServicePrincipal, but not both."
        ))),
    }
}

/// Checks the ARN of a principal: an account, a user, a role, or a session of either. Groups and organisations are no
/// principals. The name of a service is accepted too, as AWS does in the older members (Terraform's provider for AWS,
/// issue 13994).
pub(crate) fn parse_principal(partition: Partition, principal: &str) -> Result<GrantPrincipal, KmsError> {
    if is_principal_arn(partition, principal) || is_service(principal) {
        Ok(GrantPrincipal::Arn(principal.to_owned()))
    } else {
        Err(KmsError::InvalidPrincipal(principal.to_owned()))
    }
}

fn is_principal_arn(partition: Partition, arn: &str) -> bool {
    let mut parts = arn.splitn(6, ':');
    let mut next = || parts.next().unwrap_or_default();
    let (head, named, service, region, account, resource) = (next(), next(), next(), next(), next(), next());
    if (head, named, region) != ("arn", partition.as_str(), "") || AccountId::parse(account).is_err() {
        return false;
    }
    let (kind, name) = resource.split_once('/').unwrap_or((resource, ""));
    // The name of a user or role can have a path. No part of it is empty.
    let names = name.split('/').filter(|part| !part.is_empty()).count();
    let whole = names == name.split('/').count() && !name.contains(':');
    match (service, kind) {
        ("iam", "root") => resource == "root",
        ("iam", "user" | "role") => names >= 1 && whole,
        ("sts", "assumed-role") => names == 2 && whole,
        ("sts", "federated-user") => names == 1 && whole,
        _ => false,
    }
}

/// Returns whether a text is the name of a service, such as `sns.amazonaws.com` or `rds.eu-west-1.amazonaws.com`.
fn is_service(name: &str) -> bool {
    let label = |part: &str| !part.is_empty() && part.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
    name.strip_suffix(".amazonaws.com").is_some_and(|service| service.split('.').all(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_accounts_users_roles_sessions_and_services() {
        for arn in [
            "arn:aws:iam::111122223333:root",
            "arn:aws:iam::111122223333:user/alice",
            "arn:aws:iam::111122223333:user/team/alice",
            "arn:aws:iam::111122223333:role/aws-service-role/a.amazonaws.com/R",
            "arn:aws:sts::111122223333:assumed-role/R/session",
            "arn:aws:sts::111122223333:federated-user/bob",
            "sns.amazonaws.com",
            "rds.eu-west-1.amazonaws.com",
        ] {
            assert_eq!(parse_principal(Partition::Aws, arn), Ok(GrantPrincipal::Arn(arn.to_owned())));
            let in_china = arn.replace("arn:aws:", "arn:aws-cn:");
            assert!(parse_principal(Partition::Cn, &in_china).is_ok(), "{in_china}");
        }
    }

    #[test]
    fn anything_else_is_no_principal() {
        for text in [
            "",
            "alice",
            "111122223333",
            "arn:aws:iam::111122223333:group/admins",
            "arn:aws:organizations::111122223333:organization/o-1",
            "arn:aws:iam::111122223333:policy/p",
            "arn:aws:iam::1111:user/alice",
            "arn:aws:iam:us-east-1:111122223333:user/alice",
            "arn:aws-cn:iam::111122223333:user/alice",
            "arn:aws:iam::111122223333:user",
            "arn:aws:iam::111122223333:user/",
            "arn:aws:iam::111122223333:user//a",
            "arn:aws:iam::111122223333:root/x",
            "arn:aws:sts::111122223333:assumed-role/R",
            "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab",
            ".amazonaws.com",
            "sns.example.com",
        ] {
            assert_eq!(
                parse_principal(Partition::Aws, text),
                Err(KmsError::InvalidPrincipal(text.to_owned())),
                "{text}"
            );
        }
    }
}
