//! Runs a whole cluster from a seed: first a phase with faults, then one of healing, after which the Regions must agree.
//!
//! A queue holds what happens next, in the order of simulated time. Every choice comes from the seed, so the same seed
//! gives the same run. `OVERVIEW.md` lists the faults.

mod clocks;
mod faults;
mod log;
mod promises;

use crate::random::Random;
use crate::world::{Request, Sent, Site, View, World};
use clocks::Clock;
use faults::Fault;
use kms_core::control::{MemberStanding, ProposalId};
use kms_types::{KeyId, Timestamp};
use promises::Promises;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long faults happen.
const FAULTS: Duration = Duration::from_secs(180);
/// Most keys that exist at the same time.
const KEYS_MAX: usize = 4;

/// What happened in a run, so that a test can detect runs in which nothing did.
pub type Counts = BTreeMap<&'static str, usize>;

#[derive(Debug)]
struct Run {
    world: World,
    random: Random,
    began: Timestamp,
    queue: BTreeMap<(Timestamp, u64), Next>,
    /// Number of entries that the queue ever had. Orders those of the same time.
    queued: u64,
    leader: Option<usize>,
    /// When the members may next elect a leader.
    election: Timestamp,
    /// Commands that a leader without a majority has in its log. The next leader may have them too.
    unfinished: Vec<Sent>,
    /// The last proposal that was sent.
    last_sent: ProposalId,
    /// The Region that an operator is removing, and how often they try again.
    leaving: Option<(usize, u8)>,
    clocks: Vec<Clock>,
    promises: Promises,
    counts: Counts,
    trace: Option<Vec<String>>,
}

#[derive(Debug)]
enum Next {
    /// A node does its periodic work.
    Work(usize),
    /// A client or an operator sends a request.
    Ask,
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

/// Runs the cluster of a seed.
///
/// # Errors
/// The promise that is broken.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut run = Run::new(seed, None);
    run.finish()?;
    Ok(run.counts)
}

/// Runs the cluster of a seed and describes everything that happens.
///
/// # Errors
/// The promise that is broken, after the description.
pub fn traced(seed: u64) -> Result<Vec<String>, Vec<String>> {
    let mut run = Run::new(seed, Some(Vec::new()));
    let result = run.finish();
    let mut lines = run.trace.take().unwrap_or_default();
    match result {
        Ok(()) => Ok(lines),
        Err(why) => {
            lines.push(why);
            Err(lines)
        }
    }
}

impl Run {
    fn new(seed: u64, trace: Option<Vec<String>>) -> Self {
        let mut random = Random::new(seed);
        let (regions, members) = random.pick(&[(3, 3), (3, 3), (4, 3), (4, 4), (3, 2)]).unwrap();
        let world = World::found(regions, members);
        let last_sent = world.last_proposal();
        let clocks = (0..regions).map(|_| Clock::new(members, world.now)).collect();
        let mut run = Self {
            began: world.now,
            election: world.now,
            world,
            random,
            queue: BTreeMap::new(),
            queued: 0,
            leader: None,
            unfinished: Vec::new(),
            last_sent,
            leaving: None,
            clocks,
            promises: Promises::default(),
            counts: Counts::new(),
            trace,
        };
        (0..regions).for_each(|at| run.soon(0, 500, Next::Work(at)));
        run.soon(0, 500, Next::Ask);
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
            self.send_new();
        }
        self.heal()
    }

    fn happen(&mut self, next: Next) -> Result<(), String> {
        match next {
            Next::Work(at) => self.work(at)?,
            Next::Ask => {
                self.ask()?;
                self.soon(50, 600, Next::Ask);
            }
            Next::Fault => {
                self.begin_fault()?;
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

    /// Does the periodic work of a node: its clocks, its entry, what is due, and a step for every key.
    fn work(&mut self, at: usize) -> Result<(), String> {
        self.soon(100, 700, Next::Work(at));
        if self.world.sites[at].side.is_none() || !self.world.takes_part(at) {
            return Ok(());
        }
        self.tick(at);
        if self.leader() == Some(at) {
            self.world.advance_removal();
        }
        self.catch_up(at);
        let mut busy = self.world.renew_line(at);
        if self.random.percent(5) {
            self.world.trust(at);
        }
        for key_id in self.world.keys.clone() {
            busy |= self.world.do_due(at, &key_id) | self.world.step(at, &key_id);
            if let Some(material_id) = self.world.encrypts_with(at, &key_id) {
                self.promises.encrypted(key_id, material_id);
            }
        }
        self.world.recovered(at);
        self.promises.watch(&self.world, at)?;
        if busy { self.world.check() } else { Ok(()) }
    }

    /// A client or an operator sends a random request.
    fn ask(&mut self) -> Result<(), String> {
        if let Some((at, tries)) = self.leaving.take() {
            let is_there = self.world.standing(at) == Some(MemberStanding::Present);
            self.leaving = (is_there && tries > 0).then(|| (at, tries - 1));
            if is_there {
                self.world.request(at, Request::Leave, None);
            }
        }
        // With a wrong wall clock, a Region refuses every correctly signed request.
        let answers = |site: &Site| site.side.is_some() && site.clock.wall == 0;
        let answering: Vec<usize> = (0..self.world.sites.len()).filter(|at| answers(&self.world.sites[*at])).collect();
        let Some(mut at) = self.random.pick(&answering) else { return Ok(()) };
        let alive: Vec<KeyId> = self.world.latest.state.key_sets().map(|set| set.key_id).collect();
        let key_id = self.random.pick(&alive);
        let to = u8::try_from(self.random.below(4)).unwrap();
        let request = match self.random.below(40) {
            0..=3 if alive.len() < KEYS_MAX => Request::Create,
            0..=9 => Request::Replicate(to),
            10..=19 => Request::Rotate,
            20 => Request::ActivateWithoutOthers,
            21..=24 => Request::Promote,
            25..=26 => Request::Delete,
            27..=29 => Request::CancelDeletion,
            30 => Request::Disable,
            31..=37 => Request::Enable,
            38 => Request::Join,
            _ if self.random.percent(30) => {
                self.leaving = Some((at, 20));
                return Ok(());
            }
            _ => Request::Replace,
        };
        // A Region that has just lost a key gets it again.
        let former = self.world.former_holder().filter(|_| self.random.percent(10));
        let (request, key_id) = match former {
            Some((key_id, to)) => (Request::Replicate(u8::try_from(to).unwrap()), Some(key_id)),
            None => (request, key_id),
        };
        let needs_primary = matches!(request, Request::Replicate(_) | Request::Rotate | Request::ActivateWithoutOthers);
        let set = key_id.and_then(|key_id| self.world.latest.state.key_set(&key_id));
        if let Some(set) = set.filter(|_| needs_primary) {
            at = self.world.site(&set.primary).filter(|at| answers(&self.world.sites[*at])).unwrap_or(at);
        }
        if request == Request::Join {
            // The Region's node starts with the request.
            at = (0..self.world.sites.len()).find(|at| !self.world.takes_part(*at)).unwrap_or(at);
        } else if !self.world.takes_part(at) {
            return Ok(());
        }
        let done = self.world.request(at, request, key_id.as_ref());
        if done {
            self.promises.asked(&self.world, at, request, key_id);
            self.note(|run| format!("{} is asked: {request:?} {key_id:?}", run.world.sites[at].region));
        }
        self.promises.watch(&self.world, at)
    }

    /// Ends all faults, lets the Regions work, and checks that they agree and that every promise was kept.
    fn heal(&mut self) -> Result<(), String> {
        self.note(|_| "all faults end".to_owned());
        self.world.connect_all();
        self.set_all_clocks();
        // Proposals on their way may still be committed, in any order.
        let queue = std::mem::take(&mut self.queue);
        let late = queue.into_values().filter_map(|next| if let Next::Arrive(sent) = next { Some(sent) } else { None });
        let mut late: Vec<Sent> = late.chain(self.unfinished.drain(..)).collect();
        while !late.is_empty() {
            let place = usize::try_from(self.random.below(late.len() as u64)).unwrap();
            let sent = late.swap_remove(place);
            if self.random.percent(50) {
                self.commit(&sent)?;
            }
        }
        self.world.in_flight.clear();
        while let Some(at) = self.lost() {
            self.give_up_on(at);
            self.world.settle()?;
        }
        self.world.converge()?;
        self.promises.check(&self.world)?;
        for _ in 0..4 {
            self.world.now = self.world.now.plus(World::day().days(8));
            self.world.converge()?;
        }
        self.promises.check(&self.world)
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

    fn note(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.trace.is_some() {
            let line = format!("{:>9} ms  {}", self.world.now.since(self.began).as_millis(), line(self));
            self.trace.iter_mut().for_each(|trace| trace.push(line.clone()));
        }
    }
}
