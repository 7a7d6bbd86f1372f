//! Keeps key material inside the process: no core dumps, no swap. Ends a node when its parent ends.

use rustix::mm::MlockAllFlags;
use rustix::process::{DumpableBehavior, Pid, Resource, Rlimit, Signal};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

/// Makes `CAP_IPC_LOCK` effective if it is only permitted, as for the program in the container image. Call it before any
/// thread starts: each thread has its own capabilities, and needs this one to allocate locked memory.
pub fn raise_lock_capability() {
    if let Ok(mut sets) = capabilities(None)
        && sets.permitted.contains(CapabilitySet::IPC_LOCK)
    {
        sets.effective |= CapabilitySet::IPC_LOCK;
        // `harden_process` logs that memory is not locked.
        let _raised = set_capabilities(None, sets);
    }
}

/// Turns core dumps off and locks memory where the operating system allows it. What is not allowed is logged, because
/// an operator can allow it (`LimitMEMLOCK=infinity` or `CAP_IPC_LOCK`).
pub fn harden_process() {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(error) = rustix::process::setrlimit(Resource::Core, none) {
        tracing::warn!(%error, "core dumps cannot be turned off");
    }
    // Also keeps other processes of the same user from reading this one's memory.
    if let Err(error) = rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "other processes of this user may read this one's memory");
    }
    if let Err(error) = lock_memory() {
        tracing::info!(%error, "memory is not locked: that needs CAP_IPC_LOCK or no limit on it (LimitMEMLOCK)");
    }
}

fn lock_memory() -> rustix::io::Result<()> {
    // ONFAULT: only pages in use are locked, so that reserved stacks and arenas cost nothing.
    let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
    let limit = rustix::process::getrlimit(Resource::Memlock);
    // Under a finite limit the lock could succeed now and make a later allocation fail. Under a limit of zero it succeeds
    // only if the kernel exempts this process. Its capabilities do not show that: those of a user namespace do not count.
    if limit.current.is_some() {
        rustix::process::setrlimit(Resource::Memlock, Rlimit { current: Some(0), ..limit })?;
    }
    rustix::mm::mlockall(flags)
}

/// Raises the soft limit on open files to the hard one, and answers how many files may be open. The soft limit is low
/// for programs that use `select`; this one doesn't.
pub fn raise_descriptor_limit() -> usize {
    let hard = rustix::process::getrlimit(Resource::Nofile).maximum;
    if let Err(error) = rustix::process::setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard }) {
        tracing::warn!(%error, "the limit on open files could not be raised");
    }
    let current = rustix::process::getrlimit(Resource::Nofile).current;
    current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Makes the kernel kill this process when its parent ends.
///
/// # Errors
/// Fails when the parent is no longer `parent`, because that process has already ended.
pub fn die_with_parent(parent: i32) -> anyhow::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // Read after the signal is set, so that the end of the parent is noticed in any case.
    let actual = rustix::process::getppid().map(Pid::as_raw_nonzero).map(i32::from);
    anyhow::ensure!(actual == Some(parent), "the process that started this node has ended");
    Ok(())
}
