//! The connections to the Regions of a cluster, and calls with a deadline.

mod connections;
mod discovery;
mod services;
mod statuses;
pub(crate) mod version;

pub(crate) use statuses::wait_for_silent;

use crate::{ClientError, Cluster, ErrorKind, Event, Result};
use connections::Connections;
use futures::FutureExt as _;
use futures::future::{Either, select};
use kms_tls::PeerIdentity;
use kms_types::{ClusterId, OperatorName, RegionName, Rights, with_causes};
use parking_lot::Mutex;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Longest wait for a Region's answer to a question.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for a change that needs a majority, and for the first Region that answers: an election may be in
/// progress, on a machine that has other work.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time the client reports what it waits for.
const NOTICE_AFTER: Duration = Duration::from_millis(1_500);

/// One Region's answer, or the reason why it gave none.
pub type Answer<T> = (RegionName, Result<T>);

/// A Region and the `host:port` of its gRPC services.
type Endpoint = (RegionName, String);

/// Connections to the Regions of one cluster. Clones are cheap and share the connections.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    /// The Regions that are asked: those of the cluster file, until the present members are known.
    endpoints: Arc<[Endpoint]>,
    deadline: Option<Instant>,
    progress: Arc<dyn Fn(Event) + Send + Sync>,
}

struct Shared {
    cluster: Cluster,
    holder: Option<(OperatorName, Rights)>,
    connections: Mutex<Connections>,
}

impl Client {
    /// Prepares connections; none is made yet. When the certificates' files change, later calls use the new ones.
    ///
    /// # Errors
    /// Fails when the operator's certificate cannot be used.
    pub fn new(cluster: Cluster) -> Result<Self> {
        let wrong = |error: kms_tls::TlsError| ClientError::new(ErrorKind::Configuration, with_causes(&error));
        let (connections, credentials) = Connections::load(&cluster.tls).map_err(wrong)?;
        let holder = match PeerIdentity::from_chain(Some(&credentials.chain), &cluster.cluster_id) {
            Ok(PeerIdentity::Operator(name, rights)) => Some((name, rights)),
            Ok(PeerIdentity::Region(_) | PeerIdentity::Principal(_)) | Err(_) => None,
        };
        let endpoints = cluster.endpoints.as_slice().into();
        let shared = Shared { cluster, holder, connections: Mutex::new(connections) };
        Ok(Self { shared: Arc::new(shared), endpoints, deadline: None, progress: Arc::new(drop) })
    }

    /// Returns a clone whose calls share one deadline, `timeout` from now. Without a deadline, each question may take
    /// 10 s and each change 30 s.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { deadline: Some(Instant::now() + timeout), ..self.clone() }
    }

    /// Returns a clone that passes its progress to `callback`, which must not block for long.
    #[must_use]
    pub fn with_progress(&self, callback: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self { progress: Arc::new(callback), ..self.clone() }
    }

    /// Returns the longest wait for the answer to a question.
    pub fn answer_timeout(&self) -> Duration {
        self.remaining().unwrap_or(ANSWER_TIMEOUT)
    }

    /// Returns the longest wait for a change.
    pub fn change_timeout(&self) -> Duration {
        self.remaining().unwrap_or(CHANGE_TIMEOUT)
    }

    /// Returns whether the deadline of [`Self::with_timeout`] has passed.
    pub fn is_out_of_time(&self) -> bool {
        self.remaining().is_some_and(|left| left.is_zero())
    }

    /// Returns the cluster's name.
    pub fn cluster_id(&self) -> &ClusterId {
        &self.shared.cluster.cluster_id
    }

    /// Returns the cluster as its file describes it.
    pub fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    /// Returns the name and the rights in the client's certificate; `None` if it is not that of an operator.
    pub fn holder(&self) -> Option<&(OperatorName, Rights)> {
        self.shared.holder.as_ref()
    }

    /// Counts the changes of the certificates' files. A stream keeps its connection, so its reader must open it again
    /// after a change. Until then the Region sees a former certificate in use.
    pub fn certificate_changes(&self) -> u64 {
        let mut connections = self.shared.connections.lock();
        connections.follow_files(&self.shared.cluster.tls);
        connections.reloads
    }

    /// Returns the cluster with the Regions that this client asks.
    pub fn present_cluster(&self) -> Cluster {
        Cluster { endpoints: self.endpoints.to_vec(), ..self.shared.cluster.clone() }
    }

    /// Returns the Regions in the order of the cluster file, and then those that the file lacks.
    pub fn regions(&self) -> impl Iterator<Item = &RegionName> {
        self.endpoints.iter().map(|(region, _)| region)
    }

    /// Returns the Regions of the cluster file that are reported as removed. They can still be called.
    pub fn former_regions(&self) -> impl Iterator<Item = &RegionName> {
        let in_file = self.shared.cluster.endpoints.iter().map(|(region, _)| region);
        in_file.filter(|region| self.regions().all(|present| present != *region))
    }

    /// Returns the Region with this name.
    ///
    /// # Errors
    /// Fails when the cluster has no such Region.
    pub fn known(&self, region: &str) -> Result<RegionName> {
        self.regions().find(|known| known.as_str() == region).cloned().ok_or_else(|| {
            let known: Vec<&str> = self.regions().map(RegionName::as_str).collect();
            ClientError::failed(format!("there is no Region {region}; the cluster has {}", known.join(", ")))
        })
    }

    /// Returns the `host:port` of a Region's gRPC services.
    pub fn address_of(&self, region: &RegionName) -> Option<&str> {
        let mut endpoints = self.endpoints.iter().chain(&self.shared.cluster.endpoints);
        endpoints.find(|(known, _)| known == region).map(|(_, address)| address.as_str())
    }

    /// Waits for the answer to a question, at most [`Self::answer_timeout`].
    ///
    /// # Errors
    /// Fails with the Region's name and its refusal, or when it does not answer in time.
    pub async fn ask<T>(
        &self,
        region: &RegionName,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T> {
        self.within(region, self.answer_timeout(), call).await
    }

    /// Waits for a change, at most [`Self::change_timeout`].
    ///
    /// # Errors
    /// Fails with the Region's name and its refusal, or when it does not answer in time.
    pub async fn change<T>(
        &self,
        region: &RegionName,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T> {
        self.within(region, self.change_timeout(), call).await
    }

    pub(crate) async fn within<T>(
        &self,
        region: &RegionName,
        timeout: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T> {
        let status = match select(pin!(call), pin!(self.wait_for_answer(region, timeout))).await {
            Either::Left((Ok(response), _)) => return Ok(response.into_inner()),
            Either::Left((Err(status), _)) => status,
            Either::Right(_) => return Err(ClientError::silence(region)),
        };

        // Boxed, because every call of the crate contains this future.
        if status.code() == Code::Unimplemented
            && let Some(too_old) = self.version_error(region).boxed().await
        {
            return Err(too_old);
        }
        Err(ClientError::from_status(region, &status))
    }

    pub(crate) fn report(&self, event: Event) {
        (self.progress)(event);
    }

    /// Returns the Regions in order, without `except`.
    pub(crate) fn regions_except(&self, except: Option<&RegionName>) -> Vec<RegionName> {
        self.regions().filter(|region| Some(*region) != except).cloned().collect()
    }

    fn remaining(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns after `timeout`, and reports the wait if that is long.
    async fn wait_for_answer(&self, region: &RegionName, timeout: Duration) {
        let end = tokio::time::sleep(timeout);
        if timeout > NOTICE_AFTER {
            tokio::time::sleep(NOTICE_AFTER).await;
            self.report(Event::Waiting(vec![region.clone()]));
        }
        end.await;
    }

    /// Returns the connection to a Region. A lost one is made again by the next call.
    fn channel(&self, region: &RegionName) -> Result<Channel> {
        let address =
            self.address_of(region).ok_or_else(|| ClientError::failed(format!("there is no Region {region}")))?;
        self.shared.connections.lock().channel((region.clone(), address.to_owned()), &self.shared.cluster)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shared, deadline, .. } = self;
        f.debug_struct("Client").field("cluster", &shared.cluster).field("deadline", deadline).finish_non_exhaustive()
    }
}
