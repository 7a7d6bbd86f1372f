//! The faults that strike clients' calls to a Region.

mod injected_error;

pub use injected_error::InjectedError;

use crate::gates::Gates;
use crate::record::Record;
use kms_aws::StsOperation;
use kms_types::{KmsOperation, RegionName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Longest delay of a call.
pub const DELAY_MS_MAX: u64 = 120_000;
/// Longest time that a request stays without an answer before its connection is closed. SDKs give up earlier.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// A fault between clients and one Region.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct CallFault {
    /// The Region whose calls it strikes.
    pub region: String,
    /// What happens to a call that it strikes.
    pub effect: Effect,
    /// The operations that it applies to; empty for all.
    pub operations: Vec<String>,
    /// The share of these calls that it strikes, above 0 and up to 1.
    pub share: f64,
    /// Determines which calls those are.
    pub random_seed: u64,
}

/// What happens to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// It reaches the Region late.
    Delay {
        /// By how many milliseconds.
        ms: u64,
    },
    /// It gets AWS's error for too many requests.
    Throttle,
    /// It gets an error of AWS.
    Fail {
        /// Which one.
        error: InjectedError,
    },
    /// It never reaches the Region. Its connection stays silent until the fault ends, and is closed then.
    Silence,
    /// It takes effect, and its connection is closed without the answer.
    LoseAnswers,
}

/// Checks the name of an operation that a fault applies to.
///
/// # Errors
/// Says what is allowed.
pub fn parse_operation(name: &str) -> Result<String, String> {
    let known = known_operation(name.trim()).map(str::to_owned);
    known.ok_or_else(|| format!("`{name}` is no operation of KMS or STS, such as Decrypt or AssumeRole"))
}

/// Parses a share of calls: `30%` or `0.3`.
///
/// # Errors
/// Says what is allowed.
pub fn parse_share(text: &str) -> Result<f64, String> {
    let (number, whole) = text.strip_suffix('%').map_or((text, 1.0), |percent| (percent, 100.0));
    let share = number.trim().parse::<f64>().ok().map(|number| number / whole);
    share.filter(|share| *share > 0.0 && *share <= 1.0).ok_or_else(|| "must be a share such as 30% or 0.3".to_owned())
}

impl CallFault {
    /// Returns whether the fault applies to an operation.
    pub(crate) fn covers(&self, operation: &str) -> bool {
        self.operations.is_empty() || self.operations.iter().any(|covered| covered == operation)
    }

    /// Returns whether the fault strikes the call with this number among those that it applies to. The effect is part
    /// of the draw, so that two faults with the same seed strike different calls.
    fn strikes(&self, number: u64) -> bool {
        let digest: [u8; 32] = Sha256::digest(format!("{} {number} {:?}", self.random_seed, self.effect)).into();
        let [a, b, c, d, ..] = digest;
        f64::from(u32::from_le_bytes([a, b, c, d])) <= self.share * f64::from(u32::MAX)
    }
}

impl fmt::Display for CallFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.share < 1.0 {
            write!(f, "{}% of the ", (self.share * 1e6).round() / 1e4)?;
        } else {
            f.write_str("All ")?;
        }
        let operations = if self.operations.is_empty() { String::new() } else { self.operations.join(" and ") + " " };
        write!(f, "{operations}calls to {} ", self.region)?;
        match self.effect {
            Effect::Delay { ms } => write!(f, "take {ms} ms longer."),
            Effect::Throttle => f.write_str("are throttled."),
            Effect::Fail { error } => write!(f, "fail with {error}."),
            Effect::Silence => f.write_str("get no answer."),
            Effect::LoseAnswers => f.write_str("take effect, but their answers are lost."),
        }
    }
}

/// What the proxies share: the faults in force, and the record.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    rules: Mutex<Vec<Rule>>,
    pub(crate) gates: Gates,
    pub(crate) record: Record,
}

#[derive(Debug)]
struct Rule {
    fault: CallFault,
    /// The calls that it has applied to.
    seen: u64,
    ended: CancellationToken,
}

/// What happens to one call, each effect with the end of its fault. Delays come first.
#[derive(Debug)]
pub(crate) struct Strikes(Vec<(Effect, CancellationToken)>);

impl Traffic {
    /// Puts a fault in force until the returned value is dropped.
    pub(crate) fn add(&self, fault: CallFault) -> DropGuard {
        let ended = CancellationToken::new();
        let mut rules = self.rules.lock();
        rules.retain(|rule| !rule.ended.is_cancelled());
        rules.push(Rule { fault, seen: 0, ended: ended.clone() });
        ended.drop_guard()
    }

    /// Decides what happens to a call that has arrived.
    pub(crate) fn strike(&self, region: &RegionName, operation: &str) -> Strikes {
        let mut strikes = Vec::new();
        let applies = |rule: &&mut Rule| {
            !rule.ended.is_cancelled() && rule.fault.region == region.as_str() && rule.fault.covers(operation)
        };
        for rule in self.rules.lock().iter_mut().filter(applies) {
            rule.seen += 1;
            if rule.fault.strikes(rule.seen) {
                strikes.push((rule.fault.effect, rule.ended.clone()));
            }
        }
        strikes.sort_by_key(|(effect, _)| !matches!(effect, Effect::Delay { .. }));
        Strikes(strikes)
    }
}

impl Strikes {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for the delays, and for the end of a silence. Returns the first effect that is no delay.
    pub(crate) async fn wait(self) -> Option<Effect> {
        for (effect, ended) in self.0 {
            match effect {
                Effect::Delay { ms } => tokio::time::sleep(Duration::from_millis(ms)).await,
                Effect::Silence => {
                    let _ended = tokio::time::timeout(SILENCE_MAX, ended.cancelled()).await;
                    return Some(effect);
                }
                Effect::Throttle | Effect::Fail { .. } | Effect::LoseAnswers => return Some(effect),
            }
        }
        None
    }
}

/// Returns the name of an operation of KMS or STS.
pub(crate) fn known_operation(name: &str) -> Option<&'static str> {
    let of_sts = || StsOperation::ALL.map(StsOperation::name).into_iter().find(|known| *known == name);
    KmsOperation::parse(name).map(KmsOperation::name).or_else(of_sts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn struck(effect: Effect, share: f64, random_seed: u64) -> Vec<u64> {
        let fault = CallFault { region: String::new(), effect, operations: Vec::new(), share, random_seed };
        (1..=2_000).filter(|number| fault.strikes(*number)).collect()
    }

    #[test]
    fn a_seed_repeats_which_calls_are_struck() {
        let first = struck(Effect::Throttle, 0.3, 7);
        assert!((540..660).contains(&first.len()), "{}", first.len());
        assert_eq!(struck(Effect::Throttle, 0.3, 7), first);
        assert_ne!(struck(Effect::Throttle, 0.3, 8), first);
        assert_ne!(struck(Effect::Silence, 0.3, 7), first);
        assert_eq!(struck(Effect::Throttle, 1.0, 7).len(), 2_000);
    }

    #[test]
    fn shares_are_above_nothing_and_at_most_everything() {
        assert_eq!(["30%", "0.3", "100 %", "1"].map(parse_share), [Ok(0.3), Ok(0.3), Ok(1.0), Ok(1.0)]);
        for wrong in ["0", "30", "101%", "-1%", "NaN", "inf", "", "%"] {
            parse_share(wrong).unwrap_err();
        }
    }
}
