//! What must hold after every event.

use super::{SealingKey, Sent, World};
use kms_core::control::{ControlBody, ControlState, HolderStatus, KeySet, MaterialVersion};
use kms_core::regional::{KeyRecord, Lifecycle};
use kms_types::{KeyId, RegionName, Timestamp};
use std::sync::Arc;

impl World {
    /// Checks what must hold at any time.
    ///
    /// # Errors
    /// The promise that is broken.
    pub fn check(&self) -> Result<(), String> {
        self.latest.state.check_invariants().map_err(|(key_id, broken)| format!("{key_id}: {broken}"))?;
        let takes_part =
            |node: &&u64| self.latest.state.member(**node).is_some_and(|entry| entry.standing.takes_part());
        if let Some(node) = self.lost_nodes.iter().find(takes_part) {
            return Err(format!("node {node} was given up and takes part again"));
        }
        for set in self.latest.state.key_sets() {
            self.check_set(set).map_err(|broken| format!("{}: {broken}", set.key_id))?;
        }
        for at in 0..self.sites.len() {
            self.check_site(at).map_err(|broken| format!("{}: {broken}", self.sites[at].region))?;
        }
        Ok(())
    }

    fn check_set(&self, set: &KeySet) -> Result<(), String> {
        for version in &set.materials {
            for (region, sealed) in &version.boxes {
                let (_, material_id) = SealingKey::of_box(sealed);
                if material_id != version.material_id {
                    return Err(format!("the box for {region} has other material"));
                }
            }
            if version.activation.is_some() && !set.holders.keys().any(|region| self.can_use(set, version, region)) {
                return Err(format!("no Region has the material {} or can open it", version.material_id));
            }
        }
        Ok(())
    }

    /// Returns whether a Region has a material or can open its box, if necessary with its keys in the control log.
    fn can_use(&self, set: &KeySet, version: &MaterialVersion, region: &RegionName) -> bool {
        let Some(site) = self.site(region).map(|at| &self.sites[at]) else { return false };
        let installed = site.disk.regional.key(&set.key_id).is_some_and(|r| r.has_material(&version.material_id));
        let sealed_to = version.boxes.get(region).map(|sealed| SealingKey::of_box(sealed).0);
        let kept = self.latest.state.region(region).and_then(|line| site.unwrapped(line));
        installed || sealed_to.is_some_and(|key| key == site.disk.sealing || Some(key) == kept)
    }

    fn check_site(&self, at: usize) -> Result<(), String> {
        let site = &self.sites[at];
        site.disk.regional.check_invariants()?;
        for record in site.disk.regional.keys_after(None) {
            let key_id = &record.key_id;
            let history = self.latest.state.history(key_id);
            let history = history.ok_or_else(|| format!("{key_id} was never in the control log"))?;
            let was_sealed = |material_id| {
                history.holdings.iter().any(|held| held.material_id == material_id && held.region == site.region)
            };
            if let Some(stray) = record.materials.iter().find(|local| !was_sealed(local.material_id)) {
                return Err(format!("{key_id}: {} was never sealed to this Region", stray.material_id));
            }
            self.check_encryption(at, key_id)?;
        }
        Ok(())
    }

    /// Checks that every Region that holds the key can decrypt what this Region encrypts now. Regions that recover from a
    /// lost disk or wait for new boxes are behind, and so are those that an operator excluded.
    fn check_encryption(&self, at: usize, key_id: &KeyId) -> Result<(), String> {
        let Some(material_id) = self.encrypts_with(at, key_id) else { return Ok(()) };
        let Some(set) = self.latest.state.key_set(key_id) else { return Ok(()) };
        let activation = set.material(&material_id).and_then(|version| version.activation.as_ref());
        let activation =
            activation.ok_or_else(|| format!("{key_id}: encrypts with {material_id}, which is not activated"))?;
        for (region, holder) in &set.holders {
            let Some(other) = self.site(region).map(|other| &self.sites[other]) else { continue };
            let recovers = other.hurt || holder.status != HolderStatus::Ready || holder.unopened.contains(&material_id);
            let excused = recovers || activation.without.contains(region);
            let record = other.disk.regional.key(key_id);
            if !excused && !record.is_some_and(|record| record.has_material(&material_id)) {
                return Err(format!("{key_id}: encrypts with {material_id}, which {region} does not have"));
            }
        }
        Ok(())
    }

    /// Checks a command that took effect. The latest state is the one after it.
    pub(super) fn check_command(&self, before: &ControlState, sent: &Sent) -> Result<(), String> {
        let command = &sent.command;
        // An older copy of the disk does not know a deletion that was proposed before.
        if let (ControlBody::RemoveReplica { key_id, .. } | ControlBody::DeleteKeySet { key_id }, false) =
            (&command.body, sent.orphaned)
            && let Some(holder) = before.key_set(key_id).and_then(|set| set.holders.get(&command.region))
        {
            self.check_deletion(&command.region, key_id, holder.added_at)?;
        }
        for set in before.key_sets() {
            let Some(now) = self.latest.state.key_set(&set.key_id) else { continue };
            let moved = now.primary != set.primary;
            if now.epoch != set.epoch + u64::from(moved) {
                return Err(format!("{}: from epoch {} to {}", set.key_id, set.epoch, now.epoch));
            }
        }
        Ok(())
    }

    /// Checks that a key leaves a Region only after its deletion was requested there and not cancelled.
    fn check_deletion(&self, region: &RegionName, key_id: &KeyId, added_at: Timestamp) -> Result<(), String> {
        let Some(site) = self.site(region).map(|at| &self.sites[at]) else { return Ok(()) };
        let is_deleted = |record: &Arc<KeyRecord>| {
            record.created_at == added_at && matches!(record.lifecycle, Lifecycle::Deleting { .. })
        };
        if site.disk.regional.key(key_id).is_some_and(is_deleted) {
            return Ok(());
        }
        Err(format!("{key_id} leaves {region}, where no client deleted it"))
    }
}
