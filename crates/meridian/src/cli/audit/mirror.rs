//! `meridian audit mirror`: keeps a verified copy of every Region's log.

use crate::cli::cluster::ClusterArgs;
use crate::cli::{runtime, signals, time};
use crate::exit::Failure;
use crate::output;
use clap::{ArgGroup, Args, value_parser};
use futures::FutureExt as _;
use kms_audit::Retention;
use kms_mirror::{OldSegments, Options};
use kms_node::config::{KEEP_BYTES, KEEP_DAYS};
use std::path::PathBuf;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, block_in_place};
use tokio_util::sync::CancellationToken;

/// The mirror's folder in the directory of a development cluster.
const DEVELOPMENT_FOLDER: &str = "audit-mirror";

/// The options of `audit mirror`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("old_records").args(["archive_to", "expire"])))]
pub(super) struct MirrorArgs {
    /// Directory of the mirror. It is created if its parent exists [default: `audit_mirror` of the cluster file].
    ///
    /// --to is another name of this option.
    #[arg(long = "out", alias = "to", value_name = "DIR")]
    to: Option<PathBuf>,
    /// Time for which a closed segment stays a plain file, so that a shipper can finish it. It is compressed earlier if plain
    /// files take a quarter of the volume, or half of --keep-bytes.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = time::positive)]
    compress_after: Duration,
    /// Leave out lines that were altered in a Region's log, instead of stopping there. `verify` names the gap.
    #[arg(long)]
    skip_damage: bool,
    /// Move old records to this directory, which must exist. It gets the layout of a mirror.
    #[arg(long, value_name = "DIR")]
    archive_to: Option<PathBuf>,
    /// Delete old records.
    #[arg(long)]
    expire: bool,
    /// Records are old beyond this size of one Region's copies; at least 8388608.
    #[arg(long, value_name = "BYTES", requires = "old_records", value_parser = value_parser!(u64).range(KEEP_BYTES))]
    keep_bytes: Option<u64>,
    /// Records are old after this many whole days, such as 400 or 400d.
    #[arg(long, value_name = "DURATION", requires = "old_records", value_parser = time::whole(time::DAYS, KEEP_DAYS))]
    keep_days: Option<u64>,
}

/// Runs the mirror until SIGTERM or Ctrl-C.
pub(super) fn run(cluster: &ClusterArgs, args: MirrorArgs) -> anyhow::Result<()> {
    let named = cluster.file().map(kms_client::cluster::audit_mirror).transpose()?.flatten();
    let Some(to) = args.to.or(named) else {
        return Err(Failure::usage("--out is needed, because no cluster file names the mirror's directory").into());
    };

    let options = Options {
        to,
        compress_after: args.compress_after,
        skips_damage: args.skip_damage,
        old_segments: args
            .archive_to
            .map_or(if args.expire { OldSegments::Expire } else { OldSegments::Stay }, OldSegments::MoveTo),
        retention: Retention { keep_bytes: args.keep_bytes, keep_days: args.keep_days },
    };
    runtime()?.block_on(async { mirror(cluster, options, output::note, signals::listen()?.shutdown).await })
}

async fn mirror(
    cluster: &ClusterArgs,
    options: Options,
    note: fn(String),
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    Ok(kms_mirror::run(super::followers(cluster, note).await?, options, note, shutdown).await?)
}

/// The mirror of a development cluster. Dropping it waits until it no longer writes to the cluster's directory.
#[derive(Debug)]
pub(crate) struct DevelopmentMirror {
    shutdown: CancellationToken,
    task: JoinHandle<()>,
}

impl DevelopmentMirror {
    /// Starts the mirror of the development cluster at this base port, in the background. To be called within the runtime.
    pub(crate) fn start(port: u16) -> Self {
        let shutdown = CancellationToken::new();
        let stop = shutdown.clone();
        let run = async move {
            let Some(to) = Self::folder(port) else { return };
            let options = Options {
                to,
                compress_after: Duration::from_secs(60),
                skips_damage: true,
                old_segments: OldSegments::Expire,
                retention: Retention { keep_bytes: Some(kms_dev::AUDIT_KEEP_BYTES), keep_days: None },
            };
            // Faults are the purpose of such a cluster, so the mirror does not comment on them.
            if let Err(error) = mirror(&ClusterArgs::at_port(port), options, drop, stop).await {
                output::note(format_args!("meridian: warning: the audit logs are not mirrored: {error:#}"));
            }
        };
        Self { shutdown, task: tokio::spawn(run.boxed()) }
    }

    /// Returns the folder of that mirror; `None` if no cluster runs there.
    pub(crate) fn folder(port: u16) -> Option<PathBuf> {
        Some(kms_dev::runtime_file::read(port).ok()??.data_dir.join(DEVELOPMENT_FOLDER))
    }
}

impl Drop for DevelopmentMirror {
    fn drop(&mut self) {
        self.shutdown.cancel();
        block_in_place(|| Handle::current().block_on(&mut self.task)).unwrap_or_default();
    }
}
