//! Bringing Raft's membership in line with the members in the control state, while this node leads.
//!
//! Each pass compares the two and takes one step ([`next_step`]). After a crash, the next leader compares again.

use super::Inner;
use crate::config::Member;
use crate::types::{MemberNode, Membership, StoredMembership};
use kms_core::control::{
    ControlBody, ControlOutcome, ControlState, MemberEntry, MemberStanding, MembershipBody, NewMember, RELEASED_MAX,
    RegionRole,
};
use kms_types::KeyId;
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Instant as _, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Pause between two passes while the next step has to wait, and after a step that failed.
const PASS_PAUSE: Duration = Duration::from_millis(200);
/// Longest wait for a former member to apply the entry that says so. It also learns it from the answers to its probes.
const NOTICE_MAX: Duration = Duration::from_secs(10);
/// Most entries that a new member may lack when it gets its vote. The others may have to wait for these.
const MISSING_ENTRIES_MAX: u64 = 100;

/// What brings the two closer.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Completes a change that an earlier leader began.
    Complete,
    /// Records the initial members.
    Record,
    /// Takes a former member out of Raft's membership.
    TakeOut(u64),
    /// Hands leadership to one of these voters, because this node is a former member.
    HandOver(Vec<u64>),
    /// Ends replicas in the Region of a member that is being removed.
    Release { node_id: u64, keys: BTreeSet<KeyId> },
    /// Removes a member whose Region holds no keys.
    Remove(u64),
    /// Lets a new member follow the log without a vote.
    Follow(u64, MemberNode),
    /// Gives a member that has caught up its vote.
    Vote(u64),
    /// The next step waits for another node.
    Wait,
}

/// What only the leader knows of the other nodes.
trait Others {
    /// Returns whether a former member has applied the entry that says so, or has had enough time for that. Without
    /// it, the node would stop and keep its keys.
    fn knows_its_removal(&self, node_id: u64) -> bool;
    /// Returns whether a member without a vote has caught up and trusts its store.
    fn may_vote(&self, node_id: u64) -> bool;
    /// Returns whether a node answers this leader's heartbeats.
    fn answers(&self, node_id: u64) -> bool;
}

/// Returns the next step of leader `own`; `None` when Raft's membership is in line with the state. Members that leave
/// come first: while one that is down still counts, fewer others may fail.
fn next_step(own: u64, state: &ControlState, raft: &Membership, others: &impl Others) -> Option<Step> {
    if raft.get_joint_config().len() > 1 {
        return Some(Step::Complete);
    }
    if state.members().len() == 0 {
        return Some(if state.is_below_floor() { Step::Wait } else { Step::Record });
    }
    let is_former = |node_id: &u64| state.member(*node_id).is_some_and(|entry| !entry.standing.takes_part());
    let mut former: BTreeSet<u64> = raft.nodes().map(|(node_id, _)| *node_id).filter(|id| is_former(id)).collect();
    let voters: BTreeSet<u64> = raft.voter_ids().collect();
    // Without another voter, this node leads until a new member has its vote.
    let successor = |voter: &u64| *voter != own && !is_former(voter) && others.answers(*voter);
    let must_leave = former.remove(&own);
    if must_leave && voters.iter().any(successor) {
        return Some(Step::HandOver(voters.iter().copied().filter(successor).collect()));
    }
    // Otherwise the cluster would stop. A former member votes until another one has returned, or a new one votes.
    let can_commit = |voters: &BTreeSet<u64>| {
        let answering = voters.iter().filter(|voter| **voter == own || others.answers(**voter)).count();
        answering > voters.len() / 2
    };
    let can_leave = |node_id: &&u64| {
        let rest = voters.iter().copied().filter(|voter| voter != *node_id).collect();
        // Only a node whose Region leaves needs the entry, to destroy its keys. A dead node that stayed beside its
        // replacement would make one more failure stop the cluster.
        let serving = state.member(**node_id).and_then(|former| state.member_of(&former.node.region));
        let is_replaced = serving.is_some_and(|entry| entry.node.node_id != **node_id);
        (is_replaced || others.knows_its_removal(**node_id)) && can_commit(&rest)
    };
    if let Some(node_id) = former.iter().find(can_leave) {
        return Some(Step::TakeOut(*node_id));
    }
    if let Some(leaving) = state.removals().next() {
        return Some(release(state, leaving));
    }
    let present = state.members().filter(|entry| entry.standing == MemberStanding::Present).map(|entry| &entry.node);
    let new: Vec<&NewMember> = present.filter(|node| !voters.contains(&node.node_id)).collect();
    if let Some(node) = new.iter().find(|node| raft.get_node(&node.node_id).is_none()) {
        return Some(Step::Follow(node.node_id, MemberNode { region: node.region.to_string() }));
    }
    let can_join = |node: &&&NewMember| {
        let more = voters.iter().copied().chain([node.node_id]).collect();
        others.may_vote(node.node_id) && can_commit(&more)
    };
    if let Some(node) = new.iter().find(can_join) {
        return Some(Step::Vote(node.node_id));
    }
    (must_leave || !former.is_empty() || !new.is_empty()).then_some(Step::Wait)
}

/// Returns the next step of a removal. The Region is not the primary Region of any key.
fn release(state: &ControlState, leaving: &MemberEntry) -> Step {
    let (node_id, region) = (leaving.node.node_id, &leaving.node.region);
    let held = state.key_sets().filter(|set| set.is_held_by(region)).map(|set| set.key_id);
    let keys: BTreeSet<KeyId> = held.take(RELEASED_MAX).collect();
    if keys.is_empty() { Step::Remove(node_id) } else { Step::Release { node_id, keys } }
}

/// What this leader has noticed of former members.
#[derive(Debug, Default)]
struct Notices(BTreeMap<u64, Notice>);

#[derive(Clone, Copy, Debug)]
struct Notice {
    /// An index that includes the entry.
    index: u64,
    since: Instant,
}

impl Notices {
    /// Begins to count for the members that have left since the last pass.
    fn update(&mut self, state: &ControlState, index: u64) {
        let notice = Notice { index, since: Instant::now() };
        for entry in state.members().filter(|entry| !entry.standing.takes_part()) {
            self.0.entry(entry.node.node_id).or_insert(notice);
        }
    }
}

struct Seen<'a> {
    inner: &'a Inner,
    notices: &'a Notices,
}

impl Others for Seen<'_> {
    fn knows_its_removal(&self, node_id: u64) -> bool {
        let notice = self.notices.0.get(&node_id);
        notice.is_some_and(|notice| {
            self.inner.former_progress.has_applied(node_id, notice.index) || notice.since.elapsed() >= NOTICE_MAX
        })
    }

    fn may_vote(&self, node_id: u64) -> bool {
        let probes = self.inner.peer_probes();
        let is_called = probes.iter().any(|peer| peer.node_id == node_id && self.inner.calls(peer));
        let answers = is_called && !self.inner.reports.of(node_id).joining;
        // A new member has copied this leader's state. With a vote, it would make a wrong one the majority's.
        answers && self.inner.lacks_at_most(node_id, MISSING_ENTRIES_MAX) && self.inner.state_fault().is_none()
    }

    fn answers(&self, node_id: u64) -> bool {
        let timeout = Duration::from_millis(self.inner.config.election_max_ms);
        let metrics = self.inner.raft.data_metrics();
        let now = metrics.borrow_watched();
        // Former members are not probed any more, but get heartbeats while they vote.
        let answered = now.heartbeat.as_ref().and_then(|all| all.get(&node_id)?.as_ref());
        answered.is_some_and(|at| at.elapsed() <= timeout)
    }
}

/// Takes one step after another while this node leads, and otherwise waits for a change.
pub(super) async fn bring_in_line(inner: Arc<Inner>) {
    let mut raft = inner.raft.server_metrics();
    let mut members = inner.members.follow();
    let mut notices = Notices::default();
    loop {
        members.mark_unchanged();
        let (leads, settled, membership) = {
            let now = raft.borrow_and_update();
            let settled = now.membership_config == now.committed_membership_config;
            (now.state == ServerState::Leader, settled, Arc::clone(&now.membership_config))
        };
        let step = if leads { inner.compare(&mut notices, settled, &membership) } else { None };
        let Some(step) = step else {
            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                // Fails when Raft has ended.
                changed = raft.changed() => if changed.is_err() { return },
            }
            continue;
        };
        if step == Step::Wait || !inner.take(step).await {
            tokio::time::sleep(PASS_PAUSE).await;
        }
    }
}

impl Inner {
    fn compare(&self, notices: &mut Notices, settled: bool, raft: &StoredMembership) -> Option<Step> {
        // Raft refuses a change before the last one is committed.
        if !settled {
            return Some(Step::Wait);
        }
        let (state, index) = self.shared.state_at_index();
        notices.update(&state, index);
        next_step(self.config.node_id, &state, raft.membership(), &Seen { inner: self, notices })
    }

    /// Takes a step. Returns whether it succeeded.
    async fn take(&self, step: Step) -> bool {
        match step {
            Step::Complete => self.change_raft(ChangeMembers::AddVoterIds(BTreeSet::new())).await,
            Step::Record => {
                let founders = self.members.founders().iter().map(new_member).collect();
                self.propose_change(MembershipBody::Record(founders)).await
            }
            Step::TakeOut(node_id) => {
                let nodes = BTreeSet::from([node_id]);
                let votes = self.voters().contains(&node_id);
                let change = if votes { ChangeMembers::RemoveVoters(nodes) } else { ChangeMembers::RemoveNodes(nodes) };
                let done = self.change_raft(change).await;
                if done {
                    tracing::info!(node_id, region = ?self.region_of(node_id), "a former member no longer counts");
                }
                done
            }
            Step::HandOver(successors) => {
                self.hand_over(successors).await;
                false
            }
            Step::Release { node_id, keys } => {
                tracing::info!(node_id, keys = keys.len(), "ending replicas in a Region that is being removed");
                self.propose_change(MembershipBody::ReleaseReplicas { node_id, keys }).await
            }
            Step::Remove(node_id) => {
                let done = self.propose_change(MembershipBody::FinishRemoval { node_id }).await;
                if done {
                    tracing::info!(node_id, region = ?self.region_of(node_id), "a Region was removed");
                }
                done
            }
            Step::Follow(node_id, node) => {
                tracing::info!(node_id, region = node.region, "a new member follows the control log");
                self.change_raft(ChangeMembers::AddNodes(BTreeMap::from([(node_id, node)]))).await
            }
            Step::Vote(node_id) => {
                let done = self.change_raft(ChangeMembers::AddVoterIds(BTreeSet::from([node_id]))).await;
                if done {
                    tracing::info!(node_id, region = ?self.region_of(node_id), "a new member has caught up and votes");
                }
                done
            }
            Step::Wait => false,
        }
    }

    async fn propose_change(&self, body: MembershipBody) -> bool {
        match self.propose(ControlBody::Membership(body)).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => true,
            Ok(outcome) => {
                tracing::warn!(?outcome, "a change of the members was refused; it will be compared again");
                false
            }
            Err(error) => {
                tracing::debug!(%error, "a change of the members could not be made yet");
                false
            }
        }
    }

    /// Changes Raft's membership. A change that is interrupted is completed by a later pass.
    async fn change_raft(&self, change: ChangeMembers<u64, MemberNode>) -> bool {
        let changing = self.raft.change_membership(change, false);
        match tokio::time::timeout(self.config.propose_deadline(), changing).await {
            Ok(Ok(_response)) => true,
            Ok(Err(error)) => {
                tracing::debug!(%error, "Raft's membership could not be changed yet");
                false
            }
            Err(_elapsed) => {
                tracing::warn!("a change of Raft's membership was not committed within the deadline");
                false
            }
        }
    }

    /// Hands leadership to the successor with the most entries, and waits for its election.
    async fn hand_over(&self, successors: Vec<u64>) {
        let next = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let confirmed = |voter: &u64| now.replication.as_ref().and_then(|all| *all.get(voter)?);
            successors.into_iter().max_by_key(confirmed)
        };
        let Some(next) = next else { return };
        tracing::info!(to = ?self.region_of(next), "this leader was removed from the cluster and hands over");
        if let Err(fatal) = self.raft.trigger().transfer_leader(next).await {
            tracing::debug!(%fatal, "the control log has stopped before leadership was handed over");
        }
        tokio::time::sleep(Duration::from_millis(self.config.election_max_ms)).await;
    }
}

fn new_member(member: &Member) -> NewMember {
    NewMember {
        node_id: member.node_id,
        region: member.region.clone(),
        address: member.address.clone(),
        witness: member.role == RegionRole::Witness,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemberStanding::{Leaving, Lost, Present, Removed};
    use kms_core::control::ControlChange;
    use kms_types::{RegionName, Timestamp};

    /// Members that have caught up, or that know of their removal. All others from 1 to 4 answer too.
    struct Ready(&'static [u64]);

    impl Others for Ready {
        fn knows_its_removal(&self, node_id: u64) -> bool {
            self.0.contains(&node_id)
        }

        fn may_vote(&self, node_id: u64) -> bool {
            self.0.contains(&node_id)
        }

        fn answers(&self, node_id: u64) -> bool {
            node_id <= 4
        }
    }

    fn region(node_id: u64) -> RegionName {
        RegionName::parse(&format!("us-east-{node_id}")).unwrap()
    }

    fn state(members: &[(u64, MemberStanding)]) -> ControlState {
        let mut state = ControlState::default();
        state.absorb(&ControlChange::PutFormatLevel(kms_core::control::FormatLevel::LATEST));
        for (node_id, standing) in members {
            let node =
                NewMember { node_id: *node_id, region: region(*node_id), address: "host:1".to_owned(), witness: false };
            let entry = MemberEntry { node, standing: *standing, since: Timestamp::from_millis(1) };
            state.absorb(&ControlChange::PutMember(Arc::new(entry)));
        }
        state
    }

    /// Returns a membership with these sets of voters and these learners.
    fn raft(voters: &[&[u64]], learners: &[u64]) -> Membership {
        let node = |node_id: &u64| (*node_id, MemberNode { region: region(*node_id).to_string() });
        let nodes: BTreeMap<u64, MemberNode> = voters.iter().copied().flatten().chain(learners).map(node).collect();
        Membership::new(voters.iter().map(|set| set.iter().copied().collect()).collect(), nodes).unwrap()
    }

    #[test]
    fn a_new_member_follows_and_votes_once_it_has_caught_up() {
        let state = state(&[(1, Present), (2, Present), (3, Present)]);
        let follow = Step::Follow(3, MemberNode { region: region(3).to_string() });
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(follow));
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2]], &[3]), &Ready(&[])), Some(Step::Wait));
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2]], &[3]), &Ready(&[3])), Some(Step::Vote(3)));
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2], &[1, 2, 3]], &[]), &Ready(&[])), Some(Step::Complete));
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2, 3]], &[]), &Ready(&[])), None);
    }

    #[test]
    fn a_removed_member_is_taken_out_before_a_new_one_votes() {
        let replaced = state(&[(1, Present), (2, Present), (3, Removed), (4, Present)]);
        let voters = raft(&[&[1, 2, 3]], &[4]);
        assert_eq!(next_step(1, &replaced, &voters, &Ready(&[3, 4])), Some(Step::TakeOut(3)));
        assert_eq!(next_step(1, &replaced, &voters, &Ready(&[4])), Some(Step::Vote(4)));
        let lost = state(&[(1, Present), (2, Lost)]);
        assert_eq!(next_step(1, &lost, &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(Step::Wait));
        assert_eq!(next_step(1, &lost, &raft(&[&[1]], &[2]), &Ready(&[2])), Some(Step::TakeOut(2)));
        assert_eq!(next_step(1, &lost, &raft(&[&[1]], &[]), &Ready(&[])), None);
    }

    #[test]
    fn a_replaced_node_is_taken_out_without_knowing_it() {
        let mut state = state(&[(1, Present), (2, Present), (9, Removed)]);
        let node = NewMember { node_id: 4, region: region(9), address: "host:1".to_owned(), witness: false };
        let entry = MemberEntry { node, standing: Present, since: Timestamp::from_millis(1) };
        state.absorb(&ControlChange::PutMember(Arc::new(entry)));
        assert_eq!(next_step(1, &state, &raft(&[&[1, 2, 9]], &[4]), &Ready(&[4])), Some(Step::TakeOut(9)));
    }

    #[test]
    fn a_former_member_votes_for_as_long_as_the_others_need_it() {
        // Member 9 does not answer, so 1 alone would be no majority.
        let replaced = state(&[(1, Present), (2, Removed), (3, Present), (9, Present)]);
        assert_eq!(next_step(1, &replaced, &raft(&[&[1, 2, 9]], &[3]), &Ready(&[2])), Some(Step::Wait));
        assert_eq!(next_step(1, &replaced, &raft(&[&[1, 2, 9]], &[3]), &Ready(&[2, 3])), Some(Step::Vote(3)));
        assert_eq!(next_step(1, &replaced, &raft(&[&[1, 2, 3, 9]], &[]), &Ready(&[2])), Some(Step::TakeOut(2)));
    }

    #[test]
    fn a_member_leaves_after_its_keys() {
        let leaving = state(&[(1, Present), (2, Leaving)]);
        assert_eq!(next_step(1, &leaving, &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(Step::Remove(2)));
    }

    #[test]
    fn a_removed_leader_hands_over_as_soon_as_another_member_votes() {
        let removed = state(&[(1, Removed), (2, Present)]);
        assert_eq!(next_step(1, &removed, &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(Step::HandOver(vec![2])));
        assert_eq!(next_step(1, &removed, &raft(&[&[1]], &[2]), &Ready(&[2])), Some(Step::Vote(2)));
    }

    /// A removed member can win an election. The others have not answered its heartbeats at first, and never probe it.
    #[test]
    fn a_removed_leader_waits_for_a_member_that_answers_its_heartbeats() {
        let unanswered = state(&[(1, Removed), (9, Present)]);
        assert_eq!(next_step(1, &unanswered, &raft(&[&[1, 9]], &[]), &Ready(&[])), Some(Step::Wait));
        let answered = state(&[(1, Removed), (2, Removed), (3, Present), (9, Present)]);
        assert_eq!(next_step(1, &answered, &raft(&[&[1, 2, 3, 9]], &[]), &Ready(&[])), Some(Step::HandOver(vec![3])));
    }

    #[test]
    fn the_founders_are_recorded_once_the_format_allows_it() {
        assert_eq!(next_step(1, &state(&[]), &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(Step::Record));
        let earlier = ControlState::default();
        assert_eq!(next_step(1, &earlier, &raft(&[&[1, 2]], &[]), &Ready(&[])), Some(Step::Wait));
    }
}
