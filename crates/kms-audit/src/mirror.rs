//! A mirror: verified copies of all logs of a cluster, on another machine.
//!
//! It has the layout of an archive (`archive/layout.rs`). The running mirror locks the file `cluster`. A record that does
//! not continue a Region's newest folder begins another one, such as after a lost disk.
//!
//! Plain files only grow, and no record is stored twice, so a log shipper can follow them.

mod directory;
mod log_copy;
mod packing;
mod upkeep;

pub use directory::{MirrorDirectory, MirroredLog};
pub use log_copy::LogCopy;
pub use packing::{pack_lines, unpack_lines};
pub use upkeep::{MirrorRetention, MirrorUpkeep, PlainLimits};

use crate::chain::SealedLine;
use crate::{Chain, DiskVolume, Head, LogFiles, LogName, Retention, Uuid};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Most records by which a Region finds where its log parts from the mirror's.
const LANDMARKS_MAX: usize = 256;

/// Why a mirror has not stored records.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The Region has sent a line that was changed.
    #[error("the line after record {after} is not an unaltered record")]
    Altered {
        /// Sequence number of the last record before it.
        after: u64,
    },
    /// The end of the mirror's own copy was changed.
    #[error("the copy does not end with the record that was stored last")]
    Damaged,
    /// Another process writes to the mirror.
    #[error("another mirror is using the directory")]
    InUse,
    /// The directory belongs to another cluster.
    #[error("the directory is the mirror of the cluster {0}")]
    OtherCluster(String),
    /// The file system failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The copies of one Region's logs, open for writing. After an error it must be opened again.
#[derive(Debug)]
pub struct Mirror {
    /// The mirror's directory.
    root: PathBuf,
    chain: Chain,
    /// The newest copy, with its folder.
    newest: Option<(PathBuf, LogCopy)>,
    /// What the length of segments follows from.
    retention: Retention,
    /// Draws the random part of a folder's name.
    draw: fn() -> Uuid,
}

impl Mirror {
    fn open(root: PathBuf, log: LogName, retention: Retention, draw: fn() -> Uuid) -> Result<Self, MirrorError> {
        let mut mirror = Self { root, chain: Chain::new(log), newest: None, retention, draw };
        mirror.open_newest()?;
        Ok(mirror)
    }

    fn open_newest(&mut self) -> Result<(), MirrorError> {
        if let Some(MirroredLog { folder, .. }) = self.logs()?.pop() {
            let copy = LogCopy::open(Arc::new(DiskVolume::for_group(folder.clone())), self.chain.log().clone())?;
            self.newest = Some((folder, copy));
        }
        Ok(())
    }

    /// Returns the last record; `None` before the first one of the newest copy.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        self.newest.as_ref().and_then(|(_, copy)| copy.head())
    }

    /// Returns the folder of the newest copy.
    #[must_use]
    pub fn folder(&self) -> Option<&Path> {
        self.newest.as_ref().map(|(folder, _)| folder.as_path())
    }

    /// Returns the Region's copies, oldest first.
    ///
    /// # Errors
    /// When a folder cannot be listed.
    pub fn logs(&self) -> io::Result<Vec<MirroredLog>> {
        directory::logs_in(&self.root, self.chain.log())
    }

    /// Returns records at growing distances from the end of each copy, newest first. A Region that continues an older copy
    /// of its disk has one of them, and need not send its whole log again.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn landmarks(&self) -> io::Result<Vec<Head>> {
        let mut landmarks = Vec::new();
        for files in self.with_archives()?.iter().rev() {
            let noted: Vec<Head> = files.notes()?.iter().flat_map(|it| &it.note.days).map(|day| day.last).collect();
            let last = files.last_in(files.segments(), u64::MAX)?.map(|mark| mark.head).max(noted.last().copied());
            let last = last.map_or(0, |head| head.sequence);

            let mut of_copy = Vec::new();
            for distance in (0..u64::BITS).map(|power| (1_u64 << power) - 1).take_while(|distance| *distance < last) {
                // Of expired records, only the notes have a hash.
                let in_note = noted.iter().rfind(|head| head.sequence <= last - distance).copied();
                of_copy.extend(files.intact_record(last - distance)?.or(in_note));
            }
            of_copy.dedup();
            landmarks.extend(of_copy);
        }
        landmarks.truncate(LANDMARKS_MAX);
        Ok(landmarks)
    }

    /// Returns the files of each copy with the segments that it has archived, oldest first.
    fn with_archives(&self) -> io::Result<Vec<LogFiles>> {
        self.logs()?.into_iter().map(|log| log.files.with_noted_archives()).collect()
    }

    /// Verifies lines of the Region's log, and stores the records that the mirror lacks. A record that does not continue
    /// the newest copy begins another one. They are durable when this returns, also those before an altered line.
    ///
    /// # Errors
    /// [`MirrorError::Altered`] at the first altered line, unless `skips_damage`; errors of the file system.
    pub fn add(&mut self, lines: &[String], skips_damage: bool) -> Result<(), MirrorError> {
        let verified = lines.iter().map(|line| {
            let sealed = SealedLine::parse(line.as_bytes()).filter(|it| self.chain.hash_of(it) == it.hash);
            sealed.filter(|_| memchr::memchr(b'\n', line.as_bytes()).is_none()).map(|sealed| (line.as_str(), sealed))
        });
        let records: Vec<_> =
            if skips_damage { verified.flatten().collect() } else { verified.map_while(|it| it).collect() };
        for run in records.chunk_by(|(_, before), (_, next)| continues(head_of(before), next)) {
            self.add_run(run)?;
        }
        if records.len() < lines.len() && !skips_damage {
            let last = records.last().map(|(_, record)| head_of(record)).or(self.head());
            return Err(MirrorError::Altered { after: last.map_or(0, |head| head.sequence) });
        }
        Ok(())
    }

    /// Stores the missing ones of consecutive records.
    fn add_run(&mut self, mut run: &[(&str, SealedLine<'_>)]) -> Result<(), MirrorError> {
        let head = self.head();
        let is_next =
            |run: &[(&str, SealedLine<'_>)]| head.zip(run.first()).is_some_and(|(head, (_, it))| continues(head, it));
        if !is_next(run) {
            run = run.get(self.count_known(run)?..).unwrap_or_default();
        }
        if run.is_empty() {
            return Ok(());
        }
        // An empty copy was begun before a crash, and takes any record.
        if !is_next(run) && (head.is_some() || self.newest.is_none()) {
            self.newest.take().map(|(_, copy)| copy.close()).transpose()?;
            directory::create_next_folder(&self.root, self.chain.log().region(), (self.draw)())?;
            self.open_newest()?;
        }
        let (_, copy) = self.newest.as_mut().ok_or(io::Error::from(io::ErrorKind::NotFound))?;
        copy.close_segments_at(self.retention.segment_bytes(copy.free()?));
        Ok(copy.append_verified(run)?)
    }

    /// Returns how many of consecutive records the mirror has. They are the first ones, because a hash covers the chain.
    fn count_known(&self, run: &[(&str, SealedLine<'_>)]) -> io::Result<usize> {
        let (logs, mut failure) = (self.with_archives()?, None);
        let mut has = |head: Head| {
            let mut found = logs.iter().rev().map(|files| files.intact_record(head.sequence));
            found.any(|found| found.map_err(|error| failure = Some(error)) == Ok(Some(head)))
        };
        // A copy can begin within the run, and the records before it are new then.
        let count = match run.first() {
            Some((_, first)) if has(head_of(first)) => run.partition_point(|(_, record)| has(head_of(record))),
            Some(_) | None => 0,
        };
        failure.map_or(Ok(count), Err)
    }
}

const fn head_of(record: &SealedLine<'_>) -> Head {
    Head { sequence: record.sequence, hash: record.hash }
}

/// Returns the head before a record.
const fn head_before(record: &SealedLine<'_>) -> Head {
    Head { sequence: record.sequence.saturating_sub(1), hash: record.previous }
}

fn continues(head: Head, record: &SealedLine<'_>) -> bool {
    head_before(record) == head
}
