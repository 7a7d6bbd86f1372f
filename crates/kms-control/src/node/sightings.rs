//! The furthest positions that this node has seen of the others. They reveal a store that was replaced by an older one.
//!
//! Each answer to a probe has the member's position, and replication shows it to the leader sooner. The furthest is
//! stored every few seconds at most, without a barrier of its own.

use super::Inner;
use super::standing::Floor;
use crate::ControlError;
use crate::log_store::{LogStore, Position, further};
use crate::members::Progress;
use crate::types::{LogId, Vote};
use kms_core::recovery::survivors::witnesses_needed;
use kms_proto::peer::v1 as pb;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Shortest time between two writes of one member's position.
const KEEP_PAUSE: Duration = Duration::from_secs(2);

/// The positions of the other members.
#[derive(Debug, Default)]
pub(crate) struct Sightings {
    members: Mutex<BTreeMap<u64, Sighting>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sighting {
    furthest: Option<Position>,
    /// The stored position and when it was stored.
    kept: Option<(Position, Instant)>,
    /// Its latest answer since this node started, if it votes and its store was not in doubt then.
    undoubted: Option<Position>,
    /// Number of voters that it reported.
    voters: usize,
    /// How far it had applied the log.
    progress: Progress,
}

impl Sightings {
    pub(crate) fn load(log: &LogStore) -> Result<Self, ControlError> {
        let now = Instant::now();
        let known = log.seen()?.into_iter().map(|(node_id, position)| {
            (node_id, Sighting { furthest: Some(position), kept: Some((position, now)), ..Sighting::default() })
        });
        Ok(Self { members: Mutex::new(known.collect()) })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Sighting>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Returns a position of this node's log that is on stable storage, and includes every entry that it has acknowledged.
    pub(super) async fn durable_position(&self) -> Result<Option<Position>, ControlError> {
        // openraft counts a vote of term 0 as synced, although it never stores one. A bootstrapping node has such a vote from its
        // first entry until its first election, and its store would seem to be behind what it has reported.
        let synced = self.raft.watch_log_progress().get().filter(|synced| synced.vote.leader_id.term > 0);
        let incarnation = self.log.incarnation()?;
        let synced = synced.map(|synced| Position { incarnation, vote: synced.vote, last: synced.last_log_id });
        let known = further(self.position_at_start, synced);
        if synced.is_none_or(|synced| synced.proven().vote.committed) {
            return Ok(known);
        }
        // After a vote, openraft reports no entry or only those that the new leader has compared. The log may have more.
        let stored = self.log.position()?;
        if stored > known {
            self.log.barrier().await?;
        }
        Ok(further(known, stored))
    }

    /// Records the position that a member reports, and stores it when that is due.
    pub(super) fn sighted(
        &self,
        node_id: u64,
        answer: &pb::ProbeResponse,
        progress: Progress,
    ) -> Result<(), ControlError> {
        let position = answer.position.map(Position::from_pb).transpose()?;
        let votes = answer.voters.contains(&node_id);
        let due = {
            let mut members = self.sightings.lock();
            let sighting = members.entry(node_id).or_default();
            sighting.undoubted = position.filter(|_| votes && !answer.joining);
            (sighting.voters, sighting.progress) = (answer.voters.len(), progress);
            sighting.furthest = further(sighting.furthest, position);
            let due = sighting.furthest.filter(|furthest| {
                sighting.kept.is_none_or(|(kept, at)| kept < *furthest && at.elapsed() >= KEEP_PAUSE)
            });
            if let Some(due) = due {
                sighting.kept = Some((due, Instant::now()));
            }
            due
        };
        due.map_or(Ok(()), |position| self.log.keep_seen(node_id, &position))
    }

    /// Returns how far a member had applied the log at its latest answer since this node started.
    pub(super) fn progress_of(&self, node_id: u64) -> Progress {
        self.sightings.lock().get(&node_id).map_or_else(Progress::default, |sighting| sighting.progress)
    }

    /// Returns the furthest position that this node has ever seen of a member, which that member must still have.
    pub(crate) fn furthest_seen(&self, node_id: u64) -> Option<Position> {
        let seen = self.sightings.lock().get(&node_id).and_then(|sighting| sighting.furthest);
        further(seen, self.replicated_to(node_id, seen.map_or(0, |seen| seen.incarnation)))
    }

    /// Returns the position that a member has acknowledged to this leader.
    fn replicated_to(&self, node_id: u64, incarnation: u64) -> Option<Position> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = (*metrics.replication.as_ref()?.get(&node_id)?)?;
        let leads = metrics.state == ServerState::Leader && metrics.vote.committed;
        acknowledged(incarnation, metrics.vote, last).filter(|_| leads)
    }

    /// Returns what enough members with trusted stores have; see [`Floor`].
    pub(super) fn floor(&self) -> Option<Floor> {
        let members = self.members.view();
        // While the members change, the highest count of voters is the safe one.
        let mut voters = members.len().max(self.voters().len());
        let mut undoubted = Vec::new();
        for (_, sighting) in self.sightings.lock().iter().filter(|(node_id, _)| members.get(**node_id).is_some()) {
            voters = voters.max(sighting.voters);
            undoubted.extend(sighting.undoubted);
        }
        Floor::of(&undoubted, witnesses_needed(voters))
    }
}

/// Returns the position of a member that has the entries of the leader with `vote` up to `last`. Only an entry of that
/// leader proves that the member has stored the vote as committed: earlier entries count as replicated without a call if
/// the member reported them in the election.
fn acknowledged(incarnation: u64, vote: Vote, last: LogId) -> Option<Position> {
    (last.leader_id == vote.leader_id).then_some(Position { incarnation, vote, last: Some(last) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_member_that_has_only_voted_for_the_leader_is_not_behind_what_the_leader_has_seen() {
        let voted = Position { incarnation: 0, vote: Vote::new(5, 2), last: Some(log_id(4, 1, 40)) };
        let seen = |last| acknowledged(0, Vote::new_committed(5, 2), last);
        assert!(seen(log_id(4, 1, 40)) <= Some(voted));
        assert!(seen(log_id(5, 2, 41)) > Some(voted));
    }
}
