//! What a backup has of each key of a Region, and which keys a restore may bring back.
//!
//! A Region that has lost its disk gets its multi-Region keys from the control log. A restore adds what existed only on
//! that disk. It never changes what exists, and never undoes what was acknowledged after the backup.

use crate::control::{
    ControlState, Holder, HolderStatus, HoldingEnd, InitialProperties, KeptProperties, KeySet, SealedBox,
};
use crate::regional::{AliasRecord, GrantRecord, KeyRecord, LastUse, Lifecycle, RegionalState, Restoration};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most grants in one part of a key, which bounds the size of messages.
pub const GRANTS_PER_PART: usize = 100;

/// What a backup has of a key except its material, or a part of it. A key with very many grants has several parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyBackup {
    /// The key resource.
    pub record: Arc<KeyRecord>,
    /// The key set of a multi-Region key, without sealed material.
    pub set: Option<Arc<KeySet>>,
    /// The aliases; only in the first part, like the last use.
    pub aliases: Vec<Arc<AliasRecord>>,
    /// The last use.
    pub last_use: Option<LastUse>,
    /// Grants.
    pub grants: Vec<Arc<GrantRecord>>,
    /// The number of the part, from 0.
    pub part: u32,
    /// Whether another part follows.
    pub more: bool,
}

impl KeyBackup {
    /// Returns everything that a Region has of its keys, ordered by key ID. The rows are shared, not copied.
    #[must_use]
    pub fn all(regional: &RegionalState, control: &ControlState) -> Vec<Self> {
        let one = |record: &Arc<KeyRecord>| {
            let key_id = &record.key_id;
            let aliases = regional.aliases_of(key_id).filter_map(|name| regional.alias(&record.account, name));
            Self {
                record: Arc::clone(record),
                set: control.key_set(key_id).cloned(),
                aliases: aliases.cloned().collect(),
                last_use: regional.last_use(key_id).cloned(),
                grants: regional.grants_of(key_id, None).cloned().collect(),
                part: 0,
                more: false,
            }
        };
        regional.keys_after(None).map(one).collect()
    }

    /// Returns a key resource and its key set as a backup has them, without aliases, grants and last use.
    #[must_use]
    pub fn of_resource(record: &Arc<KeyRecord>, set: Option<&KeySet>) -> Self {
        let (record, set) = (Arc::clone(record), set.map(|set| Arc::new(without_boxes(set))));
        Self { record, set, aliases: Vec::new(), last_use: None, grants: Vec::new(), part: 0, more: false }
    }

    /// Divides a key into parts for the file, and removes sealed material, which no other Region could open.
    #[must_use]
    pub fn into_parts(mut self) -> Vec<Self> {
        self.set = self.set.map(|set| Arc::new(without_boxes(&set)));
        let grants = std::mem::take(&mut self.grants);
        let mut parts = Vec::new();
        for (part, grants) in (0_u32..).zip(grants.chunks(GRANTS_PER_PART)) {
            let first = part == 0;
            parts.push(Self {
                aliases: if first { std::mem::take(&mut self.aliases) } else { Vec::new() },
                last_use: self.last_use.take(),
                grants: grants.to_vec(),
                part,
                more: true,
                ..self.clone()
            });
        }
        match parts.last_mut() {
            Some(last) => last.more = false,
            None => parts.push(self),
        }
        parts
    }

    /// Returns the key set with which a multi-Region key returns that the control log has lost too. The Region becomes
    /// its primary and only holder. `record` is the returning key resource, and `boxes` has the material sealed to the
    /// Region. `None` for a single-Region key.
    #[must_use]
    pub fn returning_set(
        &self,
        region: &RegionName,
        record: &KeyRecord,
        boxes: &BTreeMap<KeyMaterialId, Vec<u8>>,
    ) -> Option<KeySet> {
        let mut set = KeySet::clone(self.set.as_ref()?);
        let properties = InitialProperties {
            policy: record.policy.to_string(),
            policy_names: record.policy_names,
            description: record.description.clone(),
            tags: record.tags.clone(),
        };
        let kept = KeptProperties { properties: properties.clone(), enabled: record.lifecycle == Lifecycle::Enabled };
        // The control log sets the time at which it adds the Region.
        let holder = Holder { kept: Some(kept), ..Holder::new(Timestamp::from_millis(0), properties) };
        set.holders = BTreeMap::from([(region.clone(), holder)]);
        set.primary = region.clone();
        set.epoch = set.epoch.saturating_add(1);
        let is_external = set.is_external();
        for version in &mut set.materials {
            let sealed = boxes.get(&version.material_id).filter(|_| !is_external);
            let sealed = sealed.map(|bytes| SealedBox { source: region.clone(), bytes: bytes.clone() });
            version.boxes = sealed.into_iter().map(|sealed| (region.clone(), sealed)).collect();
            version.imported_by.clear();
        }
        // The Region may have been behind when the backup was made.
        set.materials.retain(|version| is_external || !version.boxes.is_empty());
        Some(set)
    }
}

/// Returns a key set with empty boxes, and without the copies of what other Regions have.
fn without_boxes(set: &KeySet) -> KeySet {
    let mut set = set.clone();
    for holder in set.holders.values_mut() {
        *holder =
            Holder { added_at: holder.added_at, status: HolderStatus::Ready, unopened: BTreeSet::new(), kept: None };
    }
    for sealed in set.materials.iter_mut().flat_map(|version| version.boxes.values_mut()) {
        sealed.bytes.clear();
    }
    set
}

/// What a restore does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The key does not exist any more and returns.
    Returns,
    /// The key exists, and its aliases, grants and imported material return, which were lost with the disk.
    Completes,
    /// The key exists and stays as it is.
    Exists,
    /// The key was destroyed on purpose after the backup.
    Destroyed,
    /// The multi-Region key exists, but this Region no longer holds it.
    Left,
}

/// The state from which a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupOrigin {
    /// When the backup was made.
    pub taken_at: Timestamp,
    /// Since when the Region's store of that time exists. This time identifies the store.
    pub store_since: Timestamp,
}

/// Compares a backup with the present state of its Region.
#[derive(Clone, Debug)]
pub struct Comparison {
    region: RegionName,
    origin: BackupOrigin,
    /// Since when the Region's present store exists.
    store_since: Timestamp,
    /// Single-Region keys that were destroyed after the backup.
    destroyed: BTreeSet<KeyId>,
}

impl Comparison {
    /// Prepares the comparison. `store_since` identifies the Region's present store.
    #[must_use]
    pub fn new(
        region: &RegionName,
        origin: BackupOrigin,
        store_since: Timestamp,
        regional: &RegionalState,
        control: &ControlState,
    ) -> Self {
        let reported = control.destroyed_keys().filter(|key| key.at >= origin.taken_at).map(|key| key.key_id);
        let destroyed = regional.unreported().copied().chain(reported).collect();
        Self { region: region.clone(), origin, store_since, destroyed }
    }

    /// Returns what a restore does with a key.
    #[must_use]
    pub fn fate(&self, key_id: &KeyId, regional: &RegionalState, control: &ControlState) -> Fate {
        let restoration = regional.restoration(key_id);
        if key_id.is_multi_region() {
            return match control.key_set(key_id) {
                Some(set) if !set.is_held_by(&self.region) => Fate::Left,
                Some(_) => match restoration {
                    Some(Restoration::Begun) => Fate::Completes,
                    Some(Restoration::Complete) => Fate::Exists,
                    // In the same store nothing was lost. A replica that was removed and added again is a new one.
                    None if self.is_same_store() || self.was_removed(key_id, control) => Fate::Exists,
                    None => Fate::Completes,
                },
                None if control.history(key_id).is_some_and(|history| history.deleted.is_some()) => Fate::Destroyed,
                None => Fate::Returns,
            };
        }
        match (regional.key(key_id), restoration) {
            (Some(_), Some(Restoration::Begun)) => Fate::Completes,
            (Some(_), Some(Restoration::Complete) | None) => Fate::Exists,
            // A key that is missing in the store from which the backup was made was destroyed there.
            (None, _) if self.is_same_store() || self.destroyed.contains(key_id) => Fate::Destroyed,
            (None, _) => Fate::Returns,
        }
    }

    /// Returns whether imported material of a multi-Region key was lost with the disk, and not deleted before. The
    /// Region reports the loss of its imports to the control log after the start with an empty store.
    #[must_use]
    pub fn lost_import(&self, key_id: &KeyId, material_id: &KeyMaterialId, control: &ControlState) -> bool {
        let holdings = control.history(key_id).into_iter().flat_map(|history| &history.holdings);
        let mut here = holdings.filter(|h| h.region == self.region && h.material_id == *material_id);
        let last = here.next_back().and_then(|holding| holding.ended);
        last.is_none_or(|(mark, _)| mark.at >= self.store_since || mark.at < self.origin.taken_at)
    }

    fn is_same_store(&self) -> bool {
        self.origin.store_since == self.store_since
    }

    /// Returns whether the Region's replica was removed after the backup.
    fn was_removed(&self, key_id: &KeyId, control: &ControlState) -> bool {
        let holdings = control.history(key_id).into_iter().flat_map(|history| &history.holdings);
        let mut here = holdings.filter(|holding| holding.region == self.region).filter_map(|holding| holding.ended);
        here.any(|(mark, end)| end == HoldingEnd::ReplicaRemoved && mark.at >= self.origin.taken_at)
    }
}
