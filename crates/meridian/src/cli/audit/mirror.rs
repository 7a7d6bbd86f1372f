//! `meridian audit mirror`: keeps a verified copy of every Region's log.

mod evidence;
mod space;
mod upkeep;

use super::follow::{Extent, Followers, Sink, position_of, resume_after};
use crate::cli::cluster::{ClusterArgs, length_of_time};
use crate::cli::{runtime, signals};
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use clap::{ArgGroup, Args, value_parser};
use evidence::Reports;
use futures::FutureExt as _;
use kms_audit::{Mirror, MirrorDirectory, MirrorError, Retention, unpack_lines};
use kms_client::Client;
use kms_node::config::{KEEP_BYTES, KEEP_DAYS};
use kms_proto::cluster::v1::{AuditPage, ReportMirrorRequest, TailAuditRequest};
use kms_types::{RegionName, Timestamp};
use parking_lot::Mutex;
use space::MirrorSpace;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, block_in_place};
use tokio_util::sync::CancellationToken;

/// The mirror's folder in the directory of a development cluster.
const DEVELOPMENT_FOLDER: &str = "audit-mirror";
/// Shortest time between two reports to a Region.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Shortest time between two copies of the checkpoints.
const EVIDENCE_INTERVAL: Duration = Duration::from_secs(10);
/// Longest wait for the answer to a report. No record is stored meanwhile.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The options of `audit mirror`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("old_records").args(["archive_to", "expire"])))]
pub(super) struct MirrorArgs {
    /// Directory of the mirror. It is created if its parent exists.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Time for which a closed piece stays a plain file, so that a shipper can finish it. It is compressed earlier if plain
    /// files take a quarter of the volume, or half of --keep-bytes.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = length_of_time)]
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
    /// Records are old after this number of days.
    #[arg(long, value_name = "DAYS", requires = "old_records", value_parser = value_parser!(u64).range(KEEP_DAYS))]
    keep_days: Option<u64>,
}

impl MirrorArgs {
    const fn removes_old_records(&self) -> bool {
        self.expire || self.archive_to.is_some()
    }

    const fn retention(&self) -> Retention {
        Retention { keep_bytes: self.keep_bytes, keep_days: self.keep_days }
    }
}

/// What the work on closed pieces needs to know about the streams.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// Bytes of all records that were received.
    bytes: u64,
    /// The latest time that a Region has reported; `None` until format level 10 is in force.
    upkeep_time: Option<Timestamp>,
}

/// What the copies of all Regions share.
struct Shared {
    args: MirrorArgs,
    directory: MirrorDirectory,
    reports: Reports,
    progress: Mutex<Progress>,
    space: MirrorSpace,
    note: fn(String),
}

/// Stores the records of one Region.
struct Copier {
    shared: Arc<Shared>,
    region: RegionName,
    /// `None` until it is opened, and after a failure.
    mirror: Option<Mirror>,
    /// Whether the Region lacks the mirror's last record, so that the next stream has to find a common one.
    has_parted: bool,
    is_first_page: bool,
    reported: Option<Instant>,
    saved_evidence: Option<Instant>,
}

/// Runs the mirror until SIGTERM or Ctrl-C.
pub(super) fn run(cluster: &ClusterArgs, args: MirrorArgs) -> anyhow::Result<()> {
    runtime()?.block_on(async { mirror(cluster.clone(), args, output::note, signals::listen()?.shutdown).await })
}

async fn mirror(
    cluster: ClusterArgs,
    mut args: MirrorArgs,
    note: fn(String),
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    // The signed notes name the archive, so it must not depend on the current directory.
    args.archive_to = args.archive_to.map(std::path::absolute).transpose()?;
    if let Some(archive) = &args.archive_to
        && archive.starts_with(std::path::absolute(&args.to)?)
    {
        return Err(Failure::usage("--archive-to is inside the mirror and would free no space").into());
    }

    if let Some(archive) = args.archive_to.as_ref().filter(|archive| !archive.is_dir()) {
        note(format!("meridian: warning: {} does not exist, so old records stay until it does.", archive.display()));
    }

    let followers = Followers::of(cluster, note).await?;
    let client = followers.client();
    let directory = MirrorDirectory::open(&args.to, client.cluster_id());
    let directory = directory.map_err(|error| Failure::configuration(format!("{}: {error}", args.to.display())))?;
    note(format!("Mirroring the audit logs of {} to {}.", client.cluster_id(), args.to.display()));
    let shared = Arc::new(Shared {
        args,
        directory,
        reports: Reports::default(),
        progress: Mutex::default(),
        space: MirrorSpace::default(),
        note,
    });
    let copier = |region: &RegionName| Copier {
        shared: Arc::clone(&shared),
        region: region.clone(),
        mirror: None,
        has_parted: false,
        is_first_page: true,
        reported: None,
        saved_evidence: None,
    };
    let extent = Extent { region: None, gives_up: false, shutdown: shutdown.clone() };
    let following = Arc::clone(&followers).run(extent, copier).inspect(|_| shutdown.cancel());
    Ok(tokio::join!(following, upkeep::run(&shared, &followers, &shutdown)).0?)
}

impl Sink for Copier {
    fn request(&mut self) -> anyhow::Result<TailAuditRequest> {
        let mirror = match self.mirror.take() {
            Some(mirror) => mirror,
            None => {
                block_in_place(|| self.shared.directory.region(&self.region)).map_err(|error| self.explained(error))?
            }
        };
        let known =
            if self.has_parted { block_in_place(|| mirror.landmarks())? } else { Vec::from_iter(mirror.head()) };
        (self.mirror, self.is_first_page) = (Some(mirror), true);
        Ok(TailAuditRequest { resume: resume_after(known), mirror: true, packs: true, ..TailAuditRequest::default() })
    }

    async fn take(&mut self, client: &Client, page: AuditPage) -> anyhow::Result<bool> {
        let position = position_of(&page).context("its version has no mirror; upgrade it")?;
        let mut mirror = self.mirror.take().context("the copy is not open")?;
        if std::mem::take(&mut self.is_first_page) {
            self.has_parted = !self.has_parted && mirror.head().is_some_and(|head| head != position);
            if self.has_parted {
                self.mirror = Some(mirror);
                return Ok(false);
            }
        }
        let lines = self.lines_of(page, &mut mirror)?;
        let before = mirror.folder().map(Path::to_owned).zip(mirror.head());
        block_in_place(|| mirror.add(&lines, self.shared.args.skip_damage)).map_err(|error| self.explained(error))?;
        if let Some(((former, last), folder)) = before.zip(mirror.folder()).filter(|((former, _), now)| former != now) {
            (self.shared.note)(format!(
                "meridian: warning: {} does not continue record {}, with which {} ends. Its records now go to {}.",
                self.region,
                last.sequence,
                former.display(),
                folder.display()
            ));
            self.saved_evidence = None;
        }
        if mirror.head() == Some(position) && is_due(self.reported, REPORT_INTERVAL) {
            self.report(client, &mirror, position.sequence).await;
        }
        self.mirror = Some(mirror);
        Ok(true)
    }
}

impl Copier {
    /// Returns the lines of a page, and applies what it says about the format level.
    fn lines_of(&self, page: AuditPage, mirror: &mut Mirror) -> anyhow::Result<Vec<String>> {
        let mut lines = page.records;
        if !page.packed_records.is_empty() {
            lines = unpack_lines(&page.packed_records).context("it has sent a page that cannot be decompressed")?;
        }
        if page.upkeep_time_ms.is_some() {
            mirror.allow_pieces(self.shared.args.retention());
        }

        let mut progress = self.shared.progress.lock();
        progress.bytes += lines.iter().map(|line| line.len() as u64).sum::<u64>();
        progress.upkeep_time = progress.upkeep_time.max(page.upkeep_time_ms.map(Timestamp::from_millis));
        Ok(lines)
    }

    /// Reports the stored records to the Region, and saves its checkpoints. A failure must not stop the records.
    async fn report(&mut self, client: &Client, mirror: &Mirror, sequence: u64) {
        let (region, wants_evidence) = (&self.region, is_due(self.saved_evidence, EVIDENCE_INTERVAL));
        self.reported = Some(Instant::now());
        let client = client.with_timeout(REPORT_TIMEOUT);
        let Ok(mut audit) = client.audit(region) else { return };
        let volume = block_in_place(|| self.shared.space.report(&self.shared.args.to, region));
        let request = ReportMirrorRequest { sequence, wants_evidence, volume };
        // The Region shows a missing report as a mirror that is behind.
        let answer = client.ask(region, audit.report_mirror(request)).await;
        let Some(answer) = answer.ok().filter(|_| wants_evidence) else { return };
        self.saved_evidence = self.reported;
        if let Err(error) = block_in_place(|| self.shared.reports.save(&client, region, &answer.evidence, mirror)) {
            (self.shared.note)(format!("meridian: the checkpoints of {region} were not saved: {error:#}"));
        }
    }

    fn explained(&self, error: MirrorError) -> anyhow::Error {
        let folder = self.shared.args.to.join(self.region.as_str());
        match error {
            MirrorError::Altered { .. } => {
                anyhow::anyhow!("{error}. Run `meridian audit verify`; --skip-damage lets the mirror continue")
            }
            MirrorError::Damaged => anyhow::anyhow!(
                "{}: {error}. Keep its newest folder elsewhere, and the mirror fetches that log again",
                folder.display()
            ),
            other => anyhow::anyhow!("{}: {other}", folder.display()),
        }
    }
}

fn is_due(last: Option<Instant>, interval: Duration) -> bool {
    last.is_none_or(|last| last.elapsed() >= interval)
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
            let args = MirrorArgs {
                to,
                compress_after: Duration::from_secs(60),
                skip_damage: true,
                archive_to: None,
                expire: true,
                keep_bytes: Some(kms_dev::AUDIT_KEEP_BYTES),
                keep_days: None,
            };
            // Faults are the purpose of such a cluster, so the mirror does not comment on them.
            if let Err(error) = mirror(ClusterArgs::at_port(port), args, drop, stop).await {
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
