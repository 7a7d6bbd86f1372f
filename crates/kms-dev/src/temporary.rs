//! The directories of clusters that are not kept. Their owner locks them, so a later start can remove those of killed ones.

use anyhow::Context as _;
use kms_files::files;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const PREFIX: &str = "meridian-dev-";
/// The file that allows the removal of an unlocked directory. It is created under the lock.
const FLAG: &str = ".temporary";

/// A new directory, locked for the life of this process.
#[derive(Debug)]
pub(crate) struct Temporary {
    path: PathBuf,
    _lock: File,
}

impl Temporary {
    /// Creates a directory in `parent`, and removes those that killed clusters have left there.
    pub(crate) fn create(parent: &Path) -> anyhow::Result<Self> {
        remove_abandoned(parent);

        let path = parent.join(format!("{PREFIX}{}", uuid::Uuid::new_v4().simple()));
        let lock = create_locked(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn remove(self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(&self.path).with_context(|| format!("cannot remove {}", self.path.display()))
    }
}

/// Keeps later starts from removing a killed cluster's directory, which a user has named with `--data-dir`.
pub(crate) fn keep(directory: &Path) -> io::Result<()> {
    crate::data_dir::remove_if_present(&directory.join(FLAG))
}

fn create_locked(path: &Path) -> io::Result<File> {
    files::create_private_directory(path)?;
    let lock = File::open(path)?;

    // Without the lock, as on some network file systems, the directory gets no flag.
    if lock.try_lock().is_ok() {
        File::create(path.join(FLAG))?;
    }
    Ok(lock)
}

/// A directory that cannot be removed stays for the next start.
fn remove_abandoned(parent: &Path) {
    let user = rustix::process::getuid().as_raw();
    for entry in std::fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        let is_ours = id.is_some_and(|id| uuid::Uuid::try_parse(id).is_ok())
            && entry.metadata().is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == user);

        if is_ours
            && path.join(FLAG).exists()
            && let Ok(lock) = File::open(&path)
            && lock.try_lock().is_ok()
        {
            drop(std::fs::remove_dir_all(&path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_of_a_killed_cluster_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let running = Temporary::create(parent.path()).unwrap();
        let [killed, kept, copy] = ["1", "2", "1.bak"].map(|end| parent.path().join(format!("{PREFIX}{:031}{end}", 0)));
        for directory in [&killed, &kept, &copy] {
            std::fs::create_dir(directory).unwrap();
            File::create(directory.join(FLAG)).unwrap();
        }
        keep(&kept).unwrap();

        Temporary::create(parent.path()).unwrap().remove().unwrap();
        assert_eq!([running.path(), &killed, &kept, &copy].map(Path::exists), [true, false, true, true]);
    }
}
