//! Judges a program by two witnesses: its own answer, and its calls. It has no effects.

use super::answers::{Answer, Answers};
use super::evidence::{self, Lack};
use super::key_uses::{self, KeyUseStatistics};
use super::observed::{Exit, Observed, Return};
use super::{Expect, Mode, Scenario, Subject};
use crate::chaos_socket::ChaosRequest;
use crate::faults::in_words;
use crate::gates::Blockade;
use crate::record::Leg;
use kms_client::text::counted;
use kms_drill::page::Tone;
use kms_drill::verdict::Promise;
use kms_types::RegionName;
use std::collections::BTreeSet;

const NO_ANSWER: &str = "The program gave no answer of its own.";
const ADD_ANSWER: &str =
    "Add --probe URL for a service, --check COMMAND for a worker, --repeat for a job, or --wait for a test suite.";
const ALLOW_LOSSES: &str =
    "Repair the lost calls. If the program is meant to ride them out, as a cache is, add --allow-lost-calls.";
const ALLOW_START: &str = "If the program is sound and only starts slowly, raise `start_within` in the scenario's file. \
    If its port opens before it takes work, probe it with a command, and add a --check of that work.";
/// The limit of every pass.
pub(super) const UNSEEN_WORK: &str =
    "Work that the program drops without a call to KMS was seen only if its own answer covers that work.";

/// The result of a run.
#[derive(Clone, Debug)]
pub(super) struct Judgement {
    pub(super) tone: Tone,
    pub(super) answer: Answer,
    /// Whether a fault could not strike the program, because that uses the shared endpoint.
    pub(super) is_out_of_reach: bool,
    /// The program passes only if all of them were tried and kept.
    pub(super) expectations: Vec<Promise>,
    pub(super) uses: Vec<KeyUseStatistics>,
    /// What the verdict rests on.
    pub(super) observed: Vec<String>,
    /// What a further run needs for a pass.
    pub(super) advice: Vec<&'static str>,
    /// What the verdict assumes, or cannot see.
    pub(super) notes: Vec<String>,
}

/// Returns the verdict of a run that has met its faults. The calls can convict a program, and only its answer can acquit it.
const fn table(answer: Answer, has_lost_calls: bool) -> Tone {
    match (answer, has_lost_calls) {
        (Answer::Bad, _) | (Answer::None, true) => Tone::Broken,
        (Answer::Good, false) => Tone::Kept,
        (Answer::Good, true) | (Answer::None, false) => Tone::Untried,
    }
}

pub(super) fn judge(scenario: &Scenario, subject: &Subject, seen: &Observed) -> Judgement {
    let uses = key_uses::count(scenario, subject.mode, seen);
    let evidence = evidence::judge(scenario, subject, seen);
    let lack = evidence.as_ref().err();
    let answers = Answers::of(scenario, subject, seen);
    let answer = answers.overall();
    let calls = judge_calls(&scenario.expect, subject, &uses);
    let options = judge_options(&scenario.expect, seen);

    let is_complete = lack.is_none() && answers.asked.iter().all(|asked| asked.tried);
    let tone = match table(answer, calls.is_broken()) {
        _ if options.iter().any(Promise::is_broken) => Tone::Broken,
        Tone::Kept if !is_complete => Tone::Untried,
        tone => tone,
    };

    let observed = observations(tone, &answers, &calls, &options, lack, unseen(scenario, seen));
    let advice = advice(subject, &answers, &calls, lack, seen);

    let meets_steps = "The program meets every step";
    let mut expectations = vec![match &evidence {
        Ok(finding) => Promise::judged(meets_steps, true, finding),
        Err(lack) => Promise::not_tried(meets_steps, &lack.finding),
    }];
    for promise in std::iter::once(calls).chain(answers.asked).chain(options) {
        let is_vacuous = promise.kept && lack.is_some();
        expectations.push(if is_vacuous { Promise::not_tried(promise.promise, promise.finding) } else { promise });
    }
    expectations.push(answers.exits);
    if answer == Answer::None {
        expectations.push(Promise::not_tried("It reports on its work", NO_ANSWER));
    }

    let is_out_of_reach = lack.is_some_and(|lack| lack.is_out_of_reach);
    Judgement { tone, answer, is_out_of_reach, expectations, uses, observed, advice, notes: notes(scenario, seen) }
}

pub(super) fn lost(uses: &[KeyUseStatistics]) -> usize {
    uses.iter().map(|usage| usage.lost).sum()
}

fn judge_calls(expect: &Expect, subject: &Subject, uses: &[KeyUseStatistics]) -> Promise {
    let requests: usize = uses.iter().map(|usage| usage.requests).sum();
    let lost = lost(uses);
    let finding = format!("It lost {lost} of {} to KMS.", counted(requests, "request"));
    if subject.allows_lost_calls {
        return Promise::judged("It may lose requests", true, finding);
    }

    let mut promise = format!("Every request is served within {}", in_words(expect.longest_gap));
    if expect.lost_requests > 0 {
        promise += &format!(", except at most {}", expect.lost_requests);
    }
    Promise::judged(promise, lost <= expect.lost_requests, finding)
}

/// Returns the findings of both witnesses, and whatever else has decided.
fn observations(
    tone: Tone,
    answers: &Answers,
    calls: &Promise,
    options: &[Promise],
    lack: Option<&Lack>,
    unseen: Vec<&str>,
) -> Vec<String> {
    let mut observed: Vec<String> = answers.given().iter().map(|answer| answer.finding.clone()).collect();
    if observed.is_empty() {
        observed.push(NO_ANSWER.to_owned());
    }
    observed.push(calls.finding.clone());

    let broken = options.iter().filter(|option| option.is_broken());
    observed.extend(broken.map(|option| format!("Expected: {}. {}", option.promise, option.finding)));
    observed.extend(lack.map(|lack| lack.finding.clone()));
    observed.extend(answers.asked.iter().filter(|asked| !asked.tried).map(|asked| asked.finding.clone()));
    if tone == Tone::Kept {
        observed.extend(unseen.into_iter().map(str::to_owned));
    }
    observed
}

/// Returns what a pass has not seen.
fn unseen(scenario: &Scenario, seen: &Observed) -> Vec<&'static str> {
    let mut unseen = Vec::new();
    if !scenario.faults.is_empty() && evidence::calls_during_faults(seen) == 0 {
        unseen
            .push("No call was recorded during the faults, so only the probe shows that the program has worked then.");
    }
    if seen.exits.iter().any(Exit::has_outlasted_grace) {
        unseen.push("It still ran 5 s after SIGTERM and was killed, so its exit code is unknown.");
    }
    unseen.push(UNSEEN_WORK);
    unseen
}

/// Returns every option that a sound program needs for a pass. No option excuses a bad answer.
fn advice(
    subject: &Subject,
    answers: &Answers,
    calls: &Promise,
    lack: Option<&Lack>,
    seen: &Observed,
) -> Vec<&'static str> {
    if answers.overall() == Answer::Bad {
        let has_failed_start = seen.probes.iter().any(|probe| probe.is_start && probe.error.is_some());
        return if has_failed_start { vec![ALLOW_START] } else { Vec::new() };
    }

    let mut advice: Vec<_> = lack.iter().map(|lack| lack.advice).collect();
    if subject.mode == Mode::Service && answers.asked.is_empty() {
        advice.push(ADD_ANSWER);
    } else if lack.is_none() && answers.asked.iter().any(|asked| !asked.tried) {
        advice.push("Keep the program running until the scenario ends. For a job, add --repeat or --wait.");
    }
    if calls.is_broken() {
        advice.push(ALLOW_LOSSES);
    }
    advice
}

/// Judges what only some scenarios expect.
fn judge_options(expect: &Expect, seen: &Observed) -> Vec<Promise> {
    let mut promises = Vec::new();

    let failed = seen.of_program().filter_map(|call| call.error()).count();
    for (what, most, found) in
        [("failed call", expect.failed_calls, failed), ("repeated attempt", expect.retries, seen.retries())]
    {
        let Some(most) = most else { continue };
        promises.push(Promise::judged(
            format!("It has at most {}", counted(most, what)),
            found <= most,
            format!("It had {found}."),
        ));
    }

    if let Some(allowed) = &expect.regions {
        let used = seen.regions();
        let is_kept = used.iter().all(|region| allowed.contains(region));
        let finding =
            if used.is_empty() { "It made no call.".to_owned() } else { format!("It called {}.", list(used)) };
        promises.push(Promise::judged(format!("It calls only {}", list(allowed)), is_kept, finding));
    }

    if expect.returns {
        let is_kept = seen.came_back().is_none_or(|(_, back)| back != Return::NotYet);
        promises.push(Promise::judged("It returns to its first Region", is_kept, seen.return_in_words()));
    }
    promises
}

fn notes(scenario: &Scenario, seen: &Observed) -> Vec<String> {
    let mut notes = Vec::new();

    let refuses = |fault: &ChaosRequest| matches!(fault, ChaosRequest::Connections { blockade: Blockade::Refuse, .. });
    if scenario.faults.iter().any(|timed| refuses(&timed.fault)) {
        notes.push(
            "A call whose connection is refused reaches no Region, so only the program's own answer can show its loss. The \
             program must treat that error like a closed connection, and call another Region."
                .to_owned(),
        );
    }

    let at_shared_endpoint = seen.calls.iter().filter(|call| call.leg == Leg::ToSharedEndpoint);
    if at_shared_endpoint.map(|call| &call.region).collect::<BTreeSet<_>>().len() > 1 {
        notes.push(
            "The program reached several Regions through AWS_ENDPOINT_URL, which behaves like each Region's own endpoint, as \
             at AWS. The verdict does not hold for an installation with one address."
                .to_owned(),
        );
    }
    notes
}

/// Joins the names of Regions.
fn list<'a>(regions: impl IntoIterator<Item = &'a RegionName>) -> String {
    regions.into_iter().map(RegionName::as_str).collect::<Vec<_>>().join(", ")
}
