//! Signed calls of the KMS and STS APIs, to the shared endpoint or the nodes of a development cluster.

use crate::http_client::{self, RESPONSE_BYTES_MAX};
use crate::runtime_file::RuntimeFile;
use crate::supervisor::Route;
use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, request};
use kms_aws_client::signature::{Signer, amz_date};
use kms_http::HttpClient;
use kms_types::RegionName;
use serde_json::Value;
use zeroize::Zeroizing;

/// The credentials of a user, or of a role's session.
struct Credentials {
    access_key_id: String,
    secret_access_key: Zeroizing<String>,
    session_token: Option<Zeroizing<String>>,
}

/// A caller of all Regions. Its calls have no deadline of their own.
pub(crate) struct Api {
    http: HttpClient,
    /// URL of the shared endpoint.
    url: String,
    /// The nodes that are called in place of the shared endpoint.
    nodes: Vec<Route>,
    user_agent: &'static str,
    credentials: Credentials,
}

/// A Region's refusal of a request, which another attempt would not change.
#[derive(Debug, thiserror::Error)]
#[error("{code}: {message}")]
pub(crate) struct Refusal {
    pub(crate) code: String,
    message: String,
}

impl Api {
    /// Returns a caller with the credentials of the cluster's first principal.
    ///
    /// # Errors
    /// Fails when the principals file cannot be read.
    pub(crate) fn of_administrator(cluster: &RuntimeFile, user_agent: &'static str) -> anyhow::Result<Self> {
        let principal = cluster.first_principal()?;
        let secret_access_key = Zeroizing::new(principal.secret_key.expose().to_owned());
        let credentials = Credentials { access_key_id: principal.access_key, secret_access_key, session_token: None };
        let http = http_client::trusting(cluster.has_tls().then_some(&cluster.ca))?;
        Ok(Self { http, url: cluster.shared_endpoint.clone(), nodes: Vec::new(), user_agent, credentials })
    }

    /// Sends the calls for these Regions to their nodes instead, so that no proxy holds or strikes them.
    pub(crate) fn at_nodes(self, nodes: &[Route]) -> Self {
        Self { nodes: nodes.to_vec(), ..self }
    }

    /// Calls an operation of KMS.
    ///
    /// # Errors
    /// Fails with a [`Refusal`] for a status of 4xx, and with another error when the Region is unavailable.
    pub(crate) async fn kms(&self, region: &str, operation: &str, body: &Value) -> anyhow::Result<Value> {
        let request = self
            .post(region)
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{operation}"));
        let signed = match self.credentials.session_token {
            Some(_) => "content-type;host;x-amz-date;x-amz-security-token;x-amz-target",
            None => "content-type;host;x-amz-date;x-amz-target",
        };
        self.send(self.signer(region)?.for_service("kms", signed), request, body.to_string()).await
    }

    /// Returns a caller with a new session of a role. The ARN and the name must need no escaping in a form.
    ///
    /// # Errors
    /// Fails like [`Self::kms`].
    pub(crate) async fn assume_role(&self, region: &str, role: &str, session: &str) -> anyhow::Result<Self> {
        let request = self
            .post(region)
            .header("content-type", "application/x-www-form-urlencoded")
            .header("accept", "application/json");
        let form = format!("Action=AssumeRole&Version=2011-06-15&RoleArn={role}&RoleSessionName={session}");
        let signer = self.signer(region)?.for_service("sts", "content-type;host;x-amz-date");
        let answer = self.send(signer, request, form).await?;
        let issued = &answer["AssumeRoleResponse"]["AssumeRoleResult"]["Credentials"];
        let text = |name: &str| issued[name].as_str().map(str::to_owned).context("the answer has no credentials");
        let credentials = Credentials {
            access_key_id: text("AccessKeyId")?,
            secret_access_key: Zeroizing::new(text("SecretAccessKey")?),
            session_token: Some(Zeroizing::new(text("SessionToken")?)),
        };
        Ok(Self {
            http: self.http.clone(),
            url: self.url.clone(),
            nodes: self.nodes.clone(),
            user_agent: self.user_agent,
            credentials,
        })
    }

    fn post(&self, region: &str) -> request::Builder {
        let (scheme, shared_endpoint) = self.url.split_once("://").unwrap_or_default();
        let node = self.nodes.iter().find(|node| node.region.as_str() == region);
        let host = node.map_or_else(|| shared_endpoint.to_owned(), |node| node.api.to_string());
        Request::post(format!("{scheme}://{host}")).header("host", host)
    }

    fn signer(&self, region: &str) -> anyhow::Result<Signer> {
        let Credentials { access_key_id, secret_access_key, .. } = &self.credentials;
        Ok(Signer::new(access_key_id, secret_access_key, &RegionName::parse(region)?))
    }

    async fn send(&self, mut signer: Signer, request: request::Builder, body: String) -> anyhow::Result<Value> {
        let mut request = request
            .header("user-agent", self.user_agent)
            .header("x-amz-date", amz_date(jiff::Timestamp::now()))
            .body(Bytes::from(body))?;
        if let Some(token) = &self.credentials.session_token {
            request.headers_mut().insert("x-amz-security-token", token.as_str().try_into()?);
        }
        let signed = signer.authorization(request.headers(), request.body()).context("a header is missing")?;
        request.headers_mut().insert("authorization", signed.try_into()?);
        let (head, body) = self.http.exchange(request, RESPONSE_BYTES_MAX).await?.into_parts();
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        if head.status.is_success() {
            return Ok(answer);
        }
        let text = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        if head.status.is_client_error() {
            return Err(Refusal { code: text("__type"), message: text("message") + &text("Message") }.into());
        }
        anyhow::bail!("{}: {}", head.status, text("message"))
    }
}
