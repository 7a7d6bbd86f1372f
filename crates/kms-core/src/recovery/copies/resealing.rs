//! Which material the other Regions can seal to a Region that has lost its disk and its root key.

use super::{Absence, Availability, Copies};
use kms_types::{KeyId, RegionName};

/// The generated material of a Region's multi-Region keys, by where else it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resealing {
    /// The versions that another Region has.
    pub materials: usize,
    /// The keys with such versions.
    pub keys: usize,
    /// Keys with a version that no other Region has.
    pub without_copy: Vec<KeyId>,
    /// The other keys with a version that only Regions can have which do not answer.
    pub unknown: Vec<KeyId>,
}

impl Copies<'_> {
    /// Returns what the other Regions can seal to new keys of a Region. Imported material is never sealed.
    #[must_use]
    pub fn resealing(&self, region: &RegionName) -> Resealing {
        let mut found = Resealing::default();
        for set in self.control.key_sets().filter(|set| set.is_held_by(region) && !set.is_external()) {
            let (mut is_lost, mut is_unknown, before) = (false, false, found.materials);
            for version in &set.materials {
                let others = set.holders.keys().filter(|other| *other != region);
                let copies: Vec<_> = others.map(|other| self.of(set, &version.material_id, other)).collect();
                // A Region seals material again until it destroys the key.
                if copies
                    .iter()
                    .any(|it| matches!(it, Availability::Usable | Availability::Absent(Absence::AwaitsDeletion)))
                {
                    found.materials = found.materials.saturating_add(1);
                } else if copies.contains(&Availability::Unknown) {
                    is_unknown = true;
                } else {
                    is_lost = true;
                }
            }
            found.keys = found.keys.saturating_add(usize::from(found.materials > before));
            if is_lost {
                found.without_copy.push(set.key_id);
            } else if is_unknown {
                found.unknown.push(set.key_id);
            }
        }
        found
    }
}
