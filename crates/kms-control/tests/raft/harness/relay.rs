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

/// How fast a link carries bytes.
#[derive(Clone, Debug)]
struct Pace {
    delay: Duration,
    /// What callers send gets through at this rate, over all connections together.
    bytes_per_second: Option<u32>,
    /// When the link has carried all that it was given.
    free_at: Arc<Mutex<Instant>>,
    /// Bytes that callers have sent so far.
    carried: Arc<AtomicU64>,
}

impl Pace {
    /// Waits until the link has carried `length` bytes more.
    async fn pass(&self, length: usize) {
        let length = u32::try_from(length).unwrap();
        self.carried.fetch_add(length.into(), Ordering::Relaxed);
        let Some(rate) = self.bytes_per_second else { return };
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
    pub address: Address,
    state: watch::Sender<Link>,
    pace: Arc<Mutex<Pace>>,
    _task: JoinSet<()>,
}

impl Relay {
    pub fn start() -> Self {
        let (address, mut listener) = socket::listen();
        let state = watch::Sender::new(Link::Down);
        let watched = state.subscribe();
        let free_at = Arc::new(Mutex::new(Instant::now()));
        let pace = Pace { delay: Duration::ZERO, bytes_per_second: None, free_at, carried: Arc::default() };
        let pace = Arc::new(Mutex::new(pace));
        let current_pace = Arc::clone(&pace);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Some(socket) = listener.recv().await {
                let pace = current_pace.lock().unwrap().clone();
                connections.spawn(carry(socket, watched.clone(), pace));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { address, state, pace, _task: task }
    }

    /// Delays what connections made from now on carry, in each direction.
    pub fn delay(&self, delay: Duration) {
        self.pace.lock().unwrap().delay = delay;
    }

    /// Limits the bytes per second that callers send over connections made from now on.
    pub fn limit(&self, bytes_per_second: u32) {
        self.pace.lock().unwrap().bytes_per_second = Some(bytes_per_second);
    }

    /// Bytes that callers have sent so far.
    pub fn carried(&self) -> u64 {
        self.pace.lock().unwrap().carried.load(Ordering::Relaxed)
    }

    pub fn set(&self, link: Link) {
        self.state.send_replace(link);
    }
}

async fn carry(mut near: DuplexStream, mut state: watch::Receiver<Link>, pace: Pace) {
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
    let Ok(mut far) = target.connect() else { return };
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
    let answers = Pace { bytes_per_second: None, carried: Arc::default(), ..pace.clone() };
    let (near_read, near_write) = tokio::io::split(near);
    let (far_read, far_write) = tokio::io::split(far);
    tokio::select! {
        () = copy(near_read, far_write, pace) => {}
        () = copy(far_read, near_write, answers) => {}
    }
}

/// Forwards bytes after a delay, during which further bytes are read at the rate of the link.
async fn copy(mut from: impl AsyncReadExt + Unpin, mut to: impl AsyncWriteExt + Unpin, pace: Pace) {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(1024);
    let reading = async move {
        let mut buffer = vec![0; 16 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            pace.pass(length).await;
            if sender.send((Instant::now() + pace.delay, buffer[..length].to_vec())).await.is_err() {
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
