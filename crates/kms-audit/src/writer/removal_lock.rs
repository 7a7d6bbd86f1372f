//! Lets one removal run at a time, without letting a share that hangs block the others.

use crate::archive::Remover;
use crate::{ArchiveError, Pulse};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Pause between two attempts to begin while another removal runs.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Who removes segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    /// It gives way to an operator, and tries again later.
    Retention,
    Operator,
}

/// The removals of one log.
#[derive(Debug, Default)]
pub(super) struct RemovalLock {
    state: Mutex<State>,
    /// Held while a removal changes the log's own directory, and never while it waits for an archive.
    pub(super) own_directory: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    running: Option<Arc<Running>>,
    /// What the last removal has left for the next one.
    remover: Remover,
}

#[derive(Debug)]
struct Running {
    requester: Requester,
    place: String,
    pulse: Pulse,
    must_stop: AtomicBool,
}

/// The right to remove segments, until this is dropped or [`RemovalGuard::continues`] returns `false`.
#[derive(Debug)]
pub(super) struct RemovalGuard<'a> {
    removal_lock: &'a RemovalLock,
    running: Arc<Running>,
    remover: Mutex<Remover>,
}

impl RemovalLock {
    /// Waits for a running removal to end, at most for `patience`. Takes over from one that has made no progress for that
    /// long, unless both have the same place.
    pub(super) fn take(
        &self,
        requester: Requester,
        place: &str,
        patience: Duration,
    ) -> Result<RemovalGuard<'_>, ArchiveError> {
        let began = Instant::now();
        loop {
            let has_waited = began.elapsed() > patience;
            let mut state = lock(&self.state);
            if let Some(other) = &state.running {
                let is_silent = other.pulse.silence() >= patience;
                let takes_over = is_silent && other.place != place;
                if takes_over || (requester, other.requester) == (Requester::Operator, Requester::Retention) {
                    other.must_stop.store(true, Ordering::Relaxed);
                }
                if !takes_over {
                    drop(state);
                    if has_waited {
                        return Err(if is_silent { ArchiveError::Stalled } else { ArchiveError::Busy });
                    }
                    std::thread::sleep(BUSY_PAUSE);
                    continue;
                }
            }

            let place = place.to_owned();
            let running = Arc::new(Running { requester, place, pulse: Pulse::default(), must_stop: false.into() });
            state.running = Some(Arc::clone(&running));
            return Ok(RemovalGuard {
                removal_lock: self,
                running,
                remover: Mutex::new(std::mem::take(&mut state.remover)),
            });
        }
    }
}

impl RemovalGuard<'_> {
    /// Notes progress, and returns whether the removal may continue.
    pub(super) fn continues(&self) -> bool {
        self.running.pulse.beat();
        !self.running.must_stop.load(Ordering::Relaxed)
    }

    pub(super) fn remover(&self) -> MutexGuard<'_, Remover> {
        lock(&self.remover)
    }
}

impl Drop for RemovalGuard<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.removal_lock.state);
        if state.running.take_if(|running| Arc::ptr_eq(running, &self.running)).is_some() {
            state.remover = std::mem::take(&mut self.remover());
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_removal_that_hangs_loses_the_lock_to_one_with_another_place() {
        let removal_lock = RemovalLock::default();
        let hanging = removal_lock.take(Requester::Operator, "/share", Duration::ZERO).unwrap();
        assert_matches!(removal_lock.take(Requester::Operator, "/share", Duration::ZERO), Err(ArchiveError::Stalled));
        assert!(hanging.continues());

        let spare = removal_lock.take(Requester::Operator, "/spare", Duration::ZERO).unwrap();
        assert!(!hanging.continues());
        drop(hanging);
        assert_matches!(removal_lock.take(Requester::Retention, "/spare", Duration::ZERO), Err(ArchiveError::Stalled));
        assert!(spare.continues());
    }

    #[test]
    fn retention_gives_way_to_an_operator() {
        let removal_lock = RemovalLock::default();
        let round = removal_lock.take(Requester::Retention, "/share", Duration::ZERO).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(move || while round.continues() {});
            assert!(removal_lock.take(Requester::Operator, "/share", Duration::from_secs(60)).unwrap().continues());
        });
    }
}
