//! The rules for grants, with the Regions `us`, `eu` and `ap`. `us` is the source, and `eu` the target.

use super::*;
use crate::keys::grant_terms::example;
use crate::keys::sync::known_grants::RegionGrants;

fn plain() -> Options {
    Options::default()
}

fn remove() -> Options {
    Options { remove: true, ..plain() }
}

fn revocations() -> Options {
    Options { revocations: true, ..plain() }
}

fn id(digit: char) -> String {
    digit.to_string().repeat(64)
}

/// Returns Regions with grants to one principal. Each digit is the ID of a grant.
fn holding(us: &str, eu: &str) -> KnownGrants {
    let mut known = KnownGrants::default();
    for (region, digits) in [("us", us), ("eu", eu), ("ap", "")] {
        let grants = digits.chars().map(|digit| (id(digit), example(&id(digit), "arn:aws:iam::1:user/ada")));
        known.regions.entry(region.to_owned()).or_default().present.extend(grants);
    }
    known
}

fn region<'a>(known: &'a mut KnownGrants, name: &str) -> &'a mut RegionGrants {
    known.regions.get_mut(name).unwrap()
}

/// Returns the steps as in `us-1 eu+2`, and the number of failures.
fn plan(options: &Options, known: &KnownGrants, state: &str) -> (String, usize) {
    let revoking = if options.revocations { BTreeSet::from(["us", "eu"]) } else { BTreeSet::from(["us"]) };
    let planner = GrantPlanner { options, known, sources: &BTreeSet::from(["us"]), revoking: &revoking };
    let mut draft = Draft { steps: planner.revocations("eu"), ..Draft::default() };
    planner.copy("us", "eu", state, &mut draft);

    let mut words = Vec::new();
    for (region, steps) in [("us", planner.revocations("us")), ("eu", draft.steps)] {
        for step in steps {
            let sign = if matches!(step, Step::CreateGrant(_)) { '+' } else { '-' };
            words.push(format!("{region}{sign}{}", step.grant().unwrap().grant_id.chars().next().unwrap()));
        }
    }
    (words.join(" "), draft.failures.len())
}

fn steps(options: &Options, known: &KnownGrants) -> String {
    plan(options, known, "Enabled").0
}

#[test]
fn a_grant_that_the_target_has_revoked_is_never_copied_and_ends_in_the_source_only_on_request() {
    let mut known = holding("12", "");
    region(&mut known, "eu").revoked.insert(id('1'));
    assert_eq!(steps(&plain(), &known), "eu+2");
    assert_eq!(steps(&remove(), &known), "eu+2");
    assert_eq!(steps(&revocations(), &known), "us-1 eu+2");
}

#[test]
fn every_run_repeats_a_revocation_of_the_source_once() {
    let mut known = holding("", "1");
    region(&mut known, "us").revoked.insert(id('1'));
    for options in [plain(), remove(), revocations()] {
        assert_eq!(plan(&options, &known, "Disabled"), ("eu-1".to_owned(), 0));
    }
}

#[test]
fn a_revocation_outside_the_request_prevents_a_copy_and_is_not_repeated() {
    let mut known = holding("1", "");
    region(&mut known, "ap").revoked.insert(id('1'));
    assert_eq!(steps(&revocations(), &known), "");
}

#[test]
fn a_grant_that_ended_with_its_replica_is_reported_and_stays_elsewhere() {
    let mut known = holding("1", "");
    region(&mut known, "eu").dropped.insert(id('1'));
    assert_eq!(plan(&revocations(), &known, "Enabled"), (String::new(), 1));

    let mut known = holding("1", "");
    region(&mut known, "ap").dropped.insert(id('1'));
    assert_eq!(steps(&revocations(), &known), "eu+1");
}

#[test]
fn an_equal_grant_with_another_id_is_replaced_only_after_its_successor_exists() {
    let known = holding("1", "2");
    assert_eq!(steps(&plain(), &known), "");
    assert_eq!(steps(&revocations(), &known), "eu+1");
    assert_eq!(steps(&remove(), &known), "eu+1 eu-2");
    assert_eq!(plan(&remove(), &known, "Disabled"), (String::new(), 0));
}

#[test]
fn a_revoked_grant_does_not_replace_a_new_one_with_its_terms() {
    let mut known = holding("2", "1");
    region(&mut known, "us").revoked.insert(id('1'));
    assert_eq!(steps(&plain(), &known), "eu-1 eu+2");
    assert_eq!(steps(&Options { remove: true, ..revocations() }, &known), "eu-1 eu+2");
}

#[test]
fn an_older_copy_is_not_copied_back_and_ends_with_its_original() {
    let with_copy = |eu| {
        let mut known = holding("2", eu);
        region(&mut known, "us").present.get_mut(&id('2')).unwrap().name = format!("copy-of-{}", id('1'));
        known
    };
    assert_eq!(steps(&remove(), &with_copy("1")), "");

    let mut known = with_copy("");
    region(&mut known, "eu").revoked.insert(id('1'));
    assert_eq!(steps(&revocations(), &known), "us-2");

    let mut known = with_copy("");
    region(&mut known, "us").revoked.insert(id('1'));
    assert_eq!(steps(&plain(), &known), "");
}

#[test]
fn a_revoked_equal_withholds_a_grant_and_fails_a_run_with_revocations() {
    let mut known = holding("12", "");
    region(&mut known, "eu").revoked_equals.insert(id('1'), id('9'));
    assert_eq!(plan(&plain(), &known, "Enabled"), ("eu+2".to_owned(), 0));
    assert_eq!(plan(&revocations(), &known, "Enabled"), ("eu+2".to_owned(), 1));
}

#[test]
fn a_revocation_with_unknown_terms_withholds_a_grant_and_fails_every_run() {
    let mut known = holding("1", "");
    region(&mut known, "eu").maybe_revoked.insert(id('1'));
    assert_eq!(plan(&plain(), &known, "Enabled"), (String::new(), 1));
    assert_eq!(plan(&revocations(), &known, "Enabled"), (String::new(), 1));
}
