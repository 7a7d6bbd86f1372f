//! Counts that need a pass over all keys. They are kept, so that frequent polls cost little with any number of keys.

use crate::grpc::cluster::KeyCounts;
use crate::node::handles::Handles;
use kms_core::control::ControlState;
use kms_proto::cluster::v1 as pb;
use kms_types::{RegionName, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause after a pass, for each key. A pass takes about a microsecond per key.
const PAUSE_PER_KEY: Duration = Duration::from_micros(200);

/// The last counts.
#[derive(Debug, Default)]
pub(super) struct CensusCache(Mutex<Option<Counted>>);

#[derive(Debug)]
struct Counted {
    at: Instant,
    revision: u64,
    circumstances: Circumstances,
    counts: Arc<KeyCounts>,
    regions: BTreeMap<String, pb::RegionCensus>,
}

/// What the counts depend on beside the keys. It changes rarely, so a change is counted at once.
#[derive(Debug, PartialEq, Eq)]
struct Circumstances {
    reachable: Vec<bool>,
    last_backup: Option<Timestamp>,
    is_folder_current: bool,
}

impl CensusCache {
    /// Returns the counts. Counts again if keys have changed and the pause is over.
    pub(super) fn read(&self, handles: &Handles) -> (Arc<KeyCounts>, pb::Census) {
        let (published, peers) = (handles.service.published(), handles.control.status().peers);
        let circumstances = Circumstances {
            reachable: peers.iter().map(|peer| peer.reachable).collect(),
            last_backup: handles.backups.made.last(),
            is_folder_current: handles.backups.folder.as_ref().is_some_and(|folder| folder.is_current()),
        };
        let mut last = self.0.lock();
        let revision = published.revision();
        last.take_if(|last| last.circumstances != circumstances || (last.revision != revision && last.has_paused()));
        let counted = last.get_or_insert_with(|| Counted {
            revision,
            circumstances,
            counts: Arc::new(KeyCounts::take(handles, &peers)),
            regions: by_region(&handles.control.state()),
            at: Instant::now(),
        });
        let age = u64::try_from(counted.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let outdated_ms = (counted.revision != revision).then_some(age);
        (Arc::clone(&counted.counts), pb::Census { outdated_ms, regions: counted.regions.clone() })
    }
}

impl Counted {
    fn has_paused(&self) -> bool {
        let keys = u32::try_from(self.counts.key_sets.saturating_add(self.counts.single_region)).unwrap_or(u32::MAX);
        self.at.elapsed() >= PAUSE_PER_KEY * keys
    }
}

fn by_region(control: &ControlState) -> BTreeMap<String, pb::RegionCensus> {
    let mut regions = BTreeMap::<&RegionName, pb::RegionCensus>::new();
    for set in control.key_sets() {
        // Imported material is staged until a caller rotates the key.
        let is_rotating = set.staged().is_some() && !set.is_external();
        for region in set.holders.keys() {
            let census = regions.entry(region).or_default();
            census.held += 1;
            census.primary += u64::from(*region == set.primary);
            census.alone += u64::from(set.holders.len() == 1);
            census.rotating += u64::from(is_rotating);
        }
    }
    regions.into_iter().map(|(region, census)| (region.to_string(), census)).collect()
}
