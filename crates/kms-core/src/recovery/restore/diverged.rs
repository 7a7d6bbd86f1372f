//! The control state of a Region whose log has diverged is a source like any other. The Region returns its withdrawals
//! before it takes the leader's state, because no other disk may have them.

use super::{Restorer, SharedFate, SharedItem, Stamping, Terms};
use crate::control::{ControlBody, ControlChange, ControlState, FormatLevel};
use crate::recovery::backup::{BackupOrigin, SharedBackup};
use kms_types::{RegionName, Timestamp};

/// The changes of the directory and the operators that a Region has applied and the leader lacks.
#[derive(Clone, Debug, Default)]
pub struct LostChanges {
    /// The command that must precede the withdrawals; see [`Restorer::begin_shared`].
    pub begin: Option<ControlBody>,
    /// The commands that return the withdrawals, in order.
    pub withdrawals: Vec<(SharedItem, ControlBody)>,
    /// The items whose changes an operator must repeat.
    pub to_repeat: Vec<SharedItem>,
}

impl LostChanges {
    /// Returns whether a state of the same or a later index lacks changes of the Region's own. It is then of another log.
    #[must_use]
    pub fn exist(own: &ControlState, later: &ControlState) -> bool {
        !SharedBackup::of(later).may_follow(&SharedBackup::of(own))
    }

    /// Compares a Region's own state with the leader's.
    #[must_use]
    pub fn find(region: &RegionName, own: &ControlState, leaders: &ControlState) -> Self {
        Self::compare(region, &SharedBackup::of(own), leaders)
    }

    /// Compares a state in a lost cluster's folder with the last one that the cluster had.
    #[must_use]
    pub fn in_folder(region: &RegionName, saved: &SharedBackup, last: &SharedBackup) -> Self {
        let mut cluster = ControlState::default();
        cluster.absorb(&ControlChange::PutFormatLevel(FormatLevel::LATEST));
        last.rows().for_each(|row| cluster.absorb(&row));
        Self::compare(region, saved, &cluster)
    }

    fn compare(region: &RegionName, saved: &SharedBackup, leaders: &ControlState) -> Self {
        // The revision dates this source.
        let origin = BackupOrigin { taken_at: Timestamp::default(), store_since: Timestamp::default() };
        let terms = Terms { landmarks: Some(saved.landmarks([])), ..Terms::new(origin, Stamping::Recorded) };
        let (restorer, mut lost) = (Restorer::new(region, terms, leaders), Self::default());
        for plan in saved.stages_for_own_cluster().iter().flatten().flat_map(|it| restorer.plan_shared(it, leaders)) {
            match plan.body {
                Some(body) if body.level() <= leaders.format_level().max(FormatLevel::FLOOR) => {
                    lost.withdrawals.push((plan.item, body))
                }
                _ if plan.fate == SharedFate::Unchanged => {}
                _ => lost.to_repeat.push(plan.item),
            }
        }
        lost.begin = restorer.begin_shared(leaders).filter(|_| !lost.withdrawals.is_empty());
        lost
    }
}
