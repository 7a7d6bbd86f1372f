//! Reads the answer of a Region, and translates it for a program that has asked another Region. No I/O and no clock.

use crate::credentials::element;
use bytes::Bytes;
use http::{Response, StatusCode};
use kms_aws::KEY_REGIONS;
use kms_service::KeyRegions;
use kms_types::{KeyArn, KeyRef, RegionName};
use serde::Deserialize;
use serde_json::{Map, Value};

pub(crate) type Answer = Response<Bytes>;

/// What an answer means, by its status and its error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// A success, or a dry run that would have succeeded.
    Allowed,
    /// The Region, or a proxy before it, throttles or fails.
    Failure,
    /// The caller is authorised, but the ciphertext, signature, MAC or session policy is wrong.
    WrongData,
    /// The request is malformed.
    Malformed,
    /// The request's own signature or its date is wrong.
    BadSignature,
    /// The access key or its session is not valid.
    BadCredentials,
    /// The session has ended, in every Region.
    Expired,
    /// The key's state forbids its use by any caller.
    KeyUnusable,
    /// The key or the alias does not exist for this caller.
    NotFound,
    /// The ciphertext belongs to another key than the named one.
    IncorrectKey,
    /// Any other refusal.
    Denied,
}

/// An answer's meaning, with code and message if it is an error of KMS or STS.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) meaning: Meaning,
    pub(crate) code: String,
    pub(crate) message: String,
}

impl Reading {
    pub(crate) fn of(answer: &Answer) -> Self {
        let status = answer.status();
        if status.is_success() {
            return Self { meaning: Meaning::Allowed, code: String::new(), message: String::new() };
        }

        let json: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        let code =
            json["__type"].as_str().or(json["Error"]["Code"].as_str()).or_else(|| element(answer.body(), "Code"));
        let is_retried =
            status.is_server_error() || [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status);
        Self {
            meaning: match code {
                Some(code) if !is_retried => meaning_of(code),
                // An error without a code comes from a proxy, and is no decision of the Region.
                Some(_) | None => Meaning::Failure,
            },
            code: code.map_or_else(|| format!("status {}", status.as_u16()), str::to_owned),
            message: json["message"].as_str().unwrap_or_default().to_owned(),
        }
    }
}

fn meaning_of(code: &str) -> Meaning {
    match code {
        "DryRunOperationException" => Meaning::Allowed,
        "Throttling" | "ThrottlingException" | "IDPCommunicationError" => Meaning::Failure,
        "InvalidCiphertextException"
        | "KMSInvalidSignatureException"
        | "KMSInvalidMacException"
        | "MalformedPolicyDocument" => Meaning::WrongData,
        "ValidationException" | "ValidationError" | "SerializationException" | "InvalidKeyUsageException" => {
            Meaning::Malformed
        }
        "InvalidSignatureException" | "SignatureDoesNotMatch" => Meaning::BadSignature,
        "UnrecognizedClientException" | "InvalidClientTokenId" => Meaning::BadCredentials,
        "ExpiredTokenException" | "ExpiredToken" => Meaning::Expired,
        "DisabledException" | "KMSInvalidStateException" => Meaning::KeyUnusable,
        "NotFoundException" => Meaning::NotFound,
        "IncorrectKeyException" => Meaning::IncorrectKey,
        _ => Meaning::Denied,
    }
}

/// Returns the keys that a Region has used, in the order of the request. A proxy may have removed the header.
pub(crate) fn reported_keys(answer: &Answer) -> Vec<KeyRegions> {
    let Some(Ok(text)) = answer.headers().get(KEY_REGIONS).map(|value| value.to_str()) else { return Vec::new() };
    text.split(',').map(KeyRegions::parse).collect::<Option<_>>().unwrap_or_default()
}

/// Returns the key in an answer of `DescribeKey`.
pub(crate) fn described_key(answer: &Answer) -> Option<KeyRegions> {
    let json: Value = serde_json::from_slice(answer.body()).ok()?;
    let arn = key_arn(json["KeyMetadata"]["Arn"].as_str()?)?;

    let set = &json["KeyMetadata"]["MultiRegionConfiguration"];
    let keys = set["ReplicaKeys"].as_array().into_iter().flatten().chain([&set["PrimaryKey"]]);
    let regions = keys.filter_map(|key| RegionName::parse(key["Region"].as_str()?).ok());
    Some(KeyRegions { regions: regions.chain([arn.region.clone()]).collect(), arn })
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

/// Returns the body of a success with the ARNs that the keys have in `local`.
pub(crate) fn translated(body: &[u8], local: &RegionName) -> Result<Bytes, String> {
    let mut members: Map<String, Value> = serde_json::from_slice(body).map_err(|_invalid| "the answer is not JSON")?;
    let translate = |member: Option<&mut Value>| {
        if let Some(member) = member
            && let Some(arn) = member.as_str().and_then(key_arn)
        {
            *member = KeyArn { region: local.clone(), ..arn }.to_string().into();
        }
    };
    translate(members.get_mut("KeyId"));
    translate(members.get_mut("SourceKeyId"));
    if let Some(metadata) = members.get_mut("KeyMetadata") {
        translate(metadata.get_mut("Arn"));
        if let Some(Value::Object(set)) = metadata.get_mut("MultiRegionConfiguration") {
            let is_local = |key: &Value| key["Region"] == local.as_str();
            let is_primary = set.get("PrimaryKey").is_some_and(is_local);
            if !is_primary
                && !set.get("ReplicaKeys").and_then(Value::as_array).is_some_and(|it| it.iter().any(is_local))
            {
                return Err(format!("its key has no replica in {local}"));
            }
            set.insert("MultiRegionKeyType".to_owned(), if is_primary { "PRIMARY" } else { "REPLICA" }.into());
        }
    }
    Ok(Value::Object(members).to_string().into())
}

/// Appends a sentence to the message of an error of KMS.
pub(crate) fn explain(answer: &mut Answer, sentence: &str) {
    let mut json: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
    // AWS spells the member in upper case for some errors, such as a denial.
    let member = if json.get("Message").is_some() { "Message" } else { "message" };
    if let Some(Value::String(message)) = json.get_mut(member) {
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
            (404, "no such site", ("status 404", true)),
            (502, "Bad Gateway", ("status 502", true)),
            (400, r#"{"__type":"DisabledException","message":"Throttling"}"#, ("DisabledException", false)),
            (403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>", ("AccessDenied", false)),
        ] {
            let reading = Reading::of(&Response::builder().status(status).body(body.into()).unwrap());
            assert_eq!((reading.code.as_str(), reading.meaning == Meaning::Failure), expected);
        }
    }
}
