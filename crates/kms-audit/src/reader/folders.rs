//! Finds the folders of data directories, mirrors and archives, and joins those that have parts of one chain.

use super::{Extent, History, Source};
use crate::archive::layout::{CLUSTER_FILE, folder_in_place, is_former_folder, listed_folders, number_of};
use crate::archive::{Keeper, read_notes};
use crate::log_files::{ArchiveFolder, Archives, names, unless_missing};
use crate::writer::head_note::HeadFile;
use crate::{CheckpointCopy, Day, Filter, Head, LogFiles, LogName, Segment, SignedArchiveNote, Tree, Volume, tail};
use kms_types::{ClusterId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Most levels of other directories above an archive, as in `var/archive/meridian`.
const ENCLOSING_MAX: usize = 3;

/// The files of one log in one directory.
#[derive(Clone, Debug)]
pub struct Folder {
    /// The directory.
    pub path: PathBuf,
    /// The files. In a catalogue they include the archived segments that were found.
    pub files: LogFiles,
    /// The notes of removed segments. Their signatures are not checked.
    pub notes: Vec<SignedArchiveNote>,
    /// The keys and checkpoints beside the files.
    pub evidence: Option<CheckpointCopy>,
    /// Whether archived segments are also looked for at the paths in their notes.
    pub follows_notes: bool,
    /// Whether a Region or a mirror writes the log here. Otherwise the folder is part of an archive.
    pub(super) is_written: bool,
    /// The last record that was stored here, with the day of its file.
    pub(super) stored: Option<(Head, Day)>,
    /// Its damaged files other than segments.
    pub(super) faults: Vec<String>,
}

/// Everything that a command reads from files.
#[derive(Debug, Default)]
pub struct Catalogue {
    /// The Regions' own logs.
    pub logs: Vec<Folder>,
    /// The other chains: the copies of mirrors, and archived segments that no log or copy accounts for.
    pub copies: Vec<Folder>,
    /// Every folder of the mirrors and archives, as it was found.
    pub(super) found: Vec<Folder>,
    /// The directories of the archives.
    roots: Vec<Arc<dyn Tree>>,
}

impl Folder {
    /// Lists the log of a running Region, whose directory `volume` shows.
    ///
    /// # Errors
    /// When the Region does not answer.
    pub fn of_region(volume: Arc<dyn Volume>, log: LogName) -> io::Result<Self> {
        let files = LogFiles::of(volume, log)?;
        let mut faults = Vec::new();
        let notes = notes_of(&files, &mut faults)?;
        let path = PathBuf::new();
        Ok(Self { path, files, notes, evidence: None, follows_notes: false, is_written: true, stored: None, faults })
    }

    /// Lists the logs of a cluster in one directory, such as a node's.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn of_directory(directory: &Arc<dyn Tree>, path: &Path, cluster: &ClusterId) -> io::Result<Vec<Self>> {
        let mut found = Vec::new();
        let names = directory.names()?;
        for region in names.iter().filter_map(|name| names::region_of(name)).collect::<BTreeSet<_>>() {
            let log = LogName::new(cluster.clone(), region);
            found.push(Self::read(directory, path, log, Keeper::Region)?);
        }
        Ok(found)
    }

    /// Finds the folders of a mirror or an archive of any version, or of a part of one. `cluster` applies to folders in
    /// which no file names their cluster.
    ///
    /// # Errors
    /// When a directory cannot be read, or nothing names the cluster of a folder.
    pub fn find(root: &Arc<dyn Tree>, path: &Path, cluster: Option<&ClusterId>) -> io::Result<Vec<Self>> {
        Self::find_within(root, path, cluster, ENCLOSING_MAX)
    }

    fn find_within(
        root: &Arc<dyn Tree>,
        path: &Path,
        cluster: Option<&ClusterId>,
        depth: usize,
    ) -> io::Result<Vec<Self>> {
        let mut found = Vec::new();
        let named = read_cluster(&**root)?;
        Self::find_below(root, path, named.as_ref().or(cluster), 2, &mut found)?;

        // A copy of a whole bucket has its archives further down.
        if found.is_empty() && depth > 0 {
            for name in root.names()?.into_iter().collect::<BTreeSet<_>>() {
                let below = root.folder(&name);
                if below.names().is_ok() {
                    found.extend(Self::find_within(&below, &path.join(name), cluster, depth - 1)?);
                }
            }
        }
        Ok(found)
    }

    /// Returns whether the folder is part of an archive. Otherwise a Region or a mirror writes it.
    #[must_use]
    pub const fn is_archive(&self) -> bool {
        !self.is_written
    }

    fn find_below(
        directory: &Arc<dyn Tree>,
        path: &Path,
        cluster: Option<&ClusterId>,
        depth: usize,
        found: &mut Vec<Self>,
    ) -> io::Result<()> {
        let mut names = directory.names()?;
        names.sort_by_key(|name| (number_of(name), name.clone()));

        for region in names.iter().filter_map(|name| names::region_of(name)).collect::<BTreeSet<_>>() {
            // Any reader of the log can have a mirror's note signed, so it must not count beside the Region's own.
            let keeper = if names.contains(&names::notes_file(&region, Keeper::Region)) {
                Keeper::Region
            } else {
                Keeper::Mirror
            };
            let Some(cluster) = cluster_of(&**directory, &region, keeper).or_else(|| cluster.cloned()) else {
                let text =
                    format!("{} has no note and no {}, which name its cluster", path.display(), CheckpointCopy::FILE);
                return Err(io::Error::other(text));
            };
            found.push(Self::read(directory, path, LogName::new(cluster, region), keeper)?);
        }

        for name in names.iter().filter(|name| depth > 0 && may_be_folder(name)) {
            let below = Self::find_below(&directory.folder(name), &path.join(name), cluster, depth - 1, found);
            if !below.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotADirectory) {
                below?;
            }
        }
        Ok(())
    }

    /// The order keeps a running writer from causing a gap: it stores a record before its head, and a note before it removes
    /// the segments.
    fn read(directory: &Arc<dyn Tree>, path: &Path, log: LogName, keeper: Keeper) -> io::Result<Self> {
        let mut faults = Vec::new();
        let evidence = unless_damaged(CheckpointCopy::read(&**directory), &mut faults)?.flatten();
        let is_written = unless_missing(directory.open(&names::head_file(log.region())))?.is_some();
        let head = HeadFile::peek(&**directory, &log)?;
        let stored = head.filter(|note| note.offset > 0).map(|note| (note.head, note.day));

        let files = LogFiles::of(Arc::clone(directory) as Arc<dyn Volume>, log)?.kept_by(keeper);
        let notes = notes_of(&files, &mut faults)?;
        Ok(Self { path: path.to_owned(), files, notes, evidence, follows_notes: false, is_written, stored, faults })
    }

    /// Returns the sequence number of the journal's last record, if the last file lacks it. That happens in a power cut,
    /// and the Region's next start completes the file.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn only_in_journal(&self) -> io::Result<Option<u64>> {
        // The journal comes first, because a running Region writes each record to the day's file before.
        let Some(journaled) = self.files.last_journaled()? else { return Ok(None) };
        let last = tail(&self.files, &Filter::default(), 1)?.last().map(|found| found.event.head.sequence);
        Ok((last < Some(journaled)).then_some(journaled))
    }

    /// Returns the folder as a source of records from a time on.
    pub(super) fn source(&self, is_own_log: bool, from: Option<Timestamp>) -> io::Result<Source> {
        let breaks = self.evidence.as_ref().map(|it| it.breaks_of(self.files.log())).unwrap_or_default();
        let extent = Extent { stored: self.stored, ..Extent::of(&self.files, &self.notes, &breaks, from)? };
        Ok(Source { is_own_log, extent, holder: Arc::new(self.files.clone()) })
    }

    fn joined(mut self, archives: &Archives) -> Self {
        let archives = Archives { follows_notes: self.follows_notes, ..archives.clone() };
        self.files = self.files.with_archives(&self.notes, archives);
        self
    }

    /// Splits the folder by chains. Only an archive of version 0.5 can have the notes of several: each begins with record 1.
    fn by_chain(&self) -> Vec<Self> {
        let mut chains: Vec<Vec<SignedArchiveNote>> = vec![Vec::new()];
        let beginning =
            |signed: &SignedArchiveNote| signed.note.days.first().filter(|day| day.first == 1).map(|day| day.day);
        for signed in &self.notes {
            let earlier = chains.last().and_then(|notes| notes.first());
            if earlier.is_some_and(|earlier| beginning(signed).is_some() && beginning(signed) != beginning(earlier)) {
                chains.push(Vec::new());
            }
            if let Some(notes) = chains.last_mut() {
                notes.push(signed.clone());
            }
        }

        let has = |notes: &[SignedArchiveNote], segment| {
            notes.iter().flat_map(|it| &it.note.days).any(|day| day.has(segment))
        };
        let chain_of =
            |segment: Segment| chains.iter().rposition(|notes| has(notes, segment)).unwrap_or(chains.len() - 1);
        let part = |(index, notes): (usize, &Vec<SignedArchiveNote>)| {
            let files = self.files.clone().only(|segment| chains.len() == 1 || chain_of(segment) == index);
            Self { files, notes: notes.clone(), ..self.clone() }
        };
        chains.iter().enumerate().map(part).collect()
    }
}

impl Catalogue {
    /// Joins each log and each copy with its archived segments. `found` are the folders of mirrors and archives, and `roots`
    /// their directories.
    #[must_use]
    pub fn of(logs: Vec<Folder>, found: Vec<Folder>, roots: Vec<Arc<dyn Tree>>) -> Self {
        let (written, archived): (Vec<&Folder>, Vec<&Folder>) = found.iter().partition(|folder| folder.is_written);
        let as_archive =
            |folder: &&Folder| Arc::new(ArchiveFolder { path: folder.path.clone(), files: folder.files.clone() });
        let archives =
            Archives { folders: archived.iter().map(as_archive).collect(), roots: roots.clone(), follows_notes: false };

        let logs: Vec<Folder> = logs.into_iter().map(|log| log.joined(&archives)).collect();
        let mut copies: Vec<Folder> = written.into_iter().map(|copy| copy.clone().joined(&archives)).collect();

        // A folder has the notes of its chain's earlier folders, so the newest one accounts for the most.
        let mut newest_first: Vec<(&Folder, &Arc<ArchiveFolder>)> =
            archived.into_iter().zip(&archives.folders).collect();
        newest_first.sort_by_key(|(folder, _)| folder.notes.last().map(|signed| signed.note.time));
        let mut of_archives = Vec::new();
        for (folder, listed) in newest_first.into_iter().rev() {
            for chain in folder.by_chain() {
                let others = || logs.iter().chain(&copies).chain(&of_archives);
                let is_read =
                    |segment: &Segment| others().any(|other: &Folder| other.files.reads_from(listed, *segment));
                let is_known = |note: &SignedArchiveNote| others().any(|other| other.notes.contains(note));

                let segments = chain.files.segments();
                let is_accounted_for = if segments.is_empty() {
                    chain.notes.last().is_none_or(is_known)
                } else {
                    segments.iter().all(is_read)
                };
                if !is_accounted_for {
                    of_archives.push(chain.joined(&archives));
                }
            }
        }

        copies.extend(of_archives.into_iter().rev());
        copies.sort_by(|one, other| one.files.log().cmp(other.files.log()));
        Self { logs, copies, found, roots }
    }

    /// Returns the names of the logs that have files here.
    #[must_use]
    pub fn names(&self) -> BTreeSet<LogName> {
        self.logs.iter().chain(&self.copies).map(|folder| folder.files.log().clone()).collect()
    }

    /// Returns the folders of a log that the archives lack and that no note names: those that an archive lists, and the first
    /// one that it skips in its numbers. Leaves out those whose records are all before the day `from`.
    pub(super) fn missing_folders(&self, log: &LogName, from: Option<Day>) -> io::Result<BTreeSet<String>> {
        let region = log.region();
        let of_log = |folder: &&Folder| folder.files.log() == log;
        let notes = self.logs.iter().chain(&self.found).filter(of_log).flat_map(|folder| &folder.notes);
        let noted: BTreeSet<&str> = notes.filter_map(|signed| folder_in_place(&signed.note.place, region)).collect();

        let mut present = BTreeSet::new();
        let mut by_parent: BTreeMap<&Path, BTreeSet<u32>> = BTreeMap::new();
        // A folder with a lower number than this has only records before `from`.
        let mut first_number = 1;
        for folder in self.found.iter().filter(of_log).filter(|folder| folder.is_archive()) {
            let Some(name) = folder.path.file_name().and_then(|name| name.to_str()) else { continue };
            let Some((parent, number)) = folder.path.parent().zip(number_of(name)) else { continue };
            present.insert(name);
            by_parent.entry(parent).or_default().insert(number);
            if folder.files.segments().first().is_some_and(|segment| Some(segment.day) < from) {
                first_number = first_number.max(number);
            }
        }

        let mut missing = BTreeSet::new();
        let mut explained: BTreeSet<u32> = noted.iter().filter_map(|name| number_of(name)).collect();
        for root in &self.roots {
            for (number, name) in listed_folders(&**root, region)? {
                if number >= first_number && !present.contains(name.as_str()) && !noted.contains(name.as_str()) {
                    missing.insert(format!("the folder {region}/{name}"));
                    explained.insert(number);
                }
            }
        }

        for (parent, numbers) in by_parent {
            let last = numbers.last().copied().unwrap_or_default();
            let skipped = (first_number..last).find(|number| !numbers.contains(number) && !explained.contains(number));
            missing.extend(skipped.map(|number| format!("{}/{number:04}*", parent.display())));
        }
        Ok(missing)
    }

    /// Returns a sentence for each damaged file that is no segment.
    pub fn faults(&self) -> impl Iterator<Item = (&LogName, String)> {
        self.logs.iter().chain(&self.found).flat_map(|folder| {
            folder.faults.iter().map(|fault| (folder.files.log(), folder.path.join(fault).display().to_string()))
        })
    }

    /// Returns the history of one log from a time on. `running` is the Region itself, if it is asked. Its sources are the
    /// log's copies in their order, and then the log.
    ///
    /// # Errors
    /// When a source cannot be read.
    pub fn history(&self, log: &LogName, running: Option<Source>, from: Option<Timestamp>) -> io::Result<History> {
        let copies = self.copies.iter().map(|copy| (copy, false));
        let folders = copies.chain(self.logs.iter().map(|own| (own, true))).filter(|(it, _)| it.files.log() == log);
        let sources = folders.map(|(folder, is_own_log)| folder.source(is_own_log, from)).chain(running.map(Ok));
        History::of(log.clone(), sources.collect::<io::Result<_>>()?)
    }
}

/// Returns whether a name is that of a Region's or a chain's folder.
fn may_be_folder(name: &str) -> bool {
    let region = name.split_once("-log-since-").map_or(name, |(region, _)| region);
    let region = RegionName::parse(region);
    number_of(name).is_some() || region.is_ok_and(|region| region.as_str() == name || is_former_folder(name, &region))
}

/// Returns the cluster that a folder's notes name, or else its keys.
fn cluster_of(directory: &dyn Volume, region: &RegionName, keeper: Keeper) -> Option<ClusterId> {
    let of_notes =
        read_notes(directory, region, keeper).ok().and_then(|notes| Some(notes.last()?.note.log.cluster().clone()));
    of_notes.or_else(|| Some(CheckpointCopy::read(directory).ok()??.cluster_id))
}

fn read_cluster(root: &dyn Volume) -> io::Result<Option<ClusterId>> {
    // The folders name their cluster too, so another user's file need not be read.
    let Ok(file) = root.open(CLUSTER_FILE) else { return Ok(None) };
    let mut bytes = [0; 128];
    let read = file.read_at(&mut bytes, 0)?;
    Ok(ClusterId::parse(String::from_utf8_lossy(bytes.get(..read).unwrap_or_default()).trim_end()).ok())
}

/// Returns the readable notes beside some files.
fn notes_of(files: &LogFiles, faults: &mut Vec<String>) -> io::Result<Vec<SignedArchiveNote>> {
    match unless_damaged(read_notes(files.volume(), files.log().region(), files.keeper()), faults)? {
        Some(notes) => Ok(notes),
        None => Ok(files.notes().unwrap_or_default()),
    }
}

/// Turns damage into a fault, because it must not hide the folder's records.
fn unless_damaged<T>(read: io::Result<T>, faults: &mut Vec<String>) -> io::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            faults.push(error.to_string());
            Ok(None)
        }
        other => other.map(Some),
    }
}
