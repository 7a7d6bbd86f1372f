//! The control log as the Regions see it: leaders that change, messages that are late, lost or repeated, and proposals
//! whose outcome their Region does not learn.

use super::{Next, Run};
use crate::world::Sent;
use kms_core::control::{ControlBody, ControlOutcome, SharedChange};
use kms_types::{KeyId, RotationType};
use std::time::Duration;

/// How long a Region repeats a proposal.
const DEADLINE: Duration = Duration::from_secs(10);
/// The slowest message, in milliseconds.
const LATENCY_MAX: u64 = 80;
/// The longest election, in milliseconds.
const ELECTION_MAX: u64 = 1_500;

impl Run {
    /// Returns the leader. If the last one has lost its majority, the members elect another after a while.
    pub(super) fn leader(&mut self) -> Option<usize> {
        let leads = |at: &usize| {
            let site = &self.world.sites[*at];
            site.side.is_some() && site.votes && self.world.takes_part(*at) && self.world.has_majority(*at)
        };
        if self.leader.is_some_and(|leader| leads(&leader)) {
            return self.leader;
        }
        let candidates: Vec<usize> = (0..self.world.sites.len()).filter(leads).collect();
        if self.leader.take().is_some() {
            self.election = self.world.now.plus(Duration::from_millis(self.random.between(300, ELECTION_MAX)));
        }
        if self.world.now >= self.election {
            self.leader = self.random.pick(&candidates);
            self.count_if(self.leader.is_some(), "leader elected");
        }
        self.leader
    }

    /// Sends the proposals that are new since the last call.
    pub(super) fn send_new(&mut self) {
        let new: Vec<Sent> =
            self.world.in_flight.iter().filter(|sent| sent.command.proposal_id > self.last_sent).cloned().collect();
        for sent in new {
            let id = sent.command.proposal_id;
            self.last_sent = id;
            self.later(DEADLINE, Next::GiveUp(id));
            if self.random.percent(5) {
                self.count("message repeated");
                self.soon(1, 3_000, Next::Arrive(sent.clone()));
            }
            self.soon(1, LATENCY_MAX, Next::Arrive(sent));
        }
    }

    /// A proposal arrives. The proposer repeats it if there is no leader that can commit it.
    pub(super) fn arrive(&mut self, sent: Sent) -> Result<(), String> {
        let id = sent.command.proposal_id;
        let Some(from) = self.world.sites.iter().position(|site| site.node_id == sent.node_id) else { return Ok(()) };
        let old_leader = self.leader.filter(|leader| self.world.reaches(from, *leader));
        match self.leader().filter(|leader| self.world.reaches(from, *leader)) {
            Some(_) => {
                self.commit(&sent)?;
                if self.random.percent(10) {
                    self.count("answer lost");
                    self.soon(100, 2_000, Next::Arrive(sent));
                } else {
                    self.soon(1, LATENCY_MAX, Next::Answer(id));
                }
                (0..self.world.sites.len()).for_each(|at| self.catch_up(at));
            }
            None if self.world.in_flight.iter().any(|waiting| waiting.command.proposal_id == id) => {
                if old_leader.is_some() && self.random.percent(50) {
                    self.unfinished.push(sent.clone());
                }
                self.soon(50, 1_000, Next::Arrive(sent));
            }
            None => {}
        }
        Ok(())
    }

    /// Commits a command, after some of those that an earlier leader left unfinished.
    pub(super) fn commit(&mut self, sent: &Sent) -> Result<(), String> {
        for earlier in std::mem::take(&mut self.unfinished) {
            if self.random.percent(50) {
                self.count("unfinished command committed");
                self.commit_one(&earlier)?;
            }
        }
        self.commit_one(sent)
    }

    fn commit_one(&mut self, sent: &Sent) -> Result<(), String> {
        let outcome = self.world.commit(sent)?;
        match outcome {
            Some(ControlOutcome::Done) => {
                self.count(SharedChange::of(&sent.command.body).map_or("report committed", SharedChange::as_str));
                self.count_variants(&sent.command.body);
            }
            Some(ControlOutcome::Refused(_)) => self.count("refused"),
            None => self.count("not accepted"),
        }
        self.log.push(self.world.latest.clone());
        self.members_changed();
        self.world.check_changes()
    }

    /// Counts the rarer kinds of a committed command.
    fn count_variants(&mut self, body: &ControlBody) {
        let state = &self.world.latest.state;
        let is_imported = |key_id: &KeyId| state.key_set(key_id).is_some_and(|set| set.is_external());
        let what = match body {
            ControlBody::ActivateMaterial(body) if is_imported(&body.key_id) => "imported material activated",
            ControlBody::ActivateMaterial(body) if !body.without.is_empty() => "material activated without others",
            ControlBody::StageMaterial(body) if body.rotation_type == RotationType::Automatic => "automatic rotation",
            ControlBody::WithdrawImportedMaterial { .. } => "material withdrawn",
            ControlBody::AddReplica(body) => {
                let mut holdings = state.history(&body.key_id).into_iter().flat_map(|history| &history.holdings);
                if !holdings.any(|it| it.region == body.replica && it.ended.is_some()) {
                    return;
                }
                "replica added again"
            }
            _ => return,
        };
        self.count(what);
    }

    /// The leader sends a Region what it lacks, or the first part of that.
    pub(super) fn catch_up(&mut self, at: usize) {
        let Some(leader) = self.leader() else { return };
        if self.world.reaches(leader, at) && !self.world.is_current(at) && self.random.percent(80) {
            let missing = &self.log[self.log.partition_point(|view| view.index <= self.world.sites[at].view.index)..];
            let part = self.random.pick(&missing.iter().collect::<Vec<_>>()).filter(|_| self.random.percent(30));
            let view = part.unwrap_or(&self.world.latest).clone();
            self.soon(1, LATENCY_MAX, Next::Follow(at, view));
        }
    }
}
