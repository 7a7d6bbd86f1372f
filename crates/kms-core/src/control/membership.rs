//! The members of the cluster: which node serves each Region, and how Regions join and leave.
//!
//! This table says what the operators have decided. The leader of the control log brings Raft's membership in line with
//! it, one change after another, so a crash at any point is repaired by comparing again.

use super::ControlState;
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Most members of a cluster at one time.
pub const MEMBERS_MAX: usize = 15;
/// Longest address of a member, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 260;
/// Most replicas that one command releases.
pub const RELEASED_MAX: usize = 500;

/// One node that is, or was, a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEntry {
    /// The node and its Region.
    pub node: NewMember,
    /// The member's present part in the cluster.
    pub standing: MemberStanding,
    /// When it got this standing.
    pub since: Timestamp,
}

/// A node that becomes a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    /// Node number. A number is never used again.
    pub node_id: u64,
    /// The Region that it serves.
    pub region: RegionName,
    /// `HOST:PORT` of its gRPC services.
    pub address: String,
    /// Whether it only votes.
    pub witness: bool,
}

/// A member's part in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStanding {
    /// It belongs to the cluster, or joins it.
    Present,
    /// It is being removed. Its Region gets no keys any more.
    Leaving,
    /// It was given up when the majority was lost. Its Region keeps its keys until it is replaced or removed.
    Lost,
    /// It no longer belongs to the cluster. No member accepts its messages.
    Removed,
}

impl MemberStanding {
    /// Returns its name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Present => "present",
            Self::Leaving => "leaving",
            Self::Lost => "lost",
            Self::Removed => "removed",
        }
    }

    /// Returns whether the other members exchange messages with it.
    #[must_use]
    pub const fn takes_part(self) -> bool {
        matches!(self, Self::Present | Self::Leaving)
    }
}

/// Changes of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipBody {
    /// Records the members that bootstrapped the cluster. Has no effect once members are recorded.
    Record(Vec<NewMember>),
    /// Adds a Region.
    Add(NewMember),
    /// Gives a Region a new node with an empty disk. The Region keeps its keys.
    Replace {
        /// The node that served the Region.
        node_id: u64,
        /// The new one.
        by: NewMember,
        /// As for [`Self::BeginRemoval`].
        relies_on: BTreeSet<u64>,
    },
    /// Begins to remove a Region, which must not be the primary Region of any key. See [`ControlState::removals`].
    BeginRemoval {
        /// Its node.
        node_id: u64,
        /// Members whose copies the operator's plan counts on. The change is refused unless all of them are present.
        relies_on: BTreeSet<u64>,
    },
    /// Ends the replicas of these keys in a Region that is being removed. At most [`RELEASED_MAX`].
    ReleaseReplicas {
        /// The Region's node.
        node_id: u64,
        /// The keys.
        keys: BTreeSet<KeyId>,
    },
    /// Ends keys that only this Region holds, because an operator accepts their loss. From
    /// format level 7 on, another holder becomes the primary Region of any other key, whatever its state:
    /// it may return with the material. At most [`RELEASED_MAX`].
    GiveUpKeys {
        /// The Region's node.
        node_id: u64,
        /// The keys.
        keys: BTreeSet<KeyId>,
    },
    /// Removes a Region that holds no keys any more.
    FinishRemoval {
        /// Its node.
        node_id: u64,
    },
    /// Gives up members, after a majority of them was lost permanently. Ends the removal of those that are left.
    DeclareLost {
        /// Their nodes.
        nodes: BTreeSet<u64>,
        /// The group's epoch in the state that the proposer read.
        expected_epoch: u64,
    },
}

impl ControlState {
    /// Returns every node that is or was a member, by node number. Empty until the initial members are recorded.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Arc<MemberEntry>> {
        self.members.values()
    }

    /// Returns the entry of a node.
    #[must_use]
    pub fn member(&self, node_id: u64) -> Option<&Arc<MemberEntry>> {
        self.members.get(&node_id)
    }

    /// Returns the node that serves a Region, or that served it when it was lost.
    #[must_use]
    pub fn member_of(&self, region: &RegionName) -> Option<&Arc<MemberEntry>> {
        let mut current = self.members.values().filter(|entry| entry.standing != MemberStanding::Removed);
        current.find(|entry| entry.node.region == *region)
    }

    /// Returns the nodes whose Regions are being removed. The leader ends the replicas of such a Region, and then the
    /// removal. A lost node is removed first and its Region afterwards, because the other members must not accept its
    /// messages again.
    pub fn removals(&self) -> impl Iterator<Item = &Arc<MemberEntry>> {
        self.members.values().filter(|entry| self.is_being_removed(entry))
    }

    pub(super) fn is_being_removed(&self, entry: &MemberEntry) -> bool {
        let region = &entry.node.region;
        match entry.standing {
            MemberStanding::Leaving => true,
            MemberStanding::Removed => self.region(region).is_some() && self.member_of(region).is_none(),
            MemberStanding::Present | MemberStanding::Lost => false,
        }
    }

    /// Returns how often a new group was formed after the loss of a majority.
    #[must_use]
    pub fn group_epoch(&self) -> u64 {
        self.group_epoch
    }

    /// Returns whether a Region may get keys. Members that are leaving or lost may not.
    #[must_use]
    pub fn takes_keys(&self, region: &RegionName) -> bool {
        self.members.is_empty() || self.member_of(region).is_some_and(|entry| entry.standing == MemberStanding::Present)
    }
}
