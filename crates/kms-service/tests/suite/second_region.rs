//! The audit record that the second Region of `ReplicateKey` and `UpdatePrimaryRegion` gets, for each outcome of the call.

use super::support::{ACCOUNT, Cluster, Link, TestClock, region};
use kms_audit::{AuditError, Operation, Outcome, Priority, Record, Uuid};
use kms_service::operations::replicate_key::ReplicateKeyRequest;
use kms_service::operations::update_primary_region::UpdatePrimaryRegionRequest;
use kms_service::{AuditSink, Authenticated, CallLog, Identity, KmsError, PortFuture, RequestId};
use kms_types::{AccountId, Partition, RegionName};
use std::sync::{Arc, Mutex};

const A: &str = "us-east-1";
const B: &str = "eu-west-1";
const C: &str = "ap-southeast-1";

/// What a call does with the record for B.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    KeepDraft,
    DiscardDraft,
    SendInterrupted,
    SendSuccess,
}

#[derive(Debug, Default)]
struct Steps(Mutex<Vec<Step>>);

impl Steps {
    fn note(&self, to: &RegionName, step: Step) -> PortFuture<'_, Result<(), AuditError>> {
        assert_eq!(*to, region(B));
        self.0.lock().unwrap().push(step);
        Box::pin(std::future::ready(Ok(())))
    }
}

impl AuditSink for Steps {
    fn check(&self, _: Priority) -> Result<(), AuditError> {
        Ok(())
    }

    fn record(&self, _: Record, _: Priority) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn keep_draft(&self, _: Record) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn pass_on(&self, to: &RegionName, record: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        let is_interrupted = str::from_utf8(record.body()).unwrap().contains(r#""errorCode":"Interrupted""#);
        self.note(to, if is_interrupted { Step::SendInterrupted } else { Step::SendSuccess })
    }

    fn keep_draft_for(&self, to: &RegionName, _: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        self.note(to, Step::KeepDraft)
    }

    fn discard_draft_for(&self, to: &RegionName, _: Uuid) {
        drop(self.note(to, Step::DiscardDraft));
    }
}

/// Makes a call from its arrival to its answer.
async fn steps_of<T, R>(request: T, operation: impl AsyncFnOnce(Authenticated<T>) -> Result<R, KmsError>) -> Vec<Step> {
    let steps = Arc::new(Steps::default());
    let log = Arc::new(CallLog::new(Arc::<Steps>::clone(&steps), Arc::new(TestClock::new()), region(A)));
    let failure = Outcome::Failure { code: "Failed", message: "" };
    let mut record = log.begin(Priority::Request, RequestId::from_random([7; 16]), Operation::kms("Test"), failure);

    let arn = format!("arn:aws:iam::{ACCOUNT}:user/admin");
    let identity = Identity::bootstrap(Partition::Aws, &arn, AccountId::parse(ACCOUNT).unwrap(), true, None);
    let result = operation(Authenticated { caller: record.authenticated(Arc::new(identity)), request }).await;
    record.finish(if result.is_ok() { Outcome::Success } else { failure }).await.unwrap();
    drop(record);

    steps.0.lock().unwrap().clone()
}

async fn replicate(cluster: &Cluster, key_id: &str) -> Vec<Step> {
    let request = ReplicateKeyRequest {
        key_id: key_id.to_owned(),
        replica_region: region(B),
        policy: None,
        bypass_policy_lockout_safety_check: None,
        description: None,
        tags: Vec::new(),
    };
    steps_of(request, async |request| cluster.at(A).replicate_key(request).await).await
}

async fn move_key(cluster: &Cluster, key_id: &str) -> Vec<Step> {
    let request = UpdatePrimaryRegionRequest { key_id: key_id.to_owned(), primary_region: region(B) };
    steps_of(request, async |request| cluster.at(A).update_primary_region(request).await).await
}

#[tokio::test]
async fn a_successful_call_replaces_its_draft_and_a_refused_one_has_none() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A]).await;
    assert_eq!(move_key(&cluster, &key_id).await, []);

    assert_eq!(replicate(&cluster, &key_id).await, [Step::KeepDraft, Step::SendSuccess]);
    cluster.settle().await;
    assert_eq!(replicate(&cluster, &key_id).await, []);
    assert_eq!(move_key(&cluster, &key_id).await, [Step::KeepDraft, Step::SendSuccess]);
}

#[tokio::test]
async fn a_call_with_an_unknown_outcome_sends_its_draft() {
    let cluster = Cluster::new(&[A, B, C]);
    let alone = cluster.key_in(&[A]).await;
    let replicated = cluster.key_in(&[A, B]).await;

    cluster.set_link(A, Link::Deaf);
    assert_eq!(replicate(&cluster, &alone).await, [Step::KeepDraft, Step::SendInterrupted]);
    assert_eq!(move_key(&cluster, &replicated).await, [Step::KeepDraft, Step::SendInterrupted]);

    cluster.set_link(A, Link::Up);
    cluster.settle().await;
    assert_eq!(replicate(&cluster, &alone).await, [Step::SendSuccess], "the repetition proposes nothing");
}

#[tokio::test]
async fn a_proposal_that_was_not_sent_discards_its_draft() {
    let cluster = Cluster::new(&[A, B, C]);
    let key_id = cluster.key_in(&[A]).await;

    cluster.set_link(A, Link::Away);
    assert_eq!(replicate(&cluster, &key_id).await, [Step::KeepDraft, Step::DiscardDraft]);
}
