//! Judges a drill: which promises were kept, with one sentence for each.

use crate::figures::{CallFigures, RegionFigures};
use serde::Serialize;
use std::time::Duration;

/// A promise, and whether a run found it kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Promise {
    /// What is promised, as a sentence without its full stop.
    pub promise: String,
    /// Whether the run has seen it hold.
    pub kept: bool,
    /// Whether the run has tested it. A promise that was not tried is never kept.
    pub tried: bool,
    /// What was found, as a sentence.
    pub finding: String,
}

impl Promise {
    /// Creates a promise that a run has tested.
    pub fn judged(promise: impl Into<String>, kept: bool, finding: impl Into<String>) -> Self {
        Self { promise: promise.into(), kept, tried: true, finding: finding.into() }
    }

    /// Creates a promise that a run has not tested, with the reason.
    pub fn not_tried(promise: impl Into<String>, finding: impl Into<String>) -> Self {
        Self { promise: promise.into(), kept: false, tried: false, finding: finding.into() }
    }

    /// Returns whether the run has tested the promise, and it did not hold.
    pub const fn is_broken(&self) -> bool {
        self.tried && !self.kept
    }

    /// Returns `passed`, `failed` or `not tried`.
    pub const fn word(&self) -> &'static str {
        match (self.tried, self.kept) {
            (false, _) => "not tried",
            (true, true) => "passed",
            (true, false) => "failed",
        }
    }
}

/// Everything that a drill is judged by.
#[derive(Clone, Debug)]
pub(crate) struct Findings {
    pub(crate) regions: Vec<RegionFigures>,
    pub(crate) changes: Changes,
    pub(crate) ciphertexts: Ciphertexts,
    /// The Regions that hold the key.
    pub(crate) holders: Vec<String>,
    /// Why the drill has made no signed call of the AWS API, or no call at all, in some Region.
    pub(crate) api_gaps: Vec<String>,
    /// Whether the drill had a certificate for calls over gRPC.
    pub(crate) has_principal: bool,
    /// The promises of this kind of drill.
    pub(crate) goals: Vec<Promise>,
}

/// Shared changes, read back in every Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Changes {
    pub(crate) acknowledged: u64,
    pub(crate) lost: u64,
    /// Regions whose values could not be read, with the reason.
    pub(crate) unread: Vec<String>,
}

/// Acknowledged ciphertexts, decrypted in every Region that holds the key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Ciphertexts {
    pub(crate) acknowledged: u64,
    /// Regions in which each of them was decrypted.
    pub(crate) regions: u64,
    /// Decryptions that failed.
    pub(crate) failed: u64,
    pub(crate) first_error: Option<String>,
}

/// An event that the cluster promises, and the longest time until then.
#[derive(Clone, Debug)]
pub(crate) struct Goal {
    pub(crate) promise: String,
    /// The time that it took, or why it did not happen.
    pub(crate) outcome: Result<Duration, String>,
    pub(crate) limit: Option<Duration>,
}

impl Findings {
    pub(crate) fn judge(&self) -> Vec<Promise> {
        let mut promises = vec![self.calls(), self.shared_changes(), self.decryptions()];
        promises.extend(self.goals.iter().cloned());

        let api_gaps = self.api_gaps.join(" ");
        let promise = "The AWS endpoint of each Region that stays up answers";
        promises.push(self.kind_of_call(promise, &api_gaps, |region| vec![&region.aws_api, &region.endpoint_checks]));

        let of_holder =
            |region: &RegionFigures, figures| Vec::from_iter(self.holders.contains(&region.region).then_some(figures));
        let promise = "Each Region that stays up and holds the key encrypts and decrypts through its AWS API";
        promises.push(self.kind_of_call(promise, &api_gaps, |region| of_holder(region, &region.aws_api)));

        let promise = "Each Region that stays up and holds the key encrypts and decrypts over gRPC";
        promises.push(if self.has_principal {
            self.kind_of_call(promise, "", |region| of_holder(region, &region.cryptography))
        } else {
            Promise::not_tried(promise, "The drill had no client certificate (--principal).")
        });
        promises
    }

    /// Judges the calls that `select` returns. It returns none for a Region that does not count. `gaps` say why there may be none.
    fn kind_of_call<'a>(
        &'a self,
        promise: &str,
        gaps: &str,
        select: impl Fn(&'a RegionFigures) -> Vec<&'a CallFigures>,
    ) -> Promise {
        let (mut total, mut failing, mut uncalled) = (0_u64, Vec::new(), Vec::new());
        for region in self.regions.iter().filter(|region| region.stayed_up) {
            let figures = select(region);
            let calls: u64 = figures.iter().map(|it| it.calls).sum();
            let failed: u64 = figures.iter().map(|it| it.failed).sum();
            total += calls;
            failing.extend((failed > 0).then(|| format!("{failed} of {calls} in {}", region.region)));
            uncalled.extend((calls == 0 && !figures.is_empty()).then_some(region.region.as_str()));
        }
        if !failing.is_empty() {
            Promise::judged(promise, false, format!("Calls failed: {}.", failing.join("; ")))
        } else if total == 0 || !uncalled.is_empty() {
            Promise::not_tried(promise, format!("No such call was made in {}. {gaps}", uncalled.join(", ")).trim_end())
        } else {
            Promise::judged(promise, true, format!("All {total} calls were answered."))
        }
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
        Promise::judged("No call fails in a Region that stays up", calls > 0 && failing.is_empty(), finding)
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
        Promise::judged("No acknowledged change is lost", unread.is_empty() && *acknowledged > 0 && *lost == 0, finding)
    }

    fn decryptions(&self) -> Promise {
        let Ciphertexts { acknowledged, regions, failed, first_error } = &self.ciphertexts;
        let is_checked = *acknowledged > 0 && *regions > 0;
        let finding = if !is_checked {
            "No ciphertext was checked.".to_owned()
        } else if *failed > 0 {
            let example = first_error.as_deref().map(|error| format!(", such as: {error}")).unwrap_or_default();
            format!("{failed} decryptions failed or were given up{example}.")
        } else {
            format!("{acknowledged} ciphertexts were decrypted in each of {regions} Regions.")
        };
        Promise::judged(
            "Every ciphertext decrypts in every Region that holds the key",
            is_checked && *failed == 0,
            finding,
        )
    }
}

impl Goal {
    pub(crate) fn judge(&self) -> Promise {
        let (kept, finding) = match (&self.outcome, self.limit) {
            (Ok(took), Some(limit)) if *took > limit => {
                (false, format!("It took {}, and {} is the limit.", seconds(*took), seconds(limit)))
            }
            (Ok(took), _) => (true, format!("It took {}.", seconds(*took))),
            (Err(reason), _) => (false, format!("It did not happen: {reason}.")),
        };
        Promise::judged(&self.promise, kept, finding)
    }
}

/// Formats a length of time for people: milliseconds below a second, hundredths of a second above.
pub fn seconds(time: Duration) -> String {
    if time < Duration::from_secs(1) {
        return format!("{} ms", time.as_millis());
    }
    let text = format!("{:.2}", time.as_secs_f64());
    format!("{} s", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Returns a length of time in milliseconds.
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{Sample, Samples, Work};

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
            holders: vec!["eu-west-1".to_owned()],
            api_gaps: vec!["No credentials.".to_owned()],
            has_principal: false,
            goals: vec![goal(Ok(Duration::from_millis(1_420)), 30)],
        }
    }

    fn goal(outcome: Result<Duration, String>, limit: u64) -> Promise {
        Goal { promise: "Recovery is quick".to_owned(), outcome, limit: Some(Duration::from_secs(limit)) }.judge()
    }

    #[test]
    fn the_aws_api_is_kept_only_where_it_was_called() {
        let words = |findings: &Findings| findings.judge()[4..6].iter().map(Promise::word).collect::<Vec<_>>();
        let mut findings = good();
        assert_eq!(words(&findings), ["not tried", "not tried"]);
        findings.regions[1].endpoint_checks.calls = 3;
        assert_eq!(words(&findings), ["passed", "not tried"]);
        assert_eq!(findings.judge()[5].finding, "No such call was made in eu-west-1. No credentials.");
        findings.regions[1].aws_api.calls = 3;
        assert_eq!(words(&findings), ["passed", "passed"]);
        findings.regions.push(region("sa-east-1", true, 0));
        assert_eq!(words(&findings), ["not tried", "passed"], "it holds no replica, and was not called");
        findings.regions[1].aws_api.failed = 1;
        assert_eq!(words(&findings), ["failed", "failed"]);
    }

    #[test]
    fn grpc_is_tried_only_with_a_principal() {
        let word = |has_principal| Findings { has_principal, ..good() }.judge()[6].word();
        assert_eq!([word(false), word(true)], ["not tried", "passed"]);
    }

    /// Returns the findings of broken promises.
    fn broken(findings: &Findings) -> Vec<String> {
        findings.judge().into_iter().filter(Promise::is_broken).map(|promise| promise.finding).collect()
    }

    #[test]
    fn calls_to_the_lost_region_may_fail() {
        assert_eq!(broken(&good()), [""; 0]);
        assert_eq!(good().judge().len(), 7);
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
        assert_eq!(broken(&findings), ["3 decryptions failed or were given up."]);

        let mut findings = good();
        findings.goals[0] = goal(Ok(Duration::from_millis(1_420)), 1);
        assert_eq!(broken(&findings), ["It took 1.42 s, and 1 s is the limit."]);
        findings.goals[0] = goal(Err("no majority".to_owned()), 1);
        assert_eq!(broken(&findings), ["It did not happen: no majority."]);
    }

    #[test]
    fn what_was_not_checked_is_not_kept() {
        let findings = Findings {
            regions: vec![RegionFigures::of("eu-west-1", true, &Samples::default())],
            changes: Changes::default(),
            ciphertexts: Ciphertexts::default(),
            holders: Vec::new(),
            api_gaps: Vec::new(),
            has_principal: true,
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
