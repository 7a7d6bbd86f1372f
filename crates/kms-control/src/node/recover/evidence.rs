//! Whether members may be given up, judged by the members that answered.

use crate::types::LogId;
use kms_core::recovery::survivors::{can_elect, rank};
use std::collections::{BTreeMap, BTreeSet};

/// A member that answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Alive {
    /// The last entry in its log.
    pub(super) last: Option<LogId>,
    /// Whether it gives no vote, because its store is in doubt.
    pub(super) in_doubt: bool,
    /// Numbers of the members that answer its direct calls.
    pub(super) connected: Vec<u64>,
}

/// Why members must not be given up, with node numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Objection {
    /// This one has no vote.
    NoVoter(u64),
    /// This one is to be given up and answers.
    Lives(u64),
    /// `node_id` is to be given up, and a survivor is connected to it.
    IsReached { node_id: u64, by: u64 },
    /// The survivors can elect a leader.
    MajorityLives,
    /// This one is not to be given up and does not answer. It may have entries that no other survivor has.
    Silent(u64),
    /// This survivor must lead; see [`rank`].
    Behind(u64),
}

/// Decides whether node `own` may give up the members `lost`. `alive` holds all members that answered, `own` among
/// them. At most one survivor may do it, because two would lead two groups.
pub(super) fn judge(
    own: u64,
    voter_sets: &[BTreeSet<u64>],
    lost: &BTreeSet<u64>,
    alive: &BTreeMap<u64, Alive>,
) -> Result<(), Objection> {
    let voters: BTreeSet<u64> = voter_sets.iter().flatten().copied().collect();
    if let Some(stranger) = lost.difference(&voters).next() {
        return Err(Objection::NoVoter(*stranger));
    }
    if let Some(living) = lost.iter().find(|node_id| alive.contains_key(node_id)) {
        return Err(Objection::Lives(*living));
    }
    let survivors = || alive.iter().filter(|(node_id, _)| voters.contains(node_id));
    for (by, member) in survivors() {
        if let Some(reached) = member.connected.iter().find(|node_id| lost.contains(node_id)) {
            return Err(Objection::IsReached { node_id: *reached, by: *by });
        }
    }
    let has_majority = |set: &BTreeSet<u64>| {
        let answering = || survivors().filter(|(node_id, _)| set.contains(node_id));
        can_elect(set.len(), answering().count(), answering().filter(|(_, member)| !member.in_doubt).count())
    };
    if voter_sets.iter().all(has_majority) {
        return Err(Objection::MajorityLives);
    }
    if let Some(silent) = voters.iter().find(|node_id| !lost.contains(node_id) && !alive.contains_key(node_id)) {
        return Err(Objection::Silent(*silent));
    }
    match survivors().max_by_key(|(node_id, member)| rank(**node_id, member.last.map(super::position), member.in_doubt))
    {
        Some((furthest, _)) if *furthest == own => Ok(()),
        Some((furthest, _)) => Err(Objection::Behind(*furthest)),
        None => Err(Objection::NoVoter(own)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    /// Members with the index of their last entry.
    fn alive(members: &[(u64, u64)]) -> BTreeMap<u64, Alive> {
        let member = |(node_id, index): &(u64, u64)| {
            (*node_id, Alive { last: Some(log_id(2, 1, *index)), in_doubt: false, connected: Vec::new() })
        };
        members.iter().map(member).collect()
    }

    const THREE: [u64; 3] = [1, 2, 3];
    const FIVE: [u64; 5] = [1, 2, 3, 4, 5];

    fn judged(own: u64, voters: &[u64], lost: &[u64], members: &[(u64, u64)]) -> Result<(), Objection> {
        let voters = voters.iter().copied().collect();
        judge(own, &[voters], &lost.iter().copied().collect(), &alive(members))
    }

    #[test]
    fn the_survivor_with_the_furthest_log_leads() {
        assert_eq!(judged(3, &THREE, &[1, 2], &[(3, 9)]), Ok(()));
        assert_eq!(judged(4, &FIVE, &[1, 2, 3], &[(4, 9), (5, 8)]), Ok(()));
        assert_eq!(judged(5, &FIVE, &[1, 2, 3], &[(4, 9), (5, 8)]), Err(Objection::Behind(4)));
        // With equal logs only one of them may.
        assert_eq!(judged(4, &FIVE, &[1, 2, 3], &[(4, 9), (5, 9)]), Ok(()));
        assert_eq!(judged(5, &FIVE, &[1, 2, 3], &[(4, 9), (5, 9)]), Err(Objection::Behind(4)));
    }

    #[test]
    fn members_are_not_given_up_while_a_majority_or_one_of_them_lives() {
        assert_eq!(judged(3, &THREE, &[1], &[(2, 9), (3, 9)]), Err(Objection::MajorityLives));
        assert_eq!(judged(3, &THREE, &[1, 2], &[(2, 9), (3, 9)]), Err(Objection::Lives(2)));
        assert_eq!(judged(3, &THREE, &[], &[(1, 9), (2, 9), (3, 9)]), Err(Objection::MajorityLives));
        assert_eq!(judged(3, &THREE, &[1, 4], &[(3, 9)]), Err(Objection::NoVoter(4)));
        let mut members = alive(&[(4, 9), (5, 9)]);
        members.get_mut(&5).unwrap().connected = vec![2, 4];
        let objection = judge(4, &[FIVE.into()], &[1, 2, 3].into(), &members);
        assert_eq!(objection, Err(Objection::IsReached { node_id: 2, by: 5 }));
    }

    #[test]
    fn a_member_that_is_silent_and_not_given_up_may_know_more() {
        assert_eq!(judged(4, &FIVE, &[1, 2, 3], &[(4, 9)]), Err(Objection::Silent(5)));
        assert_eq!(judged(4, &FIVE, &[1, 2, 3, 5], &[(4, 9)]), Ok(()));
    }

    #[test]
    fn while_the_membership_changes_both_sets_need_a_majority() {
        let sets = |lost: &[u64], members: &[(u64, u64)]| {
            let lost = lost.iter().copied().collect();
            judge(4, &[FIVE.into(), [4, 5].into()], &lost, &alive(members))
        };
        assert_eq!(sets(&[1, 2, 3], &[(4, 9), (5, 8)]), Ok(()));
        assert_eq!(sets(&[1, 2, 3, 5], &[(4, 9)]), Ok(()));
        assert_eq!(sets(&[1, 2], &[(3, 9), (4, 9), (5, 8)]), Err(Objection::MajorityLives));
    }
}
