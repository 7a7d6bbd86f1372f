//! Everything that versions 0.3 to 0.6 have stored stays usable: after the migration or the upgrade, and from their backups.

use crate::earlier_data::{restore_without_position, vectors};
use crate::lost_disk::lose_disk;
use aws_sdk_kms::primitives::Blob;
use aws_sdk_kms::types::{IncludeKeyMaterial, KeyState, RotationType};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_core::control::FormatLevel;
use meridian_tests::http1::RawRequest;
use meridian_tests::sigv4::Signer;
use meridian_tests::{Cluster, ClusterOptions, EU, REGIONS, US, binary, blob, cli, eventually, keys, refused};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const VERSION_0_3: &str = "v5";
const CONTEXT: [(&str, &str); 1] = [("made", "by the released version")];

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn bytes(value: &Value) -> Blob {
    Blob::new(STANDARD.decode(text(value)).unwrap())
}

/// Today's binary on a saved directory.
struct Released {
    cluster: Cluster,
    facts: Value,
}

impl Released {
    fn start(name: &str) -> Self {
        let facts = serde_json::from_slice(&std::fs::read(vectors().join(format!("{name}.json"))).unwrap()).unwrap();
        let archive = Some(vectors().join(format!("{name}.tar.xz")));
        Self { cluster: Cluster::start_with(ClusterOptions { archive, ..Default::default() }), facts }
    }

    fn path(&self, name: &str) -> String {
        self.cluster.data_dir().join(name).to_str().unwrap().to_owned()
    }

    async fn does(&self, arguments: &[&str]) {
        drop(self.cluster.cli_async(arguments).await.done());
    }

    async fn check_everything(&self) {
        self.check_keys().await;
        self.check_ciphertexts().await;
        self.check_signatures().await;
        self.check_grant().await;
    }

    async fn check_keys(&self) {
        for key in self.facts["keys"].as_array().unwrap() {
            let region = text(&key["Arn"]).split(':').nth(3).unwrap();
            let address = self.cluster.api(region);
            let signer = Signer { service: "kms".to_owned(), ..crate::sts::administrator(region) };
            let request =
                RawRequest::signed(&address, &signer, "DescribeKey", json!({ "KeyId": key["Arn"] }).to_string());
            let found = request.send(&address).await.json();
            for (member, value) in key.as_object().unwrap() {
                if member == "CurrentKeyMaterialId" && found["KeyMetadata"][member] != *value {
                    self.check_automatic_rotation(region, text(&key["Arn"]), text(value)).await;
                    continue;
                }
                assert_eq!(&found["KeyMetadata"][member], value, "{member} in {found}");
            }
        }

        for (alias, key_id) in self.facts["aliases"].as_object().unwrap() {
            let found = self.cluster.direct(US).describe_key().key_id(alias).send().await.unwrap();
            assert_eq!(found.key_metadata.unwrap().key_id, text(key_id));
        }
    }

    /// Checks that only automatic rotations have followed the saved material. They become due as the saved data gets older.
    async fn check_automatic_rotation(&self, region: &str, arn: &str, saved: &str) {
        let list = self.cluster.direct(region).list_key_rotations().key_id(arn);
        let listed = list.include_key_material(IncludeKeyMaterial::AllKeyMaterial).send().await.unwrap();
        let rotations = listed.rotations();

        let position = rotations.iter().position(|rotation| rotation.key_material_id() == Some(saved));
        let later = &rotations[position.expect("the key has its saved material") + 1..];
        assert!(!later.is_empty(), "{rotations:?}");
        assert!(later.iter().all(|rotation| rotation.rotation_type() == Some(&RotationType::Automatic)), "{later:?}");
    }

    async fn check_ciphertexts(&self) {
        for ciphertext in self.facts["ciphertexts"].as_array().unwrap() {
            for region in ciphertext["regions"].as_array().unwrap() {
                let kms = self.cluster.direct(text(region));
                let plaintext =
                    keys::decrypt_with(&kms, bytes(&ciphertext["blob"]).as_ref(), keys::context(&CONTEXT)).await;
                assert_eq!(plaintext, text(&ciphertext["plaintext"]).as_bytes(), "{region}");
            }
        }
    }

    async fn check_signatures(&self) {
        let eu = self.cluster.direct(EU);
        let message = blob(text(&self.facts["message"]).as_bytes());
        for saved in self.facts["signatures"].as_array().unwrap() {
            let key_id = text(&saved["key"]);
            let algorithm = text(&saved["algorithm"]);
            let public_key = eu.get_public_key().key_id(key_id).send().await.unwrap().public_key.unwrap();
            assert_eq!(public_key, bytes(&saved["public_key"]));

            let sign = eu.sign().key_id(key_id).signing_algorithm(algorithm.into()).message(message.clone());
            for signature in [bytes(&saved["signature"]), sign.send().await.unwrap().signature.unwrap()] {
                let verify = eu.verify().key_id(key_id).signing_algorithm(algorithm.into()).message(message.clone());
                assert!(verify.signature(signature).send().await.unwrap().signature_valid, "{algorithm}");
            }
        }

        let saved = &self.facts["mac"];
        let mac = self
            .cluster
            .direct(US)
            .generate_mac()
            .key_id(text(&saved["key"]))
            .message(blob(text(&saved["message"]).as_bytes()));
        assert_eq!(mac.mac_algorithm("HMAC_SHA_256".into()).send().await.unwrap().mac.unwrap(), bytes(&saved["mac"]));
    }

    /// Only the grant lets its user decrypt.
    async fn check_grant(&self) {
        let key_id = text(&self.facts["grant"]["key"]);
        assert_eq!(
            crate::backup_folder::grants(&self.cluster.direct(US), key_id).await,
            [text(&self.facts["grant"]["id"])]
        );

        let grantee = &self.facts["grantee"];
        let kms = self.cluster.direct_as(US, text(&grantee["access_key_id"]), text(&grantee["secret_access_key"]));
        let data_key = &self.facts["data_key"];
        let plaintext = keys::decrypt_with(&kms, bytes(&data_key["blob"]).as_ref(), keys::context(&CONTEXT)).await;
        assert_eq!(plaintext, bytes(&data_key["plaintext"]).into_inner());

        let denied = refused(kms.encrypt().key_id(key_id).plaintext(blob(b"x")).send().await);
        assert_eq!(denied.code, "AccessDeniedException");
    }

    async fn check_audit_logs(&self) {
        if let Some(archived) = self.facts.get("archived") {
            let archive = format!("--archive={}", self.path("kept/archive"));
            self.does(&["audit", "verify", &archive]).await;

            let [region, operation] = ["region", "operation"].map(|name| format!("--{name}={}", text(&archived[name])));
            let found =
                self.cluster.cli_async(&["audit", "search", &region, &operation, &archive, "--output=json"]).await;
            let found = found.done().json();
            assert_ne!(found, json!([]));

            // Each folder is read without the cluster too. Only the mirror has keys beside its records.
            let mirror = format!("--mirror={}", self.path("kept/mirror"));
            for folder in [&archive, &mirror] {
                let alone = cli::run(&["audit", "search", &region, &operation, folder, "--output=json"]);
                assert_eq!(alone.done().json()[0], found[0], "{folder}");
            }
            drop(cli::run(&["audit", "verify", &mirror]).done());
            self.does(&["audit", "verify", &archive, &mirror]).await;
        } else {
            self.does(&["audit", "verify"]).await;
        }

        let search = ["audit", "search", "--region", US, "--operation", "CreateKey", "--output", "json"];
        let found = self.cluster.cli_async(&search).await.done().json();
        assert_eq!(self.facts["created_keys"], found.as_array().unwrap().len());
    }

    async fn until_healthy(&self) {
        eventually("the copied cluster is healthy", || async {
            (self.cluster.cli_async(&["status"]).await.code == 0).then_some(())
        })
        .await;
    }
}

/// `level` is the one in force once `meridian dev` has started.
async fn stays_usable(name: &str, level: FormatLevel) {
    let mut released = Released::start(name);
    released.until_healthy().await;
    assert_eq!(released.cluster.status()["regions"][0]["format_level"], level.0);
    released.check_everything().await;
    released.check_audit_logs().await;
    released.does(&["drill", "verify", &released.path("kept/drill")]).await;

    let key = text(&released.facts["mac"]["key"]).to_owned();
    let disable = ["keys", "disable", &key, "--everywhere", "--yes"];

    released.does(&["upgrade", "finish", "--yes"]).await;
    assert!(released.cluster.stop().success());
    released.cluster.start_again();
    released.until_healthy().await;
    released.check_everything().await;
    released.check_audit_logs().await;

    released.does(&disable).await;
    assert_eq!(keys::state(&released.cluster.direct(US), &key).await, Some(KeyState::Disabled));
}

/// Restores a lost Region from one source. Its present folder is lost too, because today's binary has written to that.
async fn restores_from(name: &str, source: &str, identity: &str) {
    let released = Released::start(name);
    released.until_healthy().await;
    lose_disk(&released.cluster, US).await;
    std::fs::remove_dir_all(released.path("backups/us-east-1")).unwrap();
    std::fs::create_dir(released.path("backups/us-east-1")).unwrap();
    released.cluster.chaos(&["restart", US]).await;
    assert_eq!(keys::state(&released.cluster.direct(US), text(&released.facts["grant"]["key"])).await, None);

    let original = tempfile::tempdir().unwrap();
    let mut unpack = std::process::Command::new("tar");
    unpack.arg("-xf").arg(vectors().join(format!("{name}.tar.xz"))).arg(format!("./{source}"));
    assert!(unpack.current_dir(&original).status().unwrap().success());
    let source = original.path().join(source);

    let (source, identity) = (source.to_str().unwrap(), released.path(identity));
    if name == VERSION_0_3 {
        restore_without_position(&released.cluster, source, &identity).await;
    } else {
        let restored =
            released.cluster.cli_async(&["restore", source, "--identity", &identity, "--to", US, "--yes"]).await;
        // Each saved Region made changes after its backup file.
        drop(if Path::new(source).is_dir() { restored.done() } else { restored.still_incomplete() });
    }
    released.check_everything().await;
}

async fn backups_restore(name: &str) {
    restores_from(name, "backups/us-east-1", "backups/identity.key").await;
    restores_from(name, "kept/us-east-1.backup", "kept/backup-keys/identity.key").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_version_0_3_stays_usable_through_the_upgrade() {
    stays_usable(VERSION_0_3, FormatLevel::LATEST).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folder_and_the_backup_file_of_version_0_3_each_restore_a_region() {
    backups_restore(VERSION_0_3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_version_0_4_stays_usable_through_the_upgrade() {
    stays_usable("v6", FormatLevel::LATEST).await;
}

/// As on an overloaded machine, the Regions wait for the migration before `meridian dev` has accepted their copied stores.
#[tokio::test]
async fn a_copied_cluster_is_migrated_although_its_owner_stalls() {
    let work = tempfile::tempdir().unwrap();
    let mut unpack = Command::new("tar");
    unpack.arg("--extract").arg("--file").arg(vectors().join("v6.tar.xz")).arg("--directory").arg(work.path());
    assert!(unpack.status().unwrap().success());
    let all_have_logged = async |texts: &[&str]| {
        let log = |region| std::fs::read_to_string(work.path().join(region).join("node.log"));
        let has_logged = |region| log(region).is_ok_and(|log| texts.iter().any(|text| log.contains(text)));
        eventually(texts[0], || async { REGIONS.into_iter().all(has_logged).then_some(()) }).await;
    };

    let mut command = tokio::process::Command::new(binary::meridian());
    command.arg("dev").arg("--data-dir").arg(work.path()).args(["--", "true"]);
    let owner = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let pid = Pid::from_raw(owner.id().unwrap().cast_signed()).unwrap();
    all_have_logged(&["being migrated"]).await;
    kill_process(pid, Signal::STOP).unwrap();
    // A Region catches up if the signal came too late.
    all_have_logged(&["no majority of Regions within reach", "caught up with the control log"]).await;
    kill_process(pid, Signal::CONT).unwrap();

    let ended = tokio::time::timeout(Duration::from_mins(2), owner.wait_with_output()).await.unwrap().unwrap();
    let printed = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success() && printed.contains("was migrated"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folder_and_the_backup_file_of_version_0_4_each_restore_a_region() {
    backups_restore("v6").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_version_0_5_stays_usable_through_the_upgrade() {
    stays_usable("v7", FormatLevel::LATEST).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folder_and_the_backup_file_of_version_0_5_each_restore_a_region() {
    backups_restore("v7").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_of_version_0_6_stays_usable_through_the_upgrade() {
    stays_usable("v8", FormatLevel::FLOOR).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_folder_and_the_backup_file_of_version_0_6_each_restore_a_region() {
    backups_restore("v8").await;
}
