//! The record of a program's calls, from which a scenario judges it. It has digests of their contents, never plaintext.

pub(crate) mod aws;
mod content;

pub(crate) use content::Content;

use kms_failover::KeyUse;
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Most recorded calls. They take about 400 MB.
pub(crate) const CALLS_MAX: usize = 2_000_000;

/// A call as a proxy saw it. Times count from the beginning of the scenario, and are zero before it.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) leg: Leg,
    /// The Region that it was meant for.
    pub(crate) region: RegionName,
    /// The Region whose answer it got. The agent may have asked another one.
    pub(crate) answered_by: RegionName,
    /// The code with which that Region has refused the agent. The program may get the local Region's error instead.
    pub(crate) refusal_to_agent: Option<Box<str>>,
    pub(crate) usage: Arc<KeyUse>,
    /// See [`Content::digest`].
    pub(crate) digest: u64,
    /// See [`Content::context`].
    pub(crate) context: u64,
    pub(crate) marks: SdkMarks,
    /// How often the program had been started.
    pub(crate) run: u32,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    pub(crate) outcome: Outcome,
    /// Whether a fault for clients has struck it.
    pub(crate) is_struck: bool,
}

/// Who has called whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leg {
    /// The program has called a Region's own endpoint.
    ToRegion,
    /// The program has called the endpoint of all Regions.
    ToSharedEndpoint,
    /// The program has called the agent.
    ToAgent,
    /// The agent has called a Region, for the program's call with this index.
    FromAgent(usize),
}

/// What an AWS SDK says about its own repetitions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SdkMarks {
    /// A digest of the ID that all attempts of a call share.
    pub(crate) invocation: Option<u64>,
    pub(crate) is_retry: bool,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The client still waits.
    Pending,
    Succeeded,
    /// With an error that another attempt in that Region would get too.
    Refused(ErrorCode),
    /// With throttling or a server error.
    Failed(ErrorCode),
    /// The connection was closed without an answer.
    Closed,
    /// The client has stopped waiting.
    Abandoned,
}

/// AWS's code of an error, with its HTTP status unless the call used gRPC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorCode {
    pub(crate) code: String,
    pub(crate) status: Option<u16>,
}

impl ErrorCode {
    pub(crate) fn is_throttling(&self) -> bool {
        self.code.starts_with("Throttling")
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "{} ({status})", self.code),
            None => write!(f, "{} (gRPC)", self.code),
        }
    }
}

impl Call {
    pub(crate) const fn is_of_program(&self) -> bool {
        !matches!(self.leg, Leg::FromAgent(_))
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.outcome == Outcome::Succeeded
    }

    pub(crate) fn is_of_kms(&self) -> bool {
        kms_types::KmsOperation::parse(self.usage.operation).is_some()
    }

    pub(crate) fn is_health_check(&self) -> bool {
        self.usage.operation == "DescribeKey" || self.usage.operation.starts_with("List")
    }

    /// Returns whether it has ended without a decision of a Region.
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_) | Outcome::Closed | Outcome::Abandoned)
    }

    /// Returns the error of a call that has ended with one.
    pub(crate) fn error(&self) -> Option<String> {
        match &self.outcome {
            Outcome::Refused(error) | Outcome::Failed(error) => Some(error.to_string()),
            Outcome::Closed => Some("no answer: the connection was closed".to_owned()),
            Outcome::Abandoned => Some("no answer: the program stopped waiting".to_owned()),
            Outcome::Pending | Outcome::Succeeded => None,
        }
    }
}

/// What a proxy knows of a call when it arrives.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) leg: Leg,
    /// The ID of the access key, or the holder of the certificate.
    pub(crate) credential: String,
    pub(crate) operation: &'static str,
    pub(crate) content: Content,
    pub(crate) marks: SdkMarks,
}

/// The calls so far, and the scenario's clock.
#[derive(Debug, Default)]
pub(crate) struct Record {
    /// `None` unless a scenario runs.
    open: Mutex<Option<Calls>>,
    /// The user or role of each credential.
    callers: Mutex<BTreeMap<String, String>>,
    origin: OnceLock<Instant>,
    has_call: CancellationToken,
}

#[derive(Debug, Default)]
struct Calls {
    all: Vec<Call>,
    uses: BTreeSet<Arc<KeyUse>>,
    run: u32,
}

/// A call in progress. If it is dropped without an end, the client has given up.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    record: &'a Record,
    /// Its place in the record, if it is recorded.
    pub(crate) index: Option<usize>,
}

impl Record {
    /// Records the following calls as those of a new start of the program.
    pub(crate) fn begin_run(&self) {
        self.open.lock().get_or_insert_default().run += 1;
    }

    pub(crate) fn name_caller(&self, credential: String, caller: String) {
        self.callers.lock().insert(credential, caller);
    }

    /// Waits for the first recorded call.
    pub(crate) async fn first_call(&self) {
        self.has_call.cancelled().await;
    }

    pub(crate) fn has_call(&self) -> bool {
        self.has_call.is_cancelled()
    }

    pub(crate) fn start_clock(&self) {
        self.origin.get_or_init(Instant::now);
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.origin.get().is_some()
    }

    /// Returns the time since the beginning of the scenario.
    pub(crate) fn now(&self) -> Duration {
        self.origin.get().map(Instant::elapsed).unwrap_or_default()
    }

    /// Lets a function read the calls so far. New calls wait meanwhile.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&[Call]) -> T) -> T {
        read(self.open.lock().as_ref().map_or(&[], |calls| &calls.all))
    }

    /// Ends the recording. Returns the calls in the order of their beginning, and the time of the end.
    pub(crate) fn finish(&self) -> (Vec<Call>, Duration) {
        let mut calls = self.open.lock().take().unwrap_or_default().all;
        let now = self.now();
        calls.iter_mut().filter(|call| call.outcome == Outcome::Pending).for_each(|call| call.ended = now);
        (calls, now)
    }

    /// Records the beginning of a call. `read` runs only during a scenario, and returns `None` to leave the call out.
    pub(crate) fn begin(
        &self,
        region: &RegionName,
        is_struck: bool,
        read: impl FnOnce() -> Option<Arrival>,
    ) -> Entry<'_> {
        let is_open = self.open.lock().is_some();
        let arrival = if is_open { read() } else { None };
        Entry { record: self, index: arrival.and_then(|arrival| self.add(region, is_struck, arrival)) }
    }

    fn add(&self, region: &RegionName, is_struck: bool, arrival: Arrival) -> Option<usize> {
        let Arrival { leg, credential, operation, content, marks } = arrival;
        let caller = self.callers.lock().get(&credential).cloned().unwrap_or(credential);
        let usage = KeyUse { caller, keys: content.keys, operation };

        let mut open = self.open.lock();
        let calls = open.as_mut().filter(|calls| calls.all.len() < CALLS_MAX)?;
        let usage = calls.uses.get(&usage).cloned().unwrap_or_else(|| Arc::new(usage));
        calls.uses.insert(Arc::clone(&usage));

        let began = self.now();
        calls.all.push(Call {
            leg,
            region: region.clone(),
            answered_by: region.clone(),
            refusal_to_agent: None,
            usage,
            digest: content.digest,
            context: content.context,
            marks,
            run: calls.run,
            began,
            ended: began,
            outcome: Outcome::Pending,
            is_struck,
        });
        self.has_call.cancel();
        Some(calls.all.len() - 1)
    }
}

impl Entry<'_> {
    /// Records what the client gets. Only the first end counts.
    pub(crate) fn end(&mut self, outcome: Outcome) {
        let Some(index) = self.index.take() else { return };
        let mut open = self.record.open.lock();
        let Some(Calls { all, .. }) = open.as_mut() else { return };
        let Some(call) = all.get_mut(index) else { return };
        call.outcome = outcome;
        call.ended = self.record.now();

        let region = call.region.clone();
        let refusal = if let Outcome::Refused(error) = &call.outcome { Some(error.code.as_str().into()) } else { None };
        if let Leg::FromAgent(of_program) = call.leg
            && !call.has_failed()
            && let Some(waiting) = all.get_mut(of_program).filter(|call| call.outcome == Outcome::Pending)
        {
            waiting.answered_by = region;
            waiting.refusal_to_agent = refusal;
        }
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.end(Outcome::Abandoned);
    }
}
