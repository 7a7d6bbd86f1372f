//! The errors of operations, grouped by their cause: the caller, a temporary condition, or Meridian.
//! `kms-aws/src/error.rs` has the AWS code, status and message form of each variant. The texts are AWS's (AWS KMS API
//! Reference and recorded responses).

use kms_core::StateFault;
use kms_types::{AliasArn, GrantId, KeyArn, KeyMaterialId, KeySpec, KeyUsage, KmsOperation, RegionName};
use std::ops::RangeInclusive;

/// An operation's error. `Display` is the message for the caller, if AWS sends one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    // Errors of the caller.
    /// A constraint of the API model or of the service is violated (`ValidationException`).
    #[error("{0}")]
    Validation(Validation),
    /// The caller is not allowed to do this (`AccessDeniedException`). Carries the whole message.
    #[error("{0}")]
    AccessDenied(String),
    /// `Key '<arn>' does not exist`.
    #[error("Key '{0}' does not exist")]
    KeyNotFound(KeyArn),
    /// No key can have this ID (`NotFoundException`). Carries the whole message.
    #[error("{0}")]
    InvalidKeyId(String),
    /// A key ARN of another Region (`NotFoundException`). Carries that Region.
    #[error("Invalid arn {0}")]
    ForeignRegionArn(RegionName),
    /// Unknown alias.
    #[error("Alias {0} is not found.")]
    AliasNotFound(AliasArn),
    /// GetKeyPolicy with a name other than `default`.
    #[error("No such policy exists")]
    PolicyNotFound,
    /// An operator's command names a Region that has no replica of the key.
    #[error("{key} has no replica key in Region {region}.")]
    ReplicaNotFound {
        /// The primary.
        key: KeyArn,
        /// The Region without a replica.
        region: RegionName,
    },
    /// RevokeGrant and RetireGrant of a missing grant (text not verified).
    #[error("Grant '{grant_id}' does not exist on key '{key}'")]
    GrantNotFound {
        /// The key.
        key: KeyArn,
        /// The grant.
        grant_id: GrantId,
    },
    /// DeleteImportedKeyMaterial of material that the key does not have (code and text not verified).
    #[error("Key material '{material_id}' does not exist on key '{key}'")]
    KeyMaterialNotFound {
        /// The key.
        key: KeyArn,
        /// The material.
        material_id: KeyMaterialId,
    },
    /// An ARN in a grant that cannot be a principal.
    #[error("ARN does not refer to a valid principal: {0}")]
    InvalidPrincipal(String),
    /// Malformed ARN, or an alias where only key ID and ARN are accepted.
    #[error("{0}")]
    InvalidArn(&'static str),
    /// The key state does not allow the operation: `DisabledException` or `KMSInvalidStateException`.
    #[error("{key} {fault}")]
    InvalidState {
        /// The key.
        key: KeyArn,
        /// Why.
        fault: StateFault,
    },
    /// The key's imported material does not allow the operation (`KMSInvalidStateException`). Carries the whole
    /// message.
    #[error("{0}")]
    MaterialState(String),
    /// The key's usage does not fit the operation.
    #[error("{0}")]
    InvalidKeyUsage(KeyMisuse),
    /// The algorithm does not fit the key spec.
    #[error("Algorithm {algorithm} is incompatible with key spec {spec}.")]
    IncompatibleAlgorithm {
        /// The algorithm named in the request.
        algorithm: String,
        /// The key's spec.
        spec: KeySpec,
    },
    /// A ciphertext that cannot be opened. AWS sends no message.
    #[error("invalid ciphertext")]
    InvalidCiphertext,
    /// `KeyId` is not the key that made the ciphertext.
    #[error("The key ID in the request does not identify a CMK that can perform this operation.")]
    IncorrectKey,
    /// A signature that does not verify (`KMSInvalidSignatureException`). AWS sends no message.
    #[error("invalid signature")]
    InvalidSignature,
    /// A MAC that does not verify (`KMSInvalidMacException`). AWS sends no message.
    #[error("invalid MAC")]
    InvalidMac,
    /// An invalid public key of the peer, or one of another curve; `ValidationException` without a message.
    #[error("invalid public key")]
    InvalidPublicKey,
    /// No custom key store has this ID or name. AWS's text is not verified.
    #[error("Custom key store '{0}' does not exist")]
    CustomKeyStoreNotFound(String),
    /// The name or replica exists already. Carries the whole message.
    #[error("{0}")]
    AlreadyExists(String),
    /// An invalid alias name.
    #[error("{0}")]
    InvalidAliasName(&'static str),
    /// A name under `alias/aws/`; `NotAuthorizedException`, not AccessDenied.
    #[error("The alias name for a customer managed CMK cannot begin with alias/aws/.")]
    ReservedAlias,
    /// A quota is used up. Carries the whole message.
    #[error("{0}")]
    LimitExceeded(String),
    /// `TagException`.
    #[error("{0}")]
    Tag(&'static str),
    /// `MalformedPolicyDocumentException`.
    #[error("{0}")]
    MalformedPolicy(String),
    /// `InvalidMarkerException`. AWS sends no message.
    #[error("invalid marker")]
    InvalidMarker,
    /// `UnsupportedOperationException`, with AWS's text where it sends one.
    #[error("{}", .0.as_deref().unwrap_or("unsupported operation"))]
    UnsupportedOperation(Option<String>),
    /// `ConflictException`.
    #[error("{0}")]
    Conflict(&'static str),
    /// A grant token that this Region did not create, or of a deleted grant (`InvalidGrantTokenException`).
    #[error("The grant token is invalid.")]
    InvalidGrantToken,
    /// A grant ID that does not have the form of one (`InvalidGrantIdException`, text not verified).
    #[error("Invalid grantId '{0}'")]
    InvalidGrantId(String),
    /// Key material that is not what the key expects (`IncorrectKeyMaterialException`, texts not verified).
    #[error("{0}")]
    IncorrectKeyMaterial(&'static str),
    /// An import token that this Region did not create, or created for another key (text not verified).
    #[error("The import token is invalid or is associated with a different KMS key.")]
    InvalidImportToken,
    /// An expired import token (text not verified).
    #[error("The import token has expired. Use GetParametersForImport to get a new import token and public key.")]
    ExpiredImportToken,
    /// The request would have succeeded, but `DryRun` was set.
    #[error("The request would have succeeded, but the DryRun option is set.")]
    DryRun,

    // Temporary errors; the caller can retry.
    /// The control log cannot reach a majority of Regions (`DependencyTimeoutException`).
    #[error("The system timed out while trying to fulfill the request. You can retry the request.")]
    DependencyTimeout,
    /// No majority confirmed a shared change in time, and it may still take effect (`DependencyTimeoutException`). The
    /// same request of the same caller continues the change; see `unresolved.rs`.
    #[error(
        "No majority of Regions confirmed the change in time, and it may still take effect. You can retry the request."
    )]
    OutcomeUnknown,
    /// The Region accepts no new key material while it cannot back it up (`DependencyTimeoutException`).
    #[error(
        "This Region accepts no new keys or key material while it cannot write its backup folder. You can retry the request."
    )]
    NoBackup,
    /// The format level in force does not allow the change (`DependencyTimeoutException`).
    #[error(
        "The cluster is being upgraded, and accepts this change once an operator has run `meridian upgrade finish`."
    )]
    UnfinishedUpgrade,
    /// The Region lacks changes that its backup folder has, so it cannot say that something does not exist
    /// (`DependencyTimeoutException`).
    #[error("This Region has not restored all changes from its backup folder yet. You can retry the request.")]
    Restoring,
    /// The Region's store is [stale](kms_core::recovery::stale) (`DependencyTimeoutException`).
    #[error(
        "This Region serves no keys until it has restored its latest changes. You can retry the request, or use another Region."
    )]
    StaleStore,
    /// This Region does not have the key's newer material yet (`KeyUnavailableException`).
    #[error(
        "The request was rejected because the key material is not available in this Region yet. You can retry the request."
    )]
    KeyUnavailable,
    /// Too many requests at the same time (`ThrottlingException`).
    #[error("You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.")]
    Throttled,

    // Errors of Meridian.
    /// An internal error; only the log has the details (`KMSInternalException`).
    #[error("The request was rejected because an internal exception occurred. The request can be retried.")]
    Internal,
}

/// A `ValidationException`. `Display` is AWS's text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Validation {
    /// One or more constraints of the API model, as `Value … failed to satisfy constraint: …` sentences.
    #[error("{} validation error{} detected: {}", .0.len(), if .0.len() == 1 { "" } else { "s" }, .0.join("; "))]
    Constraints(Vec<String>),
    /// A check of the service itself. Carries the whole message.
    #[error("{0}")]
    Service(String),
}

/// A use that the key's kind does not permit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyMisuse {
    /// Its usage does not include the operation.
    #[error("{key} key usage is {usage} which is not valid for {operation}.")]
    Operation {
        /// The key.
        key: KeyArn,
        /// Its usage.
        usage: KeyUsage,
        /// The operation.
        operation: KmsOperation,
    },
    /// GenerateDataKey or a similar operation under an asymmetric encryption key.
    #[error("You cannot generate a data key with an asymmetric CMK")]
    DataKey,
}

impl KmsError {
    /// Returns the error for a `KeyId` that is neither a key ID, an ARN nor an alias.
    pub(crate) fn invalid_key_id(text: &str) -> Self {
        Self::InvalidKeyId(format!("Invalid keyId '{text}'"))
    }

    /// Returns the error of a failed check of the service itself.
    pub fn service(text: impl Into<String>) -> Self {
        Self::Validation(Validation::Service(text.into()))
    }
}

impl Validation {
    /// Checks a number of the request as the API model does, for limits of the service itself, and for gRPC requests,
    /// which the AWS handler has not checked. `member` is the path as AWS writes it, in lowerCamelCase.
    pub(crate) fn check_range(value: u32, member: &str, range: RangeInclusive<u32>) -> Result<(), KmsError> {
        let (bound, limit) = match value {
            v if v < *range.start() => ("greater", range.start()),
            v if v > *range.end() => ("less", range.end()),
            _ => return Ok(()),
        };
        Err(KmsError::Validation(Self::Constraints(vec![format!(
            "Value '{value}' at '{member}' failed to satisfy constraint: Member must have value {bound} than or equal \
             to {limit}"
        )])))
    }

    /// Checks the length of secret or binary bytes. The message does not repeat them.
    pub(crate) fn check_length(length: usize, member: &str, max: usize) -> Result<(), KmsError> {
        if length <= max {
            return Ok(());
        }
        Err(KmsError::Validation(Self::Constraints(vec![format!(
            "Value at '{member}' failed to satisfy constraint: Member must have length less than or equal to {max}"
        )])))
    }
}
