//! The usable copies of multi-Region keys, and what the departure of a Region or of its disk would lose.

use crate::text::list;
use crate::{Client, ClientError, Result};
use kms_core::recovery::copies::Loss;
use kms_proto::cluster::v1::{self as pb, CountCopiesRequest, Departure, LossSummary, PlanLossRequest, PlannedKey};
use kms_types::{Invalid, KeyId, KeyMaterialId, RegionName};
use serde::Serialize;
use std::collections::BTreeMap;
use tonic::Response;

/// The usable copies of all multi-Region keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Copies {
    /// The lowest number of usable copies of any material version; `None` if no key counts.
    pub least_copies: Option<u64>,
    /// The number of keys with a version that no Region has a usable copy of.
    pub without_copy_count: u64,
    /// The first 100 of them.
    pub without_copy: Vec<String>,
    /// The number of other keys with a version that only silent Regions can have.
    pub unknown_count: u64,
    /// The first 100 of them.
    pub unknown: Vec<String>,
    /// The Regions whose keys are unknown.
    pub silent: Vec<SilentRegion>,
    /// The copies that serve requests.
    pub enabled: EnabledCopies,
}

/// The usable copies without the disabled replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EnabledCopies {
    /// Their lowest number for any material version; `None` if no key counts.
    pub least: Option<u64>,
    /// The number of keys that are disabled in some of their Regions.
    pub partly_disabled_count: u64,
    /// The first 100 of them.
    pub partly_disabled: Vec<String>,
    /// For each Region, how many of these keys are enabled only there.
    pub only_in: BTreeMap<String, u64>,
    /// The number of keys that are disabled in all their Regions. They do not count for `least`.
    pub disabled_count: u64,
}

/// A Region that has not answered another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SilentRegion {
    /// Its name.
    pub region: String,
    /// The error of the call.
    pub cause: String,
}

/// The answer to `PlanLoss`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlannedLoss {
    /// The multi-Region keys that the Region holds.
    pub(crate) keys: Vec<PlannedKey>,
    pub(crate) loss: Loss,
    /// Identifies the loss in the request that carries out the plan.
    pub(crate) hash: String,
    pub(crate) silent: Vec<SilentRegion>,
}

/// Asks the Region `through` to count the copies in all Regions.
///
/// # Errors
/// Fails when that Region does not answer.
pub async fn count(client: &Client, through: &RegionName) -> Result<Copies> {
    let counted = client.ask(through, client.copies(through)?.count_copies(CountCopiesRequest {})).await?;
    let enabled = counted.enabled.unwrap_or_default();
    Ok(Copies {
        least_copies: counted.least_copies,
        without_copy_count: counted.without_copy_count,
        without_copy: counted.without_copy,
        unknown_count: counted.unknown_count,
        unknown: counted.unknown,
        silent: silent_regions(counted.silent),
        enabled: EnabledCopies {
            least: enabled.least,
            partly_disabled_count: enabled.partly_disabled_count,
            partly_disabled: enabled.partly_disabled,
            only_in: enabled.only_in,
            disabled_count: enabled.disabled_count,
        },
    })
}

/// Asks the Region `through` what the departure of `region` would lose.
pub(crate) async fn loss(
    client: &Client,
    through: &RegionName,
    region: &RegionName,
    departure: Departure,
) -> Result<PlannedLoss> {
    let mut copies = client.copies(through)?;
    let request = PlanLossRequest { region: region.to_string(), departure: departure.into() };
    let receive = async {
        let mut parts = copies.plan_loss(request).await?.into_inner();
        let (mut keys, mut single_region, mut summary) = (Vec::new(), Vec::new(), None);
        while let Some(part) = parts.message().await? {
            keys.extend(part.keys);
            single_region.extend(part.single_region_keys);
            summary = part.summary;
        }
        Ok(Response::new((keys, single_region, summary)))
    };
    let (keys, single_region, summary) = client.change(through, receive).await?;
    let summary = summary.ok_or_else(|| ClientError::failed("the Region's plan is incomplete"))?;
    PlannedLoss::new(keys, &single_region, summary).map_err(ClientError::caused_by)
}

/// Returns what the replacement of a Region's node loses.
pub(crate) async fn loss_of_disk(
    client: &Client,
    through: &RegionName,
    region: &RegionName,
    new_root_key: bool,
) -> Result<PlannedLoss> {
    let departure = if new_root_key { Departure::DiskAndRootKey } else { Departure::Disk };
    loss(client, through, region, departure).await
}

fn silent_regions(silent: Vec<pb::SilentRegion>) -> Vec<SilentRegion> {
    silent.into_iter().map(|pb::SilentRegion { region, cause }| SilentRegion { region, cause }).collect()
}

impl PlannedLoss {
    /// Assembles the parts of an answer.
    ///
    /// # Errors
    /// Fails for a malformed ID.
    pub(crate) fn new(keys: Vec<PlannedKey>, single_region: &[String], summary: LossSummary) -> Result<Self, Invalid> {
        let mut loss = Loss { has_unlisted: summary.has_unlisted_keys, ..Loss::default() };
        for key in keys.iter().filter(|key| key.lost) {
            let versions = key.lost_material_ids.iter().map(|id| KeyMaterialId::parse(id));
            loss.multi_region.insert(KeyId::parse(&key.key_id)?, versions.collect::<Result<_, _>>()?);
        }
        loss.single_region = single_region.iter().map(|id| KeyId::parse(id)).collect::<Result<_, _>>()?;
        Ok(Self { keys, loss, hash: summary.loss_hash, silent: silent_regions(summary.silent) })
    }

    /// Checks that this plan loses no more than the one that the operator agreed to.
    ///
    /// # Errors
    /// Names what else would be lost.
    pub(crate) fn check_within(&self, agreed: &Self) -> Result<()> {
        let more = self.loss.beyond(&agreed.loss);
        let keys: Vec<String> = more.multi_region.keys().chain(&more.single_region).map(ToString::to_string).collect();
        let change = match (keys.is_empty(), more.has_unlisted) {
            (true, false) => return Ok(()),
            (true, true) => "the Region no longer answers, so its single-Region keys are unknown".to_owned(),
            (false, _) => format!("more keys would be lost ({})", list(&keys)),
        };
        Err(ClientError::failed(format!(
            "no key was given up: since the plan, {change}. Repeat the command for a new plan"
        )))
    }

    /// Returns the number of keys that are lost wholly or in part, as far as they are known.
    pub(crate) fn lost_count(&self) -> usize {
        self.loss.multi_region.len().saturating_add(self.loss.single_region.len())
    }

    /// Returns the IDs of the multi-Region keys for which `wanted` holds.
    pub(crate) fn named(&self, wanted: impl Fn(&PlannedKey) -> bool) -> Vec<String> {
        self.keys.iter().filter(|key| wanted(key)).map(|key| key.key_id.clone()).collect()
    }

    /// Returns the single-Region keys; `None` if they are unknown.
    pub(crate) fn single_region(&self) -> Option<Vec<String>> {
        (!self.loss.has_unlisted).then(|| self.loss.single_region.iter().map(ToString::to_string).collect())
    }

    /// Returns the lines of a plan that say what is lost, each with its label.
    pub(crate) fn facts(&self) -> Vec<(&'static str, String)> {
        let lost = self.named(|key| key.lost && key.unknown_regions.is_empty());
        let lost = if lost.is_empty() { "no multi-Region key".to_owned() } else { list(&lost) };
        let mut facts = vec![("Would be lost", lost)];
        let unknown = self.named(|key| key.lost && !key.unknown_regions.is_empty());
        if !unknown.is_empty() {
            facts.push(("May be lost", format!("{}; their other Regions do not answer", list(&unknown))));
        }
        let single_region = self.single_region().map(|keys| list(&keys));
        facts
            .push(("Single-Region", single_region.unwrap_or_else(|| "unknown, the Region does not answer".to_owned())));
        facts.extend(self.silent.iter().map(|silent| ("No answer", format!("{}: {}", silent.region, silent.cause))));
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(single_region: &[u8], has_unlisted_keys: bool) -> PlannedLoss {
        let keys: Vec<String> = single_region.iter().map(|n| KeyId::from_uuid([*n; 16]).to_string()).collect();
        PlannedLoss::new(Vec::new(), &keys, LossSummary { has_unlisted_keys, ..LossSummary::default() }).unwrap()
    }

    #[test]
    fn a_later_plan_may_lose_less_but_not_more() {
        planned(&[1], false).check_within(&planned(&[1, 2], false)).unwrap();
        let more = planned(&[1, 3], false).check_within(&planned(&[1, 2], false)).unwrap_err().to_string();
        assert!(more.contains("(1: 03030303-"), "{more}");
        let silent = planned(&[], true).check_within(&planned(&[1], false)).unwrap_err().to_string();
        assert!(silent.contains("no longer answers"), "{silent}");
    }
}
