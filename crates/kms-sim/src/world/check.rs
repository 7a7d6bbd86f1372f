//! What must hold after every event.

use super::access::Withdrawal;
use super::{Excuse, SealingKey, Sent, World};
use crate::claims;
use kms_core::control::{ControlBody, ControlState, HolderStatus, KeySet, RecoveryBody};
use kms_core::regional::{KeyRecord, Lifecycle};
use kms_types::{KeyId, Origin};

impl World {
    /// Checks everything that must hold at any time.
    ///
    /// # Errors
    /// The check that fails.
    pub fn check(&mut self) -> Result<(), String> {
        claims::invariants(&self.latest.state)?;
        self.sites.iter().try_for_each(|site| site.disk.regional.check_invariants())?;
        self.touched.extend(self.keys.iter().copied());
        self.check_changes()
    }

    /// Checks the keys that have changed since the last call.
    pub(crate) fn check_changes(&mut self) -> Result<(), String> {
        if let Some(why) = self.failure.take() {
            return Err(why);
        }
        let takes_part = |node: &&u64| self.latest.state.member(**node).is_some_and(|it| it.standing.takes_part());
        if let Some(node) = self.lost_nodes.iter().find(takes_part) {
            return Err(format!("node {node} was given up and takes part again"));
        }
        for key_id in std::mem::take(&mut self.touched) {
            if let Some(set) = self.latest.state.key_set(&key_id) {
                self.check_set(set).map_err(|broken| format!("{broken} ({key_id})"))?;
            }
            for (at, site) in self.sites.iter().enumerate() {
                let Some(record) = site.disk.regional.key(&key_id) else { continue };
                self.check_resource(at, record).map_err(|broken| format!("{broken} ({key_id} in {})", site.region))?;
            }
        }
        Ok(())
    }

    fn check_set(&self, set: &KeySet) -> Result<(), String> {
        set.check_invariants()?;
        for version in set.materials.iter().filter(|_| !set.is_external()) {
            let material_id = &version.material_id;
            if version.boxes.values().filter_map(SealingKey::of_box).any(|(_, sealed)| sealed != *material_id) {
                return Err(format!("a box of {material_id} has other material"));
            }
            let is_left = self.is_left(set, material_id);
            let version = (set.key_id, *material_id);
            let is_missed = !is_left && self.ledger.ciphertexts.contains(&version);
            if is_missed && !self.excuse(Excuse::VersionLost, self.ledger.lost.contains(&version)) {
                return Err(format!("loss: no Region has the material {material_id} or can open it"));
            }
        }
        Ok(())
    }

    fn check_resource(&self, at: usize, record: &KeyRecord) -> Result<(), String> {
        self.check_access(at, record)?;
        self.check_successor(at, record)?;
        self.check_additions(at, record)?;
        if self.sites[at].witness {
            return Err("a witness has a key".to_owned());
        }
        if !record.is_multi_region() || record.origin == Origin::External {
            return Ok(());
        }
        let is_sealed = |id| self.ledger.sealed.contains(&(at, (record.key_id, id)));
        if let Some(stray) = record.materials.iter().find(|local| !is_sealed(local.material_id)) {
            return Err(format!("{} was never sealed to this Region", stray.material_id));
        }
        self.check_encryption(at, &record.key_id)
    }

    /// Checks that every Region that holds the key can decrypt what this Region encrypts now. Regions that recover from a
    /// lost disk or wait for new boxes are behind, and so are those that an operator excluded.
    fn check_encryption(&self, at: usize, key_id: &KeyId) -> Result<(), String> {
        let Some(material_id) = self.encrypts_with(at, key_id) else { return Ok(()) };
        let Some(set) = self.latest.state.key_set(key_id) else { return Ok(()) };
        let is_late = || self.excuse(Excuse::NotReviewed, self.sites[at].view.index < self.went_back_at);
        if self.resource(at, key_id).is_none() || is_late() {
            return Ok(());
        }
        let activation = set.material(&material_id).and_then(|version| version.activation.as_ref());
        let activation = activation.ok_or_else(|| format!("encrypts with {material_id}, which is not activated"))?;
        for (region, holder) in &set.holders {
            let Some(other) = self.site(region).map(|other| &self.sites[other]) else { continue };
            let has_it = other.disk.regional.key(key_id).is_some_and(|record| record.has_material(&material_id));
            // A replica that is being created serves no request.
            if has_it || holder.status != HolderStatus::Ready {
                continue;
            }
            let is_excused = self.excuse(Excuse::ActivatedWithout, activation.without.contains(region))
                || self.excuse(Excuse::HolderRecovers, other.hurt || holder.unopened.contains(&material_id))
                || self.excuse(Excuse::VersionLost, self.ledger.lost.contains(&(*key_id, material_id)));
            if !is_excused {
                return Err(format!("encrypts with {material_id}, which {region} does not have"));
            }
        }
        Ok(())
    }

    /// Checks a command that took effect, and records the holders that it adds and ends. The latest state is the one
    /// after it.
    pub(super) fn check_command(&mut self, before: &ControlState, sent: &Sent) -> Result<(), String> {
        let (body, after) = (&sent.command.body, self.latest.state.clone());
        if let ControlBody::ReplicaReady { key_id, .. } = body
            && !self.is_orphan(sent)
        {
            let record = self.site(&sent.command.region).and_then(|at| self.resource(at, key_id));
            if record.is_none_or(|record| record.lifecycle == Lifecycle::Creating) {
                return Err(format!("{key_id}: {} is ready without its replica", sent.command.region));
            }
        }
        // The epoch also counts the moves in a lost cluster, of which the primary Region's backup knows.
        let restored_epoch = match body {
            ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)) => body.primary_epoch.map(|saved| saved + 1),
            _ => None,
        };
        for key_id in self.touched.clone() {
            let (old, new) = (before.key_set(&key_id), after.key_set(&key_id));
            if let (Some(old), Some(new)) = (old, new)
                && new.epoch.cmp(&old.epoch) != (new.primary != old.primary).cmp(&false)
                && !(new.epoch > old.epoch && Some(new.epoch) == restored_epoch)
            {
                return Err(format!("{key_id}: from epoch {} to {}", old.epoch, new.epoch));
            }
            for at in 0..self.sites.len() {
                let sealed = new.iter().flat_map(|set| &set.materials);
                let sealed: Vec<_> = sealed.filter(|it| it.boxes.contains_key(&self.sites[at].region)).collect();
                self.ledger().sealed.extend(sealed.iter().map(|it| (at, (key_id, it.material_id))));
                let [was, is] = [old, new].map(|set| set?.holders.get(&self.sites[at].region));
                match (was, is.map(|holder| &holder.status)) {
                    (Some(holder), None) if matches!(body, ControlBody::Membership(_)) => {
                        self.ledger().released.insert((at, key_id, holder.added_at));
                    }
                    (Some(holder), None) => {
                        if !self.ledger.released.contains(&(at, key_id, holder.added_at)) {
                            return Err(format!(
                                "loss: {key_id} leaves {}, where no client deleted it",
                                sent.command.region
                            ));
                        }
                        // The other withdrawals end with the resource, also in the backup folder.
                        self.allow(at, key_id, |_| true);
                        if !self.ledger.outdated.contains(&(at, key_id, holder.added_at)) {
                            let number = self.withdraw(at, key_id, Withdrawal::Destroyed);
                            self.tell(at, key_id, (!self.is_orphan(sent)).then_some(number).as_slice());
                        }
                        for version in old.iter().flat_map(|set| &set.materials) {
                            self.note_destroyed(at, (key_id, version.material_id));
                        }
                    }
                    (None, Some(HolderStatus::Creating(initial)))
                        if matches!(body, ControlBody::CreateKeySet(_) | ControlBody::AddReplica(_)) =>
                    {
                        // What an older copy with the former replica has acknowledged since the request stays binding.
                        let later = self.policies_since(at, key_id, sent.drawn);
                        self.end_changes_until(at, key_id, sent.drawn);
                        let policies = [initial.policy.clone()].into_iter().chain(later).collect();
                        let number = self.note_withdrawal(at, key_id, Withdrawal::Policy(policies));
                        self.ledger().first_policies.insert((at, key_id, is.unwrap().added_at), number);
                        self.inherit_lifted_orders(at, key_id, self.site(&sent.command.region).unwrap());
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
