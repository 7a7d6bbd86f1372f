//! `meridian audit`: reads, verifies and reconciles audit logs, from files or from the running Regions. `archive` asks
//! the Regions to move old records, and `mirror` copies their logs.

mod archive;
mod cloudtrail;
mod follow;
mod mirror;
mod mirrored;
mod online;
mod places;
mod progress;
mod reconcile;
mod records;
mod remote;
mod tail;
mod verify;

pub(super) use mirror::DevelopmentMirror;

use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output::Format;
use clap::{Args, Subcommand};
use kms_client::keys::{aliases, is_alias};
use mirrored::{MirrorArg, Mirrored};
use std::path::PathBuf;

/// Read audit logs, verify that they are unaltered, and reconcile all Regions.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian audit tail                               the last records of every Region
  meridian audit tail --follow --cluster prod       and new ones as the Regions write them
  meridian audit search --key KEY --outcome denied  denied requests for this key, in every Region
  meridian audit search --cloudtrail > all.json     for programs that read CloudTrail's files
  meridian audit verify --cluster prod              finds edited, removed and moved records
  meridian audit verify --from 2026-11-28           the same, from this day on
  meridian audit verify audit-eu-west-1-*           copies, with witnesses.jsonl beside them
  meridian audit reconcile --data-dir DIR           compares all Regions and their checkpoints
  meridian audit reconcile --key KEY                also lists every use of one key
  meridian audit archive --to /mnt/archive          move days older than 90 days
  meridian audit mirror --to DIR --cluster prod     keep a verified copy on this machine

With --cluster, --online or --follow, the commands ask the running Regions, which record these
requests. verify and reconcile fetch the files and check hashes and signatures themselves.

Otherwise they read audit/ in the Regions' data directories. DIR is the directory of a development
cluster, of one of its Regions, or the data_dir of a node; the default is the development cluster
that runs at --port. While a log is being written, its last line can be unfinished.

Closed pieces are compressed (zstdcat reads them). Archived pieces are read from the folders that
--archive names, and without --cluster from the folder in their note. For missing and expired ones,
verify and reconcile use the signed notes.

Exit codes: 0 no findings   1 findings, which are listed   2 wrong command line
  69 nothing to read, or a Region does not answer")]
pub(crate) struct AuditArgs {
    #[command(subcommand)]
    command: AuditCommand,
    /// Directory of a development cluster, of a Region of it, or a node's data_dir.
    #[arg(long, value_name = "DIR", global = true)]
    data_dir: Option<PathBuf>,
    /// Folder with archived records, if it is not the one in their signed note. May be given several times.
    #[arg(long = "archive", value_name = "DIR", global = true)]
    archives: Vec<PathBuf>,
    /// Ask the running Regions of the cluster instead of reading files. --cluster does this too.
    #[arg(long, global = true, conflicts_with = "data_dir")]
    online: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

/// Most records of each Region that a search prints by default.
const LIMIT_DEFAULT: usize = 1_000;

#[derive(Debug, Subcommand)]
enum AuditCommand {
    /// Show the last records.
    #[command(after_help = "Examples:
  meridian audit tail --follow --outcome denied --cluster prod")]
    Tail {
        /// Most records of each Region.
        #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 20)]
        count: usize,
        /// Continue with new records as they are written, until interrupted. Waits for Regions that are down, at most
        /// for --timeout if all are.
        #[arg(short, long, conflicts_with = "data_dir")]
        follow: bool,
        #[command(flatten)]
        filter: records::FilterArgs,
    },
    /// Show records by key, caller, operation, time and outcome, oldest first.
    #[command(after_help = "Examples:
  meridian audit search --principal orders --from 2026-11-28T09:00:00Z --cluster prod
  meridian audit search --operation ScheduleKeyDeletion --cluster prod")]
    Search {
        /// Most records of each Region. Default 1000, with --cloudtrail all.
        #[arg(long, value_name = "COUNT")]
        limit: Option<usize>,
        /// Print one JSON object with the member `Records`, as in CloudTrail's files. Regions follow each other.
        #[arg(long, conflicts_with = "output")]
        cloudtrail: bool,
        #[command(flatten)]
        mirror: MirrorArg,
        #[command(flatten)]
        filter: records::FilterArgs,
    },
    /// Verify the chain of each log, and list every record that was edited, removed, moved or inserted.
    #[command(after_help = "Examples:
  meridian audit verify --cluster prod
  meridian audit verify --data-dir /var/lib/meridian
  meridian audit verify --mirror DIR --cluster prod   also the records from before a lost disk
  meridian audit verify --mirror DIR                  the mirror alone")]
    Verify {
        /// Files of one Region's log, in one directory; default: the logs of all Regions.
        #[arg(value_name = "FILE", conflicts_with_all = ["data_dir", "from", "to", "mirror"])]
        files: Vec<PathBuf>,
        /// Name of the cluster, if there is no witnesses.jsonl beside the files.
        #[arg(long, value_name = "ID")]
        cluster_id: Option<String>,
        #[command(flatten)]
        days: places::DaysArgs,
        #[command(flatten)]
        mirror: MirrorArg,
    },
    /// Compare the logs of all Regions with each other, with countersigned checkpoints and with the shared changes.
    #[command(after_help = "Examples:
  meridian audit reconcile --from 2026-11-28 --cluster prod")]
    Reconcile {
        /// Also list every use of this key (key ID, ARN or alias).
        #[arg(long, value_name = "KEY")]
        key: Option<String>,
        /// How many Regions must have countersigned each checkpoint except the newest ones. Default: one other Region,
        /// if there is one.
        #[arg(long = "witnesses", value_name = "COUNT")]
        countersignatures: Option<usize>,
        #[command(flatten)]
        days: places::DaysArgs,
        #[command(flatten)]
        mirror: MirrorArg,
    },
    /// Move old records to another folder, with a note that the Region signs.
    #[command(after_help = "Examples:
  meridian audit archive --to /mnt/archive --keep-days 30 --region eu-west-1 --cluster prod
  meridian audit archive --to /mnt/archive --keep-days 0 --cluster prod   frees a full volume")]
    Archive(archive::ArchiveArgs),
    /// Keep a verified copy of every Region's log on this machine, until SIGTERM or Ctrl-C.
    #[command(after_help = "Examples:
  meridian audit mirror --to /var/lib/meridian-mirror --cluster mirror/cluster.toml
  meridian audit mirror --to DIR --expire --keep-days 400 --cluster mirror/cluster.toml

It needs the right `read`, and resumes where it has stopped. The plain files only grow and their
group can read them, so a log shipper can follow DIR/*/*/*.jsonl.

Without --archive-to or --expire, it removes nothing. With one of them and no limit, it keeps half
of its volume.")]
    Mirror(mirror::MirrorArgs),
}

/// Replaces an alias in `--key` by the ID of its key. Only the running Regions know it.
fn resolve_alias(args: &mut AuditArgs) -> anyhow::Result<()> {
    let (region, key) = match &mut args.command {
        AuditCommand::Tail { filter, .. } | AuditCommand::Search { filter, .. } => {
            (filter.region().map(str::to_owned), &mut filter.key)
        }
        AuditCommand::Reconcile { key, .. } => (None, key),
        AuditCommand::Verify { .. } | AuditCommand::Archive(_) | AuditCommand::Mirror(_) => return Ok(()),
    };
    let Some(alias) = key.as_mut().filter(|key| is_alias(key)) else { return Ok(()) };
    if args.data_dir.is_some() {
        return Err(
            Failure::usage(format!("only running Regions know {alias}; with --data-dir, use the key's ID")).into()
        );
    }
    let client = args.cluster.connect()?;
    let regions = match region {
        Some(region) => vec![client.known(&region)?],
        None => client.regions().cloned().collect(),
    };
    *alias = super::runtime()?.block_on(aliases::resolve(&client, &regions, alias))?;
    Ok(())
}

pub(crate) fn run(mut args: AuditArgs) -> anyhow::Result<()> {
    resolve_alias(&mut args)?;
    let asks = args.online || args.cluster.names_file() && args.data_dir.is_none();
    let client = || args.cluster.connect();
    if args.data_dir.is_some() && args.cluster.has_option() {
        return Err(Failure::usage("--data-dir reads files, --cluster asks Regions: name one of them").into());
    }
    let names_regions = asks || args.data_dir.is_some() || args.cluster.has_port();
    let source = places::Source { data_dir: args.data_dir, port: args.cluster.port(), archives: args.archives };
    let logs = |days, named: MirrorArg| {
        let spans = Mirrored::open(named.mirror.as_deref(), &source.archives)?.spans()?;
        let mut logs = if asks { places::Logs::of_cluster(&client()?, &source.archives) } else { source.logs() }?;
        logs.mirror = mirrored::check(spans, Some(&logs), days)?;
        logs.limited(days)
    };
    match args.command {
        AuditCommand::Archive(asked) if asked.name_files() || source.data_dir.is_some() => {
            Err(Failure::usage("only a running Region archives its log; use --cluster or --port").into())
        }
        AuditCommand::Archive(asked) => archive::run(&client()?, &asked, args.output),
        AuditCommand::Mirror(_) if source.data_dir.is_some() => {
            Err(Failure::usage("a mirror copies from running Regions; use --cluster or --port").into())
        }
        AuditCommand::Mirror(asked) => mirror::run(&args.cluster, asked),
        AuditCommand::Tail { count, follow: true, filter } => tail::follow(&args.cluster, count, &filter, args.output),
        AuditCommand::Tail { count, filter, .. } if asks => online::tail(&client()?, count, &filter, args.output),
        AuditCommand::Tail { count, filter, .. } => records::tail(&source, count, &filter, args.output),
        AuditCommand::Search { limit, cloudtrail, filter, mirror: MirrorArg { mirror } } => {
            filter.filter()?;
            let is_development = source.data_dir.is_none() && !args.cluster.names_file();
            let mirrored = match &mirror {
                None if is_development => {
                    Mirrored::open(DevelopmentMirror::folder(source.port).as_deref(), &[]).unwrap_or_default()
                }
                named => Mirrored::open(named.as_deref(), &source.archives)?,
            };
            let limit = limit.unwrap_or(if cloudtrail { usize::MAX } else { LIMIT_DEFAULT });
            let files = || anyhow::Ok(if mirror.is_none() || names_regions { source.logs()?.logs } else { Vec::new() });
            match (asks, cloudtrail) {
                (true, true) => online::export(&client()?, &mirrored, limit, &filter),
                (true, false) => online::search(&client()?, &mirrored, limit, &filter, args.output),
                (false, true) => records::export(&files()?, &mirrored, limit, &filter),
                (false, false) => records::search(&files()?, &mirrored, limit, &filter, args.output),
            }
        }
        AuditCommand::Verify { days, mirror: MirrorArg { mirror: Some(directory) }, .. } if !names_regions => {
            verify::of_mirror(
                &mirrored::check(Mirrored::open(Some(&directory), &source.archives)?.spans()?, None, days)?,
                args.output,
            )
        }
        AuditCommand::Verify { files, days, mirror, .. } if files.is_empty() => {
            verify::run(&logs(days, mirror)?, args.output)
        }
        AuditCommand::Verify { .. } if args.online || args.cluster.has_option() => {
            Err(Failure::usage("name files, or ask the Regions with --cluster or --online, but not both").into())
        }
        AuditCommand::Verify { files, cluster_id, .. } => {
            verify::run(&places::of_files(&files, cluster_id.as_deref(), &source.archives)?, args.output)
        }
        AuditCommand::Reconcile { key, countersignatures, days, mirror } => {
            reconcile::run(&logs(days, mirror)?, key.as_deref(), countersignatures, args.output)
        }
    }
}
