//! The members of the cluster, as this node knows them now.
//!
//! The table in the control state counts. Two cases need more:
//!
//! - A node that joins applies the log from its beginning, where the table names earlier members. Its configuration
//!   counts until the table names the node itself.
//! - A node that was away may have missed changes of the members, and would refuse a leader that it does not know. The
//!   probes of other members therefore report the present members to it. The report counts until this node has applied
//!   the entries that the report includes.

use crate::config::{ControlConfig, Member};
use crate::ports::ControlObserver;
use kms_core::control::{ControlChange, ControlEffect, ControlState, MemberEntry, RegionRole};
use kms_proto::peer::v1 as pb;
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// How far a node has applied the log. A new group that was formed after the loss of a majority is ahead of the old
/// one, whatever their indices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    pub(crate) group_epoch: u64,
    pub(crate) applied: u64,
}

#[derive(Debug)]
pub(crate) struct Members {
    own: u64,
    known: Mutex<Known>,
    view: watch::Sender<Arc<View>>,
}

#[derive(Debug, Default)]
struct Known {
    /// The members in the configuration, or those with which an operator has ordered a new bootstrap.
    configured: Vec<Member>,
    /// The table in the control state.
    table: BTreeMap<u64, Arc<MemberEntry>>,
    progress: Progress,
    /// Index of the entry that last changed the table.
    changed: u64,
    /// What the member with the greatest progress has reported.
    reported: Option<(Progress, Vec<Member>)>,
    /// The number of that member.
    reporter: u64,
}

/// The members at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    members: BTreeMap<u64, Member>,
    /// Other nodes that this node knows, most of them former members.
    others: BTreeMap<u64, Member>,
    /// Index of the entry that last changed the table.
    changed: u64,
}

impl Members {
    pub(crate) fn new(config: &ControlConfig) -> Arc<Self> {
        let known = Known { configured: config.members.clone(), ..Known::default() };
        let members = Self { own: config.node_id, known: Mutex::new(known), view: watch::Sender::default() };
        members.publish(&members.lock());
        Arc::new(members)
    }

    /// Returns an observer that updates the members before it passes each change on.
    pub(crate) fn observe(self: &Arc<Self>, next: Arc<dyn ControlObserver>) -> Arc<dyn ControlObserver> {
        Arc::new(Followed { members: Arc::clone(self), next })
    }

    /// Returns the members with which this node would bootstrap a cluster.
    pub(crate) fn founders(&self) -> Vec<Member> {
        self.lock().configured.clone()
    }

    /// Replaces the members of the configuration until this node ends.
    pub(crate) fn set_founders(&self, founders: Vec<Member>) {
        let mut known = self.lock();
        known.configured = founders;
        self.publish(&known);
    }

    /// Returns the members now.
    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    /// Returns a receiver that is notified of each change of the table or of the members.
    pub(crate) fn follow(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }

    /// Returns the other members.
    pub(crate) fn peers(&self) -> Vec<Member> {
        self.view().members.values().filter(|member| member.node_id != self.own).cloned().collect()
    }

    /// Returns the other member that serves a Region.
    pub(crate) fn peer_in(&self, region: &RegionName) -> Option<Member> {
        self.view().members.values().find(|member| member.region == *region && member.node_id != self.own).cloned()
    }

    /// Returns how far this node has applied the log.
    pub(crate) fn progress(&self) -> Progress {
        self.lock().progress
    }

    /// Returns whether a node of this Region was a member and no longer is.
    pub(crate) fn is_former(&self, node_id: u64, region: &RegionName) -> bool {
        let known = self.lock();
        let entry = known.table.get(&node_id).filter(|entry| entry.node.region == *region);
        entry.is_some_and(|entry| !entry.standing.takes_part())
    }

    /// Returns the present members for a node that has not applied their latest change; nothing for others.
    pub(crate) fn report_for(&self, receiver: Progress) -> Vec<pb::Member> {
        let known = self.lock();
        if receiver >= (Progress { applied: known.changed, ..known.progress }) {
            return Vec::new();
        }
        known.present().map(|member| member_to_pb(&member)).collect()
    }

    /// Takes the members that another member reports, unless this node or an earlier report is ahead of it. A report
    /// that is malformed or does not name this node is ignored. A member whose log has gone back withdraws its report.
    pub(crate) fn take_report(&self, from: u64, progress: Progress, members: &[pb::Member]) {
        let mut known = self.lock();
        if known.reporter == from && known.reported.take_if(|(reported, _)| progress < *reported).is_some() {
            self.publish(&known);
        }
        let Some(members) = members.iter().map(member_from_pb).collect::<Option<Vec<_>>>() else { return };
        if !members.iter().any(|member| member.node_id == self.own) {
            return;
        }
        let earlier = known.reported.as_ref().map(|(progress, _)| *progress);
        if progress > known.progress && Some(progress) > earlier {
            (known.reported, known.reporter) = (Some((progress, members)), from);
            self.publish(&known);
        }
    }

    fn applied(&self, index: u64, changes: &[ControlChange]) {
        let mut known = self.lock();
        known.progress.applied = index;
        let caught_up = known.forget_report();
        let mut changed = false;
        for change in changes {
            if let ControlChange::PutMember(entry) = change {
                known.table.insert(entry.node.node_id, Arc::clone(entry));
                changed = true;
            } else if let ControlChange::PutGroupEpoch(epoch) = change {
                known.progress.group_epoch = *epoch;
                changed = true;
            }
        }
        if changed {
            known.changed = index;
        }
        if changed || caught_up {
            self.publish(&known);
        }
    }

    fn replaced(&self, index: u64, state: &ControlState) {
        let mut known = self.lock();
        known.table = state.members().map(|entry| (entry.node.node_id, Arc::clone(entry))).collect();
        known.progress = Progress { group_epoch: state.group_epoch(), applied: index };
        known.changed = index;
        known.forget_report();
        self.publish(&known);
    }

    fn publish(&self, known: &Known) {
        let members: BTreeMap<u64, Member> = match &known.reported {
            Some((_, members)) => by_number(members.iter().cloned()),
            None if known.table.contains_key(&self.own) => by_number(known.present()),
            None => by_number(known.configured.iter().cloned()),
        };
        // The table's address of a node takes precedence.
        let others = known.configured.iter().cloned().chain(known.table.values().map(|entry| member_of(entry)));
        let others = by_number(others.filter(|other| !members.contains_key(&other.node_id)));
        let view = View { members, others, changed: known.changed };
        self.view.send_if_modified(|current| {
            let differs = **current != view;
            if differs {
                *current = Arc::new(view);
            }
            differs
        });
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    /// Returns the members that the table names.
    fn present(&self) -> impl Iterator<Item = Member> {
        self.table.values().filter(|entry| entry.standing.takes_part()).map(|entry| member_of(entry))
    }

    /// Drops the report once this node has applied what it includes. Returns whether it did.
    fn forget_report(&mut self) -> bool {
        let progress = self.progress;
        self.reported.take_if(|(reported, _)| *reported <= progress).is_some()
    }
}

impl View {
    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn get(&self, node_id: u64) -> Option<&Member> {
        self.members.get(&node_id)
    }

    /// Returns a node, whether it is a member or was one.
    pub(crate) fn find(&self, node_id: u64) -> Option<&Member> {
        self.members.get(&node_id).or_else(|| self.others.get(&node_id))
    }

    /// Returns the numbers of all members.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.members.keys().copied()
    }
}

fn by_number(members: impl Iterator<Item = Member>) -> BTreeMap<u64, Member> {
    members.map(|member| (member.node_id, member)).collect()
}

fn member_of(entry: &MemberEntry) -> Member {
    Member {
        node_id: entry.node.node_id,
        region: entry.node.region.clone(),
        address: entry.node.address.clone(),
        role: role(entry.node.witness),
    }
}

fn member_to_pb(member: &Member) -> pb::Member {
    pb::Member {
        node_id: member.node_id,
        region: member.region.to_string(),
        address: member.address.clone(),
        witness: member.role == RegionRole::Witness,
    }
}

fn member_from_pb(member: &pb::Member) -> Option<Member> {
    let region = RegionName::parse(&member.region).ok()?;
    Some(Member { node_id: member.node_id, region, address: member.address.clone(), role: role(member.witness) })
}

const fn role(witness: bool) -> RegionRole {
    if witness { RegionRole::Witness } else { RegionRole::Full }
}

/// Updates the members first, so that they are up to date when the next observer reports a change.
#[derive(Debug)]
struct Followed {
    members: Arc<Members>,
    next: Arc<dyn ControlObserver>,
}

impl ControlObserver for Followed {
    fn applied(&self, index: u64, changes: &[ControlChange], effects: &[ControlEffect]) {
        self.members.applied(index, changes);
        self.next.applied(index, changes, effects);
    }

    fn replaced(&self, index: u64, state: &ControlState) {
        self.members.replaced(index, state);
        self.next.replaced(index, state);
    }

    fn diverged(&self, has_diverged: bool) {
        self.next.diverged(has_diverged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::control::{MemberStanding, NewMember};
    use kms_types::{ClusterId, Timestamp};

    const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

    fn region(index: usize) -> RegionName {
        RegionName::parse(REGIONS[index]).unwrap()
    }

    fn member(node_id: u64, index: usize) -> Member {
        Member { node_id, region: region(index), address: format!("node-{node_id}"), role: RegionRole::Full }
    }

    fn put(node_id: u64, index: usize, standing: MemberStanding) -> ControlChange {
        let Member { region, address, .. } = member(node_id, index);
        let node = NewMember { node_id, region, address, witness: false };
        ControlChange::PutMember(Arc::new(MemberEntry { node, standing, since: Timestamp::from_millis(1) }))
    }

    /// Returns node `own`, whose configuration names two members and itself.
    fn node(own: u64) -> Arc<Members> {
        let members = vec![member(1, 0), member(2, 1), member(own, 2)];
        Members::new(&ControlConfig::new(ClusterId::parse("test").unwrap(), region(2), own, members, false))
    }

    fn numbers(members: &Members) -> Vec<u64> {
        members.view().numbers().collect()
    }

    #[test]
    fn the_configuration_counts_until_the_table_names_this_node() {
        let members = node(9);
        members.applied(1, &[put(4, 0, MemberStanding::Present), put(5, 1, MemberStanding::Present)]);
        assert_eq!(numbers(&members), [1, 2, 9]);
        members.applied(2, &[put(9, 2, MemberStanding::Present)]);
        assert_eq!(numbers(&members), [4, 5, 9]);
        assert_eq!(members.peer_in(&region(0)), Some(member(4, 0)));
        assert_eq!(members.peer_in(&region(2)), None, "a node is not its own peer");
    }

    #[test]
    fn a_former_member_stays_known_by_its_number() {
        let members = node(3);
        let present = [1, 2, 3].map(|id| put(id, usize::try_from(id).unwrap() - 1, MemberStanding::Present));
        members.applied(1, &present);
        members.applied(2, &[put(1, 0, MemberStanding::Removed), put(4, 0, MemberStanding::Present)]);
        assert_eq!(members.peer_in(&region(0)), Some(member(4, 0)));
        assert!(
            members.is_former(1, &region(0)) && !members.is_former(1, &region(1)) && !members.is_former(2, &region(1))
        );
        assert_eq!((members.view().get(1), members.view().find(1)), (None, Some(&member(1, 0))));
    }

    #[test]
    fn a_report_ends_when_the_log_of_its_sender_goes_back() {
        let members = node(3);
        let at = |applied| Progress { group_epoch: 0, applied };
        members.take_report(2, at(90), &[member(2, 1), member(3, 2), member(4, 0)].map(|it| member_to_pb(&it)));
        members.take_report(1, at(50), &[]);
        assert_eq!(numbers(&members), [2, 3, 4]);
        members.take_report(2, at(50), &[]);
        assert_eq!(numbers(&members), [1, 2, 3]);
    }

    #[test]
    fn a_node_that_was_away_learns_of_new_members_before_it_has_their_entries() {
        let (present, away) = (node(3), node(3));
        let founders = [1, 2, 3].map(|id| put(id, usize::try_from(id).unwrap() - 1, MemberStanding::Present));
        for members in [&present, &away] {
            members.applied(1, &founders);
        }
        present.applied(7, &[put(1, 0, MemberStanding::Removed), put(4, 0, MemberStanding::Present)]);
        present.applied(8, &[]);
        let report = present.report_for(away.progress());
        away.take_report(2, present.progress(), &report);
        assert_eq!(numbers(&away), [2, 3, 4]);
        away.take_report(1, Progress { group_epoch: 0, applied: 5 }, &[member_to_pb(&member(3, 2))]);
        assert_eq!(numbers(&away), [2, 3, 4], "an earlier report");
        away.take_report(1, Progress { group_epoch: 1, applied: 9 }, &[member_to_pb(&member(4, 0))]);
        assert_eq!(numbers(&away), [2, 3, 4], "a report that does not name this node");
        // An entry before the report changes nothing, and from then on this node's own table counts.
        away.applied(7, &[put(1, 0, MemberStanding::Removed), put(5, 0, MemberStanding::Present)]);
        assert_eq!(numbers(&away), [2, 3, 4]);
        away.applied(8, &[]);
        assert_eq!(numbers(&away), [2, 3, 5]);
        assert_eq!(present.report_for(away.progress()), Vec::new(), "nothing is news to it");
    }
}
