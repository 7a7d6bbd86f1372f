//! What clients were promised in a run, and whether it was kept.

use crate::world::{Request, World};
use kms_core::regional::Lifecycle;
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A key in one Region, with its time of creation there.
type Replica = (RegionName, KeyId, Timestamp);

/// The promises of one run.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The keys and materials of acknowledged ciphertexts.
    ciphertexts: BTreeSet<(KeyId, KeyMaterialId)>,
    /// When the waiting periods that are running began, in true time.
    waiting: BTreeMap<Replica, Timestamp>,
    /// Keys whose deletion was cancelled and not requested again.
    kept: BTreeSet<Replica>,
}

impl Promises {
    pub(super) fn encrypted(&mut self, key_id: KeyId, material_id: KeyMaterialId) {
        self.ciphertexts.insert((key_id, material_id));
    }

    /// Records an acknowledged request.
    pub(super) fn asked(&mut self, world: &World, at: usize, request: Request, key_id: Option<KeyId>) {
        let site = &world.sites[at];
        let Some(record) = key_id.and_then(|key_id| site.disk.regional.key(&key_id)) else { return };
        let replica = (site.region.clone(), record.key_id, record.created_at);
        let set = world.latest.state.key_set(&record.key_id);
        let is_held =
            set.and_then(|set| set.holders.get(&site.region)).is_some_and(|h| h.added_at == record.created_at);
        match request {
            // A Region that is being removed may not know yet that it no longer holds the key.
            Request::CancelDeletion if is_held => drop(self.kept.insert(replica)),
            Request::Delete => drop(self.kept.remove(&replica)),
            _ => {}
        }
    }

    /// A Region loses its keys because an operator removes it.
    pub(super) fn removed(&mut self, region: &RegionName) {
        self.kept.retain(|replica| replica.0 != *region);
    }

    /// Checks that no deletion begins before its waiting period is over in true time, whatever the clocks say.
    pub(super) fn watch(&mut self, world: &World, at: usize) -> Result<(), String> {
        let site = &world.sites[at];
        for record in site.disk.regional.keys_after(None) {
            let replica = (site.region.clone(), record.key_id, record.created_at);
            match record.lifecycle {
                Lifecycle::PendingDeletion { .. } => {
                    self.waiting.entry(replica).or_insert(world.now);
                }
                Lifecycle::Deleting { window_days, .. } => {
                    let waited = self.waiting.get(&replica).map(|since| world.now.since(*since));
                    // The clocks of two machines count as equal up to a second.
                    let least = World::day().days(window_days).saturating_sub(kms_core::steady_clock::STEP * 2);
                    if waited.is_some_and(|waited| waited < least) {
                        return Err(format!("{replica:?}: the deletion begins after only {waited:?}"));
                    }
                }
                Lifecycle::Creating
                | Lifecycle::Enabled
                | Lifecycle::Disabled
                | Lifecycle::PendingReplicaDeletion { .. } => {
                    self.waiting.remove(&replica);
                }
            }
        }
        Ok(())
    }

    /// A Region's own data is as old as its disk.
    pub(super) fn disk_replaced(&mut self, world: &World, at: usize) {
        let region = &world.sites[at].region;
        self.kept.retain(|replica| replica.0 != *region);
        self.waiting.retain(|replica, _| replica.0 != *region);
        for record in world.sites[at].disk.regional.keys_after(None) {
            self.waiting.insert((region.clone(), record.key_id, record.created_at), Timestamp::default());
        }
    }

    /// Only what the survivor has is left. `recover plan` names the rest.
    pub(super) fn majority_lost(&mut self, world: &World) {
        let state = &world.latest.state;
        let is_left =
            |key_id: &KeyId, id: &KeyMaterialId| state.key_set(key_id).is_some_and(|set| set.material(id).is_some());
        self.ciphertexts.retain(|(key_id, material_id)| is_left(key_id, material_id));
        self.kept.clear();
    }

    /// Checks the promises in a cluster that has converged.
    pub(super) fn check(&self, world: &World) -> Result<(), String> {
        let state = &world.latest.state;
        for (key_id, material_id) in &self.ciphertexts {
            // A key disappears only after its deletion, which is checked when it happens.
            let Some(set) = state.key_set(key_id) else { continue };
            for (at, site) in world.sites.iter().enumerate() {
                let decrypts = site.disk.regional.key(key_id).is_some_and(|record| record.has_material(material_id));
                let holds = set.is_held_by(&site.region) && world.takes_part(at);
                if decrypts != holds {
                    let does = if decrypts { "decrypts" } else { "does not decrypt" };
                    return Err(format!("{} {does} with {material_id} of {key_id}", site.region));
                }
            }
        }
        for (region, key_id, added_at) in &self.kept {
            let holder = state.key_set(key_id).and_then(|set| set.holders.get(region));
            let is_member = world.site(region).is_some_and(|at| world.takes_part(at));
            if is_member && holder.is_none_or(|holder| holder.added_at != *added_at) {
                return Err(format!("{key_id} is gone from {region} although its deletion was cancelled"));
            }
        }
        Ok(())
    }
}
