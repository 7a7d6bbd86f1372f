//! The fault of a drill: a Region that is cut off, or loses its disk, and comes back. On a development cluster the
//! drill does this itself. On any other, it asks the operator and waits until the cluster sees the fault.

use crate::journal::Journal;
use crate::stage::Stage;
use crate::verdict::seconds;
use crate::{Action, Cut, Host, unavailable};
use kms_client::Client;
use kms_client::ClientError;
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
const FREEZE: &str = "systemctl kill --signal STOP meridian-node";

/// Who causes the fault.
enum Hand {
    /// The program that runs the drill, in a development cluster.
    Own(Arc<dyn Host>),
    /// The operator, who gets this long for each step.
    Operator(Duration),
}

/// A Region that the drill cuts off, and whether it is cut off now.
pub(crate) struct Fault {
    region: RegionName,
    cut: Cut,
    hand: Hand,
    journal: Arc<Journal>,
    is_present: AtomicBool,
}

impl Fault {
    /// Prepares a fault.
    pub(crate) fn new(stage: &Stage, region: RegionName, cut: Cut) -> Self {
        let hand = match stage.host.is_development() {
            true => Hand::Own(Arc::clone(&stage.host)),
            false => Hand::Operator(stage.settings.patience),
        };
        Self { region, cut, hand, journal: Arc::clone(&stage.journal), is_present: AtomicBool::new(false) }
    }

    pub(crate) const fn region(&self) -> &RegionName {
        &self.region
    }

    /// Cuts the Region off and returns when that was. Returns as soon as the fault exists, before the other Regions
    /// notice it, except where an operator causes it.
    ///
    /// # Errors
    /// Fails when the Region cannot be cut off, or the operator does not do it in time.
    pub(crate) async fn begin(&self, client: &Client) -> anyhow::Result<Duration> {
        let at = self.journal.now();
        // Before the attempt: an interrupted one is healed too.
        self.is_present.store(true, Ordering::Relaxed);
        match &self.hand {
            Hand::Own(host) => {
                host.cause(Action::Begin(self.cut), &self.region).await?;
                let text = match self.cut {
                    Cut::Kill => "is killed",
                    Cut::Isolate => "is cut off from all other Regions",
                    Cut::Block => "accepts no connection from another Region",
                    Cut::Pause => "is frozen",
                };
                self.journal.step_at(at, "cut off", format!("{} {text}.", self.region));
                Ok(at)
            }
            Hand::Operator(timeout) => {
                let how = match self.cut {
                    Cut::Kill | Cut::Isolate => format!("kill its node ({KILL}), or disconnect its machine"),
                    Cut::Block => {
                        "let its firewall drop the packets that other Regions send to its gRPC port, also those \
                                   of open connections"
                            .to_owned()
                    }
                    Cut::Pause => format!("freeze its node ({FREEZE})"),
                };
                self.journal.say(&format!(
                    "\nCut {0} off now: {how}.\nThe drill continues when no other Region reaches {0}, and ends after {1}.\n",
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
    pub(crate) async fn lose_disk(&self) -> anyhow::Result<()> {
        let text = match &self.hand {
            Hand::Own(host) => {
                host.cause(Action::RemoveData, &self.region).await?;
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
    pub(crate) async fn end(&self, client: &Client) -> anyhow::Result<()> {
        if !self.is_present.load(Ordering::Relaxed) {
            return Ok(());
        }
        match &self.hand {
            Hand::Own(host) => {
                let text = match self.cut {
                    Cut::Kill => "is started again",
                    Cut::Isolate | Cut::Block => "is connected again",
                    Cut::Pause => "runs again",
                };
                self.journal.step("healed", format!("{} {text}.", self.region));
                host.cause(Action::End(self.cut), &self.region).await?;
            }
            Hand::Operator(timeout) => {
                let how = match self.cut {
                    Cut::Kill | Cut::Isolate => {
                        "start its node (systemctl start meridian-node), or connect its machine"
                    }
                    Cut::Block => "remove that rule from its firewall",
                    Cut::Pause => "let its node continue (systemctl kill --signal CONT meridian-node)",
                };
                self.journal.say(&format!(
                    "\nBring {0} back now: {how}.\n\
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
    pub(crate) async fn clear(&self, client: &Client) -> anyhow::Result<()> {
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

    async fn pause(&self, until: Instant, what: &str) -> Result<(), ClientError> {
        if Instant::now() >= until {
            return Err(unavailable(format!("Region {} {what} in time", self.region)));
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
pub(crate) async fn status(client: &Client, region: &RegionName) -> anyhow::Result<Option<RegionStatus>> {
    let mut operator = client.operator(region)?;
    let answer = tokio::time::timeout(STATUS_TIMEOUT, operator.status(StatusRequest {})).await;
    Ok(answer.ok().and_then(Result::ok).map(|answer| answer.into_inner().into()))
}
