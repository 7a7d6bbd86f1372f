//! The history of key material: which Region held which version, and when. `apply` derives it from the change of the
//! key set, so that no command can be forgotten. It is kept after replicas and the key itself are deleted.

use super::{Holder, HolderStatus, KeySet, MaterialVersion};
use crate::regional::Property;
use kms_types::{AccountId, KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Most holdings kept for one key. Beyond it the oldest ended ones are dropped and counted.
pub const HOLDINGS_MAX: usize = 1024;

/// A position in the control log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    /// Index in the log; 0 for a time before histories were recorded.
    pub index: u64,
    /// The proposer's clock.
    pub at: Timestamp,
}

/// Where the material of one key has been.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyHistory {
    /// The key.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Whether the key existed before its history. Holdings that had ended by then are unknown.
    pub reconstructed: bool,
    /// Number of ended holdings that were dropped to keep the history bounded.
    pub dropped: u64,
    /// When the key was permanently deleted.
    pub deleted: Option<Mark>,
    /// Whether the key set has returned from a backup.
    pub restored: bool,
    /// Holdings in the order in which they began; for one command by material and Region.
    pub holdings: Vec<Holding>,
    /// When each Region last lost a key resource that had no material, which no holding shows.
    pub empty_removals: BTreeMap<RegionName, Mark>,
}

/// One material version in one Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The Region.
    pub region: RegionName,
    /// The material.
    pub material_id: KeyMaterialId,
    /// When the Region could first have the material: it was sealed to the Region, or the Region reported an import.
    pub from: Mark,
    /// When the material was known to be installed, reported by the Region itself or by the primary after asking it.
    pub installed: Option<Mark>,
    /// When the Region lost its right to the material. It destroys its rows when it applies this log entry.
    pub ended: Option<(Mark, HoldingEnd)>,
}

/// Why a Region no longer holds a material version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldingEnd {
    /// The replica was removed.
    ReplicaRemoved,
    /// The key was deleted.
    KeyDeleted,
    /// Imported material was deleted in the Region or expired there.
    ImportRemoved,
    /// Imported material was withdrawn before it became current.
    Withdrawn,
    /// An operator gave the key up with its only Region, or with the only one that had not scheduled its deletion. It can
    /// return from a backup.
    KeyGivenUp,
}

/// The kind of command that changes a key set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Ordinary,
    /// The removal of a Region.
    Removal,
    /// The return of the key set from a backup.
    Restore,
}

impl HoldingEnd {
    /// Returns the name in reports.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ReplicaRemoved => "REPLICA_REMOVED",
            Self::KeyDeleted => "KEY_DELETED",
            Self::ImportRemoved => "IMPORT_REMOVED",
            Self::Withdrawn => "WITHDRAWN",
            Self::KeyGivenUp => "KEY_GIVEN_UP",
        }
    }
}

impl KeyHistory {
    /// Returns the history after a command that changed `old` into `new`, or `None` if the key is unknown.
    #[must_use]
    pub(super) fn after(
        before: Option<&Self>,
        old: Option<&KeySet>,
        new: Option<&KeySet>,
        mark: Mark,
        cause: Cause,
    ) -> Option<Self> {
        let mut history = match (before, old.or(new)) {
            (Some(before), _) => before.clone(),
            (None, Some(set)) => Self::of_older_key(set, old.is_some()),
            (None, None) => return None,
        };
        match new {
            None if cause == Cause::Removal => history.end_all(mark, HoldingEnd::KeyGivenUp),
            None if old.is_some_and(|old| history.outlives(old)) => history.end_all(mark, HoldingEnd::ReplicaRemoved),
            None => history.end_all(mark, HoldingEnd::KeyDeleted),
            Some(new) => history.compare(old, new, mark, cause),
        }
        history.restored |= cause == Cause::Restore;
        history.drop_oldest();
        Some(history)
    }

    /// Adds the versions that a backup has `named` and that have not `returned` from it, as given up.
    pub(super) fn with_lacking(mut self, named: &KeySet, returned: &KeySet, mark: Mark) -> Self {
        let lacking = held(named).filter(|(_, version)| returned.material(&version.material_id).is_none());
        self.holdings.extend(lacking.map(|(region, version)| Holding {
            region: region.clone(),
            material_id: version.material_id,
            from: mark,
            installed: None,
            ended: Some((mark, HoldingEnd::KeyGivenUp)),
        }));
        self.drop_oldest();
        self
    }

    /// Records the withdrawal of a version also if no Region has reported its import. The primary Region has seen the
    /// material, and a store that has it must not return it.
    pub(super) fn with_withdrawal(mut self, primary: &RegionName, material_id: KeyMaterialId, mark: Mark) -> Self {
        if !self.has_withdrawn(&material_id) {
            let (region, ended) = (primary.clone(), Some((mark, HoldingEnd::Withdrawn)));
            self.holdings.push(Holding { region, material_id, from: mark, installed: None, ended });
            self.drop_oldest();
        }
        self
    }

    /// Records the Regions that leave a key set without material. An older copy must still learn of their removal.
    pub(super) fn with_empty_removals(mut self, old: &KeySet, new: Option<&KeySet>, mark: Mark, cause: Cause) -> Self {
        let has_left = |region: &&RegionName| new.map_or(cause != Cause::Removal, |new| !new.is_held_by(region));
        let is_empty = |region: &&RegionName| !held(old).any(|(holder, _)| holder == *region);
        let removed: Vec<_> = old.holders.keys().filter(has_left).filter(is_empty).collect();
        self.empty_removals.extend(removed.into_iter().map(|region| (region.clone(), mark)));
        self
    }

    /// Returns when and why a Region has lost a version or a key resource, in no order.
    pub fn ends_in(&self, region: &RegionName) -> impl Iterator<Item = (Mark, HoldingEnd)> {
        let holdings = self.holdings.iter().filter(move |it| it.region == *region).filter_map(|it| it.ended);
        holdings.chain(self.empty_removals.get(region).map(|mark| (*mark, HoldingEnd::ReplicaRemoved)))
    }

    /// Returns when the key was given up with a Region, unless the Region has lost it in another way since.
    pub(super) fn given_up_in(&self, region: &RegionName) -> Option<Mark> {
        let (mark, end) = self.ends_in(region).max_by_key(|(mark, _)| *mark)?;
        (end == HoldingEnd::KeyGivenUp).then_some(mark)
    }

    /// Returns whether the key outlives the deletion of its `last` resource. It does if the caller asked for that while another
    /// Region had the key, and an operator has given that one up since: nobody has asked to delete the last copy.
    fn outlives(&self, last: &KeySet) -> bool {
        let stamps = last.holders.values().filter_map(|holder| holder.kept.as_ref()?.stamps.as_ref());
        let Some(requested_at) = stamps.map(|stamps| stamps.of(&Property::State).time()).max() else { return false };
        let others: BTreeSet<_> = self.holdings.iter().map(|it| &it.region).filter(|it| !last.is_held_by(it)).collect();
        others.into_iter().filter_map(|region| self.given_up_in(region)).any(|mark| requested_at <= mark.at)
    }

    /// Returns whether the key has returned from a backup, and the Region's backup may follow.
    pub(super) fn awaits(&self, region: &RegionName) -> bool {
        self.restored && !self.ends_in(region).any(|(_, end)| end == HoldingEnd::ReplicaRemoved)
    }

    pub(super) fn has_withdrawn(&self, id: &KeyMaterialId) -> bool {
        self.holdings.iter().any(|it| it.material_id == *id && matches!(it.ended, Some((_, HoldingEnd::Withdrawn))))
    }

    /// Returns whether the history is complete, and no Region has ever reported material of the key as installed.
    #[must_use]
    pub fn has_no_installation(&self) -> bool {
        let is_complete = !self.reconstructed && !self.restored && self.dropped == 0;
        is_complete && self.holdings.iter().all(|holding| holding.installed.is_none())
    }

    /// Returns the holdings that have not ended.
    pub fn open(&self) -> impl Iterator<Item = &Holding> {
        self.holdings.iter().filter(|holding| holding.ended.is_none())
    }

    /// Returns the history of a key of which only the key set is known.
    #[must_use]
    pub fn of_key_set(set: &KeySet) -> Self {
        Self::of_older_key(set, true)
    }

    /// Returns whether the open holdings match the key set.
    pub(super) fn matches_key_set(&self, set: &KeySet) -> bool {
        let open: BTreeSet<_> = self.open().map(|holding| (&holding.region, holding.material_id)).collect();
        open == held(set).map(|(region, version)| (region, version.material_id)).collect()
    }

    /// Returns an empty history, or for an existing key the history that its key set implies.
    fn of_older_key(set: &KeySet, exists: bool) -> Self {
        let since = |region: &RegionName, version: &MaterialVersion| {
            let added_at = set.holders.get(region).map_or(version.created_at, |holder| holder.added_at);
            Mark { index: 0, at: added_at.max(version.created_at) }
        };
        let known = held(set).map(|(region, version)| Holding {
            region: region.clone(),
            material_id: version.material_id,
            from: since(region, version),
            installed: None,
            ended: None,
        });
        Self {
            key_id: set.key_id,
            account: set.account,
            reconstructed: exists,
            dropped: 0,
            deleted: None,
            restored: false,
            holdings: if exists { known.collect() } else { Vec::new() },
            empty_removals: BTreeMap::new(),
        }
    }

    fn end_all(&mut self, mark: Mark, end: HoldingEnd) {
        self.deleted = (end == HoldingEnd::KeyDeleted).then_some(mark);
        for holding in self.holdings.iter_mut().filter(|holding| holding.ended.is_none()) {
            holding.ended = Some((mark, end));
        }
    }

    fn compare(&mut self, old: Option<&KeySet>, new: &KeySet, mark: Mark, cause: Cause) {
        self.deleted = None;
        let is_given_up = cause == Cause::Removal && awaits_deletion(new) && !old.is_some_and(awaits_deletion);
        let now: BTreeSet<(KeyMaterialId, &RegionName)> = held(new).map(|(r, v)| (v.material_id, r)).collect();
        for holding in self.holdings.iter_mut().filter(|holding| holding.ended.is_none()) {
            if !now.contains(&(holding.material_id, &holding.region)) {
                holding.ended =
                    Some((mark, if is_given_up { HoldingEnd::KeyGivenUp } else { why_ended(new, holding) }));
            }
        }
        let open: BTreeSet<_> = self.open().map(|h| (h.material_id, h.region.clone())).collect();
        let begun = now.into_iter().filter(|(material_id, region)| !open.contains(&(*material_id, (*region).clone())));
        self.holdings.extend(begun.map(|(material_id, region)| Holding {
            region: region.clone(),
            material_id,
            from: mark,
            installed: None,
            ended: None,
        }));
        for holding in self.holdings.iter_mut().filter(|h| h.ended.is_none() && h.installed.is_none()) {
            if new.is_external() || is_now_installed(old, new, holding) {
                holding.installed = Some(mark);
            }
        }
    }

    fn drop_oldest(&mut self) {
        while self.holdings.len() > HOLDINGS_MAX {
            let Some(oldest) = self.holdings.iter().position(|holding| holding.ended.is_some()) else { return };
            self.holdings.remove(oldest);
            self.dropped = self.dropped.saturating_add(1);
        }
    }
}

/// Returns each Region with the versions that it may have: those sealed to it, and those that it reported as imported.
fn held(set: &KeySet) -> impl Iterator<Item = (&RegionName, &MaterialVersion)> {
    set.materials
        .iter()
        .flat_map(|version| version.boxes.keys().chain(&version.imported_by).map(move |region| (region, version)))
}

/// Returns whether every holder has reported that the key's deletion is scheduled.
fn awaits_deletion(set: &KeySet) -> bool {
    set.holders.values().all(|Holder { kept, .. }| kept.as_ref().is_some_and(|kept| kept.awaits_deletion))
}

fn why_ended(new: &KeySet, holding: &Holding) -> HoldingEnd {
    if !new.is_held_by(&holding.region) {
        HoldingEnd::ReplicaRemoved
    } else if new.material(&holding.material_id).is_none() {
        HoldingEnd::Withdrawn
    } else {
        HoldingEnd::ImportRemoved
    }
}

/// Returns whether this command shows that a version is installed. Either the version was activated, because the
/// primary has asked every holder that was not excluded; or the Region reported its replica ready, which covers all
/// versions activated by then.
fn is_now_installed(old: Option<&KeySet>, new: &KeySet, holding: &Holding) -> bool {
    let Some(version) = new.material(&holding.material_id) else { return false };
    if version.activation.as_ref().is_none_or(|activation| activation.without.contains(&holding.region)) {
        return false;
    }
    let was_staged =
        old.and_then(|old| old.material(&holding.material_id)).is_some_and(|version| version.activation.is_none());
    let ready = |set: &KeySet| set.holders.get(&holding.region).is_some_and(|h| h.status == HolderStatus::Ready);
    was_staged || (ready(new) && !old.is_some_and(ready))
}
