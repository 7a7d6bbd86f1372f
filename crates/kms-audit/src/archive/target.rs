//! Chooses the folder of an archive that gets a segment.
//!
//! A process adds segments only to a folder that it has created. It cannot know whether its machine has returned to a
//! snapshot, and a bucket may have later files of the earlier folders. So each start begins another folder.

use super::copying::{Presence, presence};
use super::{ArchiveError, ArchivedDay, Keeper, PLACE_BYTES_MAX, SignedArchiveNote, read_notes};
use super::{layout, mounts};
use crate::log_files::{head_file, unless_missing};
use crate::{CheckpointCopy, LogFiles, Tree, Uuid};
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Bytes that a Region's name and a chain's folder add to the path of an archive, at most.
const FOLDER_BYTES_MAX: usize = 64;

/// A directory that gets old segments.
#[derive(Clone, Copy)]
pub struct ArchivePlace<'a> {
    /// The directory.
    pub to: &'a Arc<dyn Tree>,
    /// Its path, for the notes.
    pub place: &'a str,
    /// The public keys that the chain's folder gets.
    pub keys: &'a CheckpointCopy,
}

impl fmt::Debug for ArchivePlace<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchivePlace").field("place", &self.place).finish_non_exhaustive()
    }
}

/// The folder that gets the segments of one removal.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) folder: Arc<dyn Tree>,
    /// Its path, for the note.
    pub(super) place: String,
    pub(super) takes: Takes,
}

/// Which segments a folder takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Takes {
    /// Those that continue its chain.
    Chain,
    /// Only the note of one segment, which an interrupted removal has copied.
    Note,
    /// Nothing: it has the segment and a note of it.
    Nothing,
}

impl ArchivePlace<'_> {
    /// Refuses a directory that must not get segments. `notes` are those of the log's earlier removals.
    pub(super) fn check(self, files: &LogFiles, notes: &[SignedArchiveNote]) -> Result<(), ArchiveError> {
        if self.place.len() + FOLDER_BYTES_MAX > PLACE_BYTES_MAX {
            return Err(ArchiveError::LongPlace(self.place.len()));
        }
        let region = files.log().region();
        self.check_mounted(region, notes)?;

        // In the log's own directory, each file would count as its own copy, and would then be removed.
        let from = files.volume();
        let probe = format!("audit-{region}.probe");
        from.remove(&probe).map_err(ArchiveError::failed("write into the log's directory"))?;
        self.to.open_or_create(&probe).map_err(ArchiveError::failed("write into the folder"))?;
        let seen = unless_missing(from.open(&probe));
        self.to.remove(&probe).map_err(ArchiveError::failed("write into the folder"))?;

        match seen.map_err(ArchiveError::failed("read the log's directory"))? {
            Some(_) => Err(ArchiveError::SameFolder),
            None => Ok(()),
        }
    }

    /// Refuses a directory without a trace of the Region, if it has received segments before or its share is absent. The next
    /// mount would hide its files.
    pub(crate) fn check_mounted(self, region: &RegionName, notes: &[SignedArchiveNote]) -> Result<(), ArchiveError> {
        let is_here = |signed: &SignedArchiveNote| {
            let place = Path::new(&signed.note.place);
            let has_folder = layout::folder_in_place(&signed.note.place, signed.note.log.region()).is_some();
            place == Path::new(self.place)
                || has_folder && place.ancestors().take(3).any(|it| it == Path::new(self.place))
        };
        let noted: BTreeSet<&RegionName> =
            notes.iter().filter(|it| is_here(it)).map(|it| it.note.log.region()).collect();
        if noted.is_empty() && !mounts::is_absent(Path::new(self.place)) {
            return Ok(());
        }
        self.require_trace(region, &noted)
    }

    /// The same for a Region's configured archive after a lost disk, which has taken the notes with it.
    pub(crate) fn check_mounted_after_loss(self, files: &LogFiles) -> Result<(), ArchiveError> {
        let has_lost_log = !self.keys.breaks_of(files.log()).is_empty();
        if !has_lost_log {
            return Ok(());
        }
        let notes = files.notes().map_err(ArchiveError::failed("read the notes of removed segments"))?;
        if notes.is_empty() { self.require_trace(files.log().region(), &BTreeSet::new()) } else { Ok(()) }
    }

    /// Refuses a directory without a file or folder of `region` or of the `others`. Any further Region may have written
    /// beneath the mount point.
    fn require_trace(self, region: &RegionName, others: &BTreeSet<&RegionName>) -> Result<(), ArchiveError> {
        let names = self.to.names().map_err(ArchiveError::failed("read the folder"))?;
        let has_trace = |region: &RegionName| {
            let is_of_log = |name: &String| name.starts_with(&format!("audit-{region}")) && !name.ends_with(".probe");
            names.iter().any(|name| is_of_log(name) || name == region.as_str())
        };

        if has_trace(region) || others.iter().copied().any(has_trace) {
            return Ok(());
        }
        Err(ArchiveError::Emptied(Path::new(self.place).join(region.as_str()).display().to_string()))
    }

    /// Lists a folder that has received a Region's own records.
    pub(super) fn list(self, files: &LogFiles, target: &Target) -> io::Result<()> {
        if files.keeper() != Keeper::Region {
            return Ok(());
        }
        let region = files.log().region();
        layout::folder_in_place(&target.place, region)
            .map_or(Ok(()), |name| layout::list_folder(&**self.to, region, name))
    }

    /// Returns the folder for a segment, with the public keys in it. `own` names the folder that this process has created.
    pub(super) fn target(
        self,
        files: &LogFiles,
        notes: &[SignedArchiveNote],
        segment: &ArchivedDay,
        own: &mut Option<String>,
        draw: &dyn Fn() -> Uuid,
    ) -> io::Result<Target> {
        let region = files.log().region();
        let of_region = self.to.folder(region.as_str());
        let target = |name: &str, takes| {
            let place = Path::new(self.place).join(region.as_str()).join(name).display().to_string();
            Target { folder: of_region.folder(name), place, takes }
        };

        let mut folders = layout::chain_folders(&*of_region)?;
        // The own folder is the last to be taken from the list, and so the first to be tried.
        folders.sort_by_key(|(_, name)| Some(name) == own.as_ref());
        let mut chosen = None;
        while chosen.is_none()
            && let Some((_, name)) = folders.pop()
        {
            let is_own = Some(&name) == own.as_ref();
            chosen = takes(files, notes, segment, &*of_region.folder(&name), is_own)?.map(|takes| target(&name, takes));
        }

        let chosen = match chosen {
            Some(chosen) => chosen,
            None => {
                layout::name_cluster(&**self.to, files.log())?;
                let (name, _) = layout::create_chain_folder(&**self.to, region, draw())?;
                target(own.insert(name), Takes::Chain)
            }
        };
        if chosen.takes != Takes::Nothing {
            store_keys(self.keys, files, &*chosen.folder)?;
        }
        Ok(chosen)
    }
}

/// Returns what a folder takes of a segment; `None` if the segment does not belong there.
fn takes(
    files: &LogFiles,
    notes: &[SignedArchiveNote],
    segment: &ArchivedDay,
    folder: &dyn Tree,
    is_own: bool,
) -> io::Result<Option<Takes>> {
    let presence = presence(files, segment.first_segment(), folder)?;
    if presence == Presence::Other || presence == Presence::Absent && !is_own {
        return Ok(None);
    }
    // A running mirror writes this folder.
    if unless_missing(folder.open(&head_file(files.log().region())))?.is_some() {
        return Ok(None);
    }
    let there = match read_notes(folder, files.log().region(), files.keeper()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(None),
        read => read?,
    };

    let mut days = there.iter().flat_map(|signed| &signed.note.days);
    if presence == Presence::Same
        && days.any(|day| day.first <= segment.first && segment.last.sequence <= day.last.sequence)
    {
        return Ok(Some(Takes::Nothing));
    }
    // Notes that the log does not have are those of another chain, as after a snapshot.
    if !there.iter().all(|signed| notes.contains(signed)) {
        return Ok(None);
    }
    if !is_own {
        return Ok(Some(Takes::Note));
    }

    let last = there.last().and_then(|signed| signed.note.days.last());
    Ok(last.is_none_or(|last| last.is_continued_by(segment)).then_some(Takes::Chain))
}

/// Writes the public keys and the log's declared breaks into a folder. Checkpoints stay out: they name later records.
fn store_keys(keys: &CheckpointCopy, files: &LogFiles, folder: &dyn Tree) -> io::Result<()> {
    let there = CheckpointCopy::read(folder).ok().flatten();
    let mut stored = CheckpointCopy::new(files.log().cluster().clone());
    there.iter().chain([keys]).for_each(|copy| stored.add_keys(copy));
    stored.breaks = keys.breaks_of(files.log());

    let is_current = there.is_some_and(|there| there.keys == stored.keys && there.breaks == stored.breaks);
    if is_current { Ok(()) } else { stored.write(folder) }
}
