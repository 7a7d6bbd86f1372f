//! Verification of a document: envelope, fields, chain, signature, age.

use crate::certificates::verify_chain;
use crate::cose::Sign1;
use crate::document::Document;
use crate::{AttestationError, Platform, Registers, TrustRoots};
use aws_lc_rs::signature::{ECDSA_P384_SHA384_FIXED, UnparsedPublicKey};
use kms_types::Timestamp;
use std::time::Duration;

/// Longest document in bytes (`AttestationDocumentType` of the API model).
pub const DOCUMENT_BYTES_MAX: usize = 262_144;

/// How far a document's timestamp may be before or after the current time. An enclave requests a document just before
/// it calls, so minutes are enough. AWS documents no limit.
pub const DOCUMENT_AGE_MAX: Duration = Duration::from_secs(5 * 60);

/// The content of a verified document. Only [`AttestationVerifier::verify`] creates one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attestation {
    module_id: String,
    platform: Platform,
    registers: Registers,
    public_key: Vec<u8>,
}

/// Verifies documents against a set of trusted roots.
#[derive(Clone, Debug)]
pub struct AttestationVerifier {
    roots: TrustRoots,
}

impl AttestationVerifier {
    /// Creates a verifier that trusts these roots.
    #[must_use]
    pub const fn new(roots: TrustRoots) -> Self {
        Self { roots }
    }

    /// Returns the SHA-256 of each trusted root.
    #[must_use]
    pub fn root_fingerprints(&self) -> Vec<Vec<u8>> {
        self.roots.fingerprints()
    }

    /// Verifies a document at the given time. Takes one or two milliseconds of CPU time.
    ///
    /// # Errors
    /// [`AttestationError`] with the first check that failed.
    pub fn verify(&self, document: &[u8], now: Timestamp) -> Result<Attestation, AttestationError> {
        if document.is_empty() || document.len() > DOCUMENT_BYTES_MAX {
            return Err(AttestationError::Length(document.len()));
        }
        let envelope = Sign1::parse(document)?;
        let claimed = Document::parse(&envelope.payload)?;
        let root = claimed.bundle.first().ok_or(AttestationError::Field("cabundle"))?;
        if !self.roots.contains(root) {
            return Err(AttestationError::UntrustedRoot);
        }
        let key = verify_chain(&claimed.certificate, &claimed.bundle, now.millis())?;
        UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, key)
            .verify(&envelope.signed_bytes()?, &envelope.signature)
            .map_err(|_differs| AttestationError::Signature)?;
        check_age(Timestamp::from_millis(claimed.timestamp), now)?;
        let Document { module_id, platform, registers, public_key, .. } = claimed;
        Ok(Attestation { module_id, platform, registers, public_key })
    }
}

fn check_age(made: Timestamp, now: Timestamp) -> Result<(), AttestationError> {
    if now.since(made) > DOCUMENT_AGE_MAX {
        return Err(AttestationError::TooOld);
    }
    if made.since(now) > DOCUMENT_AGE_MAX {
        return Err(AttestationError::FromTheFuture);
    }
    Ok(())
}

impl Attestation {
    /// Returns the ID of the enclave, or of the instance with its TPM.
    #[must_use]
    pub fn module_id(&self) -> &str {
        &self.module_id
    }

    /// Returns the platform that the document attests.
    #[must_use]
    pub const fn platform(&self) -> Platform {
        self.platform
    }

    /// Returns the platform configuration registers.
    #[must_use]
    pub const fn registers(&self) -> &Registers {
        &self.registers
    }

    /// Returns the key that answers are encrypted with, as the enclave provided it. Documented as a DER
    /// `SubjectPublicKeyInfo`, which is not checked here.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// Returns a register in lower-case hexadecimal, as policy conditions and audit records have it.
    #[must_use]
    pub fn register(&self, number: u8) -> Option<String> {
        self.registers.get(&number).map(hex::encode)
    }

    /// Returns the values for policy conditions, named by the last part of their condition keys: `ImageSha384`
    /// (register 0) and `PCR0` to `PCR31` for an enclave, `NitroTPMPCR0` to `NitroTPMPCR23` for an instance (AWS KMS
    /// Developer Guide, "Condition keys for attested platforms").
    #[must_use]
    pub fn measurements(&self) -> Vec<(String, String)> {
        let prefix = match self.platform {
            Platform::Enclave => "PCR",
            Platform::NitroTpm => "NitroTPMPCR",
        };
        let image = match self.platform {
            Platform::Enclave => self.register(0).map(|digest| ("ImageSha384".to_owned(), digest)),
            Platform::NitroTpm => None,
        };
        let registers =
            self.registers.iter().map(|(number, content)| (format!("{prefix}{number}"), hex::encode(content)));
        image.into_iter().chain(registers).collect()
    }
}
