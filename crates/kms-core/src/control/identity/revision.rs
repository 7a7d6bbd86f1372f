//! Orders the states of the directory and the residency rules, so that a restore can tell which of two backups is later.
//! The time of a file cannot: a Region that was down writes an old directory into a new file.

use super::{IdentityBody, IdentityChange};
use crate::control::{ControlBody, ControlChange, ControlState, Rule};
use crate::recovery::backup::SharedBackup;
use kms_types::{NameEpoch, Timestamp};
use std::time::Duration;

/// More entries than one group commits: 1,000 a second for 34 years.
const INDEXES_PER_GROUP: u64 = 1 << 40;

/// The place of a state in the control log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    /// The epoch of the group that has committed it. It also rises when the control log has gone back to a copy.
    pub group_epoch: u64,
    /// A hybrid logical clock. It rises with every change in the log, whatever the clocks of the proposers say, and it
    /// is not before any time in the state.
    pub at: Timestamp,
    /// The clock of the state with which this group began. An earlier group's changes after it are lost.
    pub inherited: Timestamp,
}

impl Revision {
    /// Returns whether a state of the same cluster has changes that this one has lost with its majority.
    #[must_use]
    pub fn lacks(&self, other: &Self) -> bool {
        other.at > if other.group_epoch < self.group_epoch { self.inherited } else { self.at }
    }

    /// Returns the command which records that the control log has gone back to this revision. Later changes of the
    /// directory would otherwise hide that a backup has what the cluster has lost.
    #[must_use]
    pub const fn end_epoch(self) -> ControlBody {
        ControlBody::Identity(IdentityBody::Restore(IdentityChange::PutRevision(self)))
    }

    /// Returns the epoch of a deletion at an index. A log that has gone back uses indexes again, and the deletion must still
    /// follow every text that the Regions have kept from before.
    pub(in crate::control) const fn name_epoch(self, index: u64) -> NameEpoch {
        NameEpoch(self.group_epoch.saturating_mul(INDEXES_PER_GROUP).saturating_add(index))
    }

    /// Returns this revision after that command for `ended`, or `None` if another epoch has ended since.
    pub(in crate::control) fn after_end_of(self, ended: &Self) -> Option<Self> {
        let group_epoch = ended.group_epoch.saturating_add(1);
        let inherited = if self.group_epoch == group_epoch { self.inherited } else { self.at }.min(ended.at);
        (ended.group_epoch..=group_epoch).contains(&self.group_epoch).then_some(Self { group_epoch, inherited, ..self })
    }
}

impl ControlState {
    /// Returns the revision after a command, if that changes it, and the pause that it ends.
    pub(in crate::control) fn revision_after(&self, changes: &[ControlChange], at: Timestamp) -> Vec<ControlChange> {
        let before = self.identities().revision();
        let mut revision = before.unwrap_or(Revision { group_epoch: self.group_epoch(), ..Revision::default() });
        let (mut level, mut is_changed) = (self.format_level(), false);
        for change in changes {
            match change {
                ControlChange::PutFormatLevel(raised) => {
                    (level, is_changed) = (*raised, is_changed || before.is_none())
                }
                ControlChange::PutGroupEpoch(epoch) => {
                    (revision.group_epoch, revision.inherited, is_changed) =
                        (revision.group_epoch.saturating_add(1).max(*epoch), revision.at, true);
                }
                ControlChange::Identity(IdentityChange::PutRevision(next)) => (revision, is_changed) = (*next, true),
                other => is_changed |= SharedBackup::has_row(other),
            }
        }
        if !is_changed || !level.has(Rule::Stamps) {
            return Vec::new();
        }

        revision.at = at.max(revision.at.plus(Duration::from_millis(1)));
        let mut rows = vec![ControlChange::Identity(IdentityChange::PutRevision(revision))];
        if level.has(Rule::Pauses)
            && let Some(pause) = self.identities().pause_before(revision)
        {
            rows.push(ControlChange::Identity(IdentityChange::PutPause(pause)));
        }
        rows
    }
}
