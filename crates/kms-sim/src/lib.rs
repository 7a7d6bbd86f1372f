//! Tests of the pure core with random sequences of commands, reference models that are written independently of the
//! core, and simulated clusters with all kinds of faults. Never shipped; no other crate depends on it. `OVERVIEW.md`
//! describes the tests and what they leave out.
//!
//! Everything here is a function of its input: there is no clock, no thread, and no randomness except what a seed or
//! proptest gives. proptest saves the seed of a failing case beside the test; commit that file with the fix.
#![expect(clippy::unwrap_used, reason = "only tests use this crate, and a broken harness should fail them")]

pub mod cast;
pub mod claims;
pub mod draw;
pub mod explore;
pub mod model;
pub mod random;
pub mod region_model;
pub mod rows;
pub mod run;
pub mod steps;
pub mod world;
