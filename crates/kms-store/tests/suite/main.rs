//! Tests of the stores.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod cleaning;
mod compaction;
mod contract;
mod damage;
