//! Gives a Region a new node with an empty disk. The caller prepares and starts that node.

use crate::copies::{self, PlannedLoss};
use crate::fault_tolerance::{Change, MayLose};
use crate::members::{self, Member, MemberList, Progress, Reader, Supervision};
use crate::{Client, Majority, Result, Role, serialise};
use kms_core::orders::{self, Order};
use kms_proto::cluster::v1::{AddMemberRequest, ReplaceMemberRequest};
use kms_types::RegionName;
use serde::Serialize;

pub use kms_core::orders::Asked;

/// Most requests for one replacement, while clients keep changing its loss.
const ROUNDS_MAX: u32 = 50;

/// The node that is to serve a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NewNode {
    /// Its Region.
    #[serde(serialize_with = "serialise::region")]
    pub region: RegionName,
    /// Its number, such as [`MemberList::next_node_id`].
    pub node_id: u64,
    /// The `host:port` of its gRPC services.
    pub address: String,
    /// Whether it gets a root key that the Region did not have.
    pub new_root_key: bool,
    /// What is known of its root key, for the plan.
    #[serde(skip)]
    pub root_key: String,
}

/// A replacement that is not carried out yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The new node.
    #[serde(flatten)]
    pub node: NewNode,
    /// The number of the former node.
    pub replaces: u64,
    /// Multi-Region keys that are lost wholly or in part.
    pub lost_keys: Vec<String>,
    /// The Region's single-Region keys; `None` if they are unknown.
    pub single_region_keys: Option<Vec<String>>,
    /// How many Regions may be lost meanwhile.
    pub may_lose: MayLose,
    #[serde(skip)]
    former: Member,
    #[serde(skip)]
    loss: PlannedLoss,
    #[serde(skip)]
    through: RegionName,
}

/// A replacement that an earlier call has made. Continue with [`wait`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Repetition {
    /// The Region.
    pub region: String,
    /// The number of its new node, which stays.
    pub node_id: u64,
    /// Always `None`. In JSON it tells a repetition from a [`Plan`], which has the former node here.
    replaces: Option<u64>,
}

/// A new node that votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Replacement {
    /// Its Region.
    pub region: String,
    /// Its number.
    pub node_id: u64,
    /// Whether it has new keys, which [`crate::trust`] confirms.
    pub awaits_trust: bool,
}

/// Returns the replacement that `asked` repeats; `None` if it needs a [`plan`]. `members` are those that
/// [`members::confirmed`] has returned.
///
/// # Errors
/// Fails when the Region is no member, is being removed, or has another node than the one asked for.
pub fn repetition(members: &MemberList, region: &RegionName, asked: Asked<'_>) -> Result<Option<Repetition>> {
    let order = orders::replacement(&members.nodes_of(region), members.serving(region)?.voter, asked);
    Ok(match order.map_err(|obstacle| members.refusal(obstacle, region))? {
        Order::Repetition { node_id } => Some(Repetition { region: region.to_string(), node_id, replaces: None }),
        Order::New { .. } => None,
    })
}

/// Plans the replacement of the node that serves a Region by `node`. Changes nothing.
///
/// # Errors
/// Fails when the Region is no member, or the Region that has listed the members does not answer.
pub async fn plan(client: &Client, members: &MemberList, node: NewNode) -> Result<Plan> {
    let (former, through) = (members.serving(&node.region)?.clone(), members.answered_by.clone());
    let loss = copies::loss_of_disk(client, &through, &node.region, node.new_root_key).await?;
    // A node that was given up after the loss of a majority has no vote left to lose.
    let change = if former.voter { Change::Replace { lives: former.is_living_voter() } } else { Change::Join };
    Ok(Plan {
        node,
        replaces: former.node_id,
        lost_keys: loss.named(|key| key.lost),
        single_region_keys: loss.single_region(),
        may_lose: members.voters().through(change),
        former,
        loss,
        through,
    })
}

/// Exchanges the nodes in the control log. Clients may change keys meanwhile: it continues as long as no more is lost than
/// in the plan.
///
/// # Errors
/// Fails when more would be lost by now, or no majority answers.
pub async fn apply(client: &Client, plan: &Plan) -> Result<()> {
    let NewNode { region, new_root_key, .. } = &plan.node;
    let agreed = &plan.loss;

    // The Region compares hashes, so it also refuses a loss that has shrunk.
    let mut hash = agreed.hash.clone();
    for _ in 1..ROUNDS_MAX {
        let refused = match exchange(client, plan, &hash).await {
            Err(error) if !error.is_unavailable() => error,
            outcome => return outcome,
        };

        let present = copies::loss_of_disk(client, &plan.through, region, *new_root_key).await?;
        if present.hash == hash {
            return Err(refused);
        }
        present.check_within(agreed)?;
        hash = present.hash;
    }
    exchange(client, plan, &hash).await
}

/// Asks for the exchange, on the condition that its loss has this hash.
async fn exchange(client: &Client, plan: &Plan, loss_hash: &str) -> Result<()> {
    let NewNode { region, node_id, address, new_root_key, .. } = plan.node.clone();
    let witness = plan.former.role == Role::Witness;
    let request = ReplaceMemberRequest {
        node_id: plan.replaces,
        by: Some(AddMemberRequest { region: region.to_string(), node_id, address, witness }),
        loss_hash: loss_hash.to_owned(),
        new_root_key,
    };
    send(client, &plan.through, &region, &request).await
}

/// Sends the replacement of a node of `region`, first to the Region that has planned it.
pub(crate) async fn send(
    client: &Client,
    through: &RegionName,
    region: &RegionName,
    request: &ReplaceMemberRequest,
) -> Result<()> {
    let majority = Majority::starting_at(client, through.clone(), client.regions_except(Some(region)));
    let replace =
        |asked| async move { client.change(&asked, client.members(&asked)?.replace_member(request.clone())).await };
    majority.change(replace).await.map(drop)
}

/// Waits until the vote of the former node does not count any more. A supervisor must not end that node before,
/// because the others may need its vote.
///
/// # Errors
/// Fails when there is no progress.
pub async fn wait_for_former(client: &Client, plan: &Plan) -> Result<()> {
    let Member { region, node_id, reachable, .. } = &plan.former;
    let mut reader = Reader::new(client, Some(&plan.node.region)).starting_at(&plan.through);
    let mut progress = Progress::new(Supervision::Automatic);
    while *reachable && reader.poll().await?.node(*node_id).is_some_and(|member| member.voter) {
        progress
            .wait(client, format!("the vote of the former node of {region} (number {node_id}) still counts"))
            .await?;
    }
    Ok(())
}

/// Waits until the new node votes. `client` should know the node's address, so that it can report how much of a
/// snapshot the node has received.
///
/// # Errors
/// Fails when the node is removed meanwhile, or when there is no progress.
pub async fn wait(client: &Client, region: &RegionName, node_id: u64, supervision: Supervision) -> Result<Replacement> {
    Ok(Replacement::of(&members::until_voter(client, region, node_id, supervision).await?))
}

/// Returns the result of [`wait`] if `member` needs no wait. A second question could wait for an hour, because the node
/// may have died since its last probe.
pub fn completed(member: &Member) -> Option<Replacement> {
    (member.is_living_voter() && member.registered).then(|| Replacement::of(member))
}

impl Replacement {
    fn of(member: &Member) -> Self {
        Self { region: member.region.clone(), node_id: member.node_id, awaits_trust: member.awaits_trust }
    }
}

impl Plan {
    /// Returns the question that an operator answers before [`apply`].
    pub fn question(&self) -> String {
        format!("Replace node {} of {}?", self.replaces, self.node.region)
    }

    /// Returns the plan as labelled lines.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let Self { former, node, .. } = self;
        let mut facts = vec![
            ("Node now", format!("{} at {}", former.node_id, former.address)),
            ("Node then", format!("{} at {}", node.node_id, node.address)),
            ("Root key", node.root_key.clone()),
        ];
        facts.extend(self.loss.facts());
        facts
    }
}
