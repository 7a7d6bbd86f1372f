//! Invariants of the control state, which must hold at every index.

use crate::cast;
use crate::model::{DirectoryModel, Model, Role, User};
use kms_core::control::identity::{PrincipalEntry, RecipientBoxes, RoleEntry};
use kms_core::control::{ControlState, HolderStatus, KeySet, MaterialVersion, RegionRole};
use kms_types::{KeyId, KeyMaterialId, Origin, RegionName};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that every key set has exactly one primary, which holds the key.
///
/// # Errors
/// The key that violates the invariant. The same applies to the other functions.
pub fn one_primary(state: &ControlState) -> Result<(), String> {
    check(state, "one primary among the holders", |set| set.holders.keys().filter(|r| **r == set.primary).count() == 1)
}

/// Checks that sealed boxes exist only for holders, open there, and contain the version that they are listed under.
/// Imported material has no box.
///
/// # Errors
/// See [`one_primary`].
pub fn boxes_for_holders_only(state: &ControlState) -> Result<(), String> {
    check(state, "boxes exactly for the holders", |set| {
        set.materials.iter().all(|version| {
            if set.origin == Origin::External {
                return version.boxes.is_empty();
            }
            let addressed: BTreeSet<&RegionName> = version.boxes.keys().collect();
            let opens = |(region, sealed)| cast::open(region, sealed) == Some(version.material_id);
            addressed == set.holders.keys().collect() && version.boxes.iter().all(opens)
        })
    })
}

/// Checks that the secrets of access keys and the session token keys are sealed exactly to Regions that serve requests,
/// each box to the Region that it is listed under.
///
/// # Errors
/// The secret that violates the invariant.
pub fn secrets_for_serving_regions_only(state: &ControlState) -> Result<(), String> {
    let identities = state.identities();
    let access_keys = identities.access_keys().map(|key| (cast::access_key_secret(&key.id), &key.boxes));
    let session_keys = identities.session_keys().map(|key| (cast::session_key_secret(key.epoch), &key.boxes));
    for (secret, boxes) in access_keys.chain(session_keys) {
        for (region, sealed) in boxes {
            let serves = state.region(region).is_some_and(|entry| entry.role == RegionRole::Full);
            if !serves || cast::sealed_secret(&sealed.sealed.source, region, &secret) != sealed.sealed {
                return Err(format!("{secret}: wrong box for {region}"));
            }
        }
    }
    Ok(())
}

/// Checks that no Region holds a key against a rule about its owner or ID, except where an operator allowed it.
///
/// # Errors
/// See [`one_primary`].
pub fn no_region_holds_a_forbidden_key(state: &ControlState) -> Result<(), String> {
    let Some(rules) = state.residency() else { return Ok(()) };
    check(state, "residency", |set| {
        set.holders.keys().all(|region| {
            let about = |rule: &&kms_core::control::ResidencyRule| {
                let owner = rule.accounts.is_empty() || rule.accounts.contains(&set.account);
                owner && (rule.keys.is_empty() || rule.keys.contains(&set.key_id)) && rule.tag.is_none()
            };
            let exceptions = || rules.accepted.iter().filter(|it| it.key_id == set.key_id && it.region == *region);
            let is_excused = |name: &String| exceptions().any(|it| it.rule.as_ref().is_none_or(|rule| rule == name));
            rules.rules.iter().filter(about).all(|rule| rule.allow.contains(region) || is_excused(&rule.name))
        })
    })
}

/// Checks that every key's history, including those of deleted keys, matches the model.
///
/// # Errors
/// See [`one_primary`].
pub fn histories_are_the_models(state: &ControlState, model: &Model) -> Result<(), String> {
    for key_id in model.keys_ever() {
        let history = state.history(key_id).ok_or_else(|| format!("{key_id}: no history"))?;
        let actual = history.holdings.iter().map(|h| {
            let ended = h.ended.map(|(mark, end)| (mark.at, end.as_str()));
            (h.region.clone(), h.material_id, h.from.at, h.installed.map(|mark| mark.at), ended)
        });
        let mut actual: Vec<_> = actual.collect();
        let expected = model.holdings(key_id).iter().map(|h| {
            (h.region.clone(), h.material_id, h.from, h.installed, h.ended.map(|(at, end)| (at, end.as_str())))
        });
        let mut expected: Vec<_> = expected.collect();
        actual.sort();
        expected.sort();
        let gone = !model.keys().any(|(known, _)| known == key_id);
        if actual != expected || history.deleted.is_some() != gone {
            return Err(format!("{key_id}: the history has {actual:?}, the model {expected:?}"));
        }
    }
    Ok(())
}

/// Checks the invariants of `kms-core` itself.
///
/// # Errors
/// See [`one_primary`].
pub fn invariants(state: &ControlState) -> Result<(), String> {
    state.identities().check_invariants()?;
    state.check_invariants().map_err(|(key_id, broken)| format!("{key_id}: {broken}"))
}

/// Checks that a key's epoch never decreases, and increases with every new primary. Keeps the values of the last state.
#[derive(Debug, Default)]
pub struct EpochsRise(BTreeMap<KeyId, (u64, RegionName)>);

impl EpochsRise {
    /// Checks the next state.
    ///
    /// # Errors
    /// See [`one_primary`].
    pub fn check(&mut self, state: &ControlState) -> Result<(), String> {
        let before = std::mem::take(&mut self.0);
        self.0 = state.key_sets().map(|set| (set.key_id, (set.epoch, set.primary.clone()))).collect();
        for (key_id, now) in &self.0 {
            let Some(before) = before.get(key_id) else { continue };
            let rose = now.0 == before.0.saturating_add(1) && now.1 != before.1;
            if now != before && !rose {
                return Err(format!("{key_id}: from {before:?} to {now:?}"));
            }
        }
        Ok(())
    }
}

/// Compares primary, epoch, holders, materials and imports with the reference model.
///
/// # Errors
/// See [`one_primary`].
pub fn as_the_model_says(state: &ControlState, model: &Model) -> Result<(), String> {
    let ids: Vec<_> = state.key_sets().map(|set| &set.key_id).collect();
    if !model.keys().map(|(key_id, _)| key_id).eq(ids) {
        return Err("the model has other keys".to_owned());
    }
    for ((key_id, key), set) in model.keys().zip(state.key_sets()) {
        let ready = |status: &HolderStatus| *status == HolderStatus::Ready;
        let holders = set.holders.iter().map(|(r, h)| (r.clone(), (h.added_at, ready(&h.status)))).collect();
        let activated = set.materials.iter().filter(|m| m.activation.is_some()).map(|m| m.material_id);
        let same = key.primary == set.primary
            && key.epoch == set.epoch
            && key.holders == holders
            && activated.eq(key.activated.iter().copied())
            && set.staged().map(|m| m.material_id) == key.staged
            && imports(set) == key.imports;
        if !same {
            return Err(format!("{key_id}: the model has {key:?}, the core {set:?}"));
        }
    }
    Ok(())
}

/// Compares the directory of principals with the reference model.
///
/// # Errors
/// Both values, where they differ.
pub fn directory_is_the_models(state: &ControlState, model: &Model) -> Result<(), String> {
    let users: BTreeMap<_, _> = state
        .identities()
        .principals()
        .map(|entry| {
            let PrincipalEntry { enabled, certificate, policies, boundary, .. } = PrincipalEntry::clone(entry);
            (entry.id.clone(), User { enabled, certificate, policies, boundary })
        })
        .collect();
    let recipients = |boxes: &RecipientBoxes| -> BTreeMap<_, _> {
        boxes.iter().map(|(region, b)| (region.clone(), b.registered_at)).collect()
    };
    let keys: BTreeMap<_, _> = state
        .identities()
        .access_keys()
        .map(|entry| (entry.id.clone(), (entry.user.clone(), entry.enabled, recipients(&entry.boxes))))
        .collect();
    let roles: BTreeMap<_, _> = state
        .identities()
        .roles()
        .map(|entry| {
            let RoleEntry { enabled, policies, boundary, trust, max_session_seconds, .. } = RoleEntry::clone(entry);
            let user = User { enabled, certificate: None, policies, boundary };
            (entry.id.clone(), Role { user, trust, max_session_seconds })
        })
        .collect();
    let session_keys: BTreeMap<_, _> = state
        .identities()
        .session_keys()
        .map(|entry| (entry.epoch, (entry.created_at, recipients(&entry.boxes))))
        .collect();
    let actual = DirectoryModel { users, keys, roles, session_keys };
    let directory = model.directory();
    if actual == *directory {
        return Ok(());
    }
    Err(format!("the model has {directory:?}, the core {actual:?}"))
}

fn imports(set: &KeySet) -> BTreeSet<(KeyMaterialId, RegionName)> {
    let of_version = |m: &MaterialVersion| m.imported_by.iter().map(|r| (m.material_id, r.clone())).collect::<Vec<_>>();
    set.materials.iter().flat_map(of_version).collect()
}

fn check(state: &ControlState, claim: &str, holds: impl Fn(&KeySet) -> bool) -> Result<(), String> {
    match state.key_sets().find(|set| !holds(set)) {
        Some(set) => Err(format!("{}: not {claim}: {set:?}", set.key_id)),
        None => Ok(()),
    }
}
