//! What an upgraded cluster can do with the certificates and root keys that a released version has written.

use meridian_tests::authority::{advance, deliver, use_copies};
use meridian_tests::installed::Installed;
use meridian_tests::{EU, REGIONS, US, cli, eventually};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

/// Uses each of these features in turn. `key_id` has its primary in us-east-1.
pub(crate) async fn all(cluster: &Installed, key_id: &str) {
    an_operator_is_created_and_revoked(cluster).await;
    keys_leave_a_region_and_return(cluster, key_id).await;
    a_root_key_changes(cluster).await;
    the_authority_is_replaced(cluster).await;
}

/// Creates an operator, which reads, and revokes it.
async fn an_operator_is_created_and_revoked(cluster: &Installed) {
    let out = cluster.directory().join("viewer");
    drop(
        cluster.cli(&["operator", "create", "viewer", "--rights", "read", "--out", out.to_str().unwrap()]).await.done(),
    );
    let file = out.join("cluster.toml");
    let list = || cli::run(&["operator", "list", "--cluster", file.to_str().unwrap()]);
    drop(list().done());
    drop(cluster.cli(&["operator", "revoke", "viewer", "--yes"]).await.done());
    eventually("the operator is refused", || async { list().stderr.contains("is revoked").then_some(()) }).await;
}

/// Moves all keys away from the primary Region of `key_id`, and back.
async fn keys_leave_a_region_and_return(cluster: &Installed, key_id: &str) {
    let kms = cluster.kms(US);
    for (option, is_back) in [("--from", false), ("--back-to", true)] {
        let promoted = cluster.cli(&["promote", option, US, "--yes", "--output", "json"]).await.done().json();
        assert!(promoted["result"]["moved"].as_u64() > Some(0), "{promoted}");
        eventually("the key has moved", || async {
            let described = kms.describe_key().key_id(key_id).send().await.unwrap().key_metadata?;
            ((described.multi_region_configuration?.primary_key?.region? == US) == is_back).then_some(())
        })
        .await;
    }
}

/// Changes the root key of eu-west-1, and deletes the previous one.
async fn a_root_key_changes(cluster: &Installed) {
    let directory = cluster.directory().join(EU);
    let mut key =
        std::fs::File::options().write(true).create_new(true).mode(0o600).open(directory.join("new.key")).unwrap();
    key.write_all("5a".repeat(32).as_bytes()).unwrap();
    let file = directory.join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap().replace("\"root.key\"", "\"new.key\"");
    std::fs::write(&file, format!("{text}\n[previous_root_key]\nfile = \"root.key\"\n")).unwrap();
    cluster.reload(EU);
    eventually("the root key has changed", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        let region = status["regions"].as_array()?.iter().find(|region| region["region"] == EU)?;
        (region["root_key_change"]["stage"] == "done").then_some(())
    })
    .await;
    std::fs::write(&file, text).unwrap();
    std::fs::remove_file(directory.join("root.key")).unwrap();
}

/// Takes all steps of the replacement.
async fn the_authority_is_replaced(cluster: &Installed) {
    let former = std::fs::read_to_string(cluster.authority()).unwrap();
    use_copies(cluster);
    for expected in ["Step 1", "Step 2", "Step 3", "Step 4"] {
        advance(cluster, "--begin --yes", expected).await;
        deliver(cluster, &REGIONS);
    }
    advance(cluster, "", "is replaced").await;
    assert!(!std::fs::read_to_string(cluster.authority()).unwrap().contains(&former));
}
