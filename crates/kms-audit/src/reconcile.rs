//! Reconciles the logs of all Regions: with each other, with checkpoints and with the control log.
//!
//! An attacker who controls a Region can write a new chain and sign it. That does not change the checkpoints that other
//! Regions have countersigned. Every Region stores them, and they contradict the new chain.

use crate::event::{RawDetails, RawEvent};
use crate::verify::breaks::log_number;
use crate::verify::{Wanted, merges};
use crate::{
    DeclaredBreak, Evidence, Flaw, Head, LogFiles, LogName, Report, SignedArchiveNote, SignedCheckpoint, Start,
    Verifier,
};
use changes::Changes;
use kms_types::{RegionName, Timestamp};
use removals::Removals;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

mod changes;
mod checkpoints;
mod discrepancy;
mod removals;

pub use discrepancy::Discrepancy;

/// Most discrepancies that are listed. Further ones are only counted.
const DISCREPANCIES_MAX: usize = 10_000;

/// One Region's log.
#[derive(Clone, Copy, Debug)]
pub struct RegionLog<'a> {
    /// Its files.
    pub files: &'a LogFiles,
    /// Where the files begin.
    pub start: Start,
    /// Records that are known to exist, in addition to checkpoints.
    pub heads: &'a [Head],
    /// Breaks that the Region has declared, oldest first.
    pub breaks: &'a [DeclaredBreak],
    /// Notes of days that were moved elsewhere.
    pub archived: &'a [SignedArchiveNote],
}

/// The data about a cluster that reconciliation compares.
#[derive(Clone, Copy, Debug)]
pub struct ClusterEvidence<'a> {
    /// The Regions that must have a log, unless the other logs record their removal.
    pub regions: &'a [RegionName],
    /// The logs.
    pub logs: &'a [RegionLog<'a>],
    /// Checkpoints of all logs in any order, preferably from the copies of several Regions.
    pub checkpoints: &'a [SignedCheckpoint],
    /// How many Regions must have countersigned a checkpoint or a later one of the same log. The last checkpoint of
    /// each Region is exempt.
    pub countersignatures_min: usize,
    /// How long countersigning may take. Checkpoints of a log that are younger than this, compared with its last one,
    /// need no countersignatures.
    pub countersignatures_within: Duration,
    /// Checks signatures.
    pub verifier: &'a dyn Verifier,
    /// Facts from the control log; `None` compares only the logs.
    pub control: Option<&'a ControlFacts>,
}

/// The records that a part of the control log requires. The caller reads them from the log or the control state. A long
/// log is reconciled in parts, because a part is kept in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlFacts {
    /// First index of the part.
    pub from: u64,
    /// Last index of the part.
    pub to: u64,
    /// Records that must exist, in any order.
    pub obligations: Vec<Obligation>,
    /// Up to which index each Region has recorded its changes. Without an entry: the whole part.
    pub recorded_to: BTreeMap<RegionName, u64>,
}

/// A record that must exist because a change was applied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obligation {
    /// The Region that must have the record.
    pub region: RegionName,
    /// Index of the change (`meridian.controlLogIndex`).
    pub index: u64,
    /// Its `eventName`.
    pub event: String,
}

/// The result of reconciliation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reconciliation {
    /// The verification of each log.
    pub reports: Vec<Report>,
    /// Regions that have left the cluster and whose logs were not supplied.
    pub removed_without_log: Vec<RegionName>,
    /// Number of changes in the control log that have their records.
    pub changes_recorded: u64,
    /// The discrepancies; at most 10,000.
    pub discrepancies: Vec<Discrepancy>,
    /// Number of all discrepancies.
    pub discrepancies_total: u64,
}

impl Reconciliation {
    /// Returns whether every log is intact and there are no discrepancies.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.discrepancies_total == 0 && self.reports.iter().all(Report::is_clean)
    }

    pub(crate) fn find(&mut self, discrepancy: Discrepancy) {
        self.discrepancies_total += 1;
        if self.discrepancies.len() < DISCREPANCIES_MAX {
            self.discrepancies.push(discrepancy);
        }
    }
}

/// Reconciles the logs of a cluster. Each log is read once.
///
/// # Errors
/// When a file cannot be read. Faults of the logs are in the result.
pub fn reconcile(evidence: &ClusterEvidence<'_>) -> io::Result<Reconciliation> {
    let mut result = Reconciliation::default();
    let (checkpoints, discrepancies) = checkpoints::accepted(evidence);
    discrepancies.into_iter().for_each(|discrepancy| result.find(discrepancy));
    let mut removals = Removals::default();
    let mut changes = evidence.control.map(Changes::new);
    for log in evidence.logs {
        let own: Vec<SignedCheckpoint> =
            checkpoints.iter().filter(|signed| signed.checkpoint.log == *log.files.log()).cloned().collect();
        let report = read_log(log, &own, evidence.verifier, changes.as_mut(), &mut removals, &mut result)?;
        let present = |signed: &SignedCheckpoint| log_number(log.breaks, &signed.checkpoint) == log.breaks.len();
        let present: Vec<SignedCheckpoint> = own.into_iter().filter(present).collect();
        find_rewritten(&report, &present, &mut result);
        result.reports.push(report);
    }
    let has_log = |region: &RegionName| evidence.logs.iter().any(|log| log.files.log().region() == region);
    for region in evidence.regions.iter().filter(|region| !has_log(region)).cloned() {
        if removals.has_left(&region) {
            result.removed_without_log.push(region);
        } else {
            result.find(Discrepancy::NoLog { region });
        }
    }
    if let Some(mut changes) = changes {
        result.removed_without_log.iter().for_each(|region| changes.require_nothing_of(region));
        result.changes_recorded = changes.recorded();
        changes.unrecorded().for_each(|discrepancy| result.find(discrepancy));
    }
    Ok(result)
}

fn read_log(
    log: &RegionLog<'_>,
    checkpoints: &[SignedCheckpoint],
    verifier: &dyn Verifier,
    mut changes: Option<&mut Changes>,
    removals: &mut Removals,
    result: &mut Reconciliation,
) -> io::Result<Report> {
    let name = log.files.log();
    let evidence = Evidence {
        start: log.start,
        heads: log.heads,
        checkpoints,
        breaks: log.breaks,
        ended_by: None,
        archived: log.archived,
        verifier,
    };
    let mut verification = crate::verify::Verification::new(name, &evidence);
    verification.read(log.files, Wanted { checks_summaries: false, needs_line: may_be_relevant }, |line, head| {
        let Some(event) = RawEvent::parse(line) else { return };
        if let (Some(changes), Some(index)) = (changes.as_deref_mut(), event.meridian.control_log_index)
            && let Some(discrepancy) = changes.record(name.region(), index, &event.name, head.sequence)
        {
            result.find(discrepancy);
        }
        if event.name == "ChangeMembership"
            && let Some(RawDetails { region: Some(region), change: Some(change), .. }) = &event.details
        {
            removals.record(name.region(), region, change);
        }
        if let Some(discrepancy) = self_reported(name, &event, head) {
            result.find(discrepancy);
        }
    })?;
    let report = verification.finish();
    if let (Some(changes), Some(to)) = (changes, report.archived.iter().map(|unread| unread.changes_to).max()) {
        changes.archived(name.region(), to);
    }
    Ok(report)
}

/// Returns whether a line may have a member that reconciliation needs. A caller's text may look the same, so the line
/// is parsed then.
fn may_be_relevant(line: &[u8]) -> bool {
    let marks = ["\"controlLogIndex\":", "\"unrecordedRequests\":", "\"wentOnAfterDamageAt\":", "\"ChangeMembership\""];
    str::from_utf8(line).is_ok_and(|text| marks.iter().any(|mark| text.contains(mark))) || merges::may_be_merge(line)
}

/// Returns the gap or damage that a Region's own record reports.
fn self_reported(log: &LogName, event: &RawEvent<'_>, head: Head) -> Option<Discrepancy> {
    let details = event.details.as_ref()?;
    let region = log.region().clone();
    if let Some(unrecorded) = details.unrecorded_requests {
        let (first, last) = (Timestamp::from_millis(details.first_millis), Timestamp::from_millis(details.last_millis));
        let (at_least, sequence) = (details.at_least, head.sequence);
        return Some(Discrepancy::Gap { region, sequence, unrecorded, at_least, first, last });
    }
    details.went_on_after_damage_at.map(|_| Discrepancy::WentOnAfterDamage { region, sequence: head.sequence })
}

/// Finds the records between which a chain was rewritten, from the checkpoints that it contradicts.
fn find_rewritten(report: &Report, checkpoints: &[SignedCheckpoint], result: &mut Reconciliation) {
    let forked = report.findings.iter().filter(|finding| matches!(finding.flaw, Flaw::Forked { .. }));
    let Some(by) = forked.filter_map(|finding| finding.sequence).min() else { return };
    let earlier = checkpoints.iter().map(|signed| signed.checkpoint.head.sequence).filter(|sequence| *sequence < by);
    let contradicting = checkpoints.iter().filter(|signed| signed.checkpoint.head.sequence == by);
    let countersigners = contradicting.flat_map(|signed| &signed.countersignatures).map(|c| c.region.clone()).collect();
    let (region, after) = (report.log.region().clone(), earlier.max().unwrap_or(0));
    result.find(Discrepancy::Rewritten { region, after, by, countersigners });
}
