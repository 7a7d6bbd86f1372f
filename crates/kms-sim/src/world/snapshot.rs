//! Snapshots with memory. The node does not restart, so it continues its generation and uses its batch numbers again.

use super::{Damage, Kind, Request, Site, World};
use crate::random::Random;
use kms_types::KeyId;

const CHANGES: [Request; 5] =
    [Request::ChangeGrant, Request::ChangeAlias, Request::PutPolicy, Request::Disable, Request::Enable];

impl World {
    /// In a copy of the cluster, takes a snapshot of a Region, lets it create a key, and puts the snapshot back. Returns `false`
    /// if the Region is in no state for that.
    pub(crate) fn try_snapshot(&self, at: usize, has_folder_inside: bool, random: &mut Random) -> Result<bool, String> {
        let mut tried = self.unattended();
        tried.return_to_snapshot(at, has_folder_inside, random).map_err(|why| why + &tried.lines_since(self))
    }

    fn return_to_snapshot(&mut self, at: usize, has_folder_inside: bool, random: &mut Random) -> Result<bool, String> {
        self.connect_all();
        self.settle()?;
        if !self.can_spare(at) || !self.is_healthy(at) {
            return Ok(false);
        }
        let Some(earlier_key) = self.create_own_key(at) else { return Ok(false) };
        self.settle()?;
        let snapshot = self.sites[at].clone();

        if random.percent(30) {
            self.restart(at)?;
        }
        let Some(later_key) = self.create_own_key(at) else { return Ok(false) };
        self.change(at, earlier_key, 4, random);
        self.settle()?;

        self.resume(at, snapshot, has_folder_inside);
        // The node may serve callers before it hears from the others.
        for _ in 0..2 {
            self.change(at, earlier_key, 10, random);
            self.settle()?;
        }
        // Each start prunes the folder.
        self.restart(at)?;
        self.restart(at)?;
        if random.percent(30) {
            self.lose_disk(at, Damage::Disk);
            self.settle()?;
        }
        if let Some(folder) = self.read_folder(at)
            && self.lacks_files(at)
        {
            self.restore_to_end(folder)?;
        }

        self.check_health()?;
        let region = &self.sites[at].region;
        if has_folder_inside && !self.evidence(at).lacks_position {
            return Err(format!("health: {region} has forgotten what its snapshot has lost"));
        }
        if !has_folder_inside && self.sites[at].disk.regional.key(&later_key).is_none() {
            return Err(format!("loss: {region} lacks {later_key} after a snapshot, although its folder had it"));
        }
        Ok(true)
    }

    /// Replaces a node's disk and memory. The other members tell it that it has gone back, and it reviews its store.
    fn resume(&mut self, at: usize, snapshot: Site, has_folder_inside: bool) {
        self.trace(|_| format!("{}: a snapshot with memory is put back", snapshot.region));
        self.damage(&[at], |world| {
            let later = std::mem::replace(&mut world.sites[at], snapshot);
            let site = &mut world.sites[at];
            site.disk.is_copy = true;
            if !has_folder_inside && let Some((folder, later)) = site.folder.as_mut().zip(later.folder) {
                folder.take_files_of(*later);
            }
        });
        self.begin_review(at);
    }

    fn create_own_key(&mut self, at: usize) -> Option<KeyId> {
        if self.request(at, Request::Create(Kind::SingleRegion), None) { self.keys.last().copied() } else { None }
    }

    /// Makes fewer than `most` requests, each at a time of its own.
    fn change(&mut self, at: usize, key_id: KeyId, most: u64, random: &mut Random) {
        for _ in 0..random.below(most) {
            self.now = self.now.plus(std::time::Duration::from_millis(1));
            self.request(at, random.pick(&CHANGES).unwrap(), Some(&key_id));
        }
    }

    fn restart(&mut self, at: usize) -> Result<(), String> {
        self.crash(at);
        self.settle()
    }
}
