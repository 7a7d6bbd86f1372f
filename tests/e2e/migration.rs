//! Clusters from before the previous release: the refusal of their directories, and what they do until `upgrade finish`.

use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::saved::Saved;
use meridian_tests::{AP, EU, REGIONS, US, eventually, offline};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Starts these Regions with the option, and waits until they are ready.
async fn migrate(cluster: &mut Installed, regions: &[&str]) {
    for region in regions {
        cluster.set_arguments(region, &["--migrate"]);
        cluster.start_without_waiting(region);
        cluster.set_arguments(region, &[]);
    }
    for region in regions {
        cluster.until_region_is_ready(region).await;
    }
}

/// Returns the content of every file below a directory, except those of its store.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        } else if !path.ends_with("store") {
            found.extend(files(&path));
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_directory_is_refused_unchanged_with_the_steps() {
    for name in ["716dded-clean", "9abc14c-killed"] {
        let Saved { mut cluster, facts } = Saved::unpack(name);
        let (data, folder) = (cluster.data_dir(US), cluster.directory().join(US).join("backups"));
        let content = || (offline::all_rows(&data), files(&data), folder.exists().then(|| files(&folder)));
        let before = content();

        for _ in 0..2 {
            cluster.start_without_waiting(US);
            assert_eq!(cluster.ended(US).code(), Some(64), "{name}");
        }
        assert!(content() == before, "{name}");

        let log = cluster.log(US);
        let level = format!("has format level {}", facts.level);
        for text in [&level, "Stop all Regions", "Copy their", "meridian node --migrate", "meridian upgrade finish"] {
            assert!(log.contains(text), "{text}: {log}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migrating_cluster_serves_cryptography_and_accepts_no_change() {
    let mut saved = Saved::unpack("542bff2-killed");
    saved.accept_missing_mirror();
    let folder = saved.cluster.directory().join(US).join("backups");
    let backups = files(&folder);
    migrate(&mut saved.cluster, &REGIONS).await;
    saved.check_without_pending().await;

    let key = |name: &str| saved.facts.keys.iter().find(|key| key.name == name).unwrap().id.clone();
    let changes = [
        ("CreateKey", json!({})),
        ("CreateKey", json!({ "MultiRegion": true })),
        ("RotateKeyOnDemand", json!({ "KeyId": key("shared") })),
        ("UpdateKeyDescription", json!({ "KeyId": key("single-us-east-1"), "Description": "single-us-east-1" })),
        ("CreateAlias", json!({ "AliasName": "alias/new", "TargetKeyId": key("shared") })),
        ("DisableKey", json!({ "KeyId": key("shared") })),
    ];
    for (operation, request) in &changes {
        let (status, answer) = saved.cluster.call(US, operation, request).await;
        assert!(status == 503 && answer.to_string().contains("meridian upgrade finish"), "{operation}: {answer}");
    }
    for command in [&["identity", "user", "create", "new"][..], &["region", "rotate-kek", US, "--yes"]] {
        let refused = saved.cluster.cli(command).await;
        assert!(refused.code == 1 && refused.stderr.contains("is being migrated"), "{refused:?}");
    }
    let status = saved.cluster.cli(&["status"]).await;
    assert_eq!((status.code, status.stdout.matches("#migrating").count()), (69, 3), "{status:?}");

    // The option is needed only once.
    saved.cluster.kill(US);
    saved.cluster.start_again(US).await;
    assert!(files(&folder) == backups, "the folder is only read");

    saved.finish().await;
    saved.check().await;
    for (operation, request) in &changes {
        saved.cluster.done(US, operation, request).await;
    }
    saved.cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_migrates_alone_while_the_others_run() {
    let mut saved = Saved::unpack("8122e6b-lagging");
    saved.accept_missing_mirror();
    migrate(&mut saved.cluster, &[US, EU]).await;
    let cluster = &saved.cluster;
    eventually("the two Regions finish", || async {
        (cluster.cli(&["upgrade", "finish", "--yes", "--without", AP]).await.code == 0).then_some(())
    })
    .await;

    saved.cluster.start_without_waiting(AP);
    assert_eq!(saved.cluster.ended(AP).code(), Some(64));
    migrate(&mut saved.cluster, &[AP]).await;
    saved.check().await;
    saved.cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_survivor_of_the_first_release_recovers_and_finishes() {
    let mut saved = Saved::unpack("716dded-clean");
    migrate(&mut saved.cluster, &[US]).await;
    let cluster = &saved.cluster;
    let plan = eventually("the majority counts as lost", || async {
        let plan = cluster.cli(&["recover", "plan", "--output", "json"]).await;
        if plan.code == 0 { plan.json()["plan"].as_str().map(str::to_owned) } else { None }
    })
    .await;

    drop(cluster.cli(&["recover", "apply", "--plan", &plan, "--yes"]).await.done());
    drop(cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    saved.check_region(US).await;
    cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_from_before_the_end_restores_a_disk_that_is_lost_before_the_end() {
    let mut saved = Saved::unpack("a7a353e-clean");
    saved.cluster.configure(US, "\n[backup]\nrecipients = [\"any\"]\n");
    migrate(&mut saved.cluster, &REGIONS).await;
    let file = BackupFolder::create().back_up(&saved.cluster, US, "us.backup").await;

    saved.cluster.kill(US);
    std::fs::remove_dir_all(saved.cluster.data_dir(US)).unwrap();
    saved.cluster.start_without_waiting(US);
    saved.finish().await;
    saved.cluster.until_region_is_ready(US).await;

    drop(file.restore(&saved.cluster, &["--to", US, "--yes"]).await.done());
    saved.check().await;
}
