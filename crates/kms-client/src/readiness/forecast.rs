//! The result of a forecast, and the sentences with which every tool sums it up.

use super::USUAL_PERIOD;
use super::aliases::{self, KeyAliases};
use super::repairs::Shortfall;
use crate::text::{counted, grouped, key_uses, span, time};
use crate::{ClientError, Result, serialise};
use kms_types::AccountId;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// Most uses that a plan names.
const NAMED_MAX: usize = 10;

/// What would happen to a use. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Every other Region that holds the key would serve each of its calls.
    Continues,
    /// A Region or a fact that could change the answer is missing.
    Unknown,
    /// One of its calls would fail.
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
    pub uses: Vec<KeyUseForecast>,
    /// Calls that their own Region refuses, and another one would serve.
    pub allowed_elsewhere: Vec<Remark>,
    /// Calls that their own Region has served in the period, and refuses today.
    pub refused_at_home: Vec<Remark>,
    /// Calls that only their own Region can serve, of callers that are not certainly applications.
    pub only_at_home: Vec<Remark>,
    /// What could not be read or asked, as sentences.
    pub gaps: Vec<String>,
    /// Whether a gap is a Region that does not answer.
    #[serde(skip)]
    pub(super) is_unavailable: bool,
    /// When the forecast began, in milliseconds since 1970.
    #[serde(skip)]
    pub(super) made_ms: u64,
    /// Whether the period of a silent Region ends with its last record.
    #[serde(skip)]
    pub(super) ends_with_last_record: bool,
    /// The aliases that several accounts have in one Region.
    #[serde(skip)]
    pub(super) shared_aliases: BTreeSet<String>,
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
pub struct KeyUseForecast {
    /// The Region that serves it today.
    #[serde(rename = "home")]
    pub local: String,
    /// The ARN of the user or role.
    pub principal: String,
    /// Its short name, such as `role/billing`.
    pub caller: String,
    /// The alias or the key ID. `ReEncrypt` has `SOURCE to DESTINATION`, and `GenerateRandom` none.
    pub key: String,
    /// The IDs of those keys.
    pub key_ids: Vec<String>,
    /// Their aliases in the local Region, by key ID.
    pub key_aliases: KeyAliases,
    /// The name of the operation.
    pub operation: &'static str,
    /// Its calls in the period that the local Region would still serve.
    pub calls: u64,
    /// Those that would fail without the local Region.
    pub stopped_calls: u64,
    /// The time of the last call, in milliseconds since 1970.
    #[serde(serialize_with = "serialise::time")]
    pub last_call: Option<u64>,
    /// What would happen without the local Region.
    pub verdict: Verdict,
    /// Why it does not continue.
    pub cause: Option<String>,
    /// What removes that cause: sentences, a command, or sentences and then a command.
    pub repair: Option<String>,
    /// The verdict of each other Region on its own.
    pub regions: Vec<RegionVerdict>,
    /// Whether the local Region has recorded a check of the agent for the caller.
    pub is_behind_agent: bool,
    /// Whether the caller was seen in another Region or behind the agent; `None` if that is unknown.
    pub is_seen_elsewhere: Option<bool>,
    /// Whether it is meant to stop.
    pub is_expected: bool,
    /// Whether the operation reads or changes what belongs to one Region, as `CreateGrant` does.
    #[serde(skip)]
    pub is_regional: bool,
    #[serde(skip)]
    pub(super) key_accounts: Vec<AccountId>,
    #[serde(skip)]
    pub(super) shortfall: Option<Shortfall>,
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

/// Calls that a forecast names, and that do not decide whether it passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the members are those of KeyUseForecast")]
pub struct Remark {
    #[serde(rename = "home")]
    pub local: String,
    pub principal: String,
    pub caller: String,
    pub key: String,
    pub key_ids: Vec<String>,
    pub key_aliases: KeyAliases,
    pub operation: &'static str,
    pub calls: u64,
    #[serde(serialize_with = "serialise::time")]
    pub last_call: Option<u64>,
    /// Why they are named.
    pub cause: String,
    /// In [`Forecast::allowed_elsewhere`], the Regions that would serve them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
}

impl Remark {
    /// Returns the keys as [`KeyUseForecast::key_label`] does.
    #[must_use]
    pub fn key_label(&self) -> String {
        aliases::label(&self.key, &self.key_aliases)
    }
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

impl KeyUseForecast {
    /// Returns whether it does not continue, and is not meant to stop.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.verdict != Verdict::Continues && !self.is_expected
    }

    /// Returns the keys for a table, with an alias beside a bare key ID.
    #[must_use]
    pub fn key_label(&self) -> String {
        aliases::label(&self.key, &self.key_aliases)
    }

    /// Returns caller, operation and key.
    #[must_use]
    pub fn name(&self) -> String {
        let Self { caller, operation, .. } = self;
        let key = self.key_label();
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
        let count = |wanted: fn(&KeyUseForecast) -> bool| self.uses.iter().filter(|usage| wanted(usage)).count() as u64;
        let all = key_uses(self.uses.len());
        let mut found = format!("{} of {all} would stop", grouped(count(|usage| usage.verdict == Verdict::Stops)));
        if let expected @ 1.. = count(|usage| usage.is_expected) {
            found += &format!(" ({} as expected)", grouped(expected));
        }
        if let unknown @ 1.. = count(|usage| usage.verdict == Verdict::Unknown) {
            found += &format!(", and for {} that is unknown", grouped(unknown));
        }
        match count(|usage| usage.verdict == Verdict::Continues && !usage.is_behind_agent) {
            0 => {}
            1 => found += ". 1 continues only if its own code fails over",
            direct => found += &format!(". {} continue only if their own code fails over", grouped(direct)),
        }
        if self.uses.is_empty() {
            "No use of a key was found".clone_into(&mut found);
        }

        let calls = counted(grouped(self.read.iter().map(|period| period.calls).sum()), "call");
        let end = if self.ends_with_last_record { " on record" } else { "" };
        format!("{found}. Read: {calls} of the last {}{end}.", span(self.since_ms))
    }

    /// Returns the lists that do not decide whether the forecast passes, each with its heading.
    #[must_use]
    pub fn remarks(&self) -> [(&'static str, &[Remark]); 3] {
        [
            ("Served in the period, but refused in the local Region today", &self.refused_at_home),
            ("Served only in the local Region, for callers that manage keys or grants", &self.only_at_home),
            ("Denied in the local Region, but allowed elsewhere", &self.allowed_elsewhere),
        ]
    }

    /// Returns the hours that reach from now back to the first record, if the usual period does not.
    #[must_use]
    pub fn hours_beyond_usual_period(&self) -> Option<u64> {
        let first_ms = self.read.iter().filter_map(|period| period.from).min()?;
        let age = Duration::from_millis(self.made_ms.saturating_sub(first_ms));
        (age > USUAL_PERIOD).then(|| age.as_secs() / 3600 + 1)
    }

    pub(super) fn sort(&mut self) {
        self.uses.sort_by_key(|usage| std::cmp::Reverse((usage.verdict, usage.calls)));
    }

    /// Returns the local Region, the key IDs and the aliases of each use and each remark.
    pub(super) fn named_keys(&mut self) -> impl Iterator<Item = (&str, &[String], &mut KeyAliases)> {
        let remarks = self.refused_at_home.iter_mut().chain(&mut self.only_at_home).chain(&mut self.allowed_elsewhere);
        let remarks = remarks.map(|remark| (&*remark.local, &*remark.key_ids, &mut remark.key_aliases));
        self.uses.iter_mut().map(|usage| (&*usage.local, &*usage.key_ids, &mut usage.key_aliases)).chain(remarks)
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
            Err(ClientError::failed(format!("not ready: {} would stop, or may", key_uses(open))))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_region_that_died_long_ago_needs_a_longer_period() {
        let hours = |age_minutes: u64| {
            let period = Period { region: String::new(), is_mirrored: true, from: Some(0), to: Some(0), calls: 1 };
            Forecast { made_ms: age_minutes * 60_000, read: vec![period], ..Forecast::default() }
                .hours_beyond_usual_period()
        };
        assert_eq!([hours(24 * 60), hours(48 * 60 + 30)], [None, Some(49)]);
    }
}
