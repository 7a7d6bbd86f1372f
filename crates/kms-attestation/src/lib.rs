//! Verifies attestation documents of AWS Nitro Enclaves and NitroTPM. A caller passes one in `Recipient`, so that the
//! answer is encrypted for the enclave alone and key policies can require certain software to run in it.
//!
//! Verification is a pure function of the document, the trusted roots and the time. Only it creates an [`Attestation`],
//! so every existing value was verified. The rules are those of AWS's "Nitro Enclaves Attestation Process"
//! (`attestation_process.md` in the documentation of aws-nitro-enclaves-nsm-api); see `OVERVIEW.md`.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod certificates;
mod cose;
mod document;
mod error;
mod fields;
mod trust_roots;
mod verify;

pub use document::{Platform, Registers};
pub use error::AttestationError;
pub use trust_roots::{RootError, TrustRoots};
pub use verify::{Attestation, AttestationVerifier, DOCUMENT_AGE_MAX, DOCUMENT_BYTES_MAX};
