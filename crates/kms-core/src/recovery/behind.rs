//! What a Region may do before it knows that it is up to date, and what it then takes from the control log.
//!
//! After a start, the control state may be old or a step of a replay, and the whole store may be an older copy. The
//! Region takes a [`Baseline`] before it applies any entry, and works with [`Knowledge::MayBeBehind`]. After its first
//! linearisable read it submits [`Baseline::corrections`] until there are none. From then on it is
//! [`Knowledge::Current`].

use crate::control::{ControlState, FormatLevel, Holder, KeySet};
use crate::reconcile::{Step, next_step};
use crate::recovery::legacy;
use crate::recovery::merge::{Cells, KeyCells, Replica};
use crate::recovery::quarantine::{ended_in, follows_deletion, is_quarantined};
use crate::regional::{
    GrantRange, KeyRecord, Property, RegionalBody, RegionalState, Removal, ScheduledDestruction, Stamp,
};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most dates or tombstones in one command, whose rows the store writes as one batch.
const ROWS_PER_COMMAND: usize = 1_000;

/// Whether a Region has compared its store with the control log since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    /// Not yet. The Region serves the keys that it has, but destroys, creates and reports nothing.
    MayBeBehind,
    /// It has.
    Current,
}

/// What a Region's store had at its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Baseline {
    region: RegionName,
    started: Stamp,
    dates: BTreeSet<ScheduledDestruction>,
    /// The key sets, if their copies of properties have no stamps and so show no age.
    unstamped: BTreeMap<KeyId, Arc<KeySet>>,
    /// The latest stamp of the store's multi-Region keys, if its control state had none. Catching up can
    /// raise its level, so the caller must keep the value of the first start until the corrections are done.
    pub copied_until: Option<Stamp>,
}

impl Baseline {
    /// Records the states at a start. `started` is the time of the first start since the last comparison.
    /// `interrupted` says that an earlier run has applied entries of the control log and ended before its corrections.
    /// The control state then no longer shows what the store knew.
    #[must_use]
    pub fn take(
        region: &RegionName,
        (regional, control): (&RegionalState, &ControlState),
        started: Timestamp,
        interrupted: bool,
    ) -> Self {
        let keys = regional.multi_region_keys().filter(|_| legacy::lacks_stamps(control));
        let mut unstamped: BTreeMap<_, _> =
            keys.filter_map(|key_id| Some((*key_id, Arc::clone(control.key_set(key_id)?)))).collect();
        let stamps = unstamped.keys().filter_map(|key_id| Some(regional.stamps(regional.key(key_id)?)));
        let copied_until = stamps.map(|it| it.own.values().copied().fold(it.base, Stamp::max)).max();
        if interrupted {
            unstamped.clear();
        }
        Self { region: region.clone(), started: Stamp::at(started), dates: regional.dates(), unstamped, copied_until }
    }

    /// Returns the commands that correct the store. `control` must include everything that was committed at the start.
    /// `is_copy` is true if evidence outside these states shows that the store is a copy.
    #[must_use]
    pub fn corrections(&self, regional: &RegionalState, control: &ControlState, is_copy: bool) -> Vec<RegionalBody> {
        let mut later: Vec<RegionalBody> = self.destroyed(regional, control).collect();
        let (is_copy, mut gone, mut bases) = (is_copy || !later.is_empty(), Vec::new(), Vec::new());
        let until = if legacy::lacks_stamps(control) { Some(Stamp::NEVER) } else { self.copied_until };
        for record in regional.multi_region_keys().filter_map(|key_id| regional.key(key_id)) {
            let (key_id, set) = (record.key_id, control.key_set(&record.key_id));
            if next_step(&self.region, set.map(AsRef::as_ref), Some(record)) == Some(Step::Destroy) {
                let destroy = RegionalBody::DestroyReplica { key_id, created_at: record.created_at };
                // A successor may have to take over requests that this resource has acknowledged.
                let has_successor = set.is_some_and(|set| set.is_held_by(&self.region));
                gone.extend((!has_successor && !is_quarantined(&self.region, control, record)).then_some(destroy));
            } else if let Some(holder) = set.and_then(|set| set.holders.get(&self.region)) {
                bases.extend(self.base_of_successor(regional, control, record));
                later.extend(later_in_log(regional, record, holder));
                let then = self.unstamped.get(&key_id).and_then(|set| set.holders.get(&self.region));
                if let Some(until) = until {
                    let copy =
                        legacy::OlderCopy { region: &self.region, regional, control, started: self.started, until };
                    // Different properties may be requests that the log has not seen. A missing import is evidence of a copy.
                    let properties = is_copy.then(|| copy.later_in_log(record, then, holder)).flatten();
                    let cells = [properties, copy.expired_imports(record)];
                    later.extend(cells.into_iter().filter_map(|it| change(regional, it?)));
                }
            }
        }
        // The holds come first, because the other commands remove the evidence of a copy.
        let dates = self.dates.iter().filter(|_| is_copy || !later.is_empty());
        hold(regional, dates.copied())
            .into_iter()
            .chain(gone)
            .chain(later)
            .chain(bases)
            .chain(lacking_tombstones(&self.region, regional, control))
            .collect()
    }

    /// Gives a base to the successor of a deleted replica, if 0.3 has recovered it without stamps after a lost disk.
    fn base_of_successor(
        &self,
        regional: &RegionalState,
        control: &ControlState,
        record: &KeyRecord,
    ) -> Option<RegionalBody> {
        let stamps = regional.stamps(record);
        let began = match (stamps.base, stamps.listed) {
            (Stamp::UNKNOWN, _) if follows_deletion(&self.region, control, &record.key_id) => record.created_at,
            // 0.3 has restored such a replica, perhaps to a cluster that knows of no deletion.
            (Stamp::UNKNOWN, listed) if listed != Stamp::UNKNOWN && listed.time() < record.created_at => listed.time(),
            _ => return None,
        };
        let (mut stamps, mut cells) = (stamps.into_owned(), Cells::default());
        stamps.outrank_deleted_replica(began);
        cells.merge_key(KeyCells::of(record, &stamps));
        change(regional, cells)
    }

    /// Destroys the single-Region keys that exist here although the control log has their destruction on record.
    fn destroyed(&self, regional: &RegionalState, control: &ControlState) -> impl Iterator<Item = RegionalBody> {
        let holds = |(key_id, at): &(KeyId, Timestamp)| {
            regional.key(key_id).is_some_and(|record| regional.stamps(record).of(&Property::State).time() <= *at)
        };
        control
            .destroyed_in(&self.region)
            .into_iter()
            .filter(holds)
            .map(|(key_id, _)| RegionalBody::DestroyRecorded(key_id))
    }
}

/// Returns the commands that give a store the destructions and departures that only the control log has. Its backups then
/// have them if the cluster is lost.
fn lacking_tombstones(region: &RegionName, regional: &RegionalState, control: &ControlState) -> Vec<RegionalBody> {
    let destroyed = control.destroyed_in(region).into_iter().map(|(key_id, at)| (Removal::Key(key_id), at));
    let recorded = destroyed.chain(ended_in(region, control));
    let dropped = regional.removal(&Removal::Tombstones);
    let is_lacking = |(removal, at): &(Removal, Timestamp)| {
        let (Removal::Key(key_id) | Removal::Departure(key_id)) = removal else { return false };
        regional.key(key_id).is_none() && regional.removal(removal).is_none() && dropped < Some(Stamp::at(*at))
    };
    let lacking: Vec<_> = recorded.filter(is_lacking).map(|(removal, at)| (removal, Stamp::end_of(at))).collect();
    lacking.chunks(ROWS_PER_COMMAND).map(|some| Cells::of_removals(some.iter().cloned()).into()).collect()
}

/// Returns the commands that hold dates of a store that may lack changes.
pub fn hold(regional: &RegionalState, dates: impl IntoIterator<Item = ScheduledDestruction>) -> Vec<RegionalBody> {
    let unheld: Vec<ScheduledDestruction> =
        dates.into_iter().filter(|it| regional.has_date(it) && !regional.is_held(it)).collect();
    unheld.chunks(ROWS_PER_COMMAND).map(|dates| RegionalBody::SuspendDestructions(dates.into())).collect()
}

/// Returns the merge of the properties that the control log keeps of a key resource, if any of them is later.
pub(crate) fn later_in_log(regional: &RegionalState, record: &KeyRecord, holder: &Holder) -> Option<RegionalBody> {
    let own = regional.stamps(record);
    let kept = holder.kept.as_ref().filter(|kept| !kept.match_record(record, &own, FormatLevel::LATEST))?;
    let (in_log, mut stamps) = (kept.stamps.as_ref()?, kept.stamps.clone()?);
    stamps.own.extend(own.missed_tombstones(record, (&kept.properties.tags, in_log)));
    let mut cells = Cells::of_kept(record, kept, &stamps);
    cells.close_former(record.key_id, Replica::of(record, &own));
    change(regional, cells)
}

/// Returns the command that merges cells, unless it would change nothing.
pub(crate) fn change(regional: &RegionalState, cells: Cells) -> Option<RegionalBody> {
    regional.merged_rows(&cells, GrantRange::default()).is_ok_and(|rows| !rows.is_empty()).then(|| cells.into())
}
