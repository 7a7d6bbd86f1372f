//! Finds the Regions that have left the cluster, according to the logs of the others.

use crate::MembershipChange;
use kms_types::RegionName;
use std::collections::BTreeMap;

/// For each Region and each log that names it, whether its last change of membership there is a removal.
#[derive(Debug, Default)]
pub(super) struct Removals(BTreeMap<String, BTreeMap<RegionName, bool>>);

impl Removals {
    /// Processes the next `ChangeMembership` record in the log of `recorder`.
    pub(super) fn record(&mut self, recorder: &RegionName, region: &str, change: &str) {
        let is_removal = change == MembershipChange::Removed.as_str();
        self.0.entry(region.to_owned()).or_default().insert(recorder.clone(), is_removal);
    }

    /// Returns whether all logs that name a Region agree on its removal. One Region cannot excuse another's missing log.
    pub(super) fn has_left(&self, region: &RegionName) -> bool {
        self.0.get(region.as_str()).is_some_and(|logs| logs.values().all(|is_removal| *is_removal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_has_left_when_its_last_change_in_every_log_is_a_removal() {
        let [us, eu, ap] = ["us-east-1", "eu-west-1", "ap-south-1"].map(|name| RegionName::parse(name).unwrap());
        let mut removals = Removals::default();
        assert!(!removals.has_left(&ap));
        for (recorder, change, has_left) in [
            (&us, "Joined", false),
            (&eu, "Joined", false),
            (&us, "Removed", false),
            (&eu, "Removed", true),
            (&eu, "Joined", false),
        ] {
            removals.record(recorder, ap.as_str(), change);
            assert_eq!(removals.has_left(&ap), has_left, "{change} in {recorder}");
        }
    }
}
