//! Crashes, and disks that are lost or replaced by an older copy.

use super::{Disk, World};
use std::sync::Arc;

impl World {
    /// Restarts a node. It loses what was not on its disk, and no longer waits for its proposals.
    pub(crate) fn crash(&mut self, at: usize) -> bool {
        let site = &mut self.sites[at];
        let node_id = site.node_id;
        let mut lost = site.view.index != site.disk.view.index;
        site.view = site.disk.view.clone();
        for sent in self.in_flight.iter_mut().filter(|sent| sent.node_id == node_id) {
            lost |= !std::mem::replace(&mut sent.forgotten, true);
        }
        lost
    }

    /// Replaces a disk by an empty one. The root key is kept elsewhere.
    pub(crate) fn lose_disk(&mut self, at: usize) -> bool {
        if !self.can_spare(at) {
            return false;
        }
        self.sites[at].disk = self.empty_disk();
        self.come_back_older(at);
        true
    }

    pub(crate) fn copy_disk(&mut self, at: usize) {
        let site = &mut self.sites[at];
        site.copy = Some(Arc::new(site.disk.clone()));
    }

    /// Replaces a disk by its older copy.
    pub(crate) fn put_copy_back(&mut self, at: usize) -> bool {
        let Some(copy) = self.sites[at].copy.clone().filter(|_| self.can_spare(at)) else { return false };
        self.sites[at].disk = Disk::clone(&copy);
        self.come_back_older(at);
        true
    }

    fn come_back_older(&mut self, at: usize) {
        self.crash(at);
        let node_id = self.sites[at].node_id;
        self.in_flight.iter_mut().filter(|sent| sent.node_id == node_id).for_each(|sent| sent.orphaned = true);
        let site = &mut self.sites[at];
        (site.hurt, site.votes) = (true, false);
    }

    /// Returns whether the cluster promises to survive the loss of this disk: the other members are a majority that has
    /// every committed command, and the control log keeps the Region's own keys.
    pub(super) fn can_spare(&self, at: usize) -> bool {
        let site = &self.sites[at];
        let members = (0..self.sites.len()).filter(|other| self.takes_part(*other));
        let (all, voting) = members.fold((0, 0), |(all, voting), other| {
            (all + 1, voting + usize::from(other != at && self.sites[other].votes))
        });
        let line = self.latest.state.region(&site.region);
        voting > all / 2 && line.is_some_and(|line| site.unwrapped(line) == Some(site.disk.sealing))
    }
}
