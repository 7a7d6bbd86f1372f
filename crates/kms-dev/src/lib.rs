//! Development clusters: a whole cluster on this machine, with one process per Region, ports for clients, and links
//! that can fail. OVERVIEW.md describes the parts.
//!
//! This process owns the node processes, the relays between them, the control socket and the proxies. All of them end
//! with this process, even if it is killed.

pub mod backups;
pub mod chaos_socket;
pub mod demo;
pub mod environment;
pub mod guard;
pub mod ports;
pub mod program;
pub mod runtime_file;
pub mod scenario;
pub mod seed;
pub mod traffic;

mod agent;
mod api;
mod bandwidth;
mod configurations;
mod data_dir;
mod faults;
mod gates;
mod http_client;
mod links;
mod lost_disk;
mod marker;
mod members;
mod partition;
mod principals;
mod proxies;
mod ready;
mod record;
mod relay;
mod scope;
mod source;
mod supervisor;
mod temporary;
mod terminal;

#[cfg(test)]
mod tests;

pub use data_dir::DEFAULT_REGIONS;
pub use faults::{FAULT_LENGTH_MAX, groups_of};
pub use gates::Blockade;
pub use links::LinkStatus;
pub use partition::partition_for;
pub use principals::ACCESS_KEY;

use anyhow::Context as _;
use chaos_socket::{Call, ChaosReply, ChaosRequest};
pub use configurations::AUDIT_KEEP_BYTES;
use configurations::Configurations;
use data_dir::DataDir;
use faults::Faults;
use futures::FutureExt as _;
use futures::future::{BoxFuture, LocalBoxFuture};
use kms_core::control::RegionRole;
use kms_node::config::OidcIssuer;
use kms_types::RegionName;
use links::Links;
use ports::{RegionPorts, Reservation};
use proxies::Proxies;
use runtime_file::RuntimeFile;
use seed::Seed;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use supervisor::{ProcessState, Route, Supervisor};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use traffic::Traffic;

/// What a development cluster is started with.
#[derive(Clone, Debug, Default)]
pub struct DevOptions {
    /// Directory to keep the cluster in; a temporary one when absent.
    pub data_dir: Option<PathBuf>,
    /// Base of all port numbers; 0 for free ports.
    pub base_port: u16,
    /// The address at which the AWS API is served besides loopback.
    pub listen: Option<IpAddr>,
    /// Whether the AWS API is served with TLS.
    pub tls: bool,
    /// Whether the shared endpoint sends its calls through an agent.
    pub agent: bool,
    /// The Regions; `None` for those of an existing cluster, or the default.
    pub regions: Option<Vec<RegionName>>,
    /// One-way latency between Regions in milliseconds.
    pub latency_ms: u64,
    /// Files of authorities whose attestation documents are accepted besides AWS's.
    pub attestation_roots: Vec<PathBuf>,
    /// Identity providers whose tokens become sessions of roles.
    pub oidc_issuers: Vec<OidcIssuer>,
    /// Length of a day as written, already checked.
    pub day_length: Option<String>,
    /// Lease on the directory of principals as written, already checked.
    pub identity_lease: Option<String>,
    /// Quotas that differ from AWS's defaults, by name.
    pub quotas: Vec<(&'static str, u64)>,
    /// Whether every Region throttles at AWS's default rate quotas.
    pub aws_request_rates: bool,
    /// Where traces go, already checked.
    pub otlp_endpoint: Option<String>,
    /// Principals file instead of the development credentials.
    pub principals: Option<PathBuf>,
    /// What the cluster has before its session begins.
    pub seed: Option<Seed>,
}

/// Makes the operator's decision that a start waits for, if there is one, and returns a sentence about it.
pub type Unblock = fn(u16) -> BoxFuture<'static, anyhow::Result<Option<&'static str>>>;

/// What a cluster needs of the program that runs it.
#[derive(Debug)]
pub struct Owner {
    /// Cancelled to give up the start. A session has to watch it itself.
    pub shutdown: CancellationToken,
    /// A message for each time that the Regions have to read their files again.
    pub reloads: mpsc::Receiver<()>,
    /// Decides for the cluster at a base port if its start needs an operator.
    pub unblock: Unblock,
    /// Finishes the migration of the cluster at a base port, if it has an earlier version's data.
    pub migrate: Unblock,
    /// Shows a message to the person who runs the cluster.
    pub note: fn(String),
}

/// A cluster that is ready, and has everything that its seed declares.
#[derive(Debug)]
pub struct Running {
    /// Base of its port numbers.
    pub base_port: u16,
    /// Its addresses and files.
    pub cluster: RuntimeFile,
    /// Whether this start has applied a seed.
    pub is_seeded: bool,
    traffic: Arc<Traffic>,
    routes: Arc<proxies::Routes>,
}

impl Running {
    /// Returns whether a program has called the KMS API.
    #[must_use]
    pub fn has_kms_call(&self) -> bool {
        self.routes.has_kms_call()
    }
}

/// What happens while a cluster runs.
type Session<'a> = Box<dyn FnOnce(Running) -> LocalBoxFuture<'a, anyhow::Result<()>> + 'a>;

/// Longest start of the whole cluster, without its latency.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// A start takes up to this many times the latency between Regions longer.
const LATENCIES_PER_START: u32 = 100;
/// A start that takes longer may be that of a copied cluster, whose Regions elect no leader. Also the pause between
/// two checks.
const COPY_SUSPECTED: Duration = Duration::from_secs(1);
/// Pause between two attempts to finish a migration.
const MIGRATION_PAUSE: Duration = Duration::from_millis(200);
/// Longest wait for a restarted node.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a development cluster for the length of `session`. Returns `None` if it was asked to end before that began.
///
/// # Errors
/// Fails with the session's error, or with a sentence for people when the cluster cannot start. Nothing is left running
/// in any case.
pub async fn run<T>(
    options: &DevOptions,
    owner: Owner,
    session: impl AsyncFnOnce(Running) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let mut data = DataDir::open(options.data_dir.as_deref(), options.regions.as_deref())?;
    let mut result = None;
    let slot = &mut result;
    // A trait object, so that the cluster's code is compiled once.
    let session: Session<'_> =
        Box::new(move |running| async move { session(running).await.map(|value| *slot = Some(value)) }.boxed_local());
    let outcome = with_data(options, &mut data, owner, session).boxed_local().await;
    let closed = data.close();
    outcome.and(closed).map(|()| result)
}

async fn with_data(options: &DevOptions, data: &mut DataDir, owner: Owner, session: Session<'_>) -> anyhow::Result<()> {
    let holders = data.members().iter().filter(|member| member.role == RegionRole::Full && !member.joins);
    let holders: Vec<RegionName> = holders.map(|member| member.region.clone()).collect();
    let seed = options.seed.as_ref().filter(|seed| !seed.is_applied(data.path()));
    if let Some(seed) = seed {
        seed.check(&holders)?;
        seed.begin(data.path())?;
        seed.fix_principals(data, options.principals.is_some())?;
    }
    data.set_awaits_seed(seed.is_some())?;
    let (base_port, regions, reservation) = reserve(options, data)?;
    // Bound while all ports are held, so that no relay gets one of them.
    let targets: Vec<_> = regions.iter().map(|(region, ports)| (region.clone(), ports.grpc)).collect();
    let latency = Duration::from_millis(options.latency_ms);
    let mut links = Links::start(&targets, latency).await?;
    let certificate = options.tls.then(|| data.issue_api_certificate(options.listen)).transpose()?;
    let configurations = Configurations::new(options, base_port, data)?;
    let plans = configurations.write_all(data, &links)?;
    runtime_file::prepare_directory()?;
    let mut supervisor = Supervisor::new(plans, owner.note)?;
    let traffic = Arc::new(Traffic::default());
    let authority = data.authority();
    let tls = certificate.as_ref().map(|[certificate, key]| proxies::Tls { authority: &authority, certificate, key });
    let mut proxies = Proxies::new(supervisor.watch(), Arc::clone(&traffic), tls, owner.note)?;
    let (shared_endpoint, held) = reservation.into_parts();
    proxies.open(None, shared_endpoint)?;
    for ((region, _), held) in regions.iter().zip(held) {
        let (listeners, of_node) = held.into_parts();
        proxies.open(Some(region), listeners)?;
        supervisor.reserved.insert(region.clone(), of_node);
    }
    // Dropped before the proxies, because another cluster can take the base port as soon as they close.
    let _files = runtime_file::RemovedAtEnd::new(base_port);
    let (socket, calls) = chaos_socket::listen(&runtime_file::socket_path(base_port))?;
    let described = configurations.describe(data)?;
    runtime_file::write(base_port, &described)?;

    let faults = Faults::new(Arc::clone(&traffic), latency);
    let running =
        Running { base_port, cluster: described, is_seeded: seed.is_some(), traffic, routes: proxies.routes() };
    let (shutdown, migrate, note) = (owner.shutdown.clone(), owner.migrate, owner.note);
    let markers: Vec<PathBuf> = data.seed_markers().collect();
    // Regions that wait for a migration count as started even without a leader, so this runs until after the migration.
    let mut unblocking = JoinSet::new();
    unblocking.spawn(unblock_start(owner.unblock, note, base_port));
    let work = async {
        let mut tasks = JoinSet::new();
        let preparation = async {
            if options.data_dir.is_some() {
                migrate_all(migrate, note, base_port, &regions).await?;
            }
            drop(unblocking);
            if let Some(seed) = seed {
                running.routes.hints.look_at_policies(seed.text());
                seed.apply(&running.cluster, &holders, &running.routes.running()).await?;
            }
            if options.agent {
                running.routes.put_in_front(running.start_agent(&mut tasks).await?);
            }
            running.routes.admit_calls();
            if seed.is_some() {
                release(&markers, regions.iter().filter(|(region, _)| holders.contains(region))).await?;
            }
            anyhow::Ok(())
        };
        let Some(prepared) = shutdown.run_until_cancelled(preparation.boxed_local()).await else { return Ok(()) };
        prepared?;
        running.routes.set_ready(socket.owner.clone());
        session(running).await
    };
    let mut cluster = Cluster {
        data,
        base_port,
        owner,
        configurations,
        links: &mut links,
        proxies: &mut proxies,
        supervisor: &mut supervisor,
        faults,
        latency,
        joining: JoinSet::new(),
        calls,
    };
    let outcome = cluster.serve(work.boxed_local()).await;
    supervisor.stop_all().await;
    outcome
}

/// Tells the Regions that the seed is there, and waits until they are ready.
async fn release(markers: &[PathBuf], regions: impl Iterator<Item = &(RegionName, RegionPorts)>) -> anyhow::Result<()> {
    markers.iter().try_for_each(std::fs::remove_file)?;
    for (region, ports) in regions {
        anyhow::ensure!(ready::wait_ready(ports.ops, READY_TIMEOUT).await, "Region {region} was not ready in time");
    }
    Ok(())
}

/// The base port, the ports of each Region, and the hold on all of them.
type Reserved = (u16, Vec<(RegionName, RegionPorts)>, Reservation);

/// Takes all ports of the cluster: at this base port, or at a free one for 0.
fn reserve(options: &DevOptions, data: &DataDir) -> anyhow::Result<Reserved> {
    let at = |base_port| {
        let regions = configurations::ports_of_all(base_port, data)?;
        let names: Vec<_> = regions.iter().map(|(region, ports)| (region.to_string(), *ports)).collect();
        Ok((base_port, regions, Reservation::take(base_port, &names, options.listen)?))
    };
    match options.base_port {
        0 => {
            ports::free_candidates().find_map(|base| at(base).ok()).context("no ports are free; name some with --port")
        }
        wanted => at(wanted),
    }
}

/// The parts of a running cluster that the main task owns.
struct Cluster<'a> {
    data: &'a mut DataDir,
    base_port: u16,
    owner: Owner,
    configurations: Configurations,
    links: &'a mut Links,
    proxies: &'a mut Proxies,
    supervisor: &'a mut Supervisor,
    faults: Faults,
    /// The latency with which the Regions start.
    latency: Duration,
    /// Regions that were added and have not been ready yet; each ends with whether it is.
    joining: JoinSet<(RegionName, bool)>,
    calls: mpsc::Receiver<Call>,
}

impl Cluster<'_> {
    /// Starts the Regions, then answers requests until `work` has ended.
    async fn serve(&mut self, work: LocalBoxFuture<'_, anyhow::Result<()>>) -> anyhow::Result<()> {
        self.supervisor.start_all(self.data)?;
        if !self.all_ready().await? {
            return Ok(());
        }
        let finished = CancellationToken::new();
        let answering = async {
            let mut restarts = JoinSet::new();
            loop {
                tokio::select! {
                    () = finished.cancelled() => break,
                    () = self.supervisor.reap() => {}
                    () = self.faults.next_end() => self.end_due_faults().await,
                    Some(joined) = self.joining.join_next() => self.note_joined(joined),
                    Some(()) = self.owner.reloads.recv() => self.supervisor.reload_all(),
                    Some(call) = self.calls.recv() => self.answer(call, &mut restarts).await,
                    Some(_finished) = restarts.join_next() => {}
                }
            }
        };
        tokio::join!(work.inspect(|_| finished.cancel()), answering).0
    }

    /// Waits until every Region is ready that has been before; `false` when asked to stop before that.
    async fn all_ready(&mut self) -> anyhow::Result<bool> {
        let timeout = READY_TIMEOUT + self.latency * LATENCIES_PER_START;
        let mut waiting = JoinSet::new();
        for (region, ports) in configurations::ports_of_all(self.base_port, self.data)? {
            if self.data.is_joining(&region) {
                self.await_first_ready(region, ports.ops);
                continue;
            }
            let mut routes = self.supervisor.watch();
            waiting.spawn(async move {
                // A Region that left the cluster while it was down ends now.
                let has_left = routes.wait_for(|routes| {
                    routes.iter().any(|route| route.region == region && route.state == ProcessState::Left)
                });
                let ready = tokio::select! {
                    ready = ready::wait_started(ports.ops, timeout) => ready,
                    _left = has_left => true,
                };
                (region, ready)
            });
        }
        while !waiting.is_empty() {
            tokio::select! {
                () = self.owner.shutdown.cancelled() => return Ok(false),
                () = self.supervisor.reap() => {
                    let died = self.supervisor.in_state(ProcessState::Died);
                    if let Some(region) = died.iter().find(|region| !self.data.is_joining(region)) {
                        return Err(self.start_failure(region, "ended before it was ready"));
                    }
                }
                Some(ready) = waiting.join_next() => {
                    let (region, ready) = ready?;
                    if !ready {
                        return Err(self.start_failure(&region, "was not ready in time"));
                    }
                }
            }
        }
        Ok(true)
    }

    /// Returns an error with the end of the node's log, because the log can be in a temporary directory, which is
    /// deleted.
    fn start_failure(&self, region: &RegionName, what: &str) -> anyhow::Error {
        let log = std::fs::read_to_string(self.data.region_file(region, "node.log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines.get(lines.len().saturating_sub(12)..).unwrap_or_default().join("\n  ");
        anyhow::anyhow!("Region {region} {what}. The end of its log:\n  {tail}")
    }

    async fn answer(&mut self, call: Call, restarts: &mut JoinSet<()>) {
        let (region, prepared, done) = match call.request {
            ChaosRequest::Restart { region } => (region, Ok(()), "is ready"),
            ChaosRequest::DestroyDisk { region } => {
                let destroyed = self.destroy_disk(&region).await;
                (region, destroyed, "has lost its disk and restored itself")
            }
            ChaosRequest::Reset => {
                let ended = self.reset().await;
                return self.report_end(ended, None, call.reply, restarts);
            }
            ChaosRequest::End { fault } => {
                let ended = self.end(&fault).await;
                return self.report_end(ended, fault.process(), call.reply, restarts);
            }
            request => return reply(call.reply, self.act(request).await.unwrap_or_else(|error| refused(&error))),
        };
        let started = async {
            prepared?;
            self.faults.forget_process(&region);
            self.supervisor.restart(&region, self.data).await
        };
        match started.await {
            Ok(operations) => {
                restarts.spawn(report_restart(region, done, operations, self.supervisor.watch(), call.reply));
            }
            Err(error) => reply(call.reply, refused(&error)),
        }
    }

    /// Answers when the cluster works again. While other faults are in force, only the `revived` Region must be ready.
    fn report_end(
        &self,
        ended: anyhow::Result<()>,
        revived: Option<&str>,
        answer: oneshot::Sender<ChaosReply>,
        waits: &mut JoinSet<()>,
    ) {
        let is_undisturbed = self.is_undisturbed();
        let running = self.supervisor.in_state(ProcessState::Running);
        let cluster = ended.and_then(|()| self.configurations.describe(self.data));
        let mut awaited = Vec::new();
        for (region, ports) in configurations::ports_of_all(self.base_port, self.data).unwrap_or_default() {
            let is_wanted = is_undisturbed || revived == Some(region.as_str());
            if is_wanted && running.contains(&region) && !self.data.is_joining(&region) {
                awaited.push((region, ports.ops));
            }
        }

        let waiting = async move {
            let cluster = cluster?;
            if is_undisturbed {
                ready::wait_working(&cluster, &awaited).await?;
                return Ok("No fault is in force, and all Regions work.");
            }
            for (region, operations) in awaited {
                anyhow::ensure!(ready::wait_ready(operations, RESTART_TIMEOUT).await, "Region {region} is not ready");
            }
            Ok("The fault has ended. Others are still in force.")
        };
        let done = |message: &str| ChaosReply::Done { message: message.to_owned() };
        waits.spawn(
            waiting.map(move |outcome| reply(answer, outcome.map_or_else(|error| refused(&error), done))).boxed(),
        );
    }

    async fn act(&mut self, request: ChaosRequest) -> anyhow::Result<ChaosReply> {
        let message = match request {
            ChaosRequest::Resume { region } => {
                self.supervisor.resume(&region)?;
                self.faults.forget_process(&region);
                format!("Region {region} runs again (SIGCONT).")
            }
            ChaosRequest::Heal => self.heal(),
            ChaosRequest::AddRegion { region, node_id, witness } => {
                return self.add_region(&region, node_id, witness).await;
            }
            ChaosRequest::RemoveRegion { region } => self.remove_region(&region).await?,
            ChaosRequest::Status => {
                let (regions, links) = (self.supervisor.status(), self.links.status());
                return Ok(ChaosReply::Status { regions, links, faults: self.faults.status() });
            }
            ChaosRequest::Timed { fault, ms } => self.cause(*fault, Some(Duration::from_millis(ms))).await?,
            fault => self.cause(fault, None).await?,
        };
        Ok(ChaosReply::Done { message })
    }
}

/// Finishes a migration, if there is one, and waits for the Regions with new disks, which start only afterwards.
async fn migrate_all(
    migrate: Unblock,
    note: fn(String),
    base_port: u16,
    regions: &[(RegionName, RegionPorts)],
) -> anyhow::Result<()> {
    let mut waiting = Vec::new();
    for (region, ports) in regions {
        if ready::awaits_migration(ports.ops).await {
            waiting.push((region, ports.ops));
        }
    }

    finish_migration(migrate, note, base_port).await?;
    for (region, operations) in waiting {
        anyhow::ensure!(ready::wait_started(operations, READY_TIMEOUT).await, "Region {region} was not ready in time");
    }
    Ok(())
}

/// Has the owner finish a migration. It fails until the Regions have heard from each other.
async fn finish_migration(migrate: Unblock, note: fn(String), base_port: u16) -> anyhow::Result<()> {
    let until = tokio::time::Instant::now() + READY_TIMEOUT;
    loop {
        match migrate(base_port).await {
            Ok(Some(done)) => note(done.into()),
            Ok(None) => {}
            Err(_) if tokio::time::Instant::now() < until => {
                tokio::time::sleep(MIGRATION_PAUSE).await;
                continue;
            }
            Err(error) => return Err(error.context("the data of an earlier version could not be migrated")),
        }
        return Ok(());
    }
}

/// Ends once the owner has made the decision that the start waits for.
async fn unblock_start(unblock: Unblock, note: fn(String), base_port: u16) {
    loop {
        tokio::time::sleep(COPY_SUSPECTED).await;
        match unblock(base_port).await {
            Ok(Some(decision)) => return note(decision.into()),
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "the Regions were not asked what their start waits for"),
        }
    }
}

async fn report_restart(
    region: String,
    done: &'static str,
    operations: SocketAddr,
    mut routes: watch::Receiver<Vec<Route>>,
    answer: oneshot::Sender<ChaosReply>,
) {
    let has_ended = |route: &Route| {
        route.region.as_str() == region && matches!(route.state, ProcessState::Died | ProcessState::Left)
    };
    let problem = tokio::select! {
        ready = ready::wait_ready(operations, RESTART_TIMEOUT) => (!ready).then_some("was started but is not ready"),
        _ended = routes.wait_for(|routes| routes.iter().any(has_ended)) => Some("has ended again"),
    };
    let message = match problem {
        None => ChaosReply::Done { message: format!("Region {region} {done}.") },
        Some(problem) => ChaosReply::Refused { message: format!("Region {region} {problem}; see its node.log") },
    };
    reply(answer, message);
}

fn refused(error: &anyhow::Error) -> ChaosReply {
    ChaosReply::Refused { message: format!("{error:#}") }
}

/// Answers a command. Fails when the command has ended, which needs no answer.
fn reply(to: oneshot::Sender<ChaosReply>, answer: ChaosReply) {
    drop(to.send(answer));
}
