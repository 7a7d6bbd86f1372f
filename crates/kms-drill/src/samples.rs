//! What the callers of a drill have measured: one sample for each call.

use std::collections::BTreeMap;
use std::time::Duration;

/// Different error messages that are kept for a Region. Further ones are counted together.
const ERRORS_MAX: usize = 20;
const OTHER_ERRORS: &str = "other errors";

/// The kind of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Encrypt or Decrypt over gRPC, which a Region answers without the others.
    Cryptography,
    /// A change of a shared property, which waits for a majority of Regions, and for an election after the loss of one.
    Change,
    /// An operation of the AWS API.
    Api,
    /// A request without credentials, which shows only that an endpoint of the AWS API answers.
    Probe,
}

impl Work {
    /// Returns the time after which an answer counts as slow.
    pub const fn slow_after(self) -> Duration {
        match self {
            Self::Cryptography | Self::Api | Self::Probe => Duration::from_millis(250),
            Self::Change => Duration::from_secs(1),
        }
    }
}

/// One call. Times count from the beginning of the drill.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Its kind.
    pub work: Work,
    /// When it was sent.
    pub began: Duration,
    /// The time until it ended.
    pub took: Duration,
    /// Whether the call succeeded.
    pub is_answered: bool,
}

impl Sample {
    /// Returns when the call ended.
    pub fn ended(&self) -> Duration {
        self.began + self.took
    }

    /// Returns whether the call succeeded, but late.
    pub fn is_slow(&self) -> bool {
        self.is_answered && self.took > self.work.slow_after()
    }
}

/// The calls to one Region. Their number is bounded by the length of a drill, because each caller pauses between calls.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    /// The calls in the order of their ends.
    pub calls: Vec<Sample>,
    answered: u64,
    /// How often each error occurred.
    pub errors: BTreeMap<String, u64>,
}

impl Samples {
    /// Adds a call; `error` is the message of a failed one.
    pub fn add(&mut self, sample: Sample, error: Option<String>) {
        self.calls.push(sample);
        self.answered = self.answered.saturating_add(u64::from(sample.is_answered));
        let Some(error) = error else { return };
        let is_full = self.errors.len() >= ERRORS_MAX && !self.errors.contains_key(&error);
        let message = if is_full { OTHER_ERRORS.to_owned() } else { error };
        let count = self.errors.entry(message).or_default();
        *count = count.saturating_add(1);
    }

    /// Returns the number of successful calls.
    pub const fn answered(&self) -> u64 {
        self.answered
    }

    /// Returns when the first shared change succeeded that began at `since` or later.
    pub fn first_change(&self, since: Duration) -> Option<Duration> {
        let changes = self.calls.iter().filter(|call| call.work == Work::Change && call.is_answered);
        changes.filter(|call| call.began >= since).map(Sample::ended).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(work: Work, began: u64, took: u64, is_answered: bool) -> Sample {
        Sample { work, began: Duration::from_millis(began), took: Duration::from_millis(took), is_answered }
    }

    #[test]
    fn a_change_counts_as_the_first_only_if_it_began_after_the_cut_and_succeeded() {
        let mut samples = Samples::default();
        samples.add(sample(Work::Change, 90, 20, true), None);
        samples.add(sample(Work::Change, 100, 5, false), Some("no majority".to_owned()));
        samples.add(sample(Work::Cryptography, 101, 1, true), None);
        assert_eq!(samples.first_change(Duration::from_millis(100)), None);
        samples.add(sample(Work::Change, 110, 900, true), None);
        assert_eq!(samples.first_change(Duration::from_millis(100)), Some(Duration::from_millis(1_010)));
    }

    #[test]
    fn errors_are_counted_and_their_number_is_bounded() {
        let mut samples = Samples::default();
        for number in 0..ERRORS_MAX + 5 {
            samples.add(sample(Work::Cryptography, 0, 1, false), Some(format!("error {number}")));
            samples.add(sample(Work::Cryptography, 0, 1, false), Some("error 0".to_owned()));
        }
        assert_eq!(samples.errors.len(), ERRORS_MAX + 1);
        assert_eq!(samples.errors.get(OTHER_ERRORS), Some(&5));
        assert_eq!(samples.errors.values().sum::<u64>(), u64::try_from(samples.calls.len()).unwrap());
    }
}
