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
            changes.extend(Self::default().create_replica(new)?.into_iter().map(|change| match change {
                RegionalChange::PutKey(record) => {
                    put(KeyRecord { materials: former.materials.clone(), ..KeyRecord::clone(&record) })
                }
                other => other,
            }));
        }
        Ok(changes)
    }
}
