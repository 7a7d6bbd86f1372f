//! Tests of heartbeats to a peer whose answers the test writes.

use super::*;
use crate::types::{Vote, log_id};
use kms_proto::peer::v1 as pb;
use std::convert::Infallible;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::server::Grpc;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

const DEADLINE: Duration = Duration::from_secs(20);

/// The peer's end of a stream.
struct Stream {
    requests: Streaming<pb::AppendEntriesRequest>,
    answers: mpsc::UnboundedSender<Result<pb::AppendEntriesResponse, Status>>,
}

impl Stream {
    /// Accepts the next heartbeat. The answer has an index by which the test recognises it.
    async fn accept(&mut self, index: u64) {
        self.requests.message().await.unwrap().unwrap();
        self.answers.unbounded_send(Ok(wire::appended_to_pb(Ok(Some(log_id(1, 1, index)))))).unwrap();
    }
}

/// Starts a peer. Returns the link to it, and the streams that are opened.
async fn peer() -> (Link, mpsc::UnboundedReceiver<Stream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let link = Link::to(&format!("http://{}", listener.local_addr().unwrap()));
    let (opened, streams) = mpsc::unbounded();
    let method = service_fn(move |call: Request<Streaming<_>>| {
        let (answers, sent) = mpsc::unbounded();
        opened.unbounded_send(Stream { requests: call.into_inner(), answers }).unwrap();
        std::future::ready(Ok::<_, Status>(Response::new(sent)))
    });
    let service = service_fn(move |request| {
        let (mut grpc, method) = (Grpc::new(tonic_prost::ProstCodec::default()), method.clone());
        async move { Ok::<_, Infallible>(grpc.streaming(method, request).await) }
    });
    tokio::spawn(Server::builder().serve_with_incoming(service, TcpListenerStream::new(listener)));
    (link, streams)
}

/// Sends a heartbeat, and returns the index in its answer.
async fn send(heartbeats: &mut Heartbeats, link: &Link) -> u64 {
    let heartbeat = Heartbeat { vote: Vote::new(1, 1), prev_log_id: None, entries: Vec::new(), leader_commit: None };
    heartbeats.send(link, heartbeat, DEADLINE).await.unwrap().unwrap().unwrap().index
}

async fn accept_on_new(streams: &mut mpsc::UnboundedReceiver<Stream>, index: u64) -> Stream {
    let mut stream = streams.next().await.unwrap();
    stream.accept(index).await;
    stream
}

#[tokio::test]
async fn heartbeats_share_a_stream_until_the_peer_ends_it() {
    let ((link, mut streams), mut heartbeats) = (peer().await, Heartbeats::default());
    let (first, mut stream) = tokio::join!(send(&mut heartbeats, &link), accept_on_new(&mut streams, 1));
    let (second, ()) = tokio::join!(send(&mut heartbeats, &link), stream.accept(2));
    drop(stream);
    // Waits until the end has arrived. An error would do as well.
    drop(heartbeats.0.as_mut().unwrap().call.next_answer(DEADLINE).await);
    let (third, _stream) = tokio::join!(send(&mut heartbeats, &link), accept_on_new(&mut streams, 3));
    assert_eq!([first, second, third], [1, 2, 3]);
}

#[tokio::test]
async fn the_answer_to_an_abandoned_heartbeat_does_not_count_for_the_next() {
    let ((link, mut streams), mut heartbeats) = (peer().await, Heartbeats::default());
    let (_, mut stream) = tokio::join!(send(&mut heartbeats, &link), accept_on_new(&mut streams, 1));
    tokio::select! {
        _ = send(&mut heartbeats, &link) => unreachable!("the peer has not answered"),
        arrived = stream.requests.message() => assert!(arrived.unwrap().is_some()),
    }
    // Fails if the stream is closed already.
    drop(stream.answers.unbounded_send(Ok(wire::appended_to_pb(Ok(Some(log_id(1, 1, 2)))))));
    let next = async { assert_eq!(send(&mut heartbeats, &link).await, 3) };
    tokio::join!(next, accept_on_new(&mut streams, 3));
}
