//! The AWS API of several Regions, for commands that change keys with their user's credentials.

use crate::endpoint::{Call, Caller, Endpoint, trusting, url_of};
use crate::{ApiSettings, Credentials};
use http::StatusCode;
use kms_client::keys::sync::KmsApi;
use kms_client::{Client, ClientError, ErrorKind};
use kms_http::HttpClient;
use kms_types::RegionName;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const THROTTLED: &str = "ThrottlingException";
/// The pauses before a throttled call is repeated.
const THROTTLING_PAUSES_MS: [u64; 5] = [100, 300, 1_000, 2_000, 4_000];
/// Parts of the codes with which a Region refuses credentials. Their messages may quote the session token.
const CREDENTIAL_CODES: [&str; 4] = ["Signature", "UnrecognizedClient", "ExpiredToken", "ClientTokenId"];

/// Signs and sends requests to the endpoints of several Regions.
#[derive(Debug)]
pub struct RegionApis {
    pools: BTreeMap<RegionName, Pool>,
    /// The Regions whose endpoints did not answer.
    failures: BTreeMap<RegionName, ClientError>,
    /// The account of the credentials, once a Region has reported it.
    account: Mutex<Option<String>>,
}

#[derive(Debug)]
struct Pool {
    endpoint: Endpoint,
    http: HttpClient,
}

impl RegionApis {
    /// Finds the endpoints of these Regions. `agent` is the user agent in their audit records.
    ///
    /// # Errors
    /// Fails when an endpoint is no valid URL, or none answers. Calls to a Region that has not answered fail at once.
    pub async fn connect(
        operator: &Client,
        settings: &ApiSettings,
        agent: &str,
        regions: BTreeSet<&RegionName>,
    ) -> anyhow::Result<Self> {
        settings.endpoints.keys().try_for_each(|region| operator.known(region).map(drop))?;
        let tls = trusting(&settings.authorities)?;

        let mut apis = Self { pools: BTreeMap::new(), failures: BTreeMap::new(), account: Mutex::default() };
        for region in regions {
            let mut endpoint = Endpoint::new(region, url_of(operator, settings, region).await?, &tls, agent)?;
            let probed = endpoint.caller().probe().await;
            if let Err(reason) = probed {
                let hint = format!("--endpoint {region}=URL names another address, and AWS_CA_BUNDLE further CAs");
                apis.failures.insert(region.clone(), unavailable(format!("{reason}; {hint}")));
                continue;
            }
            endpoint.credentials.clone_from(&settings.credentials);
            let http = endpoint.caller().http;
            apis.pools.insert(region.clone(), Pool { endpoint, http });
        }

        if apis.pools.is_empty() {
            apis.require_all()?;
        }
        Ok(apis)
    }

    /// Checks that every endpoint has answered.
    ///
    /// # Errors
    /// Returns the error of the first one that has not.
    pub fn require_all(&self) -> kms_client::Result<()> {
        self.failures.values().next().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Replaces the credentials by a session of a role. The first Region issues it for all.
    ///
    /// # Errors
    /// Fails when that Region refuses these parameters of `AssumeRole`, or does not answer.
    pub async fn assume_role(&mut self, parameters: &BTreeMap<&str, String>) -> kms_client::Result<()> {
        let Some((region, Pool { endpoint, .. })) = self.pools.first_key_value() else { return Ok(()) };
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", "AssumeRole"), ("Version", "2011-06-15")])
            .extend_pairs(parameters)
            .finish();
        let (status, answer) =
            endpoint.caller().exchange(Call::Sts(&form), endpoint.credentials.as_ref()).await.map_err(unavailable)?;

        let issued = &answer["AssumeRoleResponse"]["AssumeRoleResult"]["Credentials"];
        let members =
            ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| issued[name].as_str().map(str::to_owned));
        let [Some(access_key), Some(secret), Some(token)] = members else {
            return Err(error_of(&format!("AssumeRole in {region}"), status, &answer["Error"]));
        };

        let session = Credentials { access_key, secret_key: secret.into(), session_token: Some(token.into()) };
        for pool in self.pools.values_mut() {
            pool.endpoint.credentials = Some(session.clone());
        }
        Ok(())
    }

    /// Returns what signs the calls.
    pub fn credentials(&self) -> Option<Credentials> {
        self.pools.values().next()?.endpoint.credentials.clone()
    }

    fn pool(&self, region: &RegionName) -> kms_client::Result<&Pool> {
        if let Some(error) = self.failures.get(region) {
            return Err(error.clone());
        }
        self.pools.get(region).ok_or_else(|| unavailable(format!("{region} has no endpoint")))
    }
}

impl Pool {
    /// Makes a call, and repeats it while it is throttled.
    async fn exchange(&self, call: Call<'_>) -> kms_client::Result<(StatusCode, Value)> {
        let Self { endpoint, http } = self;
        let mut caller = Caller { endpoint, http: http.clone() };

        let mut pauses = THROTTLING_PAUSES_MS.into_iter();
        loop {
            let (status, answer) = caller.exchange(call, endpoint.credentials.as_ref()).await.map_err(unavailable)?;
            let is_throttled = answer["__type"] == THROTTLED || answer["Error"]["Code"] == "Throttling";
            match pauses.next() {
                Some(pause) if is_throttled => tokio::time::sleep(Duration::from_millis(pause)).await,
                Some(_) | None => return Ok((status, answer)),
            }
        }
    }
}

impl KmsApi for RegionApis {
    async fn account(&self, region: &RegionName) -> kms_client::Result<String> {
        let known = self.account.lock().clone();
        if let Some(account) = known {
            return Ok(account);
        }

        let call = Call::Sts("Action=GetCallerIdentity&Version=2011-06-15");
        let (status, answer) = self.pool(region)?.exchange(call).await?;
        let Some(account) = answer["GetCallerIdentityResponse"]["GetCallerIdentityResult"]["Account"].as_str() else {
            return Err(error_of(&format!("GetCallerIdentity in {region}"), status, &answer["Error"]));
        };
        *self.account.lock() = Some(account.to_owned());
        Ok(account.to_owned())
    }

    async fn call(
        &self,
        region: &RegionName,
        operation: &str,
        request: &Value,
        grant_id: Option<&str>,
    ) -> kms_client::Result<()> {
        let call = grant_id.map_or(Call::Kms(operation, request), |grant_id| Call::CopyGrant(grant_id, request));
        let (status, answer) = self.pool(region)?.exchange(call).await?;
        if status.is_success() { Ok(()) } else { Err(error_of(&format!("{operation} in {region}"), status, &answer)) }
    }
}

fn unavailable(reason: String) -> ClientError {
    ClientError::new(ErrorKind::Unavailable, reason)
}

fn error_of(call: &str, status: StatusCode, answer: &Value) -> ClientError {
    let code = answer["__type"].as_str().or_else(|| answer["Code"].as_str()).unwrap_or(status.as_str());
    if CREDENTIAL_CODES.iter().any(|part| code.contains(part)) {
        return ClientError::new(
            ErrorKind::Configuration,
            format!("{call}: {code}: the AWS credentials are not accepted"),
        );
    }

    let kind = if status.is_server_error() || code == THROTTLED { ErrorKind::Unavailable } else { ErrorKind::Failed };
    match answer["message"].as_str().or_else(|| answer["Message"].as_str()) {
        Some(message) => ClientError::new(kind, format!("{call}: {code}: {message}")),
        None => ClientError::new(kind, format!("{call}: {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_message_about_the_signature_is_not_passed_on() {
        let error = |code| error_of("call", StatusCode::BAD_REQUEST, &json!({ "__type": code, "message": "quoted" }));
        assert!(!error("InvalidSignatureException").to_string().contains("quoted"));
        assert_eq!(error("AccessDeniedException").to_string(), "call: AccessDeniedException: quoted");
    }
}
