//! The fingerprints of the Regions' files, and the secrets in them.

use super::*;
use kms_core::control::{FileKind, FormatLevel, NodeCertificate, RecoveryBody, SECRETS_MAX, SecretId, SecretsInUse};

pub(super) fn report(fingerprint: &str) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::ReportFingerprints([(FileKind::Principals, fingerprint.to_owned())].into()))
}

fn current(log: &Log) -> Vec<String> {
    log.state.fingerprints().current(FileKind::Principals).into_iter().map(str::to_owned).collect()
}

#[test]
fn a_file_that_one_region_has_replaced_is_not_current_until_it_returns_to_it() {
    let mut log = Log::with_key(false);
    assert!(current(&log).is_empty());
    log.does(&a(), report("first"));
    log.does(&b(), report("first"));
    log.does(&a(), report("second"));
    assert_eq!(current(&log), ["second"]);
    log.does(&a(), report("first"));
    assert_eq!(current(&log), ["first"]);
    log.refuses(&a(), report(&"x".repeat(129)), Refusal::Malformed);
}

#[test]
fn the_history_is_bounded_and_keeps_the_first_file() {
    let mut log = Log::with_key(false);
    for number in 0..100 {
        log.does(&a(), report(&number.to_string()));
    }
    let kept = &log.state.region(&a()).unwrap().recovery.fingerprints;
    assert_eq!((kept.0[&FileKind::Principals].len(), kept.present(FileKind::Principals)), (16, Some("99")));
    assert!(kept.has_withdrawn(FileKind::Principals, "0") && kept.has_withdrawn(FileKind::Principals, "98"));
}

#[test]
fn a_regions_own_history_shows_that_it_has_gone_back_to_a_former_file() {
    let (mut log, kind) = (Log::with_key(false), FileKind::Principals);
    let has_gone_back =
        |log: &Log, region, file| log.state.fingerprints().regions[&region].has_gone_back_to(kind, file);
    for file in ["first", "second"] {
        log.does(&a(), report(file));
    }
    log.does(&b(), report("first"));

    assert!(has_gone_back(&log, a(), "first"));
    assert!(!has_gone_back(&log, a(), "second") && !has_gone_back(&log, a(), "third"));
    assert!(!has_gone_back(&log, b(), "first"), "it has yet to change");
    assert_eq!(log.state.fingerprints().replaced_by(kind, "first").collect::<Vec<_>>(), [&a()]);

    log.does(&a(), report(""));
    assert!(!has_gone_back(&log, a(), "second"), "a file that was only away may return");
}

#[test]
fn certificates_are_on_record_and_stay_out_of_backups() {
    let mut log = Log::with_key(false);
    for certificate in ["1:a", "1:b", "1:a"] {
        let files = [(FileKind::Certificate, certificate.to_owned())].into();
        let body = ControlBody::Recovery(RecoveryBody::ReportFingerprints(files));
        assert_eq!(body.level(), FormatLevel::FLOOR);
        log.does(&a(), body);
    }

    let recorded = log.state.region(&a()).unwrap().recovery.fingerprints.present(FileKind::Certificate);
    assert_eq!(recorded.and_then(NodeCertificate::parse).unwrap().fingerprint().as_deref(), Some("1:a"));
    // A new cluster uses the node numbers again. A return to a certificate does not accept former files either.
    assert_eq!(log.state.loss_record(&a()), None);
}

pub(super) fn secrets(principals: &[u64], recipient: Option<u64>) -> ControlBody {
    let principals = principals.iter().copied().map(SecretId).collect();
    ControlBody::Recovery(RecoveryBody::ReportSecrets(SecretsInUse { principals, recipient: recipient.map(SecretId) }))
}

pub(super) fn outdated(log: &Log, region: &kms_types::RegionName) -> Vec<FileKind> {
    let in_use = &log.state.region(region).unwrap().recovery.secrets.in_use;
    log.state.outdated_files(region, in_use).into_iter().collect()
}

pub(super) fn with_equal_secrets() -> Log {
    let mut log = Log::with_key(false);
    log.does(&a(), secrets(&[1, 2], Some(8)));
    log.does(&b(), secrets(&[1, 2], Some(8)));
    log
}

#[test]
fn a_region_misses_only_secrets_that_it_shares_with_one_that_withdraws_them() {
    let mut log = with_equal_secrets();
    log.does(&a(), secrets(&[1, 2, 3], Some(8)));
    log.does(&a(), secrets(&[1, 2], None));
    log.does(&a(), secrets(&[1, 2], Some(8)));
    assert_eq!(
        outdated(&log, &b()),
        [],
        "a local principal and a folder that was switched off concern no other Region"
    );

    log.does(&a(), secrets(&[4, 2], Some(9)));
    assert_eq!(outdated(&log, &b()), [FileKind::Principals, FileKind::Recipient]);
    log.does(&b(), secrets(&[4, 2], Some(8)));
    assert_eq!(outdated(&log, &b()), [FileKind::Recipient]);
    assert_eq!(outdated(&log, &a()), []);
}

#[test]
fn an_acceptance_covers_no_later_withdrawal() {
    let mut log = with_equal_secrets();
    log.does(&a(), secrets(&[2], Some(8)));
    log.does(&b(), ControlBody::Recovery(RecoveryBody::AcceptSecrets));
    assert_eq!(outdated(&log, &b()), []);

    log.does(&a(), secrets(&[], Some(8)));
    assert_eq!(outdated(&log, &b()), [FileKind::Principals]);
}

#[test]
fn a_report_of_secrets_is_bounded() {
    let too_many = secrets(&(0..).take(SECRETS_MAX + 1).collect::<Vec<u64>>(), None);
    Log::with_key(false).refuses(&a(), too_many, Refusal::Malformed);
}

#[test]
fn a_secret_that_returns_is_the_fault_of_its_own_region() {
    let mut log = with_equal_secrets();
    log.does(&a(), secrets(&[4, 2], Some(8)));
    log.does(&b(), secrets(&[4, 2], Some(8)));

    log.does(&b(), secrets(&[1, 2, 3], Some(8)));
    assert_eq!((outdated(&log, &a()), outdated(&log, &b())), (vec![], vec![FileKind::Principals]));
    log.does(&b(), secrets(&[4, 2, 3], Some(8)));
    assert_eq!((outdated(&log, &a()), outdated(&log, &b())), (vec![], vec![]));
}

#[test]
fn the_first_reports_show_a_change_that_was_missed_before_the_upgrade() {
    for (later, expected) in [(&[4][..], vec![FileKind::Principals]), (&[1, 4], vec![])] {
        for order in [[a(), b()], [b(), a()]] {
            let mut log = Log::with_key(false);
            log.does(&a(), report("first"));
            log.does(&b(), report("first"));
            log.does(&a(), report("second"));

            for region in order {
                log.does(&region, secrets(if region == a() { later } else { &[1] }, None));
            }
            assert_eq!((outdated(&log, &a()), outdated(&log, &b())), (vec![], expected.clone()));
        }
    }
}
