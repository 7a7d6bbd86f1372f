//! What a control log learns from the loss records in backups.

use super::fingerprints::{outdated, report, secrets, with_equal_secrets};
use super::*;
use kms_core::control::{ControlChange, FileKind, Fingerprints, LossRecord, RecoveryBody, RegionEntry};

fn restored(record: &LossRecord) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::ReportLosses(Box::new(record.clone())))
}

fn naming(item: &str) -> LossRecord {
    let mut record = LossRecord::default();
    record.lost_items.add([item.to_owned()]);
    record
}

fn has_gone_back_to(log: &Log, file: &str) -> bool {
    log.state.region(&a()).unwrap().recovery.fingerprints.has_gone_back_to(FileKind::Principals, file)
}

fn with_files(files: &[&str]) -> Log {
    let mut log = Log::with_key(false);
    for file in files {
        log.does(&a(), report(file));
    }
    log
}

#[test]
fn a_lost_item_reaches_a_new_cluster_unless_it_was_accepted() {
    let mut log = with_files(&[]);
    assert_eq!(log.state.loss_record(&a()), None);
    log.does(&a(), restored(&naming("user orders")));
    let open = log.state.loss_record(&a()).unwrap();
    log.does(&a(), ControlBody::Recovery(RecoveryBody::AcceptLostItems));
    let accepted = log.state.loss_record(&a()).unwrap();
    assert!(!log.state.lacks_losses(&a(), &open));

    for (records, count) in [(vec![&open], 1), (vec![&accepted, &open], 0)] {
        let mut new = with_files(&[]);
        for record in records {
            new.does(&a(), restored(record));
        }
        assert_eq!(new.state.lost_items(&a()).names.len(), count);
    }
}

#[test]
fn the_other_regions_report_the_items_of_one_that_has_left() {
    let mut log = with_files(&[]);
    log.does(&b(), restored(&naming("user orders")));
    assert_eq!(log.state.lost_items(&a()).names.len(), 0);

    let departed = RegionEntry { left_at: Some(at(9)), ..RegionEntry::clone(log.state.region(&b()).unwrap()) };
    log.state.absorb(&ControlChange::PutRegion(departed.into()));
    assert_eq!(log.state.loss_record(&a()), Some(naming("user orders")));
    log.does(&a(), ControlBody::Recovery(RecoveryBody::AcceptLostItems));
    assert_eq!(log.state.lost_items(&a()).names.len(), 0);
}

#[test]
fn a_witness_names_lost_items_and_only_a_region_with_keys_accepts_them() {
    let mut log = with_files(&[]);
    let witness = RegionName::parse("eu-north-9").unwrap();
    let entry = RegisterRegion { sealing_public_key: vec![], role: RegionRole::Witness, signing_public_key: vec![] };
    log.does(&witness, ControlBody::RegisterRegion(entry));
    let accept = || ControlBody::Recovery(RecoveryBody::AcceptLostItems);

    log.does(&witness, restored(&naming("user orders")));
    log.refuses(&witness, accept(), Refusal::Witness);
    log.refuses(&witness, restored(&LossRecord { files_accepted_at: Some(at(9)), ..naming("x") }), Refusal::Witness);
    assert_eq!(log.state.loss_record(&a()), Some(naming("user orders")));
    assert_eq!(log.state.lost_items(&witness).names.len(), 0);

    log.does(&b(), accept());
    assert_eq!(log.state.lost_items(&a()).names.len(), 0);
}

#[test]
fn a_backup_shows_only_a_file_that_it_knows_as_replaced() {
    let record = with_files(&["wide", "narrow"]).state.loss_record(&a()).unwrap();
    for (files, has_gone_back) in [
        (&["wide"][..], true),
        (&["narrow"], false),
        (&["of a new installation"], false),
        (&["wide", "narrow", "later"], false),
        (&["wide", "narrow", "wide"], false),
    ] {
        let mut log = with_files(files);
        log.does(&a(), restored(&record));
        assert_eq!(has_gone_back_to(&log, files.last().unwrap()), has_gone_back, "{files:?}");
        assert!(!log.state.lacks_losses(&a(), &record), "{files:?}");
    }
}

#[test]
fn a_backup_shows_the_return_to_an_earlier_file_too() {
    let record = with_files(&["narrow", "wide", "narrow"]).state.loss_record(&a()).unwrap();
    let mut snapshot = with_files(&["narrow", "wide"]);
    snapshot.does(&a(), restored(&record));
    assert!(has_gone_back_to(&snapshot, "wide"));
}

#[test]
fn one_backup_shows_a_withdrawn_secret_to_every_region_and_undoes_no_acceptance() {
    let mut lost = with_equal_secrets();
    lost.does(&a(), secrets(&[4, 2], Some(8)));
    let record = lost.state.loss_record(&a()).unwrap();

    let mut log = with_equal_secrets();
    log.does(&a(), restored(&record));
    for region in [b(), a()] {
        assert_eq!(outdated(&log, &region), [FileKind::Principals]);
        log.does(&region, ControlBody::Recovery(RecoveryBody::AcceptSecrets));
        assert!(!log.state.lacks_losses(&a(), &record));
    }
}

#[test]
fn a_record_is_bounded_and_has_only_text() {
    let files = |kind, count| LossRecord {
        files: Fingerprints([(kind, vec![String::new(); count])].into()),
        ..LossRecord::default()
    };
    let mut log = with_files(&[]);
    for record in
        [naming("\x1b[2J"), naming(&"n".repeat(257)), files(FileKind::RootKey, 2), files(FileKind::Principals, 17)]
    {
        log.refuses(&a(), restored(&record), Refusal::Malformed);
    }

    let mut many = LossRecord::default();
    many.lost_items.names = (0..2_000).map(|n| format!("user {n}")).collect();
    log.does(&a(), restored(&many));
    assert_eq!(log.state.lost_items(&a()).names.len(), 1_001);
    assert!(!log.state.lacks_losses(&a(), &many));
}
