//! `meridian kubernetes-plugin`: runs the KMS v2 plugin for Kubernetes' API server in this process.

use super::cluster::{in_development, principal_files};
use super::node::logged;
use super::signals;
use super::time;
use crate::exit::Failure;
use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use kms_client::Cluster;
use kms_dev::ports::default_base;
use kms_dev::runtime_file;
use kms_kubernetes::{Config, Key, PluginError, socket_path};
use kms_node::config::{LogConfig, LogFormat};
use kms_node::hardening;
use kms_node::logging::Log;
use kms_types::{RegionName, with_causes};
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// The bounds of `--timeout`.
const TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(60);

/// Run the KMS v2 plugin with which Kubernetes encrypts its Secrets, until SIGTERM or Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian kubernetes-plugin --socket kms.sock --key mrk-1234…        with the development cluster
  meridian kubernetes-plugin --socket /run/meridian-kubernetes/kms.sock --key mrk-1234… \\
      --cluster cluster.toml --principal principal-kubernetes.pem \\
      --region eu-west-1 --region us-east-1
  kill -HUP PID                                                       read the certificate again

The principal needs kms:Encrypt and kms:Decrypt in each Region. docs/integrations.md has the whole
set-up.")]
pub(crate) struct PluginArgs {
    /// Unix socket for the API server, as a path or as unix:///PATH. Only its owner can connect.
    #[arg(long, value_name = "PATH", value_parser = PathBufValueParser::new().try_map(socket_path))]
    socket: PathBuf,
    /// ID or ARN of the symmetric key that encrypts.
    #[arg(long, value_name = "KEY")]
    key: Key,
    /// A further key that only decrypts, such as the previous one; may be repeated.
    #[arg(long = "decrypt-key", value_name = "KEY")]
    decrypt_keys: Vec<Key>,
    /// A Region that has the key; repeat it in order of preference [default: all of the cluster, in its order].
    #[arg(long = "region", value_name = "REGION")]
    regions: Vec<String>,
    /// Cluster file with the Regions' addresses, instead of a development cluster.
    #[arg(long, value_name = "FILE", conflicts_with = "port")]
    cluster: Option<PathBuf>,
    /// Base port of a development cluster on this machine.
    #[arg(long, value_name = "BASE", default_value_t = default_base())]
    port: u16,
    /// A principal's certificate NAME.pem, with NAME-key.pem beside it [default: the one in the cluster file].
    #[arg(long, value_name = "FILE")]
    principal: Option<PathBuf>,
    /// File that records the newest key material, so that key_id does not go back after a restart [default: the socket's
    /// path with .state].
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Address for /healthz, /readyz and /metrics, without TLS [default: none].
    #[arg(long, value_name = "IP:PORT")]
    ops_listen: Option<SocketAddr>,
    /// Longest time for a call, failover included. Keep it below the API server's timeout, which is 3s by default.
    #[arg(long, value_name = "DURATION", default_value = "2500ms", value_parser = time::within(TIMEOUT))]
    timeout: Duration,
}

pub(crate) fn run(args: PluginArgs) -> anyhow::Result<()> {
    hardening::raise_lock_capability();
    let runtime = super::runtime()?;
    let signals = runtime.block_on(async { signals::listen() })?;
    let config = args.config()?;
    let format = if std::io::stderr().is_terminal() { LogFormat::Text } else { LogFormat::Json };
    let log = Log::start(&LogConfig { format, filter: "info".to_owned() }, None)?;
    hardening::harden_process();
    let outcome = runtime.block_on(kms_kubernetes::run(config, signals.reloads, signals.shutdown));
    outcome.map_err(|error| {
        let failure = match error {
            PluginError::Tls(_) | PluginError::Configuration(_) => Failure::configuration(with_causes(&error)),
            PluginError::Listener(message) => Failure::failed(message),
        };
        logged(&log, &failure.into())
    })
}

impl PluginArgs {
    fn config(self) -> anyhow::Result<Config> {
        let (cluster, development) = match &self.cluster {
            Some(file) => (Cluster::from_file(file)?, None),
            None => (in_development(self.port)?, runtime_file::read(self.port)?),
        };
        let tls = match (&self.principal, &development) {
            (None, None) => cluster.tls.clone(),
            (named, development) => principal_files(named.as_deref(), development.as_ref(), &cluster.tls.ca)?,
        };
        Ok(Config {
            state: self.state.unwrap_or_else(|| self.socket.with_added_extension("state")),
            socket: self.socket,
            key: self.key,
            decrypt_keys: self.decrypt_keys,
            regions: preferred(&cluster, &self.regions)?,
            cluster_id: cluster.cluster_id,
            tls,
            timeout: self.timeout,
            operations: self.ops_listen,
        })
    }
}

/// Returns the named Regions with their addresses, or all if none is named.
fn preferred(cluster: &Cluster, names: &[String]) -> Result<Vec<(RegionName, String)>, Failure> {
    let mut regions = Vec::new();
    for name in names {
        let endpoint = cluster.endpoints.iter().find(|(region, _)| region.as_str() == name);
        let endpoint = endpoint.ok_or_else(|| Failure::usage(format!("the cluster has no Region {name}")))?;
        if regions.contains(endpoint) {
            return Err(Failure::usage(format!("--region {name} is given twice")));
        }
        regions.push(endpoint.clone());
    }
    Ok(if names.is_empty() { cluster.endpoints.clone() } else { regions })
}
