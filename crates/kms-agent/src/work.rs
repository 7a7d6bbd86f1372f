//! A request in progress, and the form in which a Region gets it.

use crate::call::{Call, Named};
use crate::settings::Endpoint;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Request};
use kms_aws::{CANNOT_SIGN, FAILOVER_FROM, KEY_REGIONS, SignedRequest, SigningSecret};
use kms_failover::{Cause, KeyUse};
use kms_types::{KeyRef, RegionName};
use std::sync::atomic::AtomicBool;
use tokio::time::Instant;

pub(crate) const SESSION_TOKEN: &str = "x-amz-security-token";

/// A request of the program, or one that the agent makes in its name.
pub(crate) struct Work {
    pub(crate) head: Parts,
    pub(crate) body: Bytes,
    pub(crate) call: Call,
    pub(crate) usage: KeyUse,
    pub(crate) signed: Option<SignedRequest>,
    /// The secret that has signed the request, or why the agent cannot sign it again. `None` without a signature.
    pub(crate) secret: Result<Option<SigningSecret>, Cause>,
    /// The position of the Region that it is signed for.
    pub(crate) local: usize,
    pub(crate) local_name: RegionName,
    pub(crate) deadline: Instant,
    /// Whether it is the agent's own request.
    pub(crate) is_check: bool,
    /// Whether another Region has answered that it lacks the key.
    pub(crate) was_missing: AtomicBool,
}

/// Returns the use to which a call belongs.
pub(crate) fn usage(call: &Call, caller: String) -> KeyUse {
    let keys = call.keys.iter().map(Named::name).chain(call.role.clone()).collect();
    KeyUse { caller, keys, operation: call.name() }
}

impl Work {
    pub(crate) fn access_key(&self) -> &str {
        self.signed.as_ref().map_or("", |signed| &signed.access_key)
    }

    /// Returns the request for the local Region. It gets the endpoint's host if the agent can sign it, because an
    /// ingress routes by that.
    pub(crate) fn for_local(&self, endpoint: &Endpoint) -> Request<Bytes> {
        let scope = self.signed.as_ref().map_or("", |signed| &signed.region);
        let addressed = self.addressed(endpoint, scope, self.head.clone(), self.body.clone());
        let mut request = addressed.unwrap_or_else(|| Request::from_parts(self.head.clone(), self.body.clone()));

        // The answer then shows without a check which Regions have the keys. An error also names the key of an alias,
        // whose state concerns all its names.
        if !self.call.keys.is_empty()
            && let Ok(local) = HeaderValue::from_str(self.local_name.as_str())
        {
            request.headers_mut().entry(KEY_REGIONS).or_insert(local);
        }
        // Only the agent knows this, and a forecast reads it from the local Region's record.
        if self.secret.is_err() {
            request.headers_mut().entry(CANNOT_SIGN).or_insert(HeaderValue::from_static("true"));
        }
        request
    }

    /// Translates the request for another Region. `exact` replaces the name of its first key.
    pub(crate) fn for_other(&self, endpoint: &Endpoint, exact: Option<&KeyRef>) -> Option<Request<Bytes>> {
        let body = self.call.body_for(&endpoint.region, &self.body, exact)?;
        let mut head = self.head.clone();
        head.headers.remove(TRANSFER_ENCODING);
        head.headers.insert(CONTENT_LENGTH, body.len().into());
        if !self.is_check {
            head.headers.insert(FAILOVER_FROM, HeaderValue::from_str(self.local_name.as_str()).ok()?);
        }
        self.addressed(endpoint, endpoint.region.as_str(), head, body.into())
    }

    fn addressed(&self, endpoint: &Endpoint, scope: &str, mut head: Parts, body: Bytes) -> Option<Request<Bytes>> {
        let secret = self.secret.as_ref().ok()?;
        head.headers.insert(HOST, HeaderValue::from_str(endpoint.authority.as_str()).ok()?);
        if let Some((signed, secret)) = self.signed.as_ref().zip(secret.as_ref()) {
            head = signed.sign_for(scope, head, &body, secret)?;
        }
        Some(Request::from_parts(head, body))
    }

    /// Returns whether the SDK says that it has not sent this request before: `amz-sdk-request: attempt=1; max=3`.
    pub(crate) fn is_first_attempt(&self) -> bool {
        let header = self.head.headers.get("amz-sdk-request").and_then(|value| value.to_str().ok());
        header.unwrap_or_default().split(';').any(|part| part.trim() == "attempt=1")
    }
}
