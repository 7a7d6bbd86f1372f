//! One Region whose clients ask for more than it can answer.

use crate::region::encrypt;
use meridian_tests::requests::{Requests, body_length};
use meridian_tests::{Cluster, US, keys};
use std::iter::once;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// Connections with which a node reaches its best throughput.
const BEST_CONNECTIONS: usize = 256;
/// Time until the refusals of the first requests have no effect any more.
const WARM_UP: Duration = Duration::from_secs(4);
const MEASURED: Duration = Duration::from_secs(6);

/// Alternates between the best load and this many connections. Each sends its next request at once, also after a refusal.
pub(crate) async fn compare(connections: usize) {
    let cluster = Cluster::start();
    let body = encrypt(&keys::create(&cluster.direct(US)).await);
    let requests = Requests::new(&cluster, US, "Encrypt", once(body));
    let (mut best, mut overloaded) = (0.0, 0.0);
    for _ in 0..5 {
        best += rate(&requests, BEST_CONNECTIONS).await;
        overloaded += rate(&requests, connections).await;
    }
    println!("{:.2} of the best throughput", overloaded / best);
}

/// Prints the figures of one load, and returns the successful requests per second.
async fn rate(requests: &Requests, connections: usize) -> f64 {
    let mut sockets = Vec::new();
    for _ in 0..connections {
        let mut socket = BufReader::with_capacity(1024, TcpStream::connect(&requests.address).await.unwrap());
        assert!(exchange(&mut socket, &requests.texts[0]).await);
        sockets.push(socket);
    }
    let start = Instant::now() + WARM_UP;
    let clients = sockets.into_iter().map(|socket| repeat(socket, &requests.texts[0], start..start + MEASURED));
    let answers = futures::future::join_all(clients).await.concat();
    let mut times: Vec<Duration> = answers.iter().flatten().copied().collect();
    times.sort_unstable();
    let [served, throttled] = [times.len(), answers.len() - times.len()].map(|it| it as f64 / MEASURED.as_secs_f64());
    let [p50, p90, max] = [50, 90, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
    println!(
        "{connections} connections: {served:.0}/s, {throttled:.0}/s throttled, p50 {p50:.0?}, p90 {p90:.0?}, max {max:.1?}"
    );
    served
}

/// Returns the latency of each answer within `measured`; `None` for a refusal.
async fn repeat(mut socket: BufReader<TcpStream>, request: &str, measured: Range<Instant>) -> Vec<Option<Duration>> {
    let (mut answers, mut sent) = (Vec::new(), Instant::now());
    while sent < measured.end {
        let is_served = exchange(&mut socket, request).await;
        let now = Instant::now();
        if measured.contains(&now) {
            answers.push(is_served.then(|| now - sent));
        }
        sent = now;
    }
    answers
}

/// Sends a request. Returns `false` if it is throttled.
async fn exchange(socket: &mut BufReader<TcpStream>, request: &str) -> bool {
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::with_capacity(512);
    while socket.read_line(&mut head).await.unwrap() > "\r\n".len() {}
    let mut body = vec![0; body_length(&head)];
    socket.read_exact(&mut body).await.unwrap();
    let is_served = head.starts_with("HTTP/1.1 200");
    assert!(is_served || String::from_utf8_lossy(&body).contains("ThrottlingException"), "{head}");
    is_served
}
