//! Keeps the status of a cluster up to date. Each Region is polled on its own, so a silent one delays no other.

mod counting;
mod memory;
mod polling;

pub use memory::{Inventory, LastKnown, Memory};

use crate::copies::Copies;
use crate::status::{RegionStatus, Status};
use crate::{Client, ClientError, FolderState, Result, Role};
use counting::Topology;
use futures::FutureExt as _;
use kms_proto::cluster::v1::{PollResponse, RegionCensus};
use kms_types::{KeyRef, RegionName};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Polls the Regions until it is dropped.
#[derive(Debug)]
pub struct Watch {
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

#[derive(Debug)]
struct State {
    regions: Vec<Watched>,
    memory: Memory,
    /// The last count of usable copies, and the Regions that took part in it.
    copies: Option<(Topology, Result<Copies>)>,
    /// Whether keys have changed since that count.
    are_copies_outdated: bool,
}

/// The cluster at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The verdicts, as `status::read` computes them.
    pub status: Status,
    /// The Regions, in the order of the cluster file.
    pub regions: Vec<Watched>,
    /// Whether keys have changed since their usable copies were counted.
    pub are_copies_outdated: bool,
}

/// What is known of one Region. Points in time are milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct Watched {
    /// Its name.
    pub name: RegionName,
    /// Its status, or why it gave none.
    pub answer: Result<RegionStatus>,
    /// Its counters; `None` if it does not answer, or refuses `Poll` to this operator.
    pub detail: Option<PollResponse>,
    /// When it began to answer, or to give no answer.
    pub since_ms: u64,
    /// When its last poll ended; `None` before the first.
    pub polled_at_ms: Option<u64>,
    /// Its load in the last two minutes, oldest first. Empty while it does not answer.
    pub rates: VecDeque<Rate>,
    /// What it reported last; `None` if it has never answered.
    pub last_known: Option<LastKnown>,
    /// The keys that have left it and can move back.
    pub returning_keys: usize,
}

/// Calls and errors per second, and their latency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rate {
    /// All calls.
    pub calls: u64,
    /// The failed ones.
    pub errors: u64,
    /// The mean time of a call in microseconds; `None` without calls.
    pub latency_us: Option<u64>,
}

impl Watch {
    /// Starts to poll, and records in `memory` what only one Region knows. Must be called within a tokio runtime.
    pub fn start(client: &Client, memory: Memory) -> Self {
        let regions = client.regions().map(Watched::unasked).collect();
        let state = Arc::new(Mutex::new(State { regions, memory, copies: None, are_copies_outdated: false }));
        let mut tasks = JoinSet::new();
        for (index, region) in client.regions().enumerate() {
            tasks.spawn(polling::run(client.clone(), region.clone(), index, Arc::clone(&state)).boxed());
            tasks.spawn(memory::keep_inventory(client.clone(), region.clone(), index, Arc::clone(&state)).boxed());
            tasks.spawn(memory::count_returning(client.clone(), region.clone(), index, Arc::clone(&state)).boxed());
        }
        tasks.spawn(counting::run(client.clone(), Arc::clone(&state)).boxed());
        Self { state, _tasks: tasks }
    }

    /// Returns whether every Region has been asked and the copies have been counted at least once.
    pub fn is_complete(&self) -> bool {
        let state = self.state.lock();
        state.copies.is_some() && state.regions.iter().all(|region| region.polled_at_ms.is_some())
    }

    /// Returns what is known now, without waiting.
    pub fn snapshot(&self) -> Snapshot {
        let state = self.state.lock();
        // A count from before the loss of a Region would promise too much.
        let copies = match &state.copies {
            Some((topology, copies)) if *topology == Topology::of(&state.regions) => copies.clone(),
            Some(_) | None => Err(ClientError::unavailable("the copies are being counted")),
        };
        let memory = state.memory.0.lock();
        let with_memory = |it: &Watched| Watched { last_known: memory.get(&it.name).cloned(), ..it.clone() };
        Snapshot {
            status: Status::with_copies(state.regions.iter().map(Watched::status_answer).collect(), copies),
            regions: state.regions.iter().map(with_memory).collect(),
            are_copies_outdated: state.are_copies_outdated,
        }
    }
}

impl Snapshot {
    /// Returns the Region with this name.
    pub fn region(&self, name: &str) -> Option<&Watched> {
        self.regions.iter().find(|region| region.name.as_str() == name)
    }

    /// Returns the Regions that can be asked about keys now.
    pub fn inspectable(&self) -> Vec<RegionName> {
        let can_answer = |region: &&Watched| region.detail.is_some() && !region.is_witness();
        self.regions.iter().filter(can_answer).map(|region| region.name.clone()).collect()
    }

    /// Returns the Regions that hold keys and give no answer.
    pub fn silent(&self) -> impl Iterator<Item = &Watched> {
        self.regions.iter().filter(|region| region.answer.is_err() && !self.is_witness(region.name.as_str()))
    }

    /// Returns whether a Region answers neither this client nor any Region that does.
    pub fn is_down(&self, region: &str) -> bool {
        self.status.down_regions.iter().any(|down| down == region)
    }

    /// Returns the first alias of a key in any Region, also in a silent one.
    pub fn alias_of<'a>(&'a self, key_id: &'a str) -> Option<&'a str> {
        self.regions.iter().find_map(|region| region.inventory()?.aliases_of(key_id).next())
    }

    /// Returns each Region that was last known to have an alias, with the ID of its key there.
    pub fn targets_of(&self, alias: &str) -> Vec<(String, String)> {
        let (region, name) = match KeyRef::parse(alias) {
            Ok(KeyRef::AliasArn(arn)) => (Some(arn.region), arn.name.to_string()),
            Ok(_) | Err(_) => (None, alias.to_owned()),
        };
        let mut targets = Vec::new();
        for watched in self.regions.iter().filter(|it| region.as_ref().is_none_or(|region| *region == it.name)) {
            let named = watched.inventory().into_iter().flat_map(|it| &it.aliases).filter(|(_, known)| *known == name);
            targets.extend(named.map(|(key_id, _)| (watched.name.to_string(), key_id.clone())));
        }
        targets
    }

    /// Returns a number that changes with the keys or backups of any Region, and when a Region begins or ceases to answer.
    pub fn revision(&self) -> u64 {
        revision(&self.regions)
    }

    /// Returns the multi-Region keys of a Region, also of a silent one, as the Region that knows most has counted them.
    pub fn census(&self, region: &str) -> Option<RegionCensus> {
        let counted = self.regions.iter().filter_map(|it| Some((it.answer.as_ref().ok()?, it.detail.as_ref()?)));
        let (_, detail) = counted.max_by_key(|(status, _)| (status.group_epoch, status.applied_index))?;
        Some(detail.census.as_ref()?.regions.get(region).copied().unwrap_or_default())
    }

    /// Returns the number of keys in the cluster, as far as its Regions answer.
    pub fn key_count(&self) -> u64 {
        key_count(&self.regions)
    }

    /// Returns whether a Region only votes, by its own word or by that of another Region.
    pub fn is_witness(&self, region: &str) -> bool {
        self.regions.iter().filter_map(|it| it.answer.as_ref().ok()).any(|status| {
            (status.region == region && status.role == Role::Witness)
                || status.peers.iter().any(|peer| peer.region == region && peer.role == Role::Witness)
        })
    }
}

impl Watched {
    /// Returns its aliases and the keys that only it holds, as they were last read.
    pub fn inventory(&self) -> Option<&Arc<Inventory>> {
        self.last_known.as_ref()?.inventory.as_ref()
    }

    pub(crate) fn unasked(name: &RegionName) -> Self {
        Self {
            name: name.clone(),
            answer: Err(ClientError::unavailable(format!("Region {name} has not answered yet"))),
            detail: None,
            since_ms: now_ms(),
            polled_at_ms: None,
            rates: VecDeque::new(),
            last_known: None,
            returning_keys: 0,
        }
    }

    pub(crate) fn status_answer(&self) -> crate::status::StatusAnswer {
        (self.name.clone(), self.answer.clone())
    }

    fn is_witness(&self) -> bool {
        self.answer.as_ref().is_ok_and(|status| status.role == Role::Witness)
    }
}

/// Returns the present time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default()
}

fn revision(regions: &[Watched]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for region in regions {
        // A Region without `Poll` shows a change of its multi-Region keys only in the control log.
        let applied = || region.answer.as_ref().ok().map(|status| status.applied_index);
        region.detail.as_ref().map(|detail| detail.revision).or_else(applied).hash(&mut hasher);
        // These decide which keys are in no backup.
        let is_current =
            |status: &RegionStatus| status.backup_folder.as_ref().map(|it| it.state == FolderState::Current);
        region.answer.as_ref().ok().map(|status| (status.last_backup_at_ms, is_current(status))).hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the pause after a reading of all keys, which takes a Region about 6 µs for each. The pause is 1 ms for each of
/// the first 1,000 keys, and ten times the work for the others.
#[must_use]
pub fn pause_after_reading(keys: u64) -> Duration {
    let first = keys.min(1_000);
    Duration::from_millis(first) + Duration::from_micros((keys - first).saturating_mul(60))
}

fn key_count(regions: &[Watched]) -> u64 {
    let statuses = || regions.iter().filter_map(|region| region.answer.as_ref().ok());
    let shared = statuses().map(|status| status.key_set_count).max().unwrap_or_default();
    statuses().map(|status| status.single_region_key_count).fold(shared, u64::saturating_add)
}
