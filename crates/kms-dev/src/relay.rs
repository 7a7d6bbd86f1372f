//! A TCP relay for the connections from one Region to another. It can delay data, limit the bandwidth and discard data.
//!
//! Latency is one-way: each direction has this delay, and a new connection twice as much, like a TCP handshake.
//! Bandwidth belongs to a direction, and all connections that send bytes there share it. A blocked relay discards bytes
//! without an error, like a real partition: connections stay open without data, and so do new ones. When the block
//! ends, all of them are reset.

use super::bandwidth::{Lane, Lanes};
use futures::FutureExt as _;
use rustix::net::sockopt::set_socket_recv_buffer_size;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// A relay with its listener; closes its connections when dropped.
#[derive(Debug)]
pub(crate) struct Relay {
    address: SocketAddr,
    state: watch::Sender<LinkState>,
    lanes: Lanes,
    _accepting: JoinSet<()>,
}

/// The state of a relay's link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LinkState {
    latency: Duration,
    blocked: bool,
    /// How often the link was blocked so far. A connection that is older than the last block has lost data.
    blocks: u64,
}

impl Relay {
    /// Listens on a loopback port of the system's choice and forwards to `target`.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub(crate) async fn start(target: SocketAddr, latency: Duration, lanes: Lanes) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (state, watched) = watch::channel(LinkState { latency, ..LinkState::default() });
        let mut accepting = JoinSet::new();
        accepting.spawn(accept_loop(listener, target, watched, lanes.clone()).boxed());
        Ok(Self { address, state, lanes, _accepting: accepting })
    }

    /// Returns the address to use instead of the target's.
    #[must_use]
    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the one-way latency, also of existing connections.
    pub(crate) fn set_latency(&self, latency: Duration) {
        self.state.send_modify(|state| state.latency = latency);
    }

    /// Blocks or unblocks the link.
    pub(crate) fn set_blocked(&self, blocked: bool) {
        self.state.send_modify(|state| {
            if blocked && !state.blocked {
                state.blocks += 1;
            }
            state.blocked = blocked;
        });
    }

    /// Returns the one-way latency.
    #[must_use]
    pub(crate) fn latency(&self) -> Duration {
        self.state.borrow().latency
    }

    /// Returns the bandwidth to the target in bytes per second; `None` for no limit.
    #[must_use]
    pub(crate) fn bytes_per_second(&self) -> Option<u64> {
        self.lanes.out.bytes_per_second()
    }

    /// Returns whether the link is blocked.
    #[must_use]
    pub(crate) fn is_blocked(&self) -> bool {
        self.state.borrow().blocked
    }
}

/// Open connections of one relay; a peer needs a few. Further ones are closed immediately.
const CONNECTIONS_MAX: usize = 256;
/// Most delayed chunks in one direction. They take up to 1 MiB, which permits 10 MiB/s at 100 ms.
const CHUNKS_MAX: usize = 64;
/// Size of the receive buffer. Without this limit the system would accept megabytes that a slow link has not
/// transferred yet.
const RECEIVE_BUFFER_BYTES: usize = 128 * 1024;
/// Longest time for connecting to a target on this machine.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept: the usual cause, too many open files, does not pass at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

async fn accept_loop(listener: TcpListener, target: SocketAddr, state: watch::Receiver<LinkState>, lanes: Lanes) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((socket, _peer)) => {
                while connections.try_join_next().is_some() {}
                if connections.len() < CONNECTIONS_MAX {
                    connections.spawn(serve(socket, target, state.clone(), lanes.clone()).boxed());
                }
            }
            Err(_error) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Serves one connection from accept to its end.
async fn serve(mut dialler: TcpStream, target: SocketAddr, state: watch::Receiver<LinkState>, lanes: Lanes) {
    let born = *state.borrow();
    let mut target_side = None;
    if !born.blocked {
        let mut cut = state.clone();
        tokio::select! {
            biased;
            // An error means that the relay was dropped, which also ends this task.
            _blocked = cut.wait_for(|now| now.blocked || now.blocks != born.blocks) => {}
            _closed = forward(&mut dialler, target, &mut target_side, &state, &lanes) => return,
        }
    }
    black_hole(dialler, target_side, state).await;
}

/// Connects to the target and forwards data in both directions until both ends have closed or one has failed.
async fn forward(
    dialler: &mut TcpStream,
    target: SocketAddr,
    target_side: &mut Option<TcpStream>,
    state: &watch::Receiver<LinkState>,
    lanes: &Lanes,
) -> io::Result<()> {
    dialler.set_nodelay(true)?;
    set_socket_recv_buffer_size(&*dialler, RECEIVE_BUFFER_BYTES)?;
    let handshake = state.borrow().latency.saturating_mul(2);
    if !handshake.is_zero() {
        tokio::time::sleep(handshake).await;
    }
    let socket = match tokio::time::timeout(DIAL_TIMEOUT, TcpStream::connect(target)).await {
        Ok(Ok(socket)) => socket,
        Ok(Err(error)) => {
            reset_on_close(dialler);
            return Err(error);
        }
        Err(elapsed) => return Err(elapsed.into()),
    };
    socket.set_nodelay(true)?;
    set_socket_recv_buffer_size(&socket, RECEIVE_BUFFER_BYTES)?;
    let target_side = target_side.insert(socket);
    let (dialler_read, dialler_write) = dialler.split();
    let (target_read, target_write) = target_side.split();
    tokio::try_join!(
        carry(dialler_read, target_write, state.clone(), &lanes.out),
        carry(target_read, dialler_write, state.clone(), &lanes.back),
    )?;
    Ok(())
}

/// Forwards one direction: each chunk waits for the bandwidth of the lane, and then for the latency at that time.
async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    state: watch::Receiver<LinkState>,
    lane: &Lane,
) -> io::Result<()> {
    let (sender, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let reading = async move {
        loop {
            let mut chunk = Vec::with_capacity(lane.read_bytes());
            let count = from.read_buf(&mut chunk).await?;
            lane.carry(count).await;
            let due = Instant::now() + state.borrow().latency;
            // An empty chunk represents the end of the stream. It has the same delay as data.
            if sender.send((due, chunk)).await.is_err() || count == 0 {
                return io::Result::Ok(());
            }
        }
    };
    let writing = async move {
        while let Some((due, chunk)) = under_way.recv().await {
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            if chunk.is_empty() {
                return to.shutdown().await;
            }
            to.write_all(&chunk).await?;
        }
        Ok(())
    };
    tokio::try_join!(reading, writing)?;
    Ok(())
}

/// Keeps a connection open and silent until the link is unblocked, then resets it.
async fn black_hole(mut dialler: TcpStream, target_side: Option<TcpStream>, mut state: watch::Receiver<LinkState>) {
    let mut target_side = target_side;
    let swallowing = async {
        let target = async {
            if let Some(socket) = &mut target_side {
                swallow(socket).await;
            }
        };
        tokio::join!(swallow(&mut dialler), target);
    };
    tokio::select! {
        _healed = state.wait_for(|now| !now.blocked) => {}
        () = swallowing => {}
    }
    reset_on_close(&dialler);
    if let Some(socket) = &target_side {
        reset_on_close(socket);
    }
}

/// Discards all data until the peer closes the connection.
async fn swallow(socket: &mut TcpStream) {
    let mut scratch = [0_u8; 4096];
    loop {
        match socket.read(&mut scratch).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

/// Lets the following close reset the connection.
fn reset_on_close(socket: &TcpStream) {
    // If this fails, the connection closes normally.
    drop(socket.set_zero_linger());
}
