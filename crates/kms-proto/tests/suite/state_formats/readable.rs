//! No command can stop a node: whatever enters a log is read again, and so are the rows that result from it.

use crate::state_formats::samples::{self, Sample};
use crate::state_formats::strategies;
use kms_core::LogPosition;
use kms_core::control::{
    ControlBody, ControlCommand, ControlOutcome, ControlState, FormatLevel, Holder, InitialProperties, KeySet,
    ProposalId, RegionRole, RegisterRegion, RestoreKeySet,
};
use kms_core::regional::{RegionalChange, RegionalLoader};
use kms_proto::control_codec::{self, decode_command, decode_committed, encode_command, encode_readable};
use kms_proto::regional_codec;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns a key set that Virginia could restore. `flaw` selects an invariant to break, or none.
fn restored(mut set: KeySet, flaw: u8) -> ControlBody {
    let here = samples::virginia();
    (set.key_id, set.primary) = (samples::multi(), here.clone());
    set.holders = BTreeMap::from([(here.clone(), Holder::new(samples::at(1), InitialProperties::default()))]);
    for version in &mut set.materials {
        let sealed = version.boxes.pop_first();
        version.boxes = sealed.into_iter().map(|(_, sealed)| (here.clone(), sealed)).collect();
        version.imported_by.clear();
    }
    match flaw {
        0 => set.materials.clear(),
        1 => set.materials.iter_mut().for_each(|version| version.activation = None),
        2 => set.materials.iter_mut().for_each(|version| version.boxes.clear()),
        3 => set.materials.extend(set.materials.clone()),
        4 => set.holders.clear(),
        5 => set.epoch = 0,
        _ => {}
    }
    ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set)))
}

/// Commands of every kind: random ones, the samples, which concern one key and so affect each other, and broken ones.
fn any_command() -> impl Strategy<Value = ControlCommand> {
    let of_sample = |(_, sample)| if let Sample::Command(command) = sample { Some(command) } else { None };
    let known: Vec<ControlCommand> = samples::all().into_iter().filter_map(of_sample).collect();
    prop_oneof![
        2 => strategies::command(),
        6 => select(known),
        2 => crate::state_formats::restore::body().prop_map(samples::command),
        2 => (strategies::key_set(), 0_u8..9).prop_map(|(set, flaw)| samples::command(restored(set, flaw))),
        1 => (0_u32..12).prop_map(|level| samples::command(ControlBody::RaiseFormat(FormatLevel(level)))),
    ]
}

/// Returns the commands with which the Regions of the samples register.
fn registrations() -> [ControlCommand; 2] {
    let body = RegisterRegion { sealing_public_key: vec![7; 5], role: RegionRole::Full, signing_public_key: vec![] };
    let command = samples::command(ControlBody::RegisterRegion(body));
    [samples::virginia(), samples::ireland()].map(|region| ControlCommand { region, ..command.clone() })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_command_is_proposed_exactly_if_it_can_be_read(command in any_command()) {
        let read = decode_command(&encode_command(&command));
        prop_assert_eq!(encode_readable(&command).is_ok(), read.as_ref() == Ok(&command));
    }

    #[test]
    fn a_node_loads_the_state_after_any_log(commands in vec(any_command(), 1..12)) {
        let mut state = ControlState::default();
        for (index, command) in (1_u64..).zip(registrations().into_iter().chain(commands)) {
            let command = ControlCommand { proposal_id: ProposalId(u128::from(index).to_be_bytes()), ..command };
            let is_readable = encode_readable(&command).is_ok();
            // Earlier versions committed any key set.
            if is_readable || matches!(command.body, ControlBody::RestoreKeySet(_)) {
                let read = decode_committed(&encode_command(&command)).unwrap();
                let applied = state.apply(LogPosition { term: 1, index }, &read);
                prop_assert!(is_readable || matches!(applied.outcome, ControlOutcome::Refused(_)));
            }
        }
        let mut loaded = ControlState::default();
        for row in state.rows().map(|change| control_codec::change_to_row(&change)) {
            loaded.absorb(&control_codec::row_to_change(&row.key, &row.value.unwrap()).unwrap());
        }
        prop_assert_eq!(loaded.check_invariants(), Ok(()));
        prop_assert_eq!(loaded, state);
    }

    #[test]
    fn a_regional_row_is_stored_exactly_if_a_node_loads_it(change in strategies::regional_row()) {
        let row = regional_codec::change_to_row(&change);
        let read = regional_codec::row_to_change(&row.key, row.value.as_ref().unwrap()).unwrap();
        let mut loader = RegionalLoader::default();
        // Other rows need their key.
        if matches!(read, RegionalChange::PutKey(_)) {
            loader.add(read);
        }
        let loads = loader.finish().check_invariants().is_ok();
        prop_assert_eq!(regional_codec::readable_rows(&[change]).ok(), loads.then(|| vec![row]));
    }
}
