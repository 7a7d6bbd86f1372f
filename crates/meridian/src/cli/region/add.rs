//! `meridian region add`: a new Region, or a witness.

use super::members::{Members, serving, voters};
use super::placement::{Place, PlacementArgs, Prepared, Site, place};
use super::progress::until_voter;
use crate::cli::client::{Client, within};
use crate::cli::cluster::ClusterArgs;
use crate::cli::fault_tolerance::{Change, MayLose};
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_core::control::RegionRole;
use kms_proto::cluster::v1::{AddMemberRequest, ListMembersResponse, MemberStatus};
use kms_types::{Partition, RegionName};
use serde_json::json;

/// Add a Region to the cluster.
///
/// On real machines this writes the Region's directory beside the cluster file, prints what to copy and start, and waits
/// until the node has caught up and votes. It needs the key of the cluster's authority in `ca`. A development cluster
/// starts the node itself. Repeating the command continues where it was interrupted.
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
    let role = if args.witness { RegionRole::Witness } else { RegionRole::Full };
    site.check_host(&args.place, false)?;
    let client = Client::new(cluster.find()?)?;
    let mut members = Members::new(&client, Some(region));
    let answer = members.ask_for_plan().await?;
    let may_lose = voters(&answer).through(Change::Join);
    let node_id = match serving(&answer, region) {
        Some(member) => {
            check_present(member, args.witness)?;
            if member.voter {
                return report(member, MayLose::unchanged(voters(&answer)), format);
            }
            // A crash may have prevented the start.
            site.start(region, member.node_id, role).await?;
            output::note(may_lose.sentence());
            member.node_id
        }
        None => {
            site.check_host(&args.place, true)?;
            check_partition(region, &answer)?;
            output::note(may_lose.sentence());
            let prepared = prepare(site, &client, &answer, &args, role).await?;
            let request = AddMemberRequest {
                region: region.to_string(),
                node_id: prepared.node_id,
                address: prepared.address.clone(),
                witness: args.witness,
            };
            let through = members.through().await?;
            let mut service = client.members(&through)?;
            within(&through, client.change_timeout(), service.add_member(request)).await?;
            args.placement.explain(&prepared);
            prepared.node_id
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

async fn prepare(
    site: Site<'_>,
    client: &Client,
    answer: &ListMembersResponse,
    args: &AddArgs,
    role: RegionRole,
) -> anyhow::Result<Prepared> {
    match site {
        Site::Machines(file) => args.placement.write(file, client, answer, &args.place, role, None),
        Site::Development(_) => {
            let node_id = site.next_node_id(&args.place.0, answer).await?;
            let started = site.start(&args.place.0, node_id, role).await?;
            started.ok_or_else(|| Failure::failed("the development cluster has not started the node").into())
        }
    }
}

/// Checks a Region that has a node already.
fn check_present(member: &MemberStatus, witness: bool) -> Result<(), Failure> {
    let MemberStatus { region, standing, .. } = member;
    match standing.as_str() {
        "present" if (member.role == "witness") == witness => Ok(()),
        "present" => Err(Failure::failed(format!("{region} is a member already, in another role"))),
        "lost" => {
            Err(Failure::failed(format!("{region} was lost; `meridian region replace {region}` gives it a new node")))
        }
        _ => Err(Failure::failed(format!("{region} is being removed; add it again afterwards"))),
    }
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
