//! `meridian audit reconcile`.

use super::records::{self, Streamed};
use super::search::Omissions;
use super::verify;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::{Check, Filter, by_time};
use kms_client::audit::{Opened, Sources};
use kms_client::text::counted;
use kms_types::{KeyId, KeyRef, RegionName};
use serde::Serialize;
use serde_json::{Value, json};
use std::cell::RefCell;

/// What `reconcile` is asked.
pub(super) struct Asked<'a> {
    pub(super) sources: &'a Sources,
    /// The key whose uses are listed.
    pub(super) key: Option<KeyId>,
    pub(super) countersignatures: Option<usize>,
    pub(super) format: Format,
}

/// Reconciles the logs, and prints the result. `end_progress` is called before that.
pub(super) fn run(mut opened: Opened<Check>, end_progress: impl FnOnce(), asked: Asked<'_>) -> anyhow::Result<()> {
    let silent: Vec<RegionName> = opened.unanswered.iter().map(|(region, _)| region.clone()).collect();
    let (result, unchecked) = opened.logs.reconcile(&silent, asked.countersignatures)?;
    end_progress();

    let check = &opened.logs;
    let discrepancies: Vec<String> = result.discrepancies.iter().map(ToString::to_string).collect();
    let findings = verify::count_findings(check, &result.reports).saturating_add(result.discrepancies_total);

    let mut omissions = Omissions::default();
    let mut uses = None;
    if let Some(key) = asked.key {
        let filter = Filter { key: Some(key), ..check.days.filter() };
        let histories = asked.sources.histories(None, filter.from)?.logs;
        let lists = histories.iter().map(|history| history.list(&filter, usize::MAX));
        uses = Some(by_time(lists.collect()).filter_map(|listed| omissions.record(listed)));
    }

    match asked.format {
        Format::Json => output::streamed_json(&Document {
            summary: json!({
                "clean": findings == 0 && silent.is_empty(),
                "logs": verify::all_as_json(check, &result.reports),
                "removed_without_log": result.removed_without_log.iter().map(RegionName::as_str).collect::<Vec<_>>(),
                "unchecked": unchecked.iter().map(RegionName::as_str).collect::<Vec<_>>(),
                "changes_recorded": result.changes_recorded,
                "discrepancies_total": result.discrepancies_total,
                "discrepancies": discrepancies,
            }),
            uses: uses.map(|uses| Streamed(RefCell::new(uses))),
        })?,
        Format::Table => {
            verify::print(check, &result.reports);
            for region in &result.removed_without_log {
                output::line(format_args!(
                    "{region} has left the cluster; its log was not supplied and is not checked"
                ));
            }
            output::lines(unchecked.iter().map(|region| format!("{region}: its log was not read and is not checked")));
            output::lines(&discrepancies);

            if let Some(uses) = uses {
                let layout = records::layout();
                output::line(layout.header());
                uses.for_each(|used| output::line(layout.row(&records::row(&used.event))));
            }
        }
    }

    if findings > 0 {
        return Err(Failure::failed(format!("the audit logs have {}", counted(findings, "finding"))).into());
    }
    verify::outcome(&opened, &result.reports)?;
    Ok(omissions.outcome()?)
}

/// The answer in JSON.
#[derive(Serialize)]
struct Document<U> {
    #[serde(flatten)]
    summary: Value,
    uses: Option<U>,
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
