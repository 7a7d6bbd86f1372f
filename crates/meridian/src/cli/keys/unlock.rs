//! `meridian keys unlock`: gives a key whose policy admits nobody back to its account.

use super::lines::{changed_access, detail, key_name};
use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_client::Client;
use kms_client::keys::unlock::{self, Plan};
use kms_types::RegionName;

/// Give a key its account's default policy in one Region, when its own policy admits nobody who could correct it.
///
/// The command shows the former policy and who gains and loses access, and then asks. It needs --region and the permission
/// `admin`, but no majority. The Region records it in the audit log and raises an alert. Grants, the key's state and a
/// scheduled deletion stay.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  meridian keys unlock alias/orders --region eu-west-1 --cluster prod")]
pub(super) struct UnlockArgs {
    /// Key ID, key ARN, alias name or alias ARN.
    key: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &UnlockArgs,
    region: Option<&RegionName>,
    format: Format,
) -> anyhow::Result<()> {
    let region = region.ok_or_else(|| Failure::usage("name the Region with --region; each has its own key policy"))?;
    if format == Format::Json && !args.yes {
        return Err(Failure::usage("--output json needs --yes").into());
    }

    let plan = unlock::plan(client, region, &args.key).await?;
    if format == Format::Table {
        print_plan(&plan);
    }
    confirm(&format!("Replace the policy of {} in {region}?", plan.key_id), args.yes)?;

    let former_policy = unlock::apply(client, &plan).await?;
    if format == Format::Json {
        return output::sorted_json(&Plan { former_policy, ..plan });
    }
    if former_policy != plan.former_policy {
        output::line("\nThe policy had changed since the plan.");
        print_policy(&former_policy);
    }
    print_outcome(&plan);
    Ok(())
}

fn print_plan(plan: &Plan) {
    output::line(format_args!("{} in {}: {}", key_name(&plan.key_id, &plan.aliases), plan.region, plan.key_state));
    print_policy(&plan.former_policy);
    detail(
        "New policy",
        &format!("The default: the users' and roles' own policies in account {} decide.", plan.account),
    );

    changed_access(&plan.gains, &plan.losses);
    if plan.gains.is_empty() {
        detail("Gains access", "No present user or role.");
    }
}

fn print_policy(policy: &str) {
    for (index, line) in policy.lines().enumerate() {
        detail(if index == 0 { "Former policy" } else { "" }, &line.replace('\t', "    "));
    }
}

fn print_outcome(Plan { key_id, region, key_state, other_regions, .. }: &Plan) {
    output::line(format_args!("\n{key_id} has the default policy in {region}."));
    if matches!(key_state.as_str(), "PendingDeletion" | "PendingReplicaDeletion") {
        output::line(format_args!(
            "Its deletion is still scheduled. To keep the key: aws kms cancel-key-deletion --key-id {key_id} --region {region}"
        ));
    }
    if !other_regions.is_empty() {
        output::line(format_args!("Its policy in {} is unchanged.", other_regions.join(", ")));
    }
}
