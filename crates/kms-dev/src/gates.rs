//! The faults that strike the opening of a connection to a Region's own endpoints.

use crate::ports::placeholder;
use kms_node::listen::{self, ListenerLimits, Usage};
use kms_types::RegionName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Connections that wait to be accepted by an open proxy.
const BACKLOG: u16 = 1024;
/// Longest wait for a port whose listener was closed. A child process that is being started can hold it for a moment.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const RELEASE_PAUSE: Duration = Duration::from_millis(2);
/// A connection on this machine that takes longer has met a full backlog.
const FILL_TIMEOUT: Duration = Duration::from_millis(200);

/// What happens to a new connection. Open connections are closed when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Blockade {
    /// It is refused, as by a machine whose node has ended.
    Refuse,
    /// It never completes, as behind a firewall that drops packets.
    Stall,
}

/// The gates of all Regions' proxies.
#[derive(Debug, Default)]
pub(crate) struct Gates(Mutex<Vec<(RegionName, mpsc::Sender<Order>)>>);

/// Accepts the connections of one proxy, unless a blockade is in force.
#[derive(Debug)]
pub(crate) struct Gate(mpsc::Receiver<Order>);

#[derive(Debug)]
struct Order {
    blockade: Blockade,
    /// Gets a message when the blockade is in force.
    begun: oneshot::Sender<()>,
    ended: CancellationToken,
}

impl Gates {
    /// Returns the gate for a Region's proxy. Without a Region, no fault strikes it.
    pub(crate) fn add(&self, region: Option<&RegionName>) -> Gate {
        let (sender, orders) = mpsc::channel(1);
        let mut gates = self.0.lock();
        gates.retain(|(_, gate)| !gate.is_closed());
        gates.extend(region.map(|region| (region.clone(), sender)));
        Gate(orders)
    }

    /// Blocks a Region's proxies until the returned value is dropped. An earlier blockade of that Region must have ended.
    pub(crate) async fn block(&self, region: &str, blockade: Blockade) -> anyhow::Result<DropGuard> {
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        let mut gates = self.0.lock().clone();
        gates.retain(|(name, gate)| name.as_str() == region && !gate.is_closed());

        for (_, gate) in gates {
            let (begun, has_begun) = oneshot::channel();
            let is_sent = gate.send(Order { blockade, begun, ended: ended.clone() }).await.is_ok();
            anyhow::ensure!(is_sent && has_begun.await.is_ok(), "a port of {region} could not be blocked");
        }
        Ok(guard)
    }
}

impl Gate {
    /// Runs `serve` for each connection. Returns only if the port is lost.
    pub(crate) async fn accept<F>(
        mut self,
        mut listener: TcpListener,
        limits: ListenerLimits,
        serve: impl Fn(TcpStream, SocketAddr, Arc<Usage>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        while let Ok(address) = listener.local_addr() {
            let closing = CancellationToken::new();
            let next_order = async {
                let Some(order) = self.0.recv().await else { return std::future::pending().await };
                closing.cancel();
                order
            };
            let (connections, order) = tokio::join!(listen::accept(listener, limits, &closing, &serve), next_order);
            drop(connections);

            match order.carry_out(address).await {
                Ok(reopened) => listener = reopened,
                Err(error) => return tracing::warn!(%error, %address, "a proxy has lost its port"),
            }
        }
    }
}

impl Order {
    /// Holds a port for the length of the blockade, and returns its new listener.
    async fn carry_out(self, address: SocketAddr) -> io::Result<TcpListener> {
        let socket = rebind(address).await?;
        match self.blockade {
            Blockade::Refuse => {
                socket.set_reuseaddr(false)?;
                self.await_end().await;
                socket.set_reuseaddr(true)?;
                socket.listen(BACKLOG.into())
            }
            Blockade::Stall => {
                // One connection fills this backlog. Linux then drops the first packet of every further one.
                let listener = socket.listen(0)?;
                let _filler = timeout(FILL_TIMEOUT, TcpStream::connect(address)).await;
                self.await_end().await;
                rustix::net::listen(&listener, BACKLOG.into())?;
                Ok(listener)
            }
        }
    }

    /// Reports that the blockade is in force, and waits for its end.
    async fn await_end(self) {
        // An error means that the request was given up, which also ends the blockade.
        let _sent = self.begun.send(());
        self.ended.cancelled().await;
    }
}

async fn rebind(address: SocketAddr) -> io::Result<TcpSocket> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match placeholder(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                sleep(RELEASE_PAUSE).await;
            }
            bound => return bound,
        }
    }
}
