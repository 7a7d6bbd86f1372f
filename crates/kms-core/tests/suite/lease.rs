//! The lease across restarts of the process and of the machine, with right and wrong clocks.

use kms_core::lease::{EXTENSION_MAX, LeaseState};
use kms_core::steady_clock::Reading;
use kms_types::Timestamp;
use std::time::Duration;

const LENGTH: Duration = Duration::from_secs(100);

/// Returns the clocks, in seconds.
const fn at(wall: u64, running: u64) -> Reading {
    Reading { wall: Timestamp::from_millis(wall * 1_000), running: Duration::from_secs(running) }
}

/// Returns a lease that was confirmed at 1,000 and stored 30 seconds later.
fn stored() -> LeaseState {
    LeaseState::confirmed(at(1_000, 500)).to_store(at(1_030, 530))
}

#[test]
fn a_restart_keeps_the_rest_of_the_lease() {
    assert!(!LeaseState::default().holds(LENGTH, at(0, 0)));
    for (same_start, running) in [(true, 560), (false, 5)] {
        let lease = stored().resumed(same_start, at(1_060, running));
        assert!(lease.holds(LENGTH, at(1_100, running + 40)));
        assert!(!lease.holds(LENGTH, at(1_101, running + 41)));
    }
}

#[test]
fn no_wall_clock_lengthens_the_lease_while_the_machine_runs() {
    for wall in [0, 999, 1_000, 1_030, 1_100, 9_000] {
        assert!(!stored().holds(LENGTH, at(wall, 601)));
        assert!(!stored().resumed(true, at(wall, 601)).holds(LENGTH, at(wall, 601)));
    }
    assert_eq!(stored().resumed(true, at(1_040, 529)), LeaseState::default(), "another machine's running time");
}

#[test]
fn a_machine_that_starts_with_its_clock_set_back_regains_no_time() {
    assert_eq!(stored().resumed(false, at(1_029, 5)), LeaseState::default());
    // The wall clock stands still, and the machine restarts every 30 seconds.
    let mut lease = stored();
    for expected in [true, true, false] {
        lease = lease.resumed(false, at(1_030, 0)).to_store(at(1_030, 30));
        assert_eq!(lease.holds(LENGTH, at(1_030, 30)), expected);
    }
}

#[test]
fn an_extension_counts_from_the_last_command_and_survives_a_restart() {
    let lease = stored().extended(LENGTH, at(2_000, 1_500)).extended(LENGTH, at(2_010, 1_510));
    let lease = lease.to_store(at(2_020, 1_520)).resumed(true, at(2_030, 1_530));
    assert_eq!(lease.extension_left(at(2_030, 1_530)), Some(Duration::from_secs(80)));
    assert!(lease.holds(LENGTH, at(2_109, 1_609)) && !lease.holds(LENGTH, at(2_030, 1_610)));
    assert!(!lease.extended(Duration::ZERO, at(2_030, 1_530)).holds(LENGTH, at(2_030, 1_530)));
    assert_eq!(lease.extended(Duration::MAX, at(0, 0)).extension_left(at(0, 0)), Some(EXTENSION_MAX));
}
