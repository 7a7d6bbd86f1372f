//! Where a usable copy of key material is. [`availability`] is the only answer to that question: plans, consent checks
//! and `status` count its results.
//!
//! The control state says which Regions may hold a key. Only a Region's own store shows that it has the material, so a
//! Region that does not answer is unknown, whatever the control state says.

mod enabled;
mod loss;
mod redundancy;
mod resealing;

pub use enabled::EnabledCopies;
pub use loss::{AffectedKey, Departure, Loss, LossPlan};
pub use redundancy::Redundancy;
pub use resealing::Resealing;

use crate::control::{ControlState, Holder, KeySet, MemberStanding};
use crate::regional::{KeyRecord, Lifecycle, RegionalState};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::BTreeMap;

/// Whether a Region has a copy of a material version that the cluster can rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// The Region has the material and keeps it.
    Usable,
    /// The Region has no such copy.
    Absent(Absence),
    /// The Region may have it, but does not answer.
    Unknown,
}

/// Why a Region has no usable copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// The Region is not a holder of the key.
    NotHeld,
    /// The Region was given up, is being removed, or has left.
    GivenUp,
    /// The material is not in the Region's store: it was not imported or installed there.
    NoMaterial,
    /// The key's deletion is scheduled in the Region.
    AwaitsDeletion,
}

/// What a Region reports about one material version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// The Region does not answer.
    Silent,
    /// Its store lacks the material.
    Lacks,
    /// Its store has the material, and the key's deletion is scheduled there.
    AwaitsDeletion,
    /// Its store has the material.
    Has,
}

/// Returns whether a Region has a usable copy of the version of a key that `report` is about. `set` must be one of
/// `control`.
#[must_use]
pub fn availability(control: &ControlState, set: &KeySet, region: &RegionName, report: Report) -> Availability {
    if !set.is_held_by(region) {
        return Availability::Absent(Absence::NotHeld);
    }
    if !control.takes_keys(region) {
        return Availability::Absent(Absence::GivenUp);
    }
    match report {
        Report::Silent => Availability::Unknown,
        Report::Lacks => Availability::Absent(Absence::NoMaterial),
        Report::AwaitsDeletion => Availability::Absent(Absence::AwaitsDeletion),
        Report::Has => Availability::Usable,
    }
}

/// What the store of a Region has of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey {
    /// When the key resource was created.
    pub created_at: Timestamp,
    /// The versions whose material is in the store.
    pub materials: Vec<KeyMaterialId>,
    /// Whether the key's deletion is scheduled.
    pub awaits_deletion: bool,
    /// Whether the key is disabled. It is still a copy of the material, but serves no request.
    pub is_disabled: bool,
}

impl StoredKey {
    /// Describes a key resource.
    #[must_use]
    pub fn of(record: &KeyRecord) -> Self {
        let present = record.materials.iter().filter(|material| material.is_present());
        Self {
            created_at: record.created_at,
            materials: present.map(|material| material.material_id).collect(),
            awaits_deletion: record.state().is_pending_deletion(),
            is_disabled: record.lifecycle == Lifecycle::Disabled,
        }
    }

    /// Returns what the store reports about a version, or without one about the key resource. `holder` is the entry of
    /// the store's Region in the key set.
    fn report(&self, holder: Option<&Holder>, material_id: Option<&KeyMaterialId>) -> Report {
        // The Region destroys a resource from before it was removed from the key set and added again.
        let is_former = holder.is_some_and(|holder| holder.added_at != self.created_at);
        if is_former || material_id.is_some_and(|id| !self.materials.contains(id)) {
            return Report::Lacks;
        }
        if self.awaits_deletion { Report::AwaitsDeletion } else { Report::Has }
    }
}

/// The keys in the store of one Region.
pub type Inventory = BTreeMap<KeyId, StoredKey>;

/// The inventories of the Regions that answered.
pub type Inventories = BTreeMap<RegionName, Inventory>;

/// Returns the inventory of a Region.
#[must_use]
pub fn inventory(regional: &RegionalState) -> Inventory {
    regional.keys_after(None).map(|record| (record.key_id, StoredKey::of(record))).collect()
}

/// The control state together with what the Regions report of their stores.
#[derive(Clone, Copy, Debug)]
pub struct Copies<'a> {
    /// The newest control state that is known.
    pub control: &'a ControlState,
    /// The answers of the Regions.
    pub inventories: &'a Inventories,
}

impl Copies<'_> {
    /// Returns whether a Region has a usable copy of a material version.
    #[must_use]
    pub fn of(&self, set: &KeySet, material_id: &KeyMaterialId, region: &RegionName) -> Availability {
        availability(self.control, set, region, self.report(set, Some(material_id), region))
    }

    /// Returns whether a Region has the key with a usable copy of every version that may have ciphertext.
    #[must_use]
    pub fn has_whole_key(&self, set: &KeySet, region: &RegionName) -> bool {
        let resource = availability(self.control, set, region, self.report(set, None, region));
        resource == Availability::Usable
            && activated(set).all(|material_id| self.of(set, material_id, region) == Availability::Usable)
    }

    /// Returns what a Region reports about a version, or without one about the key resource.
    fn report(&self, set: &KeySet, material_id: Option<&KeyMaterialId>, region: &RegionName) -> Report {
        let Some(inventory) = self.inventories.get(region) else { return Report::Silent };
        let Some(stored) = inventory.get(&set.key_id) else { return Report::Lacks };
        stored.report(set.holders.get(region), material_id)
    }
}

/// Returns the versions that may have ciphertext. No Region encrypts with staged material.
fn activated(set: &KeySet) -> impl Iterator<Item = &KeyMaterialId> {
    set.materials.iter().filter(|version| version.activation.is_some()).map(|version| &version.material_id)
}

impl ControlState {
    /// Returns the nodes that hold keys and stay in the cluster.
    fn staying_nodes(&self) -> impl Iterator<Item = (u64, &RegionName)> {
        let staying = self.members().filter(|entry| entry.standing == MemberStanding::Present && !entry.node.witness);
        staying.map(|entry| (entry.node.node_id, &entry.node.region))
    }
}
