//! Tracks whether a connection is in use. Its deadline, and the choice of connections to close, depend on this.

use futures::task::AtomicWaker;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;
use tokio::time::Instant;

/// How long a connection can be without a request.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// From accepting the connection to the head of its first request, including a TLS handshake.
    pub first: Duration,
    /// From the end of one request to the head of the next.
    pub idle: Duration,
}

/// The use of a connection. Its socket, its requests and its listener share it.
#[derive(Debug)]
pub struct Usage {
    timeouts: Timeouts,
    opened: Instant,
    /// Milliseconds from `opened` to the end of the latest request.
    quiet_since: AtomicU64,
    requests: AtomicUsize,
    /// Requests in progress that wait for the rest of their body.
    waiting: AtomicUsize,
    had_request: AtomicBool,
    trusted: AtomicBool,
    permanent: AtomicBool,
    /// Requests in progress that were refused, and whose answers are held back.
    held_back: AtomicUsize,
    ended: AtomicBool,
    reader: AtomicWaker,
}

impl Usage {
    /// Creates the usage of a new connection.
    pub(crate) fn new(timeouts: Timeouts) -> Arc<Self> {
        Arc::new(Self {
            timeouts,
            opened: Instant::now(),
            quiet_since: AtomicU64::new(0),
            requests: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            had_request: AtomicBool::new(false),
            trusted: AtomicBool::new(false),
            permanent: AtomicBool::new(false),
            held_back: AtomicUsize::new(0),
            ended: AtomicBool::new(false),
            reader: AtomicWaker::new(),
        })
    }

    /// Counts a request as in progress until the returned value is dropped.
    pub fn begin(self: &Arc<Self>) -> InUse {
        self.requests.fetch_add(1, Ordering::AcqRel);
        self.had_request.store(true, Ordering::Release);
        InUse(Arc::clone(self))
    }

    /// Counts a request in progress as one that waits for the rest of its body, until the returned value is dropped.
    pub(crate) fn wait(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Ordering::AcqRel);
        Waiting(&self.waiting)
    }

    /// Holds the answer of a refused request back. A new connection can replace this one meanwhile, so that a flood does
    /// not occupy all places. The refusal waits and not the next request, which a proxy may send for another caller.
    pub(crate) async fn hold_back(&self, delay: Duration) {
        if delay.is_zero() {
            return;
        }
        self.held_back.fetch_add(1, Ordering::AcqRel);
        let _held_back = Waiting(&self.held_back);
        // The box keeps the timer out of the state of requests that are served.
        Box::pin(tokio::time::sleep(delay)).await;
    }

    /// Records that the client is authenticated. Its connection is closed only after those of strangers.
    pub fn trust(&self) {
        if !self.trusted.load(Ordering::Relaxed) {
            self.trusted.store(true, Ordering::Release);
        }
    }

    /// Removes the deadline, and keeps the connection even if the limit is reached. For other Regions and operators.
    pub(crate) fn keep(&self) {
        self.trust();
        self.permanent.store(true, Ordering::Release);
    }

    /// Closes the connection immediately.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
        self.reader.wake();
    }

    /// Returns whether the connection must end: closed by the server, or without a request for too long.
    pub(crate) fn is_over(&self) -> bool {
        self.ended.load(Ordering::Acquire) || self.deadline().is_some_and(|deadline| deadline <= Instant::now())
    }

    /// Registers the reader to be woken by [`Self::end`]. Returns whether it was called already.
    pub(super) fn watch(&self, reader: &Waker) -> bool {
        self.reader.register(reader);
        self.ended.load(Ordering::Acquire)
    }

    /// Returns the time at which the connection is closed unless a request begins; `None` during a request.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.permanent.load(Ordering::Acquire) || self.requests.load(Ordering::Acquire) > 0 {
            return None;
        }
        let known = self.had_request.load(Ordering::Acquire) || self.is_trusted();
        Some(self.quiet_since() + if known { self.timeouts.idle } else { self.timeouts.first })
    }

    /// Returns the time for the next check of the deadline, which every request changes.
    pub(super) fn next_check(&self) -> Instant {
        let soon = Instant::now() + self.timeouts.idle;
        self.deadline().map_or(soon, |deadline| deadline.min(soon))
    }

    /// Returns the position of the connection in the order of closing when the limit is reached. Strangers and clients
    /// whose refusals are held back come first, then the longest time without a request decides. `None` for a connection that must stay
    /// open: a response is being prepared, or an authenticated client is sending a request.
    pub(super) fn rank(&self) -> Option<(bool, Instant)> {
        let held_back = self.held_back.load(Ordering::Acquire);
        let requests = self.requests.load(Ordering::Acquire).saturating_sub(held_back);
        let waiting = self.waiting.load(Ordering::Acquire);
        let trusted = self.is_trusted();

        let needed = requests > waiting || (trusted && requests > 0) || self.permanent.load(Ordering::Acquire);
        (!needed).then(|| (trusted && held_back == 0, self.quiet_since()))
    }

    /// Returns whether the client has not sent its first request yet, or its latest one ended within `lately`.
    pub(super) fn expects_request(&self, lately: Duration) -> bool {
        !self.had_request.load(Ordering::Acquire) || self.quiet_since().elapsed() < lately
    }

    /// Returns whether the client is authenticated.
    pub(super) fn is_trusted(&self) -> bool {
        self.trusted.load(Ordering::Acquire)
    }

    /// Returns the end of the latest request, or the opening of the connection if there was none.
    pub(super) fn quiet_since(&self) -> Instant {
        self.opened + Duration::from_millis(self.quiet_since.load(Ordering::Acquire))
    }
}

/// A request in progress.
#[derive(Debug)]
pub struct InUse(Arc<Usage>);

impl Drop for InUse {
    fn drop(&mut self) {
        let quiet_since = u64::try_from(self.0.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.0.quiet_since.store(quiet_since, Ordering::Release);
        self.0.requests.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A request that waits for the rest of its body, or for the time of its refusal.
#[derive(Debug)]
pub(crate) struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn a_connection_whose_refusal_is_held_back_is_replaced_before_an_idle_one() {
        let long = Duration::from_secs(3_600);
        let [idle, flooding] = [(); 2].map(|()| Usage::new(Timeouts { first: long, idle: long }));
        idle.trust();
        flooding.trust();
        let _request = flooding.begin();
        assert_eq!(flooding.rank(), None);

        let mut refusal = Box::pin(flooding.hold_back(long));
        assert!((&mut refusal).now_or_never().is_none());
        assert!(flooding.rank().unwrap() < idle.rank().unwrap());
        drop(refusal);
        assert_eq!(flooding.rank(), None);
    }
}
