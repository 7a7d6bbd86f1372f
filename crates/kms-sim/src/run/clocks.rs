//! The clocks of the Regions: a wall clock that can leap, and the real steady clock of `kms-core`.

use super::Run;
use crate::world::{Offsets, World};
use kms_core::steady_clock::{Mark, MemberClocks, Reading, SteadyClock};
use kms_types::Timestamp;
use std::time::Duration;

/// The clocks of one machine.
#[derive(Debug)]
pub(super) struct Clock {
    steady: SteadyClock,
    /// When the machine started.
    started: Timestamp,
    /// What the node has stored for its next start.
    mark: Option<Mark>,
}

impl Clock {
    /// Returns the clock of a machine that has just started with an empty disk.
    pub(super) fn new(members: usize, now: Timestamp) -> Self {
        let reading = Reading { wall: now, running: Duration::ZERO };
        Self { steady: SteadyClock::new(members, settling(), reading), started: now, mark: None }
    }
}

/// How long a difference must last before the wall clocks are accepted. The node uses a day too.
fn settling() -> Duration {
    World::day().days(1)
}

impl Run {
    fn reading(&self, at: usize) -> Reading {
        Reading { wall: self.world.wall(at), running: self.world.now.since(self.clocks[at].started) }
    }

    /// Compares a Region's clocks with those of the Regions that it reaches.
    pub(super) fn tick(&mut self, at: usize) {
        let others = (0..self.world.sites.len()).filter(|other| *other != at && self.world.reaches(at, *other));
        let others: Vec<MemberClocks> = others
            .map(|other| MemberClocks { wall: self.world.wall(other), steady: self.clocks[other].steady.time() })
            .collect();
        let (reading, members) = (self.reading(at), self.members());
        let clock = &mut self.clocks[at];
        clock.steady.set_members(members);
        clock.steady.compare(reading, &others);
        clock.mark = clock.steady.mark().or(clock.mark);
        self.show(at);
    }

    /// Passes the steady time to the simulated cluster.
    fn show(&mut self, at: usize) {
        let steady = self.clocks[at].steady.time().unwrap_or_default();
        let millis = |time: Timestamp| i64::try_from(time.millis()).unwrap();
        self.world.sites[at].clock.steady = millis(steady) - millis(self.world.now);
    }

    /// Restarts the clock of a node, and perhaps of its machine.
    pub(super) fn restart_clock(&mut self, at: usize, machine: bool) {
        if machine {
            self.clocks[at].started = self.world.now;
        }
        let (reading, members) = (self.reading(at), self.members());
        let clock = &mut self.clocks[at];
        clock.steady = match clock.mark {
            Some(mark) => SteadyClock::resumed(members, settling(), mark, !machine, reading),
            None => SteadyClock::without_time(members, settling(), reading),
        };
        self.show(at);
    }

    /// Sets all clocks to the right time.
    pub(super) fn set_all_clocks(&mut self) {
        for at in 0..self.clocks.len() {
            self.world.sites[at].clock = Offsets::default();
            self.clocks[at] = Clock::new(self.members(), self.world.now);
        }
    }

    /// Corrects the clocks of a small cluster. Of two members that disagree, neither can tell which one is wrong, so
    /// operators keep their clocks right.
    pub(super) fn members_changed(&mut self) {
        if self.members() < 3 {
            self.world.sites.iter_mut().for_each(|site| site.clock.wall = 0);
        }
    }

    fn members(&self) -> usize {
        self.world.members().count()
    }
}
