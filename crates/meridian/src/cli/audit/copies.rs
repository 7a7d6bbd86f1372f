//! Prints what `verify` and `reconcile` have found in mirrors and archives.

use super::verify;
use crate::output::{self, Fit};
use kms_audit::{Check, CheckedCopy, Ending, Filter, FolderKey, GapCause};
use kms_client::text::{counted, time};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Prints a table of the copies, their gaps and their findings, and then the keys in the folders.
pub(super) fn print(check: &Check) {
    if !check.copies.is_empty() {
        let header = ["FOLDER", "FIRST", "LAST", "SIGNED TO", "RESULT"];
        output::line(Fit::default().table(&header, check.copies.iter().map(row)));
    }
    for copy in &check.copies {
        let findings = copy.report.findings.iter().map(ToString::to_string);
        output::lines(sentences(copy).into_iter().chain(findings).map(|text| format!("{}: {text}", name(copy))));
    }

    // With a cluster, the reports of the Regions' own logs say that.
    if check.logs.is_empty() {
        print_unseen_logs(check);
    }

    for FolderKey { region, id, is_of_cluster } in &check.keys {
        let verdict = match is_of_cluster {
            Some(true) => ", as in the cluster",
            Some(false) => ", which the cluster does not know",
            None => "",
        };
        output::line(format_args!("Key of {region} in the folders: {id:?}{verdict}"));
    }
    if check.keys.iter().any(|key| key.is_of_cluster.is_none()) {
        output::line(
            "These keys come from the folders, so they prove only that the folders agree with themselves. Compare the \
             fingerprints with those that this command prints with --cluster.",
        );
    }
}

/// Names the Regions and the former logs of which the folders have no record.
fn print_unseen_logs(check: &Check) {
    let mut unseen: BTreeSet<_> = check.keys.iter().map(|key| &key.region).collect();
    for history in &check.histories {
        let region = history.log().region();
        unseen.remove(region);
        for gap in history.gaps(&Filter::default()) {
            if gap.cause == GapCause::Lost && gap.records.first == 1 {
                output::line(format_args!("{region}: {gap}, and no folder has any of them"));
            }
        }
    }
    output::lines(unseen.iter().map(|region| format!("{region}: no folder has its records, so they were not checked")));
}

fn row(copy: &CheckedCopy) -> Vec<String> {
    let result = match (copy.findings(), &copy.ending) {
        (0, Ending::Present) => "copy of the present log".to_owned(),
        (0, Ending::Declared(_)) => "former log, no findings".to_owned(),
        (0, _) => "no findings".to_owned(),
        (count, _) => counted(count, "finding"),
    };
    let signed = copy.signed_to.map_or_else(|| "-".to_owned(), |sequence| sequence.to_string());
    vec![name(copy), copy.first.to_string(), copy.last.to_string(), signed, result]
}

fn name(copy: &CheckedCopy) -> String {
    format!("{}/{}", copy.report.log.region(), copy.folder.file_name().unwrap_or_default().display())
}

/// Names the records before and after a copy that are missing, and those that no signature covers.
fn sentences(copy: &CheckedCopy) -> Vec<String> {
    let last = copy.last;
    let at = time(copy.last_time.millis());
    let before = copy.gap_before.map(|(from, to)| format!("the mirror lacks records {from} to {to}"));
    let unsigned = (copy.signed_to.is_none() && copy.report.records > 0)
        .then(|| "no note or checkpoint covers these records, so only their hashes were checked".to_owned());

    let after = match &copy.ending {
        Ending::Present | Ending::Interrupted => None,
        Ending::Uncompared => Some(format!("ends with record {last} of {at}, which was not compared with the Region")),
        Ending::Declared(declared) => {
            let gone = match declared.lost.sequence {
                known if known > last => format!("records {} to {known} are gone, and any later ones", last + 1),
                _ => "no later record is known, and any after that time is gone".to_owned(),
            };
            let (reason, declared) = (declared.reason, time(declared.time.millis()));
            Some(format!("ends with record {last} of {at}; {gone}: {reason}; declared {declared}"))
        }
        Ending::Undeclared => {
            Some(format!("the Region no longer has record {last} of {at}, and has not declared that it lost it"))
        }
    };
    before.into_iter().chain(verify::unread_sentences(&copy.report)).chain(unsigned).chain(after).collect()
}

/// Returns a copy's report in the form of that of a Region's log, with the further member `mirror`.
pub(super) fn as_json(copy: &CheckedCopy) -> Value {
    let ending = match copy.ending {
        Ending::Present => "present",
        Ending::Uncompared => "not_compared",
        Ending::Declared(_) => "declared_break",
        Ending::Interrupted => "gap",
        Ending::Undeclared => "undeclared_break",
    };

    let mut report = verify::as_json(&copy.report);
    report["findings_total"] = json!(copy.findings());
    report["mirror"] = json!({
        "folder": copy.folder.display().to_string(),
        "is_archive": !copy.is_mirror,
        "ending": ending,
        "last_time_ms": copy.last_time.millis(),
        "signed_to": copy.signed_to,
        "gap_before": copy.gap_before.map(|(from, to)| json!({ "from": from, "to": to })),
    });
    report
}

/// Returns the keys in the folders.
pub(super) fn keys_as_json(check: &Check) -> Value {
    let key = |key: &FolderKey| json!({ "region": key.region.as_str(), "fingerprint": format!("{:?}", key.id), "is_of_cluster": key.is_of_cluster });
    check.keys.iter().map(key).collect()
}
