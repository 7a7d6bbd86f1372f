//! Finds the keys that no Region has used for a period.

use super::survey::{Replica, Replicas, Silent, Survey};
use super::{KEYS_MAX, KeySummary};
use crate::{Client, Result, serialise};
use kms_proto::cluster::v1::ListKeyPropertiesRequest;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The keys without a use in a period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UnusedKeys {
    /// The keys, by ID.
    pub keys: Vec<UnusedKey>,
    /// Whether more than [`KEYS_MAX`] keys are unused.
    pub is_truncated: bool,
    /// The number of keys that are left out, because one of their Regions is silent or lacks a part of the period.
    pub unknown: u64,
    /// The Regions that could not be read.
    pub silent_regions: Silent,
}

/// A key without a use in the period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnusedKey {
    /// The key as its primary Region has it, with the aliases of all Regions.
    #[serde(flatten)]
    pub key: KeySummary,
    /// The Regions that hold it.
    pub regions: BTreeSet<String>,
    /// Its last recorded use in any Region.
    #[serde(rename = "last_used_at", serialize_with = "serialise::time")]
    pub last_used_at_ms: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    UsedOrNew,
    Unused,
    Unknown,
}

/// Lists the keys that are older than `period` and had no cryptographic use in it, in any Region. `region` narrows the
/// list to the keys that it holds.
///
/// # Errors
/// Fails when no Region answers.
pub async fn list(
    client: &Client,
    period: Duration,
    region: Option<&RegionName>,
    multi_region_only: bool,
) -> Result<UnusedKeys> {
    let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    let mut survey = Survey::open(client).await?;
    survey.select(&ListKeyPropertiesRequest { multi_region_only, without_access: true, ..Default::default() });

    let mut list = UnusedKeys::default();
    while let Some(replicas) = survey.next().await? {
        if region.is_some_and(|region| !replicas.holders().contains(region.as_str())) {
            continue;
        }
        match verdict(&replicas, period_ms) {
            Verdict::UsedOrNew => {}
            Verdict::Unknown => list.unknown += 1,
            Verdict::Unused if list.keys.len() == KEYS_MAX => list.is_truncated = true,
            Verdict::Unused => list.keys.push(UnusedKey::of(&replicas)),
        }
    }
    list.silent_regions = survey.silent;
    Ok(list)
}

fn verdict(replicas: &Replicas, period_ms: u64) -> Verdict {
    // Each time is judged by the clock of its own Region.
    let is_recent = |replica: &Replica, time: u64| replica.properties.read_at_ms.saturating_sub(time) < period_ms;
    let is_used = |replica: &Replica| replica.properties.last_used_at_ms.is_some_and(|time| is_recent(replica, time));
    let is_new = |replica: &Replica| is_recent(replica, replica.properties.created_at_ms);
    // After a lost disk, or after an older copy was put back, a store does not know the earlier uses.
    let has_gap = |replica: &Replica| {
        let since = replica.properties.tracked_since_ms;
        since > replica.properties.created_at_ms && is_recent(replica, since)
    };

    if replicas.all.iter().any(is_used) || replicas.all.iter().all(is_new) {
        Verdict::UsedOrNew
    } else if replicas.holders().into_iter().any(|holder| replicas.get(holder).is_none_or(has_gap)) {
        Verdict::Unknown
    } else {
        Verdict::Unused
    }
}

impl UnusedKey {
    fn of(replicas: &Replicas) -> Self {
        let primary = replicas.get(&replicas.key.primary_region).map_or(&replicas.key, |replica| &replica.key);
        Self {
            key: KeySummary { aliases: Vec::from_iter(replicas.aliases()), ..primary.clone().into() },
            regions: replicas.holders().into_iter().map(str::to_owned).collect(),
            last_used_at_ms: replicas.all.iter().filter_map(|replica| replica.properties.last_used_at_ms).max(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::example;
    use super::*;

    fn replica(region: &str, created: u64, tracked: u64, used: Option<u64>) -> Replica {
        let mut replica = example(region);
        replica.properties.read_at_ms = 100;
        replica.properties.created_at_ms = created;
        replica.properties.tracked_since_ms = tracked;
        replica.properties.last_used_at_ms = used;
        replica
    }

    #[test]
    fn a_key_is_unused_only_if_every_region_knows_that() {
        let beside = |other: Option<Replica>, period| {
            let all = other.into_iter().chain([replica("us", 10, 0, None)]).collect();
            verdict(&Replicas::of(all).unwrap(), period)
        };

        assert_eq!(beside(Some(replica("eu", 10, 0, Some(40))), 50), Verdict::Unused);
        assert_eq!(beside(Some(replica("eu", 10, 0, Some(60))), 50), Verdict::UsedOrNew);
        assert_eq!(beside(Some(replica("eu", 10, 0, None)), 95), Verdict::UsedOrNew);
        assert_eq!(beside(Some(replica("eu", 90, 80, None)), 50), Verdict::Unused, "a new Region");
        assert_eq!(beside(Some(replica("eu", 10, 80, None)), 50), Verdict::Unknown, "a lost disk");
        assert_eq!(beside(None, 50), Verdict::Unknown);
    }
}
