//! Follows the logs of all Regions without losing a record, for `audit tail --follow` and `audit mirror`.
//!
//! Each Region has a task that opens the stream again at its last position, and says when the Region is silent.

use super::head_of;
use crate::{Client, ClientError, Cluster, ErrorKind, Result};
use futures::FutureExt as _;
use kms_audit::Head;
use kms_proto::cluster::v1::{AuditPage, AuditPosition, AuditResumption, TailAuditRequest};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Longest wait for a page. A Region sends one every three seconds.
const SILENCE: Duration = Duration::from_secs(10);
/// Pause before a Region is called again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The same after a fault that does not pass by waiting. The Region records every call.
const FAULT_PAUSE: Duration = Duration::from_secs(30);
/// Time between two checks of the followers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two questions for the members of an installed cluster.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(10);

/// What gets the records of one Region.
pub trait Sink: Send + 'static {
    /// Returns the request for the next stream.
    ///
    /// # Errors
    /// When the sink cannot take records now. It is asked again later.
    fn request(&mut self) -> Result<TailAuditRequest>;

    /// Takes a page. Returns `false` to have another stream opened.
    fn take(&mut self, client: &Client, page: AuditPage) -> impl Future<Output = Result<bool>> + Send;
}

/// How the followers learn of new members and addresses.
pub enum Members {
    /// The Regions report them.
    Reported,
    /// This returns the development cluster as it is now, or `None` if it has ended.
    Found(Box<dyn Fn() -> Option<Cluster> + Send + Sync>),
}

impl std::fmt::Debug for Members {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if matches!(self, Self::Reported) { "Reported" } else { "Found" })
    }
}

/// The followers of a cluster.
#[derive(Debug)]
pub struct Followers {
    members: Members,
    /// Longest time without any Region, and for each call.
    timeout: Option<Duration>,
    /// Has the present members.
    client: Mutex<Client>,
    note: fn(String),
    /// Why Regions are not followed, and since when.
    faults: Mutex<BTreeMap<RegionName, (ErrorKind, String, Instant)>>,
    has_streamed: AtomicBool,
}

/// Which Regions are followed, and for how long.
#[derive(Debug)]
pub struct Followed<'a> {
    /// Only this Region.
    pub region: Option<&'a str>,
    /// Whether to fail when no Region answers and waiting is unlikely to help.
    pub gives_up: bool,
    /// Ends the following.
    pub shutdown: CancellationToken,
}

impl Followers {
    /// Finds the present members. `note` gets the messages for the operator.
    ///
    /// # Errors
    /// When the operator's certificate cannot be used.
    pub async fn of(
        cluster: Cluster,
        members: Members,
        timeout: Option<Duration>,
        note: fn(String),
    ) -> Result<Arc<Self>> {
        let mut client = Client::new(cluster)?;
        if let Members::Reported = members {
            client = client.with_present_members().await;
        }
        let (faults, has_streamed) = Default::default();
        Ok(Arc::new(Self { members, timeout, client: Mutex::new(client), note, faults, has_streamed }))
    }

    /// Returns a client for the present members.
    pub fn client(&self) -> Client {
        let client = self.client.lock();
        self.timeout.map_or_else(|| client.clone(), |timeout| client.with_timeout(timeout))
    }

    /// Follows the Regions, also those that join later. No sink is in use any more when this returns.
    ///
    /// # Errors
    /// When it gives up.
    pub async fn run<S: Sink>(self: Arc<Self>, scope: Followed<'_>, sink: impl Fn(&RegionName) -> S) -> Result<()> {
        let (mut tasks, mut followed, mut asked) = (JoinSet::new(), Vec::new(), Instant::now());
        let supervise = async {
            loop {
                while let Some(ended) = tasks.try_join_next() {
                    let left = ended.map_err(|panic| ClientError::new(ErrorKind::Internal, panic.to_string()))?;
                    followed.retain(|region| *region != left);
                }
                for region in self.client().regions().filter(|it| scope.region.is_none_or(|only| only == it.as_str())) {
                    if !followed.contains(region) {
                        followed.push(region.clone());
                        tasks.spawn(Arc::clone(&self).follow(region.clone(), sink(region)).boxed());
                    }
                }
                sleep(CHECK_INTERVAL).await;
                let is_gone = !self.find_members(&mut asked).await;
                if scope.gives_up {
                    self.check(&followed, is_gone)?;
                }
            }
        };
        let outcome = scope.shutdown.run_until_cancelled(supervise).await.unwrap_or(Ok(()));
        tasks.shutdown().await;
        outcome
    }

    /// Updates the members. Returns `false` if the development cluster has ended.
    async fn find_members(&self, asked: &mut Instant) -> bool {
        let known = self.client.lock().clone();
        if let Members::Found(find) = &self.members {
            let Some(cluster) = find() else { return false };
            if cluster.endpoints != known.cluster().endpoints && cluster.cluster_id == *known.cluster_id() {
                *self.client.lock() = Client::new(cluster).unwrap_or(known);
            }
        } else if asked.elapsed() >= MEMBERS_INTERVAL {
            let present = known.with_present_members().await;
            (*self.client.lock(), *asked) = (present, Instant::now());
        }
        true
    }

    /// Fails if no Region is followed, and none ever was, all refuse, the cluster has ended, or `--timeout` has passed.
    fn check(&self, followed: &[RegionName], is_gone: bool) -> Result<()> {
        let faults = self.faults.lock();
        let Some(faults) = followed.iter().map(|region| faults.get(region)).collect::<Option<Vec<_>>>() else {
            return Ok(());
        };
        let is_late = |since: &Instant| self.timeout.is_some_and(|timeout| since.elapsed() >= timeout);
        let is_hopeless = faults.iter().all(|(kind, _, since)| *kind == ErrorKind::Failed || is_late(since));
        if is_hopeless || is_gone || !self.has_streamed.load(Ordering::Relaxed) {
            let kind = faults.first().map_or(ErrorKind::Unavailable, |(kind, ..)| *kind);
            return Err(ClientError::new(kind, "no Region can be followed"));
        }
        Ok(())
    }

    /// Follows a Region until it has left the cluster, and returns it.
    async fn follow(self: Arc<Self>, region: RegionName, mut sink: impl Sink) -> RegionName {
        while self.client().regions().any(|member| *member == region) {
            let Err(error) = self.stream(&region, &mut sink).await else {
                sleep(RETRY_PAUSE / 10).await;
                continue;
            };
            let (kind, text) = (error.kind(), error.to_string());
            let before = self.faults.lock().get(&region).cloned();
            if before
                .as_ref()
                .is_none_or(|(former, known, _)| *former != kind || kind == ErrorKind::Failed && *known != text)
            {
                (self.note)(format!("meridian: {region} is not followed until this passes: {text}"));
            }
            self.faults.lock().insert(region.clone(), (kind, text, before.map_or_else(Instant::now, |it| it.2)));
            sleep(if kind == ErrorKind::Unavailable { RETRY_PAUSE } else { FAULT_PAUSE }).await;
        }
        (self.note)(format!("{region} has left the cluster."));
        self.faults.lock().remove(&region);
        region
    }

    /// Reads one stream, until it fails or another one is needed.
    async fn stream(&self, region: &RegionName, sink: &mut impl Sink) -> Result<()> {
        let request = TailAuditRequest { follow: true, positions: true, ..sink.request()? };
        let (client, silent) = (self.client(), |why: &str| ClientError::unavailable(format!("Region {region} {why}")));
        // Tonic gives a connection that breaks the code of a defect. Only a status from this machine has a source.
        let explained = |status: tonic::Status| match std::error::Error::source(&status) {
            Some(cause) => tonic::Status::unavailable(kms_types::with_causes(cause)),
            None => status,
        };
        let certificates = client.certificate_changes();
        let mut audit = client.audit(region)?;
        let mut pages = client.ask(region, async { audit.tail_audit(request).await.map_err(explained) }).await?;
        self.has_streamed.store(true, Ordering::Relaxed);
        // The search for the first records can take long. Keep-alive detects a Region that fails meanwhile.
        let (mut patience, mut is_first) = (Duration::MAX, true);
        loop {
            let page = timeout(patience, pages.message()).await.map_err(|_elapsed| silent("is silent"))?;
            let page = page.map_err(|status| ClientError::from_status(region, &explained(status)))?;
            let (page, present) = (page.ok_or_else(|| silent("has ended the stream"))?, self.client());
            // The first page may only name the position, and a fault would show in the next one.
            let has_records = !page.records.is_empty() || !page.packed_records.is_empty();
            let has_passed = !std::mem::take(&mut is_first) || has_records;
            if page.position.is_some() && !has_records {
                patience = SILENCE;
            }
            let needs_new_connection =
                present.address_of(region) != client.address_of(region) || client.certificate_changes() != certificates;
            if !sink.take(&present, page).await? || needs_new_connection {
                return Ok(());
            }
            if has_passed && self.faults.lock().remove(region).is_some() {
                (self.note)(format!("{region} is followed again."));
            }
        }
    }
}

/// Returns the request to continue after the first of these records that the Region has.
pub fn resume_after(known: impl IntoIterator<Item = Head>) -> Option<AuditResumption> {
    let position = |head: Head| AuditPosition { sequence: head.sequence, hash: head.hash.to_string() };
    Some(AuditResumption { known: known.into_iter().map(position).collect() })
}

/// Returns the position of a page; `None` for a page that only names missing records.
pub fn position_of(page: &AuditPage) -> Option<Head> {
    head_of(page.position.as_ref()?)
}
