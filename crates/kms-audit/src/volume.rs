//! The interface to the file system: a directory of files, and the folders below it.

use std::fmt;
use std::io;
use std::sync::Arc;

mod disk;
mod memory;
mod stream;

pub use disk::DiskVolume;
pub use memory::{MemoryVolume, PowerCut};
pub(crate) use stream::{Appender, FileFrom};

/// A directory. Files in it are named without a path.
pub trait Volume: Send + Sync + fmt::Debug {
    /// Returns the names of all files, in any order.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Opens a file for reading.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if it does not exist, and any other error of the system.
    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>>;

    /// Like [`Self::open`], for a file that is only ever replaced as a whole. Never returns a former file from the cache of a
    /// share's client, as after a snapshot with memory.
    ///
    /// # Errors
    /// As [`Self::open`].
    fn open_latest(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        self.open(name)
    }

    /// Opens a file for reading and writing; creates it if it does not exist.
    ///
    /// # Errors
    /// Any error of the system.
    fn open_or_create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>>;

    /// Removes a file. A missing file is no error.
    ///
    /// # Errors
    /// Any error of the system.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames a file. Replaces an existing file with the new name.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if the file does not exist, and any other error of the system.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Returns the free space, in bytes.
    ///
    /// # Errors
    /// Any error of the system.
    fn free(&self) -> io::Result<u64>;

    /// Makes created, removed and renamed files survive a power cut.
    ///
    /// # Errors
    /// Any error of the system.
    fn sync_names(&self) -> io::Result<()>;

    /// Returns how many segments one reader may read at the same time.
    fn parallel_reads(&self) -> usize {
        usize::MAX
    }
}

/// A directory that has folders, such as an archive.
pub trait Tree: Volume {
    /// Returns a folder in this directory, whether it exists or not.
    fn folder(&self, name: &str) -> Arc<dyn Tree>;

    /// Creates a folder that survives a power cut, unless it exists.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if this directory does not exist, and any other error of the system.
    fn create_folder(&self, name: &str) -> io::Result<Arc<dyn Tree>>;
}

/// An open file.
pub trait VolumeFile: Send + Sync + fmt::Debug {
    /// Returns the length in bytes.
    ///
    /// # Errors
    /// Any error of the system.
    fn length(&self) -> io::Result<u64>;

    /// Reads bytes at an offset; fewer than requested only at the end of the file.
    ///
    /// # Errors
    /// Any error of the system.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all bytes at an offset. After an error any part of them may have been written.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] if the disk is full, and any other error of the system.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Any error of the system.
    fn set_length(&mut self, length: u64) -> io::Result<()>;

    /// Allocates space up to a length, so that later writes there cannot fill the disk.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] if the disk is full, and any other error of the system.
    fn allocate(&mut self, length: u64) -> io::Result<()>;

    /// Makes content and length survive a power cut. Data that was written before a failed sync can be lost even if a
    /// later sync succeeds.
    ///
    /// # Errors
    /// Any error of the system.
    fn sync(&mut self) -> io::Result<()>;

    /// Locks the file until this value is dropped. Returns `false` if another process has the lock.
    ///
    /// # Errors
    /// Any error of the system.
    fn try_lock(&mut self) -> io::Result<bool>;

    /// Returns whether the file still has the name by which it was opened. Only other programs can change that.
    ///
    /// # Errors
    /// Any error of the system.
    fn has_its_name(&self) -> io::Result<bool> {
        Ok(true)
    }
}
