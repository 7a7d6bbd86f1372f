//! The audit log outlives its disk in a mirror, and a follower misses no record.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, avoid_midnight, binary, cli, eventually};
use serde_json::{Value, json};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// A running command, which is killed when this is dropped.
pub(crate) struct Running(Child, PathBuf);

impl Running {
    /// Starts a command as an operator who may only read.
    pub(crate) async fn start(cluster: &Installed, arguments: &[&str]) -> Self {
        let (operator, output) = (cluster.directory().join("reader"), cluster.directory().join(arguments[1]));
        if !operator.exists() {
            let create = ["operator", "create", "reader", "--rights", "read", "--out", operator.to_str().unwrap()];
            drop(cluster.cli(&create).await.done());
        }
        let file = File::create(&output).unwrap();
        let mut command = Command::new(binary::meridian());
        command.args(arguments).arg("--cluster").arg(operator).stdout(file.try_clone().unwrap()).stderr(file);
        Self(command.spawn().unwrap(), output)
    }

    async fn prints(&self, text: &str) {
        eventually(text, || async { self.printed().contains(text).then_some(()) }).await;
    }

    fn printed(&self) -> String {
        std::fs::read_to_string(&self.1).unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Creates a key, and returns its ID.
pub(crate) async fn create(cluster: &Installed, region: &str) -> String {
    let created = cluster.done(region, "CreateKey", &json!({})).await;
    created["KeyMetadata"]["KeyId"].as_str().unwrap().to_owned()
}

pub(crate) fn day_file(folder: &Path) -> PathBuf {
    let is_day =
        |file: &PathBuf| file.extension().is_some_and(|it| it == "jsonl") && !file.ends_with("witnesses.jsonl");
    meridian_tests::search::files(folder).into_iter().filter(is_day).max().unwrap()
}

pub(crate) async fn mirrored(mirror: &str, key_id: &str) {
    let search = || cli::run(&["audit", "search", "--key", key_id, "--mirror", mirror]);
    eventually("the mirror has the record", || async { search().stdout.contains("CreateKey").then_some(()) }).await;
}

pub(crate) async fn countersigned(cluster: &Installed, region: &str) {
    let head = async || {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        status["regions"].as_array().unwrap().iter().find(|it| it["region"] == region).unwrap()["audit"]["head"].clone()
    };
    let last = head().await["sequence"].as_u64();
    eventually("the log is countersigned", || async {
        let reports = cluster.cli(&["audit", "verify", "--output", "json"]).await.json();
        let report = reports.as_array().unwrap().iter().find(|it| it["region"] == region).unwrap().clone();
        (report["witnessed_to"].as_u64() >= last).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_from_before_a_lost_disk_are_found_and_checked_and_the_gap_is_named() {
    avoid_midnight().await;
    let mut cluster = Installed::make(&REGIONS, &[]);
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[audit]\ncheckpoint_interval = \"300ms\"\n"));
    cluster.start_all().await;
    let directory = cluster.directory().join("copies");
    let mirror = directory.to_str().unwrap();
    let running = Running::start(&cluster, &["audit", "mirror", "--to", mirror]).await;
    let kept = create(&cluster, AP).await;
    mirrored(mirror, &kept).await;
    eventually("status has the mirror's lag", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        status["regions"].as_array().unwrap().iter().all(|it| it["audit"]["mirror_lag_ms"].is_u64()).then_some(())
    })
    .await;
    eventually("status has the space of the nodes and the mirror", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        let volumes = &status["regions"][0]["volumes"];
        let is_measured = volumes[0]["free_bytes"].as_u64()? > 0 && volumes[1]["free_bytes"].as_u64()? > 0;
        (is_measured && volumes[0]["name"] == "data" && volumes[1]["name"] == "mirror").then_some(())
    })
    .await;
    let second = cluster.cli(&["audit", "mirror", "--to", mirror]).await;
    assert!(second.code == 64 && second.stderr.contains("another mirror"), "{second:?}");

    drop(running);
    let gone = create(&cluster, AP).await;
    countersigned(&cluster, AP).await;
    cluster.kill(AP);
    std::fs::remove_dir_all(cluster.data_dir(AP)).unwrap();
    cluster.start_again(AP).await;
    let _running = Running::start(&cluster, &["audit", "mirror", "--to", mirror]).await;
    let later = create(&cluster, AP).await;
    mirrored(mirror, &later).await;

    let search = ["audit", "search", "--operation", "CreateKey", "--mirror", mirror, "--output", "json"];
    let found = cluster.cli(&search).await.done().stdout;
    let ids = |key: &Value| key["responseElements"]["keyMetadata"]["keyId"].as_str().unwrap().to_owned();
    assert_eq!(
        Vec::from_iter(serde_json::from_str::<Vec<Value>>(&found).unwrap().iter().map(ids)),
        [kept.clone(), later]
    );
    assert!(!found.contains(&gone));

    let reconcile = ["audit", "reconcile", "--key", &kept, "--mirror", mirror, "--output", "json"];
    let result = cluster.cli(&reconcile).await.done().json();
    assert_eq!(result["uses"].as_array().unwrap().len(), 1, "{result}");
    let former =
        result["logs"].as_array().unwrap().iter().find(|it| it["mirror"]["ending"] == "declared_break").unwrap();
    let (last, gap) = (former["last"]["sequence"].as_u64().unwrap(), &former["declared_breaks"][0]);
    assert_eq!((&former["first"], &gap["lost_from"]), (&json!(1), &json!(last + 1)), "{former}");
    let verified = cluster.cli(&["audit", "verify", "--mirror", mirror]).await.done().stdout;
    assert!(verified.contains(&format!("records {} to {} are gone", last + 1, gap["lost_to"])), "{verified}");
    assert!(!verified.contains("records 1 to"), "{verified}");

    let folders = std::fs::read_dir(directory.join(AP)).unwrap().map(|entry| entry.unwrap().path());
    let file = day_file(&folders.min().unwrap());
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("CreateKey", "CreateKez")).unwrap();
    let alone = cli::run(&["audit", "verify", "--mirror", mirror]);
    assert!(alone.code == 1 && alone.stdout.contains("was edited"), "{alone:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_silently_drops_its_newest_records_is_found_out() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.configure(US, "\n[audit]\ncheckpoint_interval = \"1h\"\n");
    cluster.start_all().await;
    let directory = cluster.directory().join("copies");
    let mirror = directory.to_str().unwrap();
    let running = Running::start(&cluster, &["audit", "mirror", "--to", mirror]).await;
    mirrored(mirror, &create(&cluster, US).await).await;
    drop(running);
    cluster.kill(US);
    std::fs::remove_dir_all(cluster.data_dir(US).join("audit")).unwrap();
    cluster.start_again(US).await;
    drop(cluster.cli(&["audit", "verify"]).await.done());
    let found = cluster.cli(&["audit", "verify", "--mirror", mirror]).await;
    assert!(found.code == 1 && found.stdout.contains("has not declared"), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_says_that_a_region_is_down_and_then_prints_each_of_its_records_once() {
    avoid_midnight().await;
    let mut cluster = Installed::start(&[US, EU], &[]).await;
    let arguments = ["audit", "tail", "--follow", "--operation", "CreateKey", "--region", EU, "--output", "json"];
    let follower = Running::start(&cluster, &arguments).await;
    let mut keys = vec![create(&cluster, EU).await];
    follower.prints(&keys[0]).await;
    cluster.kill(EU);
    follower.prints("eu-west-1 is not followed").await;
    let signal = |signal| rustix::process::kill_process(rustix::process::Pid::from_child(&follower.0), signal).unwrap();
    signal(rustix::process::Signal::STOP);
    cluster.start_again(EU).await;
    keys.push(create(&cluster, EU).await);
    // As logrotate does. The Region writes the file again.
    std::fs::remove_file(day_file(&cluster.data_dir(EU).join("audit"))).unwrap();
    keys.push(create(&cluster, EU).await);
    signal(rustix::process::Signal::CONT);
    follower.prints(&keys[2]).await;
    follower.prints("eu-west-1 is followed again").await;
    let printed = follower.printed();
    assert!(keys.iter().all(|key| printed.lines().filter(|line| line.contains(key)).count() == 1), "{printed}");

    assert!(cluster.cli(&["status"]).await.stdout.contains("truncated the day's audit file of eu-west-1"));
    cluster.kill(EU);
    cluster.start_again(EU).await;
    drop(cluster.cli(&["audit", "verify"]).await.done());
}
