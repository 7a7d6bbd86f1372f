//! What the removal of a Region or the replacement of its node would lose, as a Region has planned it.

use super::client::{Client, failure, within};
use crate::exit::Failure;
use anyhow::Context as _;
use kms_core::copies::Loss;
use kms_proto::cluster::v1::{Departure, LossSummary, PlanLossRequest, PlannedKey, SilentRegion};
use kms_types::{KeyId, KeyMaterialId, RegionName};
use tonic::{Code, Response, Status};

/// Most keys of one kind that a text names. JSON has all.
const NAMED_MAX: usize = 10;

/// The answer to `PlanLoss`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PlannedLoss {
    /// The multi-Region keys that the Region holds.
    pub(super) keys: Vec<PlannedKey>,
    pub(super) loss: Loss,
    /// Identifies the loss in the request that carries out the plan.
    pub(super) hash: String,
    /// The Regions whose keys are unknown.
    pub(super) silent: Vec<SilentRegion>,
}

impl PlannedLoss {
    /// Asks the Region `through` what the departure of `region` would lose.
    ///
    /// # Errors
    /// Fails when that Region does not answer, or runs a version that cannot plan.
    pub(super) async fn ask(
        client: &Client,
        through: &RegionName,
        region: &RegionName,
        departure: Departure,
    ) -> anyhow::Result<Self> {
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
            Ok::<_, Status>((keys, single_region, summary))
        };
        let answer = within(through, client.change_timeout(), async { Ok(Response::new(receive.await)) }).await?;
        let (keys, single_region, summary) = answer.map_err(|status| match status.code() {
            Code::Unimplemented => Failure::failed(format!(
                "{through} runs an earlier version, which cannot tell what would be lost; upgrade it first"
            )),
            _ => failure(through, &status),
        })?;
        Self::new(keys, &single_region, summary.context("the Region's plan is incomplete")?)
    }

    /// Assembles the parts of an answer.
    ///
    /// # Errors
    /// Fails for a malformed ID.
    pub(super) fn new(keys: Vec<PlannedKey>, single_region: &[String], summary: LossSummary) -> anyhow::Result<Self> {
        let mut loss = Loss { has_unlisted: summary.has_unlisted_keys, ..Loss::default() };
        for key in keys.iter().filter(|key| key.lost) {
            let versions = key.lost_material_ids.iter().map(|id| KeyMaterialId::parse(id));
            loss.multi_region.insert(KeyId::parse(&key.key_id)?, versions.collect::<Result<_, _>>()?);
        }
        loss.single_region = single_region.iter().map(|id| KeyId::parse(id)).collect::<Result<_, _>>()?;
        Ok(Self { keys, loss, hash: summary.loss_hash, silent: summary.silent })
    }

    /// Checks that this plan loses no more than the one that the operator agreed to.
    ///
    /// # Errors
    /// Names what else would be lost.
    pub(super) fn check_within(&self, agreed: &Self) -> Result<(), Failure> {
        let more = self.loss.beyond(&agreed.loss);
        let keys: Vec<String> = more.multi_region.keys().chain(&more.single_region).map(ToString::to_string).collect();
        let change = match (keys.is_empty(), more.has_unlisted) {
            (true, false) => return Ok(()),
            (true, true) => "the Region no longer answers, so its single-Region keys are unknown".to_owned(),
            (false, _) => format!("more keys would be lost ({})", list(&keys)),
        };
        Err(Failure::failed(format!(
            "no key was given up: since the plan, {change}. Repeat the command for a new plan"
        )))
    }

    /// Returns the number of keys that are lost wholly or in part, as far as they are known.
    pub(super) fn lost_count(&self) -> usize {
        self.loss.multi_region.len().saturating_add(self.loss.single_region.len())
    }

    /// Returns the IDs of the multi-Region keys for which `wanted` holds.
    pub(super) fn named(&self, wanted: impl Fn(&PlannedKey) -> bool) -> Vec<String> {
        self.keys.iter().filter(|key| wanted(key)).map(|key| key.key_id.clone()).collect()
    }

    /// Returns the single-Region keys; `None` if they are unknown.
    pub(super) fn single_region(&self) -> Option<Vec<String>> {
        (!self.loss.has_unlisted).then(|| self.loss.single_region.iter().map(ToString::to_string).collect())
    }

    /// Returns the lines of a plan that say what is lost, each with its label.
    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = vec![("Would be lost", list(&self.named(|key| key.lost && key.unknown_regions.is_empty())))];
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

/// Formats a number of keys and the first of them.
pub(super) fn list(keys: &[String]) -> String {
    list_of(keys.len() as u64, keys)
}

/// Formats a number of keys, of which `first` are known by name.
pub(super) fn list_of(count: u64, first: &[String]) -> String {
    let named = first.get(..NAMED_MAX).unwrap_or(first);
    match count.saturating_sub(named.len() as u64) {
        0 if count == 0 => "none".to_owned(),
        0 => format!("{count}: {}", named.join(", ")),
        more => format!("{count}: {} and {more} more", named.join(", ")),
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

    #[test]
    fn long_lists_are_cut() {
        let keys: Vec<String> = (0..12).map(|n| n.to_string()).collect();
        assert_eq!(list(&keys), "12: 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more");
        assert_eq!((list(&[]), list(&keys[..1])), ("none".to_owned(), "1: 0".to_owned()));
    }
}
