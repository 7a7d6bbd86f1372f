//! An archive stands on its own, and every search names the records that it has not read.

use crate::audit_mirror::{Running, countersigned, create, mirrored};
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, avoid_midnight, cli, search};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Returns a new folder beside the cluster.
fn folder(cluster: &Installed, name: &str) -> String {
    let path = cluster.directory().join(name);
    std::fs::create_dir(&path).unwrap();
    path.to_str().unwrap().to_owned()
}

async fn archive_all(cluster: &Installed, to: &str) {
    let archived = cluster.cli(&["audit", "archive", "--to", to, "--keep-days", "0"]).await.done();
    assert!(!archived.stderr.contains("upgrade finish"), "a ready Region knows its format level: {archived:?}");
}

/// Returns a Region's segments in an archive, oldest first.
fn segments(archive: &str, region: &str) -> Vec<PathBuf> {
    let mut files = search::files(&Path::new(archive).join(region));
    files.retain(|file| file.extension().is_some_and(|it| it == "zst"));
    files.sort();
    files
}

fn created_keys(found: &Value) -> Vec<&str> {
    let records = found.as_array().unwrap().iter();
    records.map(|record| record["responseElements"]["keyMetadata"]["keyId"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_an_archive_is_read_alone_with_the_records_from_before_a_lost_disk() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[audit]\ncheckpoint_interval = \"300ms\"\n"));
    cluster.start_all().await;
    let archive = folder(&cluster, "archive");
    let mut keys = vec![create(&cluster, US).await, create(&cluster, AP).await];
    countersigned(&cluster, AP).await;
    archive_all(&cluster, &archive).await;

    // A dead Region does not keep the others from archiving.
    cluster.kill(AP);
    keys.push(create(&cluster, EU).await);
    let partial = cluster.cli(&["audit", "archive", "--to", &archive, "--keep-days", "0"]).await;
    assert!(partial.code == 69 && partial.stdout.contains(EU) && partial.stderr.contains(AP), "{partial:?}");

    std::fs::remove_dir_all(cluster.data_dir(AP)).unwrap();
    cluster.start_again(AP).await;
    keys.push(create(&cluster, AP).await);
    archive_all(&cluster, &archive).await;

    let copy = format!("{archive}-fetched");
    std::fs::rename(&archive, &copy).unwrap();
    let with_cluster = cluster.cli(&["audit", "verify", "--archive", &copy]).await.done().stdout;
    assert_eq!(with_cluster.lines().filter(|line| line.ends_with(" whole")).count(), 2, "{with_cluster}");
    let unread = cluster.cli(&["audit", "verify"]).await.done().stdout;
    assert!(!unread.contains("whole") && unread.contains("records not read"), "{unread}");

    let before_loss = segments(&copy, AP)[0].parent().unwrap().to_owned();
    let moved = cluster.directory().join("moved");
    std::fs::rename(&before_loss, &moved).unwrap();
    let lacking = cluster.cli(&["audit", "verify", "--archive", &copy]).await;
    assert!(lacking.code == 1 && lacking.stdout.contains("may have records of a lost log"), "{lacking:?}");
    std::fs::rename(&moved, &before_loss).unwrap();
    REGIONS.iter().for_each(|region| cluster.kill(region));

    let alone = cli::run(&["audit", "verify", "--archive", &copy]).done().stdout;
    let fingerprints: Vec<&str> = alone.lines().filter(|line| line.starts_with("Key of")).collect();
    assert!(fingerprints.len() >= REGIONS.len() && alone.contains("agree with themselves"), "{alone}");
    for line in fingerprints {
        assert!(with_cluster.contains(&format!("{line}, as in the cluster")), "{with_cluster}");
    }
    let found = cli::run(&["audit", "search", "--archive", &copy, "--operation", "kms:CreateKey", "--output", "json"]);
    assert_eq!(created_keys(&found.done().json()), keys);

    // Nothing names the folder from before the lost disk, but its number is missing.
    std::fs::remove_dir_all(Path::new(&copy).join(format!("{AP}.folders"))).unwrap();
    std::fs::remove_dir_all(segments(&copy, AP)[0].parent().unwrap()).unwrap();
    std::fs::remove_dir_all(Path::new(&copy).join(US)).unwrap();
    let reduced = cli::run(&["audit", "verify", "--archive", &copy]);
    assert!(reduced.code == 1 && reduced.stdout.contains("0001* is missing"), "{reduced:?}");
    assert!(reduced.stdout.contains(&format!("{US}: no folder has its records")), "{reduced:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_or_edited_segment_is_a_finding_and_hides_no_later_record() {
    avoid_midnight().await;
    let cluster = Installed::start(&[EU], &[]).await;
    let archive = folder(&cluster, "archive");
    let mut keys = Vec::new();
    for _ in 0..3 {
        keys.push(create(&cluster, EU).await);
        archive_all(&cluster, &archive).await;
    }
    let verify = ["audit", "verify", "--archive", &archive];
    let search = ["audit", "search", "--archive", &archive, "--operation", "CreateKey", "--output", "json"];
    assert_eq!(created_keys(&cluster.cli(&search).await.done().json()), keys);

    for (index, segment) in segments(&archive, EU).iter().enumerate() {
        let content = std::fs::read(segment).unwrap();
        let mut others = keys.clone();
        others.remove(index);

        std::fs::remove_file(segment).unwrap();
        for verified in [cli::run(&verify), cluster.cli(&verify).await] {
            assert_eq!(verified.code, 1, "{verified:?}");
        }
        let found = cli::run(&search).done();
        assert!(found.stderr.contains("were archived in"), "{found:?}");
        assert_eq!(created_keys(&found.json()), others);

        let text = String::from_utf8(zstd::decode_all(content.as_slice()).unwrap()).unwrap();
        std::fs::write(segment.with_extension(""), text.replace("SYMMETRIC_D", "SYMMETRIC_X")).unwrap();
        let verified = cli::run(&verify);
        assert!(verified.code == 1 && verified.stdout.contains("was edited"), "{verified:?}");
        let found = cli::run(&search);
        assert!(found.code == 1 && found.stderr.contains("are damaged"), "{found:?}");
        assert_eq!(created_keys(&found.json()), others);

        std::fs::remove_file(segment.with_extension("")).unwrap();
        std::fs::write(segment, content).unwrap();
    }
    drop(cli::run(&verify).done());

    // Another cluster of the same name has other keys.
    let other = Installed::start(&[EU], &[]).await;
    let foreign = other.cli(&verify).await;
    assert!(foreign.code == 1 && foreign.stdout.contains("which the cluster does not know"), "{foreign:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_absent_share_takes_no_records_and_a_gap_in_the_mirror_fails_the_forecast() {
    let cluster = Installed::start(&[US, EU], &[]).await;
    let [archive, mirror] = ["archive", "copies"].map(|name| folder(&cluster, name));
    let running = Running::start(&cluster, &["audit", "mirror", "--to", &mirror]).await;
    mirrored(&mirror, &create(&cluster, EU).await).await;
    drop(running);

    let missed = create(&cluster, EU).await;
    archive_all(&cluster, &archive).await;
    let share = format!("{archive}-unmounted");
    std::fs::rename(&archive, &share).unwrap();
    std::fs::create_dir(&archive).unwrap();
    let refused = cluster.cli(&["audit", "archive", "--to", &archive, "--keep-days", "0"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("not mounted"), "{refused:?}");
    assert_eq!(search::files(Path::new(&archive)), Vec::<PathBuf>::new());

    let _running = Running::start(&cluster, &["audit", "mirror", "--to", &mirror]).await;
    mirrored(&mirror, &create(&cluster, EU).await).await;
    let search = ["audit", "search", "--key", &missed, "--region", EU, "--mirror", &mirror, "--output", "json"];
    let found = cli::run(&search).done();
    assert!(found.json() == json!([]) && found.stderr.contains("are missing"), "{found:?}");
    let forecast = cluster.cli(&["readiness", "--without", EU, "--mirror", &mirror, "--output", "json"]).await;
    assert!(forecast.code != 0 && forecast.json()["gaps"] != json!([]), "{forecast:?}");

    let filled = cli::run(&[search.as_slice(), &["--archive", &share]].concat()).done();
    assert!(!filled.stderr.contains("are missing"), "{filled:?}");
    assert_eq!(created_keys(&filled.json()), [missed]);
}
