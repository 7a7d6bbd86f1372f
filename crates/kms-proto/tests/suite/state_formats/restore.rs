//! Samples and random values for what a restore adds to existing keys and to the directory of principals.

use crate::state_formats::samples::{at, history, initial, ireland, key_set, multi};
use crate::state_formats::{identity, recovery, strategies};
use kms_core::control::identity::{IdentityBody, IdentityChange};
use kms_core::control::{
    ControlBody, ControlChange, HoldingEnd, KeptProperties, KeyHistory, KeySet, RecoveryBody, RestoreMaterial,
};
use proptest::option;
use proptest::prelude::*;
use std::sync::Arc;

pub(crate) fn bodies() -> Vec<(&'static str, ControlBody)> {
    let material = RestoreMaterial {
        key_id: multi(),
        versions: key_set().materials,
        on_demand_rotations: 2,
        joins: Some(KeptProperties { properties: initial(), enabled: true, awaits_deletion: false, stamps: None }),
        primary_epoch: Some(3),
        rotation: None,
        on_behalf_of: None,
    };
    let on_behalf_of = kms_types::RegionName::parse("eu-west-1").ok();
    let confirmed = RestoreMaterial { versions: Vec::new(), on_behalf_of, ..material.clone() };
    let rotation = Some((key_set().rotation, at(3)));
    let settings = RestoreMaterial { versions: Vec::new(), joins: None, rotation, ..material.clone() };
    vec![
        ("restore-settings", ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(settings)))),
        ("restore-confirmed", ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(confirmed)))),
        ("restore-material", ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(material)))),
        ("restore-directory-row", ControlBody::Identity(IdentityBody::Restore(IdentityChange::PutRestoredAsOf(at(2))))),
    ]
}

pub(crate) fn rows() -> Vec<(&'static str, ControlChange)> {
    let mut history = KeyHistory { restored: true, ..history() };
    history.holdings.iter_mut().for_each(|holding| holding.ended = Some((holding.from, HoldingEnd::KeyGivenUp)));
    let empty_removals = [(ireland(), history.holdings[0].from)].into();
    let without_material = KeyHistory { holdings: Vec::new(), empty_removals, ..history.clone() };
    let mut set = KeySet { rotation_set_at: at(3), ..key_set() };
    let kept = KeptProperties { properties: initial(), enabled: false, awaits_deletion: true, stamps: None };
    set.holders.values_mut().for_each(|holder| holder.kept = Some(kept.clone()));
    vec![
        ("key-set-awaits-deletion", ControlChange::PutKeySet(Arc::new(set))),
        ("history-empty-removal", ControlChange::PutKeyHistory(Arc::new(without_material))),
        ("history-given-up", ControlChange::PutKeyHistory(Arc::new(history))),
        ("directory-restored", ControlChange::Identity(IdentityChange::PutRestoredAsOf(at(2)))),
    ]
}

pub(crate) fn body() -> impl Strategy<Value = ControlBody> {
    // The key of the samples, so that the command finds a key set.
    let material = (strategies::key_set(), option::of(recovery::kept()), option::of(any::<u64>())).prop_map(
        |(set, joins, primary_epoch)| {
            let (versions, on_demand_rotations) = (set.materials, set.on_demand_rotations);
            let body = RestoreMaterial {
                key_id: multi(),
                versions,
                on_demand_rotations,
                joins,
                primary_epoch,
                rotation: primary_epoch.map(|_| (set.rotation, set.rotation_set_at)),
                on_behalf_of: None,
            };
            ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body)))
        },
    );
    let row = identity::row().prop_filter_map("a row of the directory", |row| match row {
        ControlChange::Identity(row) => Some(ControlBody::Identity(IdentityBody::Restore(row))),
        _ => None,
    });
    prop_oneof![material, row]
}
