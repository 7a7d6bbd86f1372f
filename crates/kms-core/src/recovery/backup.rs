//! What a backup has of a Region. [`crate::recovery::restore`] decides what returns from it.

mod coverage;
mod shared;
mod voucher;

pub use coverage::{Coverage, Reach, Receipt};
pub use shared::SharedBackup;
pub use voucher::Vouchers;

use crate::control::{ControlState, Holder, HolderStatus, KeySet};
use crate::recovery::quarantine::{Boxes, is_quarantined, key_set_of};
use crate::regional::{AliasRecord, GrantRecord, KeyRecord, KeyStamps, LastUse, RegionalChange, RegionalState};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Most grants in one part of a key, which bounds the size of messages.
pub const GRANTS_PER_PART: usize = 100;

/// What a backup has of a key except its material, or a part of it. A key with very many grants has several parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyBackup {
    /// The key resource.
    pub record: Arc<KeyRecord>,
    /// Its stamps; `None` in a backup from below format level 8.
    pub stamps: Option<KeyStamps>,
    /// The key set of a multi-Region key, without sealed material.
    pub set: Option<Arc<KeySet>>,
    /// The Region's statements that the versions belong to this key.
    pub vouchers: Vouchers,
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
    pub fn all(region: &RegionName, regional: &RegionalState, control: &ControlState) -> Vec<Self> {
        let one = |record: &Arc<KeyRecord>| {
            let key_id = &record.key_id;
            let aliases = regional.aliases_of(key_id).filter_map(|name| regional.alias(&record.account, name));
            // A restore needs the key set, which the control state lacks if the key is set aside.
            let implied =
                || is_quarantined(region, control, record).then(|| key_set_of(region, record, &Boxes::new()).into());
            Self {
                record: Arc::clone(record),
                stamps: Some(regional.stamps(record).into_owned()),
                set: control.key_set(key_id).cloned().or_else(implied),
                vouchers: Vouchers::new(),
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
    pub fn of_resource(record: &Arc<KeyRecord>, stamps: Option<KeyStamps>, set: Option<&KeySet>) -> Self {
        let (record, set) = (Arc::clone(record), set.map(|set| Arc::new(without_boxes(set))));
        let (vouchers, aliases, grants) = Default::default();
        Self { record, stamps, set, vouchers, aliases, last_use: None, grants, part: 0, more: false }
    }

    /// Returns the rows of the regional state, in the order of a file.
    pub fn rows(&self) -> impl Iterator<Item = RegionalChange> {
        let key_id = self.record.key_id;
        let stamps = self.stamps.iter().map(move |stamps| RegionalChange::PutStamps(key_id, stamps.clone().into()));
        let aliases = self.aliases.iter().cloned().map(RegionalChange::PutAlias);
        let last_use = self.last_use.iter().map(move |used| RegionalChange::PutLastUse(key_id, used.clone().into()));
        let grants = self.grants.iter().cloned().map(RegionalChange::PutGrant);
        [RegionalChange::PutKey(Arc::clone(&self.record))]
            .into_iter()
            .chain(stamps)
            .chain(aliases)
            .chain(last_use)
            .chain(grants)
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
}

/// Returns a key set with empty boxes, and without the copies of what other Regions have.
fn without_boxes(set: &KeySet) -> KeySet {
    let mut set = set.clone();
    for holder in set.holders.values_mut() {
        *holder = Holder { status: HolderStatus::Ready, unopened: BTreeSet::new(), kept: None, ..*holder };
    }
    for sealed in set.materials.iter_mut().flat_map(|version| version.boxes.values_mut()) {
        sealed.bytes.clear();
    }
    set
}

/// The state from which a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupOrigin {
    /// When the backup was made.
    pub taken_at: Timestamp,
    /// Since when the Region's store of that time exists. This time identifies the store.
    pub store_since: Timestamp,
}
