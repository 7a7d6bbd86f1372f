//! Members that join, leave and are given up, and the record of destroyed keys.

use super::Step;
use crate::control::{
    ADDRESS_BYTES_MAX, ControlChange, ControlEffect, ControlState, DESTROYED_MAX, DESTROYED_REPORT_MAX, DestroyedKey,
    HolderStatus, KeySet, MEMBERS_MAX, MemberEntry, MemberStanding, MembershipBody, NewMember, RELEASED_MAX, Refusal,
    RegionEntry, Rule,
};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl ControlState {
    pub(super) fn change_members(&self, at: Timestamp, body: &MembershipBody) -> Step {
        let changes = match body {
            MembershipBody::Record(founders) => self.record_members(at, founders)?,
            MembershipBody::Add(member) => self.add_member(at, member)?,
            MembershipBody::Replace { node_id, by, relies_on } => {
                self.relying_on(relies_on, self.replace_member(at, *node_id, by)?)?
            }
            MembershipBody::BeginRemoval { node_id, relies_on } => {
                self.relying_on(relies_on, self.begin_removal(at, *node_id)?)?
            }
            MembershipBody::ReleaseReplicas { node_id, keys } => return self.release_replicas(*node_id, keys),
            MembershipBody::GiveUpKeys { node_id, keys } => return self.give_up_keys(*node_id, keys),
            MembershipBody::FinishRemoval { node_id } => self.finish_removal(at, *node_id)?,
            MembershipBody::DeclareLost { nodes, expected_epoch } => self.declare_lost(at, nodes, *expected_epoch)?,
        };
        Ok((changes, Vec::new()))
    }

    /// Refuses changes whose plan counts on a member that has left since. A repeated command has no changes.
    fn relying_on(&self, nodes: &BTreeSet<u64>, changes: Vec<ControlChange>) -> Result<Vec<ControlChange>, Refusal> {
        let is_present = |node_id| self.members.get(node_id).is_some_and(|it| it.standing == MemberStanding::Present);
        if changes.is_empty() || nodes.iter().all(is_present) { Ok(changes) } else { Err(Refusal::MembersChanged) }
    }

    fn record_members(&self, at: Timestamp, founders: &[NewMember]) -> Result<Vec<ControlChange>, Refusal> {
        if !self.members.is_empty() {
            return Ok(Vec::new());
        }
        let numbers: BTreeSet<u64> = founders.iter().map(|member| member.node_id).collect();
        let regions: BTreeSet<&RegionName> = founders.iter().map(|member| &member.region).collect();
        let distinct = numbers.len() == founders.len() && regions.len() == founders.len();
        if !distinct || founders.is_empty() || !founders.iter().all(is_well_formed) {
            return Err(Refusal::Malformed);
        }
        Ok(founders.iter().map(|member| put_member(member, MemberStanding::Present, at)).collect())
    }

    fn add_member(&self, at: Timestamp, member: &NewMember) -> Result<Vec<ControlChange>, Refusal> {
        if self.is_present(member) {
            return Ok(Vec::new());
        }
        self.check_new(member)?;
        if self.member_of(&member.region).is_some() {
            return Err(Refusal::MemberExists);
        }
        let present = self.members.values().filter(|entry| entry.standing != MemberStanding::Removed);
        if present.count() >= MEMBERS_MAX {
            return Err(Refusal::TooManyMembers);
        }
        Ok(vec![put_member(member, MemberStanding::Present, at)])
    }

    fn replace_member(&self, at: Timestamp, node_id: u64, by: &NewMember) -> Result<Vec<ControlChange>, Refusal> {
        let old = self.members.get(&node_id).ok_or(Refusal::MemberNotFound)?;
        if old.standing == MemberStanding::Removed && self.is_present(by) {
            return Ok(Vec::new());
        }
        if !matches!(old.standing, MemberStanding::Present | MemberStanding::Lost) {
            return Err(Refusal::MemberNotFound);
        }
        self.check_new(by)?;
        if (&old.node.region, old.node.witness) != (&by.region, by.witness) {
            return Err(Refusal::RoleMismatch);
        }
        Ok(vec![put_member(&old.node, MemberStanding::Removed, at), put_member(by, MemberStanding::Present, at)])
    }

    fn begin_removal(&self, at: Timestamp, node_id: u64) -> Result<Vec<ControlChange>, Refusal> {
        let entry = self.members.get(&node_id).ok_or(Refusal::MemberNotFound)?;
        let next = match entry.standing {
            MemberStanding::Leaving | MemberStanding::Removed => return Ok(Vec::new()),
            MemberStanding::Present => MemberStanding::Leaving,
            // It must not take part again, although its Region still holds keys.
            MemberStanding::Lost => MemberStanding::Removed,
        };
        let region = &entry.node.region;
        if self.key_sets.values().any(|set| set.primary == *region) {
            return Err(Refusal::KeysRemain);
        }
        let others = self.members.values().filter(|other| other.node.region != *region && !other.node.witness);
        if !others.into_iter().any(|other| other.standing == MemberStanding::Present) {
            return Err(Refusal::LastMember);
        }
        Ok(vec![put_member(&entry.node, next, at)])
    }

    fn release_replicas(&self, node_id: u64, keys: &BTreeSet<KeyId>) -> Step {
        if keys.len() > RELEASED_MAX {
            return Err(Refusal::Malformed);
        }
        let region = self.leaving(node_id)?;
        let sets = keys.iter().filter_map(|key_id| self.key_sets.get(key_id));
        let mut released = (Vec::new(), Vec::new());
        for set in sets.filter(|set| set.is_held_by(region) && set.primary != *region) {
            let mut set = KeySet::clone(set);
            set.release(region);
            released.1.push(ControlEffect::Reconcile(set.key_id));
            released.0.push(ControlChange::PutKeySet(Arc::new(set)));
        }
        Ok(released)
    }

    /// Ends the keys that no other Region holds, and hands the others over.
    fn give_up_keys(&self, node_id: u64, keys: &BTreeSet<KeyId>) -> Step {
        if keys.len() > RELEASED_MAX {
            return Err(Refusal::Malformed);
        }
        let entry = self.members.get(&node_id).filter(|entry| entry.standing != MemberStanding::Removed);
        let region = &entry.ok_or(Refusal::MemberNotFound)?.node.region;
        let sets = keys.iter().filter_map(|key_id| self.key_sets.get(key_id));
        let change = |set: &Arc<KeySet>| {
            let change =
                if set.holders.len() == 1 { ControlChange::DeleteKeySet(set.key_id) } else { self.hand_over(set)? };
            Some((change, ControlEffect::Reconcile(set.key_id)))
        };
        Ok(sets.filter(|set| set.primary == *region).filter_map(change).unzip())
    }

    /// Makes a replica Region the primary one, preferably one that is present and has reported its replica.
    fn hand_over(&self, set: &KeySet) -> Option<ControlChange> {
        if !self.follows(Rule::HandOver) {
            return None;
        }
        let stays = |region| self.member_of(region).is_some_and(|entry| !self.is_being_removed(entry));
        let replicas = set.holders.iter().filter(|(region, _)| **region != set.primary && stays(region));
        let (to, _) = replicas.max_by_key(|(region, it)| {
            (self.takes_keys(region), self.check_holder(set, region).is_ok(), it.status == HolderStatus::Ready)
        })?;
        let moved =
            KeySet { primary: to.clone(), epoch: set.epoch.saturating_add(1), primary_claim: None, ..set.clone() };
        Some(ControlChange::PutKeySet(Arc::new(moved)))
    }

    fn finish_removal(&self, at: Timestamp, node_id: u64) -> Result<Vec<ControlChange>, Refusal> {
        let entry = self.members.get(&node_id).ok_or(Refusal::MemberNotFound)?;
        if entry.standing == MemberStanding::Removed && !self.is_being_removed(entry) {
            return Ok(Vec::new());
        }
        let region = self.leaving(node_id)?;
        if self.key_sets.values().any(|set| set.is_held_by(region)) {
            return Err(Refusal::KeysRemain);
        }
        let removed = put_member(&entry.node, MemberStanding::Removed, at);
        let former = self.region(region).map(|entry| ControlChange::PutRegion(Arc::new(former(entry, at))));
        Ok([removed].into_iter().chain(former).collect())
    }

    fn declare_lost(
        &self,
        at: Timestamp,
        nodes: &BTreeSet<u64>,
        expected_epoch: u64,
    ) -> Result<Vec<ControlChange>, Refusal> {
        if self.group_epoch != expected_epoch {
            return Err(Refusal::WrongEpoch { current: self.group_epoch });
        }
        let survives = |entry: &&Arc<MemberEntry>| entry.standing.takes_part() && !nodes.contains(&entry.node.node_id);
        if nodes.is_empty() || !self.members.values().any(|entry| survives(&entry)) {
            return Err(Refusal::LastMember);
        }
        let mut changes = vec![ControlChange::PutGroupEpoch(self.group_epoch.saturating_add(1))];
        // A Region that was being removed may hold the only material that is left. An operator decides again.
        let leaving = self.members.values().filter(|entry| entry.standing == MemberStanding::Leaving);
        let staying = leaving.filter(|entry| !nodes.contains(&entry.node.node_id));
        changes.extend(staying.map(|entry| put_member(&entry.node, MemberStanding::Present, at)));
        for node_id in nodes {
            let entry = self.members.get(node_id).filter(|entry| entry.standing.takes_part());
            let entry = entry.ok_or(Refusal::MemberNotFound)?;
            changes.push(put_member(&entry.node, MemberStanding::Lost, at));
        }
        Ok(changes)
    }

    /// Records destroyed keys. A full record drops its oldest entries.
    pub(super) fn report_destroyed(&self, region: &RegionName, keys: &BTreeMap<KeyId, Timestamp>) -> Step {
        if keys.len() > DESTROYED_REPORT_MAX || keys.keys().any(KeyId::is_multi_region) {
            return Err(Refusal::Malformed);
        }
        let surplus = self.destroyed.len().saturating_add(keys.len()).saturating_sub(DESTROYED_MAX);
        let dropped = self.destroyed.iter().take(surplus).cloned().map(ControlChange::DeleteDestroyedKey);
        let added = keys.iter().map(|(key_id, at)| DestroyedKey { at: *at, key_id: *key_id, region: region.clone() });
        Ok((dropped.chain(added.map(ControlChange::PutDestroyedKey)).collect(), Vec::new()))
    }

    fn is_present(&self, member: &NewMember) -> bool {
        let entry = self.members.get(&member.node_id);
        entry.is_some_and(|entry| entry.node == *member && entry.standing == MemberStanding::Present)
    }

    fn check_new(&self, member: &NewMember) -> Result<(), Refusal> {
        if !is_well_formed(member) {
            return Err(Refusal::Malformed);
        }
        if self.members.is_empty() {
            return Err(Refusal::MemberNotFound);
        }
        if self.members.contains_key(&member.node_id) { Err(Refusal::MemberExists) } else { Ok(()) }
    }

    /// Returns the Region of a node if it is being removed.
    fn leaving(&self, node_id: u64) -> Result<&RegionName, Refusal> {
        let entry = self.members.get(&node_id).filter(|entry| self.is_being_removed(entry));
        entry.map(|entry| &entry.node.region).ok_or(Refusal::MemberNotFound)
    }
}

fn is_well_formed(member: &NewMember) -> bool {
    member.node_id > 0 && (1..=ADDRESS_BYTES_MAX).contains(&member.address.len())
}

fn put_member(node: &NewMember, standing: MemberStanding, since: Timestamp) -> ControlChange {
    ControlChange::PutMember(Arc::new(MemberEntry { node: node.clone(), standing, since }))
}

/// Returns the entry of a Region that has left. Its signing keys stay, so that its audit log can still be verified.
fn former(entry: &RegionEntry, left_at: Timestamp) -> RegionEntry {
    RegionEntry {
        sealing_public_key: Vec::new(),
        recovery: entry.recovery.after_departure(),
        left_at: Some(left_at),
        ..entry.clone()
    }
}
