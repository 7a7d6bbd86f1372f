//! The fingerprints of the Regions' files.

use super::*;
use kms_core::control::{FileKind, FormatLevel, RecoveryBody};

fn report(fingerprint: &str) -> ControlBody {
    ControlBody::Recovery(RecoveryBody::ReportFingerprints([(FileKind::Principals, fingerprint.to_owned())].into()))
}

fn current(log: &Log) -> Vec<String> {
    log.state.fingerprints().current(FileKind::Principals).into_iter().map(str::to_owned).collect()
}

#[test]
fn a_file_that_one_region_has_replaced_is_not_current_until_it_returns_to_it() {
    let mut log = Log::with_key(false);
    assert_eq!((report("").level(), current(&log)), (FormatLevel::STAMPS, Vec::new()));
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
