//! The steady clock of a Region. Destruction depends on it, because jumps of the wall clock do not move it.
//!
//! It advances with the time since the machine's start and follows the wall clock only slowly. When the two differ by
//! more than [`STEP`], the steady clock is set to the wall clock's time
//!
//! * at once, if both clocks of a majority of the members agree with that time;
//! * after the difference has lasted for the settling period, if the wall clocks of a majority agree with it. A cluster
//!   of one member is its own majority.
//!
//! So a clock that is temporarily wrong destroys nothing, even if it is wrong on all machines at once. A steady clock
//! that a majority contradicts is set to the majority's time.
//!
//! This module is pure: the caller passes the readings of all clocks.

use kms_types::Timestamp;
use std::time::Duration;

/// Largest difference at which two clocks count as equal. Longer than a message takes between Regions.
pub const STEP: Duration = Duration::from_secs(1);
/// The steady clock is corrected by at most a thousandth of the elapsed time. Clocks of machines drift less than that.
const FOLLOWING: u32 = 1_000;

/// The clocks of this machine at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The wall clock.
    pub wall: Timestamp,
    /// Time since the machine's start, including suspension.
    pub running: Duration,
}

/// Another member's clocks at the same moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberClocks {
    /// Its wall clock.
    pub wall: Timestamp,
    /// Its steady clock; `None` if that has no time yet.
    pub steady: Option<Timestamp>,
}

/// The state to persist for the next start of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The steady time.
    pub time: Timestamp,
    /// Time since the machine's start at the same moment. Invalid after the machine restarts.
    pub running: Duration,
}

/// The steady clock.
#[derive(Clone, Debug)]
pub struct SteadyClock {
    /// Members of the cluster, including this one.
    members: usize,
    settling: Duration,
    /// Time since the Unix epoch; `None` until the wall clock is confirmed.
    time: Option<Duration>,
    /// Time since the machine's start at the last reading.
    running: Duration,
    /// The wall clock's time at the machine's start, as of the last reading, in milliseconds.
    origin: i128,
    /// Since when the wall clock has differed from the steady clock without a further jump.
    apart_since: Option<Duration>,
    /// Whether the store began empty. Its first time needs a majority of wall clocks, but no settling.
    is_new: bool,
    /// Milliseconds by which the wall clock has jumped since the last call of `take_leap`.
    leap: i128,
}

impl SteadyClock {
    /// Creates a steady clock that starts with the wall clock's time.
    #[must_use]
    pub fn new(members: usize, settling: Duration, now: Reading) -> Self {
        Self { time: Some(since_epoch(now.wall)), apart_since: None, ..Self::without_time(members, settling, now) }
    }

    /// Creates a steady clock for an empty store, which a restore may soon fill with keys and schedules. It has no time
    /// until the wall clocks of a majority agree with its own. In a new cluster no member has a steady clock to confirm it.
    #[must_use]
    pub fn of_empty_store(members: usize, settling: Duration, now: Reading) -> Self {
        let mut clock = Self { is_new: true, ..Self::without_time(members, settling, now) };
        clock.compare(now, &[]);
        clock
    }

    /// Creates a steady clock for a store without a mark. It has no time until the wall clock is confirmed.
    #[must_use]
    pub fn without_time(members: usize, settling: Duration, now: Reading) -> Self {
        Self {
            members,
            settling,
            time: None,
            running: now.running,
            origin: origin(now),
            apart_since: Some(now.running),
            is_new: false,
            leap: 0,
        }
    }

    /// Creates a steady clock that continues from a mark. `same_start` is whether the machine has been running since.
    /// If not, the time for which it was off is unknown, and the wall clock has to be confirmed.
    #[must_use]
    pub fn resumed(members: usize, settling: Duration, mark: Mark, same_start: bool, now: Reading) -> Self {
        let since = now.running.checked_sub(mark.running).filter(|_| same_start).unwrap_or_default();
        let time = since_epoch(mark.time).saturating_add(since);
        let apart = time.abs_diff(since_epoch(now.wall)) > STEP;
        let apart_since = apart.then_some(now.running);
        Self { time: Some(time), apart_since, ..Self::without_time(members, settling, now) }
    }

    /// Sets the number of members, including this one. Must be called when a member joins or leaves: with too low a
    /// number, a minority confirms a wrong time.
    pub const fn set_members(&mut self, members: usize) {
        self.members = members;
    }

    /// Advances to a reading. Returns the steady time, if there is one.
    pub fn read(&mut self, now: Reading) -> Option<Timestamp> {
        let elapsed = now.running.saturating_sub(self.running);
        self.running = self.running.max(now.running);
        let leap = origin(now).saturating_sub(self.origin);
        self.origin = origin(now);
        let leapt = leap.unsigned_abs() > STEP.as_millis();
        if leapt {
            self.leap = self.leap.saturating_add(leap);
        }
        let wall = since_epoch(now.wall);
        if let Some(time) = &mut self.time {
            *time = time.saturating_add(elapsed);
            if time.abs_diff(wall) <= STEP {
                let most = elapsed.checked_div(FOLLOWING).unwrap_or_default();
                *time = wall.clamp(time.saturating_sub(most), time.saturating_add(most));
                self.apart_since = None;
                return self.time();
            }
        }
        if leapt || self.apart_since.is_none() {
            self.apart_since = Some(self.running);
        }
        self.time()
    }

    /// Advances to a reading and compares it with the other members that answered. Must be called regularly.
    pub fn compare(&mut self, now: Reading, others: &[MemberClocks]) {
        self.read(now);
        let wall = since_epoch(now.wall);
        let agrees = |time: &Timestamp| since_epoch(*time).abs_diff(wall) <= STEP;
        let majority = (self.members / 2).saturating_add(1);
        let is_majority = |others: usize| others.saturating_add(1) >= majority;
        // The steady clock of a member that was off stands at an earlier time, which its wall clock contradicts.
        let confirms = |member: &&MemberClocks| agrees(&member.wall) && member.steady.as_ref().is_some_and(agrees);
        let confirmed = self.members > 1 && is_majority(others.iter().filter(confirms).count());
        let has_lasted = self.apart_since.is_some_and(|since| self.running.saturating_sub(since) >= self.settling);
        let settled = (has_lasted || self.is_new && self.time.is_none())
            && is_majority(others.iter().filter(|member| agrees(&member.wall)).count());
        if confirmed || settled {
            self.time = Some(wall);
            self.apart_since = None;
        } else if self.members > 1
            && let Some(time) = self.time
        {
            self.time = Some(bounded(time, wall, others, majority));
        }
    }

    /// Returns the steady time at the last reading, if there is one.
    #[must_use]
    pub fn time(&self) -> Option<Timestamp> {
        let millis = self.time?.as_millis();
        Some(Timestamp::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)))
    }

    /// Returns the state from which a later start continues, if there is a time.
    #[must_use]
    pub fn mark(&self) -> Option<Mark> {
        Some(Mark { time: self.time()?, running: self.running })
    }

    /// Returns whether the wall clock differs from the steady clock by more than [`STEP`].
    #[must_use]
    pub const fn is_apart(&self) -> bool {
        self.apart_since.is_some()
    }

    /// Returns the milliseconds by which the wall clock has jumped since the last call, positive for forwards.
    pub fn take_leap(&mut self) -> i64 {
        let leap = std::mem::take(&mut self.leap);
        i64::try_from(leap).unwrap_or(if leap < 0 { i64::MIN } else { i64::MAX })
    }
}

/// Returns the time nearest to `own` that a majority does not contradict: it is at least the time that a majority has
/// reached, and at most the time that a majority has not passed. This member counts with its wall clock. Members whose
/// own two clocks disagree do not count.
fn bounded(own: Duration, wall: Duration, others: &[MemberClocks], majority: usize) -> Duration {
    let certain = others.iter().filter_map(|member| {
        let steady = since_epoch(member.steady?);
        (steady.abs_diff(since_epoch(member.wall)) <= STEP).then_some(steady)
    });
    let mut voices: Vec<Duration> = certain.chain([wall]).collect();
    voices.sort_unstable();
    let nth = majority.saturating_sub(1);
    let (at_least, at_most) = (voices.iter().rev().nth(nth), voices.get(nth));
    match (at_least, at_most) {
        // A difference of up to a step is explained by the delay of messages between Regions.
        (Some(least), Some(_)) if own.saturating_add(STEP) < *least => *least,
        (Some(_), Some(most)) if own > most.saturating_add(STEP) => *most,
        _ => own,
    }
}

fn since_epoch(time: Timestamp) -> Duration {
    Duration::from_millis(time.millis())
}

/// Returns the wall clock's time at the machine's start.
fn origin(now: Reading) -> i128 {
    let running = i128::try_from(now.running.as_millis()).unwrap_or(i128::MAX);
    i128::from(now.wall.millis()).saturating_sub(running)
}
