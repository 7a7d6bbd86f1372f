//! `meridian region replace`: a new node with an empty disk for a Region.

use super::directory::{Directory, peer};
use super::members::{Members, is_living_voter, nodes_of, refusal, role_of, serving, voters};
use super::placement::{Place, PlacementArgs, Site, explain_new_root_key, place};
use super::progress::{Progress, until_voter};
use crate::cli::client::{Client, within};
use crate::cli::cluster::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::cli::describe::time;
use crate::cli::fault_tolerance::{Change, MayLose};
use crate::cli::loss::PlannedLoss;
use crate::output::{self, Format};
use clap::Args;
use kms_core::control::FormatLevel;
use kms_core::orders::{self, Asked, Obstacle, Order};
use kms_node::config::Peer;
use kms_proto::cluster::v1::{
    AddMemberRequest, Departure, ListMembersResponse, MemberStatus, ReplaceMemberRequest, StatusRequest,
};
use kms_types::RegionName;
use serde_json::json;

/// Give a Region a new node with an empty disk and a new certificate.
///
/// The Region keeps its settings and its multi-Region keys: the others fill the new node. Single-Region keys, aliases,
/// grants and imported key material are in backups only; the plan names the keys that are lost. The former node stops
/// when it learns that it was replaced. Repeating the command only waits for the new node. To replace that one too, name
/// it with --node, or name another host.
#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// Region, and on real machines the host of the new node if it is another one.
    #[arg(value_name = "REGION[=HOST]", value_parser = place)]
    place: Place,
    /// Replace the node with this number, as in `region list`, and no other.
    #[arg(long, value_name = "NUMBER")]
    node: Option<u64>,
    /// Show the plan and change nothing.
    #[arg(long)]
    plan: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    placement: PlacementArgs,
}

/// A replacement that is not carried out yet.
struct Plan<'a> {
    former: &'a MemberStatus,
    node: Peer,
    /// Absent in a development cluster.
    directory: Option<Directory>,
    /// Absent if the cluster's version cannot tell.
    loss: Option<PlannedLoss>,
    may_lose: MayLose,
}

pub(super) async fn run(cluster: &ClusterArgs, args: ReplaceArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.place.0);
    site.check_host(&args.place)?;
    let client = Client::new(cluster.find()?)?;
    let mut members = Members::new(&client, Some(region));
    let answer = members.ask_for_change().await?;
    let refused = |obstacle| refusal(obstacle, &answer, region);
    let present = serving(&answer, region).ok_or_else(|| refused(Obstacle::NoMember))?;
    let asked = Asked { node_id: args.node, ..args.placement.asked(site, &args.place) };
    let node_id = match orders::replacement(&nodes_of(&answer, region), present.voter, asked).map_err(refused)? {
        Order::Repetition { node_id } => {
            output::note(format_args!(
                "Node {node_id} is the new node of {region} since {}, and stays. To replace it too: meridian region \
                 replace {region} --node {node_id}",
                time(present.since_ms)
            ));
            if args.plan {
                let nothing = json!({ "region": region.as_str(), "node_id": node_id, "replaces": null });
                return if format == Format::Json { output::json(&nothing) } else { Ok(()) };
            }
            let may_be_lost = present.voter && !present.reachable;
            args.placement.repeat((site, &args.place), &client, (&answer, present), may_be_lost).await?;
            node_id
        }
        Order::New { .. } => {
            let through = members.through().await?;
            let plan = Plan::new(site, &client, (&through, &answer), &args, present).await?;
            if args.plan {
                return plan.print(format);
            }
            output::note(plan.text());
            confirm(&format!("Replace node {} of {region}?", present.node_id), args.yes)?;
            plan.carry_out(&client, &through).await?;
            until_out(&client, &mut members, present, site).await?;
            site.start(region, plan.node.node_id, role_of(present)).await?;
            plan.node.node_id
        }
    };
    let is_done = node_id == present.node_id && is_living_voter(present);
    if args.placement.no_wait && !is_done {
        output::note(format_args!("{region} continues when its new node runs. Repeat the command to wait for it."));
        return Ok(());
    }
    let client = Client::new(cluster.find()?)?;
    let member = until_voter(&client, region, node_id, site.patience()).await?;
    report(region, &member, format)
}

impl<'a> Plan<'a> {
    async fn new(
        site: Site<'_>,
        client: &Client,
        (through, answer): (&RegionName, &ListMembersResponse),
        args: &ReplaceArgs,
        former: &'a MemberStatus,
    ) -> anyhow::Result<Self> {
        let region = &args.place.0;
        let mut node = Peer { node_id: site.next_node_id(region, answer).await?, ..peer(former, client)? };
        let directory = match site {
            Site::Machines(file) => {
                node.address = args.placement.address(&args.place, Some(&node.address))?;
                Some(args.placement.directory(file, client, answer, node.clone()).await?)
            }
            // The new node gets the ports of the former one.
            Site::Development(_) => {
                client.address_of(region).unwrap_or(&former.address).clone_into(&mut node.address);
                None
            }
        };
        let new_root_key = directory.as_ref().is_some_and(Directory::has_new_root_key);
        let loss = planned_loss(client, through, region, new_root_key).await?;
        // A node that was given up after the loss of a majority has no vote left to lose.
        let change = if former.voter { Change::Replace { lives: is_living_voter(former) } } else { Change::Join };
        Ok(Self { former, node, directory, loss, may_lose: voters(answer).through(change) })
    }

    fn has_new_root_key(&self) -> bool {
        self.directory.as_ref().is_some_and(Directory::has_new_root_key)
    }

    fn text(&self) -> String {
        let Self { former, node, .. } = self;
        let root_key = if self.has_new_root_key() { "new; the former root.key is not here" } else { "as before" };
        let mut facts = vec![
            ("Node now", format!("{} at {}", former.node_id, former.address)),
            ("Node then", format!("{} at {}", node.node_id, node.address)),
            ("Root key", root_key.to_owned()),
        ];
        let unknown = || vec![("Would be lost", "unknown, the cluster runs an earlier version".to_owned())];
        facts.extend(self.loss.as_ref().map_or_else(unknown, PlannedLoss::facts));
        let lines: String = facts.iter().map(|(label, fact)| format!("{label:<15}{fact}\n")).collect();
        format!(
            "{lines}\nSingle-Region keys, aliases, grants and imported key material of {} return only from a backup.\n{}",
            node.region,
            self.may_lose.sentence()
        )
    }

    fn print(&self, format: Format) -> anyhow::Result<()> {
        if format == Format::Table {
            output::line(self.text());
            return Ok(());
        }
        output::json(&json!({
            "region": self.former.region,
            "node_id": self.node.node_id,
            "replaces": self.former.node_id,
            "address": self.node.address,
            "new_root_key": self.has_new_root_key(),
            "lost_keys": self.loss.as_ref().map(|loss| loss.named(|key| key.lost)),
            "single_region_keys": self.loss.as_ref().and_then(PlannedLoss::single_region),
            "may_lose": self.may_lose.json(),
        }))
    }

    /// Changes the members, and then writes the directory. The Region refuses if other keys would be lost by now.
    async fn carry_out(&self, client: &Client, through: &RegionName) -> anyhow::Result<()> {
        let Peer { region, node_id, address, .. } = self.node.clone();
        let request = ReplaceMemberRequest {
            node_id: self.former.node_id,
            by: Some(AddMemberRequest {
                region: region.to_string(),
                node_id,
                address,
                witness: self.former.role == "witness",
            }),
            loss_hash: self.loss.as_ref().map(|loss| loss.hash.clone()).unwrap_or_default(),
            new_root_key: self.has_new_root_key(),
        };
        self.directory.as_ref().map_or(Ok(()), Directory::create)?;
        let mut service = client.members(through)?;
        within(through, client.change_timeout(), service.replace_member(request)).await?;
        self.directory.as_ref().map_or(Ok(()), Directory::write)?;
        if self.has_new_root_key() {
            explain_new_root_key(&region);
        }
        Ok(())
    }
}

/// Returns what the replacement of a Region's node loses; `None` if the Region `through` runs a version that cannot tell.
///
/// # Errors
/// Fails when that Region does not answer.
pub(super) async fn planned_loss(
    client: &Client,
    through: &RegionName,
    region: &RegionName,
    new_root_key: bool,
) -> anyhow::Result<Option<PlannedLoss>> {
    let mut operator = client.operator(through)?;
    let status = within(through, client.answer_timeout(), operator.status(StatusRequest {})).await?;
    if status.readable_format_level < Some(FormatLevel::COPIES.0) {
        return Ok(None);
    }
    let departure = if new_root_key { Departure::DiskAndRootKey } else { Departure::Disk };
    PlannedLoss::ask(client, through, region, departure).await.map(Some)
}

/// Waits until the vote of a former node does not count any more. In a development cluster its process ends before the new
/// one starts, and until then the others may need its vote.
async fn until_out(
    client: &Client,
    members: &mut Members<'_>,
    former: &MemberStatus,
    site: Site<'_>,
) -> anyhow::Result<()> {
    if matches!(site, Site::Machines(_)) || !former.reachable {
        return Ok(());
    }
    let mut progress = Progress::new(site.patience());
    loop {
        let answer = members.ask().await?;
        if !answer.members.iter().any(|member| member.node_id == former.node_id && member.voter) {
            return Ok(());
        }
        let text = format!("the vote of the former node of {} (number {}) still counts", former.region, former.node_id);
        progress.wait(client, text).await?;
    }
}

fn report(region: &RegionName, member: &MemberStatus, format: Format) -> anyhow::Result<()> {
    let MemberStatus { node_id, awaits_trust, .. } = member;
    if format == Format::Json {
        let region = region.as_str();
        return output::json(&json!({ "region": region, "node_id": node_id, "awaits_trust": awaits_trust }));
    }
    output::line(format_args!("{region} has a new node (number {node_id}), which votes."));
    if *awaits_trust {
        output::line(format_args!("It has new keys. Confirm them with: meridian region trust {region}"));
    }
    Ok(())
}
