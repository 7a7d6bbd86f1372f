//! Bounds what refused requests cost: those without a valid signature, and throttled ones.
//!
//! Each of the two kinds gets audit records at a limited rate. Beyond it they are only counted, so that a flood cannot
//! fill the disk. The answers to a flood are also spaced, so that clients that retry at once leave the processors to others.

use super::CallerName;
use super::bucket::Bucket;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

/// Refusals of one kind that get their own records at once.
const RECORDS_AT_ONCE: u64 = 1_000;
/// Time after which one more refusal gets its own record.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// Most sources of one kind that a count names. Their lines usually fit into the 4 KiB of a record's text.
const SOURCES_MAX: usize = 12;

/// Most entries in the list of throttled callers. Each is a series of a metric.
const THROTTLED_CALLERS_MAX: usize = 100;

/// Time between two answers to a caller's flood. A refusal takes about a twentieth of it.
const ANSWER_INTERVAL: Duration = Duration::from_millis(1);
/// A caller can be refused for this many intervals at once before its answers are delayed.
const UNDELAYED: Duration = Duration::from_millis(100);
/// Longest delay of an answer. It is shorter than the default grace period of a node that stops.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// Why a caller was throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ThrottleCause {
    /// Too many requests waited for a slot.
    Overload,
    /// Too much slow cryptography waited for a worker thread.
    Workers,
    /// The account has used up a rate quota.
    Quota,
}

impl ThrottleCause {
    /// Returns the name in metrics and records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Overload => "overload",
            Self::Workers => "workers",
            Self::Quota => "quota",
        }
    }
}

/// A refused request that has had no effect.
#[derive(Debug)]
pub(crate) enum Refusal<'a> {
    Unauthenticated { address: Option<IpAddr>, code: &'a str },
    Throttled(CallerName, ThrottleCause),
}

/// What happens to a refused request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Whether it gets its own audit record. Otherwise it has been counted.
    pub(crate) is_recorded: bool,
    /// How long its answer is held back.
    pub(crate) delay: Duration,
}

/// A caller that was throttled for one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThrottledCaller {
    /// The caller.
    pub caller: CallerName,
    /// The cause.
    pub cause: ThrottleCause,
    /// Its throttled requests since it entered the list.
    pub requests: u64,
    /// Time since the last of them.
    pub since_last: Duration,
}

/// The refusals of one Region. Requests that are served never use it.
#[derive(Debug, Default)]
pub struct Refusals {
    unauthenticated_records: Bucket,
    throttled_records: Bucket,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    unrecorded: Unrecorded,
    /// All unauthenticated callers share one pace, because an address is cheap.
    unauthenticated: Pace,
    throttled: BTreeMap<(CallerName, ThrottleCause), Throttling>,
}

#[derive(Debug, Default)]
struct Throttling {
    requests: u64,
    last: Duration,
    pace: Pace,
}

/// The time of the next answer to a flood, plus [`UNDELAYED`].
#[derive(Debug, Default)]
struct Pace(Duration);

/// Refusals without records of their own. `Display` is the text of the record that counts them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unrecorded {
    unauthenticated: Counts<(Option<IpAddr>, String)>,
    throttled: Counts<(CallerName, ThrottleCause)>,
}

/// A number of refusals, and the shares of their first sources.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Counts<S> {
    total: u64,
    sources: BTreeMap<S, u64>,
}

impl Refusals {
    /// Decides about a refusal. `now` is the time of a monotonic clock.
    pub(crate) fn judge(&self, refusal: Refusal<'_>, now: Duration) -> Verdict {
        let records = match refusal {
            Refusal::Unauthenticated { .. } => &self.unauthenticated_records,
            Refusal::Throttled(..) => &self.throttled_records,
        };
        let is_recorded = records.take(now, RECORD_INTERVAL, RECORDS_AT_ONCE);

        let mut state = self.state.lock();
        let delay = match refusal {
            Refusal::Unauthenticated { address, code } => {
                if !is_recorded {
                    state.unrecorded.unauthenticated.add((address, code.to_owned()), 1);
                }
                state.unauthenticated.delay(now)
            }
            Refusal::Throttled(caller, cause) => {
                if !is_recorded {
                    state.unrecorded.throttled.add((caller.clone(), cause), 1);
                }
                state.throttle((caller, cause), now)
            }
        };
        Verdict { is_recorded, delay }
    }

    /// Returns the callers that were throttled most recently.
    #[must_use]
    pub fn throttled(&self, now: Duration) -> Vec<ThrottledCaller> {
        let state = self.state.lock();
        let entries = state.throttled.iter().map(|((caller, cause), throttling)| ThrottledCaller {
            caller: caller.clone(),
            cause: *cause,
            requests: throttling.requests,
            since_last: now.saturating_sub(throttling.last),
        });
        entries.collect()
    }

    /// Moves the refusals that have no records yet to `pending`, which the caller keeps until they are recorded.
    pub fn collect_into(&self, pending: &mut Unrecorded) {
        let Unrecorded { unauthenticated, throttled } = std::mem::take(&mut self.state.lock().unrecorded);
        pending.unauthenticated.merge(unauthenticated);
        pending.throttled.merge(throttled);
    }
}

impl State {
    /// Counts a throttled request, and returns the delay of its answer.
    fn throttle(&mut self, key: (CallerName, ThrottleCause), now: Duration) -> Duration {
        if self.throttled.len() >= THROTTLED_CALLERS_MAX && !self.throttled.contains_key(&key) {
            let oldest = self.throttled.iter().min_by_key(|(_, throttling)| throttling.last);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                self.throttled.remove(&oldest);
            }
        }

        let throttling = self.throttled.entry(key).or_default();
        throttling.requests += 1;
        throttling.last = now;
        throttling.pace.delay(now)
    }
}

impl Pace {
    fn delay(&mut self, now: Duration) -> Duration {
        self.0 = (self.0.max(now) + ANSWER_INTERVAL).min(now + UNDELAYED + DELAY_MAX);
        self.0.saturating_sub(now + UNDELAYED)
    }
}

impl<S> Default for Counts<S> {
    fn default() -> Self {
        Self { total: 0, sources: BTreeMap::new() }
    }
}

impl<S: Ord> Counts<S> {
    fn add(&mut self, source: S, count: u64) {
        self.total += count;
        if self.sources.len() < SOURCES_MAX || self.sources.contains_key(&source) {
            *self.sources.entry(source).or_default() += count;
        }
    }

    fn merge(&mut self, other: Self) {
        self.total += other.of_other_sources();
        for (source, count) in other.sources {
            self.add(source, count);
        }
    }

    fn of_other_sources(&self) -> u64 {
        self.total - self.sources.values().sum::<u64>()
    }
}

impl Unrecorded {
    /// Returns whether there is nothing to record.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.unauthenticated.total == 0 && self.throttled.total == 0
    }
}

impl fmt::Display for Unrecorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The totals come first, because a record cuts a long text.
        let Self { unauthenticated, throttled } = self;
        write!(
            f,
            "Refused without records of their own: {} throttled and {} unauthenticated requests.",
            throttled.total, unauthenticated.total
        )?;

        for ((caller, cause), count) in &throttled.sources {
            write!(f, " {count} of {} ({}).", caller.principal, cause.name())?;
        }
        for ((address, code), count) in &unauthenticated.sources {
            match address {
                Some(address) => write!(f, " {count} from {address} ({code}).")?,
                None => write!(f, " {count} from an unknown address ({code}).")?,
            }
        }
        match throttled.of_other_sources() + unauthenticated.of_other_sources() {
            0 => Ok(()),
            count => write!(f, " {count} from other sources."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_caller;
    use super::*;

    fn stranger(host: u8) -> Refusal<'static> {
        Refusal::Unauthenticated { address: Some([192, 0, 2, host].into()), code: "InvalidSignatureException" }
    }

    fn throttled(user: &str) -> Refusal<'static> {
        Refusal::Throttled(test_caller(1, user), ThrottleCause::Quota)
    }

    #[test]
    fn a_flood_gets_few_records_and_the_rest_is_counted_once() {
        let refusals = Refusals::default();
        let minute = (0..=60_000).map(Duration::from_millis);
        assert_eq!(minute.filter(|now| refusals.judge(stranger(1), *now).is_recorded).count(), 1_060);
        let now = Duration::from_secs(60);
        assert_eq!((0..1_007).filter(|_| refusals.judge(throttled("job"), now).is_recorded).count(), 1_000);

        let mut pending = Unrecorded::default();
        refusals.collect_into(&mut pending);
        refusals.collect_into(&mut pending);
        assert_eq!(
            pending.to_string(),
            "Refused without records of their own: 7 throttled and 58941 unauthenticated requests. \
             7 of arn:aws:iam::000000000001:user/job (quota). 58941 from 192.0.2.1 (InvalidSignatureException)."
        );
    }

    #[test]
    fn many_sources_are_all_counted_but_not_all_kept() {
        let refusals = Refusals::default();
        let mut pending = Unrecorded::default();
        for number in 0..1_200_u32 {
            refusals.judge(stranger(u8::try_from(number % 200).unwrap()), Duration::ZERO);
            refusals.judge(throttled(&format!("user{number}")), Duration::from_micros(number.into()));
            if number % 50 == 49 {
                refusals.collect_into(&mut pending);
            }
        }

        let text = pending.to_string();
        assert!(text.contains(" 200 throttled and 200 unauth") && text.ends_with(" 376 from other sources."), "{text}");
        let listed = refusals.throttled(Duration::from_micros(1_199));
        assert_eq!(listed.len(), THROTTLED_CALLERS_MAX);
        assert!(listed.iter().all(|entry| entry.since_last < Duration::from_micros(100)));
    }

    #[test]
    fn only_the_answers_of_the_caller_who_floods_are_delayed() {
        let refusals = Refusals::default();
        let delay = |refusal, seconds| refusals.judge(refusal, Duration::from_secs(seconds)).delay.as_millis();
        let delays: Vec<u128> = (0..10_000).map(|_| delay(throttled("job"), 0)).collect();
        assert_eq!([0, 99, 100, 1_099, 9_999].map(|number| delays[number]), [0, 0, 1, 1_000, 3_000]);

        assert_eq!([delay(throttled("web"), 0), delay(stranger(1), 0), delay(throttled("job"), 4)], [0, 0, 0]);
    }
}
