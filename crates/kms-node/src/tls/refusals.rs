//! What is logged of refused connections: one line per address and reason within a period. The rest is counted.
//!
//! `logging/repeats.rs` cannot do this. If it ignored the address, one lasting health check would hide every other
//! client. If it did not, clients without credentials could fill its table, and the log with ten lines per address.

use crate::metric;
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

/// Time between two lines on the same address and reason.
const PERIOD: Duration = Duration::from_secs(600);
/// Addresses and reasons that are remembered. Further ones are counted without a line.
const KNOWN_MAX: usize = 1_024;

static REFUSED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Refused TLS connections by listener and reason";
    metric::counters("meridian_tls_refused_total", help, &["listener", "reason"])
});

/// The refused connections of one listener.
#[derive(Debug)]
pub(super) struct Refusals {
    listener: &'static str,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    seen: BTreeMap<(IpAddr, &'static str), Seen>,
    /// When the log last had a line about too many addresses.
    overflowed: Option<Instant>,
}

#[derive(Debug)]
struct Seen {
    logged: Instant,
    /// Refusals since then.
    silent: u64,
}

/// The reason for a connection that has ended without an error of TLS.
pub(super) const CLOSED: &str = "closed";

/// What is to be logged about one more refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    /// The refusal, and how many like it had no line of their own.
    Refusal {
        silent: u64,
    },
    /// There are more addresses than are remembered.
    TooMany,
    Nothing,
}

impl Refusals {
    pub(super) fn new(listener: &'static str) -> Self {
        // The series exists before the first refusal, so that `rate()` sees that one too.
        REFUSED.with_label_values(&[listener, "timeout"]).inc_by(0);
        let known = Known { seen: BTreeMap::new(), overflowed: None };
        Self { listener, known: Mutex::new(known) }
    }

    /// Counts a refusal, and logs it unless there was a line about the same address and reason lately.
    pub(super) fn add(&self, peer: IpAddr, reason: &'static str, error: &dyn std::error::Error) {
        let listener = self.listener;
        REFUSED.with_label_values(&[listener, reason]).inc();
        let line = self.known.lock().add((peer, reason), Instant::now());
        match line {
            // A client that has given up, or a check of the port, needs no operator.
            Line::Refusal { silent } if reason == CLOSED => {
                tracing::info!(%peer, listener, %error, not_logged_before = silent, "a client left during its TLS handshake");
            }
            Line::Refusal { silent } => {
                tracing::warn!(%peer, listener, reason, %error, not_logged_before = silent, "a TLS connection was refused");
            }
            Line::TooMany => tracing::warn!(
                listener,
                "TLS connections of more than {KNOWN_MAX} addresses were refused; further ones are only counted \
                 (meridian_tls_refused_total)"
            ),
            Line::Nothing => {}
        }
    }
}

impl Known {
    fn add(&mut self, subject: (IpAddr, &'static str), now: Instant) -> Line {
        let is_recent = |logged: Instant| now.duration_since(logged) < PERIOD;
        if let Some(seen) = self.seen.get_mut(&subject) {
            seen.silent += 1;
            if is_recent(seen.logged) {
                return Line::Nothing;
            }
            seen.logged = now;
            return Line::Refusal { silent: std::mem::take(&mut seen.silent) - 1 };
        }
        if self.seen.len() >= KNOWN_MAX {
            if self.overflowed.is_some_and(is_recent) {
                return Line::Nothing;
            }
            // At most once in a period: this goes through all of them.
            self.seen.retain(|_, seen| is_recent(seen.logged));
            if self.seen.len() >= KNOWN_MAX {
                self.overflowed = Some(now);
                return Line::TooMany;
            }
        }
        self.seen.insert(subject, Seen { logged: now, silent: 0 });
        Line::Refusal { silent: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::V4(number.into())
    }

    #[test]
    fn one_line_per_address_and_reason_in_a_period() {
        let (mut known, start) = (Known::default(), Instant::now());
        assert_eq!(known.add((address(1), "closed"), start), Line::Refusal { silent: 0 });
        for _ in 0..1_000 {
            assert_eq!(known.add((address(1), "closed"), start + PERIOD / 2), Line::Nothing);
        }
        assert_eq!(known.add((address(1), "timeout"), start), Line::Refusal { silent: 0 });
        assert_eq!(known.add((address(2), "closed"), start), Line::Refusal { silent: 0 });
        assert_eq!(known.add((address(1), "closed"), start + PERIOD), Line::Refusal { silent: 1_000 });
        assert_eq!(known.add((address(1), "closed"), start + PERIOD), Line::Nothing);
    }

    #[test]
    fn any_number_of_addresses_takes_bounded_memory_and_one_more_line() {
        let (mut known, start) = (Known::default(), Instant::now());
        let lines = (0..100_000).map(|number| known.add((address(number), "closed"), start));
        let lines = lines.filter(|line| *line != Line::Nothing).count();
        assert_eq!((lines, known.seen.len()), (KNOWN_MAX + 1, KNOWN_MAX));
        assert_eq!(known.add((address(7), "timeout"), start + PERIOD), Line::Refusal { silent: 0 });
        assert_eq!(known.seen.len(), 1, "what is old is forgotten");
    }
}
