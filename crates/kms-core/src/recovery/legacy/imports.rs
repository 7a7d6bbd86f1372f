//! What a restore does with imported material that a source without stamps has, and that a caller may have deleted since.

use super::{Stamping, unstamped};
use crate::control::ControlState;
use crate::recovery::merge::{Cell, KeyCells};
use crate::recovery::restore::{Obstacle, Present, Restorer};
use crate::regional::{Expiry, KeyRecord, KeyStamps, LocalMaterial, Property, Stamp};
use kms_types::{KeyMaterialId, Timestamp};

impl Restorer {
    /// Returns the question about an import that the Region cannot use, if nothing shows whether it was lost or deleted.
    pub(in crate::recovery) fn unexplained_import(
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

    /// Takes those imports out of the `offered` cells.
    pub(in crate::recovery) fn withhold_missing_imports(
        &self,
        offered: &mut KeyCells,
        saved: (&KeyRecord, &KeyStamps),
        control: &ControlState,
    ) {
        for (version, _) in self.missing_imports(saved, control) {
            offered.imports.insert(version.material_id, Cell { stamp: Stamp::UNKNOWN, value: Default::default() });
        }
    }
}
