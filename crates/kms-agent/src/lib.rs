//! A local endpoint of the AWS API that fails over between Regions. [`Agent`] serves it until it is stopped.

mod aliases;
mod answer;
mod call;
mod connections;
mod credentials;
mod health;
mod keychain;
mod knowledge;
mod metrics;
mod refusals;
mod region;
mod rehearsal;
mod relay;
mod rules;
mod server;
mod settings;
mod status;
mod uses;
mod work;

pub use settings::{AccessKey, Endpoint, Sources};
pub use status::{STATUS_PATH, Status, UseStatus};

use futures::FutureExt as _;
use futures::future::join_all;
use relay::Relay;
use settings::Settings;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The usual [`Config::patience`]. It leaves the next Region 400 ms to answer within 1.2 s.
pub const PATIENCE: Duration = Duration::from_millis(800);

/// The settings of an agent.
#[derive(Clone, Debug)]
pub struct Config {
    /// An address on loopback. Port 0 chooses a free port.
    pub listen: SocketAddr,
    /// Where endpoints, access keys and authorities come from.
    pub sources: Sources,
    /// How long a Region may be silent before the next one is asked.
    pub patience: Duration,
}

/// Why the agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// A file or a setting is wrong. Another start does not help.
    #[error("{0}")]
    Configuration(String),
    /// The listener cannot be opened.
    #[error("{0}")]
    Listener(String),
}

/// An agent whose port is open.
#[derive(Debug)]
pub struct Agent {
    listener: TcpListener,
    address: SocketAddr,
    default_region: String,
    relay: Arc<Relay>,
}

impl Agent {
    /// Reads the files and opens the port. No Region needs to answer.
    ///
    /// # Errors
    /// [`AgentError`] names the file or the address that cannot be used.
    pub async fn open(Config { listen, sources, patience }: Config) -> Result<Self, AgentError> {
        if !listen.ip().is_loopback() {
            let reason = "the agent has no TLS, and listens on loopback only";
            return Err(AgentError::Configuration(format!("cannot listen on {listen}: {reason}")));
        }
        let settings = Settings::read(&sources).map_err(AgentError::Configuration)?;
        let unusable = |error| AgentError::Listener(format!("cannot listen on {listen}: {error}"));
        let listener = TcpListener::bind(listen).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        if let Some((own, _)) = settings.regions.iter().find(|(endpoint, _)| endpoint.is_at(address)) {
            return Err(AgentError::Configuration(format!("the endpoint of {} is the agent itself", own.region)));
        }
        let regions: Vec<&str> = settings.regions.iter().map(|(endpoint, _)| endpoint.region.as_str()).collect();
        let access_keys = settings.secrets.access_keys.len();
        tracing::info!(%address, regions = regions.join(","), access_keys, "the agent is listening");

        let default_region = settings.profile_region.as_deref().unwrap_or(regions[0]).to_owned();
        Ok(Self { listener, address, default_region, relay: Arc::new(Relay::new(sources, settings, patience)) })
    }

    /// Returns the Region for a program whose environment names none: that of its profile, or else the first one.
    #[must_use]
    pub fn default_region(&self) -> &str {
        &self.default_region
    }

    /// Returns the address of the open port.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `shutdown`. Reads access keys and authorities again for each message of `reloads`.
    pub async fn run(self, reloads: mpsc::Receiver<()>, shutdown: CancellationToken) {
        let Self { listener, relay, .. } = self;
        let mut background = vec![
            reload(&relay, reloads).boxed(),
            relay.keychain.follow_files().boxed(),
            relay.keychain.run_processes().boxed(),
            relay.review_uses().boxed(),
        ];
        for (index, region) in relay.regions.iter().enumerate() {
            background.extend([region.watch().boxed(), relay.check_uses(index).boxed()]);
        }

        tokio::select! {
            () = Box::pin(server::serve(listener, &relay, &shutdown)) => {}
            _never = join_all(background) => {}
        }
    }
}

async fn reload(relay: &Relay, mut reloads: mpsc::Receiver<()>) -> Infallible {
    while reloads.recv().await.is_some() {
        match Settings::read(relay.keychain.sources()).and_then(|settings| relay.reload(settings)) {
            Ok(()) => tracing::info!("access keys and authorities were read again"),
            Err(error) => tracing::error!(error, "reload failed; the former settings stay"),
        }
    }
    std::future::pending().await
}

/// Returns the time of the wall clock.
fn now() -> kms_types::Timestamp {
    kms_types::Timestamp::from_millis(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default())
}
