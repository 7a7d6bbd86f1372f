//! Versions that a source has, and that only other Regions can store.
//!
//! A box in the control log is no copy: its Region may be down, and may lose its root key before it opens the box. So the
//! source stays needed until a holder reports that its store has the version.

use super::{Obstacle, Offer, Present, Restorer};
use crate::control::{KeySet, MaterialVersion};
use kms_types::{KeyMaterialId, RegionName};
use std::collections::BTreeSet;

/// The versions of a key that no holder has confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    holders: Vec<RegionName>,
    versions: BTreeSet<KeyMaterialId>,
}

impl Handover {
    /// Returns the Regions to ask.
    #[must_use]
    pub fn holders(&self) -> &[RegionName] {
        &self.holders
    }

    /// Records the versions that the store of a holder has.
    pub fn confirm(&mut self, stored: &[KeyMaterialId]) {
        self.versions.retain(|version| !stored.contains(version));
    }

    /// Returns a version that is still unconfirmed.
    #[must_use]
    pub fn awaited(&self) -> Option<&KeyMaterialId> {
        self.versions.first()
    }

    /// Returns why the source is still needed; `None` once every version is confirmed.
    #[must_use]
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.awaited()?;
        let names: Vec<&str> = self.holders.iter().map(RegionName::as_str).collect();
        Some(Obstacle::NotStored(names.join(" or ")))
    }
}

impl Restorer {
    /// Returns what other Regions must confirm before a key needs nothing more from a source. Call it when
    /// [`Self::plan`] has neither a step nor an obstacle.
    #[must_use]
    pub fn handover(&self, offer: &Offer<'_>, present: &Present<'_>) -> Option<Handover> {
        let (record, control) = (&offer.key.record, present.control);
        let set = control.key_set(&record.key_id)?;
        // Imported material is never sent, and a later restore completes an uncertain one.
        if set.is_external() || offer.key.part != 0 || self.terms.keys_only || !self.terms.is_certain {
            return None;
        }

        let holders: Vec<RegionName> = set
            .holders
            .keys()
            .filter(|holder| **holder != self.region && control.takes_keys(holder))
            .cloned()
            .collect();
        let unstored: Vec<&MaterialVersion> = set
            .materials
            .iter()
            .filter(|version| version.activation.is_some() && record.has_material(&version.material_id))
            .filter(|version| !self.is_stored_here(set, &version.material_id, present))
            .collect();
        if holders.is_empty() || unstored.is_empty() {
            return None;
        }

        // The source of a deleted replica is needed only for what this Region has sent.
        let is_alive = self.has_tombstones() && !self.is_destroyed(&self.translated(offer.key, present), present);
        let needed = unstored.into_iter().filter(|version| is_alive || self.has_sent(version, &holders));
        let versions: BTreeSet<KeyMaterialId> = needed.map(|version| version.material_id).collect();
        (!versions.is_empty()).then_some(Handover { holders, versions })
    }

    fn is_stored_here(&self, set: &KeySet, id: &KeyMaterialId, present: &Present<'_>) -> bool {
        let Some(holder) = set.holders.get(&self.region) else { return false };
        let stored = present.regional.key(&set.key_id);
        stored.is_some_and(|record| record.created_at == holder.added_at && record.has_material(id))
    }

    fn has_sent(&self, version: &MaterialVersion, holders: &[RegionName]) -> bool {
        let mut boxes = holders.iter().filter_map(|holder| version.boxes.get(holder));
        boxes.any(|sealed| sealed.source == self.region && !sealed.bytes.is_empty())
    }
}
