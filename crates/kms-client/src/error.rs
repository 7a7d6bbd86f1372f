//! The one error of this crate.

use kms_types::{RegionName, with_causes};
use tonic::{Code, Status};

/// The result of everything in this crate that can fail.
pub type Result<T, E = ClientError> = std::result::Result<T, E>;

/// What a caller can do about a [`ClientError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request was refused or did not succeed.
    Failed,
    /// The caller's arguments contradict each other or the cluster.
    InvalidArgument,
    /// The cluster file, or a file that it names, is wrong.
    Configuration,
    /// A Region or a majority cannot be reached. A later attempt may succeed, and this one may have taken effect.
    Unavailable,
    /// A Region reports a defect or a failure of its machine.
    Internal,
}

/// Why a call did not succeed. The message is meant for operators, and includes the causes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ClientError {
    kind: ErrorKind,
    message: String,
    is_handshake: bool,
    /// Whether the Region has answered that it is busy, or that another change came first.
    is_declined: bool,
}

impl ClientError {
    /// Creates an error of this kind.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), is_handshake: false, is_declined: false }
    }

    /// Converts the gRPC status with which a call to a Region has ended.
    pub fn from_status(region: &RegionName, status: &Status) -> Self {
        // A status that was created on this machine has its reason in its sources. The connection has failed then.
        let source = std::error::Error::source(status);
        let kind = match status.code() {
            Code::Unknown | Code::Internal if source.is_some() || is_cut_off(status) => ErrorKind::Unavailable,
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::ResourceExhausted | Code::Aborted => {
                ErrorKind::Unavailable
            }
            Code::Internal | Code::DataLoss | Code::Unknown => ErrorKind::Internal,
            Code::Ok
            | Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated => ErrorKind::Failed,
        };
        let code = status.metadata().get("x-meridian-error").and_then(|value| value.to_str().ok());
        let code = code.map(|code| format!("{code}: ")).unwrap_or_default();
        let reason = source.map_or_else(|| status.message().to_owned(), with_causes);
        // HTTP/2 passes on only the text of rustls's error.
        let is_handshake = ["invalid peer certificate", "received fatal alert"].iter().any(|it| reason.contains(it));
        let is_declined = source.is_none() && matches!(status.code(), Code::ResourceExhausted | Code::Aborted);
        Self { kind, message: format!("Region {region}: {code}{reason}"), is_handshake, is_declined }
    }

    /// Returns the kind of the error.
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the cluster could not be reached, rather than refusing the request.
    pub const fn is_unavailable(&self) -> bool {
        matches!(self.kind, ErrorKind::Unavailable)
    }

    /// Returns whether the Region runs, but one side does not accept the other's certificate.
    pub const fn is_handshake(&self) -> bool {
        self.is_handshake
    }

    /// Returns whether the Region has answered and refused the call, for example because a certificate is revoked.
    pub const fn is_refusal(&self) -> bool {
        matches!(self.kind, ErrorKind::Failed) && !self.is_handshake
    }

    /// Returns the more useful of two errors: a refusal rather than a missing answer.
    #[must_use]
    pub fn or_more_telling(self, other: Self) -> Self {
        if other.is_unavailable() && !self.is_unavailable() { self } else { other }
    }

    /// Returns whether a change that has ended with this error may have taken effect.
    pub(crate) const fn has_unknown_outcome(&self) -> bool {
        self.is_unavailable() && !self.is_declined
    }

    /// Puts a text before the message.
    pub(crate) fn after(self, text: &str) -> Self {
        Self { message: format!("{text}: {}", self.message), ..self }
    }

    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, message)
    }

    pub(crate) fn silence(region: &RegionName) -> Self {
        Self::unavailable(format!("Region {region} did not answer in time"))
    }

    pub(crate) fn caused_by(cause: impl std::error::Error + 'static) -> Self {
        Self::failed(with_causes(&cause))
    }
}

impl From<std::io::Error> for ClientError {
    /// Keeps the error of a Region that was read like a file.
    fn from(error: std::io::Error) -> Self {
        error.downcast().unwrap_or_else(Self::caused_by)
    }
}

/// Returns whether tonic reports an answer that has ended early. It gives no source for that.
fn is_cut_off(status: &Status) -> bool {
    ["Unexpected EOF", "missing grpc-status", "h2 protocol error"].iter().any(|text| status.message().contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_dies_during_a_call_is_unavailable() {
        let region = RegionName::parse("eu-west-1").unwrap();
        let kind = |status: Status| ClientError::from_status(&region, &status).kind();

        let reset = Status::from_error(Box::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset)));
        assert_eq!(kind(reset), ErrorKind::Unavailable);
        assert_eq!(kind(Status::internal("Unexpected EOF decoding stream.")), ErrorKind::Unavailable);
        assert_eq!(kind(Status::internal("the store has failed")), ErrorKind::Internal);
    }

    #[test]
    fn a_refusal_tells_more_than_a_missing_answer() {
        let region = RegionName::parse("eu-west-1").unwrap();
        let refusal = ClientError::from_status(&region, &Status::not_found("no such key"));
        assert_eq!(
            (refusal.kind(), refusal.to_string().as_str()),
            (ErrorKind::Failed, "Region eu-west-1: no such key")
        );
        let silence = ClientError::silence(&region);
        assert_eq!(refusal.clone().or_more_telling(silence.clone()), refusal);
        assert_eq!(silence.or_more_telling(refusal.clone()), refusal);
    }
}
