//! Calls to the other Regions. Every call has a deadline of its own, because TCP takes minutes to notice a dead peer.

use crate::backlog::Backlog;
use crate::bootstrap_id::BootstrapId;
use crate::config::Member;
use crate::members::Members;
use crate::ports::{OpenTunnel, PeerDialer};
use crate::tunnel;
use kms_core::control::FormatLevel;
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::peer_client::PeerClient;
use kms_types::{AccountId, KeyId, RegionName};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Largest message that a node accepts: entries of 1 MiB, or one entry with the largest value of a store.
pub(crate) const MESSAGE_BYTES_MAX: usize = 18 * 1024 * 1024;

/// The header with the caller's [`ProcessId`].
const PROCESS_HEADER: &str = "meridian-process";

/// Why a peer is refused whose version does not read the floor.
pub(crate) const OUTDATED: &str = "a Region with a version before 0.6 cannot work with this one: stop it, and migrate its data \
                                   directory (docs/upgrades.md#migrate-a-cluster)";

/// Returns the answer to such a peer.
pub(crate) fn outdated() -> Status {
    Status::failed_precondition(OUTDATED)
}

/// What a node has to do with a peer, by the peer's version. It accepts calls only from one with full contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    Full,
    /// The peer is from below the floor, and the cluster is being migrated.
    Probes,
    /// The peer is from below the floor, and the cluster has left it behind. It stops at the entry that has raised the
    /// level. Without the log it would count itself as cut off, and serve keys whose use was ended since.
    ProbesAndLog,
}

impl Contact {
    pub(crate) fn with(peer_reads: FormatLevel, in_force: FormatLevel) -> Self {
        if peer_reads >= FormatLevel::FLOOR {
            Self::Full
        } else if in_force >= FormatLevel::FLOOR {
            Self::ProbesAndLog
        } else {
            Self::Probes
        }
    }
}

/// Identifies one run of a node, so that the others can tell it from a clone of its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessId(pub(crate) u64);

impl ProcessId {
    /// Lets a client name this process in its calls.
    pub(crate) fn introduce(self, client: PeerClient) -> PeerClient {
        client.with_header(PROCESS_HEADER, self.0.into())
    }

    /// Returns the process that has made a call. Only versions from below the floor name none.
    pub(crate) fn of_caller<T>(request: &Request<T>) -> Result<Self, Status> {
        let id = request.metadata().get(PROCESS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        id.map(Self).ok_or_else(outdated)
    }
}

/// Links to the nodes that are or were members. Each is created when it is first used, and again when the node's
/// address or this node's certificates have changed. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    members: Arc<Members>,
    dialer: Arc<dyn PeerDialer>,
    bootstrap: Arc<BootstrapId>,
    pub(crate) own_process: ProcessId,
    links: Arc<Mutex<BTreeMap<u64, Link>>>,
    /// Relayed links that are used in place of broken direct ones.
    preferred: watch::Sender<BTreeMap<u64, Link>>,
    /// The contact with each Region, by its last answer.
    contacts: Arc<Mutex<BTreeMap<RegionName, Contact>>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) member: Member,
    client: PeerClient,
    snapshots: PeerClient,
    pub(crate) backlog: Arc<Backlog>,
    bootstrap: Arc<BootstrapId>,
    own_process: ProcessId,
    /// [`PeerDialer::generation`] when the link was created.
    generation: u64,
    /// Cancelled when the link is no longer used, so that open streams move to the one that replaces it.
    pub(crate) replaced: CancellationToken,
}

/// Keeps a relayed link in use until it is dropped.
#[derive(Debug)]
pub(crate) struct Preferred<'a> {
    links: &'a Links,
    link: &'a Link,
}

impl Drop for Preferred<'_> {
    fn drop(&mut self) {
        self.links.preferred.send_modify(|links| drop(links.remove(&self.link.member.node_id)));
        self.link.replaced.cancel();
    }
}

/// Why a call gave no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// No answer within the deadline; the call may have taken effect.
    #[error("no answer within {0:?}")]
    Deadline(Duration),
    /// No connection, or it broke; the call may have taken effect.
    #[error("the connection failed: {0}")]
    Unreachable(String),
    /// The peer refused the call.
    #[error("the peer refused: {0}")]
    Refused(String),
}

impl Links {
    pub(crate) fn new(
        members: &Arc<Members>,
        dialer: &Arc<dyn PeerDialer>,
        bootstrap: &Arc<BootstrapId>,
        own_process: ProcessId,
    ) -> Self {
        Self {
            bootstrap: Arc::clone(bootstrap),
            own_process,
            members: Arc::clone(members),
            dialer: Arc::clone(dialer),
            links: Arc::default(),
            preferred: watch::Sender::default(),
            contacts: Arc::default(),
        }
    }

    /// Records the contact with a member, and ends the streams to one that gets only probes from now on.
    pub(crate) fn set_contact(&self, member: &Member, contact: Contact) {
        let before =
            self.contacts.lock().unwrap_or_else(PoisonError::into_inner).insert(member.region.clone(), contact);
        if contact == Contact::Probes
            && before != Some(contact)
            && let Some(link) = self.links.lock().unwrap_or_else(PoisonError::into_inner).remove(&member.node_id)
        {
            link.replaced.cancel();
        }
    }

    fn contact(&self, region: &RegionName) -> Contact {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner).get(region).copied().unwrap_or(Contact::Full)
    }

    /// Returns whether a Region runs a version from below the floor.
    pub(crate) fn is_outdated(&self, region: &RegionName) -> bool {
        self.contact(region) != Contact::Full
    }

    /// Returns the link for Raft's messages to a node.
    pub(crate) fn for_raft(&self, node_id: u64) -> Option<Link> {
        let members = self.members.view();
        let member = members.find(node_id)?;
        if self.contact(&member.region) == Contact::ProbesAndLog {
            Some(self.direct_to(member))
        } else {
            self.to(member)
        }
    }

    /// Returns the link to a node. Raft still calls a former member until its own membership no longer includes it.
    pub(crate) fn get(&self, node_id: u64) -> Option<Link> {
        self.to(self.members.view().find(node_id)?)
    }

    /// Returns the direct link to a node, also while its calls are relayed.
    pub(crate) fn direct(&self, node_id: u64) -> Option<Link> {
        self.members.view().find(node_id).map(|member| self.direct_to(member))
    }

    /// Creates a link to a node through the member `relay`. Snapshots have a tunnel of their own, in the relay's connection
    /// for snapshots, so that no heartbeat waits behind them.
    pub(crate) fn relayed(&self, node_id: u64, relay: u64) -> Option<Link> {
        let direct = self.direct(node_id)?;
        let relay = self.direct(relay)?;
        let through = |carrier: fn(&Link) -> PeerClient| {
            let relay = relay.clone();
            let open: OpenTunnel = Arc::new(move || Box::pin(tunnel::open(carrier(&relay), node_id)));
            client(self.dialer.relayed_channel(&direct.member.region, open))
        };

        Some(Link {
            client: through(Link::client),
            snapshots: through(Link::snapshot_client),
            backlog: Arc::default(),
            replaced: CancellationToken::new(),
            ..direct
        })
    }

    /// Returns whether the calls to a node are relayed now.
    pub(crate) fn is_relayed(&self, node_id: u64) -> bool {
        self.preferred.borrow().contains_key(&node_id)
    }

    /// Uses a relayed link for the calls to its member.
    pub(crate) fn prefer<'a>(&'a self, link: &'a Link) -> Preferred<'a> {
        self.preferred.send_modify(|links| drop(links.insert(link.member.node_id, link.clone())));
        Preferred { links: self, link }
    }

    /// Returns when the calls to a node begin or cease to be relayed.
    pub(crate) async fn rerouted(&self, node_id: u64) {
        let mut preferred = self.preferred.subscribe();
        let before = preferred.borrow().contains_key(&node_id);
        // Cannot fail, because `self` has the sender.
        drop(preferred.wait_for(|links| links.contains_key(&node_id) != before).await);
    }

    /// Returns the link to the other member that serves a Region.
    pub(crate) fn by_region(&self, region: &RegionName) -> Option<Link> {
        self.to(&self.members.peer_in(region)?)
    }

    /// Returns the direct links to all other members.
    pub(crate) fn all(&self) -> Vec<Link> {
        self.members.peers().iter().map(|member| self.direct_to(member)).collect()
    }

    /// Drops the links to nodes that are no longer members.
    pub(crate) fn drop_former(&self) {
        let members = self.members.view();
        self.links.lock().unwrap_or_else(PoisonError::into_inner).retain(|node_id, _| members.get(*node_id).is_some());
    }

    fn to(&self, member: &Member) -> Option<Link> {
        if self.is_outdated(&member.region) {
            return None;
        }
        let relayed = self.preferred.borrow().get(&member.node_id).cloned();
        relayed.or_else(|| Some(self.direct_to(member)))
    }

    /// Returns the direct link to a node, which need not be a known member.
    pub(crate) fn direct_to(&self, member: &Member) -> Link {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current =
            |link: &&Link| link.member.address == member.address && link.generation == self.dialer.generation();
        if let Some(link) = links.get(&member.node_id).filter(is_current) {
            return link.clone();
        }
        let link = Link::dial(member, &*self.dialer, &self.bootstrap, self.own_process);
        // After a change of the address alone, the former connection may be the only one that works.
        if let Some(former) = links.insert(member.node_id, link.clone()).filter(|it| it.generation != link.generation) {
            former.replaced.cancel();
        }
        link
    }
}

fn client(channel: Channel) -> PeerClient {
    PeerClient::new(channel).message_bytes_max(MESSAGE_BYTES_MAX)
}

impl Link {
    fn dial(member: &Member, dialer: &dyn PeerDialer, bootstrap: &Arc<BootstrapId>, own_process: ProcessId) -> Self {
        Self {
            bootstrap: Arc::clone(bootstrap),
            own_process,
            member: member.clone(),
            generation: dialer.generation(),
            client: client(dialer.channel(&member.region, &member.address)),
            snapshots: client(dialer.snapshot_channel(&member.region, &member.address)),
            backlog: Arc::default(),
            replaced: CancellationToken::new(),
        }
    }

    /// Creates a link to an address.
    #[cfg(test)]
    pub(crate) fn to(address: &str) -> Self {
        let region = RegionName::parse("eu-west-1").unwrap();
        let role = kms_core::control::RegionRole::Full;
        let channel = tonic::transport::Endpoint::from_shared(address.to_owned()).unwrap().connect_lazy();
        let store: Arc<dyn kms_store::Store> = Arc::new(kms_store::MemoryStore::default());
        Self {
            bootstrap: Arc::new(BootstrapId::open(&store, true).unwrap()),
            member: Member { node_id: 2, region, address: address.to_owned(), role },
            own_process: ProcessId(1),
            generation: 0,
            client: PeerClient::new(channel.clone()),
            snapshots: PeerClient::new(channel),
            backlog: Arc::default(),
            replaced: CancellationToken::new(),
        }
    }

    /// Returns a client for short messages.
    pub(crate) fn client(&self) -> PeerClient {
        self.introduce(self.client.clone())
    }

    /// Returns a client for snapshots, which has a connection of its own.
    pub(crate) fn snapshot_client(&self) -> PeerClient {
        self.introduce(self.snapshots.clone())
    }

    fn introduce(&self, client: PeerClient) -> PeerClient {
        self.own_process.introduce(self.bootstrap.introduce(client))
    }

    pub(crate) async fn probe(
        &self,
        request: pb::ProbeRequest,
        deadline: Duration,
    ) -> Result<pb::ProbeResponse, CallError> {
        let mut client = self.client();
        within(deadline, client.probe(request)).await
    }

    pub(crate) async fn propose(
        &self,
        request: pb::ProposeRequest,
        deadline: Duration,
    ) -> Result<pb::ProposeResponse, CallError> {
        let mut client = self.client();
        within(deadline, client.propose(request)).await
    }

    pub(crate) async fn confirm_restore(
        &self,
        command: Vec<u8>,
        deadline: Duration,
    ) -> Result<pb::Committed, CallError> {
        let mut client = self.client();
        within(deadline, client.confirm_restore(pb::ConfirmRestoreRequest { command: command.into() })).await
    }

    pub(crate) async fn read_index(&self, deadline: Duration) -> Result<pb::ReadIndexResponse, CallError> {
        let mut client = self.client();
        within(deadline, client.read_index(pb::ReadIndexRequest {})).await
    }

    pub(crate) async fn replica_report(
        &self,
        key_id: &KeyId,
        reserve_for: Option<AccountId>,
        deadline: Duration,
    ) -> Result<pb::ReplicaReportResponse, CallError> {
        let mut client = self.client();
        let reserve_for_account = reserve_for.map(|account| account.to_string());
        let request = pb::ReplicaReportRequest { key_id: key_id.as_str().to_owned(), reserve_for_account };
        within(deadline, client.replica_report(request)).await
    }
}

/// Awaits a call for at most `deadline`. Dropping the call resets its stream, so that calls to a silent peer do not
/// accumulate.
pub(crate) async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(deadline, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(CallError::from_status(&status)),
        Err(_elapsed) => Err(CallError::Deadline(deadline)),
    }
}

impl CallError {
    pub(crate) fn from_status(status: &Status) -> Self {
        let text = format!("{}: {}", status.code(), status.message());
        match status.code() {
            Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
            | Code::Internal
            | Code::Aborted
            | Code::DataLoss
            | Code::Ok => Self::Unreachable(text),
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated => Self::Refused(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_from_below_the_floor_gets_the_log_once_an_entry_in_it_stops_that_peer() {
        let (old, floor, latest) = (FormatLevel(FormatLevel::FLOOR.0 - 1), FormatLevel::FLOOR, FormatLevel::LATEST);
        let contacts = |peer_reads| [old, floor, latest].map(|in_force| Contact::with(peer_reads, in_force));
        assert_eq!(contacts(old), [Contact::Probes, Contact::ProbesAndLog, Contact::ProbesAndLog]);
        assert_eq!(contacts(floor), [Contact::Full; 3]);
    }
}
