//! `[api]`: the AWS KMS API.

use super::{Checker, NodeConfig};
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
    pub(super) forward: Option<String>,
    pub(super) url: Option<String>,
}

/// Certificate and key of the AWS KMS API's listener.
#[derive(Clone, Debug)]
pub struct ApiTls {
    /// PEM file with the certificate chain.
    pub cert: PathBuf,
    /// PEM file with the private key.
    pub key: PathBuf,
}

/// Which requests the API forwards to the Region for which they are signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forward {
    /// Every operation.
    All,
    /// Those without plaintext or secrets.
    Management,
    /// No operation.
    None,
}

impl NodeConfig {
    /// Returns the URL of the API for clients: `api.url`, or the API's port on this node's host in `[[peer]]`.
    pub(crate) fn endpoint(&self) -> String {
        let scheme = if self.api_tls.is_some() { "https" } else { "http" };
        let own = self.peers.iter().find(|peer| peer.node_id == self.node_id);
        let host = own.and_then(|own| own.address.rsplit_once(':')).filter(|_| !self.api_listen.ip().is_loopback());
        self.api_url.clone().unwrap_or_else(|| match host {
            Some((host, _)) => format!("{scheme}://{host}:{}", self.api_listen.port()),
            None => format!("{scheme}://{}", self.api_listen),
        })
    }

    /// Returns the host of `api.url` if clients make their TLS connection there with this node. Another scheme or port than the
    /// listener's shows a proxy, which may end TLS with a certificate of its own.
    pub(crate) fn direct_api_host(&self) -> Option<String> {
        let (host, port) = https_host_and_port(self.api_url.as_deref()?)?;
        (self.api_tls.is_some() && port == self.api_listen.port()).then_some(host)
    }
}

/// Returns the host of an `https` URL, without the brackets of an IPv6 address, and its port.
pub fn https_host_and_port(url: &str) -> Option<(String, u16)> {
    let url = url.parse::<http::Uri>().ok().filter(|url| url.scheme_str() == Some("https"))?;
    let host = url.host()?.trim_start_matches('[').trim_end_matches(']');
    Some((host.to_owned(), url.port_u16().unwrap_or(443)))
}

impl Checker {
    pub(super) fn forward(&mut self, value: Option<String>) -> Forward {
        match value.as_deref() {
            Some("all") => Forward::All,
            None | Some("management") => Forward::Management,
            Some("none") => Forward::None,
            Some(other) => {
                self.problem("api.forward", format!("is `{other}`, must be all, management or none"));
                Forward::None
            }
        }
    }

    pub(super) fn api_url(&mut self, value: Option<String>) -> Option<String> {
        let value = value?;
        let uri = value.parse::<http::Uri>();
        // Callers without credentials see this URL, so it must not hold a password.
        if !uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) || value.contains('@') {
            self.problem("api.url", "is not a URL such as https://kms.eu-west-1.example.com");
        }
        Some(value)
    }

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
