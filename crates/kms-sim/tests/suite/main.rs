//! The simulations. `OVERVIEW.md` describes each.
#![expect(
    clippy::expect_used,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a step that fails is the result of the test"
)]

mod control_log;
mod explore;
mod reconcile;
mod regional_log;
mod residency;
mod scenarios;
mod seeds;
