//! Attested recipients: a caller in a Nitro enclave sends an attestation document, and the secret part of the response
//! is encrypted under the key in the document, for the enclave only.
//!
//! The document is verified before authorisation, because policies can test its measurements. A fault of the document
//! is a `ValidationException`. AWS's code and text are not verified.

use crate::authorise::Access;
use crate::operations::encrypt::Secret;
use crate::{Caller, KmsError, Service, WorkKind};
use kms_crypto::RecipientKey;
use kms_policy::Pairs;
use std::fmt;
use std::sync::Arc;

/// `Recipient` of a request. It has no member for the algorithm, because there is only one.
#[derive(Clone, PartialEq, Eq)]
pub struct Recipient {
    /// The attestation document, not yet verified.
    pub attestation_document: Vec<u8>,
}

impl fmt::Debug for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipient({} bytes)", self.attestation_document.len())
    }
}

/// The secret part of a response, in one of two forms.
#[derive(Clone, Debug)]
pub enum Delivered {
    /// In plaintext, for a request without a `Recipient`.
    Plaintext(Secret),
    /// `CiphertextForRecipient`. The response then contains no plaintext.
    ForRecipient(Vec<u8>),
}

impl Delivered {
    /// Returns the plaintext, for requests without a `Recipient`.
    #[must_use]
    pub const fn plaintext(&self) -> Option<&Secret> {
        match self {
            Self::Plaintext(secret) => Some(secret),
            Self::ForRecipient(_) => None,
        }
    }
}

/// A recipient whose document was verified.
pub(crate) struct Attested {
    measurements: Vec<(String, String)>,
    key: RecipientKey,
}

impl Service {
    /// Verifies the attestation document of a request with a recipient, and stores it for the audit record.
    ///
    /// # Errors
    /// [`KmsError::Validation`] with the fault of the document; [`KmsError::Throttled`] or
    /// [`KmsError::DependencyTimeout`] when too many are waiting.
    pub(crate) async fn attested(
        &self,
        caller: &Caller,
        recipient: Option<Recipient>,
    ) -> Result<Option<Attested>, KmsError> {
        let Some(Recipient { attestation_document }) = recipient else { return Ok(None) };
        let (verifier, now) = (Arc::clone(&self.config().attestation), self.now());
        let verified =
            self.on_worker(caller, WorkKind::Attestation, move || verifier.verify(&attestation_document, now)).await?;
        let attestation = verified.map_err(invalid_document)?;
        let key = RecipientKey::from_der(attestation.public_key())
            .map_err(|_not_rsa| invalid_document("its public_key is not an RSA public key"))?;
        let measurements = attestation.measurements();
        caller.details.attested(attestation);
        Ok(Some(Attested { measurements, key }))
    }

    /// Converts the secret part of a response into the requested form.
    ///
    /// # Errors
    /// [`KmsError::Internal`] if the random source fails.
    pub(crate) fn deliver(&self, attested: Option<&Attested>, secret: Secret) -> Result<Delivered, KmsError> {
        let Some(attested) = attested else { return Ok(Delivered::Plaintext(secret)) };
        let sealed = attested.key.seal(&secret.0, self.entropy());
        sealed.map(Delivered::ForRecipient).map_err(|_opaque| KmsError::Internal)
    }
}

impl<'a> Access<'a> {
    /// Sets the condition keys of the recipient's measurements, if there is one.
    pub(crate) fn attested_by(self, attested: Option<&'a Attested>) -> Self {
        match attested {
            Some(attested) => self.with(|request| request.recipient_attestation(Pairs::of(&attested.measurements))),
            None => self,
        }
    }
}

fn invalid_document(reason: impl fmt::Display) -> KmsError {
    KmsError::service(format!("The attestation document in the request is not valid: {reason}."))
}
