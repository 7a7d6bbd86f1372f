//! Tests of both state machines and of the rules for time.
#![expect(clippy::panic, clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod control;
mod lease;
mod regional;
mod state_matrix;
mod steady_clock;
mod verdict;
