//! The copies of each key's newest material, as far as the last probes show them. For answers that must not wait for
//! another Region; a [`super::Survey`] also knows older versions and scheduled deletions.

use crate::node::handles::Handles;
use kms_control::PeerProbe;
use kms_core::control::{ControlState, KeySet};
use kms_core::recovery::copies::{Availability, Report, availability};
use kms_types::{KeyId, RegionName};
use std::collections::BTreeSet;

/// What this node knows of itself and of the others.
pub(crate) struct Probed<'a> {
    own: &'a RegionName,
    missing_here: BTreeSet<KeyId>,
    peers: &'a [PeerProbe],
}

impl<'a> Probed<'a> {
    pub(crate) fn new(handles: &'a Handles, peers: &'a [PeerProbe]) -> Self {
        Self { own: handles.service.region(), missing_here: handles.keys.missing.all(), peers }
    }

    /// Returns whether a Region has a usable copy of a key's newest material.
    pub(crate) fn is_usable(&self, control: &ControlState, set: &KeySet, region: &RegionName) -> bool {
        availability(control, set, region, self.report(control, set, region)) == Availability::Usable
    }

    fn report(&self, control: &ControlState, set: &KeySet, region: &RegionName) -> Report {
        let has_it = if region == self.own {
            !self.missing_here.contains(&set.key_id)
        } else {
            let Some(peer) = self.peers.iter().find(|peer| peer.region == *region && peer.reachable) else {
                return Report::Silent;
            };
            knows_material(peer, set, control)
                && peer.missing_material.as_ref().is_none_or(|missing| !missing.may_include(&set.key_id))
        };
        if has_it { Report::Has } else { Report::Lacks }
    }
}

/// Returns whether a peer has applied the change that gave it the newest material. Until then it cannot know that it
/// lacks it.
fn knows_material(peer: &PeerProbe, set: &KeySet, control: &ControlState) -> bool {
    let current = set.current().map(|version| version.material_id);
    let holding = control.history(&set.key_id).and_then(|history| {
        history.open().find(|holding| holding.region == peer.region && Some(holding.material_id) == current)
    });
    holding.is_none_or(|holding| peer.applied.is_some_and(|applied| applied >= holding.from.index))
}
