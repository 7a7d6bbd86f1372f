//! Whether the members that answer can elect a leader, and how they continue if they cannot.
//!
//! A member that answers is not always a voter. One whose store is in doubt (an empty disk, an older copy) may lack
//! entries that it has acknowledged, so it gives no vote. `meridian recover` and the node that carries it out both
//! decide by these rules.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Identifies an entry of the control log. A greater one is further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// Term of the leader that appended it.
    pub term: u64,
    /// Node number of that leader.
    pub leader: u64,
    /// Index in the log.
    pub index: u64,
}

/// What one node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// Its node number.
    pub node_id: u64,
    /// How often a new group was formed, as far as it knows.
    pub group_epoch: u64,
    /// The last entry in its log; `None` for an empty log.
    pub last: Option<EntryId>,
    /// The voters that it knows; none if its log is empty.
    pub voters: BTreeSet<u64>,
    /// The members that answered its latest probe.
    pub reaches: BTreeSet<u64>,
    /// Whether its store is in doubt.
    pub in_doubt: bool,
    /// Whether it leads, and a majority has just confirmed that.
    pub leads: bool,
}

/// What the answers show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// These members answer, and they have a leader or can elect one.
    Majority(Vec<u64>),
    /// No leader can be elected until an operator decides.
    NoMajority {
        /// The members that answer, the next leader first. It fills those whose stores are in doubt.
        survivors: Vec<u64>,
        /// The silent members, which are given up. Empty if all answer.
        lost: BTreeSet<u64>,
    },
}

/// Why the answers allow no finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unclear {
    /// No member has answered.
    NoAnswer,
    /// All nodes that answer have empty logs, or are new and have not replayed the log up to their own entry.
    AllEmpty,
    /// A member is silent, but a survivor reaches it.
    Reached {
        /// The silent member.
        node_id: u64,
        /// The survivor.
        by: u64,
    },
}

/// Returns how many other members with trusted stores include one that has each committed entry.
#[must_use]
pub const fn witnesses_needed(voters: usize) -> usize {
    // A majority has `voters / 2` other members at least, one of which must be among them.
    if voters == 1 { 0 } else { voters.div_ceil(2) }
}

/// Returns whether a leader can be elected when `answering` of the voters answer, `trusted` of them with trusted stores.
/// The others vote too once enough trusted members have shown what the candidate must have.
#[must_use]
pub const fn can_elect(voters: usize, answering: usize, trusted: usize) -> bool {
    answering > voters / 2 && trusted > 0 && trusted >= witnesses_needed(voters)
}

/// Returns a rank by which survivors are compared. The greatest one leads: the furthest log, then a trusted store, then
/// the lowest number.
#[must_use]
pub fn rank(node_id: u64, last: Option<EntryId>, in_doubt: bool) -> impl Ord {
    (last, !in_doubt, Reverse(node_id))
}

/// Evaluates the answers of all nodes that answered.
///
/// # Errors
/// [`Unclear`] when the answers do not show who the members are, or who is lost.
pub fn find(answers: &[Answer]) -> Result<Finding, Unclear> {
    let mut answers: Vec<&Answer> = answers.iter().collect();
    answers.sort_by_key(|answer| Reverse((answer.group_epoch, rank(answer.node_id, answer.last, answer.in_doubt))));
    if answers.is_empty() {
        return Err(Unclear::NoAnswer);
    }
    // A new node that replays the log knows only earlier members. It has no vote among them, so it cannot lead.
    let is_replaying = |answer: &&Answer| answer.in_doubt && !answer.voters.contains(&answer.node_id);
    let mut answers: Vec<&Answer> = answers.into_iter().skip_while(is_replaying).collect();
    let voters = &answers.first().filter(|answer| !answer.voters.is_empty()).ok_or(Unclear::AllEmpty)?.voters;
    // A node that was removed or given up earlier is no member.
    answers.retain(|answer| voters.contains(&answer.node_id));
    let survivors: Vec<u64> = answers.iter().map(|answer| answer.node_id).collect();
    if survivors.is_empty() {
        return Err(Unclear::NoAnswer);
    }
    let trusted = answers.iter().filter(|answer| !answer.in_doubt).count();
    let is_majority = survivors.len() > voters.len() / 2;
    if can_elect(voters.len(), survivors.len(), trusted) || is_majority && answers.iter().any(|answer| answer.leads) {
        return Ok(Finding::Majority(survivors));
    }
    let lost: BTreeSet<u64> = voters.iter().copied().filter(|voter| !survivors.contains(voter)).collect();
    for answer in answers {
        if let Some(node_id) = answer.reaches.intersection(&lost).next() {
            return Err(Unclear::Reached { node_id: *node_id, by: answer.node_id });
        }
    }
    Ok(Finding::NoMajority { survivors, lost })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full(size: u64, node_id: u64, index: u64) -> Answer {
        let last = Some(EntryId { term: 2, leader: 1, index });
        Answer { node_id, last, voters: (1..=size).collect(), ..Answer::default() }
    }

    fn empty(node_id: u64) -> Answer {
        Answer { node_id, in_doubt: true, ..Answer::default() }
    }

    fn without_majority(survivors: &[u64], lost: &[u64]) -> Finding {
        Finding::NoMajority { survivors: survivors.to_vec(), lost: lost.iter().copied().collect() }
    }

    #[test]
    fn members_with_empty_disks_make_no_majority_and_are_not_given_up() {
        assert_eq!(find(&[empty(1), empty(2), full(3, 3, 9)]), Ok(without_majority(&[3, 1, 2], &[])));
        assert_eq!(find(&[empty(1), full(3, 3, 9)]), Ok(without_majority(&[3, 1], &[2])));
        assert_eq!(find(&[empty(1), empty(2)]), Err(Unclear::AllEmpty));
    }

    #[test]
    fn empty_disks_need_no_operator_if_a_leader_is_there_or_can_be_elected() {
        let leader = Answer { leads: true, ..full(3, 3, 9) };
        assert_eq!(find(&[empty(1), empty(2), leader.clone()]), Ok(Finding::Majority(vec![3, 1, 2])));
        assert_eq!(find(&[leader]), Ok(without_majority(&[3], &[1, 2])), "its majority has just failed");
        assert_eq!(find(&[empty(1), full(2, 2, 9)]), Ok(Finding::Majority(vec![2, 1])));
        assert_eq!(find(&[empty(1), full(3, 2, 9), full(3, 3, 9)]), Ok(Finding::Majority(vec![2, 3, 1])));
    }

    #[test]
    fn a_store_in_doubt_leads_only_if_it_is_further_than_all_others() {
        let older = |index| Answer { in_doubt: true, ..full(3, 1, index) };
        assert_eq!(find(&[older(9), full(3, 3, 9)]), Ok(without_majority(&[3, 1], &[2])));
        assert_eq!(find(&[older(10), full(3, 3, 9)]), Ok(without_majority(&[1, 3], &[2])));
    }

    #[test]
    fn a_new_node_that_replays_the_log_does_not_name_the_voters() {
        let replaying = Answer { in_doubt: true, ..full(3, 4, 9) };
        let older = Answer { in_doubt: true, ..full(2, 1, 5) };
        assert_eq!(find(&[replaying.clone(), older, empty(3)]), Ok(without_majority(&[1], &[2])));
        assert_eq!(find(&[replaying.clone(), empty(1)]), Err(Unclear::AllEmpty), "an empty node must not lead");
        let member = Answer { voters: [1, 2, 4].into(), ..full(3, 1, 20) };
        assert_eq!(find(&[replaying, member]), Ok(without_majority(&[1, 4], &[2])));
    }

    #[test]
    fn no_majority_can_hide_behind_the_members_that_did_not_answer() {
        for voters in 2..=15 {
            // A member in doubt and the silent ones must be fewer than a majority.
            assert!(voters - witnesses_needed(voters) <= voters / 2, "{voters} voters");
        }
        assert_eq!([1, 2, 3, 4, 5].map(witnesses_needed), [0, 1, 2, 2, 3]);
    }
}
