//! Adds the archived pieces of a log to its files, from the folders that its notes name.

use super::{LogFiles, Piece};
use crate::archive::layout::folder_in_place;
use crate::{ArchiveNote, DiskVolume, SignedArchiveNote, Tree, Volume};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A folder with archived pieces of one log.
#[derive(Debug)]
pub(crate) struct ArchiveFolder {
    pub(crate) path: PathBuf,
    pub(crate) files: LogFiles,
}

/// The places where archived pieces are looked for.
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
            // Version 0.5 has put a Region's pieces into the archive itself.
            None => self.path.to_str().and_then(|path| folder_in_place(path, region)).is_none(),
        };
        is_named && !note.has_expired() && *self.files.log() == note.log
    }
}

impl LogFiles {
    /// Adds the archived pieces of each note. A folder that cannot be listed may be on another machine, and is left out.
    pub(crate) fn with_archives(mut self, notes: &[SignedArchiveNote], mut archives: Archives) -> Self {
        let given = archives.folders.len();
        let mut followed: Vec<&str> = Vec::new();
        // A later note of the same pieces replaces an earlier one.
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
        self.sort_pieces();
        self
    }

    /// Adds the archived pieces from the folders that their notes name.
    ///
    /// # Errors
    /// As for [`Self::notes`].
    pub fn with_noted_archives(self) -> io::Result<Self> {
        let notes = self.notes()?;
        Ok(self.with_archives(&notes, Archives { follows_notes: true, ..Archives::default() }))
    }

    fn add_noted(&mut self, folder: &Arc<ArchiveFolder>, note: &ArchiveNote) {
        for &piece in note.days.iter().flat_map(|day| folder.files.pieces_of(day)) {
            if note.log == self.log && self.pieces.binary_search(&piece).is_err() {
                self.archived.entry(piece).or_insert_with(|| Arc::clone(folder));
            }
        }
    }

    fn sort_pieces(&mut self) {
        self.pieces.extend(self.archived.keys());
        self.pieces.sort_unstable();
        self.pieces.dedup();
    }

    /// Returns whether a piece is read from this folder.
    pub(crate) fn reads_from(&self, folder: &Arc<ArchiveFolder>, piece: Piece) -> bool {
        self.archived.get(&piece).is_some_and(|used| Arc::ptr_eq(used, folder))
    }

    /// Returns whether the folder that a note names is among those that were given.
    pub(crate) fn has_folder_of(&self, note: &ArchiveNote) -> bool {
        self.archives.folders.iter().any(|folder| folder.is_named_by(note))
    }

    /// Returns the folder to which a piece has moved since the files were listed, if that archive is known.
    pub(super) fn moved_to(&self, piece: Piece) -> io::Result<Option<Arc<dyn Volume>>> {
        let Archives { roots, follows_notes, .. } = &self.archives;
        if roots.is_empty() && !follows_notes {
            return Ok(None);
        }
        let notes = self.notes()?;
        let mut notes = notes.iter().rev().map(|signed| &signed.note).filter(|note| !note.has_expired());
        let Some(note) = notes.find(|note| note.days.iter().any(|day| day.has(piece))) else { return Ok(None) };

        let region = self.log.region();
        let within = |root: &Arc<dyn Tree>| -> Arc<dyn Volume> {
            match folder_in_place(&note.place, region) {
                Some(name) => root.folder(region.as_str()).folder(name),
                None => Arc::clone(root) as Arc<dyn Volume>,
            }
        };
        let noted = follows_notes.then(|| Arc::new(DiskVolume::new(PathBuf::from(&note.place))) as Arc<dyn Volume>);
        let mut folders = roots.iter().map(within).chain(noted);
        Ok(folders.find(|folder| self.open_in(&**folder, piece).is_ok_and(|content| content.is_some())))
    }
}
