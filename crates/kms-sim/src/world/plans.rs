//! The third invariant: what a plan or `status` calls safe survives the loss that it names. The real functions answer
//! from the Regions' reports, and the checks look at the disks.

use super::World;
use super::losses::versions;
use kms_core::control::{KeySet, MemberStanding};
use kms_core::recovery::copies::{self, Copies, Departure, Inventories, LossPlan};
use kms_types::{KeyMaterialId, RegionName};
use std::collections::BTreeSet;

impl World {
    /// Returns the inventories of the Regions that a node reaches.
    pub(super) fn survey(&self, from: usize) -> Inventories {
        let answers = |at: &usize| self.takes_part(*at) && self.reaches(from, *at) && !self.sites[*at].witness;
        let sites = (0..self.sites.len()).filter(answers).map(|at| &self.sites[at]);
        sites.map(|site| (site.region.clone(), copies::inventory(&site.disk.regional))).collect()
    }

    /// Returns the checked plan of a departure.
    pub(super) fn plan(&mut self, inventories: &Inventories, departing: &[usize], departure: Departure) -> LossPlan {
        let regions: BTreeSet<RegionName> = departing.iter().map(|at| self.sites[*at].region.clone()).collect();
        let plan = Copies { control: &self.latest.state, inventories }.plan(&regions, departure);
        if let Err(why) = departing.iter().try_for_each(|at| self.check_plan(&plan, *at, departing, departure)) {
            self.fail(format!("plan: {why}: {departure:?} of {regions:?}, {:?}", plan.loss));
        }
        plan
    }

    fn check_plan(&self, plan: &LossPlan, at: usize, departing: &[usize], departure: Departure) -> Result<(), String> {
        let site = &self.sites[at];
        let own = site.disk.regional.keys_after(None).filter(|it| !it.is_multi_region() && !plan.loss.has_unlisted);
        if let Some((key_id, _)) = own.flat_map(|it| versions(it)).find(|it| !plan.loss.single_region.contains(&it.0)) {
            return Err(format!("{key_id} is not named"));
        }
        for set in self.latest.state.key_sets().filter(|set| set.is_held_by(&site.region)) {
            for material_id in activated(set) {
                let may_have = self.can_use(at, set, material_id) || site.is_dead && departure != Departure::Disk;
                let stays = |other: usize| !departing.contains(&other) && self.keeps(other, set, material_id);
                let returns = departure == Departure::Disk && self.opens_with_root_key(at, set, material_id);
                let is_named = plan.loss.multi_region.get(&set.key_id).is_some_and(|it| it.contains(material_id));
                if may_have && !(is_named || returns || (0..self.sites.len()).any(stays)) {
                    return Err(format!("{material_id} of {} is not named, and has no other copy", set.key_id));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a site stays in the cluster, has a version on its disk, and is not about to delete the key.
    fn keeps(&self, at: usize, set: &KeySet, material_id: &KeyMaterialId) -> bool {
        let record = self.resource(at, &set.key_id).filter(|record| !record.state().is_pending_deletion());
        self.standing(at) == Some(MemberStanding::Present) && record.is_some_and(|it| it.has_material(material_id))
    }

    /// Returns whether the primary Region has yet to store a key's first material.
    fn is_being_created(&self, set: &KeySet) -> bool {
        let record = self.site(&set.primary).and_then(|at| self.resource(at, &set.key_id));
        let is_stored = |id| record.is_some_and(|record| record.has_material(id));
        let is_new = self.latest.state.history(&set.key_id).is_some_and(|history| history.has_no_installation());
        is_new && !activated(set).all(is_stored) && set.holders.values().all(|it| it.unopened.is_empty())
    }

    /// Checks that every key has as many copies as `status` reports, and that it names the keys without any.
    pub(crate) fn check_status(&self) -> Result<(), String> {
        let Some(through) = self.with_majority() else { return Ok(()) };
        let found = Copies { control: &self.latest.state, inventories: &self.survey(through) }.redundancy();
        for set in self.latest.state.key_sets() {
            let is_deleted = |region| {
                let record = self.site(region).and_then(|at| self.resource(at, &set.key_id));
                record.is_some_and(|record| record.state().is_pending_deletion())
            };
            let count = |id| (0..self.sites.len()).filter(|at| self.keeps(*at, set, id)).count();
            let Some(copies) = activated(set).map(count).min() else { continue };
            let is_named = found.without_copy.contains(&set.key_id) || found.unknown.contains(&set.key_id);
            let is_true = found.least_copies.is_some_and(|least| least <= copies) && (copies > 0 || is_named);
            if !is_true && !set.holders.keys().all(is_deleted) && !self.is_being_created(set) {
                return Err(format!("plan: {} has {copies} copies, and status reports {found:?}", set.key_id));
            }
            if copies > 0 && found.without_copy.contains(&set.key_id) {
                return Err(format!("plan: status calls {} lost, which has {copies} copies", set.key_id));
            }
        }
        Ok(())
    }
}

fn activated(set: &KeySet) -> impl Iterator<Item = &KeyMaterialId> {
    set.materials.iter().filter(|version| version.activation.is_some()).map(|version| &version.material_id)
}
