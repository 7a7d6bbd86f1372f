//! Calls a Region's AWS API at the address that applications use.

use crate::signature::{Signer, amz_date};
use crate::{ApiSettings, Credentials};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri};
use kms_client::{Client, ClientError, ErrorKind};
use kms_http::HttpClient;
use kms_proto::cluster::v1::PollRequest;
use kms_types::{RegionName, with_causes};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) enum Call<'a> {
    /// An operation with its request.
    Kms(&'a str, &'a Value),
    /// `CreateGrant` with the ID that the grant gets, and its request.
    CopyGrant(&'a str, &'a Value),
    /// An encoded form.
    Sts(&'a str),
}

/// The AWS API of one Region.
#[derive(Debug)]
pub struct Endpoint {
    region: RegionName,
    /// The address that applications use.
    pub url: String,
    /// The value of the header `Host`.
    authority: String,
    tls: Arc<ClientConfig>,
    agent: String,
    /// What signs its calls.
    pub credentials: Option<Credentials>,
}

/// Makes one call at a time, over a connection that it keeps while calls succeed.
#[derive(Debug)]
pub struct Caller<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) http: HttpClient,
}

/// Returns the URL that the settings name for a Region, or the one that it reports. An old version reports an empty one.
pub async fn url_of(operator: &Client, settings: &ApiSettings, region: &RegionName) -> kms_client::Result<String> {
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

/// Returns a TLS configuration that trusts the authorities in these PEM files.
pub fn trusting(authorities: &[PathBuf]) -> anyhow::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for certificates in authorities.iter().filter_map(|path| CertificateDer::pem_file_iter(path).ok()) {
        roots.add_parsable_certificates(certificates.map_while(Result::ok));
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    Ok(Arc::new(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth()))
}

impl Endpoint {
    /// Checks the URL of a Region. `agent` is the user agent in its audit records.
    pub fn new(region: &RegionName, url: String, tls: &Arc<ClientConfig>, agent: &str) -> Result<Self, ClientError> {
        let wrong = || {
            let text =
                format!("the endpoint of {region} must be a URL without a path, such as https://kms.example.net");
            ClientError::new(ErrorKind::InvalidArgument, text)
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| uri.path() == "/" && !url.contains('@')).ok_or_else(wrong)?;
        let (Some("http" | "https"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(wrong());
        };
        Ok(Self {
            region: region.clone(),
            authority: authority.to_string(),
            url,
            tls: Arc::clone(tls),
            agent: agent.to_owned(),
            credentials: None,
        })
    }

    /// Returns whether its calls are signed.
    pub const fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    /// Returns a caller, which connects with its first call.
    pub fn caller(&self) -> Caller<'_> {
        Caller { endpoint: self, http: HttpClient::new(Some(Arc::clone(&self.tls))) }
    }

    fn error(&self, reason: impl std::fmt::Display) -> String {
        format!("the AWS API of {} at {} {reason}", self.region, self.url)
    }

    fn request(&self, call: Call<'_>, signed: Option<&Credentials>) -> anyhow::Result<Request<Bytes>> {
        let request = Request::post(&self.url)
            .header("host", &self.authority)
            .header("user-agent", &self.agent)
            .header("x-amz-date", amz_date(jiff::Timestamp::now()));
        let mut request = match call {
            Call::Kms(operation, body) => request
                .header("content-type", "application/x-amz-json-1.1")
                .header("x-amz-target", format!("TrentService.{operation}"))
                .body(Bytes::from(body.to_string()))?,
            Call::CopyGrant(grant_id, body) => request
                .header("content-type", "application/x-amz-json-1.1")
                .header("x-amz-target", "TrentService.CreateGrant")
                .header("x-meridian-grant-id", grant_id)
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
                (Call::CopyGrant(..), None) => ("kms", "content-type;host;x-amz-date;x-amz-target;x-meridian-grant-id"),
                (Call::CopyGrant(..), Some(_)) => {
                    ("kms", "content-type;host;x-amz-date;x-amz-security-token;x-amz-target;x-meridian-grant-id")
                }
                (Call::Sts(_), None) => ("sts", "content-type;host;x-amz-date"),
                (Call::Sts(_), Some(_)) => ("sts", "content-type;host;x-amz-date;x-amz-security-token"),
            };
            let mut signer = Signer::new(access_key, secret_key, &self.region).for_service(service, headers);
            let signature = signer.authorization(request.headers(), request.body()).unwrap_or_default();
            request.headers_mut().insert("authorization", signature.try_into()?);
        }
        Ok(request)
    }
}

impl Caller<'_> {
    /// Checks that a KMS API answers at the endpoint. It must refuse a request without a signature as such.
    pub async fn probe(&mut self) -> Result<(), String> {
        let (status, answer) = self.exchange(Call::Kms("ListKeys", &json!({})), None).await?;
        let is_kms = answer["__type"].as_str().is_some_and(|code| code.contains("MissingAuthenticationToken"));
        if is_kms { Ok(()) } else { Err(self.refusal(status, &answer)) }
    }

    /// Calls an operation with the endpoint's credentials.
    pub async fn call(&mut self, operation: &str, request: &Value) -> Result<Value, String> {
        let (status, answer) = self.exchange(Call::Kms(operation, request), self.endpoint.credentials.as_ref()).await?;
        if status.is_success() { Ok(answer) } else { Err(self.refusal(status, &answer)) }
    }

    /// Encrypts, and returns the ciphertext blob.
    pub async fn encrypt(&mut self, key: &str, plaintext: &[u8]) -> Result<Vec<u8>, String> {
        let answer =
            self.call("Encrypt", &json!({ "KeyId": key, "Plaintext": BASE64_STANDARD.encode(plaintext) })).await?;
        let ciphertext = answer["CiphertextBlob"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        ciphertext.ok_or_else(|| self.endpoint.error("returned no ciphertext"))
    }

    /// Decrypts, and compares the plaintext with `expected`.
    pub async fn decrypt(&mut self, key: &str, ciphertext: &[u8], expected: &[u8]) -> Result<(), String> {
        let request = json!({ "KeyId": key, "CiphertextBlob": BASE64_STANDARD.encode(ciphertext) });
        let is_same = self.call("Decrypt", &request).await?["Plaintext"] == BASE64_STANDARD.encode(expected);
        if is_same { Ok(()) } else { Err(self.endpoint.error("returned another plaintext")) }
    }

    /// Names the code only, because a message may quote the request with its session token.
    fn refusal(&self, status: StatusCode, answer: &Value) -> String {
        let code = answer["__type"].as_str().map_or_else(|| status.to_string(), |code| code.chars().take(80).collect());
        self.endpoint.error(format_args!("answers {code}"))
    }

    pub(crate) async fn exchange(
        &mut self,
        call: Call<'_>,
        credentials: Option<&Credentials>,
    ) -> Result<(StatusCode, Value), String> {
        let endpoint = self.endpoint;
        let exchange = async {
            let answer = self.http.exchange(endpoint.request(call, credentials)?, ANSWER_BYTES_MAX).await?;
            anyhow::Ok((answer.status(), serde_json::from_slice(answer.body()).unwrap_or_default()))
        };
        let failure = match tokio::time::timeout(ANSWER_TIMEOUT, Box::pin(exchange)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => endpoint.error(format_args!("does not answer: {}", with_causes(error.as_ref()))),
            Err(_elapsed) => endpoint.error("did not answer in time"),
        };

        // Idle connections may lead to the same failed machine.
        *self = endpoint.caller();
        Err(failure)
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
        let parsed = |url: &str| Endpoint::new(&region, url.to_owned(), &tls, "").ok().map(|it| it.authority);
        assert_eq!(parsed("https://kms.example.net/"), Some("kms.example.net".to_owned()));
        assert_eq!(parsed("http://[::1]:8710"), Some("[::1]:8710".to_owned()));
        for wrong in ["kms.example.net", "ftp://a", "https://a/kms", "https://user:secret@a", "https://"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
