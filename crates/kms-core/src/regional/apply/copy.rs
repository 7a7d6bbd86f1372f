//! Commands that correct a store that is a copy; see [`crate::behind`].

use super::{Step, import, put};
use crate::regional::{Adoption, KeyDate, Lifecycle, RegionalChange, RegionalRefusal, RegionalState, Resolution};
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

impl RegionalState {
    pub(super) fn hold_dates(&self, dates: &[KeyDate]) -> Vec<RegionalChange> {
        let new = dates.iter().filter(|date| self.has_date(date) && !self.is_held(date));
        new.map(|date| RegionalChange::PutHeldDate(*date)).collect()
    }

    /// Skips dates that are not held, so that an operator's decision never affects a later date.
    pub(super) fn resolve_dates(&self, dates: &BTreeSet<KeyDate>, resolution: Resolution) -> Step {
        let held = dates.iter().filter(|date| self.is_held(date) && self.has_date(date));
        if resolution == Resolution::Apply {
            return Ok(held.map(|date| RegionalChange::DeleteHeldDate(*date)).collect());
        }
        let mut records = BTreeMap::new();
        for date in held {
            let mut record = records.remove(&date.key_id).map_or_else(|| self.record(&date.key_id), Ok)?;
            if date.material_id.is_none() {
                record.lifecycle = Lifecycle::Disabled;
                import::forget_switch(&mut record);
            }
            let versions = record.materials.iter_mut().filter(|version| Some(version.material_id) == date.material_id);
            versions.filter_map(|version| version.import.as_mut()).for_each(|import| import.expires_at = None);
            records.insert(date.key_id, record);
        }
        Ok(records.into_values().map(put).collect())
    }

    /// Gives imported material a held expiry. It is then unusable, but an operator can still keep it.
    pub(super) fn withhold_material(&self, key_id: &KeyId, material_id: &KeyMaterialId, since: Timestamp) -> Step {
        let mut record = self.record(key_id)?;
        let version = record.materials.iter_mut().find(|m| m.material_id == *material_id && m.is_present());
        let import = version.and_then(|version| version.import.as_mut()).ok_or(RegionalRefusal::MaterialNotFound)?;
        import.expires_at = Some(since);
        let date = KeyDate { key_id: *key_id, material_id: Some(*material_id), at: Some(since) };
        Ok(vec![put(record), RegionalChange::PutHeldDate(date)])
    }

    pub(super) fn adopt_properties(&self, adoption: &Adoption) -> Step {
        let adopted = adoption.applied_to(&self.record(&adoption.copied.key_id)?);
        let shared = adopted.map(|mut record| {
            record.policy = self.shared_policy(&record.policy);
            put(record)
        });
        Ok(shared.into_iter().collect())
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
        ended.into_iter().map(|date: &KeyDate| RegionalChange::DeleteHeldDate(*date)).collect()
    }
}
