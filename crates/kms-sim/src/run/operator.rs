//! The operators of a run. They follow the runbooks, and change the members without need. Their commands overlap, are
//! interrupted and are repeated.

use super::{Next, Run};
use crate::random::Random;
use crate::world::{Departing, Recovery, Request, Restoring};
use kms_core::recovery::copies::Departure;

/// A command that takes several steps.
#[derive(Clone, Debug)]
pub(super) enum Command {
    /// `region remove` or `region replace`.
    Depart(Departing),
    /// `restore`.
    Restore(Restoring),
}

impl Run {
    /// Reads `status`, and runs the commands that the state of the cluster calls for.
    pub(super) fn inspect(&mut self) -> Result<(), String> {
        self.world.check_status()?;
        self.world.check_health()?;
        self.recover()?;
        if let Some(at) = self.world.lost_member().filter(|_| self.random.percent(50)) {
            let command = self.give_up_on(at);
            self.start(Command::Depart(command));
        }
        let at = usize::try_from(self.random.below(self.world.sites.len() as u64)).unwrap();
        if !self.world.takes_part(at) {
            if self.random.percent(50) && self.world.request(at, Request::Join, None) {
                self.note(at, "Region added");
            }
            return Ok(());
        }
        for at in self.world.members().filter(|at| self.world.sites[*at].side.is_some()).collect::<Vec<_>>() {
            if self.random.percent(50) && self.world.trust(at) {
                self.note(at, "new keys trusted");
            }
            if self.random.percent(20) && self.world.resolve_held_dates(at) {
                self.note(at, "held dates resolved");
            }
            if self.random.percent(20) && self.world.return_all_set_aside(at) {
                self.note(at, "keys set aside");
            }
        }
        self.back_up_or_restore(at);
        self.try_folder(at)?;
        self.try_snapshot(at)?;
        if self.random.percent(15) {
            self.change_members(at);
        }
        Ok(())
    }

    /// Tries what a snapshot with memory would do to a Region. That happens in a copy, which gets its own random numbers.
    fn try_snapshot(&mut self, at: usize) -> Result<(), String> {
        let mut random = Random::new(self.random.clone().number());
        if !random.percent(5) || self.world.read_folder(at).is_none() {
            return Ok(());
        }
        let has_folder_inside = random.percent(50);
        if self.world.try_snapshot(at, has_folder_inside, &mut random)? {
            self.count(if has_folder_inside { "snapshot with memory and folder" } else { "snapshot with memory" });
        }
        Ok(())
    }

    /// Mirrors a Region's folder, or tries what the folder or its mirror would return.
    fn try_folder(&mut self, at: usize) -> Result<(), String> {
        if self.random.percent(30) {
            self.world.mirror_folder(at);
        } else if self.random.percent(15) && self.world.read_folder(at).is_some() {
            let partial = self.random.number();
            let stale = self.random.pick(&[None, Some(u64::MAX), Some(partial)]).unwrap();
            let is_noticed = self.world.try_folder(at, stale, self.random.percent(40))?;
            self.count_if(is_noticed, "stale folder noticed");
        }
        Ok(())
    }

    fn back_up_or_restore(&mut self, at: usize) {
        let site = &self.world.sites[at];
        if site.side.is_none() || site.witness || site.view.index == 0 {
            return;
        }
        let own: Vec<_> = self.world.backups.iter().filter(|backup| backup.at == at).collect();
        if let Some(backup) = self.random.pick(&own).filter(|_| self.random.percent(30)) {
            let command = self.world.restoring(backup.clone());
            self.note(at, "restore of a kept source");
            self.start(Command::Restore(command));
        } else if (self.world.lacks_files(at) || self.random.percent(10))
            && self.random.percent(70)
            && let Some(folder) = self.world.read_folder(at)
        {
            // A later inspection repeats it until it has ended with 0.
            self.note(at, "restore of a folder");
            self.operate(Command::Restore(self.world.restoring(folder)));
        } else if self.has_files && self.random.percent(40) {
            if let Some(copy) = self.random.percent(50).then(|| self.world.read_folder(at)).flatten() {
                self.world.backups.push(copy);
                self.note(at, "folder copied");
            } else {
                self.world.back_up(at);
                self.note(at, "backup made");
            }
        }
    }

    /// Removes or replaces a Region that works.
    fn change_members(&mut self, at: usize) {
        let departure = self.any_departure();
        if departure == Departure::Region || self.world.can_spare(at) {
            let command = self.world.departing(at, departure, self.has_disasters && self.random.percent(50));
            self.start(Command::Depart(command));
        }
    }

    /// Returns the command that gives a lost Region a new node, or removes it.
    pub(super) fn give_up_on(&mut self, at: usize) -> Departing {
        let departure = self.any_departure();
        self.world.departing(at, departure, true)
    }

    fn any_departure(&mut self) -> Departure {
        self.random.pick(&[Departure::Region, Departure::Region, Departure::Disk, Departure::DiskAndRootKey]).unwrap()
    }

    /// Starts a command, and perhaps its repetition.
    fn start(&mut self, command: Command) {
        if self.random.percent(40) {
            self.count("command repeated");
            self.soon(200, 8_000, Next::Operate(command.clone()));
        }
        self.operate(command);
    }

    pub(super) fn operate(&mut self, mut command: Command) {
        let continues = match &mut command {
            Command::Depart(departing) => self.world.advance(departing),
            Command::Restore(restoring) => self.world.restore_next(restoring),
        };
        if continues && self.random.percent(5) {
            self.count("command interrupted");
        } else if continues {
            // Reading a plan takes longer than the other steps.
            let longest = if matches!(command, Command::Depart(_)) && self.random.percent(30) { 4_000 } else { 300 };
            self.soon(20, longest, Next::Operate(command));
        }
    }

    /// Follows the runbook for a lost majority, if it applies. Returns whether it does.
    pub(super) fn recover(&mut self) -> Result<bool, String> {
        let Some(recovery) = self.world.recover()? else { return Ok(false) };
        self.count(match recovery {
            Recovery::Group => "majority lost",
            Recovery::NewCluster => "cluster lost",
        });
        self.begin_group();
        Ok(true)
    }

    /// Nothing of the former group is committed or delivered any more, and its commands have failed.
    pub(super) fn begin_group(&mut self) {
        self.set_all_clocks();
        self.leader = None;
        self.unfinished.clear();
        self.log.clear();
        self.queue.retain(|_, next| !matches!(next, Next::Arrive(_) | Next::Follow(..) | Next::Operate(_)));
    }
}
