//! Material versions that a key resource has and its key set lacks, because the control log has gone back.
//!
//! A store is a source like any other. Without its versions in the key set, the other Regions could not decrypt with them,
//! and the Region would lose them with its disk.

use crate::control::{Activation, ControlState, FormatLevel, KeySet, MaterialVersion, RestoreMaterial};
use crate::recovery::restore::{Addition, Offered};
use crate::regional::{KeyRecord, LocalMaterial};
use kms_types::{RegionName, RotationType};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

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
    // A store shows the activation of imported material only.
    let is_offered = |version: &MaterialVersion| match set.material(&version.material_id) {
        None => record.has_material(&version.material_id),
        Some(_) => set.is_external(),
    };
    let addition = Addition { region, control, set, may_hold };
    let versions = versions_of(record).filter(is_offered).collect();
    let mut body = addition.command(Offered { versions, ..Offered::default() })?;
    let added = body.versions.iter().filter(|version| set.material(&version.material_id).is_none()).count();
    let fits = set.has_room_for(set.materials.len().saturating_add(added), control.format_level());
    let may_propose = fits && control.format_level() >= FormatLevel::STAMPS && control.takes_keys(region);
    // A replica that is set aside needs a holder that confirms its versions.
    (may_propose && (set.is_held_by(region) || addition.add_proof(&mut body, record))).then_some(body)
}
