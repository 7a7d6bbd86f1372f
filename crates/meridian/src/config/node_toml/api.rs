//! `[api]`: the AWS KMS API.

use super::Checker;
use ipnet::IpNet;
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawApi {
    pub(super) listen: Option<String>,
    pub(super) cert: Option<String>,
    pub(super) key: Option<String>,
    pub(super) proxy_protocol_from: Option<Vec<String>>,
}

/// Certificate and key of the AWS KMS API's listener.
#[derive(Clone, Debug)]
pub(crate) struct ApiTls {
    /// PEM file with the certificate chain.
    pub(crate) cert: PathBuf,
    /// PEM file with the private key.
    pub(crate) key: PathBuf,
}

impl Checker {
    pub(super) fn api(&mut self, raw: Option<RawApi>) -> Option<(SocketAddr, Option<ApiTls>)> {
        let raw = self.required("api", raw)?;
        let listen = self.address("api.listen", raw.listen);
        let tls = match (raw.cert, raw.key) {
            (None, None) => None,
            (cert, key) => {
                let cert = self.path("api.cert", cert);
                let key = self.path("api.key", key);
                Some(ApiTls { cert: cert?, key: key? })
            }
        };
        let listen = listen?;
        if tls.is_none() && !listen.ip().to_canonical().is_loopback() {
            self.problem("api.listen", "is not a loopback address, so api.cert and api.key are required");
            return None;
        }
        Some((listen, tls))
    }

    pub(super) fn networks(&mut self, key: &str, values: Option<Vec<String>>) -> Vec<IpNet> {
        let mut networks = Vec::new();
        for value in values.unwrap_or_default() {
            match value.parse().or_else(|_| value.parse::<IpAddr>().map(IpNet::from)) {
                Ok(network) => networks.push(network),
                Err(_) => self.problem(key, format!("`{value}` is not an address or a network such as 10.0.0.0/8")),
            }
        }
        networks
    }
}
