//! A new node gets the secrets and the recipient that the cluster uses now, not the copies beside the cluster file.

use kms_proto::cluster::v1::members_client::MembersClient;
use kms_proto::cluster::v1::{ListFingerprintsRequest, ListMembersRequest};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::{AP, EU, REGIONS, US, cli, eventually};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn file(cluster: &Installed, region: &str, name: &str) -> PathBuf {
    cluster.directory().join(region).join(name)
}

fn edit(path: &Path, change: impl FnOnce(String) -> String) {
    fs::write(path, change(fs::read_to_string(path).unwrap())).unwrap();
}

/// Waits until the control log has a fingerprint of this kind from every Region.
async fn until_reported(cluster: &Installed, kind: &str) {
    let operator = Identity::named(&cluster.directory(), "operator");
    // A Region's answer about itself includes what it has not reported.
    for region in [US, EU] {
        let channel = connect(&cluster.grpc(region), region, &cluster.authority(), Some(&operator)).await.unwrap();
        eventually("every Region has reported its files", || async {
            let listed =
                MembersClient::new(channel.clone()).list_fingerprints(ListFingerprintsRequest {}).await.unwrap();
            (listed.get_ref().fingerprints.iter().filter(|it| it.kind == kind).count() == REGIONS.len()).then_some(())
        })
        .await;
    }
}

async fn status_has(cluster: &Installed, text: &str) -> i32 {
    eventually(text, || async { Some(cluster.cli(&["status"]).await).filter(|it| it.stdout.contains(text)) }).await.code
}

async fn stage_is(cluster: &Installed, stage: Value) {
    let now = || async {
        cluster.cli(&["status", "--output", "json"]).await.json()["regions"][1]["root_key_change"]["stage"].clone()
    };
    eventually("the stage of the root key's change", || async { (now().await == stage).then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_withdrawn_principals_file_and_recipient_do_not_reach_a_new_node() {
    let (former, present) = (BackupFolder::create(), BackupFolder::create());
    let public = |folder: &BackupFolder| fs::read_to_string(folder.identity.with_file_name("recipient.pub")).unwrap();
    let mut cluster = Installed::make(&REGIONS, &[]);
    for region in REGIONS {
        fs::write(file(&cluster, region, "recipient.pub"), public(&present)).unwrap();
        cluster
            .configure(region, &format!("\n[backup]\ndirectory = {:?}\nrecipient = \"recipient.pub\"\n", present.path));
    }
    cluster.start_all().await;
    until_reported(&cluster, "principals").await;
    let principals = |region| file(&cluster, region, "principals.toml");
    let (stolen, first) = (cluster.administrator(US).secret_key, fs::read_to_string(principals(US)).unwrap());
    let second = first.replace(&stolen, "a new secret of the administrator");
    for region in [US, AP] {
        fs::write(principals(region), &second).unwrap();
        cluster.reload(region);
    }
    status_has(&cluster, "eu-west-1 uses a principals file that was replaced in ap-southeast-1, us-east-1.").await;
    // As when the files were changed on the machines only.
    for region in REGIONS {
        fs::write(principals(region), &first).unwrap();
    }
    fs::write(file(&cluster, EU, "recipient.pub"), public(&former)).unwrap();
    let (of_us, of_eu) = (principals(US), principals(EU));
    cluster.kill(EU);
    for command in
        [&["region", "replace", EU, "--yes", "--no-wait"][..], &["region", "add", "sa-east-1=127.0.0.9", "--no-wait"]]
    {
        let refused = cluster.cli(command).await;
        assert!(refused.code == 64 && refused.stderr.contains("is not the principals file"), "{refused:?}");
    }
    fs::write(of_us, format!("\u{feff}# Saved on Windows.\r\n{}", second.replace('\n', "\r\n"))).unwrap();
    cluster.move_to_new_address(EU).await;
    assert!(!fs::read_to_string(of_eu).unwrap().contains(&stolen));
    // The new node reports its files after it is ready.
    eventually("no Region's files differ", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        status["regions"].as_array()?.iter().all(|it| it["file_differences"] == json!([])).then_some(())
    })
    .await;

    let config = file(&cluster, US, "node.toml");
    cluster.set(US, "backup", &format!("recipients = [\"{}\"]", "0".repeat(64)));
    let checked = cli::run(&["node", "--check", "--config", config.to_str().unwrap()]);
    assert!(checked.code == 64 && checked.stderr.contains("not in backup.recipients"), "{checked:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_root_key_reaches_no_new_node_and_an_older_copy_does_not_undo_its_change() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let key = cluster.done(EU, "CreateKey", &json!({ "MultiRegion": true })).await["KeyMetadata"]["KeyId"].clone();
    let plan = ["region", "replace", EU, "--plan"];
    until_reported(&cluster, "root-key").await;
    let (data, config) = (cluster.data_dir(EU), file(&cluster, EU, "node.toml"));
    let (copy, first) = (data.with_extension("copy"), fs::read_to_string(&config).unwrap());
    assert!(cluster.stop(EU).success());
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    cluster.start_again(EU).await;
    let new_key = file(&cluster, EU, "root-2.key");
    fs::copy(file(&cluster, EU, "root.key"), &new_key).unwrap();
    fs::write(&new_key, "17".repeat(32)).unwrap();
    edit(&config, |text| text.replace("[root_key]\n", "[root_key]\nfile = \"root-2.key\"\n[previous_root_key]\n"));
    cluster.reload(EU);
    stage_is(&cluster, json!("done")).await;
    cluster.kill(EU);

    fs::write(&config, &first).unwrap();
    let refused = cluster.cli(&plan).await;
    assert!(refused.code == 64 && refused.stderr.contains("is a root key that eu-west-1 has replaced"), "{refused:?}");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&copy, &data).unwrap();
    cluster.start_again(EU).await;
    assert_eq!(status_has(&cluster, "eu-west-1 uses a root key that it has replaced").await, 69);

    // The latest key still recovers a lost disk.
    cluster.kill(EU);
    fs::rename(&new_key, file(&cluster, EU, "root.key")).unwrap();
    assert!(cluster.cli(&plan).await.done().stdout.contains("as before"));
    cluster.move_to_new_address(EU).await;
    let request = json!({ "KeyId": key, "Plaintext": "a2VwdA==" });
    eventually("the key is back", || async { (cluster.call(EU, "Encrypt", &request).await.0 == 200).then_some(()) })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_root_key_in_offline_storage_is_not_replaced_by_a_new_one() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    cluster.kill(EU);
    let (root_key, offline) = (file(&cluster, EU, "root.key"), cluster.directory().join("offline.key"));
    let replace = ["region", "replace", EU, "--yes", "--no-wait"];
    let with_new_key = [&replace[..], &["--new-root-key"]].concat();
    let is_refused = async |cluster: &Installed| {
        let refused = cluster.cli(&replace).await;
        assert!(refused.code == 64 && refused.stderr.contains("offline storage") && !root_key.exists(), "{refused:?}");
    };
    assert_eq!(cluster.cli(&with_new_key).await.code, 2, "the Region would keep its root key");

    fs::rename(&root_key, &offline).unwrap();
    let with_secrets_online = cluster.cli(&["region", "replace", EU, "--plan"]).await.done();
    assert!(with_secrets_online.stderr.contains("gets a new root key"), "{with_secrets_online:?}");
    fs::remove_file(file(&cluster, EU, "node-key.pem")).unwrap();
    is_refused(&cluster).await;
    fs::rename(&offline, &root_key).unwrap();
    fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    drop(cluster.cli(&replace).await.done());
    cluster.start_again(EU).await;
    drop(cluster.cli(&replace[..4]).await.done());
    cluster.until_settled().await;

    // A repetition writes the directory again, because the silent node's machine may be lost.
    fs::rename(&root_key, &offline).unwrap();
    fs::remove_file(file(&cluster, EU, "node-key.pem")).unwrap();
    cluster.kill(EU);
    for region in [US, AP] {
        eventually("the others have noticed the silence", || async {
            let operator = Identity::named(&cluster.directory(), "operator");
            let channel = connect(&cluster.grpc(region), region, &cluster.authority(), Some(&operator)).await.unwrap();
            let listed = MembersClient::new(channel).list_members(ListMembersRequest {}).await.unwrap().into_inner();
            listed.members.iter().all(|member| member.region != EU || !member.reachable).then_some(())
        })
        .await;
    }
    is_refused(&cluster).await;

    let replaced = cluster.cli(&[&with_new_key[..], &["--node", "4"]].concat()).await.done();
    assert!(replaced.stderr.contains("The root key is new"), "{replaced:?}");
    assert!(fs::read(&root_key).unwrap() != fs::read(&offline).unwrap());
}
