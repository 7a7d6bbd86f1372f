//! Linux.

use rustix::fs::{AtFlags, CWD, OFlags, StatxFlags, fcntl_getfl, fcntl_setfl, statx};
use rustix::mm::MlockAllFlags;
use rustix::process::{DumpableBehavior, Resource, Rlimit, Signal};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Whether a node has all its protection on this system.
pub const IS_FOR_PRODUCTION: bool = true;

/// Makes `CAP_IPC_LOCK` effective if it is only permitted, as for the program in the container image. Call it before any
/// thread starts: each thread has its own capabilities, and needs this one to allocate locked memory.
pub fn raise_lock_capability() {
    if let Ok(mut sets) = capabilities(None)
        && sets.permitted.contains(CapabilitySet::IPC_LOCK)
    {
        sets.effective |= CapabilitySet::IPC_LOCK;
        // `lock_memory` reports the consequence.
        let _raised = set_capabilities(None, sets);
    }
}

/// Sets whether a descendant whose parent ends becomes a child of this process, which can then wait for it.
pub fn adopt_orphans(adopts: bool) {
    // After a failure the system collects such processes, as it does on macOS.
    let _set = rustix::process::set_child_subreaper(adopts.then(rustix::process::getpid));
}

/// Keeps other processes of the same user from reading this one's memory.
///
/// # Errors
/// Fails when the system refuses.
pub fn forbid_inspection() -> io::Result<()> {
    Ok(rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// Keeps the memory of this process out of swap.
///
/// # Errors
/// Fails without `CAP_IPC_LOCK`, unless locked memory is unlimited.
pub fn lock_memory() -> io::Result<()> {
    // ONFAULT: only pages in use are locked, so that reserved stacks and arenas cost nothing.
    let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
    let limit = rustix::process::getrlimit(Resource::Memlock);
    // Under a finite limit the lock could succeed now and make a later allocation fail. Under a limit of zero it succeeds
    // only if the kernel exempts this process. Its capabilities do not show that: those of a user namespace do not count.
    if limit.current.is_some() {
        rustix::process::setrlimit(Resource::Memlock, Rlimit { current: Some(0), ..limit })?;
    }
    let locked = rustix::mm::mlockall(flags);

    // Child processes inherit the limit.
    rustix::process::setrlimit(Resource::Memlock, limit)?;
    Ok(locked?)
}

/// Lets the processes that `start` creates use transparent huge pages, unless this one's parent may not use them.
///
/// The allocator switches huge pages off before `main`, and child processes inherit that.
pub fn with_huge_pages_of_parent<T>(start: impl FnOnce() -> T) -> T {
    let parent = std::fs::read_to_string(format!("/proc/{}/status", std::os::unix::process::parent_id()));
    if parent.is_ok_and(|status| status.contains("THP_enabled:\t0")) {
        return start();
    }

    // A refusal only changes how fast a process runs.
    let _allowed = rustix::thread::disable_transparent_huge_pages(false);
    let started = start();
    let _disabled = rustix::thread::disable_transparent_huge_pages(true);
    started
}

/// Makes the kernel kill this process when its parent ends.
///
/// # Errors
/// Fails when the system refuses.
pub fn end_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Lowers the priority of the calling thread alone.
///
/// # Errors
/// Fails when the system refuses.
pub fn lower_thread_priority(steps: i32) -> io::Result<()> {
    rustix::process::nice(steps)?;
    Ok(())
}

/// Returns the time since the machine's start, including the time in which it was suspended.
#[must_use]
pub fn time_since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// Returns the UUID of this start of the machine.
///
/// # Errors
/// Fails when `/proc` is not mounted.
pub fn boot_id() -> io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// Closes a TCP connection whose data stays unacknowledged for this long.
///
/// # Errors
/// Fails when the socket is not one of TCP.
pub fn limit_unacknowledged(socket: impl AsFd, milliseconds: u32) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_user_timeout(socket, milliseconds)?)
}

/// Returns the address of a Unix socket that has no file.
///
/// # Errors
/// Fails when the name is too long.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Returns the length of a file, and makes the clients of SMB, CephFS and FUSE ask their server for it.
///
/// # Errors
/// Fails when the file system does.
pub fn refreshed_length(file: &File) -> io::Result<u64> {
    match statx(file, c"", AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC, StatxFlags::SIZE) {
        Ok(status) => Ok(status.stx_size),
        // An old kernel or a sandbox lacks the call.
        Err(rustix::io::Errno::NOSYS) => Ok(file.metadata()?.len()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the inode of a path, without asking for its times. Since Linux 6.13, the next write to a file whose times were
/// read must store a new time, which makes writes and syncs slower.
///
/// # Errors
/// Fails when the file system does, or has no such file.
pub fn inode(path: &Path) -> io::Result<u64> {
    match statx(CWD, path, AtFlags::empty(), StatxFlags::INO) {
        Ok(status) => Ok(status.stx_ino),
        Err(rustix::io::Errno::NOSYS) => Ok(path.metadata()?.ino()),
        Err(error) => Err(error.into()),
    }
}

/// Reads at an offset with `O_DIRECT`, which an NFS client always passes on to its server. Reads through the cache where the
/// file system lacks that flag, or wants aligned reads as that of a disk does. No other thread may use the file meanwhile.
///
/// # Errors
/// Fails when the file system does.
pub fn read_uncached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let flags = fcntl_getfl(file)?;
    if fcntl_setfl(file, flags | OFlags::DIRECT).is_err() {
        return file.read_at(buffer, offset);
    }
    let direct = file.read_at(buffer, offset);
    fcntl_setfl(file, flags)?;

    match direct {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
            file.read_at(buffer, offset)
        }
        direct => direct,
    }
}
