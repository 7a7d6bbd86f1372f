//! `meridian dev`: a whole cluster on this machine. One process per Region, a front door, and links that can fail.
//!
//! This process owns the node processes, the relays between them, the control socket and the front door. All of them
//! end with this process, even if it is killed.

pub(crate) mod backups;
mod bandwidth;
mod banner;
pub(crate) mod chaos_socket;
mod configurations;
mod data_dir;
mod front_door;
mod links;
mod lost_disk;
mod marker;
mod members;
pub(crate) mod ports;
mod ready;
mod relay;
pub(crate) mod runtime_file;
mod scope;
mod supervisor;

#[cfg(test)]
mod tests;

use crate::exit::Failure;
use crate::output;
use chaos_socket::{Call, ChaosReply, ChaosRequest};
use configurations::Configurations;
use data_dir::DataDir;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kms_console::Console;
use kms_node::config::OidcIssuer;
use kms_types::RegionName;
use links::Links;
use ports::Reservation;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;
use supervisor::{ProcessState, Route, Supervisor};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// What a development cluster is started with.
#[derive(Clone, Debug)]
pub(crate) struct DevOptions {
    /// Directory to keep the cluster in; a temporary one when absent.
    pub(crate) data_dir: Option<PathBuf>,
    /// Base of all port numbers.
    pub(crate) base_port: u16,
    /// The Regions; `None` for those of an existing cluster, or the default.
    pub(crate) regions: Option<Vec<RegionName>>,
    /// One-way latency between Regions in milliseconds.
    pub(crate) latency_ms: u64,
    /// Files of authorities whose attestation documents are accepted besides AWS's.
    pub(crate) attestation_roots: Vec<PathBuf>,
    /// Identity providers whose tokens become sessions of roles.
    pub(crate) oidc_issuers: Vec<OidcIssuer>,
    /// Length of a day as written, already checked.
    pub(crate) day_length: Option<String>,
    /// Lease on the directory of principals as written, already checked.
    pub(crate) identity_lease: Option<String>,
    /// Quotas that differ from AWS's defaults, by name.
    pub(crate) quotas: Vec<(&'static str, u64)>,
    /// Where traces go, already checked.
    pub(crate) otlp_endpoint: Option<String>,
    /// Principals file instead of the development credentials.
    pub(crate) principals: Option<PathBuf>,
}

/// What the owner of a running cluster can ask of it.
#[derive(Debug)]
pub(crate) struct Requests {
    /// Cancelled to end the cluster.
    pub(crate) shutdown: CancellationToken,
    /// A message for each time that the Regions have to read their files again.
    pub(crate) reloads: mpsc::Receiver<()>,
}

/// What a cluster uses of the operator's commands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commands {
    /// Accepts the Regions' stores when the cluster's whole directory is a copy. Returns whether it was one.
    pub(crate) accept_copy: Command<bool>,
    /// Creates the cluster's console.
    pub(crate) console: Command<Console>,
    /// Fills the cluster with a demonstration, if one is wanted.
    pub(crate) demo: Option<Command<Demo>>,
}

/// A demonstration whose keys exist.
pub(crate) struct Demo {
    /// What it has, for the banner.
    pub(crate) summary: String,
    /// Calls the Regions until it is dropped.
    pub(crate) traffic: BoxFuture<'static, ()>,
}

/// A command for the cluster with this base port.
pub(crate) type Command<T> = fn(u16) -> Pin<Box<dyn Future<Output = anyhow::Result<T>> + Send>>;

/// Longest start of the whole cluster.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// A start that takes longer may be that of a copied cluster, whose Regions elect no leader. Also the pause between
/// two checks.
const COPY_SUSPECTED: Duration = Duration::from_secs(1);
/// Longest wait for a restarted node.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a development cluster until it is asked to end; `started` is when the command began.
///
/// # Errors
/// Fails with a sentence for people when the cluster cannot start. Nothing is left running in any case.
pub(crate) async fn run(
    options: DevOptions,
    commands: Commands,
    requests: Requests,
    started: Instant,
) -> anyhow::Result<()> {
    let mut data = DataDir::open(options.data_dir.as_deref(), options.regions.as_deref())?;
    let outcome = with_data(&options, &mut data, commands, requests, started).await;
    let closed = data.close();
    outcome.and(closed)
}

async fn with_data(
    options: &DevOptions,
    data: &mut DataDir,
    commands: Commands,
    requests: Requests,
    started: Instant,
) -> anyhow::Result<()> {
    let regions = configurations::ports_of_all(options.base_port, data)?;
    let names: Vec<_> = regions.iter().map(|(region, ports)| (region.to_string(), *ports)).collect();
    let reservation = Reservation::take(options.base_port, &names)?;
    // Bound while all ports are held, so that no relay gets one of them.
    let targets: Vec<_> = regions.iter().map(|(region, ports)| (region.clone(), ports.grpc)).collect();
    let mut links = Links::start(&targets, Duration::from_millis(options.latency_ms)).await?;
    let configurations = Configurations::new(options, data)?;
    let plans = configurations.write_all(data, &links)?;
    runtime_file::prepare_directory()?;
    let _files = runtime_file::RemovedAtEnd::new(options.base_port);
    let (_socket, calls) = chaos_socket::listen(&runtime_file::socket_path(options.base_port))?;
    let mut supervisor = Supervisor::new(plans)?;
    let _front_door = front_door::serve(reservation.into_front_door(), supervisor.watch())?;
    runtime_file::write(options.base_port, &configurations.describe(data)?)?;

    let mut cluster = Cluster {
        data,
        base_port: options.base_port,
        commands,
        configurations,
        links: &mut links,
        supervisor: &mut supervisor,
        joining: JoinSet::new(),
        calls,
        shutdown: requests.shutdown,
        reloads: requests.reloads,
    };
    let outcome = cluster.serve(started).await;
    supervisor.stop_all().await;
    outcome
}

/// The parts of a running cluster that the main task owns.
struct Cluster<'a> {
    data: &'a mut DataDir,
    base_port: u16,
    commands: Commands,
    configurations: Configurations,
    links: &'a mut Links,
    supervisor: &'a mut Supervisor,
    /// Regions that were added and have not been ready yet; each ends with whether it is.
    joining: JoinSet<(RegionName, bool)>,
    calls: mpsc::Receiver<Call>,
    shutdown: CancellationToken,
    reloads: mpsc::Receiver<()>,
}

impl Cluster<'_> {
    async fn serve(&mut self, started: Instant) -> anyhow::Result<()> {
        self.supervisor.start_all(self.data)?;
        if !self.all_ready().await? {
            return Ok(());
        }
        let (mut traffic, mut summary) = (JoinSet::new(), None);
        if let Some(prepare) = self.commands.demo {
            let Some(demo) = self.shutdown.run_until_cancelled(prepare(self.base_port)).await.transpose()? else {
                return Ok(());
            };
            traffic.spawn(demo.traffic);
            summary = Some(demo.summary);
        }
        // Only now, so that its free port is none that a Region is about to take.
        let console = (self.commands.console)(self.base_port).await?;
        banner::print(
            &self.configurations.describe(self.data)?,
            &console.link(),
            summary.as_deref(),
            started.elapsed(),
        )?;
        let mut serving = JoinSet::new();
        serving.spawn(console.serve().boxed());
        let mut restarts = JoinSet::new();
        loop {
            tokio::select! {
                () = self.shutdown.cancelled() => break,
                () = self.supervisor.reap() => {}
                Some(joined) = self.joining.join_next() => self.note_joined(joined),
                Some(()) = self.reloads.recv() => self.supervisor.reload_all(),
                Some(call) = self.calls.recv() => self.answer(call, &mut restarts).await,
                Some(_finished) = restarts.join_next() => {}
            }
        }
        output::note("Stopping all Regions.");
        Ok(())
    }

    /// Waits until every Region is ready that has been before; `false` when asked to stop before that.
    async fn all_ready(&mut self) -> anyhow::Result<bool> {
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
                    ready = ready::wait_ready(ports.ops, READY_TIMEOUT) => ready,
                    _left = has_left => true,
                };
                (region, ready)
            });
        }
        let accepted = accept_copied(self.commands.accept_copy, self.base_port);
        tokio::pin!(accepted);
        let mut looking = true;
        while !waiting.is_empty() {
            tokio::select! {
                () = &mut accepted, if looking => looking = false,
                () = self.shutdown.cancelled() => return Ok(false),
                () = self.supervisor.reap() => {
                    let died = self.supervisor.died();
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
        Failure::failed(format!("Region {region} {what}. The end of its log:\n  {tail}")).into()
    }

    async fn answer(&mut self, call: Call, restarts: &mut JoinSet<()>) {
        let (region, started, done) = match call.request {
            ChaosRequest::Restart { region } => {
                let started = self.supervisor.restart(&region, self.data).await;
                (region, started, "is ready")
            }
            ChaosRequest::DestroyDisk { region } => {
                let started = self.destroy_disk(&region).await;
                (region, started, "has lost its disk and restored itself")
            }
            request => return reply(call.reply, self.act(request).await.unwrap_or_else(|error| refused(&error))),
        };
        match started {
            Ok(operations) => {
                restarts.spawn(report_restart(region, done, operations, self.supervisor.watch(), call.reply));
            }
            Err(error) => reply(call.reply, refused(&error)),
        }
    }

    async fn act(&mut self, request: ChaosRequest) -> anyhow::Result<ChaosReply> {
        let message = match request {
            ChaosRequest::Kill { region } => {
                self.supervisor.kill(&region).await?;
                format!("Region {region} is dead (SIGKILL).")
            }
            ChaosRequest::Pause { region } => {
                self.supervisor.pause(&region)?;
                format!("Region {region} is paused (SIGSTOP).")
            }
            ChaosRequest::Resume { region } => {
                self.supervisor.resume(&region)?;
                format!("Region {region} runs again (SIGCONT).")
            }
            ChaosRequest::Restart { region } | ChaosRequest::DestroyDisk { region } => {
                format!("Region {region} is not restarted here.")
            }
            ChaosRequest::Isolate { region } => {
                self.links.isolate(&region)?;
                format!("Region {region} is cut off from all other Regions.")
            }
            ChaosRequest::Partition { groups } => {
                self.links.partition(&groups)?;
                let groups: Vec<String> = groups.iter().map(|group| group.join(",")).collect();
                format!("The groups {} cannot reach each other.", groups.join(" | "))
            }
            ChaosRequest::Heal => {
                self.links.heal();
                "All links work.".to_owned()
            }
            ChaosRequest::Latency { ms, between } => {
                self.links.set_latency(Duration::from_millis(ms), between.as_ref())?;
                format!("Between {}, each direction takes {ms} ms more.", place(between))
            }
            ChaosRequest::Bandwidth { kib, between } => {
                let bytes_per_second = kib.map(|kib| kib.saturating_mul(links::BYTES_PER_KIB));
                self.links.set_bandwidth(bytes_per_second, between.as_ref())?;
                match kib {
                    Some(kib) => format!("Between {}, each direction carries {kib} KiB per second.", place(between)),
                    None => format!("Between {}, the bandwidth is not limited.", place(between)),
                }
            }
            ChaosRequest::AddRegion { region, node_id, witness } => {
                return self.add_region(&region, node_id, witness).await;
            }
            ChaosRequest::RemoveRegion { region } => self.remove_region(&region).await?,
            ChaosRequest::Status => {
                let (regions, links) = (self.supervisor.status(), self.links.status());
                return Ok(ChaosReply::Status { regions, links });
            }
        };
        Ok(ChaosReply::Done { message })
    }
}

/// Accepts the Regions' stores once it is known that the whole cluster is a copy.
async fn accept_copied(accept_copy: Command<bool>, base_port: u16) {
    loop {
        tokio::time::sleep(COPY_SUSPECTED).await;
        match accept_copy(base_port).await {
            Ok(true) => {
                return output::note("The cluster's directory is a copy; all Regions continue with its data.");
            }
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "the Regions were not asked whether their directories are copies"),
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

/// Returns the Regions of a request about links, as in "between …".
fn place(between: Option<[String; 2]>) -> String {
    between.map_or("all Regions".to_owned(), |[left, right]| format!("{left} and {right}"))
}
