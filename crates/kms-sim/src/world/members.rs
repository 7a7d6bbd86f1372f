//! Members that join and leave. The changes follow the table of members in the control state, as its documentation
//! describes.

use super::{Disk, Offsets, SealingKey, Site, View, World};
use kms_core::control::{
    ControlBody, ControlOutcome, HolderStatus, MemberEntry, MemberStanding, MembershipBody, NewMember, UpdatePrimary,
};
use kms_types::{KeyId, RegionName};
use std::collections::BTreeSet;
use std::sync::Arc;

impl World {
    /// Starts a node with an empty disk. It uses the root key of the Region's former node, if there was one.
    pub(super) fn start_node(&mut self, new: &NewMember) {
        let (disk, root) = (self.empty_disk(), self.draw());
        let former = self.site(&new.region);
        let site = Site {
            region: new.region.clone(),
            node_id: new.node_id,
            view: disk.view.clone(),
            disk,
            root: former.map_or(root, |at| self.sites[at].root),
            hurt: true,
            votes: false,
            side: Some(0),
            copy: None,
            clock: Offsets::default(),
        };
        match former {
            Some(at) => self.sites[at] = site,
            None => self.sites.push(site),
        }
    }

    pub(super) fn empty_disk(&mut self) -> Disk {
        let view = View { index: 0, state: Arc::default() };
        Disk { view, regional: Arc::default(), sealing: SealingKey(self.draw()) }
    }

    pub(super) fn new_member(&mut self, region: &RegionName) -> NewMember {
        let node_id = self.draw();
        NewMember { node_id, region: region.clone(), address: "host:1".to_owned(), witness: false }
    }

    /// Moves the primary of one of the Region's keys to another Region. Returns `None` if it is the primary of none, and
    /// `false` if no other Region can take the key.
    pub(super) fn move_a_primary_away(&mut self, at: usize) -> Option<bool> {
        let from = self.sites[at].region.clone();
        let set = self.latest.state.key_sets().find(|set| set.primary == from)?.clone();
        let takes_over = |region: &&RegionName| {
            let is_ready = set.holders.get(*region).is_some_and(|holder| holder.status == HolderStatus::Ready);
            is_ready && self.site(region).is_some_and(|site| self.standing(site) == Some(MemberStanding::Present))
        };
        let Some(to) = set.replicas().find(takes_over).cloned() else { return Some(false) };
        let through = (0..self.sites.len()).find(|site| self.takes_part(*site) && self.has_majority(*site));
        let body = UpdatePrimary { key_id: set.key_id, from, to, expected_epoch: set.epoch };
        Some(through.is_some_and(|through| self.propose(through, ControlBody::UpdatePrimary(body))))
    }

    /// Forms a new group from one member after all others were lost with their disks. Returns `false` if it could not
    /// vote itself.
    ///
    /// # Errors
    /// The promise that is broken.
    pub(crate) fn recover_from(&mut self, survivor: usize) -> Result<bool, String> {
        let (node_id, view) = (self.sites[survivor].node_id, self.sites[survivor].view.clone());
        let takes_part = |entry: &&Arc<MemberEntry>| entry.standing.takes_part();
        let members = view.state.members().filter(takes_part).map(|entry| entry.node.node_id);
        let nodes: BTreeSet<u64> = members.filter(|member| *member != node_id).collect();
        let counts = view.state.member(node_id).is_some_and(|entry| entry.standing.takes_part());
        if !self.sites[survivor].votes || !counts || nodes.is_empty() {
            return Ok(false);
        }
        for at in (0..self.sites.len()).filter(|at| *at != survivor) {
            let disk = self.empty_disk();
            let site = &mut self.sites[at];
            (site.view, site.disk, site.side, site.copy) = (disk.view.clone(), disk, None, None);
            (site.hurt, site.votes) = (true, false);
            // The survivor may not know a newer node of the Region.
            site.node_id = view.state.member_of(&site.region).map_or(0, |entry| entry.node.node_id);
        }
        // What the survivor does not have is lost.
        self.latest = View { index: self.latest.index + 1, state: view.state };
        self.lost_nodes.extend(&nodes);
        let expected_epoch = self.latest.state.group_epoch();
        self.in_flight.clear();
        self.propose(survivor, ControlBody::Membership(MembershipBody::DeclareLost { nodes, expected_epoch }));
        let declared = self.in_flight.remove(0);
        match self.commit(&declared)? {
            Some(ControlOutcome::Done) => Ok(true),
            other => Err(format!("the survivor cannot form a group: {other:?}")),
        }
    }

    /// Gives a lost Region a new node, or removes it if its keys have other Regions.
    pub(crate) fn replace_lost(&mut self, at: usize, remove: bool) {
        let node_id = self.sites[at].node_id;
        let region = self.sites[at].region.clone();
        let has_own = self.latest.state.key_sets().any(|set| set.primary == region);
        let body = if remove && !has_own {
            MembershipBody::BeginRemoval { node_id, relies_on: BTreeSet::new() }
        } else {
            MembershipBody::Replace { node_id, by: self.new_member(&region), relies_on: BTreeSet::new() }
        };
        self.change_members(body);
    }

    /// Proposes what the leader does next for a member that is leaving: it ends the Region's replicas, and removes the
    /// node when the Region has destroyed them. Returns whether there was anything to propose.
    pub(crate) fn advance_removal(&mut self) -> bool {
        let state = &self.latest.state;
        let next = state.removals().find_map(|entry| {
            let (node_id, region) = (entry.node.node_id, &entry.node.region);
            let held = state.key_sets().filter(|set| set.is_held_by(region)).map(|set| set.key_id);
            let keys: BTreeSet<KeyId> = held.collect();
            if !keys.is_empty() {
                return Some(MembershipBody::ReleaseReplicas { node_id, keys });
            }
            let site = &self.sites[self.site(region)?];
            // A report of an earlier state says nothing: the Region would still create what it no longer holds. A lost
            // node reports nothing.
            let is_current = site.view.index == self.latest.index;
            let is_empty = site.disk.regional.keys_after(None).next().is_none();
            let is_done = is_current && is_empty || !entry.standing.takes_part();
            is_done.then_some(MembershipBody::FinishRemoval { node_id })
        });
        let Some(leader) = (0..self.sites.len()).find(|at| self.takes_part(*at) && self.has_majority(*at)) else {
            return false;
        };
        next.is_some_and(|body| self.propose(leader, ControlBody::Membership(body)))
    }
}
