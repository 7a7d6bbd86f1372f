//! Reads the answer of a Region, and translates it for a program that has asked another Region. No I/O and no clock.

use crate::credentials::element;
use bytes::Bytes;
use http::{Response, StatusCode};
use kms_types::{KeyArn, KeyRef, RegionName};
use serde::Deserialize;
use serde_json::{Map, Value};

pub(crate) type Answer = Response<Bytes>;

/// Code and message of an error of KMS or STS.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) code: String,
    pub(crate) message: String,
    /// Whether the Region throttles or fails. Every other error is its decision about the request.
    pub(crate) is_failure: bool,
}

impl Refusal {
    /// Returns `None` for a success.
    pub(crate) fn of(answer: &Answer) -> Option<Self> {
        let (status, body) = (answer.status(), answer.body());
        if status.is_success() {
            return None;
        }
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let code = json["__type"].as_str().or(json["Error"]["Code"].as_str()).or_else(|| element(body, "Code"));
        let code = code.map_or_else(|| format!("status {}", status.as_u16()), str::to_owned);
        let is_throttled = status == StatusCode::TOO_MANY_REQUESTS || code.starts_with("Throttling");
        let is_failure = status.is_server_error() || status == StatusCode::REQUEST_TIMEOUT || is_throttled;
        Some(Self { code, message: json["message"].as_str().unwrap_or_default().to_owned(), is_failure })
    }

    /// Returns the ARN in `Key 'ARN' does not exist`.
    pub(crate) fn missing_key(&self) -> Option<KeyArn> {
        key_arn(self.message.split('\'').nth(1)?)
    }
}

/// The members of answers with the ARNs of keys. The others may hold plaintext, and are not copied.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct UsedKeys {
    key_id: Option<String>,
    source_key_id: Option<String>,
    key_metadata: Option<Metadata>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Metadata {
    arn: String,
}

impl UsedKeys {
    pub(crate) fn of(answer: &Answer) -> Self {
        serde_json::from_slice(answer.body()).unwrap_or_default()
    }

    pub(crate) fn get(&self, member: &str) -> Option<KeyArn> {
        let described = self.key_metadata.as_ref().map(|metadata| &metadata.arn);
        key_arn(if member == "SourceKeyId" { self.source_key_id.as_ref() } else { self.key_id.as_ref().or(described) }?)
    }
}

fn key_arn(text: &str) -> Option<KeyArn> {
    if let Ok(KeyRef::Arn(arn)) = KeyRef::parse(text) { Some(arn) } else { None }
}

/// Returns the body of a success with the ARNs that the keys have in `home`.
pub(crate) fn translated(body: &[u8], home: &RegionName) -> Result<Bytes, String> {
    let mut members: Map<String, Value> = serde_json::from_slice(body).map_err(|_invalid| "the answer is not JSON")?;
    let translate = |member: Option<&mut Value>| {
        if let Some(member) = member
            && let Some(arn) = member.as_str().and_then(key_arn)
        {
            *member = KeyArn { region: home.clone(), ..arn }.to_string().into();
        }
    };
    translate(members.get_mut("KeyId"));
    translate(members.get_mut("SourceKeyId"));
    if let Some(metadata) = members.get_mut("KeyMetadata") {
        translate(metadata.get_mut("Arn"));
        if let Some(Value::Object(set)) = metadata.get_mut("MultiRegionConfiguration") {
            let is_home = |key: &Value| key["Region"] == home.as_str();
            let is_primary = set.get("PrimaryKey").is_some_and(is_home);
            if !is_primary && !set.get("ReplicaKeys").and_then(Value::as_array).is_some_and(|it| it.iter().any(is_home))
            {
                return Err(format!("its key has no replica in {home}"));
            }
            set.insert("MultiRegionKeyType".to_owned(), if is_primary { "PRIMARY" } else { "REPLICA" }.into());
        }
    }
    Ok(Value::Object(members).to_string().into())
}

/// Appends a sentence to the message of an error of KMS.
pub(crate) fn explain(answer: &mut Answer, sentence: &str) {
    let mut json: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
    if let Some(Value::String(message)) = json.get_mut("message") {
        *message = format!("{message} {sentence}");
        *answer.body_mut() = json.to_string().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_and_server_errors_are_failures_and_denials_are_not() {
        for (status, body, expected) in [
            (400, r#"{"__type":"ThrottlingException"}"#, ("ThrottlingException", true)),
            (400, "<ErrorResponse><Error><Code>Throttling</Code></Error></ErrorResponse>", ("Throttling", true)),
            (400, r#"{"Error":{"Code":"Throttling"}}"#, ("Throttling", true)),
            (502, "Bad Gateway", ("status 502", true)),
            (400, r#"{"__type":"DisabledException","message":"Throttling"}"#, ("DisabledException", false)),
            (403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>", ("AccessDenied", false)),
        ] {
            let refusal = Refusal::of(&Response::builder().status(status).body(body.into()).unwrap()).unwrap();
            assert_eq!((refusal.code.as_str(), refusal.is_failure), expected);
        }
    }
}
