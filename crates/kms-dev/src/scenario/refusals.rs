//! Tells the refusals that a program also gets without a fault from those that a fault has caused.
//!
//! A Region decides as it would without faults, until a step changes what it has. But a fault in another Region may have
//! driven the program there. In both cases a refusal is the program's own only if an undisturbed call got a like one.

use super::requests::Request;
use super::{Action, Scenario, Timed};
use crate::chaos_socket::ChaosRequest;
use crate::record::{Call, Leg, Outcome};
use kms_failover::KeyUse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The answer to a call with `DryRun` that would have succeeded.
const DRY_RUN: &str = "DryRunOperationException";
/// Errors about the data of one call, which every Region gives for the same call.
const MALFORMED: [&str; 2] = ["InvalidCiphertextException", "ValidationException"];
/// Errors about the data of one call, unless an alias names another key.
const NOT_VERIFIED: [&str; 2] = ["KMSInvalidSignatureException", "KMSInvalidMacException"];

/// What the program gets without a fault.
#[derive(Debug, Default)]
pub(super) struct Baseline<'a> {
    first_step: Duration,
    /// When a Region first loses its disk, or its keys move.
    first_change: Option<Duration>,
    faults: &'a [Timed],
    /// The encryption contexts with which a use got an error code.
    refused: BTreeMap<(&'a KeyUse, &'a str), BTreeSet<u64>>,
    /// The uses and encryption contexts that have succeeded.
    served: BTreeSet<(&'a KeyUse, u64)>,
    /// The uses and digests of calls that may have taken effect without an answer.
    unanswered: BTreeSet<(&'a KeyUse, u64)>,
}

impl<'a> Baseline<'a> {
    pub(super) fn of(scenario: &'a Scenario, calls: &'a [Call]) -> Self {
        let lost_disks = scenario.faults.iter().filter(|timed| matches!(timed.fault, ChaosRequest::DestroyDisk { .. }));
        let changes = scenario.actions.iter().filter(|(_, action)| *action != Action::Restart);
        let mut baseline = Self {
            first_step: scenario.first_step(),
            first_change: lost_disks.map(|timed| timed.at).chain(changes.map(|(at, _)| *at)).min(),
            faults: &scenario.faults,
            ..Self::default()
        };

        let unanswered = calls.iter().filter(|call| may_have_taken_effect(call));
        baseline.unanswered = unanswered.map(|call| (&*call.usage, call.digest)).collect();
        for call in calls.iter().filter(|call| call.is_of_program()) {
            baseline.add(call);
        }
        baseline
    }

    fn add(&mut self, call: &'a Call) {
        if call.has_succeeded() {
            self.served.insert((&call.usage, call.context));
        } else if let Outcome::Refused(error) = &call.outcome
            && self.is_undisturbed(call)
        {
            self.refused.entry((&call.usage, &error.code)).or_default().insert(call.context);
        }
    }

    /// Returns whether no step can have influenced the decision about a call.
    fn is_undisturbed(&self, call: &'a Call) -> bool {
        if call.ended < self.first_step {
            return true;
        }

        let mut struck = self.faults.iter().filter(|timed| timed.at <= call.ended).filter_map(Timed::region);
        struck.all(|region| region == call.answered_by.as_str())
            && self.first_change.is_none_or(|change| call.ended < change)
            && !self.unanswered.contains(&(&*call.usage, call.digest))
    }

    /// Returns whether a request has ended in a refusal that the program also gets without the fault.
    pub(super) fn expects(&self, request: &Request<'a>) -> bool {
        let call = request.last();
        let Outcome::Refused(error) = &call.outcome else { return false };
        let has_stayed = request.first.region == call.region;
        if error.code == DRY_RUN || call.ended < self.first_step || has_stayed && self.is_undisturbed(call) {
            return true;
        }

        // The agent repeats a call faithfully. A program's own failover may drop the context, for example.
        let is_malformed = MALFORMED.contains(&error.code.as_str());
        if is_malformed && has_stayed && call.leg == Leg::ToAgent {
            return true;
        }

        let Some(contexts) = self.refused.get(&(&*call.usage, error.code.as_str())) else { return false };
        let is_always_refused =
            contexts.contains(&call.context) && !self.served.contains(&(&*call.usage, call.context));
        is_malformed || NOT_VERIFIED.contains(&error.code.as_str()) || is_always_refused
    }
}

/// Returns whether a call may have changed something without its answer, so that its repetition finds the work done.
const fn may_have_taken_effect(call: &Call) -> bool {
    matches!(call.outcome, Outcome::Closed | Outcome::Abandoned)
}
