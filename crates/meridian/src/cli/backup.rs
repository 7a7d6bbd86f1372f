//! `meridian backup`: a backup of a Region in a file that only its recipient can open.

mod directory;
pub(super) mod keygen;

use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use kms_backup::{Kind, read_header};
use kms_client::text::{counted, time};
use kms_client::{Client, ClientError};
use kms_crypto::BackupRecipient;
use kms_files::files::NewFile;
use kms_node::config::read_recipient;
use kms_proto::backup_codec::{BackupHeader, encode_header};
use kms_proto::cluster::v1::{BackUpRegionRequest, BackupPart, ConfirmBackupRequest};
use kms_types::RegionName;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Back up the keys of a Region while it serves requests.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Examples:
  meridian backup keygen --out backup-keys          once; then keep backup-keys/identity.key offline
  meridian backup us-east-1 --out us-east-1.backup --recipient backup-keys/recipient.pub
  meridian backup us-east-1 --out /var/backups/meridian --keep 14 --recipient recipient.pub

A backup has every key of the Region with its material, aliases and grants, as they are at one
moment. Only the private key of the recipient opens it. `meridian restore` checks it and restores
keys from it."
)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Region to back up.
    #[arg(required = true)]
    region: Option<String>,
    /// File to write; in an existing directory, a new file with the Region's name and the time.
    ///
    /// --to is another name of this option.
    #[arg(long = "out", alias = "to", value_name = "FILE", required = true)]
    to: Option<PathBuf>,
    /// File with the recipient's public key.
    #[arg(long, value_name = "FILE", required = true)]
    recipient: Option<PathBuf>,
    /// Keep this many of the Region's newest backups in the directory, and delete older ones. The last one from before a
    /// lost disk or a snapshot stays too.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Create the key pair of a recipient: a public file that machines may have, and a private one to keep offline.
    Keygen {
        /// Directory for the two files; created if it does not exist.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

pub(crate) fn run(args: BackupArgs) -> anyhow::Result<()> {
    if let Some(BackupCommand::Keygen { out }) = args.command {
        return keygen::run(&out);
    }
    let missing = || Failure::usage("REGION, --out and --recipient are required");
    let (region, to) = (args.region.ok_or_else(missing)?, args.to.ok_or_else(missing)?);
    let recipient = read_recipient(&args.recipient.ok_or_else(missing)?)?;
    let client = args.cluster.connect()?;
    let region = client.known(&region)?;
    let into_directory = to.is_dir();
    if args.keep.is_some() && !into_directory {
        return Err(Failure::usage("--keep needs an existing directory in --out").into());
    }
    let path = if into_directory { to.join(directory::new_name(&region)) } else { to.clone() };
    // A directory may accept files although it cannot be listed. The new file then begins a series.
    let previous = if into_directory { directory::newest(&to, &region).unwrap_or_default() } else { None };

    let made = super::runtime()?.block_on(back_up(&client, &region, &recipient, previous.as_ref(), &path))?;
    let deleted = match args.keep {
        Some(keep) => directory::delete_older(&to, &region, keep.into())
            .with_context(|| format!("older backups in {} cannot be deleted", to.display()))?,
        None => Vec::new(),
    };
    print(&region, &path, &recipient, &made, &deleted, args.output)
}

/// A backup whose file is written.
struct Made {
    keys: u64,
    bytes: u64,
    taken_at_ms: u64,
    is_partial: bool,
}

async fn back_up(
    client: &Client,
    region: &RegionName,
    recipient: &BackupRecipient,
    previous: Option<&BackupHeader>,
    path: &Path,
) -> anyhow::Result<Made> {
    let unwritable = || format!("cannot write {}", path.display());
    let mut file = NewFile::create(path).with_context(unwritable)?;
    let mut service = client.backup(region)?;
    let request =
        BackUpRegionRequest { recipient: recipient.as_bytes().to_vec(), previous_header: previous.map(encode_header) };
    let mut parts = client.ask(region, service.back_up_region(request)).await?;
    let (mut bytes, mut shown) = (0_u64, Instant::now());
    // Each part has a deadline, not the whole: a backup of many keys takes minutes over a slow link.
    let last = loop {
        let next = tokio::time::timeout(client.change_timeout(), parts.message()).await;
        let next =
            next.map_err(|_elapsed| Failure::unavailable(format!("Region {region} sends no more of the backup")))?;
        let ended = || Failure::unavailable(format!("Region {region} has ended the backup before it was complete"));
        let part: BackupPart = next.map_err(|status| ClientError::from_status(region, &status))?.ok_or_else(ended)?;
        file.write(&part.data).with_context(unwritable)?;
        bytes = bytes.saturating_add(u64::try_from(part.data.len())?);
        if !part.confirmation.is_empty() {
            break part;
        }
        if shown.elapsed() >= PROGRESS_INTERVAL {
            output::note(format_args!("{} of {} keys, {} KiB …", part.keys, part.keys_total, bytes / 1024));
            shown = Instant::now();
        }
    };
    file.finish().with_context(unwritable)?;
    let confirmation = ConfirmBackupRequest { confirmation: last.confirmation };
    let confirmed = client.change(region, service.confirm_backup(confirmation)).await;
    confirmed.with_context(|| format!("{} is complete, but the Region did not record it", path.display()))?;

    let BackupHeader { is_partial, series_since, .. } =
        read_header(path, Kind::Full).with_context(|| path.display().to_string())?;
    if let Some(previous) = previous
        && previous.series_since.is_some()
        && previous.series_since != series_since
    {
        output::note(format_args!(
            "{region} has no record of its backup of {}, as after a lost disk or a snapshot. That file may have keys and \
             revocations that the Region lacks, so --keep never deletes it.",
            time(previous.origin.taken_at.millis())
        ));
    }
    Ok(Made { keys: last.keys, bytes, taken_at_ms: last.taken_at_ms, is_partial })
}

fn print(
    region: &RegionName,
    path: &Path,
    recipient: &BackupRecipient,
    made: &Made,
    deleted: &[PathBuf],
    format: Format,
) -> anyhow::Result<()> {
    if made.is_partial {
        output::note(format_args!("{}. See `meridian status`.", super::restore::PARTIAL));
    }
    if format == Format::Json {
        return output::json(&json!({
            "region": region.as_str(),
            "file": path.display().to_string(),
            "made_at": time(made.taken_at_ms),
            "keys": made.keys,
            "bytes": made.bytes,
            "is_partial": made.is_partial,
            "recipient": hex::encode(recipient.fingerprint()),
            "deleted_files": deleted.iter().map(|path| path.display().to_string()).collect::<Vec<_>>(),
        }));
    }
    output::line(format_args!(
        "{} has the {} of {region} as of {} ({} KiB).",
        path.display(),
        counted(made.keys, "key"),
        time(made.taken_at_ms),
        made.bytes.div_ceil(1024)
    ));
    deleted.iter().for_each(|path| output::line(format_args!("{} is deleted.", path.display())));
    Ok(())
}
