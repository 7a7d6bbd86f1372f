//! `meridian region remove`: moves primaries away, ends the Region's replicas, and takes its node out of the cluster.

use super::placement::Site;
use crate::cli::certificates::former::{FormerCertificates, warn_of_unknown};
use crate::cli::cluster::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::cli::node_args::region_name;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_client::remove::{self, Finding, Loss, Removed};
use kms_types::RegionName;

/// Remove a Region from the cluster, and destroy the keys that it held.
///
/// Shows a plan first: which primaries move and where to, which keys lose a replica, and which would be lost. Keys that no
/// other Region has a usable copy of prevent the removal unless --lose-keys is given, which accepts the loss in the plan and
/// no other. Works for a Region that does not answer, as long as a majority does. Repeating the command continues where it was interrupted.
/// At the end it revokes the node's certificate.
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
    /// End when the removal has begun. The leader of the control log completes it. Repeat the command to revoke the
    /// node's certificate.
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn run(cluster: &ClusterArgs, args: RemoveArgs, format: Format) -> anyhow::Result<()> {
    let (site, region) = (Site::of(cluster), &args.region);
    let client = cluster.connect()?;
    let to = args.to.as_deref().map(|to| client.known(to)).transpose()?;
    let removal = match remove::plan(&client, region, to.as_ref()).await? {
        Finding::Begun(_) if args.plan => {
            return Err(Failure::failed(format!("the removal of {region} has begun already")).into());
        }
        Finding::Begun(_) if args.no_wait => None,
        Finding::Begun(target) => Some(remove::resume(&client, target).await),
        Finding::Planned(plan) => {
            match format {
                Format::Json if args.plan => output::plan_json(&plan)?,
                Format::Json => {}
                Format::Table => {
                    output::line(output::plan(14, &plan.facts()));
                    output::line(plan.may_lose.sentence());
                }
            }
            if args.plan {
                return Ok(());
            }
            let loss = if args.lose_keys { Loss::AsPlanned } else { Loss::Refused };
            plan.check(loss)?;
            confirm(&plan.question(), args.yes)?;
            Some(remove::apply(&client, &plan, loss).await?)
        }
    };
    let Some(removal) = removal.filter(|_| !args.no_wait) else {
        output::note(format_args!(
            "The removal of {region} has begun. Repeat the command to wait for its end, and to revoke its certificate."
        ));
        return Ok(());
    };
    let removed = removal.wait(&client, site.supervision()).await?;
    site.forget(region).await?;
    report(&removed, format)?;

    if let Site::Machines(file) = site {
        let certificates = FormerCertificates::beside(file, region, client.cluster_id());
        if !certificates.revoke(&client).await? {
            warn_of_unknown(region);
        }
    }
    Ok(())
}

fn report(removed: &Removed, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::sorted_json(removed);
    }
    output::line(format_args!("{} has left the cluster.", removed.region));
    match removed.node_ended {
        Some(true) if !removed.was_reachable => output::line("Its node has ended, and its keys are deleted."),
        Some(true) => output::line("Its node has destroyed the keys that it held, and has ended."),
        Some(false) => output::line(
            "Whether its node has destroyed its keys is unknown: the node has not reported it. Destroy its disk and its \
             root key by hand.",
        ),
        None => {}
    }
    Ok(())
}
