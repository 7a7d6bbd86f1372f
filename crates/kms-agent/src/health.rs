//! Decides from answers and their absence whether a Region is used. No I/O and no clock.

use std::time::Duration;
use tokio::time::Instant;

/// Errors in a row after which a Region is avoided. A single one moves only its own call.
const ERRORS_MAX: u32 = 3;
/// Shortest and longest time for which a Region is avoided. It doubles with each relapse.
const AVOIDED: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];
/// A failure within this time after the end of the last avoidance is a relapse.
const RELAPSE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    /// Not heard from since the start. It is asked like a usable Region, but does not make the agent ready.
    #[default]
    Unknown,
    Usable,
    /// It is unreachable, returns errors, or has left a call unanswered.
    Failing,
    /// A probe takes longer than the agent's patience.
    Slow,
    /// It has left a probe unanswered.
    Silent,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    pub(crate) condition: Condition,
    /// The last failure.
    pub(crate) reason: String,
    /// The last timely answer.
    pub(crate) heard: Option<Instant>,
    errors: u32,
    /// End and length of the last avoidance.
    avoided: Option<(Instant, Duration)>,
}

impl Health {
    pub(crate) const fn is_avoided(&self) -> bool {
        !matches!(self.condition, Condition::Unknown | Condition::Usable)
    }

    /// Records a timely answer that is no failure of the Region. A refusal is such an answer.
    pub(crate) fn answered(&mut self, now: Instant) {
        let is_too_early = self.is_avoided() && self.avoided.is_some_and(|(until, _)| now < until);
        self.condition = if is_too_early { Condition::Failing } else { Condition::Usable };
        (self.errors, self.heard) = (0, Some(now));
    }

    /// Records an answer with which the Region throttles or fails.
    pub(crate) fn erred(&mut self, reason: &str, now: Instant) {
        self.errors = self.errors.saturating_add(1);
        if self.errors >= ERRORS_MAX {
            self.failed(reason, now);
        }
    }

    /// Records a call without an answer. What the probes have found stays.
    pub(crate) fn failed(&mut self, reason: &str, now: Instant) {
        if !matches!(self.condition, Condition::Slow | Condition::Silent) {
            self.avoid(Condition::Failing, reason, now);
        }
    }

    /// Records what a probe has found.
    pub(crate) fn avoid(&mut self, condition: Condition, reason: &str, now: Instant) {
        if !self.is_avoided() {
            let recent = self.avoided.filter(|(until, _)| now < *until + RELAPSE);
            let length = recent.map_or(AVOIDED[0], |(_, length)| (length * 2).min(AVOIDED[1]));
            self.avoided = Some((now + length, length));
        }
        self.condition = condition;
        reason.clone_into(&mut self.reason);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_in_a_row_make_a_region_avoided() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..3 {
            health.answered(now);
            (1..ERRORS_MAX).for_each(|_| health.erred("throttled", now));
            assert_eq!(health.condition, Condition::Usable);
        }
        health.erred("throttled", now);
        assert_eq!((health.condition, health.reason.as_str()), (Condition::Failing, "throttled"));
    }

    #[test]
    fn a_region_returns_later_after_each_relapse_and_soon_after_a_quiet_time() {
        let (mut health, mut now) = (Health::default(), Instant::now());
        let mut seconds_away = |quiet: Duration| {
            now += quiet;
            // Concurrent calls fail together, and count once.
            (0..5).for_each(|_| health.failed("refused", now));
            (1..).find(|_| {
                now += Duration::from_secs(1);
                health.answered(now);
                !health.is_avoided()
            })
        };
        assert_eq!([Duration::ZERO; 5].map(&mut seconds_away), [1, 2, 4, 8, 8].map(Some));
        assert_eq!(seconds_away(RELAPSE), Some(1));
    }

    #[test]
    fn a_failed_call_does_not_end_the_silence_of_a_region_but_an_answer_does() {
        let (mut health, now) = (Health::default(), Instant::now());
        health.avoid(Condition::Silent, "silent", now);
        health.failed("late", now);
        assert_eq!(health.condition, Condition::Silent);
        health.answered(now);
        assert_eq!(health.condition, Condition::Failing);
    }
}
