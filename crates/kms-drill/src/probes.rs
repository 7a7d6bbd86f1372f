//! Asks the operator's probes during a drill, and measures the gaps between their successes.

use crate::journal::Journal;
use crate::verdict::{Promise, millis, seconds};
use crate::{Probe, refusal};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::Serialize;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pause between two questions to one probe.
const PAUSE: Duration = Duration::from_millis(200);

/// The probes of a drill.
pub(crate) struct Probes {
    all: Vec<(Box<dyn Probe>, Mutex<Answers>)>,
    /// Longest gap that is allowed.
    within: Duration,
    /// Cancelled when a gap has become too long.
    has_failed: CancellationToken,
}

#[derive(Debug, Default)]
struct Answers {
    /// When the last successful question began, and when it was answered.
    last_asked: Duration,
    last_served: Duration,
    longest_gap: Duration,
    last_error: Option<String>,
}

/// The result of one probe.
#[derive(Clone, Debug, Serialize)]
pub struct Probed {
    /// The URL or the command.
    pub probe: String,
    /// The longest time without a success.
    pub longest_gap_ms: u64,
    /// Its last error, if it had one.
    pub last_error: Option<String>,
}

impl Probes {
    pub(crate) fn new(probes: Vec<Box<dyn Probe>>, within: Duration) -> Self {
        let all = probes.into_iter().map(|probe| (probe, Mutex::default())).collect();
        Self { all, within, has_failed: CancellationToken::new() }
    }

    /// Checks that every probe succeeds. An outage must not strike an application that is down already.
    pub(crate) async fn check(&self) -> kms_client::Result<()> {
        for (probe, _) in &self.all {
            let failed = |cause| refusal(format!("the probe `{probe}` fails without an outage: {cause}"));
            probe.ask(self.within).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Asks each probe again and again, until the future is dropped.
    pub(crate) async fn watch(&self, journal: &Journal) -> ! {
        join_all(self.all.iter().map(|(probe, answers)| self.keep_asking(probe.as_ref(), answers, journal))).await;
        std::future::pending().await
    }

    async fn keep_asking(&self, probe: &dyn Probe, answers: &Mutex<Answers>, journal: &Journal) {
        answers.lock().last_served = journal.now();
        loop {
            let asked = journal.now();
            let time_left = (answers.lock().last_served + self.within).saturating_sub(asked);
            let too_long = async {
                tokio::time::sleep(time_left).await;
                self.has_failed.cancel();
                std::future::pending::<!>().await
            };
            let answer = async {
                tokio::time::sleep(PAUSE).await;
                probe.ask(self.within).await
            };
            let answer = tokio::select! {
                answer = answer => answer,
                never = too_long => never,
            };

            let (mut answers, now) = (answers.lock(), journal.now());
            match answer {
                Ok(()) => {
                    answers.longest_gap = answers.longest_gap.max(now.saturating_sub(answers.last_served));
                    (answers.last_asked, answers.last_served) = (asked, now);
                }
                Err(cause) => answers.last_error = Some(cause),
            }
        }
    }

    /// Ends when a gap has become too long. Returns that as the end of a sentence.
    pub(crate) async fn failure(&self) -> String {
        self.has_failed.cancelled().await;
        format!("a probe had no success for {}", seconds(self.within))
    }

    /// Waits until each probe has served a question from this time or later. [`Self::failure`] is the deadline for that.
    pub(crate) async fn until_served(&self, since: Duration) {
        while self.all.iter().any(|(_, answers)| answers.lock().last_asked < since) {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the results up to now.
    pub(crate) fn results(&self, now: Duration) -> Vec<Probed> {
        let result = |(probe, answers): &(Box<dyn Probe>, Mutex<Answers>)| {
            let answers = answers.lock();
            let longest_gap = answers.longest_gap.max(now.saturating_sub(answers.last_served));
            Probed {
                probe: probe.to_string(),
                longest_gap_ms: millis(longest_gap),
                last_error: answers.last_error.clone(),
            }
        };
        self.all.iter().map(result).collect()
    }
}

impl Probed {
    /// Judges the longest gap.
    pub(crate) fn judge(&self, within: Duration) -> Promise {
        let gap = Duration::from_millis(self.longest_gap_ms);
        let mut finding = format!("Its longest gap was {}.", seconds(gap));
        if let Some(error) = &self.last_error {
            finding += &format!(" Its last error: {error}.");
        }

        let promise = format!("The probe `{}` succeeds at least every {}", self.probe, seconds(within));
        Promise::judged(promise, gap < within, finding)
    }
}
