//! The load balancers in front of a listener, which send each client's address in a PROXY protocol header.

use ipnet::IpNet;
use kms_http::{ProxyHeaderError, ProxySender, read_proxy_header};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::time::Instant;

/// Time between two log messages about refused connections.
const LOG_PERIOD: Duration = Duration::from_secs(60);

/// The proxies in front of a listener. Their connections must begin with a header; other connections must not.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    networks: Vec<IpNet>,
    logged: Mutex<Option<Instant>>,
}

impl Proxies {
    /// Creates the proxies with these addresses.
    pub(crate) const fn new(networks: Vec<IpNet>) -> Self {
        Self { networks, logged: Mutex::new(None) }
    }

    /// Returns the client's address, and reads the header if the peer is a proxy. `None` if the connection is refused.
    /// The socket's deadline limits the wait.
    pub(crate) async fn client<S: AsyncRead + Unpin>(&self, socket: &mut S, peer: IpAddr) -> Option<IpAddr> {
        // A listener on `[::]` sees IPv4 addresses as IPv6 ones.
        let address = peer.to_canonical();
        if !self.networks.iter().any(|network| network.contains(&address)) {
            return Some(peer);
        }
        match read_proxy_header(socket).await {
            Ok(ProxySender::Client(client)) => Some(client),
            Ok(ProxySender::Proxy) => Some(peer),
            Err(error) => {
                self.log(peer, &error);
                None
            }
        }
    }

    fn log(&self, peer: IpAddr, error: &ProxyHeaderError) {
        if matches!(error, ProxyHeaderError::Ended(_)) {
            return;
        }
        let mut logged = self.logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= LOG_PERIOD) {
            *logged = Some(Instant::now());
            tracing::warn!(%peer, %error, "a connection of a proxy was refused (api.proxy_protocol_from)");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\n";

    #[tokio::test]
    async fn only_configured_proxies_can_name_a_client() {
        let proxies = Proxies::new(vec!["10.0.0.0/8".parse().unwrap(), "2001:db8::7/128".parse().unwrap()]);
        let named = b"PROXY TCP4 192.0.2.1 192.0.2.9 50000 443\r\n".to_vec();
        for (peer, bytes, client) in [
            ("10.1.2.3", &named[..], Some("192.0.2.1")),
            ("::ffff:10.1.2.3", &named, Some("192.0.2.1")),
            ("2001:db8::7", &named, Some("192.0.2.1")),
            ("10.1.2.3", REQUEST, None),
            ("10.1.2.3", b"PROXY UNKNOWN\r\n", Some("10.1.2.3")),
            ("11.1.2.3", &named, Some("11.1.2.3")),
            ("2001:db8::8", REQUEST, Some("2001:db8::8")),
        ] {
            let mut socket = bytes;
            let found = proxies.client(&mut socket, peer.parse().unwrap()).await;
            assert_eq!(found, client.map(|client| client.parse().unwrap()), "{peer}");
            let is_proxy = !matches!(peer, "11.1.2.3" | "2001:db8::8");
            assert_eq!(socket.len() < bytes.len(), is_proxy, "{peer}: nothing of another's connection is read");
        }
    }
}
