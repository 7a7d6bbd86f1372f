//! A cluster as a value: the control log, the proposals on their way, and for every Region its node with its states and
//! its disk. It uses the real core. Copies share their parts, so that [`crate::explore`] can keep many of them.
//!
//! The log is a total order of committed commands. A caller decides when a proposal is committed, lost or repeated and
//! when a Region learns what was committed. `OVERVIEW.md` lists what this leaves out.

mod access;
mod any_order;
mod backup;
mod check;
mod client;
mod converge;
mod departure;
mod directory;
mod disable;
mod event;
mod excuse;
mod failover;
mod faults;
mod folder;
mod health;
mod ledger;
mod line;
mod logs;
mod losses;
mod members;
mod plans;
mod print;
mod proposers;
mod quarantine;
mod recover;
mod requests;
mod restore;
mod review;
pub mod scenarios;
mod snapshot;
mod start;
mod stored;
mod told;
mod work;

pub(crate) use departure::Departing;
pub use directory::Revocation;
pub use event::Event;
pub use excuse::{Excuse, Excused};
pub(crate) use faults::Damage;
pub(crate) use recover::Recovery;
pub use requests::{Kind, Request};
pub(crate) use restore::Restoring;
pub(crate) use review::DECIDED_AFTER;
pub use start::Start;

use crate::rows::Rows;
use crate::steps::Boxes;
use backup::Backup;
use folder::{Folder, Share};
use kms_core::control::{
    ControlCommand, ControlState, MemberStanding, OwnGeneration, Positions, ProposalId, RegionEntry, SealedBox,
};
use kms_core::recovery::behind::Baseline;
use kms_core::recovery::survivors::can_elect;
use kms_core::regional::RegionalState;
use kms_types::{DayLength, KeyId, KeyMaterialId, KeySpec, KeyUsage, RegionName, Timestamp};
use ledger::Ledger;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The length of a day in waiting periods.
pub(crate) const DAY: Duration = Duration::from_secs(5);
/// Most characters of a line that describes an event.
const LINE_MAX: usize = 600;

/// A cluster.
#[derive(Clone, Debug)]
pub struct World {
    pub(crate) now: Timestamp,
    /// The state after all committed commands.
    pub(crate) latest: View,
    /// The index at which the control log has last gone back. A view from before may have entries that it lacks.
    went_back_at: u64,
    pub(crate) sites: Vec<Site>,
    /// Proposals whose outcome is open.
    pub(crate) in_flight: Vec<Sent>,
    /// The keys that were ever created.
    pub(crate) keys: Vec<KeyId>,
    /// Nodes that were given up. They must never take part again.
    pub(crate) lost_nodes: BTreeSet<u64>,
    /// The node that has replaced each replaced one.
    replaced: BTreeMap<u64, u64>,
    /// Nodes that will start with a new root key.
    new_root_keys: BTreeSet<u64>,
    /// Identifies the cluster, which is bootstrapped again after a total loss.
    cluster: u64,
    /// The backup files and the copies of folders of all Regions, oldest first.
    pub(crate) backups: Vec<Arc<Backup>>,
    /// How often a Region has begun to merge its folder without an operator.
    pub(crate) self_restores: usize,
    /// The spec and the usage of the keys that clients create next.
    pub(crate) spec: (KeySpec, KeyUsage),
    /// See [`Self::unattended`].
    is_unattended: bool,
    ledger: Arc<Ledger>,
    /// The checks only read the cluster, and count their excuses here.
    pub(crate) excused: RefCell<Excused>,
    /// Keys that have changed since the last check.
    touched: BTreeSet<KeyId>,
    /// The first failed check that has not been returned yet.
    failure: Option<String>,
    /// Everything that has happened, if a caller wants to read it.
    pub(crate) lines: Option<Vec<String>>,
    /// The last number that was drawn for a proposal, key, material or node.
    drawn: u64,
    /// Requests and faults that may still happen in an exploration.
    pub(crate) left: Left,
}

/// How many events of a kind may still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Left {
    /// Requests of clients and operators.
    pub requests: u8,
    /// Crashes and lost or old disks.
    pub faults: u8,
}

/// The control state after a command.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) index: u64,
    pub(crate) state: Arc<ControlState>,
    /// The revocations that bind this state.
    revoked: directory::Revoked,
}

/// The node of a Region with its disk.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) region: RegionName,
    /// Whether the Region only votes.
    pub(crate) witness: bool,
    /// 0 while the Region has no node.
    pub(crate) node_id: u64,
    pub(crate) disk: Disk,
    /// The control state in memory. It can be ahead of the one on the disk.
    pub(crate) view: View,
    /// Protects the sealing key outside the disk.
    pub(crate) root: u64,
    /// What the store had at the node's start. `None` once the node has compared it with the control log.
    pub(crate) baseline: Option<Arc<Baseline>>,
    /// The last proposal of any Region before the disk was last lost or replaced.
    disk_replaced: ProposalId,
    /// Whether the Region has yet to recover material, after a lost or older disk or from new boxes.
    pub(crate) hurt: bool,
    /// Whether the node votes. One with a lost or older disk does not until a leader has filled it.
    pub(crate) votes: bool,
    /// The last entry that the other members know the node to have had.
    acknowledged: u64,
    /// Whether the node has ever voted.
    has_voted: bool,
    /// Whether the machine is lost, so that the node never starts again.
    pub(crate) is_dead: bool,
    /// Nodes with the same number reach each other. `None` while the node does not run.
    pub(crate) side: Option<u8>,
    /// An older copy of the disk.
    pub(crate) copy: Option<Arc<Disk>>,
    /// Counts the restarts, which end the restores in progress.
    starts: u64,
    folder: Option<Box<Folder>>,
    pub(crate) clock: Offsets,
}

/// What survives a crash.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) view: View,
    pub(crate) regional: Arc<RegionalState>,
    /// The rows that the commands of this state have written, with the wrapped material.
    rows: Arc<Rows>,
    pub(crate) sealing: SealingKey,
    /// The applied index and the time at the first start that has not been followed by a review.
    unreviewed: Option<(u64, Timestamp)>,
    /// Whether the node has evidence that this is a copy, which no review has corrected yet.
    is_copy: bool,
    /// Whether this is an older image of which there is no such evidence, not even in the backup folder.
    is_unnoticed: bool,
    /// When the store was closed for new material, because an operator gives it up.
    closed: Option<Timestamp>,
    /// When the store was created.
    since: Timestamp,
    /// Whether it has begun to merge a backup.
    has_restored: bool,
    /// The keys that are set aside, each with the end of its days.
    set_aside: BTreeMap<KeyId, Timestamp>,
    /// What the store has of the files in its backup folder.
    files: BTreeMap<u64, Share>,
    /// The positions of the store's own latest changes.
    own: Positions,
    /// The generations that it has begun.
    begun: BTreeMap<u64, OwnGeneration>,
    /// How far it has come in each generation, by writing or merging it.
    reached: health::Reached,
    /// The changes that bind the store.
    told: told::Told,
}

/// Differences in milliseconds between a Region's two clocks and the true time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    pub(crate) wall: i64,
    pub(crate) steady: i64,
}

/// A proposal on its way to the leader.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) node_id: u64,
    pub(crate) command: Arc<ControlCommand>,
    /// Whether the proposer no longer waits for the outcome, so that it may propose the same again.
    pub(crate) forgotten: bool,
    /// The last number that was drawn before the proposal. A change with a greater one came later.
    pub(crate) drawn: u64,
}

/// A simulated sealing key, which is also the signing key: a number that no other key has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SealingKey(pub(crate) u64);

impl SealingKey {
    pub(crate) fn public(self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }

    /// Returns the key to which a box is sealed, and the material in it. `None` for the empty box that a holder has until
    /// another one has sealed restored material for it.
    pub(crate) fn of_box(sealed: &SealedBox) -> Option<(Self, KeyMaterialId)> {
        let (key, material) = sealed.bytes.split_first_chunk::<8>()?;
        Some((Self(u64::from_be_bytes(*key)), KeyMaterialId::from_bytes(material.try_into().unwrap())))
    }
}

/// A sealing key in the hands of its Region.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keyring<'a>(pub(crate) &'a RegionName, pub(crate) SealingKey);

impl Boxes for Keyring<'_> {
    fn is_named_by(&self, entry: &RegionEntry) -> bool {
        entry.signing_public_key == self.1.0.to_be_bytes()
    }

    fn open(&self, sealed: &SealedBox) -> Option<KeyMaterialId> {
        let (key, material_id) = SealingKey::of_box(sealed)?;
        (key == self.1).then_some(material_id)
    }

    fn seal(&self, to: &RegionEntry, material_id: &KeyMaterialId) -> SealedBox {
        let bytes = [to.sealing_public_key.as_slice(), material_id.as_bytes()].concat();
        SealedBox { source: self.0.clone(), bytes }
    }
}

impl World {
    /// Returns a number that was not drawn before.
    pub(crate) fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
    }

    /// Returns an ID that is not lower than that of any proposal so far.
    pub(crate) fn last_proposal(&self) -> ProposalId {
        ProposalId(u128::from(self.drawn).to_be_bytes())
    }

    pub(crate) fn wall(&self, at: usize) -> Timestamp {
        shifted(self.now, self.sites[at].clock.wall)
    }

    pub(crate) fn earliest(&self, at: usize) -> Timestamp {
        self.wall(at).min(shifted(self.now, self.sites[at].clock.steady))
    }

    pub(crate) fn latest_time(&self, at: usize) -> Timestamp {
        self.wall(at).max(shifted(self.now, self.sites[at].clock.steady))
    }

    pub(crate) fn day() -> DayLength {
        DayLength::new(DAY)
    }

    /// Returns whether the Region's node belongs to the cluster and is not lost.
    pub(crate) fn takes_part(&self, at: usize) -> bool {
        self.standing(at).is_some_and(MemberStanding::takes_part)
    }

    pub(crate) fn standing(&self, at: usize) -> Option<MemberStanding> {
        self.latest.state.member(self.sites[at].node_id).map(|entry| entry.standing)
    }

    /// Returns the site of a Region.
    pub(crate) fn site(&self, region: &RegionName) -> Option<usize> {
        self.sites.iter().position(|site| site.region == *region)
    }

    /// Returns the sites whose nodes take part.
    pub(crate) fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.sites.len()).filter(|at| self.takes_part(*at))
    }

    /// Records a failed check, which the next [`Self::check_changes`] returns.
    fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }

    /// Adds a line to the description of the run, if there is one.
    pub(crate) fn trace(&mut self, line: impl FnOnce(&Self) -> String) {
        if self.lines.is_some() {
            // Without their leading zeros, IDs are the short numbers from which they were made.
            let text = line(self).replace("00000000", "").replace("0, 0, 0, 0, 0, 0, ", "");
            let line = format!("{} ms  {}", self.now.millis(), text.chars().take(LINE_MAX).collect::<String>());
            self.lines.get_or_insert_default().push(line);
        }
    }

    /// Brings a Region up to a state of the log, by entries or by a snapshot.
    pub(crate) fn follow(&mut self, at: usize, view: &View) {
        let is_late = self.sites[at].view.index < self.went_back_at && self.went_back_at <= view.index;
        let with_withdrawals = (is_late && self.return_withdrawals(at)).then(|| self.latest.clone());
        let view = with_withdrawals.as_ref().unwrap_or(view);
        let site = &mut self.sites[at];
        if site.view.index < view.index {
            // Entries are on the disk before later ones arrive.
            site.disk.view = std::mem::replace(&mut site.view, view.clone());
            site.acknowledged = site.acknowledged.max(view.index);
            site.votes |= view.index == self.latest.index;
            site.has_voted |= site.votes;
        }
    }

    /// Returns whether two nodes run and reach each other.
    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        self.sites[from].side.is_some() && self.sites[from].side == self.sites[to].side
    }

    /// Returns whether a node reaches a majority of the members that can elect a leader.
    pub(crate) fn has_majority(&self, at: usize) -> bool {
        let (mut voters, mut answering, mut trusted) = (0, 0, 0);
        for member in self.members() {
            let answers = self.reaches(at, member);
            voters += 1;
            answering += usize::from(answers);
            trusted += usize::from(answers && self.sites[member].votes);
        }
        can_elect(voters, answering, trusted)
    }

    /// Returns a member that reaches a majority.
    pub(crate) fn with_majority(&self) -> Option<usize> {
        self.members().find(|at| self.sites[*at].votes && self.has_majority(*at))
    }

    pub(crate) fn is_current(&self, at: usize) -> bool {
        self.sites[at].view.index == self.latest.index
    }

    /// Returns whether a linearisable read succeeds now, after which the Region has everything that was committed.
    pub(crate) fn is_certain(&self, at: usize) -> bool {
        self.is_current(at) && self.has_majority(at)
    }
}

fn shifted(time: Timestamp, offset: i64) -> Timestamp {
    Timestamp::from_millis(time.millis().saturating_add_signed(offset))
}
