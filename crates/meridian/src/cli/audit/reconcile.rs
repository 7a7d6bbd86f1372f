//! `meridian audit reconcile`.

use super::places::Logs;
use super::records;
use super::verify;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::{
    APPLY_CONTROL_CHANGE, Checkpoint, ClusterEvidence, ControlFacts, KeyUses, Obligation, RegionLog, SignedCheckpoint,
    reconcile,
};
use kms_node::checkpoint_copy::Journal;
use kms_node::signatures::RegionKeys;
use kms_types::{KeyId, KeyRef, RegionName};
use serde::ser::{Error as _, SerializeSeq as _};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long countersigning may take: one commit for each. If all Regions stop together, their last checkpoints have no
/// countersignatures.
const COUNTERSIGNED_WITHIN: Duration = Duration::from_secs(60);

pub(super) fn run(
    logs: &Logs,
    key: Option<&str>,
    countersignatures: Option<usize>,
    format: Format,
) -> anyhow::Result<()> {
    let key = key.map(parse_key).transpose()?;
    let verifier = logs.copy.verifier();
    // Every Region with a signing key must have a log, also if no file of it was supplied.
    let mut regions: BTreeSet<RegionName> = logs.copy.keys.iter().map(|(region, _)| region.clone()).collect();
    regions.extend(logs.logs.iter().map(|log| log.files.log().region().clone()));
    let countersignatures_min = countersignatures.unwrap_or(usize::from(regions.len() > 1));
    // A member that does not answer is reported as such, and a removal may be recorded outside a range of days.
    let (unchecked, regions): (Vec<_>, Vec<_>) = regions.into_iter().partition(|region| {
        let is_read = logs.logs.iter().any(|log| log.files.log().region() == region);
        !is_read && (logs.is_range || logs.unanswered.iter().any(|(member, _)| member == region))
    });
    let parts: Vec<RegionLog<'_>> = logs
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
    let checkpoints: Vec<_> = logs.logs.iter().flat_map(|log| log.checkpoints.clone()).collect();
    let facts = facts(logs, &checkpoints, &unchecked, &verifier);
    let mut result = reconcile(&ClusterEvidence {
        regions: &regions,
        logs: &parts,
        checkpoints: &checkpoints,
        countersignatures_min,
        countersignatures_within: COUNTERSIGNED_WITHIN,
        verifier: &verifier,
        control: facts.as_ref(),
    })?;
    logs.end_progress();
    result.discrepancies_total += u64::try_from(logs.copy.disputed_breaks.len())?;
    let disputed = logs.copy.disputed_breaks.iter().map(|declared| {
        let (region, index) = (declared.log.region(), declared.index);
        format!("only some copies have the declared break of {region} at change {index}, so it is ignored")
    });
    let discrepancies: Vec<String> = result.discrepancies.iter().map(ToString::to_string).chain(disputed).collect();
    let files = logs.mirror.files().chain(logs.logs.iter().map(|log| log.files.clone()));
    let uses = key.map(|key| KeyUses::new(files.collect(), key, None, None));
    let is_clean = result.is_clean() && logs.mirror.findings() == 0;
    match format {
        Format::Json => output::streamed_json(&Document {
            summary: json!({
                "clean": is_clean && logs.unanswered.is_empty(),
                "logs": result.reports.iter().map(verify::as_json).chain(logs.mirror.as_json()).collect::<Vec<_>>(),
                "removed_without_log": result.removed_without_log.iter().map(RegionName::as_str).collect::<Vec<_>>(),
                "unchecked": unchecked.iter().map(RegionName::as_str).collect::<Vec<_>>(),
                "changes_recorded": result.changes_recorded,
                "discrepancies_total": result.discrepancies_total,
                "discrepancies": discrepancies,
            }),
            uses: uses.map(|uses| Uses(RefCell::new(uses))),
        })?,
        Format::Table => {
            output::line(verify::table(&result.reports));
            verify::findings(logs, &result.reports);
            for region in &result.removed_without_log {
                output::line(format_args!(
                    "{region} has left the cluster; its log was not supplied and is not checked"
                ));
            }
            output::lines(unchecked.iter().map(|region| format!("{region}: its log was not read and is not checked")));
            output::lines(&discrepancies);
            uses.map_or(Ok(()), print_uses)?;
        }
    }
    if is_clean {
        return Ok(logs.outcome(&result.reports)?);
    }
    let findings: u64 = result.reports.iter().map(|report| report.findings_total).sum();
    let total = findings.saturating_add(result.discrepancies_total).saturating_add(logs.mirror.findings());
    Err(Failure::failed(format!("the audit logs have {total} findings")).into())
}

/// The answer in JSON.
#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    summary: Value,
    uses: Option<Uses>,
}

/// The uses of a key, which are read while they are printed, because there may be millions.
struct Uses(RefCell<KeyUses>);

impl Serialize for Uses {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut array = serializer.serialize_seq(None)?;
        for used in &mut *self.0.borrow_mut() {
            array.serialize_element(&records::as_json(&used.map_err(S::Error::custom)?.record))?;
        }
        array.end()
    }
}

fn print_uses(uses: KeyUses) -> std::io::Result<()> {
    let layout = records::layout();
    output::line(layout.header());
    for used in uses {
        output::line(layout.row(&records::row(&used?.record.event)));
    }
    Ok(())
}

/// Returns the records that the journal of changes requires; `None` if there is no copy of it. A Region must have its
/// records up to the index of its newest checkpoint. Later ones may still be written. After the loss of its log, the
/// Region records its changes again, so checkpoints of the lost log require nothing.
fn facts(
    logs: &Logs,
    checkpoints: &[SignedCheckpoint],
    unchecked: &[RegionName],
    verifier: &RegionKeys,
) -> Option<ControlFacts> {
    let Journal { from, to, changes } = &logs.copy.journal;
    if *to == 0 {
        return None;
    }
    let obligations = changes.iter().map(|(index, region)| Obligation {
        region: region.clone(),
        index: *index,
        event: APPLY_CONTROL_CHANGE.to_owned(),
    });
    let regions = logs.logs.iter().map(|log| log.files.log().region()).chain(unchecked);
    let mut recorded_to: BTreeMap<RegionName, u64> = regions.map(|region| (region.clone(), 0)).collect();
    let is_of_lost_log = |checkpoint: &Checkpoint| {
        let mut breaks = logs.logs.iter().filter(|log| *log.files.log() == checkpoint.log).flat_map(|log| &log.breaks);
        breaks.any(|declared| checkpoint.control_log_index < declared.index)
    };
    // The journal has no times, so it requires no records of a range of days.
    for signed in checkpoints.iter().filter(|signed| !logs.is_range && signed.check(verifier).is_ok()) {
        if is_of_lost_log(&signed.checkpoint) {
            continue;
        }
        let promised = recorded_to.entry(signed.checkpoint.log.region().clone()).or_default();
        *promised = signed.checkpoint.control_log_index.max(*promised);
    }
    Some(ControlFacts { from: *from, to: *to, obligations: obligations.collect(), recorded_to })
}

fn parse_key(text: &str) -> anyhow::Result<KeyId> {
    match KeyRef::parse(text) {
        Ok(KeyRef::Id(key_id)) => Ok(key_id),
        Ok(KeyRef::Arn(arn)) => Ok(arn.key_id),
        Ok(KeyRef::Alias(_) | KeyRef::AliasArn(_)) | Err(_) => {
            Err(Failure::usage(format!("{text} is not a key ID, a key ARN or an alias")).into())
        }
    }
}

/// Parses the key of a filter.
pub(super) fn key_of(text: Option<&str>) -> anyhow::Result<Option<KeyId>> {
    text.map(parse_key).transpose()
}
