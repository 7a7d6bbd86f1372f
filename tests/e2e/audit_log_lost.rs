//! A Region that loses its audit log can still start, and operators can see which records are missing.

use meridian_tests::{AP, Cluster, US, avoid_midnight, cli, eventually, keys};
use serde_json::Value;
use std::path::{Path, PathBuf};

async fn reconcile(cluster: &Cluster) -> (i32, Value) {
    let answer = cluster.cli_async(&["audit", "reconcile", "--output", "json"]).await;
    (answer.code, answer.json())
}

/// Returns the reconciliation's result for a Region's log.
fn log_of(report: &Value, region: &str) -> Value {
    report["logs"].as_array().unwrap().iter().find(|log| log["region"] == region).unwrap().clone()
}

/// Waits until all logs agree, and until this Region's log has the given number of declared breaks and a countersigned
/// checkpoint after them.
async fn declared(cluster: &Cluster, breaks: usize) -> Value {
    eventually("the loss is declared and the new log is countersigned", || async {
        let (code, report) = reconcile(cluster).await;
        let log = log_of(&report, AP);
        let is_countersigned = log["witnessed_to"].as_u64().is_some();
        (code == 0 && is_countersigned && log["declared_breaks"].as_array().unwrap().len() == breaks).then_some(log)
    })
    .await
}

async fn restart(cluster: &Cluster, between: impl FnOnce(&Path)) {
    cluster.chaos(&["kill", AP]).await;
    between(&cluster.region_dir(AP).join("data"));
    cluster.chaos(&["restart", AP]).await;
}

/// Makes shared changes and requests, and waits until other Regions have countersigned the log.
async fn work(cluster: &Cluster) -> u64 {
    let ap = cluster.direct(AP);
    for _ in 0..3 {
        let key_id = keys::create_primary(&ap).await;
        for _ in 0..10 {
            drop(keys::encrypt(&ap, &key_id, b"recorded").await);
        }
    }
    let last =
        cluster.status()["regions"].as_array().unwrap().iter().find(|region| region["region"] == AP).unwrap()["audit"]
            ["head"]["sequence"]
            .as_u64()
            .unwrap();
    eventually("the log is countersigned", || async {
        let (_, report) = reconcile(cluster).await;
        log_of(&report, AP)["witnessed_to"].as_u64().filter(|to| *to >= last)
    })
    .await
}

fn log_files(directory: &Path) -> Vec<PathBuf> {
    let is_log = |file: &PathBuf| {
        let name = file.file_name().unwrap().to_str().unwrap();
        name.starts_with("audit-") && name.ends_with(".jsonl")
    };
    meridian_tests::search::files(directory).into_iter().filter(is_log).collect()
}

/// Verifies files that were saved before a loss, with the cluster's present data.
fn verify_saved(cluster: &Cluster, saved: &Path) {
    let copy = "witnesses.jsonl";
    std::fs::copy(cluster.region_dir(US).join("data/audit").join(copy), saved.join(copy)).unwrap();
    let files = log_files(saved);
    let files = files.iter().map(|file| file.to_str().unwrap());
    let arguments: Vec<&str> = ["audit", "verify", "--output", "json"].into_iter().chain(files).collect();
    let answer = cli::run(&arguments);
    assert_eq!(answer.code, 0, "{answer:?}");
    let report = &answer.json()[0];
    assert_eq!(report["ended_by"]["reason"], "the Region came with a new data directory", "{report}");
    assert!(report["witnessed_to"].as_u64().is_some(), "{report}");
}

#[tokio::test]
async fn a_lost_log_is_declared_and_the_region_can_restart() {
    avoid_midnight().await;
    let mut cluster = Cluster::start();
    let mut known_records = Vec::new();
    let former = cluster.region_dir(AP).join("former");
    std::fs::create_dir(&former).unwrap();
    for losses in 1..=2 {
        known_records.push(work(&cluster).await);
        restart(&cluster, |data| {
            for file in log_files(&data.join("audit")).iter().filter(|_| losses == 1) {
                std::fs::copy(file, former.join(file.file_name().unwrap())).unwrap();
            }
            std::fs::remove_dir_all(data).unwrap();
        })
        .await;
        // A Region is ready once the loss is declared, so the records do not count as cut off.
        let (code, report) = reconcile(&cluster).await;
        assert_eq!((code, log_of(&report, AP)["declared_breaks"].as_array().unwrap().len()), (0, losses), "{report}");
        // At this start the new log may not have a signed checkpoint yet.
        restart(&cluster, |_| ()).await;
        declared(&cluster, losses).await;
        restart(&cluster, |_| ()).await;
    }
    let log = declared(&cluster, 2).await;
    for (loss, known) in log["declared_breaks"].as_array().unwrap().iter().zip(&known_records) {
        assert_eq!(loss["lost_from"], 1, "{loss}");
        assert!(loss["lost_to"].as_u64().unwrap() >= *known, "{loss}");
        assert_eq!(loss["reason"], "the Region came with a new data directory");
        assert!(loss["time_ms"].as_u64().unwrap() > 1_700_000_000_000, "{loss}");
        assert_eq!(loss["witnesses"].as_array().unwrap().len(), 2, "{loss}");
    }
    let faults = cluster.cli(&["audit", "search", "--operation", "ReportFault", "--region", AP, "--output", "json"]);
    assert!(faults.stdout.contains("new data directory"), "{faults:?}");

    // An undeclared loss is still detected and prevents a start.
    assert!(cluster.stop().success());
    verify_saved(&cluster, &former);
    let audit = cluster.region_dir(AP).join("data/audit");
    let saved = cluster.region_dir(AP).join("saved");
    std::fs::rename(&audit, &saved).unwrap();
    std::fs::create_dir(&audit).unwrap();
    for name in ["witnesses.jsonl", &format!("audit-{AP}.head")] {
        std::fs::copy(saved.join(name), audit.join(name)).unwrap();
    }
    let data_dir = cluster.data_dir();
    let found = cli::run(&["audit", "reconcile", "--data-dir", data_dir.to_str().unwrap()]);
    assert!(found.code == 1 && found.stdout.contains("all later ones are missing"), "{found:?}");
    let config = cluster.region_dir(AP).join("node.toml");
    let refused = cli::run(&["node", "--config", config.to_str().unwrap()]);
    assert_ne!(refused.code, 0, "{refused:?}");
    let output = format!("{}{}", refused.stderr, refused.stdout);
    assert!(output.contains("danger_go_on_after_damage") && !output.contains("empty data directory"), "{output}");

    std::fs::remove_dir_all(&audit).unwrap();
    std::fs::rename(&saved, &audit).unwrap();
    cluster.start_again();
    declared(&cluster, 2).await;
    let us = cluster.direct(US);
    drop(keys::create(&us).await);
}
