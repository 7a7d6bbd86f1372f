//! Keys whose primary Region is unreachable.

use super::{StatusAnswer, group};
use crate::text;
use std::collections::BTreeMap;

/// Returns their number by Region, as the best informed Region has counted; `None` if none can tell.
pub(crate) fn unreachable(answers: &[StatusAnswer]) -> Option<&BTreeMap<String, u64>> {
    let best = group::best_informed(answers).filter(|best| best.doubt.is_none())?;
    Some(&best.keys_by_unreachable_primary)
}

/// Returns a sentence for each such Region, with the command that helps.
pub(crate) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    let sentence = |(region, keys): (&String, &u64)| {
        let keys = text::counted(*keys, "key");
        format!(
            "{region} is unreachable, and the primary Region of {keys}. To fail over, run: meridian promote --from {region}"
        )
    };
    unreachable(answers).into_iter().flatten().map(sentence).collect()
}
