//! Keeps key material inside the process: no core dumps, no swap. Ends a node when its parent ends.

use rustix::process::{Pid, Resource, Rlimit};
use std::os::fd::AsRawFd as _;
use std::sync::OnceLock;

pub use kms_platform::{IS_FOR_PRODUCTION, raise_lock_capability, with_huge_pages_of_parent};

/// The limit on open files if the hard one is infinite, as on macOS, which refuses a soft limit above its `OPEN_MAX`.
const OPEN_FILES_IF_UNLIMITED: u64 = 10_240;
/// Descriptors that the start of a process may need.
const DESCRIPTORS_FOR_START: u64 = 16;

/// The limit on open files with which this process has started, once it has raised that.
static FORMER_DESCRIPTOR_LIMIT: OnceLock<Rlimit> = OnceLock::new();

/// Turns core dumps off and locks memory where the operating system allows it. What is not allowed is logged, because
/// an operator can allow it (`LimitMEMLOCK=infinity` or `CAP_IPC_LOCK`).
pub fn harden_process() {
    forbid_core_dumps();
    if let Err(error) = kms_platform::lock_memory() {
        tracing::info!(%error, "memory is not locked: that needs CAP_IPC_LOCK or no limit on it (LimitMEMLOCK)");
    }
}

/// Turns core dumps off, also for child processes, and keeps other processes from reading this one's memory.
pub fn forbid_core_dumps() {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(error) = rustix::process::setrlimit(Resource::Core, none) {
        tracing::warn!(%error, "core dumps cannot be turned off");
    }
    if let Err(error) = kms_platform::forbid_inspection() {
        tracing::warn!(%error, "other processes of this user may read this one's memory");
    }
}

/// Raises the soft limit on open files to the hard one, and answers how many files may be open. The soft limit is low
/// for programs that use `select`; this one doesn't.
pub fn raise_descriptor_limit() -> usize {
    let hard = FORMER_DESCRIPTOR_LIMIT.get_or_init(|| rustix::process::getrlimit(Resource::Nofile)).maximum;
    let raised = Rlimit { current: hard.or(Some(OPEN_FILES_IF_UNLIMITED)), maximum: hard };
    if let Err(error) = rustix::process::setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "the limit on open files could not be raised");
    }
    let current = rustix::process::getrlimit(Resource::Nofile).current;
    current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Gives the processes that `start` creates the limit on open files from before [`raise_descriptor_limit`]. They get the raised
/// one if this process has no room below the former.
pub fn with_former_descriptor_limit<T>(start: impl FnOnce() -> T) -> T {
    let Some(former) = FORMER_DESCRIPTOR_LIMIT.get() else { return start() };
    let first_free = std::fs::File::open("/dev/null").ok().and_then(|file| u64::try_from(file.as_raw_fd()).ok());
    let has_room = first_free.zip(former.current).is_some_and(|(free, limit)| free + DESCRIPTORS_FOR_START < limit);
    if !has_room || rustix::process::setrlimit(Resource::Nofile, *former).is_err() {
        return start();
    }

    let started = start();
    raise_descriptor_limit();
    started
}

/// Ends this process with its parent, where the kernel can do that.
///
/// # Errors
/// Fails when the parent is no longer `parent`, because that process has already ended.
pub fn die_with_parent(parent: i32) -> anyhow::Result<()> {
    kms_platform::end_with_parent()?;
    // Read after the signal is set, so that the end of the parent is noticed in any case.
    let actual = rustix::process::getppid().map(Pid::as_raw_nonzero).map(i32::from);
    anyhow::ensure!(actual == Some(parent), "the process that started this node has ended");
    Ok(())
}
