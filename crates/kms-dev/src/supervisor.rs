//! The node processes of a development cluster: started, signalled, watched, ended.

use super::chaos_socket::RegionStatus;
use super::data_dir::DataDir;
use super::guard::Watched;
use super::ports::{NodePorts, RegionPorts};
use super::program::pid_of;
use anyhow::{Context as _, bail};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_node::config::Variables;
use kms_node::node::removal::MARKER as REMOVED;
use kms_types::RegionName;
use rustix::process::{Pid, Signal};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::Instant;

/// How the supervisor runs a Region.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) region: RegionName,
    pub(crate) node_id: u64,
    pub(crate) config: PathBuf,
    pub(crate) ports: RegionPorts,
}

/// What others see of a Region's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessState {
    Running,
    /// Stopped by SIGSTOP.
    Paused,
    /// Ended on request.
    Killed,
    /// Ended unexpectedly.
    Died,
    /// Ended because the node is no longer a member of the cluster.
    Left,
}

/// A Region as the proxies see it.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) region: RegionName,
    /// Address of its node's API.
    pub(crate) api: SocketAddr,
    pub(crate) state: ProcessState,
}

/// Owns all node processes. Runs in the main task, because a node is killed when the thread that started it ends.
#[derive(Debug)]
pub(crate) struct Supervisor {
    program: PathBuf,
    /// Shows a message to the person who runs the cluster.
    note: fn(String),
    nodes: Vec<Node>,
    /// The ports of each Region. They outlast a node that is replaced.
    pub(crate) reserved: BTreeMap<RegionName, NodePorts>,
    routes: watch::Sender<Vec<Route>>,
}

#[derive(Debug)]
struct Node {
    plan: Plan,
    state: ProcessState,
    process: Option<Process>,
}

/// A process that has not been reaped, so its number is still its own.
#[derive(Debug)]
struct Process {
    child: Child,
    pid: Pid,
    _watched: Watched,
}

/// Time for a node to end in good order before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for a node that has left the cluster to destroy its keys and end.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the system to end a killed process.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Creates a supervisor without any process.
    ///
    /// # Errors
    /// Fails when this process's own program file is not known.
    pub(crate) fn new(plans: Vec<Plan>, note: fn(String)) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's own file")?;
        let node = |plan| Node { plan, state: ProcessState::Killed, process: None };
        let nodes: Vec<Node> = plans.into_iter().map(node).collect();
        let routes = watch::Sender::new(nodes.iter().map(Node::route).collect());
        Ok(Self { program, note, nodes, reserved: BTreeMap::new(), routes })
    }

    /// Returns the Regions with the states of their processes.
    pub(crate) fn watch(&self) -> watch::Receiver<Vec<Route>> {
        self.routes.subscribe()
    }

    /// Adds a node and starts it.
    ///
    /// # Errors
    /// Fails when the process cannot be started.
    pub(crate) fn add(&mut self, plan: Plan, data: &DataDir) -> anyhow::Result<()> {
        self.nodes.push(Node { plan, state: ProcessState::Killed, process: None });
        self.start(self.nodes.len().saturating_sub(1), data)
    }

    /// Starts a Region's process if it has none.
    ///
    /// # Errors
    /// Fails for an unknown Region, and when the process cannot be started.
    pub(crate) fn ensure_started(&mut self, region: &RegionName, data: &DataDir) -> anyhow::Result<()> {
        let index = self.index(region.as_str())?;
        if self.nodes.get(index).is_some_and(|node| node.process.is_some()) { Ok(()) } else { self.start(index, data) }
    }

    /// Forgets a Region whose node is no longer a member. Its process ends automatically, or is ended after a while. No such
    /// Region is no error.
    ///
    /// # Errors
    /// Fails when the process cannot be ended.
    pub(crate) async fn remove(&mut self, region: &RegionName) -> anyhow::Result<()> {
        let Ok(index) = self.index(region.as_str()) else { return Ok(()) };
        if self.state(index) == Some(ProcessState::Running) {
            // Otherwise it is ended now.
            drop(self.reaped(index, LEAVE_TIMEOUT).await);
        }
        self.stop(index, Instant::now() + STOP_TIMEOUT).await?;
        self.nodes.remove(index);
        self.publish();
        Ok(())
    }

    /// Starts every node.
    ///
    /// # Errors
    /// Fails when a process cannot be started.
    pub(crate) fn start_all(&mut self, data: &DataDir) -> anyhow::Result<()> {
        (0..self.nodes.len()).try_for_each(|index| self.start(index, data))
    }

    fn start(&mut self, index: usize, data: &DataDir) -> anyhow::Result<()> {
        let node = self.nodes.get_mut(index).context("no such node")?;
        let log = data.open_log(&node.plan.region)?;
        let child = Command::new(&self.program)
            // Variables that configure a node would give all Regions one address, or the data of an installed node.
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !Variables::is_name(&name.to_string_lossy())))
            .arg("node")
            .arg("--config")
            .arg(&node.plan.config)
            .arg("--parent-pid")
            .arg(std::process::id().to_string())
            // A group of its own: Ctrl-C at the terminal reaches the supervisor only, which then ends the nodes.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start the node of {}", node.plan.region))?;
        let pid = pid_of(&child).context("a node ended at once")?;
        node.process = Some(Process { child, pid, _watched: Watched::process(pid) });
        self.set_state(index, ProcessState::Running);
        Ok(())
    }

    /// Waits until a process has ended, and reports an unexpected end. Never returns when none is alive.
    pub(crate) async fn reap(&mut self) {
        let mut ends = FuturesUnordered::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            ends.extend(node.process.as_mut().map(|process| async move { (index, process.child.wait().await) }));
        }
        let Some((index, status)) = ends.next().await else { return std::future::pending().await };
        drop(ends);

        let Some(node) = self.nodes.get_mut(index) else { return };
        node.process = None;
        if node.state == ProcessState::Killed {
            return;
        }
        if node.plan.config.with_file_name("data").join(REMOVED).exists() {
            (self.note)(format!("Region {} has left the cluster; its node has ended.", node.plan.region));
            return self.set_state(index, ProcessState::Left);
        }
        let how = status.map_or_else(|error| error.to_string(), |status| status.to_string());
        let log = node.plan.config.with_file_name("node.log");
        (self.note)(format!(
            "Region {} ended unexpectedly ({how}); see {} - `meridian chaos restart {}` starts it again",
            node.plan.region,
            log.display(),
            node.plan.region,
        ));
        self.set_state(index, ProcessState::Died);
    }

    /// Asks every running node to reload its files.
    pub(crate) fn reload_all(&self) {
        for index in (0..self.nodes.len()).filter(|index| self.nodes.get(*index).is_some_and(|it| it.process.is_some()))
        {
            if let Err(error) = self.signal(index, Signal::HUP) {
                tracing::warn!(%error, "a node was not asked to read its files again");
            }
        }
    }

    /// Returns the Regions whose process is in this state.
    pub(crate) fn in_state(&self, state: ProcessState) -> Vec<RegionName> {
        let found = self.nodes.iter().filter(|node| node.state == state);
        found.map(|node| node.plan.region.clone()).collect()
    }

    /// Ends a Region's process at once, as `kill -9`.
    ///
    /// # Errors
    /// Fails for an unknown Region and for one that is not alive.
    pub(crate) async fn kill(&mut self, region: &str) -> anyhow::Result<()> {
        let index = self.alive(region)?;
        self.set_state(index, ProcessState::Killed);
        self.signal(index, Signal::KILL)?;
        self.reaped(index, KILL_TIMEOUT).await
    }

    /// Ends a Region's process at once if it has one.
    ///
    /// # Errors
    /// Fails for an unknown Region, and when the process does not end.
    pub(crate) async fn ensure_killed(&mut self, region: &str) -> anyhow::Result<()> {
        let index = self.index(region)?;
        if self.nodes.get(index).is_some_and(|node| node.process.is_some()) { self.kill(region).await } else { Ok(()) }
    }

    /// Stops a Region's process from running, as a machine that hangs.
    ///
    /// # Errors
    /// Fails for an unknown Region and for one that is not running.
    pub(crate) fn pause(&mut self, region: &str) -> anyhow::Result<()> {
        let index = self.alive(region)?;
        if self.state(index) == Some(ProcessState::Paused) {
            bail!("Region {region} is paused already");
        }
        self.signal(index, Signal::STOP)?;
        self.set_state(index, ProcessState::Paused);
        Ok(())
    }

    /// Lets a paused process run again.
    ///
    /// # Errors
    /// Fails for an unknown Region and for one that is not paused.
    pub(crate) fn resume(&mut self, region: &str) -> anyhow::Result<()> {
        let index = self.alive(region)?;
        if self.state(index) != Some(ProcessState::Paused) {
            bail!("Region {region} is not paused");
        }
        self.signal(index, Signal::CONT)?;
        self.set_state(index, ProcessState::Running);
        Ok(())
    }

    /// Starts a Region's process again; one that is alive is ended in good order first. Returns its operations address.
    ///
    /// # Errors
    /// Fails for an unknown Region and when the process cannot be ended or started.
    pub(crate) async fn restart(&mut self, region: &str, data: &DataDir) -> anyhow::Result<SocketAddr> {
        let index = self.index(region)?;
        self.stop(index, Instant::now() + STOP_TIMEOUT).await?;
        self.start(index, data)?;
        Ok(self.nodes.get(index).context("no such node")?.plan.ports.ops)
    }

    /// Ends all processes: in good order within the deadline, then at once. Leaves none behind.
    pub(crate) async fn stop_all(&mut self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        for index in 0..self.nodes.len() {
            self.ask_to_end(index);
        }
        for index in 0..self.nodes.len() {
            if let Err(error) = self.stop(index, deadline).await {
                tracing::warn!(%error, "a node could not be ended");
            }
        }
    }

    /// Returns the status of every Region's process.
    pub(crate) fn status(&self) -> Vec<RegionStatus> {
        let status = |node: &Node| RegionStatus {
            region: node.plan.region.to_string(),
            state: node.state.word().to_owned(),
            node_id: node.plan.node_id,
            pid: node.process.as_ref().map(|process| process.pid.as_raw_nonzero().get()),
            api: node.plan.ports.api.to_string(),
            grpc: node.plan.ports.grpc.to_string(),
            ops: node.plan.ports.ops.to_string(),
        };
        self.nodes.iter().map(status).collect()
    }

    /// Ends one process: asks, waits until `deadline`, then kills.
    async fn stop(&mut self, index: usize, deadline: Instant) -> anyhow::Result<()> {
        if self.nodes.get(index).is_none_or(|node| node.process.is_none()) {
            return Ok(());
        }
        self.ask_to_end(index);
        let left = deadline.saturating_duration_since(Instant::now());
        if self.reaped(index, left).await.is_ok() {
            return Ok(());
        }
        self.signal(index, Signal::KILL)?;
        self.reaped(index, KILL_TIMEOUT).await
    }

    fn ask_to_end(&mut self, index: usize) {
        self.set_state(index, ProcessState::Killed);
        // A paused process gets its signals when it continues. An error means that it has ended already.
        drop(self.signal(index, Signal::TERM));
        drop(self.signal(index, Signal::CONT));
    }

    async fn reaped(&mut self, index: usize, timeout: Duration) -> anyhow::Result<()> {
        let waiting = async {
            while self.nodes.get(index).is_some_and(|node| node.process.is_some()) {
                self.reap().await;
            }
        };
        tokio::time::timeout(timeout, waiting).await.context("the process did not end in time")
    }

    fn signal(&self, index: usize, signal: Signal) -> anyhow::Result<()> {
        let process = self.nodes.get(index).and_then(|node| node.process.as_ref());
        Ok(rustix::process::kill_process(process.context("the process has ended")?.pid, signal)?)
    }

    fn index(&self, region: &str) -> anyhow::Result<usize> {
        let found = self.nodes.iter().position(|node| node.plan.region.as_str() == region);
        found.with_context(|| {
            let known: Vec<&str> = self.nodes.iter().map(|node| node.plan.region.as_str()).collect();
            format!("there is no Region {region}; the cluster has {}", known.join(", "))
        })
    }

    fn alive(&self, region: &str) -> anyhow::Result<usize> {
        let index = self.index(region)?;
        match self.state(index) {
            Some(ProcessState::Running | ProcessState::Paused) => Ok(index),
            Some(ProcessState::Killed | ProcessState::Died | ProcessState::Left) | None => {
                bail!("Region {region} is dead already; `meridian chaos restart {region}` starts it again")
            }
        }
    }

    fn state(&self, index: usize) -> Option<ProcessState> {
        self.nodes.get(index).map(|node| node.state)
    }

    fn set_state(&mut self, index: usize, state: ProcessState) {
        if let Some(node) = self.nodes.get_mut(index) {
            node.state = state;
        }
        self.publish();
    }

    fn publish(&self) {
        self.routes.send_replace(self.nodes.iter().map(Node::route).collect());
    }
}

impl Node {
    fn route(&self) -> Route {
        Route { region: self.plan.region.clone(), api: self.plan.ports.node_api, state: self.state }
    }
}

impl ProcessState {
    const fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Killed => "killed",
            Self::Died => "died",
            Self::Left => "left",
        }
    }
}
