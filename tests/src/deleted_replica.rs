//! An older copy still has a deleted replica, and gives access under that replica's policy. The replica's successor has the
//! same ARN.

use crate::cli::{self, Answer};
use crate::installed::Installed;
use crate::{EU, REGIONS, US, eventually};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Marks whatever the deleted replica has acknowledged.
const MARK: &str = "OfTheDeletedReplica";
const SUCCESSOR: &str = "the successor";

/// Two backups of a key in [`EU`], with the names `deleted` and `successor`.
#[derive(Debug)]
pub struct DeletedReplica {
    /// The key's ID.
    pub key: Value,
    files: TempDir,
}

impl DeletedReplica {
    /// Makes both backups with a version of `meridian`. In the returned cluster, only the older copy is running.
    ///
    /// # Panics
    /// Panics if a step fails.
    pub async fn back_up(program: &Path) -> (Self, Installed) {
        let files = tempfile::tempdir().expect("a directory can be made");
        let path = |name: &str| files.path().join(name).display().to_string();
        drop(cli::run(&["backup", "keygen", "--out", &path("keys")]).done());
        let (mut cluster, recipient) = (Installed::make_with(program, &REGIONS, &[]), path("keys/recipient.pub"));
        for region in REGIONS {
            cluster.configure(region, "\n[backup]\nrecipients = [\"any\"]\n");
            let file = cluster.directory().join(region).join("node.toml");
            let text = std::fs::read_to_string(&file).expect("init wrote the configuration");
            std::fs::write(&file, format!("day_length = \"100ms\"\n{text}")).expect("the configuration can be written");
        }
        cluster.start_all().await;
        let back_up = async |cluster: &Installed, name: &str| {
            drop(
                cluster.cli_with(program, &["backup", EU, "--to", &path(name), "--recipient", &recipient]).await.done(),
            );
        };
        let key = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await["KeyMetadata"]["KeyId"].clone();
        replicate(&cluster, &key, "the first replica").await;
        let (data, copy) = (cluster.data_dir(EU), cluster.data_dir(EU).with_extension("copy"));
        assert!(cluster.stop(EU).success());
        assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().is_ok_and(|it| it.success()));
        cluster.start_again(EU).await;
        cluster.until_settled().await;
        delete_replica(&cluster, &key).await;
        replicate(&cluster, &key, SUCCESSOR).await;
        back_up(&cluster, "successor").await;

        for region in REGIONS {
            cluster.kill(region);
        }
        std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(&copy, &data)).expect("the copy can be put back");
        cluster.start_again(EU).await;
        give_access(&cluster, &key).await;
        assert_eq!(access(&cluster, &key).await, 4);
        back_up(&cluster, "deleted").await;
        (Self { key, files }, cluster)
    }

    /// Restores one of the backups into a new cluster, with further arguments.
    pub async fn restore(&self, program: &Path, cluster: &Installed, name: &str, more: &[&str]) -> Answer {
        let [from, identity] = [name, "keys/identity.key"].map(|it| self.files.path().join(it).display().to_string());
        let arguments = ["restore", &from, "--identity", &identity, "--to", EU, "--new-cluster", "--yes"];
        cluster.cli_with(program, &[&arguments, more].concat()).await
    }

    /// Waits for the successor, and counts which of its policy, tags, grants and aliases are of the deleted replica.
    pub async fn access_to_successor(&self, cluster: &Installed) -> usize {
        has_replica(cluster, &self.key, SUCCESSOR).await;
        access(cluster, &self.key).await
    }
}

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
