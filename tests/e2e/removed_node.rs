//! The disk of a node that was replaced, or removed without an operator's call to it, keeps its keys for a backup.

use kms_proto::cluster::v1::RemoveMemberRequest;
use kms_proto::cluster::v1::members_client::MembersClient;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::cli::{self, Answer};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::{AP, EU, REGIONS, US, eventually};
use serde_json::{Value, json};

/// Runs `meridian node` with a Region's configuration.
fn node(cluster: &Installed, region: &str, more: &[&str]) -> Answer {
    let config = cluster.directory().join(region).join("node.toml");
    cli::run(&[&["node", "--config", config.to_str().unwrap()], more].concat())
}

/// Removes a node as one entry of another member does, without a call to it, and waits until the node knows it.
async fn remove_silently(cluster: &Installed, region: &str, node_id: u64) {
    let operator = Identity::named(&cluster.directory(), "operator");
    let channel = connect(&cluster.grpc(US), US, &cluster.authority(), Some(&operator)).await.unwrap();
    let request = RemoveMemberRequest { node_id, lose_keys: true, loss_hash: String::new() };
    MembersClient::new(channel).remove_member(request).await.unwrap();
    eventually("the node keeps its keys", || async { cluster.log(region).contains("keeps its keys").then_some(()) })
        .await;
}

async fn ciphertexts(cluster: &Installed, region: &str) -> Vec<Value> {
    let mut all = Vec::new();
    for is_multi_region in [true, false] {
        let key = cluster.done(region, "CreateKey", &json!({ "MultiRegion": is_multi_region })).await;
        let request = json!({ "KeyId": key["KeyMetadata"]["KeyId"], "Plaintext": "a2VwdA==" });
        all.push(cluster.done(region, "Encrypt", &request).await["CiphertextBlob"].clone());
    }
    all
}

async fn restore(cluster: &Installed, folder: &BackupFolder, file: &str, region: &str, ciphertexts: Vec<Value>) {
    let identity = folder.identity.to_str().unwrap();
    drop(cluster.cli(&["restore", file, "--identity", identity, "--to", region, "--yes"]).await.done());
    for ciphertext in ciphertexts {
        assert_eq!(
            cluster.done(region, "Decrypt", &json!({ "CiphertextBlob": ciphertext })).await["Plaintext"],
            "a2VwdA=="
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_a_removed_and_of_a_replaced_node_return_from_their_disks() {
    let (mut cluster, folder) = (Installed::make(&REGIONS, &[]), BackupFolder::create());
    REGIONS.iter().for_each(|region| cluster.configure(region, "\n[backup]\nrecipients = [\"any\"]\n"));
    cluster.start_all().await;
    let recipient = folder.identity.with_file_name("recipient.pub");
    let back_up = |cluster: &Installed, region: &str| {
        let file = folder.path.join(region).to_str().unwrap().to_owned();
        (node(cluster, region, &["--back-up-to", &file, "--recipient", recipient.to_str().unwrap()]), file)
    };
    let (of_eu, of_ap) = (ciphertexts(&cluster, EU).await, ciphertexts(&cluster, AP).await);
    assert_eq!(node(&cluster, AP, &["--destroy", "--yes"]).code, 64, "it is a member");

    remove_silently(&cluster, AP, 3).await;
    assert!(cluster.stop(AP).success());
    let (made, file) = back_up(&cluster, AP);
    assert!(made.done().stdout.contains("has the 2 keys"));
    assert_eq!(back_up(&cluster, AP).0.code, 64, "the file exists");
    for _repetition in 0..2 {
        drop(node(&cluster, AP, &["--destroy", "--yes"]).done());
    }
    assert!(!cluster.data_dir(AP).join("store").exists() && !cluster.data_dir(AP).join("region-keks").exists());
    cluster.add(AP).await;
    restore(&cluster, &folder, &file, AP, of_ap).await;

    let new = cluster.directory().join("new");
    drop(cluster.cli(&["region", "replace", EU, "--yes", "--no-wait", "--out", new.to_str().unwrap()]).await.done());
    assert_eq!(cluster.ended(EU).code(), Some(64));
    let (made, file) = back_up(&cluster, EU);
    drop(made.done());
    cluster.move_to_new_address(EU).await;
    restore(&cluster, &folder, &file, EU, of_eu).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_destroys_its_keys_after_seven_days() {
    let mut cluster = Installed::make(&[US, EU], &[]);
    for region in [US, EU] {
        let file = cluster.directory().join(region).join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("day_length = \"500ms\"\n{text}")).unwrap();
    }
    cluster.start_all().await;
    remove_silently(&cluster, EU, 2).await;
    assert_eq!(cluster.ended(EU).code(), Some(64));
    assert!(!cluster.data_dir(EU).join("store").exists() && !cluster.data_dir(EU).join("region-keks").exists());
}
