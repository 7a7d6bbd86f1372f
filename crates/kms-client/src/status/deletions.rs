//! Announces scheduled deletions. A key for archives may have no caller who would notice during the waiting period.

use super::{RegionStatus, StatusAnswer, answered};
use crate::text::{counted, grouped, time};

/// Returns a note for each Region with keys that wait for their deletion.
pub(super) fn sentences(answers: &[StatusAnswer]) -> Vec<String> {
    answered(answers).filter_map(|(_, status)| sentence(status)).collect()
}

fn sentence(status: &RegionStatus) -> Option<String> {
    let count = status.keys_pending_deletion;
    if count == 0 {
        return None;
    }

    let (region, keys) = (&status.region, counted(grouped(count), "key"));
    let next = match &status.next_deletion {
        Some(next) => format!(" The next one is {}, at {}.", next.key_id, time(next.at_ms)),
        None => String::new(),
    };
    Some(format!(
        "{region} has {keys} scheduled for deletion.{next} `meridian keys list --region {region}` shows each key's state. To \
         keep one, see docs/theft.md#cancel-a-deletion."
    ))
}
