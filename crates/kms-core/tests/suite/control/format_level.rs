//! The format level.

use super::*;
use kms_core::control::FormatLevel;

#[test]
fn the_level_rises_and_never_falls() {
    let mut log = Log::with_key(false);
    assert_eq!(log.state.format_level(), FormatLevel::FIRST);
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel(2)));
    assert_eq!(log.state.format_level(), FormatLevel(2));
    log.does(&b(), ControlBody::RaiseFormat(FormatLevel::FIRST));
    assert_eq!(log.state.format_level(), FormatLevel(2));
}

#[test]
fn the_level_is_restored_from_its_row() {
    let mut log = Log::with_key(true);
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel(2)));
    let mut copy = ControlState::default();
    log.state.rows().for_each(|row| copy.absorb(&row));
    assert_eq!(copy, log.state);
}

#[test]
fn every_level_of_this_version_has_a_sentence_for_operators() {
    let levels: Vec<FormatLevel> = FormatLevel::FIRST.next_levels().collect();
    assert_eq!((levels.first(), levels.last()), (Some(&FormatLevel::RECOVERY), Some(&FormatLevel::LATEST)));
    for level in levels {
        let sentence = level.switches_on();
        assert!(sentence.ends_with('.') && !sentence.contains("  "), "level {}: {sentence:?}", level.0);
    }
    assert_eq!(FormatLevel::LATEST.next_levels().count(), 0);
    assert_eq!(FormatLevel(FormatLevel::LATEST.0 + 1).switches_on(), "");
}
