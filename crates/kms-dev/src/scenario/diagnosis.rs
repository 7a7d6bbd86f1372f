//! Says why a request was lost, and what repairs that.

use super::catalogue::Catalogue;
use super::connections::Wait;
use super::losses::Loss;
use super::requests::Request;
use crate::faults::in_words;
use crate::record::{Leg, Outcome};
use kms_failover::Cause;
use kms_types::RegionName;
use serde::Serialize;
use std::time::Duration;

const FAIL_OVER: &str = "Repeat a failed call in another Region, or put the agent in front (--agent).";

/// Why requests were lost.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Diagnosis {
    pub(super) cause: String,
    pub(super) repair: String,
}

impl Diagnosis {
    fn new(cause: String, repair: &str) -> Self {
        Self { cause, repair: repair.to_owned() }
    }
}

impl From<Cause> for Diagnosis {
    fn from(cause: Cause) -> Self {
        Self { cause: cause.to_string(), repair: cause.repair() }
    }
}

/// Explains a lost request, which `local` would have served.
pub(super) fn of_loss(
    loss: Loss,
    request: &Request<'_>,
    local: &RegionName,
    catalogue: &Catalogue,
    limit: Duration,
) -> Diagnosis {
    let failure = format!("One of the job's identical calls failed in {}", request.first.region);
    match loss {
        Loss::Unserved => of_unserved(request, local, catalogue, limit),
        Loss::FewerSuccesses => Diagnosis::new(
            format!("{failure}, and that run had fewer successes than a run without a failure."),
            "Repeat a failed call in another Region. If the runs differ in their work, give each record its own encryption context.",
        ),
        Loss::NothingToCompare => Diagnosis::new(
            format!("{failure}, and no run without a failure shows how many successes the job needs."),
            "Give each record its own encryption context, judge shorter runs with --repeat, or put the agent in front (--agent).",
        ),
    }
}

/// Explains lost connections by the one that has waited longest.
pub(super) fn of_connection(wait: &Wait, limit: Duration) -> Diagnosis {
    let region = &wait.region;
    let within = in_words(limit);
    if wait.length() > limit {
        let repair =
            "Give the client a shorter connect timeout, and then call another Region. The agent (--agent) does both.";
        return Diagnosis::new(format!("A connection to {region} waited for more than {within}."), repair);
    }
    Diagnosis::new(
        format!("A connection to {region} did not complete, and no call succeeded within {within}."),
        FAIL_OVER,
    )
}

/// Explains a request that was not served in time. The key comes first, because no change of the program helps then.
fn of_unserved(request: &Request<'_>, local: &RegionName, catalogue: &Catalogue, limit: Duration) -> Diagnosis {
    let last = request.last();
    let region = &request.first.region;
    let within = in_words(limit);

    // A throttled call needs no other Region, only a repetition.
    if request.repetitions.is_empty() && matches!(&last.outcome, Outcome::Failed(error) if error.is_throttling()) {
        let cause = format!("{region} throttled the call, and no repetition was seen.");
        return Diagnosis::new(cause, "Let the SDK retry, or repeat the call in another Region.");
    }
    if let Some(cause) = request.first.usage.keys.iter().find_map(|key| catalogue.obstacle(key, local)) {
        return cause.into();
    }

    if request.calls().any(|call| call.ended.saturating_sub(call.began) > limit) {
        let repair = "Give the client a shorter timeout, and then call another Region. The agent (--agent) does both.";
        return Diagnosis::new(format!("A call to {region} hung for more than {within}."), repair);
    }
    for call in request.calls().filter(|call| call.has_failed() && call.answered_by != *local) {
        if let Some(code) = &call.refusal_to_agent {
            return Cause::Refused { region: call.answered_by.to_string(), code: code.to_string() }.into();
        }
    }
    if let Outcome::Refused(error) = &last.outcome
        && (request.length() <= limit || last.answered_by != *local)
    {
        return Cause::Refused { region: last.answered_by.to_string(), code: error.code.clone() }.into();
    }

    let Some(error) = request.calls().find_map(|call| call.error()) else {
        return Diagnosis::new(format!("The program ended while it waited for {region}."), FAIL_OVER);
    };
    if last.leg == Leg::ToAgent {
        let repair = "Read the agent's error message. It cannot fail over a change, or a key that no other Region has.";
        return Diagnosis::new(format!("The agent could not fail over from {region}: {error}."), repair);
    }
    if request.calls().all(|call| call.region == *region) {
        let sequel = if request.is_of_loop { "" } else { ", and went to no other Region" };
        return Diagnosis::new(format!("The call failed in {region} with {error}{sequel}."), FAIL_OVER);
    }
    let repair = "Shorten the timeouts and the pauses between attempts, and try every Region that has the key.";
    Diagnosis::new(format!("The call went to other Regions, but none served it within {within}."), repair)
}
