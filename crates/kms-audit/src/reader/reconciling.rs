//! Prepares the logs of a [`Check`] for their reconciliation.

use super::Check;
use crate::{
    APPLY_CONTROL_CHANGE, Checkpoint, ClusterEvidence, ControlFacts, Discrepancy, Journal, Obligation, Reconciliation,
    RegionKeys, RegionLog, SignedCheckpoint, reconcile,
};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

/// How long countersigning may take: one commit for each. If all Regions stop together, their last checkpoints have no
/// countersignatures.
const COUNTERSIGNED_WITHIN: Duration = Duration::from_secs(60);

impl Check {
    /// Reconciles the Regions' own logs, and completes the reports. Also returns the Regions whose logs were not read and
    /// are not required: the `silent` members, and all within a range of days, because a removal may be recorded outside it.
    ///
    /// By default, one other Region must have countersigned each checkpoint.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn reconcile(
        &mut self,
        silent: &[RegionName],
        countersignatures: Option<usize>,
    ) -> io::Result<(Reconciliation, Vec<RegionName>)> {
        // Every Region with a signing key must have a log, also if no file of it was supplied.
        let read: BTreeSet<&RegionName> = self.logs.iter().map(|log| log.files.log().region()).collect();
        let regions: BTreeSet<&RegionName> =
            self.known.keys.iter().map(|(region, _)| region).chain(read.clone()).collect();
        let countersignatures_min = countersignatures.unwrap_or(usize::from(regions.len() > 1));
        let is_unchecked =
            |region: &RegionName| !read.contains(region) && (self.days.is_range() || silent.contains(region));
        let (unchecked, regions): (Vec<RegionName>, Vec<RegionName>) =
            regions.into_iter().cloned().partition(is_unchecked);

        let logs: Vec<RegionLog<'_>> = self
            .logs
            .iter()
            .map(|log| RegionLog {
                files: &log.files,
                start: log.start,
                heads: log.end.as_slice(),
                breaks: &log.breaks,
                archived: &log.archived,
            })
            .collect();
        let checkpoints: Vec<_> = self.logs.iter().flat_map(|log| log.checkpoints.clone()).collect();
        let verifier = self.known.verifier();
        let facts = facts(self, &checkpoints, &unchecked, &verifier);
        let mut result = reconcile(&ClusterEvidence {
            regions: &regions,
            logs: &logs,
            checkpoints: &checkpoints,
            countersignatures_min,
            countersignatures_within: COUNTERSIGNED_WITHIN,
            verifier: &verifier,
            control: facts.as_ref(),
        })?;

        for declared in &self.known.disputed_breaks {
            result.find(Discrepancy::DisputedBreak { region: declared.log.region().clone(), index: declared.index });
        }
        self.complete(&mut result.reports);
        Ok((result, unchecked))
    }
}

/// Returns the records that the journal of changes requires; `None` if there is no copy of it. A Region must have its
/// records up to the index of its newest checkpoint. Later ones may still be written. After the loss of its log, the
/// Region records its changes again, so checkpoints of the lost log require nothing.
fn facts(
    check: &Check,
    checkpoints: &[SignedCheckpoint],
    unchecked: &[RegionName],
    verifier: &RegionKeys,
) -> Option<ControlFacts> {
    let Journal { from, to, changes } = &check.known.journal;
    if *to == 0 {
        return None;
    }
    let obligations = changes.iter().map(|(index, region)| Obligation {
        region: region.clone(),
        index: *index,
        event: APPLY_CONTROL_CHANGE.to_owned(),
    });
    let regions = check.logs.iter().map(|log| log.files.log().region()).chain(unchecked);
    let mut recorded_to: BTreeMap<RegionName, u64> = regions.map(|region| (region.clone(), 0)).collect();
    let is_of_lost_log = |checkpoint: &Checkpoint| {
        let mut breaks = check.logs.iter().filter(|log| *log.files.log() == checkpoint.log).flat_map(|log| &log.breaks);
        breaks.any(|declared| checkpoint.control_log_index < declared.index)
    };
    // The journal has no times, so it requires no records of a range of days.
    for signed in checkpoints.iter().filter(|signed| !check.days.is_range() && signed.check(verifier).is_ok()) {
        if is_of_lost_log(&signed.checkpoint) {
            continue;
        }
        let promised = recorded_to.entry(signed.checkpoint.log.region().clone()).or_default();
        *promised = signed.checkpoint.control_log_index.max(*promised);
    }
    Some(ControlFacts { from: *from, to: *to, obligations: obligations.collect(), recorded_to })
}
