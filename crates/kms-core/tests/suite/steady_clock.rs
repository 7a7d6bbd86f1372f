//! The steady clock: what moves it, and what does not.

use kms_core::steady_clock::{Mark, MemberClocks, Reading, SteadyClock};
use kms_types::Timestamp;
use std::time::Duration;

const SECOND: i64 = 1_000;
const DAY: i64 = 86_400 * SECOND;
const HOUR: Duration = Duration::from_secs(3_600);
/// The correct time when the machine started.
const START: i64 = 1_800_000_000_000;

/// A machine whose wall clock differs from the correct time.
struct Machine {
    clock: SteadyClock,
    /// Milliseconds since the machine's start.
    running: i64,
    /// Milliseconds by which the wall clock is ahead.
    ahead: i64,
}

fn reading(running: i64, ahead: i64) -> Reading {
    let wall = Timestamp::from_millis(u64::try_from(START + running + ahead).unwrap());
    Reading { wall, running: Duration::from_millis(u64::try_from(running).unwrap()) }
}

impl Machine {
    fn new(members: usize, ahead: i64) -> Self {
        Self { clock: SteadyClock::new(members, HOUR, reading(0, ahead)), running: 0, ahead }
    }

    /// Lets time pass in steps of at most half a second. `others` has how far each other member's wall and steady
    /// clocks are ahead.
    fn runs(&mut self, millis: i64, others: &[(i64, i64)]) {
        let end = self.running + millis;
        while self.running < end {
            self.running = (self.running + SECOND / 2).min(end);
            let right = START + self.running;
            let at = |ahead: i64| Timestamp::from_millis(u64::try_from(right + ahead).unwrap());
            let others: Vec<_> = others
                .iter()
                .map(|(wall, steady)| MemberClocks { wall: at(*wall), steady: Some(at(*steady)) })
                .collect();
            self.clock.compare(reading(self.running, self.ahead), &others);
        }
    }

    /// Returns the milliseconds by which the steady clock is ahead of the correct time.
    fn steady(&self) -> i64 {
        i64::try_from(self.clock.time().unwrap().millis()).unwrap() - START - self.running
    }
}

/// A cluster of one member is its own majority, but not after others have joined.
#[test]
fn a_member_of_a_cluster_that_has_grown_needs_the_others() {
    for (members, moved) in [(1, 8 * DAY), (3, 0)] {
        let mut machine = Machine::new(1, 0);
        machine.clock.set_members(members);
        machine.ahead = 8 * DAY;
        machine.runs(2 * 3_600 * SECOND, &[(0, 0)]);
        assert!((machine.steady() - moved).abs() <= SECOND, "{members} members: {}", machine.steady());
    }
}

#[test]
fn a_jump_of_one_machine_moves_its_steady_clock_only_after_the_settling_period() {
    for leap in [8 * DAY, -8 * DAY, 2 * SECOND] {
        let mut machine = Machine::new(1, 0);
        machine.runs(60 * SECOND, &[]);
        machine.ahead = leap;
        machine.runs(3 * SECOND, &[]);
        assert_eq!((machine.steady(), machine.clock.take_leap(), machine.clock.is_apart()), (0, leap, true));
        machine.ahead = 0;
        machine.runs(SECOND, &[]);
        assert_eq!((machine.steady(), machine.clock.take_leap(), machine.clock.is_apart()), (0, -leap, false));
        machine.ahead = leap;
        machine.runs(3_599 * SECOND, &[]);
        assert_eq!(machine.steady(), 0);
        machine.runs(2 * SECOND, &[]);
        assert_eq!((machine.steady(), machine.clock.is_apart()), (leap, false));
    }
}

#[test]
fn a_clock_that_runs_too_fast_never_settles() {
    let mut machine = Machine::new(1, 0);
    for _ in 0..4 * 3_600 {
        machine.ahead += 500 * SECOND;
        machine.runs(SECOND / 2, &[]);
    }
    assert!(machine.steady() <= 2 * SECOND, "{}", machine.steady());
}

#[test]
fn small_differences_are_corrected_slowly() {
    let mut machine = Machine::new(1, 0);
    machine.ahead = 500;
    machine.runs(100 * SECOND, &[]);
    assert!((90..=100).contains(&machine.steady()), "{}", machine.steady());
    machine.runs(500 * SECOND, &[]);
    assert_eq!(machine.steady(), 500);
    assert_eq!(machine.clock.take_leap(), 0);
}

#[test]
fn a_majority_decides_which_clock_is_wrong() {
    let right = (0, 0);
    let wrong = (8 * DAY, 8 * DAY);
    let mut machine = Machine::new(3, 0);
    machine.ahead = 8 * DAY;
    // Longer than the settling period, with both other members and with one.
    machine.runs(4_000 * SECOND, &[right, right]);
    assert_eq!(machine.steady(), 0);
    machine.runs(4_000 * SECOND, &[right]);
    assert_eq!(machine.steady(), 0);
    // Isolated, it cannot reach a majority.
    machine.runs(4_000 * SECOND, &[]);
    assert_eq!(machine.steady(), 0);
    machine.ahead = 0;
    machine.runs(SECOND, &[wrong, right]);
    assert_eq!(machine.steady(), 0);
    // A new member whose clock was always wrong is set to the majority's time.
    for wrong in [8 * DAY, -8 * DAY] {
        let mut new = Machine::new(3, wrong);
        new.runs(SECOND, &[right, right]);
        assert_eq!(new.steady(), 0);
    }
}

/// The steady clock of a machine that was off stands at the time when it stopped, until it is confirmed.
#[test]
fn a_machine_that_was_off_confirms_no_wrong_time() {
    let mut machine = Machine::new(3, 0);
    machine.runs(SECOND, &[(0, 0), (0, 0)]);
    machine.ahead = -8 * DAY;
    machine.runs(SECOND, &[(0, -8 * DAY), (0, 0)]);
    assert_eq!(machine.steady(), 0);
}

#[test]
fn a_jump_of_all_machines_at_once_has_to_last_too() {
    let mut machine = Machine::new(3, 0);
    machine.ahead = 8 * DAY;
    let leapt_too = (8 * DAY, 0);
    machine.runs(3_599 * SECOND, &[leapt_too, leapt_too]);
    assert_eq!(machine.steady(), 0);
    machine.runs(2 * SECOND, &[leapt_too, leapt_too]);
    assert_eq!(machine.steady(), 8 * DAY, "even while the other members still wait");
}

/// Creates the state after the machine or process was off for some time, as measured by the wall clock.
fn started_again(members: usize, off: i64, same_start: bool) -> Machine {
    let mut machine = Machine::new(members, 0);
    machine.runs(60 * SECOND, &[]);
    let mark = machine.clock.mark().unwrap();
    let (running, ahead) = if same_start { (machine.running + off, 0) } else { (10 * SECOND, 50 * SECOND + off) };
    machine.clock = SteadyClock::resumed(members, HOUR, mark, same_start, reading(running, ahead));
    Machine { running, ahead, ..machine }
}

#[test]
fn a_restart_of_the_process_causes_no_delay() {
    let mut machine = started_again(1, 8 * DAY, true);
    assert_eq!((machine.steady(), machine.clock.is_apart()), (0, false));
    machine.runs(SECOND, &[]);
    assert_eq!(machine.steady(), 0);
}

#[test]
fn a_machine_that_was_off_continues_once_its_clock_is_confirmed() {
    let mut alone = started_again(1, 8 * DAY, false);
    assert!(alone.clock.is_apart());
    alone.runs(3_599 * SECOND, &[]);
    assert!(alone.steady() < alone.ahead - 7 * DAY);
    alone.runs(2 * SECOND, &[]);
    assert_eq!(alone.steady(), alone.ahead);

    let mut one_of_three = started_again(3, 8 * DAY, false);
    let same = (one_of_three.ahead, one_of_three.ahead);
    one_of_three.runs(SECOND, &[same]);
    assert_eq!(one_of_three.steady(), one_of_three.ahead);
}

#[test]
fn a_store_without_a_mark_has_no_time_until_the_wall_clock_is_confirmed() {
    let mut clock = SteadyClock::without_time(1, HOUR, reading(0, 0));
    assert_eq!((clock.read(reading(SECOND, 0)), clock.mark()), (None, None));
    clock.compare(reading(3_600 * SECOND, 0), &[]);
    let mark = Mark { time: reading(3_600 * SECOND, 0).wall, running: HOUR };
    assert_eq!(clock.mark(), Some(mark));

    let mut clock = SteadyClock::without_time(3, HOUR, reading(0, 0));
    let now = reading(SECOND, 0);
    clock.compare(now, &[MemberClocks { wall: now.wall, steady: None }]);
    assert_eq!(clock.time(), None);
    clock.compare(now, &[MemberClocks { wall: now.wall, steady: Some(now.wall) }]);
    assert_eq!(clock.time(), Some(now.wall));
}

#[test]
fn an_empty_store_takes_the_wall_clock_only_with_a_majority() {
    let right = reading(SECOND, 0).wall;
    assert_eq!(SteadyClock::of_empty_store(1, HOUR, reading(SECOND, 0)).time(), Some(right));
    for (ahead, steady, expected) in [(0, None, Some(right)), (730 * DAY, Some(right), None)] {
        let mut clock = SteadyClock::of_empty_store(3, HOUR, reading(0, ahead));
        assert_eq!(clock.time(), None);
        clock.compare(reading(SECOND, ahead), &[MemberClocks { wall: right, steady }; 2]);
        assert_eq!(clock.time(), expected);
    }
}
