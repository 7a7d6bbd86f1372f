//! What the removal of a Region means for each key.

use crate::cli::fault_tolerance::MayLose;
use crate::exit::Failure;
use kms_proto::cluster::v1::{HeldKey, MemberStatus};
use serde_json::{Value, json};

/// Most keys that the text names of each kind. JSON has all.
const NAMED_MAX: usize = 10;

/// See the module. A key can be in several lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    region: String,
    node_id: u64,
    /// Keys whose primary moves, and where to.
    moves: Vec<(String, String)>,
    /// Keys whose primary must move, but cannot now: no other holder answers with all key material.
    stuck: Vec<String>,
    /// Keys that other Regions keep.
    lose_a_replica: Vec<String>,
    /// Those that a single Region keeps.
    left_in_one: Vec<String>,
    /// Multi-Region keys that no other Region holds.
    gone: Vec<String>,
    /// Single-Region keys; `None` when the Region does not answer.
    single_region: Option<Vec<String>>,
}

/// Returns the Region that becomes the primary of a key: the wanted one if it can, or the first that can.
pub(super) fn successor<'a>(key: &'a HeldKey, to: Option<&str>) -> Option<&'a str> {
    let wanted = key.successors.iter().find(|region| Some(region.as_str()) == to);
    wanted.or_else(|| key.successors.first()).map(String::as_str)
}

/// Returns whether a primary must move, and the wanted holder, or else every other holder, cannot take it now.
pub(super) fn lacks_successor(key: &HeldKey, to: Option<&str>) -> bool {
    let wanted = key.other_regions.iter().find(|region| Some(region.as_str()) == to);
    let is_missing = wanted.map_or(key.successors.is_empty(), |region| !key.successors.contains(region));
    key.primary && !key.other_regions.is_empty() && is_missing
}

impl Plan {
    pub(super) fn new(
        member: &MemberStatus,
        held: &[HeldKey],
        to: Option<&str>,
        single_region: Option<Vec<String>>,
    ) -> Self {
        let named = |wanted: &dyn Fn(&HeldKey) -> bool| -> Vec<String> {
            held.iter().filter(|key| wanted(key)).map(|key| key.key_id.clone()).collect()
        };
        let primaries = held.iter().filter(|key| key.primary);
        let moves = primaries.filter_map(|key| Some((key.key_id.clone(), successor(key, to)?.to_owned())));
        Self {
            region: member.region.clone(),
            node_id: member.node_id,
            moves: moves.collect(),
            stuck: named(&|key| lacks_successor(key, None)),
            lose_a_replica: named(&|key| !key.other_regions.is_empty()),
            left_in_one: named(&|key| key.other_regions.len() == 1),
            gone: named(&|key| key.other_regions.is_empty()),
            single_region,
        }
    }

    /// Checks whether the removal is possible, and whether the operator accepts the loss of keys.
    ///
    /// # Errors
    /// Names the keys.
    pub(super) fn check(&self, lose_keys: bool) -> Result<(), Failure> {
        let Self { region, .. } = self;
        if let Some(key_id) = self.stuck.first() {
            let text = format!(
                "the primary of {} keys cannot move now, such as {key_id}: no other Region that holds them answers and has \
                 all of their material",
                self.stuck.len()
            );
            return Err(Failure::failed(text));
        }
        if lose_keys {
            return Ok(());
        }
        let single_region = self.single_region.as_ref().map(Vec::len);
        let text = match (self.gone.len(), single_region) {
            (0, Some(0)) => return Ok(()),
            (0, None) => format!(
                "{region} does not answer, so it may have single-Region keys that cannot be listed. Add --lose-keys if it \
                 will not return"
            ),
            (gone, single_region) => {
                let number = gone.saturating_add(single_region.unwrap_or_default());
                format!(
                    "no other Region has {number} keys of {region}. Replicate or back up the ones that you need, or add \
                     --lose-keys"
                )
            }
        };
        Err(Failure::failed(text))
    }

    pub(super) fn question(&self) -> String {
        let lost = self.gone.len().saturating_add(self.single_region.as_ref().map_or(0, Vec::len));
        let loss = if lost == 0 { String::new() } else { format!(" {lost} keys are lost forever.") };
        format!("Remove {} from the cluster and destroy the keys that it holds?{loss}", self.region)
    }

    /// Returns the plan for people.
    pub(super) fn text(&self) -> String {
        let moves: Vec<String> = self.moves.iter().map(|(key_id, to)| format!("{key_id} to {to}")).collect();
        let single_region = self.single_region.as_deref();
        let facts = [
            ("Region", format!("{} (node {})", self.region, self.node_id)),
            ("Primary moves", list(&moves)),
            ("Lose a replica", list(&self.lose_a_replica)),
            ("Left in one", list(&self.left_in_one)),
            ("Would be lost", list(&self.gone)),
            ("Single-Region", single_region.map_or_else(|| "not known, the Region does not answer".to_owned(), list)),
        ];
        facts.map(|(name, value)| format!("{name:<14} {value}")).join("\n")
    }

    pub(super) fn json(&self, may_lose: MayLose) -> Value {
        let moves = self.moves.iter().map(|(key_id, to)| json!({ "key_id": key_id, "to_region": to }));
        json!({
            "region": self.region,
            "node_id": self.node_id,
            "primary_moves": moves.collect::<Vec<_>>(),
            "primary_cannot_move": self.stuck,
            "lose_a_replica": self.lose_a_replica,
            "left_in_one_region": self.left_in_one,
            "would_be_lost": self.gone,
            "single_region_keys": self.single_region,
            "may_lose": may_lose.json(),
        })
    }
}

/// Formats a number of keys and the first of them.
fn list(keys: &[String]) -> String {
    match keys.len() {
        0 => "none".to_owned(),
        count @ 1..=NAMED_MAX => format!("{count}: {}", keys.join(", ")),
        count => {
            let named = keys.get(..NAMED_MAX).unwrap_or_default().join(", ");
            format!("{count}: {named} and {} more", count.saturating_sub(NAMED_MAX))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key_id: &str, primary: bool, other_regions: &[&str], successors: &[&str]) -> HeldKey {
        let texts = |regions: &[&str]| regions.iter().map(|&region| region.to_owned()).collect();
        HeldKey {
            key_id: key_id.to_owned(),
            primary,
            other_regions: texts(other_regions),
            successors: texts(successors),
        }
    }

    fn plan(held: &[HeldKey], single_region: Option<&[&str]>) -> Plan {
        let member = MemberStatus { region: "eu-west-1".to_owned(), node_id: 2, ..MemberStatus::default() };
        let single_region = single_region.map(|keys| keys.iter().map(|&key| key.to_owned()).collect());
        Plan::new(&member, held, Some("us-east-1"), single_region)
    }

    #[test]
    fn each_key_is_named_with_what_happens_to_it() {
        let held = [
            key("a", true, &["ap-southeast-1", "us-east-1"], &["ap-southeast-1", "us-east-1"]),
            key("b", true, &["ap-southeast-1"], &["ap-southeast-1"]),
            key("c", false, &["ap-southeast-1", "us-east-1"], &[]),
            key("d", true, &[], &[]),
        ];
        let plan = plan(&held, Some(&["e"]));
        let moves = [("a", "us-east-1"), ("b", "ap-southeast-1")].map(|(key, to)| (key.to_owned(), to.to_owned()));
        assert_eq!(plan.moves, moves, "to the wanted Region where it can be the primary");
        assert_eq!((plan.lose_a_replica.join(" "), plan.left_in_one.join(" ")), ("a b c".to_owned(), "b".to_owned()));
        assert_eq!((plan.gone.join(" "), plan.stuck.len()), ("d".to_owned(), 0));
        assert!(plan.check(false).unwrap_err().to_string().contains("no other Region has 2 keys"));
        plan.check(true).unwrap();
        assert!(plan.question().contains("2 keys are lost forever"));
        assert!(plan.text().contains("Primary moves  2: a to us-east-1, b to ap-southeast-1"), "{}", plan.text());
    }

    #[test]
    fn a_region_without_keys_of_its_own_leaves_without_a_loss() {
        let safe = plan(&[key("a", false, &["us-east-1"], &[])], Some(&[]));
        safe.check(false).unwrap();
        assert!(!safe.question().contains("lost"));
    }

    #[test]
    fn a_silent_region_may_have_keys_that_nobody_can_list() {
        let silent = plan(&[], None);
        assert!(silent.check(false).unwrap_err().to_string().contains("does not answer"));
        silent.check(true).unwrap();
    }

    #[test]
    fn a_key_whose_other_holders_cannot_take_over_prevents_the_removal() {
        let stuck = plan(&[key("a", true, &["us-east-1"], &[])], Some(&[]));
        assert!(stuck.check(true).unwrap_err().to_string().contains("cannot move now, such as a"));
    }

    #[test]
    fn the_command_waits_only_for_a_region_that_holds_the_key() {
        let partly_reported = key("a", true, &["ap-southeast-1", "us-east-1"], &["ap-southeast-1"]);
        assert!(lacks_successor(&partly_reported, Some("us-east-1")));
        for to in [None, Some("ap-southeast-1"), Some("sa-east-1")] {
            assert!(!lacks_successor(&partly_reported, to), "{to:?}");
        }
        assert!(!lacks_successor(&key("alone", true, &[], &[]), None));
        assert!(!lacks_successor(&key("replica", false, &["us-east-1"], &[]), None));
    }

    #[test]
    fn long_lists_are_cut() {
        let keys: Vec<String> = (0..12).map(|n| n.to_string()).collect();
        assert_eq!(list(&keys), "12: 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more");
    }
}
