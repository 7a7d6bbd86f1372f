//! The fingerprints of the Regions' files.

use super::directory::c;
use super::*;
use kms_core::control::{FileKind, FormatLevel, RecoveryBody, RegionRole, RegisterRegion};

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
fn only_the_region_that_has_gone_back_to_a_former_file_is_named() {
    let (mut log, kind) = (Log::with_key(false), FileKind::Principals);
    let body = RegisterRegion { sealing_public_key: vec![1], role: RegionRole::Full, signing_public_key: Vec::new() };
    log.does(&c(), ControlBody::RegisterRegion(body));
    let named = |log: &Log| [a(), b(), c()].map(|region| log.state.fingerprints().undone_by(kind, &region).len());
    for file in ["first", "second"] {
        for region in [a(), b(), c()] {
            log.does(&region, report(file));
            assert_eq!(named(&log), [0; 3], "during a change");
        }
    }
    log.does(&b(), report("first"));
    assert_eq!(named(&log), [0, 2, 0]);
    assert_eq!(log.state.fingerprints().replaced_by(kind, "second"), []);
    [a(), c()].iter().for_each(|region| drop(log.does(region, report("first"))));
    assert_eq!(named(&log), [0; 3], "all Regions may go back");
}
