//! Sums the judgements about calls up by use. A use is as bad as its worst call. No I/O and no clock.

use super::callers::{Callers, Kind, is_about_grant};
use super::judgement::{Finding, Judgement, Refusal};
use super::repairs::Shortfall;
use super::{Forecast, KeyUseForecast, RegionVerdict, Remark, Verdict};
use crate::text::grouped;
use kms_audit::{RecordedCall, RecordedKey, RegionalCall};
use kms_failover::{Cause, KeyUse, caller_name};
use kms_types::{AccountId, AliasArn, KeyRef, KmsOperation, RegionName};
use std::collections::{BTreeMap, BTreeSet};

/// Most uses of one Region in a forecast, which bounds its memory.
const USES_MAX: usize = 100_000;
/// Fewest ended grants on a key that show a job's runs although a copy exists. A single one is rather a revocation.
const RUNS_MIN: u64 = 2;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Count {
    pub(super) calls: u64,
    pub(super) last_ms: u64,
}

impl Count {
    pub(super) fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

/// Returns the names of a call's keys that are the same in every Region: the alias, or else the key ID.
#[must_use]
pub fn key_names(keys: &[RecordedKey<'_>]) -> Vec<String> {
    let name = |key: &RecordedKey<'_>| match &key.named {
        Some(KeyRef::Alias(name) | KeyRef::AliasArn(AliasArn { name, .. })) => name.to_string(),
        Some(KeyRef::Id(key_id) | KeyRef::Arn(kms_types::KeyArn { key_id, .. })) => key_id.to_string(),
        None => key.arn.key_id.to_string(),
    };
    keys.iter().map(name).collect()
}

/// A use, whose caller is an ARN, with the accounts of its keys. Two accounts can have the same alias.
type Key = (KeyUse, Vec<AccountId>);

/// The calls of a use that the local Region serves.
struct Sum {
    count: Count,
    key_ids: Vec<String>,
    outcome: Outcome,
    regions: Vec<Finding>,
    depends_on_context: bool,
    /// Whether a grant has allowed one of the calls in the local Region.
    is_by_grant: bool,
}

#[derive(Clone)]
struct Outcome {
    worst: Finding,
    stopped_calls: u64,
}

/// Calls that do not count as a use.
struct Aside<T> {
    count: Count,
    key_ids: Vec<String>,
    detail: T,
}

#[derive(Default)]
pub(super) struct Tally {
    pub(super) callers: Callers,
    uses: BTreeMap<Key, Sum>,
    /// Calls that the local Region has served and refuses today, with the reason for the latest.
    refused: BTreeMap<Key, Aside<Refusal>>,
    /// Calls that the local Region refuses, with the Regions that would serve them.
    openings: BTreeMap<Key, Aside<BTreeSet<String>>>,
    regional: BTreeMap<Key, Aside<KmsOperation>>,
    has_overflowed: bool,
}

/// What a tally is finished with.
pub(super) struct Reading<'a> {
    pub(super) local: &'a str,
    pub(super) others: &'a [&'a RegionName],
    /// Whether every call of the period was read.
    pub(super) is_complete: bool,
    /// Whether the calls are a mirror's, so that the local Region has not confirmed that it still serves them.
    pub(super) is_mirrored: bool,
}

impl Tally {
    /// Adds equal calls. They must come in the order of their last times.
    pub(super) fn add(&mut self, call: &RecordedCall, count: Count, judgement: Judgement, depends_on_context: bool) {
        let Some((operation, keys)) = call.operation().zip(call.keys()) else { return };
        let usage = KeyUse { caller: call.principal().to_owned(), keys: key_names(&keys), operation: operation.name() };
        let key = (usage, keys.iter().map(|key| key.arn.account).collect());
        if !self.has_room_for(&key) {
            return;
        }

        match judgement {
            Judgement::Past => {}
            Judgement::Refused { refusal, serving } => {
                let key_ids: Vec<String> = keys.iter().map(|key| key.arn.key_id.to_string()).collect();
                if !serving.is_empty() {
                    add_aside(&mut self.openings, key.clone(), count, &key_ids, BTreeSet::new()).extend(serving);
                }
                if let Some(refusal) = refusal {
                    self.callers.set_gone(call.principal(), refusal == Refusal::CallerGone);
                    let latest = add_aside(&mut self.refused, key, count, &key_ids, refusal.clone());
                    *latest = refusal;
                }
            }
            Judgement::KeyUse { key_ids, findings } => {
                self.callers.set_gone(call.principal(), false);
                let outcome = Outcome::of(Finding::deciding(&findings), count);
                let is_by_grant = call.rule() == "Grant";
                let mut sum = Sum { count, key_ids, outcome, regions: findings, depends_on_context, is_by_grant };
                if let Some(earlier) = self.uses.remove(&key) {
                    sum.include(earlier);
                }
                self.uses.insert(key, sum);
            }
        }
    }

    /// Adds equal calls that only the local Region can serve.
    pub(super) fn add_regional(&mut self, call: RegionalCall, count: Count) {
        let key_ids: Vec<String> = call.key.iter().map(|key| key.key_id.to_string()).collect();
        let usage = KeyUse { caller: call.principal, keys: key_ids.clone(), operation: call.operation.name() };
        let key = (usage, call.key.iter().map(|key| key.account).collect());
        if self.has_room_for(&key) {
            add_aside(&mut self.regional, key, count, &key_ids, call.operation);
        }
    }

    fn has_room_for(&mut self, key: &Key) -> bool {
        let entries = self.uses.len() + self.refused.len() + self.openings.len() + self.regional.len();
        let has_room = entries < USES_MAX || self.uses.contains_key(key);
        self.has_overflowed |= !has_room;
        has_room
    }

    /// Adds the result to a forecast.
    pub(super) fn finish(self, reading: &Reading<'_>, forecast: &mut Forecast) {
        let local = reading.local;
        self.list_uses(reading, forecast);
        self.list_refused(reading, forecast);
        self.list_regional(reading, forecast);

        for (key, opening) in &self.openings {
            let regions = Vec::from_iter(opening.detail.iter().cloned());
            let cause = format!("{local} refuses it, and {} would allow it.", regions.join(" and "));
            forecast.allowed_elsewhere.push(Remark { regions, ..opening.remark(local, key, cause) });
        }
        if self.has_overflowed {
            forecast.gaps.push(format!(
                "{local} has more than {} uses of keys. Narrow them with --principal or --key.",
                grouped(USES_MAX as u64)
            ));
        }
    }

    fn list_uses(&self, reading: &Reading<'_>, forecast: &mut Forecast) {
        let working = self.uses.iter().filter(|((usage, _), _)| usage.operation != "DescribeKey");
        let working: BTreeSet<_> =
            working.flat_map(|((usage, _), sum)| sum.key_ids.iter().map(move |id| (&usage.caller, id))).collect();

        for (key, sum) in &self.uses {
            // Scanners, Terraform and consoles describe every key, and need none of them during an outage.
            let caller = &key.0.caller;
            let is_working = sum.key_ids.iter().all(|id| working.contains(&(caller, id)));
            if (is_working || self.callers.kind(caller) == Kind::Application) && !self.awaits_grant(key) {
                forecast.uses.push(sum.forecast(reading, key, &self.callers));
            }
        }
    }

    fn list_refused(&self, reading: &Reading<'_>, forecast: &mut Forecast) {
        let local = reading.local;
        for (key, refused) in &self.refused {
            if key.0.operation == "DescribeKey" && self.callers.kind(&key.0.caller) != Kind::Application {
                continue;
            }

            if self.awaits_grant(key) {
                let sum = refused.stopped_by(&Cause::ShortLivedGrant { local: local.to_owned() }, reading);
                forecast.uses.push(sum.forecast(reading, key, &self.callers));
            } else {
                forecast.refused_at_home.push(refused.remark(local, key, refused.detail.sentence(local)));
            }
        }
    }

    /// Returns whether a use is a job's, which needs a new grant for each run. Most of its calls then had a grant that has
    /// ended, also while a run is in progress.
    fn awaits_grant(&self, key: &Key) -> bool {
        let Some(refused) = self.refused.get(key) else { return false };
        let served = self.uses.get(key).map_or(0, |sum| sum.count.calls);
        let runs_min = if self.openings.contains_key(key) || served > 0 { RUNS_MIN } else { 1 };

        refused.detail == Refusal::GrantEnded
            && refused.count.calls > served
            && refused.key_ids.iter().any(|id| self.callers.short_lived_grants(id) >= runs_min)
    }

    fn list_regional(&self, reading: &Reading<'_>, forecast: &mut Forecast) {
        for (key, calls) in &self.regional {
            let cause = Cause::OnlyLocal { operation: key.0.operation, local: reading.local.to_owned() };
            match self.callers.kind(&key.0.caller) {
                Kind::Application => {
                    let usage = calls.stopped_by(&cause, reading).forecast(reading, key, &self.callers);
                    forecast.uses.push(KeyUseForecast { is_regional: true, ..usage });
                }
                Kind::Granter if !is_about_grant(calls.detail) => {}
                Kind::Administrator | Kind::Granter => {
                    forecast.only_at_home.push(calls.remark(reading.local, key, cause.to_string()));
                }
                Kind::Other => {}
            }
        }
    }
}

/// Counts calls, and returns the detail of their entry. A new entry gets `detail`.
fn add_aside<'a, T>(
    all: &'a mut BTreeMap<Key, Aside<T>>,
    key: Key,
    count: Count,
    key_ids: &[String],
    detail: T,
) -> &'a mut T {
    let aside = all.entry(key).or_insert_with(|| Aside { count: Count::default(), key_ids: key_ids.to_vec(), detail });
    aside.count.add(count);
    &mut aside.detail
}

impl<T> Aside<T> {
    fn remark(&self, local: &str, (usage, _): &Key, cause: String) -> Remark {
        Remark {
            local: local.to_owned(),
            principal: usage.caller.clone(),
            caller: caller_name(&usage.caller),
            key: usage.keys.join(" to "),
            key_ids: self.key_ids.clone(),
            key_aliases: BTreeMap::new(),
            operation: usage.operation,
            calls: self.count.calls,
            last_call: Some(self.count.last_ms),
            cause,
            regions: Vec::new(),
        }
    }

    /// Returns these calls as a use that no other Region serves.
    fn stopped_by(&self, cause: &Cause, reading: &Reading<'_>) -> Sum {
        let outcome = Outcome::of(Finding::stopped_by(cause.clone(), ""), self.count);
        Sum {
            count: self.count,
            key_ids: self.key_ids.clone(),
            outcome,
            regions: reading.others.iter().map(|region| Finding::stopped_by(cause.clone(), region.as_str())).collect(),
            depends_on_context: false,
            is_by_grant: false,
        }
    }
}

impl Outcome {
    fn of(worst: Finding, count: Count) -> Self {
        Self { stopped_calls: if worst.verdict == Verdict::Stops { count.calls } else { 0 }, worst }
    }

    fn include(&mut self, earlier: Self) {
        self.stopped_calls += earlier.stopped_calls;
        keep_worse(&mut self.worst, earlier.worst);
    }
}

fn keep_worse(own: &mut Finding, other: Finding) {
    if other.verdict > own.verdict {
        *own = other;
    }
}

impl Sum {
    fn include(&mut self, earlier: Self) {
        self.count.add(earlier.count);
        // A dead local Region cannot say that its alias has moved, but its later calls show it.
        if earlier.key_ids != self.key_ids {
            return;
        }

        self.depends_on_context |= earlier.depends_on_context;
        self.is_by_grant |= earlier.is_by_grant;
        self.outcome.include(earlier.outcome);
        for (own, other) in self.regions.iter_mut().zip(earlier.regions) {
            keep_worse(own, other);
        }
    }

    fn may_be_job(&self, callers: &Callers) -> bool {
        self.is_by_grant && self.key_ids.iter().any(|id| callers.short_lived_grants(id) >= RUNS_MIN)
    }

    /// Returns a fact that is not on record, and that could stop the use although other Regions serve its calls.
    fn doubt(&self, reading: &Reading<'_>, callers: &Callers) -> Option<String> {
        if self.depends_on_context && !reading.is_complete {
            return Some("the encryption contexts of the calls that were not read".to_owned());
        }

        // Another Region may have the copy of an earlier run's grant, while the next run waits for a new one.
        if self.may_be_job(callers) && reading.is_mirrored {
            return Some(format!("whether it needs a new grant from {} for each run", reading.local));
        }
        None
    }

    fn forecast(&self, reading: &Reading<'_>, (usage, accounts): &Key, callers: &Callers) -> KeyUseForecast {
        let is_behind_agent = callers.is_behind_agent(&usage.caller);
        let Outcome { mut worst, stopped_calls } = self.outcome.clone();
        if worst.verdict == Verdict::Continues
            && let Some(fact) = self.doubt(reading, callers)
        {
            worst.verdict = Verdict::Unknown;
            worst.cause = Some(Cause::MissingFact(fact));
        }

        let region = |finding: &Finding| RegionVerdict {
            region: finding.region.clone(),
            verdict: finding.verdict,
            is_refusal: finding.is_refusal(),
            cause: finding.cause.as_ref().map(Cause::to_string),
        };
        KeyUseForecast {
            local: reading.local.to_owned(),
            principal: usage.caller.clone(),
            caller: caller_name(&usage.caller),
            key: usage.keys.join(" to "),
            key_ids: self.key_ids.clone(),
            key_aliases: BTreeMap::new(),
            operation: usage.operation,
            calls: self.count.calls,
            stopped_calls,
            last_call: Some(self.count.last_ms),
            verdict: worst.verdict,
            cause: worst.cause.as_ref().map(Cause::to_string),
            repair: worst.cause.as_ref().map(Cause::repair),
            regions: self.regions.iter().map(region).collect(),
            is_behind_agent,
            is_seen_elsewhere: is_behind_agent.then_some(true),
            is_expected: false,
            is_regional: false,
            key_accounts: accounts.clone(),
            shortfall: Shortfall::of(&worst, &self.regions, self.may_be_job(callers)),
        }
    }
}
