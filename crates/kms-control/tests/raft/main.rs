//! Tests of whole clusters in one process, on Tokio's paused clock.
#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    unreachable_pub,
    reason = "a step that fails is the result of the test"
)]

mod cluster;
mod forks;
mod harness;
mod links;
mod lost_majority;
mod members;
mod older_store;
#[path = "../suite/samples.rs"]
mod samples;
