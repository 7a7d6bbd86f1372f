//! Claims about scenario files and verdicts.

use super::verdict::{Ending, Observed};
use super::*;
use crate::seed::Seed;
use crate::traffic::{Call, Outcome};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const KILL: &str = "[[step]]\nat = '2s'\nfault = 'kill'\nfor = '10s'\n";

fn parse(text: &str) -> Result<Scenario, String> {
    let regions = crate::DEFAULT_REGIONS.map(|name| RegionName::parse(name).unwrap());
    let keys = Seed::of_scenarios().unwrap().placements(&regions);
    let source = Source { name: "s.toml".to_owned(), text: text.to_owned() };
    let setting = Setting { regions: &regions, region: &regions[0], keys: &keys };
    file::parse(&source, "s".to_owned(), setting).map_err(|error| error.to_string())
}

#[test]
fn built_in_scenarios_strike_the_default_region_and_are_short() {
    for (name, text) in BUILT_IN {
        let scenario = parse(text).unwrap();
        assert!(!description_of(text).is_empty() && !scenario.faults.is_empty(), "{name}");
        for timed in &scenario.faults {
            assert_eq!(timed.region(), Some(US), "{name}");
            assert!(timed.at + timed.length + scenario.after < Duration::from_secs(20), "{name}");
        }
    }
    let [us, eu] = [US, EU].map(|name| RegionName::parse(name).unwrap());
    let actions = parse(built_in("rotation-during-outage").unwrap()).unwrap().actions;
    let rotation = Action::Rotate { key: "alias/app".to_owned(), without: Some(us.clone()) };
    assert_eq!(
        actions.into_iter().map(|(_, it)| it).collect::<Vec<_>>(),
        [Action::Leave { from: us, to: eu }, rotation]
    );
}

#[test]
fn a_mistake_is_named_with_its_line() {
    let step = |rest: &str| format!("[[step]]\nat = '1s'\n{rest}");
    for (text, expected) in [
        (String::new(), "a scenario needs a [[step]]"),
        (step(""), "line 1: this step needs `fault` or `action`"),
        (step("fault = 'kil'"), "line 3: `kil` is none of kill, pause"),
        (step("fault = 'kill'"), "line 1: this step needs `for`"),
        (step("fault = 'kill'\nfor = '10'"), "line 4: `10` is no time"),
        (step("fault = 'kill'\nfor = '2h'"), "line 4: `2h` is no time"),
        (step("fault = 'kill'\nfor = '1s'\nshare = 0.5"), "line 5: `kill` takes no `share`"),
        (step("fault = 'kill'\nfor = '1s'\nregion = 'mars-1'"), "line 5: there is no Region mars-1"),
        (step("fault = 'kill'\nduration = '1s'"), "line 4: unknown field `duration`"),
        (step("fault = 'delay'\nfor = '1s'"), "line 1: this step needs `ms`"),
        (step("fault = 'fail'\nfor = '1s'\nshare = 30"), "line 5: `share` must be"),
        (step("fault = 'fail'\nfor = '1s'\nshare = nan"), "line 5: `share` must be"),
        (step("fault = 'fail'\nfor = '1s'\noperations = ['decrypt']"), "line 5: `decrypt` is no operation"),
        (step("fault = 'partition'\nfor = '1s'\ngroups = 'us-east-1'"), "line 5: a partition needs"),
        (step("action = 'rotate'\nkey = 'alias/x'"), "line 4: the seed has no key alias/x"),
        (step("action = 'rotate'\nfor = '1s'"), "line 4: `rotate` takes no `for`"),
        (step("action = 'promote'\nto = 'us-east-1'"), "line 1: `to` must name another Region"),
        (format!("{KILL}{}", step("fault = 'pause'\nfor = '5s'")), "line 5: another step has stopped us-east-1"),
        (format!("{KILL}[expect]\nregions = ['eu']"), "line 6: there is no Region eu"),
        (KILL.repeat(101), "line 401: a scenario has at most 100 steps"),
    ] {
        let error = parse(&text).unwrap_err();
        assert!(error.starts_with(&format!("s.toml: {expected}")), "{text}: {error}");
    }
}

#[test]
fn no_damage_to_a_file_causes_a_panic() {
    for (_, text) in BUILT_IN {
        for place in 0..text.len() {
            for replacement in ["", "0", "\"", "\n", "é", "99999999999999999"] {
                drop(parse(&[&text[..place], replacement, &text[place + 1..]].concat()));
            }
        }
    }
}

/// A call every 100 ms during these seconds.
fn calls(region: &str, operation: &'static str, seconds: std::ops::Range<u64>, outcome: &Outcome) -> Vec<Call> {
    let call = |tenth| Call {
        region: RegionName::parse(region).unwrap(),
        operation,
        began: Duration::from_millis(tenth * 100),
        ended: Duration::from_millis(tenth * 100 + 5),
        outcome: outcome.clone(),
        is_retry: false,
        is_struck: false,
    };
    (seconds.start * 10..seconds.end * 10).map(call).collect()
}

fn good(region: &str, seconds: std::ops::Range<u64>) -> Vec<Call> {
    calls(region, "Decrypt", seconds, &Outcome::Succeeded)
}

fn bad(region: &str, seconds: std::ops::Range<u64>) -> Vec<Call> {
    calls(region, "Decrypt", seconds, &Outcome::Failed("503".to_owned()))
}

/// Returns the findings of the expectations that are not kept, for a run that ends at this second.
fn faults_of(text: &str, parts: &[Vec<Call>], ended: u64, ending: Ending) -> Vec<String> {
    let (scenario, ended) = (parse(text).unwrap(), Duration::from_secs(ended));
    let mut calls = parts.concat();
    calls.sort_by_key(|call| call.began);
    let faults = scenario.faults.iter().map(|it| (it.at < ended).then(|| it.at..it.at + it.length)).collect();
    let observed = Observed { calls, faults, actions: Vec::new(), problem: None, ended, ending };
    let promises = observed.judge(&scenario).into_iter().filter(|promise| !promise.kept);
    promises.map(|promise| format!("{}: {}", promise.word(), promise.finding)).collect()
}

#[test]
fn a_program_that_fails_over_passes_unless_more_is_expected() {
    let parts = [good(US, 0..2), bad(US, 2..3), good(EU, 3..15)];
    assert_eq!(faults_of(KILL, &parts, 15, Ending::Stopped), [""; 0]);
    assert_eq!(faults_of(KILL, &parts, 15, Ending::Exited(3)), ["broken: It ended with exit code 3."]);
    let strict = format!("{KILL}[expect]\nfailed_calls = 9\nretries = 0\nregions = ['us-east-1']\nreturns = true");
    assert_eq!(
        faults_of(&strict, &parts, 15, Ending::Stopped),
        [
            "broken: It had 10.",
            "broken: It called us-east-1, eu-west-1.",
            "broken: It was not back in us-east-1 at the end."
        ]
    );
}

#[test]
fn an_outage_is_found_however_the_program_hides_it() {
    let first = |parts: &[Vec<Call>], ended, ending| {
        faults_of(KILL, parts, ended, ending).into_iter().find(|it| it.starts_with("broken")).unwrap()
    };
    let waits = [good(US, 0..2), bad(US, 2..12), good(US, 12..15)];
    assert!(first(&waits, 15, Ending::Stopped).starts_with("broken: The longest time without one was 10"));
    let health_check = calls(EU, "ListKeys", 0..15, &Outcome::Succeeded);
    let hangs = vec![Call { ended: Duration::from_secs(12), ..good(US, 2..3).swap_remove(0) }];
    for hidden in [waits.concat(), hangs] {
        let found = first(&[hidden, health_check.clone()], 15, Ending::Stopped);
        assert!(found.starts_with("broken: The longest time without a successful Decrypt was 10"), "{found}");
    }
    assert_eq!(first(&[good(US, 0..2), bad(US, 2..3)], 3, Ending::Exited(0)), "broken: Decrypt did not succeed again.");
    let no_replica = calls(EU, "Decrypt", 2..4, &Outcome::Refused("NotFoundException".to_owned()));
    assert!(first(&[good(US, 0..2), no_replica], 4, Ending::Exited(0)).starts_with("broken: No call succeeded after"));
}

#[test]
fn a_fault_that_has_met_no_call_proves_nothing() {
    let first = |text, parts: &[Vec<Call>], ended, ending| faults_of(text, parts, ended, ending).swap_remove(0);
    assert_eq!(first(KILL, &[], 0, Ending::Stopped), "not tried: It made no call, so no step began.");
    assert_eq!(first(KILL, &[good(US, 0..1)], 1, Ending::Exited(0)), "not tried: It ended before `kill` at 2 s.");
    let sleeps = [good(US, 0..1), good(US, 13..15)];
    assert_eq!(first(KILL, &sleeps, 15, Ending::Stopped), "not tried: It made no call during `kill` at 2 s.");
    assert!(first(KILL, &[good(EU, 0..15)], 15, Ending::Stopped).starts_with("not tried: It never called us-east-1"));
    let of_signatures = "[[step]]\nat = '2s'\nfault = 'fail'\nfor = '10s'\noperations = ['Sign']";
    let found = first(of_signatures, &[good(US, 0..15)], 15, Ending::Stopped);
    assert_eq!(found, "not tried: `fail` at 2 s struck none of its calls.");
}
