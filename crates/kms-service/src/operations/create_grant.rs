//! `CreateGrant`: lets a principal use a key until the grant is retired or revoked, or the key is deleted.

use super::grants::{GrantConstraints, principal_of};
use super::refused::regional_refused;
use crate::authorise::{Resource, constraints_of};
use crate::resolve::Accept;
use crate::{Authenticated, Caller, FoundGrant, KeyEntry, KmsError, Service};
use kms_core::regional::{GrantPrincipal, NewGrant, RegionalBody, RegionalOutcome, RegionalRefusal, grant_id_in};
use kms_policy::{Action, GrantTerms};
use kms_types::{GrantId, GrantOperation, KeySpec, KeyUsage, KmsOperation, NameEpoch, Partition};
use std::collections::BTreeSet;

/// Most pairs of an encryption context in one constraint ("Grants in AWS KMS", grant constraints).
const CONTEXT_PAIRS_MAX: usize = 8;
/// Longest value of such a pair, in characters (the same page).
const CONTEXT_VALUE_MAX: usize = 384;

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct CreateGrantRequest {
    pub key_id: String,
    pub grantee_principal: Option<String>,
    pub grantee_service_principal: Option<String>,
    pub retiring_principal: Option<String>,
    pub retiring_service_principal: Option<String>,
    pub operations: BTreeSet<GrantOperation>,
    pub constraints: GrantConstraints,
    pub grant_tokens: Vec<String>,
    pub name: Option<String>,
    pub dry_run: bool,
    /// The ID for the copy of another Region's grant. AWS has no such member.
    pub grant_id: Option<GrantId>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct CreateGrantResponse {
    pub grant_token: String,
    pub grant_id: GrantId,
}

impl Service {
    /// `CreateGrant`. The grant is effective immediately, in this Region only. A repeated request with a name or a
    /// chosen ID returns the same grant with a new token.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn create_grant(
        &self,
        request: Authenticated<CreateGrantRequest>,
    ) -> Result<CreateGrantResponse, KmsError> {
        let Authenticated { caller, request } = request;
        self.check_grant_tokens(&request.grant_tokens)?;
        let terms = terms_of(&request);
        let access = self
            .access(&caller, Action::CreateGrant)
            .with(|r| r.new_grant(&terms))
            .with(|r| request.retiring_principal.as_deref().map_or(r, |arn| r.retiring_principal(arn)))
            .with(|r| {
                request.retiring_service_principal.as_deref().map_or(r, |name| r.retiring_service_principal(name))
            });
        let entry = self.resolve(&access, &request.key_id, Accept::KeyOnly).await?;
        if request.grant_id.is_some() {
            self.authorise_chosen_id(&caller, &entry)?;
        }
        entry.check_state(KmsOperation::CreateGrant)?;
        let dry_run = request.dry_run;
        let grant = self.new_grant(&caller, &entry, request).await?;
        if dry_run {
            self.check_dry_run(&entry, &grant)?;
            return Err(KmsError::DryRun);
        }
        let body = RegionalBody::CreateGrant(Box::new(grant.clone()));
        let grant_id = match self.submit_change_for(&caller.details, body).await? {
            RegionalOutcome::Done => grant.grant_id,
            RegionalOutcome::GrantExists(grant_id) => grant_id,
            RegionalOutcome::Refused(refusal) => return Err(self.grant_refused(&entry, &refusal)),
        };
        let grant_token = self.keyring().grant_token(&entry.record.key_id, &grant_id)?;
        Ok(CreateGrantResponse { grant_token, grant_id })
    }

    /// Checks that the caller may choose a grant's ID. A caller who creates and retires an ID ends that grant in every
    /// Region that gets the revocation, so this needs the permission to revoke, which no grant gives.
    fn authorise_chosen_id(&self, caller: &Caller, entry: &KeyEntry) -> Result<(), KmsError> {
        self.access(caller, Action::RevokeGrant).authorise(Resource::Key(entry))?;
        if !entry.record.is_multi_region() {
            return Err(KmsError::service("Only a grant on a multi-Region key can have a chosen ID."));
        }
        Ok(())
    }

    async fn new_grant(
        &self,
        caller: &Caller,
        entry: &KeyEntry,
        request: CreateGrantRequest,
    ) -> Result<NewGrant, KmsError> {
        let (grantee, retiring) = check_principals(entry.arn().partition, &request)?;
        check_operations(entry, &request.operations)?;
        check_constraints(entry, &request.constraints)?;
        let mut random = [0; 32];
        self.entropy().fill(&mut random).map_err(|_opaque| KmsError::Internal)?;
        Ok(NewGrant {
            key_id: entry.record.key_id,
            grant_id: request.grant_id.unwrap_or_else(|| grant_id_in(self.region(), random)),
            is_id_chosen: request.grant_id.is_some(),
            name: request.name,
            names: self.names_of_grant([Some(&grantee), retiring.as_ref()], entry, request.grant_id.is_some()).await?,
            grantee,
            retiring,
            issuing_account: caller.account(),
            operations: request.operations,
            constraints: request.constraints,
            grant_limit: self.config().quotas.grants_per_key,
        })
    }

    /// Checks the quota of grants and a chosen ID's tombstone for a dry run, which must fail like the real request.
    fn check_dry_run(&self, entry: &KeyEntry, grant: &NewGrant) -> Result<(), KmsError> {
        if grant.is_id_chosen {
            match self.find_grant(&grant.key_id, &grant.grant_id)? {
                FoundGrant::Revoked | FoundGrant::Dropped => {
                    return Err(self.grant_refused(entry, &RegionalRefusal::GrantEnded));
                }
                FoundGrant::Present(_) => return Ok(()),
                FoundGrant::Unknown => {}
            }
        }

        let count = self.published().read(|regional, _| regional.grant_count_of(&entry.record.key_id));
        let full = count >= self.config().quotas.grants_per_key;
        if full { Err(self.grant_refused(entry, &RegionalRefusal::TooManyGrants)) } else { Ok(()) }
    }

    /// Converts a refusal. AWS's text for the quota of grants is not verified; it follows the one for aliases.
    fn grant_refused(&self, entry: &KeyEntry, refusal: &RegionalRefusal) -> KmsError {
        let limit = self.config().quotas.grants_per_key;
        match refusal {
            RegionalRefusal::TooManyGrants => KmsError::LimitExceeded(format!(
                "Grants per key quota for this account in this region is {limit}, current usage is {limit}."
            )),
            RegionalRefusal::GrantIdTaken => KmsError::service("A grant with this ID exists and has other terms."),
            RegionalRefusal::GrantEnded => {
                KmsError::service("A grant with this ID has ended in this Region, and cannot be created again.")
            }
            other => regional_refused(&entry.arn(), other),
        }
    }
}

/// Converts the requested grant for decisions. An invalid grantee is refused after authorisation.
fn terms_of(request: &CreateGrantRequest) -> GrantTerms<'_> {
    let grantee = request.grantee_principal.as_deref().or(request.grantee_service_principal.as_deref());
    GrantTerms {
        grantee: grantee.unwrap_or_default(),
        // The decision about CreateGrant does not depend on the names in the new grant.
        names: NameEpoch::FIRST,
        operations: &request.operations,
        constraints: constraints_of(&request.constraints),
    }
}

/// Checks grantee and retiring principal. Of AWS's texts only that for invalid ARNs is verified.
fn check_principals(
    partition: Partition,
    request: &CreateGrantRequest,
) -> Result<(GrantPrincipal, Option<GrantPrincipal>), KmsError> {
    let grantee = principal_of(
        partition,
        "Grantee",
        request.grantee_principal.as_ref(),
        request.grantee_service_principal.as_ref(),
    )?;
    let retiring = principal_of(
        partition,
        "Retiring",
        request.retiring_principal.as_ref(),
        request.retiring_service_principal.as_ref(),
    )?;
    let grantee = grantee
        .ok_or_else(|| KmsError::service("You must specify either GranteePrincipal or GranteeServicePrincipal."))?;
    if matches!(grantee, GrantPrincipal::Service(_)) {
        if request.constraints.source_arn.is_none() {
            return Err(KmsError::service("You must specify a SourceArn constraint with GranteeServicePrincipal."));
        }
        if retiring.is_none() {
            return Err(KmsError::service(
                "You must specify either RetiringPrincipal or RetiringServicePrincipal with GranteeServicePrincipal.",
            ));
        }
    }
    Ok((grantee, retiring))
}

/// Checks that the key supports the operations. AWS's text is verified only for a grant that contains CreateGrant alone
/// (a recording of the service in Ansible's pull request 31960).
fn check_operations(entry: &KeyEntry, operations: &BTreeSet<GrantOperation>) -> Result<(), KmsError> {
    let (spec, usage) = (entry.record.spec, entry.record.usage);
    if let Some(unfit) = operations.iter().find(|operation| !fits(**operation, spec, usage)) {
        return Err(KmsError::service(format!(
            "Operation {unfit} is not supported by a grant on a key with KeySpec {spec} and KeyUsage {usage}."
        )));
    }
    match operations.first() {
        None => Err(KmsError::service("Grants must contain at least one operation.")),
        Some(GrantOperation::CreateGrant) if operations.len() == 1 => {
            Err(KmsError::service("Grants must not contain only the CreateGrant operation."))
        }
        Some(_) => Ok(()),
    }
}

/// Returns whether a key of this kind supports the operation (table "Grant operations" in the AWS KMS Developer Guide).
pub(crate) const fn fits(operation: GrantOperation, spec: KeySpec, usage: KeyUsage) -> bool {
    use GrantOperation as O;
    let symmetric = matches!(spec, KeySpec::SymmetricDefault);
    match operation {
        O::CreateGrant | O::RetireGrant | O::DescribeKey => true,
        O::GetPublicKey => spec.is_asymmetric(),
        O::GenerateDataKey
        | O::GenerateDataKeyWithoutPlaintext
        | O::GenerateDataKeyPair
        | O::GenerateDataKeyPairWithoutPlaintext => symmetric,
        O::Encrypt | O::Decrypt | O::ReEncryptFrom | O::ReEncryptTo => matches!(usage, KeyUsage::EncryptDecrypt),
        O::Sign | O::Verify => matches!(usage, KeyUsage::SignVerify),
        O::GenerateMac | O::VerifyMac => matches!(usage, KeyUsage::GenerateVerifyMac),
        O::DeriveSharedSecret => matches!(usage, KeyUsage::KeyAgreement),
        O::Encapsulate | O::Decapsulate => matches!(usage, KeyUsage::EncapsulateDecapsulate),
    }
}

/// Checks the constraints on the encryption context. Only symmetric keys have one, and a grant can have only one
/// constraint on it. AWS's text is verified for the second check only.
fn check_constraints(entry: &KeyEntry, constraints: &GrantConstraints) -> Result<(), KmsError> {
    let (equals, subset) = (constraints.context_equals(), constraints.context_subset());
    if equals.is_some() && subset.is_some() {
        return Err(KmsError::service("More than one constraint supplied"));
    }
    let Some(context) = equals.or(subset) else { return Ok(()) };
    if entry.record.spec != KeySpec::SymmetricDefault {
        return Err(KmsError::service(
            "Encryption context grant constraints are supported only on symmetric encryption keys.",
        ));
    }
    if context.len() > CONTEXT_PAIRS_MAX {
        return Err(KmsError::service(format!(
            "A grant constraint can contain at most {CONTEXT_PAIRS_MAX} encryption context pairs; this one has {}.",
            context.len()
        )));
    }
    let longest = context.values().map(|value| value.chars().count()).max().unwrap_or(0);
    if longest > CONTEXT_VALUE_MAX {
        return Err(KmsError::service(format!(
            "An encryption context value in a grant constraint can have at most {CONTEXT_VALUE_MAX} characters; \
             one has {longest}."
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The operations of each kind of key, except those of every key.
    #[test]
    fn operations_fit_the_kinds_of_keys_that_have_them() {
        use GrantOperation as O;
        let cases: [(KeySpec, KeyUsage, &[O]); 7] = [
            (
                KeySpec::SymmetricDefault,
                KeyUsage::EncryptDecrypt,
                &[
                    O::Decrypt,
                    O::Encrypt,
                    O::GenerateDataKey,
                    O::GenerateDataKeyWithoutPlaintext,
                    O::ReEncryptFrom,
                    O::ReEncryptTo,
                    O::GenerateDataKeyPair,
                    O::GenerateDataKeyPairWithoutPlaintext,
                ],
            ),
            (
                KeySpec::Rsa2048,
                KeyUsage::EncryptDecrypt,
                &[O::Decrypt, O::Encrypt, O::ReEncryptFrom, O::ReEncryptTo, O::GetPublicKey],
            ),
            (KeySpec::Rsa4096, KeyUsage::SignVerify, &[O::Sign, O::Verify, O::GetPublicKey]),
            (KeySpec::MlDsa44, KeyUsage::SignVerify, &[O::Sign, O::Verify, O::GetPublicKey]),
            (KeySpec::Hmac384, KeyUsage::GenerateVerifyMac, &[O::GenerateMac, O::VerifyMac]),
            (KeySpec::EccNistP256, KeyUsage::KeyAgreement, &[O::GetPublicKey, O::DeriveSharedSecret]),
            (KeySpec::MlKem768, KeyUsage::EncapsulateDecapsulate, &[O::GetPublicKey, O::Encapsulate, O::Decapsulate]),
        ];
        for (spec, usage, own) in cases {
            for operation in O::ALL {
                let expected =
                    own.contains(&operation) || matches!(operation, O::CreateGrant | O::RetireGrant | O::DescribeKey);
                assert_eq!(fits(operation, spec, usage), expected, "{operation} {spec} {usage}");
            }
        }
    }
}
