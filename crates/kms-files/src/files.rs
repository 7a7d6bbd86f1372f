//! Writing small files so that they survive a crash, and secrets so that only their owner can read them.

use crate::uncached;
use std::fs::{DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Writes a new file with mode 0600 and syncs it and its directory. Never overwrites.
pub fn create_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(contents)?;
    file.sync_all()?;
    sync_parent(path)
}

/// Copies a secret to a new file with mode 0600, without showing the caller its bytes. Never overwrites.
pub fn copy_private(from: &Path, to: &Path) -> io::Result<()> {
    create_private(to, &Zeroizing::new(std::fs::read(from)?))
}

/// Writes or replaces a file with the given mode: a new file is written, synced, and renamed over the old one.
pub fn replace(path: &Path, contents: &[u8], mode: u32) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".new-{}", std::process::id()));
    let temporary = path.with_file_name(name);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
    let written = file.write_all(contents).and_then(|()| file.sync_all());
    let renamed = written.and_then(|()| std::fs::rename(&temporary, path));
    renamed.inspect_err(|_| drop(std::fs::remove_file(&temporary)))?;
    sync_parent(path)
}

/// A new file that appears under its name only when it is complete.
#[derive(Debug)]
pub struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    /// The bytes written so far, if they are compared with the file.
    checked_length: Option<u64>,
}

impl NewFile {
    /// Begins a file with mode 0600, and removes what killed writers of the same path have left. Fails if the path exists.
    pub fn create(path: &Path) -> io::Result<Self> {
        Self::begin(path, None)
    }

    /// Like [`Self::create`], for a file that this process may have finished already, before its machine returned to a
    /// snapshot with memory. The open file is then the finished one, so it is neither written nor removed once it has grown.
    pub fn create_checked(path: &Path) -> io::Result<Self> {
        Self::begin(path, Some(0))
    }

    fn begin(path: &Path, checked_length: Option<u64>) -> io::Result<Self> {
        let mut name = path.file_name().unwrap_or_default().to_owned();
        remove_abandoned(parent_of(path), |other| name == other);
        // Random, because every run in a container has the same process ID.
        name.push(format!(".part-{:012x}", RandomState::new().hash_one(()) >> 16));
        let temporary = path.with_file_name(name);
        let is_read = checked_length.is_some();
        let file = OpenOptions::new().read(is_read).write(true).create_new(true).mode(0o600).open(&temporary)?;
        // The lock shows other writers that this one lives. On a volume without locks they remove nothing.
        drop(file.try_lock());
        let new = Self { file, temporary, path: path.to_owned(), checked_length };

        // Only now: after a return to any later snapshot, the temporary name is gone and the renaming replaces nothing.
        if path.try_exists()? {
            return Err(io::Error::new(ErrorKind::AlreadyExists, "the file exists already"));
        }
        Ok(new)
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.check_length()?;
        self.file.write_all(bytes)?;
        if let Some(length) = &mut self.checked_length {
            *length += bytes.len() as u64;
        }
        Ok(())
    }

    fn check_length(&self) -> io::Result<()> {
        if let Some(length) = self.checked_length
            && uncached::length(&self.file)? > length
        {
            return Err(io::Error::other("the file has grown without this process, as after a return to a snapshot"));
        }
        Ok(())
    }

    /// Syncs the file and gives it its name. A failure leaves no file, so that retries do not fill the directory.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        std::fs::rename(&self.temporary, &self.path)?;
        // Where directories cannot be synced, syncing the file under its new name is the only request to store that name.
        let synced = sync_parent(&self.path).and_then(|()| self.file.sync_all());
        if synced.is_err() && self.check_length().is_ok() {
            drop(std::fs::remove_file(&self.path));
        }
        synced
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // Absent once the file has its name.
        drop(std::fs::remove_file(&self.temporary));
    }
}

/// Removes the unfinished files of killed [`NewFile`] writers, for the final names that `is_own` accepts.
pub fn remove_abandoned(directory: &Path, is_own: impl Fn(&str) -> bool) {
    let is_suffix = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        if let Some((name, suffix)) = entry.file_name().to_str().and_then(|name| name.rsplit_once(".part-"))
            && is_own(name)
            && is_suffix(suffix)
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            && OpenOptions::new().write(true).open(entry.path()).is_ok_and(|file| file.try_lock().is_ok())
        {
            // A file that stays only takes up space.
            drop(std::fs::remove_file(entry.path()));
        }
    }
}

/// Creates a directory and its parents; those created are open to their owner alone.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Describes the mode of a secret's file that other accounts may touch, and the accepted ones.
pub fn too_open(mode: u32) -> String {
    format!(
        "has mode {:04o}; its owner alone may read it (chmod 0600), or it belongs to root and a group of this process \
         (mode 0440)",
        mode & 0o777
    )
}

/// Syncs the directory of a file, so that its name survives a crash. Succeeds on a volume that has no such operation, as
/// some SMB and FUSE mounts.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    const EBADF: i32 = 9;
    let directory = parent_of(path);
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        // Some file systems sync only what is open for writing, which a directory never is.
        Err(error) if error.raw_os_error() == Some(EBADF) => Ok(()),
        Err(error) => {
            Err(io::Error::new(error.kind(), format!("cannot sync the directory {}: {error}", directory.display())))
        }
        Ok(()) => Ok(()),
    }
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_removes_the_leftovers_of_killed_writers_only() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let killed = [format!("a.part-{}", std::process::id()), "a.part-00ff00ff00ff".to_owned()];
        let foreign = ["a.part-", "a.part-notes", "b.part-1"];
        killed.iter().map(String::as_str).chain(foreign).for_each(|name| std::fs::write(at(name), "").unwrap());

        let mut running = NewFile::create(&at("a")).unwrap();
        drop(NewFile::create(&at("a")).unwrap());
        running.write(b"whole").unwrap();
        running.finish().unwrap();
        assert_eq!(std::fs::read(at("a")).unwrap(), b"whole");
        assert!(foreign.iter().all(|name| at(name).exists()));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), foreign.len() + 1);
    }

    #[test]
    fn a_checked_file_that_was_finished_after_a_snapshot_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        let mut resumed = NewFile::create_checked(&path).unwrap();
        resumed.write(b"start").unwrap();
        std::fs::write(&resumed.temporary, "start, and the end").unwrap();
        std::fs::rename(&resumed.temporary, &path).unwrap();

        resumed.write(b", or another").unwrap_err();
        resumed.finish().unwrap_err();
        assert_eq!(NewFile::create_checked(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read(&path).unwrap(), b"start, and the end");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_failed_replacement_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("taken")).unwrap();
        replace(&directory.path().join("taken"), b"text", 0o600).unwrap_err();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
