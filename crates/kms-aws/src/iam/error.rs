//! The table of error codes of IAM (IAM API Reference: "Common Errors", and the errors of each action).

#![deny(clippy::wildcard_enum_match_arm)]

use crate::sts::{StsFault, xml};
use bytes::Bytes;
use http::StatusCode;
use kms_service::{IdentityError, RequestId};

/// Any failure of a request to IAM.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IamFault {
    /// A failure of the Query protocol or of authentication, as in STS.
    #[error(transparent)]
    Query(#[from] StsFault),
    /// An error of the operation.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A parameter violates a constraint of the API model. The value is not repeated, because it may be a misplaced
    /// secret.
    #[error("1 validation error detected: Value at '{0}' failed to satisfy constraint: Member must {1}")]
    Constraint(&'static str, &'static str),
    /// An operation that Meridian does not have.
    #[error(
        "The IAM operation {0} is not supported. Meridian has users, access keys, roles, inline and managed policies, \
         permissions boundaries, instance profiles and tags"
    )]
    Unsupported(String),
    /// `GetAccessKeyLastUsed`. No Region knows the others' uses, and tools disable a key for which they get none.
    #[error(
        "The last use of an access key is unknown, because each Region has only its own audit log. An operator finds \
         every call of the user and its sessions with: meridian audit search --principal USER_ARN"
    )]
    LastUseUnknown,
    /// A call with credentials from `GetSessionToken`. AWS allows it only after multi-factor authentication.
    #[error("Credentials from GetSessionToken cannot call IAM. Use the access key itself, or assume a role.")]
    UserSession,
}

impl IamFault {
    /// Returns code and status.
    pub(crate) const fn row(&self) -> (&'static str, StatusCode) {
        use IdentityError as E;
        match self {
            Self::Query(fault) => fault.row(),
            Self::Constraint(..) => ("ValidationError", StatusCode::BAD_REQUEST),
            Self::Unsupported(_) | Self::LastUseUnknown => ("InvalidAction", StatusCode::BAD_REQUEST),
            Self::UserSession => ("InvalidClientTokenId", StatusCode::FORBIDDEN),
            Self::Identity(E::Exists(_)) => ("EntityAlreadyExists", StatusCode::CONFLICT),
            Self::Identity(E::NotFound(_)) => ("NoSuchEntity", StatusCode::NOT_FOUND),
            Self::Identity(E::Limit(_)) => ("LimitExceeded", StatusCode::CONFLICT),
            Self::Identity(E::Conflict(_)) => ("DeleteConflict", StatusCode::CONFLICT),
            Self::Identity(E::Policy(_)) => ("MalformedPolicyDocument", StatusCode::BAD_REQUEST),
            Self::Identity(E::Invalid(_)) => ("InvalidInput", StatusCode::BAD_REQUEST),
            Self::Identity(E::Denied(_)) => ("AccessDenied", StatusCode::FORBIDDEN),
            Self::Identity(E::Busy) => ("Throttling", StatusCode::BAD_REQUEST),
            Self::Identity(E::NoMajority | E::Starting | E::UnfinishedUpgrade) => {
                ("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE)
            }
            Self::Identity(E::Internal) => ("ServiceFailure", StatusCode::INTERNAL_SERVER_ERROR),
        }
    }

    /// Returns the message for the caller. The directory's errors begin in lower case, for the command line.
    pub(crate) fn message(&self) -> String {
        let text = self.to_string();
        match text.strip_prefix("the ") {
            Some(rest) => format!("The {rest}."),
            None => text,
        }
    }

    /// Returns the error body.
    pub(crate) fn body(&self, request_id: RequestId) -> Bytes {
        let (code, status) = self.row();
        xml::error_in(super::NAMESPACE, code, status.is_server_error(), &self.message(), request_id)
    }
}
