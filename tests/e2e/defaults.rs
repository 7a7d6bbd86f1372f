//! What a cluster from `meridian init` does about backups and the audit mirror if its operator chooses nothing.

use crate::audit_mirror::{countersigned, create, mirrored};
use crate::self_restore::{copy, put_back};
use crate::small_disk::SmallDisk;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, binary, cli, eventually, http1, keys, search};
use serde_json::json;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Replaces a line of a Region's `node.toml`.
fn edit(cluster: &Installed, region: &str, line: &str, replacement: &str) {
    let file = cluster.directory().join(region).join("node.toml");
    let before = std::fs::read_to_string(&file).unwrap();
    let after = before.replace(&format!("\n{line}\n"), &format!("\n{replacement}\n"));
    assert_ne!(after, before);
    std::fs::write(file, after).unwrap();
}

/// Waits until the first Region has exactly these findings, and returns their causes.
async fn until_findings(cluster: &Installed, expected: &[&str]) -> String {
    eventually("the Region has these findings", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await;
        let json = status.json();
        let findings = json["regions"][0]["findings"].as_array()?;
        let names: Vec<&str> = findings.iter().filter_map(|finding| finding["name"].as_str()).collect();

        let code = if expected.is_empty() { 0 } else { 69 };
        (names == expected && status.code == code).then(|| json!(findings).to_string())
    })
    .await
}

async fn until_keys_without_backup(cluster: &Installed, keys: u32) {
    let sample = format!("\nmeridian_keys_without_backup {keys}\n");
    eventually("the metric counts the keys", || async {
        let metrics = http1::get(&cluster.operations(US), "/metrics").await.body;
        String::from_utf8(metrics).unwrap().contains(&sample).then_some(())
    })
    .await;
}

fn check(cluster: &Installed) -> cli::Answer {
    cli::run(&["node", "--check", "--config", text(&cluster.directory().join(US).join("node.toml"))]).done()
}

/// The mirror that `init` has prepared. It ends with the test.
struct Mirror(Child);

impl Mirror {
    fn start(cluster: &Installed) -> Self {
        let mut command = Command::new(binary::meridian());
        command.args(["audit", "mirror", "--cluster"]).arg(cluster.directory().join("mirror-operator"));
        Self(command.stdin(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_check_names_an_archive_folder_that_is_missing() {
    let cluster = Installed::make_with_options(&[US], &[]);
    let archive = cluster.directory().join("archive");
    cluster.set(US, "audit", &format!("archive_to = '{}'", text(&archive)));
    assert!(check(&cluster).stderr.contains("audit.archive_to: the folder"));

    std::fs::create_dir(archive).unwrap();
    assert!(!check(&cluster).stderr.contains("audit.archive_to"));
}

#[test]
fn only_a_trial_and_no_backup_accept_risks_and_init_says_so() {
    let work = tempfile::tempdir().unwrap();
    let cases = [
        ("10.0.0.2", "", false, false, "0.0.0.0", "mount another volume than the data's there"),
        ("10.0.0.2", "--systemd", false, false, "0.0.0.0", "mount another volume than the data's at /var/backups"),
        ("10.0.0.2", "--no-backup", true, false, "0.0.0.0", "none, as --no-backup asks"),
        ("localhost", "", true, true, "127.0.0.2", "may be on the data's file system"),
        ("[::1]", "--no-backup", true, true, "127.0.0.2", "optional, because all addresses are loopback"),
    ];
    for (index, (second_host, option, accepts_no_backup, accepts_no_mirror, listener, advice)) in
        cases.into_iter().enumerate()
    {
        let out = work.path().join(index.to_string());
        let line = format!(
            "init --out {} --cluster-id prod --account 111122223333 --region {US}=127.0.0.2 --region {EU}={second_host} {option}",
            text(&out)
        );
        let printed = cli::run(&line.split_whitespace().collect::<Vec<_>>()).done().stdout;
        assert!(printed.contains(advice), "{printed}");

        let node = std::fs::read_to_string(out.join(US).join("node.toml")).unwrap();
        assert_eq!(node.contains("\nrequired = false\n"), accepts_no_backup, "{node}");
        assert_eq!(node.contains("\nmirror_required = false\n"), accepts_no_mirror, "{node}");
        for port in [8710, 8720] {
            assert!(node.contains(&format!("listen = \"{listener}:{port}\"")), "{node}");
        }

        let identity = out.join("backup-keys/identity.key");
        let has_backups = option != "--no-backup";
        assert_eq!([identity.exists(), printed.contains(text(&identity))], [has_backups; 2], "{printed}");
        assert!(!out.join(US).join("identity.key").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_region_key_outlasts_a_lost_disk_and_the_new_key_pair_opens_the_folder() {
    let mut cluster = Installed::make_with_options(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    cluster.until_settled().await;
    let key = keys::create(&cluster.kms(EU)).await;
    let ciphertext = keys::encrypt(&cluster.kms(EU), &key, b"kept").await;

    cluster.kill(EU);
    std::fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    cluster.start_again(EU).await;
    assert_eq!(keys::decrypt(&cluster.kms(EU), &ciphertext).await, b"kept");
    cluster.until_settled().await;

    let folder = cluster.directory().join(EU).join("backups");
    let identity = cluster.directory().join("backup-keys/identity.key");
    drop(cli::run(&["restore", text(&folder), "--identity", text(&identity), "--verify"]).done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_beside_the_data_is_a_finding_until_another_volume_is_mounted() {
    let mut cluster = Installed::make_with_options(&[US], &[]);
    edit(&cluster, US, "required = false", "");
    let folder = cluster.directory().join(US).join("backups");
    let advice = format!("Mount another volume at {}", text(&folder));
    let checked = check(&cluster);
    assert!(checked.stderr.contains(&advice) && checked.stdout.contains("not backed up"), "{checked:?}");

    cluster.start_all().await;
    drop(cluster.done(US, "CreateKey", &json!({})).await);
    assert!(until_findings(&cluster, &["not-backed-up"]).await.contains(&advice));
    until_keys_without_backup(&cluster, 1).await;
    // No other Region has the control log.
    drop(cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await);
    until_keys_without_backup(&cluster, 2).await;

    let Some(_memory) = SmallDisk::over(&folder, "64m") else { return };
    eventually("a folder in memory is no backup either", || async {
        let status = cluster.cli(&["status"]).await;
        (status.code == 69 && status.stdout.contains("is in memory")).then_some(())
    })
    .await;
    until_keys_without_backup(&cluster, 2).await;

    let _disk = SmallDisk::stored_in(&cluster.directory().join("volume.img"), &folder);
    until_findings(&cluster, &[]).await;
    until_keys_without_backup(&cluster, 0).await;
    assert!(check(&cluster).stdout.contains("is correct"));
    let identity = cluster.directory().join("backup-keys/identity.key");
    drop(cli::run(&["restore", text(&folder), "--identity", text(&identity), "--verify"]).done());
    cluster.kill(US);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_setting_accepts_the_lack_of_a_folder_but_not_the_loss_of_a_disk() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    edit(&cluster, US, "required = false", "required = true");
    assert!(check(&cluster).stderr.contains("it has no backup folder"));
    cluster.start_all().await;
    drop(cluster.done(US, "CreateKey", &json!({})).await);
    drop(cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await);
    until_findings(&cluster, &["not-backed-up"]).await;
    until_keys_without_backup(&cluster, 1).await;

    assert!(cluster.stop(US).success());
    edit(&cluster, US, "required = true", "required = false");
    cluster.start_again(US).await;
    until_findings(&cluster, &[]).await;
    until_keys_without_backup(&cluster, 0).await;

    assert!(cluster.stop(US).success());
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
    cluster.start_again(US).await;
    until_findings(&cluster, &["incomplete"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_without_a_mirror_is_a_finding_that_outlasts_a_restart() {
    let mut cluster = Installed::make(&[US], &[]);
    edit(&cluster, US, "mirror_required = false", "");
    cluster.set_environment(US, &[("MERIDIAN__DAY_LENGTH", "6s")]);
    cluster.start_all().await;
    until_findings(&cluster, &["no-mirror"]).await;

    let mirror = Mirror::start(&cluster);
    until_findings(&cluster, &[]).await;
    drop(mirror);
    until_findings(&cluster, &["no-mirror"]).await;

    assert!(cluster.stop(US).success());
    cluster.start_again(US).await;
    until_findings(&cluster, &["no-mirror"]).await;

    assert!(cluster.stop(US).success());
    cluster.start_again_in(US, &[("MERIDIAN__AUDIT__MIRROR_REQUIRED", "false")]).await;
    until_findings(&cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_find_the_mirror_by_the_cluster_file_or_say_that_they_do_not() {
    let mut cluster = Installed::make_with_options(&REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    let created = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await;
    let key = created["KeyMetadata"]["KeyId"].as_str().unwrap();
    drop(cluster.done(US, "ReplicateKey", &json!({ "KeyId": key, "ReplicaRegion": AP })).await);
    drop(cluster.done(US, "Encrypt", &json!({ "KeyId": key, "Plaintext": "eA==" })).await);

    let search = ["audit", "search", "--region", US, "--operation", "Encrypt", "--output", "json"];
    let without = cluster.cli(&search).await.done();
    assert!(without.stderr.contains("audit-mirror: it is not on this machine"), "{without:?}");
    assert!(without.stdout.contains(key), "{without:?}");

    // An operator's own directory names the same mirror.
    let on_call = cluster.directory().with_file_name("on-call");
    drop(
        cluster.cli(&["operator", "create", "on-call", "--permission=failover", "--out", text(&on_call)]).await.done(),
    );
    let as_on_call = |command: &[&str]| cli::run(&[command, &["--cluster", text(&on_call)]].concat());

    let _mirror = Mirror::start(&cluster);
    let records = cluster.directory().join("audit-mirror");
    eventually("the mirror has the call", || async {
        cli::run(&[&search[..], &["--mirror", text(&records)]].concat()).stdout.contains(key).then_some(())
    })
    .await;
    cluster.kill(US);

    assert!(as_on_call(&search).stdout.contains(key));
    let forecast = as_on_call(&["readiness", "--without", US]);
    assert!(forecast.stdout.contains("in the mirror"), "{forecast:?}");
    let plan = as_on_call(&["promote", "--from", US, "--plan"]);
    assert!(!format!("{plan:?}").contains("audit mirror"), "{plan:?}");

    std::fs::rename(&records, records.with_extension("away")).unwrap();
    let plan = as_on_call(&["promote", "--from", US, "--plan"]);
    assert!(plan.stderr.contains("Continuing without the audit mirror") && plan.stdout.contains(AP), "{plan:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_usual_mirror_does_not_make_up_for_an_emptied_archive() {
    let mut cluster = Installed::make_with_options(&[US], &[]);
    cluster.start_all().await;
    let _mirror = Mirror::start(&cluster);
    let key = create(&cluster, US).await;
    mirrored(text(&cluster.directory().join("audit-mirror")), &key).await;

    let archive = cluster.directory().join("archive");
    std::fs::create_dir(&archive).unwrap();
    drop(cluster.cli(&["audit", "archive", "--out", text(&archive), "--keep-days", "0"]).await.done());
    let verify = ["audit", "verify", "--archive", text(&archive)];
    drop(cluster.cli(&verify).await.done());

    let segments = search::files(&archive).into_iter().filter(|file| file.extension().is_some_and(|it| it == "zst"));
    segments.for_each(|segment| std::fs::remove_file(segment).unwrap());
    let emptied = cluster.cli(&verify).await;
    assert_eq!(emptied.code, 1, "{emptied:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forecast_says_that_the_mirror_had_stopped_before_the_region_did() {
    let mut cluster = Installed::make_with_options(&REGIONS, &[]);
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[audit]\ncheckpoint_interval = \"300ms\"\n"));
    cluster.start_all().await;
    let mirror = Mirror::start(&cluster);
    mirrored(text(&cluster.directory().join("audit-mirror")), &create(&cluster, US).await).await;
    drop(mirror);

    // Longer than a running mirror may be behind.
    tokio::time::sleep(Duration::from_secs(11)).await;
    create(&cluster, US).await;
    countersigned(&cluster, US).await;
    cluster.kill(US);

    let forecast = cluster.cli(&["readiness", "--without", US]).await;
    assert!(forecast.code != 0 && forecast.stdout.contains("has signed later ones"), "{forecast:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_has_gone_back_between_two_checkpoints_is_not_called_whole() {
    let mut cluster = Installed::make_with_options(&[US], &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    let (data, older) = (cluster.data_dir(US), cluster.directory().join("older"));
    assert!(cluster.cli(&["audit", "verify"]).await.done().stdout.contains("whole"));
    cluster.kill(US);
    copy(&data, &older);

    cluster.start_again(US).await;
    let key = create(&cluster, US).await;
    cluster.kill(US);
    put_back(&older, &data);
    cluster.start_again(US).await;
    drop(cluster.done(US, "DescribeKey", &json!({ "KeyId": key })).await);

    let verified = cluster.cli(&["audit", "verify"]).await.done().stdout;
    assert!(!verified.contains("whole") && verified.contains("had gone back"), "{verified}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_region_gets_its_backup_folder() {
    let mut cluster = Installed::make_with_options(&[US, EU], &[]);
    cluster.start_all().await;
    cluster.add(AP).await;

    cluster.until_settled().await;
    create(&cluster, AP).await;
    assert!(!search::files(&cluster.directory().join(AP).join("backups")).is_empty());
}
