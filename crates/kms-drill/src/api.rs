//! Calls a Region's AWS API at the address that applications use.

pub(crate) mod regions;

use crate::load::Target;
use crate::signature::{Signer, amz_date};
use crate::{ApiSettings, Credentials, unavailable};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use kms_client::{Client, ClientError, ErrorKind};
use kms_proto::cluster::v1::PollRequest;
use kms_types::{RegionName, with_causes};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
enum Call<'a> {
    /// An operation with its request.
    Kms(&'a str, &'a Value),
    /// An encoded form.
    Sts(&'a str),
}

/// The AWS API of one Region.
#[derive(Debug)]
pub(crate) struct Endpoint {
    region: RegionName,
    pub(crate) url: String,
    /// The value of the header `Host`.
    authority: String,
    host: String,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    agent: String,
    credentials: Option<Credentials>,
}

/// Makes one call at a time, over a connection that it keeps while calls succeed.
pub(crate) struct Caller<'a> {
    endpoint: &'a Endpoint,
    connection: Option<SendRequest<Full<Bytes>>>,
}

/// Gives each target its endpoint. Returns sentences on what the drill cannot try.
///
/// # Errors
/// Fails when an endpoint does not answer. Applications could not fail over to it, so the drill would be an outage.
pub(crate) async fn connect(
    operator: &Client,
    settings: Option<&ApiSettings>,
    agent: &str,
    targets: &mut [Target],
) -> anyhow::Result<Vec<String>> {
    let Some(settings) = settings else { return Ok(vec!["The operator has left the AWS API out.".to_owned()]) };
    settings.endpoints.keys().try_for_each(|region| operator.known(region).map(drop))?;
    let (tls, mut gaps) = (trusting(&settings.authorities)?, Vec::new());
    if settings.credentials.is_none() {
        gaps.push("The drill had no AWS credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY).".to_owned());
    }
    for target in targets {
        let region = &target.region;
        let url = url_of(operator, settings, region).await?;
        if url.is_empty() {
            gaps.push(format!("The version of {region} does not report its endpoint; --endpoint names it."));
            continue;
        }
        let mut endpoint = Endpoint::new(region, url, &tls, agent)?;
        endpoint.caller().probe().await.map_err(|reason| {
            unavailable(format!(
                "{reason}; applications could not use it. If they call another address, name it with --endpoint \
                 {region}=URL. AWS_CA_BUNDLE names further authorities, and --no-api leaves the AWS API out"
            ))
        })?;
        endpoint.credentials.clone_from(&settings.credentials);
        // The environment may have credentials for something else, such as AWS itself.
        if let Some(key) = target.key.as_ref().filter(|_| endpoint.has_credentials())
            && let Err(reason) = endpoint.caller().round_trip(key).await
        {
            gaps.push(format!("The credentials did not work before the drill: {}.", reason.trim_end_matches('.')));
            endpoint.credentials = None;
        }
        target.api = Some(endpoint);
    }
    Ok(gaps)
}

/// Returns the URL that the settings name for a Region, or the one that it reports. An old version reports an empty one.
async fn url_of(operator: &Client, settings: &ApiSettings, region: &RegionName) -> kms_client::Result<String> {
    if let Some(url) = settings.endpoints.get(region.as_str()) {
        return Ok(url.clone());
    }

    let reported = operator.ask(region, operator.inspection(region)?.poll(PollRequest {})).await?.api_url;
    Ok(for_other_machines(reported, operator.address_of(region).unwrap_or_default()))
}

/// Replaces a loopback host in the URL that a Region reports by the host of its gRPC address. A Region that listens on
/// loopback only reports such a URL, and no application on another machine reaches it there.
fn for_other_machines(url: String, grpc: &str) -> String {
    let host = url.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned)).unwrap_or_default();
    let is_loopback = without_brackets(&host).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    match grpc.rsplit_once(':') {
        Some((grpc_host, _)) if is_loopback => url.replacen(&host, grpc_host, 1),
        Some(_) | None => url,
    }
}

fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

fn trusting(authorities: &[PathBuf]) -> anyhow::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for certificates in authorities.iter().filter_map(|path| CertificateDer::pem_file_iter(path).ok()) {
        roots.add_parsable_certificates(certificates.map_while(Result::ok));
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    Ok(Arc::new(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth()))
}

impl Endpoint {
    fn new(region: &RegionName, url: String, tls: &Arc<ClientConfig>, agent: &str) -> Result<Self, ClientError> {
        let wrong = || {
            let text =
                format!("the endpoint of {region} must be a URL without a path, such as https://kms.example.net");
            ClientError::new(ErrorKind::InvalidArgument, text)
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| uri.path() == "/" && !url.contains('@')).ok_or_else(wrong)?;
        let (authority, (tls, usual_port)) = match (uri.authority(), uri.scheme_str()) {
            (Some(authority), Some("https")) => (authority, (Some(Arc::clone(tls)), 443)),
            (Some(authority), Some("http")) => (authority, (None, 80)),
            _ => return Err(wrong()),
        };
        Ok(Self {
            region: region.clone(),
            authority: authority.to_string(),
            host: without_brackets(authority.host()).to_owned(),
            port: authority.port_u16().unwrap_or(usual_port),
            url,
            tls,
            agent: agent.to_owned(),
            credentials: None,
        })
    }

    pub(crate) const fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    pub(crate) const fn caller(&self) -> Caller<'_> {
        Caller { endpoint: self, connection: None }
    }

    fn error(&self, reason: impl std::fmt::Display) -> String {
        format!("the AWS API of {} at {} {reason}", self.region, self.url)
    }

    async fn dial(&self) -> anyhow::Result<SendRequest<Full<Bytes>>> {
        let socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return speak_http(socket).await };
        let name = ServerName::try_from(self.host.clone())?;
        speak_http(TlsConnector::from(Arc::clone(tls)).connect(name, socket).await?).await
    }

    fn request(&self, call: Call<'_>, signed: Option<&Credentials>) -> anyhow::Result<Request<Full<Bytes>>> {
        let request = Request::post("/")
            .header("host", &self.authority)
            .header("user-agent", &self.agent)
            .header("x-amz-date", amz_date(jiff::Timestamp::now()));
        let mut request = match call {
            Call::Kms(operation, body) => request
                .header("content-type", "application/x-amz-json-1.1")
                .header("x-amz-target", format!("TrentService.{operation}"))
                .body(Bytes::from(body.to_string()))?,
            Call::Sts(form) => request
                .header("content-type", "application/x-www-form-urlencoded")
                .header("accept", "application/json")
                .body(Bytes::from(form.to_owned()))?,
        };

        if let Some(Credentials { access_key, secret_key, session_token }) = signed {
            if let Some(token) = session_token {
                request.headers_mut().insert("x-amz-security-token", HeaderValue::from_str(token)?);
            }
            let (service, headers) = match (call, session_token) {
                (Call::Kms(..), None) => ("kms", "content-type;host;x-amz-date;x-amz-target"),
                (Call::Kms(..), Some(_)) => ("kms", "content-type;host;x-amz-date;x-amz-security-token;x-amz-target"),
                (Call::Sts(_), None) => ("sts", "content-type;host;x-amz-date"),
                (Call::Sts(_), Some(_)) => ("sts", "content-type;host;x-amz-date;x-amz-security-token"),
            };
            let mut signer = Signer::new(access_key, secret_key, &self.region).for_service(service, headers);
            let signature = signer.authorization(request.headers(), request.body()).unwrap_or_default();
            request.headers_mut().insert("authorization", signature.try_into()?);
        }
        Ok(request.map(Full::new))
    }
}

async fn speak_http(
    socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> anyhow::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = handshake(TokioIo::new(socket)).await?;
    // An error of the connection is also the error of its next request.
    drop(tokio::spawn(connection));
    Ok(sender)
}

impl Caller<'_> {
    /// Checks that a KMS API answers at the endpoint. It must refuse a request without a signature as such.
    pub(crate) async fn probe(&mut self) -> Result<(), String> {
        let (status, answer) = self.exchange(Call::Kms("ListKeys", &json!({})), None).await?;
        let is_kms = answer["__type"].as_str().is_some_and(|code| code.contains("MissingAuthenticationToken"));
        if is_kms { Ok(()) } else { Err(self.refusal(status, &answer)) }
    }

    /// Calls an operation with the endpoint's credentials.
    pub(crate) async fn call(&mut self, operation: &str, request: &Value) -> Result<Value, String> {
        let (status, answer) = self.exchange(Call::Kms(operation, request), self.endpoint.credentials.as_ref()).await?;
        if status.is_success() { Ok(answer) } else { Err(self.refusal(status, &answer)) }
    }

    pub(crate) async fn encrypt(&mut self, key: &str, plaintext: &[u8]) -> Result<Vec<u8>, String> {
        let answer =
            self.call("Encrypt", &json!({ "KeyId": key, "Plaintext": BASE64_STANDARD.encode(plaintext) })).await?;
        let ciphertext = answer["CiphertextBlob"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        ciphertext.ok_or_else(|| self.endpoint.error("returned no ciphertext"))
    }

    /// Decrypts, and compares the plaintext with `expected`.
    pub(crate) async fn decrypt(&mut self, key: &str, ciphertext: &[u8], expected: &[u8]) -> Result<(), String> {
        let request = json!({ "KeyId": key, "CiphertextBlob": BASE64_STANDARD.encode(ciphertext) });
        let is_same = self.call("Decrypt", &request).await?["Plaintext"] == BASE64_STANDARD.encode(expected);
        if is_same { Ok(()) } else { Err(self.endpoint.error("returned another plaintext")) }
    }

    async fn round_trip(&mut self, key: &str) -> Result<(), String> {
        let ciphertext = self.encrypt(key, b"meridian drill").await?;
        self.decrypt(key, &ciphertext, b"meridian drill").await
    }

    /// Names the code only, because a message may quote the request with its session token.
    fn refusal(&self, status: StatusCode, answer: &Value) -> String {
        let code = answer["__type"].as_str().map_or_else(|| status.to_string(), |code| code.chars().take(80).collect());
        self.endpoint.error(format_args!("answers {code}"))
    }

    async fn exchange(
        &mut self,
        call: Call<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<(StatusCode, Value), String> {
        let endpoint = self.endpoint;
        let exchange = async {
            let mut kept = self.connection.take();
            // A server may close an idle connection, which is no failed call.
            let is_open = match &mut kept {
                Some(connection) => connection.ready().await.is_ok(),
                None => false,
            };
            let mut connection = match kept.filter(|_| is_open) {
                Some(connection) => connection,
                None => endpoint.dial().await?,
            };
            let request = endpoint.request(call, credentials)?;
            let (head, body) = connection.send_request(request).await?.into_parts();
            let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(anyhow::Error::from_boxed)?;
            self.connection = Some(connection);
            anyhow::Ok((head.status, serde_json::from_slice(&body.to_bytes()).unwrap_or_default()))
        };
        match tokio::time::timeout(ANSWER_TIMEOUT, Box::pin(exchange)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(endpoint.error(format_args!("does not answer: {}", with_causes(error.as_ref())))),
            Err(_elapsed) => Err(endpoint.error("did not answer in time")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_on_loopback_is_called_at_the_host_of_its_machine() {
        let url = |reported: &str, grpc| for_other_machines(reported.to_owned(), grpc);
        assert_eq!(url("https://127.0.0.1:8710", "kms.example.net:8720"), "https://kms.example.net:8710");
        assert_eq!(url("http://[::1]:8710", "[2001:db8::1]:8720"), "http://[2001:db8::1]:8710");
        assert_eq!(url("https://proxy.example.net", "10.0.0.1:8720"), "https://proxy.example.net");
        assert_eq!(url("", "10.0.0.1:8720"), "");
    }

    #[test]
    fn an_endpoint_is_a_url_without_a_path_or_a_password() {
        let (region, tls) = (RegionName::parse("eu-west-1").unwrap(), trusting(&[]).unwrap());
        let parsed = |url: &str| Endpoint::new(&region, url.to_owned(), &tls, "").ok().map(|it| (it.host, it.port));
        assert_eq!(parsed("https://kms.example.net/"), Some(("kms.example.net".to_owned(), 443)));
        assert_eq!(parsed("http://[::1]:8710"), Some(("::1".to_owned(), 8710)));
        for wrong in ["kms.example.net", "ftp://a", "https://a/kms", "https://user:secret@a", "https://"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
