//! Answers in place of members that were given up, because a majority was lost permanently.
//!
//! Nothing is sent to such a member. It grants every vote, and it confirms every entry and snapshot. A survivor can
//! therefore lead the old membership and remove the lost members from it with Raft's ordinary steps. The node decides
//! who is given up, and when (`node/recover.rs`).

use crate::types::{LogId, TypeConfig};
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest, VoteResponse};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// Node numbers of the members that are given up now. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct GivenUp {
    lost: Arc<watch::Sender<BTreeSet<u64>>>,
    /// Members that answer but give no vote, because their stores are in doubt. Only their votes are assumed.
    doubtful: Arc<watch::Sender<BTreeSet<u64>>>,
}

/// Assumes the votes of members in doubt until it is dropped.
#[derive(Debug)]
pub(crate) struct AssumedVotes<'a>(&'a GivenUp);

impl Drop for AssumedVotes<'_> {
    fn drop(&mut self) {
        self.0.doubtful.send_replace(BTreeSet::new());
    }
}

impl GivenUp {
    /// Returns whether a member is given up.
    pub(crate) fn includes(&self, node_id: u64) -> bool {
        self.lost.borrow().contains(&node_id)
    }

    /// Returns whether a member's vote is granted without asking it.
    pub(crate) fn assumes_vote(&self, node_id: u64) -> bool {
        self.includes(node_id) || self.doubtful.borrow().contains(&node_id)
    }

    /// Assumes the votes of these members. They still get the entries, and confirm them themselves.
    pub(crate) fn assume_votes(&self, nodes: BTreeSet<u64>) -> AssumedVotes<'_> {
        self.doubtful.send_replace(nodes);
        AssumedVotes(self)
    }

    /// Returns all of them.
    pub(crate) fn nodes(&self) -> BTreeSet<u64> {
        self.lost.borrow().clone()
    }

    /// Replaces them. The caller has stored the new ones before.
    pub(crate) fn set(&self, nodes: BTreeSet<u64>) {
        self.lost.send_replace(nodes);
    }

    pub(crate) fn follow(&self) -> watch::Receiver<BTreeSet<u64>> {
        self.lost.subscribe()
    }
}

/// Grants a vote or a pre-vote.
pub(super) fn grant(ballot: &VoteRequest<TypeConfig>) -> VoteResponse<TypeConfig> {
    VoteResponse::new(ballot.vote, None, true)
}

/// Confirms each request as soon as it comes, and ends when the member is no longer given up. The answers may be polled
/// after their end.
pub(super) fn confirm<S>(
    given_up: GivenUp,
    node_id: u64,
    requests: S,
) -> impl Stream<Item = AppendResult<TypeConfig>> + Send + use<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    let requests = requests.fuse().take_while(move |_| std::future::ready(given_up.includes(node_id)));
    requests.map(|request| Ok(last_of(&request)))
}

/// Returns the last entry that a member has after it has stored a request.
fn last_of(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, Vote, log_id};
    use openraft::EntryPayload;

    fn request(prev: u64, entries: impl IntoIterator<Item = u64>) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| Entry { log_id: log_id(2, 1, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::new_committed(2, 1),
            prev_log_id: Some(log_id(2, 1, prev)),
            entries: entries.into_iter().map(entry).collect(),
            leader_commit: None,
        }
    }

    #[tokio::test]
    async fn a_given_up_member_confirms_entries_and_heartbeats() {
        let given_up = GivenUp::default();
        given_up.set([3].into());
        let requests = futures::stream::iter([request(4, [5, 6]), request(6, [])]);
        let mut answers = Box::pin(confirm(given_up, 3, requests));
        for _ in 0..2 {
            assert_eq!(answers.next().await, Some(Ok(Some(log_id(2, 1, 6)))));
        }
        for _ in 0..2 {
            assert_eq!(answers.next().await, None);
        }
    }

    #[tokio::test]
    async fn nothing_is_confirmed_for_a_member_that_is_not_given_up() {
        let given_up = GivenUp::default();
        given_up.set([3].into());
        let other = confirm(given_up.clone(), 2, futures::stream::iter([request(4, [5])]));
        assert_eq!(other.count().await, 0);
        // The member is removed while its stream is open.
        let (send, requests) = tokio::sync::mpsc::unbounded_channel();
        let requests = tokio_stream::wrappers::UnboundedReceiverStream::new(requests);
        let mut answers = Box::pin(confirm(given_up.clone(), 3, requests));
        send.send(request(4, [5])).unwrap();
        assert_eq!(answers.next().await, Some(Ok(Some(log_id(2, 1, 5)))));
        given_up.set(BTreeSet::new());
        send.send(request(5, [6])).unwrap();
        assert_eq!(answers.next().await, None);
    }

    #[test]
    fn a_vote_is_granted_as_it_was_asked_for() {
        let ballot = VoteRequest::new(Vote::new(7, 1), Some(log_id(2, 1, 9)));
        let answer = grant(&ballot);
        assert!(answer.vote_granted && answer.is_granted_to(&ballot.vote));
    }
}
