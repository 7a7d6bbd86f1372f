//! `meridian region replace`: a new node with an empty disk for a Region.

use super::members::{Members, is_living_voter, serving, voters};
use super::placement::{Place, PlacementArgs, Site, place};
use super::progress::{Progress, until_voter};
use crate::cli::client::{Client, within};
use crate::cli::cluster::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::cli::fault_tolerance::Change;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_core::control::RegionRole;
use kms_proto::cluster::v1::{AddMemberRequest, MemberStatus, ReplaceMemberRequest};
use kms_types::RegionName;
use serde_json::json;

/// Give a Region a new node with an empty disk and a new certificate.
///
/// The Region keeps its multi-Region keys: the others fill the new node. Single-Region keys, aliases and grants are in
/// backups only. The former node destroys its keys when it learns that it was replaced. Repeating the command continues as
/// long as the new node has not joined.
#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// Region, and on real machines the host of the new node if it is another one.
    #[arg(value_name = "REGION[=HOST]", value_parser = place)]
    place: Place,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    placement: PlacementArgs,
}

pub(super) async fn run(cluster: &ClusterArgs, args: ReplaceArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.place.0);
    site.check_host(&args.place, false)?;
    let client = Client::new(cluster.find()?)?;
    let mut members = Members::new(&client, Some(region));
    let answer = members.ask_for_plan().await?;
    let former = serving(&answer, region);
    let former = former.ok_or_else(|| Failure::failed(format!("{region} is not a member of the cluster")))?;
    let role = if former.role == "witness" { RegionRole::Witness } else { RegionRole::Full };
    if former.standing == "leaving" {
        return Err(Failure::failed(format!("{region} is being removed")).into());
    }
    // The node of an earlier run of this command, or of `region add`, has not joined yet.
    let continues = former.standing == "present" && !former.voter;
    let node_id = if continues {
        former.node_id
    } else {
        // A node that was given up after the loss of a majority has no vote left to lose.
        let change = if former.voter { Change::Replace { lives: is_living_voter(former) } } else { Change::Join };
        let may_lose = voters(&answer).through(change);
        output::note(may_lose.sentence());
        confirm(&question(former), args.yes)?;
        let (node_id, address) = match site {
            Site::Machines(file) => {
                let prepared = args.placement.write(file, &client, &answer, &args.place, role, Some(former))?;
                args.placement.explain(&prepared);
                if prepared.root_key_is_new {
                    output::note(format_args!(
                        "The root key is new, so the Region gets its keys after you confirm its new sealing key: meridian \
                         region trust {region}"
                    ));
                }
                (prepared.node_id, prepared.address)
            }
            // The new node gets the ports of the former one.
            Site::Development(_) => {
                let address = client.address_of(region).unwrap_or(&former.address).to_owned();
                (site.next_node_id(region, &answer).await?, address)
            }
        };
        let by = AddMemberRequest { region: region.to_string(), node_id, address, witness: former.role == "witness" };
        let through = members.through().await?;
        let mut service = client.members(&through)?;
        let request = ReplaceMemberRequest { node_id: former.node_id, by: Some(by), ..Default::default() };
        within(&through, client.change_timeout(), service.replace_member(request)).await?;
        until_out(&client, &mut members, former, site).await?;
        node_id
    };
    site.start(region, node_id, role).await?;
    if args.placement.no_wait {
        output::note(format_args!("{region} continues when its new node runs. Repeat the command to wait for it."));
        return Ok(());
    }
    let client = Client::new(cluster.find()?)?;
    let member = until_voter(&client, region, node_id, site.patience()).await?;
    report(region, &member, format)
}

fn question(former: &MemberStatus) -> String {
    let MemberStatus { region, node_id, .. } = former;
    let state = if former.reachable { "works" } else { "does not answer" };
    format!(
        "Node {node_id} of {region} {state}. Replace it? The Region keeps its multi-Region keys; single-Region keys, aliases \
         and grants are lost unless there is a backup."
    )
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
