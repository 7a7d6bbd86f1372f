//! This node's part in elections.
//!
//! A voter must still have the votes and entries that it has acknowledged. This node distrusts its store when the disk
//! is new, when the marker beside the store reveals a copy, when another member has seen a further position of this
//! node's log, when its control state is not the majority's, and when it has applied an entry that the leader lacks.

use super::{ControlNode, Inner};
use crate::ControlError;
use crate::log_store::{Position, further};
use crate::types::{LogId, TypeConfig, Vote};
use kms_service::ControlLogError;
use openraft::raft::VoteRequest;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use tokio::sync::watch;

/// Why a node takes no part in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Its disk is new.
    NewDisk,
    /// Its store is an older copy, or may be one.
    OlderStore,
    /// Its control state differs from the one that a majority of the members has.
    StateDiffers,
    /// It has applied an entry that the leader lacks.
    Diverged,
}

impl Doubt {
    /// Returns a short name for status and metrics. It never changes.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NewDisk => "new-disk",
            Self::OlderStore => "older-store",
            Self::StateDiffers => "state-differs",
            Self::Diverged => "diverged",
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewDisk => "its disk is new, and no leader has brought it up to date yet",
            Self::OlderStore => "its store may be rolled back, and no leader has brought it up to date yet",
            Self::StateDiffers => "its control state differs from the majority's and has not been replaced yet",
            Self::Diverged => {
                "it has applied changes that the leader lacks, and refuses requests until it has the leader's state"
            }
        })
    }
}

/// A node's part in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It has just started and asks the others for the furthest position that they have seen of its log.
    Asking,
    /// It votes and stands for election.
    Member,
    /// It does neither until a leader has filled it.
    Doubtful(Doubt),
}

impl Standing {
    pub(crate) const fn doubt(self) -> Option<Doubt> {
        match self {
            Self::Asking | Self::Member => None,
            Self::Doubtful(doubt) => Some(doubt),
        }
    }
}

/// The standing of this node, and what it waits for while its store is in doubt.
#[derive(Debug)]
pub(crate) struct Joining {
    standing: watch::Sender<Standing>,
    /// Index that was committed when a leader first called this node after its store came into doubt.
    pub(crate) target: watch::Sender<Option<u64>>,
    /// The furthest position that any other member has seen of this node's log.
    seen: Mutex<Option<Position>>,
}

impl Joining {
    pub(crate) fn new(standing: Standing) -> Self {
        Self { standing: watch::Sender::new(standing), target: watch::Sender::default(), seen: Mutex::default() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.standing() == Standing::Member
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.borrow()
    }

    pub(crate) fn follow(&self) -> watch::Receiver<Standing> {
        self.standing.subscribe()
    }

    /// Changes the standing, unless the log has diverged. Returns whether it did.
    pub(super) fn set(&self, standing: Standing) -> bool {
        self.standing.send_if_modified(|now| {
            let may_change = now.doubt() != Some(Doubt::Diverged);
            if may_change {
                *now = standing;
            }
            may_change
        })
    }

    /// Records that the log has diverged. Returns whether that is news.
    pub(super) fn diverge(&self) -> bool {
        self.set(Standing::Doubtful(Doubt::Diverged))
    }

    /// Records that the log was replaced with the leader's snapshot. The leader fills it like an older one.
    pub(super) fn rewound(&self) {
        self.target.send_replace(None);
        self.standing.send_replace(Standing::Doubtful(Doubt::OlderStore));
    }

    /// Trusts the store after the questions at the start, unless an answer has raised a doubt.
    pub(super) fn no_evidence(&self) -> bool {
        self.standing.send_if_modified(|standing| {
            let asking = *standing == Standing::Asking;
            if asking {
                *standing = Standing::Member;
            }
            asking
        })
    }

    /// Returns the furthest position that any other member has reported of this node's log.
    pub(super) fn seen(&self) -> Option<Position> {
        *self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The latest vote and entry of enough members with trusted stores that nothing acknowledged can be missing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Floor {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
}

impl Floor {
    /// Computes the floor from the positions of the members that answered; `None` when the remaining ones could be a
    /// majority.
    pub(crate) fn of(answered: &[Position], needed: usize) -> Option<Self> {
        let first = answered.first().filter(|_| answered.len() >= needed)?;
        let floor = Self { vote: first.vote, last: first.last };
        Some(answered.iter().fold(floor, |floor, position| Self {
            vote: if floor.vote < position.vote { position.vote } else { floor.vote },
            last: floor.last.max(position.last),
        }))
    }

    /// Returns whether a candidate has everything that this node may have lost.
    fn admits(&self, ballot: &VoteRequest<TypeConfig>) -> bool {
        ballot.vote >= self.vote && ballot.last_log_id >= self.last
    }
}

impl Inner {
    /// Decides whether this node may vote for a candidate. After a start it waits until the others have been asked.
    pub(crate) async fn may_vote(&self, ballot: &VoteRequest<TypeConfig>) -> Result<(), Doubt> {
        let mut standing = self.joining.follow();
        let settled = standing.wait_for(|standing| *standing != Standing::Asking);
        let settled = tokio::time::timeout(self.config.call_deadline(), settled).await;
        match settled.map(|standing| standing.map(|standing| *standing)) {
            Ok(Ok(Standing::Member)) => Ok(()),
            Ok(Ok(Standing::Doubtful(doubt @ (Doubt::NewDisk | Doubt::OlderStore)))) => {
                if self.floor().is_some_and(|floor| floor.admits(ballot)) { Ok(()) } else { Err(doubt) }
            }
            Ok(Ok(Standing::Doubtful(doubt @ (Doubt::StateDiffers | Doubt::Diverged)))) => Err(doubt),
            Ok(Ok(Standing::Asking) | Err(_)) | Err(_) => Err(Doubt::OlderStore),
        }
    }

    /// Refuses shared changes and reads while the control state differs from the majority's or the leader's. The caller
    /// may repeat them.
    pub(super) fn check_state(&self) -> Result<(), ControlLogError> {
        match self.joining.standing() {
            Standing::Doubtful(Doubt::StateDiffers | Doubt::Diverged) => {
                Err(ControlLogError::NoMajority { sent: false })
            }
            Standing::Asking | Standing::Member | Standing::Doubtful(Doubt::NewDisk | Doubt::OlderStore) => Ok(()),
        }
    }

    /// Compares this node's log with the furthest position that another member has seen of it. A log that is behind was
    /// replaced by an older one.
    pub(crate) async fn compare_with_sighting(&self, seen: Option<Position>) -> Result<(), ControlError> {
        let Some(seen) = seen else { return Ok(()) };
        {
            let mut furthest = self.joining.seen.lock().unwrap_or_else(PoisonError::into_inner);
            *furthest = further(*furthest, Some(seen));
        }
        // Read after the other member's answer, so that a log that has grown since is never behind it. This node also
        // reports its position at the start, which may include entries that the leader has removed since.
        let own = further(self.log.position()?, self.position_at_start);
        // Earlier versions also report positions that no store has had: unproven ones, and votes of term 0.
        if own < Some(seen.proven()) && seen.vote.leader_id.term > 0 && self.joining.standing().doubt().is_none() {
            self.log.set_copy(true)?;
            tracing::error!(
                ?seen,
                "another Region has seen this node's log further than it is: the store was rolled back. \
                 This Region gives no vote and refuses users of the directory until a leader has filled it"
            );
            self.doubt(Doubt::OlderStore).await;
        }
        Ok(())
    }

    /// Begins an incarnation after all earlier ones, including those that only an unreachable member has seen.
    pub(super) fn begin_incarnation(&self) -> Result<(), ControlError> {
        let seen = self.joining.seen().map_or(0, |seen| seen.incarnation);
        let now = self.ports.clock.now().millis();
        self.log.begin_incarnation(self.log.incarnation()?.max(seen).saturating_add(1).max(now))
    }

    /// Raises the term to the seconds since 1970, which elections never reach. A member that returns with terms from
    /// after the copies could otherwise win an election, and undo what the accepted stores have committed since.
    async fn skip_lost_terms(&self) -> Result<(), ControlError> {
        let term = self.ports.clock.now().millis() / 1_000;
        let last = self.log.position()?.and_then(|position| position.last);
        // No node has the number 0. openraft refuses the vote if the term is higher already, or a leader is alive.
        let voted = self.raft.vote(VoteRequest::new(Vote::new(term, 0), last)).await;
        voted.map(drop).map_err(|error| ControlError::Raft(error.to_string()))
    }

    /// Lets this node stand for election, unless its store has come into doubt meanwhile.
    pub(super) fn stand_as_member(&self) {
        self.raft.runtime_config().elect(true);
        if !self.joining.is_done() {
            self.raft.runtime_config().elect(false);
        }
    }

    /// Takes this node out of elections, also after a restart, until it has been filled.
    pub(crate) async fn doubt(&self, doubt: Doubt) {
        self.joining.target.send_replace(None);
        self.joining.set(Standing::Doubtful(doubt));
        self.raft.runtime_config().elect(false);
        let kept = match self.log.forget_joined() {
            Ok(()) => self.log.barrier().await,
            Err(error) => Err(error),
        };
        if let Err(error) = kept {
            tracing::error!(%error, "the doubt about this node's store could not be stored");
        }
    }
}

impl ControlNode {
    /// Returns once this node has asked the other members about its store after its start.
    pub async fn asked(&self) {
        // Fails only when the node is gone.
        let _asked = self.inner.joining.follow().wait_for(|standing| *standing != Standing::Asking).await.is_ok();
    }

    /// Returns whether the store was found to be a copy. The evidence lasts until [`Self::forget_copy`], because a leader
    /// brings only the control log up to date.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub fn is_copy(&self) -> Result<bool, ControlError> {
        self.inner.log.is_copy()
    }

    /// Removes the evidence of a copy, once the Region has corrected its own data.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub async fn forget_copy(&self) -> Result<(), ControlError> {
        self.inner.log.set_copy(false)?;
        self.inner.log.barrier().await
    }

    /// Trusts this node's store although it may lack what this node has acknowledged. Use it only when a majority of
    /// the cluster was restored from copies: changes acknowledged after the copies are lost. Returns whether the store
    /// was in doubt.
    ///
    /// # Errors
    /// [`ControlError::NothingToAccept`] when the store is empty, or [`ControlError`] when it fails.
    pub async fn accept_store(&self) -> Result<bool, ControlError> {
        let inner = &self.inner;
        match inner.joining.standing() {
            Standing::Doubtful(Doubt::OlderStore) => {}
            Standing::Doubtful(Doubt::NewDisk) => return Err(ControlError::NothingToAccept),
            Standing::Asking | Standing::Member | Standing::Doubtful(Doubt::StateDiffers | Doubt::Diverged) => {
                return Ok(false);
            }
        }
        inner.begin_incarnation()?;
        inner.skip_lost_terms().await?;
        tracing::warn!("an operator accepted this Region's restored store");
        inner.finish_joining().await;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn at(term: u64, index: u64) -> Position {
        Position { incarnation: 0, vote: Vote::new_committed(term, 1), last: Some(log_id(term, 1, index)) }
    }

    #[test]
    fn a_node_in_doubt_votes_only_for_candidates_that_are_ahead_of_all_others() {
        assert_eq!(Floor::of(&[at(2, 5)], 2), None);
        let floor = Floor::of(&[at(2, 9), Position { vote: Vote::new(4, 2), ..at(2, 5) }], 2).unwrap();
        assert_eq!(floor, Floor { vote: Vote::new(4, 2), last: Some(log_id(2, 1, 9)) });
        let ballot = |term, index| VoteRequest::new(Vote::new(term, 3), Some(log_id(2, 1, index)));
        assert!(floor.admits(&ballot(5, 9)));
        assert!(!floor.admits(&ballot(5, 8)), "an entry might be missing");
        assert!(!floor.admits(&ballot(3, 9)), "a later vote might have been given");
    }
}
