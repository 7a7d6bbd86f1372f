//! Which imported material of a source returns to a key resource that exists.

use super::{Obstacle, Present, Restorer, Stamping};
use crate::control::ControlState;
use crate::recovery::merge::{Cell, KeyCells};
use crate::recovery::unstamped;
use crate::regional::{Expiry, KeyRecord, KeyStamps, LocalMaterial, Property, Removal, Stamp};
use kms_types::{KeyId, KeyMaterialId, Timestamp};

impl Restorer {
    /// Returns the question about an import that the Region cannot use, if nothing shows whether it was lost or deleted.
    pub(super) fn unexplained_import(
        &self,
        (saved, saved_stamps): (&KeyRecord, &KeyStamps),
        existing: &KeyRecord,
        present: &Present<'_>,
    ) -> Option<Obstacle> {
        if let Some(id) = self.presumed_expiry(saved, existing, present) {
            return Some(Obstacle::PresumedExpiry(id));
        }
        let stamps = present.regional.stamps(existing);
        self.missing_imports((saved, saved_stamps), present.control).into_iter().find_map(|(version, reported_at)| {
            let id = existing.material(&version.material_id).filter(|it| !it.is_present())?.material_id;
            let had = Some(saved_stamps.of(&Property::Import(id)));
            let is_deleted =
                [Property::Import(id), Property::AnyImport].iter().any(|it| stamps.own.get(it).copied() > had);
            let has_expired = matches!(version.expiry(), Some(Expiry::At(at)) if at <= reported_at);
            (!is_deleted && !has_expired).then_some(Obstacle::UnexplainedImport(id))
        })
    }

    /// Returns an import of a source without stamps that an older copy [holds as expired](unstamped::OlderCopy::expired_imports).
    /// The source must neither lift that date, nor count as merged while its material is unusable.
    fn presumed_expiry(&self, saved: &KeyRecord, existing: &KeyRecord, present: &Present<'_>) -> Option<KeyMaterialId> {
        if self.terms.stamping == Stamping::Recorded {
            return None;
        }
        let held = existing.dates().filter(|date| present.regional.is_held(date));
        let presumed = held.filter(|date| unstamped::is_presumed(&self.region, present.control, existing, date));
        presumed.filter_map(|date| date.material_id).find(|id| saved.has_material(id))
    }

    /// Returns the imports of a source without stamps that a caller may have deleted since, unless the operator wants them.
    fn missing_imports<'a>(
        &self,
        (saved, stamps): (&'a KeyRecord, &KeyStamps),
        control: &ControlState,
    ) -> Vec<(&'a LocalMaterial, Timestamp)> {
        let terms = &self.terms;
        let may_be_stale =
            terms.stamping == Stamping::Missed || terms.stamping == Stamping::Folder && !terms.new_cluster;
        if !may_be_stale || terms.brought_back.contains(&saved.key_id) {
            return Vec::new();
        }
        unstamped::missing_imports((&self.region, control), (saved, stamps), &terms.lost_imports)
    }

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
        for (version, _) in self.missing_imports((saved, saved_stamps), present.control) {
            offered.imports.insert(version.material_id, Cell { stamp: Stamp::UNKNOWN, value: Default::default() });
        }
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
