//! Tests of which connections are kept and closed, with real sockets and deadlines of a fraction of a second.

use super::*;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kms_http::http_server;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const DEADLINE: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_secs(3_600);
const SHORT: Duration = Duration::from_millis(200);
const PERMITS: usize = 4;
const GET: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";

/// Starts a listener that responds with `ok`, and to `/slow` after three times [`SHORT`]. It ends when the returned
/// tasks are dropped.
async fn listen(timeouts: Timeouts, strangers: usize) -> (SocketAddr, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let never = CancellationToken::new();
        let limits = ListenerLimits { name: "test", permits: PERMITS, strangers, timeouts };
        let connections = accept(listener, limits, &never, |socket, _, usage| async move {
            let socket = TokioIo::new(Guarded::new(socket, Arc::clone(&usage)));
            let service = service_fn(move |request: Request<Incoming>| {
                let in_use = usage.begin();
                async move {
                    if request.uri().path() == "/slow" {
                        tokio::time::sleep(SHORT * 3).await;
                    }
                    drop(in_use);
                    Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"ok"))))
                }
            });
            drop(http_server(DEADLINE).serve_connection(socket, service).await);
        });
        drop(connections.await);
    });
    (address, tasks)
}

async fn connect(address: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(bytes).await.unwrap();
    socket
}

/// Reads until the server closes the connection.
async fn until_closed(socket: &mut TcpStream) -> Vec<u8> {
    let mut answer = Vec::new();
    // A reset also ends the connection.
    let _read = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut answer)).await.expect("the server closes it");
    answer
}

async fn is_answered(socket: &mut TcpStream) -> bool {
    let mut start = [0; 12];
    let read =
        tokio::time::timeout(DEADLINE, socket.read_exact(&mut start)).await.expect("the server answers or closes");
    read.is_ok() && &start == b"HTTP/1.1 200"
}

#[tokio::test]
async fn connections_do_not_wait_long_for_a_listener_that_is_not_served() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut socket = connect(listener.local_addr().unwrap(), GET).await;
    tokio::select! {
        answer = until_closed(&mut socket) => assert!(answer.is_empty()),
        () = turn_away(&listener, SHORT) => {}
    }
}

#[tokio::test]
async fn a_connection_without_a_whole_request_is_closed_whatever_it_sent() {
    let (address, _tasks) = listen(Timeouts { first: SHORT, idle: LONG }, PERMITS).await;
    for sent in
        [&b""[..], b"P", b"PRI * HTTP/2.0\r\n", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"POST / HTTP/1.1\r\nhost: x\r\n"]
    {
        let mut socket = connect(address, sent).await;
        until_closed(&mut socket).await;
    }
}

#[tokio::test]
async fn bytes_do_not_extend_the_deadline() {
    let (address, _tasks) = listen(Timeouts { first: SHORT, idle: LONG }, PERMITS).await;
    let mut socket = connect(address, b"POST / HTTP/1.1\r\nx-long: ").await;
    let started = Instant::now();
    while socket.write_all(b"y").await.is_ok() {
        assert!(started.elapsed() < DEADLINE, "the server takes byte after byte");
        tokio::time::sleep(SHORT / 20).await;
    }
}

#[tokio::test]
async fn an_idle_connection_is_closed_and_one_that_waits_for_an_answer_is_not() {
    let (address, _tasks) = listen(Timeouts { first: DEADLINE, idle: SHORT }, PERMITS).await;
    let mut socket = connect(address, b"GET /slow HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert!(until_closed(&mut socket).await.ends_with(b"ok"));

    let socket = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut client, connection) =
        hyper::client::conn::http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), socket).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = Request::get("http://x/slow").body(Full::default()).unwrap();
    let answer = client.send_request(request).await.unwrap().into_body().collect().await.unwrap();
    assert_eq!(answer.to_bytes(), "ok");
    // The client keeps its side open; the server ends the connection.
    let _ended =
        tokio::time::timeout(DEADLINE, connection).await.expect("an idle HTTP/2 connection is closed").unwrap();
    drop(client);
}

#[tokio::test]
async fn new_connections_replace_unused_ones() {
    let (address, _tasks) = listen(Timeouts { first: LONG, idle: LONG }, PERMITS).await;
    let mut silent = Vec::new();
    for _ in 0..PERMITS {
        silent.push(connect(address, b"").await);
    }
    let mut caller = connect(address, GET).await;
    assert!(is_answered(&mut caller).await);
    until_closed(&mut silent[0]).await;
    // The other connections are still open.
    let mut last = silent.pop().unwrap();
    last.write_all(GET).await.unwrap();
    assert!(is_answered(&mut last).await);
}

#[tokio::test]
async fn a_new_connection_is_refused_immediately_if_all_others_are_in_use() {
    let (address, _tasks) = listen(Timeouts { first: LONG, idle: LONG }, PERMITS).await;
    let mut busy = Vec::new();
    for _ in 0..PERMITS {
        busy.push(connect(address, b"GET /slow HTTP/1.1\r\nhost: x\r\n\r\n").await);
    }
    tokio::time::sleep(SHORT).await;
    let mut late = TcpStream::connect(address).await.unwrap();
    assert!(until_closed(&mut late).await.is_empty());
    for socket in &mut busy {
        assert!(is_answered(socket).await, "a client that waits for a response keeps its connection");
    }
}

#[test]
fn connections_of_strangers_are_closed_before_those_of_authenticated_clients() {
    let timeouts = Timeouts { first: LONG, idle: LONG };
    let [known, stranger, region] = [(); 3].map(|()| Usage::new(timeouts));
    known.trust();
    region.keep();
    assert!(stranger.rank() < known.rank(), "though it came later");
    assert_eq!(region.rank(), None);
    let request = stranger.begin();
    assert_eq!(stranger.rank(), None, "it waits for an answer");
    let waiting = stranger.wait();
    assert!(stranger.rank().is_some(), "it only sends its body slowly");
    drop((waiting, request));
    assert!(stranger.rank().is_some());
}

#[test]
fn connections_fit_the_descriptors_and_grpc_gets_its_share() {
    let permits = |descriptors| descriptors::permits(descriptors, 4_096, 1_024);
    assert_eq!(permits(usize::MAX), (4_096, 1_024));
    assert_eq!(permits(65_536), (4_096, 1_024));
    assert_eq!(permits(4_096), (2_880, 960));
    assert_eq!(permits(1_024), (576, 192));
    assert_eq!(permits(100), (16, 16), "the node starts anyway");
}
