//! The audit record of one call, filled in from its arrival to its answer. The AWS protocols and gRPC both use it.

use crate::audit::{AuditDecision, audit_uuid};
use crate::caller::CallElsewhere;
use crate::draft::Draft;
use crate::overload::{Refusal, Verdict};
use crate::{AuditDetails, AuditSink, Caller, CallerName, Clock, Collected, Identity, Origin, Refusals, RequestId};
use kms_audit::{
    ApiCall, AuditError, Elements, Operation, Outcome, Priority, Record, RequestOrigin, Requester, Resource,
    ServiceRecord, Tls, derived_id,
};
use kms_types::{OperatorName, RegionName, SerialNumber};
use std::sync::Arc;
use std::time::Duration;

/// The outcome in a draft. The log gets a draft only in place of the call's own record.
const INTERRUPTED: Outcome<'static> = Outcome::Failure {
    code: "Interrupted",
    message: "The node ended or the audit log failed before the request was recorded; it may have taken effect.",
};

/// The outcome in the draft for a second Region.
const INTERRUPTED_ELSEWHERE: Outcome<'static> = Outcome::Failure {
    code: "Interrupted",
    message: "The request to another Region timed out or was interrupted; it may have taken effect.",
};

/// Records the calls of one Region in its audit log.
#[derive(Debug)]
pub struct CallLog {
    sink: Arc<dyn AuditSink>,
    clock: Arc<dyn Clock>,
    region: RegionName,
    refusals: Refusals,
}

/// The record of one call. Unknown values are recorded as unknown. A call that is dropped before [`CallRecord::finish`],
/// because its client went away or it took too long, is recorded as well.
#[derive(Debug)]
pub struct CallRecord {
    log: Arc<CallLog>,
    priority: Priority,
    request_id: RequestId,
    identity: Option<Arc<Identity>>,
    details: Arc<AuditDetails>,
    is_finished: bool,
    delay: Duration,
    unanswered: Outcome<'static>,
    /// The called operation; until it is known, the one that the caller claims.
    pub operation: Operation<'static>,
    /// Where the call came from.
    pub origin: Origin,
    /// The requested host. Recorded for TLS connections only, like in CloudTrail.
    pub host: String,
    /// The access key that an unauthenticated call names.
    pub claimed_access_key: Option<String>,
    /// The name of the operator who calls, and the serial number of the certificate.
    pub operator: Option<(OperatorName, SerialNumber)>,
    /// The recorded part of the request.
    pub parameters: Elements<'static>,
    /// The recorded part of the response.
    pub response: Elements<'static>,
}

impl CallLog {
    /// Records calls of a Region in `sink`.
    #[must_use]
    pub fn new(sink: Arc<dyn AuditSink>, clock: Arc<dyn Clock>, region: RegionName) -> Self {
        Self { sink, clock, region, refusals: Refusals::default() }
    }

    /// Returns the counts of unauthenticated and throttled calls. Their times are those of [`Clock::running`].
    #[must_use]
    pub const fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// Checks whether a call could be recorded now. To be called before the work, so that nothing is done that cannot be
    /// recorded.
    ///
    /// # Errors
    /// [`AuditError`] with the reason.
    pub fn check(&self, priority: Priority) -> Result<(), AuditError> {
        self.sink.check(priority)
    }

    /// Begins the record of a call that has just arrived.
    /// `unanswered` is the outcome if the call is dropped before its answer.
    #[must_use]
    pub fn begin(
        self: &Arc<Self>,
        priority: Priority,
        request_id: RequestId,
        operation: Operation<'static>,
        unanswered: Outcome<'static>,
    ) -> CallRecord {
        CallRecord {
            log: Arc::clone(self),
            priority,
            request_id,
            identity: None,
            details: Arc::default(),
            is_finished: false,
            delay: Duration::ZERO,
            unanswered,
            operation,
            origin: Origin::default(),
            host: String::new(),
            claimed_access_key: None,
            operator: None,
            parameters: Elements::new(),
            response: Elements::new(),
        }
    }
}

impl CallRecord {
    /// Sets the authenticated principal. Returns it as the caller of this request, whose details the record collects.
    #[must_use]
    pub fn authenticated(&mut self, identity: Arc<Identity>) -> Caller {
        self.identity = Some(Arc::clone(&identity));
        self.begin_draft();

        let (origin, details) = (self.origin.clone(), Arc::clone(&self.details));
        Caller { identity, request_id: self.request_id, origin, details }
    }

    /// Keeps a draft of this record on stable storage if the call can change something. An operator's call does this before
    /// its work. For a principal's, the service does it after the authorisation.
    ///
    /// # Errors
    /// [`AuditError`] when the draft is not durable. The call must change nothing then.
    pub async fn keep_draft(&self) -> Result<(), AuditError> {
        self.begin_draft();
        self.details.keep_draft(None).await
    }

    /// Gives the details what a draft needs of this record.
    fn begin_draft(&self) {
        if self.operation.read_only {
            return;
        }

        self.details.draft.get_or_init(|| Box::new(Draft::of(self.copy()).into()));
    }

    /// Returns who has called, from where and with which parameters. Dropping the copy records nothing.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self {
            log: Arc::clone(&self.log),
            priority: self.priority,
            request_id: self.request_id,
            identity: self.identity.clone(),
            // The details may own this copy.
            details: Arc::default(),
            is_finished: true,
            delay: Duration::ZERO,
            unanswered: self.unanswered,
            operation: self.operation.clone(),
            origin: self.origin.clone(),
            host: self.host.clone(),
            claimed_access_key: None,
            operator: self.operator.clone(),
            parameters: self.parameters.clone(),
            response: Elements::new(),
        }
    }

    /// Returns the record of an event that this call has caused. It names the caller and the request.
    #[must_use]
    pub fn record_of_event(&self, event: &ServiceRecord<'_>) -> Record {
        event.record_for(&self.log.region, self.requester(&self.address()))
    }

    /// Returns the record of this call for the case that it gets no other, and the log for it.
    pub(crate) fn to_draft(&self, collected: &Collected) -> (Record, Arc<dyn AuditSink>) {
        (self.with_details(INTERRUPTED, collected), Arc::clone(&self.log.sink))
    }

    /// Returns the record for the second Region for the case that this call does not succeed, and the log for it.
    pub(crate) fn to_draft_elsewhere(&self, call: &CallElsewhere) -> (Record, Arc<dyn AuditSink>) {
        (self.record_elsewhere(call, INTERRUPTED_ELSEWHERE, &Elements::new()), Arc::clone(&self.log.sink))
    }

    /// Returns whether the caller is authenticated.
    #[must_use]
    pub const fn is_authenticated(&self) -> bool {
        self.identity.is_some()
    }

    /// Returns the ID of the request.
    #[must_use]
    pub const fn request_id(&self) -> RequestId {
        self.request_id
    }

    /// Returns what collects the details of the work for the record.
    #[must_use]
    pub const fn details(&self) -> &Arc<AuditDetails> {
        &self.details
    }

    /// Returns how long the answer of a finished call must be held back, because it is one of a flood of refusals.
    #[must_use]
    pub const fn delay(&self) -> Duration {
        self.delay
    }

    /// Records the outcome and returns once the record is on stable storage. In a flood of unauthenticated or throttled
    /// calls, most of them are only counted.
    ///
    /// # Errors
    /// [`AuditError`] when the call is not recorded. Then the caller must not get its answer.
    pub async fn finish(&mut self, outcome: Outcome<'_>) -> Result<(), AuditError> {
        // The second Region's record is stored first, so that every successful call has one. If that fails, `drop` records
        // the call as unanswered.
        if outcome == Outcome::Success
            && let Some(call) = self.details.read(|collected| collected.call_elsewhere.clone())
        {
            let record = self.record_elsewhere(&call, outcome, &call.response);
            self.details.replace_draft_elsewhere();
            self.log.sink.pass_on(&call.key.region, &record).await?;
        }

        self.is_finished = true;
        if let Some(verdict) = self.judge_refusal(outcome) {
            self.delay = verdict.delay;
            if !verdict.is_recorded {
                return Ok(());
            }
        }
        self.log.sink.record(self.to_record(outcome), self.priority).await
    }

    fn record_elsewhere(&self, call: &CallElsewhere, outcome: Outcome<'_>, response: &Elements<'_>) -> Record {
        let address = self.address();
        let Requester { request_id, identity, origin } = self.requester(&address);
        let key = &call.key;
        ApiCall {
            event_id: derived_id(&[request_id.as_bytes(), key.region.as_str().as_bytes()]),
            request_id,
            time: self.log.clock.now(),
            operation: call.operation.into(),
            identity,
            origin: RequestOrigin { tls: None, ..origin },
            outcome,
            parameters: &call.parameters,
            response,
            additional: &Elements::new(),
            resources: &[Resource { arn: &key.to_string(), account: key.account }],
            recipient: Some(key.account),
            decision: None,
            control_log_index: None,
        }
        .record(&key.region)
    }

    fn address(&self) -> String {
        self.origin.source_ip.map(|address| address.to_string()).unwrap_or_default()
    }

    fn requester<'a>(&'a self, address: &'a str) -> Requester<'a> {
        let identity = match (&self.operator, &self.identity) {
            (Some((name, serial)), _) => {
                kms_audit::Identity::Operator { name: name.as_str(), serial: Some(serial.as_str()) }
            }
            (None, Some(identity)) => identity.in_audit(),
            (None, None) => kms_audit::Identity::Unknown { access_key_id: self.claimed_access_key.as_deref() },
        };
        let origin = RequestOrigin {
            address,
            user_agent: self.origin.user_agent.as_deref().unwrap_or_default(),
            tls: self.origin.tls.as_ref().map(|tls| Tls {
                version: tls.version,
                cipher_suite: &tls.cipher_suite,
                host: &self.host,
            }),
        };
        Requester { request_id: audit_uuid(self.request_id), identity, origin }
    }

    /// Decides about a call that was refused before it had any effect. Returns `None` for every other call.
    fn judge_refusal(&self, outcome: Outcome<'_>) -> Option<Verdict> {
        let Outcome::Failure { code, .. } = outcome else { return None };
        if self.operator.is_some() {
            return None;
        }

        let refusal = match &self.identity {
            Some(identity) => {
                let cause = self.details.read(|collected| collected.throttled)?;
                Refusal::Throttled(CallerName::of(identity), cause)
            }
            None => Refusal::Unauthenticated { address: self.origin.source_ip, code },
        };
        Some(self.log.refusals.judge(refusal, self.log.clock.running()))
    }

    fn to_record(&self, outcome: Outcome<'_>) -> Record {
        self.details.replace_draft();
        self.details.read(|collected| self.with_details(outcome, collected))
    }

    fn with_details(&self, outcome: Outcome<'_>, collected: &Collected) -> Record {
        let decision = collected.decision.as_ref().map(AuditDecision::of);
        let new_key = collected.undecided.as_ref().and_then(|subject| subject.new_key.as_ref());
        let new_key = new_key.filter(|key| !collected.resources.contains(key));
        let resources = collected.resources.iter().chain(new_key);
        let resources = resources.map(|(arn, account)| Resource { arn, account: *account });
        let address = self.address();
        let Requester { request_id, identity, origin } = self.requester(&address);
        ApiCall {
            event_id: audit_uuid(self.request_id.event_id()),
            request_id,
            time: self.log.clock.now(),
            operation: self.operation.clone(),
            identity,
            origin,
            outcome,
            parameters: &self.parameters,
            response: &self.response,
            additional: &collected.additional(),
            resources: &resources.collect::<Vec<_>>(),
            recipient: self.identity.as_ref().map(|identity| identity.account),
            decision: decision.as_ref().map(AuditDecision::view),
            control_log_index: collected.control_log_index,
        }
        .record(&self.log.region)
    }
}

impl Drop for CallRecord {
    fn drop(&mut self) {
        if !self.is_finished && self.judge_refusal(self.unanswered).is_none_or(|verdict| verdict.is_recorded) {
            // The call itself queues the record, and no caller is left to wait for it.
            drop(self.log.sink.record(self.to_record(self.unanswered), self.priority));
        }
    }
}
