//! The position of a node's durable log, and the furthest positions that it has seen of the other nodes.

use super::{JOINED, LogStore, decode};
use crate::ControlError;
use crate::types::{LogId, Vote};
use crate::wire;
use kms_proto::peer::v1 as pb;
use kms_store::{Keyspace, WriteBatch, scan_prefix};
use prost::Message;
use std::collections::BTreeMap;

/// Row of [`Keyspace::Node`]: the incarnation of the log, 8 bytes, big endian.
const INCARNATION: &[u8] = b"raft/incarnation";
/// Row that exists from the evidence that the store is a copy until the Region has corrected its own data.
const COPY: &[u8] = b"raft/copy";
/// Start of the rows that hold the furthest position seen of each other node; its number follows, 8 bytes, big endian.
const SEEN: &[u8] = b"raft/seen/";

/// Position of a durable log. The positions of one node only grow, so a store that is behind a position seen earlier
/// was replaced by an older one.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) struct Position {
    pub(crate) incarnation: u64,
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
}

impl Position {
    /// Returns what a leader's report of a member's log proves. Only an entry of the leader itself shows that the member
    /// has stored the committed vote. Leaders of earlier versions report that vote with older entries too.
    pub(crate) fn proven(mut self) -> Self {
        self.vote.committed &= self.last.is_some_and(|last| last.leader_id == self.vote.leader_id);
        self
    }

    pub(crate) fn to_pb(self) -> pb::Position {
        pb::Position {
            incarnation: self.incarnation,
            vote: Some(wire::vote_to_pb(&self.vote)),
            last: self.last.as_ref().map(wire::log_id_to_pb),
        }
    }

    pub(crate) fn from_pb(position: pb::Position) -> Result<Self, ControlError> {
        let vote = wire::vote_from_pb(position.vote).map_err(ControlError::row("position"))?;
        Ok(Self { incarnation: position.incarnation, vote, last: position.last.map(wire::log_id_from_pb) })
    }
}

/// Returns the further of two positions.
pub(crate) fn further(one: Option<Position>, other: Option<Position>) -> Option<Position> {
    if one < other { other } else { one }
}

impl LogStore {
    /// Returns the position of this log; `None` for a node that has never voted.
    pub(crate) fn position(&self) -> Result<Option<Position>, ControlError> {
        // The vote is read last. A new leader may shorten the log in between, which only its later vote explains.
        let last = self.last()?;
        let Some(vote) = self.vote()? else { return Ok(None) };
        Ok(Some(Position { incarnation: self.incarnation()?, vote, last }))
    }

    pub(crate) fn incarnation(&self) -> Result<u64, ControlError> {
        let row = self.store.get(Keyspace::Node, INCARNATION)?;
        Ok(row.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// Begins a new incarnation. Positions seen before it are no longer evidence against this store.
    pub(crate) fn begin_incarnation(&self, incarnation: u64) -> Result<(), ControlError> {
        self.put_row(INCARNATION, incarnation.to_be_bytes().to_vec())
    }

    /// Removes the record that this node has caught up; durable with the next barrier.
    pub(crate) fn forget_joined(&self) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        batch.remove(JOINED);
        Ok(self.store.write(Keyspace::Node, batch)?)
    }

    /// Returns whether evidence of a copy is on record.
    pub(crate) fn is_copy(&self) -> Result<bool, ControlError> {
        Ok(self.store.get(Keyspace::Node, COPY)?.is_some())
    }

    /// Records or removes evidence of a copy; durable with the next barrier.
    pub(crate) fn set_copy(&self, is_copy: bool) -> Result<(), ControlError> {
        let mut batch = WriteBatch::new();
        if is_copy {
            batch.put(COPY, Vec::new());
        } else {
            batch.remove(COPY);
        }
        Ok(self.store.write(Keyspace::Node, batch)?)
    }

    /// Reads the furthest positions that this node has stored of others.
    pub(crate) fn seen(&self) -> Result<BTreeMap<u64, Position>, ControlError> {
        let mut seen = BTreeMap::new();
        for row in scan_prefix(&*self.store, Keyspace::Node, SEEN) {
            let (key, value) = row?;
            let node_id = key.get(SEEN.len()..).and_then(|id| id.try_into().ok()).map(u64::from_be_bytes);
            if let Some(node_id) = node_id {
                seen.insert(node_id, Position::from_pb(decode(&value)?)?);
            }
        }
        Ok(seen)
    }

    /// Stores the furthest position seen of another node; durable with the next barrier.
    pub(crate) fn keep_seen(&self, node_id: u64, position: &Position) -> Result<(), ControlError> {
        self.put_row(&[SEEN, &node_id.to_be_bytes()].concat(), position.to_pb().encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;
    use kms_store::{MemoryStore, Store};
    use std::sync::Arc;

    #[test]
    fn a_later_vote_counts_before_a_longer_log() {
        let at = |incarnation, term, index| Position {
            incarnation,
            vote: Vote::new_committed(term, 1),
            last: Some(log_id(term, 1, index)),
        };
        assert!(at(0, 2, 9) < at(0, 2, 10));
        // A leader of a later term may have removed entries that were never committed.
        assert!(at(0, 2, 10) < at(0, 3, 1));
        assert!(at(0, 3, 10) < at(1, 1, 1));
        assert!(Position { last: None, ..at(0, 2, 1) } < at(0, 2, 1));
        assert_eq!(further(None, Some(at(0, 1, 1))), Some(at(0, 1, 1)));
        assert_eq!(further(Some(at(0, 2, 1)), Some(at(0, 1, 1))), Some(at(0, 2, 1)));
    }

    #[test]
    fn a_member_that_has_only_voted_is_not_behind_what_the_winner_knows_of_it() {
        let voter = Position { incarnation: 0, vote: Vote::new(2, 3), last: Some(log_id(1, 1, 9)) };
        let known = Position { vote: Vote::new_committed(2, 3), ..voter };
        assert_eq!(known.proven(), voter);
        let acknowledged = Position { last: Some(log_id(2, 3, 10)), ..known };
        assert_eq!(acknowledged.proven(), acknowledged);
    }

    #[test]
    fn what_was_seen_of_others_is_read_back() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let log = LogStore::open(store).unwrap();
        assert!(log.seen().unwrap().is_empty());
        let position = Position { incarnation: 3, vote: Vote::new(7, 2), last: Some(log_id(6, 1, 40)) };
        log.keep_seen(2, &position).unwrap();
        log.keep_seen(3, &Position { last: None, ..position }).unwrap();
        assert_eq!(log.seen().unwrap(), BTreeMap::from([(2, position), (3, Position { last: None, ..position })]));
    }
    #[test]
    fn the_row_of_a_position_keeps_its_form() {
        let position = Position { incarnation: 3, vote: Vote::new(7, 2), last: Some(log_id(6, 1, 40)) };
        let row = [0x08, 3, 0x12, 4, 0x08, 7, 0x10, 2, 0x1a, 6, 0x08, 6, 0x10, 1, 0x18, 40];
        assert_eq!(position.to_pb().encode_to_vec(), row);
    }
}
