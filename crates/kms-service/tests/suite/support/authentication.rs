//! Callers, made in the only way that the service offers: by the record of a call.

use super::region;
use super::sources::TestClock;
use kms_audit::{AuditError, Operation, Outcome, Priority, Record};
use kms_service::{AuditSink, CallLog, Caller, Identity, Origin, PortFuture, RequestId};
use std::sync::Arc;

#[derive(Debug)]
struct Discarding;

impl AuditSink for Discarding {
    fn check(&self, _: Priority) -> Result<(), AuditError> {
        Ok(())
    }

    fn keep_draft(&self, _: Record) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn record(&self, _: Record, _: Priority) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

pub(crate) fn authenticate(identity: Arc<Identity>, request_id: RequestId, origin: Origin) -> Caller {
    let log = Arc::new(CallLog::new(Arc::new(Discarding), Arc::new(TestClock::new()), region("us-east-1")));
    let mut record = log.begin(Priority::Request, request_id, Operation::kms("Test"), Outcome::Success);
    record.origin = origin;
    record.authenticated(identity)
}
