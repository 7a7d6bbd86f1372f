//! The messages of the control log. An input is a row; with an empty key, its value is a command, an outcome or a
//! statement.

use crate::vectors::{self, join_row, split_row};
use kms_core::LogPosition;
use kms_core::control::{ControlCommand, ControlState};
use kms_proto::control_codec::{self as codec, Row};
use std::sync::LazyLock;

/// Every state that the stored commands lead to, when they are applied in turn.
static STATES: LazyLock<Vec<ControlState>> = LazyLock::new(|| {
    let (mut state, mut states) = (ControlState::default(), Vec::new());
    for kind in ["command-register-", "command-create-", "command-add-replica", "command-stage-"] {
        for sample in vectors::samples("state", kind) {
            let mut command = codec::decode_command(&sample.value).unwrap();
            // The samples share one proposal ID, and a repeated proposal has no effect.
            command.proposal_id.0[..2].copy_from_slice(&[0xff, u8::try_from(states.len()).unwrap()]);
            state.apply(LogPosition { term: 1, index: states.len() as u64 + 1 }, &command);
            states.push(state.clone());
        }
    }
    states
});

/// Checks that a message has only one encoding, and that no command leads to a state that a node could not load.
pub fn check(input: &[u8]) -> bool {
    let Some((key, value)) = split_row(input) else { return false };
    if !key.is_empty() {
        let Ok(change) = codec::row_to_change(key, value) else { return false };
        assert_eq!(codec::change_to_row(&change), Row { key: key.to_vec(), value: Some(value.to_vec()) });
        ControlState::default().absorb(&change);
        return true;
    }
    let command = codec::decode_committed(value);
    if let Ok(command) = &command {
        apply(STATES[value.len() % STATES.len()].clone(), command);
        apply(STATES.last().unwrap().clone(), command);
    }
    let encoded = [
        command.map(|command| codec::encode_command(&command)),
        codec::decode_outcome(value).map(|outcome| codec::encode_outcome(&outcome)),
        codec::decode_statement(value).map(|statement| codec::encode_statement(&statement)),
        codec::decode_drill_statement(value).map(|statement| codec::encode_drill_statement(&statement)),
    ];
    encoded.iter().flatten().for_each(|encoded| assert_eq!(encoded, value));
    encoded.iter().any(Result::is_ok)
}

fn apply(mut state: ControlState, command: &ControlCommand) {
    let applied = state.apply(LogPosition { term: 1, index: 1_000 }, command);
    assert_eq!(state.check_invariants(), Ok(()), "{command:?}");
    assert_eq!(codec::decode_outcome(&codec::encode_outcome(&applied.outcome)), Ok(applied.outcome));
    for change in applied.changes {
        if let Row { key, value: Some(value) } = codec::change_to_row(&change) {
            assert_eq!(codec::row_to_change(&key, &value), Ok(change), "{command:?}");
        }
    }
}

/// Returns the stored commands, rows, outcomes and statements.
pub fn seeds() -> Vec<Vec<u8>> {
    let samples = ["command-", "control-row-", "outcome-", "residency-"].map(|kind| vectors::samples("state", kind));
    samples.iter().flatten().map(|sample| join_row(&sample.key, &sample.value)).collect()
}
