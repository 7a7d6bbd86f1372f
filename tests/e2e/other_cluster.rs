//! The backup of another cluster never changes a key that this cluster has created.

use crate::backup_folder::{grant, grants, start};
use crate::health::finds;
use crate::self_restore::{SELF_RESTORE, copy, error_for, lose_disk, put_back, started};
use crate::whole_restore::AS_NEW;
use aws_sdk_kms::types::KeyState;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::{EU, US, keys};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rehearsal_is_refused_and_an_operator_who_insists_gets_only_its_new_keys() {
    let [folder, rehearsal_folder] = [(); 2].map(|()| BackupFolder::create());
    // It is older than production's keys, so their age does not show where they are from.
    let rehearsal = start(&[US], &rehearsal_folder, "").await;
    let mut production = start(&[US], &folder, SELF_RESTORE).await;
    drop(production.cli(&["identity", "user", "create", "orders"]).await.done());
    production.until_settled().await;
    let snapshot = production.directory().join("snapshot");
    assert!(production.stop(US).success());
    copy(&production.data_dir(US), &snapshot);
    production.start_again(US).await;

    let live = production.kms(US);
    let own = [keys::create(&live).await, keys::create_primary(&live).await];
    let granted = grant(&live, &own[0]).await;
    for (alias, key_id) in ["alias/moved", "alias/deleted"].into_iter().zip(&own) {
        live.create_alias().alias_name(alias).target_key_id(key_id).send().await.unwrap();
    }
    production.until_settled().await;

    // Keys that have returned from the cluster's own folder are still its own.
    production.kill(US);
    put_back(&snapshot, &production.data_dir(US));
    production.start_again(US).await;
    production.until_settled().await;
    let live = production.kms(US);

    for _a_restore_can_be_repeated in 0..2 {
        drop(folder.restore(&rehearsal, &AS_NEW).await.done());
    }
    let test = rehearsal.kms(US);
    let new = keys::create(&test).await;
    test.revoke_grant().key_id(&own[0]).grant_id(&granted).send().await.unwrap();
    test.update_alias().alias_name("alias/moved").target_key_id(&new).send().await.unwrap();
    test.delete_alias().alias_name("alias/deleted").send().await.unwrap();
    for key_id in own.iter().chain([&new]) {
        test.disable_key().key_id(key_id).send().await.unwrap();
    }
    drop(rehearsal.cli(&["identity", "user", "create", "tester"]).await.done());
    drop(rehearsal.cli(&["identity", "user", "delete", "orders", "--yes"]).await.done());
    rehearsal.until_settled().await;

    let refused = rehearsal_folder.restore(&production, &AS_NEW).await;
    assert!(refused.code == 1 && refused.stderr.contains("this cluster has created"), "{refused:?}");
    assert!(!production.cli(&["identity", "user", "list"]).await.done().stdout.contains("tester"));

    let insisting = [&AS_NEW[..], &["--second-cluster", "--output", "json"]].concat();
    let report = rehearsal_folder.restore(&production, &insisting).await.json()["restored"].clone();
    assert_eq!(report["not_restored"].as_array().unwrap().len(), 2, "{report}");
    assert_eq!(report["aliases_left_out"], json!(["alias/moved"]));
    assert_eq!(keys::state(&live, &new).await, Some(KeyState::Disabled));
    for alias in ["alias/moved", "alias/deleted"] {
        assert_eq!(keys::state(&live, alias).await, Some(KeyState::Enabled));
    }
    assert_eq!(grants(&live, &own[0]).await, [granted]);
    assert!(production.cli(&["identity", "user", "list"]).await.done().stdout.contains("orders"));

    production.until_settled().await;
    let records =
        production.cli(&["audit", "search", "--operation", "RestoreKeys", "--output", "json"]).await.done().stdout;
    assert!(records.contains(&new) && !records.contains(&own[0]), "{records}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spare_that_was_tried_out_awaits_each_region_and_knows_the_restored_keys_after_a_lost_disk() {
    let [folder, spare_folder] = [(); 2].map(|()| BackupFolder::create());
    let mut spare = started(&spare_folder).await;
    keys::create_primary(&spare.kms(US)).await;

    let lost = start(&[US, EU], &folder, "recipients = [\"any\"]\n").await;
    let key_ids = [keys::create(&lost.kms(US)).await, keys::create_primary(&lost.kms(US)).await];
    lost.until_settled().await;
    let daily = folder.back_up(&lost, US, "daily").await;
    for key_id in &key_ids {
        lost.kms(US).disable_key().key_id(key_id).send().await.unwrap();
    }
    drop(lost);

    drop(folder.restore(&spare, &["--to", EU, "--new-cluster", "--second-cluster", "--yes"]).await.done());
    finds(&spare, "incomplete").await;
    assert_eq!(error_for(&spare.kms(US), &key_ids[0]).await, "DependencyTimeoutException");
    drop(daily.restore(&spare, &AS_NEW).await.done());
    spare.until_settled().await;

    lose_disk(&mut spare);
    spare.start_again(US).await;
    spare.until_settled().await;
    drop(folder.restore(&spare, &AS_NEW).await.done());
    for key_id in &key_ids {
        assert_eq!(keys::state(&spare.kms(US), key_id).await, Some(KeyState::Disabled));
    }
}
