//! Finds the logs, and the evidence about them besides their files.

use super::mirrored::Checked;
use super::progress::Progress;
use super::remote::RemoteVolume;
use crate::cli::cluster::none_running;
use crate::cli::evidence::{self, Reported};
use crate::cli::runtime;
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use clap::Args;
use kms_audit::{
    Day, DeclaredBreak, DiskVolume, Excerpt, Filter, LogFiles, LogName, Piece, Report, SignedArchiveNote,
    SignedCheckpoint, Start, archive_notes, ended_by, tail,
};
use kms_client::Client;
use kms_dev::runtime_file;
use kms_node::checkpoint_copy::CheckpointCopy;
use kms_types::{ClusterId, RegionName};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The options that determine which logs are read.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) data_dir: Option<PathBuf>,
    pub(super) port: u16,
    /// Folders with archived pieces, in addition to those in their notes.
    pub(super) archives: Vec<PathBuf>,
}

/// The logs of a cluster, and the copies of keys and checkpoints beside them.
#[derive(Debug)]
pub(super) struct Logs {
    pub(super) logs: Vec<Excerpt>,
    pub(super) copy: CheckpointCopy,
    /// The break that ended the log, if the files belong to a former log.
    pub(super) ended_by: Option<DeclaredBreak>,
    /// Whether only a range of days was asked for.
    pub(super) is_range: bool,
    /// Members that have not sent their logs, with the reason.
    pub(super) unanswered: Vec<(RegionName, Failure)>,
    /// The results for the copies in a mirror.
    pub(super) mirror: Checked,
    progress: Option<Arc<Progress>>,
}

/// The options that select days.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct DaysArgs {
    /// First day to check, in UTC, such as 2026-11-28.
    #[arg(long, value_name = "DAY", value_parser = day)]
    from: Option<Day>,
    /// Last day to check.
    #[arg(long, value_name = "DAY", value_parser = day)]
    to: Option<Day>,
}

impl DaysArgs {
    /// Leaves out the days of a log that are not asked for.
    pub(super) fn limit(self, log: &mut Excerpt) -> anyhow::Result<()> {
        if self.from.zip(self.to).is_some_and(|(from, to)| from > to) {
            return Err(Failure::usage("--from is after --to").into());
        }
        if self.from.is_some() || self.to.is_some() {
            log.limit(self.from, self.to)?;
        }
        Ok(())
    }
}

fn day(text: &str) -> Result<Day, &'static str> {
    Day::parse(text).ok_or("must be a day such as 2026-11-28")
}

/// Returns a log from its origin on, with the checkpoints and breaks that `copy` has of it.
pub(super) fn whole(files: LogFiles, archived: Vec<SignedArchiveNote>, copy: &CheckpointCopy) -> Excerpt {
    let own = copy.checkpoints.iter().filter(|signed| signed.checkpoint.log == *files.log());
    let mut checkpoints: Vec<SignedCheckpoint> = own.cloned().collect();
    checkpoints.sort_by_key(|signed| (signed.checkpoint.head, signed.countersignatures.len()));
    // Keeps the copy of a checkpoint with the most countersignatures.
    checkpoints.reverse();
    checkpoints.dedup_by_key(|signed| signed.checkpoint.head);
    checkpoints.reverse();
    Excerpt { breaks: copy.breaks_of(files.log()), files, start: Start::Origin, end: None, checkpoints, archived }
}

impl Logs {
    fn new(logs: Vec<Excerpt>, copy: CheckpointCopy) -> Self {
        Self {
            logs,
            copy,
            ended_by: None,
            is_range: false,
            unanswered: Vec::new(),
            mirror: Checked::default(),
            progress: None,
        }
    }

    /// Returns the logs of the running Regions. `archives` are folders on this machine.
    ///
    /// # Errors
    /// Fails when no Region answers, or one stops to.
    pub(super) fn of_cluster(client: &Client, archives: &[PathBuf]) -> anyhow::Result<Self> {
        // The checkpoints come first, so that the logs have every record that they name.
        let Reported { copy, answered, unanswered } = runtime()?.block_on(evidence::ask(client))?;
        let (mut logs, progress) = (Vec::new(), Arc::new(Progress::new()));
        for region in answered {
            let volume = RemoteVolume::list(client, &region, &progress)?;
            let name = LogName::new(client.cluster_id().clone(), region);
            let archived = archive_notes(&volume, &name)?;
            let files = with_named_archives(LogFiles::of(Arc::new(volume), name)?, &archived, archives)?;
            logs.push(whole(files, archived, &copy));
        }
        Ok(Self { unanswered, progress: Some(progress), ..Self::new(logs, copy) })
    }

    /// Leaves out the days that are not asked for.
    ///
    /// # Errors
    /// Fails when the range is empty, or a file cannot be read.
    pub(super) fn limited(mut self, days: DaysArgs) -> anyhow::Result<Self> {
        self.is_range = days.from.is_some() || days.to.is_some();
        self.logs.iter_mut().try_for_each(|log| days.limit(log))?;
        Ok(self)
    }

    /// Ends the display of progress, before the result is printed.
    pub(super) fn end_progress(&self) {
        self.progress.iter().for_each(|progress| progress.end());
    }

    /// Returns the outcome of a check without findings.
    ///
    /// # Errors
    /// Fails if the log of a member was not read, or the range of days has no record.
    pub(super) fn outcome(&self, reports: &[Report]) -> Result<(), Failure> {
        if let Some((_, first)) = self.unanswered.first() {
            let regions: Vec<&str> = self.unanswered.iter().map(|(region, _)| region.as_str()).collect();
            return Err(Failure::new(first.exit(), format!("these logs were not checked: {}", regions.join(", "))));
        }
        if self.is_range && reports.iter().all(|report| report.records == 0) && !self.mirror.has_records() {
            return Err(Failure::unavailable("no record of these days was read"));
        }
        Ok(())
    }
}

impl Source {
    /// Finds the logs.
    ///
    /// # Errors
    /// Fails if there are none, or if the files beside them cannot be read.
    pub(super) fn logs(&self) -> anyhow::Result<Logs> {
        let root = match &self.data_dir {
            Some(directory) => directory.clone(),
            None => runtime_file::read(self.port)?.ok_or_else(|| none_running(self.port))?.data_dir,
        };
        let mut directories: Vec<PathBuf> =
            [root.join("audit"), root.join("data/audit")].into_iter().filter(|path| path.is_dir()).collect();
        if directories.is_empty()
            && let Ok(entries) = std::fs::read_dir(&root)
        {
            let below = entries.filter_map(Result::ok).map(|entry| entry.path().join("data/audit"));
            directories.extend(below.filter(|path| path.is_dir()));
            directories.sort();
        }
        let (mut logs, mut known) = (Vec::new(), None::<CheckpointCopy>);
        for directory in directories {
            let copy = CheckpointCopy::read(&directory)?.ok_or_else(|| no_copy(&directory))?;
            let regions = regions_of(&directory)?;
            for region in regions {
                let name = LogName::new(copy.cluster_id.clone(), region);
                let files = LogFiles::of(Arc::new(DiskVolume::new(directory.clone())), name)?;
                let archived = archive_notes(&DiskVolume::new(directory.clone()), files.log())?;
                let files = with_archives(files, &archived, &self.archives)?;
                warn_if_incomplete(&files)?;
                logs.push((files, archived));
            }
            match &mut known {
                Some(known) => known.merge(copy),
                None => known = Some(copy),
            }
        }
        let Some(copy) = known.filter(|_| !logs.is_empty()) else {
            return Err(Failure::unavailable(format!("there is no audit log in {}", root.display())).into());
        };
        // All copies have been compared by now.
        let logs = logs.into_iter().map(|(files, archived)| whole(files, archived, &copy)).collect();
        Ok(Logs::new(logs, copy))
    }
}

/// Prints a warning if the last file lacks records that the journal has.
fn warn_if_incomplete(files: &LogFiles) -> std::io::Result<()> {
    // The journal comes first, because a running Region writes each record to the day's file before.
    let Some(journaled) = files.last_journaled()? else { return Ok(()) };
    let last = tail(files, &Filter::default(), 1)?.last().map(|found| found.event.head.sequence);
    if last < Some(journaled) {
        output::note(format_args!(
            "{}: the day's file lacks the last records up to {journaled}, as after a power cut. The journal has them: \
             start the Region to complete the file",
            files.log().region()
        ));
    }
    Ok(())
}

/// Adds the archived pieces in these folders.
fn with_named_archives(
    mut files: LogFiles,
    notes: &[SignedArchiveNote],
    archives: &[PathBuf],
) -> anyhow::Result<LogFiles> {
    for archive in archives {
        std::fs::read_dir(archive).with_context(|| format!("the archive {}", archive.display()))?;
        files = files.with_folders(notes, |signed| signed.folder_in(archive));
    }
    Ok(files)
}

/// Adds the archived pieces in these folders and in those of their notes.
fn with_archives(files: LogFiles, notes: &[SignedArchiveNote], archives: &[PathBuf]) -> anyhow::Result<LogFiles> {
    with_named_archives(files.with_folders(notes, |signed| PathBuf::from(&signed.note.place)), notes, archives)
}

/// Returns the log of some files in one directory. Files from the middle of a log are verified from their first record
/// on.
///
/// # Errors
/// Fails if the files do not have the names of one Region's log, or if the cluster is unknown.
pub(super) fn of_files(files: &[PathBuf], cluster_id: Option<&str>, archives: &[PathBuf]) -> anyhow::Result<Logs> {
    let mut named = BTreeSet::new();
    let mut directories = BTreeSet::new();
    for file in files {
        if !file.is_file() {
            return Err(Failure::unavailable(format!("{} is no file", file.display())).into());
        }
        let name = file.file_name().and_then(|name| name.to_str()).and_then(Piece::of_file);
        named.insert(name.ok_or_else(|| {
            Failure::usage(format!("{} is not named like an audit log: audit-REGION-DAY.jsonl", file.display()))
        })?);
        let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        directories.insert(parent.to_path_buf());
    }
    let regions: BTreeSet<&RegionName> = named.iter().map(|(region, _)| region).collect();
    let (Some(directory), 1, 1) = (directories.first(), directories.len(), regions.len()) else {
        return Err(Failure::usage("name files of one Region in one directory, or use --data-dir").into());
    };
    let pieces: Vec<Piece> = named.iter().map(|(_, piece)| *piece).collect();
    let copy = CheckpointCopy::read(directory)?;
    let cluster = match (cluster_id, &copy) {
        (Some(given), _) => ClusterId::parse(given)?,
        (None, Some(known)) => known.cluster_id.clone(),
        (None, None) => return Err(no_copy(directory).into()),
    };
    let region = named.first().map(|(region, _)| region.clone()).ok_or_else(|| Failure::usage("name a file"))?;
    let all = LogFiles::of(Arc::new(DiskVolume::new(directory.clone())), LogName::new(cluster.clone(), region))?;
    let (Some(first), Some(last)) = (pieces.first().copied(), pieces.last().copied()) else {
        return Err(Failure::usage("name a file").into());
    };
    let files = all.clone().only(|piece| (first..=last).contains(&piece));
    if files.pieces() != pieces {
        return Err(Failure::usage("also name all files between the first and the last one").into());
    }
    let is_first = all.pieces().first() == Some(&first);
    let mut archived = archive_notes(&DiskVolume::new(directory.clone()), files.log())?;
    let mut copy = copy.unwrap_or_else(|| CheckpointCopy::new(cluster));
    let mut start = if is_first { Start::Origin } else { Start::Anywhere };
    if all.pieces().last() != Some(&last) {
        // Evidence about later records must not count as missing records of these files.
        copy.checkpoints.clear();
        copy.breaks.clear();
        if !archived.is_empty() {
            start = Start::Anywhere;
        }
    }
    if start == Start::Anywhere {
        archived.clear();
    }
    let files = with_archives(files, &archived, archives)?;
    if all.pieces().last() == Some(&last) {
        warn_if_incomplete(&files)?;
    }
    let mut breaks = copy.breaks_of(files.log());
    let end = ended_by(&files, &breaks, &copy.checkpoints)?;
    let ended_by = end.and_then(|at| breaks.split_off(at).into_iter().next());
    if let Some(end) = &ended_by {
        copy.checkpoints.retain(|signed| signed.checkpoint.control_log_index < end.index);
    }
    let log = Excerpt { start, breaks, ..whole(files, archived, &copy) };
    Ok(Logs { ended_by, ..Logs::new(vec![log], copy) })
}

fn no_copy(directory: &Path) -> Failure {
    Failure::unavailable(format!(
        "{} has no {}, which names the cluster and its keys; copy it from a Region, or give --cluster-id",
        directory.display(),
        kms_node::checkpoint_copy::FILE
    ))
}

fn regions_of(directory: &Path) -> anyhow::Result<BTreeSet<RegionName>> {
    let mut regions = BTreeSet::new();
    for entry in std::fs::read_dir(directory)? {
        if let Some((region, _)) = entry?.file_name().to_str().and_then(Piece::of_file) {
            regions.insert(region);
        }
    }
    // A log without any daily file still has its head file.
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let region = name.to_str().and_then(|name| name.strip_prefix("audit-")?.strip_suffix(".head"));
        regions.extend(region.and_then(|region| RegionName::parse(region).ok()));
    }
    Ok(regions)
}
