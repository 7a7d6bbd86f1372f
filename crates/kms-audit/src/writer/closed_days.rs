//! The thread that compresses closed days, one after the other: all of them once that is allowed, then each one when it
//! closes.

use crate::compression::{NotCompressed, compress_day};
use crate::{Day, LogFiles, LogName, Volume};
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::thread::{self, JoinHandle};

/// Added to the niceness of the thread, so that requests take precedence on a busy machine.
const NICENESS: i32 = 10;

/// The days that are closed, as the writer reports them.
#[derive(Debug, Default)]
pub(super) struct Closing {
    state: Mutex<State>,
    changed: Condvar,
    /// Held while the files of closed days are replaced or removed.
    files: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The day of the file that is being written. Earlier files never change.
    open: Option<Day>,
    /// Whether compression may begin.
    allowed: bool,
    stopped: bool,
}

impl Closing {
    /// Reports the day of the file that is written from now on.
    pub(super) fn opened(&self, day: Day) {
        self.lock().open = Some(day);
        self.changed.notify_all();
    }

    /// Lets the compression begin.
    pub(super) fn allow_compression(&self) {
        if !std::mem::replace(&mut self.lock().allowed, true) {
            self.changed.notify_all();
        }
    }

    /// Returns the day of the file that is being written; `None` before the first record.
    pub(super) fn open_day(&self) -> Option<Day> {
        self.lock().open
    }

    /// Locks the files of closed days; `None` while another thread replaces or removes them.
    pub(super) fn take_files(&self) -> Option<MutexGuard<'_, ()>> {
        match self.files.try_lock() {
            Ok(taken) => Some(taken),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn stop(&self) {
        self.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Waits until compression is allowed and a day other than `last` is written. Returns the day; `None` once the writer
    /// ends.
    fn next(&self, last: Option<Day>) -> Option<Day> {
        let waits = |state: &mut State| !state.stopped && (!state.allowed || state.open == last);
        let state = self.changed.wait_while(self.lock(), waits).unwrap_or_else(PoisonError::into_inner);
        state.open.filter(|_| !state.stopped)
    }

    fn continues(&self) -> bool {
        !self.lock().stopped
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(super) struct ClosedDays {
    closing: Arc<Closing>,
    thread: Option<JoinHandle<()>>,
}

impl ClosedDays {
    pub(super) fn start(volume: Arc<dyn Volume>, log: LogName, closing: Arc<Closing>) -> io::Result<Self> {
        let thread = thread::Builder::new().name("audit-compress".into()).spawn({
            let closing = Arc::clone(&closing);
            move || run(&volume, &log, &closing)
        })?;
        Ok(Self { closing, thread: Some(thread) })
    }

    /// Ends the thread. A day that is being compressed stays plain.
    pub(super) fn stop(&mut self) {
        self.closing.stop();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that compresses the audit log panicked");
        }
    }
}

fn run(volume: &Arc<dyn Volume>, log: &LogName, closing: &Closing) {
    // On Linux this affects only the calling thread.
    if let Err(error) = rustix::process::nice(NICENESS) {
        tracing::debug!(%error, "the priority of the compression of the audit log could not be lowered");
    }
    let (mut open, mut left) = (None, BTreeSet::new());
    while let Some(day) = closing.next(open) {
        open = Some(day);
        if let Err(error) = compress_before(volume, log, day, &mut left, closing) {
            tracing::warn!(%error, "the files of the audit log cannot be listed; closed days stay uncompressed");
        }
    }
}

/// Compresses the plain files of all days before `day`, except those in `left`, which could not be compressed earlier.
fn compress_before(
    volume: &Arc<dyn Volume>,
    log: &LogName,
    open: Day,
    left: &mut BTreeSet<Day>,
    closing: &Closing,
) -> io::Result<()> {
    let _files = closing.files.lock().unwrap_or_else(PoisonError::into_inner);
    let files = LogFiles::of(Arc::clone(volume), log.clone())?;
    for day in files.days().iter().copied().filter(|day| *day < open && !files.is_compressed(*day)) {
        if left.contains(&day) {
            continue;
        }
        match compress_day(&**volume, log, day, &|| closing.continues()) {
            Ok(()) => tracing::info!(%day, "a closed day of the audit log is compressed"),
            Err(NotCompressed::Stopped) => return Ok(()),
            Err(error) => {
                tracing::warn!(%day, %error, "a closed day of the audit log stays uncompressed");
                if matches!(error, NotCompressed::Findings(_)) {
                    left.insert(day);
                }
            }
        }
    }
    Ok(())
}
