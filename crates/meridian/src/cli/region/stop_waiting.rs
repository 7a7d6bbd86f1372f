//! `meridian region stop-waiting`: gives up the changes for which a Region waits.

use crate::cli::confirm::confirm;
use crate::output::{self, Format};
use clap::Args;
use kms_client::{Client, restore};
use serde_json::json;

/// Let a Region say that keys and aliases do not exist, although it lacks changes from its backup folder.
///
/// A Region that restores itself answers with a retryable error for them while it knows that it lacks changes. Afterwards
/// clients such as Terraform may create them again. The Region still merges files that turn up later.
#[derive(Debug, Args)]
pub(super) struct StopWaitingArgs {
    /// Region.
    region: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &StopWaitingArgs, format: Format) -> anyhow::Result<()> {
    let region = client.known(&args.region)?;
    let waited = client.status_of(&region).await?.backup_folder.is_some_and(|folder| folder.waits);
    if waited {
        confirm(
            &format!("Let {region} say that keys and aliases do not exist that may be in its backup folder?"),
            args.yes,
        )?;
        restore::stop_waiting(client, &region).await?;
    }
    if format == Format::Json {
        return output::json(&json!({ "region": region.as_str(), "waited": waited }));
    }
    output::line(format_args!(
        "{region} {} for its backup folder.",
        if waited { "no longer waits" } else { "does not wait" }
    ));
    Ok(())
}
