//! A Region and its mirror keep their logs within a size, and every removal can be verified.

use crate::audit_mirror::Running;
use kms_audit::derived_id;
use meridian_tests::installed::Installed;
use meridian_tests::{EU, avoid_midnight, cli, eventually, search};
use serde_json::{Value, json};
use std::path::Path;

/// The lowest limit that a log can have.
const KEEP_BYTES: &str = "8388608";

/// Makes refused calls whose records are long and hardly compress, until `is_enough`.
async fn fill(cluster: &Installed, seed: &str, is_enough: impl Fn() -> bool) {
    for call in 0..2_000_u32 {
        if call % 20 == 0 && is_enough() {
            return;
        }
        let word =
            |index: u32| derived_id(&[seed.as_bytes(), &call.to_be_bytes(), &index.to_be_bytes()]).simple().to_string();
        let policy: String = (0..1_000).map(word).collect();
        assert_eq!(cluster.call(EU, "CreateKey", &json!({ "Policy": policy })).await.0, 400);
    }
    panic!("the log has not reached its limit");
}

fn count_segments(folder: &Path) -> usize {
    search::files(folder).iter().filter(|file| file.extension().is_some_and(|it| it == "zst")).count()
}

fn has_notes(folder: &Path, extension: &str) -> bool {
    search::files(folder).iter().any(|file| file.extension().is_some_and(|it| it == extension))
}

async fn verify(cluster: &Installed, options: &[&str]) -> Value {
    cluster.cli(&[&["audit", "verify", "--output", "json"], options].concat()).await.done().json()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_archives_and_its_mirror_deletes_old_segments_without_an_operator() {
    let mut cluster = Installed::make(&[EU], &[]);
    let archive = cluster.directory().join("archive");
    let to = archive.to_str().unwrap();
    std::fs::create_dir(&archive).unwrap();
    cluster.configure(
        EU,
        &format!("\n[audit]\narchive_to = \"{to}\"\nkeep_bytes = {KEEP_BYTES}\ncheckpoint_interval = \"500ms\"\n"),
    );
    cluster.start_all().await;
    let copies = cluster.directory().join("copies");
    let mirror = copies.to_str().unwrap();
    let _running =
        Running::start(&cluster, &["audit", "mirror", "--to", mirror, "--expire", "--keep-bytes", KEEP_BYTES]).await;

    let audit = cluster.data_dir(EU).join("audit");
    fill(&cluster, "first", || has_notes(&audit, "archived") && has_notes(&copies, "removed")).await;
    let without = verify(&cluster, &[]).await;
    assert_eq!(
        (&without[0]["archived"][0]["directory"], &without[0]["archived"][0]["first_sequence"]),
        (&json!(to), &json!(1))
    );

    // The Region has signed the mirror's note, and has recorded who asked for it.
    let alone = eventually("the mirror has the Region's key", || async {
        let answer = cli::run(&["audit", "verify", "--mirror", mirror, "--output", "json"]);
        (answer.code == 0).then(|| answer.json())
    });
    let alone = alone.await;
    assert_eq!(
        (&alone[0]["archived"][0]["expired"], &alone[0]["mirror"]["gap_before"]),
        (&json!(true), &Value::Null),
        "{alone}"
    );
    let signed =
        cluster.cli(&["audit", "search", "--operation", "SignMirrorNote", "--output", "json"]).await.done().json();
    assert_eq!(signed[0]["requestParameters"]["firstSequence"], 1, "{signed}");

    // An operator moves the rest within the day. The mirror gets every record first, so it keeps its one folder.
    drop(cluster.cli(&["audit", "archive", "--to", to, "--keep-days", "0"]).await.done());
    assert_eq!(count_segments(&audit), 0);
    let searched = cluster.cli(&["audit", "search", "--operation", "CreateKey"]).await.done();
    assert!(searched.stderr.contains(&format!("were archived in {to}")), "{searched:?}");
    let forecast = cluster.cli(&["readiness", "--output", "json"]).await.json();
    assert!(forecast["gaps"].to_string().contains(&format!("were archived in {to}")), "{forecast}");
    let whole = verify(&cluster, &["--archive", to, "--mirror", mirror]).await;
    assert_eq!(
        (&whole[0]["first"], &whole[0]["archived"], whole.as_array().unwrap().len()),
        (&json!(1), &json!([]), 2),
        "{whole}"
    );

    assert!(cluster.stop(EU).success());
    cluster.start_again(EU).await;
    cluster.done(EU, "CreateKey", &json!({})).await;
    drop(cluster.cli(&["audit", "reconcile", "--archive", to]).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_archive_is_reported_and_the_files_of_a_former_log_in_it_stay() {
    avoid_midnight().await;
    let mut cluster = Installed::make(&[EU], &[]);
    let audit = cluster.data_dir(EU).join("audit");
    std::fs::create_dir_all(&audit).unwrap();
    crate::closed_days::write_former_days(&audit);
    let archive = cluster.directory().join("archive");
    let to = archive.to_str().unwrap();
    cluster.configure(EU, &format!("\n[audit]\narchive_to = \"{to}\"\nkeep_days = 30\n"));
    cluster.start_all().await;

    let today = ["audit", "search", "--operation", "ReportFault", "--from", "2021-01-01T00:00:00Z", "--output", "json"];
    eventually("the failure is recorded", || async {
        cluster.cli(&today).await.stdout.contains("Old audit records are not removed").then_some(())
    })
    .await;
    assert_eq!(verify(&cluster, &[]).await[0]["first"], 1);
    let status = cluster.cli(&["status", "--output", "json"]).await;
    assert!(status.code == 69 && status.stdout.contains("audit-retention"), "{status:?}");

    assert!(cluster.stop(EU).success());
    let former = archive.join(format!("audit-{EU}-2020-01-02.jsonl"));
    std::fs::create_dir(&archive).unwrap();
    std::fs::write(&former, "a record of a former log\n").unwrap();
    cluster.start_again(EU).await;
    eventually("the days are archived", || async {
        (has_notes(&audit, "archived") && count_segments(&audit) == 0).then_some(())
    })
    .await;

    assert_eq!(std::fs::read_to_string(&former).unwrap(), "a record of a former log\n");
    drop(cluster.cli(&["status"]).await.done());

    // Every segment that is present is checked.
    let with_former = cluster.cli(&["audit", "verify", "--archive", to]).await;
    assert!(with_former.code == 1 && with_former.stdout.contains("2020-01-02"), "{with_former:?}");
    std::fs::remove_file(former).unwrap();
    let whole = verify(&cluster, &["--archive", to]).await;
    assert_eq!((&whole[0]["first"], &whole[0]["archived"]), (&json!(1), &json!([])), "{whole}");
}
