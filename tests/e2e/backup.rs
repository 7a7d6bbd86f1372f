//! A backup under load, the loss of the Region's disk, and the return of what only the backup has.

use aws_sdk_kms::types::{GrantOperation, KeySpec, KeyState, KeyUsageType, MacAlgorithmSpec, SigningAlgorithmSpec};
use meridian_tests::cli::Answer;
use meridian_tests::{Cluster, ClusterOptions, EU, Kms, US, blob, eventually, keys};
use serde_json::Value;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const WORKER: &str = "arn:aws:iam::111122223333:user/worker";

/// The files of a test, beside the cluster's data.
struct Files {
    identity: String,
    recipient: String,
    backup: String,
}

impl Files {
    fn of(cluster: &Cluster) -> Self {
        let path = |name: &str| {
            let path: PathBuf = cluster.data_dir().with_file_name(name);
            path.to_str().unwrap().to_owned()
        };
        Self { identity: path("keys/identity.key"), recipient: path("keys/recipient.pub"), backup: path("us.backup") }
    }

    async fn back_up(&self, cluster: &Cluster) -> Value {
        let keys = self.identity.strip_suffix("/identity.key").unwrap();
        drop(cluster.cli_async(&["backup", "keygen", "--out", keys]).await.done());
        let made = ["backup", US, "--to", &self.backup, "--recipient", &self.recipient, "--output", "json"];
        cluster.cli_async(&made).await.done().json()
    }

    async fn run_restore(&self, cluster: &Cluster, more: &[&str]) -> Answer {
        let command = ["restore", &self.backup, "--identity", &self.identity, "--to", US, "--yes", "--output", "json"];
        cluster.cli_async(&[&command, more].concat()).await
    }

    async fn restore(&self, cluster: &Cluster, more: &[&str]) -> Value {
        self.run_restore(cluster, more).await.done().json()["restored"].clone()
    }

    /// Restores the file to a Region that knows of later changes.
    async fn restore_outdated(&self, cluster: &Cluster, more: &[&str]) -> Value {
        self.run_restore(cluster, more).await.still_incomplete().json()["restored"].clone()
    }
}

async fn create(kms: &Kms, spec: KeySpec, usage: KeyUsageType) -> String {
    let created = kms.create_key().key_spec(spec).key_usage(usage).send().await.unwrap();
    created.key_metadata.unwrap().key_id
}

async fn give_alias(kms: &Kms, name: &str, key_id: &str) {
    kms.create_alias().alias_name(name).target_key_id(key_id).send().await.unwrap();
}

async fn describe(kms: &Kms, key_id: &str) -> aws_sdk_kms::types::KeyMetadata {
    kms.describe_key().key_id(key_id).send().await.unwrap().key_metadata.unwrap()
}

/// Restarts the Region with an empty disk, and empties further directories meanwhile.
async fn lose(cluster: &Cluster, more: &[PathBuf]) {
    cluster.chaos(&["kill", US]).await;
    std::fs::remove_dir_all(cluster.region_dir(US).join("data")).unwrap();
    for directory in more {
        std::fs::remove_dir_all(directory).unwrap();
        std::fs::create_dir(directory).unwrap();
    }
    cluster.chaos(&["restart", US]).await;
}

fn ids(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|id| id.as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_gets_back_what_only_its_backup_has() {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--day-length", "1s"]));
    let (us, eu, files) = (cluster.direct(US), cluster.direct(EU), Files::of(&cluster));
    let symmetric = keys::create(&us).await;
    let old = keys::encrypt(&us, &symmetric, b"old").await;
    keys::rotate(&us, &symmetric).await;
    let new = keys::encrypt(&us, &symmetric, b"new").await;
    let mac_key = create(&us, KeySpec::Hmac256, KeyUsageType::GenerateVerifyMac).await;
    let generate = us.generate_mac().key_id(&mac_key).mac_algorithm(MacAlgorithmSpec::HmacSha256);
    let mac = generate.message(blob(b"m")).send().await.unwrap().mac.unwrap();
    let signer = create(&us, KeySpec::EccNistP256, KeyUsageType::SignVerify).await;
    let public = us.get_public_key().key_id(&signer).send().await.unwrap().public_key.unwrap();
    let destroyed = keys::create(&us).await;
    let shared = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &shared).await;
    let shared_blob = keys::encrypt(&us, &shared, b"shared").await;
    give_alias(&us, "alias/own", &symmetric).await;
    give_alias(&us, "alias/shared", &shared).await;
    for key_id in [&symmetric, &shared] {
        let grant = us.create_grant().key_id(key_id).grantee_principal(WORKER).operations(GrantOperation::Encrypt);
        grant.send().await.unwrap();
    }

    // Requests continue while the backup is made.
    let stop = Arc::new(AtomicBool::new(false));
    let load = {
        let (us, key_id, stop) = (us.clone(), symmetric.clone(), Arc::clone(&stop));
        tokio::spawn(async move {
            let mut requests = 0;
            while !stop.load(Ordering::Relaxed) {
                keys::encrypt(&us, &key_id, b"load").await;
                requests += 1;
            }
            requests
        })
    };
    let made = files.back_up(&cluster).await;
    stop.store(true, Ordering::Relaxed);
    assert!(load.await.unwrap() > 0);
    assert_eq!(made["keys"], 5);
    let verify = ["restore", &files.backup, "--identity", &files.identity, "--verify", "--output", "json"];
    let verified = meridian_tests::cli::run(&verify).done().json();
    assert_eq!((&verified["keys"], &verified["aliases"], &verified["grants"]), (&5.into(), &2.into(), &2.into()));
    let status = cluster.cli_async(&["status", "--output", "json"]).await.json();
    assert!(status["regions"][0]["last_backup_at_ms"].is_u64(), "{status}");

    // After the backup, one key is destroyed and another changes.
    us.schedule_key_deletion().key_id(&destroyed).pending_window_in_days(7).send().await.unwrap();
    eventually("the key is destroyed", || async {
        us.describe_key().key_id(&destroyed).send().await.is_err().then_some(())
    })
    .await;
    us.update_key_description().key_id(&shared).description("changed").send().await.unwrap();
    eventually("the control log has the destroyed key and the changed description", || async {
        let sealing_key = cluster.cli_async(&["region", "sealing-key", US, "--output", "json"]).await;
        let is_kept = sealing_key.code == 0 && sealing_key.json()["kept"] == true;
        let status = cluster.cli_async(&["status", "--output", "json"]).await.json();
        let is_reported = cluster.log(US).contains("the control log has destroyed keys on record");
        (is_kept && is_reported && status["regions"][0]["pending_steps"] == 0).then_some(())
    })
    .await;

    // The folder is lost too, so only the file has the keys.
    lose(&cluster, &[cluster.data_dir().join("backups").join(US)]).await;
    eventually("the multi-Region key is back", || async {
        us.decrypt().ciphertext_blob(blob(&shared_blob)).send().await.ok()
    })
    .await;
    us.describe_key().key_id(&symmetric).send().await.unwrap_err();

    let restored = files.restore_outdated(&cluster, &[]).await;
    drop(cluster.cli_async(&["region", "stop-waiting", US, "--yes"]).await.done());
    let mut expected = vec![symmetric.as_str(), &mac_key, &signer];
    expected.sort_unstable();
    assert_eq!(ids(&restored["returning_keys"]), expected);
    assert_eq!(ids(&restored["completed_keys"]), [shared.as_str()]);
    assert_eq!((&restored["aliases"], &restored["grants"]), (&2.into(), &2.into()));
    for (ciphertext, plaintext) in [(&old, b"old"), (&new, b"new")] {
        assert_eq!(keys::decrypt(&us, ciphertext).await, plaintext);
    }
    let verify = us.verify_mac().key_id(&mac_key).mac_algorithm(MacAlgorithmSpec::HmacSha256).message(blob(b"m"));
    assert!(verify.mac(mac).send().await.unwrap().mac_valid);
    assert_eq!(us.get_public_key().key_id(&signer).send().await.unwrap().public_key.unwrap(), public);
    let sign = us.sign().key_id(&signer).signing_algorithm(SigningAlgorithmSpec::EcdsaSha256).message(blob(b"m"));
    sign.send().await.unwrap();
    assert_eq!(describe(&us, "alias/own").await.key_id, symmetric);
    assert_eq!(describe(&us, "alias/shared").await.description.as_deref(), Some("changed"));
    us.describe_key().key_id(&destroyed).send().await.unwrap_err();

    // What changes after the restore stays, whatever is repeated.
    us.delete_alias().alias_name("alias/own").send().await.unwrap();
    us.disable_key().key_id(&mac_key).send().await.unwrap();
    let again = files.restore(&cluster, &[]).await;
    assert_eq!((ids(&again["returning_keys"]), &again["aliases"], &again["grants"]), (vec![], &0.into(), &0.into()));
    assert_eq!(ids(&again["destroyed_keys"]), [destroyed.as_str()]);
    us.describe_key().key_id("alias/own").send().await.unwrap_err();
    assert_eq!(keys::state(&us, &mac_key).await, Some(KeyState::Disabled));

    // Only an operator who names it brings a destroyed key back.
    let named = files.restore(&cluster, &["--destroyed", &destroyed]).await;
    assert_eq!(ids(&named["returning_keys"]), [destroyed.as_str()]);
    assert_eq!(keys::state(&us, &destroyed).await, Some(KeyState::Enabled));
    let search = ["audit", "search", "--operation", "RestoreKeys", "--region", US, "--output", "json"];
    let records = cluster.cli_async(&search).await.done().stdout;
    assert!(records.contains("destroyedKeyIds") && records.contains(&destroyed), "{records}");

    // The key is like any other now.
    lose(&cluster, &[]).await;
    keys::state_becomes(&us, &destroyed, &KeyState::Enabled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_only_its_own_region_and_opens_only_for_its_recipient() {
    let cluster = Cluster::start();
    let files = Files::of(&cluster);
    keys::create(&cluster.direct(US)).await;
    files.back_up(&cluster).await;
    let restore = ["restore", &files.backup, "--identity", &files.identity, "--yes", "--to"];
    let elsewhere = cluster.cli_async(&[&restore, [EU].as_slice()].concat()).await;
    assert_eq!(elsewhere.code, 1, "{elsewhere:?}");
    let new_cluster = cluster.cli_async(&[&restore, [US, "--new-cluster"].as_slice()].concat()).await;
    assert_eq!(new_cluster.code, 1, "{new_cluster:?}");

    let other = files.identity.replace("/keys/", "/other/");
    let directory = other.strip_suffix("/identity.key").unwrap();
    drop(cluster.cli_async(&["backup", "keygen", "--out", directory]).await.done());
    let public = meridian_tests::cli::run(&["restore", &files.backup, "--identity", &files.recipient, "--verify"]);
    assert!(public.stderr.contains("this is the public key of the backups"), "{}", public.stderr);
    let wrong = meridian_tests::cli::run(&["restore", &files.backup, "--identity", &other, "--verify"]);
    assert_eq!(wrong.code, 1, "{wrong:?}");
    assert!(wrong.stderr.contains("for the recipient"), "{wrong:?}");
    let bytes = std::fs::read(&files.backup).unwrap();
    std::fs::write(&files.backup, &bytes[..bytes.len() - 1]).unwrap();
    let cut = meridian_tests::cli::run(&["restore", &files.backup, "--identity", &files.identity, "--verify"]);
    assert_eq!(cut.code, 64, "{cut:?}");
    assert!(cut.stderr.contains("cut off"), "{cut:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_and_replicas_return_to_a_new_cluster() {
    let mut before = Cluster::start();
    let (us, eu, files) = (before.direct(US), before.direct(EU), Files::of(&before));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    eu.update_key_description().key_id(&key_id).description("of Ireland").send().await.unwrap();
    drop(before.cli_async(&["identity", "user", "create", "worker"]).await.done());
    drop(before.cli_async(&["identity", "access-key", "create", "worker"]).await.done());
    let grant = us.create_grant().key_id(&key_id).grantee_principal(WORKER).operations(GrantOperation::Encrypt);
    let grant_id = grant.send().await.unwrap().grant_id.unwrap();
    files.back_up(&before).await;
    keys::rotate(&us, &key_id).await;
    let newest = keys::encrypt(&us, &key_id, b"newest").await;
    let later = files.backup.replace("us.backup", "eu.backup");
    drop(before.cli_async(&["backup", EU, "--to", &later, "--recipient", &files.recipient]).await.done());

    assert!(before.stop().success());
    for region in before.regions() {
        std::fs::remove_dir_all(before.region_dir(region).join("data")).unwrap();
    }
    before.start_again();
    let after = before;
    let restored = files.restore_outdated(&after, &["--new-cluster"]).await;
    let revocable = &restored["may_have_been_revoked"];
    assert_eq!(ids(&revocable["keys"]), [key_id.as_str()]);
    assert_eq!(ids(&revocable["grants"]), [format!("{key_id}/{grant_id}")]);
    let [access_key, user] = ids(&revocable["shared"]).try_into().unwrap();
    assert!(access_key.starts_with("access key AKIA") && user == "user 111122223333/worker", "{restored}");
    let restore = ["restore", &later, "--identity", &files.identity, "--to", EU, "--yes", "--new-cluster"];
    drop(after.cli_async(&restore).await.still_incomplete());
    for region in [US, EU] {
        // The lost cluster's folder is still there, and may have later changes than the file.
        drop(after.cli_async(&["region", "stop-waiting", region, "--yes"]).await.done());
        assert_eq!(keys::decrypt(&after.direct(region), &newest).await, b"newest");
    }
    assert_eq!(describe(&after.direct(EU), &key_id).await.description.as_deref(), Some("of Ireland"));
    let unknown = "00000000-0000-4000-8000-000000000000";
    assert_eq!(after.cli_async(&[&restore, ["--destroyed", unknown].as_slice()].concat()).await.code, 1);
}
