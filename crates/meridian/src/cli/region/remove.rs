//! `meridian region remove`: moves primaries away, ends the Region's replicas, and takes its node out of the cluster.

mod plan;
mod primaries;

use super::members::{Members, is_living_voter, voters};
use super::placement::Site;
use super::progress::Progress;
use crate::cli::client::{Client, within};
use crate::cli::cluster::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::cli::fault_tolerance::{Change, MayLose};
use crate::cli::loss::PlannedLoss;
use crate::cli::node_directory::region_name;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_proto::cluster::v1::{
    AwaitDestructionRequest, AwaitDestructionResponse, Departure, MemberStatus, RemoveMemberRequest, StatusRequest,
};
use kms_types::RegionName;
use plan::Plan;
use serde_json::json;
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

/// Remove a Region from the cluster, and destroy the keys that it held.
///
/// Shows a plan first: which primaries move and where to, which keys lose a replica, and which would be lost. Keys that no
/// other Region has a usable copy of prevent the removal unless --lose-keys is given, which accepts the loss in the plan and
/// no other. Works for a Region that does not answer, as long as a majority does. Repeating the command continues where it was interrupted.
#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    /// Region.
    #[arg(value_parser = region_name)]
    region: RegionName,
    /// Region that becomes the primary of the keys whose primary is here [default: for each key, a Region that has all of
    /// its material].
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Remove the Region although keys are lost with it.
    #[arg(long)]
    lose_keys: bool,
    /// Show the plan and change nothing.
    #[arg(long, conflicts_with = "yes")]
    plan: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// End when the removal has begun. The leader of the control log completes it.
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn run(cluster: &ClusterArgs, args: RemoveArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.region);
    let client = Client::new(cluster.find()?)?;
    if let Some(to) = &args.to
        && client.known(to)? == *region
    {
        return Err(Failure::usage("--to must name another Region than the one that is removed").into());
    }
    let mut members = Members::new(&client, Some(region));
    let answer = members.ask_for_plan().await?;
    // The newest node of the Region.
    let member = answer.members.iter().rfind(|member| member.region == region.as_str());
    let member = member.ok_or_else(|| Failure::failed(format!("{region} is not a member of the cluster")))?;
    let removal = Removal { site, client: &client, member, region, format };
    if matches!(member.standing.as_str(), "leaving" | "removed") {
        // An earlier run may have ended before the removal was complete.
        return match (args.plan, args.no_wait) {
            (true, _) => Err(Failure::failed(format!("the removal of {region} has begun already")).into()),
            (false, true) => removal.report_begun(),
            (false, false) => removal.complete(&mut members, removal.watch().await, None).await,
        };
    }
    let may_lose = if member.voter {
        voters(&answer).through(Change::Leave { lives: is_living_voter(member) })
    } else {
        MayLose::unchanged(voters(&answer))
    };
    let plan = Plan::new(member, settled(&client, &mut members, &args).await?, args.to.as_deref());
    if args.plan && format == Format::Json {
        return output::json(&json!({ "plan": plan.json(may_lose) }));
    }
    if format == Format::Table {
        output::line(plan.text());
        output::line(may_lose.sentence());
    }
    if args.plan {
        return Ok(());
    }
    plan.check(args.lose_keys)?;
    confirm(&plan.question(), args.yes)?;
    let watch = removal.watch().await;
    begin(&client, &mut members, member, &args, &plan.planned).await?;
    if args.no_wait {
        return removal.report_begun();
    }
    removal.complete(&mut members, watch, Some((plan, may_lose))).await
}

/// Moves the primaries away and begins the removal. Clients may change keys meanwhile. The command continues as long as
/// no more is lost than in the plan `agreed`.
async fn begin(
    client: &Client,
    members: &mut Members<'_>,
    member: &MemberStatus,
    args: &RemoveArgs,
    agreed: &PlannedLoss,
) -> anyhow::Result<()> {
    let mut now = agreed.clone();
    for round in 1.. {
        primaries::move_away(client, &args.region, &now.keys, args.to.as_deref()).await?;
        let through = members.through().await?;
        let mut service = client.members(&through)?;
        let loss_hash = now.hash.clone();
        let request = RemoveMemberRequest { node_id: member.node_id, lose_keys: args.lose_keys, loss_hash };
        let Err(refused) = within(&through, client.change_timeout(), service.remove_member(request)).await else {
            break;
        };
        if refused.is_unavailable() || round == ROUNDS_MAX {
            return Err(refused.into());
        }
        let before = std::mem::replace(&mut now, settled(client, members, args).await?);
        now.check_within(agreed)?;
        if now.hash == before.hash && !now.keys.iter().any(|key| key.primary && !key.successors.is_empty()) {
            return Err(refused.into());
        }
    }
    Ok(())
}

/// A removal that has begun.
struct Removal<'a> {
    site: Site<'a>,
    client: &'a Client,
    /// The Region's node as it was when the command started.
    member: &'a MemberStatus,
    region: &'a RegionName,
    format: Format,
}

impl Removal<'_> {
    fn report_begun(&self) -> anyhow::Result<()> {
        output::note(format_args!("The removal of {} has begun. Repeat the command to wait for its end.", self.region));
        Ok(())
    }

    /// Asks the node to report the destruction of its keys. `None` if it does not answer.
    async fn watch(&self) -> Option<Destruction> {
        let mut copies = self.client.copies(self.region).ok().filter(|_| self.member.reachable)?;
        within(self.region, self.client.answer_timeout(), copies.await_destruction(AwaitDestructionRequest {}))
            .await
            .ok()
    }

    /// Waits until the Region has left, and removes what only members have.
    async fn complete(
        &self,
        members: &mut Members<'_>,
        watch: Option<Destruction>,
        shown: Option<(Plan, MayLose)>,
    ) -> anyhow::Result<()> {
        let mut progress = Progress::new(self.site.patience());
        loop {
            let text = match members.ask().await {
                Ok(answer) => {
                    let now = answer.members.iter().find(|member| member.node_id == self.member.node_id);
                    match now.and_then(missing) {
                        Some(text) => text,
                        None => break,
                    }
                }
                Err(error) => format!("{error:#}"),
            };
            progress.wait(self.client, text).await?;
        }
        let has_ended = match self.site {
            // The supervisor ends the node before it removes the files.
            Site::Development(_) => Some(true),
            // It had left before this command, which knows nothing of its node.
            Site::Machines(_) if self.member.standing == "removed" => None,
            Site::Machines(_) => Some(is_destroyed(watch).await && self.node_ends().await),
        };
        self.site.forget(self.region).await?;
        self.report(shown, has_ended)
    }

    /// Returns whether the removed node stops answering.
    async fn node_ends(&self) -> bool {
        let started = Instant::now();
        let Ok(mut operator) = self.client.operator(self.region) else { return false };
        while started.elapsed() < END_TIMEOUT {
            match tokio::time::timeout(CHECK_PAUSE * 5, operator.status(StatusRequest {})).await {
                Ok(Err(status)) if status.code() == tonic::Code::Unavailable => return true,
                Ok(_) | Err(_) => tokio::time::sleep(CHECK_PAUSE).await,
            }
        }
        false
    }

    fn report(&self, shown: Option<(Plan, MayLose)>, has_ended: Option<bool>) -> anyhow::Result<()> {
        let region = self.region.as_str();
        if self.format == Format::Json {
            let plan = shown.map(|(plan, may_lose)| plan.json(may_lose));
            return output::json(&json!({ "region": region, "removed": true, "node_ended": has_ended, "plan": plan }));
        }
        output::line(format_args!("{region} has left the cluster."));
        match has_ended {
            Some(true) if !self.member.reachable => output::line("Its node has ended, and its keys are deleted."),
            Some(true) => output::line("Its node has destroyed the keys that it held, and has ended."),
            Some(false) => output::line(
                "Whether its node has destroyed its keys is unknown: the node has not reported it. Destroy its disk and its \
                 root key by hand.",
            ),
            None => {}
        }
        Ok(())
    }
}

/// Returns whether the node reports that it has destroyed its keys. A node that only stops answering may have kept them.
async fn is_destroyed(watch: Option<Destruction>) -> bool {
    let Some(mut watch) = watch else { return false };
    matches!(tokio::time::timeout(END_TIMEOUT, watch.message()).await, Ok(Ok(Some(_))))
}

/// Returns what is left to do until a member has left the cluster.
fn missing(member: &MemberStatus) -> Option<String> {
    let MemberStatus { region, keys, .. } = member;
    match (member.standing.as_str(), member.voter) {
        ("removed", false) => None,
        // Until then the others may need its vote, so its node must run.
        ("removed", true) => Some(format!("{region} is removed, and its vote still counts")),
        _ if *keys > 0 => Some(format!("{region} still holds {keys} multi-Region keys")),
        _ => Some(format!("{region} holds no multi-Region keys any more and leaves the cluster")),
    }
}

/// Returns the plan once it has settled, or as it is at the deadline. A new replica or new material works in its Region
/// a moment before all Regions have it.
async fn settled(client: &Client, members: &mut Members<'_>, args: &RemoveArgs) -> anyhow::Result<PlannedLoss> {
    let deadline = Instant::now() + SUCCESSOR_TIMEOUT.min(client.change_timeout() / 2);
    loop {
        let through = members.through().await?;
        let planned = PlannedLoss::ask(client, &through, &args.region, Departure::Region).await?;
        if Instant::now() >= deadline || !planned.keys.iter().any(|key| plan::may_improve(key, args.to.as_deref())) {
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
        let member = |standing: &str, voter, keys| MemberStatus {
            region: "eu-west-1".to_owned(),
            standing: standing.to_owned(),
            voter,
            keys,
            ..MemberStatus::default()
        };
        assert!(missing(&member("leaving", true, 3)).unwrap().contains("still holds 3"));
        assert!(missing(&member("leaving", true, 0)).unwrap().contains("leaves the cluster"));
        assert!(missing(&member("removed", true, 0)).unwrap().contains("its vote still counts"));
        assert_eq!(missing(&member("removed", false, 0)), None);
    }
}
