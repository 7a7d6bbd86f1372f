//! Reconciliation: what a Region still has to do so that its own rows match the control state.
//!
//! The steps follow from the two states alone. After a crash at any point, comparing again gives the missing ones.

mod task;

pub use task::{Install, Place, Task};

use crate::control::{
    ControlBody, ControlState, Holder, HolderStatus, InitialProperties, KeptProperties, KeySet, MaterialVersion,
    RecoveryBody, RegionEntry, ResealMaterial, ResidencyRule, SealedBox, Subject,
};
use crate::regional::{CreateReplica, ExpectMaterial, KeyRecord, KeyStamps, Lifecycle, RegionalBody, Stamp};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// One step for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The key set no longer names this resource: destroy all its rows, or [set it aside](crate::recovery::quarantine).
    Destroy,
    /// Create the key resource, in state `Creating`.
    CreateResource,
    /// Open the boxes of these versions, wrap the material and install it. With `complete`, the key leaves the state
    /// `Creating`.
    Install {
        /// The missing versions, oldest first.
        materials: Vec<KeyMaterialId>,
        /// Whether the key becomes usable.
        complete: bool,
    },
    /// Report to the control log that the replica is usable.
    ReportReady,
    /// Seal these versions again for a Region that cannot open its boxes.
    Reseal {
        /// The Region.
        region: RegionName,
        /// The versions, all of which are installed here.
        materials: Vec<KeyMaterialId>,
    },
    /// Start the waiting period of a former primary, or of a primary without replicas.
    StartDeletionClock {
        /// Waiting period in days.
        window_days: u32,
    },
    /// This Region is the primary and a rotation is in progress: ask the holders, and activate the material once all
    /// have it.
    DriveRotation(KeyMaterialId),
    /// The key set of an EXTERNAL key has a version that the record lacks: add it, without its material.
    ExpectMaterial(ExpectMaterial),
    /// The key set of an EXTERNAL key has activated a pending version: associate it permanently with the key.
    SettleMaterial(KeyMaterialId),
    /// The key set of an EXTERNAL key no longer has this pending or absent version, or has added it again since: destroy
    /// it. This may destroy imported material, so the caller must first make sure that the control state is current.
    ForgetMaterial(KeyMaterialId),
    /// Report to the control log whether this Region has imported a version.
    ReportImport {
        /// The version.
        material_id: KeyMaterialId,
        /// Whether the material is in this Region's store.
        present: bool,
    },
}

/// Returns the command for [`Step::CreateResource`]. `added_at` is when the Region became a holder. Up to `listed` the resource
/// lacks no alias, grant or import. The command also gives other properties to a resource that is still being created.
#[must_use]
pub fn creation(set: &KeySet, added_at: Timestamp, kept: KeptProperties, listed: Stamp) -> RegionalBody {
    let InitialProperties { policy, policy_names, description, tags } = kept.properties;
    RegionalBody::CreateReplica(Box::new(CreateReplica {
        key_id: set.key_id,
        account: set.account,
        spec: set.spec,
        usage: set.usage,
        origin: set.origin,
        created_at: added_at,
        description,
        policy,
        policy_names,
        tags,
        disabled: !kept.enabled,
        stamps: KeyStamps { listed, ..kept.stamps.unwrap_or_default() },
    }))
}

/// Returns the residency rule that forbids a step in this Region. A Region creates no resource and opens no box against
/// the rules, even if the control log allowed it.
#[must_use]
pub fn forbidden_step<'a>(
    region: &RegionName,
    control: &'a ControlState,
    record: Option<&KeyRecord>,
    key_id: &KeyId,
    step: &Step,
) -> Option<&'a ResidencyRule> {
    if !matches!(step, Step::CreateResource | Step::Install { .. } | Step::ExpectMaterial(_)) {
        return None;
    }
    forbidding(control, control.key_set(key_id)?, record, region)
}

/// Returns the rule that keeps a key's material from a Region. The control log may not have the tags of the own record yet.
fn forbidding<'a>(
    control: &'a ControlState,
    set: &KeySet,
    record: Option<&KeyRecord>,
    region: &RegionName,
) -> Option<&'a ResidencyRule> {
    let tags = record.map(|record| &record.tags);
    let subject = Subject { tags: tags.as_slice(), ..Subject::of(set) };
    control.forbidding(&subject, region).filter(|_| !control.has_last_copy(set, &subject, region))
}

/// Returns the next step for one multi-Region key in this Region, or `None` if the states agree. Call it again after
/// each step.
///
/// A former primary in `PendingReplicaDeletion` starts its own waiting period, because a replica does not wait for
/// other Regions. AWS documents no such case: there the primary of such a key cannot be moved.
#[must_use]
pub fn next_step(region: &RegionName, set: Option<&KeySet>, record: Option<&KeyRecord>) -> Option<Step> {
    next_allowed_step(region, set, record, &|_| true)
}

/// Returns [`next_step`], but seals material again only for the Regions that `may_hold` it.
fn next_allowed_step(
    region: &RegionName,
    set: Option<&KeySet>,
    record: Option<&KeyRecord>,
    may_hold: &dyn Fn(&RegionName) -> bool,
) -> Option<Step> {
    let Some((set, holder)) = set.and_then(|s| s.holders.get(region).map(|h| (s, h))) else {
        return record.map(|_| Step::Destroy);
    };
    let Some(record) = record else {
        return Some(Step::CreateResource);
    };
    if record.created_at != holder.added_at {
        // The Region was removed and added again before it had destroyed its former resource.
        return Some(Step::Destroy);
    }
    if let Some(step) = material_step(set, holder, record) {
        return Some(step);
    }
    if record.lifecycle == Lifecycle::Creating {
        // The current material has no box yet that opens. This Region may still have the last copy of another version.
        return reseal_step(set, record, may_hold);
    }
    if holder.status != HolderStatus::Ready {
        return Some(Step::ReportReady);
    }
    if let Some(step) = reseal_step(set, record, may_hold) {
        return Some(step);
    }
    if let Some(step) = report_step(region, set, record) {
        return Some(step);
    }
    let waits_for_replicas = set.primary == *region && set.replicas().next().is_some();
    if let (Lifecycle::PendingReplicaDeletion { window_days }, false) = (record.lifecycle, waits_for_replicas) {
        return Some(Step::StartDeletionClock { window_days });
    }
    match set.staged() {
        // Imported material waits for RotateKeyOnDemand.
        Some(staged) if set.primary == *region && !set.is_external() => Some(Step::DriveRotation(staged.material_id)),
        _ => None,
    }
}

/// Returns the step that aligns the material versions of the record with those of the key set.
fn material_step(set: &KeySet, holder: &Holder, record: &KeyRecord) -> Option<Step> {
    if set.is_external() {
        return import_step(set, record);
    }
    let missing = |id: &KeyMaterialId| !record.has_material(id) && !holder.unopened.contains(id);
    let materials: Vec<_> = set.materials.iter().map(|m| m.material_id).filter(missing).collect();
    let current = set.current().map(|version| version.material_id);
    let usable = current.is_some_and(|id| record.has_material(&id) || materials.contains(&id));
    // Without this, a key whose current material is lost could never decrypt with the versions that a backup returns.
    let is_lost = current.is_some_and(|id| set.holders.values().all(|holder| holder.unopened.contains(&id)));
    let mut activated = set.materials.iter().filter(|version| version.activation.is_some());
    let usable = usable || is_lost && activated.any(|version| record.has_material(&version.material_id));
    let complete = usable && record.lifecycle == Lifecycle::Creating;
    (complete || !materials.is_empty()).then_some(Step::Install { materials, complete })
}

/// Returns the first Region that cannot open its boxes, with the versions that this Region can seal again. It is this Region
/// itself if the control log has gone back to a time before it got the material.
fn reseal_step(set: &KeySet, record: &KeyRecord, may_hold: &dyn Fn(&RegionName) -> bool) -> Option<Step> {
    set.holders.iter().find_map(|(other, holder)| {
        let materials: Vec<_> = holder.unopened.iter().filter(|id| record.has_material(id)).copied().collect();
        (!materials.is_empty() && may_hold(other)).then(|| Step::Reseal { region: other.clone(), materials })
    })
}

/// Returns the command with which a Region withdraws its report of boxes that `opens` with the key in its entry. A report
/// without a checksum can arrive after a new box, and no other holder may be left to seal the material again.
#[must_use]
pub fn withdrawn_report(
    entry: &RegionEntry,
    set: &KeySet,
    opens: impl Fn(&KeyMaterialId, &SealedBox) -> bool,
) -> Option<ControlBody> {
    let reported = set.holders.get(&entry.region)?.unopened.iter();
    let boxes = reported.filter_map(|id| Some((id, set.material(id)?.boxes.get(&entry.region)?)));
    let boxes: BTreeMap<_, _> = boxes.filter(|(id, it)| opens(id, it)).map(|(id, it)| (*id, it.clone())).collect();
    if boxes.is_empty() {
        return None;
    }
    let (region, registered_at) = (entry.region.clone(), entry.registered_at);
    let body = ResealMaterial { key_id: set.key_id, region, registered_at, boxes };
    Some(ControlBody::Recovery(RecoveryBody::ResealMaterial(body)))
}

/// Returns the report of boxes that do not open although the Region has their material. A control log that has gone back can
/// have boxes for a former sealing key, and the Region would lose those versions with its disk.
#[must_use]
pub fn outdated_boxes(
    entry: &RegionEntry,
    (set, record): (&KeySet, &KeyRecord),
    opens: impl Fn(&KeyMaterialId, &SealedBox) -> bool,
) -> Option<ControlBody> {
    let holder = set.holders.get(&entry.region).filter(|holder| holder.added_at == record.created_at)?;
    // Material that was installed since the registration has come in a box for the present key.
    let earlier = record.materials.iter().filter(|it| it.created_at < entry.registered_at).map(|it| it.material_id);
    let is_outdated = |id: &KeyMaterialId| {
        let sealed = set.material(id).and_then(|version| version.boxes.get(&entry.region));
        !holder.unopened.contains(id) && sealed.is_some_and(|sealed| !opens(id, sealed))
    };
    let materials: BTreeSet<_> = earlier.filter(is_outdated).collect();
    if materials.is_empty() { None } else { set.report_unopened(&entry.region, materials) }
}

fn import_step(set: &KeySet, record: &KeyRecord) -> Option<Step> {
    // Callers withdraw pending material only. A key set that lacks other material is older than the record.
    let stale = record.materials.iter().filter(|local| local.is_pending() || !local.is_present()).find(|local| {
        let version = set.material(&local.material_id);
        version.is_none_or(|version| version.created_at != local.created_at)
    });
    if let Some(stale) = stale {
        return Some(Step::ForgetMaterial(stale.material_id));
    }
    set.materials.iter().find_map(|version| match record.material(&version.material_id) {
        None => Some(Step::ExpectMaterial(ExpectMaterial {
            key_id: set.key_id,
            material_id: version.material_id,
            created_at: version.created_at,
            description: version.description.clone(),
            pending: version.activation.is_none(),
        })),
        Some(local) if local.is_pending() && version.activation.is_some() => {
            Some(Step::SettleMaterial(version.material_id))
        }
        Some(_) => None,
    })
}

/// Reports the first version of an EXTERNAL key for which the key set and this Region's record differ.
fn report_step(region: &RegionName, set: &KeySet, record: &KeyRecord) -> Option<Step> {
    // To report material that a caller may have deleted would hide that deletion from the next copy or restore.
    let has = |id: &_| record.material(id).is_some_and(|version| version.is_surely_present());
    let differs = |version: &&MaterialVersion| has(&version.material_id) != version.imported_by.contains(region);
    let material_id = set.materials.iter().filter(|_| set.is_external()).find(differs)?.material_id;
    Some(Step::ReportImport { material_id, present: has(&material_id) })
}
