//! AWS's external key store protocol (XKS), version 1: AWS KMS calls Meridian for every use of a key.
//!
//! The facts are from the "External Key Store Proxy API Specification". `kms_service::ExternalCall` has the operations.

mod error;
mod request;

pub use error::XksFault;
pub use request::{XKS_PATH, XksCall, XksOperation, XksRequest};

use crate::handler::{UNANSWERED, claims};
use crate::json::{base64_len, object, secret_object};
use crate::sigv4::{self, Verifier};
use crate::{BodyUse, Principals, WireError};
use bytes::Bytes;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode};
use kms_audit::{Elements, EventSource, Member, Operation, Priority};
use kms_service::{
    CallLog, CallRecord, Caller, Clock, ExternalCall, ExternalKey, Lane, Origin, PortFuture, RateClass, RequestId,
    Service,
};
use kms_types::{KeyId, KeySpec, KeyUsage, KmsOperation};
use request::Arguments;
use std::sync::Arc;
use std::time::Duration;

/// Largest body, in bytes. A call with the largest plaintext, associated data and ARNs has about 22 KiB.
pub const XKS_BODY_BYTES_MAX: usize = 64 * 1024;
/// The operation, in records and metrics, of a signed request whose path or method is that of no call.
pub const XKS_INVALID_CALL: &str = "InvalidXksCall";
/// Room in a response for everything but the ciphertext or plaintext.
const FRAME_BYTES: usize = 320;

/// The external key store of one Region.
#[derive(Debug)]
pub struct Xks {
    service: Arc<Service>,
    principals: Arc<Principals>,
    clock: Arc<dyn Clock>,
    calls: Arc<CallLog>,
    verifier: Verifier,
}

/// The response to a call, and what metrics and the listener need to know of it.
#[derive(Debug)]
pub struct XksOutcome {
    /// The response.
    pub response: Response<Bytes>,
    /// The name of the error; `None` for success.
    pub code: Option<&'static str>,
    /// Whether the signature was valid.
    pub is_authenticated: bool,
    /// How long the listener must hold the response back, because it is one of a flood of refusals.
    pub delay: Duration,
}

impl From<XksFault> for XksOutcome {
    fn from(fault: XksFault) -> Self {
        let response = respond(fault.status, fault.body());
        Self { response, code: Some(fault.name), is_authenticated: false, delay: Duration::ZERO }
    }
}

impl Xks {
    pub(crate) fn new(
        service: Arc<Service>,
        principals: Arc<Principals>,
        clock: Arc<dyn Clock>,
        calls: Arc<CallLog>,
    ) -> Self {
        let verifier = Verifier::new(service.region().clone(), sigv4::XKS);
        Self { service, principals, clock, calls, verifier }
    }

    /// Returns whether a request claims to be signed with an access key.
    #[must_use]
    pub fn is_signed(parts: &Parts) -> bool {
        claims::access_key(parts).is_some()
    }

    /// Decides by the head of a call whether its body must be read.
    #[must_use]
    pub fn screen(&self, parts: &Parts) -> BodyUse {
        let is_known = self.verifier.knows_signer(&self.principals, parts, self.clock.now());
        if is_known { BodyUse::Needed } else { BodyUse::Unneeded }
    }

    /// Answers a call once its audit record is on stable storage. `call` and `body` are the reasons if the listener
    /// could not read them. If the future is dropped, the call is recorded as one that ended before its response.
    /// `is_healthy` returns whether this Region answers every caller about every key.
    pub fn handle<'a>(
        &'a self,
        (request_id, origin): (RequestId, Origin),
        (call, parts): (Result<XksCall, XksFault>, &'a Parts),
        body: Result<Bytes, WireError>,
        is_healthy: &'a (dyn Fn() -> bool + Sync),
    ) -> PortFuture<'a, XksOutcome> {
        Box::pin(async move {
            // This comes before the work, so that nothing is done that cannot be recorded.
            if let Err(error) = self.calls.check(Priority::Request) {
                return XksFault::unrecorded(error).into();
            }
            let operation = audited(call.as_ref().ok().map(|call| call.operation));
            let mut record = self.calls.begin(Priority::Request, request_id, operation, UNANSWERED);
            record.origin = origin;
            claims::note_client(&mut record, parts);
            let is_health_check = call.as_ref().is_ok_and(|call| call.operation == XksOperation::GetHealthStatus);
            let answered = self.answer(call, parts, body, &mut record).await.and_then(|body| {
                // AWS takes any health status, also DEGRADED, as the promise that the next call succeeds.
                if is_health_check && !is_healthy() { Err(WireError::ServiceUnavailable.into()) } else { Ok(body) }
            });
            let is_authenticated = record.is_authenticated();
            if !is_authenticated {
                record.claimed_access_key = claims::shown_access_key(parts, &self.principals);
            }
            let ended = match &answered {
                Ok(_) => kms_audit::Outcome::Success,
                Err(fault) => kms_audit::Outcome::Failure { code: fault.name, message: &fault.message },
            };
            let recorded = record.finish(ended).await;
            let delay = record.delay();
            match recorded.map_err(XksFault::unrecorded).and(answered) {
                Ok(body) => XksOutcome { response: respond(StatusCode::OK, body), code: None, is_authenticated, delay },
                Err(fault) => XksOutcome { is_authenticated, delay, ..fault.into() },
            }
        })
    }

    async fn answer(
        &self,
        call: Result<XksCall, XksFault>,
        parts: &Parts,
        body: Result<Bytes, WireError>,
        record: &mut CallRecord,
    ) -> Result<Bytes, XksFault> {
        let admitted = body.and_then(|body| {
            let identity = self.verifier.verify(&self.principals, parts, &body, self.clock.now())?;
            Ok((record.authenticated(identity), body))
        });
        if let Ok((caller, _)) = &admitted {
            self.service.take_slot(caller, Lane::Immediate).await?;
        }
        // The record of a wrong path names the signer too.
        let (call, (caller, body)) = (call?, admitted?);
        let request = XksRequest::parse(call.operation, &body);
        crate::operations::wipe(body);
        // A text that is no key ID can be a misplaced secret.
        if KeyId::parse(&call.key_id).is_ok() {
            record.parameters = Elements::new().text(Member::KEY_ID, call.key_id.clone());
        }
        let metadata = request.metadata.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        record.parameters = std::mem::take(&mut record.parameters).pairs(Member::REQUEST_METADATA, metadata);
        if let Some(operation) = authorised_as(call.operation) {
            self.service.check_rate(&caller, RateClass::of(operation))?;
        }
        self.run(&caller, &call.key_id, request).await
    }

    async fn run(&self, caller: &Caller, key_id: &str, request: XksRequest) -> Result<Bytes, XksFault> {
        let call = ExternalCall { caller, key_id, metadata: &request.metadata };
        Ok(match request.arguments? {
            Arguments::Health => self.health(),
            Arguments::Metadata => key_metadata(self.service.describe_external(call).await?),
            Arguments::Encrypt { associated_data, plaintext, wants_integrity_value } => {
                let (sealed, value) =
                    self.service.encrypt_external(call, (&associated_data, &plaintext), wants_integrity_value).await?;
                let body = object(FRAME_BYTES + base64_len(sealed.ciphertext.len()), |out| {
                    out.blob("ciphertext", &sealed.ciphertext);
                    out.blob("ciphertextMetadata", &sealed.metadata);
                    out.blob("initializationVector", &sealed.iv);
                    out.blob("authenticationTag", &sealed.tag);
                    if let Some(value) = value {
                        out.blob("ciphertextDataIntegrityValue", &value);
                    }
                });
                body.into()
            }
            Arguments::Decrypt { associated_data, sealed } => {
                let plaintext = self.service.decrypt_external(call, &associated_data, &sealed).await?;
                secret_object(FRAME_BYTES + base64_len(plaintext.0.len()), |out| out.blob("plaintext", &plaintext.0))
            }
        })
    }

    /// Describes this Region alone, because it answers without the others.
    fn health(&self) -> Bytes {
        const MODEL: &str = concat!("Meridian ", env!("CARGO_PKG_VERSION"));
        let body = object(FRAME_BYTES, |out| {
            out.integer("xksProxyFleetSize", 1);
            out.text("xksProxyVendor", "Meridian");
            out.text("xksProxyModel", MODEL);
            out.text("ekmVendor", "Meridian");
            out.objects("ekmFleetDetails", [self.service.region()], |out, region| {
                out.text("id", region.as_str());
                out.text("model", MODEL);
                out.text("healthStatus", "ACTIVE");
            });
        });
        body.into()
    }
}

fn key_metadata(key: ExternalKey) -> Bytes {
    let usage: &[&str] = match key.usage {
        KeyUsage::EncryptDecrypt => &["ENCRYPT", "DECRYPT"],
        KeyUsage::SignVerify | KeyUsage::GenerateVerifyMac => &["SIGN", "VERIFY"],
        _ => &["DERIVE"],
    };
    let body = object(FRAME_BYTES, |out| {
        out.text("keySpec", if key.spec == KeySpec::SymmetricDefault { "AES_256" } else { key.spec.as_str() });
        out.texts("keyUsage", usage.iter().copied());
        out.text("keyStatus", if key.is_enabled { "ENABLED" } else { "DISABLED" });
    });
    body.into()
}

/// Returns the operation of KMS as which a call is authorised and counted.
const fn authorised_as(operation: XksOperation) -> Option<KmsOperation> {
    match operation {
        XksOperation::GetKeyMetadata => Some(KmsOperation::DescribeKey),
        XksOperation::Encrypt => Some(KmsOperation::Encrypt),
        XksOperation::Decrypt => Some(KmsOperation::Decrypt),
        XksOperation::GetHealthStatus => None,
    }
}

/// Returns the operation for the audit record. It is the one that is authorised, so that searches and figures count the call.
fn audited(operation: Option<XksOperation>) -> Operation<'static> {
    if let Some(authorised) = operation.and_then(authorised_as) {
        return authorised.into();
    }
    let name = operation.map_or(XKS_INVALID_CALL, XksOperation::name);
    Operation { source: EventSource::Meridian, name: name.into(), read_only: true }
}

fn respond(status: StatusCode, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if status == StatusCode::METHOD_NOT_ALLOWED {
        headers.insert(ALLOW, HeaderValue::from_static("POST"));
    }
    response
}
