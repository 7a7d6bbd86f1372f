//! Load on one server, in a closed loop or at a set rate, and what its clients saw.

use super::client::{Answer, Call, Client, Protocol, Server, TIMEOUT, within};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, TryStreamExt as _};
use hdrhistogram::Histogram;
use serde::Serialize;
use std::cell::RefCell;
use std::time::Duration;
use tokio::time::Instant;

/// Significant decimal digits of recorded latencies.
const DIGITS: u8 = 3;

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Pace {
    pub(super) connections: u32,
    /// Requests per second of all connections; `None` for a closed loop.
    pub(super) rate: Option<u32>,
}

/// The sum of a server's rounds.
pub(super) struct Tally {
    /// Microseconds of each successful request.
    pub(super) latencies: Histogram<u64>,
    pub(super) throttled: u64,
    pub(super) elapsed: Duration,
    /// CPU time of the server.
    pub(super) cpu: Duration,
}

impl Tally {
    pub(super) fn new() -> anyhow::Result<Self> {
        Ok(Self { latencies: Histogram::new(DIGITS)?, throttled: 0, elapsed: Duration::ZERO, cpu: Duration::ZERO })
    }
}

pub(super) struct Load {
    clients: Vec<Client>,
    pace: Pace,
    pub(super) tally: Tally,
}

impl Load {
    /// Opens the connections. Each makes one call, so that no measurement includes a handshake.
    pub(super) async fn connect(server: &Server, protocol: Protocol, call: &Call, pace: Pace) -> anyhow::Result<Self> {
        let mut clients = Vec::new();
        for _ in 0..pace.connections {
            let mut client = within(TIMEOUT, Client::connect(server, protocol, call).boxed()).await?;
            within(TIMEOUT, client.call().boxed()).await?;
            clients.push(client);
        }
        Ok(Self { clients, pace, tally: Tally::new()? })
    }

    /// Runs one round and adds it to the tally.
    pub(super) async fn run(&mut self, length: Duration) -> anyhow::Result<()> {
        let start = Instant::now();
        let round = Round { start, end: start + length, pace: self.pace, tally: RefCell::new(&mut self.tally) };
        let clients = (0..).zip(&mut self.clients).map(|(number, client)| round.drive(client, number));
        within(length + TIMEOUT, clients.collect::<FuturesUnordered<_>>().try_collect::<()>()).await?;
        self.tally.elapsed += start.elapsed().max(length);
        Ok(())
    }
}

struct Round<'a> {
    start: Instant,
    end: Instant,
    pace: Pace,
    tally: RefCell<&'a mut Tally>,
}

impl Round<'_> {
    /// Sends the requests of one connection. At a set rate the connections take turns.
    async fn drive(&self, client: &mut Client, mut turn: u32) -> anyhow::Result<()> {
        loop {
            let now = Instant::now();
            let due = self.pace.rate.map_or(now, |rate| self.start + Duration::from_secs(turn.into()) / rate);
            if due.max(now) >= self.end {
                return Ok(());
            }
            // A request that waited for the previous answer counts from the time when it was due. Otherwise a stall of
            // the server would show in one request only. The delay of this process's timer does not count.
            let sent = if due > now { tokio::time::sleep_until(due).map(|()| Instant::now()).await } else { due };
            let answer = client.call().await?;
            let mut tally = self.tally.borrow_mut();
            match answer {
                Answer::Done => tally.latencies.record(u64::try_from(sent.elapsed().as_micros())?)?,
                Answer::Throttled => tally.throttled += 1,
            }
            turn = turn.saturating_add(self.pace.connections);
        }
    }
}
