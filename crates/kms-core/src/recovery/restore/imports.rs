//! Which imported material of a source returns to a key resource that exists.

use super::{Present, Restorer};
use crate::control::ControlState;
use crate::recovery::merge::{Cell, KeyCells};
use crate::regional::{KeyRecord, KeyStamps, Property, Removal, Stamp};
use kms_types::{KeyId, KeyMaterialId};

impl Restorer {
    /// Adapts the imports of a source where their stamps alone do not decide.
    pub(super) fn settle_imports(
        &self,
        offered: &mut KeyCells,
        own: &KeyCells,
        (saved, saved_stamps): (&KeyRecord, &KeyStamps),
        existing: &KeyRecord,
        present: &Present<'_>,
    ) {
        let key_id = saved.key_id;
        let is_named = self.terms.brought_back.contains(&key_id);
        self.withhold_missing_imports(offered, (saved, saved_stamps), present.control);
        let stamps = present.regional.stamps(existing);
        // An import from before belongs to an earlier replica. A folder can have both replicas.
        let began = stamps.listed.min(stamps.base).max(saved_stamps.listed.min(Stamp::at(saved.created_at)));
        let any = own.any_import.max(offered.any_import).unwrap_or_default();
        for (id, cell) in
            offered.imports.iter_mut().filter(|(id, it)| it.value.is_present && !existing.has_material(id))
        {
            let withdrawn = present.regional.removal(&Removal::Import(key_id, *id));
            let absent = own.imports.get(id).map(|absent| absent.stamp).max(withdrawn).unwrap_or_default();
            let has_own_stamp = withdrawn.is_some() || stamps.own.contains_key(&Property::Import(*id));
            let is_earlier = saved.is_multi_region() && cell.stamp < began;
            // Either the earlier replica had the last copy, or the control log has lost it, so no caller has deleted it.
            let is_inherited = || {
                let set = present.control.key_set(&key_id);
                set.is_some_and(|set| {
                    self.no_other_has(set, id, present.control) || !self.has_given_up(&key_id, id, present.control)
                })
            };
            if is_named && (absent.max(any) > cell.stamp || is_earlier) {
                cell.stamp = absent.max(any).max(began).replaced_at(present.now);
            } else if any > cell.stamp {
                *cell = Cell { stamp: any, value: Default::default() };
            } else if is_earlier && !has_own_stamp && is_inherited() {
                cell.stamp = absent.max(began);
            } else if is_earlier {
                *cell = Cell { stamp: Stamp::UNKNOWN, value: Default::default() };
            }
        }
    }

    /// Returns whether the control log shows that this Region ceased to have a version.
    pub(super) fn has_given_up(&self, key_id: &KeyId, id: &KeyMaterialId, control: &ControlState) -> bool {
        let mut holdings = control.history(key_id).into_iter().flat_map(|history| &history.holdings);
        holdings.any(|it| it.material_id == *id && it.region == self.region && it.ended.is_some())
    }
}
