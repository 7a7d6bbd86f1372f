//! The rows of the regional log. An input is a row.

use crate::vectors::{self, join_row, split_row};
use kms_core::regional::RegionalState;
use kms_proto::regional_codec::{self as codec, Row};

/// Checks that a row has only one encoding, and that the state loads it.
pub fn check(input: &[u8]) -> bool {
    let Some((key, value)) = split_row(input) else { return false };
    let Ok(change) = codec::row_to_change(key, value) else { return false };
    assert_eq!(codec::change_to_row(&change), Row { key: key.to_vec(), value: Some(value.to_vec()) });
    let mut state = RegionalState::default();
    state.absorb(&change);
    assert!(state.rows().all(|row| row == change), "{change:?}");
    true
}

/// Returns the stored rows of the kinds that a node decodes.
pub fn seeds() -> Vec<Vec<u8>> {
    let is_decoded = |kind: &u8| codec::STATE_PREFIXES.contains(kind) || *kind == codec::MATERIAL_PREFIX;
    let samples = vectors::samples("state", "regional-row-").into_iter();
    let samples = samples.filter(|sample| sample.key.first().is_some_and(is_decoded));
    samples.map(|sample| join_row(&sample.key, &sample.value)).collect()
}
