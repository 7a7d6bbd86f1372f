//! Opens the places where audit records are, for the reader of `kms-audit`. Everything here blocks.

use super::evidence::{self, Reported};
use super::region;
use super::remote_volume::{Progress, RemoteVolume};
use crate::{Client, ClientError, ErrorKind, Result};
use futures::future::join_all;
use kms_audit::{Catalogue, Check, CheckpointCopy, Days, DiskVolume, Folder, History, LogName, Segment, Tree};
use kms_types::{ClusterId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::runtime::Handle;

/// Where the Regions' own logs are.
#[derive(Clone, Debug, Default)]
pub enum OwnLogs {
    /// They are not read.
    #[default]
    None,
    /// The running Regions have them. The runtime is the client's.
    Running(Client, Handle),
    /// In the directory of a development cluster or of one of its Regions, or in a node's data directory.
    Files(PathBuf),
}

/// The places that a command reads.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The Regions' own logs.
    pub own: OwnLogs,
    /// The directory of a mirror.
    pub mirror: Option<PathBuf>,
    /// Archives of Regions or mirrors, or copies of them.
    pub archives: Vec<PathBuf>,
    /// The cluster, if no file names it, or the folders have several.
    pub cluster: Option<ClusterId>,
}

/// What was opened, and what was not.
#[derive(Debug)]
pub struct Opened<T> {
    /// The logs that can be read.
    pub logs: T,
    /// The Regions that have not answered. Their copies are among the logs.
    pub unanswered: Vec<(RegionName, ClientError)>,
    /// Sentences for the operator.
    pub remarks: Vec<String>,
}

impl Sources {
    /// Returns the history of each Region, or of `only` one, from a time on. Archived segments are also looked for at the
    /// paths in the notes of data directories and of the mirror.
    ///
    /// # Errors
    /// When a folder cannot be read, or has no log of the cluster. A Region that does not answer is no error.
    pub fn histories(&self, only: Option<&str>, from: Option<Timestamp>) -> Result<Opened<Vec<Arc<History>>>> {
        let is_wanted = |region: &RegionName| only.is_none_or(|only| only == region.as_str());
        let mut opened = Opened { logs: Vec::new(), unanswered: Vec::new(), remarks: Vec::new() };

        // The Regions come before the archives, which then have every segment that has left a log meanwhile.
        let mut running = BTreeMap::new();
        if let OwnLogs::Running(client, runtime) = &self.own {
            let regions: Vec<RegionName> = client.regions().filter(|region| is_wanted(region)).cloned().collect();
            let asking = client.clone();
            let asked = regions.clone();
            let extents =
                async move { join_all(asked.iter().map(|region| region::describe(&asking, region, from))).await };

            for (region, extent) in regions.into_iter().zip(region::wait(runtime, extents)?) {
                match extent.map(|extent| region::source(client, &region, runtime, extent)) {
                    Ok(source) => drop(running.insert(LogName::new(client.cluster_id().clone(), region), source)),
                    Err(error) => opened.unanswered.push((region, error)),
                }
            }
        }

        let (mut logs, known) = self.data_directories(&mut opened.remarks)?;
        let mut mirrored = self.mirror_folders()?;
        logs.iter_mut().chain(&mut mirrored).for_each(|folder| folder.follows_notes = true);
        let (found, _) = self.with_archives(mirrored, known.as_ref())?;
        let catalogue = Catalogue::of(logs, found, self.roots());
        opened.remarks.extend(catalogue.faults().map(|(_, fault)| fault));

        let names: BTreeSet<LogName> = catalogue.names().into_iter().chain(running.keys().cloned()).collect();
        for log in names.into_iter().filter(|log| is_wanted(log.region())) {
            opened.logs.push(Arc::new(catalogue.history(&log, running.remove(&log), from)?));
        }
        if let (Some(only), OwnLogs::Running(client, _), true) = (only, &self.own, opened.logs.is_empty()) {
            client.known(only)?;
        }
        Ok(opened)
    }

    /// Verifies the copies, and lists the Regions' own logs for verification. An archive must be complete for the days.
    ///
    /// # Errors
    /// When no Region answers or one stops to, and as for [`Self::histories`].
    pub fn check(&self, days: Days, progress: &Progress) -> Result<Opened<Check>> {
        if days.from.zip(days.to).is_some_and(|(from, to)| from > to) {
            return Err(ClientError::new(ErrorKind::InvalidArgument, "--from is after --to"));
        }
        let mut remarks = Vec::new();
        let mut unanswered = Vec::new();

        // The mirror and the checkpoints come first, so that the logs have every record that they name.
        let mirrored = self.mirror_folders()?;
        let (mut logs, mut known) = self.data_directories(&mut remarks)?;
        if let OwnLogs::Running(client, runtime) = &self.own {
            let asking = client.clone();
            let reported: Reported = region::wait(runtime, async move { evidence::ask(&asking).await })??;
            for region in reported.answered {
                let volume = RemoteVolume::list(client, &region, runtime, Arc::clone(progress))?;
                logs.push(Folder::of_region(Arc::new(volume), LogName::new(client.cluster_id().clone(), region))?);
            }
            (known, unanswered) = (Some(reported.copy), reported.unanswered);
            remarks.extend(reported.remarks);
        }

        let (found, cluster) = self.with_archives(mirrored, known.as_ref())?;
        if let OwnLogs::Files(_) = self.own {
            // A copy of an archive is checked alone. The original at the noted path must not make up for what it lacks.
            let is_copied = |log: &LogName| {
                !self.archives.is_empty() && found.iter().any(|it| it.is_archive() && it.files.log() == log)
            };
            logs.iter_mut().for_each(|log| log.follows_notes = !is_copied(log.files.log()));
        }
        let catalogue = Catalogue::of(logs, found, self.roots());
        let check = Check::of(&catalogue, cluster, known, days, !self.archives.is_empty())?;
        Ok(Opened { logs: check, unanswered, remarks })
    }

    /// Lists some segments of a Region's log in one directory for verification. They must be all from the first to the last.
    ///
    /// # Errors
    /// When others are between them, nothing names their cluster, or a file cannot be read.
    pub fn check_segments(&self, directory: &Path, region: &RegionName, segments: &[Segment]) -> Result<Opened<Check>> {
        let usage = |text: &str| ClientError::new(ErrorKind::InvalidArgument, text);
        let tree = tree(directory);
        let cluster = self.cluster.clone().or(read_evidence(directory)?.map(|copy| copy.cluster_id));
        let cluster = cluster.ok_or_else(|| no_evidence(directory))?;
        let folders = Folder::of_directory(&tree, directory, &cluster)?;
        let folder = folders.into_iter().find(|folder| folder.files.log().region() == region);
        let (mut folder, (first, last)) =
            folder.zip(segments.first().zip(segments.last())).ok_or_else(|| usage("name a file"))?;

        let own = folder.files.segments().to_vec();
        if own.iter().filter(|segment| (first..=last).contains(segment)).ne(segments) {
            return Err(usage("also name all files between the first and the last one"));
        }
        let remarks = if own.last() == Some(last) { remark_on_journal(&folder)? } else { None };

        folder.follows_notes = true;
        let (found, _) = self.with_archives(Vec::new(), Some(&CheckpointCopy::new(cluster)))?;
        let joined = Catalogue::of(vec![folder], found, self.roots()).logs.pop().ok_or_else(|| usage("name a file"))?;
        let check = Check::of_segments(&joined, &own, (*first, *last))?;
        Ok(Opened { logs: check, unanswered: Vec::new(), remarks: remarks.into_iter().collect() })
    }

    /// Returns whether the archives have a log of another cluster, and none of this one.
    ///
    /// # Errors
    /// When a folder cannot be read.
    pub fn is_of_other_cluster(&self, cluster: &ClusterId) -> Result<bool> {
        let mut clusters = BTreeSet::new();
        for archive in &self.archives {
            clusters.extend(self.find("archive", archive)?.iter().map(|folder| folder.files.log().cluster().clone()));
        }
        Ok(!clusters.is_empty() && !clusters.contains(cluster))
    }

    /// Lists the logs in the data directories, with what the Regions have noted beside them.
    fn data_directories(&self, remarks: &mut Vec<String>) -> Result<(Vec<Folder>, Option<CheckpointCopy>)> {
        let OwnLogs::Files(root) = &self.own else { return Ok((Vec::new(), None)) };
        let mut directories: Vec<PathBuf> =
            [root.join("audit"), root.join("data/audit")].into_iter().filter(|path| path.is_dir()).collect();
        if directories.is_empty()
            && let Ok(entries) = std::fs::read_dir(root)
        {
            let below = entries.filter_map(io::Result::ok).map(|entry| entry.path().join("data/audit"));
            directories.extend(below.filter(|path| path.is_dir()));
            directories.sort();
        }

        let mut logs = Vec::new();
        let mut known: Option<CheckpointCopy> = None;
        for directory in directories {
            let copy = read_evidence(&directory)?.ok_or_else(|| no_evidence(&directory))?;
            for log in Folder::of_directory(&tree(&directory), &directory, &copy.cluster_id)? {
                remarks.extend(remark_on_journal(&log)?);
                logs.push(log);
            }
            match &mut known {
                Some(known) => known.merge(copy),
                None => known = Some(copy),
            }
        }

        if logs.is_empty() {
            return Err(ClientError::unavailable(format!("there is no audit log in {}", root.display())));
        }
        Ok((logs, known))
    }

    fn mirror_folders(&self) -> Result<Vec<Folder>> {
        let Some(mirror) = &self.mirror else { return Ok(Vec::new()) };
        let found = self.find("mirror", mirror)?;
        if found.is_empty() {
            return Err(ClientError::unavailable(format!("the mirror {} has no audit log", mirror.display())));
        }
        Ok(found)
    }

    /// Adds the archives' folders to the mirror's. Returns those of the cluster, and the cluster.
    fn with_archives(&self, mirrored: Vec<Folder>, known: Option<&CheckpointCopy>) -> Result<(Vec<Folder>, ClusterId)> {
        let mut groups = Vec::from_iter(self.mirror.as_ref().map(|mirror| (mirror, mirrored)));
        for archive in &self.archives {
            groups.push((archive, self.find("archive", archive)?));
        }
        let cluster_of = |folder: &Folder| folder.files.log().cluster().clone();

        let mut clusters: BTreeSet<ClusterId> =
            known.map(|known| &known.cluster_id).or(self.named_cluster()).cloned().into_iter().collect();
        if clusters.is_empty() {
            clusters.extend(groups.iter().flat_map(|(_, folders)| folders).map(cluster_of));
        }
        let cluster = match (clusters.pop_first(), clusters.first()) {
            (Some(cluster), None) => cluster,
            (Some(one), Some(other)) => {
                return Err(ClientError::failed(format!(
                    "the folders have logs of the clusters {one} and {other}; name those of one"
                )));
            }
            (None, _) => {
                let paths: Vec<String> = self.archives.iter().map(|archive| archive.display().to_string()).collect();
                return Err(ClientError::unavailable(format!("there is no audit log in {}", paths.join(" or "))));
            }
        };

        let mut found: Vec<Folder> = Vec::new();
        for (path, folders) in groups {
            let (ours, others): (Vec<Folder>, Vec<Folder>) =
                folders.into_iter().partition(|folder| cluster_of(folder) == cluster);
            if ours.is_empty()
                && let Some(other) = others.first()
            {
                let text =
                    format!("{} has the logs of the cluster {}, not of {cluster}", path.display(), cluster_of(other));
                return Err(ClientError::new(ErrorKind::InvalidArgument, text));
            }
            for folder in ours {
                if !found.iter().any(|known| known.path == folder.path && known.files.log() == folder.files.log()) {
                    found.push(folder);
                }
            }
        }
        Ok((found, cluster))
    }

    fn named_cluster(&self) -> Option<&ClusterId> {
        match &self.own {
            OwnLogs::Running(client, _) => Some(client.cluster_id()),
            OwnLogs::None | OwnLogs::Files(_) => self.cluster.as_ref(),
        }
    }

    fn find(&self, kind: &str, directory: &Path) -> Result<Vec<Folder>> {
        // A folder is known by the last parts of its path.
        let found =
            std::path::absolute(directory).and_then(|path| Folder::find(&tree(&path), &path, self.named_cluster()));
        found.map_err(|error| {
            let text = format!("the {kind} {} cannot be read: {error}", directory.display());
            ClientError::new(if kind == "mirror" { ErrorKind::Unavailable } else { ErrorKind::Failed }, text)
        })
    }

    fn roots(&self) -> Vec<Arc<dyn Tree>> {
        self.archives.iter().map(|archive| tree(archive)).collect()
    }
}

/// Reads the keys and checkpoints in a directory; `None` if it has no such file.
///
/// # Errors
/// When the file is damaged or cannot be read.
pub fn read_evidence(directory: &Path) -> Result<Option<CheckpointCopy>> {
    let read = CheckpointCopy::read(&DiskVolume::new(directory.to_owned()));
    read.map_err(|error| ClientError::failed(format!("{}: {error}", directory.display())))
}

fn tree(directory: &Path) -> Arc<dyn Tree> {
    Arc::new(DiskVolume::new(directory.to_owned()))
}

fn no_evidence(directory: &Path) -> ClientError {
    ClientError::unavailable(format!(
        "{} has no {}, which names the cluster and its keys; copy it from a Region, or give --cluster-id",
        directory.display(),
        CheckpointCopy::FILE
    ))
}

fn remark_on_journal(log: &Folder) -> io::Result<Option<String>> {
    Ok(log.only_in_journal()?.map(|journaled| {
        format!(
            "{}: the day's file lacks the last records up to {journaled}, as after a power cut. The journal has them: start \
             the Region to complete the file",
            log.files.log().region()
        )
    }))
}
