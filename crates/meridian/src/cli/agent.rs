//! `meridian agent`: runs a local endpoint that fails over between Regions, in this process.

use super::cluster::length_of_time;
use super::node::logged;
use super::signals;
use crate::exit::Failure;
use clap::Args;
use futures::FutureExt as _;
use kms_agent::{AccessKey, Agent, AgentError, Config, Endpoint, Sources};
use kms_crypto::SecretAccessKey;
use kms_node::config::{LogConfig, LogFormat, system_authorities};
use kms_node::hardening;
use kms_node::logging::Log;
use kms_types::RegionName;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Threads for name lookups.
const LOOKUPS_MAX: usize = 16;
/// How long the end of the process waits for a name lookup that hangs.
const LOOKUP_DEADLINE: Duration = Duration::from_millis(500);

/// Run a local endpoint that fails over between Regions for an unchanged program, until SIGTERM or Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  AWS_CONFIG_FILE=prod/aws.config meridian agent      with the Regions of `meridian init`
  meridian agent --ca ca.pem --endpoint us-east-1=https://kms-use1.example.net:8710 \\
      --endpoint eu-west-1=https://kms-euw1.example.net:8710
  AWS_ENDPOINT_URL=http://127.0.0.1:8760 sops decrypt secrets.yaml
  kill -HUP PID                                       read access keys and authorities again

Give the agent the program's access key: in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or in a
profile of AWS_CONFIG_FILE or AWS_SHARED_CREDENTIALS_FILE. A web identity needs none. Behind the
agent, a key is disabled only when it is disabled in every listed Region. docs/applications.md says
what fails over.")]
pub(crate) struct AgentArgs {
    /// Address on loopback for the program, and for /healthz, /readyz and /metrics.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8760")]
    listen: SocketAddr,
    /// A Region's endpoint; repeat it in order of preference [default: the profiles of AWS_CONFIG_FILE that are named
    /// after their Region].
    #[arg(long = "endpoint", value_name = "REGION=URL")]
    endpoints: Vec<Endpoint>,
    /// Use only this Region of AWS_CONFIG_FILE; repeat it in order of preference.
    #[arg(long = "region", value_name = "REGION", value_parser = RegionName::parse, conflicts_with = "endpoints")]
    regions: Vec<RegionName>,
    /// A profile with an access key of the program; may be repeated [default: AWS_PROFILE, or default].
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Authorities of the Regions' certificates [default: AWS_CA_BUNDLE, the profile's ca_bundle, or the system's].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// How long a Region may be silent before the next one is asked. Keep it above three round trips [default: 800ms].
    #[arg(long, value_name = "TIME", value_parser = patience)]
    patience: Option<Duration>,
}

pub(crate) fn run(args: AgentArgs) -> anyhow::Result<()> {
    hardening::raise_lock_capability();
    // One thread serves a program, and saves each call the wake-ups between threads.
    let runtime =
        tokio::runtime::Builder::new_current_thread().max_blocking_threads(LOOKUPS_MAX).enable_all().build()?;
    let format = if std::io::stderr().is_terminal() { LogFormat::Text } else { LogFormat::Json };
    let log = Log::start(&LogConfig { format, filter: "info".to_owned() }, None)?;
    hardening::harden_process();
    hardening::raise_descriptor_limit();
    let serve = async {
        let signals = signals::listen()?;
        let agent = Agent::open(args.config()).await.map_err(|error| match error {
            AgentError::Configuration(message) => Failure::configuration(message),
            AgentError::Listener(message) => Failure::failed(message),
        })?;
        agent.run(signals.reloads, signals.shutdown).await;
        anyhow::Ok(())
    };
    let outcome = runtime.block_on(serve.boxed_local());
    runtime.shutdown_timeout(LOOKUP_DEADLINE);
    outcome.map_err(|error| logged(&log, &error))
}

impl AgentArgs {
    /// Adds what AWS's tools would find in the environment.
    fn config(self) -> Config {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let text = |name: &str| variable(name)?.into_string().ok();
        let in_home = |name: &str| Some(PathBuf::from(variable("HOME")?).join(".aws").join(name));
        let file = |name: &str, usual: &str| variable(name).map(PathBuf::from).or_else(|| in_home(usual));
        let own = text("AWS_ACCESS_KEY_ID").zip(text("AWS_SECRET_ACCESS_KEY"));
        let sources = Sources {
            endpoints: self.endpoints,
            regions: self.regions,
            config_file: file("AWS_CONFIG_FILE", "config"),
            credentials_file: file("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
            profiles: if self.profiles.is_empty() { Vec::from_iter(text("AWS_PROFILE")) } else { self.profiles },
            access_keys: Vec::from_iter(own.map(|(id, secret)| AccessKey { id, secret: SecretAccessKey::new(secret) })),
            authorities: self.ca.or_else(|| variable("AWS_CA_BUNDLE").map(PathBuf::from)),
            system_authorities: system_authorities(),
        };
        Config { listen: self.listen, sources, patience: self.patience.unwrap_or(kms_agent::PATIENCE) }
    }
}

fn patience(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(10);
    Some(length_of_time(text)?).filter(|time| allowed.contains(time)).ok_or_else(|| "must be 100ms to 10s".to_owned())
}
