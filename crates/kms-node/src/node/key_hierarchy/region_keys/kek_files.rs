//! The wrapped Region KEKs as files, one for each epoch.
//!
//! They are not in the store: what is removed from sled stays on the disk until its segment is rewritten, and a KEK
//! that is destroyed takes with it what it wrapped, such as the bytes of deleted keys. A file's own bytes can be
//! overwritten. On a disk that remaps blocks, as SSDs do, they last until the disk erases them.

use kms_crypto::KekEpoch;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Longest file that is read; a wrapped KEK has about a hundred bytes.
const FILE_BYTES_MAX: u64 = 4096;
/// Name of the directory, below the data directory.
const DIRECTORY: &str = "region-keks";
/// Extension of a wrapped KEK.
const KEK: &str = "kek";
/// Extension of a KEK that is wrapped under a new root key, until the store has decided between the two.
const NEXT: &str = "next";
/// Extension of the empty file that marks an epoch whose destruction has begun.
const DESTROYED: &str = "destroyed";

/// Returns the directory of the wrapped KEKs below a node's data directory.
pub(in crate::node) fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join(DIRECTORY)
}

/// The file of a wrapped KEK, as it was read.
#[derive(Debug)]
pub(super) struct KekFile {
    pub(super) path: PathBuf,
    /// The epoch in its name.
    pub(super) epoch: KekEpoch,
    pub(super) wrapped: Vec<u8>,
    /// Whether its destruction had begun.
    pub(super) is_condemned: bool,
}

/// The directory of the files.
#[derive(Clone, Debug)]
pub(crate) struct KekFiles {
    directory: PathBuf,
}

impl KekFiles {
    /// Opens the directory, made with mode 0700 when absent.
    ///
    /// # Errors
    /// Fails when it cannot be made or synced.
    pub(crate) fn open(data_dir: &Path) -> io::Result<Self> {
        let directory = directory(data_dir);
        if !directory.is_dir() {
            DirBuilder::new().mode(0o700).create(&directory)?;
            File::open(data_dir)?.sync_all()?;
        }
        Ok(Self { directory })
    }

    /// Reads every wrapped KEK. Removes files that were not written whole.
    ///
    /// # Errors
    /// Fails when a file cannot be read.
    pub(super) fn read(&self) -> io::Result<Vec<KekFile>> {
        let mut files = Vec::new();
        for (path, epoch) in own_files(&self.directory)? {
            let kind = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
            if kind == "new" || kind == DESTROYED && !path.with_extension(KEK).exists() {
                fs::remove_file(&path)?;
            } else if kind == KEK {
                let is_condemned = path.with_extension(DESTROYED).exists();
                files.push(KekFile { epoch, wrapped: read_short(&path)?, is_condemned, path });
            }
        }
        Ok(files)
    }

    /// Reads every wrapped KEK and changes nothing, for a check beside a running node. No directory is no KEK.
    ///
    /// # Errors
    /// Fails when a file cannot be read.
    pub(crate) fn peek(data_dir: &Path) -> io::Result<Vec<Vec<u8>>> {
        let entries = match own_files(&directory(data_dir)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut wrapped = Vec::new();
        for (path, _) in entries {
            if path.extension().is_some_and(|extension| extension == KEK || extension == NEXT) {
                wrapped.push(read_short(&path)?);
            }
        }
        Ok(wrapped)
    }

    /// Writes a wrapped KEK; it is on stable storage afterwards, whole or not at all.
    ///
    /// # Errors
    /// Fails when the disk does.
    pub(crate) fn write(&self, epoch: KekEpoch, wrapped: &[u8]) -> io::Result<()> {
        self.write_to(&self.path(epoch), wrapped)
    }

    /// Writes a KEK under a new root key, beside its present file.
    pub(super) fn write_next(&self, epoch: KekEpoch, wrapped: &[u8]) -> io::Result<()> {
        self.write_to(&self.path(epoch).with_extension(NEXT), wrapped)
    }

    /// Ends a change of the root key. Each file of [`Self::write_next`] replaces the present one if `is_in_force` accepts
    /// it, and is destroyed otherwise. A crash leaves the rest for the next call.
    pub(super) fn settle(&self, is_in_force: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        for (next, _) in own_files(&self.directory)? {
            if next.extension().is_none_or(|extension| extension != NEXT) {
                continue;
            }
            if is_in_force(&read_short(&next)?) {
                let present = next.with_extension(KEK);
                overwrite(&present)?;
                fs::rename(&next, present)?;
            } else {
                overwrite(&next)?;
                fs::remove_file(&next)?;
            }
            self.sync()?;
        }
        Ok(())
    }

    fn write_to(&self, path: &Path, wrapped: &[u8]) -> io::Result<()> {
        let new = path.with_extension("new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(wrapped)?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        self.sync()
    }

    /// Overwrites a wrapped KEK and removes its file. No file is no error.
    ///
    /// An empty file beside it records the beginning first, so that the next start finishes it after a crash.
    ///
    /// # Errors
    /// Fails when the disk does.
    pub(crate) fn destroy(&self, epoch: KekEpoch) -> io::Result<()> {
        let path = self.path(epoch);
        let marker = path.with_extension(DESTROYED);
        if path.try_exists()? {
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&marker)?.sync_all()?;
            self.sync()?;
            overwrite(&path)?;
            fs::remove_file(&path)?;
            self.sync()?;
        }
        self.keep(epoch)
    }

    /// Destroys every wrapped KEK, so that nothing in the store opens any more.
    ///
    /// # Errors
    /// Fails when the disk does.
    pub(crate) fn destroy_all(&self) -> io::Result<()> {
        self.settle(|_| false)?;
        self.read()?.iter().try_for_each(|file| self.destroy(file.epoch))
    }

    /// Removes the record that the destruction of an epoch has begun. No record is no error.
    ///
    /// # Errors
    /// Fails when the disk does.
    pub(super) fn keep(&self, epoch: KekEpoch) -> io::Result<()> {
        match fs::remove_file(self.path(epoch).with_extension(DESTROYED)) {
            Ok(()) => self.sync(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.directory)?.sync_all()
    }

    fn path(&self, epoch: KekEpoch) -> PathBuf {
        self.directory.join(format!("{:010}.{KEK}", epoch.0))
    }
}

/// Overwrites the bytes of a file with zeros. No file is no error.
fn overwrite(path: &Path) -> io::Result<()> {
    let mut file = match OpenOptions::new().write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let length = usize::try_from(file.metadata()?.len().min(FILE_BYTES_MAX)).unwrap_or_default();
    file.write_all(&vec![0; length])?;
    file.sync_all()
}

fn read_short(path: &Path) -> io::Result<Vec<u8>> {
    if fs::metadata(path)?.len() > FILE_BYTES_MAX {
        let text = format!("{} is too long for a Region KEK", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    fs::read(path)
}

/// Lists the files that are named after an epoch. Other programs leave files too, such as `.DS_Store` and `._0000000001.kek`.
fn own_files(directory: &Path) -> io::Result<Vec<(PathBuf, KekEpoch)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if let Some(epoch) = epoch_of(&path) {
            files.push((path, epoch));
        }
    }
    Ok(files)
}

fn epoch_of(path: &Path) -> Option<KekEpoch> {
    path.file_stem()?.to_str()?.parse().ok().map(KekEpoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn what_is_written_is_read_and_what_is_destroyed_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let files = KekFiles::open(directory.path()).unwrap();
        files.write(KekEpoch(1), b"one").unwrap();
        files.write(KekEpoch(2), b"two").unwrap();
        fs::write(directory.path().join("region-keks/0000000003.new"), b"half").unwrap();
        let again = KekFiles::open(directory.path()).unwrap();
        assert_eq!(bytes(&again), [b"one".to_vec(), b"two".to_vec()]);
        again.destroy(KekEpoch(1)).unwrap();
        again.destroy(KekEpoch(7)).unwrap();
        assert_eq!(bytes(&again), [b"two".to_vec()]);
        assert_eq!(fs::read_dir(&again.directory).unwrap().count(), 1);
        assert_eq!(KekFiles::peek(directory.path()).unwrap(), [b"two".to_vec()]);
    }

    #[test]
    fn the_files_of_other_programs_are_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let files = KekFiles::open(directory.path()).unwrap();
        files.write(KekEpoch(1), b"one").unwrap();
        let strays = [".DS_Store", "._0000000001.kek", "._0000000001.next", "0000000001.txt", "notes.new"];
        strays.iter().for_each(|name| fs::write(files.directory.join(name), [0; 6148]).unwrap());
        fs::create_dir(files.directory.join("@eaDir")).unwrap();

        files.settle(|_| false).unwrap();
        assert_eq!(bytes(&files), [b"one"]);
        assert_eq!(KekFiles::peek(directory.path()).unwrap(), [b"one"]);
        assert!(strays.iter().all(|name| files.directory.join(name).exists()));
    }

    fn bytes(files: &KekFiles) -> Vec<Vec<u8>> {
        let mut read: Vec<_> = files.read().unwrap().into_iter().map(|file| file.wrapped).collect();
        read.sort();
        read
    }

    #[test]
    fn a_destruction_that_has_begun_is_on_record_until_it_is_finished() {
        let directory = tempfile::tempdir().unwrap();
        let files = KekFiles::open(directory.path()).unwrap();
        files.write(KekEpoch(1), b"one").unwrap();
        let marker = directory.path().join("region-keks/0000000001.destroyed");
        fs::write(&marker, b"").unwrap();
        let [file] = files.read().unwrap().try_into().unwrap();
        assert_eq!((file.epoch, file.is_condemned), (KekEpoch(1), true));
        files.destroy(KekEpoch(1)).unwrap();
        assert_eq!(fs::read_dir(&files.directory).unwrap().count(), 0);
        // A crash between the removal of the two files.
        fs::write(&marker, b"").unwrap();
        assert!(files.read().unwrap().is_empty() && !marker.exists());
    }

    #[test]
    fn a_destroyed_file_is_overwritten_first() {
        let directory = tempfile::tempdir().unwrap();
        let files = KekFiles::open(directory.path()).unwrap();
        files.write(KekEpoch(1), b"wrapped").unwrap();
        // A second name keeps the bytes readable after the first one is removed.
        let second_link = directory.path().join("second link");
        fs::hard_link(files.path(KekEpoch(1)), &second_link).unwrap();
        files.destroy(KekEpoch(1)).unwrap();
        assert_eq!(fs::read(second_link).unwrap(), [0; 7]);
    }

    #[test]
    fn files_are_for_their_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let files = KekFiles::open(directory.path()).unwrap();
        files.write(KekEpoch(1), b"one").unwrap();
        for (path, mode) in [(files.directory.clone(), 0o700), (files.path(KekEpoch(1)), 0o600)] {
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, mode);
        }
    }
}
