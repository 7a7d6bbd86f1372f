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
use serde_json::json;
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
    let regions: Vec<RegionName> = regions.into_iter().collect();
    let parts: Vec<RegionLog<'_>> = logs
        .logs
        .iter()
        .map(|log| RegionLog {
            files: &log.files,
            start: log.start,
            heads: &[],
            breaks: &log.breaks,
            archived: &log.archived,
        })
        .collect();
    let checkpoints: Vec<_> = logs.logs.iter().flat_map(|log| logs.checkpoints_of(log.files.log())).collect();
    let facts = facts(logs, &checkpoints, &verifier);
    let mut result = reconcile(&ClusterEvidence {
        regions: &regions,
        logs: &parts,
        checkpoints: &checkpoints,
        countersignatures_min: countersignatures.unwrap_or(usize::from(regions.len() > 1)),
        countersignatures_within: COUNTERSIGNED_WITHIN,
        verifier: &verifier,
        control: facts.as_ref(),
    })?;
    result.discrepancies_total += u64::try_from(logs.copy.disputed_breaks.len())?;
    let disputed = logs.copy.disputed_breaks.iter().map(|declared| {
        let (region, index) = (declared.log.region(), declared.index);
        format!("only some copies have the declared break of {region} at change {index}, so it is ignored")
    });
    let discrepancies: Vec<String> = result.discrepancies.iter().map(ToString::to_string).chain(disputed).collect();
    let uses = key.map(|key| KeyUses::new(logs.logs.iter().map(|log| log.files.clone()).collect(), key, None, None));
    let uses = uses.map(|uses| uses.collect::<std::io::Result<Vec<_>>>()).transpose()?;
    match format {
        Format::Json => output::json(&json!({
            "clean": result.is_clean(),
            "logs": result.reports.iter().map(verify::as_json).collect::<Vec<_>>(),
            "removed_without_log": result.removed_without_log.iter().map(RegionName::as_str).collect::<Vec<_>>(),
            "changes_recorded": result.changes_recorded,
            "discrepancies_total": result.discrepancies_total,
            "discrepancies": discrepancies,
            "uses": uses.as_ref().map(|uses| {
                uses.iter().map(|used| records::as_json(&used.record)).collect::<Vec<_>>()
            }),
        }))?,
        Format::Table => {
            output::line(verify::table(&result.reports));
            verify::findings(&result.reports);
            for region in &result.removed_without_log {
                output::line(format_args!(
                    "{region} has left the cluster; its log was not supplied and is not checked"
                ));
            }
            discrepancies.iter().for_each(output::line);
            if let Some(uses) = &uses {
                output::line(records::table(uses.iter().map(|used| &used.record)));
            }
        }
    }
    if result.is_clean() {
        return Ok(());
    }
    let findings: u64 = result.reports.iter().map(|report| report.findings_total).sum();
    let total = findings.saturating_add(result.discrepancies_total);
    Err(Failure::failed(format!("the audit logs have {total} findings")).into())
}

/// Returns the records that the journal of changes requires; `None` if there is no copy of it. A Region must have its
/// records up to the index of its newest checkpoint. Later ones may still be written. After the loss of its log, the
/// Region records its changes again, so checkpoints of the lost log require nothing.
fn facts(logs: &Logs, checkpoints: &[SignedCheckpoint], verifier: &RegionKeys) -> Option<ControlFacts> {
    let Journal { from, to, changes } = &logs.copy.journal;
    if *to == 0 {
        return None;
    }
    let obligations = changes.iter().map(|(index, region)| Obligation {
        region: region.clone(),
        index: *index,
        event: APPLY_CONTROL_CHANGE.to_owned(),
    });
    let mut recorded_to: BTreeMap<RegionName, u64> =
        logs.logs.iter().map(|log| (log.files.log().region().clone(), 0)).collect();
    let is_of_lost_log = |checkpoint: &Checkpoint| {
        let mut breaks = logs.logs.iter().filter(|log| *log.files.log() == checkpoint.log).flat_map(|log| &log.breaks);
        breaks.any(|declared| checkpoint.control_log_index < declared.index)
    };
    for signed in checkpoints.iter().filter(|signed| signed.check(verifier).is_ok()) {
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
            Err(Failure::usage(format!("{text} is neither a key ID nor a key ARN")).into())
        }
    }
}

/// Parses the key of a filter.
pub(super) fn key_of(text: Option<&str>) -> anyhow::Result<Option<KeyId>> {
    text.map(parse_key).transpose()
}
