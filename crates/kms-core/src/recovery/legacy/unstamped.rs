//! Gives stamps to what has none: the stores of 0.1 and 0.2, and backups, folders and kept properties from below
//! [`FormatLevel::STAMPS`].
//!
//! A source gets the time at which it was last written, never the time of the upgrade: an old copy may be upgraded last.
//! It had no tombstones, so whatever it lacks from before that time counts as removed ([`KeyStamps::listed`]).

use crate::control::{ControlState, FormatLevel, Holder, HolderStatus, HoldingEnd, Positions};
use crate::recovery::merge::{Cells, KeyCells};
use crate::regional::{
    Expiry, KeyRecord, KeyStamps, Lifecycle, LocalMaterial, Property, RegionalChange, RegionalState,
    ScheduledDestruction, Stamp,
};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the stamps of a key resource in a source that was last written at `written`, by a store that exists `since`.
#[must_use]
pub fn stamps(record: &KeyRecord, written: Timestamp, since: Timestamp) -> KeyStamps {
    let base = Stamp::at(written);
    KeyStamps { listed: if is_recovered(record, since) { Stamp::UNKNOWN } else { base }, ..KeyStamps::since(base) }
}

/// Dates a key back to its creation if its source was written after the Region began to report `positions`. Only an older
/// copy still writes without stamps then.
pub(crate) fn backdate_copy(stamps: &mut KeyStamps, record: &KeyRecord, positions: &Positions) {
    if positions.0.iter().any(|position| position.began < stamps.base.time()) {
        [stamps.base, stamps.listed] = [stamps.base, stamps.listed].map(|it| it.min(Stamp::at(record.created_at)));
    }
}

/// Returns the rows that stamp a store which an earlier version has last written at `written`. `is_restored` says
/// whether that version has restored a key from a backup.
pub fn stamp_store(
    state: &RegionalState,
    (written, since): (Timestamp, Timestamp),
    is_restored: impl Fn(&KeyId) -> bool,
) -> Vec<RegionalChange> {
    let records = state.multi_region_keys().filter_map(|key_id| state.key(key_id));
    let recovered = records.filter(|record| is_recovered(record, since) && !is_restored(&record.key_id));
    let own =
        recovered.map(|record| RegionalChange::PutStamps(record.key_id, Arc::new(stamps(record, written, since))));
    own.chain([RegionalChange::PutUnstampedUntil(Stamp::at(written))]).collect()
}

/// Returns whether a store has a key from the control log, and so without the aliases, grants and imports of the store
/// before it.
pub(super) fn is_recovered(record: &KeyRecord, since: Timestamp) -> bool {
    record.is_multi_region() && record.created_at < since
}

/// Returns whether 0.1 may have created an unfinished key resource while it replayed the control log. Its properties may then
/// be from an earlier entry. Nothing has changed it since the store got its stamps, and the log's copy has none.
pub(crate) fn is_from_replay(regional: &RegionalState, record: &KeyRecord, holder: &Holder) -> bool {
    let stamps = regional.stamps(record);
    let is_untouched = stamps.own.is_empty() && Some(stamps.base) == regional.unstamped_until();
    let has_unstamped_copy = holder.kept.as_ref().is_some_and(|kept| kept.stamps.is_none());
    is_untouched && holder.status == HolderStatus::Ready && has_unstamped_copy
}

/// Returns whether the control log keeps properties without stamps. No file of the backup folder has any then, so the Region
/// cannot restore itself.
#[must_use]
pub fn lacks_stamps(control: &ControlState) -> bool {
    control.format_level() < FormatLevel::STAMPS
}

/// Returns the imports of a multi-Region key that a Region has reported as missing, each with that time, unless the last
/// loss of its disk or one of the known `losses` explains the report. A caller may have deleted them. Any other lost disk or
/// older copy causes the same report, so it must never become a tombstone.
pub(crate) fn missing_imports<'a>(
    (region, control): (&RegionName, &ControlState),
    (record, stamps): (&'a KeyRecord, &KeyStamps),
    losses: &BTreeMap<KeyMaterialId, Timestamp>,
) -> Vec<(&'a LocalMaterial, Timestamp)> {
    let lost_at = control.region(region).and_then(|entry| entry.recovery.store_lost_at);
    let missing = record.materials.iter().filter(|it| it.import.is_some() && it.is_present()).filter_map(|version| {
        let (id, last) = (version.material_id, control.last_holding(region, &record.key_id, &version.material_id)?);
        let ((mark, end), had) = (last.ended?, stamps.of(&Property::Import(id)).time());
        // A loss explains nothing if the Region has had the material again since.
        let since = if had < mark.at { had.max(last.from.at) } else { last.from.at };
        let is_loss = lost_at.iter().chain(losses.get(&id)).any(|lost_at| (since..=mark.at).contains(lost_at));
        (end == HoldingEnd::ImportRemoved && !is_loss).then_some((version, mark.at))
    });
    missing.collect()
}

/// Returns whether a held expiry stands for a [missing import](OlderCopy::expired_imports), and is not the owner's date.
pub(crate) fn is_presumed(
    region: &RegionName,
    control: &ControlState,
    record: &KeyRecord,
    date: &ScheduledDestruction,
) -> bool {
    let version = date.material_id.and_then(|id| record.material(&id));
    if version.and_then(LocalMaterial::expiry) == Some(Expiry::Presumed) {
        return true;
    }

    // 0.2 has set the time of the report instead.
    let mut ends = control.history(&date.key_id).into_iter().flat_map(|history| history.ends_in(region));
    ends.any(|(mark, _)| Some(mark.at) == date.at)
}

/// Returns the keys with imported material that an older copy holds as expired, because a caller may have deleted it.
#[must_use]
pub fn presumed_expiries(region: &RegionName, regional: &RegionalState, control: &ControlState) -> BTreeSet<KeyId> {
    let presumed = regional
        .held_expiries()
        .filter(|date| regional.key(&date.key_id).is_some_and(|record| is_presumed(region, control, record, date)));
    presumed.map(|date| date.key_id).collect()
}

/// Returns the properties of a stored key that the control log keeps, and that the `offered` cells would replace.
pub(crate) fn disputed(
    (region, control): (&RegionName, &ControlState),
    (record, stamps): (&KeyRecord, &KeyStamps),
    offered: &KeyCells,
) -> Vec<Property> {
    let kept = control.key_set(&record.key_id).and_then(|set| set.holders.get(region)?.kept.as_ref());
    let Some(kept) = kept.filter(|_| !stamps.is_awaited()) else { return Vec::new() };
    let mut cells = KeyCells::of(record, stamps);
    let sets_state = offered.state > cells.state;
    cells.merge(offered.clone());
    let (merged, merged_stamps) = cells.rows(Some(record));
    let mut properties = differences(record, &merged);
    properties.retain(|property| match property {
        // The control log keeps a scheduled deletion as disabled.
        Property::State => sets_state && kept.enabled != (merged.lifecycle == Lifecycle::Enabled),
        Property::Policy | Property::Description | Property::Tag(_) => true,
        // The material has returned after this deletion, either by a request or from an outdated source.
        Property::Import(id) if !merged.has_material(id) => control
            .last_holding(region, &record.key_id, id)
            .is_some_and(|last| last.ended.is_none() && last.from.at > merged_stamps.of(property).time()),
        Property::Rotation | Property::Mark(_) | Property::AnyImport | Property::Import(_) => false,
    });
    properties
}

/// Returns the properties in which two states of a key resource differ.
pub(super) fn differences(old: &KeyRecord, new: &KeyRecord) -> Vec<Property> {
    let single = [
        (Property::State, old.lifecycle != new.lifecycle),
        (Property::Policy, (&old.policy, old.policy_names) != (&new.policy, new.policy_names)),
        (Property::Description, old.description != new.description),
        (Property::Rotation, old.rotation != new.rotation && !new.is_multi_region()),
    ];
    let names: BTreeSet<&String> = old.tags.keys().chain(new.tags.keys()).collect();
    let tags = names.into_iter().map(|name| (Property::Tag(name.clone()), old.tags.get(name) != new.tags.get(name)));
    let import = |record: &KeyRecord, id| {
        let import = record.material(id)?.import.as_ref().filter(|import| import.present)?;
        Some((import.expiry, import.description.clone()))
    };
    let ids: BTreeSet<_> = old.materials.iter().chain(&new.materials).map(|version| &version.material_id).collect();
    let imports = ids.into_iter().map(|id| (Property::Import(*id), import(old, id) != import(new, id)));
    single
        .into_iter()
        .chain(tags)
        .chain(imports)
        .filter(|(_, differs)| *differs)
        .map(|(property, _)| property)
        .collect()
}

/// An older copy from below [`FormatLevel::STAMPS`]. It compares values with the control log even after
/// `upgrade finish`. The log's stamps can be too early, because a recovered store or another copy may have supplied them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OlderCopy<'a> {
    pub(crate) region: &'a RegionName,
    pub(crate) regional: &'a RegionalState,
    pub(crate) control: &'a ControlState,
    /// Requests from this stamp on have reached the copy.
    pub(crate) started: Stamp,
    /// A later stamp is not the copy's own. It has come from a source with stamps, such as the backup folder.
    pub(crate) until: Stamp,
}

impl OlderCopy<'_> {
    /// Returns what the control log has kept since the copy was made. `then` is the holder that the copy knew. Each value
    /// gets the step after the copy's own stamp, so that a backup folder still wins against it.
    pub(crate) fn later_in_log(&self, record: &KeyRecord, then: Option<&Holder>, now: &Holder) -> Option<Cells> {
        let kept = now.kept.as_ref()?;
        let (own, later) = (self.regional.stamps(record), kept.applied_to(record));
        let known = then.and_then(|holder| holder.kept.as_ref()).map(|known| known.applied_to(record));
        let changed = known.map(|known| differences(&known, &later));
        let mut stamps = KeyStamps::default();
        for property in differences(record, &later) {
            let is_later = match property {
                Property::Import(_) => false,
                Property::State if kept.stamps.as_ref().is_some_and(|it| it.waits_disabled) => false,
                // The control log keeps a scheduled deletion as disabled. The key may have been enabled in between.
                Property::State if !kept.enabled => record.deletion().is_none() && !own.waits_disabled,
                // Any other property may have been changed without a majority.
                _ => changed.as_ref().is_none_or(|changed| changed.contains(&property)),
            };
            let stamp = own.of(&property);
            let is_copied = stamp < self.started && stamp <= self.until;
            stamps.own.extend((is_later && is_copied).then(|| (property, stamp.next_step())));
        }
        (!stamps.own.is_empty()).then(|| Cells::of_kept(record, kept, &stamps))
    }

    /// Returns the cells in which the copy's [missing imports](missing_imports) have expired. The merge holds these dates, so
    /// the material is neither usable nor destroyed until a backup, the owner or an operator decides.
    pub(crate) fn expired_imports(&self, record: &KeyRecord) -> Option<Cells> {
        let stamps = self.regional.stamps(record);
        let missing = missing_imports((self.region, self.control), (record, &stamps), &BTreeMap::new());
        let unexpired = missing.into_iter().filter(|(version, at)| version.expires_at().is_none_or(|it| it > *at));
        let copied = unexpired.filter(|(version, reported_at)| {
            let stamp = stamps.of(&Property::Import(version.material_id));
            stamp.time() < *reported_at && stamp <= self.until
        });
        presume_expiry(record, &stamps, copied.map(|(version, _)| version.material_id))
    }
}

/// Returns the cells that replace the presumed expiries of 0.2 with [`Expiry::Presumed`].
pub(crate) fn migrated_expiries(
    (region, control): (&RegionName, &ControlState),
    regional: &RegionalState,
    record: &KeyRecord,
) -> Option<Cells> {
    let stamps = regional.stamps(record);
    let held = record.dates().filter(|date| regional.is_held(date) && is_presumed(region, control, record, date));
    // An owner's date can equal the time of the report too, but it follows the import's own stamp.
    let is_of_0_2 = |(id, at): &(_, _)| {
        let is_migrated = record.material(id).and_then(LocalMaterial::expiry) == Some(Expiry::Presumed);
        !is_migrated && stamps.own.get(&Property::Import(*id)).is_none_or(|it| *at <= it.time())
    };
    presume_expiry(
        record,
        &stamps,
        held.filter_map(|date| date.material_id.zip(date.at)).filter(is_of_0_2).map(|(id, _)| id),
    )
}

/// Returns the cells in which these imports have [`Expiry::Presumed`], or `None` if there are none.
fn presume_expiry(record: &KeyRecord, stamps: &KeyStamps, ids: impl Iterator<Item = KeyMaterialId>) -> Option<Cells> {
    let mut ids = ids.peekable();
    ids.peek()?;
    let (mut expired, mut stamps, mut cells) = (record.clone(), stamps.clone(), Cells::default());
    for id in ids {
        expired.materials.iter_mut().find(|it| it.material_id == id)?.import.as_mut()?.expiry = Some(Expiry::Presumed);
        stamps.own.insert(Property::Import(id), stamps.of(&Property::Import(id)).next_step());
    }
    cells.merge_key(KeyCells::of(&expired, &stamps));
    Some(cells)
}
