//! A disk that can be filled up.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A small file system mounted over a directory. Needs root, which continuous integration has.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system of a size such as `20m` over a directory and keeps its files. If mounting is not possible,
    /// reports the test as skipped and returns `None`.
    pub(crate) fn over(directory: &Path, size: &str) -> Option<Self> {
        let kept: Vec<(PathBuf, Vec<u8>)> = meridian_tests::search::files(directory)
            .into_iter()
            .map(|file| (file.clone(), std::fs::read(&file).unwrap()))
            .collect();
        if !mount(directory, &format!("size={size},mode=0700")) {
            meridian_tests::skip("mounting a small file system needs root");
            return None;
        }
        let disk = Self(directory.to_path_buf());
        for (file, bytes) in kept.iter().filter(|(file, _)| file.extension().is_none_or(|kind| kind != "reserve")) {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, bytes).unwrap();
        }
        Some(disk)
    }

    /// Mounts an empty file system that is not in memory, because it is stored in the file `image`.
    pub(crate) fn stored_in(image: &Path, directory: &Path) -> Self {
        assert!(Command::new("mkfs.ext4").arg("-q").arg(image).arg("64M").status().unwrap().success());
        assert!(Command::new("mount").args(["-o", "loop"]).args([image, directory]).status().unwrap().success());
        Self(directory.to_path_buf())
    }
}

fn mount(directory: &Path, options: &str) -> bool {
    let mut command = Command::new("mount");
    command.args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(directory).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}
