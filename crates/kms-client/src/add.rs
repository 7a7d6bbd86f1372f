//! Adds a Region or a witness. The caller prepares and starts its node.

use crate::fault_tolerance::{Change, MayLose};
use crate::members::{self, Member, MemberList, Supervision};
use crate::{Client, ClientError, ErrorKind, Majority, Result, Role, copies, replace, serialise};
use kms_core::orders::{self, Obstacle, Order};
use kms_proto::cluster::v1::{AddMemberRequest, ReplaceMemberRequest};
use kms_types::{Partition, RegionName};
use serde::Serialize;

pub use kms_core::orders::Asked;

/// What is left to do to add a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The cluster lacks the node.
    Planned(Plan),
    /// An earlier call has added the node, which is not complete yet. Continue with [`wait`].
    Joining(Member, MayLose),
    /// The node votes, and its Region can hold keys.
    Complete(Member, MayLose),
}

/// The addition of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The new Region.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// Whether it only votes.
    pub witness: bool,
    /// A node that an earlier call added at another address, and that never ran. The new one takes its place.
    pub replaces: Option<Member>,
    /// How many Regions may be lost meanwhile.
    pub may_lose: MayLose,
    #[serde(skip)]
    members: MemberList,
}

/// A node that has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Addition {
    /// Its Region.
    pub region: String,
    /// Its number.
    pub node_id: u64,
    /// The `host:port` of its gRPC services.
    pub address: String,
    /// What it does for the cluster.
    pub role: Role,
    /// Whether it votes.
    pub voter: bool,
    /// How many Regions could be lost before, during and after the addition.
    pub may_lose: MayLose,
}

/// Plans the addition of a Region to the members that [`members::confirmed`] has returned.
///
/// # Errors
/// Fails when the Region is a member in another way than `asked`, or belongs to another partition of AWS.
pub fn plan(members: &MemberList, region: &RegionName, asked: Asked<'_>) -> Result<Finding> {
    let (witness, may_lose) = (asked.witness, members.voters().through(Change::Join));
    let present = members.serving(region).ok().cloned();
    let has_run = present.as_ref().is_some_and(|member| member.voter || member.reachable || member.registered);
    let order = orders::addition(&members.nodes_of(region), has_run, asked);
    Ok(match (order.map_err(|obstacle| members.refusal(obstacle, region))?, present) {
        // A node may get its vote before its Region can hold keys.
        (Order::Repetition { .. }, Some(member)) if member.voter && member.registered => {
            Finding::Complete(member, MayLose::unchanged(members.voters()))
        }
        (Order::Repetition { .. }, Some(member)) => Finding::Joining(member, may_lose),
        (_, replaces) => {
            check_partition(region, members)?;
            Finding::Planned(Plan { region: region.clone(), witness, replaces, may_lose, members: members.clone() })
        }
    })
}

/// Enters the node in the control log, with a number such as [`MemberList::next_node_id`] and its `host:port`.
///
/// # Errors
/// Fails when the cluster refuses the node, or no majority answers.
pub async fn apply(client: &Client, plan: &Plan, node_id: u64, address: String) -> Result<()> {
    let (region, through) = (&plan.region, &plan.members.answered_by);
    let request = AddMemberRequest { region: region.to_string(), node_id, address, witness: plan.witness };
    let Some(former) = &plan.replaces else {
        let majority = Majority::starting_at(client, through.clone(), client.regions_except(Some(region)));
        let request = &request;
        let add =
            |asked| async move { client.change(&asked, client.members(&asked)?.add_member(request.clone())).await };
        return majority.change(add).await.map(drop);
    };
    let loss = copies::loss_of_disk(client, through, region, false).await?;
    if loss.lost_count() > 0 {
        return Err(plan.members.refusal(Obstacle::OtherAddress, region));
    }
    let request =
        ReplaceMemberRequest { node_id: former.node_id, by: Some(request), loss_hash: loss.hash, new_root_key: false };
    replace::send(client, through, region, &request).await
}

/// Waits until the node votes and its Region can get keys. `client` should know the node's address, so that it can
/// report how much of a snapshot the node has received.
///
/// # Errors
/// Fails when the node is removed meanwhile, or when there is no progress.
pub async fn wait(client: &Client, region: &RegionName, node_id: u64, supervision: Supervision) -> Result<Member> {
    members::until_voter(client, region, node_id, supervision).await
}

impl Addition {
    /// Describes the addition of a member that is complete.
    pub fn of(member: Member, may_lose: MayLose) -> Self {
        let Member { region, node_id, address, role, voter, .. } = member;
        Self { region, node_id, address, role, voter, may_lose }
    }
}

/// Checks whether AWS has the new Region in the partition of the cluster. Clusters of earlier versions may have Regions of
/// another partition than the one in their ARNs.
fn check_partition(region: &RegionName, members: &MemberList) -> Result<()> {
    let own = Partition::of_region(region);
    let mut others = members.members.iter().filter_map(|member| RegionName::parse(&member.region).ok());
    if members.partition == own.as_str() || others.any(|other| Partition::of_region(&other) == own) {
        return Ok(());
    }
    let text = format!("{region} belongs to the partition {own} of AWS, and the cluster to {}", members.partition);
    Err(ClientError::new(ErrorKind::InvalidArgument, text))
}
