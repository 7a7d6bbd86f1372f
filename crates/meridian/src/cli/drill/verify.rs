//! `drill verify`: checks the signature of a saved report, also for the console.

use crate::cli::cluster::{ClusterArgs, none_running};
use crate::cli::runtime;
use crate::cli::signed::signing_keys;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::CheckpointCopy;
use kms_client::Client;
use kms_client::audit::{evidence, read_evidence};
use kms_client::text::{counted, time};
use kms_console::CheckedDrill;
use kms_dev::runtime_file;
use kms_drill::signed::{Verified, verify};
use kms_types::RegionName;
use serde_json::json;
use std::path::{Path, PathBuf};

/// Checks that a Region has signed the files in `directory`. The public keys are those in `data_dir`, those that
/// most running Regions report, or those in the directory of the development cluster.
///
/// # Errors
/// Fails when a file was changed or the signature is not of a Region of the cluster.
pub(super) fn run(
    directory: &Path,
    data_dir: Option<&Path>,
    cluster: &ClusterArgs,
    format: Format,
) -> anyhow::Result<()> {
    let keys = match data_dir {
        Some(_) if cluster.has_option() => {
            return Err(Failure::usage("--data-dir reads files, --cluster asks Regions: name one of them").into());
        }
        Some(data_dir) => public_keys(data_dir)?,
        None if cluster.names_file() => {
            let reported = runtime()?.block_on(evidence::ask(&cluster.connect()?))?;
            reported.remarks.iter().for_each(output::note);
            reported.copy
        }
        None => {
            let running = runtime_file::read(cluster.port())?.ok_or_else(|| none_running(cluster.port()))?;
            public_keys(&running.data_dir)?
        }
    };
    let Verified { summary, statement, .. } = verify(directory, &keys.cluster_id, &keys.verifier())?;
    if format == Format::Json {
        return output::json(&json!({
            "drill": summary.drill,
            "passed": summary.passed,
            "not_tried": summary.not_tried.len(),
            "stopped_applications": summary.stopped_applications(),
            "late_applications": summary.late_applications(),
            "unproven_applications": summary.unproven_applications(),
            "signed_by": statement.region.as_str(),
            "signed_at_ms": statement.stated_at.millis(),
            "requester": statement.requester,
            "address": statement.address,
            "request_id": statement.request_id,
            "applied_index": statement.applied_index,
        }));
    }
    let result = match (summary.passed, summary.not_tried.len()) {
        (false, _) => "failed a check".to_owned(),
        (true, 0) => "passed every check".to_owned(),
        (true, untried) => format!("passed the checks that it tried, and did not try {}", counted(untried, "check")),
    };
    output::line(format_args!("The files are unchanged. The drill {} {result}.", summary.drill));
    if let stopped @ 1.. = summary.stopped_applications() {
        output::line(format_args!("{} did not fail over.", counted(stopped, "application")));
    }
    if let late @ 1.. = summary.late_applications() {
        output::line(format_args!("{} failed over too late.", counted(late, "application")));
    }
    if let unproven @ 1.. = summary.unproven_applications() {
        output::line(format_args!("The failover of {} is not proven.", counted(unproven, "application")));
    }
    output::line(format_args!(
        "Signed by {} at {}, for the operator `{}` at {} (request {}).",
        statement.region,
        time(statement.stated_at.millis()),
        statement.requester,
        if statement.address.is_empty() { "an unknown address" } else { &statement.address },
        statement.request_id,
    ));
    Ok(())
}

/// Checks a saved report with the public keys that a Region lists.
pub(crate) async fn for_console(
    client: Client,
    region: RegionName,
    directory: PathBuf,
) -> anyhow::Result<CheckedDrill> {
    let keys = signing_keys(&client, &region).await?;
    let check = move || verify(&directory, client.cluster_id(), &keys);
    let Verified { summary, statement, page } = tokio::task::spawn_blocking(check).await??;
    let page = String::from_utf8(page)?;
    Ok(CheckedDrill {
        stopped_applications: summary.stopped_applications(),
        late_applications: summary.late_applications(),
        unproven_applications: summary.unproven_applications(),
        drill: summary.drill,
        passed: summary.passed,
        not_tried: summary.not_tried.len(),
        signed_by: statement.region.to_string(),
        signed_at_ms: statement.stated_at.millis(),
        chart: kms_drill::chart_file(&page).unwrap_or_default(),
        page,
    })
}

/// Reads the public keys that Regions keep beside their audit logs: in the directory of a development cluster, of a
/// Region, of a node's data, or in one with a copy of the file.
fn public_keys(directory: &Path) -> anyhow::Result<CheckpointCopy> {
    let mut places = vec![directory.to_owned(), directory.join("audit"), directory.join("data/audit")];
    if let Ok(entries) = std::fs::read_dir(directory) {
        places.extend(entries.filter_map(Result::ok).map(|entry| entry.path().join("data/audit")));
    }
    let mut found: Option<CheckpointCopy> = None;
    for place in places.into_iter().filter(|place| place.is_dir()) {
        let Some(copy) = read_evidence(&place)? else { continue };
        match &mut found {
            Some(found) => found.merge(copy),
            None => found = Some(copy),
        }
    }
    let file = CheckpointCopy::FILE;
    found.ok_or_else(|| {
        let directory = directory.display();
        Failure::unavailable(format!("there is no {file} in {directory}, which has the Regions' public keys")).into()
    })
}
