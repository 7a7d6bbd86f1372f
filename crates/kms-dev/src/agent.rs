//! The agent inside a development cluster's process, for `--agent`.

use crate::Running;
use futures::FutureExt as _;
use kms_agent::{AccessKey, Agent, Config, Endpoint, PATIENCE, Sources};
use kms_crypto::SecretAccessKey;
use kms_types::RegionName;
use std::net::SocketAddr;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

impl Running {
    /// Starts an agent among `tasks`, with all Regions and every access key that a program can get. Returns its address.
    ///
    /// # Errors
    /// Fails when the cluster's credentials cannot be read.
    pub async fn start_agent(&self, tasks: &mut JoinSet<()>) -> anyhow::Result<SocketAddr> {
        let mut sources = Sources { authorities: Some(self.cluster.ca.clone()), ..Sources::default() };
        for [_name, id, secret] in self.cluster.users()? {
            sources.access_keys.push(AccessKey { id, secret: SecretAccessKey::new(secret) });
        }
        for known in &self.cluster.regions {
            let endpoint = Endpoint::new(RegionName::parse(&known.region)?, &self.cluster.url(&known.api));
            sources.endpoints.push(endpoint.map_err(anyhow::Error::msg)?);
        }

        let agent =
            Agent::open(Config { listen: crate::ports::loopback(0), sources, patience: PATIENCE }).boxed().await?;
        let address = agent.address();
        tasks.spawn(agent.run(mpsc::channel(1).1, CancellationToken::new()).boxed());
        Ok(address)
    }
}
