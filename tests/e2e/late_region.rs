//! A Region that returns after the others were restored from older copies takes their state, and loses no key material and
//! no revocation.

use crate::health::finds;
use aws_sdk_kms::types::KeyState;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, keys};
use serde_json::{Value, json};
use std::process::Command;

async fn set_aside(cluster: &Installed) -> Vec<Value> {
    let listed = cluster.cli(&["region", "set-aside", AP, "--output", "json"]).await.done().json();
    listed.as_array().unwrap().iter().map(|key| key["key_id"].clone()).collect()
}

async fn copy_others(cluster: &mut Installed) {
    for region in [US, EU] {
        assert!(cluster.stop(region).success());
        let data = cluster.data_dir(region);
        assert!(Command::new("cp").arg("-a").args([&data, &data.with_extension("copy")]).status().unwrap().success());
        cluster.start_again(region).await;
    }
}

/// Lets the other Regions continue from their copies while the late one is away.
async fn restore_others(cluster: &mut Installed) {
    for region in REGIONS {
        cluster.kill(region);
    }
    for region in [US, EU] {
        let data = cluster.data_dir(region);
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(data.with_extension("copy"), &data).unwrap();
        cluster.start_again(region).await;
    }
    drop(cluster.cli(&["region", "accept-restored", US, EU, "--yes"]).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_region_follows_the_leader_returns_its_own_key_and_sets_lost_replicas_aside() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let (us, ap) = (cluster.kms(US), cluster.kms(AP));
    let (wanted, unwanted) = (keys::create_primary(&us).await, keys::create_primary(&us).await);
    copy_others(&mut cluster).await;
    let own = keys::create_primary(&ap).await;
    ap.create_alias().alias_name("alias/own").target_key_id(&own).send().await.unwrap();
    let ciphertext = keys::encrypt(&ap, &own, b"late").await;
    for key_id in [&wanted, &unwanted] {
        keys::replicate(&us, &ap, key_id).await;
    }
    restore_others(&mut cluster).await;
    let later = keys::create_primary(&us).await;

    cluster.start_again(AP).await;
    keys::replicate(&us, &ap, &later).await;
    keys::state_becomes(&ap, "alias/own", &KeyState::Enabled).await;
    assert_eq!(keys::decrypt(&ap, &ciphertext).await, b"late");
    eventually("two replicas are set aside", || async { (set_aside(&cluster).await.len() == 2).then_some(()) }).await;
    assert_eq!(keys::state(&ap, &wanted).await, None);
    assert_eq!(ap.list_keys().send().await.unwrap().keys().len(), 2);
    assert!(cluster.cli(&["status"]).await.stdout.contains("has quarantined 2 multi-Region keys"));

    cluster.kill(AP);
    cluster.start_again(AP).await;
    let refused = cluster.cli(&["region", "set-aside", AP, "--key", &wanted, "--return", "--yes"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("replicates it"), "{refused:?}");
    drop(cluster.cli(&["region", "set-aside", AP, "--key", &unwanted, "--destroy", "--yes"]).await.done());
    assert_eq!(set_aside(&cluster).await, [wanted.as_str()]);
    keys::replicate(&us, &ap, &wanted).await;
    eventually("nothing is set aside, and the cluster is healthy", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await;
        let late = &status.json()["regions"][2];
        (status.code == 0 && late["keys_set_aside"] == 0 && late["key_count"] == 3).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_that_only_the_late_region_has_reaches_the_others_and_outlasts_its_disk() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let (us, ap) = (cluster.kms(US), cluster.kms(AP));
    let (held, set_aside) = (keys::create_primary(&us).await, keys::create_primary(&us).await);
    keys::replicate(&us, &ap, &held).await;
    copy_others(&mut cluster).await;
    keys::replicate(&us, &ap, &set_aside).await;
    let mut ciphertexts = Vec::new();
    for key_id in [&held, &set_aside] {
        keys::material_becomes(&ap, key_id, &keys::rotate(&us, key_id).await).await;
        ciphertexts.push(keys::encrypt(&ap, key_id, b"late").await);
    }
    restore_others(&mut cluster).await;
    keys::create_primary(&us).await;
    let decrypts = async |kms: &aws_sdk_kms::Client, ciphertext: &[u8]| {
        kms.decrypt().ciphertext_blob(ciphertext.to_vec().into()).send().await.ok()
    };
    assert!(decrypts(&us, &ciphertexts[0]).await.is_none());

    cluster.start_again(AP).await;
    for ciphertext in &ciphertexts {
        eventually("the primary Region has the version", || decrypts(&us, ciphertext)).await;
    }
    cluster.kill(AP);
    std::fs::remove_dir_all(cluster.data_dir(AP)).unwrap();
    cluster.start_again(AP).await;
    eventually("the late Region has it again", || decrypts(&ap, &ciphertexts[0])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocations_that_only_the_late_region_has_reach_the_others_and_its_audit_log() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    drop(cluster.cli(&["identity", "user", "create", "leaver"]).await.done());
    copy_others(&mut cluster).await;
    drop(cluster.cli(&["identity", "user", "delete", "leaver", "--yes"]).await.done());
    drop(cluster.cli(&["identity", "user", "create", "joiner"]).await.done());
    // Its own changes make the late Region apply those before, and its log the longer one.
    for _ in 0..10 {
        cluster.done(AP, "CreateKey", &json!({ "MultiRegion": true })).await;
    }
    restore_others(&mut cluster).await;
    cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await;
    let has_leaver =
        async |cluster: &Installed| cluster.cli(&["identity", "user", "list"]).await.done().stdout.contains("leaver");
    assert!(has_leaver(&cluster).await);

    cluster.start_again(AP).await;
    eventually("the user is deleted again", || async { (!has_leaver(&cluster).await).then_some(()) }).await;
    let names_joiner = |line: &str| line.contains("are lost; repeat them") && line.contains("joiner");
    eventually("the lost user is named", || async { cluster.log(AP).lines().any(names_joiner).then_some(()) }).await;
    eventually("the deletion is recorded", || async {
        let search = ["audit", "search", "--operation", "ApplyControlChange", "--region", AP, "--output", "json"];
        cluster.cli(&search).await.stdout.contains("ChangePrincipals").then_some(())
    })
    .await;

    let status = cluster.cli(&["status"]).await;
    assert!(status.code == 69 && status.stdout.contains("/joiner"), "{status:?}");
    drop(cluster.cli(&["region", "stop-waiting", AP, "--yes"]).await.done());
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_only_a_late_witness_has_is_a_finding() {
    let mut cluster = Installed::start(&[US, EU], &[AP]).await;
    drop(cluster.cli(&["identity", "user", "create", "leaver"]).await.done());
    cluster.until_settled().await;
    copy_others(&mut cluster).await;
    drop(cluster.cli(&["identity", "user", "delete", "leaver", "--yes"]).await.done());
    eventually("every member has applied the deletion", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        let applied = |member: usize| status["regions"][member]["applied_index"].as_u64();
        (applied(0)? == applied(1)? && applied(1)? == applied(2)?).then_some(())
    })
    .await;
    assert!(cluster.stop(AP).success());
    cluster.start_again(AP).await;
    restore_others(&mut cluster).await;

    cluster.start_again(AP).await;
    assert!(finds(&cluster, "lost-changes").await.contains("/leaver"));
    drop(cluster.cli(&["identity", "user", "delete", "leaver", "--yes"]).await.done());
    drop(cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    cluster.until_settled().await;
}
