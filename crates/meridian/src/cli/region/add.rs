//! `meridian region add`: a new Region, or a witness.

use super::members::{Members, nodes_of, refusal, serving, voters};
use super::placement::{Place, PlacementArgs, Site, place};
use super::progress::until_voter;
use super::replace;
use crate::cli::client::{Client, within};
use crate::cli::cluster::ClusterArgs;
use crate::cli::fault_tolerance::{Change, MayLose};
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_core::control::RegionRole;
use kms_core::orders::{self, Asked, Obstacle, Order};
use kms_node::config::Peer;
use kms_proto::cluster::v1::{AddMemberRequest, ListMembersResponse, MemberStatus, ReplaceMemberRequest};
use kms_types::{Partition, RegionName};
use serde_json::json;

/// Add a Region to the cluster.
///
/// On real machines this writes the Region's directory beside the cluster file, prints what to copy and start, and waits
/// until the node has caught up and votes. It needs the key of the cluster's authority in `ca`. A development cluster
/// starts the node itself. The node gets the settings of the running Regions. Repeating the command continues where it
/// was interrupted; until the node has run, it may name another host.
#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// Region, and on real machines the host under which the others reach it, as in sa-east-1=10.3.0.1.
    #[arg(value_name = "REGION[=HOST]", value_parser = place)]
    place: Place,
    /// Add a member that only votes and holds no keys.
    #[arg(long)]
    witness: bool,
    #[command(flatten)]
    placement: PlacementArgs,
}

pub(super) async fn run(cluster: &ClusterArgs, args: AddArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.place.0);
    site.check_host(&args.place)?;
    let client = Client::new(cluster.find()?)?;
    let mut members = Members::new(&client, Some(region));
    let answer = members.ask_for_change().await?;
    let may_lose = voters(&answer).through(Change::Join);
    let present = serving(&answer, region);
    let has_run = present.is_some_and(|member| member.voter || member.reachable || member.registered);
    let asked = Asked { witness: args.witness, ..args.placement.asked(site, &args.place) };
    let order = orders::addition(&nodes_of(&answer, region), has_run, asked);
    let node_id = match (order.map_err(|obstacle| refusal(obstacle, &answer, region))?, present) {
        (Order::Repetition { node_id }, Some(member)) => {
            // A node may get its vote before its Region can hold keys.
            let is_complete = member.voter && member.registered;
            if !is_complete || matches!(site, Site::Machines(_)) {
                args.placement.repeat((site, &args.place), &client, (&answer, member), false).await?;
            }
            if is_complete {
                return report(member, MayLose::unchanged(voters(&answer)), format);
            }
            output::note(may_lose.sentence());
            node_id
        }
        (_, unstarted) => {
            check_partition(region, &answer)?;
            output::note(may_lose.sentence());
            add(site, &client, (&members.through().await?, &answer), &args, unstarted).await?
        }
    };
    if args.placement.no_wait {
        output::note(format_args!("{region} joins when its node runs. Repeat the command to wait for it."));
        return Ok(());
    }
    // The cluster has an address for the new Region now.
    let client = Client::new(cluster.find()?)?;
    let member = until_voter(&client, region, node_id, site.patience()).await?;
    report(&member, may_lose, format)
}

/// Adds a node and returns its number. It takes the place of `unstarted`, which an earlier run added at another address.
async fn add(
    site: Site<'_>,
    client: &Client,
    (through, answer): (&RegionName, &ListMembersResponse),
    args: &AddArgs,
    unstarted: Option<&MemberStatus>,
) -> anyhow::Result<u64> {
    let (region, role) = (&args.place.0, if args.witness { RegionRole::Witness } else { RegionRole::Full });
    let node_id = site.next_node_id(region, answer).await?;
    let (address, directory) = match site {
        Site::Machines(file) => {
            let address = args.placement.address(&args.place, unstarted.map(|member| member.address.as_str()))?;
            let node = Peer { region: region.clone(), node_id, address: address.clone(), role };
            let directory = args.placement.directory(file, client, answer, node).await?;
            directory.create()?;
            (address, Some(directory))
        }
        Site::Development(_) => (site.start(region, node_id, role).await?.unwrap_or_default(), None),
    };
    let request = AddMemberRequest { region: region.to_string(), node_id, address, witness: args.witness };
    let mut service = client.members(through)?;
    if let Some(former) = unstarted {
        let loss = replace::planned_loss(client, through, region, false).await?;
        if loss.as_ref().is_some_and(|loss| loss.lost_count() > 0) {
            return Err(refusal(Obstacle::OtherAddress, answer, region).into());
        }
        let loss_hash = loss.map(|loss| loss.hash).unwrap_or_default();
        let request =
            ReplaceMemberRequest { node_id: former.node_id, by: Some(request), loss_hash, new_root_key: false };
        within(through, client.change_timeout(), service.replace_member(request)).await?;
        output::note(format_args!(
            "Node {node_id} replaces node {} at {}, which never joined.",
            former.node_id, former.address
        ));
    } else {
        within(through, client.change_timeout(), service.add_member(request)).await?;
    }
    directory.map_or(Ok(()), |directory| directory.write())?;
    Ok(node_id)
}

/// Checks whether AWS has the new Region in the partition of the cluster. Clusters of earlier versions may have Regions of
/// another partition than the one in their ARNs.
fn check_partition(region: &RegionName, answer: &ListMembersResponse) -> Result<(), Failure> {
    let own = Partition::of_region(region);
    let mut others = answer.members.iter().filter_map(|member| RegionName::parse(&member.region).ok());
    if answer.partition == own.as_str() || others.any(|other| Partition::of_region(&other) == own) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{region} belongs to the partition {own} of AWS, and the cluster to {}",
        answer.partition
    )))
}

fn report(member: &MemberStatus, may_lose: MayLose, format: Format) -> anyhow::Result<()> {
    let MemberStatus { region, node_id, address, role, .. } = member;
    if format == Format::Json {
        let (may_lose, voter) = (may_lose.json(), member.voter);
        return output::json(&json!({
            "region": region, "node_id": node_id, "address": address, "role": role, "voter": voter, "may_lose": may_lose,
        }));
    }
    let can = if role == "witness" { "votes" } else { "votes and can hold keys" };
    output::line(format_args!("{region} is a member of the cluster (node {node_id}): it {can}."));
    Ok(())
}
