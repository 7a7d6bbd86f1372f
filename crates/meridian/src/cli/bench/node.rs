//! The node under test: its addresses, its CPU time, and the requests before and after a measurement.

use super::client::{AwsClient, Call, Http, Protocol, Server, TIMEOUT, within};
use crate::exit::Failure;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt as _;
use http::Request;
use kms_aws_client::signature::Signer;
use kms_node::config::{NodeConfig, load_principals};
use kms_tls::{ClientTls, api_client_config};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Node {
    pub(super) server: Server,
    operations: SocketAddr,
}

impl Node {
    /// Reads the credentials for a node. `ca` and `server_name` verify the certificate of its API.
    pub(super) fn new(
        config: &NodeConfig,
        ca: Option<&Path>,
        server_name: &str,
        certificate: Option<Arc<ClientTls>>,
    ) -> anyhow::Result<Self> {
        let principals = load_principals(&config.principals_file, Some(config.partition))?;
        let principal = principals.first().ok_or_else(|| Failure::configuration("the principals file is empty"))?;
        let name = ServerName::try_from(server_name.to_owned())
            .map_err(|_invalid| Failure::usage("--server-name must be a host name or an IP address"))?;
        let tls = config.api_tls.as_ref().map(|_| api_client_config(ca.unwrap_or(&config.tls.ca))).transpose()?;
        let server = Server {
            cluster_id: config.cluster_id.clone(),
            region: config.region.clone(),
            api: on_this_machine(config.api_listen),
            api_tls: tls.map(|tls| (tls, name)),
            signer: Signer::new(&principal.access_key, principal.secret_key.expose(), &config.region),
            grpc: on_this_machine(config.grpc_listen),
            certificate,
        };
        Ok(Self { server, operations: on_this_machine(config.ops_listen) })
    }

    /// Creates a key and returns its ID.
    pub(super) async fn create_key(&self, description: &str) -> anyhow::Result<String> {
        let created = self.ask("CreateKey", json!({ "Description": description })).await?;
        Ok(created["KeyMetadata"]["KeyId"].as_str().context("the answer has no key ID")?.to_owned())
    }

    pub(super) async fn delete_key(&self, key: &str) -> anyhow::Result<()> {
        self.ask("ScheduleKeyDeletion", json!({ "KeyId": key, "PendingWindowInDays": 7 })).await.map(drop)
    }

    /// Returns the result of a call of Encrypt.
    pub(super) async fn ciphertext(&self, encrypt: &Call) -> anyhow::Result<Vec<u8>> {
        let (operation, body) = encrypt.in_json();
        let answer = self.ask(operation, body).await?;
        Ok(STANDARD.decode(answer["CiphertextBlob"].as_str().context("the answer has no ciphertext")?)?)
    }

    /// Returns the CPU time of the node's process since its start.
    pub(super) async fn cpu_time(&self) -> anyhow::Result<Duration> {
        let request = Request::get("/metrics").header("host", self.operations.to_string()).body(Bytes::new())?;
        let scrape = async { Ok(Http::connect(self.operations, None, Protocol::Http1).await?.send(request).await?) };
        let metrics = within(TIMEOUT, scrape.boxed()).await?.into_body();
        let mut lines = str::from_utf8(&metrics)?.lines();
        let seconds = lines.find_map(|line| line.strip_prefix("process_cpu_seconds_total "));
        let seconds = seconds.context("the node reports no CPU time")?;
        Ok(Duration::try_from_secs_f64(seconds.parse()?)?)
    }

    async fn ask(&self, operation: &'static str, body: Value) -> anyhow::Result<Value> {
        let call = async { AwsClient::connect(&self.server, Protocol::Http1, operation, &body).await?.call().await };
        let answer = within(TIMEOUT, call.boxed()).await?.with_context(|| format!("{operation} was throttled"))?;
        Ok(serde_json::from_slice(&answer)?)
    }
}

/// Returns the address at which a client on this machine reaches a listener.
fn on_this_machine(listener: SocketAddr) -> SocketAddr {
    match listener.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listener.port()).into(),
        IpAddr::V4(_) | IpAddr::V6(_) => listener,
    }
}
