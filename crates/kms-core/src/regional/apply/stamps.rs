//! The stamps and tombstones that a command leaves. No other part of `apply` has to know about them.

use crate::regional::{
    KeyRecord, KeyStamps, Lifecycle, Property, RegionalBody, RegionalChange, RegionalState, Removal, Resolution, Stamp,
};
use kms_types::{KeyId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most tombstones that one command drops, or leaves for tags that the key lacks. The store writes its rows as one batch.
const TOMBSTONES_PER_COMMAND: usize = 1_000;

/// Why a property is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// A caller or an operator has asked for it.
    Request,
    /// It follows from the last request.
    Step,
}

impl RegionalState {
    /// Returns the further rows of an accepted command that has made `changes`. `now` is the time for a request's stamp.
    pub(super) fn stamped(
        &self,
        body: &RegionalBody,
        changes: &[RegionalChange],
        now: Timestamp,
    ) -> Vec<RegionalChange> {
        let mut rows = Vec::new();
        // These bring their stamps along.
        if matches!(body, RegionalBody::Merge(_) | RegionalBody::CreateReplica(_) | RegionalBody::ApplyDisableOrder(..))
        {
            return rows;
        }
        let mut keys: BTreeMap<KeyId, (Option<&KeyRecord>, Vec<_>)> = BTreeMap::new();
        for (key_id, property, cause) in self.set_by(body) {
            keys.entry(key_id).or_default().1.push((property, cause));
        }
        for change in changes {
            match change {
                // A renewed resource brings its stamps along too. Those of the former one must not replace them.
                RegionalChange::PutKey(_) if matches!(body, RegionalBody::RenewReplica { .. }) => {}
                RegionalChange::PutKey(record) => keys.entry(record.key_id).or_default().0 = Some(record),
                RegionalChange::DeleteKey(key_id) => rows.extend(self.destruction(body, key_id)),
                RegionalChange::DeleteAlias(account, name) => {
                    let set = self.alias(account, name).map(|alias| Stamp::at(alias.updated_at)).unwrap_or_default();
                    let stamp = if matches!(body, RegionalBody::DeleteAlias(..)) { set.replaced_at(now) } else { set };
                    rows.push(RegionalChange::PutRemoval(Removal::Alias(*account, name.clone()), stamp));
                }
                // The former target loses the alias, also in a store to which the new one does not return.
                RegionalChange::PutAlias(alias) if matches!(body, RegionalBody::UpdateAlias(_)) => {
                    let removal = Removal::Alias(alias.account, alias.name.clone());
                    rows.push(RegionalChange::PutRemoval(removal, Stamp::at(alias.updated_at)));
                }
                RegionalChange::DeleteGrant(key_id, grant_id) if matches!(body, RegionalBody::DeleteGrant { .. }) => {
                    rows.push(RegionalChange::PutRemoval(Removal::Grant(*key_id, *grant_id), Stamp::at(now)));
                }
                _ => {}
            }
        }
        for (key_id, (new, set)) in keys {
            let Some(old) = self.key(&key_id) else { continue };
            let new = new.unwrap_or(old);
            let mut stamps = self.stamps_after(body, (old, new), set, now);
            let oldest = stamps.take_oldest_tombstones(new).into_iter();
            let later = oldest.filter(|(removal, stamp)| self.removal(removal) < Some(*stamp));
            rows.extend(later.map(|(removal, stamp)| RegionalChange::PutRemoval(removal, stamp)));
            rows.extend(self.put_stamps(old, stamps));
        }
        rows
    }

    /// Returns the row that gives a key resource these stamps, unless it has them.
    pub(super) fn put_stamps(&self, record: &KeyRecord, stamps: KeyStamps) -> Option<RegionalChange> {
        (*self.stamps(record) != stamps).then(|| RegionalChange::PutStamps(record.key_id, Arc::new(stamps)))
    }

    /// Drops tombstones from before a time, and records the latest of their stamps.
    pub(super) fn drop_tombstones(&self, before: Timestamp) -> Vec<RegionalChange> {
        let dropped: Vec<_> = self.tombstones_before(before).take(TOMBSTONES_PER_COMMAND).collect();
        let latest = dropped.iter().map(|(_, stamp)| *stamp).chain(self.removal(&Removal::Tombstones)).max();
        let mark = latest.filter(|_| !dropped.is_empty()).map(|it| RegionalChange::PutRemoval(Removal::Tombstones, it));
        dropped.into_iter().map(|(removal, _)| RegionalChange::DeleteRemoval(removal.clone())).chain(mark).collect()
    }

    /// Returns the properties that a command sets, whether or not their values change.
    fn set_by(&self, body: &RegionalBody) -> Vec<(KeyId, Property, Cause)> {
        use Cause::{Request, Step};
        use RegionalBody as Body;
        let tag = |key_id: &KeyId, name: &String| (*key_id, Property::Tag(name.clone()), Request);
        let (key_id, property, cause) = match body {
            Body::EnableKey(key_id) | Body::DisableKey(key_id) | Body::CancelDeletion(key_id) => {
                (key_id, Property::State, Request)
            }
            Body::ScheduleDeletion(body) => (&body.key_id, Property::State, Request),
            Body::StartDeletionClock { key_id, .. } | Body::AwaitReplicaDeletion(key_id) => {
                (key_id, Property::State, Step)
            }
            Body::PutKeyPolicy(key_id, ..) => (key_id, Property::Policy, Request),
            Body::SetDescription(key_id, _) => (key_id, Property::Description, Request),
            Body::SetRotation(key_id, _) => (key_id, Property::Rotation, Request),
            Body::RotateMaterial(body) if body.next_rotation_at.is_some() => (&body.key_id, Property::Rotation, Step),
            Body::ImportMaterial(body) => (&body.key_id, Property::Import(body.material.material_id), Request),
            Body::ExpireMaterial { key_id, material_id }
            | Body::ForgetMaterial { key_id, material_id, is_withdrawn: true, .. } => {
                (key_id, Property::Import(*material_id), Step)
            }
            Body::DeleteImportedMaterial { key_id, material_id } => {
                let current = || Some(self.key(key_id)?.current_material()?.material_id);
                (key_id, material_id.or_else(current).map_or(Property::AnyImport, Property::Import), Request)
            }
            Body::Tag(key_id, tags) => return tags.keys().map(|name| tag(key_id, name)).collect(),
            Body::Untag(key_id, names) => {
                let has = |name: &&String| self.key(key_id).is_some_and(|record| record.tags.contains_key(*name));
                let others = names.iter().filter(|name| !has(name)).take(TOMBSTONES_PER_COMMAND);
                return names.iter().filter(has).chain(others).map(|name| tag(key_id, name)).collect();
            }
            Body::ResolveSuspensions(dates, Resolution::Discard) => {
                let held = dates.iter().filter(|date| self.is_held(date) && self.has_date(date));
                let property = |id: Option<_>| id.map_or(Property::State, Property::Import);
                return held.map(|date| (date.key_id, property(date.material_id), Request)).collect();
            }
            _ => return Vec::new(),
        };
        vec![(*key_id, property, cause)]
    }

    fn stamps_after(
        &self,
        body: &RegionalBody,
        (old, new): (&KeyRecord, &KeyRecord),
        mut set: Vec<(Property, Cause)>,
        now: Timestamp,
    ) -> KeyStamps {
        let mut stamps = self.stamps(old).into_owned();
        let sets_state = set.iter().any(|(property, _)| *property == Property::State);
        let is_disabled = match body {
            RegionalBody::CancelDeletion(_) | RegionalBody::ResolveSuspensions(..) if sets_state => true,
            _ => !sets_state && (stamps.waits_disabled || old.lifecycle == Lifecycle::Disabled),
        };
        stamps.waits_disabled = is_disabled && new.lifecycle == Lifecycle::Enabled;
        if stamps.waits_disabled && !new.lacks_import() {
            // As in AWS, the import that a key waits for enables it.
            stamps.waits_disabled = false;
            set.push((Property::State, Cause::Request));
        }
        for (property, cause) in set {
            let any = stamps.own.get(&Property::AnyImport).filter(|_| matches!(property, Property::Import(_)));
            let removed = self.tombstone_of(old.key_id, &property);
            let last = stamps.of(&property).max(any.copied().max(removed).unwrap_or_default());
            stamps.own.insert(property, if cause == Cause::Request { last.replaced_at(now) } else { last.next_step() });
        }
        if let RegionalBody::ForgetMaterial { material_id, is_withdrawn: false, .. } = body
            && old.has_material(material_id)
        {
            // The stamp of the import would become a tombstone.
            stamps.own.remove(&Property::Import(*material_id));
        }
        stamps
    }

    /// Returns the rows that a destroyed key leaves. A replica that went with its Region leaves no tombstone, so that a
    /// restore can return it.
    fn destruction(&self, body: &RegionalBody, key_id: &KeyId) -> Vec<RegionalChange> {
        let Some(record) = self.key(key_id) else { return Vec::new() };
        let is_requested = !matches!(body, RegionalBody::DestroyReplica { .. })
            || matches!(record.lifecycle, Lifecycle::Deleting { .. });
        let removal = Removal::Key(*key_id);
        let stamp =
            self.stamps(record).of(&Property::State).next_step().max(self.removal(&removal).unwrap_or_default());
        let stamps = self.has_own_stamps(key_id).then_some(RegionalChange::DeleteStamps(*key_id));
        stamps.into_iter().chain(is_requested.then_some(RegionalChange::PutRemoval(removal, stamp))).collect()
    }
}
