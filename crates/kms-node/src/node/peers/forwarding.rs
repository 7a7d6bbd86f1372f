//! Forwards requests that are signed for another Region of the cluster to that Region (ADR 28).

mod budget;
pub(crate) mod wire;

use super::peer_dialer::TlsDialer;
use crate::config::{Forward, NodeConfig};
use crate::metric;
use budget::Budget;
use bytes::Bytes;
use http::Response;
use kms_aws::{Content, SignatureFault, WireError};
use kms_control::{ControlNode, Member, PeerDialer as _};
use kms_core::control::RegionRole;
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::forwarding_client::ForwardingClient;
use kms_types::{KeyId, RegionName};
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;

/// Requests on their way to one Region: as many as its server allows streams on a connection.
const REQUESTS_MAX: usize = 256;
/// Longest wait for a Region's endpoint, which only improves the text of a refusal.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the keys of an alias.
const ALIAS_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait until a Region has recorded a call.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// Time before a Region is asked for its endpoint again.
const ENDPOINT_AGE_MAX: Duration = Duration::from_secs(10);
/// The values of the label `outcome`.
const OUTCOMES: [&str; 4] = ["answered", "refused", "throttled", "failed"];

/// The links over which a Region forwards requests.
#[derive(Debug)]
pub(crate) struct Forwarder {
    own: RegionName,
    setting: Forward,
    deadline: Duration,
    control: ControlNode,
    dialer: TlsDialer,
    links: Mutex<BTreeMap<RegionName, Arc<Link>>>,
    outcomes: IntCounterVec,
}

/// The link to one member. It has a connection of its own, so that Raft's messages never wait behind requests.
#[derive(Debug)]
pub(crate) struct Link {
    member: Member,
    /// The dialer's generation. Requests in progress finish on the link of an earlier one.
    generation: u64,
    client: ForwardingClient,
    permits: Semaphore,
    strangers: Mutex<Budget>,
    /// When the member was last asked for its endpoint, and its latest answer.
    endpoint: tokio::sync::Mutex<(Option<Instant>, Option<String>)>,
}

/// The answer of another Region.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) response: Response<Bytes>,
    /// Whether that Region has authenticated the caller.
    pub(crate) is_authenticated: bool,
}

impl Forwarder {
    /// Creates the forwarder. A process can create one.
    pub(crate) fn new(config: &NodeConfig, control: ControlNode, dialer: TlsDialer) -> Self {
        let help = "Requests that were signed for another Region of the cluster, by outcome";
        let outcomes = metric::counters("meridian_forwarded_requests_total", help, &["outcome"]);
        OUTCOMES.iter().for_each(|outcome| outcomes.with_label_values(&[outcome]).inc_by(0));
        let (own, setting, deadline) = (config.region.clone(), config.api_forward, config.limits.api_request_timeout);
        Self { own, setting, deadline, control, dialer, links: Mutex::default(), outcomes }
    }

    /// Returns the link to a Region; `None` unless another member serves its API.
    pub(crate) fn link(&self, region: &RegionName) -> Option<Arc<Link>> {
        let member = self.control.peer_in(region).filter(|member| member.role == RegionRole::Full)?;
        let (generation, mut links) = (self.dialer.generation(), self.links.lock());
        if let Some(link) = links.get(region).filter(|link| link.member == member && link.generation == generation) {
            return Some(Arc::clone(link));
        }
        links.retain(|region, _| self.control.peer_in(region).is_some());
        let client = ForwardingClient::new(self.dialer.channel(region, &member.address));
        let link = Arc::new(Link {
            member,
            generation,
            client: client.message_bytes_max(wire::MESSAGE_BYTES_MAX),
            permits: Semaphore::new(REQUESTS_MAX),
            strangers: Mutex::new(Budget::full(Instant::now())),
            endpoint: tokio::sync::Mutex::default(),
        });
        links.insert(region.clone(), Arc::clone(&link));
        Some(link)
    }

    /// Sends a request once. `is_verified` is whether this Region could verify its signature.
    ///
    /// # Errors
    /// The error for the caller if the request is not forwarded, or gets no answer.
    pub(crate) async fn forward(
        &self,
        link: &Link,
        request: pb::ForwardRequest,
        content: Content,
        is_verified: bool,
    ) -> Result<Forwarded, WireError> {
        let forwarded = self.send(link, request, content, is_verified).await;
        let [answered, refused, throttled, failed] = OUTCOMES;
        let outcome = match &forwarded {
            Ok(_) => answered,
            Err(WireError::Signature(_)) => refused,
            Err(WireError::Throttled) => throttled,
            Err(_) => failed,
        };
        self.outcomes.with_label_values(&[outcome]).inc();
        forwarded
    }

    async fn send(
        &self,
        link: &Link,
        request: pb::ForwardRequest,
        content: Content,
        is_verified: bool,
    ) -> Result<Forwarded, WireError> {
        let (own, region) = (&self.own, link.region());
        let obstacle = match (self.setting, content) {
            (Forward::None, _) => Some("requests (api.forward = \"none\")"),
            (Forward::Management, Content::Secrets) => {
                Some("operations with plaintext or secrets (api.forward = \"management\")")
            }
            _ => None,
        };
        let cost = if is_verified { Some(0) } else { Budget::cost(request.encoded_len()) };
        let (None, Some(cost)) = (obstacle, cost) else {
            let what = obstacle.unwrap_or("large requests whose signature it cannot verify");
            return Err(link.refusal(format!("Region {own} does not forward {what}")).await);
        };
        let _permit = link.permits.try_acquire().map_err(|_none| WireError::Throttled)?;
        if !link.strangers.lock().take(cost, Instant::now()) {
            return Err(WireError::Throttled);
        }
        let request = pb::ForwardRequest { to_node_id: link.member.node_id, ..request };
        let error = match timeout(self.deadline, link.client.clone().forward(request)).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                let is_authenticated = answer.authenticated;
                if is_authenticated {
                    link.strangers.lock().give_back(cost);
                }
                let response = wire::response_from_pb(answer).ok_or(WireError::InternalFailure)?;
                return Ok(Forwarded { response, is_authenticated });
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_elapsed) => format!("no answer within {:?}", self.deadline),
        };
        tracing::warn!(%region, error, "a forwarded request got no answer");
        Err(WireError::RegionUnavailable(format!(
            "Region {own} got no answer from Region {region}. The request may have taken effect."
        )))
    }
}

impl Link {
    pub(crate) const fn region(&self) -> &RegionName {
        &self.member.region
    }

    /// Returns the keys to which an alias points in the member; `None` if it does not answer.
    pub(crate) async fn find_alias(&self, alias: &str) -> Option<Vec<KeyId>> {
        let request = pb::FindAliasRequest { alias: alias.to_owned() };
        let answer = timeout(ALIAS_TIMEOUT, self.client.clone().find_alias(request)).await.ok()?.ok()?;
        answer.into_inner().key_ids.iter().map(|key_id| KeyId::parse(key_id).ok()).collect()
    }

    /// Adds a record to the member's audit log.
    ///
    /// # Errors
    /// The member's refusal, or `DEADLINE_EXCEEDED`.
    pub(crate) async fn record_call(&self, request: pb::RecordCallRequest) -> Result<(), Status> {
        let answer = timeout(RECORD_TIMEOUT, self.client.clone().record_call(request)).await;
        answer.map_err(|_elapsed| Status::deadline_exceeded("no answer"))?.map(drop)
    }

    /// Returns the error that sends a caller to the member's own endpoint.
    async fn refusal(&self, reason: String) -> WireError {
        let Member { region, address, .. } = &self.member;
        let place = match self.endpoint().await {
            Some(url) => format!(": {url}"),
            None => format!(" on the host {}", address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host)),
        };
        SignatureFault::OtherRegion(format!("{reason}. Send this request to the endpoint of {region}{place}")).into()
    }

    /// Returns the member's endpoint. One call serves all refusals for a while, so that they do not load the link.
    async fn endpoint(&self) -> Option<String> {
        let mut known = self.endpoint.lock().await;
        let (asked, url) = &mut *known;
        if asked.is_none_or(|asked| asked.elapsed() >= ENDPOINT_AGE_MAX) {
            *asked = Some(Instant::now());
            if let Ok(Ok(answer)) =
                timeout(ENDPOINT_TIMEOUT, self.client.clone().endpoint(pb::EndpointRequest {})).await
            {
                *url = Some(answer.into_inner().url);
            }
        }
        url.clone()
    }
}
