//! Data directories of earlier versions open, and their ciphertexts decrypt.

use crate::lost_disk::lose_disk;
use aws_sdk_kms::types::{KeyState, OriginType};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_tests::{AP, Cluster, ClusterOptions, EU, US, eventually, keys};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn vectors() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("vectors/data-directory")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_directory_of_the_first_version_opens_and_stays_usable() {
    let facts: Value = serde_json::from_slice(&std::fs::read(vectors().join("v1.json")).unwrap()).unwrap();
    let fact = |name: &str| facts[name].as_str().unwrap();
    let archive = Some(vectors().join("v1.tar.gz"));
    let mut cluster = Cluster::start_with(ClusterOptions { archive, ..Default::default() });
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let decrypts = async |kms: &_, name: &str| {
        let ciphertext = STANDARD.decode(fact(name)).unwrap();
        let context = keys::context(&[("purpose", "upgrade")]);
        assert_eq!(keys::decrypt_with(kms, &ciphertext, context).await, b"from version 0.1", "{name}");
    };

    decrypts(&us, "single").await;
    for kms in [&us, &eu] {
        decrypts(kms, "first_material").await;
        decrypts(kms, "second_material").await;
        let rotations = kms.list_key_rotations().key_id(fact("multi_region_key")).send().await.unwrap();
        let materials = rotations.rotations().iter().filter_map(|rotation| rotation.key_material_id());
        assert!(materials.into_iter().any(|id| id == fact("current")));
    }
    let alias = us.describe_key().key_id("alias/orders").send().await.unwrap().key_metadata.unwrap();
    assert_eq!((alias.key_id.as_str(), alias.description.as_deref()), (fact("single_key"), Some("single")));
    let tags = us.list_resource_tags().key_id(fact("single_key")).send().await.unwrap();
    assert_eq!((tags.tags()[0].tag_key(), tags.tags()[0].tag_value()), ("team", "orders"));
    let replica = eu.describe_key().key_id(fact("multi_region_key")).send().await.unwrap().key_metadata.unwrap();
    assert_eq!(replica.description.as_deref(), Some("replica"));
    assert_eq!(keys::state(&us, fact("disabled_key")).await, Some(KeyState::Disabled));
    for (key, days) in [("single_key", 120), ("multi_region_key", 180)] {
        let rotation = us.get_key_rotation_status().key_id(fact(key)).send().await.unwrap();
        assert_eq!(rotation.rotation_period_in_days, Some(days));
    }

    // The directory must also accept changes: the key gets a third Region and new material, and both survive a restart.
    keys::replicate(&us, &ap, fact("multi_region_key")).await;
    keys::rotate(&us, fact("multi_region_key")).await;
    decrypts(&ap, "first_material").await;
    let ciphertext = keys::encrypt(&us, fact("multi_region_key"), b"from today").await;
    assert!(cluster.stop().success());
    cluster.start_again();
    assert_eq!(keys::decrypt(&ap, &ciphertext).await, b"from today");
    decrypts(&eu, "second_material").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_an_old_development_cluster_starts_although_a_region_has_lost_its_disk() {
    let work = tempfile::tempdir().unwrap();
    let (unpacked, archive) = (work.path().join("cluster"), work.path().join("lost-disk.tar"));
    std::fs::create_dir(&unpacked).unwrap();
    let tar = |action: &str, file: &Path, files: &[&str]| {
        let status = Command::new("tar").args([action, "--file"]).arg(file).args(files).current_dir(&unpacked).status();
        assert!(status.unwrap().success());
    };
    tar("--extract", &vectors().join("v7.tar.xz"), &[]);
    std::fs::remove_dir_all(unpacked.join(AP).join("data")).unwrap();
    tar("--create", &archive, &["."]);

    let cluster = Cluster::start_with(ClusterOptions { archive: Some(archive), ..Default::default() });
    let (us, ap) = (cluster.direct(US), cluster.direct(AP));
    let key = keys::create_primary(&us).await;
    keys::replicate(&us, &ap, &key).await;
    assert_eq!(keys::decrypt(&ap, &keys::encrypt(&us, &key, b"x").await).await, b"x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_backup_and_drill_report_of_format_level_6_stay_usable() {
    restore_level_6_after(async |_| {}).await;
}

/// The backup has no stamps, so only the control log shows whether an import was lost or deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imports_of_format_level_6_return_after_a_start_with_the_wrong_root_key() {
    restore_level_6_after(async |cluster| {
        let file = cluster.region_dir(US).join("root.key");
        let root_key = std::fs::read(&file).unwrap();
        std::fs::write(&file, "5a".repeat(32)).unwrap();
        let started = cluster.cli_async(&["chaos", "restart", US]).await;
        assert_ne!(started.code, 0, "the Region waits for an operator");
        lose_disk(cluster, US).await;
        std::fs::write(&file, root_key).unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_before_the_migration_does_not_bring_back_an_import_that_was_deleted_since() {
    let archive = vectors().join("v3.tar.xz");
    let cluster = Cluster::start_with(ClusterOptions { archive: Some(archive.clone()), ..Default::default() });
    let us = cluster.direct(US);
    let mut imported = None;
    for key in us.list_keys().send().await.unwrap().keys() {
        let key = us.describe_key().key_id(key.key_id().unwrap()).send().await.unwrap().key_metadata.unwrap();
        imported = imported.or((key.origin == Some(OriginType::External)).then_some(key.key_id));
    }
    let key_id = imported.unwrap();
    us.delete_imported_key_material().key_id(&key_id).send().await.unwrap();
    eventually("the control log knows that the import is deleted", || async {
        let status = Some(cluster.cli_async(&["status", "--output", "json"]).await).filter(|it| it.code == 0)?.json();
        status["regions"].as_array()?.iter().all(|region| region["pending_steps"] == 0).then_some(())
    })
    .await;

    lose_disk(&cluster, US).await;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).arg(format!("./{US}/data"));
    assert!(tar.current_dir(cluster.data_dir()).status().unwrap().success());
    cluster.chaos(&["restart", US]).await;
    keys::state_becomes(&us, &key_id, &KeyState::PendingImport).await;
}

/// Uses the data of format level 6, and restores a lost disk from its backup. `mishap` runs while that disk is empty.
async fn restore_level_6_after(mishap: impl AsyncFnOnce(&Cluster)) {
    let facts: Value = serde_json::from_slice(&std::fs::read(vectors().join("v3.json")).unwrap()).unwrap();
    let archive = Some(vectors().join("v3.tar.xz"));
    let cluster = Cluster::start_with(ClusterOptions { archive, ..Default::default() });
    let kept = |name: &str| cluster.data_dir().join("kept").join(name).to_str().unwrap().to_owned();
    let all_decrypt = async || {
        for ciphertext in facts["ciphertexts"].as_array().unwrap() {
            let blob = STANDARD.decode(ciphertext["blob"].as_str().unwrap()).unwrap();
            for region in ciphertext["regions"].as_array().unwrap() {
                let kms = cluster.direct(region.as_str().unwrap());
                let context = keys::context(&[("made", "by the released version")]);
                let plaintext = keys::decrypt_with(&kms, &blob, context).await;
                assert_eq!(plaintext, ciphertext["plaintext"].as_str().unwrap().as_bytes(), "{region}");
            }
        }
        // A Region that waits for its backup folder refuses this, and the released cluster had no folder.
        cluster.direct(US).list_aliases().send().await.unwrap();
    };
    all_decrypt().await;
    drop(cluster.cli_async(&["drill", "verify", &kept("drill")]).await.done());

    lose_disk(&cluster, US).await;
    mishap(&cluster).await;
    cluster.chaos(&["restart", US]).await;
    let (backup, identity) = (kept("us-east-1.backup"), kept("backup-keys/identity.key"));
    restore_without_position(&cluster, &backup, &identity).await;
    all_decrypt().await;
}

/// A backup from before 0.4 cannot show that it is complete. So the Region waits for an operator if it has reported a position,
/// which it does within a second after the migration.
pub(crate) async fn restore_without_position(cluster: &Cluster, source: &str, identity: &str) {
    let restored = cluster.cli_async(&["restore", source, "--identity", identity, "--to", US, "--yes"]).await;
    let waits = restored.stderr.contains("the backup is restored, but us-east-1 is still incomplete");
    assert!(restored.code == 0 || waits, "{restored:?}");
    drop(cluster.cli_async(&["region", "stop-waiting", US, "--yes"]).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_and_backup_folder_of_format_level_7_stay_usable() {
    let facts: Value = serde_json::from_slice(&std::fs::read(vectors().join("v4.json")).unwrap()).unwrap();
    let archive = Some(vectors().join("v4.tar.xz"));
    let cluster = Cluster::start_with(ClusterOptions { archive, ..Default::default() });
    let path = |name: &str| cluster.data_dir().join(name).to_str().unwrap().to_owned();
    let us = cluster.direct(US);
    let is_complete = async || {
        for ciphertext in facts["ciphertexts"].as_array().unwrap() {
            let blob = STANDARD.decode(ciphertext["blob"].as_str().unwrap()).unwrap();
            let context = keys::context(&[("made", "by the released version")]);
            let plaintext = keys::decrypt_with(&us, &blob, context).await;
            assert_eq!(plaintext, ciphertext["plaintext"].as_str().unwrap().as_bytes());
        }
        let key_id = us.describe_key().key_id("alias/single").send().await.unwrap().key_metadata.unwrap().key_id;
        assert_eq!(us.list_grants().key_id(key_id).send().await.unwrap().grants().len(), 1);
    };
    is_complete().await;

    lose_disk(&cluster, US).await;
    cluster.chaos(&["restart", US]).await;
    for (source, keys) in [("backups/us-east-1", "backups"), ("kept/us-east-1.backup", "kept/backup-keys")] {
        let (source, identity) = (path(source), path(&format!("{keys}/identity.key")));
        drop(cluster.cli_async(&["restore", &source, "--identity", &identity, "--to", US, "--yes"]).await.done());
        is_complete().await;
    }
}
