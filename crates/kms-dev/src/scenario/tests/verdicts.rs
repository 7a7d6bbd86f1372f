//! Claims about the judge. Times are in milliseconds, and the usual fault lasts from 2 s to 12 s.

use super::{EU, KILL, US, parse};
use crate::record::{Call, ErrorCode, Leg, Outcome, SdkMarks};
use crate::scenario::catalogue::Holdings;
use crate::scenario::connections::Wait;
use crate::scenario::observed::{Exit, Observed, Probed};
use crate::scenario::verdict::{self, Judgement, judge};
use crate::scenario::{Mode, Probe, Report, Scenario, Subject, Summary};
use kms_drill::page::Tone;
use kms_failover::KeyUse;
use kms_types::RegionName;
use proptest::prelude::*;
use std::sync::Arc;
use std::time::Duration;

const DENIED: &str = "AccessDeniedException";
const PASSED: [&str; 0] = [];

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn name(region: &str) -> RegionName {
    RegionName::parse(region).unwrap()
}

fn usage(caller: &str, key: &str, operation: &'static str) -> Arc<KeyUse> {
    Arc::new(KeyUse { caller: caller.to_owned(), keys: vec![key.to_owned()], operation })
}

fn ok(region: &str, at: u64, digest: u64) -> Call {
    Call {
        leg: Leg::ToRegion,
        region: name(region),
        answered_by: name(region),
        refusal_to_agent: None,
        usage: usage("user/orders", "alias/app", "Decrypt"),
        digest,
        context: 0,
        marks: SdkMarks::default(),
        run: 1,
        began: ms(at),
        ended: ms(at + 5),
        outcome: Outcome::Succeeded,
        is_struck: false,
    }
}

fn failed(region: &str, at: u64, digest: u64) -> Call {
    let error = ErrorCode { code: "InternalFailure".to_owned(), status: Some(500) };
    Call { outcome: Outcome::Failed(error), ..ok(region, at, digest) }
}

fn refused(region: &str, at: u64, digest: u64, code: &str) -> Call {
    Call { outcome: Outcome::Refused(ErrorCode { code: code.to_owned(), status: Some(400) }), ..ok(region, at, digest) }
}

fn service() -> Subject {
    Subject {
        command: Vec::new(),
        mode: Mode::Service,
        probe: None,
        check: None,
        allows_lost_calls: false,
        setup: None,
        output: std::process::Stdio::null,
    }
}

fn checked() -> Subject {
    Subject { check: Some("settled".to_owned()), ..service() }
}

fn probed() -> Subject {
    Subject { probe: Some(Probe::Command("health".to_owned())), ..service() }
}

fn job() -> Subject {
    Subject { mode: Mode::Repeat, ..service() }
}

fn probe(error: Option<&str>) -> Vec<Probed> {
    vec![Probed { during: ms(3_000)..ms(3_010), is_start: false, error: error.map(str::to_owned) }]
}

/// Judges a service whose check succeeds.
fn judged(text: &str, calls: &[Call], change: impl FnOnce(&mut Observed)) -> Judgement {
    judged_as(&checked(), text, calls, change)
}

fn judged_as(subject: &Subject, text: &str, calls: &[Call], change: impl FnOnce(&mut Observed)) -> Judgement {
    let scenario = parse(text).unwrap();
    let mut seen = observed(subject, &scenario, calls);
    change(&mut seen);
    judge(&scenario, subject, &seen)
}

/// Observes a program that begins with a call of digest 0, and whose answers are good. It is watched until its last call, and
/// ends at 20 s. Only `alias/app` has a replica.
fn observed(subject: &Subject, scenario: &Scenario, calls: &[Call]) -> Observed {
    let is_stopped = subject.mode == Mode::Service;
    let mut seen = Observed {
        calls: [&[ok(US, 0, 0)], calls].concat(),
        faults: scenario.faults.iter().map(|timed| Some(timed.period())).collect(),
        exits: vec![Exit { at: ms(20_000), code: if is_stopped { 143 } else { 0 }, is_stopped }],
        probes: if subject.probe.is_some() { probe(None) } else { Vec::new() },
        check: Some(Ok(())),
        ended: calls.iter().map(|call| call.ended).max().unwrap_or_default(),
        ..Observed::default()
    };
    seen.calls.sort_by_key(|call| call.began);
    for (region, alias, key) in [(US, "app", "mrk-1"), (EU, "app", "mrk-1"), (US, "cards", "2"), (US, "old", "mrk-1")] {
        let holdings: &mut Holdings = seen.catalogue.0.entry(name(region)).or_default();
        holdings.keys.insert(key.to_owned());
        holdings.aliases.insert(format!("alias/{alias}"), key.to_owned());
    }
    seen
}

fn objections(text: &str, calls: &[Call], change: impl FnOnce(&mut Observed)) -> Vec<String> {
    let unkept = judged(text, calls, change).expectations.into_iter().filter(|promise| !promise.kept);
    unkept.map(|promise| format!("{}: {}", promise.word(), promise.finding)).collect()
}

/// Returns whether the calls alone keep their expectation.
fn verdict(calls: &[Call]) -> &'static str {
    judged(KILL, calls, |_| {}).expectations[1].word()
}

fn lost(subject: &Subject, calls: &[Call]) -> usize {
    verdict::lost(&judged_as(subject, KILL, calls, |_| {}).uses)
}

/// Returns successful calls with new contents, one for each of these times.
fn work(region: &str, times: impl Iterator<Item = u64>) -> Vec<Call> {
    times.map(|at| ok(region, at, at)).collect()
}

fn failover() -> [Call; 2] {
    [failed(US, 3_000, 1), ok(EU, 3_010, 1)]
}

/// Returns the verdicts without and with a lost call.
fn row(subject: &Subject, change: impl Fn(&mut Observed)) -> [Tone; 2] {
    let calls = failover();
    [&calls[..], &calls[..1]].map(|calls| judged_as(subject, KILL, calls, &change).tone)
}

#[test]
fn one_table_decides() {
    assert_eq!(row(&service(), |_| {}), [Tone::Untried, Tone::Broken]);
    let exits_well = |seen: &mut Observed| seen.exits[0] = Exit { at: ms(9_000), code: 0, is_stopped: false };
    assert_eq!(row(&service(), exits_well), [Tone::Untried, Tone::Broken], "only a job's exit code acquits");

    for subject in [probed(), checked(), job(), Subject { mode: Mode::Wait, ..service() }] {
        assert_eq!(row(&subject, |_| {}), [Tone::Kept, Tone::Untried], "{subject:?}");
    }
}

#[test]
fn nothing_excuses_a_bad_answer() {
    let lenient = Subject { allows_lost_calls: true, probe: probed().probe, check: checked().check, ..job() };
    assert_eq!(row(&lenient, |_| {}), [Tone::Kept; 2]);
    assert_eq!(row(&Subject { allows_lost_calls: true, ..service() }, |_| {}), [Tone::Untried; 2]);

    let bad_answers: [fn(&mut Observed); 3] = [
        |seen| seen.probes = probe(Some("status 500")),
        |seen| seen.check = Some(Err("exit code 1".to_owned())),
        |seen| seen.exits[0].code = 1,
    ];
    for bad_answer in bad_answers {
        assert_eq!(row(&lenient, bad_answer), [Tone::Broken; 2]);
        let judgement = judged_as(&lenient, &format!("{KILL}[expect]\nlost_requests = 9"), &failover(), bad_answer);
        assert_eq!((judgement.tone, judgement.advice), (Tone::Broken, Vec::new()));
    }
    assert_eq!(row(&service(), |seen| seen.exits[0].code = 1), [Tone::Broken; 2]);
}

#[test]
fn a_check_that_has_not_run_prevents_a_pass() {
    let both = Subject { check: checked().check, ..probed() };
    assert_eq!(row(&both, |seen| seen.check = None), [Tone::Untried; 2]);
}

#[test]
fn the_last_lines_say_what_was_observed_and_what_settles_it() {
    let passed = judged_as(&probed(), KILL, &failover(), |_| {});
    assert_eq!(
        passed.observed,
        ["The probe `health` succeeded 1 time.", "It lost 0 of 1 request to KMS.", verdict::UNSEEN_WORK]
    );
    assert!(passed.advice.is_empty());

    let advice = |subject, calls: &[Call]| judged_as(&subject, KILL, calls, |_| {}).advice.concat();
    let of_loss = advice(probed(), &failover()[..1]);
    assert!(of_loss.contains("--allow-lost-calls") && !of_loss.contains("--probe"), "{of_loss}");
    let of_silence = advice(service(), &failover());
    assert!(of_silence.contains("--check") && !of_silence.contains("--allow-lost-calls"), "{of_silence}");
}

#[test]
fn a_program_that_fails_over_passes_unless_more_is_expected() {
    assert_eq!(objections(KILL, &failover(), |_| {}), PASSED);

    let strict = format!("{KILL}[expect]\nfailed_calls = 0\nretries = 0\nregions = ['us-east-1']\nreturns = true");
    assert_eq!(
        objections(&strict, &failover(), |_| {}),
        [
            "failed: It had 1.",
            "failed: It called us-east-1, eu-west-1.",
            "failed: It was not back in us-east-1 at the end."
        ]
    );
}

#[test]
fn only_the_same_request_in_time_makes_up_for_a_failed_call() {
    let [first, second] = failover();
    let by_key_id = Call { usage: usage("user/orders", "mrk-1", "Decrypt"), ..second.clone() };
    for repetition in [by_key_id, ok(US, 7_900, 1)] {
        assert_eq!(verdict(&[first.clone(), repetition]), "passed");
    }

    for other in [
        ok(EU, 8_100, 1),
        Call { run: 2, ..second.clone() },
        Call { leg: Leg::FromAgent(1), ..second.clone() },
        ok(EU, 3_010, 2),
        ok(US, 3_010, 2),
        Call { usage: usage("user/other", "alias/app", "Decrypt"), ..second.clone() },
        Call { usage: usage("user/orders", "alias/cards", "Decrypt"), ..second.clone() },
        Call { usage: usage("user/orders", "alias/app", "Encrypt"), ..second },
    ] {
        assert_eq!(verdict(&[first.clone(), other.clone()]), "failed", "{other:?}");
    }
}

#[test]
fn a_scenario_can_allow_lost_requests() {
    let calls = [failed(US, 3_000, 1), failed(US, 4_000, 2)];
    let allowing = |number| objections(&format!("{KILL}[expect]\nlost_requests = {number}"), &calls, |_| {});
    assert_eq!(allowing(2), PASSED);
    assert_eq!(allowing(1), ["failed: It lost 2 of 2 requests to KMS."]);
}

#[test]
fn no_worker_hides_another_one_that_hangs_or_retries() {
    for outcome in [Outcome::Succeeded, Outcome::Abandoned, Outcome::Pending] {
        let hung = Call { ended: ms(20_000), outcome, ..ok(US, 3_000, 0) };
        assert_eq!(verdict(&[hung, ok(EU, 3_100, 1)]), "failed");
    }

    let attempt = |call, is_retry| Call { marks: SdkMarks { invocation: Some(7), is_retry }, ..call };
    let retries_until =
        |at| verdict(&[attempt(failed(US, 3_000, 0), false), ok(EU, 3_100, 1), attempt(ok(US, at, 0), true)]);
    assert_eq!([retries_until(4_000), retries_until(12_000)], ["passed", "failed"]);
}

#[test]
fn a_program_may_ask_the_next_region_before_it_hangs_up() {
    let abandoned = Call { ended: ms(9_000), outcome: Outcome::Abandoned, ..ok(US, 3_000, 1) };
    assert_eq!(verdict(&[abandoned, ok(EU, 3_200, 1)]), "passed");
}

#[test]
fn one_success_covers_one_of_a_loops_identical_calls() {
    let lost = |calls: &[Call]| lost(&service(), calls);
    assert_eq!(lost(&[failed(US, 3_000, 0), ok(EU, 3_010, 0)]), 0);
    assert_eq!(lost(&[failed(US, 3_000, 0), failed(US, 3_100, 0), failed(US, 3_200, 0), ok(EU, 3_300, 0)]), 2);
    assert_eq!(lost(&[failed(US, 3_000, 0), failed(US, 8_000, 0), ok(US, 12_000, 0)]), 1);
    assert_eq!(lost(&[ok(US, 2_900, 0), failed(US, 3_000, 0)]), 1, "an earlier success");
    assert_eq!(lost(&[failed(US, 3_000, 0), failed(EU, 3_010, 0), ok("ap-southeast-1", 3_020, 0)]), 0);

    let attempt = |call| Call { marks: SdkMarks { invocation: Some(7), is_retry: true }, ..call };
    assert_eq!(lost(&[failed(US, 3_000, 0), attempt(failed(US, 3_100, 0)), attempt(ok(US, 3_200, 0))]), 1);
}

#[test]
fn neither_a_health_check_nor_a_call_to_two_regions_is_lost() {
    let check = |operation| Call { usage: usage("user/orders", "alias/app", operation), ..failed(US, 4_000, 9) };
    let checked = [&failover()[..], &[check("DescribeKey"), check("ListAliases")]].concat();
    let to_both = [ok(US, 100, 1), ok(EU, 100, 1), ok(EU, 3_000, 2), failed(US, 3_020, 2)];
    let one_hangs = [ok(EU, 3_000, 1), Call { ended: ms(12_000), ..ok(US, 3_010, 1) }];

    for calls in [&checked[..], &to_both, &one_hangs] {
        assert_eq!(verdict(calls), "passed");
    }
}

#[test]
fn an_earlier_data_key_excuses_no_loss() {
    let data_key = |call| Call { usage: usage("user/orders", "alias/app", "GenerateDataKey"), ..call };
    let judgement = judged_as(&service(), KILL, &[ok(US, 100, 1), failed(US, 3_000, 2)].map(data_key), |_| {});
    assert_eq!(judgement.tone, Tone::Broken);
    assert!(judgement.uses[0].diagnosis.as_ref().unwrap().repair.contains("another Region"));
}

#[test]
fn a_job_with_identical_calls_needs_as_many_successes_as_a_run_without_a_failure() {
    // The first run has two successes.
    let of_second_run = |calls: &[Call]| {
        let second = calls.iter().map(|call| Call { run: 2, ..call.clone() });
        lost(&job(), &second.chain([ok(US, 100, 0)]).collect::<Vec<_>>())
    };
    assert_eq!(of_second_run(&[failed(US, 3_000, 0), ok(EU, 3_010, 0)]), 1);
    assert_eq!(of_second_run(&[failed(US, 3_000, 0), ok(EU, 3_010, 0), ok(EU, 3_020, 0)]), 0);

    let only_run = judged_as(&job(), KILL, &[failed(US, 3_000, 0), ok(EU, 3_010, 0), ok(EU, 3_020, 0)], |_| {});
    assert_eq!(only_run.tone, Tone::Untried);
    assert!(only_run.uses[0].diagnosis.as_ref().unwrap().cause.contains("no run without a failure"));

    let attempt = |call| Call { marks: SdkMarks { invocation: Some(7), is_retry: true }, ..call };
    assert_eq!(lost(&job(), &[failed(US, 3_000, 0), ok(US, 3_010, 0)].map(attempt)), 0, "an SDK marks its repetition");
}

const STALL: &str = "step = [{at = '2s', fault = 'stall-connections', for = '10s'}]";

#[test]
fn a_connection_is_lost_if_it_waits_too_long_or_no_call_follows() {
    let cause = |until, call| {
        let wait = Wait { region: US.to_owned(), during: ms(3_000)..ms(until) };
        let judgement = judged_as(&job(), STALL, &[call], |seen| seen.waits.push(wait));
        let diagnosis = judgement.uses[0].diagnosis.clone();
        assert_eq!(judgement.tone, if diagnosis.is_some() { Tone::Untried } else { Tone::Kept });
        diagnosis.map(|diagnosis| diagnosis.cause).unwrap_or_default()
    };
    assert_eq!(cause(4_000, ok(EU, 4_100, 1)), "");
    assert_eq!(cause(9_000, ok(EU, 4_100, 1)), "A connection to us-east-1 waited for more than 5 s.");
    assert!(cause(4_000, ok(US, 13_000, 1)).ends_with("no call succeeded within 5 s."));
}

#[test]
fn a_fault_of_connections_is_not_tried_at_the_shared_endpoint() {
    let at_shared_endpoint =
        |seen: &mut Observed| seen.calls.iter_mut().for_each(|call| call.leg = Leg::ToSharedEndpoint);
    let judgement = judged(STALL, &[ok(US, 3_000, 1)], at_shared_endpoint);
    assert_eq!((judgement.tone, judgement.is_out_of_reach), (Tone::Untried, true));
    assert!(judgement.advice.concat().contains("--agent"));
}

#[test]
fn the_verdict_of_all_names_a_scenario_that_was_not_tried_and_hides_no_failure() {
    let report = |text, calls: &[Call], code| {
        let scenario = parse(text).unwrap();
        let mut seen = observed(&job(), &scenario, calls);
        seen.calls.iter_mut().for_each(|call| call.leg = Leg::ToSharedEndpoint);
        seen.exits[0].code = code;
        Report::of(&scenario, &[US.to_owned(), EU.to_owned()], &job(), &seen, Vec::new())
    };
    let of_all = |outage: &[Call], code| {
        let reports = vec![report(KILL, outage, 0), report(STALL, &[ok(US, 3_000, 1)], code)];
        Summary::new(reports, std::collections::BTreeMap::new())
    };

    let passed = of_all(&failover(), 0);
    assert_eq!((passed.verdict, passed.table().rows[1][1].as_str()), ("Passed", "Not tried"));
    assert!(passed.observed.concat().contains("Not tried, because the program uses the shared endpoint"));
    assert_eq!(of_all(&failover(), 1).verdict, "Failed");

    let with_loss = of_all(&failover()[..1], 0);
    assert_eq!(with_loss.table().rows[0][1..4], ["Not proven", "good", "1 of 1"]);
    assert!(with_loss.verdict == "Not proven" && with_loss.losses()[0].lines[1].starts_with("Repair: "));
}

#[test]
fn a_refusal_is_lost_unless_the_program_also_gets_it_without_the_fault() {
    assert_eq!(verdict(&[refused(US, 3_000, 1, DENIED)]), "passed");
    assert_eq!(verdict(&[refused(EU, 3_000, 1, DENIED), refused(EU, 15_000, 1, DENIED)]), "failed");
    let from_agent = Call { leg: Leg::ToAgent, answered_by: name(EU), ..refused(US, 3_000, 1, DENIED) };
    assert_eq!(verdict(&[from_agent]), "failed");

    let other_tenant = |region, at| Call { context: 9, ..refused(region, at, at, DENIED) };
    assert_eq!(verdict(&[other_tenant(US, 100), other_tenant(EU, 3_000)]), "passed");
    assert_eq!(verdict(&[other_tenant(US, 100), refused(EU, 3_000, 1, DENIED)]), "failed");
    assert_eq!(
        verdict(&[refused(US, 100, 1, DENIED), refused(EU, 3_000, 2, DENIED)]),
        "failed",
        "it has been served too"
    );

    let tampered = |region, at| refused(region, at, at, "InvalidCiphertextException");
    assert_eq!(verdict(&[tampered(US, 100), tampered(EU, 3_000)]), "passed");
    assert_eq!(verdict(&[tampered(EU, 3_000)]), "failed");
    let to_agent = Call { leg: Leg::ToAgent, answered_by: name(EU), ..tampered(US, 3_000) };
    assert_eq!(verdict(&[to_agent, Call { leg: Leg::FromAgent(1), ..tampered(EU, 3_000) }]), "passed");

    let answer_lost = Call { outcome: Outcome::Closed, ..ok(US, 3_000, 1) };
    assert_eq!(verdict(&[answer_lost, refused(US, 3_100, 1, "AlreadyExistsException")]), "failed");
}

#[test]
fn a_loss_names_its_cause() {
    let cause = |call| judged(KILL, &[call], |_| {}).uses.swap_remove(0).diagnosis.unwrap().cause;
    let with_key = |key| cause(Call { usage: usage("user/orders", key, "Decrypt"), ..failed(US, 3_000, 1) });
    assert_eq!(
        [with_key("alias/cards"), with_key("2")],
        ["alias/cards has no replica outside us-east-1. This is a single-Region key."; 2]
    );
    assert_eq!(with_key("alias/old"), "alias/old does not name the key's replica in eu-west-1.");
    assert!(with_key("alias/app").ends_with("and went to no other Region."));
    assert_eq!(cause(refused(EU, 3_000, 1, DENIED)), "eu-west-1 refuses the call with AccessDeniedException.");
}

#[test]
fn only_death_by_the_scenarios_signal_is_no_failure() {
    let ending = |code, is_stopped| {
        objections(KILL, &failover(), |seen| seen.exits[0] = Exit { at: ms(20_000), code, is_stopped })
    };
    assert_eq!(ending(0, true), PASSED);
    assert_eq!(ending(1, true), ["failed: It answered SIGTERM with exit code 1."]);
    assert_eq!(ending(143, false), ["failed: It ended with exit code 143."]);

    let pending = Call { outcome: Outcome::Pending, ..ok(US, 19_995, 2) };
    let calls = [&failover()[..], &work(US, (6_000..20_000).step_by(3_000)), &[pending]].concat();
    assert_eq!(objections(KILL, &calls, |_| {}), PASSED);
    let gave_up = objections(KILL, &calls, |seen| seen.exits[0] = Exit { at: ms(20_000), code: 0, is_stopped: false });
    assert_eq!(gave_up, ["failed: It lost 1 of 7 requests to KMS."]);
}

#[test]
fn a_cache_that_makes_no_call_passes_by_its_probe() {
    let from_cache = judged_as(&probed(), KILL, &[], |_| {});
    assert!(from_cache.tone == Tone::Kept && from_cache.expectations[0].finding.contains("no call"));
}

#[test]
fn a_fault_that_has_met_no_call_proves_nothing() {
    let lack = |text: &str, calls: &[Call], change: fn(&mut Observed)| {
        let mut found = objections(text, calls, change);
        assert!(found.iter().all(|objection| objection.starts_with("not tried")), "{found:?}");
        found.swap_remove(0)
    };
    assert!(lack(KILL, &[], |seen| seen.calls.clear()).contains("no call at all"));
    assert!(lack(KILL, &[], |seen| seen.faults[0] = None).contains("It ended before `kill` at 2 s."));
    assert!(lack(KILL, &[ok(US, 13_000, 1)], |_| {}).contains("It made no call during `kill` at 2 s."));
    assert!(lack(KILL, &[], |seen| seen.calls = vec![ok(EU, 3_000, 1)]).contains("It never called us-east-1"));

    let starts_late =
        |seen: &mut Observed| seen.probes = vec![Probed { during: ms(5_000)..ms(12_500), is_start: true, error: None }];
    assert!(lack(KILL, &[ok(EU, 6_000, 1)], starts_late).contains("served its probe only after that fault"));
    assert!(lack(KILL, &[], |seen| seen.calls = vec![refused(US, 3_000, 1, DENIED)]).contains("None of its calls"));

    let of_signatures = "[[step]]\nat = '2s'\nfault = 'fail'\nfor = '10s'\noperations = ['Sign']";
    assert!(lack(of_signatures, &[ok(US, 3_000, 1)], |_| {}).contains("`fail` at 2 s struck none of its calls."));
}

#[test]
fn a_call_beside_the_programs_work_does_not_show_that_it_uses_a_region() {
    for operation in ["GetCallerIdentity", "DescribeKey"] {
        let first = Call { usage: usage("user/orders", "alias/app", operation), ..ok(US, 0, 0) };
        let found = objections(KILL, &[ok(EU, 3_000, 1)], |seen| seen.calls[0] = first);
        assert!(found[0].contains("It never called us-east-1"), "{found:?}");
    }
}

#[test]
fn a_later_run_does_not_answer_for_one_that_was_killed_after_a_fault() {
    let tone = |subject: &Subject, at, code| {
        let restart = |seen: &mut Observed| seen.exits.insert(0, Exit { at: ms(at), code, is_stopped: true });
        judged_as(subject, KILL, &[ok(EU, 3_000, 1)], restart).tone
    };
    assert_eq!(tone(&job(), 13_000, 143), Tone::Untried);
    assert_eq!(tone(&job(), 13_000, 0), Tone::Kept);
    assert_eq!(tone(&job(), 1_000, 143), Tone::Kept);
    assert_eq!(tone(&Subject { mode: Mode::Repeat, ..checked() }, 13_000, 143), Tone::Kept);
}

#[test]
fn an_action_that_outlasts_its_fault_proves_nothing() {
    let text = format!("{KILL}[[step]]\nat = '3s'\naction = 'rotate'");
    let done_at =
        |at| objections(&text, &[ok(EU, 5_000, 1), ok(EU, 15_000, 2)], |seen| seen.actions.push(ms(3_000)..ms(at)));
    assert_eq!(done_at(4_000), PASSED);
    assert!(done_at(13_000)[0].contains("after `kill` had ended"));
}

fn any_call() -> impl Strategy<Value = Call> {
    let region = prop::sample::select(vec![US, EU]);
    (region, 1..14_000_u64, 0..3_u64, 0..2_u64, 0..6_u8).prop_map(|(region, at, digest, context, kind)| {
        let call = match kind {
            0 => failed(region, at, digest),
            1 => refused(region, at, digest, DENIED),
            2 => refused(region, at, digest, "InvalidCiphertextException"),
            3 => Call { outcome: Outcome::Abandoned, ended: ms(at + at % 6_000), ..ok(region, at, digest) },
            _ => ok(region, at, digest),
        };
        Call { context, ..call }
    })
}

/// A success that differs from [`any_call`] in one respect.
fn other_success() -> impl Strategy<Value = Call> {
    (any_call(), 0..5_u8).prop_map(|(call, difference)| {
        let call = Call { outcome: Outcome::Succeeded, ended: call.began + ms(5), ..call };
        match difference {
            0 => Call { digest: call.digest + 3, ..call },
            1 => Call { run: 2, ..call },
            2 => Call { usage: usage("user/other", "alias/app", "Decrypt"), ..call },
            3 => Call { usage: usage("user/orders", "alias/cards", "Decrypt"), ..call },
            _ => Call { usage: usage("user/orders", "alias/app", "Encrypt"), ..call },
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn successes_of_other_requests_never_turn_a_loss_into_a_pass(
        calls in prop::collection::vec(any_call(), 1..10),
        others in prop::collection::vec(other_success(), 1..30),
    ) {
        let has_loss = judged(KILL, &calls, |_| {}).uses.iter().any(|usage| usage.lost > 0);
        prop_assume!(has_loss);
        prop_assert_ne!(verdict(&[calls, others].concat()), "passed");
    }
}
