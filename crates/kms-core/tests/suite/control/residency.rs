//! Named cases of residency rules and histories, including those that random sequences are too short for.

use super::*;
use kms_core::control::{
    FormatLevel, HOLDINGS_MAX, HoldingEnd, KeptProperties, Mark, PutResidencyRules, RecoveryBody, ResidencyException,
    ResidencyRule,
};
use kms_core::reconcile::forbidden_step;

fn rule(allow: &[RegionName]) -> ResidencyRule {
    ResidencyRule {
        name: "here only".to_owned(),
        accounts: BTreeSet::new(),
        tag: None,
        keys: BTreeSet::new(),
        allow: allow.iter().cloned().collect(),
    }
}

fn put(expected_version: u64, rules: Vec<ResidencyRule>, accepted: &[RegionName]) -> ControlBody {
    let accepted = accepted
        .iter()
        .map(|region| ResidencyException { key_id: key(), region: region.clone(), rule: None })
        .collect();
    ControlBody::PutResidencyRules(PutResidencyRules { expected_version, rules, accepted })
}

fn forbidden() -> Refusal {
    Refusal::ResidencyForbidden { rule: "here only".to_owned() }
}

#[test]
fn rules_are_replaced_only_by_a_proposer_that_read_the_present_version() {
    let mut log = Log::with_key(true);
    log.refuses(&a(), put(0, vec![rule(&[a()])], &[]), forbidden());
    log.does(&a(), put(0, vec![rule(&[a()])], &[b()]));
    log.refuses(&b(), put(0, Vec::new(), &[]), Refusal::ResidencyVersion { current: 1 });
    log.does(&b(), put(1, Vec::new(), &[]));
    let rules = log.state.residency().unwrap();
    assert_eq!((rules.version, rules.put_by.clone(), rules.rules.len()), (2, b(), 0));
}

#[test]
fn malformed_rules_are_refused() {
    let mut log = Log::with_key(false);
    let nameless = ResidencyRule { name: String::new(), ..rule(&[a()]) };
    for rules in [vec![rule(&[])], vec![nameless], vec![rule(&[a()]), rule(&[a()])]] {
        log.refuses(&a(), put(0, rules, &[]), Refusal::Malformed);
    }
}

#[test]
fn rule_names_have_any_script_once_every_member_accepts_it() {
    let named = |name: &str| vec![ResidencyRule { name: name.to_owned(), ..rule(&[a(), b()]) }];
    let mut log = Log::with_key_at(FormatLevel::RECOVERY, false);
    log.refuses(&a(), put(0, named("données"), &[]), Refusal::Malformed);
    log.does(&a(), put(0, named("data"), &[]));
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
    let longest = "顧".repeat(128);
    let names =
        ["données", "Gehälter – Zürich", "клиенты", "العملاء", "לקוחות", "顧客データ", "ग्राहक", "EU 🇪🇺", &longest];
    for (version, name) in (1..).zip(names) {
        log.does(&a(), put(version, named(name), &[]));
    }
    let version = log.state.residency().unwrap().version;
    for name in ["two\nlines", "tab\t", "\u{1b}[2J", "\u{202e}desrever", "a\u{2028}b", &format!("{longest}顧")] {
        log.refuses(&a(), put(version, named(name), &[]), Refusal::Malformed);
    }
}

#[test]
fn adding_a_removed_replica_again_needs_a_residency_exception() {
    let mut log = Log::with_key(true);
    log.does(&a(), put(0, vec![rule(&[a()])], &[b()]));
    log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: log.added_at(&b()) });
    log.does(&a(), put(1, vec![rule(&[a()])], &[]));
    let set = log.state.key_set(&key()).unwrap();
    let boxes = set.materials.iter().map(|m| (m.material_id, sealed())).collect();
    let (initial, primary_tags) = (InitialProperties::default(), BTreeMap::new());
    let again = AddReplica { key_id: key(), expected_epoch: set.epoch, replica: b(), boxes, initial, primary_tags };
    log.refuses(&a(), ControlBody::AddReplica(again), forbidden());
}

#[test]
fn a_region_refuses_steps_that_its_residency_rules_forbid() {
    let mut log = Log::with_key(false);
    log.replicate();
    let install = Step::Install { materials: vec![material(1)], complete: true };
    let steps = [Step::CreateResource, install, Step::Destroy, Step::ReportReady];
    let refused = |log: &Log| {
        let forbidden = |step: &Step| forbidden_step(&b(), &log.state, None, &key(), step).is_some();
        steps.iter().map(forbidden).collect::<Vec<_>>()
    };
    assert_eq!(refused(&log), [false; 4]);
    // The control log refuses such rules. Only a defect could put them into the state.
    let rules = kms_core::control::ResidencyRules {
        version: 1,
        put_at: at(1),
        put_by: a(),
        rules: vec![rule(&[a()])],
        accepted: BTreeSet::new(),
    };
    log.state.absorb(&kms_core::control::ControlChange::PutResidencyRules(rules.into()));
    assert_eq!(refused(&log), [true, true, false, false]);
}

#[test]
fn a_full_history_drops_and_counts_only_ended_holdings() {
    let mut log = Log::with_key(false);
    let lives = HOLDINGS_MAX + 10;
    for _ in 0..lives {
        log.replicate();
        log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: log.added_at(&b()) });
    }
    let history = log.state.history(&key()).unwrap();
    assert_eq!((history.holdings.len(), history.dropped), (HOLDINGS_MAX, 11));
    assert_eq!(history.open().map(|holding| holding.region.clone()).collect::<Vec<_>>(), [a()]);
    log.does(&a(), ControlBody::DeleteKeySet { key_id: key() });
    let history = log.state.history(&key()).unwrap();
    let deleted = Mark { index: log.now, at: at(log.now) };
    assert_eq!(history.deleted, Some(deleted));
    let last = history.holdings.iter().find(|holding| holding.region == a()).unwrap();
    assert_eq!(last.ended, Some((deleted, HoldingEnd::KeyDeleted)));
    assert!(log.state.key_set(&key()).is_none());
}

/// Returns a log with a rule by tag that allows only `a()`. The primary got the tag while it was cut off.
fn with_late_tag(level: FormatLevel) -> Log {
    let mut log = Log::with_key_at(level, true);
    let tag = ("data".to_owned(), "home".to_owned());
    log.does(&a(), put(0, vec![ResidencyRule { tag: Some(tag.clone()), ..rule(&[a()]) }], &[]));
    let kept = KeptProperties {
        awaits_deletion: false,
        properties: InitialProperties { tags: [tag].into(), ..Default::default() },
        enabled: true,
        stamps: (level >= FormatLevel::STAMPS).then(Default::default),
    };
    let added_at = log.added_at(&a());
    log.does(&a(), ControlBody::Recovery(RecoveryBody::KeepProperties { key_id: key(), added_at, kept }));
    log
}

#[test]
fn another_regions_tag_counts_in_the_log_once_the_upgrade_is_finished_and_yields_to_an_exception() {
    let promotion = ControlBody::UpdatePrimary(UpdatePrimary {
        key_id: key(),
        from: a(),
        to: b(),
        expected_epoch: 1,
        is_departure: false,
    });
    let mut log = with_late_tag(FormatLevel::STAMPS);
    let rules = log.state.residency().unwrap().rules.clone();
    let commands = [log.stage(2, RotationType::OnDemand), promotion];
    for body in commands.clone().into_iter().chain([put(1, rules.clone(), &[])]) {
        log.refuses(&a(), body.clone(), forbidden());
        with_late_tag(FormatLevel::COPIES).does(&a(), body);
    }
    log.does(&a(), put(1, rules, &[b()]));
    for body in commands {
        log.does(&a(), body);
    }
}

/// Returns rules with an exception for the replica in `b()` from the rule `here only`.
fn put_with_exception(rules: Vec<ResidencyRule>) -> ControlBody {
    let accepted = [ResidencyException { key_id: key(), region: b(), rule: Some("here only".to_owned()) }].into();
    ControlBody::PutResidencyRules(PutResidencyRules { expected_version: 0, rules, accepted })
}

fn add_replica(log: &Log, tags: &[(&str, &str)]) -> ControlBody {
    let set = log.state.key_set(&key()).unwrap();
    let boxes = set.materials.iter().map(|m| (m.material_id, sealed())).collect();
    let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (initial, primary_tags) = (InitialProperties { tags, ..Default::default() }, BTreeMap::new());
    ControlBody::AddReplica(AddReplica {
        key_id: key(),
        expected_epoch: set.epoch,
        replica: b(),
        boxes,
        initial,
        primary_tags,
    })
}

#[test]
fn a_new_replicas_tag_must_not_forbid_a_present_holder_once_the_upgrade_is_finished() {
    let rules = vec![ResidencyRule { tag: Some(("data".to_owned(), "b".to_owned())), ..rule(&[b()]) }];
    let (mut earlier, mut log) =
        (Log::with_key_at(FormatLevel::STAMPS, false), Log::with_key_at(FormatLevel::LATEST, false));
    earlier.does(&a(), put(0, rules.clone(), &[]));
    earlier.does(&a(), add_replica(&earlier, &[("data", "b")]));
    log.does(&a(), put(0, rules, &[]));
    log.refuses(&a(), add_replica(&log, &[("data", "b")]), forbidden());
    log.does(&a(), add_replica(&log, &[("data", "other")]));
}

#[test]
fn an_exception_is_for_one_rule_and_ends_with_its_replica() {
    Log::with_key_at(FormatLevel::STAMPS, true).refuses(
        &a(),
        put_with_exception(vec![rule(&[a()])]),
        Refusal::Malformed,
    );
    let mut log = Log::with_key_at(FormatLevel::LATEST, true);
    let both = vec![rule(&[a()]), ResidencyRule { name: "second".to_owned(), ..rule(&[a()]) }];
    log.refuses(&a(), put_with_exception(both), Refusal::ResidencyForbidden { rule: "second".to_owned() });
    log.does(&a(), put_with_exception(vec![rule(&[a()])]));
    log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: log.added_at(&b()) });
    assert_eq!(log.state.residency().unwrap().accepted, BTreeSet::new());
    log.refuses(&a(), add_replica(&log, &[]), forbidden());
}

#[test]
fn a_new_replica_cannot_use_the_exception_that_an_earlier_version_has_left() {
    let mut log = Log::with_key_at(FormatLevel::STAMPS, true);
    log.does(&a(), put(0, vec![rule(&[a()])], &[b()]));
    log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: log.added_at(&b()) });
    assert_eq!(log.state.residency().unwrap().accepted.len(), 1);
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
    log.refuses(&a(), add_replica(&log, &[]), forbidden());
}

#[test]
fn a_forbidden_holder_installs_material_only_if_no_allowed_holder_has_it() {
    let install = Step::Install { materials: vec![material(1)], complete: true };
    let mut log = with_late_tag(FormatLevel::LATEST);
    assert!(forbidden_step(&b(), &log.state, None, &key(), &install).is_some());
    let (added_at, materials) = (log.added_at(&a()), [material(1)].into());
    log.does(
        &a(),
        ControlBody::Recovery(RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None }),
    );
    assert_eq!(forbidden_step(&b(), &log.state, None, &key(), &install), None);
}
