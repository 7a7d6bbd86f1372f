//! The residency report: each Region's signed statement, checked against the list of Regions, and their combined
//! result.

use super::super::signed::{Signed, signing_keys};
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::RegionKeys;
use kms_audit::Verifier as _;
use kms_client::Client;
use kms_client::text::time;
use kms_core::control::{Holding, KeyHistory};
use kms_files::text_file;
use kms_proto::cluster::v1 as pb;
use kms_proto::control_codec::{ResidencyStatement, STATEMENT_LABEL, decode_statement};
use kms_types::ClusterId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::Path;

/// Version of a saved report.
const FORMAT: u32 = 1;

/// A saved report. Only the signed statements prove anything; the rest repeats them for people and programs.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Report {
    format: u32,
    key_id: String,
    #[serde(default)]
    holdings: Value,
    statements: Vec<Signed>,
    /// Regions of the cluster without a statement.
    unsigned: Vec<String>,
}

/// Collects the statements of all Regions, checks them and prints the report.
pub(super) async fn report(client: &Client, key: &str, format: Format) -> anyhow::Result<()> {
    let keys = signing_keys(client, &client.newest().await?).await?;
    let (mut signed, mut unsigned, mut last) = (Vec::new(), Vec::new(), None);
    for region in client.regions() {
        let mut service = client.residency(region)?;
        let request = pb::StateHistoryRequest { key_id: key.to_owned() };
        match client.ask(region, service.state_history(request)).await {
            Ok(answer) => {
                signed.push(Signed::new(region, &answer.statement, &answer.signing_key_id, &answer.signature));
            }
            Err(failure) => {
                unsigned.push(region.to_string());
                last = Some(match last {
                    None => failure,
                    Some(before) => kms_client::ClientError::or_more_telling(before, failure),
                });
            }
        }
    }
    if signed.is_empty() {
        return Err(last.map_or_else(|| Failure::unavailable("no Region answers"), Failure::from).into());
    }
    let statements = check(&keys, client.cluster_id(), None, &signed)?;
    let newest = newest(&statements)?;
    let (key_id, holdings) = (newest.history.key_id.to_string(), holdings_json(&newest.history));
    let report = Report { format: FORMAT, key_id, holdings, statements: signed, unsigned };
    match format {
        Format::Json => output::json(&report),
        Format::Table => {
            print(&newest.history, &statements, &report.unsigned);
            Ok(())
        }
    }
}

/// Checks a saved report against the list of Regions of the cluster.
pub(super) async fn verify(client: &Client, path: &Path, format: Format) -> anyhow::Result<()> {
    let wrong = |reason: String| Failure::failed(format!("{}: {reason}", path.display()));
    let text = text_file::read(path).map_err(|fault| wrong(fault.to_string()))?;
    let report: Report = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    if report.format != FORMAT {
        return Err(wrong("is a report of another version".to_owned()).into());
    }
    let keys = signing_keys(client, &client.newest().await?).await?;
    let statements = check(&keys, client.cluster_id(), Some(&report.key_id), &report.statements)?;
    let newest = newest(&statements)?;
    if report.holdings != holdings_json(&newest.history) {
        return Err(wrong("its holdings are not those that the Regions signed".to_owned()).into());
    }
    match format {
        Format::Json => output::json(&json!({
            "key_id": report.key_id,
            "signed_by": statements.iter().map(|s| s.region.as_str()).collect::<Vec<_>>(),
            "agree": statements.iter().all(|s| s.history == newest.history),
        })),
        Format::Table => {
            print(&newest.history, &statements, &report.unsigned);
            Ok(())
        }
    }
}

/// Checks that each statement is signed, belongs to this cluster and to the Region under which it is listed, and that
/// all are about one key.
fn check(
    keys: &RegionKeys,
    cluster_id: &ClusterId,
    key_id: Option<&str>,
    signed: &[Signed],
) -> Result<Vec<ResidencyStatement>, Failure> {
    let statements = signed.iter().map(|signed| {
        let refused = |what: &str| Failure::failed(format!("the statement of Region {} {what}", signed.region));
        let (statement_bytes, signature) = signed.parts().map_err(refused)?;
        let statement =
            decode_statement(&statement_bytes).map_err(|error| refused(&format!("cannot be read: {error}")))?;
        if statement.region.as_str() != signed.region || statement.cluster_id != *cluster_id {
            return Err(refused("is of another Region or cluster"));
        }
        if !keys.verify(&statement.region, &[STATEMENT_LABEL, &statement_bytes].concat(), &signature) {
            return Err(refused("is not signed by that Region"));
        }
        if key_id.is_some_and(|key_id| statement.history.key_id.to_string() != key_id) {
            return Err(refused("is about another key"));
        }
        Ok(statement)
    });
    let statements: Vec<_> = statements.collect::<Result<_, _>>()?;
    match statements.first() {
        Some(first) if statements.iter().any(|s| s.history.key_id != first.history.key_id) => {
            Err(Failure::failed("the statements are about different keys"))
        }
        _ => Ok(statements),
    }
}

fn newest(statements: &[ResidencyStatement]) -> Result<&ResidencyStatement, Failure> {
    let newest = statements.iter().max_by_key(|statement| statement.applied_index);
    newest.ok_or_else(|| Failure::failed("the report has no statement"))
}

fn holdings_json(history: &KeyHistory) -> Value {
    let one = |h: &Holding| {
        json!({
            "region": h.region.as_str(),
            "material_id": h.material_id.to_string(),
            "from_index": h.from.index,
            "from_ms": h.from.at.millis(),
            "installed_index": h.installed.map(|mark| mark.index),
            "installed_ms": h.installed.map(|mark| mark.at.millis()),
            "until_index": h.ended.map(|(mark, _)| mark.index),
            "until_ms": h.ended.map(|(mark, _)| mark.at.millis()),
            "ended": h.ended.map(|(_, end)| end.as_str()),
        })
    };
    history.holdings.iter().map(one).collect()
}

fn print(history: &KeyHistory, statements: &[ResidencyStatement], unsigned: &[String]) {
    output::line(format_args!("Key {} of account {}", history.key_id, history.account));
    let rows = history.holdings.iter().map(|h| {
        let dash = || "-".to_owned();
        let until = h.ended.map_or_else(dash, |(mark, end)| format!("{} ({})", time(mark.at.millis()), end.as_str()));
        let installed = h.installed.map_or_else(dash, |mark| time(mark.at.millis()));
        let material: String = h.material_id.to_string().chars().take(16).collect();
        vec![material, h.region.to_string(), time(h.from.at.millis()), installed, until]
    });
    let fit = output::Fit { optional: &["INSTALLED"], ..output::Fit::default() };
    output::line(fit.table(&["MATERIAL", "REGION", "FROM", "INSTALLED", "UNTIL"], rows));
    if history.reconstructed {
        output::line("The key is older than its history: holdings that ended before are not known.");
    }
    if history.dropped > 0 {
        output::line(format_args!("{} older holdings that have ended are not listed any more.", history.dropped));
    }
    if let Some(deleted) = history.deleted {
        output::line(format_args!("Deleted {}", time(deleted.at.millis())));
    }
    for statement in statements {
        let agrees = if statement.history == *history { "" } else { "; its history differs" };
        output::line(format_args!(
            "Signed by {} at log index {}; it has {} versions in its store{agrees}",
            statement.region,
            statement.applied_index,
            statement.present.len()
        ));
    }
    for region in unsigned {
        output::line(format_args!("Not signed by {region}"));
    }
}
