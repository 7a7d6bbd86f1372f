//! The fault of a drill: a Region that is cut off, or loses its disk, and comes back. On a development cluster the
//! drill does this itself. On any other, it asks the operator and waits until the cluster sees the fault.

use super::journal::Journal;
use super::verdict::seconds;
use crate::dev::chaos_socket::{self, ChaosReply, ChaosRequest};
use crate::dev::runtime_file::RuntimeFile;
use crate::exit::Failure;
use anyhow::Context as _;
use clap::ValueEnum;
use kms_client::Client;
use kms_client::status::RegionStatus;
use kms_proto::cluster::v1::StatusRequest;
use kms_types::RegionName;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Pause between two questions to the cluster.
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for one Region's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Kills a node under systemd. Without the second command, systemd starts the node again after 2 s.
const KILL: &str = "systemctl kill --signal KILL meridian-node; systemctl stop meridian-node";

/// How a Region of a development cluster is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Cut {
    /// Its process is killed (SIGKILL).
    #[default]
    Kill,
    /// Its links to all other Regions are blocked. Its process continues.
    Isolate,
}

/// Who causes the fault.
#[derive(Debug)]
enum Hand {
    /// This command, by the control socket of the development cluster.
    Own(Box<RuntimeFile>),
    /// The operator, who gets this long for each step.
    Operator(Duration),
}

/// A Region that the drill cuts off, and whether it is cut off now.
#[derive(Debug)]
pub(super) struct Fault {
    region: RegionName,
    cut: Cut,
    hand: Hand,
    journal: Arc<Journal>,
    is_present: AtomicBool,
}

impl Fault {
    /// Prepares a fault. `development` is the running development cluster, if it is one; otherwise an operator gets
    /// `timeout` for each step.
    pub(super) fn new(
        region: RegionName,
        cut: Cut,
        development: Option<RuntimeFile>,
        timeout: Duration,
        journal: Arc<Journal>,
    ) -> Self {
        let hand = development.map_or(Hand::Operator(timeout), |runtime| Hand::Own(Box::new(runtime)));
        Self { region, cut, hand, journal, is_present: AtomicBool::new(false) }
    }

    pub(super) const fn region(&self) -> &RegionName {
        &self.region
    }

    /// Cuts the Region off and returns when that was. Returns as soon as the fault exists, before the other Regions
    /// notice it, except where an operator causes it.
    ///
    /// # Errors
    /// Fails when the Region cannot be cut off, or the operator does not do it in time.
    pub(super) async fn begin(&self, client: &Client) -> anyhow::Result<Duration> {
        let at = self.journal.now();
        // Before the attempt: an interrupted one is healed too.
        self.is_present.store(true, Ordering::Relaxed);
        match &self.hand {
            Hand::Own(runtime) => {
                let region = self.region.to_string();
                let (request, text) = match self.cut {
                    Cut::Kill => (ChaosRequest::Kill { region }, format!("{} is killed.", self.region)),
                    Cut::Isolate => (
                        ChaosRequest::Isolate { region },
                        format!("{} is cut off from all other Regions.", self.region),
                    ),
                };
                ask(runtime, &request).await?;
                self.journal.step_at(at, "cut off", text);
                Ok(at)
            }
            Hand::Operator(timeout) => {
                self.journal.say(&format!(
                    "\nCut {0} off now: kill its node ({KILL}), or disconnect its \
                     machine.\nThe drill continues when no other Region reaches {0}, and ends after {1}.\n",
                    self.region,
                    seconds(*timeout),
                ));
                let silence = self.unreachable(client, *timeout).await?;
                let at = self.journal.now().saturating_sub(silence);
                self.journal.step_at(at, "cut off", format!("The other Regions last reach {}.", self.region));
                Ok(at)
            }
        }
    }

    /// Destroys the data of the Region, which is down. The root key stays.
    ///
    /// # Errors
    /// Fails when the directory cannot be removed.
    pub(super) fn lose_disk(&self) -> anyhow::Result<()> {
        let text = match &self.hand {
            Hand::Own(runtime) => {
                let directory = runtime.data_dir.join(self.region.as_str()).join("data");
                std::fs::remove_dir_all(&directory)
                    .with_context(|| format!("cannot remove {}", directory.display()))?;
                format!("The data directory of {} is removed.", self.region)
            }
            Hand::Operator(_) => {
                self.journal.say(&format!(
                    "\nNow remove everything in the data_dir of {}, or give its machine a new disk. Keep the root key.",
                    self.region
                ));
                format!("{} loses its disk.", self.region)
            }
        };
        self.journal.step("disk lost", text);
        Ok(())
    }

    /// Ends the fault, if there is one, and returns when the Region answers again.
    ///
    /// # Errors
    /// Fails when the Region does not come back.
    pub(super) async fn end(&self, client: &Client) -> anyhow::Result<()> {
        if !self.is_present.load(Ordering::Relaxed) {
            return Ok(());
        }
        match &self.hand {
            Hand::Own(runtime) => {
                let (request, text) = match self.cut {
                    Cut::Kill => (ChaosRequest::Restart { region: self.region.to_string() }, "is started again"),
                    Cut::Isolate => (ChaosRequest::Heal, "is connected again"),
                };
                self.journal.step("healed", format!("{} {text}.", self.region));
                ask(runtime, &request).await?;
            }
            Hand::Operator(timeout) => {
                self.journal.say(&format!(
                    "\nBring {0} back now: start its node (systemctl start meridian-node), or connect its machine.\n\
                     The drill continues when {0} and the other Regions reach each other, and ends after {1}.\n",
                    self.region,
                    seconds(*timeout),
                ));
                self.reachable(client, *timeout).await?;
                self.journal.step("healed", format!("{} is back.", self.region));
            }
        }
        self.is_present.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Ends the fault after the drill was interrupted or has failed. Asks an operator without waiting.
    ///
    /// # Errors
    /// Fails when the Region does not come back.
    pub(super) async fn clear(&self, client: &Client) -> anyhow::Result<()> {
        match &self.hand {
            Hand::Own(_) => self.end(client).await,
            Hand::Operator(_) => {
                if self.is_present.load(Ordering::Relaxed) {
                    self.journal.say(&format!("{0} may still be cut off. Bring it back.", self.region));
                }
                Ok(())
            }
        }
    }

    /// Waits until no other Region reaches this one. Returns how long ago one of them last did.
    async fn unreachable(&self, client: &Client, timeout: Duration) -> anyhow::Result<Duration> {
        let until = Instant::now() + timeout;
        loop {
            let seen = self.seen_by_others(client).await?;
            if !seen.is_empty() && seen.iter().all(|(is_reachable, _)| !is_reachable) {
                return Ok(seen.into_iter().map(|(_, age)| age).min().unwrap_or_default());
            }
            self.pause(until, "was not cut off").await?;
        }
    }

    /// Waits until the Region takes part in the cluster again.
    async fn reachable(&self, client: &Client, timeout: Duration) -> anyhow::Result<()> {
        let until = Instant::now() + timeout;
        loop {
            let seen = self.seen_by_others(client).await?;
            let own = status(client, &self.region).await?;
            let takes_part = own.is_some_and(|status| !status.joining && !status.leader_region.is_empty());
            if takes_part && !seen.is_empty() && seen.iter().all(|(is_reachable, _)| *is_reachable) {
                return Ok(());
            }
            self.pause(until, "did not come back").await?;
        }
    }

    async fn pause(&self, until: Instant, what: &str) -> Result<(), Failure> {
        if Instant::now() >= until {
            return Err(Failure::unavailable(format!("Region {} {what} in time", self.region)));
        }
        tokio::time::sleep(POLL_PAUSE).await;
        Ok(())
    }

    /// Returns for each other Region that answers whether it reaches this one, and how long ago it last did.
    async fn seen_by_others(&self, client: &Client) -> anyhow::Result<Vec<(bool, Duration)>> {
        let mut seen = Vec::new();
        for region in client.regions().filter(|region| **region != self.region) {
            let Some(status) = status(client, region).await? else { continue };
            let peer = status.peers.into_iter().find(|peer| peer.region == self.region.as_str());
            seen.extend(
                peer.map(|peer| (peer.reachable, Duration::from_millis(peer.last_seen_ms.unwrap_or_default()))),
            );
        }
        Ok(seen)
    }
}

/// Returns the status of a Region; `None` if it does not answer.
pub(super) async fn status(client: &Client, region: &RegionName) -> anyhow::Result<Option<RegionStatus>> {
    let mut operator = client.operator(region)?;
    let answer = tokio::time::timeout(STATUS_TIMEOUT, operator.status(StatusRequest {})).await;
    Ok(answer.ok().and_then(Result::ok).map(|answer| answer.into_inner().into()))
}

async fn ask(runtime: &RuntimeFile, request: &ChaosRequest) -> anyhow::Result<()> {
    let reply = chaos_socket::call(&runtime.control_socket, request).await;
    match reply.map_err(|error| Failure::unavailable(format!("{error:#}")))? {
        ChaosReply::Refused { message } => Err(Failure::failed(message).into()),
        ChaosReply::Done { .. } | ChaosReply::Added { .. } | ChaosReply::Status { .. } => Ok(()),
    }
}
