//! `meridian region replace`: a new node with an empty disk for a Region.

use super::placement::{Place, PlacementArgs, Repeat, Site, explain_new_root_key, place};
use crate::cli::certificates::former::{FormerCertificates, warn_of_unknown};
use crate::cli::cluster::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_client::Client;
use kms_client::members::{self, MemberList};
use kms_client::replace::{self, Asked, NewNode, Plan, Replacement};
use kms_client::text::time;
use kms_node::config::Peer;
use kms_setup::new_node::{Directory, peer};

/// Give a Region a new node with an empty disk and a new certificate.
///
/// The Region keeps its settings and its multi-Region keys: the others fill the new node. Single-Region keys, aliases,
/// grants and imported key material are in backups only; the plan names the keys that are lost. The former node's
/// certificate is revoked, and that node stops when it learns that it was replaced. The new certificate keeps the API's
/// names. Repeating the command only waits for the new node. To replace that one too, name
/// it with --node, or name another host.
#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// Region, and on real machines the host of the new node if it is another one.
    #[arg(value_name = "REGION[=HOST]", value_parser = place)]
    place: Place,
    /// Replace the node with this number, as in `region list`, and no other.
    #[arg(long, value_name = "NUMBER")]
    node: Option<u64>,
    /// Give the Region a new root key, because its own is lost or stolen. Its root.key must not be in its directory.
    #[arg(long)]
    new_root_key: bool,
    /// Show the plan and change nothing.
    #[arg(long)]
    plan: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    placement: PlacementArgs,
}

pub(super) async fn run(cluster: &ClusterArgs, args: ReplaceArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.place.0);
    site.check_host(&args.place)?;
    args.placement.check_names(region)?;
    let client = cluster.connect()?;
    let members = members::confirmed(&client, region).await?;
    let present = members.serving(region)?;
    let asked = Asked { node_id: args.node, ..args.placement.asked(site, &args.place) };
    let mut former_certificates = FormerCertificates::on_record(Some(region));
    let node_id = if let Some(repetition) = replace::repetition(&members, region, asked)? {
        let node_id = repetition.node_id;
        output::note(format_args!(
            "Node {node_id} is the new node of {region} since {}, and stays. To replace it too: meridian region replace \
             {region} --node {node_id}",
            time(present.since_ms.unwrap_or_default())
        ));
        if args.plan {
            return if format == Format::Json { output::sorted_json(&repetition) } else { Ok(()) };
        }
        let repeat = Repeat { needs_directory: present.voter && !present.reachable, new_root_key: args.new_root_key };
        args.placement.repeat((site, &args.place), &client, (&members, present), repeat).await?;
        if args.placement.no_wait && matches!(site, Site::Machines(_)) {
            former_certificates.try_to_revoke(&client).await;
        }
        node_id
    } else {
        let (node, directory) = prepare(site, &client, &members, &args).await?;
        let plan = replace::plan(&client, &members, node).await?;
        let root_key =
            directory.as_ref().map_or(Ok(()), |directory| check_root_key(directory, present.registered, &args));
        if args.plan {
            if let Err(obstacle) = root_key {
                output::note(format_args!("meridian: warning: {obstacle}"));
            }
            return print(&plan, format);
        }
        root_key?;
        if let Some(directory) = &directory {
            former_certificates = FormerCertificates::before(directory);
        }
        output::note(text(&plan));
        confirm(&plan.question(), args.yes)?;
        carry_out(&client, &plan, directory.as_ref()).await?;
        if matches!(site, Site::Development(_)) {
            // The former process ends before the new one starts.
            replace::wait_for_former(&client, &plan).await?;
            site.start(region, plan.node.node_id, present.region_role()).await?;
        }
        plan.node.node_id
    };

    let completed = if node_id == present.node_id { replace::completed(present) } else { None };
    if args.placement.no_wait {
        if let Some(replacement) = completed {
            return report(&replacement, format);
        }
        output::note(format_args!("{region} continues when its new node runs. Repeat the command to wait for it."));
        return Ok(());
    }
    let client = cluster.connect()?;
    let replacement = match completed {
        Some(replacement) => replacement,
        None => replace::wait(&client, region, node_id, site.supervision()).await?,
    };
    if matches!(site, Site::Machines(_)) {
        // The cluster may have needed the former node's vote until now.
        former_certificates.revoke(&client).await?;
    }
    report(&replacement, format)
}

/// Checks that the root key in the directory is what the operator has asked for. A Region that never ran has nothing that its
/// root key opens.
fn check_root_key(directory: &Directory, has_run: bool, args: &ReplaceArgs) -> Result<(), Failure> {
    if args.new_root_key && !directory.has_new_root_key() {
        return Err(Failure::usage(format!(
            "--new-root-key: {} would keep its root key; move its root.key out of its directory, or name a new key in its node.toml",
            args.place.0
        )));
    }
    Ok(directory.check_root_key(args.new_root_key || !has_run)?)
}

/// Returns the new node, and on real machines its directory, which is not written yet.
async fn prepare(
    site: Site<'_>,
    client: &Client,
    members: &MemberList,
    args: &ReplaceArgs,
) -> anyhow::Result<(NewNode, Option<Directory>)> {
    let region = &args.place.0;
    let former = members.serving(region)?;
    let mut node = Peer { node_id: site.next_node_id(region, members).await?, ..peer(former, client)? };
    let directory = match site {
        Site::Machines(file) => {
            node.address = args.placement.address(&args.place, Some(&node.address))?;
            Some(args.placement.directory(file, client, members, node.clone()).await?)
        }
        // The new node gets the ports of the former one.
        Site::Development(_) => {
            client.address_of(region).unwrap_or(&former.address).clone_into(&mut node.address);
            None
        }
    };
    let new_root_key = directory.as_ref().is_some_and(Directory::has_new_root_key);
    let root_key = directory.as_ref().map_or_else(|| "as before".to_owned(), Directory::describe_root_key);
    Ok((
        NewNode { region: node.region, node_id: node.node_id, address: node.address, new_root_key, root_key },
        directory,
    ))
}

/// Changes the members, revokes the former certificate, and then writes the directory.
async fn carry_out(client: &Client, plan: &Plan, directory: Option<&Directory>) -> anyhow::Result<()> {
    directory.map_or(Ok(()), Directory::create)?;
    replace::apply(client, plan).await?;
    if let Some(directory) = directory {
        if !FormerCertificates::before(directory).try_to_revoke(client).await {
            warn_of_unknown(&plan.node.region);
        }
        directory.write()?;
    }
    if plan.node.new_root_key {
        explain_new_root_key(&plan.node.region);
    }
    Ok(())
}

fn text(plan: &Plan) -> String {
    format!(
        "{}\n\nSingle-Region keys, aliases, grants and imported key material of {} can be restored only from a \
         backup.\n{}",
        output::plan(14, &plan.facts()),
        plan.node.region,
        plan.may_lose.sentence()
    )
}

fn print(plan: &Plan, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::sorted_json(plan);
    }
    output::line(text(plan));
    Ok(())
}

fn report(replacement: &Replacement, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::sorted_json(replacement);
    }
    let Replacement { region, node_id, awaits_trust } = replacement;
    output::line(format_args!("{region} has a new node (number {node_id}), which votes."));
    if *awaits_trust {
        output::line(format_args!("It has new keys. Confirm them with: meridian region trust {region}"));
    }
    Ok(())
}
