//! Heartbeats to a peer on one open stream. openraft makes a call for each, and a new stream takes several messages in
//! both directions. Each of them wakes an idle node.

use super::append::{Answer, Call};
use crate::links::{CallError, Link};
use crate::types::TypeConfig;
use crate::wire;
use futures::channel::mpsc;
use futures::{FutureExt as _, StreamExt as _};
use openraft::raft::AppendEntriesRequest;
use std::time::Duration;

type Heartbeat = AppendEntriesRequest<TypeConfig>;

/// The stream of the last heartbeat, if the peer has accepted it.
#[derive(Debug, Default)]
pub(super) struct Heartbeats(Option<Open>);

/// A stream on which every request has had its answer.
#[derive(Debug)]
struct Open {
    requests: mpsc::Sender<Heartbeat>,
    call: Call,
}

impl Heartbeats {
    /// Sends a heartbeat and returns its answer. Any other outcome than success closes the stream, and so does dropping
    /// the future. Read barriers rely on this: a late answer must not count for a later heartbeat.
    pub(super) async fn send(&mut self, link: &Link, heartbeat: Heartbeat, deadline: Duration) -> Answer {
        let closed = || CallError::Unreachable("the peer has closed the stream".into());
        let mut open = match self.0.take().and_then(|open| open.unless_ended(deadline)) {
            Some(mut open) => {
                open.requests.try_send(heartbeat).map_err(|_gone| closed())?;
                open
            }
            None => {
                let (requests, later) = mpsc::channel(1);
                let to_node_id = link.member.node_id;
                let all = futures::stream::iter([heartbeat]).chain(later);
                let encoded = all.map(move |heartbeat| wire::append_to_pb(heartbeat, to_node_id));
                let call = Call::open(link, encoded.boxed(), deadline).await?;
                Open { requests, call }
            }
        };
        // The call's own deadline begins only when the connection takes the request.
        let answer = tokio::time::timeout(deadline, open.call.next_answer(deadline)).await;
        let answer = answer.map_err(|_elapsed| CallError::Deadline(deadline))?.ok_or_else(closed)?;
        if matches!(answer, Ok(Ok(_))) {
            self.0 = Some(open);
        }
        answer
    }
}

impl Open {
    /// Returns the stream unless it has ended since the last answer, for example because the peer has restarted.
    fn unless_ended(mut self, deadline: Duration) -> Option<Self> {
        self.call.next_answer(deadline).now_or_never().is_none().then_some(self)
    }
}

#[cfg(test)]
mod tests;
