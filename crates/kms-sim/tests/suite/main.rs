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

// The simulations spend much of their time on copies of states.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
