//! What the Regions do by themselves: the steps for each key, and what is due.

use super::{Keyring, World};
use crate::steps::{Place, Task};
use kms_core::behind::Knowledge;
use kms_core::control::{ActivateMaterial, ControlBody};
use kms_core::regional::RegionalBody;
use kms_core::schedule::{self, Due};
use kms_types::KeyId;

impl World {
    /// Does the next task for a key. Returns whether there was one that could be done.
    pub(crate) fn step(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let place = Place {
            region: &site.region,
            control: &site.view.state,
            regional: &site.disk.regional,
            boxes: &Keyring(&site.region, site.disk.sealing),
            latest: self.latest_time(at),
            day: Self::day(),
        };
        match place.next_task(key_id) {
            None => false,
            Some(Task::Submit(body)) => self.submit(at, body),
            Some(Task::SubmitOnceCertain(body)) => self.is_certain(at) && self.submit(at, body),
            Some(Task::Propose(body)) => self.propose(at, body),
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

    /// Does what is due for a key. Returns whether anything was.
    pub(crate) fn do_due(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let items = schedule::due(
            &site.region,
            &site.disk.regional,
            &site.view.state,
            Knowledge::Current,
            self.earliest(at),
            usize::MAX,
        );
        let mut done = false;
        for item in items {
            done |= match item {
                Due::RemoveReplica { key_id: due, added_at } if due == *key_id => {
                    self.leave(at, key_id, ControlBody::RemoveReplica { key_id: due, added_at })
                }
                Due::DeleteKeySet(due) if due == *key_id => {
                    self.leave(at, key_id, ControlBody::DeleteKeySet { key_id: due })
                }
                Due::AwaitReplicaDeletion(due) if due == *key_id => {
                    self.submit(at, RegionalBody::AwaitReplicaDeletion(due))
                }
                // `step` destroys replicas, and no key here has a schedule or imported material.
                _ => false,
            };
        }
        done
    }

    /// Begins a deletion in the Region, and only then proposes it to the others.
    fn leave(&mut self, at: usize, key_id: &KeyId, body: ControlBody) -> bool {
        self.submit(at, RegionalBody::BeginDeletion(*key_id)) && self.propose(at, body)
    }
}
