//! The time of this machine: the only place that asks the operating system for it.

pub use crate::entropy::SystemEntropy;
use crate::error::NodeError;
use kms_core::steady_clock::{Mark, MemberClocks, Reading, SteadyClock};
use kms_platform::time_since_boot;
use kms_service::Clock;
use kms_store::{Keyspace, Store};
use kms_types::{DayLength, Timestamp};
use parking_lot::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long a wall clock must hold before the steady clock takes over its time; a day if days are shorter here.
const SETTLING_MAX: Duration = Duration::from_secs(60 * 60);
/// Row of the steady clock's mark: identity of the machine's start (16 bytes), time since then and steady time in
/// milliseconds, big endian.
const MARK_KEY: &[u8] = b"clock/steady";
/// The mark is written again when it is so old, or so far off.
const MARK_AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// The wall clock as it is now, and the steady clock beside it.
#[derive(Debug)]
pub(crate) struct SystemClock {
    start: StartId,
    steady: Mutex<SteadyClock>,
    saved: Mutex<Option<Mark>>,
}

/// Identifies one start of the machine; zero when the kernel reports none.
pub(crate) type StartId = [u8; 16];

impl SystemClock {
    /// Continues the steady clock of a store. `members` is the number of members of the cluster.
    ///
    /// # Errors
    /// Fails when the store does, or the mark is damaged.
    pub(crate) fn open(store: &dyn Store, members: usize, day_length: DayLength) -> anyhow::Result<Self> {
        let settling = SETTLING_MAX.min(day_length.days(1));
        let (start, now) = (start_id(), reading());
        let saved = store.get(Keyspace::Node, MARK_KEY)?.map(|row| decode(&row)).transpose()?;
        let steady = match &saved {
            Some((marked, mark)) => {
                let same_start = *marked == start && start != StartId::default();
                SteadyClock::resumed(members, settling, *mark, same_start, now)
            }
            // The first start of a Region writes its first rows there later.
            None if store.range(Keyspace::Regional, &[], None, 1)?.is_empty() => {
                SteadyClock::of_empty_store(members, settling, now)
            }
            None => SteadyClock::without_time(members, settling, now),
        };
        let clock = Self { start, steady: Mutex::new(steady), saved: Mutex::new(None) };
        clock.save(store)?;
        Ok(clock)
    }

    /// Compares the clocks with those of the other members that answer. `members` is the number of all members. Returns
    /// the milliseconds by which the wall clock has leapt since the last call, and whether it is apart from the steady
    /// clock.
    pub(crate) fn compare(&self, members: usize, others: &[MemberClocks]) -> (i64, bool) {
        let mut steady = self.steady.lock();
        steady.set_members(members);
        steady.compare(reading(), others);
        (steady.take_leap(), steady.is_apart())
    }

    /// Returns whether the steady clock has a time yet.
    pub(crate) fn has_time(&self) -> bool {
        self.steady.lock().time().is_some()
    }

    /// Returns whether the next start would continue from an old mark, or from a wrong one.
    pub(crate) fn needs_saving(&self) -> bool {
        let (mark, saved) = (self.steady.lock().mark(), *self.saved.lock());
        mark.is_some_and(|mark| !saved.is_some_and(|saved| continues(saved, mark)))
    }

    /// Writes the mark from which the next start continues; durable afterwards.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn save(&self, store: &dyn Store) -> anyhow::Result<()> {
        let Some(mark) = self.steady.lock().mark() else { return Ok(()) };
        store.put_durably(Keyspace::Node, MARK_KEY, &encode(self.start, mark))?;
        *self.saved.lock() = Some(mark);
        Ok(())
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        wall()
    }

    fn steady(&self) -> Timestamp {
        self.steady.lock().read(reading()).unwrap_or_default()
    }

    fn running(&self) -> Duration {
        time_since_boot()
    }
}

/// Returns whether the first mark is recent and leads to the same time as the second.
fn continues(saved: Mark, now: Mark) -> bool {
    let since = now.running.saturating_sub(saved.running);
    let expected = saved.time.plus(since);
    let off = expected.since(now.time).max(now.time.since(expected));
    since < MARK_AGE_MAX && off <= kms_core::steady_clock::STEP
}

fn encode(start: StartId, mark: Mark) -> Vec<u8> {
    let running = u64::try_from(mark.running.as_millis()).unwrap_or(u64::MAX);
    [start.as_slice(), &running.to_be_bytes(), &mark.time.millis().to_be_bytes()].concat()
}

fn decode(row: &[u8]) -> anyhow::Result<(StartId, Mark)> {
    let damaged = || NodeError::damaged("the steady clock's mark in the store is damaged");
    let (start, times) = row.split_first_chunk::<16>().ok_or_else(damaged)?;
    let (running, time) = times.split_first_chunk::<8>().ok_or_else(damaged)?;
    let time: [u8; 8] = time.try_into().map_err(|_invalid| damaged())?;
    let running = Duration::from_millis(u64::from_be_bytes(*running));
    Ok((*start, Mark { time: Timestamp::from_millis(u64::from_be_bytes(time)), running }))
}

fn wall() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

fn reading() -> Reading {
    Reading { wall: wall(), running: time_since_boot() }
}

pub(crate) fn start_id() -> StartId {
    let text = kms_platform::boot_id().unwrap_or_default();
    uuid::Uuid::parse_str(&text).map(uuid::Uuid::into_bytes).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    fn open(store: &MemoryStore) -> SystemClock {
        SystemClock::open(store, 1, DayLength::default()).unwrap()
    }

    #[test]
    fn a_new_store_trusts_the_wall_clock_and_a_restart_continues_from_it() {
        let store = MemoryStore::default();
        let before = wall();
        assert!(open(&store).steady() >= before);
        let (start, mark) = decode(&store.get(Keyspace::Node, MARK_KEY).unwrap().unwrap()).unwrap();
        assert_eq!(start, start_id());
        assert!(mark.time >= before);
        assert!(open(&store).earliest() >= before);
    }

    #[test]
    fn a_store_that_was_last_used_in_another_year_has_to_wait() {
        let store = MemoryStore::default();
        let long_ago = Mark { time: Timestamp::from_millis(1_000_000), running: Duration::ZERO };
        store.put_durably(Keyspace::Node, MARK_KEY, &encode([7; 16], long_ago)).unwrap();
        let clock = open(&store);
        assert!(clock.earliest() < Timestamp::from_millis(2_000_000));
        assert!(clock.latest() >= clock.now().min(wall()));
        assert_eq!(clock.compare(1, &[]), (0, true));
    }

    #[test]
    fn a_store_of_an_earlier_version_has_no_steady_time_at_first() {
        let store = MemoryStore::default();
        store.put_durably(Keyspace::Regional, &[1], &[0; 8]).unwrap();
        assert_eq!(open(&store).earliest(), Timestamp::default());
    }

    #[test]
    fn a_mark_is_written_again_when_it_is_old_or_wrong() {
        let mark = |time, running| Mark { time: Timestamp::from_millis(time), running: Duration::from_secs(running) };
        assert!(continues(mark(5_000, 1), mark(7_000, 3)));
        assert!(!continues(mark(5_000, 1), mark(9_000, 3)));
        assert!(!continues(mark(5_000, 1), mark(5_000, 3)));
        assert!(!continues(mark(5_000, 1), mark(3_605_000, 3_601)));
    }
}
