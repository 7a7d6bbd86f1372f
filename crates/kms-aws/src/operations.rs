//! The operations of the AWS protocol: names, request parsing and response writing.

mod algorithms;
mod choices;
mod custom_key_store;
mod grants;
mod metadata;
mod paging;
mod tags;

mod cancel_key_deletion;
mod connect_custom_key_store;
mod create_alias;
mod create_custom_key_store;
pub(crate) mod create_grant;
mod create_key;
mod decapsulate;
mod decrypt;
mod delete_alias;
mod delete_custom_key_store;
mod delete_imported_key_material;
mod derive_shared_secret;
mod describe_custom_key_stores;
mod describe_key;
mod disable_key;
mod disable_key_rotation;
mod disconnect_custom_key_store;
mod enable_key;
mod enable_key_rotation;
mod encapsulate;
mod encrypt;
mod generate_data_key;
mod generate_data_key_pair;
mod generate_data_key_pair_without_plaintext;
mod generate_data_key_without_plaintext;
mod generate_mac;
mod generate_random;
mod get_key_last_usage;
mod get_key_policy;
mod get_key_rotation_status;
mod get_parameters_for_import;
mod get_public_key;
mod import_key_material;
mod list_aliases;
mod list_grants;
mod list_key_policies;
mod list_key_rotations;
mod list_keys;
mod list_resource_tags;
mod list_retirable_grants;
mod put_key_policy;
mod re_encrypt;
mod replicate_key;
mod retire_grant;
mod revoke_grant;
mod rotate_key_on_demand;
mod schedule_key_deletion;
mod sign;
mod tag_resource;
mod untag_resource;
mod update_alias;
mod update_custom_key_store;
mod update_key_description;
mod update_primary_region;
mod verify;
mod verify_mac;

use crate::Fault;
use crate::json::Members;
use bytes::Bytes;
use kms_audit::Elements;
use kms_service::{Authenticated, Caller, KmsError, PortFuture, RateClass, Service};
use kms_types::KmsOperation;
use std::future::Future;

/// The JSON encoding of one operation.
trait WireOperation: 'static {
    type Request: Send;
    type Response: Send;

    /// Whether the request body contains a plaintext, so that it is wiped after parsing.
    const SECRET_BODY: bool = false;

    /// Parses the members of a request. Errors are collected in `members`.
    fn decode(members: &mut Members<'_>) -> Self::Request;

    /// Returns the rate quota that the content of a request selects; `None` for that of the operation.
    fn rate_class(_: &Self::Request) -> Option<RateClass> {
        None
    }

    fn call(
        service: &Service,
        request: Authenticated<Self::Request>,
    ) -> impl Future<Output = Result<Self::Response, KmsError>> + Send;

    /// Writes the response body, which is empty for operations without an output.
    fn encode(response: &Self::Response) -> Bytes;
}

/// Returns the future of one operation. It is boxed, because every request would otherwise allocate and move the state
/// of the largest operation.
fn answer<'a, O: WireOperation>(
    operation: KmsOperation,
    service: &'a Service,
    caller: Caller,
    body: Bytes,
    noted: &'a mut Elements<'static>,
) -> PortFuture<'a, Result<Bytes, Fault>> {
    Box::pin(async move {
        let decoded = decode::<O>(&body, noted);
        if O::SECRET_BODY {
            wipe(body);
        }
        let request = decoded?;
        caller.details().draft_parameters(noted);
        service.check_rate(&caller, O::rate_class(&request).unwrap_or(RateClass::of(operation)))?;
        let response = O::call(service, Authenticated { caller, request }).await?;
        Ok(O::encode(&response))
    })
}

fn decode<O: WireOperation>(body: &[u8], noted: &mut Elements<'static>) -> Result<O::Request, Fault> {
    let mut members = Members::parse(body)?;
    *noted = members.for_audit(std::mem::take(noted));
    let request = O::decode(&mut members);
    members.finish(request)
}

/// Unwraps the request of an operation with a required member that has no default. `decode` returns `None` only if
/// [`Members::finish`] fails.
fn whole<T>(request: Authenticated<Option<T>>) -> Result<Authenticated<T>, KmsError> {
    let Authenticated { caller, request } = request;
    Ok(Authenticated { caller, request: request.ok_or(KmsError::Internal)? })
}

/// Overwrites a request body, unless there is another reference to it.
pub(crate) fn wipe(body: Bytes) {
    if let Ok(mut body) = body.try_into_mut() {
        // `zeroize` writes single bytes, which takes longer than the encryption of the body.
        body.fill(0);
        zeroize::optimization_barrier(body.as_ref());
    }
}

/// Parses the body, calls the service and returns the response body. Stores the recorded part of the request in
/// `noted` as soon as the body is parsed.
pub(crate) fn run<'a>(
    operation: KmsOperation,
    service: &'a Service,
    caller: Caller,
    body: Bytes,
    noted: &'a mut Elements<'static>,
) -> PortFuture<'a, Result<Bytes, Fault>> {
    use KmsOperation as O;
    let answer = match operation {
        O::CancelKeyDeletion => answer::<cancel_key_deletion::Wire>,
        O::ConnectCustomKeyStore => answer::<connect_custom_key_store::Wire>,
        O::CreateAlias => answer::<create_alias::Wire>,
        O::CreateCustomKeyStore => answer::<create_custom_key_store::Wire>,
        O::CreateGrant => answer::<create_grant::Wire>,
        O::CreateKey => answer::<create_key::Wire>,
        O::Decapsulate => answer::<decapsulate::Wire>,
        O::Decrypt => answer::<decrypt::Wire>,
        O::DeleteAlias => answer::<delete_alias::Wire>,
        O::DeleteCustomKeyStore => answer::<delete_custom_key_store::Wire>,
        O::DeleteImportedKeyMaterial => answer::<delete_imported_key_material::Wire>,
        O::DeriveSharedSecret => answer::<derive_shared_secret::Wire>,
        O::DescribeCustomKeyStores => answer::<describe_custom_key_stores::Wire>,
        O::DescribeKey => answer::<describe_key::Wire>,
        O::DisableKey => answer::<disable_key::Wire>,
        O::DisableKeyRotation => answer::<disable_key_rotation::Wire>,
        O::DisconnectCustomKeyStore => answer::<disconnect_custom_key_store::Wire>,
        O::EnableKey => answer::<enable_key::Wire>,
        O::EnableKeyRotation => answer::<enable_key_rotation::Wire>,
        O::Encapsulate => answer::<encapsulate::Wire>,
        O::Encrypt => answer::<encrypt::Wire>,
        O::GenerateDataKey => answer::<generate_data_key::Wire>,
        O::GenerateDataKeyPair => answer::<generate_data_key_pair::Wire>,
        O::GenerateDataKeyPairWithoutPlaintext => answer::<generate_data_key_pair_without_plaintext::Wire>,
        O::GenerateDataKeyWithoutPlaintext => answer::<generate_data_key_without_plaintext::Wire>,
        O::GenerateMac => answer::<generate_mac::Wire>,
        O::GenerateRandom => answer::<generate_random::Wire>,
        O::GetKeyLastUsage => answer::<get_key_last_usage::Wire>,
        O::GetKeyPolicy => answer::<get_key_policy::Wire>,
        O::GetKeyRotationStatus => answer::<get_key_rotation_status::Wire>,
        O::GetParametersForImport => answer::<get_parameters_for_import::Wire>,
        O::GetPublicKey => answer::<get_public_key::Wire>,
        O::ImportKeyMaterial => answer::<import_key_material::Wire>,
        O::ListAliases => answer::<list_aliases::Wire>,
        O::ListGrants => answer::<list_grants::Wire>,
        O::ListKeyPolicies => answer::<list_key_policies::Wire>,
        O::ListKeyRotations => answer::<list_key_rotations::Wire>,
        O::ListKeys => answer::<list_keys::Wire>,
        O::ListResourceTags => answer::<list_resource_tags::Wire>,
        O::ListRetirableGrants => answer::<list_retirable_grants::Wire>,
        O::PutKeyPolicy => answer::<put_key_policy::Wire>,
        O::ReEncrypt => answer::<re_encrypt::Wire>,
        O::ReplicateKey => answer::<replicate_key::Wire>,
        O::RetireGrant => answer::<retire_grant::Wire>,
        O::RevokeGrant => answer::<revoke_grant::Wire>,
        O::RotateKeyOnDemand => answer::<rotate_key_on_demand::Wire>,
        O::ScheduleKeyDeletion => answer::<schedule_key_deletion::Wire>,
        O::Sign => answer::<sign::Wire>,
        O::TagResource => answer::<tag_resource::Wire>,
        O::UntagResource => answer::<untag_resource::Wire>,
        O::UpdateAlias => answer::<update_alias::Wire>,
        O::UpdateCustomKeyStore => answer::<update_custom_key_store::Wire>,
        O::UpdateKeyDescription => answer::<update_key_description::Wire>,
        O::UpdatePrimaryRegion => answer::<update_primary_region::Wire>,
        O::Verify => answer::<verify::Wire>,
        O::VerifyMac => answer::<verify_mac::Wire>,
    };
    answer(operation, service, caller, body, noted)
}
