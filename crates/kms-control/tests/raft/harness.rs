//! Control nodes in one process, with gRPC over connections in memory, so that tests can pause the clock. Each node has one
//! listener per calling node, so that the listener knows which Region calls; in production the certificate names it.

mod relay;
mod socket;

pub use crate::samples::{REGIONS, create_key, region, register};
use hyper_util::rt::TokioIo;
use kms_control::{
    Connecting, ControlConfig, ControlError, ControlNode, ControlObserver, ControlPorts, ControlRole, LocalReplicas,
    Member, MissingMaterial, OpenTunnel, PeerDialer, PeerRegion,
};
use kms_core::control::{ControlChange, ControlEffect, ControlState, ProposalId, RegionRole};
use kms_proto::peer::v1::peer_client::PeerClient;
use kms_service::{Clock, ControlLog, ReplicaAccess, ReplicaReport};
use kms_store::{Keyspace, MemoryStore, Store as _};
use kms_types::{AliasName, ClusterId, KeyId, KeyMaterialId, KeyState, NameEpoch, RegionName, Timestamp};
pub use relay::{Link, Sizes};
use relay::{Relay, Route};
use socket::Address;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};

/// Longest wait for anything in these tests.
pub const TIMEOUT: Duration = Duration::from_secs(30);
pub const ELECTION_MAX: Duration = Duration::from_millis(1_200);

/// Nodes with links between them, three unless a test wants another number. The number of a node is its index plus one.
pub struct Cluster {
    /// The Region and the role of each node.
    pub places: Vec<(RegionName, RegionRole)>,
    founders: usize,
    relays: BTreeMap<(usize, usize), Relay>,
    /// For the dialers, also those of nodes that run when one is added.
    routes: Routes,
    nodes: Vec<Option<Running>>,
    pub stores: Vec<Arc<MemoryStore>>,
    pub observers: Vec<Arc<Recorder>>,
    pub snapshot_log_entries: u64,
    /// Whether the nodes have the default heartbeat and election times, which are longer than those of the tests.
    pub default_times: bool,
    /// Directories of the nodes' markers; none by default, as for stores whose whole disk is restored.
    pub directories: Option<Vec<TempDir>>,
    /// How long the first node listens before it bootstraps a cluster.
    pub founding_wait_ms: u64,
    /// Where the first node keeps the members; nowhere by default.
    pub members_file: Option<std::path::PathBuf>,
}

/// The route of each link, and the listener at its end.
type Routes = Arc<Mutex<BTreeMap<(usize, usize), (Route, Option<Address>)>>>;

struct Running {
    node: ControlNode,
    /// The listener for each calling node.
    inbound: BTreeMap<usize, Address>,
    servers: JoinSet<()>,
}

impl Running {
    /// Listens for the calls of another node.
    fn listen(&mut self, from: usize, caller: RegionName) -> Address {
        let (address, listener) = socket::listen();
        let caller = PeerRegion(caller);
        let service = InterceptedService::new(self.node.peer_server(), move |mut request: Request<()>| {
            request.extensions_mut().insert(caller.clone());
            Ok::<_, Status>(request)
        });
        let serving =
            Server::builder().serve_with_incoming(service, ReceiverStream::new(listener).map(Ok::<_, std::io::Error>));
        self.servers.spawn(async move {
            serving.await.unwrap();
        });
        self.inbound.insert(from, address.clone());
        address
    }
}

impl Cluster {
    /// Starts a cluster of three.
    pub async fn start() -> Self {
        Self::start_of(REGIONS.len()).await
    }

    /// Starts a cluster of this many initial members.
    pub async fn start_of(founders: usize) -> Self {
        let mut cluster = Self::of(founders);
        cluster.start_founders().await;
        cluster
    }

    /// Starts the initial members, and waits until each votes, and knows the leader and the members.
    pub async fn start_founders(&mut self) {
        let all: Vec<usize> = (0..self.founders).collect();
        for index in &all {
            self.start_node(*index).await;
        }
        self.leader_among(&all).await;
        // A heartbeat names the leader before the first entry names the members.
        for index in all {
            self.node(index).read_barrier(TIMEOUT).await.unwrap();
            eventually("the bootstrapping node votes", || self.node(index).is_undoubted().then_some(())).await;
        }
    }

    pub fn new() -> Self {
        Self::of(REGIONS.len())
    }

    /// Prepares a cluster of this many initial members.
    pub fn of(founders: usize) -> Self {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        drop(tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init());
        let mut cluster = Self {
            places: Vec::new(),
            founders,
            relays: BTreeMap::new(),
            routes: Arc::default(),
            nodes: Vec::new(),
            stores: Vec::new(),
            observers: Vec::new(),
            snapshot_log_entries: 10_000,
            default_times: false,
            directories: None,
            founding_wait_ms: 0,
            members_file: None,
        };
        for index in 0..founders {
            cluster.prepare(region(index), RegionRole::Full);
        }
        cluster
    }

    /// Prepares a further node with an empty store and returns its index.
    pub fn prepare(&mut self, region: RegionName, role: RegionRole) -> usize {
        let index = self.places.len();
        for other in 0..index {
            for (from, to) in [(other, index), (index, other)] {
                let relay = Relay::start();
                self.routes.lock().unwrap().insert((from, to), (relay.route.clone(), None));
                self.relays.insert((from, to), relay);
            }
            if let Some(running) = &mut self.nodes[other] {
                let address = running.listen(index, region.clone());
                self.open(index, other, address);
            }
        }
        self.places.push((region, role));
        self.nodes.push(None);
        self.stores.push(Arc::new(MemoryStore::new()));
        self.observers.push(Arc::default());
        index
    }

    fn open(&self, from: usize, to: usize, listener: Address) {
        self.routes.lock().unwrap().get_mut(&(from, to)).unwrap().1 = Some(listener.clone());
        self.relays[&(from, to)].set(Link::Open(listener));
    }

    /// Returns the configuration of a node, which names the members at the time when the node was prepared.
    pub fn config(&self, index: usize) -> ControlConfig {
        let known = self.places.iter().enumerate().take(self.founders.max(index + 1));
        // The latest node of each Region.
        let latest: BTreeMap<&RegionName, usize> = known.map(|(index, (region, _))| (region, index)).collect();
        let members = latest.into_values().map(|index| self.member(index)).collect();
        let region = self.places[index].0.clone();
        let config =
            ControlConfig::new(ClusterId::parse("test").unwrap(), region, index as u64 + 1, members, index == 0);
        let config = ControlConfig {
            snapshot_log_entries: self.snapshot_log_entries,
            founding_wait_ms: self.founding_wait_ms,
            members_file: self.members_file.clone().filter(|_| index == 0),
            ..config
        };
        if self.default_times {
            return config;
        }
        ControlConfig { heartbeat_ms: 100, election_min_ms: 800, election_max_ms: 1_200, ..config }
    }

    /// Describes a node as a member.
    pub fn member(&self, index: usize) -> Member {
        let (region, role) = self.places[index].clone();
        Member { node_id: index as u64 + 1, region, address: format!("node-{index}"), role }
    }

    /// Delays every link by half a round trip in each direction.
    pub fn slow_down(&self, round_trip: Duration) {
        self.relays.values().for_each(|relay| relay.delay(round_trip / 2));
    }

    /// Delays the links between two nodes.
    pub fn slow_down_between(&self, left: usize, right: usize, round_trip: Duration) {
        for link in [(left, right), (right, left)] {
            self.relays[&link].delay(round_trip / 2);
        }
    }

    /// Limits what the others send to a node.
    pub fn limit(&self, to: usize, bytes_per_second: u32) {
        let towards = self.relays.iter().filter(|((_, other), _)| *other == to);
        towards.for_each(|(_, relay)| relay.limit(bytes_per_second));
    }

    /// Bytes that the others have sent to a node so far.
    pub fn carried(&self, to: usize) -> u64 {
        let towards = self.relays.iter().filter(|((_, other), _)| *other == to);
        towards.map(|(_, relay)| relay.carried()).sum()
    }

    /// Closes the connections of the others to a node and refuses new ones.
    pub fn disconnect(&self, to: usize) {
        let towards = self.relays.iter().filter(|((_, other), _)| *other == to);
        towards.for_each(|(_, relay)| relay.set(Link::Down));
    }

    pub async fn try_start(&self, index: usize) -> Result<ControlNode, ControlError> {
        let ids = AtomicU64::new(0);
        let ports = ControlPorts {
            store: Arc::clone(&self.stores[index]) as _,
            directory: self.directories.as_ref().map(|directories| directories[index].path().to_owned()),
            dialer: Arc::new(Dialer { from: index, routes: Arc::clone(&self.routes) }),
            observer: Arc::clone(&self.observers[index]) as _,
            local: Arc::new(Replicas { region: self.places[index].0.clone(), asked: AtomicUsize::new(0) }),
            clock: Arc::new(FixedClock),
            draw_proposal_id: Arc::new(move || proposal_id(index as u64, ids.fetch_add(1, Ordering::Relaxed))),
        };
        ControlNode::start(self.config(index), ports).await
    }

    pub async fn start_node(&mut self, index: usize) {
        self.observers[index] = Arc::default();
        let node = self.try_start(index).await.unwrap();
        let mut running = Running { node, inbound: BTreeMap::new(), servers: JoinSet::new() };
        for from in (0..self.places.len()).filter(|from| *from != index) {
            let address = running.listen(from, self.places[from].0.clone());
            self.open(from, index, address);
        }
        self.nodes[index] = Some(running);
    }

    /// Ends a node as a power cut does: what its store has not made durable is lost.
    pub async fn kill(&mut self, index: usize) {
        let running = self.nodes[index].take().unwrap();
        for (&(_, to), relay) in &self.relays {
            if to == index {
                relay.set(Link::Down);
            }
        }
        self.stores[index] = Arc::new(self.stores[index].crash());
        running.node.shutdown().await;
    }

    /// Ends a node and gives it an empty store.
    pub async fn lose_disk(&mut self, index: usize) {
        self.kill(index).await;
        self.stores[index] = Arc::new(MemoryStore::new());
    }

    /// Cuts a node off: connections stay open, and nothing arrives in either direction.
    pub fn isolate(&self, index: usize) {
        for (&(from, to), relay) in &self.relays {
            if from == index || to == index {
                relay.set(Link::BlackHole);
            }
        }
    }

    /// Loses everything that two nodes send each other, while both reach the third.
    pub fn cut(&self, left: usize, right: usize) {
        self.cut_calls(left, right);
        self.cut_calls(right, left);
    }

    /// Loses the calls of one node to another, with their answers. Calls in the other direction arrive.
    pub fn cut_calls(&self, from: usize, to: usize) {
        self.relays[&(from, to)].set(Link::BlackHole);
    }

    /// Closes and refuses the connections of one node to another.
    pub fn refuse_calls(&self, from: usize, to: usize) {
        self.relays[&(from, to)].set(Link::Down);
    }

    /// Limits the size of what passes on the connections of one node to another.
    pub fn pass_only(&self, from: usize, to: usize, sizes: Sizes) {
        self.relays[&(from, to)].pass_only(sizes);
    }

    /// Opens every link between running nodes.
    pub fn heal(&self) {
        for (&(from, to), relay) in &self.relays {
            relay.pass_only(Sizes::ANY);
            if let Some(running) = &self.nodes[to] {
                relay.set(Link::Open(running.inbound[&from].clone()));
            }
        }
    }

    pub fn node(&self, index: usize) -> &ControlNode {
        &self.nodes[index].as_ref().unwrap().node
    }

    /// Returns a client that calls node `to` as node `from`.
    pub fn client_as(&self, from: usize, to: usize) -> PeerClient {
        let running = self.nodes[from].as_ref().map_or(to, |_| from);
        self.node(running).introduce(self.bare_client_as(from, to))
    }

    /// Returns such a client, which names neither a bootstrap nor a process.
    pub fn bare_client_as(&self, from: usize, to: usize) -> PeerClient {
        PeerClient::new(self.nodes[to].as_ref().unwrap().inbound[&from].channel())
    }

    /// Waits until exactly one of these nodes leads and the others of them follow it.
    pub async fn leader_among(&self, indices: &[usize]) -> usize {
        let agreed = || {
            let statuses: Vec<_> = indices.iter().map(|index| (*index, self.node(*index).status())).collect();
            let leaders: Vec<_> = statuses.iter().filter(|(_, status)| status.role == ControlRole::Leader).collect();
            let [(leader, _)] = leaders[..] else { return None };
            let agree = statuses.iter().all(|(_, status)| status.leader.as_ref() == Some(&self.places[*leader].0));
            // A deposed leader that cannot be reached is not among them; one whose lease has run out does not count.
            agree.then_some(*leader)
        };
        eventually("a leader", agreed).await
    }

    pub async fn register(&self, index: usize, key: u8) {
        let outcome = self.node(index).propose(register(key)).await.map(|committed| committed.outcome);
        assert_eq!(outcome, Ok(kms_core::control::ControlOutcome::Done), "proposed in {}", region(index));
    }

    /// Waits until these nodes have removed an entry from their logs, so that only a snapshot has it. After a snapshot, a
    /// leader keeps its entries for as long as an attempt to send them lasts.
    pub async fn purged(&self, indices: &[usize], entry: u64) {
        let is_purged = |index: &usize| {
            let stored = self.stores[*index].get(Keyspace::RaftLog, &entry.to_be_bytes()).unwrap();
            self.node(*index).status().snapshot > entry && stored.is_none()
        };
        eventually("a purged log", || indices.iter().all(is_purged).then_some(())).await;
    }

    /// Waits until these nodes have applied the same state, and returns it.
    pub async fn same_state(&self, indices: &[usize]) -> Arc<ControlState> {
        eventually("the same state", || {
            let states: Vec<_> = indices.iter().map(|index| self.node(*index).state()).collect();
            states.windows(2).all(|pair| pair[0] == pair[1]).then(|| Arc::clone(&states[0]))
        })
        .await
    }
}

/// Polls a condition until it holds.
pub async fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + TIMEOUT;
    let mut ticks = tokio::time::interval(Duration::from_millis(5));
    loop {
        ticks.tick().await;
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < until, "{what}: not within {TIMEOUT:?}");
    }
}

pub fn proposal_id(node: u64, number: u64) -> ProposalId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&node.to_be_bytes());
    id[8..].copy_from_slice(&number.to_be_bytes());
    // A node that restarts in the same test must not repeat itself.
    static RUNS: AtomicU64 = AtomicU64::new(0);
    id[..6].copy_from_slice(&RUNS.fetch_add(1, Ordering::Relaxed).to_be_bytes()[2..]);
    ProposalId(id)
}

/// Returns the key that a Region registered last, confirmed or not.
pub fn registered(state: &ControlState, index: usize) -> u8 {
    let entry = state.region(&region(index)).unwrap();
    let unconfirmed = entry.recovery.unconfirmed.as_ref().map(|keys| &keys.signing_public_key);
    unconfirmed.unwrap_or(&entry.signing_public_key)[0]
}

/// Connects a node to the others by their addresses, `node-` and the index.
#[derive(Debug)]
struct Dialer {
    from: usize,
    routes: Routes,
}

fn index_at(address: &str) -> usize {
    address.strip_prefix("node-").unwrap().parse().unwrap()
}

impl PeerDialer for Dialer {
    fn channel(&self, _region: &RegionName, address: &str) -> Channel {
        self.routes.lock().unwrap()[&(self.from, index_at(address))].0.address.channel()
    }

    /// The first byte in a tunnel names the caller, in place of its certificate.
    fn relayed_channel(&self, _region: &RegionName, tunnel: OpenTunnel) -> Channel {
        let caller = u8::try_from(self.from).unwrap();
        let connector = tower::service_fn(move |_| {
            let opening = tunnel();
            Box::pin(async move {
                let mut stream = opening.await?;
                stream.write_u8(caller).await?;
                Ok::<_, std::io::Error>(TokioIo::new(stream))
            })
        });
        Endpoint::from_static("http://tunnel").connect_with_connector_lazy(connector)
    }

    fn connect(&self, _region: &RegionName, address: &str) -> Connecting {
        let (near, mut far) = tokio::io::duplex(64 * 1024);
        let routes = Arc::clone(&self.routes);
        let from = self.from;
        let to = index_at(address);
        tokio::spawn(async move {
            let caller = usize::from(far.read_u8().await.ok()?);
            let route = routes.lock().unwrap()[&(from, to)].0.clone();
            let listener = routes.lock().unwrap().get(&(caller, to))?.1.clone()?;
            route.carry_to(far, listener).await;
            Some(())
        });
        Box::pin(async { Ok(Box::new(near) as _) })
    }
}

/// A key that its Region has from the third report on.
pub fn late_key() -> KeyId {
    KeyId::multi_region([3; 16])
}

/// Reports that it holds every key, with its Region's name as the material ID.
#[derive(Debug)]
struct Replicas {
    region: RegionName,
    /// How often [`late_key`] was asked for.
    asked: AtomicUsize,
}

impl LocalReplicas for Replicas {
    fn report(&self, key_id: &KeyId) -> ReplicaReport {
        let materials = vec![material_of(&self.region)];
        let is_late = *key_id == late_key() && self.asked.fetch_add(1, Ordering::SeqCst) < 2;
        ReplicaReport {
            state: (!is_late).then_some(KeyState::Enabled),
            materials,
            applied_index: 0,
            room: None,
            access: Some(access()),
        }
    }

    /// Answers with the account as the count, so that a test sees what has arrived.
    fn reserve(&self, _: KeyId, account: kms_types::AccountId) -> kms_service::KeyRoom {
        kms_service::KeyRoom { count: account.to_string().parse().unwrap(), quota: 7 }
    }

    fn inventory(&self, _: Option<KeyId>, _: bool) -> kms_control::InventoryPage {
        kms_control::InventoryPage::default()
    }

    fn set_closed(&self, _: bool) -> futures::future::BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn missing_material(&self) -> MissingMaterial {
        MissingMaterial { count: 2, keys: [KeyId::multi_region([9; 16])].into() }
    }
}

/// The policy, tags and aliases that every Region reports for its replica.
pub fn access() -> ReplicaAccess {
    ReplicaAccess {
        policy: "{}".to_owned(),
        policy_names: NameEpoch(7),
        tags: [("team".to_owned(), "blue".to_owned())].into(),
        aliases: vec![AliasName::parse("alias/app").unwrap()],
    }
}

pub fn material_of(region: &RegionName) -> KeyMaterialId {
    let mut bytes = [0; 32];
    bytes[..region.as_str().len()].copy_from_slice(region.as_str().as_bytes());
    KeyMaterialId::from_bytes(bytes)
}

#[derive(Debug)]
struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000)
    }
}

/// Applies the reported changes to a state of its own, and counts how often the whole state was replaced.
#[derive(Debug, Default)]
pub struct Recorder {
    seen: Mutex<Seen>,
    /// See [`Recorder::stall`].
    stall: Mutex<Option<mpsc::Receiver<()>>>,
}

#[derive(Clone, Debug, Default)]
pub struct Seen {
    pub state: ControlState,
    pub index: u64,
    pub replaced: u64,
    /// The calls of `diverged`, in order.
    pub diverged: Vec<bool>,
}

impl Recorder {
    pub fn seen(&self) -> Seen {
        self.seen.lock().unwrap().clone()
    }

    /// Makes the report of the next registration wait until the result is dropped. Needs a runtime with several threads.
    pub fn stall(&self) -> mpsc::Sender<()> {
        let (sender, receiver) = mpsc::channel();
        *self.stall.lock().unwrap() = Some(receiver);
        sender
    }
}

impl ControlObserver for Recorder {
    fn applied(&self, index: u64, changes: &[ControlChange], _effects: &[ControlEffect]) {
        let is_registration = changes.iter().any(|change| matches!(change, ControlChange::PutRegion(_)));
        let stall = self.stall.lock().unwrap().take_if(|_| is_registration);
        if let Some(stall) = stall {
            tokio::task::block_in_place(|| stall.recv_timeout(TIMEOUT).unwrap_err());
        }

        let mut seen = self.seen.lock().unwrap();
        assert!(index == seen.index + 1 || index == 0, "index {index} after {}", seen.index);
        seen.index = index;
        for change in changes {
            seen.state.absorb(change);
        }
    }

    fn replaced(&self, index: u64, state: &ControlState) {
        let mut seen = self.seen.lock().unwrap();
        seen.index = index;
        seen.state = state.clone();
        seen.replaced += 1;
    }

    fn diverged(&self, has_diverged: bool) {
        self.seen.lock().unwrap().diverged.push(has_diverged);
    }
}
