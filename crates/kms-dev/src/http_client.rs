//! The HTTP client for the nodes and proxies of a development cluster.

use kms_http::HttpClient;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for a connection on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest response. It is far above the longest page of any API.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Creates a client. It can call `https` only if it has an `authority`.
///
/// # Errors
/// Fails when the authority's file cannot be used.
pub(crate) fn trusting(authority: Option<&Path>) -> anyhow::Result<HttpClient> {
    let tls = authority.map(kms_tls::api_client_config).transpose()?.map(Arc::new);
    Ok(HttpClient::with_connect_timeout(tls, CONNECT_TIMEOUT))
}
