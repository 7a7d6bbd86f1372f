//! A link between two nodes that a test can slow down, break or silence.

use super::socket::{self, Address};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// What happens to bytes on the way.
#[derive(Clone, Debug, PartialEq)]
pub enum Link {
    /// They arrive.
    Open(Address),
    /// Connections are closed and refused.
    Down,
    /// Connections stay open and nothing arrives, as when a network cable is cut.
    BlackHole,
}

/// The longest write that passes in each direction. A longer one stalls its connection, as a lost packet does.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sizes {
    pub request_max: usize,
    pub answer_max: usize,
}

impl Sizes {
    pub const ANY: Self = Self { request_max: usize::MAX, answer_max: usize::MAX };
}

/// Time after which a node's kernel ends a connection whose packets are not acknowledged.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(3);

/// How fast a link carries bytes, and which ones. Clones share it.
#[derive(Clone, Debug)]
struct Pace {
    delay: Arc<Mutex<Duration>>,
    /// What callers send gets through at this rate, over all connections together.
    bytes_per_second: Arc<Mutex<Option<u32>>>,
    /// When the link has carried all that it was given.
    free_at: Arc<Mutex<Instant>>,
    /// Bytes that callers have sent so far.
    carried: Arc<AtomicU64>,
    sizes: watch::Sender<Sizes>,
}

impl Pace {
    /// Waits until the link has carried `length` bytes more.
    async fn pass(&self, length: usize) {
        let length = u32::try_from(length).unwrap();
        self.carried.fetch_add(length.into(), Ordering::Relaxed);
        let Some(rate) = *self.bytes_per_second.lock().unwrap() else { return };
        let time = Duration::from_secs(1) * length / rate;
        let passed = {
            let mut free_at = self.free_at.lock().unwrap();
            *free_at = (*free_at).max(Instant::now()) + time;
            *free_at
        };
        tokio::time::sleep_until(passed).await;
    }
}

/// One direction of calls between two nodes. Dropping it ends its task.
#[derive(Debug)]
pub struct Relay {
    pub route: Route,
    _task: JoinSet<()>,
}

/// Opens connections over a link.
#[derive(Clone, Debug)]
pub struct Route {
    pub address: Address,
    state: watch::Sender<Link>,
    pace: Pace,
}

impl Route {
    /// Carries a connection over this link to another listener of its target.
    pub async fn carry_to(self, socket: DuplexStream, listener: Address) {
        carry(socket, self.state.subscribe(), self.pace, Some(listener)).await;
    }
}

impl Relay {
    pub fn start() -> Self {
        let (address, mut listener) = socket::listen();
        let state = watch::Sender::new(Link::Down);
        let watched = state.subscribe();
        let pace = Pace {
            delay: Arc::default(),
            bytes_per_second: Arc::default(),
            free_at: Arc::new(Mutex::new(Instant::now())),
            carried: Arc::default(),
            sizes: watch::Sender::new(Sizes::ANY),
        };
        let current_pace = pace.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Some(socket) = listener.recv().await {
                connections.spawn(carry(socket, watched.clone(), current_pace.clone(), None));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { route: Route { address, state, pace }, _task: task }
    }

    /// Limits the size of what passes.
    pub fn pass_only(&self, sizes: Sizes) {
        self.route.pace.sizes.send_replace(sizes);
    }

    /// Delays what the link carries, in each direction.
    pub fn delay(&self, delay: Duration) {
        *self.route.pace.delay.lock().unwrap() = delay;
    }

    /// Limits the bytes per second that callers send.
    pub fn limit(&self, bytes_per_second: u32) {
        *self.route.pace.bytes_per_second.lock().unwrap() = Some(bytes_per_second);
    }

    /// Bytes that callers have sent so far.
    pub fn carried(&self) -> u64 {
        self.route.pace.carried.load(Ordering::Relaxed)
    }

    pub fn set(&self, link: Link) {
        self.route.state.send_replace(link);
    }
}

async fn carry(mut near: DuplexStream, mut state: watch::Receiver<Link>, pace: Pace, listener: Option<Address>) {
    let target = loop {
        match &*state.borrow_and_update() {
            Link::Open(target) => break target.clone(),
            Link::Down => return,
            Link::BlackHole => {}
        }
        if state.changed().await.is_err() {
            return;
        }
    };
    let Ok(mut far) = listener.as_ref().unwrap_or(&target).connect() else { return };
    let open = Link::Open(target);
    let ended = tokio::select! {
        () = copy_both_ways(&mut near, &mut far, pace) => true,
        () = async { drop(state.wait_for(|link| *link != open).await) } => false,
    };
    if !ended {
        // In a black hole both sockets stay open and silent.
        drop(state.wait_for(|link| *link != Link::BlackHole).await);
    }
}

async fn copy_both_ways(near: &mut DuplexStream, far: &mut DuplexStream, pace: Pace) {
    let answers = Pace { bytes_per_second: Arc::default(), carried: Arc::default(), ..pace.clone() };
    let (near_read, near_write) = tokio::io::split(near);
    let (far_read, far_write) = tokio::io::split(far);
    tokio::select! {
        () = copy(near_read, far_write, pace, |sizes| sizes.request_max) => {}
        () = copy(far_read, near_write, answers, |sizes| sizes.answer_max) => {}
    }
}

/// Forwards bytes after a delay, during which further bytes are read at the rate of the link.
async fn copy(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    pace: Pace,
    max: fn(&Sizes) -> usize,
) {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(1024);
    let reading = async move {
        let mut buffer = vec![0; 16 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let limit = max(&pace.sizes.borrow());
            if length > limit {
                let mut sizes = pace.sizes.subscribe();
                let repaired = sizes.wait_for(|sizes| length <= max(sizes));
                // Without any size that passes, the link is a proxy that acknowledges bytes and swallows them.
                let patience = if limit == 0 { Duration::MAX } else { TCP_USER_TIMEOUT };
                if tokio::time::timeout(patience, repaired).await.is_err() {
                    break;
                }
            }
            pace.pass(length).await;
            let due = Instant::now() + *pace.delay.lock().unwrap();
            if sender.send((due, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    };
    let writing = async move {
        while let Some((due, bytes)) = receiver.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    };
    tokio::join!(reading, writing);
}
