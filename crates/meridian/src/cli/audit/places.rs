//! Finds the logs, and the evidence about them besides their files.

use crate::cli::cluster::none_running;
use crate::dev::runtime_file;
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use kms_audit::{
    Day, DeclaredBreak, DiskVolume, Filter, LogFiles, LogName, SignedArchiveNote, SignedCheckpoint, Start,
    archive_notes, ended_by, tail,
};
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
    /// Folders with archived days, in addition to those in their notes.
    pub(super) archives: Vec<PathBuf>,
}

/// The logs of a cluster, and the copies of keys and checkpoints beside them.
#[derive(Debug)]
pub(super) struct Logs {
    pub(super) logs: Vec<Log>,
    pub(super) copy: CheckpointCopy,
}

/// One Region's log.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) files: LogFiles,
    pub(super) start: Start,
    /// Breaks that its Region has declared, oldest first.
    pub(super) breaks: Vec<DeclaredBreak>,
    /// The break that ended the log, if the files belong to a former log.
    pub(super) ended_by: Option<DeclaredBreak>,
    /// Notes of days that were moved elsewhere.
    pub(super) archived: Vec<SignedArchiveNote>,
}

impl Log {
    /// Returns the last archived day that is not among the files, with the folder in its note.
    pub(super) fn last_unread(&self) -> Option<(Day, &str)> {
        let moved = self
            .archived
            .iter()
            .flat_map(|signed| signed.note.days.iter().map(|archived| (archived.day, signed.note.place.as_str())));
        moved.filter(|(day, _)| !self.files.days().contains(day)).max()
    }
}

impl Logs {
    /// Returns the checkpoints of one log in ascending order.
    pub(super) fn checkpoints_of(&self, log: &LogName) -> Vec<SignedCheckpoint> {
        let own = self.copy.checkpoints.iter().filter(|signed| signed.checkpoint.log == *log);
        let mut own: Vec<SignedCheckpoint> = own.cloned().collect();
        own.sort_by_key(|signed| (signed.checkpoint.head, signed.countersignatures.len()));
        // Keeps the copy of a checkpoint with the most countersignatures.
        own.reverse();
        own.dedup_by_key(|signed| signed.checkpoint.head);
        own.reverse();
        own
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
                logs.push(Log { files, start: Start::Origin, breaks: Vec::new(), ended_by: None, archived });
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
        for log in &mut logs {
            log.breaks = copy.breaks_of(log.files.log());
            warn_if_incomplete(&log.files)?;
        }
        Ok(Logs { logs, copy })
    }
}

/// Prints a warning if the last day's file lacks records that the journal has.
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

/// Adds the archived days in these folders and in those of their notes.
fn with_archives(mut files: LogFiles, notes: &[SignedArchiveNote], archives: &[PathBuf]) -> anyhow::Result<LogFiles> {
    for folder in archives {
        let named = || format!("the archive {}", folder.display());
        files = files.with_archive(Arc::new(DiskVolume::new(folder.clone())), notes).with_context(named)?;
    }
    let noted: BTreeSet<PathBuf> = notes.iter().map(|signed| PathBuf::from(&signed.note.place)).collect();
    for folder in noted {
        // The folder may be on another machine or not mounted. Verification uses the notes then.
        if let Ok(more) = files.clone().with_archive(Arc::new(DiskVolume::new(folder)), notes) {
            files = more;
        }
    }
    Ok(files)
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
        let name = file.file_name().and_then(|name| name.to_str()).and_then(parse_name);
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
    let days: Vec<Day> = named.iter().map(|(_, day)| *day).collect();
    let copy = CheckpointCopy::read(directory)?;
    let cluster = match (cluster_id, &copy) {
        (Some(given), _) => ClusterId::parse(given)?,
        (None, Some(known)) => known.cluster_id.clone(),
        (None, None) => return Err(no_copy(directory).into()),
    };
    let region = named.first().map(|(region, _)| region.clone()).ok_or_else(|| Failure::usage("name a file"))?;
    let all = LogFiles::of(Arc::new(DiskVolume::new(directory.clone())), LogName::new(cluster.clone(), region))?;
    let (Some(first), Some(last)) = (days.first().copied(), days.last().copied()) else {
        return Err(Failure::usage("name a file").into());
    };
    let files = all.clone().starting(first).ending(last);
    if files.days() != days {
        return Err(Failure::usage("also name all files between the first and the last day").into());
    }
    let is_first = all.days().first() == Some(&first);
    let mut archived = archive_notes(&DiskVolume::new(directory.clone()), files.log())?;
    let mut copy = copy.unwrap_or_else(|| CheckpointCopy::new(cluster));
    let mut start = if is_first { Start::Origin } else { Start::Anywhere };
    if all.days().last() != Some(&last) {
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
    warn_if_incomplete(&files)?;
    let mut breaks = copy.breaks_of(files.log());
    let end = ended_by(&files, &breaks, &copy.checkpoints)?;
    let ended_by = end.and_then(|at| breaks.split_off(at).into_iter().next());
    if let Some(end) = &ended_by {
        copy.checkpoints.retain(|signed| signed.checkpoint.control_log_index < end.index);
    }
    Ok(Logs { logs: vec![Log { files, start, breaks, ended_by, archived }], copy })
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
        if let Some((region, _)) = entry?.file_name().to_str().and_then(parse_name) {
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

/// Parses Region and day in the name of a file.
fn parse_name(name: &str) -> Option<(RegionName, Day)> {
    let rest = name.strip_prefix("audit-")?;
    let rest = rest.strip_suffix(".gz").unwrap_or(rest).strip_suffix(".jsonl")?;
    let at = rest.len().checked_sub("2026-11-28".len())?;
    let (region, day) = (rest.get(..at)?.strip_suffix('-')?, rest.get(at..)?);
    Some((RegionName::parse(region).ok()?, Day::parse(day)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_contain_region_and_day() {
        for name in ["audit-eu-west-1-2026-11-28.jsonl", "audit-eu-west-1-2026-11-28.jsonl.gz"] {
            let (region, day) = parse_name(name).unwrap();
            assert_eq!((region.as_str(), day.to_string().as_str()), ("eu-west-1", "2026-11-28"));
        }
        for other in ["audit-eu-west-1.head", "audit--2026-11-28.jsonl", "audit-eu-west-1-2026-13-28.jsonl", "x.jsonl"]
        {
            assert_eq!(parse_name(other), None, "{other}");
        }
    }
}
