//! The end of a run, and the fourth invariant: once the faults end, the documented commands lead to a working cluster.

use super::{Next, Run};
use crate::world::{DECIDED_AFTER, Request, Sent, World};
use kms_core::control::MemberStanding;
use kms_core::recovery::copies::Departure;

/// Most runbooks that an operator follows, one after the other.
const RUNBOOKS_MAX: usize = 30;
/// How often an operator runs a restore that does not end with 0.
const ATTEMPTS: usize = 3;

impl Run {
    /// Ends all faults, repairs the cluster, and checks it before and after all waiting periods have ended.
    pub(super) fn heal(&mut self) -> Result<(), String> {
        self.world.trace(|_| "all faults end".to_owned());
        self.world.connect_all();
        self.set_all_clocks();
        for at in 0..self.world.sites.len() {
            self.world.set_folder_away(at, false);
        }
        self.commit_late_proposals()?;
        self.repair_members()?;
        // A store that an interrupted command has closed opens again.
        self.world.now = self.world.now.plus(DECIDED_AFTER);
        self.restore_everything()?;
        self.world.converge()?;
        self.world.check_status()?;
        self.world.check_health()?;
        self.world.check_pending_imports()?;
        for _ in 0..4 {
            self.world.now = self.world.now.plus(World::day().days(8));
            self.world.settle()?;
        }
        self.world.converge()?;
        self.world.check_deletions_ended()
    }

    /// Commits some of the proposals that are on their way, in any order.
    fn commit_late_proposals(&mut self) -> Result<(), String> {
        let queue = std::mem::take(&mut self.queue);
        let late = queue.into_values().filter_map(|next| if let Next::Arrive(sent) = next { Some(sent) } else { None });
        let mut late: Vec<Sent> = late.chain(self.unfinished.drain(..)).collect();
        while !late.is_empty() && self.world.with_majority().is_some() {
            let place = usize::try_from(self.random.below(late.len() as u64)).unwrap();
            let sent = late.swap_remove(place);
            if self.random.percent(50) {
                self.commit(&sent)?;
            }
        }
        self.world.in_flight.clear();
        Ok(())
    }

    /// Adds the Regions that have left, and restores every source in any order. Only a restore that has failed is
    /// repeated. Afterwards every source binds its Region, even one that the Region has refused.
    fn restore_everything(&mut self) -> Result<(), String> {
        let sites = 0..self.world.sites.len();
        for at in sites.clone() {
            self.world.request(at, Request::Join, None);
            self.world.settle()?;
        }
        // No operator is needed for these.
        for own in sites.clone().filter_map(|at| self.world.read_own_files(at)).collect::<Vec<_>>() {
            self.world.tell_of_backup(&own);
        }
        self.world.check_changes()?;
        let mut sources = self.world.backups.clone();
        let mut all = Vec::from_iter(sites.clone().filter_map(|at| self.world.read_folder(at)).chain(sources.clone()));
        all.sort_by_cached_key(|_| self.random.number());
        self.world.check_any_order(&all)?;
        for attempt in 0..ATTEMPTS {
            for at in sites.clone() {
                self.world.return_all_set_aside(at);
                self.world.settle()?;
            }
            let is_wanted =
                |at: &usize| if attempt == 0 { self.world.needs_restore(*at) } else { self.world.lacks_files(*at) };
            sources.extend(sites.clone().filter(is_wanted).filter_map(|at| self.world.read_folder(at)));
            sources.sort_by_cached_key(|_| self.random.number());
            for backup in std::mem::take(&mut sources) {
                let is_complete = self.world.restore_to_end(backup.clone())?;
                sources.extend((!is_complete).then_some(backup));
            }
        }
        sources.iter().for_each(|backup| self.world.tell_of_backup(backup));
        Ok(())
    }

    /// Follows the runbooks until the cluster has a majority and no lost member.
    fn repair_members(&mut self) -> Result<(), String> {
        for _ in 0..RUNBOOKS_MAX {
            self.world.connect_all();
            self.world.settle()?;
            if self.recover()? {
                continue;
            }
            let Some(at) = self.world.lost_member() else { return Ok(()) };
            let mut command = self.give_up_on(at);
            let world = &mut self.world;
            let stays = |other| world.standing(other) == Some(MemberStanding::Present) && !world.sites[other].witness;
            let is_last = command.departure == Departure::Region && !world.members().any(|it| it != at && stays(it));
            while world.advance(&mut command) {
                world.settle()?;
            }
            world.check_changes()?;
            if !is_last && world.sites[at].node_id == command.node_id && world.lost_member() == Some(at) {
                return Err(format!(
                    "way back: {:?} of the lost {} is refused",
                    command.departure, world.sites[at].region
                ));
            }
        }
        Err("way back: the runbooks do not end".to_owned())
    }
}
