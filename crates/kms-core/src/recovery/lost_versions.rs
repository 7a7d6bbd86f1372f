//! Material versions that a key resource has and its key set lacks, because the control log has gone back.
//!
//! A store is a source like any other. Without its versions in the key set, the other Regions could not decrypt with them,
//! and the Region would lose them with its disk.

use crate::control::{Activation, ControlState, KeySet, MaterialVersion, RestoreMaterial};
use crate::recovery::restore::{Addition, Offered};
use crate::regional::{KeyRecord, LocalMaterial};
use kms_types::{KeyMaterialId, RegionName, RotationType, Timestamp};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Returns the versions of a key resource as a key set has them, without boxes. A store does not record whether generated
/// material was activated, so it counts as activated: another Region may have encrypted with it.
pub(crate) fn versions_of(record: &KeyRecord) -> impl Iterator<Item = MaterialVersion> {
    let version = |(place, local): (usize, &LocalMaterial)| MaterialVersion {
        material_id: local.material_id,
        created_at: local.created_at,
        rotation_type: (place > 0).then_some(RotationType::OnDemand),
        boxes: BTreeMap::new(),
        activation: (!local.is_pending()).then(|| Activation {
            at: local.created_at,
            without: BTreeSet::new(),
            by: None,
        }),
        description: local.import.as_ref().map(|import| import.description.clone()).unwrap_or_default(),
        imported_by: BTreeSet::new(),
    };
    record.materials.iter().enumerate().map(version)
}

/// Returns the key set of a source with every version that its key resource has. Generated material that the `present` key
/// set has staged is left to its rotation.
pub(crate) fn completed<'a>(saved: &'a KeySet, record: &KeyRecord, present: Option<&KeySet>) -> Cow<'a, KeySet> {
    let mut set = Cow::Borrowed(saved);
    let staged = present.filter(|set| !set.is_external()).and_then(KeySet::staged).map(|it| it.material_id);
    for version in
        versions_of(record).filter(|it| record.has_material(&it.material_id) && Some(it.material_id) != staged)
    {
        let has_place = version.activation.is_some() || set.can_stage(&version);
        if set.material(&version.material_id).is_none() && has_place {
            set.to_mut().insert(version);
            set.to_mut().settle_overtaken(saved.staged().map(|it| it.material_id));
        }
    }
    // A key set orders the versions of its sources by their times, which a wrong clock may have given to a rotation.
    // The time of an import identifies it, and stays.
    if !set.is_external() && !set.materials.is_sorted_by_key(|version| version.created_at) {
        let mut earliest = Timestamp::default();
        for version in &mut set.to_mut().materials {
            version.created_at = version.created_at.max(earliest);
            earliest = version.created_at.plus(Duration::from_millis(1));
        }
    }
    set
}

/// Returns the command with which a Region returns its versions, and the rotations to imported ones. It has an empty box
/// for each holder that `may_hold` generated material. The control log takes no material from a Region that is being removed.
pub(crate) fn return_command(
    region: &RegionName,
    control: &ControlState,
    (set, record): (&KeySet, &KeyRecord),
    may_hold: &dyn Fn(&RegionName) -> bool,
) -> Option<RestoreMaterial> {
    // The control log takes no box for a holder that a rule forbids.
    let is_wanted = |id: &KeyMaterialId| {
        set.holders.iter().any(|(holder, it)| it.unopened.contains(id) && control.forbidding_set(set, holder).is_none())
    };
    // A replica that is set aside may have the last copy of a version whose boxes do not open.
    let is_offered = |version: &MaterialVersion| match set.material(&version.material_id) {
        Some(_) if set.is_external() => true,
        Some(known) if known.activation.is_none() || set.is_held_by(region) || !is_wanted(&known.material_id) => false,
        Some(_) | None => record.has_material(&version.material_id),
    };
    let addition = Addition { region, control, set, may_hold };
    let versions = versions_of(record).filter(is_offered).collect();
    let mut body = addition.command(Offered { versions, ..Offered::default() })?;
    let added = body.versions.iter().filter(|version| set.material(&version.material_id).is_none()).count();
    let fits = set.has_room_for(set.materials.len().saturating_add(added), control.format_level());
    let may_propose = fits && control.takes_keys(region);
    // A replica that is set aside needs a holder that confirms its versions.
    let is_proven = set.is_held_by(region) || !body.extends(set) || addition.add_proof(&mut body, record);
    (may_propose && is_proven).then_some(body)
}
