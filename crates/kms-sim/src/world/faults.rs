//! Crashes, and disks that are lost or replaced by an older copy.

use super::{Disk, World};
use std::sync::Arc;

/// What a Region loses together with its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// Nothing else. The node starts again with an empty disk.
    Disk,
    /// The root key, without which the copies of the disk are useless too. The node starts again with a new one.
    RootKey,
    /// The machine. The node never starts again.
    Machine,
}

impl World {
    /// Restarts a node. It loses what was not on its disk, and no longer waits for its proposals.
    pub(crate) fn crash(&mut self, at: usize) {
        let node_id = self.sites[at].node_id;
        self.in_flight.iter_mut().filter(|sent| sent.node_id == node_id).for_each(|sent| sent.forgotten = true);
        self.sites[at].view = self.sites[at].disk.view.clone();
        self.sites[at].starts += 1;
        self.sites[at].folder.iter_mut().for_each(|folder| folder.restart());
        if let Err(why) = self.check_rows(at) {
            self.fail(why);
        }
        self.begin_review(at);
        self.open_folder(at);
    }

    /// Destroys a disk.
    pub(crate) fn lose_disk(&mut self, at: usize, damage: Damage) {
        self.damage(&[at], |world| {
            let (empty, root) = (world.empty_disk(), world.draw());
            world.replace_disk(at, empty);
            let site = &mut world.sites[at];
            match damage {
                Damage::Disk => {}
                Damage::RootKey => (site.root, site.copy) = (root, None),
                Damage::Machine => (site.is_dead, site.side, site.copy) = (true, None, None),
            }
        });
    }

    /// Copies a disk. The node finds out that it starts from the copy, as it does with a copied directory.
    pub(crate) fn copy_disk(&mut self, at: usize) {
        let site = &mut self.sites[at];
        site.copy = Some(Arc::new(Disk { is_copy: true, ..site.disk.clone() }));
    }

    /// Makes an image of a disk. The node finds out that it starts from it only if other members know of later entries.
    pub(crate) fn image_disk(&mut self, at: usize) {
        self.sites[at].copy = Some(Arc::new(self.sites[at].disk.clone()));
    }

    /// Replaces a disk by its older copy. Returns `false` if there is none.
    pub(crate) fn put_copy_back(&mut self, at: usize) -> bool {
        let Some(copy) = self.sites[at].copy.clone() else { return false };
        let is_copy = copy.is_copy || copy.view.index < self.sites[at].acknowledged;
        self.damage(&[at], |world| world.replace_disk(at, Disk { is_copy, ..Disk::clone(&copy) }));
        self.sites[at].disk.set_aside.retain(|_, _| !is_copy);
        self.sites[at].disk.is_unnoticed = !is_copy && !self.lacks_files(at);
        true
    }

    pub(super) fn replace_disk(&mut self, at: usize, disk: Disk) {
        let (last, now, node_id) = (self.last_proposal(), self.now, self.sites[at].node_id);
        if self.sites[at].disk.closed.is_some() {
            self.ledger().fence_lost.insert(node_id, now);
        }
        let site = &mut self.sites[at];
        (site.disk, site.disk_replaced, site.hurt, site.votes) = (disk, last, true, false);
        self.crash(at);
    }

    /// Returns whether the cluster survives the loss of this disk without an operator: the other members are a majority
    /// that has every committed command, and the control log keeps the Region's own keys.
    pub(crate) fn can_spare(&self, at: usize) -> bool {
        let site = &self.sites[at];
        let voting = self.members().filter(|other| *other != at && self.sites[*other].votes).count();
        let line = self.latest.state.region(&site.region);
        voting > self.members().count() / 2 && line.is_some_and(|line| site.unwrapped(line) == Some(site.disk.sealing))
    }
}
