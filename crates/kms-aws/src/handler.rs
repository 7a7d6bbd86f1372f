//! Converts an HTTP request into an HTTP response: authenticates it, finds the operation, calls it and reports the
//! outcome.

pub(crate) mod agent;
mod answer;
pub(crate) mod claims;
mod other_region;
pub(crate) mod protocol;

pub use other_region::Content;
pub use protocol::{ApiOperation, Protocol, RequestKind};

use crate::cloudtrail::{CloudTrailOperation, EventHistory};
use crate::cloudwatch::{CloudWatchFault, CloudWatchOperation, CloudWatchProtocol, KeyFigures, Region};
use crate::iam::{IamFault, IamOperation};
use crate::operations::create_grant;
use crate::sigv4::{SignatureFault, Verifier};
use crate::sts::{Form, StsFault, StsOperation, WebIdentityRequest};
use crate::{Fault, Principals, WireError, operations, tagging};
use answer::{Answered, Failure, log, respond};
use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use kms_audit::{AuditError, Priority};
use kms_service::{
    AuditSink, CallLog, CallRecord, Caller, Clock, Identity, KmsError, Lane, Origin, PortFuture, RequestId, Service,
};
use kms_types::KmsOperation;
use protocol::AwsService;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Largest request body, in bytes. The listener reads no more. The largest request of the API model is a policy of 128
/// KiB with 50 tags.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// The outcome of a request that is dropped before its answer, because its client disconnected or it took too long.
pub(crate) const UNANSWERED: kms_audit::Outcome<'static> = kms_audit::Outcome::Failure {
    code: "DependencyTimeoutException",
    message: "The request ended before it was answered; it may have taken effect.",
};

/// Creates the 16 random bytes of a request ID.
pub type RequestIds = Arc<dyn Fn() -> [u8; 16] + Send + Sync>;

/// The outcome of a request, for metrics, traces and the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The request ID that the caller received.
    pub request_id: RequestId,
    /// The operation, once it is known.
    pub operation: Option<ApiOperation>,
    /// ARN of the principal, once it is authenticated.
    pub principal: Option<Arc<str>>,
    /// The error code; `None` for success.
    pub code: Option<&'static str>,
    /// Whether the request was a background check of the agent.
    pub is_failover_check: bool,
    /// How long the listener must hold the response back, because it is one of a flood of refusals.
    pub delay: Duration,
}

impl Outcome {
    /// Returns the outcome of a request before anything about it is known.
    const fn of(request_id: RequestId) -> Self {
        Self {
            request_id,
            operation: None,
            principal: None,
            code: None,
            is_failover_check: false,
            delay: Duration::ZERO,
        }
    }
}

/// The AWS API of one Region.
pub struct Api {
    service: Arc<Service>,
    gate: Gate,
    request_ids: RequestIds,
    calls: Arc<CallLog>,
    history: Arc<dyn EventHistory>,
    figures: Arc<dyn KeyFigures>,
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api").field("gate", &self.gate).finish_non_exhaustive()
    }
}

impl Api {
    /// Creates the API of the service's Region. Every request is answered only after `audit` has stored its record, which
    /// `history` finds and `figures` counts.
    #[must_use]
    pub fn new(
        service: Arc<Service>,
        principals: Arc<Principals>,
        clock: Arc<dyn Clock>,
        request_ids: RequestIds,
        audit: Arc<dyn AuditSink>,
        history: Arc<dyn EventHistory>,
        figures: Arc<dyn KeyFigures>,
    ) -> Self {
        let verifiers = AwsService::ALL.map(|it| match (it, service.region().clone()) {
            (AwsService::Iam | AwsService::Sts, own) => {
                Verifier::of_global_service(own, it.signing_name(), service.partition())
            }
            (_, own) => Verifier::new(own, it.signing_name()),
        });
        let calls = Arc::new(CallLog::new(audit, Arc::clone(&clock), service.region().clone()));
        let gate = Gate { principals, clock, verifiers };
        Self { service, gate, request_ids, calls, history, figures }
    }

    /// Returns the log of this Region's calls. All protocols share it, so that they share its limits on refusals.
    #[must_use]
    pub const fn calls(&self) -> &Arc<CallLog> {
        &self.calls
    }

    /// Returns the external key store of the same Region.
    #[must_use]
    pub fn xks(&self) -> crate::Xks {
        let Gate { principals, clock, .. } = &self.gate;
        let (service, calls) = (Arc::clone(&self.service), Arc::clone(&self.calls));
        crate::Xks::new(service, Arc::clone(principals), Arc::clone(clock), calls)
    }

    /// Decides by the head of a request how much of its body must be read.
    #[must_use]
    pub fn screen(&self, parts: &Parts) -> BodyUse {
        let service = AwsService::of(parts);
        let Gate { principals, clock, .. } = &self.gate;
        if service.serves(parts) && self.gate.verifier(service).knows_signer(principals, parts, clock.now()) {
            return BodyUse::Needed;
        }
        match service {
            AwsService::Kms
            | AwsService::CloudTrail
            | AwsService::CloudWatch
            | AwsService::Iam
            | AwsService::Tagging => BodyUse::Unneeded,
            AwsService::Sts => BodyUse::Small,
        }
    }

    /// Returns the response to a request whose body has been read, and its outcome. `kind` must be that of its head.
    /// Every failure is an AWS error. If the future is dropped, the request is recorded as one that ended before its
    /// response.
    pub fn handle(
        &self,
        request_id: RequestId,
        kind: RequestKind,
        origin: Origin,
        request: Request<Bytes>,
    ) -> PortFuture<'_, (Response<Bytes>, Outcome)> {
        // The crate that polls an `async fn` compiles it. The box keeps all operations in this one.
        Box::pin(self.answer(request_id, kind, origin, request))
    }

    async fn answer(
        &self,
        request_id: RequestId,
        kind: RequestKind,
        origin: Origin,
        request: Request<Bytes>,
    ) -> (Response<Bytes>, Outcome) {
        let started = Instant::now();
        let outcome = Outcome::of(request_id);
        let (parts, body) = request.into_parts();
        let RequestKind { service, protocol, lane, .. } = kind;
        // This comes before the work, so that nothing is done that cannot be recorded.
        if let Err(error) = self.calls.check(Priority::Request) {
            return unrecorded(error, protocol, request_id, outcome, started);
        }
        let record = self.record(request_id, kind, &parts, origin);
        let mut request = InProgress { request_id, protocol, lane, started, outcome, record };
        let lacking = kind.operation.is_none().then(|| AwsService::lacking(&parts)).flatten();
        // The boxes keep the state of the other services out of requests to KMS.
        let answered = match service {
            _ if lacking.is_some() => {
                Err(Failure::of_wire(WireError::UnknownService(lacking.unwrap_or_default()), protocol, request_id))
            }
            AwsService::Kms => {
                let answered = self.answer_kms(kind.operation, &parts, body, &mut request).await;
                answered.map_err(|fault| Failure::of_json(&fault))
            }
            AwsService::CloudTrail => {
                let answered = Box::pin(self.answer_cloud_trail(&parts, &body, &mut request)).await;
                answered.map_err(|fault| Failure::of_json(&fault))
            }
            AwsService::CloudWatch => {
                let form = CloudWatchProtocol::of(&parts);
                let answered = Box::pin(self.answer_cloud_watch(form, &parts, &body, &mut request)).await;
                answered.map_err(|fault| Failure::of_cloud_watch(&fault, form, request_id))
            }
            AwsService::Sts => {
                let answered = Box::pin(self.answer_query(&parts, &body, &mut request)).await;
                answered.map_err(|fault| Failure::of_query(&fault, protocol.encoding(), request_id))
            }
            AwsService::Tagging => {
                let answered = Box::pin(self.answer_tagging(&parts, &body, &mut request)).await;
                answered.map_err(|fault| Failure::of_tagging(&fault, protocol))
            }
            AwsService::Iam => {
                let answered = Box::pin(self.answer_iam(&parts, &body, &mut request)).await;
                answered.map_err(|fault| Failure::of_iam(&fault, request_id))
            }
        };
        if !request.record.is_authenticated() {
            request.record.claimed_access_key = claims::shown_access_key(&parts, &self.gate.principals);
        }
        let key_regions = agent::finish(&self.service, &parts, &mut request);
        // The head refers to the connection's read buffer. While it does, the server allocates another one.
        drop(parts);

        let (mut response, outcome) = conclude(answered, &mut request).await;
        // A request that could not be recorded reveals nothing.
        if let Some(key_regions) = key_regions
            && !response.status().is_server_error()
        {
            response.headers_mut().insert(agent::KEY_REGIONS, key_regions);
        }
        (response, outcome)
    }

    /// Returns the response to a request that the listener cannot forward: malformed, too large or too slow. Records
    /// the request too.
    pub async fn refuse(
        &self,
        request_id: RequestId,
        parts: &Parts,
        origin: Origin,
        error: WireError,
    ) -> (Response<Bytes>, Outcome) {
        let started = Instant::now();
        let kind @ RequestKind { protocol, lane, .. } = RequestKind::of(parts);
        let mut record = self.record(request_id, kind, parts, origin);
        record.claimed_access_key = claims::shown_access_key(parts, &self.gate.principals);
        let answered = Err(Failure::of_wire(error, protocol, request_id));
        let outcome = Outcome::of(request_id);
        conclude(answered, &mut InProgress { request_id, protocol, lane, started, outcome, record }).await
    }

    /// Returns the response to a request whose [`Api::handle`] was dropped because the server took too long. Its record
    /// is written already. The error is retryable, because the client is not at fault. The request may have taken
    /// effect.
    #[must_use]
    pub fn given_up(&self, request_id: RequestId, protocol: Protocol) -> (Response<Bytes>, Outcome) {
        let failure = match protocol {
            Protocol::Json => Failure::of_json(&KmsError::DependencyTimeout.into()),
            Protocol::Cbor | Protocol::Query | Protocol::QueryJson | Protocol::CloudWatch(_) => {
                Failure::of_wire(WireError::ServiceUnavailable, protocol, request_id)
            }
        };
        let answer = respond(Err(failure), protocol, Outcome::of(request_id));
        log(&answer, Instant::now());
        answer
    }

    /// Creates a request ID.
    #[must_use]
    pub fn request_id(&self) -> RequestId {
        RequestId::from_random((self.request_ids)())
    }

    /// Begins the audit record of a request.
    fn record(&self, request_id: RequestId, kind: RequestKind, parts: &Parts, origin: Origin) -> CallRecord {
        let operation = kind.operation.map_or_else(|| claims::operation(kind.service, parts), Into::into);
        let mut record = self.calls.begin(Priority::Request, request_id, operation, UNANSWERED);
        record.origin = origin;
        claims::note_client(&mut record, parts);
        record
    }

    async fn answer_kms(
        &self,
        operation: Option<KmsOperation>,
        parts: &Parts,
        body: Bytes,
        request: &mut InProgress,
    ) -> Result<Bytes, Fault> {
        let caller = self.admit(AwsService::Kms, parts, &body, request).await?;
        let Some(operation) = operation else {
            AwsService::Kms.requested(parts)?;
            return Err(WireError::UnknownOperation.into());
        };
        request.outcome.operation = Some(ApiOperation::Kms(operation));
        request.record.parameters = claims::defaults(operation);
        let noted = &mut request.record.parameters;
        let grant_id = if operation == KmsOperation::CreateGrant { create_grant::chosen_id(parts)? } else { None };
        let answer = match grant_id {
            Some(id) => Box::pin(create_grant::run_with_id(id, &self.service, caller, &body, noted)).await?,
            None => operations::run(operation, &self.service, caller, body, noted).await?,
        };
        claims::note_answer(&mut request.record, operation, &answer);
        Ok(answer)
    }

    async fn answer_cloud_trail(&self, parts: &Parts, body: &Bytes, request: &mut InProgress) -> Result<Bytes, Fault> {
        let caller = self.admit(AwsService::CloudTrail, parts, body, request).await?;
        let name = AwsService::CloudTrail.requested(parts)?;
        let operation = CloudTrailOperation::parse(name).ok_or(WireError::UnknownOperation)?;
        request.outcome.operation = Some(ApiOperation::CloudTrail(operation));
        let (service, history, now) = (&*self.service, &*self.history, self.gate.clock.now());
        Ok(operation.run(service, history, now, &caller, body, &mut request.record.parameters).await?.into())
    }

    async fn answer_tagging(&self, parts: &Parts, body: &Bytes, request: &mut InProgress) -> Result<Bytes, Fault> {
        let caller = self.admit(AwsService::Tagging, parts, body, request).await?;
        let name = tagging::rpc_operation(parts).map_or_else(|| AwsService::Tagging.requested(parts), Ok)?;
        if name != tagging::GET_RESOURCES {
            return Err(WireError::UnknownOperation.into());
        }
        request.outcome.operation = Some(ApiOperation::GetResources);
        tagging::get_resources(&self.service, &caller, request.protocol, body, &mut request.record.parameters)
    }

    async fn answer_cloud_watch(
        &self,
        protocol: CloudWatchProtocol,
        parts: &Parts,
        body: &Bytes,
        request: &mut InProgress,
    ) -> Result<Bytes, CloudWatchFault> {
        let caller = self.admit(AwsService::CloudWatch, parts, body, request).await?;
        let operation = CloudWatchOperation::of(protocol, parts, body);
        if let Err(CloudWatchFault::UnknownOperation(name)) = &operation {
            claims::note_action(&mut request.record, AwsService::CloudWatch, name);
        }
        let operation = operation?;
        claims::note_action(&mut request.record, AwsService::CloudWatch, operation.name());
        request.outcome.operation = Some(ApiOperation::CloudWatch(operation));
        let region = Region { service: &self.service, figures: &*self.figures, now: self.gate.clock.now() };
        operation.run(region, &caller, protocol, parts, body, &mut request.record.parameters).await
    }

    /// Executes a request to STS. It waits for another Region only to create a cluster's first session token key.
    async fn answer_query(&self, parts: &Parts, body: &Bytes, request: &mut InProgress) -> Result<Bytes, StsFault> {
        if !AwsService::Sts.serves(parts) {
            return Err(WireError::UnknownOperation.into());
        }
        let form = Form::read(parts, body);
        let named = form.as_ref().ok().and_then(|form| form.only("Action").ok().flatten());
        claims::note_action(&mut request.record, AwsService::Sts, named.unwrap_or_default());
        let operation = form.as_ref().map_err(StsFault::clone).and_then(StsOperation::of);
        let caller = if let (Ok(form), Ok(StsOperation::AssumeRoleWithWebIdentity)) = (&form, &operation) {
            self.admit_token(form, request).await?
        } else {
            request.record.origin.is_global = self.gate.verifier(AwsService::Sts).is_signed_globally(parts);
            match self.admit(AwsService::Sts, parts, body, request).await {
                // AWS determines the operation first, because some operations need no signature.
                Err(WireError::Signature(SignatureFault::MissingToken)) => {
                    return Err(operation.err().unwrap_or(StsFault::MissingToken));
                }
                admitted => admitted?,
            }
        };
        let (form, operation) = (form?, operation?);
        request.outcome.operation = Some(ApiOperation::Sts(operation));
        let mut shown = crate::sts::Shown::default();
        let encoding = request.protocol.encoding();
        let answered = operation.run(&self.service, &self.gate.principals, caller, &form, encoding, &mut shown).await;
        request.record.parameters = shown.parameters;
        request.record.response = shown.response;
        answered
    }

    async fn answer_iam(&self, parts: &Parts, body: &Bytes, request: &mut InProgress) -> Result<Bytes, IamFault> {
        let form = Form::read(parts, body);
        let named = form.as_ref().ok().and_then(|form| form.only("Action").ok().flatten());
        claims::note_action(&mut request.record, AwsService::Iam, named.unwrap_or_default());
        let caller = self.admit(AwsService::Iam, parts, body, request).await.map_err(StsFault::from)?;
        let form = form?;
        let operation = IamOperation::of(&form)?;
        request.outcome.operation = Some(ApiOperation::Iam(operation));
        if caller.identity().user_session_began.is_some() {
            return Err(IamFault::UserSession);
        }
        let Gate { principals, clock, .. } = &self.gate;
        let again = || self.gate.verifier(AwsService::Iam).verify(principals, parts, body, clock.now()).ok();
        operation.run(&self.service, &caller, &again, &form, &mut request.record).await
    }

    /// Authenticates a request to an address of a service, stores the caller in the record, and waits for a slot.
    async fn admit(
        &self,
        service: AwsService,
        parts: &Parts,
        body: &[u8],
        request: &mut InProgress,
    ) -> Result<Caller, WireError> {
        if !service.serves(parts) {
            return Err(WireError::UnknownOperation);
        }
        if body.len() > BODY_BYTES_MAX {
            return Err(WireError::RequestEntityTooLarge(body.len()));
        }
        let Gate { principals, clock, .. } = &self.gate;
        let identity = self.gate.verifier(service).verify(principals, parts, body, clock.now())?;
        self.take_slot(identity, request).await
    }

    /// Authenticates a request by the token of an identity provider, stores the caller in the record, and waits for a slot.
    async fn admit_token(&self, form: &Form, request: &mut InProgress) -> Result<Caller, StsFault> {
        request.outcome.operation = Some(ApiOperation::Sts(StsOperation::AssumeRoleWithWebIdentity));
        let token = WebIdentityRequest::read(form)?;
        request.record.parameters = token.shown();
        let identity = token.authenticate(&self.gate.principals, self.gate.clock.now()).await?;
        Ok(self.take_slot(Arc::new(identity), request).await?)
    }

    /// Stores the authenticated principal, and returns it as the caller of this request once it has a slot.
    async fn take_slot(&self, identity: Arc<Identity>, request: &mut InProgress) -> Result<Caller, WireError> {
        request.outcome.principal = Some(Arc::clone(&identity.arn));
        let caller = request.record.authenticated(identity);
        self.service.take_slot(&caller, request.lane).await.map_err(|_throttled| WireError::Throttled)?;
        Ok(caller)
    }
}

/// A request that has an audit record and no answer yet.
struct InProgress {
    request_id: RequestId,
    protocol: Protocol,
    lane: Lane,
    started: Instant,
    outcome: Outcome,
    record: CallRecord,
}

/// Returns the response once the audit record is on stable storage.
async fn conclude(answered: Answered, request: &mut InProgress) -> (Response<Bytes>, Outcome) {
    let InProgress { request_id, protocol, started, .. } = *request;
    let mut outcome = request.outcome.clone();
    let ended = match &answered {
        Ok(_) => kms_audit::Outcome::Success,
        Err(failure) => kms_audit::Outcome::Failure { code: failure.code, message: &failure.recorded },
    };
    if let Err(error) = request.record.finish(ended).await {
        return unrecorded(error, protocol, request_id, outcome, started);
    }
    outcome.delay = request.record.delay();
    let answer = respond(answered, protocol, outcome);
    log(&answer, started);
    answer
}

/// Returns the response of a proxy to a request that it cannot forward to a Region.
#[must_use]
pub fn refusal(parts: &Parts, request_id: RequestId, error: WireError) -> Response<Bytes> {
    let protocol = Protocol::of(parts);
    respond(Err(Failure::of_wire(error, protocol, request_id)), protocol, Outcome::of(request_id)).0
}

/// How much of a request's body is needed for its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyUse {
    /// All of it. The head names a known access key, and the signature covers the body.
    Needed,
    /// As much as a small request has. The form of a request to STS names the operation, also without a signature.
    Small,
    /// Nothing. The head alone determines the error.
    Unneeded,
}

/// The checks of a request before its body is parsed.
#[derive(Debug)]
struct Gate {
    principals: Arc<Principals>,
    clock: Arc<dyn Clock>,
    /// In the order of [`AwsService::ALL`].
    verifiers: [Verifier; AwsService::ALL.len()],
}

impl Gate {
    fn verifier(&self, service: AwsService) -> &Verifier {
        &self.verifiers[service as usize]
    }
}

/// Returns the response to a request that cannot be recorded (fail closed). AWS has no error for this case. Clients
/// retry this one.
fn unrecorded(
    error: AuditError,
    protocol: Protocol,
    request_id: RequestId,
    outcome: Outcome,
    started: Instant,
) -> (Response<Bytes>, Outcome) {
    tracing::warn!(%error, "a request is refused because it cannot be recorded");
    let answer = respond(Err(Failure::internal(protocol, request_id)), protocol, outcome);
    log(&answer, started);
    answer
}

#[cfg(test)]
mod tests;
