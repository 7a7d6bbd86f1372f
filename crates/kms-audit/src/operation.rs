//! The operation of a record: its service, its name, and whether it is read-only.

use kms_types::KmsOperation;
use std::borrow::Cow;

/// The service that an event belongs to (`eventSource`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventSource {
    /// The KMS API.
    Kms,
    /// The STS API.
    Sts,
    /// The IAM API.
    Iam,
    /// The CloudTrail API.
    CloudTrail,
    /// The CloudWatch API.
    CloudWatch,
    /// The Resource Groups Tagging API.
    Tagging,
    /// Meridian's own operations, which AWS does not have.
    Meridian,
}

impl EventSource {
    /// Returns the value of `eventSource`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Kms => "kms.amazonaws.com",
            Self::Sts => "sts.amazonaws.com",
            Self::Iam => "iam.amazonaws.com",
            Self::CloudTrail => "cloudtrail.amazonaws.com",
            Self::CloudWatch => "monitoring.amazonaws.com",
            Self::Tagging => "tagging.amazonaws.com",
            Self::Meridian => "meridian",
        }
    }

    /// Returns the caller of an event without a request (`invokedBy`, `sourceIPAddress`, `userAgent`).
    pub(crate) const fn internal(self) -> &'static str {
        match self {
            Self::Kms | Self::Sts | Self::Iam | Self::CloudTrail | Self::CloudWatch | Self::Tagging => "AWS Internal",
            Self::Meridian => "Meridian Internal",
        }
    }
}

/// A requested operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<'a> {
    /// The service.
    pub source: EventSource,
    /// The name as in the API; for an unknown operation, the name in the request.
    pub name: Cow<'a, str>,
    /// `readOnly`: whether the operation changes nothing. For CloudTrail this includes cryptography.
    pub read_only: bool,
}

impl<'a> Operation<'a> {
    /// Returns an operation of the KMS API. An unknown name is not read-only.
    #[must_use]
    pub fn kms(name: impl Into<Cow<'a, str>>) -> Self {
        let name = name.into();
        let unknown = |name| Self { source: EventSource::Kms, name, read_only: false };
        KmsOperation::parse(&name).map_or_else(|| unknown(name), Into::into)
    }
}

impl From<KmsOperation> for Operation<'_> {
    fn from(operation: KmsOperation) -> Self {
        let (name, read_only) = (Cow::Borrowed(operation.name()), operation.is_read_only());
        Self { source: EventSource::Kms, name, read_only }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cryptography_and_reading_are_read_only_and_nothing_else_is() {
        for name in ["Encrypt", "Decrypt", "ReEncrypt", "VerifyMac", "GetParametersForImport", "ListKeys"] {
            assert!(Operation::kms(name).read_only, "{name}");
        }
        for name in ["CreateKey", "ReplicateKey", "ImportKeyMaterial", "RotateKeyOnDemand", "Nonsense", ""] {
            assert!(!Operation::kms(name).read_only, "{name}");
        }
    }
}
