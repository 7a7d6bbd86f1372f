//! The plan of a removal, as an operator reads it.

use crate::cli::fault_tolerance::MayLose;
use crate::cli::loss::{PlannedLoss, list};
use crate::exit::Failure;
use kms_proto::cluster::v1::{MemberStatus, PlannedKey};
use serde_json::{Value, json};

/// See the module. A key can be in several lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    region: String,
    node_id: u64,
    /// Keys whose primary moves, and where to.
    moves: Vec<(String, String)>,
    pub(super) planned: PlannedLoss,
}

/// Returns the Region that becomes the primary of a key: the wanted one if it can, or the first that can.
pub(super) fn successor<'a>(key: &'a PlannedKey, to: Option<&str>) -> Option<&'a str> {
    let wanted = key.successors.iter().find(|region| Some(region.as_str()) == to);
    wanted.or_else(|| key.successors.first()).map(String::as_str)
}

/// Returns whether another holder answers and lacks something that the plan needs of it, which it may be installing.
pub(super) fn may_improve(key: &PlannedKey, to: Option<&str>) -> bool {
    let mut answering = key.other_regions.iter().filter(|region| !key.unknown_regions.contains(region));
    let is_needed = |region: &String| key.lost || (key.primary && (key.successors.is_empty() || to == Some(region)));
    answering.any(|region| is_needed(region) && !key.successors.contains(region))
}

impl Plan {
    pub(super) fn new(member: &MemberStatus, planned: PlannedLoss, to: Option<&str>) -> Self {
        let primaries = planned.keys.iter().filter(|key| key.primary);
        let moves = primaries.filter_map(|key| Some((key.key_id.clone(), successor(key, to)?.to_owned())));
        Self { region: member.region.clone(), node_id: member.node_id, moves: moves.collect(), planned }
    }

    /// Checks whether the operator accepts the loss of keys.
    ///
    /// # Errors
    /// Says how to keep them.
    pub(super) fn check(&self, lose_keys: bool) -> Result<(), Failure> {
        let Self { region, planned, .. } = self;
        if lose_keys || planned.loss.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(match planned.lost_count() {
            0 => format!(
                "{region} does not answer, so it may have single-Region keys that cannot be listed. Add --lose-keys if it \
                 will not return"
            ),
            number => format!(
                "no other Region is known to have a usable copy of {number} keys of {region}. Replicate or back up the ones \
                 that you need, or add --lose-keys"
            ),
        }))
    }

    pub(super) fn question(&self) -> String {
        let loss = match (self.planned.lost_count(), self.planned.loss.has_unlisted) {
            (0, false) => String::new(),
            (0, true) => " Its single-Region keys are lost unless a backup has them.".to_owned(),
            (lost, false) => format!(" {lost} keys are lost unless a backup has them."),
            (lost, true) => format!(" {lost} keys and its single-Region keys are lost unless a backup has them."),
        };
        format!("Remove {} from the cluster and destroy the keys that it holds?{loss}", self.region)
    }

    /// Returns the keys whose primary passes to a holder that lacks material or does not answer.
    fn handed_over(&self) -> Vec<String> {
        self.planned.named(|key| key.primary && key.successors.is_empty() && !key.other_regions.is_empty())
    }

    fn lose_a_replica(&self) -> Vec<String> {
        self.planned.named(|key| !key.lost)
    }

    fn left_in_one(&self) -> Vec<String> {
        self.planned.named(|key| !key.lost && key.usable_regions.len() <= 1)
    }

    /// Returns the plan for people.
    pub(super) fn text(&self) -> String {
        let moves: Vec<String> = self.moves.iter().map(|(key_id, to)| format!("{key_id} to {to}")).collect();
        let mut facts =
            vec![("Region", format!("{} (node {})", self.region, self.node_id)), ("Primary moves", list(&moves))];
        let handed_over = self.handed_over();
        if !handed_over.is_empty() {
            let text = format!("{}; the primary passes to a Region without a usable copy", list(&handed_over));
            facts.push(("No successor", text));
        }
        facts.extend([("Lose a replica", list(&self.lose_a_replica())), ("Left in one", list(&self.left_in_one()))]);
        facts.extend(self.planned.facts());
        facts.iter().map(|(name, value)| format!("{name:<14} {value}")).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn json(&self, may_lose: MayLose) -> Value {
        let moves = self.moves.iter().map(|(key_id, to)| json!({ "key_id": key_id, "to_region": to }));
        let lost = self.planned.keys.iter().filter(|key| key.lost).map(|key| {
            json!({ "key_id": key.key_id, "material_ids": key.lost_material_ids, "unknown_regions": key.unknown_regions })
        });
        let silent = self.planned.silent.iter().map(|it| json!({ "region": it.region, "cause": it.cause }));
        json!({
            "region": self.region,
            "node_id": self.node_id,
            "primary_moves": moves.collect::<Vec<_>>(),
            "primary_cannot_move": self.handed_over(),
            "lose_a_replica": self.lose_a_replica(),
            "left_in_one_region": self.left_in_one(),
            "would_be_lost": self.planned.named(|key| key.lost),
            "lost_material": lost.collect::<Vec<_>>(),
            "single_region_keys": self.planned.single_region(),
            "silent_regions": silent.collect::<Vec<_>>(),
            "may_lose": may_lose.json(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
        let member = MemberStatus { region: "eu-west-1".to_owned(), node_id: 2, ..MemberStatus::default() };
        let summary = LossSummary { has_unlisted_keys: single_region.is_none(), ..LossSummary::default() };
        let single_region = vec![KeyId::from_uuid([1; 16]).to_string(); single_region.unwrap_or_default()];
        Plan::new(&member, PlannedLoss::new(keys, &single_region, summary).unwrap(), Some(US))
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
        assert_eq!(plan.moves, [(id(1), US.to_owned()), (id(2), AP.to_owned())], "to the wanted Region where it can");
        assert_eq!((plan.lose_a_replica(), plan.left_in_one()), ([1, 2, 3].map(id).to_vec(), vec![id(2)]));
        assert_eq!(plan.handed_over(), [id(5)]);
        assert!(plan.check(false).unwrap_err().to_string().contains("a usable copy of 3 keys"));
        plan.check(true).unwrap();
        assert!(plan.question().contains("3 keys are lost"));
        let text = plan.text();
        assert!(text.contains(&format!("Would be lost  1: {}\nMay be lost    1: {};", id(4), id(5))), "{text}");
    }

    #[test]
    fn a_region_without_keys_of_its_own_leaves_without_a_loss() {
        let safe = plan(vec![key(1, false, &[US], &[US])], Some(0));
        safe.check(false).unwrap();
        assert!(!safe.question().contains("lost"));
    }

    #[test]
    fn a_silent_region_may_have_keys_that_nobody_can_list() {
        let silent = plan(Vec::new(), None);
        assert!(silent.check(false).unwrap_err().to_string().contains("does not answer"));
        silent.check(true).unwrap();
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
