//! Keys that leave a Region together, and what they remember of it.

use super::*;
use kms_core::control::{FormatLevel, MovePrimaries};

fn moves(to: RegionName, epoch: u64, is_departure: bool) -> ControlBody {
    ControlBody::MovePrimaries(MovePrimaries { to, epochs: [(key(), epoch)].into(), is_departure })
}

fn left_a() -> Log {
    let mut log = Log::with_key(true);
    log.does(&b(), moves(b(), 1, true));
    log
}

fn place(log: &Log) -> (RegionName, u64, Vec<RegionName>) {
    let set = log.state.key_set(&key()).unwrap();
    (set.primary.clone(), set.epoch, log.state.left_regions(&key()).to_vec())
}

#[test]
fn a_key_remembers_the_region_that_it_has_left_until_it_is_back() {
    for is_departure in [false, true] {
        let mut log = left_a();
        assert_eq!(place(&log), (b(), 2, vec![a()]));
        log.does(&a(), moves(a(), 2, is_departure));
        assert_eq!(place(&log), (a(), 3, Vec::new()));
    }
}

#[test]
fn a_repeated_or_outdated_move_is_skipped() {
    let mut log = left_a();
    for body in [moves(b(), 1, true), moves(b(), 2, true), moves(a(), 1, false)] {
        assert_eq!(log.does(&b(), body), []);
        assert_eq!(place(&log), (b(), 2, vec![a()]));
    }
}

#[test]
fn a_move_of_the_key_alone_ends_its_absence() {
    let mut log = left_a();
    log.does(&b(), move_primary(b(), a(), 2));
    log.does(&a(), move_primary(a(), b(), 3));
    assert_eq!(place(&log), (b(), 4, Vec::new()));
}

#[test]
fn a_key_that_leaves_alone_during_an_outage_remembers_it_too() {
    let mut log = Log::with_key(true);
    let body = UpdatePrimary { key_id: key(), from: a(), to: b(), expected_epoch: 1, is_departure: true };
    assert_eq!(ControlBody::UpdatePrimary(body.clone()).level(), FormatLevel::SAFE_DEFAULTS);

    log.does(&b(), ControlBody::UpdatePrimary(body));
    assert_eq!(place(&log), (b(), 2, vec![a()]));
}
