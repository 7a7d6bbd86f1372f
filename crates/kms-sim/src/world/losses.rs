//! The first invariant: key material is lost only to a fault, on request, or with an operator's consent. What a
//! surviving disk or a backup has decrypts in the end.

use super::access::Withdrawal;
use super::ledger::{Consent, Version};
use super::requests::WINDOW_DAYS;
use super::stored::Addition;
use super::{Excuse, SealingKey, World};
use kms_core::control::{ControlBody, ControlCommand, KeySet, MemberStanding, MembershipBody, RecoveryBody};
use kms_core::regional::{KeyRecord, Lifecycle, Property, RegionalBody, RegionalChange, RegionalState};
use kms_core::steady_clock::STEP;
use kms_types::{KeyId, KeyMaterialId, Origin, Timestamp};
use std::collections::BTreeSet;

/// Returns the versions whose material a key resource has.
pub(super) fn versions(record: &KeyRecord) -> impl Iterator<Item = Version> {
    record.materials.iter().filter(|it| it.is_present()).map(|it| (record.key_id, it.material_id))
}

/// Returns whether a restore proposes such commands.
pub(super) const fn is_restore(body: &ControlBody) -> bool {
    use RecoveryBody::{ResealMaterial, RestoreMaterial};
    matches!(body, ControlBody::RestoreKeySet(_) | ControlBody::Recovery(RestoreMaterial(_) | ResealMaterial(_)))
}

impl World {
    /// Returns a site's resource of a key, unless it is from an earlier time as a holder.
    pub(super) fn resource(&self, at: usize, key_id: &KeyId) -> Option<&KeyRecord> {
        let site = &self.sites[at];
        let record = site.disk.regional.key(key_id)?;
        let holder = self.latest.state.key_set(key_id).and_then(|set| set.holders.get(&site.region));
        (!key_id.is_multi_region() || holder?.added_at == record.created_at).then_some(record)
    }

    /// Returns whether a site has a version or can open its box.
    pub(super) fn can_use(&self, at: usize, set: &KeySet, material_id: &KeyMaterialId) -> bool {
        self.resource(at, &set.key_id).is_some_and(|record| record.has_material(material_id))
            || self.sealed_to(at, set, material_id) == Some(self.sites[at].disk.sealing)
            || self.opens_with_root_key(at, set, material_id)
    }

    /// Returns whether any site has a version or can open its box.
    pub(super) fn is_left(&self, set: &KeySet, material_id: &KeyMaterialId) -> bool {
        (0..self.sites.len()).any(|at| self.can_use(at, set, material_id))
    }

    /// Returns whether every version of a key is left.
    pub(super) fn is_whole(&self, set: &KeySet) -> bool {
        set.materials.iter().all(|version| self.is_left(set, &version.material_id))
    }

    /// Returns whether a site can open a box with the keys that the control log keeps for it.
    pub(super) fn opens_with_root_key(&self, at: usize, set: &KeySet, material_id: &KeyMaterialId) -> bool {
        let site = &self.sites[at];
        let kept = self.latest.state.region(&site.region).and_then(|line| site.unwrapped(line));
        kept.is_some() && kept == self.sealed_to(at, set, material_id)
    }

    fn sealed_to(&self, at: usize, set: &KeySet, material_id: &KeyMaterialId) -> Option<SealingKey> {
        Some(SealingKey::of_box(set.material(material_id)?.boxes.get(&self.sites[at].region)?)?.0)
    }

    /// Returns the versions that a site has or can open.
    pub(super) fn material_of(&self, at: usize) -> Vec<Version> {
        let is_member = self.standing(at).is_some_and(|standing| standing != MemberStanding::Removed);
        let own = self.sites[at].disk.regional.keys_after(None).filter(|it| is_member && !it.is_multi_region());
        let shared = self.latest.state.key_sets().flat_map(|set| {
            let usable = set.materials.iter().filter(|it| self.can_use(at, set, &it.material_id));
            usable.map(|it| (set.key_id, it.material_id))
        });
        own.flat_map(|record| versions(record)).chain(shared).collect()
    }

    pub(super) fn material_of_the_cluster(&self) -> BTreeSet<Version> {
        (0..self.sites.len()).flat_map(|at| self.material_of(at)).collect()
    }

    /// Causes a fault at some sites, and records what it destroys.
    pub(super) fn damage(&mut self, sites: &[usize], fault: impl FnOnce(&mut Self)) {
        let (before, now) = (self.material_of_the_cluster(), self.now);
        let mut harmed: Vec<Version> = sites.iter().flat_map(|at| self.material_of(*at)).collect();
        fault(self);
        // No plan knew of the keys that an older copy brings.
        harmed.extend(sites.iter().flat_map(|at| self.material_of(*at)));
        let after = self.material_of_the_cluster();
        self.ledger().harmed.extend(harmed.into_iter().map(|version| (version, now)));
        self.ledger().lost.extend(before.difference(&after));
        self.touched.extend(self.keys.iter().copied());
    }

    /// Checks that a committed command has cost no material beyond what an operator agreed to. `before` is the
    /// material of the cluster before it.
    pub(super) fn check_consent(&mut self, before: &BTreeSet<Version>, command: &ControlCommand) -> Result<(), String> {
        let (after, now, body) = (self.material_of_the_cluster(), self.now, &command.body);
        let lost: Vec<Version> = before.difference(&after).copied().collect();
        self.ledger().returned.extend(after.difference(before).filter(|_| is_restore(body)).map(|it| (*it, now)));
        self.ledger().lost.extend(&lost);
        let ControlBody::Membership(
            MembershipBody::Replace { node_id, .. }
            | MembershipBody::BeginRemoval { node_id, .. }
            | MembershipBody::GiveUpKeys { node_id, .. }
            | MembershipBody::ReleaseReplicas { node_id, .. }
            | MembershipBody::FinishRemoval { node_id },
        ) = body
        else {
            return Ok(());
        };
        let ledger = self.ledger();
        if let Some(consent) = ledger.consents.remove(&command.proposal_id) {
            ledger.decided.insert(*node_id, consent);
        }
        let consent = self.ledger.decided.get(node_id);
        let mut needed = lost.iter().filter(|version| self.ledger.ciphertexts.contains(version));
        let is_covered = |consent: &Consent, version: &Version| {
            let is_unfenced = [self.ledger.fence_lost.get(node_id), self.ledger.unfenced.get(&(*node_id, *version))];
            self.covers(consent, version)
                || self.excuse(Excuse::FenceLost, is_unfenced.iter().all(|at| *at >= Some(&consent.checked_at)))
        };
        match needed.find(|version| !consent.is_some_and(|consent| is_covered(consent, version))) {
            Some((key_id, id)) => Err(format!("loss: {id} of {key_id} goes with node {node_id} without consent")),
            None => Ok(()),
        }
    }

    /// Returns whether a departure with this consent may lose a version.
    pub(super) fn covers(&self, consent: &Consent, version: &Version) -> bool {
        let (Consent { loss, checked_at }, (key_id, material_id)) = (consent, version);
        let is_named = loss.single_region.contains(key_id)
            || loss.multi_region.get(key_id).is_some_and(|versions| versions.contains(material_id));
        self.excuse(Excuse::Consent, is_named)
            || self.excuse(Excuse::UnlistedKeys, loss.has_unlisted && !key_id.is_multi_region())
            || self.excuse(Excuse::CopyLostAfterConsent, self.ledger.harmed.get(version) >= Some(checked_at))
            || self.excuse(Excuse::RestoredAfterConsent, self.ledger.returned.get(version) >= Some(checked_at))
    }

    /// Returns whether a deletion was requested, and its waiting period is over in true time.
    pub(super) fn may_delete(&self, at: usize, key_id: KeyId) -> bool {
        let since = self.ledger.deletions.get(&(at, key_id));
        since.is_some_and(|since| self.has_passed(since.plus(Self::day().days(WINDOW_DAYS))))
    }

    /// Returns whether imported material was deleted or has expired.
    pub(super) fn has_ended(&self, at: usize, version: Version) -> bool {
        self.ledger.import_ends.get(&(at, version)).is_some_and(|end| self.has_passed(*end))
    }

    /// Returns whether imported material was deleted at a site, and its store does not know of a later import.
    fn was_deleted_for(&self, at: usize, version: Version) -> bool {
        let import = self.ledger.additions.get(&(at, Addition::Import(version.1)));
        self.ledger.destroyed.contains(&(at, version))
            && import.is_none_or(|(_, number)| !self.sites[at].disk.told.contains(number))
    }

    /// The clocks of two machines count as equal up to one step.
    fn has_passed(&self, time: Timestamp) -> bool {
        time <= self.now.plus(STEP * 2)
    }

    /// Checks that a regional command destroys only what may be destroyed.
    pub(super) fn check_destruction(
        &mut self,
        at: usize,
        body: &RegionalBody,
        before: &RegionalState,
        changes: &[RegionalChange],
    ) -> Result<(), String> {
        let (now, is_unnoticed) = (self.now, self.sites[at].disk.is_unnoticed);
        let resource = |key_id: &KeyId| (at, *key_id, before.key(key_id).unwrap().created_at);
        match body {
            RegionalBody::DestroyKey(key_id) | RegionalBody::BeginDeletion(key_id) => {
                if !self.may_delete(at, *key_id) && !self.excuse(Excuse::ImageNotNoticed, is_unnoticed) {
                    return Err(format!("the deletion of {key_id} was not requested, was cancelled, or is not due"));
                }
                let earlier = |it: &_| self.ledger.renewed.get(it).copied().filter(|earlier| earlier < it);
                let released: Vec<_> = std::iter::successors(Some(resource(key_id)), earlier).collect();
                self.ledger().released.extend(released);
                let scheduled = before.stamps(before.key(key_id).unwrap()).of(&Property::State).time();
                if self.excuse(Excuse::EnabledSinceDeletion, self.ledger.enabled.get(&(at, *key_id)) > Some(&scheduled))
                {
                    self.ledger().outdated.insert(resource(key_id));
                } else if !key_id.is_multi_region() {
                    self.withdraw_here(at, *key_id, Withdrawal::Destroyed);
                }
            }
            // The Region may have accepted the import before it learnt of the withdrawal.
            RegionalBody::ForgetMaterial { key_id, material_id, .. }
                if self.ledger.withdrawn.contains(&(*key_id, *material_id)) =>
            {
                self.ledger().import_ends.insert((at, (*key_id, *material_id)), now);
            }
            RegionalBody::RenewReplica { new, .. } => {
                self.ledger().renewed.insert((at, new.key_id, new.created_at), resource(&new.key_id));
            }
            RegionalBody::StartDeletionClock { key_id, .. } => {
                self.ledger().deletions.entry((at, *key_id)).and_modify(|since| *since = now);
            }
            _ => {}
        }
        for change in changes {
            // Its owner could import the material again, and ciphertexts open only with the same key.
            if let RegionalChange::DeleteKey(key_id) = change
                && before.key(key_id).is_some_and(|record| record.origin == Origin::External)
                && !self.ledger.released.contains(&resource(key_id))
            {
                return Err(format!("the EXTERNAL key {key_id} is destroyed without a request"));
            }
            let RegionalChange::DeleteMaterial(key_id, material_id) = change else { continue };
            let version = (*key_id, *material_id);
            let is_allowed = if changes.contains(&RegionalChange::DeleteKey(*key_id)) {
                self.ledger.released.contains(&resource(key_id))
            } else {
                matches!(body, RegionalBody::DeleteImportedMaterial { .. })
                    || self.has_ended(at, version)
                    || matches!(body, RegionalBody::Merge(_)) && self.was_deleted_for(at, version)
                    || self.excuse(
                        Excuse::ImageNotNoticed,
                        is_unnoticed && matches!(body, RegionalBody::ExpireMaterial { .. }),
                    )
                    || self.excuse(Excuse::UnusedMaterial, !self.ledger.ciphertexts.contains(&version))
            };
            if !is_allowed {
                return Err(format!("{material_id} of {key_id} is destroyed without a request"));
            }
            if !matches!(body, RegionalBody::DestroyReplica { .. }) {
                self.note_destroyed(at, version);
            }
        }
        Ok(())
    }

    pub(super) fn note_destroyed(&mut self, at: usize, version: Version) {
        let now = self.now;
        self.ledger().destroyed.insert((at, version));
        self.ledger().harmed.insert(version, now);
    }

    /// Checks in a healed cluster that every acknowledged ciphertext decrypts whose material a disk or a backup
    /// has. A key that has all its generated material must decrypt in every Region that holds it.
    pub(crate) fn check_ciphertexts(&self) -> Result<(), String> {
        let mut left = self.material_of_the_cluster();
        left.extend((0..self.sites.len()).flat_map(|at| self.backed_up(at)));
        for (key_id, material_id) in self.ledger.ciphertexts.intersection(&left) {
            let decrypts = |at: usize| {
                let record = self.resource(at, key_id);
                record.is_some_and(|it| it.lifecycle != Lifecycle::Creating && it.has_material(material_id))
            };
            let generated = self.latest.state.key_set(key_id).filter(|set| !set.is_external() && self.is_whole(set));
            let mut holders = generated.iter().flat_map(|set| set.holders.keys()).filter_map(|it| self.site(it));
            let is_lost = !(0..self.sites.len()).any(decrypts) || !holders.all(decrypts);
            if is_lost && !self.excuse(Excuse::NoSharedVersion, self.is_unproven((*key_id, *material_id))) {
                return Err(format!("loss: {material_id} of {key_id} has survived, and does not decrypt"));
            }
        }
        Ok(())
    }
}
