//! `meridian region add`: a new Region, or a witness.

use super::placement::{Place, PlacementArgs, Repeat, Site, place};
use crate::cli::certificates::former::FormerCertificates;
use crate::cli::cluster::ClusterArgs;
use crate::output::{self, Format};
use clap::Args;
use kms_client::add::{self, Addition, Asked, Finding, Plan};
use kms_client::members::{self, MemberList};
use kms_client::{Client, Role};
use kms_core::control::RegionRole;
use kms_node::config::Peer;

/// Add a Region to the cluster.
///
/// On real machines this writes the Region's directory beside the cluster file, prints what to copy and start, and waits
/// until the node has caught up and votes. It needs the key of the cluster's CA in `ca`. A development cluster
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
    args.placement.check_names(region)?;
    let client = cluster.connect()?;
    let members = members::confirmed(&client, region).await?;
    let asked = Asked { witness: args.witness, ..args.placement.asked(site, &args.place) };
    let (node_id, may_lose) = match add::plan(&members, region, asked)? {
        Finding::Complete(member, may_lose) => {
            if matches!(site, Site::Machines(_)) {
                args.placement.repeat((site, &args.place), &client, (&members, &member), Repeat::default()).await?;
            }
            return report(&Addition::of(member, may_lose), format);
        }
        Finding::Joining(member, may_lose) => {
            args.placement.repeat((site, &args.place), &client, (&members, &member), Repeat::default()).await?;
            output::note(may_lose.sentence());
            (member.node_id, may_lose)
        }
        Finding::Planned(plan) => {
            output::note(plan.may_lose.sentence());
            (carry_out(site, &client, &members, &plan, &args).await?, plan.may_lose)
        }
    };
    if args.placement.no_wait {
        output::note(format_args!("{region} joins when its node runs. Repeat the command to wait for it."));
        return Ok(());
    }
    // The cluster has an address for the new Region now.
    let member = add::wait(&cluster.connect()?, region, node_id, site.supervision()).await?;
    report(&Addition::of(member, may_lose), format)
}

/// Prepares a node, adds it, and returns its number.
async fn carry_out(
    site: Site<'_>,
    client: &Client,
    members: &MemberList,
    plan: &Plan,
    args: &AddArgs,
) -> anyhow::Result<u64> {
    let (region, role) = (&plan.region, if plan.witness { RegionRole::Witness } else { RegionRole::Full });
    let node_id = site.next_node_id(region, members).await?;
    let (address, directory) = match site {
        Site::Machines(file) => {
            let former = plan.replaces.as_ref().map(|member| member.address.as_str());
            let address = args.placement.address(&args.place, former)?;
            let node = Peer { region: region.clone(), node_id, address: address.clone(), role };
            let directory = args.placement.directory(file, client, members, node).await?;
            directory.create()?;
            (address, Some(directory))
        }
        Site::Development(_) => (site.start(region, node_id, role).await?.unwrap_or_default(), None),
    };
    add::apply(client, plan, node_id, address).await?;
    if let Some(former) = &plan.replaces {
        output::note(format_args!(
            "Node {node_id} replaces node {} at {}, which never joined.",
            former.node_id, former.address
        ));
    }
    if let Some(directory) = directory {
        // The certificate of an earlier node with this Region's name would be a member's again.
        if members.members.iter().any(|member| member.region == region.as_str()) {
            FormerCertificates::before(&directory).try_to_revoke(client).await;
        }
        directory.write()?;
    }
    Ok(node_id)
}

fn report(addition: &Addition, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::sorted_json(addition);
    }
    let Addition { region, node_id, role, .. } = addition;
    let can = if *role == Role::Witness { "votes" } else { "votes and can hold keys" };
    output::line(format_args!("{region} is a member of the cluster (node {node_id}): it {can}."));
    Ok(())
}
