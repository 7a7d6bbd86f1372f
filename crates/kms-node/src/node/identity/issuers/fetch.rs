//! Fetches the JWK set of an identity provider over HTTPS (OpenID Connect Discovery 1.0 §4). Only node.toml and the
//! provider's own discovery document name addresses; a token never does. Redirects are not followed.

use crate::config::KeyFetch;
use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, TRANSFER_ENCODING, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::BodyExt as _;
use kms_http::HttpClient;
use rustls::ClientConfig;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Longest answer, in bytes. A key with its certificate has about 2 KiB.
const BODY_BYTES_MAX: usize = 512 << 10;
/// Longest time for the discovery document and the keys together.
const DEADLINE: Duration = Duration::from_secs(10);

/// The part of a discovery document that names the keys.
#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

/// Returns the text that an issuer publishes as its keys.
///
/// # Errors
/// Names the address and the cause.
pub(super) async fn key_set(issuer: &str, source: &KeyFetch) -> anyhow::Result<String> {
    let fetching = async {
        let authorities = source.authorities.clone();
        let tls = Arc::new(spawn_blocking(move || kms_tls::web_client_config(&authorities)).await??);
        let url = match &source.keys_url {
            Some(url) => url.clone(),
            None => discover(&tls, issuer).await?,
        };
        get(&tls, &url).await.with_context(|| url.clone())
    };
    tokio::time::timeout(DEADLINE, fetching).await.with_context(|| format!("no answer within {DEADLINE:?}"))?
}

async fn discover(tls: &Arc<ClientConfig>, issuer: &str) -> anyhow::Result<String> {
    let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    let body = get(tls, &url).await.with_context(|| url.clone())?;
    let found: Discovery =
        serde_json::from_str(&body).map_err(|_quoting| anyhow!("{url} has no JSON object with issuer and jwks_uri"))?;
    ensure!(found.issuer == issuer, "{url} describes another issuer");
    ensure!(
        found.jwks_uri.len() <= 2_048,
        "{url} has a jwks_uri of {} bytes, and the limit is 2048",
        found.jwks_uri.len()
    );
    Ok(found.jwks_uri)
}

async fn get(tls: &Arc<ClientConfig>, url: &str) -> anyhow::Result<String> {
    let url: Uri = url.parse()?;
    ensure!(url.scheme_str() == Some("https"), "only https is allowed");
    let request = Request::get(url)
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .header(USER_AGENT, "meridian")
        .body(Bytes::new())?;

    // A new connection each time, because a server may close an idle one just when it is used.
    let response = HttpClient::new(Some(Arc::clone(tls))).send(request).await?;
    ensure!(response.status() == StatusCode::OK, "the answer has the status {}", response.status());

    let has_length = [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| response.headers().contains_key(name));
    let mut body = response.into_body();
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        // Small servers end such an answer without TLS's closing alert. A truncated one is not valid JSON.
        if frame.is_err() && !has_length {
            break;
        }
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        let size = bytes.len();
        ensure!(size <= BODY_BYTES_MAX, "the answer has {size} bytes or more, and the limit is {BODY_BYTES_MAX}");
    }
    Ok(kms_files::text_file::decode(&bytes)?.to_string())
}
