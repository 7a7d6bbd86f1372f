//! A local endpoint of the AWS API that fails over between Regions. [`Agent`] serves it until it is stopped.

mod aliases;
mod answer;
mod call;
mod cli_cache;
mod connections;
mod credentials;
mod health;
mod key_uses;
mod keychain;
mod knowledge;
mod metrics;
mod refusals;
mod region;
mod rehearsal;
mod relay;
mod reload;
mod rules;
mod server;
mod settings;
mod status;
mod work;

pub use server::OWN_SERVICES;
pub use settings::{AccessKey, Endpoint, OwnProfile, Sources};
pub use status::{KeyUseStatus, STATUS_PATH, Status};

use futures::FutureExt as _;
use futures::future::join_all;
use keychain::Keychain;
use kms_types::RegionName;
use relay::Relay;
use settings::{Authorities, Settings};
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
    profile: OwnProfile,
    authorities: Authorities,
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
        let Settings { endpoints, authorities, secrets, profile } =
            Settings::read(&sources).map_err(AgentError::Configuration)?;
        let unusable = |error| AgentError::Listener(format!("cannot listen on {listen}: {error}"));
        let listener = TcpListener::bind(listen).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        if let Some(own) = endpoints.iter().find(|endpoint| endpoint.is_at(address)) {
            return Err(AgentError::Configuration(format!("the endpoint of {} is the agent itself", own.region)));
        }
        let regions: Vec<&str> = endpoints.iter().map(|endpoint| endpoint.region.as_str()).collect();
        let access_keys = secrets.access_keys.len();
        tracing::info!(%address, regions = regions.join(","), access_keys, "the agent is listening");

        let relay = Relay::new(endpoints, &authorities, Keychain::new(sources, secrets), patience);
        Ok(Self { listener, address, profile, authorities, relay: Arc::new(relay) })
    }

    /// Returns what the program's profile said at the start.
    #[must_use]
    pub const fn profile(&self) -> &OwnProfile {
        &self.profile
    }

    /// Returns the first listed Region.
    #[must_use]
    pub fn first_region(&self) -> &RegionName {
        self.relay.regions[0].name()
    }

    /// Returns the address of the open port.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `shutdown`. Reads access keys and authorities again for each message of `reloads`.
    pub async fn run(self, reloads: mpsc::Receiver<()>, shutdown: CancellationToken) {
        let Self { listener, relay, authorities, .. } = self;
        let mut background = vec![
            reload::run(&relay, authorities, reloads).boxed(),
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

/// Returns the time of the wall clock.
fn now() -> kms_types::Timestamp {
    kms_types::Timestamp::from_millis(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default())
}
