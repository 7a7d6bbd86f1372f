//! The faults of a run. At most one clock is wrong at a time. Only a run with disasters loses more disks than the cluster
//! survives without an operator.

use super::{Next, Run};
use crate::world::Damage;

/// A fault that ends later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A node does not run.
    Down(usize),
    /// Some nodes do not reach the others.
    Partition,
    /// A wall clock is wrong.
    WrongClock(usize),
    /// A node cannot write its backup folder.
    FolderAway(usize),
}

impl Run {
    pub(super) fn begin_fault(&mut self) {
        let sites: Vec<usize> = self.world.members().filter(|at| !self.world.sites[*at].is_dead).collect();
        let Some(at) = self.random.pick(&sites) else { return };
        if self.goes_back && self.random.percent(30) {
            return self.restore_or_copy_all(at, &sites);
        }
        let may_lose = self.world.can_spare(at) || self.has_disasters && self.random.percent(50);
        match self.random.below(if self.has_disasters { 21 } else { 18 }) {
            0 if self.world.set_folder_away(at, true) => {
                self.note(at, "folder away");
                self.soon(500, 12_000, Next::Repair(Fault::FolderAway(at)));
            }
            0..=3 => self.stop(at, "crash"),
            4..=7 => self.partition(),
            8..=9 if may_lose => self.lose(at, Damage::Disk),
            10..=15 if self.world.sites[at].copy.is_none() || self.random.percent(20) => {
                if self.random.percent(40) {
                    self.world.image_disk(at);
                    self.note(at, "disk image");
                } else {
                    self.world.copy_disk(at);
                    self.note(at, "disk copied");
                }
            }
            10..=15 if may_lose && self.world.put_copy_back(at) => self.stop(at, "older disk"),
            16..=17 if sites.len() > 2 && self.world.sites.iter().all(|site| site.clock.wall == 0) => {
                let days = i64::try_from(self.random.below(60)).unwrap() - 30;
                self.world.sites[at].clock.wall = days * 5_000 + 1_234;
                self.note(at, "clock leap");
                self.soon(100, 30_000, Next::Repair(Fault::WrongClock(at)));
            }
            18 => self.lose(at, Damage::RootKey),
            19 => self.lose(at, Damage::Machine),
            20 => {
                // All members, or all but one.
                let is_total = self.random.percent(30);
                for other in sites.into_iter().filter(|other| is_total || *other != at) {
                    let damage = self.random.pick(&[Damage::Disk, Damage::Machine, Damage::Machine]).unwrap();
                    self.lose(other, damage);
                }
            }
            _ => {}
        }
    }

    /// Restores all members from their copies while one is away, or else makes those copies.
    fn restore_or_copy_all(&mut self, late: usize, sites: &[usize]) {
        if self.world.restore_all_but(late) {
            self.begin_group();
            self.stop(late, "log went back");
        } else {
            sites.iter().for_each(|at| self.world.copy_disk(*at));
            self.world.trace(|_| "all disks copied".to_owned());
        }
    }

    fn partition(&mut self) {
        for site in self.world.sites.iter_mut().filter(|site| site.side.is_some()) {
            site.side = Some(u8::from(self.random.percent(40)));
        }
        self.world.trace(|world| format!("partition: {:?}", world.sites.iter().map(|it| it.side).collect::<Vec<_>>()));
        self.count("partition");
        self.soon(500, 12_000, Next::Repair(Fault::Partition));
    }

    fn lose(&mut self, at: usize, damage: Damage) {
        self.world.lose_disk(at, damage);
        let what = match damage {
            Damage::Disk => "disk lost",
            Damage::RootKey => "root key lost",
            Damage::Machine => "machine lost",
        };
        self.stop(at, what);
    }

    /// Stops a node for a while.
    fn stop(&mut self, at: usize, what: &'static str) {
        self.world.crash(at);
        let node_id = self.world.sites[at].node_id;
        self.world.in_flight.retain(|sent| sent.node_id != node_id);
        self.world.sites[at].side = None;
        self.note(at, what);
        self.soon(50, 8_000, Next::Repair(Fault::Down(at)));
    }

    pub(super) fn repair(&mut self, fault: Fault) {
        match fault {
            Fault::Down(at) if self.world.takes_part(at) && !self.world.sites[at].is_dead => {
                let machine = self.random.percent(30);
                self.world.sites[at].side = Some(0);
                self.restart_clock(at, machine);
                self.note(at, "node started");
            }
            Fault::Down(_) => {}
            Fault::FolderAway(at) => {
                self.world.set_folder_away(at, false);
                self.note(at, "folder back");
            }
            Fault::Partition => {
                for site in self.world.sites.iter_mut().filter(|site| site.side.is_some()) {
                    site.side = Some(0);
                }
                self.world.trace(|_| "the partition ends".to_owned());
            }
            Fault::WrongClock(at) => {
                self.world.sites[at].clock.wall = 0;
                self.note(at, "clock corrected");
            }
        }
    }
}
