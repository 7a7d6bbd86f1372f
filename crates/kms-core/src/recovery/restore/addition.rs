//! What a source adds to a key set that exists. A backup, the Region's store and a key that is set aside are all sources.

use crate::RotationSchedule;
use crate::control::{ControlState, KeptProperties, KeySet, MaterialVersion, RestoreMaterial, SealedBox};
use crate::regional::KeyRecord;
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;

/// What a source has of a multi-Region key. See [`RestoreMaterial`] for the fields.
#[derive(Debug, Default)]
pub(crate) struct Offered {
    pub(crate) versions: Vec<MaterialVersion>,
    pub(crate) on_demand_rotations: u32,
    pub(crate) joins: Option<KeptProperties>,
    pub(crate) primary_epoch: Option<u64>,
    pub(crate) rotation: Option<(Option<RotationSchedule>, Timestamp)>,
}

/// A key set, and the Region that has a source for it.
#[derive(Clone, Copy)]
pub(crate) struct Addition<'a> {
    pub(crate) region: &'a RegionName,
    pub(crate) control: &'a ControlState,
    pub(crate) set: &'a KeySet,
    /// Returns whether the source's material may be sealed to a holder.
    pub(crate) may_hold: &'a dyn Fn(&RegionName) -> bool,
}

impl Addition<'_> {
    /// Returns the command with what the key set lacks of an offer, or `None` if it lacks nothing. Its boxes are empty.
    pub(crate) fn command(&self, offered: Offered) -> Option<RestoreMaterial> {
        let Self { region, control, set, may_hold } = *self;
        let (is_held, joins) = (set.is_held_by(region), offered.joins.is_some());
        let lacking = |version: &MaterialVersion| {
            let (id, known) = (&version.material_id, set.material(&version.material_id));
            // A holder seals a known version again for the others once it has installed it.
            let holders = set.holders.iter().filter(|(_, it)| known.is_none() || !is_held && it.unopened.contains(id));
            let receivers = holders.map(|(holder, _)| holder).filter(|holder| may_hold(holder));
            let version = addressed(region, version, set, receivers.chain(joins.then_some(region)));
            let is_lacking = match known {
                None => !set.is_external() || (is_held || joins) && control.may_return(set, &version),
                Some(known) => {
                    let activates = known.activation.is_none() && version.activation.is_some();
                    activates && (is_held || joins) || !version.boxes.is_empty()
                }
            };
            is_lacking.then_some(version)
        };
        let moves = |saved: &u64| joins || is_held && set.epoch_after_backup(region, *saved).is_some();
        let body = RestoreMaterial {
            key_id: set.key_id,
            versions: offered.versions.iter().filter_map(lacking).collect(),
            on_demand_rotations: offered.on_demand_rotations,
            joins: offered.joins,
            primary_epoch: offered.primary_epoch.filter(moves),
            rotation: offered.rotation.filter(|(_, set_at)| *set_at > set.rotation_set_at),
            on_behalf_of: None,
        };
        (joins || !body.versions.is_empty() || body.primary_epoch.is_some() || body.rotation.is_some()).then_some(body)
    }

    /// Adds boxes of a known version for the holders that may have to confirm the command. They show that the source has
    /// material of the key. Returns whether it has added any.
    pub(crate) fn add_proof(&self, body: &mut RestoreMaterial, record: &KeyRecord) -> bool {
        let Self { region, control, set, may_hold } = *self;
        let known = set.materials.iter().find(|version| record.has_material(&version.material_id));
        let Some(known) = known.filter(|_| body.extends(set)) else { return false };
        let holders = control.confirming_holders(set, region).into_iter().filter(|holder| may_hold(holder));
        let proof = addressed(region, known, set, holders);
        if proof.boxes.is_empty() {
            return false;
        }
        match body.versions.iter_mut().find(|version| version.material_id == known.material_id) {
            Some(version) => version.boxes.extend(proof.boxes),
            None => body.versions.push(proof),
        }
        true
    }
}

/// Returns a version with an empty box from `source` for each Region. Imported material is never sealed.
pub(super) fn addressed<'a>(
    source: &RegionName,
    version: &MaterialVersion,
    set: &KeySet,
    regions: impl IntoIterator<Item = &'a RegionName>,
) -> MaterialVersion {
    let empty = |region: &RegionName| (region.clone(), SealedBox { source: source.clone(), bytes: Vec::new() });
    let boxes = regions.into_iter().filter(|_| !set.is_external()).map(empty).collect();
    MaterialVersion { boxes, imported_by: BTreeSet::new(), ..version.clone() }
}
