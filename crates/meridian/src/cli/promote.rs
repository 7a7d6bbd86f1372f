//! `meridian promote`: moves a key's primary Region, also while the present one is down. Shows a plan first, unless the
//! operator has agreed in advance.

mod whole_region;

use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::output::{self, Format};
use clap::Args;
use kms_client::promote::{self, Outcome, Plan, Promotion};

/// Move the primary Region of a multi-Region key, or of all keys of a Region, to one that holds a replica.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian promote alias/orders --to eu-west-1              shows the plan, asks, then promotes
  meridian promote mrk-1234abcd12ab34cd56ef1234567890ab --to eu-west-1 --yes
  meridian promote alias/orders --to eu-west-1 --plan       only shows the plan
  meridian promote --from us-east-1                         moves every key away from that Region
  meridian promote --back-to us-east-1                      moves exactly those keys back

Works while the present primary Region is down, as long as a majority of Regions is up. Nothing that
was acknowledged is lost; the old primary Region becomes a replica automatically when it is back.")]
pub(crate) struct PromoteArgs {
    /// Key ID, key ARN, alias name or alias ARN.
    #[arg(required_unless_present_any = ["from", "back_to"], requires = "to")]
    key: Option<String>,
    /// Region of the new primary. With --from, the default for each key is the first Region that can take it.
    #[arg(long, value_name = "REGION")]
    to: Option<String>,
    /// Move every key whose primary Region this is.
    #[arg(long, value_name = "REGION", conflicts_with = "key")]
    from: Option<String>,
    /// Move back the keys that --from has moved away from this Region.
    #[arg(long, value_name = "REGION", conflicts_with_all = ["key", "to", "from"])]
    back_to: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long, conflicts_with = "plan")]
    yes: bool,
    /// Show the plan and change nothing.
    #[arg(long)]
    plan: bool,
    /// With --from: the directory of `meridian audit mirror`, so that the plan can name a dead Region's applications
    /// [default: `audit_mirror` of the cluster file].
    #[arg(long, value_name = "DIR", requires = "from")]
    mirror: Option<std::path::PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(crate) fn run(args: PromoteArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let (Some(key), Some(to)) = (&args.key, &args.to) else { return whole_region::run(&client, &args) };
    let (to, runtime) = (client.known(to)?, super::runtime()?);
    let mut outcome = if args.yes {
        runtime.block_on(promote::unreviewed(&client, key, &to))?
    } else {
        Outcome::Planned(runtime.block_on(promote::plan(&client, key, &to))?)
    };
    let (Outcome::Planned(plan) | Outcome::Done(Promotion { plan, .. })) = &mut outcome;
    runtime.block_on(plan.add_aliases(&client));
    let (Outcome::Planned(plan) | Outcome::Done(Promotion { plan, .. })) = &outcome;
    // In JSON, the result includes the plan.
    let is_blocked = matches!(outcome, Outcome::Planned(_)) && !plan.obstacles.is_empty();
    if args.plan || is_blocked || args.output == Format::Table {
        show_plan(plan, args.output)?;
    }
    match outcome {
        Outcome::Done(promotion) => show_result(&promotion, args.output),
        Outcome::Planned(plan) if args.plan => Ok(plan.check()?),
        Outcome::Planned(plan) => {
            plan.check()?;
            confirm(&plan.question(), args.yes)?;
            show_result(&runtime.block_on(promote::apply(&client, &plan))?, args.output)
        }
    }
}

fn show_plan(plan: &Plan, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::plan_json(plan);
    }
    output::line(output::plan(14, &plan.facts()));
    Ok(())
}

fn show_result(promotion: &Promotion, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::sorted_json(promotion);
    }
    let Promotion { plan, result } = promotion;
    output::line(format_args!(
        "\n{} is now the primary Region of {}: done in {} ms (epoch {}, log index {}).",
        plan.to_region, plan.key_id, result.duration_ms, result.epoch, result.committed_index,
    ));
    Ok(())
}
