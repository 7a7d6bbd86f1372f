//! Counts the keys that cannot be rotated, replicated or deleted because their primary Region is unreachable.

use kms_control::PeerProbe;
use kms_service::Service;
use kms_types::RegionName;
use std::collections::BTreeMap;

/// Returns the number of keys for each primary Region that answers this Region neither directly nor through a relay.
pub(crate) fn count(service: &Service, peers: &[PeerProbe]) -> BTreeMap<RegionName, u64> {
    let reached = peers.iter().filter(|peer| peer.reachable).map(|peer| &peer.region);
    let reached: Vec<&RegionName> = reached.chain([service.region()]).collect();
    let mut counts = BTreeMap::new();
    service.published().read(|_, control| {
        // A healthy cluster is spared the walk through all keys.
        if control.regions().all(|entry| reached.contains(&&entry.region)) {
            return;
        }
        for set in control.key_sets().filter(|set| !reached.contains(&&set.primary)) {
            *counts.entry(set.primary.clone()).or_default() += 1;
        }
    });
    counts
}
