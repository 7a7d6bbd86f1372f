//! Sums the judgements about calls up by use. A use is as bad as its worst call. No I/O and no clock.

use super::judgement::{Finding, Judgement};
use super::{Forecast, Opening, RegionVerdict, UseForecast, Verdict};
use crate::text::grouped;
use kms_audit::{RecordedCall, RecordedKey};
use kms_failover::{Cause, Use, caller_name};
use kms_types::{AliasArn, KeyRef};
use std::collections::{BTreeMap, BTreeSet};

/// Most uses of one Region in a forecast, which bounds its memory.
const USES_MAX: usize = 100_000;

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

struct Sum {
    count: Count,
    key_ids: Vec<String>,
    stopped_calls: u64,
    worst: Finding,
    regions: Vec<Finding>,
    depends_on_context: bool,
}

/// A use, whose caller is an ARN, with the accounts of its keys. Two accounts can have the same alias.
type Key = (Use, Vec<kms_types::AccountId>);

#[derive(Default)]
pub(super) struct Tally {
    uses: BTreeMap<Key, Sum>,
    openings: BTreeMap<Key, (u64, BTreeSet<String>)>,
    behind_agent: BTreeSet<String>,
    administrators: BTreeSet<String>,
    has_overflowed: bool,
}

impl Tally {
    pub(super) fn add_agent_user(&mut self, principal: String) {
        self.behind_agent.insert(principal);
    }

    pub(super) fn add_administrator(&mut self, principal: String) {
        self.administrators.insert(principal);
    }

    /// Adds equal calls. They must come in the order of their last times.
    pub(super) fn add(&mut self, call: &RecordedCall, count: Count, judgement: Judgement, depends_on_context: bool) {
        let Some((operation, keys)) = call.operation().zip(call.keys()) else { return };
        let usage = Use { caller: call.principal().to_owned(), keys: key_names(&keys), operation: operation.name() };
        let key = (usage, keys.iter().map(|key| key.arn.account).collect());
        if self.uses.len() + self.openings.len() >= USES_MAX && !self.uses.contains_key(&key) {
            self.has_overflowed = true;
            return;
        }

        match judgement {
            Judgement::Past => {}
            Judgement::Opening(regions) => {
                let (calls, all) = self.openings.entry(key).or_default();
                *calls += count.calls;
                all.extend(regions);
            }
            Judgement::Use { key_ids, findings } => {
                let worst = Finding::best(&findings);
                let stopped_calls = if worst.verdict == Verdict::Stops { count.calls } else { 0 };
                let mut sum = Sum { count, key_ids, stopped_calls, worst, regions: findings, depends_on_context };
                if let Some(earlier) = self.uses.remove(&key) {
                    sum.include(earlier);
                }
                self.uses.insert(key, sum);
            }
        }
    }

    /// Adds the result to a forecast. `is_complete` says whether every call of the period was read.
    pub(super) fn finish(self, home: &str, is_complete: bool, forecast: &mut Forecast) {
        // Terraform and consoles describe every key, and need none of them during an outage.
        let working = self.uses.iter().filter(|((usage, _), _)| usage.operation != "DescribeKey");
        let working: BTreeSet<_> =
            working.flat_map(|((usage, _), sum)| sum.key_ids.iter().map(move |id| (&usage.caller, id))).collect();

        for ((usage, _), sum) in &self.uses {
            let is_working = sum.key_ids.iter().all(|id| working.contains(&(&usage.caller, id)));
            if is_working || !self.administrators.contains(&usage.caller) {
                let is_seen_elsewhere = self.behind_agent.contains(&usage.caller).then_some(true);
                forecast.uses.push(UseForecast { is_seen_elsewhere, ..sum.forecast(home, usage, is_complete) });
            }
        }
        for ((usage, _), (calls, regions)) in self.openings {
            forecast.allowed_elsewhere.push(Opening {
                home: home.to_owned(),
                caller: caller_name(&usage.caller),
                principal: usage.caller,
                key: usage.keys.join(" to "),
                operation: usage.operation,
                calls,
                regions: regions.into_iter().collect(),
            });
        }
        if self.has_overflowed {
            forecast.gaps.push(format!(
                "{home} has more than {} uses. Narrow them with --principal or --key.",
                grouped(USES_MAX as u64)
            ));
        }
    }
}

impl Sum {
    fn include(&mut self, earlier: Self) {
        self.count.add(earlier.count);
        // A dead home cannot say that its alias has moved, but its later calls show it.
        if earlier.key_ids != self.key_ids {
            return;
        }

        self.stopped_calls += earlier.stopped_calls;
        self.depends_on_context |= earlier.depends_on_context;
        let own = self.regions.iter_mut().chain([&mut self.worst]);
        for (own, other) in own.zip(earlier.regions.into_iter().chain([earlier.worst])) {
            if other.verdict > own.verdict {
                *own = other;
            }
        }
    }

    fn forecast(&self, home: &str, usage: &Use, is_complete: bool) -> UseForecast {
        let mut worst = self.worst.clone();
        if worst.verdict == Verdict::Continues && self.depends_on_context && !is_complete {
            worst.verdict = Verdict::Unknown;
            worst.cause =
                Some(Cause::MissingFact("the encryption contexts of the calls that were not read".to_owned()));
        }

        let region = |finding: &Finding| RegionVerdict {
            region: finding.region.clone(),
            verdict: finding.verdict,
            is_refusal: finding.is_refusal(),
            cause: finding.cause.as_ref().map(Cause::to_string),
        };
        UseForecast {
            home: home.to_owned(),
            principal: usage.caller.clone(),
            caller: caller_name(&usage.caller),
            key: usage.keys.join(" to "),
            key_ids: self.key_ids.clone(),
            operation: usage.operation,
            calls: self.count.calls,
            stopped_calls: self.stopped_calls,
            last_call: Some(self.count.last_ms),
            verdict: worst.verdict,
            cause: worst.cause.as_ref().map(Cause::to_string),
            repair: worst.repair(),
            regions: self.regions.iter().map(region).collect(),
            is_seen_elsewhere: None,
            is_expected: false,
        }
    }
}
