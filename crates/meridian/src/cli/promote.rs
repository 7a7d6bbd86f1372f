//! `meridian promote`: moves a key's primary Region, also while the present one is down. Shows a plan first, unless the
//! operator has agreed in advance.

use super::Runtime;
use super::client::{Client, within};
use super::cluster::ClusterArgs;
use super::confirm::confirm;
use super::keys::summary;
use super::newest;
use crate::exit::{Exit, Failure, exit_of};
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::Args;
use kms_proto::kms::v1::{PromotePlan, PromoteRequest, PromoteResponse, PromoteResult};
use kms_types::RegionName;
use serde_json::{Value, json};

/// Move the primary Region of a multi-Region key to a Region that holds a replica.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian promote alias/orders --to eu-west-1              shows the plan, asks, then promotes
  meridian promote mrk-1234abcd12ab34cd56ef1234567890ab --to eu-west-1 --yes
  meridian promote alias/orders --to eu-west-1 --plan       only shows the plan

Works while the present primary Region is down, as long as a majority of Regions is up. Nothing that was
acknowledged is lost; the old primary Region becomes a replica automatically when it is back.")]
pub(crate) struct PromoteArgs {
    /// Key ID, key ARN, alias name or alias ARN.
    key: String,
    /// Region of the new primary.
    #[arg(long, value_name = "REGION")]
    to: String,
    /// Do not ask for confirmation.
    #[arg(long, conflicts_with = "plan")]
    yes: bool,
    /// Show the plan and change nothing.
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(crate) fn run(args: PromoteArgs) -> anyhow::Result<()> {
    let client = Client::new(args.cluster.find()?)?;
    // Any reachable Region can promote. The target is asked first; if it does not answer, another Region gives the
    // reason.
    let target = client.known(&args.to)?;
    let runtime = super::runtime()?;
    let asked = runtime.block_on(client.living(&target))?;
    let outcome = promote(&runtime, &client, &asked, &args.key, &args)?;
    let Outcome::NoPlan(refused) = outcome else { return Ok(()) };
    if !newest::is_alias(&args.key) {
        return Err(refused);
    }
    // Each Region has its own aliases.
    let (region, described) = runtime.block_on(newest::describe_key(&client, &args.key))?;
    let key_id = &summary(&described)?.key_id;
    output::note(format_args!("In {region}, {} is the key {key_id}.", args.key));
    match promote(&runtime, &client, &asked, key_id, &args)? {
        Outcome::Done => Ok(()),
        Outcome::NoPlan(refused) => Err(refused),
    }
}

/// How an attempt ended.
enum Outcome {
    Done,
    /// The Region refused to plan, for example because it does not know the key.
    NoPlan(anyhow::Error),
}

/// Plans and promotes through the Region `asked`.
fn promote(
    runtime: &Runtime,
    client: &Client,
    asked: &RegionName,
    key: &str,
    args: &PromoteArgs,
) -> anyhow::Result<Outcome> {
    let ask = |plan_hash: String, unreviewed: bool| {
        let request = PromoteRequest { key_id: key.to_owned(), to_region: args.to.clone(), plan_hash, unreviewed };
        async move {
            let mut keys = client.keys(asked)?;
            anyhow::Ok(within(asked, client.change_timeout(), keys.promote(request)).await?)
        }
    };
    if args.yes {
        // A plan that is not reviewed would only delay the promotion.
        match runtime.block_on(ask(String::new(), true)) {
            Ok(PromoteResponse { plan: Some(plan), result: Some(result) }) => {
                if args.output == Format::Table {
                    show_plan(&plan, args.output)?;
                }
                return show_result(&plan, &result, args.output).map(|()| Outcome::Done);
            }
            // An earlier version returns the plan.
            Ok(_) => {}
            // The plan shows why it was refused.
            Err(error) if exit_of(&error) == Exit::Failed => {}
            Err(error) => return Err(error),
        }
    }
    let plan = match runtime.block_on(ask(String::new(), false)) {
        Err(error) if exit_of(&error) == Exit::Failed => return Ok(Outcome::NoPlan(error)),
        answer => answer?.plan.context("the Region's answer has no plan in it")?,
    };
    if args.plan || !plan.obstacles.is_empty() || args.output == Format::Table {
        show_plan(&plan, args.output)?;
    }
    if !plan.obstacles.is_empty() {
        return Err(Failure::failed(format!("cannot promote: {}", plan.obstacles.join("; "))).into());
    }
    if args.plan {
        return Ok(Outcome::Done);
    }
    confirm(
        &format!("Move the primary of {} from {} to {}?", plan.key_id, plan.from_region, plan.to_region),
        args.yes,
    )?;
    let answer = runtime.block_on(ask(plan.plan_hash.clone(), false))?;
    let result = answer.result.context("the Region did not report whether it promoted")?;
    show_result(&plan, &result, args.output).map(|()| Outcome::Done)
}

fn show_plan(plan: &PromotePlan, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json!({ "plan": plan_json(plan) }));
    }
    let none = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.join(", ") };
    let caught_up = if plan.target_applied_index >= plan.committed_index {
        format!("yes ({} of {})", plan.target_applied_index, plan.committed_index)
    } else {
        format!("not yet ({} of {})", plan.target_applied_index, plan.committed_index)
    };
    let staged = if plan.staged_material_id.is_empty() { "none" } else { "yes; the new primary finishes it" };
    let facts = [
        ("Key", plan.key_id.clone()),
        ("Primary now", format!("{} (epoch {})", plan.from_region, plan.epoch)),
        ("Primary then", format!("{} (epoch {})", plan.to_region, plan.epoch.saturating_add(1))),
        ("Unreachable", none(&plan.unreachable_regions)),
        ("Caught up", caught_up),
        ("Rotation", staged.to_owned()),
        ("Would be lost", none(&plan.would_be_lost)),
        ("Obstacles", none(&plan.obstacles)),
    ];
    for (name, value) in facts {
        output::line(format_args!("{name:<14} {value}"));
    }
    Ok(())
}

fn show_result(plan: &PromotePlan, result: &PromoteResult, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json!({
            "plan": plan_json(plan),
            "result": {
                "epoch": result.epoch,
                "committed_index": result.committed_index,
                "duration_ms": result.duration_ms,
            },
        }));
    }
    output::line(format_args!(
        "\n{} is now the primary Region of {}: done in {} ms (epoch {}, log index {}).",
        plan.to_region, plan.key_id, result.duration_ms, result.epoch, result.committed_index,
    ));
    Ok(())
}

fn plan_json(plan: &PromotePlan) -> Value {
    json!({
        "key_id": plan.key_id,
        "from_region": plan.from_region,
        "to_region": plan.to_region,
        "epoch": plan.epoch,
        "committed_index": plan.committed_index,
        "target_applied_index": plan.target_applied_index,
        "unreachable_regions": plan.unreachable_regions,
        "would_be_lost": plan.would_be_lost,
        "staged_material_id": plan.staged_material_id,
        "obstacles": plan.obstacles,
        "plan_hash": plan.plan_hash,
    })
}
