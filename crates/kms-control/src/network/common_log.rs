//! How far a peer's log is known to be the same as this node's.
//!
//! openraft looks for the last common entry by halving the log, which takes a round trip for each step: a second after an
//! election in a log of 1,000 entries. But with its vote, a peer reports its last entry. If this node's log has that
//! entry, the logs are the same up to it (Raft's log matching property). Checksums show whether an entry with the same ID
//! is the same entry; see `node/forks.rs`.

use crate::log_store::LogStore;
use crate::types::{LogId, TypeConfig, Vote};
use crate::wire;
use kms_proto::peer::v1 as pb;
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The last common entry with each peer that has voted for this node.
#[derive(Clone, Debug)]
pub(super) struct CommonLog {
    log: LogStore,
    peers: Arc<Mutex<BTreeMap<u64, (Vote, LogId)>>>,
}

impl CommonLog {
    /// Knows nothing about any peer yet.
    pub(super) fn new(log: LogStore) -> Self {
        Self { log, peers: Arc::default() }
    }

    /// Records the last entry of a peer that has granted `vote`. `sha256` is its checksum of that entry.
    pub(super) fn voted(&self, peer: u64, vote: &Vote, response: &VoteResponse<TypeConfig>, sha256: Option<&[u8]>) {
        let Some(last) = response.last_log_id.filter(|_| response.vote_granted) else { return };
        let is_common = match sha256 {
            Some(peers) => self.log.sha256_of(&last).is_some_and(|own| own == peers),
            None => self.log.has(&last),
        };
        if is_common {
            self.peers.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, (*vote, last));
        }
    }

    /// Returns whether a voter may have a committed entry that this candidate lacks, although their IDs are the same. That
    /// is not so if the candidate's version is committed, or if the voter has written both and so has the later one.
    pub(super) fn is_behind(&self, voter: u64, last: &LogId, sha256: &[u8]) -> bool {
        let differs = self.log.sha256_of(last).is_some_and(|own| own != sha256);
        differs && last.leader_id.node_id != voter && !self.log.is_committed(last.index)
    }

    /// Returns the encoder for the requests of one stream. It adds the checksum of the entry before the sent ones, unless
    /// the request before has covered that entry.
    pub(super) fn encoder(
        &self,
        peer: u64,
    ) -> impl FnMut(AppendEntriesRequest<TypeConfig>) -> pb::AppendEntriesRequest + Send + use<> {
        let log = self.log.clone();
        let mut covered = None;
        move |request| {
            let prev = request.prev_log_id.filter(|prev| Some(*prev) != covered);
            covered = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);

            let prev_entry_sha256 = prev.map(|prev| log.sha256_of(&prev).unwrap_or_default().into());
            pb::AppendEntriesRequest { prev_entry_sha256, ..wire::append_to_pb(request, peer) }
        }
    }

    /// Forgets what is known of a peer that lacks an entry: it may have lost its disk since its vote.
    pub(super) fn forget(&self, peer: u64) {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer);
    }

    /// Returns the last entry of a request whose entries the peer is known to have. Such a request only looks for the
    /// last common entry, and needs no answer of the peer. The request after it is sent, so a peer that has lost its log
    /// since its vote reports that.
    pub(super) fn covers(&self, peer: u64, request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
        let last = request.entries.last()?.log_id;
        let peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let (vote, common) = peers.get(&peer)?;
        (vote.leader_id == request.vote.leader_id && last.index <= common.index).then_some(last)
    }
}
