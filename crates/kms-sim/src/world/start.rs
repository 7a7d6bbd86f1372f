//! Clusters from which an exploration starts. Each is shortly before something that can go wrong.

use super::{Damage, Kind, Left, Request, Sent, View, World};
use crate::cast;
use kms_core::control::{ControlBody, ControlCommand, FormatLevel, MembershipBody, NewMember, ProposalId};
use kms_types::{KeySpec, KeyUsage, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A cluster to start from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Three Regions without keys.
    Empty,
    /// Two Regions that hold a key. The third is not a member.
    TwoRegions,
    /// Every Region holds one key, and two hold another. One has an older copy of its disk.
    Replicated,
    /// New material of the key that all hold is staged.
    Rotating,
    /// One of three Regions is being removed.
    Leaving,
    /// One of three Regions has lost its disk.
    DiskLost,
    /// The waiting period of one replica is over. The primary waits for its replicas.
    Deleting,
}

impl Start {
    /// Every start.
    pub const ALL: [Self; 7] = [
        Self::Empty,
        Self::TwoRegions,
        Self::Replicated,
        Self::Rotating,
        Self::Leaving,
        Self::DiskLost,
        Self::Deleting,
    ];
}

impl World {
    /// Bootstraps a cluster whose first Regions are members. The last Region may be a witness.
    #[must_use]
    pub fn found(regions: usize, members: usize, with_witness: bool) -> Self {
        let mut world = Self {
            now: Timestamp::from_millis(1_000_000),
            latest: View::default(),
            went_back_at: 0,
            sites: Vec::new(),
            in_flight: Vec::new(),
            keys: Vec::new(),
            lost_nodes: BTreeSet::new(),
            replaced: BTreeMap::new(),
            new_root_keys: BTreeSet::new(),
            cluster: 0,
            backups: Vec::new(),
            self_restores: 0,
            spec: (KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt),
            is_unattended: false,
            ledger: Arc::default(),
            excused: Default::default(),
            touched: BTreeSet::new(),
            failure: None,
            lines: None,
            drawn: 0,
            left: Left { requests: 0, faults: 0 },
        };
        (0..regions).for_each(|n| world.add_site(cast::region(n), with_witness && n + 1 == regions));
        world.found_with(members);
        world.settle().unwrap();
        world
    }

    /// Begins a new control log, and starts new nodes at the first sites.
    pub(super) fn found_with(&mut self, members: usize) {
        let founders: Vec<NewMember> = (0..members).map(|at| self.new_member(at)).collect();
        (self.latest, self.cluster) = (View { index: self.latest.index, ..View::default() }, self.draw());
        founders.iter().for_each(|member| self.start_node(member));
        let bootstrap =
            [ControlBody::RaiseFormat(FormatLevel::LATEST), ControlBody::Membership(MembershipBody::Record(founders))];
        for body in bootstrap {
            let proposal_id = ProposalId(u128::from(self.draw()).to_be_bytes());
            let command = ControlCommand { proposal_id, region: cast::region(0), at: self.now, body };
            Arc::make_mut(&mut self.latest.state).apply(Default::default(), &command);
            self.latest.index += 1;
        }
        let latest = self.latest.clone();
        (0..members).for_each(|at| self.follow(at, &latest));
    }

    /// Creates a cluster from which an exploration starts.
    #[must_use]
    pub fn start(start: Start, left: Left) -> Self {
        let mut world = match start {
            Start::Empty => Self::found(3, 3, false),
            Start::TwoRegions => {
                let mut world = Self::found(3, 2, false);
                world.ask(0, Request::Create(Kind::MultiRegion), 0);
                world.ask(0, Request::Replicate(1), 0);
                world
            }
            Start::Replicated | Start::Rotating | Start::Leaving | Start::DiskLost | Start::Deleting => {
                Self::replicated()
            }
        };
        match start {
            Start::Empty | Start::TwoRegions | Start::Replicated => {}
            Start::Rotating => {
                world.request(0, Request::Rotate, Some(&world.keys[0].clone()));
                world.commit_all();
            }
            Start::Leaving => {
                world.request(2, Request::Leave, None);
                world.commit_all();
            }
            Start::DiskLost => world.lose_disk(1, Damage::Disk),
            Start::Deleting => {
                let key_id = world.keys[0];
                world.request(1, Request::Delete, Some(&key_id));
                world.request(0, Request::Delete, Some(&key_id));
                world.now = world.now.plus(Self::day().days(super::requests::WINDOW_DAYS));
            }
        }
        world.left = left;
        world
    }

    /// Returns a cluster in which every Region holds the first key, and the last two hold the second.
    fn replicated() -> Self {
        let mut world = Self::found(3, 3, false);
        world.ask(0, Request::Create(Kind::MultiRegion), 0);
        world.ask(0, Request::Replicate(1), 0);
        world.copy_disk(1);
        world.ask(0, Request::Replicate(2), 0);
        world.ask(1, Request::Create(Kind::MultiRegion), 0);
        world.ask(1, Request::Replicate(2), 1);
        world
    }

    pub(super) fn ask(&mut self, at: usize, request: Request, key: usize) {
        let key_id = self.keys.get(key).copied();
        assert!(self.request(at, request, key_id.as_ref()), "{request:?} is refused");
        self.settle().unwrap();
    }

    fn commit_all(&mut self) {
        while !self.in_flight.is_empty() {
            let sent: Sent = self.in_flight.remove(0);
            self.commit(&sent).unwrap();
        }
    }
}
