//! `[xks]`: the external key store for AWS KMS.

use super::{ApiTls, Checker};
use ipnet::IpNet;
use kms_tls::NamedClients;
use serde::Deserialize;
use std::net::SocketAddr;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawXks {
    listen: Option<String>,
    cert: Option<String>,
    key: Option<String>,
    client_ca: Option<String>,
    client_names: Option<Vec<String>>,
    proxy_protocol_from: Option<Vec<String>>,
}

/// The listener of the external key store.
#[derive(Clone, Debug)]
pub struct XksConfig {
    /// Its address.
    pub listen: SocketAddr,
    /// Its own certificate, or else that of the API. Without one, it listens on loopback only.
    pub tls: Option<ApiTls>,
    /// The client certificates that it demands.
    pub clients: Option<NamedClients>,
    /// Addresses of proxies, which name the client by the PROXY protocol.
    pub proxies: Vec<IpNet>,
}

impl Checker {
    pub(super) fn xks(&mut self, raw: RawXks, of_api: Option<&ApiTls>) -> Option<XksConfig> {
        let listen = self.address("xks.listen", raw.listen);
        let proxies = self.networks("xks.proxy_protocol_from", raw.proxy_protocol_from);
        let clients = match (raw.client_ca, raw.client_names) {
            (None, None) => Some(None),
            (authorities, names) => {
                let authorities = self.path("xks.client_ca", authorities);
                let names = self.required("xks.client_names", names.filter(|names| !names.is_empty()));
                authorities.zip(names).map(|(authorities, names)| Some(NamedClients { authorities, names }))
            }
        };
        let tls = match (raw.cert, raw.key) {
            (None, None) => of_api.cloned(),
            (cert, key) => {
                let (cert, key) = (self.path("xks.cert", cert), self.path("xks.key", key));
                Some(ApiTls { cert: cert?, key: key? })
            }
        };
        let (listen, clients) = (listen?, clients?);
        if tls.is_none() && (clients.is_some() || !listen.ip().to_canonical().is_loopback()) {
            self.problem("xks.cert", "is required for client certificates and for an address other than loopback");
        }
        Some(XksConfig { listen, tls, clients, proxies })
    }
}
