//! Reads small files that hold a secret, and refuses those that other accounts may touch.

use super::{Problem, environment};
use kms_files::files::too_open;
use kms_files::text_file::{self, TextFault};
use rustix::process::{getegid, geteuid, getgroups};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use zeroize::Zeroizing;

/// Largest file with secrets, about ten thousand principals.
const FILE_BYTES_MAX: usize = 4 << 20;

/// Reads a small text file that holds a secret.
pub fn read_private_text(path: &Path) -> Result<Zeroizing<String>, Problem> {
    let bytes = read_private_file(path)?;
    text_file::decode(&bytes).map_err(|fault| Problem::new("file", fault.to_string()))
}

/// Reads a small file that holds a secret; refuses one that other accounts may touch. Links are followed.
pub(super) fn read_private_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, Problem> {
    let unreadable = |fault: TextFault| Problem::new("file", format!("cannot be read: {fault}"));
    let file = std::fs::File::open(path).map_err(|error| unreadable(error.into()))?;
    // From the open file, so that the file checked is the file read.
    let metadata = file.metadata().map_err(|error| unreadable(error.into()))?;
    let is_for_reader = environment::is_credential(path) || is_readers_group(metadata.gid(), metadata.mode());
    if !is_private(metadata.mode(), metadata.uid(), is_for_reader) {
        return Err(Problem::new("file", too_open(metadata.mode())));
    }
    text_file::read_bytes(&file, FILE_BYTES_MAX).map_err(unreadable)
}

/// Returns whether this process is in the group of a file.
fn is_readers_group(group: u32, mode: u32) -> bool {
    // Every file that root creates has this group, so only a read-only one counts as a mounted secret.
    if group == 0 && geteuid().is_root() && mode & 0o200 != 0 {
        return false;
    }
    getgroups().unwrap_or_default().into_iter().chain([getegid()]).any(|own| own.as_raw() == group)
}

/// Returns whether only root and the reader can read a file. systemd, Kubernetes and Docker hand secrets over as files
/// of root with mode 0440. `is_for_reader` is whether the group's bits admit the reader: with systemd they are the mask of
/// an ACL, and otherwise the group is the container's.
const fn is_private(mode: u32, owner: u32, is_for_reader: bool) -> bool {
    mode & 0o077 == 0 || (is_for_reader && owner == 0 && mode & 0o037 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readers_group_may_read_files_of_root_and_nothing_else() {
        for (mode, owner, is_for_reader, expected) in [
            (0o100_600, 1000, false, true),
            (0o100_400, 0, true, true),
            (0o100_440, 0, true, true),
            (0o100_640, 0, true, true),
            (0o100_440, 0, false, false),
            (0o100_440, 1000, true, false),
            (0o100_460, 0, true, false),
            (0o100_444, 0, true, false),
        ] {
            assert_eq!(is_private(mode, owner, is_for_reader), expected, "{mode:o} {owner} {is_for_reader}");
        }
        assert!(is_readers_group(getegid().as_raw(), 0o440) && !is_readers_group(u32::MAX - 7, 0o440));
    }

    #[test]
    fn a_long_file_is_refused_instead_of_cut() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(5_000_000).unwrap();
        let message = read_private_file(file.path()).unwrap_err().message;
        assert!(message.ends_with("has 5000000 bytes or more, and the limit is 4194304 bytes"), "{message}");
    }
}
