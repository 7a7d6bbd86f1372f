//! macOS, for development clusters, the agent and the operator's commands. `linux.rs` says what each function is for.

use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Whether a node has all its protection on this system.
pub const IS_FOR_PRODUCTION: bool = false;

/// Does nothing, because there are no capabilities.
pub const fn raise_lock_capability() {}

/// Does nothing: the system collects a process whose parent has ended.
pub const fn adopt_orphans(_adopts: bool) {}

/// Does nothing. macOS asks the user before it lets a debugger attach.
///
/// # Errors
/// Never.
pub const fn forbid_inspection() -> io::Result<()> {
    Ok(())
}

/// Locks nothing.
///
/// # Errors
/// Always.
pub fn lock_memory() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Only calls `start`, because there are no transparent huge pages.
pub fn with_huge_pages_of_parent<T>(start: impl FnOnce() -> T) -> T {
    start()
}

/// Does nothing. The guard of `meridian dev` ends its nodes.
///
/// # Errors
/// Never.
pub const fn end_with_parent() -> io::Result<()> {
    Ok(())
}

/// Does nothing, because the priority would be that of the whole process.
///
/// # Errors
/// Never.
pub const fn lower_thread_priority(_steps: i32) -> io::Result<()> {
    Ok(())
}

/// Returns the time since the machine's start. On macOS this clock also counts while the machine sleeps.
#[must_use]
pub fn time_since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

/// Returns no ID, so a node treats each of its starts as a new start of the machine.
///
/// # Errors
/// Always.
pub fn boot_id() -> io::Result<String> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing. The deadlines of calls and the pings of HTTP/2 still end a silent connection.
///
/// # Errors
/// Never.
pub fn limit_unacknowledged(_socket: impl AsFd, _milliseconds: u32) -> io::Result<()> {
    Ok(())
}

/// Returns no address, because every Unix socket has a file here.
///
/// # Errors
/// Always.
pub fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the length that the cache has.
///
/// # Errors
/// Fails when the file system does.
pub fn refreshed_length(file: &File) -> io::Result<u64> {
    Ok(file.metadata()?.len())
}

/// Returns the inode of a path.
///
/// # Errors
/// Fails when the file system does, or has no such file.
pub fn inode(path: &Path) -> io::Result<u64> {
    Ok(path.metadata()?.ino())
}

/// Reads through the cache.
///
/// # Errors
/// Fails when the file system does.
pub fn read_uncached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}
