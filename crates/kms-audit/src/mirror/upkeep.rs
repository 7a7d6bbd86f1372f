//! The work on a mirror's closed segments: summaries, compression, and the removal of old ones.

use super::{MirrorDirectory, MirroredLog};
use crate::archive::{Keeper, Move, Remover, keep_space_for_notes};
use crate::compression::{ClosedSegment, NotCompressed};
use crate::log_files::LineKind;
use crate::{
    ArchiveError, ArchiveNote, ArchivePlace, CheckpointCopy, Day, Destination, DiskVolume, LogFiles, Moved, Retention,
    Segment, SignedArchiveNote, Tree, Uuid,
};
use kms_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

/// The plain segments of all Regions take at most this part of the mirror's volume.
const PLAIN_SHARE_OF_VOLUME: u64 = 4;

/// How long closed segments stay plain, so that a shipper can finish them.
#[derive(Clone, Copy, Debug)]
pub struct PlainLimits {
    /// Segments that have not changed since this time are compressed.
    pub unchanged_since: SystemTime,
    /// The limit of each Region's copies, if there is one. Plain segments take at most half of it.
    pub keep_bytes: Option<u64>,
}

/// What happens to a mirror's old segments.
#[derive(Clone, Copy)]
pub struct MirrorRetention<'a> {
    /// The limits, for all copies of a Region together.
    pub retention: Retention,
    /// The directory that gets the segments, in the layout of a mirror; `None` deletes them.
    pub archive: Option<&'a Path>,
    /// The public keys that the archive's folders get, in addition to those beside the copy.
    pub keys: &'a CheckpointCopy,
    /// Draws the random part of a folder's name.
    pub draw: fn() -> Uuid,
    /// The present time.
    pub now: Timestamp,
    /// Has a Region record and sign a note.
    pub sign: &'a dyn Fn(ArchiveNote) -> Result<SignedArchiveNote, ArchiveError>,
}

impl fmt::Debug for MirrorRetention<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorRetention").field("retention", &self.retention).finish_non_exhaustive()
    }
}

/// What one mirror remembers between two rounds of that work.
#[derive(Debug, Default)]
pub struct MirrorUpkeep {
    /// By the folder of the copy.
    removers: BTreeMap<PathBuf, Remover>,
    /// Segments that stay as they are, as evidence.
    damaged: BTreeSet<(PathBuf, Segment)>,
}

/// A copy, with the segments that no longer change.
struct ListedCopy {
    log: MirroredLog,
    closed: Vec<Segment>,
}

impl MirrorUpkeep {
    /// Summarises closed segments, and compresses those beyond the limits. Stops soon after `continues` returns `false`.
    /// Returns whether a segment was compressed before its time, for lack of space.
    ///
    /// # Errors
    /// The first failure, after all segments were tried. Their records are unchanged.
    pub fn compress(
        &mut self,
        mirror: &MirrorDirectory,
        limits: PlainLimits,
        continues: &dyn Fn() -> bool,
    ) -> io::Result<bool> {
        let regions = copies_by_region(mirror)?;
        let (usable, _) = self.space(mirror, &regions)?;
        let of_volume = usable / PLAIN_SHARE_OF_VOLUME / regions.len().max(1) as u64;
        let plain_bytes_max = of_volume.min(limits.keep_bytes.unwrap_or(u64::MAX) / 2);

        let mut first_failure = Ok(());
        let mut was_early = false;
        for copies in &regions {
            // Also without retention, because an operator may choose it only when the volume is full.
            if let Some(ListedCopy { log, .. }) = copies.iter().find(|copy| !copy.log.files.segments().is_empty()) {
                keep_space_for_notes(log.files.volume(), log.files.log(), Keeper::Mirror).unwrap_or_default();
            }

            let mut plain_bytes = 0;
            // The newest segments are those that a shipper may not have finished.
            let closed = copies.iter().flat_map(|copy| copy.closed.iter().map(|segment| (&copy.log, *segment)));
            for (MirroredLog { folder, files }, segment) in closed.rev() {
                if !continues() || self.damaged.contains(&(folder.clone(), segment)) {
                    continue;
                }

                let file = folder.join(files.name(segment));
                let mut is_due = false;
                if files.is_plain(segment) {
                    let metadata = std::fs::metadata(&file)?;
                    plain_bytes += metadata.len();
                    let is_old = metadata.modified()? <= limits.unchanged_since;
                    is_due = is_old || plain_bytes > plain_bytes_max;
                    was_early |= is_due && !is_old;
                }

                let closed = ClosedSegment { files, segment, written: None, continues };
                let outcome = if is_due {
                    closed.compress()
                } else if !files.has_summary(segment) {
                    closed.summarise()
                } else {
                    continue;
                };
                let Err(error) = outcome else { continue };
                if error.is_damage() {
                    self.damaged.insert((folder.clone(), segment));
                }
                if !matches!(error, NotCompressed::Stopped) {
                    first_failure = first_failure.and(Err(io::Error::other(format!("{}: {error}", file.display()))));
                }
            }
        }
        first_failure.map(|()| was_early)
    }

    /// Removes some of each Region's segments that are beyond the limits. Returns the removals. Call it again until it returns
    /// none.
    ///
    /// # Errors
    /// The first failure, after all Regions were tried. The next call completes that removal.
    pub fn remove_old(
        &mut self,
        mirror: &MirrorDirectory,
        old: MirrorRetention<'_>,
        continues: &dyn Fn() -> bool,
    ) -> Result<Vec<Moved>, ArchiveError> {
        let regions = copies_by_region(mirror).map_err(ArchiveError::failed("list the mirror"))?;
        let (usable, sizes) = self.space(mirror, &regions).map_err(ArchiveError::failed("measure the mirror"))?;
        let share = usable / regions.len().max(1) as u64;

        let mut removals = Vec::new();
        let mut first_failure = Ok(());
        for (copies, sizes) in regions.iter().zip(sizes) {
            let too_many = old.retention.count_too_many(&sizes, share.saturating_sub(sizes.iter().sum()));
            let mut count =
                too_many.max(count_too_old(copies, old).map_err(ArchiveError::failed("read a closed segment"))?);

            for copy in copies {
                let segments: Vec<Segment> = copy.closed.iter().copied().take(count).collect();
                count = count.saturating_sub(copy.log.files.segments().len());
                match self.remove(mirror, &regions, &copy.log, &segments, old, continues) {
                    Ok(None) => continue,
                    Ok(Some(moved)) => removals.push(moved),
                    Err(error) => first_failure = first_failure.and(Err(error)),
                }
                // A later copy must not lose segments while an earlier one still has some.
                break;
            }
        }
        first_failure.map(|()| removals)
    }

    fn remove(
        &mut self,
        mirror: &MirrorDirectory,
        regions: &[Vec<ListedCopy>],
        log: &MirroredLog,
        segments: &[Segment],
        old: MirrorRetention<'_>,
        continues: &dyn Fn() -> bool,
    ) -> Result<Option<Moved>, ArchiveError> {
        let files = &log.files;
        let remover = self.removers.entry(log.folder.clone()).or_default();
        let segments = remover.first_batch(segments);
        if segments.is_empty() {
            return Ok(None);
        }

        let mut keys = old.keys.clone();
        if let Ok(Some(beside)) = CheckpointCopy::read(files.volume()) {
            keys.add_keys(&beside);
            keys.breaks.extend(beside.breaks.into_iter().filter(|declared| !old.keys.breaks.contains(declared)));
        }
        if keys.keys.is_empty() && old.archive.is_some() {
            let cause = io::Error::other("most Regions have not reported them yet");
            return Err(ArchiveError::failed("give the archive the public keys")(cause));
        }
        let archive = old.archive.map(|archive| open_archive(mirror, regions, log, archive, &keys));
        let archive = archive.transpose()?;

        let mut destination = Destination::Expiry;
        if let Some((to, place)) = &archive {
            destination = Destination::Archive(ArchivePlace { to, place, keys: &keys });
            for &segment in segments.iter().filter(|segment| files.is_plain(**segment)) {
                // A segment that cannot be compressed is archived as it is.
                ClosedSegment { files, segment, written: None, continues }.compress().unwrap_or_default();
            }
        }

        let draw = &old.draw;
        let own_directory = &Mutex::default();
        remover.remove(
            Move { files, destination, sign: old.sign, continues, copied: &|_| (), draw, own_directory },
            &segments,
        )
    }

    /// Returns the space that the mirror has or could still use, and for each Region the stored bytes of its segments.
    fn space(&mut self, mirror: &MirrorDirectory, regions: &[Vec<ListedCopy>]) -> io::Result<(u64, Vec<Sizes>)> {
        let mut usable = mirror.free()?;
        let mut of_regions = Vec::new();
        for copies in regions {
            let mut sizes = Vec::new();
            for ListedCopy { log, .. } in copies {
                sizes.extend(self.removers.entry(log.folder.clone()).or_default().sizes(&log.files)?);
            }
            usable = usable.saturating_add(sizes.iter().sum());
            of_regions.push(sizes);
        }
        Ok((usable, of_regions))
    }
}

/// The stored bytes of segments, oldest first.
type Sizes = Vec<u64>;

/// Lists the copies of each Region, oldest first.
fn copies_by_region(mirror: &MirrorDirectory) -> io::Result<Vec<Vec<ListedCopy>>> {
    let mut regions = Vec::new();
    for logs in MirrorDirectory::logs(mirror.root())?.chunk_by(|one, next| one.files.log() == next.files.log()) {
        let mut copies = Vec::new();
        for (index, log) in logs.iter().enumerate() {
            let is_newest = index + 1 == logs.len();
            let closed = if is_newest { before_last_record(&log.files)? } else { log.files.segments() };
            copies.push(ListedCopy { log: log.clone(), closed: closed.to_vec() });
        }
        regions.push(copies);
    }
    Ok(regions)
}

/// Returns the segments before the one with the last record. That one stays, because the mirror resumes at its record.
fn before_last_record(files: &LogFiles) -> io::Result<&[Segment]> {
    let Some((last, earlier)) = files.segments().split_last() else { return Ok(&[]) };
    let has_record = files.lines(*last, last.start)?.next_line()?.is_some_and(|line| line.kind == LineKind::Whole);
    Ok(if has_record { earlier } else { earlier.split_last().map_or(&[], |(_, earlier)| earlier) })
}

/// Returns how many of the oldest segments of a Region's copies are beyond the limit of days.
fn count_too_old(copies: &[ListedCopy], old: MirrorRetention<'_>) -> io::Result<usize> {
    let Some(first_day) = old.retention.first_day(old.now) else { return Ok(0) };
    let mut count = 0;
    for files in copies.iter().map(|copy| &copy.log.files) {
        let of_copy = files.count_before(files.segments(), first_day, Day::of(old.now))?;
        count += of_copy;
        if of_copy < files.segments().len() {
            break;
        }
    }
    Ok(count)
}

/// Returns the directory that gets the segments of a copy, with its path.
fn open_archive(
    mirror: &MirrorDirectory,
    regions: &[Vec<ListedCopy>],
    log: &MirroredLog,
    archive: &Path,
    keys: &CheckpointCopy,
) -> Result<(Arc<dyn Tree>, String), ArchiveError> {
    let root: Arc<dyn Tree> = Arc::new(DiskVolume::for_group(archive.to_owned()));
    let place = archive.display().to_string();
    let region = log.files.log().region();

    // A new copy has no notes, but those of the others show that the archive has had files.
    let notes: Vec<_> =
        regions.iter().flatten().flat_map(|copy| copy.log.files.notes().unwrap_or_default().pop()).collect();
    ArchivePlace { to: &root, place: &place, keys }.check_mounted(region, &notes)?;
    mirror.mark_archive(archive).map_err(ArchiveError::failed("name the cluster in the archive"))?;
    Ok((root, place))
}
