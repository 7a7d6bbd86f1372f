//! `meridian audit archive`.

use crate::cli::{runtime, time};
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use futures::future::join_all;
use kms_client::{Client, ClientError};
use kms_proto::cluster::v1::{ArchiveAuditRequest, ArchivedAudit};
use kms_types::RegionName;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The day before which every record is, whatever the clocks have said.
const END_OF_TIME: &str = "9999-01-01";

/// The options of `audit archive`.
#[derive(Debug, Args)]
pub(super) struct ArchiveArgs {
    /// Folder on the machine of the Region. It must exist, and the node must be allowed to write there.
    ///
    /// --to is another name of this option.
    #[arg(long = "out", alias = "to", value_name = "DIR")]
    to: PathBuf,
    /// Whole days before today that stay in the data directory, such as 30 or 30d. AWS's event history has 90 too. With
    /// 0, today's records are moved as well.
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = time::whole(time::DAYS, 0..=u16::MAX))]
    keep_days: u16,
    /// Only this Region. Default: all Regions.
    #[arg(long)]
    region: Option<String>,
    /// Refused: running Regions archive their own logs. Use --cluster or --port.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

impl ArchiveArgs {
    /// Returns whether the arguments name files, which this command does not read.
    pub(super) const fn name_files(&self) -> bool {
        self.data_dir.is_some()
    }
}

/// Asks Regions to move their old records, and prints what they moved. A Region that fails or hangs does not delay
/// the others.
pub(super) fn run(client: &Client, args: &ArchiveArgs, format: Format) -> anyhow::Result<()> {
    // The node can have a different current directory, so it needs an absolute path.
    let directory = std::path::absolute(&args.to)?;
    let today = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date();
    let before = match args.keep_days {
        0 => END_OF_TIME.to_owned(),
        days => today.checked_sub(jiff::Span::new().days(days))?.to_string(),
    };
    let regions = match &args.region {
        Some(region) => vec![client.known(region)?],
        None => client.regions().cloned().collect(),
    };

    let moves = regions.iter().map(|region| archive(client, region, &directory, before.clone()));
    let mut moved = Vec::new();
    let mut failures = Vec::new();
    for (region, outcome) in regions.iter().zip(runtime()?.block_on(join_all(moves))) {
        match outcome {
            Ok(archived) => moved.push((region.clone(), archived)),
            Err(error) => failures.push(error),
        }
    }

    if !moved.is_empty() {
        print(&moved, &directory, format)?;
    }
    let last = failures.pop();
    failures.iter().for_each(|error| output::note(format_args!("meridian: {error}")));
    last.map_or(Ok(()), Err)
}

async fn archive(
    client: &Client,
    region: &RegionName,
    directory: &Path,
    before_day: String,
) -> anyhow::Result<Option<ArchivedAudit>> {
    let directory = directory.to_str().ok_or_else(|| Failure::usage("the name of the folder is not UTF-8"))?.to_owned();
    let mut audit = client.audit(region)?;
    let request = ArchiveAuditRequest { directory, before_day };
    let mut messages = client.ask(region, audit.archive_audit(request)).await?;
    // No deadline: a long day takes minutes. The Region reports a folder that hangs, and keep-alive a Region that fails.
    while let Some(message) = messages.message().await.map_err(|status| ClientError::from_status(region, &status))? {
        if message.copied_day.is_empty() {
            return Ok(message.archived);
        }
        output::note(format_args!("{region}: {} is copied", message.copied_day));
    }
    Err(Failure::unavailable(format!("Region {region} has ended the stream")).into())
}

fn print(moved: &[(RegionName, Option<ArchivedAudit>)], directory: &Path, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        let moved = moved.iter().filter_map(|(region, archived)| Some((region, archived.as_ref()?)));
        let moved = moved.map(|(region, archived)| {
            json!({
                "region": region.as_str(),
                "first_day": archived.first_day,
                "last_day": archived.last_day,
                "first_sequence": archived.first_sequence,
                "last_sequence": archived.last_sequence,
                "last_hash": archived.last_hash,
                "directory": directory.display().to_string(),
            })
        });
        return output::json(&moved.collect::<Vec<_>>());
    }
    for (region, archived) in moved {
        match archived {
            Some(ArchivedAudit { first_day, last_day, first_sequence, last_sequence, .. }) => {
                output::line(format_args!(
                    "{region}: {first_day} to {last_day} (records {first_sequence} to {last_sequence}) moved to {}",
                    directory.display()
                ))
            }
            None => output::line(format_args!("{region}: nothing to move")),
        }
    }
    Ok(())
}
