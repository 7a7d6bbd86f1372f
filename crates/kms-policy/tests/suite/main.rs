//! Tests of access decisions.
#![expect(clippy::panic, clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod decisions;
mod properties;
mod web_identity;
