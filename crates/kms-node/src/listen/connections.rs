//! Accepts a limited number of connections. When the limit is reached, a new connection replaces an unused one.

use super::{Timeouts, Usage};
use crate::metric;
use futures::FutureExt as _;
use prometheus::IntCounterVec;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// Pause after a failed accept: the usual cause, too many open files, does not pass at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Time in milliseconds after which the kernel ends a connection whose peer accepts no data.
const UNREAD_TIMEOUT_MS: u32 = 30_000;

/// Fewest connections among which those that have ended are removed.
const SWEEP_MIN: usize = 64;

/// A client counts as a stranger if it is not authenticated within this time. A TLS handshake takes two round trips.
const INTRODUCTION: Duration = Duration::from_secs(1);

/// A client that has had an answer within this time probably sends another request.
const NEXT_REQUEST: Duration = Duration::from_millis(250);
/// Pause between two checks for such clients at shutdown.
const SETTLE_PAUSE: Duration = Duration::from_millis(10);

static REFUSED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "New connections closed at once because every place was in use";
    metric::counters("meridian_connections_refused_total", help, &["listener"])
});
static DISPLACED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Idle or unidentified connections closed for new ones because all places were taken";
    metric::counters("meridian_connections_displaced_total", help, &["listener"])
});

/// One listener's name and limits.
#[derive(Clone, Copy, Debug)]
pub struct ListenerLimits {
    /// Name in logs and metrics.
    pub name: &'static str,
    /// Most open connections.
    pub permits: usize,
    /// Most connections whose client has not been authenticated for a second or longer.
    pub strangers: usize,
    /// How long each connection can be without a request.
    pub timeouts: Timeouts,
}

/// A connection and the handle that ends it.
#[derive(Debug)]
struct Open {
    usage: Arc<Usage>,
    task: AbortHandle,
}

impl Open {
    fn close(self) {
        self.usage.end();
        self.task.abort();
    }
}

/// Lets the connections to a listener that is not served yet wait for this long, then closes them and all later ones.
/// Never returns.
pub(crate) async fn turn_away(listener: &TcpListener, wait: Duration) {
    tokio::time::sleep(wait).await;
    loop {
        if listener.accept().await.is_err() {
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// The connections of a listener. Dropping them closes them.
#[derive(Debug)]
pub struct Connections {
    tasks: JoinSet<()>,
    open: Vec<Open>,
}

impl Connections {
    /// Waits briefly for requests that are probably on their way: on new connections, and on those that have just had
    /// one. A client cannot tell whether a request took effect if its connection is closed without an answer.
    pub(crate) async fn settle(&self) {
        let expects_request = |open: &Open| !open.task.is_finished() && open.usage.expects_request(NEXT_REQUEST);
        let began = Instant::now();
        while self.open.iter().any(expects_request) && began.elapsed() < INTRODUCTION {
            tokio::time::sleep(SETTLE_PAUSE).await;
        }
    }
}

/// Accepts connections and runs `serve` for each until `shutdown` is cancelled; returns the connections that are open
/// then.
pub async fn accept<F>(
    listener: TcpListener,
    limits: ListenerLimits,
    shutdown: &CancellationToken,
    serve: impl Fn(TcpStream, SocketAddr, Arc<Usage>) -> F,
) -> Connections
where
    F: Future<Output = ()> + Send + 'static,
{
    let (refused, displaced) = (REFUSED.with_label_values(&[limits.name]), DISPLACED.with_label_values(&[limits.name]));
    let mut connections = Connections { tasks: JoinSet::new(), open: Vec::new() };
    let mut sweep_at = SWEEP_MIN;
    let mut admit = |socket: TcpStream, peer: SocketAddr| {
        let Connections { tasks, open } = &mut connections;
        while tasks.try_join_next().is_some() {}
        // A listener on `[::]` sees IPv4 addresses as IPv6 ones.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if open.len() >= sweep_at.min(limits.permits) {
            open.retain(|connection| !connection.task.is_finished());
            sweep_at = open.len().saturating_mul(2).max(SWEEP_MIN);
        }
        if open.len() >= limits.permits {
            let Some(least_used) = least_used(open) else {
                // All connections are in use for requests of authenticated clients. The new client gets a closed
                // connection and can retry.
                return refused.inc();
            };
            open.swap_remove(least_used).close();
            displaced.inc();
        } else if limits.strangers < open.len()
            && let Some(stranger) = oldest_stranger(open, limits.strangers)
        {
            open.swap_remove(stranger).close();
            displaced.inc();
        }
        if let Err(error) = tune(&socket) {
            return tracing::debug!(%error, listener = limits.name, "a connection ended at once");
        }
        let usage = Usage::new(limits.timeouts);
        let task = tasks.spawn(serve(socket, peer, Arc::clone(&usage)).boxed());
        open.push(Open { usage, task });
    };
    while let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((socket, peer)) => admit(socket, peer),
            Err(error) => {
                tracing::warn!(%error, listener = limits.name, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    close(listener, limits.permits).into_iter().for_each(|(socket, peer)| admit(socket, peer));
    connections
}

/// Closes a listener. Returns up to `most` connections that the kernel had accepted, and would reset otherwise.
fn close(listener: TcpListener, most: usize) -> Vec<(TcpStream, SocketAddr)> {
    // tokio's `accept` finds only the connections that its event loop has seen.
    let Ok(listener) = listener.into_std() else { return Vec::new() };
    let waiting: Vec<_> = std::iter::from_fn(|| listener.accept().ok()).take(most).collect();
    drop(listener);
    let adopt = |(socket, peer): (std::net::TcpStream, SocketAddr)| {
        socket.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(socket).ok()?, peer))
    };
    waiting.into_iter().filter_map(adopt).collect()
}

fn least_used(open: &[Open]) -> Option<usize> {
    let ranks = open.iter().enumerate().filter_map(|(index, connection)| Some((connection.usage.rank()?, index)));
    ranks.min().map(|(_, index)| index)
}

/// Returns the oldest connection of a stranger, if there are `most` or more of them.
fn oldest_stranger(open: &[Open], most: usize) -> Option<usize> {
    let strangers = open.iter().enumerate().filter(|(_, connection)| {
        let usage = &connection.usage;
        !usage.is_trusted() && usage.quiet_since().elapsed() >= INTRODUCTION && !connection.task.is_finished()
    });
    let since: Vec<_> = strangers.map(|(index, connection)| (connection.usage.quiet_since(), index)).collect();
    if since.len() < most { None } else { since.into_iter().min().map(|(_, index)| index) }
}

fn tune(socket: &TcpStream) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    kms_platform::limit_unacknowledged(socket, UNREAD_TIMEOUT_MS)
}
