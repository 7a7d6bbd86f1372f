//! Tests of the verification of attestation documents.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod documents;
mod frozen;
mod mutations;
