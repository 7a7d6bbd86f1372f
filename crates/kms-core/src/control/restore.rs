//! Multi-Region keys and their material that return from a backup.

use super::{
    ControlState, Holder, HoldingEnd, KeptProperties, KeySet, Mark, MaterialVersion, MemberStanding, Rule, SealedBox,
    SharedChange,
};
use crate::RotationSchedule;
use crate::regional::Stamp;
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::sync::Arc;

/// A key that the control log has lost or given up, and that returns from a backup. Its only holder is the proposing
/// Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreKeySet(pub Arc<KeySet>);

/// Adds to a key set what the proposing Region's backup has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreMaterial {
    /// The key.
    pub key_id: KeyId,
    /// Versions, with boxes for the holders that lack them.
    pub versions: Vec<MaterialVersion>,
    /// The on-demand rotations in the backup.
    pub on_demand_rotations: u32,
    /// The properties with which the proposing Region becomes a holder again.
    pub joins: Option<KeptProperties>,
    /// The Region's [claim](KeySet::primary_claim) to be the primary one.
    pub primary_epoch: Option<u64>,
    /// The backup's rotation schedule, with [`KeySet::rotation_set_at`].
    pub rotation: Option<(Option<RotationSchedule>, Timestamp)>,
    /// The Region whose backup it is, if the proposer is a holder that confirms it.
    pub on_behalf_of: Option<RegionName>,
}

impl RestoreMaterial {
    /// Returns whether the command adds a holder or a version, and does not only supply boxes.
    #[must_use]
    pub fn extends(&self, set: &KeySet) -> bool {
        self.joins.is_some() || self.versions.iter().any(|version| set.material(&version.material_id).is_none())
    }
}

/// Why the control state no longer has a key set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyEnd {
    /// Its owner deleted it.
    Deleted,
    /// An operator gave it up with a Region in which no caller had deleted it.
    GivenUp,
    /// Either of them. Earlier versions recorded both as a deletion.
    Uncertain,
}

impl ControlState {
    /// Returns why a key set is gone; `None` if it exists or never did.
    #[must_use]
    pub fn key_end(&self, key_id: &KeyId) -> Option<KeyEnd> {
        let history = self.histories.get(key_id).filter(|_| !self.key_sets.contains_key(key_id))?;
        let Some(deleted) = history.deleted else { return Some(KeyEnd::GivenUp) };
        if let Some(entry) = self.journal.get(&deleted.index) {
            return Some(if entry.change == SharedChange::ChangeMembers { KeyEnd::GivenUp } else { KeyEnd::Deleted });
        }
        let last = history.holdings.iter().filter(|holding| holding.ended == Some((deleted, HoldingEnd::KeyDeleted)));
        let last: Vec<&RegionName> = last.map(|holding| &holding.region).collect();
        let mut departed = self.members().filter(|it| it.standing != MemberStanding::Present && it.since >= deleted.at);
        Some(if departed.any(|entry| last.contains(&&entry.node.region)) { KeyEnd::Uncertain } else { KeyEnd::Deleted })
    }

    /// Returns whether a Region may become a holder with its own backup, without the primary's ReplicateKey. Only keys
    /// that returned from a backup allow it, and not for a Region whose replica was removed since. A former holder that
    /// has joined the cluster again may also bring a key that was given up with it, or imported material that no holder has:
    /// such keys cannot be replicated.
    #[must_use]
    pub fn may_join(&self, key_id: &KeyId, region: &RegionName) -> bool {
        self.histories.get(key_id).is_some_and(|history| {
            let last = history.ends_in(region).max_by_key(|(mark, _)| *mark);
            let left = last.filter(|last| self.is_departure(region, *last)).map(|(mark, _)| mark);
            let is_needed = |left: Mark| {
                // This Region could have joined in place of one whose source was restored first. Only the journal shows
                // that no caller has deleted its replica.
                let is_restored = |it: &Holder| {
                    let has_returned = it.added_at > left.at && it.kept.iter().any(KeptProperties::has_lineage);
                    has_returned && self.journal_covers(left.index)
                };
                history.given_up_in(region).is_some()
                    || self
                        .key_set(key_id)
                        .is_some_and(|set| lacks_import_everywhere(set) || set.holders.values().any(is_restored))
            };
            history.awaits(region) || left.is_some_and(is_needed)
        })
    }

    /// Returns whether a replica has ended at this entry because its Region left, and the Region has joined again.
    fn is_departure(&self, region: &RegionName, (mark, end): (Mark, HoldingEnd)) -> bool {
        let change = self.journal.get(&mark.index).map(|entry| entry.change);
        // The journal has no entry for the leader's release of replicas. It needs no clock, which may have been wrong.
        let is_shown = self.journal_covers(mark.index) && change.is_none_or(|it| it == SharedChange::ChangeMembers);
        if is_shown && end == HoldingEnd::ReplicaRemoved && self.follows(Rule::DeparturesInJournal) {
            return self.takes_keys(region);
        }

        // A Region also registers again after the loss of its root key, so the time alone proves no departure.
        let has_registered = self.region(region).is_some_and(|entry| mark.at < entry.registered_at);
        has_registered && change != Some(SharedChange::RemoveReplica)
    }

    /// Returns the stamp with which a replica begins. Whatever a source has from before belongs to an earlier replica.
    /// A key that has returned from a backup has no such stamp: the backups of its other Regions are still to return.
    pub(crate) fn beginning(&self, key_id: &KeyId, region: &RegionName, holder: &Holder) -> Stamp {
        let is_awaited = self.histories.get(key_id).is_some_and(|history| history.awaits(region));
        // Earlier versions do not record that a key has returned.
        let is_unknown = !self.follows(Rule::CausesInHistories) && holder.kept.is_some();
        if is_awaited || is_unknown { Stamp::UNKNOWN } else { Stamp::at(holder.added_at) }
    }

    /// Returns whether a Region may have versions that a key set lacks. The control log may have lost its replica together
    /// with them, so it is enough that a holder confirms its material.
    #[must_use]
    pub fn may_add_versions(&self, set: &KeySet, region: &RegionName) -> bool {
        let history = self.histories.get(&set.key_id);
        let has_held = history.is_some_and(|it| it.restored || it.holdings.iter().any(|it| it.region == *region));
        has_held || set.is_held_by(region) || !set.is_external() && !self.confirming_holders(set, region).is_empty()
    }

    /// Returns whether a version that a key set lacks has a place in it. An import that waits for its rotation has none if a
    /// caller has withdrawn it, or if another version has taken its place.
    pub(crate) fn may_return(&self, set: &KeySet, version: &MaterialVersion) -> bool {
        let waits = set.is_external() && version.activation.is_none();
        !waits
            || self.follows(Rule::WithdrawnImports)
                && set.can_stage(version)
                && !self.was_withdrawn(&set.key_id, &version.material_id)
    }

    /// Returns whether a caller has deleted an import that waited for its rotation.
    pub(crate) fn was_withdrawn(&self, key_id: &KeyId, id: &KeyMaterialId) -> bool {
        self.histories.get(key_id).is_some_and(|history| history.has_withdrawn(id))
    }

    /// Returns the holders of which one must confirm what a Region's backup adds to a key set. There is none if the
    /// Region holds the key, or if all holders are lost.
    #[must_use]
    pub fn confirming_holders<'a>(&self, set: &'a KeySet, region: &RegionName) -> Vec<&'a RegionName> {
        if !self.follows(Rule::ConfirmedRestores) || set.is_held_by(region) {
            return Vec::new();
        }
        let is_left = |holder: &&RegionName| {
            self.members.is_empty() || self.member_of(holder).is_some_and(|entry| entry.standing.takes_part())
        };
        set.holders.keys().filter(is_left).collect()
    }

    /// Returns the command with which `holder` confirms a request of the Region `from`, or `None` if it does not.
    ///
    /// The request needs a box from that Region with material of the key, which `opens` checks. Every member has the
    /// boxes of other Regions, so these prove nothing. Imported material is never sealed: it needs no proof, because its
    /// holders get none.
    #[must_use]
    pub fn confirmation(
        &self,
        holder: &RegionName,
        from: &RegionName,
        request: RestoreMaterial,
        opens: impl Fn(&KeySet, &KeyMaterialId, &SealedBox) -> bool,
    ) -> Option<RestoreMaterial> {
        let set = self.key_sets.get(&request.key_id).filter(|set| set.is_held_by(holder))?;
        let is_proof = |version: &MaterialVersion| {
            let (id, sealed) = (&version.material_id, version.boxes.get(holder));
            self.has_had(set, id) && sealed.is_some_and(|sealed| sealed.source == *from && opens(set, id, sealed))
        };
        let is_proven = set.is_external() || request.versions.iter().any(is_proof);
        is_proven.then(|| RestoreMaterial { on_behalf_of: Some(from.clone()), ..request })
    }

    /// Returns whether a key has a version, or had it when it was given up. A key set that has returned from a backup
    /// lacks the versions that this backup lacked.
    #[must_use]
    pub fn has_had(&self, set: &KeySet, id: &KeyMaterialId) -> bool {
        let mut holdings = self.histories.get(&set.key_id).into_iter().flat_map(|history| &history.holdings);
        set.material(id).is_some()
            || holdings.any(|it| it.material_id == *id && matches!(it.ended, Some((_, HoldingEnd::KeyGivenUp))))
    }
}

impl KeySet {
    /// Returns whether a backup with these versions may have material that no holder has.
    pub(crate) fn needs_backup_with<'a>(&self, versions: impl IntoIterator<Item = &'a MaterialVersion>) -> bool {
        lacks_import_everywhere(self) || versions.into_iter().any(|it| self.material(&it.material_id).is_none())
    }
}

fn lacks_import_everywhere(set: &KeySet) -> bool {
    set.is_external() && set.materials.iter().any(|it| it.activation.is_some() && it.imported_by.is_empty())
}
