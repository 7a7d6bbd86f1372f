//! Compares changes of the control log with the records that they require.

use super::{ControlFacts, Discrepancy};
use crate::APPLY_CONTROL_CHANGE;
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Required records, and whether they exist.
#[derive(Debug)]
pub(super) struct Changes {
    part: RangeInclusive<u64>,
    /// By Region, index and event name.
    obligations: BTreeMap<(RegionName, u64, String), bool>,
    /// The changes of each Region. Records of requests may refer to them too.
    known: BTreeSet<(RegionName, u64)>,
    recorded_to: BTreeMap<RegionName, u64>,
    /// For each Region, the last index whose record may be in an archived day that was not read.
    archived_to: BTreeMap<RegionName, u64>,
}

impl Changes {
    pub(super) fn new(facts: &ControlFacts) -> Self {
        let keys = facts.obligations.iter().map(|o| (o.region.clone(), o.index, o.event.clone()));
        Self {
            part: facts.from..=facts.to,
            obligations: keys.map(|key| (key, false)).collect(),
            known: facts.obligations.iter().map(|o| (o.region.clone(), o.index)).collect(),
            recorded_to: facts.recorded_to.clone(),
            archived_to: BTreeMap::new(),
        }
    }

    /// Processes a record that refers to a change. Returns a discrepancy, if any.
    pub(super) fn record(
        &mut self,
        region: &RegionName,
        index: u64,
        event: &str,
        sequence: u64,
    ) -> Option<Discrepancy> {
        // After a lost answer of the leader, versions up to 0.6 gave a request's record the index 0 for "unknown".
        let is_unknown = index == 0 && event != APPLY_CONTROL_CHANGE;
        if is_unknown || !self.part.contains(&index) {
            return None;
        }

        let (region, event) = (region.clone(), event.to_owned());
        match self.obligations.get_mut(&(region.clone(), index, event.clone())) {
            // A request may refer to the change that it made. It does so only if it received the index.
            None if self.known.contains(&(region.clone(), index)) => None,
            None => Some(Discrepancy::UnbootstrappedRecord { region, sequence, index, event }),
            Some(recorded) if *recorded => Some(Discrepancy::RecordedTwice { region, sequence, index, event }),
            Some(recorded) => {
                *recorded = true;
                None
            }
        }
    }

    /// Excludes the changes up to an index whose records are in archived days that were not read. A Region records its
    /// changes in the order of the control log.
    pub(super) fn archived(&mut self, region: &RegionName, to: u64) {
        self.archived_to.insert(region.clone(), to);
    }

    /// Excludes all changes of a Region.
    pub(super) fn require_nothing_of(&mut self, region: &RegionName) {
        self.recorded_to.insert(region.clone(), 0);
    }

    /// Returns the number of changes that have all their records.
    pub(super) fn recorded(&self) -> u64 {
        u64::try_from(self.obligations.values().filter(|recorded| **recorded).count()).unwrap_or(u64::MAX)
    }

    /// Returns the changes without a record.
    pub(super) fn unrecorded(self) -> impl Iterator<Item = Discrepancy> {
        let (recorded_to, archived_to) = (self.recorded_to, self.archived_to);
        let is_due = move |region: &RegionName, index: u64| {
            recorded_to.get(region).is_none_or(|to| index <= *to)
                && archived_to.get(region).is_none_or(|to| index > *to)
        };
        let open = self
            .obligations
            .into_iter()
            .filter(move |((region, index, _), recorded)| !recorded && is_due(region, *index));
        open.map(|((region, index, event), _)| Discrepancy::UnrecordedChange { region, index, event })
    }
}
