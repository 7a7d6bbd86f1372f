//! Tests of the control log on real stores.
#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    unreachable_pub,
    reason = "a step that fails is the result of the test"
)]

mod openraft_suite;
mod replay;
mod samples;
mod storage;
