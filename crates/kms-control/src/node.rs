//! One Region's member of the control log.

mod agreement;
mod bootstrap;
mod catch_up;
mod clocks;
mod clones;
mod confirmation;
mod connectivity;
mod currency;
mod divergence;
mod follow;
mod forks;
mod format_level;
mod former;
mod hold;
mod introduction;
pub(crate) mod inventory;
mod joining;
mod member_status;
mod members_file;
mod membership;
mod obstacle;
mod probes;
mod progress;
mod propose;
mod raft_members;
mod recover;
mod refill;
mod relaying;
mod resign;
mod runs;
mod sightings;
mod standing;
mod status;
mod suspicion;
mod ticks;
pub(crate) mod transfer;
mod withdrawals;

use crate::ControlError;
use crate::bootstrap_id::BootstrapId;
use crate::config::{ControlConfig, Member};
use crate::links::{Links, ProcessId};
use crate::log_store::{LogStore, Position};
use crate::members::Members;
use crate::network::{GivenUp, Network};
use crate::owner::claim_store;
use crate::ports::{ControlObserver, LocalReplicas, PeerDialer};
use crate::server::PeerService;
use crate::snapshot::SnapshotStore;
use crate::state_machine::{Shared, StateMachine};
use crate::types::TypeConfig;
use agreement::Agreement;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kms_core::control::{ControlState, ProposalId};
use kms_proto::peer::v1::peer_client::PeerClient;
use kms_proto::rpc;
use kms_service::Clock;
use kms_store::Store;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use runs::{Run, Runs};
use sightings::Sightings;
use standing::{Joining, Standing};
use std::fmt;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use agreement::StateFault;
pub use clocks::PeerClocks;
pub(crate) use clones::Unconfirmed;
pub(crate) use follow::LocalRefusal;
pub(crate) use forks::Comparison;
pub use hold::Hold;
pub use member_status::{MemberPart, MemberStatus};
pub use obstacle::CommitObstacle;
pub use recover::{GiveUpError, LogPosition, Survey, SurveyedMember};
pub use standing::Doubt;
pub use status::{ControlRole, ControlStatus, PeerProbe};
pub(crate) use transfer::TransferGuard;

/// openraft with our types.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Proposals of this Region in flight at one time. Further ones wait within their deadline.
const PROPOSALS_MAX: u32 = 512;

/// Interfaces and files that a node uses.
#[derive(Clone)]
pub struct ControlPorts {
    /// The node's store.
    pub store: Arc<dyn Store>,
    /// The directory of the store, for its marker file; none for a store in memory.
    pub directory: Option<PathBuf>,
    /// Reaches the other Regions.
    pub dialer: Arc<dyn PeerDialer>,
    /// Gets every applied entry.
    pub observer: Arc<dyn ControlObserver>,
    /// Answers what this Region holds.
    pub local: Arc<dyn LocalReplicas>,
    /// Gives commands their time.
    pub clock: Arc<dyn Clock>,
    /// Draws the ID of a proposal, which must be unique.
    pub draw_proposal_id: Arc<dyn Fn() -> ProposalId + Send + Sync>,
}

impl fmt::Debug for ControlPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlPorts").field("store", &self.store).finish_non_exhaustive()
    }
}

/// A node of the control log. Clones are handles on the same node.
#[derive(Clone)]
pub struct ControlNode {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) config: ControlConfig,
    pub(crate) raft: Runs,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) members: Arc<Members>,
    pub(crate) links: Links,
    pub(crate) ports: ControlPorts,
    pub(crate) joining: Joining,
    bootstrap: bootstrap::Bootstrap,
    pub(crate) bootstrap_id: Arc<BootstrapId>,
    reports: connectivity::Reports,
    progress: progress::ProgressRule,
    pub(crate) filled: catch_up::Filled,
    /// Notified for each heartbeat or entry that Raft accepts from a leader.
    pub(crate) leader_accepted: Notify,
    /// Lost members that this node has given up.
    pub(crate) given_up: GivenUp,
    /// Held while it is decided who is given up.
    giving_up: tokio::sync::Mutex<()>,
    /// Snapshots that this node receives.
    pub(crate) transfers: transfer::Transfers,
    /// Position of this node's log when it started.
    position_at_start: Option<Position>,
    /// Epoch of the group that no longer includes this node, once another member has reported it.
    former: watch::Sender<Option<u64>>,
    former_progress: former::FormerProgress,
    sightings: Sightings,
    /// The leader that has contradicted its own entries.
    suspect: watch::Sender<Option<suspicion::LeaderId>>,
    agreement: Mutex<Agreement>,
    probes: probes::ProbeBoard,
    processes: clones::Processes,
    permits: Semaphore,
    holds: Hold,
    tasks: TaskTracker,
    /// Ends the streams of leaders, which otherwise stay open.
    pub(crate) leaving: CancellationToken,
    stop: CancellationToken,
}

impl ControlNode {
    /// Starts the node on its store: loads the state, passes it to the observer, and joins the other members. The
    /// bootstrap node bootstraps a cluster that does not exist yet, once enough other members have answered. Must be called
    /// within a tokio runtime; does not wait for peers.
    ///
    /// # Errors
    /// [`ControlError`] when the configuration contradicts itself, the store is another node's or fails, something in it
    /// cannot be read, or the node is no longer a member.
    pub fn start(config: ControlConfig, ports: ControlPorts) -> BoxFuture<'static, Result<Self, ControlError>> {
        // The crate that polls an `async fn` compiles it. The box keeps openraft in this one.
        Box::pin(Self::open(config, ports))
    }

    async fn open(config: ControlConfig, ports: ControlPorts) -> Result<Self, ControlError> {
        config.check()?;
        claim_store(&config, &*ports.store)?;
        let log = LogStore::open(Arc::clone(&ports.store))?;
        if let Some(epoch) = log.former()?.filter(|_| !config.is_offline) {
            return Err(ControlError::NoLongerMember { epoch });
        }
        let members = Members::new(&config);
        let ports = ControlPorts { observer: members.observe(Arc::clone(&ports.observer)), ..ports };
        log.forget_divergence()?;
        let machine = StateMachine::open(Arc::clone(&ports.store), Arc::clone(&ports.observer))?;
        let (shared, snapshots) = (machine.shared(), machine.snapshots());
        let remembered = members_file::read(&config);
        let is_alone = members.peers().is_empty()
            && shared.voters().iter().all(|node_id| *node_id == config.node_id)
            && remembered.iter().all(|member| member.node_id == config.node_id);
        let standing = joining::standing_at_start(is_alone, &ports, &log)?;
        let bootstrap_id = Arc::new(BootstrapId::open(&ports.store, log.is_pristine()?)?);
        let [_, _, _, _, _, _, _, _, random @ ..] = (ports.draw_proposal_id)().0;
        let links = Links::new(&members, &ports.dialer, &bootstrap_id, ProcessId(u64::from_be_bytes(random)));
        let given_up = GivenUp::default();
        let network = Network::new(&config, links.clone(), given_up.clone(), log.clone());
        let position_at_start = log.position()?;
        let stop = CancellationToken::new();
        let may_stand = standing == Standing::Member && !config.is_offline;
        let raft = Runs::new(start_raft(&config, network, &log, machine, may_stand, &stop).await?);
        let inner = Arc::new(Inner {
            transfers: transfer::Transfers::default(),
            probes: probes::ProbeBoard::default(),
            processes: clones::Processes::default(),
            joining: Joining::new(standing),
            bootstrap: bootstrap::Bootstrap::default(),
            bootstrap_id,
            position_at_start,
            former: watch::Sender::default(),
            former_progress: former::FormerProgress::default(),
            sightings: Sightings::load(&log)?,
            suspect: watch::Sender::default(),
            agreement: Mutex::default(),
            permits: Semaphore::new(PROPOSALS_MAX as usize),
            holds: Hold::default(),
            tasks: TaskTracker::new(),
            leaving: CancellationToken::new(),
            stop,
            config,
            raft,
            log,
            snapshots,
            shared,
            members,
            links,
            ports,
            reports: connectivity::Reports::default(),
            progress: progress::ProgressRule::default(),
            filled: catch_up::Filled::default(),
            leader_accepted: Notify::new(),
            given_up,
            giving_up: tokio::sync::Mutex::default(),
        });
        if !inner.config.is_offline {
            inner.spawn_tasks(remembered);
            inner.supervise(&inner.tasks, &inner.stop, Box::pin(divergence::follow_leader(Arc::clone(&inner))));
        }
        Ok(Self { inner })
    }

    /// Returns the state after the last entry applied here. Later changes do not show in it. Hold it briefly: the next
    /// change copies a state that is still held.
    #[must_use]
    pub fn state(&self) -> Arc<ControlState> {
        self.inner.shared.state()
    }

    /// Returns the index of the last entry applied here; zero before the first.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.inner.applied_index()
    }

    /// Returns the service that peers call. Requests must carry a [`crate::PeerRegion`] in their extensions.
    #[must_use]
    pub fn peer_server(&self) -> rpc::Service {
        self.inner.bootstrap.listens.notify_one();
        PeerService::server(&self.inner)
    }

    /// Lets a client call the peer service with this node's bootstrap and process ID.
    #[must_use]
    pub fn introduce(&self, client: PeerClient) -> PeerClient {
        self.inner.links.own_process.introduce(self.inner.bootstrap_id.introduce(client))
    }

    /// Returns the reason when a fault has stopped the control log, or when this node is no longer a member
    /// ([`ControlError::NoLongerMember`]); never returns after [`ControlNode::shutdown`].
    pub async fn stopped(&self) -> ControlError {
        let raft = &self.inner.raft;
        loop {
            // These metrics change with the leader and the membership only. Their channel closes when Raft ends.
            let (runs, mut metrics) = (raft.count(), raft.server_metrics());
            while metrics.changed().await.is_ok() {}
            let _not_restarting = raft.restarting.lock().await;
            if raft.count() == runs {
                break;
            }
        }
        if self.inner.stop.is_cancelled() {
            return std::future::pending().await;
        }
        self.inner.reason_of_end()
    }

    /// Ends the streams of leaders to this node, so that the peer service can shut down gracefully. Waits for this
    /// Region's own proposals first, because their answers need the entries from these streams. Later proposals are
    /// refused.
    pub async fn leave(&self) {
        // Fails if `leave` was called before.
        let all_ended = self.inner.permits.acquire_many(PROPOSALS_MAX).await.is_ok();
        self.inner.permits.close();
        self.inner.leaving.cancel();
        tracing::debug!(all_ended, "this node no longer follows a leader");
    }

    /// Stops the node and waits until all its tasks have ended.
    pub async fn shutdown(&self) {
        self.inner.stop.cancel();
        self.inner.leaving.cancel();
        drop(self.inner.raft.restarting.lock().await);
        if self.status().role == ControlRole::Leader {
            // openraft logs an error for each heartbeat that is answered after its end.
            self.inner.raft.runtime_config().heartbeat(false);
            tokio::time::sleep(Duration::from_millis(self.inner.config.heartbeat_ms)).await;
        }
        self.inner.raft.latest().end().await;
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
        self.inner.log.finish_purge().await;
    }
}

impl Inner {
    /// Runs a task until `stop`. Its panic stops the node.
    fn supervise(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken, task: BoxFuture<'static, ()>) {
        let (inner, stop) = (Arc::clone(self), stop.clone());
        tasks.spawn(async move {
            let ended = stop.run_until_cancelled(AssertUnwindSafe(task).catch_unwind()).await;
            if matches!(ended, Some(Err(_))) {
                // Without the task this node would look healthy, but no longer probe or compare.
                drop(inner.shared.halt(ControlError::Raft("one of its tasks has panicked".to_owned())));
                drop(inner.raft.shutdown().await);
            }
        });
    }

    /// Starts openraft on the present log and state, without a part in elections.
    async fn start_raft_again(&self) -> Result<Run, ControlError> {
        let network = Network::new(&self.config, self.links.clone(), self.given_up.clone(), self.log.clone());
        start_raft(&self.config, network, &self.log, self.replacement().into_machine(), false, &self.stop).await
    }

    /// Starts the tasks of the latest instance of openraft.
    fn spawn_tasks(self: &Arc<Self>, remembered: Vec<Member>) {
        let run = self.raft.latest();
        let spawn = |task| self.supervise(&run.tasks, &run.stop, task);
        spawn(Box::pin(probes::probe_members(Arc::clone(self))));
        spawn(Box::pin(ticks::pause_when_unneeded(Arc::clone(self))));
        spawn(Box::pin(former::stop_permanently(Arc::clone(self))));
        spawn(Box::pin(membership::bring_in_line(Arc::clone(self))));
        spawn(Box::pin(bootstrap::found_cluster(Arc::clone(self), remembered)));
        spawn(Box::pin(members_file::keep(Arc::clone(self))));
        spawn(Box::pin(joining::join(Arc::clone(self))));
        spawn(Box::pin(agreement::compare_for_ever(Arc::clone(self))));
        spawn(Box::pin(suspicion::settle(Arc::clone(self))));
        spawn(Box::pin(follow::report_changes(Arc::clone(self))));
        spawn(Box::pin(format_level::begin_new_cluster(Arc::clone(self))));
        spawn(Box::pin(progress::apply_rule(Arc::clone(self))));
        spawn(Box::pin(recover::form_groups(Arc::clone(self))));
    }

    /// Runs a task to its end, also if its caller is gone. The node waits for it when it stops.
    pub(crate) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.tasks.spawn(task)
    }

    pub(crate) fn stop_reason(&self, fatal: &Fatal<TypeConfig>) -> ControlError {
        stop_reason(&self.shared, fatal)
    }

    /// Returns why Raft has ended.
    fn reason_of_end(&self) -> ControlError {
        let running = self.raft.metrics().borrow_watched().running_state.clone();
        self.stop_reason(&running.err().unwrap_or(Fatal::Stopped))
    }
}

impl fmt::Debug for ControlNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlNode")
            .field("region", &self.inner.config.region)
            .field("node_id", &self.inner.config.node_id)
            .finish_non_exhaustive()
    }
}

async fn start_raft(
    config: &ControlConfig,
    network: Network,
    log: &LogStore,
    machine: StateMachine,
    may_stand: bool,
    stop: &CancellationToken,
) -> Result<Run, ControlError> {
    let (shared, tasks) = (machine.shared(), TaskTracker::new());
    let (settings, machine) = (Arc::new(config.raft()?), machine.tracked(&tasks));
    let raft =
        openraft::Raft::build(config.node_id, settings, network, log.clone(), machine).await.map_err(|error| {
            match error {
                RaftError::Fatal(fatal) => stop_reason(&shared, &fatal),
                RaftError::APIError(setting) => ControlError::Raft(setting.to_string()),
            }
        })?;
    raft.runtime_config().elect(may_stand);
    raft.run();
    // Raft's metrics name no members until its task has started. A recovery would take that for their removal.
    raft.is_initialized().await.map_err(|fatal| stop_reason(&shared, &fatal))?;
    Ok(Run::new(raft, stop.child_token(), tasks))
}

fn stop_reason(shared: &Shared, fatal: &Fatal<TypeConfig>) -> ControlError {
    shared.fault().cloned().unwrap_or_else(|| ControlError::Raft(fatal.to_string()))
}
