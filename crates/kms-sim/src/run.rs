//! Runs a whole cluster from a seed: first a phase with faults, then one of healing, after which the Regions must agree.
//!
//! A queue holds what happens next, in the order of simulated time. Every choice comes from the seed, so the same seed
//! gives the same run. `OVERVIEW.md` lists the faults.

mod clients;
mod clocks;
mod faults;
mod heal;
mod log;
mod operator;

use crate::random::Random;
use crate::world::{Excused, Kind, Sent, View, World};
use clocks::Clock;
use faults::Fault;
use kms_core::control::ProposalId;
use kms_types::Timestamp;
use operator::Command;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long faults happen.
const FAULTS: Duration = Duration::from_secs(120);

/// What happened in a run, so that a test can detect runs in which nothing did.
pub type Counts = BTreeMap<&'static str, usize>;

#[derive(Debug)]
struct Run {
    world: World,
    random: Random,
    /// The kinds of key that clients create.
    kinds: Vec<Kind>,
    /// Whether more is destroyed than the cluster survives without an operator.
    has_disasters: bool,
    /// Whether operators restore most Regions from copies, so that the control log goes back.
    goes_back: bool,
    /// Whether operators make backup files, and copies of folders.
    has_files: bool,
    queue: BTreeMap<(Timestamp, u64), Next>,
    /// Number of entries that the queue ever had. Orders those of the same time.
    queued: u64,
    leader: Option<usize>,
    /// When the members may next elect a leader.
    election: Timestamp,
    /// Commands that a leader without a majority has in its log. The next leader may have them too.
    unfinished: Vec<Sent>,
    /// The states of the log since the group was formed, through which a Region passes that receives entries.
    log: Vec<View>,
    /// The last proposal that was sent.
    last_sent: ProposalId,
    clocks: Vec<Clock>,
    counts: Counts,
}

#[derive(Debug)]
enum Next {
    /// A node does its periodic work.
    Work(usize),
    /// A client sends a request.
    Ask,
    /// An operator looks at the cluster.
    Inspect,
    /// An operator's command takes its next step.
    Operate(Command),
    /// A fault begins.
    Fault,
    /// A fault ends.
    Repair(Fault),
    /// A proposal arrives at the leader.
    Arrive(Sent),
    /// The outcome of a proposal arrives at its proposer.
    Answer(ProposalId),
    /// A proposer has waited for as long as it may.
    GiveUp(ProposalId),
    /// A Region receives entries or a snapshot.
    Follow(usize, View),
}

/// Runs the cluster of a seed. Returns what happened, and what the checks excused.
///
/// # Errors
/// The check that fails.
pub fn run(seed: u64) -> Result<(Counts, Excused), String> {
    let mut run = Run::new(seed, None);
    run.finish()?;
    run.counts.insert("self-restore", run.world.self_restores);
    Ok((run.counts, run.world.excused.take()))
}

/// Runs the cluster of a seed and describes everything that happens.
///
/// # Errors
/// The check that fails, after the description.
pub fn traced(seed: u64) -> Result<Vec<String>, Vec<String>> {
    let mut run = Run::new(seed, Some(Vec::new()));
    let result = run.finish();
    let mut lines = run.world.lines.take().unwrap_or_default();
    match result {
        Ok(()) => Ok(lines),
        Err(why) => {
            lines.push(why);
            Err(lines)
        }
    }
}

impl Run {
    fn new(seed: u64, lines: Option<Vec<String>>) -> Self {
        let mut random = Random::new(seed);
        let (regions, members) = random.pick(&[(3, 3), (3, 3), (4, 3), (4, 4), (3, 2)]).unwrap();
        let mut world = World::found(regions, members, random.percent(25));
        world.lines = lines;
        // With few kinds of key in a run, more events meet the same key.
        let all = [
            Kind::MultiRegion,
            Kind::MultiRegion,
            Kind::MultiRegionImported,
            Kind::SingleRegion,
            Kind::SingleRegionImported,
        ];
        let has_files = random.percent(60);
        if random.percent(50) {
            world.configure_folders(random.percent(60));
        }
        let mut run = Self {
            has_files,
            kinds: (0..3).filter_map(|_| random.pick(&all)).collect(),
            has_disasters: random.percent(60),
            goes_back: random.percent(25),
            election: world.now,
            last_sent: world.last_proposal(),
            clocks: (0..regions).map(|_| Clock::new(members, world.now)).collect(),
            world,
            random,
            queue: BTreeMap::new(),
            queued: 0,
            leader: None,
            unfinished: Vec::new(),
            log: Vec::new(),
            counts: Counts::new(),
        };
        (0..regions).for_each(|at| run.soon(0, 500, Next::Work(at)));
        run.soon(0, 500, Next::Ask);
        run.soon(2_000, 6_000, Next::Inspect);
        run.soon(3_000, 10_000, Next::Fault);
        run
    }

    fn finish(&mut self) -> Result<(), String> {
        let end = self.world.now.plus(FAULTS);
        while let Some(((at, _), next)) = self.queue.pop_first() {
            if at >= end {
                break;
            }
            self.world.now = at;
            self.happen(next)?;
            self.world.check_changes()?;
            self.send_new();
        }
        self.heal()
    }

    fn happen(&mut self, next: Next) -> Result<(), String> {
        match next {
            Next::Work(at) => self.work(at),
            Next::Ask => {
                self.ask();
                self.soon(50, 600, Next::Ask);
            }
            Next::Inspect => {
                self.inspect()?;
                self.soon(500, 5_000, Next::Inspect);
            }
            Next::Operate(command) => self.operate(command),
            Next::Fault => {
                self.begin_fault();
                self.soon(1_000, 8_000, Next::Fault);
            }
            Next::Repair(fault) => self.repair(fault),
            Next::Arrive(sent) => self.arrive(sent)?,
            Next::Answer(id) => self.world.in_flight.retain(|sent| sent.command.proposal_id != id),
            Next::GiveUp(id) => {
                let awaited = self.world.in_flight.len();
                self.world.in_flight.retain(|sent| sent.command.proposal_id != id);
                self.count_if(awaited != self.world.in_flight.len(), "outcome unknown");
            }
            Next::Follow(at, view) => {
                if self.leader.is_some_and(|leader| self.world.reaches(leader, at)) {
                    self.world.follow(at, &view);
                }
            }
        }
        Ok(())
    }

    /// Does the periodic work of a node.
    fn work(&mut self, at: usize) {
        self.soon(100, 700, Next::Work(at));
        if self.world.sites[at].side.is_none() || !self.world.takes_part(at) {
            return;
        }
        self.tick(at);
        if self.leader() == Some(at) {
            self.world.advance_removal();
        }
        self.catch_up(at);
        if self.random.percent(15) && self.world.cancel_at_the_last_moment(at) {
            self.note(at, "deletion cancelled at the last moment");
        }
        self.world.work(at);
    }

    fn soon(&mut self, least: u64, most: u64, next: Next) {
        let after = Duration::from_millis(self.random.between(least, most));
        self.later(after, next);
    }

    fn later(&mut self, after: Duration, next: Next) {
        self.queued += 1;
        self.queue.insert((self.world.now.plus(after), self.queued), next);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn count_if(&mut self, happened: bool, what: &'static str) {
        if happened {
            self.count(what);
        }
    }

    /// Counts an event at a site, and describes it.
    fn note(&mut self, at: usize, what: &'static str) {
        self.count(what);
        self.world.trace(|world| format!("{}: {what}", world.sites[at].region));
    }
}
