//! What the Regions do automatically: the steps for each key, what is due, and the report of destroyed keys.

use super::{Keyring, World};
use crate::steps::{Place, Task};
use kms_core::control::{ActivateMaterial, ControlBody};
use kms_core::recovery::behind::Knowledge;
use kms_core::regional::{Lifecycle, RegionalBody, Removal};
use kms_core::schedule::{self, Due};
use kms_types::{KeyId, RotationType};
use std::time::Duration;

/// Longest time that a request waits in a Region before it is applied.
const REQUEST_MAX: Duration = Duration::from_millis(700);

impl World {
    /// Does one round of a node's work: one task for every key. Returns whether there was any.
    pub(crate) fn work(&mut self, at: usize) -> bool {
        let mut busy = self.review(at) | self.renew_line(at) | self.keep_folder(at) | self.report_positions(at);
        busy |= self.report_destroyed(at) | (!self.is_unattended && self.do_due(at, None));
        for key in 0..self.keys.len() {
            let key_id = self.keys[key];
            busy |= key_id.is_multi_region() && self.step(at, &key_id);
        }
        self.record_shared(at);
        self.encrypt(at);
        self.recovered(at);
        busy
    }

    /// Does the next task for a multi-Region key. Returns whether there was one that could be done.
    pub(crate) fn step(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let place = Place {
            region: &site.region,
            control: &site.view.state,
            regional: &site.disk.regional,
            knowledge: self.knowledge(at),
            boxes: &Keyring(&site.region, site.disk.sealing),
            clocks: [self.earliest(at), self.latest_time(at)],
            day: Self::day(),
        };
        let task = place.next_task(key_id);
        if !matches!(task, Some(Task::Quarantine(_))) && self.knowledge(at) == Knowledge::Current {
            self.sites[at].disk.set_aside.remove(key_id);
        }
        match task {
            None => false,
            Some(Task::Quarantine(destroy)) => self.keep_set_aside(at, *key_id, destroy),
            Some(Task::Submit(body)) => self.submit(at, body),
            Some(Task::SubmitOnceCertain(body)) => self.is_certain(at) && self.submit(at, body),
            Some(Task::Propose(body)) => self.propose(at, body),
            Some(Task::ProposeOnceCertain(body)) => self.is_certain(at) && self.propose(at, body),
            Some(Task::ActivateOnceInstalled(body)) => self.activate(at, body),
        }
    }

    fn activate(&mut self, at: usize, body: ActivateMaterial) -> bool {
        let Some(set) = self.sites[at].view.state.key_set(&body.key_id).cloned() else { return false };
        let installed = |site: usize| {
            let record = self.sites[site].disk.regional.key(&body.key_id);
            self.reaches(at, site) && record.is_some_and(|record| record.has_material(&body.material_id))
        };
        let all = set.holders.keys().all(|region| self.site(region).is_some_and(installed));
        all && self.propose(at, ControlBody::ActivateMaterial(body))
    }

    /// Does what is due for one key, or for all. Returns whether anything was.
    pub(crate) fn do_due(&mut self, at: usize, only: Option<KeyId>) -> bool {
        self.carry_out(at, self.due(at), only)
    }

    /// Applies a cancellation that was sent just before a key's deletion date, after the schedule has found the deletion
    /// due. Returns whether the client got an acknowledgement.
    pub(crate) fn cancel_at_the_last_moment(&mut self, at: usize) -> bool {
        let (items, now) = (self.due(at), self.earliest(at));
        let is_recent = |date| self.now.since(date) < REQUEST_MAX;
        let overdue = self.sites[at].disk.regional.keys_after(None).find_map(|record| match record.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } if deletion_date <= now && is_recent(deletion_date) => {
                Some((record.key_id, deletion_date))
            }
            _ => None,
        });
        let Some((key_id, date)) = overdue else { return false };
        let just_before = date.millis().checked_signed_diff(self.now.millis()).unwrap() - 1;
        let wall = std::mem::replace(&mut self.sites[at].clock.wall, just_before);
        let is_cancelled = self.acknowledge(at, key_id, RegionalBody::CancelDeletion(key_id));
        self.sites[at].clock.wall = wall;
        self.carry_out(at, items, None);
        is_cancelled
    }

    fn due(&self, at: usize) -> Vec<Due> {
        let (site, now) = (&self.sites[at], self.earliest(at));
        // The folder may have a change that lifts a date.
        let is_unread = site.folder.as_ref().is_some_and(|folder| !folder.is_surveyed);
        let knowledge = if is_unread { Knowledge::MayBeBehind } else { self.knowledge(at) };
        schedule::due(&site.region, &site.disk.regional, &site.view.state, knowledge, now, usize::MAX)
    }

    fn carry_out(&mut self, at: usize, items: Vec<Due>, only: Option<KeyId>) -> bool {
        let is_wanted = |key_id| only.is_none_or(|only| only == key_id);
        let mut done = false;
        for item in items {
            done |= match item {
                Due::RemoveReplica { key_id, added_at } if is_wanted(key_id) => {
                    self.leave(at, key_id, ControlBody::RemoveReplica { key_id, added_at })
                }
                Due::DeleteKeySet(key_id) if is_wanted(key_id) => {
                    self.leave(at, key_id, ControlBody::DeleteKeySet { key_id })
                }
                Due::AwaitReplicaDeletion(key_id) if is_wanted(key_id) => {
                    self.submit(at, RegionalBody::AwaitReplicaDeletion(key_id))
                }
                Due::DestroyKey(key_id) if is_wanted(key_id) => self.submit(at, RegionalBody::DestroyKey(key_id)),
                Due::ExpireMaterial { key_id, material_id } if is_wanted(key_id) => {
                    self.submit(at, RegionalBody::ExpireMaterial { key_id, material_id })
                }
                Due::RotateKeySet(key_id) if is_wanted(key_id) => {
                    let set = self.sites[at].view.state.key_set(&key_id).cloned();
                    let body = set.and_then(|set| self.new_material(at, &set, RotationType::Automatic));
                    body.is_some_and(|body| self.propose(at, body))
                }
                // `step` destroys replicas, and no single-Region key here has a rotation schedule.
                _ => false,
            };
        }
        done
    }

    /// Begins a deletion in the Region, and only then proposes it to the others.
    fn leave(&mut self, at: usize, key_id: KeyId, body: ControlBody) -> bool {
        self.submit(at, RegionalBody::BeginDeletion(key_id)) && self.propose(at, body)
    }

    /// Reports destroyed single-Region keys, and forgets them once the control log has them on record.
    fn report_destroyed(&mut self, at: usize) -> bool {
        let site = &self.sites[at];
        let report = site.view.state.report_of_destroyed(&site.disk.regional);
        let Some((report, keys)) = report.filter(|_| self.knowledge(at) == Knowledge::Current) else { return false };
        let is_recorded = |key_id: &KeyId| {
            let tombstone = site.disk.regional.removal(&Removal::Key(*key_id));
            tombstone.is_some_and(|stamp| site.view.state.has_destruction(&site.region, *key_id, stamp.time()))
        };
        if keys.iter().all(is_recorded) {
            return self.submit(at, RegionalBody::ForgetDestroyed(keys));
        }
        self.propose(at, report)
    }
}
