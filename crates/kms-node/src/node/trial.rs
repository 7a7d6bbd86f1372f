//! The throwaway cluster of a restore test: one Region inside this process.
//!
//! Nothing of it can touch the real cluster. It has an authority of its own, no peers, no backup folder and no port for
//! callers. Its root key is only in memory, so even a directory that a killed process leaves behind is unreadable.

mod key_use;

pub use key_use::KeyUse;

use super::handles::Handles;
use super::process::stop::Running;
use super::process::tasks::{Deaths, Tasks};
use super::system::SystemEntropy;
use super::{Purpose, background, build};
use crate::config::{MemoryKey, NodeConfig, NodeTemplate, RootKeyPlace, RootKeyProvider, raft_timing_ms};
use crate::error::NodeError;
use crate::grpc;
use crate::tls::PortRuntimes;
use anyhow::Context as _;
use kms_core::control::FormatLevel;
use kms_crypto::RootKey;
use kms_files::files;
use kms_tls::TlsFiles;
use kms_tls::pki::{self, Authority};
use kms_types::{ClusterId, Partition, RegionName};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Longest wait until the new cluster can take a restore, and the pause between two checks.
const START_DEADLINE: Duration = Duration::from_secs(60);
const START_PAUSE: Duration = Duration::from_millis(20);

/// A running throwaway cluster. [`Trial::stop`] removes its files, and so does dropping it.
pub struct Trial {
    config: NodeConfig,
    handles: Arc<Handles>,
    running: Running,
    directory: Scratch,
}

impl std::fmt::Debug for Trial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Trial({})", self.directory.0.display())
    }
}

impl Trial {
    /// Starts an empty cluster with these names below the directory for temporary files.
    ///
    /// # Errors
    /// Fails when that directory cannot be written, or the cluster is not ready within a minute.
    pub async fn start(cluster_id: &ClusterId, region: &RegionName) -> Result<Self, NodeError> {
        let trial = Self::launch(cluster_id, region).await.map_err(NodeError::of)?;
        let deadline = Instant::now() + START_DEADLINE;
        while !trial.is_ready() {
            if Instant::now() > deadline {
                trial.stop().await?;
                return Err(NodeError::of(anyhow::anyhow!("the test cluster has not become ready")));
            }
            tokio::time::sleep(START_PAUSE).await;
        }
        Ok(trial)
    }

    async fn launch(cluster_id: &ClusterId, region: &RegionName) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let directory = Scratch::create()?;
        let config = install(&directory.0, cluster_id, region, listener.local_addr()?)?;

        let parts = build(&config, "", Instant::now(), &CancellationToken::new(), Purpose::Serve, None).await?;
        let handles = Arc::new(parts.handles);
        parts.api.attach(&handles);

        let deaths = Deaths::default();
        let (mut tasks, mut grpc) = (Tasks::new(&deaths), Tasks::new(&deaths));
        background::start(&mut tasks, &config, &handles, parts.for_tasks)?;
        let runtimes =
            PortRuntimes { handshakes: Handle::current(), cluster: Handle::current(), callers: Handle::current() };
        let server = grpc::Server::new(&config, Arc::clone(&handles), parts.api, runtimes);
        grpc.spawn("gRPC server", server.serve(listener, grpc.stop_token()));

        let reporter = Arc::clone(&handles.backups.reporter);
        let running = Running { reporter, api: Tasks::new(&deaths), background: tasks, grpc };
        Ok(Self { config, handles, running, directory })
    }

    fn is_ready(&self) -> bool {
        let Handles { caught_up, member, control, .. } = self.handles.as_ref();
        caught_up.is_done()
            && member.registration.is_done(control)
            && control.state().format_level() == FormatLevel::LATEST
    }

    /// Returns the address of its gRPC services.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.config.grpc_listen
    }

    /// Returns the files of its only operator.
    #[must_use]
    pub fn operator(&self) -> TlsFiles {
        let file = |name| self.directory.0.join(name);
        TlsFiles { ca: file(pki::CA_CERTIFICATE), cert: file("operator.pem"), key: file("operator-key.pem") }
    }

    /// Uses each version of each key once, whatever the key's state and policy are.
    ///
    /// # Errors
    /// Fails when the work ends in a panic.
    pub async fn use_keys(&self) -> Result<Vec<KeyUse>, NodeError> {
        let service = Arc::clone(&self.handles.service);
        spawn_blocking(move || key_use::use_all(&service)).await.map_err(|error| NodeError::of(error.into()))
    }

    /// Stops the cluster and removes its files.
    ///
    /// # Errors
    /// Fails when a file cannot be removed.
    pub async fn stop(self) -> Result<(), NodeError> {
        let Self { config, handles, running, directory } = self;
        running.stop(&handles.control, &handles.requests.stopping, &config.limits, true).await;
        handles.control.shutdown().await;
        Arc::clone(&handles.audit).close().await;
        drop(handles);

        let removed = std::fs::remove_dir_all(&directory.0);
        removed.with_context(|| format!("cannot remove {}", directory.0.display())).map_err(NodeError::of)
    }
}

/// A private directory that is removed when it is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn create() -> anyhow::Result<Self> {
        let path = std::env::temp_dir().join(format!("meridian-restore-test-{}", uuid::Uuid::new_v4().simple()));
        files::create_private_directory(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // `Trial::stop` has removed it, unless the start has failed.
        drop(std::fs::remove_dir_all(&self.0));
    }
}

/// Writes the files of a cluster with one Region, and returns its configuration.
fn install(
    directory: &Path,
    cluster_id: &ClusterId,
    region: &RegionName,
    grpc_listen: SocketAddr,
) -> anyhow::Result<NodeConfig> {
    let authority = Authority::create(cluster_id, directory)?;
    authority.issue_region(region, &[])?.write(directory, "node")?;
    authority.issue_operator()?.write(directory, "operator")?;

    // A node needs a principal. Nobody can call as this one, because no API is served.
    let secret = uuid::Uuid::new_v4().simple();
    let (partition, account) = (Partition::of_region(region), "000000000000");
    let principal = format!(
        "[[principal]]\naccess_key = 'unused'\nsecret_key = '{secret}'\naccount = '{account}'\n\
         arn = 'arn:{partition}:iam::{account}:user/unused'\n"
    );
    files::create_private(&directory.join("principals.toml"), principal.as_bytes())?;

    let never_bound = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let template = NodeTemplate {
        region,
        partition,
        cluster_id: cluster_id.as_str(),
        node_id: 1,
        bootstrap: true,
        bootstraps_at_once: true,
        data_dir: "data",
        api_listen: never_bound(1),
        api_url: None,
        api_tls: None,
        grpc_listen,
        ops_listen: never_bound(2),
        tls: [pki::CA_CERTIFICATE, "node.pem", "node-key.pem"],
        root_key: RootKeyPlace::File("never-written.key"),
        principals_file: "principals.toml",
        attestation_roots: &[],
        oidc_issuers: &[],
        day_length: None,
        identity_lease: None,
        quotas: &[],
        aws_request_rates: false,
        checkpoint_interval: None,
        audit_retention: None,
        accepted_risks: crate::config::AcceptedRisks::ALL,
        backups: None,
        otlp_endpoint: None,
        raft_ms: raft_timing_ms(0),
        log_format: "text",
        peers: &[crate::config::Peer {
            region: region.clone(),
            node_id: 1,
            address: grpc_listen.to_string(),
            role: kms_core::control::RegionRole::Full,
        }],
    };
    let path = directory.join("node.toml");
    files::create_private(&path, template.render().as_bytes())?;

    let root_key = RootKeyProvider::Memory(MemoryKey(Arc::new(RootKey::generate(&SystemEntropy)?)));
    Ok(NodeConfig { root_key, ..NodeConfig::load(&path)? })
}
