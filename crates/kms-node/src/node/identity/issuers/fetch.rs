//! Fetches the JWK set of an identity provider over HTTPS (OpenID Connect Discovery 1.0 §4). Only node.toml and the
//! provider's own discovery document name addresses; a token never does. Redirects are not followed.

use crate::config::KeyFetch;
use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio_rustls::TlsConnector;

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
        let tls =
            TlsConnector::from(Arc::new(spawn_blocking(move || kms_tls::web_client_config(&authorities)).await??));
        let url = match &source.keys_url {
            Some(url) => url.clone(),
            None => discover(&tls, issuer).await?,
        };
        get(&tls, &url).await.with_context(|| url.clone())
    };
    tokio::time::timeout(DEADLINE, fetching).await.with_context(|| format!("no answer within {DEADLINE:?}"))?
}

async fn discover(tls: &TlsConnector, issuer: &str) -> anyhow::Result<String> {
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

async fn get(tls: &TlsConnector, url: &str) -> anyhow::Result<String> {
    let url: Uri = url.parse()?;
    let authority = url.authority().filter(|_| url.scheme_str() == Some("https")).context("only https is allowed")?;
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    let addresses = lookup_host((host, authority.port_u16().unwrap_or(443))).await?;
    let socket = kms_tls::first_to_answer(addresses, TcpStream::connect).await?;
    let stream = tls.connect(ServerName::try_from(host.to_owned())?, socket).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority.as_str())
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .header(USER_AGENT, "meridian")
        .body(Full::<Bytes>::default())?;
    let exchange = async {
        let response = sender.send_request(request).await?;
        ensure!(response.status() == StatusCode::OK, "the answer has the status {}", response.status());
        let has_length = [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| response.headers().contains_key(name));
        let (mut body, mut bytes) = (response.into_body(), Vec::new());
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
    };
    // The exchange reports an error of the connection too.
    let driving = async {
        drop(connection.await);
        std::future::pending().await
    };
    tokio::select! {
        outcome = exchange => outcome,
        never = driving => never,
    }
}
