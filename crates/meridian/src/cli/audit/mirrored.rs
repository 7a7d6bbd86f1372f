//! Reads a mirror together with the Regions' logs: what `--mirror` adds to `search`.

mod check;

pub(super) use check::{Checked, check};

use super::records::note_removed;
use crate::exit::Failure;
use crate::output;
use clap::Args;
use kms_audit::{Filter, Found, Head, MirrorDirectory, MirroredLog, Search};
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::io;
use std::iter::Peekable;
use std::path::{Path, PathBuf};

/// The option that names a mirror.
#[derive(Debug, Args)]
pub(super) struct MirrorArg {
    /// Also read the directory of `meridian audit mirror`, which has the records from before a lost disk.
    #[arg(long, value_name = "DIR")]
    pub(super) mirror: Option<PathBuf>,
}

/// The logs in a mirror: by Region, and then oldest first.
#[derive(Debug, Default)]
pub(super) struct Mirrored(pub(super) Vec<MirroredLog>);

/// The records that a search has found in a mirror.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// For each log with such records: the same search again, and the last sequence number that was found.
    searches: Vec<(Peekable<Search>, u64)>,
    /// Matching records so far, with those of the Region's own log.
    count: usize,
}

impl Mirrored {
    /// Lists the logs in a mirror; none without a directory. Adds their pieces in `archives`.
    pub(super) fn open(directory: Option<&Path>, archives: &[PathBuf]) -> Result<Self, Failure> {
        let Some(directory) = directory else { return Ok(Self::default()) };
        let wrong = |reason: &str| Failure::unavailable(format!("the mirror {} {reason}", directory.display()));
        let logs = MirrorDirectory::logs(directory)
            .and_then(|logs| logs.into_iter().map(|log| with_archives(log, directory, archives)).collect());
        let logs: Vec<MirroredLog> = logs.map_err(|error| wrong(&format!("cannot be read: {error}")))?;
        if logs.is_empty() { Err(wrong("has no audit log")) } else { Ok(Self(logs)) }
    }

    /// Returns the Regions that have a log here and are not among `others`.
    pub(super) fn regions_except(&self, others: &[RegionName]) -> BTreeSet<RegionName> {
        self.0.iter().map(|log| log.files.log().region()).filter(|region| !others.contains(region)).cloned().collect()
    }

    /// Returns whether there is a log of this Region.
    pub(super) fn has(&self, region: &RegionName) -> bool {
        self.0.iter().any(|log| log.files.log().region() == region)
    }

    /// Passes a Region's first `limit` matching records to `take`, oldest first.
    pub(super) fn search(
        &self,
        region: &RegionName,
        filter: &Filter,
        limit: usize,
        mut take: impl FnMut(Found) -> Result<(), Failure>,
    ) -> anyhow::Result<Seen> {
        let mut seen = Seen::default();
        for log in self.0.iter().filter(|log| log.files.log().region() == region) {
            // Verification reads only the folders that the operator names, so that a copy of an archive is checked alone.
            let files = log.files.clone().with_noted_archives()?;
            if let Some(oldest) = files.removed_before(filter.from)? {
                note_removed(&format!("the mirror of {region}"), oldest.millis());
            }

            let search = || Search::new(files.clone(), filter.clone());
            let mut last = None;
            for found in search() {
                let found = found?;
                seen.count += 1;
                if seen.count > limit {
                    note_limit(region, limit);
                    return Ok(seen);
                }
                last = Some(found.event.head.sequence);
                take(found)?;
            }
            seen.searches.extend(last.map(|last| (search().peekable(), last)));
        }
        Ok(seen)
    }
}

/// Adds the archived pieces of a copy. An archive has the layout of the mirror.
fn with_archives(log: MirroredLog, mirror: &Path, archives: &[PathBuf]) -> io::Result<MirroredLog> {
    let notes = log.files.notes()?;
    let within = log.folder.strip_prefix(mirror).map_err(io::Error::other)?;

    let mut files = log.files;
    for archive in archives {
        files = files.with_folders(&notes, |_| archive.join(within));
    }
    Ok(MirroredLog { files, folder: log.folder })
}

/// Says that a search has left out records.
fn note_limit(region: &RegionName, limit: usize) {
    output::note(format_args!("{region} has more than {limit} such records; narrow the search or raise --limit"));
}

impl Seen {
    /// Returns whether more records match than the limit allows.
    pub(super) const fn exceeds(&self, limit: usize) -> bool {
        self.count > limit
    }

    /// Returns whether a record of the Region's own log is to be shown: it is not among them, and `limit` allows it. To be
    /// called in the order of that log.
    pub(super) fn admits(&mut self, region: &RegionName, record: &Found, limit: usize) -> Result<bool, Failure> {
        if self
            .has(record.event.head)
            .map_err(|error| Failure::failed(format!("the mirror cannot be read: {error}")))?
        {
            return Ok(false);
        }
        self.count += 1;
        if self.count - 1 == limit {
            note_limit(region, limit);
        }
        Ok(self.count <= limit)
    }

    fn has(&mut self, record: Head) -> io::Result<bool> {
        for (search, _) in self.searches.iter_mut().filter(|(_, last)| record.sequence <= *last) {
            let is_passed =
                |next: &io::Result<Found>| !next.as_ref().is_ok_and(|it| it.event.head.sequence > record.sequence);
            while let Some(found) = search.next_if(is_passed) {
                if found?.event.head == record {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
