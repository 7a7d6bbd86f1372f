//! Entries and heartbeats to a peer as a stream. A request does not wait for the answer to the one before, so that
//! successive proposals cost one round trip each. Every answer has a deadline of its own.

use crate::backlog::{Backlog, carrying_time};
use crate::links::{CallError, Link, within};
use crate::types::{LogId, TypeConfig};
use crate::wire;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use kms_proto::peer::v1 as pb;
use openraft::OptionalSend;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use prost::Message;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

/// The requests that have no answer yet.
#[derive(Debug, Default)]
struct Unanswered {
    /// The deadline of each and the bytes of its entries, oldest first.
    requests: Mutex<VecDeque<(Instant, usize)>>,
    added: Notify,
    backlog: Arc<Backlog>,
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.backlog.remove(self.lock().iter().map(|(_, length)| length).sum());
    }
}

impl Unanswered {
    fn lock(&self) -> MutexGuard<'_, VecDeque<(Instant, usize)>> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a request with `length` bytes of entries. Its deadline is `deadline` plus the time that a slow link needs to
    /// carry them and those before them.
    fn add(&self, length: usize, deadline: Duration) {
        let mut requests = self.lock();
        let earliest = Instant::now() + deadline;
        let begins = requests.back().map_or(earliest, |(before, _)| earliest.max(*before));
        requests.push_back((begins + carrying_time(length), length));
        self.backlog.add(length);
        drop(requests);

        self.added.notify_one();
    }

    fn remove_oldest(&self) {
        if let Some((_, length)) = self.lock().pop_front() {
            self.backlog.note_answer(length);
        }
    }

    fn oldest(&self) -> Option<Instant> {
        self.lock().front().map(|(deadline, _)| *deadline)
    }

    /// Returns once the oldest request is overdue.
    async fn overdue(&self) {
        loop {
            match self.oldest() {
                None => self.added.notified().await,
                Some(deadline) => {
                    tokio::time::sleep_until(deadline).await;
                    if self.oldest().is_some_and(|oldest| oldest <= Instant::now()) {
                        return;
                    }
                }
            }
        }
    }
}

pub(super) type Answer = Result<AppendResult<TypeConfig>, CallError>;

/// Sends `input` to a peer. The answers come in the order of the requests and end with the first failure.
///
/// The first request is awaited before the peer is called, because openraft delays it after a failure. Otherwise a peer
/// that is down would be called again and again without a pause. Without a request, as from a deposed leader, no peer
/// is called.
///
/// `is_known` returns the last entry of a first request that the peer is known to have. It is answered at once and the
/// peer is not called.
///
/// Both streams may be polled after their end.
///
/// # Errors
/// [`CallError`] when the stream cannot be opened within `deadline`.
pub(super) async fn stream_append<S, F, E>(
    link: &Link,
    input: S,
    deadline: Duration,
    is_known: F,
    encode: E,
) -> Result<impl Stream<Item = Answer> + Send + use<S, F, E>, CallError>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    F: Fn(&AppendEntriesRequest<TypeConfig>) -> Option<LogId>,
    E: FnMut(AppendEntriesRequest<TypeConfig>) -> pb::AppendEntriesRequest + Send + 'static,
{
    let mut input = input.fuse();
    let known = |last: Option<LogId>| futures::stream::iter(last.map(|last| Ok(Ok(Some(last)))));
    let Some(first) = input.next().await else { return Ok(known(None).chain(answers_of(None, deadline))) };
    if let Some(last) = is_known(&first) {
        return Ok(known(Some(last)).chain(answers_of(None, deadline)));
    }
    let call = Call::open(link, futures::stream::iter([first]).chain(input).map(encode).boxed(), deadline).await?;
    Ok(known(None).chain(answers_of(Some(call), deadline)))
}

/// An open stream to a peer.
#[derive(Debug)]
pub(super) struct Call {
    answers: Streaming<pb::AppendEntriesResponse>,
    unanswered: Arc<Unanswered>,
    replaced: CancellationToken,
}

impl Call {
    /// Opens a stream of requests.
    ///
    /// # Errors
    /// [`CallError`] when the stream cannot be opened within `deadline`.
    pub(super) async fn open(
        link: &Link,
        requests: BoxStream<'static, pb::AppendEntriesRequest>,
        deadline: Duration,
    ) -> Result<Self, CallError> {
        let unanswered = Arc::new(Unanswered {
            requests: Mutex::default(),
            added: Notify::new(),
            backlog: Arc::clone(&link.backlog),
        });
        let sent = Arc::clone(&unanswered);
        let requests =
            requests.inspect(move |request| sent.add(request.entries.iter().map(Message::encoded_len).sum(), deadline));
        let mut client = link.client();
        let answers = within(deadline, client.append_entries(requests)).await?;
        Ok(Self { answers, unanswered, replaced: link.replaced.clone() })
    }

    /// Waits for an answer; `None` when the peer has answered everything and the input has ended.
    pub(super) async fn next_answer(&mut self, deadline: Duration) -> Option<Answer> {
        let Self { answers, unanswered, replaced } = self;
        let message = tokio::select! {
            message = answers.message() => message,
            () = unanswered.overdue() => return Some(Err(CallError::Deadline(deadline))),
            () = replaced.cancelled() => return Some(Err(CallError::Unreachable("the link was replaced".into()))),
        };
        match message {
            Ok(Some(answer)) => {
                unanswered.remove_oldest();
                Some(wire::appended_from_pb(answer).map_err(|error| CallError::Refused(error.to_string())))
            }
            Ok(None) => None,
            Err(status) => Some(Err(CallError::from_status(&status))),
        }
    }
}

/// Returns the answers of an open call, or an empty stream.
fn answers_of(call: Option<Call>, deadline: Duration) -> impl Stream<Item = Answer> + Send {
    let answers = futures::stream::unfold(call, move |call| async move {
        let mut call = call?;
        let answer = call.next_answer(deadline).await?;
        let call = matches!(answer, Ok(Ok(_))).then_some(call);
        Some((answer, call))
    });
    answers.fuse()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backlog::BYTES_PER_MS;
    use crate::types::Vote;
    use futures::FutureExt as _;
    use std::assert_matches;

    fn encode(request: AppendEntriesRequest<TypeConfig>) -> pb::AppendEntriesRequest {
        wire::append_to_pb(request, 2)
    }

    #[tokio::test]
    async fn a_peer_that_is_down_is_not_called_before_there_is_a_request() {
        // This port is closed.
        let link = Link::to("http://127.0.0.1:1");
        let (send, requests) = tokio::sync::mpsc::unbounded_channel();
        let input = Box::pin(futures::stream::unfold(requests, |mut requests| async {
            requests.recv().await.map(|request| (request, requests))
        }));
        let mut call = Box::pin(stream_append(&link, input, Duration::from_secs(10), |_| None, encode));
        for _ in 0..100 {
            assert!((&mut call).now_or_never().is_none(), "called without a request");
            tokio::task::yield_now().await;
        }
        let request =
            AppendEntriesRequest { vote: Vote::new(1, 1), prev_log_id: None, entries: Vec::new(), leader_commit: None };
        send.send(request).unwrap();
        assert_matches!(call.await.err(), Some(CallError::Unreachable(_)));
    }

    #[test]
    fn a_request_has_time_for_those_before_it() {
        let (unanswered, deadline, begun) = (Unanswered::default(), Duration::from_millis(500), Instant::now());
        let mut deadlines = Vec::new();
        for _ in 0..2 {
            unanswered.add(BYTES_PER_MS * 60_000, deadline);
        }
        while let Some(oldest) = unanswered.oldest() {
            deadlines.push(oldest - begun);
            unanswered.remove_oldest();
        }
        assert!(deadlines[0] >= Duration::from_millis(60_500), "{deadlines:?}");
        assert_eq!(deadlines[1] - deadlines[0], Duration::from_secs(60));
    }

    #[tokio::test]
    async fn a_leader_that_was_deposed_meanwhile_sends_nothing() {
        // This port is closed, so that a call would fail.
        let link = Link::to("http://127.0.0.1:1");
        // Like openraft's requests, this stream panics when it is polled after its end.
        let input = Box::pin(futures::stream::unfold((), |()| async { None }));
        let mut answers =
            Box::pin(stream_append(&link, input, Duration::from_secs(10), |_| None, encode).await.unwrap());
        for _ in 0..2 {
            assert!(answers.next().await.is_none());
        }
    }
    #[tokio::test]
    async fn entries_that_the_peer_is_known_to_have_are_not_sent() {
        // This port is closed, so that a call would fail.
        let link = Link::to("http://127.0.0.1:1");
        let last = crate::types::log_id(1, 1, 7);
        let request =
            AppendEntriesRequest { vote: Vote::new(1, 1), prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let input = futures::stream::iter([request]);
        let answers = stream_append(&link, input, Duration::from_secs(10), |_| Some(last), encode).await.unwrap();
        let answers: Vec<Answer> = answers.collect().await;
        assert_matches!(answers.as_slice(), [Ok(Ok(Some(answer)))] if *answer == last, "{answers:?}");
    }
}
