//! The format level.

use super::*;
use kms_core::control::FormatLevel;

#[test]
fn the_level_rises_and_never_falls() {
    let mut log = Log::with_key_at(FormatLevel::FIRST, false);
    assert_eq!(log.state.format_level(), FormatLevel::FIRST);
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel(2)));
    assert_eq!(log.state.format_level(), FormatLevel(2));
    log.does(&b(), ControlBody::RaiseFormat(FormatLevel::FIRST));
    assert_eq!(log.state.format_level(), FormatLevel(2));
}

#[test]
fn the_level_is_restored_from_its_row() {
    let mut log = Log::with_key_at(FormatLevel::FIRST, true);
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel(2)));
    let mut copy = ControlState::default();
    log.state.rows().for_each(|row| copy.absorb(&row));
    assert_eq!(copy, log.state);
}

#[test]
fn every_level_of_this_version_has_a_sentence_for_operators() {
    let levels: Vec<FormatLevel> = FormatLevel::FIRST.next_levels().collect();
    assert_eq!((levels.first(), levels.last()), (Some(&FormatLevel::FLOOR), Some(&FormatLevel::LATEST)));
    for level in levels {
        let sentence = level.switches_on();
        assert!(sentence.ends_with('.') && !sentence.contains("  "), "level {}: {sentence:?}", level.0);
    }
    assert_eq!(FormatLevel::LATEST.next_levels().count(), 0);
    assert_eq!(FormatLevel(FormatLevel::LATEST.0 + 1).switches_on(), "");
}

#[test]
fn below_the_floor_a_region_proposes_only_what_leads_to_it() {
    let mut log = Log::with_key_at(FormatLevel::APPLICATIONS, true);
    let rotation = log.stage(2, RotationType::OnDemand);
    let finish = ControlBody::RaiseFormat(FormatLevel::FLOOR);
    assert!(log.state.needs_migration());
    assert_eq!([&rotation, &finish].map(|body| log.state.admits(body)), [false, true]);

    log.does(&a(), finish);
    assert!(log.state.admits(&rotation) && !log.state.needs_migration());
}

#[test]
fn a_new_cluster_is_below_the_floor_and_needs_no_migration() {
    let state = ControlState::default();
    assert!(state.is_new() && !state.needs_migration());
    assert!(!state.admits(&create(KeySpec::SymmetricDefault)));

    assert!(Log::with_key_at(FormatLevel::FIRST, false).state.needs_migration());
}
