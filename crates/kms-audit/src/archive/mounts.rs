//! Finds out whether a folder belongs on a file system that is not mounted.
//!
//! Before the first removal, an empty mount point looks like a new archive. Only the machine can tell them apart: it declares
//! the mount, or it has had it earlier.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The mount points at or above archives that this process has seen. Mounts belong to the process, so one set serves all logs.
static SEEN: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// One line of proc_pid_mountinfo(5).
struct Mount<'a> {
    id: &'a str,
    parent: &'a str,
    device: &'a str,
    /// The directory of the device that is mounted.
    root: PathBuf,
    point: PathBuf,
}

/// Remembers the present mounts of an archive, so that a removal notices their absence. Does not touch the folder, which may hang.
pub fn remember_mounts(archive: &Path) {
    let Ok(folder) = std::path::absolute(archive) else { return };
    let holding = present().into_iter().filter(|point| folder.starts_with(point));
    SEEN.lock().unwrap_or_else(PoisonError::into_inner).extend(holding);
}

/// Returns whether a folder is at or below a known mount point that has nothing mounted. Blocks while the folder hangs.
pub(super) fn is_absent(folder: &Path) -> bool {
    let Ok(folder) = folder.canonicalize() else { return false };
    let mut expected = SEEN.lock().unwrap_or_else(PoisonError::into_inner).clone();
    expected.extend(in_fstab(&read(Path::new("/etc/fstab"))));

    let units = fs::read_dir("/etc/systemd/system").into_iter().flatten().flatten().map(|entry| entry.path());
    for unit in units.filter(|unit| unit.extension().is_some_and(|extension| extension == "mount")) {
        expected.extend(in_unit(&read(&unit)));
    }

    let present = present();
    // The innermost mount point decides. The root directory is always there, also in a chroot that lists no mount for it.
    let mut ancestors = folder.ancestors().filter(|point| point.parent().is_some());
    let innermost = ancestors.find(|point| present.contains(*point) || expected.contains(*point));
    innermost.is_some_and(|point| !present.contains(point))
}

fn present() -> BTreeSet<PathBuf> {
    mounted(&read(Path::new("/proc/self/mountinfo")))
}

/// Returns an empty text for a file that this system does not have.
fn read(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the mount points. systemd binds each of a unit's `ReadWritePaths` onto itself, which mounts no share.
fn mounted(mountinfo: &str) -> BTreeSet<PathBuf> {
    let mounts: Vec<Mount<'_>> = mountinfo.lines().filter_map(Mount::parse).collect();
    let is_bound_to_itself = |mount: &Mount<'_>| {
        let Some(parent) = mounts.iter().find(|parent| parent.id == mount.parent) else { return false };
        let Ok(below) = mount.point.strip_prefix(&parent.point) else { return false };
        parent.device == mount.device && parent.root.join(below) == mount.root
    };
    mounts.iter().filter(|mount| !is_bound_to_itself(mount)).map(|mount| mount.point.clone()).collect()
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.split(' ');
        Some(Self {
            id: fields.next()?,
            parent: fields.next()?,
            device: fields.next()?,
            root: unescaped(fields.next()?),
            point: unescaped(fields.next()?),
        })
    }
}

fn in_fstab(fstab: &str) -> Vec<PathBuf> {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries.filter_map(|entry| entry.split_whitespace().nth(1)).map(unescaped).collect()
}

fn in_unit(unit: &str) -> Option<PathBuf> {
    let (_, point) = unit.lines().filter_map(|line| line.split_once('=')).rfind(|(name, _)| name.trim() == "Where")?;
    Some(point.trim().into())
}

fn unescaped(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_systemd_binds_onto_itself_is_no_share() {
        let mountinfo = "1 0 8:1 / / ro - ext4 /dev/sda1 rw\n\
                         2 1 8:1 /mnt/absent /mnt/absent rw - ext4 /dev/sda1 rw\n\
                         3 1 8:1 /srv/old /mnt/bound rw - ext4 /dev/sda1 rw\n\
                         4 1 0:9 / /mnt/my\\040share ro - nfs4 server:/ rw\n\
                         5 4 0:9 / /mnt/my\\040share rw - nfs4 server:/ rw\n\
                         6 5 0:9 /audit /mnt/my\\040share/audit rw - nfs4 server:/ rw\n";
        assert_eq!(mounted(mountinfo), ["/", "/mnt/bound", "/mnt/my share"].map(PathBuf::from).into());
    }

    #[test]
    fn declarations_are_read_without_their_comments() {
        let fstab = " #server:/old /mnt/old nfs\r\n\r\nserver:/\t/mnt/my\\040share/  nfs4 nofail 0 0\r\n";
        assert_eq!(in_fstab(fstab), [Path::new("/mnt/my share")]);
        assert_eq!(in_unit("[Mount]\nWhere = /mnt/archive\n#Where=/mnt/old\n"), Some("/mnt/archive".into()));
    }
}
