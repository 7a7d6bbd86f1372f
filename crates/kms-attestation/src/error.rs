//! Reasons why an attestation document is refused.

/// Why an attestation document is refused. The texts reveal nothing that is not in the document itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AttestationError {
    /// Empty, or longer than [`crate::DOCUMENT_BYTES_MAX`].
    #[error("it has {0} bytes, and must have 1 to {max}", max = crate::DOCUMENT_BYTES_MAX)]
    Length(usize),
    /// Not CBOR (RFC 8949), nested too deep, or followed by other bytes.
    #[error("{0} is not well-formed CBOR")]
    Cbor(&'static str),
    /// Not a `COSE_Sign1` structure (RFC 9052 §4.2).
    #[error("it is not a COSE_Sign1 structure")]
    Structure,
    /// Signed with another algorithm than ES384.
    #[error("it is not signed with ES384")]
    Algorithm,
    /// A field of the document is missing, duplicated, or not as documented.
    #[error("its {0} is missing or not as documented")]
    Field(&'static str),
    /// A field that attestation documents do not have.
    #[error("it has a field that attestation documents do not have")]
    UnknownField,
    /// The first certificate of the bundle is not one of the trusted roots.
    #[error("its root certificate is not trusted")]
    UntrustedRoot,
    /// A certificate is expired or not valid yet.
    #[error("one of its certificates has expired or is not valid yet")]
    Expired,
    /// The certificates do not form a chain from the root to the signing one, or may not be used for this purpose.
    #[error("its certificates do not form a valid chain")]
    Chain,
    /// The signature does not match the signing certificate's key.
    #[error("its signature is not valid")]
    Signature,
    /// Created longer ago than [`crate::DOCUMENT_AGE_MAX`].
    #[error("it is too old")]
    TooOld,
    /// Created further in the future than [`crate::DOCUMENT_AGE_MAX`].
    #[error("its timestamp is in the future")]
    FromTheFuture,
}
