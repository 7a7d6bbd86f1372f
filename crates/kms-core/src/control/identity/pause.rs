//! The latest pauses between two revisions of the directory.
//!
//! A state whose revision lies inside a pause has changes that the control log has lost. The present revision alone does not show
//! that once a caller has changed the directory again.

use super::{IdentityState, Revision};
use kms_types::Timestamp;
use std::time::Duration;

/// No snapshot is taken and put back in less time. So a burst of changes does not push the longer pauses out.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// A period without a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pause {
    /// Its place in a ring, which keeps the latest 256.
    pub slot: u8,
    /// The clock of the revision before it.
    pub from: Timestamp,
    /// The clock of the revision after it.
    pub until: Timestamp,
}

impl IdentityState {
    /// Returns whether this directory has gone past the revision of another one without having it.
    #[must_use]
    pub fn has_skipped(&self, other: &Self) -> bool {
        let Some(Revision { at, .. }) = other.revision() else { return false };
        self.pauses.values().any(|pause| pause.from < at && at < pause.until)
    }

    /// Returns the pause that the next revision ends, if it is long enough to be kept.
    pub(super) fn pause_before(&self, next: Revision) -> Option<Pause> {
        let from = self.revision()?.at;
        if next.at < from.plus(PAUSE_MIN) {
            return None;
        }

        let latest = self.pauses.values().max_by_key(|pause| pause.until);
        let slot = latest.map_or(0, |latest| latest.slot.wrapping_add(1));
        Some(Pause { slot, from, until: next.at })
    }
}
