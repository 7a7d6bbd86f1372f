//! Automatic work of a node: the steps of `reconcile`, and the due work of `schedule`.

use super::{Cluster, DAY};
use crate::cast;
use crate::steps::{Place, Task};
use kms_core::behind::Knowledge;
use kms_core::control::{ActivateMaterial, ControlBody, StageMaterial};
use kms_core::regional::{Lifecycle, RegionalBody};
use kms_core::schedule::{self, Due};
use kms_types::{DayLength, KeyId, RotationType, Timestamp, limits};
use std::collections::{BTreeMap, BTreeSet};

impl Cluster {
    /// Returns every multi-Region key in either state of the node.
    pub(super) fn keys_of(&self, node: usize) -> Vec<KeyId> {
        let node = &self.nodes[node];
        let shared = node.control.key_sets().map(|set| set.key_id);
        let own = node.regional.keys_after(None).map(|record| record.key_id);
        shared.chain(own).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Does the next task for one key and returns it, or `None` if there is nothing to do.
    pub(super) fn synchronise(&mut self, node: usize, key: usize) -> Option<Task> {
        let keys = self.keys_of(node);
        let key_id = *keys.get(super::pick(key, keys.len())?)?;
        let me = &self.nodes[node];
        let place = Place {
            region: &me.region,
            control: &me.control,
            regional: &me.regional,
            knowledge: Knowledge::Current,
            boxes: &cast::Addressee(&me.region),
            latest: self.now,
            day: DayLength::new(DAY),
        };
        let task = place.next_task(&key_id)?;
        match task.clone() {
            Task::Submit(body) | Task::SubmitOnceCertain(body) => self.local(node, body),
            Task::Propose(body) => self.propose(node, body),
            Task::ActivateOnceInstalled(body) => self.activate(node, body),
        }
        Some(task)
    }

    /// Does all due work of the node and returns it.
    pub(super) fn do_what_is_due(&mut self, node: usize) -> Vec<Due> {
        let items = self.due(node);
        self.carry_out(node, &items);
        items
    }

    /// Cancels the deletion of a key just before its date, while the schedule has already read the earlier state and
    /// then acts on it.
    pub(super) fn cancel_at_the_last_moment(&mut self, node: usize, key: usize) {
        let keys = self.keys_of(node);
        let Some(key_id) = super::pick(key, keys.len()).and_then(|n| keys.get(n)).copied() else { return };
        let record = self.nodes[node].regional.key(&key_id).cloned();
        let Some(record) = record else { return };
        let Lifecycle::PendingDeletion { deletion_date, .. } = record.lifecycle else { return };
        if deletion_date <= self.now {
            return;
        }
        self.now = deletion_date;
        let items = self.due(node);
        let before_the_date = Timestamp::from_millis(deletion_date.millis() - 1);
        if self.nodes[node].apply_regional(before_the_date, RegionalBody::CancelDeletion(key_id)).is_ok() {
            self.nodes[node].flush();
            self.kept.insert((self.nodes[node].region.clone(), key_id), record.created_at);
        }
        self.carry_out(node, &items);
    }

    fn due(&self, node: usize) -> Vec<Due> {
        let me = &self.nodes[node];
        schedule::due(&me.region, &me.regional, &me.control, Knowledge::Current, self.now, 100)
    }

    fn carry_out(&mut self, node: usize, items: &[Due]) {
        for item in items {
            match *item {
                // Destroyed by `synchronise`.
                Due::DestroyReplica(_) => {}
                Due::DestroyKey(key_id) => self.local(node, RegionalBody::DestroyKey(key_id)),
                Due::RemoveReplica { key_id, added_at } => {
                    self.leave_key_set(node, key_id, ControlBody::RemoveReplica { key_id, added_at });
                }
                Due::DeleteKeySet(key_id) => self.leave_key_set(node, key_id, ControlBody::DeleteKeySet { key_id }),
                Due::AwaitReplicaDeletion(key_id) => self.local(node, RegionalBody::AwaitReplicaDeletion(key_id)),
                Due::RotateKeySet(key_id) => self.stage(node, &key_id, RotationType::Automatic),
                Due::ExpireMaterial { key_id, material_id } => {
                    self.local(node, RegionalBody::ExpireMaterial { key_id, material_id });
                }
                Due::RotateKey(key_id) => unreachable!("{key_id} is a single-Region key with a schedule"),
            }
        }
    }

    fn leave_key_set(&mut self, node: usize, key_id: KeyId, body: ControlBody) {
        if self.acknowledged(node, RegionalBody::BeginDeletion(key_id)) {
            self.propose(node, body);
        }
    }

    /// Generates new material and distributes it to all holders.
    pub(super) fn stage(&mut self, node: usize, key_id: &KeyId, rotation_type: RotationType) {
        let Some(set) = self.nodes[node].control.key_set(key_id).cloned() else { return };
        self.number += 1;
        let material_id = cast::material(self.number);
        let source = self.nodes[node].region.clone();
        let boxed = set.holders.keys().map(|to| (to.clone(), cast::sealed(&source, to, &material_id)));
        let boxes: BTreeMap<_, _> = boxed.collect();
        let period = set.rotation.filter(|_| rotation_type == RotationType::Automatic);
        let next_rotation_at = period.map(|r| self.now.plus(DayLength::new(DAY).days(r.period_days)));
        let (key_id, expected_epoch) = (*key_id, set.epoch);
        let body = StageMaterial {
            key_id,
            expected_epoch,
            material_id,
            rotation_type,
            boxes,
            next_rotation_at,
            on_demand_limit: limits::ON_DEMAND_ROTATIONS_MAX,
        };
        self.propose(node, ControlBody::StageMaterial(body));
    }

    /// Applies a step without flushing, because no caller waits for it. A refusal means that the step came too late.
    fn local(&mut self, node: usize, body: RegionalBody) {
        let _refused = self.nodes[node].apply_regional(self.now, body);
    }

    /// Proposes the activation if every holder has the material.
    fn activate(&mut self, node: usize, body: ActivateMaterial) {
        let Some(set) = self.nodes[node].control.key_set(&body.key_id).cloned() else { return };
        for region in set.holders.keys() {
            let asked = self.nodes.iter().position(|n| n.region == *region).unwrap();
            let reachable = asked == node || (!self.nodes[asked].cut && !self.nodes[node].cut);
            // Flush before answering: the answer must stay true after a crash.
            self.nodes[asked].flush();
            let record = self.nodes[asked].regional.key(&set.key_id);
            if !reachable || !record.is_some_and(|r| r.has_material(&body.material_id)) {
                return;
            }
        }
        self.propose(node, ControlBody::ActivateMaterial(body));
    }
}
