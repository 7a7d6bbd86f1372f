//! `CreateGrant` in AWS JSON.

use super::{WireOperation, decode};
use crate::Fault;
use crate::json::{GRANT_NAME, KEY_ID, Members, PRINCIPAL_ID, SERVICE_PRINCIPAL, object};
use crate::sigv4::SignatureFault;
use crate::sigv4::relay::SignedRequest;
use bytes::Bytes;
use http::request::Parts;
use kms_audit::{Elements, Member};
use kms_service::operations::create_grant::{CreateGrantRequest, CreateGrantResponse};
use kms_service::{Authenticated, Caller, KmsError, RateClass, Service};
use kms_types::{GrantId, KmsOperation};

/// Has the ID that the copy of another Region's grant keeps.
const GRANT_ID: &str = "x-meridian-grant-id";

pub(super) struct Wire;

impl WireOperation for Wire {
    type Request = CreateGrantRequest;
    type Response = CreateGrantResponse;

    fn decode(members: &mut Members<'_>) -> CreateGrantRequest {
        CreateGrantRequest {
            key_id: members.required_text("KeyId", &KEY_ID),
            grantee_principal: members.text("GranteePrincipal", &PRINCIPAL_ID),
            retiring_principal: members.text("RetiringPrincipal", &PRINCIPAL_ID),
            operations: members.grant_operations(),
            constraints: members.grant_constraints(),
            grant_tokens: members.grant_tokens(),
            name: members.text("Name", &GRANT_NAME),
            dry_run: members.boolean("DryRun").unwrap_or_default(),
            grantee_service_principal: members.text("GranteeServicePrincipal", &SERVICE_PRINCIPAL),
            retiring_service_principal: members.text("RetiringServicePrincipal", &SERVICE_PRINCIPAL),
            grant_id: None,
        }
    }

    async fn call(
        service: &Service,
        request: Authenticated<CreateGrantRequest>,
    ) -> Result<CreateGrantResponse, KmsError> {
        service.create_grant(request).await
    }

    fn encode(response: &CreateGrantResponse) -> Bytes {
        object(320, |o| {
            o.text("GrantToken", &response.grant_token);
            o.text("GrantId", &response.grant_id.to_string());
        })
        .into()
    }
}

/// Returns the grant ID that an authenticated request chooses, if any.
///
/// # Errors
/// Refuses a header that the signature does not cover, or that is not exactly one grant ID.
pub(crate) fn chosen_id(parts: &Parts) -> Result<Option<GrantId>, Fault> {
    let mut values = parts.headers.get_all(GRANT_ID).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if !SignedRequest::of(parts).is_some_and(|signed| signed.covers(GRANT_ID)) {
        return Err(SignatureFault::UnsignedHeader("X-Meridian-Grant-Id").into());
    }

    match (value.to_str().map(GrantId::parse), values.next()) {
        (Ok(Ok(grant_id)), None) => Ok(Some(grant_id)),
        _ => {
            Err(KmsError::service(format!("The header {GRANT_ID} must have one ID of 64 lower-case hex digits."))
                .into())
        }
    }
}

/// Answers a request with a chosen ID as [`super::run`] answers others.
pub(crate) async fn run_with_id(
    grant_id: GrantId,
    service: &Service,
    caller: Caller,
    body: &[u8],
    noted: &mut Elements<'static>,
) -> Result<Bytes, Fault> {
    let request = CreateGrantRequest { grant_id: Some(grant_id), ..decode::<Wire>(body, noted)? };
    *noted = std::mem::take(noted).text(Member::GRANT_ID, grant_id.to_string());
    caller.details().draft_parameters(noted);
    service.check_rate(&caller, RateClass::of(KmsOperation::CreateGrant))?;

    let response = service.create_grant(Authenticated { caller, request }).await?;
    Ok(Wire::encode(&response))
}
