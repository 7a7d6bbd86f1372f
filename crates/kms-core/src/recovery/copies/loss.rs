//! What is lost when Regions or their disks are given up, and whether an operator has agreed to that.

use super::{Availability, Copies, Report, activated};
use crate::control::{ControlState, HolderStatus, KeyEnd, KeySet, MembershipBody, RELEASED_MAX, Refusal};
use kms_types::{KeyId, KeyMaterialId, RegionName};
use std::collections::{BTreeMap, BTreeSet};

/// What the cluster gives up of a Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The disk. With its root key, the Region opens its boxes in the control log again.
    Disk,
    /// The disk and the root key. The Region stays a holder of its keys.
    DiskAndRootKey,
    /// The Region itself.
    Region,
}

/// The effect of a departure on the keys of the departing Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LossPlan {
    /// Every multi-Region key that a departing Region holds or has the last copy of, by key ID.
    pub keys: Vec<AffectedKey>,
    /// What no staying Region has a usable copy of.
    pub loss: Loss,
}

/// A multi-Region key that a departing Region holds or has the last copy of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AffectedKey {
    /// The key.
    pub key_id: KeyId,
    /// Whether its primary Region departs.
    pub primary_departs: bool,
    /// The staying Regions that hold the key, with or without a usable copy.
    pub holders: Vec<RegionName>,
    /// Those of them that have a usable copy of every version.
    pub usable_in: Vec<RegionName>,
    /// Those of these that can become the primary Region now. Regions in which the key is disabled come last.
    pub successors: Vec<RegionName>,
    /// The holders that do not answer.
    pub unknown_in: Vec<RegionName>,
}

impl AffectedKey {
    fn without_key_set(key_id: KeyId) -> Self {
        let none = Vec::new;
        Self {
            key_id,
            primary_departs: false,
            holders: none(),
            usable_in: none(),
            successors: none(),
            unknown_in: none(),
        }
    }
}

/// The keys and material versions that an operator must agree to lose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Multi-Region keys with their lost versions. A key that ends without ever having had material has none.
    pub multi_region: BTreeMap<KeyId, BTreeSet<KeyMaterialId>>,
    /// Single-Region keys.
    pub single_region: BTreeSet<KeyId>,
    /// Whether a departing Region does not answer, so that its single-Region keys are unknown.
    pub has_unlisted: bool,
}

impl Loss {
    /// Returns whether nothing is lost.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the part of this loss that `agreed` does not cover. Consent to unlisted keys covers every single-Region
    /// key.
    #[must_use]
    pub fn beyond(&self, agreed: &Self) -> Self {
        let is_new = |(key_id, versions): &(&KeyId, &BTreeSet<KeyMaterialId>)| {
            agreed.multi_region.get(key_id).is_none_or(|known| !versions.is_subset(known))
        };
        let multi_region = self.multi_region.iter().filter(is_new);
        let single_region = self.single_region.difference(&agreed.single_region).filter(|_| !agreed.has_unlisted);
        Self {
            multi_region: multi_region.map(|(key_id, versions)| (*key_id, versions.clone())).collect(),
            single_region: single_region.copied().collect(),
            has_unlisted: self.has_unlisted && !agreed.has_unlisted,
        }
    }
}

impl<'a> Copies<'a> {
    /// Returns what the departure of these Regions means for their keys. Their inventories must include their
    /// single-Region keys.
    #[must_use]
    pub fn plan(&self, departing: &BTreeSet<RegionName>, departure: Departure) -> LossPlan {
        let mut plan = LossPlan::default();
        for set in self.control.key_sets().filter(|set| departing.iter().any(|region| set.is_held_by(region))) {
            let key = self.affected(set, departing);
            let is_lost = |material_id: &&KeyMaterialId| {
                let is_usable = |region| self.of(set, material_id, region) == Availability::Usable;
                !key.holders.iter().any(is_usable) && self.ends_with(set, material_id, departing, departure)
            };
            let mut lost: BTreeSet<KeyMaterialId> = activated(set).filter(is_lost).copied().collect();
            if !lost.is_empty() || (departure == Departure::Region && key.holders.is_empty()) {
                // A rotation in progress may end before the departure does.
                lost.extend(set.staged().map(|version| &version.material_id).filter(is_lost));
                plan.loss.multi_region.insert(set.key_id, lost);
            }
            plan.keys.push(key);
        }
        for (key_id, material_id) in self.unreturned(departing) {
            plan.loss.multi_region.entry(key_id).or_default().insert(material_id);
            if let Err(place) = plan.keys.binary_search_by_key(&key_id, |key| key.key_id) {
                let known = self.control.key_set(&key_id).map(|set| self.affected(set, departing));
                plan.keys.insert(place, known.unwrap_or_else(|| AffectedKey::without_key_set(key_id)));
            }
        }
        let is_witness = |region: &&RegionName| self.control.member_of(region).is_some_and(|it| it.node.witness);
        for region in departing.iter().filter(|region| !is_witness(region)) {
            match self.inventories.get(region) {
                Some(keys) => plan.loss.single_region.extend(keys.keys().filter(|key_id| !key_id.is_multi_region())),
                None => plan.loss.has_unlisted = true,
            }
        }
        plan
    }

    /// Returns the keys that need attention after these Regions were lost: those whose primary Region is lost, and those
    /// that no survivor has whole. Each comes with the survivors that have it whole.
    #[must_use]
    pub fn after_loss_of(&self, lost: &BTreeSet<RegionName>) -> Vec<(&'a KeySet, Vec<RegionName>)> {
        let keys = self.control.key_sets().filter(|set| !self.is_being_deleted(set));
        let keys = keys.map(|set| (set.as_ref(), self.affected(set, lost).usable_in));
        keys.filter(|(set, usable_in)| lost.contains(&set.primary) || usable_in.is_empty()).collect()
    }

    /// Returns the members that stay in a plan. A change that names them is refused if one of them has left since, so that
    /// two Regions cannot each be removed because the other one has the keys. A silent member counts too: it may replicate
    /// a key to the departing Region, and then leave.
    #[must_use]
    pub fn relied_on(&self, departing: &RegionName) -> BTreeSet<u64> {
        self.control.staying_nodes().filter(|(_, region)| *region != departing).map(|(node_id, _)| node_id).collect()
    }

    /// Returns the commands that begin the removal of a node's Region, in order. `plan` is the plan of that departure,
    /// and an operator must have agreed to its loss.
    ///
    /// # Errors
    /// The refusal that the last command would get, so that no key is given up in vain.
    pub fn removal(&self, plan: &LossPlan, node_id: u64) -> Result<Vec<MembershipBody>, Refusal> {
        let region = &self.control.member(node_id).ok_or(Refusal::MemberNotFound)?.node.region;
        if !self.control.staying_nodes().any(|(_, other)| other != region) {
            return Err(Refusal::LastMember);
        }
        let primaries = || plan.keys.iter().filter(|key| key.primary_departs);
        if primaries().any(|key| !key.successors.is_empty()) {
            return Err(Refusal::KeysRemain);
        }
        let keys: Vec<KeyId> = primaries().map(|key| key.key_id).collect();
        let give_up = |some: &[KeyId]| MembershipBody::GiveUpKeys { node_id, keys: some.iter().copied().collect() };
        let begin = MembershipBody::BeginRemoval { node_id, relies_on: self.relied_on(region) };
        Ok(keys.chunks(RELEASED_MAX).map(give_up).chain([begin]).collect())
    }

    fn affected(&self, set: &KeySet, departing: &BTreeSet<RegionName>) -> AffectedKey {
        let staying = |wanted: &dyn Fn(&RegionName) -> bool| -> Vec<RegionName> {
            set.holders.keys().filter(|region| !departing.contains(*region) && wanted(region)).cloned().collect()
        };
        let is_ready = |region: &RegionName| set.holders.get(region).is_some_and(|it| it.status == HolderStatus::Ready);
        let is_unknown = |region: &RegionName| {
            let report = self.report(set, None, region);
            super::availability(self.control, set, region, report) == Availability::Unknown
        };
        let mut successors = staying(&|region| self.has_whole_key(set, region) && is_ready(region));
        successors.sort_by_key(|region| self.is_disabled(set, region));

        AffectedKey {
            key_id: set.key_id,
            primary_departs: departing.contains(&set.primary),
            holders: staying(&|_| true),
            usable_in: staying(&|region| self.has_whole_key(set, region)),
            successors,
            unknown_in: staying(&is_unknown),
        }
    }

    /// Returns the versions that only departing stores have, because the control log has gone back and they have not yet
    /// returned to it.
    #[must_use]
    pub fn unreturned(&self, departing: &BTreeSet<RegionName>) -> Vec<(KeyId, KeyMaterialId)> {
        let control = self.control;
        // An operator who has given a key up has not agreed to lose a copy of which the control log never knew.
        let is_recorded = |key_id: &KeyId, id: &KeyMaterialId| {
            let mut holdings = control.history(key_id).into_iter().flat_map(|history| &history.holdings);
            control.key_end(key_id) == Some(KeyEnd::Deleted)
                || holdings.any(|it| it.material_id == *id && departing.contains(&it.region))
        };
        let is_lacked = |key_id: &KeyId, id: &KeyMaterialId| match control.key_set(key_id) {
            Some(set) => set.material(id).is_none() && !control.was_withdrawn(key_id, id),
            None => key_id.is_multi_region() && !is_recorded(key_id, id),
        };
        let stays = |key_id: &KeyId, id: &KeyMaterialId| {
            let mut staying = self
                .inventories
                .iter()
                .filter(|(region, _)| !departing.contains(*region) && control.takes_keys(region));
            staying.any(|(region, keys)| {
                let holder = control.key_set(key_id).and_then(|set| set.holders.get(region));
                keys.get(key_id).is_some_and(|stored| stored.report(holder, Some(id)) == Report::Has)
            })
        };
        let stored = departing.iter().filter_map(|region| self.inventories.get(region)).flatten();
        let versions = stored.flat_map(|(key_id, key)| key.materials.iter().map(|id| (*key_id, *id)));
        versions.filter(|(key_id, id)| is_lacked(key_id, id) && !stays(key_id, id)).collect()
    }

    /// Returns the [unreturned](Self::unreturned) versions that are only newer than the control state: a `later` one has
    /// sealed them to a Region that stays. A rotation while the Regions answer has this effect.
    #[must_use]
    pub fn newer_versions(
        &self,
        departing: &BTreeSet<RegionName>,
        later: &ControlState,
    ) -> Vec<(KeyId, KeyMaterialId)> {
        let is_sealed = |(key_id, id): &(KeyId, KeyMaterialId)| {
            let Some(set) = later.key_set(key_id).filter(|set| !set.is_external() && set.material(id).is_some()) else {
                return false;
            };
            let mut staying = set.holders.iter().filter(|(it, _)| !departing.contains(*it) && later.takes_keys(it));
            staying.any(|(_, holder)| !holder.unopened.contains(id))
        };
        self.unreturned(departing).into_iter().filter(is_sealed).collect()
    }

    /// Returns whether a departing Region may have a version, on its disk or as a box, and has neither afterwards.
    fn ends_with(
        &self,
        set: &KeySet,
        material_id: &KeyMaterialId,
        departing: &BTreeSet<RegionName>,
        departure: Departure,
    ) -> bool {
        set.holders.iter().filter(|(region, _)| departing.contains(*region)).any(|(region, holder)| {
            let has_box = !set.is_external() && !holder.unopened.contains(material_id);
            let on_disk = self.report(set, Some(material_id), region) != Report::Lacks;
            let keys_are_kept = self.control.region(region).is_some_and(|it| !it.recovery.wrapped_keys.is_empty());
            let opens_box_again = has_box && keys_are_kept && departure == Departure::Disk;
            (has_box || on_disk) && !opens_box_again
        })
    }
}
