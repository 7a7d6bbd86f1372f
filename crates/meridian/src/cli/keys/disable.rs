//! `meridian keys disable --everywhere`: stops a key in all its Regions.

use crate::cli::confirm::confirm;
use crate::output::{self, Format};
use clap::Args;
use kms_client::{Client, disable};

const TERRAFORM_WARNING: &str = "If Terraform or a similar tool manages this key, its next run enables the key again. \
                                 Pause that pipeline, unless its code ignores `is_enabled` and `enabled`, as Meridian's \
                                 module does.";

/// Disable a key in all its Regions, also in one that is down.
///
/// A Region that is down applies the order when it catches up with the others. The command names each Region that has not
/// confirmed, and exits with code 69 then. It needs the permission `admin`; no key policy applies. A scheduled deletion stays.
/// To undo it, call EnableKey in each Region. `terraform apply` does that too, unless its code ignores the key's state.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  meridian keys disable alias/orders --everywhere --cluster prod")]
pub(super) struct DisableArgs {
    /// Key ID, key ARN, alias name or alias ARN.
    key: String,
    /// In all Regions. For one Region, use `aws kms disable-key`.
    #[arg(long, required = true)]
    everywhere: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &DisableArgs, format: Format) -> anyhow::Result<()> {
    let plan = disable::plan(client, &args.key).await?;
    confirm(&plan.question(), args.yes)?;

    let done = disable::apply(client, &plan).await?;
    match format {
        Format::Json => output::sorted_json(&done)?,
        Format::Table => print(&done),
    }
    output::note(TERRAFORM_WARNING);
    Ok(done.check()?)
}

fn print(done: &disable::Done) {
    let confirmed = done.regions.iter().filter(|holder| holder.confirmed).count();
    let all = kms_client::text::counted(done.regions.len(), "Region");
    output::line(format_args!("{} is stopped in {confirmed} of {all}.\n", done.key_id));

    let rows = done.regions.iter().map(|holder| {
        let state = holder.key_state.as_deref().unwrap_or("unknown");
        let confirmed = if holder.confirmed { "yes" } else { "no" };
        vec![holder.region.clone(), state.to_owned(), confirmed.to_owned()]
    });
    output::line(output::table(&["REGION", "KEY STATE", "CONFIRMED"], rows));
}
