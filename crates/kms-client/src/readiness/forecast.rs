//! The result of a forecast, and the sentences with which every tool sums it up.

use crate::text::{counted, grouped, span, time};
use crate::{ClientError, Result, serialise};
use serde::Serialize;
use std::collections::BTreeSet;

/// Most uses that a plan names.
const NAMED_MAX: usize = 10;

/// What would happen to a use. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Another Region would serve each of its calls.
    Continues,
    /// A Region or a fact that could change the answer is missing.
    Unknown,
    /// No other Region would serve one of its calls.
    Stops,
}

/// Which uses would stop with their Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Forecast {
    /// How far back calls were read, in milliseconds.
    pub since_ms: u64,
    /// What was read of each Region.
    pub read: Vec<Period>,
    /// The worst verdicts come first, and then the most calls.
    pub uses: Vec<UseForecast>,
    /// Calls that their own Region refuses, and another one would serve.
    pub allowed_elsewhere: Vec<Opening>,
    /// What could not be read or asked, as sentences.
    pub gaps: Vec<String>,
    /// Whether a gap is a Region that does not answer.
    #[serde(skip)]
    pub(super) is_unavailable: bool,
}

/// The part of a Region's log that was read. It is shorter than asked if the log is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Period {
    /// The Region.
    pub region: String,
    /// Whether the records are a mirror's. The Region could then not confirm that it still serves these calls.
    pub is_mirrored: bool,
    /// The time of the first record, in milliseconds since 1970.
    #[serde(serialize_with = "serialise::time")]
    pub from: Option<u64>,
    /// The time of the last record.
    #[serde(serialize_with = "serialise::time")]
    pub to: Option<u64>,
    /// The calls that were replayed.
    pub calls: u64,
}

/// One caller doing one operation with one key in one Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UseForecast {
    /// The Region that serves it today.
    pub home: String,
    /// The ARN of the user or role.
    pub principal: String,
    /// Its short name, such as `role/billing`.
    pub caller: String,
    /// The alias or the key ID. `ReEncrypt` has `SOURCE to DESTINATION`, and `GenerateRandom` none.
    pub key: String,
    /// The IDs of those keys.
    pub key_ids: Vec<String>,
    /// The name of the operation.
    pub operation: &'static str,
    /// Its calls in the period that home would still serve.
    pub calls: u64,
    /// Those that no other Region would serve.
    pub stopped_calls: u64,
    /// The time of the last call, in milliseconds since 1970.
    #[serde(serialize_with = "serialise::time")]
    pub last_call: Option<u64>,
    /// What would happen without home.
    pub verdict: Verdict,
    /// Why it does not continue.
    pub cause: Option<String>,
    /// What removes that cause.
    pub repair: Option<String>,
    /// The verdict of each other Region on its own.
    pub regions: Vec<RegionVerdict>,
    /// Whether the caller was seen in another Region or behind the agent; `None` if that is unknown.
    pub is_seen_elsewhere: Option<bool>,
    /// Whether it is meant to stop.
    pub is_expected: bool,
}

/// What one Region would do with a use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionVerdict {
    /// The Region.
    pub region: String,
    /// The verdict if programs went only there.
    pub verdict: Verdict,
    /// Whether the agent would ask no further Region after this one.
    pub is_refusal: bool,
    /// Why it does not serve the use.
    pub cause: Option<String>,
}

/// Calls that their own Region refuses, and others would serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the members are those of UseForecast")]
pub struct Opening {
    pub home: String,
    pub principal: String,
    pub caller: String,
    pub key: String,
    pub operation: &'static str,
    pub calls: u64,
    /// The Regions that would serve them.
    pub regions: Vec<String>,
}

impl Verdict {
    /// Returns the word that JSON has too.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Continues => "continues",
            Self::Unknown => "unknown",
            Self::Stops => "stops",
        }
    }
}

impl UseForecast {
    /// Returns whether it does not continue, and is not meant to stop.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.verdict != Verdict::Continues && !self.is_expected
    }

    /// Returns caller, operation and key.
    #[must_use]
    pub fn name(&self) -> String {
        let Self { caller, operation, key, .. } = self;
        if key.is_empty() { format!("{caller}, {operation}") } else { format!("{caller}, {operation} with {key}") }
    }
}

impl Period {
    /// Says which records were read; `None` if there were none.
    #[must_use]
    pub fn sentence(&self) -> Option<String> {
        let source = if self.is_mirrored { ", in the mirror" } else { "" };
        let calls = counted(grouped(self.calls), "call");
        Some(format!("{}: {calls} from {} to {}{source}.", self.region, time(self.from?), time(self.to?)))
    }
}

impl Forecast {
    /// Sums the forecast up in one line.
    #[must_use]
    pub fn headline(&self) -> String {
        let count = |wanted: fn(&UseForecast) -> bool| self.uses.iter().filter(|usage| wanted(usage)).count() as u64;
        let all = counted(grouped(self.uses.len() as u64), "use");
        let mut found = format!("{} of {all} would stop", grouped(count(|usage| usage.verdict == Verdict::Stops)));
        if let expected @ 1.. = count(|usage| usage.is_expected) {
            found += &format!(" ({} as expected)", grouped(expected));
        }
        if let unknown @ 1.. = count(|usage| usage.verdict == Verdict::Unknown) {
            found += &format!(", and for {} that is unknown", grouped(unknown));
        }
        if self.uses.is_empty() {
            "No use was found".clone_into(&mut found);
        }

        let calls = counted(grouped(self.read.iter().map(|period| period.calls).sum()), "call");
        format!("{found}. Read: {calls} of the last {}.", span(self.since_ms))
    }

    /// Returns the headline, the first uses that do not continue, and the gaps.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        if self.uses.is_empty() && !self.gaps.is_empty() {
            return self.gaps.clone();
        }
        let named = self.uses.iter().filter_map(|usage| Some(format!("{}: {}", usage.name(), usage.cause.as_ref()?)));
        [self.headline()].into_iter().chain(named.take(NAMED_MAX)).chain(self.gaps.iter().cloned()).collect()
    }

    /// Returns the callers with a use that would continue, who were seen in no other Region and not behind the agent.
    #[must_use]
    pub fn callers_of_one_region(&self) -> Vec<&str> {
        let staying = self
            .uses
            .iter()
            .filter(|usage| usage.verdict == Verdict::Continues && usage.is_seen_elsewhere == Some(false));
        staying.map(|usage| usage.caller.as_str()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Checks that there are uses, and that each continues or is meant to stop.
    ///
    /// # Errors
    /// The first reason against that.
    pub fn check(&self) -> Result<()> {
        let open = self.uses.iter().filter(|usage| usage.needs_attention()).count();
        if self.is_unavailable {
            Err(ClientError::unavailable("the forecast is incomplete, because a Region does not answer"))
        } else if open > 0 {
            Err(ClientError::failed(format!("not ready: {} would stop, or may", counted(grouped(open as u64), "use"))))
        } else if !self.gaps.is_empty() {
            Err(ClientError::failed("the forecast is incomplete"))
        } else if self.uses.is_empty() {
            Err(ClientError::failed(
                "there is no forecast without calls; --since reads further back, and --mirror adds the log of a lost disk",
            ))
        } else {
            Ok(())
        }
    }
}
