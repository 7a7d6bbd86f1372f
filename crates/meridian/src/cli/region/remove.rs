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
use crate::cli::node_directory::region_name;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_proto::cluster::v1::{
    HeldKey, ListHeldKeysRequest, ListKeysRequest, MemberStatus, RemoveMemberRequest, StatusRequest,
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

/// Remove a Region from the cluster, and destroy the keys that it held.
///
/// Shows a plan first: which primaries move and where to, which keys lose a replica, and which would be lost. Keys that no
/// other Region holds prevent the removal unless --lose-keys is given. Works for a Region that does not answer, as long as a
/// majority does. Repeating the command continues where it was interrupted.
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
            (false, false) => removal.complete(&mut members, None).await,
        };
    }
    let may_lose = if member.voter {
        voters(&answer).through(Change::Leave { lives: is_living_voter(member) })
    } else {
        MayLose::unchanged(voters(&answer))
    };
    let single_region = single_region_keys(&client, member).await;
    let held = settled_keys(&client, &mut members, &args).await?;
    let plan = Plan::new(member, &held, args.to.as_deref(), single_region);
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
    begin(&client, &mut members, member, &args, held).await?;
    if args.no_wait { removal.report_begun() } else { removal.complete(&mut members, Some((plan, may_lose))).await }
}

/// Moves the primaries away and begins the removal. Clients may create keys meanwhile, which are moved as well.
async fn begin(
    client: &Client,
    members: &mut Members<'_>,
    member: &MemberStatus,
    args: &RemoveArgs,
    mut held: Vec<HeldKey>,
) -> anyhow::Result<()> {
    let request = RemoveMemberRequest { node_id: member.node_id, lose_keys: args.lose_keys };
    for round in 1..=ROUNDS_MAX {
        primaries::move_away(client, &args.region, &held, args.to.as_deref()).await?;
        let through = members.through().await?;
        let mut service = client.members(&through)?;
        let Err(refused) = within(&through, client.change_timeout(), service.remove_member(request)).await else {
            return Ok(());
        };
        held = settled_keys(client, members, args).await?;
        let can_move = |key: &HeldKey| key.primary && !key.successors.is_empty();
        if refused.is_unavailable() || round == ROUNDS_MAX || !held.iter().any(can_move) {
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

    /// Waits until the Region has left, and removes what only members have.
    async fn complete(&self, members: &mut Members<'_>, shown: Option<(Plan, MayLose)>) -> anyhow::Result<()> {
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
            Site::Machines(_) => Some(self.member.reachable && self.node_ends().await),
        };
        self.site.forget(self.region).await?;
        self.report(shown, has_ended)
    }

    /// Returns whether the removed node ends, which it does after destroying its keys.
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
                "Its node did not answer, so the keys on its disk still exist. Destroy the disk and the root key by hand. \
                 If the node starts again and reaches another Region, it destroys them itself.",
            ),
            None => {}
        }
        Ok(())
    }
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

/// Returns the single-Region keys of a Region, which only its own node can list. `None` when it does not answer.
async fn single_region_keys(client: &Client, member: &MemberStatus) -> Option<Vec<String>> {
    if member.role == "witness" {
        return Some(Vec::new());
    }
    let region = RegionName::parse(&member.region).ok().filter(|_| member.reachable)?;
    let (mut keys, mut after_key_id) = (Vec::new(), String::new());
    loop {
        let mut operator = client.operator(&region).ok()?;
        let request = ListKeysRequest { limit: 0, after_key_id, multi_region_only: false };
        let page = within(&region, client.answer_timeout(), operator.list_keys(request)).await.ok()?;
        after_key_id = page.keys.last().map(|key| key.key_id.clone()).unwrap_or_default();
        keys.extend(page.keys.into_iter().filter(|key| !key.multi_region).map(|key| key.key_id));
        if !page.truncated {
            return Some(keys);
        }
    }
}

/// Returns the Region's keys once each primary has its successor, or as they are at the deadline. A new replica or new
/// material works in its Region before the other Regions have the report of it.
async fn settled_keys(client: &Client, members: &mut Members<'_>, args: &RemoveArgs) -> anyhow::Result<Vec<HeldKey>> {
    let deadline = Instant::now() + SUCCESSOR_TIMEOUT.min(client.change_timeout() / 2);
    loop {
        let held = held_keys(client, members, &args.region).await?;
        if Instant::now() >= deadline || !held.iter().any(|key| plan::lacks_successor(key, args.to.as_deref())) {
            return Ok(held);
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

/// Returns the multi-Region keys that a Region holds.
async fn held_keys(client: &Client, members: &mut Members<'_>, region: &RegionName) -> anyhow::Result<Vec<HeldKey>> {
    let (mut keys, mut after_key_id) = (Vec::<HeldKey>::new(), String::new());
    loop {
        let through = members.through().await?;
        let mut service = client.members(&through)?;
        let request = ListHeldKeysRequest { region: region.to_string(), after_key_id };
        let page = within(&through, client.answer_timeout(), service.list_held_keys(request)).await?;
        after_key_id = page.keys.last().map(|key| key.key_id.clone()).unwrap_or_default();
        keys.extend(page.keys);
        if !page.truncated {
            return Ok(keys);
        }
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
