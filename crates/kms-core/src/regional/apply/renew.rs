//! A new resource of a multi-Region key in place of one that is [set aside](crate::recovery::quarantine), or of one that a caller has
//! changed after the new replica began.

use super::{Step, put};
use crate::recovery::merge::{Cells, Replica};
use crate::regional::{
    CreateReplica, KeyRecord, Lifecycle, RegionalBody, RegionalChange, RegionalState, Removal, Stamp,
};
use kms_types::Timestamp;
use std::ops::Range;

/// Most tombstones in one command, whose rows the store writes as one batch.
const TOMBSTONES_PER_COMMAND: usize = 1_000;

impl CreateReplica {
    pub(crate) fn replica(&self) -> Replica {
        Replica::new(self.created_at, self.stamps.base, self.stamps.lineage)
    }

    /// Returns whether this is the replica of a former resource, which the control log has added again. Any other replica
    /// begins after that resource.
    pub(crate) fn is_return_of(&self, former: &KeyRecord) -> bool {
        self.stamps.listed <= Stamp::at(former.created_at) && former.lifecycle != Lifecycle::Creating
    }
}

impl RegionalState {
    /// Returns the next command that undoes the access which a former replica has given since the `new` one began. The former
    /// replica's policy has authorised those requests.
    pub(crate) fn closing(&self, former: &KeyRecord, new: &CreateReplica) -> Option<RegionalBody> {
        let stamps = self.stamps(former);
        let mut period = new.replica().succession(Replica::of(former, &stamps))?;
        if new.is_return_of(former) {
            // The resource will keep its aliases and grants, so the earlier ones must go too.
            period.start = Stamp::UNKNOWN;
        }
        let removals: Vec<_> = self.revocations_of(former, &period).take(TOMBSTONES_PER_COMMAND).collect();
        if !removals.is_empty() {
            return Some(Cells::of_removals(removals).into());
        }
        let renewal = || RegionalBody::RenewReplica { created_at: former.created_at, new: Box::new(new.clone()) };
        new.replica().closed_stamps(former, &stamps).map(|_| renewal())
    }

    /// Returns the tombstones of the aliases and grants that a resource has got in a period.
    pub(crate) fn revocations_of(
        &self,
        record: &KeyRecord,
        period: &Range<Stamp>,
    ) -> impl Iterator<Item = (Removal, Stamp)> {
        let aliases = self.aliases_of(&record.key_id).filter_map(|name| self.alias(&record.account, name));
        let aliases = aliases.map(|it| (Removal::Alias(it.account, it.name.clone()), Stamp::at(it.updated_at)));
        let grants = self.grants_of(&record.key_id, None);
        let grants = grants.map(|it| (Removal::Grant(it.key_id, it.grant_id), Stamp::at(it.created_at)));
        aliases.chain(grants).filter(|(_, stamp)| period.contains(stamp)).map(|(it, stamp)| (it, stamp.next_step()))
    }

    /// Returns whether a caller has changed a former replica after the new replica `began`. An older copy of the store accepts
    /// such requests. Both replicas have the same ARN, so what [`Self::closing`] leaves of them applies to the new one.
    pub(crate) fn has_requests_after(&self, former: &KeyRecord, began: Stamp) -> bool {
        let (key_id, stamps) = (&former.key_id, self.stamps(former));
        let aliases = self.aliases_of(key_id).filter_map(|name| self.alias(&former.account, name));
        let times = aliases.map(|it| it.updated_at).chain(self.grants_of(key_id, None).map(|it| it.created_at));
        let mut requests = stamps.own.values().copied().chain(times.map(Stamp::at));
        // A later base is the last write of a version without stamps, which does not show what was set when.
        let is_earlier = Stamp::at(former.created_at) < began && stamps.base.max(stamps.listed) <= began;
        is_earlier && !matches!(former.lifecycle, Lifecycle::Deleting { .. }) && requests.any(|stamp| stamp > began)
    }

    /// A replica that returns keeps everything, and so does a resource that has merged the cells of its successor. Any other
    /// one passes on only its material and the key's rotation schedule; with very many grants, the command deletes only some of them.
    /// As a step of [`Self::closing`], it changes only the stamps.
    pub(super) fn renew_replica(&self, created_at: Timestamp, new: &CreateReplica) -> Step {
        let former = self.record(&new.key_id)?;
        let mut changes = self.destroy_replica(&new.key_id, created_at)?;
        if let Some(stamps) = new.replica().closed_stamps(&former, &self.stamps(&former)) {
            return Ok(vec![RegionalChange::PutStamps(new.key_id, stamps.into())]);
        }
        let listed = self.stamps(&former).listed;
        if new.is_return_of(&former) || listed == new.stamps.listed && listed > Stamp::at(former.created_at) {
            // Without a row, the stamps would follow from the new creation time.
            let mut stamps = self.stamps(&former).into_owned();
            stamps.lineage = new.stamps.lineage.or(stamps.lineage);
            let stamps = RegionalChange::PutStamps(new.key_id, stamps.into());
            return Ok(vec![put(KeyRecord { created_at: new.created_at, ..former }), stamps]);
        }
        if changes.contains(&RegionalChange::DeleteKey(new.key_id)) {
            changes
                .retain(|change| !matches!(change, RegionalChange::DeleteKey(_) | RegionalChange::DeleteMaterial(..)));
            changes.extend(Self::default().create_replica(new)?.into_iter().filter_map(|change| match change {
                RegionalChange::PutKey(record) => {
                    let (materials, rotation) = (former.materials.clone(), former.rotation);
                    Some(put(KeyRecord { materials, rotation, ..KeyRecord::clone(&record) }))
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
