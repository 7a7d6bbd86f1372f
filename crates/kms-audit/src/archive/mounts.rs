//! Finds out whether a folder belongs on a file system that is not mounted.
//!
//! Before the first removal, an empty mount point looks like a new archive. Only the machine can tell them apart: it declares
//! the mount, or it has had it earlier.

use kms_files::mounts::{self, Mount, unescaped};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The mount points at or above archives that this process has seen. Mounts belong to the process, so one set serves all logs.
static SEEN: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A mount that `/etc/fstab` or a mount unit declares.
#[derive(Debug, PartialEq, Eq)]
struct Declared {
    source: PathBuf,
    point: PathBuf,
    options: String,
}

/// Remembers the present mounts of an archive, so that a removal notices their absence. Does not touch the folder, which may hang.
pub fn remember_mounts(archive: &Path) {
    let Ok(folder) = std::path::absolute(archive) else { return };
    let holding = mounted(&mounts::mountinfo()).into_iter().filter(|point| folder.starts_with(point));
    SEEN.lock().unwrap_or_else(PoisonError::into_inner).extend(holding);
}

/// Returns whether a folder is at or below a known mount point that has nothing mounted. Blocks while the folder hangs.
pub(super) fn is_absent(folder: &Path) -> bool {
    let Ok(folder) = folder.canonicalize() else { return false };
    let mut declared = in_fstab(&read(Path::new("/etc/fstab")));
    let units = fs::read_dir("/etc/systemd/system").into_iter().flatten().flatten().map(|entry| entry.path());
    for unit in units.filter(|unit| unit.extension().is_some_and(|extension| extension == "mount")) {
        declared.extend(in_unit(&read(&unit)));
    }

    let seen = SEEN.lock().unwrap_or_else(PoisonError::into_inner).clone();
    lacks_mount(&folder, &mounts::mountinfo(), &declared, seen)
}

/// Decides [`is_absent`] by the mounts of the process, those that are declared, and those that it has seen.
fn lacks_mount(folder: &Path, mountinfo: &str, declared: &[Declared], mut expected: BTreeSet<PathBuf>) -> bool {
    let mut present = mounted(mountinfo);
    // A directory that is bound onto itself has the same files without the mount.
    for declared in declared.iter().filter(|declared| declared.source != declared.point) {
        expected.insert(declared.point.clone());
        if mounts::parse(mountinfo).any(|mount| is_subvolume_of(&mount, declared)) {
            present.insert(declared.point.clone());
        }
    }

    // The innermost mount point decides. The root directory is always there, also in a chroot that lists no mount for it.
    let mut ancestors = folder.ancestors().filter(|point| point.parent().is_some());
    let innermost = ancestors.find(|point| present.contains(*point) || expected.contains(*point));
    innermost.is_some_and(|point| !present.contains(point))
}

/// Returns an empty text for a file that this system does not have.
fn read(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the mount points. systemd binds each of a unit's `ReadWritePaths` onto itself, which mounts no share.
fn mounted(mountinfo: &str) -> BTreeSet<PathBuf> {
    let mounts: Vec<Mount<'_>> = mounts::parse(mountinfo).collect();
    let is_bound_to_itself = |mount: &Mount<'_>| {
        let Some(parent) = mounts.iter().find(|parent| parent.id == mount.parent) else { return false };
        let Ok(below) = mount.point.strip_prefix(&parent.point) else { return false };
        parent.device == mount.device && parent.root.join(below) == mount.root
    };
    mounts.iter().filter(|mount| !is_bound_to_itself(mount)).map(|mount| mount.point.clone()).collect()
}

/// Returns whether a mount is the btrfs subvolume that a declaration names. At its own path it looks bound onto itself.
fn is_subvolume_of(mount: &Mount<'_>, declared: &Declared) -> bool {
    let is_named = |option: &str| match option.split_once('=') {
        Some(("subvol", path)) => Path::new("/").join(unescaped(path)) == mount.root,
        Some(("subvolid", _)) => mount.options.split(',').any(|own| own == option),
        _ => false,
    };
    mount.point == declared.point && declared.options.split(',').any(is_named)
}

fn in_fstab(fstab: &str) -> Vec<Declared> {
    let declared = |entry: &str| {
        let mut fields = entry.split_whitespace();
        let source = unescaped(fields.next()?);
        let point = unescaped(fields.next()?);
        Some(Declared { source, point, options: fields.nth(1).unwrap_or_default().to_owned() })
    };
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries.filter_map(declared).collect()
}

fn in_unit(unit: &str) -> Option<Declared> {
    let setting = |wanted: &str| {
        let mut settings = unit.lines().filter_map(|line| line.split_once('='));
        settings.rfind(|(name, _)| name.trim() == wanted).map(|(_, value)| value.trim())
    };
    Some(Declared {
        source: setting("What").unwrap_or_default().into(),
        point: setting("Where")?.into(),
        options: setting("Options").unwrap_or_default().to_owned(),
    })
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
        let share = Declared { source: "server:/".into(), point: "/mnt/my share".into(), options: "nofail".into() };
        let unit = "[Mount]\nWhat=server:/\nWhere = /mnt/my share\n#Where=/mnt/old\nOptions=nofail\n";
        assert_eq!(in_unit(unit).as_ref(), Some(&share));
        assert_eq!(in_fstab(fstab), [share]);
    }

    #[test]
    fn a_declared_bind_onto_itself_or_subvolume_at_its_own_path_is_present() {
        let mountinfo = "1 0 0:30 /@ / rw - btrfs /dev/sda1 rw,subvolid=256,subvol=/@\n\
                         2 1 0:30 /@/srv/plain /srv/plain rw - btrfs /dev/sda1 rw,subvolid=256,subvol=/@\n\
                         3 1 0:30 /@/srv/own /srv/own rw - btrfs /dev/sda1 rw,subvolid=260,subvol=/@/srv/own\n";
        for (folder, fstab, is_absent) in [
            ("/srv/plain/audit", "/srv/plain/ /srv/plain none bind 0 0", false),
            ("/srv/own", "/dev/sda1 /srv/own btrfs noatime,subvol=@/srv/own 0 0", false),
            ("/srv/own", "/dev/sda1 /srv/own btrfs subvolid=260 0 0", false),
            // systemd has bound the empty mount point onto itself.
            ("/srv/plain", "/dev/sda1 /srv/plain btrfs subvol=@archive 0 0", true),
            ("/srv/plain", "/dev/sda1 /srv/plain btrfs subvolid=261 0 0", true),
            ("/srv/plain", "/mnt/share /srv/plain none bind 0 0", true),
            ("/srv/plain", "server:/ /srv nfs4 nofail\n/srv/plain /srv/plain none bind", true),
        ] {
            assert_eq!(
                lacks_mount(Path::new(folder), mountinfo, &in_fstab(fstab), BTreeSet::new()),
                is_absent,
                "{fstab}"
            );
        }
    }
}
