//! What a Region may do before it knows that it is up to date, and how it corrects a store that is a copy.
//!
//! After a start, the control state may be old or a step of a replay, and the whole store may be an older copy. The
//! Region takes a [`Baseline`] before it applies any entry, and works with [`Knowledge::MayBeBehind`]. After its first
//! linearisable read it submits [`Baseline::corrections`] until there are none. From then on it is
//! [`Knowledge::Current`].

use crate::control::{ControlState, DestroyedKey, FormatLevel, HoldingEnd, InitialProperties, KeptProperties, KeySet};
use crate::reconcile::{Step, next_step};
use crate::regional::{Adoption, KeyDate, KeyRecord, RegionalBody, RegionalState};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Most dates in one command, whose rows the store writes as one batch.
const DATES_PER_COMMAND: usize = 1_000;

/// Whether a Region has compared its store with the control log since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    /// Not yet. The Region serves the keys that it has, but destroys, creates and reports nothing.
    MayBeBehind,
    /// It has.
    Current,
}

/// A property of a multi-Region key of which the control log keeps a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each is the property of the same name")]
pub enum Property {
    Policy,
    Description,
    Tags,
    State,
}

impl Property {
    /// Returns the property that a caller's command sets. A Region that may be behind stores this with the change, for
    /// [`Baseline::keep`].
    #[must_use]
    pub fn set_by(body: &RegionalBody) -> Option<(KeyId, Self)> {
        use RegionalBody as Body;
        let (key_id, property) = match body {
            Body::PutKeyPolicy(key_id, ..) => (key_id, Self::Policy),
            Body::SetDescription(key_id, _) => (key_id, Self::Description),
            Body::Tag(key_id, _) | Body::Untag(key_id, _) => (key_id, Self::Tags),
            Body::EnableKey(key_id) | Body::DisableKey(key_id) | Body::CancelDeletion(key_id) => (key_id, Self::State),
            Body::ScheduleDeletion(body) => (&body.key_id, Self::State),
            _ => return None,
        };
        key_id.is_multi_region().then_some((*key_id, property))
    }
}

/// What a Region's store had at its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Baseline {
    region: RegionName,
    dates: BTreeSet<KeyDate>,
    /// The multi-Region keys, each with its key set unless that may be newer than the resource.
    replicas: Vec<(Arc<KeyRecord>, Option<Arc<KeySet>>)>,
    /// Destructions that the store knew of. A key that exists nevertheless was brought back by an operator.
    destructions: BTreeSet<DestroyedKey>,
    /// The keys that had returned from a backup.
    restored: BTreeSet<KeyId>,
    store_lost_at: Option<Timestamp>,
    /// Properties that callers have set while the Region may have been behind.
    set_by_callers: BTreeSet<(KeyId, Property)>,
}

impl Baseline {
    /// Records the states at a start. `interrupted` says that an earlier run has applied entries of the control log and
    /// ended before its corrections. The control state then no longer shows what the store knew.
    #[must_use]
    pub fn take(region: &RegionName, regional: &RegionalState, control: &ControlState, interrupted: bool) -> Self {
        let records = regional.multi_region_keys().filter_map(|key_id| regional.key(key_id));
        let set_of = |key_id| control.key_set(key_id).filter(|_| !interrupted).cloned();
        let own = control.destroyed_keys().filter(|destroyed| destroyed.region == *region);
        let known = own.filter(|destroyed| !interrupted || regional.restoration(&destroyed.key_id).is_some());
        Self {
            region: region.clone(),
            dates: regional.dates(),
            replicas: records.map(|record| (Arc::clone(record), set_of(&record.key_id))).collect(),
            destructions: known.cloned().collect(),
            restored: regional.restored_keys().copied().collect(),
            store_lost_at: store_lost_at(region, control),
            set_by_callers: BTreeSet::new(),
        }
    }

    /// Excludes properties from the corrections, because callers have set them since the last review. The states alone
    /// do not show that after a restart, or if the caller has set the value that the copy had.
    ///
    /// Changes from before a copy was made do not count, because the original store may have made later ones.
    pub fn keep(&mut self, set_by_callers: impl IntoIterator<Item = (KeyId, Property)>) {
        self.set_by_callers.extend(set_by_callers);
    }

    /// Returns the commands that correct the store. `control` must include everything that was committed at the start.
    /// `is_copy` is true if evidence outside these states shows that the store is a copy.
    #[must_use]
    pub fn corrections(&self, regional: &RegionalState, control: &ControlState, is_copy: bool) -> Vec<RegionalBody> {
        let destroyed: BTreeSet<KeyId> = self.destroyed(regional, control, is_copy).collect();
        let is_copy = is_copy || !destroyed.is_empty();
        let unheld = self.dates.iter().filter(|date| is_copy && regional.has_date(date) && !regional.is_held(date));
        let unheld: Vec<KeyDate> = unheld.copied().collect();
        let mut commands: Vec<_> =
            unheld.chunks(DATES_PER_COMMAND).map(|d| RegionalBody::HoldDates(d.into())).collect();
        for (copied, set_then) in &self.replicas {
            let key_id = copied.key_id;
            let Some(record) = regional.key(&key_id) else { continue };
            let set = control.key_set(&key_id).map(AsRef::as_ref);
            if next_step(&self.region, set, Some(record)) == Some(Step::Destroy) {
                let destroy = RegionalBody::DestroyReplica { key_id, created_at: record.created_at };
                commands.extend((!crate::set_aside::is_set_aside(&self.region, control, record)).then_some(destroy));
            } else if is_copy {
                let adoption = self.adoption(copied, set_then.as_deref(), control);
                let adoption = adoption.map(|adoption| self.without_kept(adoption));
                let adoption = adoption.filter(|adoption| adoption.applied_to(record).is_some());
                commands.extend(adoption.map(|adoption| RegionalBody::AdoptProperties(Box::new(adoption))));
                commands.extend(self.removed_imports(copied, set_then.as_deref(), record, control));
            }
        }
        // Last, because these keys may be the only evidence of the copy.
        commands.extend(destroyed.into_iter().map(RegionalBody::DestroyRecorded));
        commands
    }

    /// Returns the single-Region keys that exist here although the control log has their destruction on record.
    fn destroyed(
        &self,
        regional: &RegionalState,
        control: &ControlState,
        is_copy: bool,
    ) -> impl Iterator<Item = KeyId> {
        let own = control.destroyed_keys().filter(|destroyed| destroyed.region == self.region);
        let keys = own.filter(|destroyed| !self.destructions.contains(destroyed)).map(|destroyed| destroyed.key_id);
        // In a store that is no copy, a key can be brought back while the report of its destruction is on its way.
        let outlived =
            move |key_id: &KeyId| regional.restoration(key_id).is_none() || (is_copy && self.restored.contains(key_id));
        keys.filter(move |key_id| regional.key(key_id).is_some() && outlived(key_id))
    }

    /// Returns the properties that the control log has kept since the copy. Any other property stays as it is in the
    /// copy, where it may have been changed without a majority.
    fn adoption(&self, copied: &Arc<KeyRecord>, set_then: Option<&KeySet>, control: &ControlState) -> Option<Adoption> {
        let now = control.key_set(&copied.key_id)?.holders.get(&self.region)?.kept.as_ref()?;
        let own = KeptProperties::of(copied)
            .unwrap_or_else(|| KeptProperties { properties: InitialProperties::of(copied), enabled: now.enabled });
        let then = set_then.and_then(|set| set.holders.get(&self.region)?.kept.as_ref()).unwrap_or(&own);
        let (before, later, mut properties) = (&then.properties, &now.properties, own.properties.clone());
        if (&later.policy, later.policy_names) != (&before.policy, before.policy_names) {
            (properties.policy, properties.policy_names) = (later.policy.clone(), later.policy_names);
        }
        if later.description != before.description {
            properties.description.clone_from(&later.description);
        }
        if later.tags != before.tags {
            properties.tags.clone_from(&later.tags);
        }
        // Earlier versions refuse a store with a disabled key that waits for an import.
        let is_storable = now.enabled || !copied.lacks_import() || control.format_level() >= FormatLevel::COPIES;
        // The key may have been enabled and disabled again, so an unchanged value disables it too.
        let enabled = (!(now.enabled && then.enabled) && is_storable).then_some(now.enabled);
        Some(Adoption { copied: Arc::clone(copied), properties, enabled })
    }

    fn without_kept(&self, mut adoption: Adoption) -> Adoption {
        let (copied, later) = (&adoption.copied, &mut adoption.properties);
        let of_key = (copied.key_id, Property::Policy)..=(copied.key_id, Property::State);
        for (_, property) in self.set_by_callers.range(of_key) {
            match property {
                Property::Policy => {
                    (later.policy, later.policy_names) = (copied.policy.to_string(), copied.policy_names)
                }
                Property::Description => later.description.clone_from(&copied.description),
                Property::Tags => later.tags.clone_from(&copied.tags),
                Property::State => adoption.enabled = None,
            }
        }
        adoption
    }

    /// Withholds imported material whose removal the Region has reported since the copy. A Region also reports that
    /// after the loss of its disk, and the copy then returns the material.
    fn removed_imports(
        &self,
        copied: &KeyRecord,
        set_then: Option<&KeySet>,
        record: &KeyRecord,
        control: &ControlState,
    ) -> Vec<RegionalBody> {
        let key_id = copied.key_id;
        let history = control.history(&key_id).filter(|_| store_lost_at(&self.region, control) == self.store_lost_at);
        let unchanged = copied.materials.iter().filter(|version| {
            version.import.is_some() && version.is_present() && record.material(&version.material_id) == Some(version)
        });
        let removed = unchanged.filter_map(|version| {
            let material_id = version.material_id;
            let then = set_then.and_then(|set| set.material(&material_id));
            let was_reported = then.is_none_or(|version| version.imported_by.contains(&self.region));
            let last = history?.holdings.iter().rfind(|h| h.region == self.region && h.material_id == material_id)?;
            let (mark, _) = last.ended.filter(|(_, end)| was_reported && *end == HoldingEnd::ImportRemoved)?;
            let is_withheld = version.expires_at().is_some_and(|at| at <= mark.at);
            (!is_withheld).then_some(RegionalBody::WithholdMaterial { key_id, material_id, since: mark.at })
        });
        removed.collect()
    }
}

fn store_lost_at(region: &RegionName, control: &ControlState) -> Option<Timestamp> {
    control.region(region)?.recovery.store_lost_at
}
