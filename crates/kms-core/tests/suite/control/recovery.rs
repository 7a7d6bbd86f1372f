//! Regions that lost their disk: the sealing key in force, and material that is sealed again.

use super::directory::register;
use super::{Log, a, at, b, key, material, sealed};
use kms_core::control::{
    ControlBody, FormatLevel, HolderStatus, KeptProperties, RecoveryBody, Refusal, RegionRole, RegisterRegion,
    ResealMaterial, SealedBox,
};
use kms_core::reconcile::{Step, next_step, withdrawn_report};
use std::collections::{BTreeMap, BTreeSet};

fn log() -> Log {
    Log::with_key(true)
}

fn trust(key: &[u8]) -> ControlBody {
    trust_both(key, b"")
}

fn trust_both(sealing: &[u8], signing: &[u8]) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::TrustKeys {
        region: b(),
        sealing_public_key: sealing.to_vec(),
        signing_public_key: signing.to_vec(),
    })
}

fn register_both(sealing: &[u8], signing: &[u8]) -> ControlBody {
    ControlBody::RegisterRegion(RegisterRegion {
        sealing_public_key: sealing.to_vec(),
        role: RegionRole::Full,
        signing_public_key: signing.to_vec(),
    })
}

#[test]
fn a_new_sealing_key_is_not_in_force_until_an_operator_confirms_it() {
    let mut log = log();
    let before = log.state.region(&b()).unwrap().clone();
    log.does(&b(), register(&[9], RegionRole::Full));
    let line = log.state.region(&b()).unwrap();
    // Boxes are still made for the registered key and identify it by the same time.
    assert_eq!((&line.sealing_public_key, line.registered_at), (&before.sealing_public_key, before.registered_at));
    assert_eq!(line.recovery.unconfirmed.as_ref().unwrap().sealing_public_key, [9]);
    log.refuses(&a(), trust(&[8]), Refusal::SealingKeyMismatch);
    log.does(&a(), trust(&[9]));
    let line = log.state.region(&b()).unwrap();
    assert_eq!((line.sealing_public_key.as_slice(), line.recovery.unconfirmed.is_none()), ([9].as_slice(), true));
    assert!(line.registered_at > before.registered_at);
    log.refuses(&a(), trust(&[9]), Refusal::SealingKeyMismatch);
}

#[test]
fn a_new_signing_key_is_not_in_force_until_an_operator_confirms_it() {
    let mut log = Log::with_key_at(FormatLevel::RECOVERY, true);
    log.does(&b(), register_both(&[1], b"first"));
    log.does(&b(), register_both(&[1], b"second"));
    let line = |log: &Log| log.state.region(&b()).unwrap().clone();
    assert_eq!(line(&log).signing_public_key, b"second", "in an entry of an earlier version");
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));

    let before = line(&log);
    log.does(&b(), register_both(&[1], b"forged"));
    assert_eq!((&line(&log).signing_public_key, line(&log).former_signing_keys.len()), (&b"second".to_vec(), 1));
    log.refuses(&a(), trust_both(&[1], b"other"), Refusal::SealingKeyMismatch);
    log.refuses(&a(), trust(&[1]), Refusal::SealingKeyMismatch);
    // The Region itself registers again when it sees keys that are not its own.
    log.does(&b(), register_both(&[1], b"second"));
    assert_eq!(line(&log), before);

    log.does(&b(), register_both(&[1], b"third"));
    log.does(&a(), trust_both(&[1], b"third"));
    let after = line(&log);
    assert_eq!((after.signing_public_key.as_slice(), after.former_signing_keys.len()), (&b"third"[..], 2));
    assert_eq!(after.registered_at, before.registered_at, "boxes for the present sealing key stay valid");
    // With both keys new, both are confirmed together.
    log.does(&b(), register_both(&[9], b"fourth"));
    log.refuses(&a(), trust(&[9]), Refusal::SealingKeyMismatch);
    log.does(&a(), trust_both(&[9], b"fourth"));
    assert_eq!((&line(&log).sealing_public_key[..], &line(&log).signing_public_key[..]), (&[9][..], &b"fourth"[..]));
}

#[test]
fn a_region_that_recovers_its_keys_reports_the_loss_of_its_store() {
    let mut log = log();
    let keep = |store_lost| {
        ControlBody::Recovery(RecoveryBody::KeepKeys { sealing_public_key: vec![1], wrapped: vec![8], store_lost })
    };
    log.does(&b(), keep(false));
    let lost = |log: &Log| log.state.region(&b()).unwrap().recovery.store_lost_at;
    assert_eq!(lost(&log), None);
    log.does(&b(), keep(true));
    let reported = lost(&log);
    log.does(&b(), keep(false));
    assert!(reported.is_some() && lost(&log) == reported);
}

#[test]
fn registering_the_old_sealing_key_again_needs_no_confirmation() {
    let mut log = log();
    log.does(&b(), register(&[9], RegionRole::Full));
    log.does(&b(), register(&[1], RegionRole::Full));
    assert!(log.state.region(&b()).unwrap().recovery.unconfirmed.is_none());
    log.refuses(&a(), trust(&[9]), Refusal::SealingKeyMismatch);
}

#[test]
fn unopened_boxes_are_sealed_again_only_for_the_key_in_force() {
    let mut log = log();
    let added_at = log.state.key_set(&key()).unwrap().holders[&b()].added_at;
    let materials = BTreeSet::from([material(1)]);
    let report =
        ControlBody::Recovery(RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None });
    log.does(&b(), register(&[9], RegionRole::Full));
    log.refuses(&b(), report.clone(), Refusal::SealingKeyMismatch);
    log.does(&a(), trust(&[9]));
    log.does(&b(), report);
    let registered_at = log.state.region(&b()).unwrap().registered_at;
    let reseal = |registered_at| {
        let boxes = BTreeMap::from([(material(1), sealed())]);
        let body = ResealMaterial { key_id: key(), region: b(), registered_at, boxes };
        ControlBody::Recovery(RecoveryBody::ResealMaterial(body))
    };
    log.refuses(&a(), reseal(at(0)), Refusal::BoxesMismatch);
    log.does(&a(), reseal(registered_at));
    assert!(log.state.key_set(&key()).unwrap().holders[&b()].unopened.is_empty());
    log.refuses(&a(), reseal(registered_at), Refusal::BoxesMismatch);
    assert_eq!(log.state.check_invariants(), Ok(()));
}

#[test]
fn a_repeated_report_leaves_a_new_box_alone() {
    let mut log = log();
    let set = log.state.key_set(&key()).unwrap();
    let report = set.report_unopened(&b(), BTreeSet::from([material(1)])).unwrap();
    log.does(&b(), report.clone());
    let (registered_at, new) =
        (log.state.region(&b()).unwrap().registered_at, SealedBox { bytes: vec![9; 9], ..sealed() });
    let body = ResealMaterial { key_id: key(), region: b(), registered_at, boxes: [(material(1), new)].into() };
    log.does(&a(), ControlBody::Recovery(RecoveryBody::ResealMaterial(body)));
    log.refuses(&b(), report, Refusal::BoxesMismatch);
}

#[test]
fn a_region_withdraws_the_report_of_a_box_that_opens() {
    let mut log = log();
    let added_at = log.state.key_set(&key()).unwrap().holders[&b()].added_at;
    let materials = BTreeSet::from([material(1)]);
    log.does(
        &b(),
        ControlBody::Recovery(RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None }),
    );
    let withdrawal = |log: &Log, opens: bool| {
        withdrawn_report(log.state.region(&b()).unwrap(), log.state.key_set(&key()).unwrap(), |_, _| opens)
    };
    assert_eq!(withdrawal(&log, false), None);
    let command = withdrawal(&log, true).unwrap();
    log.does(&b(), command);
    assert!(log.state.key_set(&key()).unwrap().holders[&b()].unopened.is_empty());
    assert_eq!(withdrawal(&log, true), None);
}

#[test]
fn a_region_whose_signing_key_awaits_confirmation_can_report_unopened_boxes() {
    let mut log = log();
    log.does(&b(), register_both(&[1], b"first"));
    log.does(&b(), register_both(&[1], b"second"));
    assert!(log.state.region(&b()).unwrap().recovery.unconfirmed.is_some());
    let added_at = log.state.key_set(&key()).unwrap().holders[&b()].added_at;
    let materials = BTreeSet::from([material(1)]);
    log.does(
        &b(),
        ControlBody::Recovery(RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None }),
    );
}

#[test]
fn the_properties_of_a_replica_are_stored_once_it_is_ready() {
    let mut log = Log::with_key(false);
    log.replicate();
    log.report_ready(&b());
    let holder = &log.state.key_set(&key()).unwrap().holders[&b()];
    assert_eq!(holder.status, HolderStatus::Ready);
    let kept = KeptProperties { stamps: None, ..holder.kept.clone().unwrap() };
    assert_eq!(kept, KeptProperties { enabled: true, ..KeptProperties::default() });
    assert_eq!(next_step(&b(), log.state.key_set(&key()).map(AsRef::as_ref), None), Some(Step::CreateResource));
}
