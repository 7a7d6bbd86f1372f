//! The mounts of this process, as proc_pid_mountinfo(5) lists them.

use std::path::PathBuf;

/// One mount.
#[derive(Debug)]
pub struct Mount<'a> {
    /// Its number.
    pub id: &'a str,
    /// The number of the mount that has its mount point.
    pub parent: &'a str,
    /// The device of the whole file system.
    pub device: &'a str,
    /// The directory of the device that is mounted.
    pub root: PathBuf,
    /// Where it is mounted.
    pub point: PathBuf,
    /// The type of the file system, such as `ext4`.
    pub kind: &'a str,
    /// The options of the file system, separated by commas.
    pub options: &'a str,
}

/// Returns the list of mounts as text; it is empty on a system that has none.
pub fn mountinfo() -> String {
    String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo").unwrap_or_default()).into_owned()
}

/// Returns the mounts in a text of [`mountinfo`], in its order.
pub fn parse(mountinfo: &str) -> impl Iterator<Item = Mount<'_>> {
    mountinfo.lines().filter_map(|line| {
        let (place, file_system) = line.split_once(" - ")?;
        let mut fields = place.split(' ');
        Some(Mount {
            id: fields.next()?,
            parent: fields.next()?,
            device: fields.next()?,
            root: unescaped(fields.next()?),
            point: unescaped(fields.next()?),
            kind: file_system.split(' ').next()?,
            options: file_system.rsplit(' ').next()?,
        })
    })
}

/// Decodes a path of the list of mounts or of `/etc/fstab`.
pub fn unescaped(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()
}
