//! An older copy still has a deleted replica, and gives access under that replica's policy. The replica's successor has the
//! same ARN, and gets none of that access: neither from the copy, nor from a backup of it.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// Marks whatever the deleted replica has acknowledged.
const MARK: &str = "OfTheDeletedReplica";
const SUCCESSOR: &str = "the successor";

async fn describe(cluster: &Installed, key: &Value) -> Value {
    cluster.call(EU, "DescribeKey", &json!({ "KeyId": key })).await.1
}

async fn has_replica(cluster: &Installed, key: &Value, description: &str) {
    eventually("the Region has the replica", || async {
        let found = &describe(cluster, key).await["KeyMetadata"];
        (found["KeyState"] == "Enabled" && found["Description"] == description).then_some(())
    })
    .await;
}

async fn replicate(cluster: &Installed, key: &Value, description: &str) {
    let request = json!({ "KeyId": key, "ReplicaRegion": EU, "Description": description });
    drop(cluster.done(US, "ReplicateKey", &request).await);
    has_replica(cluster, key, description).await;
}

async fn delete_replica(cluster: &Installed, key: &Value) {
    drop(cluster.done(EU, "ScheduleKeyDeletion", &json!({ "KeyId": key, "PendingWindowInDays": 7 })).await);
    eventually("the primary Region has no replica", || async {
        let primary = cluster.done(US, "DescribeKey", &json!({ "KeyId": key })).await;
        let is_alone = primary["KeyMetadata"]["MultiRegionConfiguration"]["ReplicaKeys"] == json!([]);
        (is_alone && describe(cluster, key).await["__type"] == "NotFoundException").then_some(())
    })
    .await;
}

async fn give_access(cluster: &Installed, key: &Value) {
    let root = "arn:aws:iam::111122223333:root";
    let statement =
        json!({ "Sid": MARK, "Effect": "Allow", "Principal": { "AWS": root }, "Action": "kms:*", "Resource": "*" });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    for (operation, request) in [
        ("PutKeyPolicy", json!({ "KeyId": key, "Policy": policy })),
        ("TagResource", json!({ "KeyId": key, "Tags": [{ "TagKey": MARK, "TagValue": "" }] })),
        ("CreateGrant", json!({ "KeyId": key, "Name": MARK, "GranteePrincipal": root, "Operations": ["Decrypt"] })),
        ("CreateAlias", json!({ "TargetKeyId": key, "AliasName": format!("alias/{MARK}") })),
    ] {
        drop(cluster.done(EU, operation, &request).await);
    }
}

/// Counts the policy, tags, grants and aliases that are of the deleted replica.
async fn access(cluster: &Installed, key: &Value) -> usize {
    let mut count = 0;
    for operation in ["GetKeyPolicy", "ListResourceTags", "ListGrants", "ListAliases"] {
        count += usize::from(cluster.done(EU, operation, &json!({ "KeyId": key })).await.to_string().contains(MARK));
    }
    count
}

async fn back_up(cluster: &Installed, files: &Path, name: &str) {
    let [to, recipient] = [name, "recipient.pub"].map(|it| files.join(it).display().to_string());
    drop(cluster.cli(&["backup", EU, "--to", &to, "--recipient", &recipient]).await.done());
}

async fn restore(cluster: &Installed, files: &Path, name: &str) {
    let [from, identity] = [name, "identity.key"].map(|it| files.join(it).display().to_string());
    drop(cluster.cli(&["restore", &from, "--identity", &identity, "--to", EU, "--new-cluster", "--yes"]).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_replica_gives_no_access_to_its_successor() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    for region in REGIONS {
        cluster.configure(region, "\n[backup]\nrecipients = [\"any\"]\n");
        let file = cluster.directory().join(region).join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("day_length = \"100ms\"\n{text}")).unwrap();
    }
    cluster.start_all().await;
    let files = cluster.directory().join("backups");
    drop(meridian_tests::cli::run(&["backup", "keygen", "--out", files.to_str().unwrap()]).done());
    let key = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await["KeyMetadata"]["KeyId"].clone();
    replicate(&cluster, &key, "the first replica").await;
    let (data, copy) = (cluster.data_dir(EU), cluster.data_dir(EU).with_extension("copy"));
    assert!(cluster.stop(EU).0.success());
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    cluster.start_again(EU).await;
    cluster.until_healthy().await;
    delete_replica(&cluster, &key).await;
    replicate(&cluster, &key, SUCCESSOR).await;
    back_up(&cluster, &files, "successor").await;

    for region in REGIONS {
        cluster.kill(region);
    }
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    cluster.start_again(EU).await;
    give_access(&cluster, &key).await;
    assert_eq!(access(&cluster, &key).await, 4);
    back_up(&cluster, &files, "deleted").await;
    for region in [US, AP] {
        cluster.start_again(region).await;
    }
    has_replica(&cluster, &key, SUCCESSOR).await;
    assert_eq!(access(&cluster, &key).await, 0, "the copy has caught up");
    for region in REGIONS {
        cluster.kill(region);
    }

    for order in [["deleted", "successor"], ["successor", "deleted"]] {
        let mut new = Installed::start(&[EU], &[]).await;
        for name in order {
            restore(&new, &files, name).await;
        }
        new.kill(EU);
        new.start_again(EU).await;
        has_replica(&new, &key, SUCCESSOR).await;
        assert_eq!(access(&new, &key).await, 0, "{order:?}");
    }
}
