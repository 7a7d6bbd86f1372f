//! The switch of the IAM API and managed policies across an upgrade, a restart and a restore. `tests/acceptance/iam.py` has
//! the operations.

use crate::earlier_data::vectors;
use crate::roles::document;
use meridian_tests::http1::RawRequest;
use meridian_tests::sigv4::Signer;
use meridian_tests::{Cluster, ClusterOptions, EU, US, eventually};
use serde_json::Value;

const EVERYTHING: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
const LIMIT: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"iam:List*","Resource":"*"}}"#;

async fn identity(cluster: &Cluster, arguments: &[&str]) -> Value {
    let arguments = [&["identity"], arguments, &["--region", US, "--output", "json"]].concat();
    cluster.cli_async(&arguments).await.done().json()
}

/// Calls an operation of IAM in the Region of the signer, and returns the body of its response.
async fn call(cluster: &Cluster, signer: &Signer, action: &str) -> String {
    let address = cluster.api(&signer.region);
    let request = RawRequest::form(&address, signer, None, &format!("Version=2010-05-08&Action={action}"));
    String::from_utf8_lossy(&request.send(&address).await.body).into_owned()
}

/// Waits until the signer's calls are served, and checks that its boundary limits them.
async fn is_served_within_its_boundary(cluster: &Cluster, signer: &Signer) {
    eventually("the API is served", || async {
        call(cluster, signer, "ListUsers").await.contains("<UserName>wildcard</UserName>").then_some(())
    })
    .await;
    let refused = call(cluster, signer, "CreateUser&UserName=more").await;
    assert!(refused.contains("no permissions boundary allows the iam:CreateUser action"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_an_upgrade_nor_a_restore_switches_the_api_on() {
    let archive = Some(vectors().join("v3.tar.xz"));
    let mut cluster = Cluster::start_with(ClusterOptions { archive, ..Default::default() });
    let ((_kept, everything), (_kept_too, limit)) = (document(EVERYTHING), document(LIMIT));
    identity(&cluster, &["user", "create", "wildcard"]).await;
    identity(&cluster, &["policy", "put", "wildcard", "all", "--document", &everything]).await;
    let key = identity(&cluster, &["access-key", "create", "wildcard"]).await;
    let [access_key, secret_key] =
        ["access_key_id", "secret_access_key"].map(|it| key[it].as_str().unwrap().to_owned());
    let signer = Signer { access_key, secret_key, region: US.to_owned(), service: "iam".to_owned() };
    assert!(call(&cluster, &signer, "ListUsers").await.contains("switched off"));
    let listed = identity(&cluster, &["iam-api", "status"]).await["allowed_principals"].to_string();
    assert!(listed.contains("user/wildcard"), "{listed}");

    identity(&cluster, &["managed-policy", "create", "limit", "--document", &limit]).await;
    identity(&cluster, &["boundary", "put", "wildcard", "--policy", "limit"]).await;
    let path = |name: &str| cluster.data_dir().with_file_name(name).to_str().unwrap().to_owned();
    let [keys, recipient, private, backup] = ["keys", "keys/recipient.pub", "keys/identity.key", "us.backup"].map(path);
    drop(cluster.cli_async(&["backup", "keygen", "--out", &keys]).await.done());
    drop(cluster.cli_async(&["backup", US, "--to", &backup, "--recipient", &recipient]).await.done());
    identity(&cluster, &["iam-api", "enable", "--yes"]).await;
    assert!(cluster.stop().success());
    cluster.start_again();
    is_served_within_its_boundary(&cluster, &Signer { region: EU.to_owned(), ..signer.clone() }).await;

    assert!(cluster.stop().success());
    for region in cluster.regions() {
        std::fs::remove_dir_all(cluster.region_dir(region).join("data")).unwrap();
    }
    cluster.start_again();
    eventually("a new cluster serves the API", || async {
        (identity(&cluster, &["iam-api", "status"]).await["enabled"] == true).then_some(())
    })
    .await;
    let restore = ["restore", &backup, "--identity", &private, "--to", US, "--new-cluster", "--yes"];
    // The lost cluster's folder is still there.
    let restored = cluster.cli_async(&restore).await.still_incomplete();
    assert!(restored.stdout.contains("IAM API (switched off in the backup)"), "{restored:?}");
    assert!(call(&cluster, &signer, "ListUsers").await.contains("switched off"));
    identity(&cluster, &["iam-api", "enable", "--yes"]).await;
    is_served_within_its_boundary(&cluster, &signer).await;
}
