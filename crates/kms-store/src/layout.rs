//! The store's directory: created atomically, locked against a second process, synced including its directory entries.
//!
//! ```text
//! DIRECTORY/          0700
//!   lock              locked with flock while the store is open
//!   sled/             sled's files: db, conf, snap.*, blobs/ (empty)
//!   sled.creating/    only while a store is being created or compacted; deleted at the next start
//! ```

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use rustix::fs::{CWD, RenameFlags, renameat_with, statvfs};

use crate::StoreError;

/// Returns the directory of sled's files.
pub(crate) fn database(directory: &Path) -> PathBuf {
    directory.join("sled")
}

/// Returns the directory of sled's files until their creation or compaction is complete.
pub(crate) fn database_in_creation(directory: &Path) -> PathBuf {
    directory.join("sled.creating")
}

/// Creates the directory and its missing parents with mode 0700. Syncs each one's parent, so that a power cut cannot
/// remove the path of a store that has acknowledged writes.
pub(crate) fn create_directory(directory: &Path) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("create its directory", source);
    let directory = std::path::absolute(directory).map_err(failed)?;
    let missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
    for path in missing.into_iter().rev() {
        DirBuilder::new().mode(0o700).create(path).map_err(failed)?;
        if let Some(parent) = path.parent() {
            sync_path(parent).map_err(failed)?;
        }
    }
    if directory.is_dir() { Ok(()) } else { Err(failed(io::ErrorKind::NotADirectory.into())) }
}

/// Locks the directory until the returned file is dropped or the process ends.
pub(crate) fn lock(directory: &Path) -> Result<File, StoreError> {
    let failed = |source| StoreError::io("lock its directory", source);
    let file = File::options().create(true).truncate(false).write(true).open(directory.join("lock")).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StoreError::InUse { directory: directory.to_path_buf() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Returns whether the directory holds a complete store. Deletes what an interrupted creation left: none of its writes
/// had been acknowledged.
pub(crate) fn is_created(directory: &Path) -> Result<bool, StoreError> {
    remove_temporary(directory)?;
    Ok(database(directory).exists())
}

/// Deletes the database with the temporary name, if there is one.
pub(crate) fn remove_temporary(directory: &Path) -> Result<(), StoreError> {
    let temporary = database_in_creation(directory);
    if !temporary.exists() {
        return Ok(());
    }
    // Until an exchange is durable, a power cut can give this database its former name again.
    sync_path(directory)
        .and_then(|()| fs::remove_dir_all(&temporary))
        .map_err(|source| StoreError::io("clear an unfinished creation", source))
}

/// Exchanges the database and its synced copy in one step, so that a crash leaves a complete one under the final name.
/// [`remove_temporary`] must follow. If the file system cannot do this, the database stays.
pub(crate) fn exchange(directory: &Path) {
    let (copy, original) = (database_in_creation(directory), database(directory));
    let file_bytes = file_bytes(&copy);
    match renameat_with(CWD, &copy, CWD, &original, RenameFlags::EXCHANGE) {
        Ok(()) => tracing::info!(file_bytes, "the store was compacted"),
        Err(error) => tracing::warn!(%error, "the store could not be replaced by its compact copy and stays as it is"),
    }
}

/// Returns the size of a database's file in bytes; 0 if it cannot be read.
pub(crate) fn file_bytes(database: &Path) -> u64 {
    fs::metadata(database.join("db")).map_or(0, |metadata| metadata.len())
}

/// Fails unless the directory's file system has this many free bytes.
pub(crate) fn require_free(directory: &Path, bytes: u64) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("find space for a compact copy", source);
    let system = statvfs(directory).map_err(|error| failed(error.into()))?;
    if system.f_bavail.saturating_mul(system.f_frsize) < bytes {
        return Err(failed(io::Error::new(io::ErrorKind::StorageFull, format!("it needs {bytes} free bytes"))));
    }
    Ok(())
}

/// Makes a finished creation durable and gives it its final name.
pub(crate) fn finish_creation(directory: &Path) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("finish its creation", source);
    sync_tree(&database_in_creation(directory)).map_err(failed)?;
    fs::rename(database_in_creation(directory), database(directory)).map_err(failed)?;
    sync_path(directory).map_err(failed)
}

/// Removes the page table snapshots that sled had not finished. After a crash, sled 0.34 takes such a file for its
/// newest snapshot and then refuses the database as corrupt.
pub(crate) fn remove_unfinished_snapshots(database: &Path) -> Result<(), StoreError> {
    let failed = |source| StoreError::io("clear an unfinished snapshot", source);
    for entry in fs::read_dir(database).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(&path).map_err(failed)?;
        }
    }
    Ok(())
}

/// Syncs every file below `directory`, then the directories, the deepest first.
pub(crate) fn sync_tree(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            sync_tree(&path)?;
        } else {
            sync_path(&path)?;
        }
    }
    sync_path(directory)
}

fn sync_path(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn created_directories_have_mode_0700() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("a/b");
        create_directory(&directory).unwrap();
        for path in [root.path().join("a"), directory] {
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }

    #[test]
    fn a_path_that_is_a_file_is_refused() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("store"), b"").unwrap();
        let refused = create_directory(&root.path().join("store"));
        assert_matches!(refused, Err(StoreError::Io { action: "create its directory", .. }));
    }

    #[test]
    fn a_lack_of_space_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        require_free(root.path(), 1).unwrap();
        require_free(root.path(), u64::MAX).unwrap_err();
    }

    #[test]
    fn an_unfinished_creation_is_deleted() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(database_in_creation(root.path())).unwrap();
        fs::write(database_in_creation(root.path()).join("db"), b"half").unwrap();
        assert!(!is_created(root.path()).unwrap());
        assert!(!database_in_creation(root.path()).exists());
    }
}
