//! Signed calls of the KMS and STS APIs, through the front door of a development cluster.

use crate::http_client::Http;
use crate::runtime_file::RuntimeFile;
use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, request};
use kms_aws_client::signature::{Signer, amz_date};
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
    http: Http,
    /// URL of the front door.
    url: String,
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
        let http = Http::new(cluster.has_tls().then_some(&cluster.ca))?;
        Ok(Self { http, url: cluster.front_door.clone(), user_agent, credentials })
    }

    /// Sends the calls to one node instead, so that no fault for clients strikes them.
    pub(crate) fn at_node(self, address: std::net::SocketAddr) -> Self {
        let scheme = self.url.split(':').next().unwrap_or_default();
        Self { url: format!("{scheme}://{address}"), ..self }
    }

    /// Calls an operation of KMS.
    ///
    /// # Errors
    /// Fails with a [`Refusal`] for a status of 4xx, and with another error when the Region is unavailable.
    pub(crate) async fn kms(&self, region: &str, operation: &str, body: &Value) -> anyhow::Result<Value> {
        let request = Request::post(&self.url)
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
        let request = Request::post(&self.url)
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
        Ok(Self { http: self.http.clone(), url: self.url.clone(), user_agent: self.user_agent, credentials })
    }

    fn signer(&self, region: &str) -> anyhow::Result<Signer> {
        let Credentials { access_key_id, secret_access_key, .. } = &self.credentials;
        Ok(Signer::new(access_key_id, secret_access_key, &RegionName::parse(region)?))
    }

    async fn send(&self, mut signer: Signer, request: request::Builder, body: String) -> anyhow::Result<Value> {
        let mut request = request
            .header("host", self.url.rsplit('/').next().unwrap_or_default())
            .header("user-agent", self.user_agent)
            .header("x-amz-date", amz_date(jiff::Timestamp::now()))
            .body(Bytes::from(body))?;
        if let Some(token) = &self.credentials.session_token {
            request.headers_mut().insert("x-amz-security-token", token.as_str().try_into()?);
        }
        let signed = signer.authorization(request.headers(), request.body()).context("a header is missing")?;
        request.headers_mut().insert("authorization", signed.try_into()?);
        let (head, body) = self.http.exchange(request).await?.into_parts();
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
