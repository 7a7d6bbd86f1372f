//! The errors of AWS that a fault can give to a call.

use crate::proxies::refusal;
use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use kms_aws::WireError;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;
use std::fmt;

const MESSAGE: &str = "A fault of the development cluster has caused this error.";

/// The codes whose status is not 400.
const OTHER_STATUS: [(&str, StatusCode); 9] = [
    ("DependencyTimeoutException", StatusCode::SERVICE_UNAVAILABLE),
    ("InternalFailure", StatusCode::INTERNAL_SERVER_ERROR),
    ("KMSInternalException", StatusCode::INTERNAL_SERVER_ERROR),
    ("KeyUnavailableException", StatusCode::INTERNAL_SERVER_ERROR),
    ("RequestEntityTooLargeException", StatusCode::PAYLOAD_TOO_LARGE),
    ("RequestTimeoutException", StatusCode::REQUEST_TIMEOUT),
    ("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE),
    ("ServiceUnavailableException", StatusCode::SERVICE_UNAVAILABLE),
    ("AccessDenied", StatusCode::FORBIDDEN),
];

/// The other errors of the API models of KMS and STS, and the errors that AWS lists as common to all operations.
const BAD_REQUEST: &str = "\
    AccessDeniedException AlreadyExistsException CloudHsmClusterInUseException CloudHsmClusterInvalidConfigurationException \
    CloudHsmClusterNotActiveException CloudHsmClusterNotFoundException CloudHsmClusterNotRelatedException ConflictException \
    CustomKeyStoreHasCMKsException CustomKeyStoreInvalidStateException CustomKeyStoreNameInUseException \
    CustomKeyStoreNotFoundException DisabledException DryRunOperationException ExpiredImportTokenException ExpiredToken \
    ExpiredTokenException IDPCommunicationError IDPRejectedClaim IncompleteSignature IncompleteSignatureException \
    IncorrectKeyException IncorrectKeyMaterialException IncorrectTrustAnchorException InvalidAction InvalidAliasNameException \
    InvalidArnException InvalidCiphertextException InvalidClientTokenId InvalidGrantIdException InvalidGrantTokenException \
    InvalidIdentityToken InvalidImportTokenException InvalidKeyUsageException InvalidMarkerException InvalidSignatureException \
    KMSInvalidMacException KMSInvalidSignatureException KMSInvalidStateException LimitExceededException MalformedHttpRequestException \
    MalformedPolicyDocument MalformedPolicyDocumentException MissingAuthenticationTokenException NotAuthorized \
    NotAuthorizedException NotFoundException OptInRequired PackedPolicyTooLarge RegionDisabledException \
    RequestAbortedException RequestExpired SerializationException SignatureDoesNotMatch TagException Throttling \
    ThrottlingException UnknownOperationException UnrecognizedClientException UnsupportedOperationException ValidationError \
    ValidationException XksKeyAlreadyInUseException XksKeyInvalidConfigurationException XksKeyNotFoundException \
    XksProxyIncorrectAuthenticationCredentialException XksProxyInvalidConfigurationException XksProxyInvalidResponseException \
    XksProxyUriEndpointInUseException XksProxyUriInUseException XksProxyUriUnreachableException \
    XksProxyVpcEndpointServiceInUseException XksProxyVpcEndpointServiceInvalidConfigurationException \
    XksProxyVpcEndpointServiceNotFoundException";

/// An error of AWS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InjectedError {
    /// The internal error of the call's protocol, with status 500.
    #[default]
    Internal,
    /// The protocol's error for an unavailable service, with status 503.
    Unavailable,
    /// The error with this code and status.
    Code(&'static str, StatusCode),
}

impl InjectedError {
    /// Parses `internal`, `unavailable` or a code of AWS.
    ///
    /// # Errors
    /// Says what is allowed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let usual = BAD_REQUEST.split_whitespace().map(|code| (code, StatusCode::BAD_REQUEST));
        match (text, usual.chain(OTHER_STATUS).find(|(code, _)| *code == text)) {
            ("internal", _) => Ok(Self::Internal),
            ("unavailable", _) => Ok(Self::Unavailable),
            (_, Some((code, status))) => Ok(Self::Code(code, status)),
            (_, None) => {
                Err("must be `internal`, `unavailable`, or a code of AWS such as KMSInvalidStateException".to_owned())
            }
        }
    }

    /// Returns the response to a request, in its protocol.
    pub(crate) fn response(self, head: &Parts) -> Response<Bytes> {
        let mut response = refusal(
            head,
            if self == Self::Unavailable { WireError::ServiceUnavailable } else { WireError::InternalFailure },
        );
        let Self::Code(code, status) = self else { return response };

        let body = if response.body().starts_with(b"<") {
            let side = if status.is_server_error() { "Receiver" } else { "Sender" };
            format!(
                "<ErrorResponse><Error><Type>{side}</Type><Code>{code}</Code><Message>{MESSAGE}</Message></Error></ErrorResponse>"
            )
        } else {
            json!({ "__type": code, "message": MESSAGE }).to_string()
        };
        *response.status_mut() = status;
        *response.body_mut() = body.into();
        response.headers_mut().remove("x-amzn-query-error");
        response
    }
}

impl fmt::Display for InjectedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Internal => "status 500",
            Self::Unavailable => "status 503",
            Self::Code(code, _) => code,
        })
    }
}

impl Serialize for InjectedError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(match self {
            Self::Internal => "internal",
            Self::Unavailable => "unavailable",
            Self::Code(code, _) => code,
        })
    }
}

impl<'de> Deserialize<'de> for InjectedError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
