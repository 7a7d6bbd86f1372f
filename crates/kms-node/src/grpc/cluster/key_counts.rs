//! Counts of keys for the status of a Region, and how many Regions can serve each key.

use crate::grpc::copies::Probed;
use crate::node::handles::Handles;
use crate::node::keys::unreachable_primaries;
use kms_control::PeerProbe;
use kms_types::{KeyId, Timestamp};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct KeyCounts {
    /// Keys of this Region.
    pub(super) keys: usize,
    /// Multi-Region keys that this Region holds.
    pub(super) held: usize,
    /// Keys that exist in this Region only.
    pub(crate) single_region: usize,
    /// Key sets in the control log.
    pub(crate) key_sets: usize,
    /// The smallest number of Regions within reach that have the newest material of a key set, and have not disabled it.
    pub(super) least_living_holders: Option<usize>,
    /// Keys with a rotation in progress.
    pub(super) staged: usize,
    /// Keys that wait for their deletion.
    pub(super) pending_deletion: usize,
    /// The date and the key of the next deletion.
    pub(super) next_deletion: Option<(Timestamp, KeyId)>,
    /// Keys with material that is on this disk only, and in no backup.
    pub(super) without_backup: usize,
    /// For each Region that this one does not reach, the keys whose primary Region that is.
    pub(super) by_unreachable_primary: BTreeMap<String, u64>,
}

impl KeyCounts {
    /// Counts the keys of this Region's states, with what the peers reported last. Blocks for a pass over all keys.
    pub(crate) fn take(handles: &Handles, peers: &[PeerProbe]) -> Self {
        let region = handles.service.region();
        let probed = Probed::new(handles, peers);
        let without_backup = handles.backups.keys_without_backup(handles.service.published());
        let stranded = unreachable_primaries::count(&handles.service, peers).into_iter();
        let by_unreachable_primary = stranded.map(|(region, keys)| (region.to_string(), keys)).collect();

        // The published state would stay locked during the pass, and changes would wait for it.
        let control = handles.control.state();
        let (mut key_sets, mut held, mut staged) = (0, 0, 0);
        let mut least_living_holders = None;
        for set in control.key_sets() {
            key_sets += 1;
            if set.is_held_by(region) {
                held += 1;
                staged += usize::from(set.staged().is_some());
            }

            let mut enabled = set.holders.keys().filter(|holder| !set.is_disabled_in(holder)).peekable();
            if enabled.peek().is_some() {
                let living = enabled.filter(|holder| probed.is_usable(&control, set, holder)).count();
                least_living_holders = Some(living.min(least_living_holders.unwrap_or(living)));
            }
        }

        handles.service.published().read(|regional, _| Self {
            keys: regional.key_count(),
            held,
            single_region: regional.key_count().saturating_sub(regional.multi_region_keys().count()),
            key_sets,
            least_living_holders,
            staged,
            pending_deletion: regional.pending_deletion_count(),
            next_deletion: regional.next_deletion(),
            without_backup,
            by_unreachable_primary,
        })
    }
}
