//! A new resource of a multi-Region key in place of one that is [set aside](crate::set_aside).

use super::{Step, put};
use crate::regional::{CreateReplica, KeyRecord, RegionalChange, RegionalState};
use kms_types::Timestamp;

impl RegionalState {
    /// Destroys everything of the former resource but its material. With very many grants, it deletes only some of them.
    pub(super) fn renew_replica(&self, created_at: Timestamp, new: &CreateReplica) -> Step {
        let former = self.record(&new.key_id)?;
        let mut changes = self.destroy_replica(&new.key_id, created_at)?;
        if changes.contains(&RegionalChange::DeleteKey(new.key_id)) {
            changes
                .retain(|change| !matches!(change, RegionalChange::DeleteKey(_) | RegionalChange::DeleteMaterial(..)));
            changes.extend(Self::default().create_replica(new)?.into_iter().filter_map(|change| match change {
                RegionalChange::PutKey(record) => {
                    Some(put(KeyRecord { materials: former.materials.clone(), ..KeyRecord::clone(&record) }))
                }
                _ => None,
            }));
            // Stamps never go back, or an older backup would replace what the key has returned with.
            let (old, mut stamps) = (self.stamps(&former), new.stamps.clone());
            stamps.base = stamps.base.max(old.base);
            let later = old.own.iter().filter(|(property, stamp)| **stamp > new.stamps.of(property));
            stamps.own.extend(later.map(|(property, stamp)| (property.clone(), *stamp)));
            changes.push(RegionalChange::PutStamps(new.key_id, stamps.into()));
        }
        Ok(changes)
    }
}
