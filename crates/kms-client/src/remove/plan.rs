//! The plan of a removal, as an operator reads it.

use super::{Loss, Target};
use crate::copies::{PlannedLoss, SilentRegion};
use crate::fault_tolerance::MayLose;
use crate::promote::Move;
use crate::text::{counted, list};
use crate::{ClientError, Result};
use kms_proto::cluster::v1::PlannedKey;
use kms_types::RegionName;
use serde::Serialize;

/// What the removal of a Region means for each of its keys. A key can be in several lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The Region.
    pub region: String,
    /// The number of its node.
    pub node_id: u64,
    /// Keys whose primary moves, and where to.
    pub primary_moves: Vec<Move>,
    /// Keys whose primary passes to a holder that lacks material or does not answer.
    pub primary_cannot_move: Vec<String>,
    /// Keys that stay usable in other Regions.
    pub lose_a_replica: Vec<String>,
    /// Those of them that are left with one usable copy.
    pub left_in_one_region: Vec<String>,
    /// Multi-Region keys that are lost wholly or in part.
    pub would_be_lost: Vec<String>,
    /// What is lost of each.
    pub lost_material: Vec<LostMaterial>,
    /// The Region's single-Region keys, which are lost too; `None` if it does not answer.
    pub single_region_keys: Option<Vec<String>>,
    /// The Regions whose keys are unknown.
    pub silent_regions: Vec<SilentRegion>,
    /// How many Regions may be lost meanwhile.
    pub may_lose: MayLose,
    #[serde(skip)]
    pub(super) target: Target,
    /// The preferred new primary Region.
    #[serde(skip)]
    pub(super) to: Option<String>,
    #[serde(skip)]
    pub(super) planned: PlannedLoss,
}

/// Material of which no other Region is known to have a usable copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostMaterial {
    /// The key.
    pub key_id: String,
    /// The versions of its material.
    pub material_ids: Vec<String>,
    /// Holders that do not answer, and may have them.
    pub unknown_regions: Vec<String>,
}

/// Returns a move for each primary in `from` that another Region can take: to the wanted one if it can, or the first.
pub(super) fn moves(from: &RegionName, planned: &PlannedLoss, to: Option<&str>) -> Vec<Move> {
    let primaries = planned.keys.iter().filter(|key| key.primary);
    let moves = primaries.filter_map(|key| {
        let wanted = key.successors.iter().find(|region| Some(region.as_str()) == to);
        let to_region = wanted.or(key.successors.first())?.clone();
        Some(Move { key_id: key.key_id.clone(), from_region: from.to_string(), to_region })
    });
    moves.collect()
}

/// Returns whether another holder answers and lacks something that the plan needs of it, which it may be installing.
pub(super) fn may_improve(key: &PlannedKey, to: Option<&str>) -> bool {
    let mut answering = key.other_regions.iter().filter(|region| !key.unknown_regions.contains(region));
    let is_needed = |region: &String| key.lost || (key.primary && (key.successors.is_empty() || to == Some(region)));
    answering.any(|region| is_needed(region) && !key.successors.contains(region))
}

impl Plan {
    pub(super) fn new(target: Target, planned: PlannedLoss, to: Option<String>, may_lose: MayLose) -> Self {
        let lost_material = planned.keys.iter().filter(|key| key.lost).map(|key| LostMaterial {
            key_id: key.key_id.clone(),
            material_ids: key.lost_material_ids.clone(),
            unknown_regions: key.unknown_regions.clone(),
        });
        Self {
            region: target.region.to_string(),
            node_id: target.member.node_id,
            primary_moves: moves(&target.region, &planned, to.as_deref()),
            primary_cannot_move: planned
                .named(|key| key.primary && key.successors.is_empty() && !key.other_regions.is_empty()),
            lose_a_replica: planned.named(|key| !key.lost),
            left_in_one_region: planned.named(|key| !key.lost && key.usable_regions.len() <= 1),
            would_be_lost: planned.named(|key| key.lost),
            lost_material: lost_material.collect(),
            single_region_keys: planned.single_region(),
            silent_regions: planned.silent.clone(),
            may_lose,
            target,
            to,
            planned,
        }
    }

    /// Checks whether the operator accepts the loss of keys.
    ///
    /// # Errors
    /// Says how to keep them.
    pub fn check(&self, loss: Loss) -> Result<()> {
        let Self { region, planned, .. } = self;
        if loss == Loss::AsPlanned || planned.loss.is_empty() {
            return Ok(());
        }
        Err(ClientError::failed(match planned.lost_count() {
            0 => format!(
                "{region} does not answer, so it may have single-Region keys that cannot be listed. Add --lose-keys if it \
                 will not return"
            ),
            number => format!(
                "no other Region is known to have a usable copy of {} of {region}. Replicate or back up the ones that \
                 you need, or add --lose-keys",
                counted(number, "key")
            ),
        }))
    }

    /// Returns the question that an operator answers before [`super::apply`].
    pub fn question(&self) -> String {
        let loss = match (self.planned.lost_count(), self.planned.loss.has_unlisted) {
            (0, false) => String::new(),
            (0, true) => " Its single-Region keys are lost unless a backup has them.".to_owned(),
            (1, false) => " 1 key is lost unless a backup has it.".to_owned(),
            (lost, false) => format!(" {lost} keys are lost unless a backup has them."),
            (lost, true) => {
                format!(" {} and its single-Region keys are lost unless a backup has them.", counted(lost, "key"))
            }
        };
        format!("Remove {} from the cluster and destroy the keys that it holds?{loss}", self.region)
    }

    /// Returns the plan as labelled lines.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let moves: Vec<String> =
            self.primary_moves.iter().map(|it| format!("{} to {}", it.key_id, it.to_region)).collect();
        let mut facts =
            vec![("Region", format!("{} (node {})", self.region, self.node_id)), ("Primary moves", list(&moves))];
        if !self.primary_cannot_move.is_empty() {
            let keys = list(&self.primary_cannot_move);
            facts.push(("No successor", format!("{keys}; the primary passes to a Region without a usable copy")));
        }
        facts.extend([("Lose a replica", list(&self.lose_a_replica)), ("Left in one", list(&self.left_in_one_region))]);
        facts.extend(self.planned.facts());
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_tolerance::Voters;
    use crate::members::Member;
    use kms_proto::cluster::v1::LossSummary;
    use kms_types::KeyId;

    const US: &str = "us-east-1";
    const AP: &str = "ap-southeast-1";

    fn id(number: u8) -> String {
        KeyId::multi_region([number; 16]).to_string()
    }

    fn key(number: u8, primary: bool, other_regions: &[&str], usable: &[&str]) -> PlannedKey {
        let texts = |regions: &[&str]| regions.iter().map(|&region| region.to_owned()).collect();
        PlannedKey {
            key_id: id(number),
            primary,
            other_regions: texts(other_regions),
            usable_regions: texts(usable),
            successors: texts(usable),
            lost: usable.is_empty(),
            ..PlannedKey::default()
        }
    }

    fn plan(keys: Vec<PlannedKey>, single_region: Option<usize>) -> Plan {
        let [region, through] = ["eu-west-1", US].map(|name| RegionName::parse(name).unwrap());
        let target = Target { region, member: Member::default(), through };
        let summary = LossSummary { has_unlisted_keys: single_region.is_none(), ..LossSummary::default() };
        let single_region = vec![KeyId::from_uuid([1; 16]).to_string(); single_region.unwrap_or_default()];
        let may_lose = MayLose::unchanged(Voters { all: 3, living: 3 });
        Plan::new(target, PlannedLoss::new(keys, &single_region, summary).unwrap(), Some(US.to_owned()), may_lose)
    }

    #[test]
    fn each_key_is_named_with_what_happens_to_it() {
        let keys = vec![
            key(1, true, &[AP, US], &[AP, US]),
            key(2, true, &[AP, US], &[AP]),
            key(3, false, &[AP, US], &[AP, US]),
            key(4, true, &[], &[]),
            PlannedKey { unknown_regions: vec![US.to_owned()], ..key(5, true, &[US], &[]) },
        ];
        let plan = plan(keys, Some(1));
        let moves: Vec<_> = plan.primary_moves.iter().map(|it| (it.key_id.clone(), it.to_region.clone())).collect();
        assert_eq!(moves, [(id(1), US.to_owned()), (id(2), AP.to_owned())], "to the wanted Region where it can");
        assert_eq!((&plan.lose_a_replica, &plan.left_in_one_region), (&[1, 2, 3].map(id).to_vec(), &vec![id(2)]));
        assert_eq!(plan.primary_cannot_move, [id(5)]);
        assert!(plan.check(Loss::Refused).unwrap_err().to_string().contains("a usable copy of 3 keys"));
        plan.check(Loss::AsPlanned).unwrap();
        assert!(plan.question().contains("3 keys are lost"));
        let text: String = plan.facts().iter().map(|(label, fact)| format!("{label:<15}{fact}\n")).collect();
        assert!(text.contains(&format!("Would be lost  1: {}\nMay be lost    1: {};", id(4), id(5))), "{text}");
    }

    #[test]
    fn a_region_without_keys_of_its_own_leaves_without_a_loss() {
        let safe = plan(vec![key(1, false, &[US], &[US])], Some(0));
        safe.check(Loss::Refused).unwrap();
        assert!(!safe.question().contains("lost"));
    }

    #[test]
    fn a_silent_region_may_have_keys_that_nobody_can_list() {
        let silent = plan(Vec::new(), None);
        assert!(silent.check(Loss::Refused).unwrap_err().to_string().contains("does not answer"));
        silent.check(Loss::AsPlanned).unwrap();
    }

    #[test]
    fn the_command_waits_only_for_a_region_that_holds_the_key_and_answers() {
        let partly_reported = key(1, true, &[AP, US], &[AP]);
        assert!(may_improve(&partly_reported, Some(US)));
        for to in [None, Some(AP), Some("sa-east-1")] {
            assert!(!may_improve(&partly_reported, to), "{to:?}");
        }
        assert!(may_improve(&key(1, false, &[US], &[]), None));
        assert!(!may_improve(&key(1, true, &[], &[]), None));
        assert!(!may_improve(&PlannedKey { unknown_regions: vec![US.to_owned()], ..key(1, true, &[US], &[]) }, None));
    }
}
