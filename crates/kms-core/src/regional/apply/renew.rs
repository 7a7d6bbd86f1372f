//! A new resource of a multi-Region key in place of one that is [set aside](crate::set_aside).

use super::{Step, put};
use crate::regional::{CreateReplica, KeyRecord, Lifecycle, RegionalChange, RegionalState, Stamp};
use kms_types::Timestamp;

impl CreateReplica {
    /// Returns whether this is the replica of a former resource, which the control log has added again. Any other replica
    /// begins after that resource.
    pub(crate) fn continues(&self, former: &KeyRecord) -> bool {
        self.stamps.listed <= Stamp::at(former.created_at) && former.lifecycle != Lifecycle::Creating
    }
}

impl RegionalState {
    /// A replica that returns keeps everything. Another one gets only the material of the former resource; with very many
    /// grants, the command deletes only some of them.
    pub(super) fn renew_replica(&self, created_at: Timestamp, new: &CreateReplica) -> Step {
        let former = self.record(&new.key_id)?;
        let mut changes = self.destroy_replica(&new.key_id, created_at)?;
        if new.continues(&former) {
            // Without a row, the stamps would follow from the new creation time.
            let stamps = RegionalChange::PutStamps(new.key_id, self.stamps(&former).into_owned().into());
            return Ok(vec![put(KeyRecord { created_at: new.created_at, ..former }), stamps]);
        }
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
