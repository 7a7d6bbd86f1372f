//! The members of the cluster.

mod authorities;
mod fingerprints;
mod former_certificates;
mod reader;
mod waiting;

pub use authorities::authorities;
pub use fingerprints::fingerprints;
pub use former_certificates::{Revocation, Unrevoked, revoke_former, unrevoked};
pub(crate) use reader::Reader;
pub use waiting::Supervision;
pub(crate) use waiting::{Progress, until_voter};

use crate::fault_tolerance::Voters;
use crate::{Client, ClientError, Result, Role, Standing, serialise};
use kms_core::control::{MemberEntry, MemberStanding, NewMember, RegionRole};
use kms_core::orders::Obstacle;
use kms_proto::cluster::v1::{ListMembersResponse, MemberStatus};
use kms_types::{RegionName, Timestamp};
use serde::Serialize;

/// The members as one Region knows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberList {
    /// Every node that belongs or belonged to the cluster, by its number.
    pub members: Vec<Member>,
    /// The last entry in the control log of the Region that has answered.
    pub last_log_index: u64,
    /// How often a new group was formed after the loss of a majority.
    pub group_epoch: u64,
    /// How many more Regions may be lost before no majority is left; `None` when none is left now.
    pub can_lose_before_control_changes_stop: Option<usize>,
    /// A node number that was never used.
    #[serde(skip)]
    pub next_node_id: u64,
    /// The partition of AWS in the cluster's ARNs.
    #[serde(skip)]
    pub partition: String,
    /// The Region that has answered.
    #[serde(skip)]
    pub answered_by: RegionName,
}

/// A node of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The Region that it serves.
    pub region: String,
    /// The node's number.
    pub node_id: u64,
    /// The `host:port` of its gRPC services; empty until the control log has recorded the members.
    pub address: String,
    /// What it does for the cluster.
    pub role: Role,
    /// Whether it belongs to the cluster.
    pub standing: Standing,
    /// When it got its standing, in milliseconds since 1970.
    #[serde(rename = "since", serialize_with = "serialise::time")]
    pub since_ms: Option<u64>,
    /// Whether it votes. A member that joins catches up first.
    pub voter: bool,
    /// Whether it answered the last probe.
    pub reachable: bool,
    /// Whether it takes no part in elections yet.
    pub joining: bool,
    /// How much of the control log it had applied when it last answered.
    pub applied_index: u64,
    /// Whether its Region is in the list of Regions, so that it can get keys.
    pub registered: bool,
    /// Whether its Region has new keys that an operator must confirm.
    pub awaits_trust: bool,
    /// Multi-Region keys that its Region holds.
    pub keys: u64,
    /// Those whose primary Region it is.
    pub primary_keys: u64,
}

/// Returns the members as the Region with the newest state knows them.
///
/// # Errors
/// Fails when no Region answers.
pub async fn list(client: &Client) -> Result<MemberList> {
    Reader::new(client, None).ask().await
}

/// Returns the members for a change that concerns `region`, from another Region that a majority has just confirmed. Any
/// other Region may be behind, so that a change would be repeated or a member be missing.
///
/// # Errors
/// Fails with the cause for each Region when no other Region reaches a majority.
pub async fn confirmed(client: &Client, region: &RegionName) -> Result<MemberList> {
    Reader::new(client, Some(region)).ask_for_change().await
}

impl MemberList {
    fn of(answered_by: RegionName, answer: ListMembersResponse) -> Self {
        let members: Vec<Member> = answer.members.into_iter().map(Member::from).collect();
        Self {
            can_lose_before_control_changes_stop: voters(&members).may_lose(),
            members,
            last_log_index: answer.last_log_index,
            group_epoch: answer.group_epoch,
            next_node_id: answer.next_node_id,
            partition: answer.partition,
            answered_by,
        }
    }

    /// Returns the members that belong to the cluster, or belonged to it when they were lost.
    pub fn present(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.standing != Standing::Removed)
    }

    /// Returns the member that serves a Region.
    ///
    /// # Errors
    /// Fails when the Region is not a member.
    pub fn serving(&self, region: &RegionName) -> Result<&Member> {
        self.present().find(|member| member.region == region.as_str()).ok_or_else(|| no_member(region))
    }

    /// Returns the voters of the control log.
    pub fn voters(&self) -> Voters {
        voters(&self.members)
    }

    pub(crate) fn node(&self, node_id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == node_id)
    }

    /// Returns every node that serves or served a Region, as the control log has it.
    pub(crate) fn nodes_of(&self, region: &RegionName) -> Vec<MemberEntry> {
        let entry = |member: &Member| {
            let standing = match member.standing {
                Standing::Present => MemberStanding::Present,
                Standing::Leaving => MemberStanding::Leaving,
                Standing::Lost => MemberStanding::Lost,
                Standing::Removed => MemberStanding::Removed,
                Standing::Unknown(_) => return None,
            };
            let (node_id, address, witness) = (member.node_id, member.address.clone(), member.role == Role::Witness);
            let node = NewMember { node_id, region: region.clone(), address, witness };
            Some(MemberEntry { node, standing, since: Timestamp::from_millis(member.since_ms.unwrap_or_default()) })
        };
        self.members.iter().filter(|member| member.region == region.as_str()).filter_map(entry).collect()
    }

    /// Explains why a Region is not added or replaced.
    pub(crate) fn refusal(&self, obstacle: Obstacle, region: &RegionName) -> ClientError {
        let (node_id, address) = self.serving(region).map_or((0, ""), |member| (member.node_id, &member.address));
        ClientError::failed(match obstacle {
            Obstacle::NoMember => return no_member(region),
            Obstacle::Leaving => format!("{region} is being removed; add it again afterwards"),
            Obstacle::Lost => format!("{region} was lost; `meridian region replace {region}` gives it a new node"),
            Obstacle::OtherRole => format!("{region} is a member already, in another role; remove it first"),
            Obstacle::OtherAddress => format!(
                "{region} is a member already, and its node has run at {address}; `meridian region replace {region}=HOST` \
                 moves it"
            ),
            Obstacle::OtherNode => format!("nothing was changed: node {node_id} at {address} serves {region} now"),
        })
    }
}

impl Member {
    /// Returns whether the member votes and can be counted on.
    pub const fn is_living_voter(&self) -> bool {
        self.voter && self.reachable && !self.joining
    }

    /// Returns its role as `node.toml` names it.
    pub fn region_role(&self) -> RegionRole {
        if self.role == Role::Witness { RegionRole::Witness } else { RegionRole::Full }
    }
}

impl From<MemberStatus> for Member {
    fn from(member: MemberStatus) -> Self {
        Self {
            region: member.region,
            node_id: member.node_id,
            address: member.address,
            role: member.role.into(),
            standing: member.standing.into(),
            since_ms: (member.since_ms > 0).then_some(member.since_ms),
            voter: member.voter,
            reachable: member.reachable,
            joining: member.joining,
            applied_index: member.applied_index,
            registered: member.registered,
            awaits_trust: member.awaits_trust,
            keys: member.keys,
            primary_keys: member.primary_keys,
        }
    }
}

pub(crate) fn no_member(region: &RegionName) -> ClientError {
    ClientError::failed(format!("{region} is not a member of the cluster"))
}

fn voters(members: &[Member]) -> Voters {
    Voters {
        all: members.iter().filter(|member| member.voter).count(),
        living: members.iter().filter(|member| member.is_living_voter()).count(),
    }
}
