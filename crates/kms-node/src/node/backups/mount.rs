//! Whether the mount of a backup folder makes it a backup: it must be apart from the data, and store what it acknowledges.

use kms_files::mounts::{self, Mount, mountinfo};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Longest wait for the folder's links to be resolved. A network mount can hang.
const RESOLVING: Duration = Duration::from_secs(1);
/// File systems in user space that pass a sync on to their storage.
const SYNCING_FUSE: [&str; 4] = ["fuse.ceph-fuse", "fuse.glusterfs", "fuse.sshfs", "fuseblk"];
/// Mount options that turn a sync into nothing, or leave the data in a disk's cache.
const UNSYNCED: [&str; 5] = ["barrier=0", "fsync=volatile", "nobarrier", "nostrictsync", "volatile"];

/// Returns whether two paths are on one file system. A path that does not exist counts as its nearest directory that does.
/// Blocks while a mount hangs.
pub(super) fn share_file_system(first: &Path, second: &Path) -> bool {
    let (Some(first), Some(second)) = (nearest_existing(first), nearest_existing(second)) else { return false };
    if let (Ok(first), Ok(second)) = (first.metadata(), second.metadata())
        && first.dev() == second.dev()
    {
        return true;
    }

    // Each subvolume of btrfs has a device number of its own, but their mounts name the same one.
    have_same_device(&mountinfo(), &first, &second)
}

fn nearest_existing(path: &Path) -> Option<PathBuf> {
    std::path::absolute(path).ok()?.ancestors().find_map(|ancestor| ancestor.canonicalize().ok())
}

fn have_same_device(mounts: &str, first: &Path, second: &Path) -> bool {
    let devices = holding(mounts, first).zip(holding(mounts, second));
    devices.is_some_and(|(first, second)| first.device == second.device)
}

/// Returns whether a folder is in a container's own file system, which ends with the container. Blocks while a mount hangs.
pub(super) fn is_in_container(folder: &Path) -> bool {
    folder.canonicalize().is_ok_and(|folder| is_on_overlay(&mountinfo(), &folder))
}

fn is_on_overlay(mounts: &str, path: &Path) -> bool {
    holding(mounts, path).is_some_and(|mount| mount.kind == "overlay")
}

/// Returns whether a folder is in memory, so that a restart of the machine empties it. Blocks while a mount hangs.
pub(super) fn is_in_memory(folder: &Path) -> bool {
    folder.canonicalize().is_ok_and(|folder| is_on_memory_mount(&mountinfo(), &folder))
}

fn is_on_memory_mount(mounts: &str, path: &Path) -> bool {
    holding(mounts, path).is_some_and(|mount| matches!(mount.kind, "tmpfs" | "ramfs" | "devtmpfs"))
}

/// Returns a warning if the folder's mount may acknowledge a sync before it has stored the data.
pub(crate) fn warning(folder: &Path) -> Option<String> {
    let cause = cause(&mountinfo(), &resolved(folder)?)?;
    Some(format!(
        "backup.directory {} is {cause}, so acknowledged keys can be lost with this machine; docs/backups.md lists safe mounts",
        folder.display()
    ))
}

fn resolved(folder: &Path) -> Option<PathBuf> {
    let ((sender, receiver), path) = (std::sync::mpsc::sync_channel(1), folder.to_owned());
    let _detached = std::thread::Builder::new().spawn(move || sender.send(path.canonicalize()).is_ok());
    receiver.recv_timeout(RESOLVING).ok().and_then(Result::ok).or_else(|| std::path::absolute(folder).ok())
}

/// Returns the mount that has a path.
fn holding<'a>(mounts: &'a str, path: &Path) -> Option<Mount<'a>> {
    let above = mounts::parse(mounts).filter(|mount| path.starts_with(&mount.point));
    // Of several mounts at one point, the last hides the others.
    above.max_by_key(|mount| mount.point.as_os_str().len())
}

/// Describes the fault of the mount that has a path.
fn cause(mounts: &str, path: &Path) -> Option<String> {
    let Mount { kind, options, .. } = holding(mounts, path)?;
    if let Some(option) = options.split(',').find(|option| UNSYNCED.contains(option)) {
        return Some(format!("mounted with {option}, which acknowledges writes before they are stored"));
    }
    let may_cache = kind.starts_with("fuse") && !SYNCING_FUSE.contains(&kind);
    may_cache.then(|| format!("on a mount of the type {kind}, which may keep an open file in a write cache"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_and_latest_mount_decides() {
        let mounts = "1 0 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
                      2 1 0:2 / /mnt/my\\040cloud rw - fuse.rclone remote: rw,user_id=0\n\
                      3 1 0:3 / /mnt/smb rw - cifs //server/share rw,vers=3.1.1,nostrictsync\n\
                      4 1 0:4 / /mnt/nfs rw - tmpfs tmpfs rw\n\
                      5 4 0:5 / /mnt/nfs rw - nfs4 server:/ rw,hard\n\
                      6 1 0:6 / /mnt/blob rw - fuse blobfuse2 rw\n\
                      7 6 0:7 / /mnt/blob/ceph rw - fuse.ceph-fuse ceph-fuse rw\n\
                      8 1 0:8 / /run rw - tmpfs tmpfs rw\n";
        let of = |path: &str| cause(mounts, Path::new(path)).unwrap_or_default();
        for (path, word) in
            [("/mnt/my cloud/kms", "fuse.rclone"), ("/mnt/smb", "nostrictsync"), ("/mnt/blob/a", "write cache")]
        {
            assert!(of(path).contains(word), "{path}");
        }
        assert_eq!(["/var/backups", "/mnt/nfs/a", "/mnt/smb2", "/mnt/blob/ceph/a"].map(of), [""; 4]);
        assert_eq!(["/run/a", "/mnt/nfs/a"].map(|path| is_on_memory_mount(mounts, Path::new(path))), [true, false]);
    }

    #[test]
    fn a_container_needs_a_volume_for_its_folder() {
        let mounts = "1 0 0:40 / / rw - overlay overlay rw,upperdir=/layer\n\
                      2 1 8:1 /volumes/backups /mnt/backups rw - ext4 /dev/sda1 rw\n";
        assert!(is_on_overlay(mounts, Path::new("/var/backups/meridian")));
        assert!(!is_on_overlay(mounts, Path::new("/mnt/backups")));
    }

    #[test]
    fn the_subvolumes_of_btrfs_are_one_file_system() {
        let mounts = "1 0 0:33 /root / rw - btrfs /dev/sda1 rw,subvol=/root\n\
                      2 1 0:33 /backups /var/backups rw - btrfs /dev/sda1 rw,subvol=/backups\n\
                      3 1 0:34 / /mnt rw - btrfs /dev/sdb1 rw,subvol=/\n";
        let is_beside_data = |folder| have_same_device(mounts, Path::new("/var/lib/meridian"), Path::new(folder));
        assert_eq!(["/var/backups/meridian", "/mnt/meridian"].map(is_beside_data), [true, false]);
    }

    #[test]
    fn links_are_followed_and_a_missing_directory_is_where_it_will_be_created() {
        let work = tempfile::tempdir().unwrap();
        let data = work.path().join("new/data");
        std::os::unix::fs::symlink("/dev", work.path().join("elsewhere")).unwrap();

        assert!(share_file_system(&data, work.path()));
        assert!(!share_file_system(&data, &work.path().join("elsewhere")));
    }

    #[test]
    fn a_link_into_memory_is_found_on_this_machine() {
        let link = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/dev/shm", link.path().join("folder")).unwrap();
        assert!(is_in_memory(&link.path().join("folder")));
    }
}
