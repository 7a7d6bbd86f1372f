//! `meridian region accept-files`: confirms that a Region uses a former or outdated file on purpose.

use crate::cli::confirm::confirm;
use crate::output::{self, Format};
use clap::Args;
use kms_client::Client;
use kms_core::verdict::Finding;
use kms_proto::cluster::v1::AcceptFilesRequest;
use serde_json::json;

/// Confirm that a Region uses a former principals file or backup recipient on purpose.
///
/// Until then `meridian status` reports `former-file` or `outdated-file`, because the file may have a stolen secret. Run this
/// command only if every secret in the file is safe. The audit log records who accepted it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  meridian region accept-files eu-west-1 --cluster prod")]
pub(super) struct AcceptFilesArgs {
    /// Region.
    region: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &AcceptFilesArgs, format: Format) -> anyhow::Result<()> {
    let region = client.known(&args.region)?;
    let mut findings = client.status_of(&region).await?.verdict();
    findings.retain(|finding| [Finding::FORMER_FILE, Finding::OUTDATED_FILE].contains(&finding.name.as_str()));

    let mut accepted = Vec::new();
    if !findings.is_empty() {
        if format == Format::Table {
            findings.iter().for_each(|finding| output::line(&finding.cause));
        }
        confirm(&format!("Accept the files that {region} uses now?"), args.yes)?;
        accepted = client.change(&region, client.members(&region)?.accept_files(AcceptFilesRequest {})).await?.kinds;
    }

    if format == Format::Json {
        return output::json(&json!({ "region": region.as_str(), "accepted": accepted }));
    }
    if accepted.is_empty() {
        output::line(format_args!("{region} has not gone back to a former file."));
    } else {
        output::line(format_args!("The files that {region} uses are now on record as its present ones."));
    }
    Ok(())
}
