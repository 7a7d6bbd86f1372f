//! A directory on disk.

use super::{Tree, Volume, VolumeFile};
use kms_files::uncached::UncachedFile;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::Arc;

/// An existing directory. Its creator must give it mode 0700.
#[derive(Clone, Debug)]
pub struct DiskVolume {
    directory: PathBuf,
    /// Mode of new files.
    mode: u32,
}

impl DiskVolume {
    /// Returns the volume of a directory, whose new files only their owner can read.
    #[must_use]
    pub const fn new(directory: PathBuf) -> Self {
        Self { directory, mode: 0o600 }
    }

    /// Returns the volume of a directory, whose new files their group can read too.
    #[must_use]
    pub const fn for_group(directory: PathBuf) -> Self {
        Self { directory, mode: 0o640 }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
            // A file of the log always has a name in UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn open_with(&self, options: &OpenOptions, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let path = self.directory.join(name);
        let file = options.open(&path)?;
        let inode = file.metadata()?.ino();
        Ok(Box::new(DiskFile(file, Name { path, inode })))
    }
}

impl Volume for DiskVolume {
    fn names(&self) -> io::Result<Vec<String>> {
        let modified = || std::fs::metadata(&self.directory)?.modified();
        let before = modified()?;
        let mut names = self.list()?;

        // A listing can miss both names of a segment that is compressed meanwhile. The next listing has the new one.
        if modified()? != before {
            names.extend(self.list()?);
            names.sort_unstable();
            names.dedup();
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        self.open_with(OpenOptions::new().read(true), name)
    }

    fn open_latest(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        // The server refuses a read of a file that has been replaced, and the client then forgets that file.
        match UncachedFile::open(&self.directory.join(name))?.length() {
            Err(error) if error.kind() != io::ErrorKind::StaleNetworkFileHandle => Err(error),
            Ok(_) | Err(_) => self.open(name),
        }
    }

    fn open_or_create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        self.open_with(OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(self.mode), name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match std::fs::remove_file(self.directory.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.directory.join(from), self.directory.join(to))
    }

    fn free(&self) -> io::Result<u64> {
        let system = statvfs(&self.directory)?;
        Ok(system.f_bavail.saturating_mul(system.f_frsize))
    }

    fn sync_names(&self) -> io::Result<()> {
        File::open(&self.directory)?.sync_all()
    }
}

impl Tree for DiskVolume {
    fn folder(&self, name: &str) -> Arc<dyn Tree> {
        Arc::new(Self { directory: self.directory.join(name), mode: self.mode })
    }

    fn create_folder(&self, name: &str) -> io::Result<Arc<dyn Tree>> {
        // Each user who can read the files must be able to enter their folder.
        let mode = self.mode | (self.mode & 0o444) >> 2;
        match DirBuilder::new().mode(mode).create(self.directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            // A killed process may have created the folder without a sync.
            Ok(()) | Err(_) => self.sync_names()?,
        }
        Ok(self.folder(name))
    }
}

#[derive(Debug)]
struct DiskFile(File, Name);

/// The path of a file, and its inode when it was opened.
#[derive(Debug)]
struct Name {
    path: PathBuf,
    inode: u64,
}

/// Written repeatedly if the file system cannot allocate space.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

impl DiskFile {
    fn fill_with_zeros(&self, length: u64) -> io::Result<()> {
        let mut offset = self.0.metadata()?.len();
        while offset < length {
            let step = usize::try_from(length - offset).unwrap_or(usize::MAX).min(ZEROS.len());
            let written = self.0.write_at(ZEROS.get(..step).unwrap_or_default(), offset)?;
            offset += u64::try_from(written).unwrap_or_default();
        }
        self.0.sync_data()
    }
}

impl VolumeFile for DiskFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.0.read_at(rest, offset + u64::try_from(filled).unwrap_or_default()) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn allocate(&mut self, length: u64) -> io::Result<()> {
        match fallocate(&self.0, FallocateFlags::empty(), 0, length) {
            // `NOSYS` and `OPNOTSUPP` come from file systems without this call.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => self.fill_with_zeros(length),
            other => other.map_err(io::Error::from),
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        // fdatasync: the content and the metadata that reading needs, such as the length.
        self.0.sync_data()
    }

    fn try_lock(&mut self) -> io::Result<bool> {
        match self.0.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn has_its_name(&self) -> io::Result<bool> {
        match kms_platform::inode(&self.1.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            // Some FUSE file systems renumber their inodes, so a new number counts only if the open file lacks it.
            found => found.and_then(|found| Ok(found == self.1.inode || found == self.0.metadata()?.ino())),
        }
    }
}
