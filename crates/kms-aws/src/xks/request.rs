//! The paths and bodies of the four calls.

use super::error::{INVALID_CIPHERTEXT, INVALID_URI_PATH, METHOD_NOT_ALLOWED, UNSUPPORTED, VALIDATION, XksFault};
use crate::json::blob_codec;
use base64::Engine as _;
use http::Method;
use kms_service::operations::encrypt::Secret;
use kms_service::{ExternalCiphertext, XKS_METADATA};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use zeroize::{Zeroize as _, Zeroizing};

/// `XksProxyUriPath`.
pub const XKS_PATH: &str = "/meridian/kms/xks/v1";
/// The sizes that the specification demands, in bytes.
const PLAINTEXT_BYTES_MAX: usize = 4_300;
const ASSOCIATED_BYTES_MAX: usize = 8_192;

/// The calls of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are the specification's own")]
pub enum XksOperation {
    GetHealthStatus,
    GetKeyMetadata,
    Encrypt,
    Decrypt,
}

impl XksOperation {
    /// Every call.
    pub const ALL: [Self; 4] = [Self::GetHealthStatus, Self::GetKeyMetadata, Self::Encrypt, Self::Decrypt];

    /// Returns its name in the specification.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::GetHealthStatus => "GetHealthStatus",
            Self::GetKeyMetadata => "GetKeyMetadata",
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
        }
    }

    const fn required_metadata(self) -> &'static [&'static str] {
        match self {
            Self::GetHealthStatus => &["kmsOperation", "kmsRequestId"],
            Self::GetKeyMetadata => &["awsPrincipalArn", "kmsOperation", "kmsRequestId"],
            Self::Encrypt | Self::Decrypt => &["awsPrincipalArn", "kmsKeyArn", "kmsOperation", "kmsRequestId"],
        }
    }
}

/// What the path of a request names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct XksCall {
    /// The call.
    pub operation: XksOperation,
    /// The external key ID; empty for the health status.
    pub key_id: String,
}

impl XksCall {
    /// Returns the call at a path.
    ///
    /// # Errors
    /// [`XksFault`] for any other path, and for any method but POST.
    pub fn at(method: &Method, path: &str) -> Result<Self, XksFault> {
        let path = crate::path::normal(path);
        let rest = path.strip_prefix(XKS_PATH).unwrap_or_default();
        let (key_id, operation) = match rest.strip_prefix("/keys/").and_then(|rest| rest.rsplit_once('/')) {
            None if rest == "/health" => ("", XksOperation::GetHealthStatus),
            Some((key_id, "metadata")) => (key_id, XksOperation::GetKeyMetadata),
            Some((key_id, "encrypt")) => (key_id, XksOperation::Encrypt),
            Some((key_id, "decrypt")) => (key_id, XksOperation::Decrypt),
            _ => {
                return Err(XksFault::new(
                    INVALID_URI_PATH,
                    format!("The path is none of the calls below {XKS_PATH}."),
                ));
            }
        };
        if method != Method::POST {
            return Err(XksFault::new(METHOD_NOT_ALLOWED, "Calls use POST."));
        }
        Ok(Self { operation, key_id: key_id.to_owned() })
    }
}

/// The body of a call. The metadata is known even if other members are invalid, so that the audit record has it.
#[derive(Debug)]
pub struct XksRequest {
    pub(super) metadata: BTreeMap<&'static str, String>,
    pub(super) arguments: Result<Arguments, XksFault>,
}

#[derive(Debug)]
pub(super) enum Arguments {
    Health,
    Metadata,
    Encrypt { associated_data: Vec<u8>, plaintext: Secret, wants_integrity_value: bool },
    Decrypt { associated_data: Vec<u8>, sealed: ExternalCiphertext },
}

impl XksRequest {
    /// Parses a body. Unknown members are ignored, as the specification demands.
    #[must_use]
    pub fn parse(operation: XksOperation, body: &[u8]) -> Self {
        let mut metadata = BTreeMap::new();
        let members = serde_json::from_slice(body).map_err(|_text| invalid("The body is no JSON object."));
        let arguments = members.map(Members).and_then(|members| {
            members.read_metadata(operation, &mut metadata)?;
            members.arguments(operation)
        });
        Self { metadata, arguments }
    }

    /// Returns why the body is refused.
    #[must_use]
    pub const fn fault(&self) -> Option<&XksFault> {
        match &self.arguments {
            Ok(_) => None,
            Err(fault) => Some(fault),
        }
    }
}

struct Members(Map<String, Value>);

impl Drop for Members {
    fn drop(&mut self) {
        if let Some(Value::String(plaintext)) = self.0.get_mut("plaintext") {
            plaintext.zeroize();
        }
    }
}

impl Members {
    fn read_metadata(
        &self,
        operation: XksOperation,
        known: &mut BTreeMap<&'static str, String>,
    ) -> Result<(), XksFault> {
        let members = self.0.get("requestMetadata").and_then(Value::as_object);
        let members = members.ok_or_else(|| missing("requestMetadata"))?;
        for name in XKS_METADATA {
            known.extend(text(members, name)?.map(|value| (name, value.to_owned())));
        }
        let absent = operation.required_metadata().iter().find(|name| !known.contains_key(**name));
        absent.map_or(Ok(()), |name| Err(missing(name)))
    }

    fn arguments(&self, operation: XksOperation) -> Result<Arguments, XksFault> {
        let associated_data = || {
            self.algorithm("encryptionAlgorithm", "AES_GCM")?.ok_or_else(|| missing("encryptionAlgorithm"))?;
            Ok::<_, XksFault>(self.blob("additionalAuthenticatedData", ASSOCIATED_BYTES_MAX)?.unwrap_or_default())
        };
        let required = |name, max| self.blob(name, max)?.ok_or_else(|| missing(name));
        Ok(match operation {
            XksOperation::GetHealthStatus => Arguments::Health,
            XksOperation::GetKeyMetadata => Arguments::Metadata,
            XksOperation::Encrypt => Arguments::Encrypt {
                associated_data: associated_data()?,
                wants_integrity_value: self.algorithm("ciphertextDataIntegrityValueAlgorithm", "SHA_256")?.is_some(),
                plaintext: Secret(Zeroizing::new(required("plaintext", PLAINTEXT_BYTES_MAX)?)),
            },
            XksOperation::Decrypt => {
                // A part of the wrong length is an invalid ciphertext, which the cipher reports.
                let any = super::XKS_BODY_BYTES_MAX;
                let (associated_data, ciphertext) = (associated_data()?, required("ciphertext", PLAINTEXT_BYTES_MAX)?);
                let (iv, tag) = (required("initializationVector", any)?, required("authenticationTag", any)?);
                let metadata = self.blob("ciphertextMetadata", any)?;
                let metadata =
                    metadata.ok_or_else(|| XksFault::new(INVALID_CIPHERTEXT, "ciphertextMetadata is missing."))?;
                Arguments::Decrypt { associated_data, sealed: ExternalCiphertext { ciphertext, metadata, iv, tag } }
            }
        })
    }

    fn algorithm(&self, name: &str, only: &str) -> Result<Option<()>, XksFault> {
        match text(&self.0, name)? {
            Some(other) if other != only => Err(invalid(format!("{name} must be {only}."))),
            named => Ok(named.map(drop)),
        }
    }

    fn blob(&self, name: &str, max: usize) -> Result<Option<Vec<u8>>, XksFault> {
        let Some(text) = text(&self.0, name)? else { return Ok(None) };
        let mut bytes = Zeroizing::new(Vec::new());
        blob_codec().decode_vec(text, &mut bytes).map_err(|_place| invalid(format!("{name} is not Base64.")))?;
        if bytes.len() > max {
            return Err(XksFault::new(
                UNSUPPORTED,
                format!("{name} has {} bytes, and the limit is {max}.", bytes.len()),
            ));
        }
        Ok(Some(std::mem::take(&mut *bytes)))
    }
}

/// Returns a member that must be a text if it is there. `null` counts as absent.
fn text<'a>(members: &'a Map<String, Value>, name: &str) -> Result<Option<&'a str>, XksFault> {
    match members.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(invalid(format!("{name} must be a string."))),
    }
}

fn missing(name: &str) -> XksFault {
    invalid(format!("{name} is required."))
}

fn invalid(message: impl Into<String>) -> XksFault {
    XksFault::new(VALIDATION, message)
}
