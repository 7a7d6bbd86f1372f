//! `drill verify`: checks the signature of a saved report.

use super::report::{PAGE, REPORT, SIGNATURE, SavedSignature};
use crate::cli::cluster::{ClusterArgs, none_running};
use crate::cli::{evidence, runtime};
use crate::dev::runtime_file;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_audit::Verifier as _;
use kms_client::text::time;
use kms_node::checkpoint_copy::CheckpointCopy;
use kms_node::signatures::RegionKeys;
use kms_proto::control_codec::{DRILL_LABEL, DrillStatement, decode_drill_statement};
use kms_types::ClusterId;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// Longest file of a report. Longer ones are cut, so that their digests differ.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// What is shown of a report.
#[derive(Debug, Deserialize)]
pub(super) struct Summary {
    pub(super) drill: String,
    pub(super) passed: bool,
}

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
        None if cluster.names_file() => runtime()?.block_on(evidence::ask(&cluster.connect()?))?.copy,
        None => {
            let running = runtime_file::read(cluster.port())?.ok_or_else(|| none_running(cluster.port()))?;
            public_keys(&running.data_dir)?
        }
    };
    let (summary, statement, _) = check(directory, &keys.cluster_id, &keys.verifier())?;
    if format == Format::Json {
        return output::json(&json!({
            "drill": summary.drill,
            "passed": summary.passed,
            "signed_by": statement.region.as_str(),
            "signed_at_ms": statement.stated_at.millis(),
            "requester": statement.requester,
            "address": statement.address,
            "request_id": statement.request_id,
            "applied_index": statement.applied_index,
        }));
    }
    let result = if summary.passed { "kept every promise" } else { "found a broken promise" };
    output::line(format_args!("The files are unchanged. The drill {} {result}.", summary.drill));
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

/// Checks the files of a report. Also returns the page that was signed.
pub(super) fn check(
    directory: &Path,
    cluster_id: &ClusterId,
    keys: &RegionKeys,
) -> Result<(Summary, DrillStatement, Vec<u8>), Failure> {
    let wrong = |name: &str, reason: &str| Failure::failed(format!("{}: {reason}", directory.join(name).display()));
    // The bytes as they are, because the signature covers them.
    let read = |name: &str| {
        let mut bytes = Vec::new();
        let read = File::open(directory.join(name)).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
        read.map(|_length| bytes).map_err(|error| wrong(name, &error.to_string()))
    };
    let saved: SavedSignature =
        serde_json::from_slice(&read(SIGNATURE)?).map_err(|error| wrong(SIGNATURE, &error.to_string()))?;
    let (bytes, signature) = saved.signed.parts().map_err(|what| wrong(SIGNATURE, &format!("the statement {what}")))?;
    let statement =
        decode_drill_statement(&bytes).map_err(|error| wrong(SIGNATURE, &format!("cannot be read: {error}")))?;
    if statement.cluster_id != *cluster_id {
        return Err(wrong(SIGNATURE, &format!("is of the cluster {}", statement.cluster_id)));
    }
    if !keys.verify(&statement.region, &[DRILL_LABEL, &bytes].concat(), &signature) {
        return Err(wrong(SIGNATURE, &format!("is not signed by Region {}", statement.region)));
    }
    let (report, page) = (read(REPORT)?, read(PAGE)?);
    for (name, bytes, expected) in [(REPORT, &report, statement.report_sha256), (PAGE, &page, statement.page_sha256)] {
        if Sha256::digest(bytes).as_slice() != expected {
            return Err(wrong(name, "was changed after it was signed"));
        }
    }
    let summary: Summary = serde_json::from_slice(&report).map_err(|error| wrong(REPORT, &error.to_string()))?;
    Ok((summary, statement, page))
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
        let Some(copy) = CheckpointCopy::read(&place)? else { continue };
        match &mut found {
            Some(found) => found.merge(copy),
            None => found = Some(copy),
        }
    }
    let file = kms_node::checkpoint_copy::FILE;
    found.ok_or_else(|| {
        let directory = directory.display();
        Failure::unavailable(format!("there is no {file} in {directory}, which has the Regions' public keys")).into()
    })
}
