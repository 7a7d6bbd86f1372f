//! Notices that certificate files have changed, for processes that get no signal, such as a sidecar.

use crate::TlsFiles;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The versions of some files at one time. They differ after a file was rewritten, replaced, or linked to another one.
///
/// Take them before reading the files, so that a write in between counts as a further change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileVersions(Vec<Option<Version>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    inode: u64,
    bytes: u64,
    /// Seconds and nanoseconds of the last change. Unlike the modification time, `cp -p` cannot set it back.
    changed: (i64, i64),
}

impl FileVersions {
    /// Returns the present versions. A missing file has none, and neither has a pipe, which can be read only once.
    pub fn of(paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        Self(paths.into_iter().map(|path| version(path.as_ref())).collect())
    }
}

impl TlsFiles {
    /// Returns the present versions of the three files.
    #[must_use]
    pub fn versions(&self) -> FileVersions {
        FileVersions::of([&self.ca, &self.cert, &self.key])
    }
}

fn version(path: &Path) -> Option<Version> {
    let file = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
    Some(Version { inode: file.ino(), bytes: file.len(), changed: (file.ctime(), file.ctime_nsec()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_write_and_a_new_link_are_changes_but_reading_is_none() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let versions = || FileVersions::of([at("ca.pem")]);
        fs::write(at("first"), "one").unwrap();
        fs::write(at("second"), "one, two").unwrap();
        symlink("first", at("ca.pem")).unwrap();

        let original = versions();
        fs::read(at("ca.pem")).unwrap();
        assert_eq!(versions(), original);

        fs::write(at("ca.pem"), "one, two").unwrap();
        let rewritten = versions();
        assert_ne!(rewritten, original);

        symlink("second", at("new")).unwrap();
        fs::rename(at("new"), at("ca.pem")).unwrap();
        assert_ne!(versions(), rewritten);
    }
}
