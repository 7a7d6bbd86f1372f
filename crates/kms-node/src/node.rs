//! One Region's node: builds every part in order and runs until shutdown.

pub(crate) mod api;
pub(crate) mod audit;
mod background;
pub(crate) mod backups;
mod cautions;
mod check;
mod configured_files;
mod export;
pub(crate) mod handles;
pub(crate) mod identity;
pub(crate) mod key_hierarchy;
pub(crate) mod keys;
pub(crate) mod membership;
pub(crate) mod metrics;
mod ops;
pub(crate) mod peers;
mod process;
pub mod reload;
mod settling;
mod storage;
pub(crate) mod traces;
pub mod trial;
mod verdict;

use crate::config::{NodeConfig, XksConfig};
use crate::error::{FaultKind, NodeError};
use crate::grpc;
use crate::listen::{Proxies, turn_away};
use crate::signatures::RegionSigner;
use crate::tls::PortRuntimes;
use audit::RegionAudit;
use audit::checkpoints::OwnLog;
use audit::history::RecordedEvents;
use audit::store_trouble::StoreTrouble;
use backups::Backups;
use backups::backup_folder::BackupFolder;
use backups::backup_folder::following::RecordedLog;
use backups::history::BackupHistory;
use backups::positions::Reached;
use backups::reporter::Reporter;
use backups::staleness::Staleness;
pub use check::{Checked, check};
use configured_files::ConfiguredFiles;
pub use export::export;
use handles::{Handles, Requests};
use identity::lease::StoredLease;
use identity::{Identity, identities};
use key_hierarchy::kek_rotation::{KekRotation, KekRotationParts};
use key_hierarchy::{KeyHierarchy, region_keys};
use keys::key_figures::CountedRequests;
use keys::quarantine::Quarantine;
use keys::reconciler::{self, Observer, PendingKeys};
use keys::unacknowledged::Unacknowledged;
use keys::workers::WorkerThreads;
use keys::{Keys, last_uses, local_replicas, missing_material};
use kms_control::{ControlConfig, ControlNode, Member};
use kms_core::control::{ProposalId, RegionRole};
use kms_service::{AttestationVerifier, Keyring, Ports, PublishedState, Service, ServiceConfig, TrustRoots};
use kms_store::Store;
use kms_types::Partition;
use membership::registration::Registration;
pub use membership::removal;
use membership::write_fence::FencedLog;
use membership::{Membership, review};
use peers::peer_addresses::PeerAddresses;
use peers::peer_partitions::PeerPartitions;
use peers::{Peers, forwarding, peer_dialer};
use process::disk_watch::DiskWatch;
use process::runtimes::SideRuntime;
use process::stop::Running;
pub use process::system;
use process::tasks::{Deaths, Tasks};
use process::{Process, kept_socket};
use reload::Reload;
pub use settling::{SEED_MARKER, SEED_STEP};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::legacy_store;
use storage::regional_writer::{ChangeRecord, RegionalWriter};
use storage::start_reserve::StartReserve;
use system::{SystemClock, SystemEntropy};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use traces::{TracedLog, Traces};

/// Connections that the kernel keeps until a listener accepts them, such as all clients of a Region that has failed.
/// `net.core.somaxconn` can lower it.
const LISTEN_QUEUE: i32 = 4_096;

/// Runs a node until `shutdown` is cancelled or a part fails permanently. The node reports `commit` as that of its
/// program; it is empty if unknown. `end_at_once` must end the process: it is called when the disk hangs.
///
/// # Errors
/// Fails when a part cannot start, or when storage or control log have stopped: the process must end then, so that
/// nothing is answered from a state that may not be durable. Also when this node is no longer a member of its cluster.
pub async fn run(
    config: NodeConfig,
    commit: &'static str,
    reload: Reload,
    shutdown: CancellationToken,
    end_at_once: fn() -> !,
) -> Result<(), NodeError> {
    if !removal::wait_out(&config, &shutdown).await.map_err(NodeError::of)? {
        return Ok(());
    }
    removal::refuse_removed(&config).map_err(NodeError::of)?;
    let outcome = serve(&config, commit, reload, shutdown.clone(), end_at_once).await;
    removal::after_end(outcome, config, &shutdown).await.map_err(NodeError::of)
}

async fn serve(
    config: &NodeConfig,
    commit: &'static str,
    reload: Reload,
    shutdown: CancellationToken,
    end_at_once: fn() -> !,
) -> anyhow::Result<()> {
    let started = Instant::now();
    // Listeners first: an address in use is reported before anything is written.
    let xks = config.xks.as_ref().filter(|_| !config.is_witness());
    let mut inherited = kept_socket::Inherited::take(&[Some(config.api_listen), xks.map(|xks| xks.listen)]);
    let api_listener = match inherited.listener(config.api_listen).await {
        Some(listener) => listener,
        None => bind("api_listen", config.api_listen).await?,
    };
    let api_socket = kept_socket::KeptSocket::of(kept_socket::API, &api_listener);
    let grpc_listener = bind("grpc_listen", config.grpc_listen).await?;
    let ops_listener = bind("ops_listen", config.ops_listen).await?;
    let xks_listener = bind_xks(xks, &mut inherited).await?;
    let xks_socket = xks_listener.as_ref().and_then(|(it, _)| kept_socket::KeptSocket::of(kept_socket::XKS, it));
    let (failed, deaths) = (CancellationToken::new(), Deaths::default());
    deaths.watch_libraries();
    let watch = DiskWatch::begin(&config.data_dir, config.limits.disk_watch, end_at_once)?;
    let parts = build(config, commit, started, &failed, Purpose::Serve, watch.as_ref()).await?;
    let handles = Arc::new(parts.handles);
    parts.api.attach(&handles);

    let callers = SideRuntime::for_callers()?;
    let handshakes = SideRuntime::for_handshakes()?;
    handles.audit.wake_callers_on(callers.handle());

    let mut tasks = Tasks::new(&deaths);
    let mut api = Tasks::on(callers.handle().clone(), &deaths);
    let mut grpc = Tasks::new(&deaths);
    let stop = tasks.stop_token();
    let outbox = Arc::clone(&handles.audit.outbox);
    tasks.spawn("records for other Regions", outbox.run(Arc::clone(&parts.api), stop.clone()));
    background::start(&mut tasks, config, &handles, parts.for_tasks)?;
    tasks.spawn("operations port", ops::serve(ops_listener, Arc::clone(&handles), stop.clone()));
    // A witness only votes: it has no API for keys.
    if parts.role == RegionRole::Full {
        tasks.spawn("key metrics", parts.counted.clone().run(stop.clone()));
        background::start_for_identity(&mut tasks, &handles);
        let of_aws = ((api_listener, api::Serves::Aws), Proxies::new(config.api_proxies.clone()));
        let of_xks = xks_listener.map(|(listener, proxies)| ((listener, api::Serves::Xks), proxies));
        for listener in std::iter::once(of_aws).chain(of_xks) {
            serve_api(&mut api, config, listener, &handles, &parts.api);
        }
    }
    tasks.spawn("reload", reload::run(reload, config.clone(), Arc::clone(&handles), stop.clone()));
    let runtimes = PortRuntimes {
        handshakes: handshakes.handle().clone(),
        cluster: Handle::current(),
        callers: callers.handle().clone(),
    };
    let server = grpc::Server::new(config, Arc::clone(&handles), parts.api, runtimes);
    grpc.spawn("gRPC server", server.serve(grpc_listener, grpc.stop_token()));
    tracing::info!(region = %config.region, commit, elapsed_ms = millis(started.elapsed()), "node started");
    kept_socket::report_start();

    let outcome = tokio::select! {
        // A task may end because the store or the control log has, whose error is more useful.
        biased;
        () = shutdown.cancelled() => Ok(()),
        () = failed.cancelled() => Err(anyhow::anyhow!("the store of this Region has failed; see the log")),
        error = handles.control.stopped() => {
            let destruction = &handles.member.destruction;
            Err(removal::control_log_stopped(error, config, &handles.control, &handles.audit, destruction).await)
        }
        error = deaths.first() => Err(error.into()),
    };
    if outcome.is_ok() {
        [api_socket, xks_socket].into_iter().flatten().for_each(kept_socket::KeptSocket::hand_over);
    }
    // While records can still be written: this fault may be why the node ends.
    handles.store_trouble.record(&handles.audit).await;
    tracing::info!(region = %config.region, "node stops");
    Running { reporter: Arc::clone(&handles.backups.reporter), api, background: tasks, grpc }
        .stop(&handles.control, &handles.requests.stopping, &config.limits, outcome.is_err())
        .await;
    handshakes.stop().await;
    callers.stop().await;
    // After the last request.
    last_uses::save(&handles.service).await;
    if parts.role == RegionRole::Full {
        parts.counted.finish().await;
    }
    handles.control.shutdown().await;
    Arc::clone(&handles.audit).close().await;
    if let Some(watch) = watch.filter(|_| outcome.is_ok()) {
        watch.release().await;
    }
    if let Some(traces) = handles.requests.traces.clone() {
        spawn_blocking(move || traces.stop()).await?;
    }
    outcome
}

/// Why the parts of a node are built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Serve,
    /// Only the store is read. No other member is called, and the node may be a former one.
    Export,
}

struct Parts {
    for_tasks: background::TaskParts,
    role: RegionRole,
    handles: Handles,
    api: Arc<api::Front>,
    counted: CountedRequests,
}

/// Opens the API once the Region has caught up with the control log. Connections wait until then, but not for longer
/// than a request may take: catching up can take hours, and a client whose connection is closed can try another Region.
fn serve_api(
    tasks: &mut Tasks,
    config: &NodeConfig,
    (listener, proxies): ((TcpListener, api::Serves), Proxies),
    handles: &Arc<Handles>,
    api: &Arc<api::Front>,
) {
    let (handles, api, stop) = (Arc::clone(handles), Arc::clone(api), tasks.stop_token());
    let limits = config.limits;
    let (name, tls) = match listener.1 {
        api::Serves::Aws => ("AWS API", handles.tls.api()),
        api::Serves::Xks => ("external key store", handles.tls.xks()),
    };
    tasks.spawn(name, async move {
        tokio::select! {
            () = handles.caught_up.done() => {}
            () = turn_away(&listener.0, limits.api_request_timeout) => return,
            () = stop.cancelled() => return,
        }
        api::serve(listener, tls, proxies, api, limits, stop).await;
    });
}

struct OpenedStore {
    trouble: Arc<StoreTrouble>,
    store: Arc<dyn Store>,
    clock: Arc<SystemClock>,
}

/// Opens the store, and the clock that continues from its mark.
fn open_store(config: &NodeConfig) -> anyhow::Result<OpenedStore> {
    let trouble = Arc::new(StoreTrouble::new(&audit::directory(&config.data_dir)));
    let store = trouble.open(&config.data_dir, config.limits.store_cache_bytes)?;
    storage::migration::check(config, store.as_ref())?;
    // Before anything is written: a store without rows is new.
    let clock = SystemClock::open(store.as_ref(), config.peers.len(), config.day_length)?;
    Ok(OpenedStore { trouble, store, clock: Arc::new(clock) })
}

/// Builds the parts in the order in which they need each other.
async fn build(
    config: &NodeConfig,
    commit: &'static str,
    started: Instant,
    failed: &CancellationToken,
    purpose: Purpose,
    watch: Option<&DiskWatch>,
) -> anyhow::Result<Parts> {
    let entropy: Arc<dyn kms_crypto::Entropy> = Arc::new(SystemEntropy);
    let ConfiguredFiles { tls, principals, attestation_roots, backup_recipient } =
        ConfiguredFiles::read_for_start(config)?;
    let tls = Arc::new(tls);

    let start_reserve = Arc::new(StartReserve::make_room(config));
    let OpenedStore { trouble: store_trouble, store, clock: system_clock } = open_store(config)?;
    let clock = Arc::clone(&system_clock) as Arc<dyn kms_service::Clock>;
    let region_keys = region_keys::open(config, store.as_ref(), entropy.as_ref())?;
    let (role, signer) = (own_role(config), Arc::new(RegionSigner::new(Arc::clone(&region_keys.signing))));

    let published = Arc::new(PublishedState::new(config.partition, config.region.clone()));
    let (pending, reached) = (Arc::new(PendingKeys::default()), Arc::new(Reached::open(&store)?));
    let recipient = backup_recipient.clone().filter(|_| role == RegionRole::Full);
    let staleness = Arc::new(Staleness::open(&reached, &published, last_uses::tracked_since(&*store, &*clock)?)?);
    let backup_folder = BackupFolder::configured(config, recipient, (&reached, &staleness, &published), clock.now())?;
    let reporter = Arc::new(Reporter::new(&reached, backup_folder.clone(), &published));
    let record = backup_folder.clone().map_or_else(|| ChangeRecord::Count(Arc::clone(&reached)), ChangeRecord::Folder);
    let system = SystemParts { store: Arc::clone(&store), clock: Arc::clone(&clock), entropy: Arc::clone(&entropy) };
    let RegionalParts { regional, keyring, keks } =
        start_regional(config, region_keys, system, &published, &pending, record, failed)?;
    let registration = Registration::new(config.region.clone(), role, &signer, &keyring);
    let lease = Arc::new(kms_service::Lease::new(config.identity_lease, Arc::clone(&clock)));
    let identity = Arc::new(identities::KnownPrincipals::new(config, &published, &keyring, lease, &principals)?);
    let (issuers, reload_faults) = configured_files::start_issuers(config, &identity.principals);
    let unacknowledged = Arc::new(Unacknowledged::new(Arc::clone(&clock)));
    let missing = Arc::new(missing_material::MissingMaterial::new(&published));
    let addresses = Arc::new(PeerAddresses::new(&config.peers));
    let review = Arc::new(review::Review::new(Arc::clone(&store), Arc::clone(&published), Arc::clone(&clock)));
    let observer = Observer {
        staleness: Arc::clone(&staleness),
        published: Arc::clone(&published),
        pending: Arc::clone(&pending),
        identity: Arc::clone(&identity),
        unacknowledged: Arc::clone(&unacknowledged),
        missing: Arc::clone(&missing),
        addresses: Arc::clone(&addresses),
        review: Arc::clone(&review),
        folder: backup_folder.clone(),
        tls: Arc::clone(&tls),
    };
    let local = local_replicas::LocalReplicas::new(config, &published, &missing, &keyring, &clock, &reporter);
    let fence = Arc::clone(&local.fence);
    OwnLog::mark_new(store.as_ref())?;
    let dialer = peer_dialer::TlsDialer::new(config, &tls, Arc::clone(&addresses), Arc::clone(&start_reserve));
    if let Some(watch) = watch {
        watch.take_over().await?;
    }
    let control =
        start_control(config, &store, dialer.clone(), Arc::new(local), Arc::new(observer), &clock, purpose).await?;
    pending.add(reconciler::all_multi_region_keys(&published));
    // Before the audit log can take the space.
    start_reserve.refill();
    // Before anything is served: a request that cannot be recorded is refused.
    let (own_log, audit) = open_audit(config, &store, &control, &signer, &clock)?;
    let traces = start_traces(config)?;
    let regional: Arc<dyn kms_service::RegionalLog> = regional;
    let proposed = RecordedLog::around(proposals(&control, traces.as_ref()), backup_folder.is_some(), &regional);
    let fenced = FencedLog { log: Arc::clone(&regional), fence, control: control.clone(), node_id: config.node_id };
    let ports = ports(config, proposed, fenced, &clock, &entropy)?;
    let settings = settings(config, store.as_ref(), clock.as_ref(), attestation_roots)?;
    let service = Arc::new(Service::new(settings, published, keyring, ports));
    settling::set_request_rates(&service, config);
    let counted = CountedRequests::open(config, Arc::clone(&audit), Arc::clone(&service), Arc::clone(&clock));
    let api = make_api(config, &service, &identity, &clock, &audit, counted.clone());
    let forwarder = forwarding::Forwarder::new(config, control.clone(), dialer);
    let api = Arc::new(api::Front::new(config, api, forwarder, traces.clone()));
    let lease = StoredLease::open(identity.identities.lease(), &store, &control)?;
    let set_aside = Arc::new(Quarantine::open(&store, control.is_copy()?)?);
    let made = BackupHistory::open(Arc::clone(&store), service.config().uses_tracked_since, clock.now())?;
    let placement = Arc::new(backups::placement::Placement::of(config));
    let handles = Handles {
        settling: settling::Settling::new(!registration.is_done(&control), config),
        backups: Backups { made: Arc::new(made), reached, reporter, staleness, folder: backup_folder, placement },
        hierarchy: KeyHierarchy { keks, root_key_change: Arc::default() },
        member: Membership::new(config, registration, &identity, &tls, backup_recipient.as_ref(), review),
        identity: Identity { known: identity, lease, issuers, new_operators: Default::default() },
        keys: Keys { pending, missing, unacknowledged, set_aside, last_unlock: Default::default() },
        peers: Peers { addresses, partitions: Arc::new(PeerPartitions::new(config.partition)) },
        process: Process {
            commit,
            started,
            config: Arc::new(config.clone()).into(),
            reload_faults: reload_faults.into(),
        },
        requests: Requests {
            stopping: Arc::clone(&api.stopping),
            call_log: Arc::clone(api.api.calls()),
            calls: metrics::CallMetrics::of_grpc(),
            traces,
        },
        service,
        control,
        clock,
        audit,
        tls,
        caught_up: Arc::default(),
        store_trouble,
        start_reserve,
    };
    let for_tasks = background::TaskParts { store, regional, entropy, clock: system_clock, own_log };
    Ok(Parts { for_tasks, role, handles, api, counted })
}

fn ports(
    config: &NodeConfig,
    control: Arc<dyn kms_service::ControlLog>,
    regional: FencedLog,
    clock: &Arc<dyn kms_service::Clock>,
    entropy: &Arc<dyn kms_crypto::Entropy>,
) -> std::io::Result<Ports> {
    Ok(Ports {
        control,
        peers: Arc::new(regional.control.clone()),
        regional: Arc::new(regional),
        clock: Arc::clone(clock),
        entropy: Arc::clone(entropy),
        workers: Arc::new(WorkerThreads::new(config.limits.api_request_timeout / 2)?),
    })
}

fn own_role(config: &NodeConfig) -> RegionRole {
    if config.is_witness() { RegionRole::Witness } else { RegionRole::Full }
}

fn start_traces(config: &NodeConfig) -> anyhow::Result<Option<Arc<Traces>>> {
    let traces = config.telemetry.as_ref().map(|to| Traces::start(to, &config.region, &config.cluster_id));
    Ok(traces.transpose()?.map(Arc::new))
}

/// Opens the audit log with the records that must be in it.
fn open_audit(
    config: &NodeConfig,
    store: &Arc<dyn Store>,
    control: &ControlNode,
    signer: &Arc<RegionSigner>,
    clock: &Arc<dyn kms_service::Clock>,
) -> anyhow::Result<(OwnLog, Arc<RegionAudit>)> {
    let mut own_log = OwnLog::open(store, &control.state(), &config.region)?;
    let audit = RegionAudit::open(config, store, signer, clock, own_log.known(&control.state(), &config.region))?;
    if audit.lacks_known_records() {
        own_log.accept_loss()?;
    }
    Ok((own_log, Arc::new(audit)))
}

/// Returns the port through which the service proposes to the control log. Proposals are traced if traces are on.
fn proposals(control: &ControlNode, traces: Option<&Arc<Traces>>) -> Arc<dyn kms_service::ControlLog> {
    let log: Arc<dyn kms_service::ControlLog> = Arc::new(control.clone());
    match traces {
        Some(traces) => Arc::new(TracedLog::new(log, Arc::clone(traces))),
        None => log,
    }
}

/// Returns the settings of the service.
fn settings(
    config: &NodeConfig,
    store: &dyn Store,
    clock: &dyn kms_service::Clock,
    attestation_roots: TrustRoots,
) -> anyhow::Result<ServiceConfig> {
    let named_like = Partition::of_regions(config.peers.iter().map(|peer| &peer.region));
    if named_like != Some(config.partition) {
        tracing::info!(partition = %config.partition, "AWS has Regions with these names in another partition");
    }
    let mut settings = ServiceConfig::new(config.region.clone());
    // A read barrier of a follower takes up to three round trips, and a heartbeat is longer than one.
    settings.catch_up_deadline = settings.catch_up_deadline.max(config.raft.heartbeat * 4);
    settings.peer_deadline = settings.peer_deadline.max(config.raft.heartbeat * 4);
    settings.partition = config.partition;
    settings.day_length = config.day_length;
    settings.quotas = config.quotas;
    settings.requests_max = config.limits.requests_max;
    settings.slot_deadline = config.limits.api_request_timeout / 2;
    settings.lets_callers_choose = config.is_development;
    settings.key_series = config.key_series;
    settings.unknown_principals = config.unknown_principals;
    settings.uses_tracked_since = last_uses::tracked_since(store, clock)?;
    settings.attestation = Arc::new(AttestationVerifier::new(attestation_roots));
    Ok(settings)
}

/// What the parts of a node need of its machine.
struct SystemParts {
    store: Arc<dyn Store>,
    clock: Arc<dyn kms_service::Clock>,
    entropy: Arc<dyn kms_crypto::Entropy>,
}

/// The regional log and what works on this Region's store.
struct RegionalParts {
    regional: Arc<RegionalWriter>,
    keyring: Arc<Keyring>,
    keks: Arc<KekRotation>,
}

/// Starts the regional log over this Region's own keys.
fn start_regional(
    config: &NodeConfig,
    region_keys: region_keys::RegionKeys,
    system: SystemParts,
    published: &Arc<PublishedState>,
    pending: &Arc<PendingKeys>,
    record: ChangeRecord,
    failed: &CancellationToken,
) -> anyhow::Result<RegionalParts> {
    let SystemParts { store, clock, entropy } = system;
    legacy_store::migrate(config, store.as_ref(), record.folder(), clock.as_ref())?;
    let regional = RegionalWriter::start(
        Arc::clone(&store),
        Arc::clone(published),
        Arc::clone(&clock),
        Arc::clone(pending),
        record,
        failed.clone(),
    )?;
    let keyring = Arc::new(Keyring::new(
        config.cluster_id.clone(),
        config.region.clone(),
        region_keys.keks,
        region_keys.sealing,
        Arc::clone(&entropy),
        Arc::clone(&regional) as Arc<dyn kms_service::RegionalLog>,
        config.limits.material_cache_entries,
    ));
    regional.attach(Arc::clone(&keyring));
    let keks = Arc::new(KekRotation::new(
        config.clone(),
        KekRotationParts {
            store: Arc::clone(&store),
            files: region_keys.files,
            entropy: Arc::clone(&entropy),
            clock: Arc::clone(&clock),
            keyring: Arc::clone(&keyring),
            regional: Arc::clone(&regional),
        },
    ));
    Ok(RegionalParts { regional, keyring, keks })
}

/// Starts this Region's node of the control log and publishes its state.
async fn start_control(
    config: &NodeConfig,
    store: &Arc<dyn Store>,
    dialer: peer_dialer::TlsDialer,
    local: Arc<local_replicas::LocalReplicas>,
    observer: Arc<Observer>,
    clock: &Arc<dyn kms_service::Clock>,
    purpose: Purpose,
) -> anyhow::Result<ControlNode> {
    let member = |peer: &crate::config::Peer| Member {
        node_id: peer.node_id,
        region: peer.region.clone(),
        address: peer.address.clone(),
        role: peer.role,
    };
    let members = config.peers.iter().map(member).collect();
    let mut settings =
        ControlConfig::new(config.cluster_id.clone(), config.region.clone(), config.node_id, members, config.bootstrap);
    settings.is_offline = purpose == Purpose::Export;
    settings.founding_wait_ms = millis(config.raft.bootstrap_wait);
    settings.members_file = config.bootstrap.then(|| config.members_file.clone());
    settings.heartbeat_ms = millis(config.raft.heartbeat);
    settings.election_min_ms = millis(config.raft.election_timeout_min);
    settings.election_max_ms = millis(config.raft.election_timeout_max);
    settings.snapshot_log_entries = config.raft.snapshot_log_entries;
    // Ends before the request that makes the proposal, so that its caller gets the known outcome.
    let within_request = millis(config.limits.api_request_timeout) / 5 * 4;
    settings.propose_deadline_ms = settings.propose_deadline_ms.min(within_request);
    let node = ControlNode::start(
        settings,
        kms_control::ControlPorts {
            store: Arc::clone(store),
            directory: Some(config.data_dir.clone()),
            dialer: Arc::new(dialer),
            observer,
            local,
            clock: Arc::clone(clock),
            draw_proposal_id: Arc::new(|| ProposalId(crate::entropy::unrepeated_id().to_be_bytes())),
        },
    )
    .await?;
    Ok(node)
}

fn make_api(
    config: &NodeConfig,
    service: &Arc<Service>,
    identity: &identities::KnownPrincipals,
    clock: &Arc<dyn kms_service::Clock>,
    audit: &Arc<RegionAudit>,
    counted: CountedRequests,
) -> kms_aws::Api {
    let request_ids: kms_aws::RequestIds = Arc::new(|| *uuid::Uuid::new_v4().as_bytes());
    let history = Arc::new(RecordedEvents::new(Arc::clone(audit), config.limits.api_request_timeout));
    let (principals, clock) = (Arc::clone(&identity.principals), Arc::clone(clock));
    let (audit, figures) = (Arc::<RegionAudit>::clone(audit), Arc::new(counted));
    kms_aws::Api::new(Arc::clone(service), principals, clock, request_ids, audit, history, figures)
}

async fn bind_xks(
    config: Option<&XksConfig>,
    inherited: &mut kept_socket::Inherited,
) -> anyhow::Result<Option<(TcpListener, Proxies)>> {
    let Some(config) = config else { return Ok(None) };
    let listener = match inherited.listener(config.listen).await {
        Some(listener) => listener,
        None => bind("xks.listen", config.listen).await?,
    };
    Ok(Some((listener, Proxies::new(config.proxies.clone()))))
}

async fn bind(setting: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    let bound = TcpListener::bind(address).await.and_then(|listener| {
        // Listening again only changes the length of the queue.
        rustix::net::listen(&listener, LISTEN_QUEUE)?;
        Ok(listener)
    });
    bound.map_err(|error| {
        let message = format!("{setting} {address} cannot be listened on: {error}");
        NodeError::new(FaultKind::Unavailable, message).into()
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
