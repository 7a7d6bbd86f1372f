//! Who is left after the loss of a majority, and which survivor leads the new group.

use crate::{ClientError, Result};
use kms_core::recovery::survivors::{self, Answer, EntryId, Unclear};
use kms_proto::cluster::v1::{AffectedKey, LogPosition, SurveyResponse, SurveyedMember};
use sha2::{Digest as _, Sha256};

/// Digits of a plan's hash: few enough to type, and enough that two plans differ.
const HASH_DIGITS: usize = 16;

/// What the answers of the Regions show.
#[derive(Debug)]
pub(super) enum Situation {
    /// The Regions that answer have a leader or can elect one.
    Majority(Vec<String>),
    /// No majority is left.
    Lost(Box<NewGroup>),
}

/// A new group of the Regions that answer.
#[derive(Debug)]
pub(super) struct NewGroup {
    /// The survivor with the furthest log, which leads the new group.
    pub(super) leader: SurveyResponse,
    pub(super) others: Vec<SurveyResponse>,
    /// The members to give up, with what is known of them. None if all answer, but too many are in doubt.
    pub(super) lost: Vec<SurveyedMember>,
}

/// Returns a rank by which positions in the log are compared.
fn rank(position: Option<&LogPosition>) -> Option<(u64, u64, u64)> {
    position.map(|at| (at.term, at.leader, at.index))
}

impl Situation {
    /// Evaluates the answers of all Regions that answered.
    ///
    /// # Errors
    /// Fails when no Region answers, or when a survivor reaches a Region that does not answer this command.
    pub(super) fn of(answers: Vec<SurveyResponse>) -> Result<Self> {
        let found = survivors::find(&answers.iter().map(as_answer).collect::<Vec<_>>());
        let of = |node_id: &u64| answers.iter().find(|answer| answer.node_id == *node_id).cloned();
        match found.map_err(|unclear| explain(unclear, &answers))? {
            survivors::Finding::Majority(living) => {
                Ok(Self::Majority(living.iter().filter_map(of).map(|answer| answer.region).collect()))
            }
            survivors::Finding::NoMajority { survivors, lost } => {
                let mut others: Vec<SurveyResponse> = survivors.iter().filter_map(of).collect();
                let lost = lost.iter().filter_map(|node_id| last_known(*node_id, &answers)).collect();
                let leader = others.remove(0);
                Ok(Self::Lost(Box::new(NewGroup { leader, others, lost })))
            }
        }
    }
}

fn as_answer(survey: &SurveyResponse) -> Answer {
    Answer {
        node_id: survey.node_id,
        group_epoch: survey.group_epoch,
        last: survey.last.map(|LogPosition { term, leader, index }| EntryId { term, leader, index }),
        voters: survey.members.iter().map(|member| member.node_id).collect(),
        reaches: survey.members.iter().filter(|member| member.reached).map(|member| member.node_id).collect(),
        in_doubt: !survey.doubt_reason.is_empty(),
        leads: survey.leads,
    }
}

fn explain(unclear: Unclear, answers: &[SurveyResponse]) -> ClientError {
    let name = |node_id| last_known(node_id, answers).map_or_else(|| format!("node {node_id}"), |member| member.region);
    match unclear {
        Unclear::NoAnswer => ClientError::unavailable("no member of the cluster answers"),
        Unclear::AllEmpty => {
            ClientError::failed("no Region that answers knows the members of the cluster: their stores are empty")
        }
        Unclear::Reached { node_id, by } => ClientError::unavailable(format!(
            "{} does not answer this command, but {} reaches it: it is not lost",
            name(node_id),
            name(by)
        )),
    }
}

/// Returns the furthest that any of these Regions knows of a member.
fn last_known(node_id: u64, answers: &[SurveyResponse]) -> Option<SurveyedMember> {
    let mut sightings = answers.iter().flat_map(|answer| &answer.members).filter(|member| member.node_id == node_id);
    let mut member = sightings.next()?.clone();
    for seen in sightings {
        if rank(seen.last_known.as_ref()) > rank(member.last_known.as_ref()) {
            member.last_known = seen.last_known;
        }
        member.last_seen_ms = member.last_seen_ms.max(seen.last_seen_ms);
    }
    Some(member)
}

impl NewGroup {
    /// Returns the surviving Regions, the new leader first.
    pub(super) fn survivors(&self) -> impl Iterator<Item = &SurveyResponse> {
        std::iter::once(&self.leader).chain(&self.others)
    }

    /// Returns the names of the lost Regions.
    pub(super) fn lost_regions(&self) -> Vec<String> {
        self.lost.iter().map(|member| member.region.clone()).collect()
    }

    /// Returns the names of the survivors whose stores are in doubt. The new leader fills them.
    pub(super) fn refilled_regions(&self) -> Vec<String> {
        self.others.iter().filter(|other| !other.doubt_reason.is_empty()).map(|other| other.region.clone()).collect()
    }

    /// Returns the lost and refilled members that had entries which no survivor has, each with their number.
    pub(super) fn lost_entries(&self) -> impl Iterator<Item = (&SurveyedMember, u64)> {
        let (last, index) = (rank(self.leader.last.as_ref()), self.leader.last.map_or(0, |last| last.index));
        let in_doubt = |id| self.others.iter().any(|other| other.node_id == id && !other.doubt_reason.is_empty());
        let emptied = self.leader.members.iter().filter(move |member| in_doubt(member.node_id));
        self.lost.iter().chain(emptied).filter(move |member| rank(member.last_known.as_ref()) > last).map(
            move |member| {
                let known = member.last_known.map_or(0, |known| known.index);
                (member, known.saturating_sub(index).max(1))
            },
        )
    }

    /// Returns the Region to which the primary of a key can be moved, an enabled replica first; `None` if the key is lost.
    pub(super) fn promote_to<'a>(&'a self, key: &'a AffectedKey) -> Option<&'a String> {
        let survivors = self.survivors().map(|survivor| &survivor.region);
        let able = survivors.filter(|region| key.living_regions.contains(region)).chain(&key.living_regions);
        able.min_by_key(|region| key.disabled_regions.contains(region))
    }

    /// Returns a text that identifies the plan: the epoch of the group, the logs of the survivors and the lost members.
    /// An operator's consent is valid for this plan only.
    pub(super) fn hash(&self) -> String {
        let mut hash = Sha256::new();
        hash.update(self.leader.group_epoch.to_be_bytes());
        for survivor in self.survivors() {
            let (term, leader, index) = rank(survivor.last.as_ref()).unwrap_or_default();
            for number in [1, survivor.node_id, term, leader, index] {
                hash.update(number.to_be_bytes());
            }
        }
        for member in &self.lost {
            hash.update([0_u64.to_be_bytes(), member.node_id.to_be_bytes()].concat());
        }
        hex::encode(hash.finalize()).chars().take(HASH_DIGITS).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    const NAMES: [&str; 5] = ["us-east-1", "eu-west-1", "ap-southeast-1", "sa-east-1", "af-south-1"];

    fn at(term: u64, index: u64) -> Option<LogPosition> {
        Some(LogPosition { term, leader: 1, index })
    }

    /// The answer of node `node_id` of `size`, which reaches the nodes `reached`.
    fn answer(size: u64, node_id: u64, last: Option<LogPosition>, reached: &[u64]) -> SurveyResponse {
        let name = |node_id: u64| NAMES[usize::try_from(node_id).unwrap() - 1].to_owned();
        let member = |other: u64| SurveyedMember {
            node_id: other,
            region: name(other),
            reached: other == node_id || reached.contains(&other),
            last_known: at(2, 10 + other),
            last_seen_ms: None,
        };
        let members = (1..=size).map(member).collect();
        SurveyResponse { region: name(node_id), node_id, last, members, ..SurveyResponse::default() }
    }

    fn plan(answers: Vec<SurveyResponse>) -> NewGroup {
        match Situation::of(answers).unwrap() {
            Situation::Lost(plan) => *plan,
            Situation::Majority(living) => panic!("a majority: {living:?}"),
        }
    }

    #[test]
    fn the_survivor_with_the_furthest_log_leads() {
        let answers = || vec![answer(5, 4, at(2, 12), &[5]), answer(5, 5, at(3, 11), &[4])];
        let found = plan(answers());
        assert_eq!((found.leader.node_id, found.lost_regions().join(" ")), (5, NAMES[..3].join(" ")));
        assert_eq!(found.lost_entries().count(), 0, "a later term is further");
        let equal = plan(vec![answer(5, 5, at(2, 11), &[]), answer(5, 4, at(2, 11), &[])]);
        assert_eq!(equal.leader.node_id, 4, "the node decides by the same rule");
        let ahead: Vec<_> = equal.lost_entries().map(|(member, entries)| (member.node_id, entries)).collect();
        assert_eq!(ahead, [(2, 1), (3, 2)]);
    }

    #[test]
    fn there_is_nothing_to_recover_while_a_majority_or_a_missing_region_lives() {
        let two = vec![answer(3, 1, at(2, 9), &[]), answer(3, 3, at(2, 9), &[])];
        assert_matches!(Situation::of(two).unwrap(), Situation::Majority(living) if living.len() == 2);
        let reached = Situation::of(vec![answer(3, 1, at(2, 9), &[3])]).unwrap_err();
        assert!(reached.to_string().contains("us-east-1 reaches it"), "{reached}");
        assert!(Situation::of(Vec::new()).unwrap_err().is_unavailable());
    }

    #[test]
    fn a_former_member_that_answers_does_not_count() {
        let mut survivor = answer(1, 1, at(4, 20), &[]);
        survivor.group_epoch = 1;
        let former = answer(3, 2, at(5, 30), &[]);
        assert_matches!(Situation::of(vec![former, survivor]).unwrap(), Situation::Majority(living) if living == ["us-east-1"]);
    }

    #[test]
    fn another_situation_has_another_hash() {
        let hash = |index, epoch| {
            let mut answer = answer(3, 3, at(2, index), &[]);
            answer.group_epoch = epoch;
            plan(vec![answer]).hash()
        };
        assert_eq!(hash(9, 0), hash(9, 0));
        assert_eq!(hash(9, 0).len(), 16);
        assert_ne!(hash(9, 0), hash(10, 0));
        assert_ne!(hash(9, 0), hash(9, 1));
    }

    #[test]
    fn a_key_is_promoted_to_the_new_leader_if_it_has_the_key() {
        let plan = plan(vec![answer(5, 4, at(2, 12), &[]), answer(5, 5, at(2, 11), &[])]);
        let key = |living: &[usize]| AffectedKey {
            living_regions: living.iter().map(|index| NAMES[*index].to_owned()).collect(),
            ..AffectedKey::default()
        };
        assert_eq!(plan.promote_to(&key(&[4, 3])).unwrap(), "sa-east-1");
        assert_eq!(plan.promote_to(&key(&[4])).unwrap(), "af-south-1");
        assert_eq!(plan.promote_to(&key(&[])), None);

        let with_disabled = |key| AffectedKey { disabled_regions: vec!["sa-east-1".to_owned()], ..key };
        assert_eq!(plan.promote_to(&with_disabled(key(&[4, 3]))).unwrap(), "af-south-1");
        assert_eq!(plan.promote_to(&with_disabled(key(&[3]))).unwrap(), "sa-east-1");
    }
}
