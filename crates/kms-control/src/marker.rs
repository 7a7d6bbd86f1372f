//! The marker file beside a store, which reveals that the store is a copy.
//!
//! Each start creates a new file, and the store records its name and time of creation. A copy of the directory, a
//! backup that was restored, and a store that was moved to another file system have a file that was created at another
//! time, or none of that name. Inode and device numbers are no evidence: network and container file systems number a
//! file differently after a restart, and a healthy cluster would not start. Where the file system keeps no time of
//! creation, only a missing file is evidence.

use crate::ControlError;
use crate::log_store::decode;
use kms_core::control::FormatLevel;
use kms_proto::peer::v1::StoreMarker;
use kms_store::{Keyspace, Store, WriteBatch};
use prost::Message;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Row of [`Keyspace::Node`] with the [`StoreMarker`].
const MARKER: &[u8] = b"raft/marker";
/// Row beside it: the format level that the node read at that start (4 bytes, big endian), then a copy of the marker. Versions that
/// do not know this row renew only the marker.
const STARTED: &[u8] = b"raft/started";
/// Start of the file's name.
const PREFIX: &str = "store-marker-";
/// Content of the file, for a person who finds it.
const TEXT: &str = "Meridian recognises a copy of this directory by this file. Leave it where it is.\n";

/// What the marker proves about a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// This store has always been in this directory, or has no marker yet.
    Original,
    /// It is a copy. Holds the evidence.
    Copy(&'static str),
}

/// Compares the marker in `directory` with the store's record of it.
///
/// # Errors
/// [`ControlError`] when the store fails or its record cannot be read.
pub(crate) fn examine(directory: &Path, store: &dyn Store) -> Result<Provenance, ControlError> {
    let Some(row) = store.get(Keyspace::Node, MARKER)? else { return Ok(Provenance::Original) };
    let recorded: StoreMarker = decode(&row)?;
    let path = directory.join(&recorded.name);
    let found = match describe(&path, recorded.name.clone()) {
        Ok(found) => found,
        Err(error) => {
            tracing::debug!(%error, path = %path.display(), "the store's marker file cannot be read");
            return Ok(Provenance::Copy("the marker file that the store names is not beside it"));
        }
    };
    Ok(if found.created_ns.zip(recorded.created_ns).is_some_and(|(found, recorded)| found != recorded) {
        Provenance::Copy("the marker file beside the store was created at another time than the store recorded")
    } else {
        Provenance::Original
    })
}

/// Returns whether the store is a copy on which no [`crate::ControlNode`] has started yet.
///
/// # Errors
/// [`ControlError`] when the store fails or its record of the marker cannot be read.
pub fn is_new_copy(directory: &Path, store: &dyn Store) -> Result<bool, ControlError> {
    Ok(examine(directory, store)? != Provenance::Original)
}

/// Returns whether the last node that has started on the store was of this version.
pub(crate) fn is_of_this_version(store: &dyn Store) -> Result<bool, ControlError> {
    let Some(marker) = store.get(Keyspace::Node, MARKER)? else { return Ok(false) };
    Ok(store.get(Keyspace::Node, STARTED)? == Some(started_row(&marker)))
}

fn started_row(marker: &[u8]) -> Vec<u8> {
    [&FormatLevel::LATEST.0.to_be_bytes(), marker].concat()
}

/// Replaces the marker by a new file, so that copies made before are recognised. On a full disk the old one stays.
///
/// # Errors
/// [`ControlError`] when the store fails.
pub(crate) fn renew(directory: &Path, store: &dyn Store, unique: [u8; 16]) -> Result<(), ControlError> {
    let name = format!("{PREFIX}{:032x}", u128::from_be_bytes(unique));
    let marker = match create(directory, &name) {
        Ok(marker) => marker,
        Err(error) => {
            tracing::warn!(%error, directory = %directory.display(), "the store's marker file could not be renewed");
            return Ok(());
        }
    };

    let (marker, mut batch) = (marker.encode_to_vec(), WriteBatch::new());
    batch.put(STARTED, started_row(&marker));
    batch.put(MARKER, marker);
    store.write_durably(Keyspace::Node, batch)?;

    if let Err(error) = remove_others(directory, &name) {
        tracing::debug!(%error, "an old marker file stays until the next start");
    }
    Ok(())
}

/// Creates the file durably: the store must not record a file that a power cut removes.
fn create(directory: &Path, name: &str) -> io::Result<StoreMarker> {
    let path = directory.join(name);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    let written = file.write_all(TEXT.as_bytes()).and_then(|()| file.sync_all());
    let described =
        written.and_then(|()| File::open(directory)?.sync_all()).and_then(|()| describe(&path, name.to_owned()));
    if described.is_err() {
        // The store does not name it. If this fails, the next start removes it.
        drop(fs::remove_file(&path));
    }
    described
}

fn describe(path: &Path, name: String) -> io::Result<StoreMarker> {
    let found = fs::symlink_metadata(path)?;
    let created = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Ok(StoreMarker { name, created_ns: created.and_then(|since| u64::try_from(since.as_nanos()).ok()) })
}

fn remove_others(directory: &Path, name: &str) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let other = entry.file_name();
        if other.to_str().is_some_and(|other| other.starts_with(PREFIX) && other != name) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    fn marked() -> (tempfile::TempDir, MemoryStore) {
        let (directory, store) = (tempfile::tempdir().unwrap(), MemoryStore::new());
        assert_eq!(examine(directory.path(), &store).unwrap(), Provenance::Original, "a store of an earlier version");
        renew(directory.path(), &store, [1; 16]).unwrap();
        (directory, store)
    }

    fn markers(directory: &Path) -> Vec<std::path::PathBuf> {
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    /// Copies a file as a backup does, so that the copy has a later time of creation.
    fn copy(from: &Path, to: &Path) {
        let created = |path: &Path| fs::metadata(path).unwrap().created().unwrap();
        fs::copy(from, to).unwrap();
        while created(to) == created(from) {
            fs::remove_file(to).unwrap();
            fs::copy(from, to).unwrap();
        }
    }

    fn is_copy(directory: &Path, store: &dyn Store) -> bool {
        matches!(examine(directory, store).unwrap(), Provenance::Copy(_))
    }

    #[test]
    fn a_store_that_stays_is_no_copy_also_when_its_directory_is_renamed() {
        let (directory, store) = marked();
        for start in 2..5 {
            assert_eq!(examine(directory.path(), &store).unwrap(), Provenance::Original);
            renew(directory.path(), &store, [start; 16]).unwrap();
            assert_eq!(markers(directory.path()).len(), 1);
        }
        let elsewhere = directory.path().with_extension("renamed");
        fs::rename(directory.path(), &elsewhere).unwrap();
        assert_eq!(examine(&elsewhere, &store).unwrap(), Provenance::Original);
        fs::remove_dir_all(&elsewhere).unwrap();
    }

    #[test]
    fn copies_are_recognised_however_they_were_put_back() {
        let (directory, store) = marked();
        let backup = tempfile::tempdir().unwrap();
        let marker = markers(directory.path()).remove(0);
        let saved = backup.path().join(marker.file_name().unwrap());
        copy(&marker, &saved);
        let older = store.crash();
        assert!(is_copy(backup.path(), &older), "the copy used where it is");
        fs::remove_file(&marker).unwrap();
        copy(&saved, &marker);
        assert!(is_copy(directory.path(), &older), "removed and put back");
        fs::remove_file(&marker).unwrap();
        assert!(is_copy(directory.path(), &older), "the store alone was put back");
    }

    #[test]
    fn files_that_are_copied_over_those_of_a_later_start_are_recognised() {
        let (directory, store) = marked();
        let backup = tempfile::tempdir().unwrap();
        let marker = markers(directory.path()).remove(0);
        let saved = backup.path().join(marker.file_name().unwrap());
        copy(&marker, &saved);
        let older = store.crash();
        renew(directory.path(), &store, [2; 16]).unwrap();
        copy(&saved, &marker);
        assert!(is_copy(directory.path(), &older));
        assert!(!is_copy(directory.path(), &store));
    }

    #[test]
    fn the_row_keeps_its_form() {
        let marker = StoreMarker { name: "ab".to_owned(), created_ns: Some(5) };
        assert_eq!(marker.encode_to_vec(), [0x0a, 2, b'a', b'b', 0x10, 5]);
    }

    #[test]
    fn a_directory_that_takes_no_file_keeps_the_marker() {
        let (directory, store) = marked();
        let missing = directory.path().join("missing");
        renew(&missing, &store, [3; 16]).unwrap();
        assert_eq!(examine(directory.path(), &store).unwrap(), Provenance::Original);
    }
}
