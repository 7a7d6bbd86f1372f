//! Counts of keys for the status of a Region, and how many Regions can serve each key.

use crate::node::handles::Handles;
use kms_control::PeerProbe;
use kms_core::control::{ControlState, KeySet};
use kms_types::RegionName;
use std::sync::Arc;

pub(super) struct KeyCounts {
    /// Keys of this Region.
    pub(super) keys: usize,
    /// Multi-Region keys that this Region holds.
    pub(super) held: usize,
    /// Keys that exist in this Region only.
    pub(super) single_region: usize,
    /// Key sets in the control log.
    pub(super) key_sets: usize,
    /// The smallest number of Regions within reach that have the newest material of a key set.
    pub(super) least_living_holders: Option<usize>,
    /// Keys with a rotation in progress.
    pub(super) staged: usize,
}

impl KeyCounts {
    /// Counts the keys of this Region's states, with what the peers reported last.
    pub(super) fn take(handles: &Handles, peers: &[PeerProbe]) -> Self {
        let region = handles.service.region();
        let missing_here = handles.missing.all();
        handles.service.published().read(|regional, control| {
            let serves = |set: &KeySet, holder: &RegionName| {
                if holder == region {
                    return !missing_here.contains(&set.key_id);
                }
                peers.iter().any(|peer| peer.region == *holder && peer_serves(peer, set, control))
            };
            let living = |set: &Arc<KeySet>| set.holders.keys().filter(|holder| serves(set, holder)).count();
            let held = || control.key_sets().filter(|set| set.is_held_by(region));
            let resources = regional.multi_region_keys().count();
            Self {
                keys: regional.key_count(),
                held: held().count(),
                single_region: regional.key_count().saturating_sub(resources),
                key_sets: control.key_sets().count(),
                least_living_holders: control.key_sets().map(living).min(),
                staged: held().filter(|set| set.staged().is_some()).count(),
            }
        })
    }
}

/// Returns whether a peer can serve a key with its newest material. A peer that has not applied the change which gave
/// it that material cannot know yet that it lacks it.
fn peer_serves(peer: &PeerProbe, set: &KeySet, control: &ControlState) -> bool {
    let current = set.current().map(|version| version.material_id);
    let history = control.history(&set.key_id);
    let holding = history.and_then(|history| {
        history.open().find(|holding| holding.region == peer.region && Some(holding.material_id) == current)
    });
    let knows = holding.is_none_or(|holding| peer.applied.is_some_and(|applied| applied >= holding.from.index));
    let has_it = peer.missing_material.as_ref().is_none_or(|missing| !missing.may_include(&set.key_id));
    peer.reachable && knows && has_it
}
