//! Removes a Region: moves its primaries away, ends its replicas, and takes its node out of the cluster.

mod plan;

pub use plan::{LostMaterial, Plan};

use crate::copies::{self, PlannedLoss};
use crate::fault_tolerance::{Change, MayLose};
use crate::members::{self, Member, Progress, Reader, Supervision, no_member};
use crate::text::counted;
use crate::{Client, ClientError, ErrorKind, Majority, Result, Standing, promote};
use kms_proto::cluster::v1::{
    AwaitDestructionRequest, AwaitDestructionResponse, Departure, RemoveMemberRequest, StatusRequest,
};
use kms_types::RegionName;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

/// Rounds in which keys are moved that clients create meanwhile.
const ROUNDS_MAX: u32 = 10;
/// Longest wait for the removed node to destroy its keys and end.
const END_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for the Regions that take over primaries to report their replicas.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two checks.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// The stream in which a node reports the destruction of its keys.
type Destruction = tonic::Streaming<AwaitDestructionResponse>;

/// What is left to do to remove a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The removal has not begun.
    Planned(Box<Plan>),
    /// An earlier call has begun it, and it may be complete. Continue with [`resume`].
    Begun(Target),
}

/// The node that is removed, as it was at the time of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    region: RegionName,
    member: Member,
    /// Another Region, which has answered.
    through: RegionName,
}

/// Whether the operator accepts the loss of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The removal is refused if a key would be lost.
    Refused,
    /// The keys that the plan names may be lost, and no others.
    AsPlanned,
}

/// A removal that has begun. The leader of the control log completes it, also if this value is dropped.
#[derive(Debug)]
pub struct Removal {
    target: Target,
    plan: Option<Plan>,
    destruction: Option<Destruction>,
}

/// A removal that is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Removed {
    /// The Region that has left.
    pub region: String,
    /// Always true.
    removed: bool,
    /// Whether its node has destroyed its keys and ended; `None` if it had left before the plan.
    pub node_ended: Option<bool>,
    /// Whether its node answered at the time of the plan.
    #[serde(skip)]
    pub was_reachable: bool,
    /// The plan; `None` if an earlier call had begun the removal.
    pub plan: Option<Plan>,
}

/// Plans the removal of a Region. Its primaries move to `to` where that Region can take them. Changes nothing.
///
/// # Errors
/// Fails when the Region never was a member, or no other Region reaches a majority.
pub async fn plan(client: &Client, region: &RegionName, to: Option<&RegionName>) -> Result<Finding> {
    if to == Some(region) {
        let text = "--to must name another Region than the one that is removed";
        return Err(ClientError::new(ErrorKind::InvalidArgument, text));
    }
    let members = members::confirmed(client, region).await?;
    // The newest node of the Region.
    let member = members.members.iter().rfind(|member| member.region == region.as_str());
    let member = member.ok_or_else(|| no_member(region))?;
    let target = Target { region: region.clone(), member: member.clone(), through: members.answered_by.clone() };
    if matches!(member.standing, Standing::Leaving | Standing::Removed) {
        return Ok(Finding::Begun(target));
    }
    let may_lose = if member.voter {
        members.voters().through(Change::Leave { lives: member.is_living_voter() })
    } else {
        MayLose::unchanged(members.voters())
    };
    let planned = settled(client, &target, to.map(RegionName::as_str)).await?;
    Ok(Finding::Planned(Box::new(Plan::new(target, planned, to.map(RegionName::to_string), may_lose))))
}

/// Moves the primaries away and begins the removal. Clients may change keys meanwhile: it continues as long as no more
/// is lost than in the plan.
///
/// # Errors
/// Fails when more would be lost than `loss` accepts, or no majority answers. Primaries that have moved stay there.
pub async fn apply(client: &Client, plan: &Plan, loss: Loss) -> Result<Removal> {
    plan.check(loss)?;
    let (target, to) = (&plan.target, plan.to.as_deref());
    // The node may end immediately after the removal, so it is asked for its report first.
    let removal = Removal { plan: Some(plan.clone()), ..resume(client, target.clone()).await };
    let majority = Majority::starting_at(client, target.through.clone(), client.regions_except(Some(&target.region)));
    let mut now = plan.planned.clone();
    for round in 1.. {
        promote::apply_all(client, plan::moves(&target.region, &now, to)).await?;
        let (node_id, lose_keys) = (target.member.node_id, loss == Loss::AsPlanned);
        let request = &RemoveMemberRequest { node_id, lose_keys, loss_hash: now.hash.clone() };
        let remove = |region| async move {
            client.change(&region, client.members(&region)?.remove_member(request.clone())).await
        };
        let Err(refused) = majority.change(remove).await else { break };
        if refused.is_unavailable() || round == ROUNDS_MAX {
            return Err(refused);
        }
        let before = std::mem::replace(&mut now, settled(client, target, to).await?);
        now.check_within(&plan.planned)?;
        if now.hash == before.hash && plan::moves(&target.region, &now, to).is_empty() {
            return Err(refused);
        }
    }
    Ok(removal)
}

/// Follows a removal that an earlier call has begun. The call to the node allows it to destroy its keys at once.
pub async fn resume(client: &Client, target: Target) -> Removal {
    let destruction = match client.copies(&target.region) {
        Ok(mut copies) if target.member.reachable => {
            client.ask(&target.region, copies.await_destruction(AwaitDestructionRequest {})).await.ok()
        }
        Ok(_) | Err(_) => None,
    };
    Removal { target, plan: None, destruction }
}

impl Removal {
    /// Waits until the Region has left, and until its node has ended unless a supervisor ends it.
    ///
    /// # Errors
    /// Fails when there is no progress.
    pub async fn wait(self, client: &Client, supervision: Supervision) -> Result<Removed> {
        let Target { region, member, through } = self.target;
        let mut reader = Reader::new(client, Some(&region)).starting_at(&through);
        let mut progress = Progress::new(supervision);
        loop {
            let text = match reader.poll().await {
                Ok(members) => members.node(member.node_id).and_then(missing),
                Err(error) => Some(error.to_string()),
            };
            let Some(text) = text else { break };
            progress.wait(client, text).await?;
        }
        let node_ended = match supervision {
            Supervision::Automatic => Some(true),
            Supervision::Manual if member.standing == Standing::Removed => None,
            Supervision::Manual => Some(is_destroyed(self.destruction).await && node_ends(client, &region).await),
        };
        Ok(Removed {
            region: member.region,
            removed: true,
            node_ended,
            was_reachable: member.reachable,
            plan: self.plan,
        })
    }
}

/// Returns whether the node reports that it has destroyed its keys. A node that only stops answering may have kept them.
async fn is_destroyed(destruction: Option<Destruction>) -> bool {
    let Some(mut destruction) = destruction else { return false };
    matches!(tokio::time::timeout(END_TIMEOUT, destruction.message()).await, Ok(Ok(Some(_))))
}

/// Returns whether the removed node stops answering.
async fn node_ends(client: &Client, region: &RegionName) -> bool {
    let started = Instant::now();
    let Ok(mut operator) = client.operator(region) else { return false };
    while started.elapsed() < END_TIMEOUT {
        match tokio::time::timeout(CHECK_PAUSE * 5, operator.status(StatusRequest {})).await {
            Ok(Err(status)) if status.code() == tonic::Code::Unavailable => return true,
            Ok(_) | Err(_) => tokio::time::sleep(CHECK_PAUSE).await,
        }
    }
    false
}

/// Returns what is left to do until a member has left the cluster.
fn missing(member: &Member) -> Option<String> {
    let Member { region, keys, .. } = member;
    match (&member.standing, member.voter) {
        (Standing::Removed, false) => None,
        // Until then the others may need its vote, so its node must run.
        (Standing::Removed, true) => Some(format!("{region} is removed, and its vote still counts")),
        _ if *keys > 0 => Some(format!("{region} still holds {}", counted(keys, "multi-Region key"))),
        _ => Some(format!("{region} holds no multi-Region keys any more and leaves the cluster")),
    }
}

/// Returns the loss once it has settled, or as it is at the deadline. A new replica or new material works in its Region
/// a moment before all Regions have it.
async fn settled(client: &Client, target: &Target, to: Option<&str>) -> Result<PlannedLoss> {
    let deadline = Instant::now() + SUCCESSOR_TIMEOUT.min(client.change_timeout() / 2);
    loop {
        let planned = copies::loss(client, &target.through, &target.region, Departure::Region).await?;
        if Instant::now() >= deadline || !planned.keys.iter().any(|key| plan::may_improve(key, to)) {
            return Ok(planned);
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_has_left_when_its_vote_does_not_count_any_more() {
        let member = |standing, voter, keys| Member { standing, voter, keys, ..Member::default() };
        assert!(missing(&member(Standing::Leaving, true, 3)).unwrap().contains("still holds 3"));
        assert!(missing(&member(Standing::Leaving, true, 0)).unwrap().contains("leaves the cluster"));
        assert!(missing(&member(Standing::Removed, true, 0)).unwrap().contains("its vote still counts"));
        assert_eq!(missing(&member(Standing::Removed, false, 0)), None);
    }
}
