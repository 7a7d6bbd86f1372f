//! `meridian keys disable --everywhere`.

use crate::output::Format;
use kms_client::Client;

/// Disable a key in all its Regions.
#[derive(Debug, clap::Args)]
pub(super) struct DisableArgs {}

pub(super) async fn run(_: &Client, _: &DisableArgs, _: Format) -> anyhow::Result<()> {
    anyhow::bail!("this version cannot disable a key everywhere")
}
