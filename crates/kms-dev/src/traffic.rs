//! The calls of clients to the Regions' AWS APIs: the faults that strike them, and a record of them for scenarios.

use bytes::Bytes;
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderMap, Response};
use kms_aws::StsOperation;
use kms_types::{KmsOperation, RegionName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Longest delay of a call.
pub const DELAY_MS_MAX: u64 = 120_000;
/// Most recorded calls. They take about 200 MB.
pub(crate) const CALLS_MAX: usize = 2_000_000;
/// The operation of a call that is neither of KMS nor of STS.
const OTHER: &str = "other operations";
/// Calls with this user agent only check whether a Region answers, and do not count as a program's.
const PROBE: &[u8] = b"meridian-probe";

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
    /// It gets a server error.
    Fail {
        /// Which one.
        error: ServerError,
    },
    /// It never reaches the Region. Its connection stays silent until the fault ends, and is closed then.
    Silence,
    /// It takes effect, and its connection is closed without the answer.
    LoseAnswers,
}

/// A server error of AWS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerError {
    /// `InternalFailure`, with status 500.
    #[default]
    Internal,
    /// `ServiceUnavailableException`, with status 503.
    Unavailable,
}

impl ServerError {
    /// Parses `internal` or `unavailable`.
    ///
    /// # Errors
    /// Says what is allowed.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "internal" => Ok(Self::Internal),
            "unavailable" => Ok(Self::Unavailable),
            _ => Err("must be `internal` or `unavailable`".to_owned()),
        }
    }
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
            Effect::Fail { error: ServerError::Internal } => f.write_str("fail with status 500."),
            Effect::Fail { error: ServerError::Unavailable } => f.write_str("fail with status 503."),
            Effect::Silence => f.write_str("get no answer."),
            Effect::LoseAnswers => f.write_str("take effect, but their answers are lost."),
        }
    }
}

/// A call as an endpoint saw it. Times count from the first recorded call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) region: RegionName,
    pub(crate) operation: &'static str,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    pub(crate) outcome: Outcome,
    /// Whether the SDK has marked it as a repeated attempt.
    pub(crate) is_retry: bool,
    /// Whether a fault for clients has struck it.
    pub(crate) is_struck: bool,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The client still waits.
    Pending,
    Succeeded,
    /// With an error of the caller, which another attempt would get too.
    Refused(String),
    /// With throttling, a server error or no answer.
    Failed(String),
}

/// What the doors share: the faults in force, and the record.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    rules: Mutex<Vec<Rule>>,
    /// `None` unless a scenario runs.
    calls: Mutex<Option<Vec<Call>>>,
    first_at: std::sync::OnceLock<Instant>,
    has_begun: CancellationToken,
}

#[derive(Debug)]
struct Rule {
    fault: CallFault,
    /// The calls that it has applied to.
    seen: u64,
    ended: CancellationToken,
}

/// A call in progress. If it is dropped without an end, the client has given up.
#[derive(Debug)]
pub(crate) struct Passing<'a> {
    /// What happens to it, each with the end of its fault. Only the last one can be other than a delay.
    pub(crate) strikes: Vec<(Effect, CancellationToken)>,
    traffic: &'a Traffic,
    /// Its place in the record.
    index: Option<usize>,
}

impl Traffic {
    /// Puts a fault in force until the returned value is dropped.
    pub(crate) fn add(&self, fault: CallFault) -> DropGuard {
        let ended = CancellationToken::new();
        let mut rules = self.rules.lock();
        rules.retain(|rule| !rule.ended.is_cancelled());
        rules.push(Rule { fault, seen: 0, ended: ended.clone() });
        ended.drop_guard()
    }

    /// Begins to record calls.
    pub(crate) fn record(&self) {
        *self.calls.lock() = Some(Vec::new());
    }

    /// Waits for the first recorded call.
    pub(crate) async fn first_call(&self) {
        self.has_begun.cancelled().await;
    }

    /// Returns the time since the first recorded call.
    pub(crate) fn now(&self) -> Duration {
        self.first_at.get().map(Instant::elapsed).unwrap_or_default()
    }

    /// Ends the recording. Returns the calls in the order of their beginning, and the time of the end.
    pub(crate) fn finish(&self) -> (Vec<Call>, Duration) {
        let (mut calls, now) = (self.calls.lock().take().unwrap_or_default(), self.now());
        calls.iter_mut().filter(|call| call.outcome == Outcome::Pending).for_each(|call| call.ended = now);
        (calls, now)
    }

    /// Decides what happens to a call that has arrived, and records it.
    pub(crate) fn begin(&self, region: &RegionName, head: &Parts, body: &[u8]) -> Passing<'_> {
        let (operation, mut strikes) = (operation_of(head, body), Vec::new());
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
        let delays = strikes.iter().filter(|(effect, _)| matches!(effect, Effect::Delay { .. })).count();
        strikes.truncate(delays + 1);
        let is_probe = head.headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(PROBE));
        let mut record = self.calls.lock();
        let index = record.as_mut().filter(|calls| !is_probe && calls.len() < CALLS_MAX).map(|calls| {
            let began = self.first_at.get_or_init(Instant::now).elapsed();
            self.has_begun.cancel();
            let (region, is_retry, is_struck) = (region.clone(), is_retry(&head.headers), !strikes.is_empty());
            calls.push(Call { region, operation, began, ended: began, outcome: Outcome::Pending, is_retry, is_struck });
            calls.len() - 1
        });
        Passing { strikes, traffic: self, index }
    }
}

impl Passing<'_> {
    /// Records the answer that the client gets, if there is one.
    pub(crate) fn end(mut self, answer: Option<&Response<Bytes>>) {
        self.settle(|| {
            answer.map_or_else(|| Outcome::Failed("no answer: the connection was closed".into()), outcome_of)
        });
    }

    fn settle(&mut self, outcome: impl FnOnce() -> Outcome) {
        let Some(index) = self.index.take() else { return };
        let outcome = outcome();
        if let Some(call) = self.traffic.calls.lock().as_mut().and_then(|calls| calls.get_mut(index)) {
            (call.outcome, call.ended) = (outcome, self.traffic.now());
        }
    }
}

impl Drop for Passing<'_> {
    fn drop(&mut self) {
        self.settle(|| Outcome::Failed("no answer: the program stopped waiting".to_owned()));
    }
}

fn known_operation(name: &str) -> Option<&'static str> {
    let of_sts = || StsOperation::ALL.map(StsOperation::name).into_iter().find(|known| *known == name);
    KmsOperation::parse(name).map(KmsOperation::name).or_else(of_sts)
}

/// Returns the operation that `X-Amz-Target` names, or `Action` in a form or a query.
fn operation_of(head: &Parts, body: &[u8]) -> &'static str {
    let name = match head.headers.get("x-amz-target") {
        Some(target) => target.to_str().ok().and_then(|target| target.strip_prefix("TrentService.")),
        None => {
            let forms = [str::from_utf8(body).ok(), head.uri.query()].into_iter().flatten();
            forms.flat_map(|form| form.split('&')).find_map(|pair| pair.strip_prefix("Action="))
        }
    };
    name.and_then(known_operation).unwrap_or(OTHER)
}

/// Reads `amz-sdk-request: attempt=2; max=3`, which the AWS SDKs send.
fn is_retry(headers: &HeaderMap) -> bool {
    let value = headers.get("amz-sdk-request").and_then(|value| value.to_str().ok()).unwrap_or_default();
    value.split(';').filter_map(|part| part.trim().strip_prefix("attempt=")).any(|attempt| attempt != "1")
}

fn outcome_of(answer: &Response<Bytes>) -> Outcome {
    let status = answer.status();
    if status.is_success() {
        return Outcome::Succeeded;
    }
    let body = String::from_utf8_lossy(answer.body());
    let between = |before, after| Some(body.split_once(before)?.1.split_once(after)?.0);
    let code = between("\"__type\":\"", "\"").or_else(|| between("<Code>", "<")).unwrap_or("error");
    let text = format!("{code} ({})", status.as_u16());
    if status.is_server_error() || code.starts_with("Throttling") {
        Outcome::Failed(text)
    } else {
        Outcome::Refused(text)
    }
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
