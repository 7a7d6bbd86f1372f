//! Tests of the public interface of `kms-crypto`: stored samples, published vectors, errors, and secrecy.

#![expect(clippy::unwrap_used, reason = "a fixture that cannot be created fails the test")]

mod backups;
mod external;
mod failures;
mod fixture;
mod frozen;
mod frozen_keys;
mod grant_tokens;
mod imports;
mod kept_keys;
mod mutations;
mod operations;
mod post_quantum;
mod published;
mod refusals;
mod regions;
mod sealed_secret;
mod second_library;
mod secrecy;
mod session_tokens;
mod wycheproof;
