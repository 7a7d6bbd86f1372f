//! Commands about held dates.

use super::{Step, import, put};
use crate::regional::{Lifecycle, RegionalChange, RegionalState, Resolution, ScheduledDestruction};
use std::collections::{BTreeMap, BTreeSet};

impl RegionalState {
    pub(super) fn suspend_destructions(&self, dates: &[ScheduledDestruction]) -> Vec<RegionalChange> {
        let new = dates.iter().filter(|date| self.has_date(date) && !self.is_held(date));
        new.map(|date| RegionalChange::PutSuspension(*date)).collect()
    }

    /// Skips dates that are not held, so that an operator's decision never affects a later date.
    pub(super) fn resolve_suspensions(&self, dates: &BTreeSet<ScheduledDestruction>, resolution: Resolution) -> Step {
        let held = dates.iter().filter(|date| self.is_held(date) && self.has_date(date));
        if resolution == Resolution::Apply {
            return Ok(held.map(|date| RegionalChange::DeleteSuspension(*date)).collect());
        }
        let mut records = BTreeMap::new();
        for date in held {
            let mut record = records.remove(&date.key_id).map_or_else(|| self.record(&date.key_id), Ok)?;
            if date.material_id.is_none() {
                record.lifecycle = Lifecycle::Disabled;
                import::forget_switch(&mut record);
            }
            let versions = record.materials.iter_mut().filter(|version| Some(version.material_id) == date.material_id);
            versions.filter_map(|version| version.import.as_mut()).for_each(|import| import.expiry = None);
            records.insert(date.key_id, record);
        }
        Ok(records.into_values().map(put).collect())
    }

    /// Returns the deletions of the holds whose dates these changes remove. No command has to know about holds.
    pub(super) fn ended_holds(&self, changes: &[RegionalChange]) -> Vec<RegionalChange> {
        let mut ended = Vec::new();
        for change in changes {
            if let RegionalChange::PutKey(record) = change {
                ended.extend(self.holds_of(&record.key_id).filter(|held| !record.dates().any(|date| date == **held)));
            } else if let RegionalChange::DeleteKey(key_id) = change {
                ended.extend(self.holds_of(key_id));
            }
        }
        ended.into_iter().map(|date: &ScheduledDestruction| RegionalChange::DeleteSuspension(*date)).collect()
    }
}
