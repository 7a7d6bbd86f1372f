//! The requests that the agent makes in the program's name. They change nothing, and have none of its plaintext.

use crate::call::Call;
use crate::region::PROBE_USER_AGENT;
use crate::work::{SESSION_TOKEN, Work};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request};
use kms_aws::{FAILOVER_CHECK, SignedRequest, SigningSecret};
use kms_failover::KeyUse;
use kms_types::{KmsOperation, RegionName};
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Longest time for such a request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The endings of the members that are copied. A member that the agent does not know may hold plaintext.
const COPIED: [&str; 11] = [
    "KeyId",
    "EncryptionContext",
    "Algorithm",
    "Spec",
    "NumberOfBytes",
    "MessageType",
    "GrantTokens",
    "CiphertextBlob",
    "PublicKey",
    "Recipient",
    "DryRunModifiers",
];
/// The members that are replaced by zeros.
const BLANKED: [&str; 4] = ["Plaintext", "Message", "Signature", "Mac"];
/// The longest digest or MAC, in bytes. Only their length must stay the same.
const BLANK_BYTES_MAX: usize = 64;
const WHO_AM_I: &str = "Action=GetCallerIdentity&Version=2011-06-15";

/// A request that can be signed and sent at any later time.
#[derive(Clone, Debug)]
pub(crate) struct Rehearsal {
    pub(crate) access_key: String,
    pub(crate) call: Call,
    pub(crate) usage: KeyUse,
    pub(crate) local: usize,
    pub(crate) local_name: RegionName,
    /// The session token, and the headers that a policy can test.
    headers: HeaderMap,
    body: Bytes,
}

impl Rehearsal {
    /// Returns the dry run of a request.
    pub(crate) fn of(work: &Work) -> Self {
        let mut headers = HeaderMap::new();
        for name in [SESSION_TOKEN, "user-agent", "referer"] {
            // A clone would keep the connection's buffer alive, with the plaintext in it.
            if let Some(Ok(mut copy)) =
                work.head.headers.get(name).map(|value| HeaderValue::from_bytes(value.as_bytes()))
            {
                copy.set_sensitive(true);
                headers.insert(name, copy);
            }
        }

        Self {
            access_key: work.access_key().to_owned(),
            call: work.call.clone(),
            usage: work.usage.clone(),
            local: work.local,
            local_name: work.local_name.clone(),
            headers,
            body: work.call.operation.map_or_else(|| without_session(work), |operation| dry_run(operation, &work.body)),
        }
    }

    /// Returns `GetCallerIdentity` with the credentials of a request.
    pub(crate) fn who_am_i(work: &Work) -> Self {
        Self::lookup(work, None, WHO_AM_I.into())
    }

    /// Returns `DescribeKey` with the credentials of a request.
    pub(crate) fn describe(work: &Work, key: &str) -> Self {
        Self::lookup(work, Some(KmsOperation::DescribeKey), json!({ "KeyId": key }).to_string().into())
    }

    fn lookup(work: &Work, operation: Option<KmsOperation>, body: Bytes) -> Self {
        let mut lookup = Self { body, ..Self::of(work) };
        lookup.call.operation = operation;
        lookup.call.keys.clear();
        lookup.headers.insert(USER_AGENT, HeaderValue::from_static(PROBE_USER_AGENT));
        lookup
    }

    /// Estimates its memory in bytes.
    pub(crate) fn size(&self) -> usize {
        const FIXED: usize = 1536;
        let names: usize = self.usage.keys.iter().chain([&self.access_key]).map(String::len).sum();
        FIXED + 3 * names + self.body.len() + self.headers.values().map(HeaderValue::len).sum::<usize>()
    }

    /// Returns the request with the present date.
    pub(crate) fn begin(&self, secret: SigningSecret) -> Option<Work> {
        let request = Request::post("/").header(FAILOVER_CHECK, self.local_name.as_str());
        let (service, request) = match self.call.operation {
            Some(operation) => {
                let request = request.header("x-amz-target", format!("TrentService.{}", operation.name()));
                ("kms", request.header(CONTENT_TYPE, "application/x-amz-json-1.1"))
            }
            None => ("sts", request.header(CONTENT_TYPE, "application/x-www-form-urlencoded")),
        };
        let (mut head, ()) = request.body(()).ok()?.into_parts();
        head.headers.extend(self.headers.clone());

        Some(Work {
            signed: Some(SignedRequest::begin(&mut head, &self.access_key, service, &self.local_name, crate::now())?),
            head,
            body: self.body.clone(),
            call: self.call.clone(),
            usage: self.usage.clone(),
            secret: Ok(Some(secret)),
            local: self.local,
            local_name: self.local_name.clone(),
            deadline: Instant::now() + TIMEOUT,
            is_check: true,
            was_missing: false.into(),
        })
    }
}

/// STS has no dry run. But a Region checks a session policy last, so an invalid one shows its decision and begins no session.
fn without_session(work: &Work) -> Bytes {
    if work.call.role.is_none() {
        return WHO_AM_I.into();
    }
    let kept = crate::call::form(&work.head, &work.body).filter(|(name, _)| name != "Policy");
    form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).append_pair("Policy", "{}").finish().into()
}

/// Returns whether a request to KMS has a member that its dry run would blank or leave out.
pub(crate) fn has_plaintext(body: &[u8]) -> bool {
    let Ok(members) = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(body) else { return true };
    members.keys().any(|name| name != "DryRun" && !is_copied(name))
}

fn is_copied(member: &str) -> bool {
    COPIED.iter().any(|ending| member.ends_with(ending))
}

fn dry_run(operation: KmsOperation, body: &[u8]) -> Bytes {
    let mut members: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    members.retain(|name, value| {
        if !BLANKED.contains(&name.as_str()) {
            return is_copied(name);
        }
        let length = value.as_str().unwrap_or_default().trim_end_matches('=').len() * 3 / 4;
        *value = STANDARD.encode(vec![0; length.clamp(1, BLANK_BYTES_MAX)]).into();
        true
    });

    if operation.uses_material() {
        members.insert("DryRun".to_owned(), true.into());
    }
    Value::Object(members).to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_that_a_dry_run_lacks_counts_as_plaintext() {
        let with = |member: &str| has_plaintext(json!({"KeyId": "k", member: "AA=="}).to_string().as_bytes());
        assert!(["Plaintext", "Message", "Signature", "Mac", "New"].into_iter().all(with));
        assert!(!["CiphertextBlob", "KeySpec", "PublicKey", "DryRun"].into_iter().any(with));
    }

    #[test]
    fn a_dry_run_keeps_what_policies_test_and_no_plaintext() {
        let secret = STANDARD.encode([7; 32]);
        let zeros = STANDARD.encode([0; 32]);
        let body = json!({"KeyId": "k", "EncryptionContext": {"a": "b"}, "Plaintext": secret, "Message": secret, "New": secret, "DryRun": false});

        let sent: Value = serde_json::from_slice(&dry_run(KmsOperation::Encrypt, body.to_string().as_bytes())).unwrap();
        assert_eq!(
            sent,
            json!({"KeyId": "k", "EncryptionContext": {"a": "b"}, "Plaintext": zeros, "Message": zeros, "DryRun": true})
        );
    }
}
