//! Explores small clusters state by state: every order of events, to a depth that is printed with the number of states.
//!
//! A failure prints the shortest list of events that leads to it. `MERIDIAN_DEPTH=9 cargo test -p kms-sim --test
//! explore` goes deeper; each level takes about four times as long as the one before.

use kms_sim::explore::explore;
use kms_sim::world::{Left, Start};

/// Greatest number of events from the start of an exploration.
const DEPTH: usize = 7;
/// The same for starts with many possible events, which would take over a minute each. `.ci/run` explores them to `DEPTH`.
const WIDE_DEPTH: usize = 6;
/// Requests and faults among them. The rest is the work of the Regions and of the log.
const LEFT: Left = Left { requests: 2, faults: 1 };

#[expect(clippy::print_stderr, reason = "the test runner shows it with --nocapture, and when a test fails")]
fn explored(start: Start, usual_depth: usize) {
    let depth = match std::env::var_os("MERIDIAN_DEPTH") {
        Some(depth) => depth.to_str().and_then(|depth| depth.parse().ok()).expect("MERIDIAN_DEPTH is a number"),
        None => usual_depth,
    };
    let found = explore(start, LEFT, depth).unwrap_or_else(|broken| panic!("{broken}"));
    let end = if found.complete { "no further states" } else { "stopped there" };
    eprintln!(
        "{start:?}: {} states after {} events to depth {}, {end}; healed {} of them",
        found.states, found.events, found.depth, found.healed
    );
    assert!(found.states > 5_000 && found.healed > 5, "hardly anything was explored: {found:?}");
}

#[test]
fn from_an_empty_cluster() {
    explored(Start::Empty, DEPTH);
}

#[test]
fn from_two_regions_that_a_third_may_join() {
    explored(Start::TwoRegions, DEPTH);
}

#[test]
fn from_replicated_keys() {
    explored(Start::Replicated, DEPTH);
}

#[test]
fn from_a_rotation_in_progress() {
    explored(Start::Rotating, WIDE_DEPTH);
}

#[test]
fn from_a_region_that_is_being_removed() {
    explored(Start::Leaving, WIDE_DEPTH);
}

#[test]
fn from_a_lost_disk() {
    explored(Start::DiskLost, DEPTH);
}

#[test]
fn from_a_replica_whose_waiting_period_is_over() {
    explored(Start::Deleting, WIDE_DEPTH);
}
