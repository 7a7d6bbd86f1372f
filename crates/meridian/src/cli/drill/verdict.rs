//! Judges a drill: which promises were kept, with one sentence for each.

use super::figures::RegionFigures;
use serde::Serialize;
use std::time::Duration;

/// A promise of the cluster, and whether the drill found it kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Promise {
    pub(super) promise: String,
    pub(super) kept: bool,
    /// What was found, as a sentence.
    pub(super) finding: String,
}

/// Everything that a drill is judged by.
#[derive(Clone, Debug)]
pub(super) struct Findings {
    pub(super) regions: Vec<RegionFigures>,
    pub(super) changes: Changes,
    pub(super) ciphertexts: Ciphertexts,
    /// What had to happen, in this order.
    pub(super) goals: Vec<Goal>,
}

/// Shared changes, read back in every Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Changes {
    pub(super) acknowledged: u64,
    pub(super) lost: u64,
    /// Regions whose values could not be read, with the reason.
    pub(super) unread: Vec<String>,
}

/// Acknowledged ciphertexts, decrypted in every Region that holds the key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Ciphertexts {
    pub(super) acknowledged: u64,
    /// Regions in which each of them was decrypted.
    pub(super) regions: u64,
    /// Decryptions that failed.
    pub(super) failed: u64,
    pub(super) first_error: Option<String>,
}

/// An event that the cluster promises, and the longest time until then.
#[derive(Clone, Debug)]
pub(super) struct Goal {
    pub(super) promise: String,
    /// The time that it took, or why it did not happen.
    pub(super) outcome: Result<Duration, String>,
    pub(super) limit: Option<Duration>,
}

impl Findings {
    pub(super) fn judge(&self) -> Vec<Promise> {
        let mut promises = vec![self.calls(), self.shared_changes(), self.decryptions()];
        promises.extend(self.goals.iter().map(Goal::judge));
        promises
    }

    fn calls(&self) -> Promise {
        let spared = || self.regions.iter().filter(|region| region.stayed_up);
        let calls: u64 = spared().map(RegionFigures::calls).sum();
        let failed: u64 = spared().map(RegionFigures::failed).sum();
        let failing: Vec<String> = spared()
            .filter(|region| region.failed() > 0)
            .map(|region| {
                let first = region.errors.first().map(|error| format!(", such as: {}", error.message));
                format!("{} in {}{}", region.failed(), region.region, first.unwrap_or_default())
            })
            .collect();
        let finding = match (calls, failing.is_empty()) {
            (0, _) => "No call was made.".to_owned(),
            (_, true) => format!("All {calls} calls succeeded."),
            (_, false) => format!("{failed} of {calls} calls failed: {}.", failing.join("; ")),
        };
        Promise {
            promise: "No call fails in a Region that stays up".to_owned(),
            kept: calls > 0 && failing.is_empty(),
            finding,
        }
    }

    fn shared_changes(&self) -> Promise {
        let Changes { acknowledged, lost, unread } = &self.changes;
        let finding = if !unread.is_empty() {
            format!("Not every Region could be checked: {}.", unread.join("; "))
        } else if *acknowledged == 0 {
            "No shared change was acknowledged.".to_owned()
        } else if *lost > 0 {
            format!("{lost} of {acknowledged} acknowledged changes are missing.")
        } else {
            format!("Every Region has the last of {acknowledged} acknowledged changes.")
        };
        Promise {
            promise: "No acknowledged change is lost".to_owned(),
            kept: unread.is_empty() && *acknowledged > 0 && *lost == 0,
            finding,
        }
    }

    fn decryptions(&self) -> Promise {
        let Ciphertexts { acknowledged, regions, failed, first_error } = &self.ciphertexts;
        let is_checked = *acknowledged > 0 && *regions > 0;
        let finding = if !is_checked {
            "No ciphertext was checked.".to_owned()
        } else if *failed > 0 {
            let example = first_error.as_deref().map(|error| format!(", such as: {error}")).unwrap_or_default();
            format!("{failed} decryptions failed{example}.")
        } else {
            format!("{acknowledged} ciphertexts were decrypted in each of {regions} Regions.")
        };
        Promise {
            promise: "Every ciphertext decrypts in every Region that holds the key".to_owned(),
            kept: is_checked && *failed == 0,
            finding,
        }
    }
}

impl Goal {
    fn judge(&self) -> Promise {
        let (kept, finding) = match (&self.outcome, self.limit) {
            (Ok(took), Some(limit)) if *took > limit => {
                (false, format!("It took {}, and {} is the limit.", seconds(*took), seconds(limit)))
            }
            (Ok(took), _) => (true, format!("It took {}.", seconds(*took))),
            (Err(reason), _) => (false, format!("It did not happen: {reason}.")),
        };
        Promise { promise: self.promise.clone(), kept, finding }
    }
}

/// Formats a length of time for people: milliseconds below a second, hundredths of a second above.
pub(super) fn seconds(time: Duration) -> String {
    if time < Duration::from_secs(1) {
        return format!("{} ms", time.as_millis());
    }
    let text = format!("{:.2}", time.as_secs_f64());
    format!("{} s", text.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::super::samples::{Sample, Samples, Work};
    use super::*;

    fn region(name: &str, stayed_up: bool, failed: usize) -> RegionFigures {
        let mut samples = Samples::default();
        for number in 0..10 {
            let is_answered = number >= failed;
            let sample =
                Sample { work: Work::Cryptography, began: Duration::ZERO, took: Duration::from_millis(1), is_answered };
            samples.add(sample, (!is_answered).then(|| "no answer".to_owned()));
        }
        RegionFigures::of(name, stayed_up, &samples)
    }

    fn good() -> Findings {
        Findings {
            regions: vec![region("us-east-1", false, 9), region("eu-west-1", true, 0)],
            changes: Changes { acknowledged: 40, ..Changes::default() },
            ciphertexts: Ciphertexts { acknowledged: 7, regions: 2, ..Ciphertexts::default() },
            goals: vec![Goal {
                promise: "Recovery takes less than 30 s".to_owned(),
                outcome: Ok(Duration::from_millis(1_420)),
                limit: Some(Duration::from_secs(30)),
            }],
        }
    }

    /// Returns the findings of broken promises.
    fn broken(findings: &Findings) -> Vec<String> {
        findings.judge().into_iter().filter(|promise| !promise.kept).map(|promise| promise.finding).collect()
    }

    #[test]
    fn calls_to_the_lost_region_may_fail() {
        assert_eq!(broken(&good()), [""; 0]);
        assert_eq!(good().judge().len(), 4);
    }

    #[test]
    fn each_broken_promise_is_named() {
        let mut findings = good();
        findings.regions.push(region("ap-southeast-1", true, 1));
        assert_eq!(broken(&findings), ["1 of 20 calls failed: 1 in ap-southeast-1, such as: no answer."]);

        let mut findings = good();
        findings.changes.lost = 2;
        assert_eq!(broken(&findings), ["2 of 40 acknowledged changes are missing."]);

        let mut findings = good();
        findings.ciphertexts.failed = 3;
        assert_eq!(broken(&findings), ["3 decryptions failed."]);

        let mut findings = good();
        findings.goals[0].limit = Some(Duration::from_secs(1));
        assert_eq!(broken(&findings), ["It took 1.42 s, and 1 s is the limit."]);
        findings.goals[0].outcome = Err("no majority".to_owned());
        assert_eq!(broken(&findings), ["It did not happen: no majority."]);
    }

    #[test]
    fn what_was_not_checked_is_not_kept() {
        let findings = Findings {
            regions: vec![RegionFigures::of("eu-west-1", true, &Samples::default())],
            changes: Changes::default(),
            ciphertexts: Ciphertexts::default(),
            goals: Vec::new(),
        };
        assert_eq!(broken(&findings).len(), 3);
        let mut findings = good();
        findings.changes.unread.push("eu-west-1 did not answer".to_owned());
        assert_eq!(broken(&findings), ["Not every Region could be checked: eu-west-1 did not answer."]);
    }

    #[test]
    fn times_are_short_texts() {
        let text = |millis| seconds(Duration::from_millis(millis));
        assert_eq!([0, 999, 1_000, 1_420].map(text), ["0 ms", "999 ms", "1 s", "1.42 s"]);
        assert_eq!([1_800, 30_000, 100_000].map(text), ["1.8 s", "30 s", "100 s"]);
    }
}
