//! Claims about the judge. Times are in milliseconds, and the usual fault lasts from 2 s to 12 s.

use super::{EU, KILL, US, parse};
use crate::record::{Call, ErrorCode, Leg, Outcome, SdkMarks};
use crate::scenario::Mode;
use crate::scenario::catalogue::Holdings;
use crate::scenario::observed::{Exit, Observed, Probed};
use crate::scenario::verdict::{Judgement, judge};
use kms_failover::Use;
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

fn usage(caller: &str, key: &str, operation: &'static str) -> Arc<Use> {
    Arc::new(Use { caller: caller.to_owned(), keys: vec![key.to_owned()], operation })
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
        has_own_data: true,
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

/// Judges a program that begins with a call of digest 0, is watched until its last call, and is stopped at 20 s.
/// Only `alias/app` has a replica.
fn judged(text: &str, calls: &[Call], change: impl FnOnce(&mut Observed)) -> Judgement {
    let scenario = parse(text).unwrap();
    let mut seen = Observed {
        calls: [&[ok(US, 0, 0)], calls].concat(),
        faults: scenario.faults.iter().map(|timed| Some(timed.period())).collect(),
        exits: vec![Exit { at: ms(20_000), code: 143, is_stopped: true }],
        ended: calls.iter().map(|call| call.ended).max().unwrap_or_default(),
        ..Observed::default()
    };
    seen.calls.sort_by_key(|call| call.began);
    for (region, alias, key) in [(US, "app", "mrk-1"), (EU, "app", "mrk-1"), (US, "cards", "2"), (US, "old", "mrk-1")] {
        let holdings: &mut Holdings = seen.catalogue.0.entry(name(region)).or_default();
        holdings.keys.insert(key.to_owned());
        holdings.aliases.insert(format!("alias/{alias}"), key.to_owned());
    }

    change(&mut seen);
    judge(&scenario, &seen)
}

fn objections(text: &str, calls: &[Call], change: impl FnOnce(&mut Observed)) -> Vec<String> {
    let unkept = judged(text, calls, change).expectations.into_iter().filter(|promise| !promise.kept);
    unkept.map(|promise| format!("{}: {}", promise.word(), promise.finding)).collect()
}

fn verdict(calls: &[Call]) -> &'static str {
    judged(KILL, calls, |_| {}).expectations[1].word()
}

/// Returns the verdict on a job whose runs exit with code 0.
fn verdict_of_job(calls: &[Call]) -> &'static str {
    judged(KILL, calls, |seen| seen.mode = Mode::Repeat).expectations[1].word()
}

/// Returns successful calls with new contents, one for each of these times.
fn work(region: &str, times: impl Iterator<Item = u64>) -> Vec<Call> {
    times.map(|at| ok(region, at, at)).collect()
}

fn failover() -> [Call; 2] {
    [failed(US, 3_000, 1), ok(EU, 3_010, 1)]
}

#[test]
fn a_program_that_fails_over_passes_unless_more_is_expected() {
    assert_eq!(objections(KILL, &failover(), |_| {}), PASSED);

    let strict = format!("{KILL}[expect]\nfailed_calls = 0\nretries = 0\nregions = ['us-east-1']\nreturns = true");
    assert_eq!(
        objections(&strict, &failover(), |_| {}),
        [
            "broken: It had 1.",
            "broken: It called us-east-1, eu-west-1.",
            "broken: It was not back in us-east-1 at the end."
        ]
    );
}

#[test]
fn only_the_same_request_in_time_makes_up_for_a_failed_call() {
    let [first, second] = failover();
    let by_key_id = Call { usage: usage("user/orders", "mrk-1", "Decrypt"), ..second.clone() };
    for repetition in [by_key_id, ok(US, 7_900, 1)] {
        assert_eq!(verdict(&[first.clone(), repetition]), "kept");
    }

    for other in
        [ok(EU, 8_100, 1), Call { run: 2, ..second.clone() }, Call { leg: Leg::FromAgent(1), ..second.clone() }]
    {
        assert_eq!(verdict(&[first.clone(), other.clone()]), "broken", "{other:?}");
    }

    for other in [
        ok(EU, 3_010, 2),
        ok(US, 3_010, 2),
        Call { usage: usage("user/other", "alias/app", "Decrypt"), ..second.clone() },
        Call { usage: usage("user/orders", "alias/cards", "Decrypt"), ..second.clone() },
        Call { usage: usage("user/orders", "alias/app", "Encrypt"), ..second },
    ] {
        assert_eq!(verdict(&[first.clone(), other.clone()]), "not tried", "{other:?}");
    }
}

#[test]
fn a_scenario_can_allow_lost_requests() {
    let calls = [failed(US, 3_000, 1), failed(US, 4_000, 2)];
    let allowing = |number| objections(&format!("{KILL}[expect]\nlost_requests = {number}"), &calls, |_| {});
    assert_eq!(allowing(2), PASSED);
    assert_eq!(allowing(1), ["broken: It lost 2 of 2 requests."]);
}

#[test]
fn no_worker_hides_another_one_that_hangs_or_retries() {
    for outcome in [Outcome::Succeeded, Outcome::Abandoned, Outcome::Pending] {
        let hung = Call { ended: ms(20_000), outcome, ..ok(US, 3_000, 0) };
        let calls = [hung, ok(EU, 3_100, 1)];
        assert_eq!([verdict(&calls), verdict_of_job(&calls)], ["not tried", "broken"]);
    }

    let attempt = |call, is_retry| Call { marks: SdkMarks { invocation: Some(7), is_retry }, ..call };
    let retries_until =
        |at| verdict(&[attempt(failed(US, 3_000, 0), false), ok(EU, 3_100, 0), attempt(ok(US, at, 0), true)]);
    assert_eq!([retries_until(4_000), retries_until(12_000)], ["kept", "not tried"]);
}

#[test]
fn a_program_may_ask_the_next_region_before_it_hangs_up() {
    let abandoned = Call { ended: ms(5_000), outcome: Outcome::Abandoned, ..ok(US, 3_000, 1) };
    assert_eq!(verdict(&[abandoned, ok(EU, 3_200, 1)]), "kept");
}

#[test]
fn only_an_exit_code_settles_a_loop_of_identical_calls() {
    for region in [US, EU] {
        let calls = [failed(US, 3_000, 0), ok(region, 3_010, 0)];
        assert_eq!([verdict(&calls), verdict_of_job(&calls)], ["not tried", "kept"]);
        assert!(objections(KILL, &calls, |_| {})[0].contains("--probe"));
    }

    let refresh_of_cache = [failed(US, 3_000, 0), failed(US, 7_000, 0), ok(US, 12_000, 0)];
    assert_eq!([verdict(&refresh_of_cache), verdict_of_job(&refresh_of_cache)], ["not tried", "broken"]);
}

#[test]
fn neither_a_health_check_nor_a_call_to_two_regions_fails_a_program() {
    let check = |at| Call { usage: usage("user/orders", "alias/app", "DescribeKey"), ..failed(US, at, at) };
    let checked = [&failover()[..], &[check(4_000), check(5_000)]].concat();
    let to_both = [ok(US, 100, 1), ok(EU, 100, 1), ok(EU, 3_000, 2), failed(US, 3_001, 2)];
    let one_hangs = [ok(EU, 3_000, 1), Call { ended: ms(12_000), ..ok(US, 3_010, 1) }];

    for calls in [&checked[..], &to_both, &one_hangs] {
        assert_eq!([verdict(calls), verdict_of_job(calls)], ["not tried", "kept"]);
    }
}

#[test]
fn a_loss_is_certain_if_the_request_has_failed_over_or_nothing_was_served() {
    let refused_elsewhere = [failed(US, 3_000, 1), refused(EU, 3_010, 1, DENIED), ok(EU, 3_020, 2)];
    assert_eq!(verdict(&refused_elsewhere), "broken");
    assert_eq!(verdict(&[failed(US, 3_000, 1), failed(US, 11_000, 2), ok(US, 12_000, 3)]), "broken");
}

/// Returns the verdict of a job whose first run has made one call, and whose second run these.
fn of_second_run(calls: &[Call]) -> &'static str {
    let second = calls.iter().map(|call| Call { run: 2, ..call.clone() });
    verdict_of_job(&second.chain([ok(US, 100, 1)]).collect::<Vec<_>>())
}

#[test]
fn a_job_with_a_failed_call_must_be_served_as_often_as_one_without() {
    assert_eq!(of_second_run(&[failed(US, 3_000, 2), ok(US, 3_010, 3)]), "broken");
    assert_eq!(of_second_run(&[failed(US, 3_000, 2), ok(US, 3_010, 3), ok(US, 3_020, 4)]), "kept");
}

#[test]
fn a_job_that_skips_a_record_and_fails_over_for_the_next_one_does_not_pass() {
    assert_eq!(of_second_run(&[failed(US, 3_000, 2), ok(EU, 3_010, 3)]), "not tried");
    assert_eq!(of_second_run(&[failed(US, 3_000, 2), ok(EU, 3_010, 3), ok(EU, 3_020, 4)]), "kept");

    // Requests for data keys are all alike, so the next record's looks like a repetition.
    let data_key = |call| Call { has_own_data: false, ..call };
    assert_eq!(of_second_run(&[failed(US, 3_000, 0), ok(EU, 3_010, 0)].map(data_key)), "not tried");
    assert_eq!(of_second_run(&[failed(US, 3_000, 0), ok(EU, 3_010, 0), ok(EU, 3_020, 0)].map(data_key)), "kept");

    let check = |call| Call { usage: usage("user/orders", "alias/app", "DescribeKey"), ..call };
    let checked = [check(failed(US, 3_000, 9)), ok(EU, 3_010, 2)].map(|call| Call { run: 2, ..call });
    assert_eq!(verdict_of_job(&[&checked[..], &[check(ok(US, 100, 9))]].concat()), "kept");
}

#[test]
fn a_steady_use_that_falls_silent_or_collapses_proves_nothing() {
    let before = work(US, (200..2_000).step_by(200));
    let finding =
        |later: Vec<Call>| objections(KILL, &[before.clone(), later].concat(), |seen| seen.ended = ms(20_000)).concat();
    let every = |step, from, to| work(EU, (from..to).step_by(step));

    assert_eq!(finding(every(200, 2_000, 20_000)), "");
    assert_eq!(finding(every(280, 2_000, 20_000)), "", "it is a little slower");
    assert_eq!(finding(every(200, 6_000, 20_000)), "", "it has paused within the limit");
    for stalled in [
        every(200, 2_000, 2_200),
        every(200, 2_000, 13_000),
        every(400, 2_000, 20_000),
        [every(1, 9_000, 9_100), every(200, 9_200, 20_000)].concat(),
    ] {
        assert!(finding(stalled).starts_with("not tried: user/orders made far fewer Decrypt requests with alias/app"));
    }

    let exits = |seen: &mut Observed| seen.exits[0] = Exit { at: ms(14_000), code: 0, is_stopped: false };
    assert!(objections(KILL, &every(200, 2_000, 14_000), exits)[0].contains("before the scenario did"));
}

#[test]
fn a_burst_at_the_start_is_no_rate_but_a_service_must_keep_calling() {
    let burst = work(US, 10..100);
    let finding =
        |later: Vec<Call>| objections(KILL, &[burst.clone(), later].concat(), |seen| seen.ended = ms(20_000)).concat();
    assert_eq!(finding(work(EU, (3_000..20_000).step_by(4_000))), "");
    assert!(finding(failover().into()).contains("far fewer Decrypt requests with alias/app from 3.0"));

    let only_request = |seen: &mut Observed| {
        seen.calls = failover().into();
        seen.ended = ms(20_000);
    };
    assert!(
        objections(KILL, &[], only_request)[0].starts_with("not tried: The program made far fewer requests from 3.0")
    );
}

#[test]
fn neither_many_keys_nor_batches_hide_a_collapse() {
    let with_own_key = |call: Call| Call { usage: usage("user/orders", &call.digest.to_string(), "Decrypt"), ..call };
    let tenants = [work(US, (200..2_000).step_by(200)), work(EU, (3_000..15_000).step_by(1_000))].concat();
    assert_eq!(verdict(&tenants.into_iter().map(with_own_key).collect::<Vec<_>>()), "not tried");

    let batches = |starts: [u64; 5]| starts.map(|at| work(EU, at..at + 15)).concat();
    assert_eq!(verdict(&batches([100, 3_000, 6_000, 9_000, 12_000])), "kept");
    assert_eq!(verdict(&batches([100, 6_000, 12_000, 12_100, 12_200])), "not tried");
}

#[test]
fn a_pause_after_the_first_call_hides_no_collapse() {
    let calls = [work(US, (1_200..2_000).step_by(100)), work(EU, (3_000..20_000).step_by(1_000))].concat();
    assert_eq!(verdict(&calls), "not tried");
}

#[test]
fn a_cache_allows_two_readings_of_a_repetition_and_of_a_failed_refresh() {
    let miss = failover().map(|call| Call { has_own_data: false, ..call });
    assert_eq!([verdict(&miss), verdict_of_job(&miss)], ["not tried", "kept"]);
    assert_eq!(verdict(&miss[..1]), "broken");

    let data_key =
        |call| Call { usage: usage("user/orders", "alias/app", "GenerateDataKey"), has_own_data: false, ..call };
    assert_eq!(verdict(&[data_key(ok(US, 100, 1)), data_key(failed(US, 3_000, 2))]), "not tried");
}

#[test]
fn a_refusal_is_lost_unless_the_program_also_gets_it_without_the_fault() {
    assert_eq!(verdict(&[refused(US, 3_000, 1, DENIED)]), "kept");
    assert_eq!(verdict(&[refused(EU, 3_000, 1, DENIED), refused(EU, 15_000, 1, DENIED)]), "broken");
    let from_agent = Call { leg: Leg::ToAgent, answered_by: name(EU), ..refused(US, 3_000, 1, DENIED) };
    assert_eq!(verdict(&[from_agent]), "broken");

    let other_tenant = |region, at| Call { context: 9, ..refused(region, at, at, DENIED) };
    assert_eq!(verdict(&[other_tenant(US, 100), other_tenant(EU, 3_000)]), "kept");
    assert_eq!(verdict(&[other_tenant(US, 100), refused(EU, 3_000, 1, DENIED)]), "broken");
    assert_eq!(
        verdict(&[refused(US, 100, 1, DENIED), refused(EU, 3_000, 2, DENIED)]),
        "broken",
        "it has been served too"
    );

    let tampered = |region, at| refused(region, at, at, "InvalidCiphertextException");
    assert_eq!(verdict(&[tampered(US, 100), tampered(EU, 3_000)]), "kept");
    assert_eq!(verdict(&[tampered(EU, 3_000)]), "broken");
    let to_agent = Call { leg: Leg::ToAgent, answered_by: name(EU), ..tampered(US, 3_000) };
    assert_eq!(verdict(&[to_agent, Call { leg: Leg::FromAgent(1), ..tampered(EU, 3_000) }]), "kept");

    let answer_lost = Call { outcome: Outcome::Closed, ..ok(US, 3_000, 1) };
    assert_eq!(verdict(&[answer_lost, refused(US, 3_100, 1, "AlreadyExistsException")]), "broken");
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
    assert_eq!(ending(1, true), ["broken: It answered SIGTERM with exit code 1."]);
    assert_eq!(ending(143, false), ["broken: It ended with exit code 143."]);

    let pending = Call { outcome: Outcome::Pending, ..ok(US, 19_995, 2) };
    let calls = [&failover()[..], &work(US, (6_000..20_000).step_by(3_000)), &[pending]].concat();
    assert_eq!(objections(KILL, &calls, |_| {}), PASSED);
    let gave_up = objections(KILL, &calls, |seen| seen.exits[0] = Exit { at: ms(20_000), code: 0, is_stopped: false });
    assert_eq!(gave_up, ["broken: It lost 1 of 7 requests."]);
}

#[test]
fn a_probe_decides_in_place_of_the_requests() {
    let probed = |error: Option<&str>| {
        let probe = Probed { during: ms(3_000)..ms(3_010), is_start: false, error: error.map(str::to_owned) };
        |seen: &mut Observed| seen.probes = Some(vec![probe])
    };
    let from_cache = judged(KILL, &[], probed(None)).expectations;
    assert!(from_cache.iter().all(|promise| promise.kept) && from_cache[0].finding.contains("no call"));
    assert_eq!(objections(KILL, &[failed(US, 3_000, 1)], probed(None)), PASSED);
    assert!(objections(KILL, &failover(), probed(Some("status 500")))[0].starts_with("broken: 1 of 1 probe failed."));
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

    let starts_late = |seen: &mut Observed| {
        seen.probes = Some(vec![Probed { during: ms(5_000)..ms(12_500), is_start: true, error: None }])
    };
    assert!(lack(KILL, &[failed(US, 6_000, 1)], starts_late).contains("served its probe only after that fault"));
    assert!(lack(KILL, &[], |seen| seen.calls = vec![refused(US, 3_000, 1, DENIED)]).contains("None of its calls"));

    let of_signatures = "[[step]]\nat = '2s'\nfault = 'fail'\nfor = '10s'\noperations = ['Sign']";
    assert!(lack(of_signatures, &[ok(US, 3_000, 1)], |_| {}).contains("`fail` at 2 s struck none of its calls."));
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
        let has_loss = judged(KILL, &calls, |_| {}).uses.iter().any(|usage| usage.lost + usage.doubtful > 0);
        prop_assume!(has_loss);
        prop_assert_ne!(verdict(&[calls, others].concat()), "kept");
    }
}
