//! Outcomes of recent proposals, so that a repeated proposal takes effect once.

use super::{ControlOutcome, FormatLevel, ProposalId, Rule};
use std::collections::BTreeMap;

/// How many outcomes are kept. A proposer repeats a proposal for ten seconds, in which a cluster commits fewer changes.
pub const RECENT_PROPOSALS: u64 = 32_768;
/// How many are kept without [`Rule::ManyRecentOutcomes`].
const RECENT_PROPOSALS_BEFORE_STAMPS: u64 = 4_096;

/// A ring buffer of recent outcomes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentProposals {
    next_sequence: u64,
    /// Sequence number and ID by slot.
    ring: BTreeMap<u64, (u64, ProposalId)>,
    outcomes: BTreeMap<ProposalId, ControlOutcome>,
}

impl RecentProposals {
    /// Returns the outcome of a recent proposal.
    #[must_use]
    pub fn find(&self, id: &ProposalId) -> Option<&ControlOutcome> {
        self.outcomes.get(id)
    }

    /// Returns the sequence number for the next outcome.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Stores an outcome in a slot, in place of the one that is there.
    pub fn insert(&mut self, slot: u64, sequence: u64, id: ProposalId, outcome: ControlOutcome) {
        if let Some((_, old)) = self.ring.insert(slot, (sequence, id)) {
            self.outcomes.remove(&old);
        }
        self.outcomes.insert(id, outcome);
        self.next_sequence = self.next_sequence.max(sequence.saturating_add(1));
    }

    /// Returns the position of a sequence number in the ring. The longer ring is a multiple of the shorter one, so that
    /// raising the level drops no outcome early.
    #[must_use]
    pub fn slot(sequence: u64, level: FormatLevel) -> u64 {
        let length =
            if level.has(Rule::ManyRecentOutcomes) { RECENT_PROPOSALS } else { RECENT_PROPOSALS_BEFORE_STAMPS };
        sequence.checked_rem(length).unwrap_or_default()
    }

    /// Returns all stored outcomes with their slots and sequence numbers.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64, &ProposalId, &ControlOutcome)> {
        self.ring.iter().filter_map(|(slot, (sequence, id))| Some((*slot, *sequence, id, self.outcomes.get(id)?)))
    }
}
