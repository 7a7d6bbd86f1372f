//! Keys that a Region has quarantined, in the order of `kms-node/src/node/keys/quarantine.rs`, and the operator's runbook for them.

use super::ledger::Version;
use super::losses::versions;
use super::{Excuse, World};
use crate::steps::Boxes as _;
use kms_core::control::MemberStanding;
use kms_core::recovery::quarantine::{self, DAYS, Obstacle};
use kms_core::regional::{KeyRecord, RegionalBody};
use kms_types::KeyId;

impl World {
    /// Begins the days of a key, returns one that the control log has lost, or destroys one whose days are over.
    pub(super) fn keep_set_aside(&mut self, at: usize, key_id: KeyId, destroy: RegionalBody) -> bool {
        if !self.is_certain(at) {
            return false;
        }
        let new_end = self.latest_time(at).plus(Self::day().days(DAYS));
        let end = *self.sites[at].disk.set_aside.entry(key_id).or_insert(new_end);
        let record = self.sites[at].disk.regional.key(&key_id).unwrap().clone();
        if quarantine::returns_automatically(&self.sites[at].view.state, &record) && !self.is_leaving(at) {
            return self.return_set_aside(at, key_id) == Ok(true);
        }
        // `region remove` calls the node, which ends the days.
        if self.is_unattended || end > self.earliest(at) && !self.is_leaving(at) {
            return false;
        }
        let resource = (at, key_id, record.created_at);
        if !self.ledger.released.contains(&resource) {
            if let Err(why) = self.check_way_back(at, &record) {
                self.fail(format!(
                    "loss: {key_id} is destroyed in {} after its days, and {why}",
                    self.sites[at].region
                ));
            }
            self.ledger().released.insert(resource);
            self.ledger().lost.extend(versions(&record));
        }
        self.submit(at, destroy)
    }

    /// Checks that the runbook would have returned every needed version that only a resource which is set aside has.
    fn check_way_back(&self, at: usize, record: &KeyRecord) -> Result<(), String> {
        let (key_id, in_cluster) = (record.key_id, self.material_of_the_cluster());
        let is_needed = |it: &Version| self.ledger.ciphertexts.contains(it) && !self.has_ended(at, *it);
        let last: Vec<Version> = versions(record).filter(|it| is_needed(it) && !in_cluster.contains(it)).collect();
        if last.is_empty() || self.ledger.deleted.contains(&key_id) {
            return Ok(());
        }
        if self.is_leaving(at) {
            let consent = self.ledger.decided.get(&self.sites[at].node_id);
            let is_covered = consent.is_some_and(|consent| {
                last.iter().all(|version| self.covers(consent, version))
                    || self.excuse(Excuse::UnlistedKeys, consent.loss.has_unlisted)
            });
            return is_covered.ok_or_else(|| "the removal has no consent for it".to_owned());
        }
        let mut tried = self.unattended();
        tried.connect_all();
        // An owner may have to enable the key before replicating it.
        for _ in 0..2 {
            tried.settle()?;
            tried.return_all_set_aside(at);
        }
        tried.settle()?;
        let returned = tried.material_of_the_cluster();
        let could_return = self.excuse(Excuse::NotReturnedInTime, last.iter().all(|it| returned.contains(it)));
        could_return
            .then_some(())
            .ok_or_else(|| format!("its runbook would not have returned it{}", tried.lines_since(self)))
    }

    fn is_leaving(&self, at: usize) -> bool {
        self.standing(at) == Some(MemberStanding::Leaving)
    }

    /// Returns whether the Region has proposed the key's return.
    fn return_set_aside(&mut self, at: usize, key_id: KeyId) -> Result<bool, Obstacle> {
        let (site, control) = (&self.sites[at], &self.sites[at].view.state);
        let record = site.disk.regional.key(&key_id).filter(|it| quarantine::is_quarantined(&site.region, control, it));
        let Some(record) = record.filter(|_| self.is_certain(at) && site.has_own_keys()) else { return Ok(false) };
        let sealed = |(_, id)| {
            let receivers = quarantine::receivers(&site.region, control, &key_id, &id).into_iter();
            let entries = receivers.filter_map(|region| control.region(region));
            (id, entries.map(|to| (to.region.clone(), site.keyring().seal(to, &id))).collect())
        };
        let body = quarantine::return_command(&site.region, control, record, &versions(record).map(sealed).collect())?;
        Ok(self.propose(at, body))
    }

    /// `meridian region set-aside --return`, and its advice. Returns whether the Region had any such key.
    pub(crate) fn return_all_set_aside(&mut self, at: usize) -> bool {
        let keys: Vec<KeyId> = self.sites[at].disk.set_aside.keys().copied().collect();
        for key_id in keys.iter().filter(|_| self.sites[at].baseline.is_none()).copied().collect::<Vec<_>>() {
            if self.return_set_aside(at, key_id) == Err(Obstacle::NotHeld) {
                self.replicate_as_advised(at, key_id);
            }
        }
        !keys.is_empty()
    }
}
