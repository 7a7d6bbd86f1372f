//! The runbooks for a cluster without a majority: `meridian recover`, and a new cluster after the loss of all stores.

use super::{Site, View, World};
use kms_core::control::{ControlBody, ControlOutcome, ControlState, MembershipBody};
use kms_core::recovery::copies::Departure;
use kms_core::recovery::survivors::{self, Answer, EntryId, Finding, Unclear};
use std::collections::BTreeSet;

/// What an operator has done about a missing majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// The survivors continue.
    Group,
    /// No store was left, and a new cluster was bootstrapped.
    NewCluster,
}

fn voters(state: &ControlState) -> BTreeSet<u64> {
    state.members().filter(|entry| entry.standing.takes_part()).map(|entry| entry.node.node_id).collect()
}

impl World {
    /// Follows the runbook if no leader can be elected although all living members run and reach each other.
    ///
    /// # Errors
    /// The check that fails.
    pub(crate) fn recover(&mut self) -> Result<Option<Recovery>, String> {
        let living: Vec<usize> = self.members().filter(|at| !self.sites[*at].is_dead).collect();
        if self.with_majority().is_some() || !living.iter().all(|at| self.reaches(living[0], *at)) {
            return Ok(None);
        }
        let reaches: BTreeSet<u64> = living.iter().map(|at| self.sites[*at].node_id).collect();
        let answer = |site: &Site| Answer {
            node_id: site.node_id,
            group_epoch: site.view.state.group_epoch(),
            last: (site.view.index > 0).then_some(EntryId { term: 1, leader: 1, index: site.view.index }),
            voters: voters(&site.view.state),
            reaches: reaches.clone(),
            // A new node trusts its store only after its own entry in the log.
            in_doubt: !(site.votes && voters(&site.view.state).contains(&site.node_id)),
            leads: false,
        };
        let finding = survivors::find(&living.iter().map(|at| answer(&self.sites[*at])).collect::<Vec<_>>());
        self.trace(|_| format!("recover finds {finding:?}"));
        let site_of = |node_id: u64| self.sites.iter().position(|site| site.node_id == node_id).unwrap();
        match finding {
            Ok(Finding::NoMajority { survivors, lost }) => self.regroup(site_of(survivors[0]), &survivors, lost)?,
            Ok(Finding::Majority(survivors)) => {
                let leader = site_of(survivors[0]);
                if voters(&self.sites[leader].view.state) == voters(&self.latest.state) {
                    return Err("way back: recover finds a majority, and no leader can be elected".to_owned());
                }
                // No survivor has the last change of the members, so they elect a leader among the earlier ones.
                self.regroup(leader, &survivors, BTreeSet::new())?;
            }
            Err(Unclear::NoAnswer | Unclear::AllEmpty) => {
                self.found_again();
                return Ok(Some(Recovery::NewCluster));
            }
            Err(unclear @ Unclear::Reached { .. }) => return Err(format!("way back: recover refuses: {unclear:?}")),
        }
        Ok(Some(Recovery::Group))
    }

    /// Puts back the copies of all members but `late`, which is away, and runs `meridian region accept-restored`. Returns
    /// `false` unless those are a majority, and their copies have the present members.
    pub(crate) fn restore_all_but(&mut self, late: usize) -> bool {
        let others: Vec<usize> = self.members().filter(|at| *at != late).collect();
        let has_copy = |at: &usize| {
            let copy = self.sites[*at].copy.as_ref();
            copy.is_some_and(|copy| copy.is_copy && copy.view.state.members().eq(self.latest.state.members()))
        };
        if others.len() < 2 || !others.iter().all(has_copy) {
            return false;
        }
        for at in others.iter().copied() {
            self.put_copy_back(at);
            self.sites[at].side = Some(0);
        }
        let leader = others.iter().copied().max_by_key(|at| self.sites[*at].view.index).unwrap();
        self.in_flight.clear();
        self.damage(&Vec::from_iter(0..self.sites.len()), |world| world.go_back_to(leader));
        self.propose(leader, self.latest.state.identities().revision().unwrap().end_epoch());
        let recorded = self.in_flight.remove(0);
        if let Err(why) = self.commit(&recorded) {
            self.fail(why);
        }
        // It may have destroyed a replica that the control log names again.
        self.sites[late].hurt = true;
        let latest = self.latest.clone();
        others.into_iter().for_each(|at| self.follow(at, &latest));
        true
    }

    /// Continues the control log from the state of one node.
    fn go_back_to(&mut self, leader: usize) {
        self.latest = View { index: self.latest.index + 1, ..self.sites[leader].view.clone() };
        self.went_back_at = self.latest.index;
        // A copy may have entries that the new group lacks.
        self.sites.iter_mut().for_each(|site| site.copy = None);
    }

    /// Continues from the log of one survivor. What it does not have is lost.
    fn regroup(&mut self, leader: usize, survivors: &[u64], lost: BTreeSet<u64>) -> Result<(), String> {
        let all: Vec<usize> = (0..self.sites.len()).collect();
        self.in_flight.clear();
        self.damage(&all, |world| {
            world.go_back_to(leader);
            for at in all.iter().copied() {
                if !survivors.contains(&world.sites[at].node_id) {
                    world.end_node(at);
                    let member = world.latest.state.member_of(&world.sites[at].region);
                    (world.sites[at].node_id, world.sites[at].is_dead) = (member.map_or(0, |it| it.node.node_id), true);
                }
            }
        });
        // The leader fills the others before it serves.
        let latest = self.latest.clone();
        for at in all.iter().copied().filter(|at| !self.sites[*at].is_dead).collect::<Vec<_>>() {
            self.follow(at, &latest);
        }
        if lost.is_empty() {
            return Ok(());
        }
        let departing: Vec<usize> = all.into_iter().filter(|at| lost.contains(&self.sites[*at].node_id)).collect();
        self.plan(&self.survey(leader), &departing, Departure::DiskAndRootKey);
        self.lost_nodes.extend(&lost);
        let expected_epoch = self.latest.state.group_epoch();
        self.propose(leader, ControlBody::Membership(MembershipBody::DeclareLost { nodes: lost, expected_epoch }));
        let declared = self.in_flight.remove(0);
        match self.commit(&declared)? {
            Some(ControlOutcome::Done) => Ok(()),
            other => Err(format!("way back: the survivors cannot form a group: {other:?}")),
        }
    }

    /// Bootstraps a new cluster of all Regions, with new root keys.
    fn found_again(&mut self) {
        let all: Vec<usize> = (0..self.sites.len()).collect();
        self.in_flight.clear();
        self.damage(&all, |world| {
            for at in all.iter().copied() {
                world.sites[at].root = world.draw();
            }
            world.found_with(all.len());
        });
    }
}
