//! Whether the mount of a backup folder may acknowledge a sync before it has stored the data.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// Longest wait for the folder's links to be resolved. A network mount can hang.
const RESOLVING: Duration = Duration::from_secs(1);
/// File systems in user space that pass a sync on to their storage.
const SYNCING_FUSE: [&str; 4] = ["fuse.ceph-fuse", "fuse.glusterfs", "fuse.sshfs", "fuseblk"];
/// Mount options that turn a sync into nothing, or leave the data in a disk's cache.
const UNSYNCED: [&str; 5] = ["barrier=0", "fsync=volatile", "nobarrier", "nostrictsync", "volatile"];

/// Returns a warning if this process's mounts show that the folder is no backup.
pub(super) fn warning(folder: &Path) -> Option<String> {
    let mounts = std::fs::read("/proc/self/mountinfo").ok()?;
    let cause = cause(&String::from_utf8_lossy(&mounts), &resolved(folder)?)?;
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

/// Describes the fault of the mount that has a path. proc_pid_mountinfo(5) has the format of `mounts`.
fn cause(mounts: &str, path: &Path) -> Option<String> {
    let holding = mounts.lines().filter_map(|line| {
        let (place, file_system) = line.split_once(" - ")?;
        let point = place.split(' ').nth(4)?.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\");
        path.starts_with(&point).then_some((point.len(), file_system))
    });
    // Of several mounts at one point, the last hides the others.
    let (_, file_system) = holding.max_by_key(|(length, _)| *length)?;
    let (kind, options) = (file_system.split(' ').next()?, file_system.rsplit(' ').next()?);
    if let Some(option) = options.split(',').find(|option| UNSYNCED.contains(option)) {
        return Some(format!("mounted with {option}, which acknowledges writes before they are stored"));
    }
    match kind {
        "tmpfs" | "ramfs" => Some(format!("in memory ({kind})")),
        _ if kind.starts_with("fuse") && !SYNCING_FUSE.contains(&kind) => {
            Some(format!("on a mount of the type {kind}, which may keep an open file in a write cache"))
        }
        _ => None,
    }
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
        for (path, word) in [
            ("/mnt/my cloud/kms", "fuse.rclone"),
            ("/mnt/smb", "nostrictsync"),
            ("/mnt/blob/a", "write cache"),
            ("/run/a", "memory"),
        ] {
            assert!(of(path).contains(word), "{path}");
        }
        assert_eq!(["/var/backups", "/mnt/nfs/a", "/mnt/smb2", "/mnt/blob/ceph/a"].map(of), [""; 4]);
    }

    #[test]
    fn a_link_into_memory_is_found_on_this_machine() {
        let link = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/dev/shm", link.path().join("folder")).unwrap();
        assert!(warning(&link.path().join("folder")).unwrap().contains("in memory"));
    }
}
