//! Decides from a key whether an earlier change also gives an identical request what it asks for.

use crate::KeyEntry;
use kms_core::control::{AddReplica, ControlBody, CreateKeySet, KeySet};
use kms_types::KeyState;

/// Returns whether a committed change fulfils a request that has found the key as `found`. `set` is the key's present state.
pub(super) fn fulfils(change: &ControlBody, found: &KeyEntry, set: &KeySet) -> bool {
    match change {
        ControlBody::UpdatePrimary(moved) => set.primary == moved.to,
        ControlBody::AddReplica(added) => set.epoch == added.expected_epoch && is_new_replica(added, set),
        ControlBody::StageMaterial(staged) => {
            // A caller that rotates a key wants to retire the material which is current at that time.
            let is_newest = set.materials.last().is_some_and(|newest| newest.material_id == staged.material_id);
            set.epoch == staged.expected_epoch && is_newest && found.current() != Some(staged.material_id)
        }
        ControlBody::ActivateMaterial(activated) => {
            // Only imported material that waits could become current in its place.
            let waiting = found.record.pending_material().map(|material| material.material_id);
            let is_newest = set.materials.last().is_some_and(|newest| newest.material_id == activated.material_id);
            is_newest && waiting.is_none_or(|waiting| set.material(&waiting).is_some())
        }
        _ => false,
    }
}

/// Returns whether a replica exists with the properties that it was created with.
fn is_new_replica(added: &AddReplica, set: &KeySet) -> bool {
    let Some(holder) = set.holders.get(&added.replica) else { return false };
    let Some(kept) = &holder.kept else { return true };

    kept.enabled
        && !kept.awaits_deletion
        && kept.properties.policy == added.initial.policy
        && kept.properties.description == added.initial.description
        && kept.properties.tags == added.initial.tags
}

/// Returns whether a key is as it was created. Otherwise it has a purpose already, and must not be returned as a new key.
pub(super) fn is_untouched(created: &CreateKeySet, entry: &KeyEntry) -> bool {
    let record = &entry.record;
    let has_first_properties = *record.policy == *created.initial.policy
        && record.description == created.initial.description
        && record.tags == created.initial.tags;

    let has_first_set = entry.set.as_ref().is_some_and(|set| {
        set.holders.len() == 1 && set.rotation.is_none() && set.materials.len() == usize::from(created.first.is_some())
    });
    let is_unused =
        entry.aliases.is_empty() && !entry.live.grants.has_had_any() && entry.live.last_use.read().is_none();
    let has_first_state = matches!(entry.state(), KeyState::Creating | KeyState::Enabled | KeyState::PendingImport);

    has_first_properties && has_first_set && is_unused && has_first_state
}
