//! Tests of the rounds: which sample is checked when, and in which Regions.

use super::*;
use crate::call::Call;
use kms_types::RegionName;

const HOME: usize = 0;

/// Returns a call of one use. `variant` represents its encryption context.
fn call(variant: u64, now: Instant) -> Work {
    let (head, ()) = http::Request::new(()).into_parts();
    let call = Call { variant, ..Call::read(&head, b"", None) };
    Work {
        usage: crate::work::usage(&call, "role/app".to_owned()),
        head,
        body: bytes::Bytes::new(),
        call,
        signed: None,
        secret: Ok(None),
        local: HOME,
        local_name: RegionName::parse("us-east-1").unwrap(),
        deadline: now,
        is_check: false,
        was_missing: false.into(),
    }
}

/// Answers all checks that are due. Returns the Region and the variant of each.
fn answer(uses: &mut KeyUses, finding: &Finding, now: Instant) -> Vec<(usize, u64)> {
    let mut asked = Vec::new();
    while let Some((region, request)) = (0..uses.regions).find_map(|region| Some((region, uses.due(region, now)?))) {
        uses.checked(&request, region, Some(finding.clone()), now..now);
        asked.push((region, request.call.variant));
    }
    asked
}

fn refusal() -> Finding {
    Finding::Refuses(Cause::Refused { region: "eu-west-1".to_owned(), code: "AccessDeniedException".to_owned() })
}

#[test]
fn a_busy_use_has_one_sample_checked_in_a_period_and_the_samples_take_turns() {
    let mut uses = KeyUses::new(2);
    let start = Instant::now();

    let mut asked = Vec::new();
    for second in 0..4 * PERIOD.as_secs() {
        let now = start + Duration::from_secs(second);
        uses.record(&call(second % 3, now), true, now);
        asked.extend(answer(&mut uses, &Finding::Serves, now));
    }

    asked.retain(|(region, _)| *region == HOME);
    assert_eq!(asked, [0, 1, 2, 0].map(|variant| (HOME, variant)));
}

#[test]
fn an_idle_use_gets_about_200_checks_a_day_with_any_number_of_regions() {
    for regions in [2, 3, 7] {
        let mut uses = KeyUses::new(regions);
        let start = Instant::now();
        for variant in 0..16 {
            uses.record(&call(variant, start), true, start);
        }

        let mut checks = 0;
        for minute in 0..24 * 60 {
            let now = start + Duration::from_secs(minute * 60);
            uses.check_idle(now);
            checks += answer(&mut uses, &Finding::Serves, now).len();
        }
        assert!((200..=210).contains(&checks), "{checks} checks in {regions} Regions");
    }
}

#[test]
fn the_local_region_is_asked_only_while_another_region_serves_the_use() {
    let mut uses = KeyUses::new(2);
    let mut now = Instant::now();
    let mut is_local_asked = |finding: Finding| {
        now += PERIOD;
        uses.record(&call(0, now), true, now);
        uses.doubt(&call(0, now), now);
        let asked = [now, now + SHORT_PERIOD].map(|at| answer(&mut uses, &finding, at));
        asked.concat().contains(&(HOME, 0))
    };

    // After the first refusal, the local Region shows whether it has withdrawn the permission too.
    let findings = [refusal(), refusal(), Finding::Serves, refusal(), refusal()];
    assert_eq!(findings.map(&mut is_local_asked), [false, false, true, true, false]);
}

#[test]
fn a_repair_that_one_sample_shows_is_checked_for_all_that_stop() {
    let mut uses = KeyUses::new(2);
    let start = Instant::now();
    for variant in 0..3 {
        uses.record(&call(variant, start), true, start);
    }
    uses.check_again(start);
    for at in [start, start + SHORT_PERIOD] {
        answer(&mut uses, &refusal(), at);
    }
    uses.seen.values_mut().flat_map(|seen| &mut seen.samples).for_each(|sample| sample.stops = true);

    let now = start + PERIOD;
    uses.record(&call(0, now), true, now);
    let mut asked = answer(&mut uses, &Finding::Serves, now);
    asked.retain(|(region, _)| *region != HOME);
    assert_eq!(asked, [(1, 0), (1, 1), (1, 2)]);
}
