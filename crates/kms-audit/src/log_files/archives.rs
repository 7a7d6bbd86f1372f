//! Adds the archived segments of a log to its files, from the folders that its notes name.

use super::{LogFiles, Segment};
use crate::archive::layout::folder_in_place;
use crate::{ArchiveNote, DiskVolume, SignedArchiveNote, Tree, Volume};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A folder with archived segments of one log.
#[derive(Debug)]
pub(crate) struct ArchiveFolder {
    pub(crate) path: PathBuf,
    pub(crate) files: LogFiles,
}

/// The places where archived segments are looked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Archives {
    /// The folders that were found. A later one takes precedence.
    pub(crate) folders: Vec<Arc<ArchiveFolder>>,
    /// The directories that were searched for them. A running Region may have added a folder since.
    pub(crate) roots: Vec<Arc<dyn Tree>>,
    /// Whether a folder that is not among them is looked for at the path in its note.
    pub(crate) follows_notes: bool,
}

impl ArchiveFolder {
    /// Returns whether a note names this folder, which may be a copy at another path.
    fn is_named_by(&self, note: &ArchiveNote) -> bool {
        let region = note.log.region();
        let name = self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_named = match folder_in_place(&note.place, region) {
            Some(wanted) => name == wanted,
            // Version 0.5 has put a Region's segments into the archive itself.
            None => self.path.to_str().and_then(|path| folder_in_place(path, region)).is_none(),
        };
        is_named && !note.has_expired() && *self.files.log() == note.log
    }
}

impl LogFiles {
    /// Adds the archived segments of each note. A folder that cannot be listed may be on another machine, and is left out.
    pub(crate) fn with_archives(mut self, notes: &[SignedArchiveNote], mut archives: Archives) -> Self {
        let given = archives.folders.len();
        let mut followed: Vec<&str> = Vec::new();
        // A later note of the same segments replaces an earlier one.
        for note in notes.iter().rev().map(|signed| &signed.note).filter(|note| !note.has_expired()) {
            let is_given = archives.folders.iter().take(given).any(|folder| folder.is_named_by(note));
            if archives.follows_notes && !is_given && !followed.contains(&note.place.as_str()) {
                followed.push(&note.place);
                let path = PathBuf::from(&note.place);
                if let Ok(files) = Self::of(Arc::new(DiskVolume::new(path.clone())), self.log.clone()) {
                    archives.folders.push(Arc::new(ArchiveFolder { path, files }));
                }
            }

            for (index, folder) in archives.folders.iter().enumerate().rev() {
                let is_named =
                    if index < given { folder.is_named_by(note) } else { folder.path == Path::new(&note.place) };
                if is_named {
                    self.add_noted(folder, note);
                }
            }
        }

        archives.folders.truncate(given);
        self.archives = archives;
        self.sort_segments();
        self
    }

    /// Adds the archived segments from the folders that their notes name.
    ///
    /// # Errors
    /// As for [`Self::notes`].
    pub fn with_noted_archives(self) -> io::Result<Self> {
        let notes = self.notes()?;
        Ok(self.with_archives(&notes, Archives { follows_notes: true, ..Archives::default() }))
    }

    fn add_noted(&mut self, folder: &Arc<ArchiveFolder>, note: &ArchiveNote) {
        for &segment in note.days.iter().flat_map(|day| folder.files.segments_of(day)) {
            if note.log == self.log && self.segments.binary_search(&segment).is_err() {
                self.archived.entry(segment).or_insert_with(|| Arc::clone(folder));
            }
        }
    }

    fn sort_segments(&mut self) {
        self.segments.extend(self.archived.keys());
        self.segments.sort_unstable();
        self.segments.dedup();
    }

    /// Returns whether a segment is read from this folder.
    pub(crate) fn reads_from(&self, folder: &Arc<ArchiveFolder>, segment: Segment) -> bool {
        self.archived.get(&segment).is_some_and(|used| Arc::ptr_eq(used, folder))
    }

    /// Returns whether the folder that a note names is among those that were given.
    pub(crate) fn has_folder_of(&self, note: &ArchiveNote) -> bool {
        self.archives.folders.iter().any(|folder| folder.is_named_by(note))
    }

    /// Returns the folder to which a segment has moved since the files were listed, if that archive is known.
    pub(super) fn moved_to(&self, segment: Segment) -> io::Result<Option<Arc<dyn Volume>>> {
        let Archives { roots, follows_notes, .. } = &self.archives;
        if roots.is_empty() && !follows_notes {
            return Ok(None);
        }
        let notes = self.notes()?;
        let mut notes = notes.iter().rev().map(|signed| &signed.note).filter(|note| !note.has_expired());
        let Some(note) = notes.find(|note| note.days.iter().any(|day| day.has(segment))) else { return Ok(None) };

        let region = self.log.region();
        let within = |root: &Arc<dyn Tree>| -> Arc<dyn Volume> {
            match folder_in_place(&note.place, region) {
                Some(name) => root.folder(region.as_str()).folder(name),
                None => Arc::clone(root) as Arc<dyn Volume>,
            }
        };
        let noted = follows_notes.then(|| Arc::new(DiskVolume::new(PathBuf::from(&note.place))) as Arc<dyn Volume>);
        let mut folders = roots.iter().map(within).chain(noted);
        Ok(folders.find(|folder| self.open_in(&**folder, segment).is_ok_and(|content| content.is_some())))
    }
}
