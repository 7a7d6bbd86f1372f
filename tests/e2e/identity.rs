//! The directory of principals: changed in one Region, in force in all. A disconnected Region accepts it only until its
//! lease has expired.

use aws_sdk_kms::error::ProvideErrorMetadata as _;
use meridian_tests::{AP, Cluster, ClusterOptions, EU, REGIONS, US, eventually, keys};

const EVERYTHING: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

/// Creates a user that may do everything, and an access key.
pub(crate) fn user(cluster: &Cluster, name: &str) -> (String, String) {
    let identity = |arguments: &[&str]| cluster.cli(&[&["identity"], arguments, &["--output", "json"]].concat()).done();
    identity(&["user", "create", name]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), EVERYTHING).unwrap();
    let document = file.path().to_str().unwrap();
    identity(&["policy", "put", name, "AdministratorAccess", "--document", document, "--region", EU]);
    let key = identity(&["access-key", "create", name, "--region", US]).json();
    let text = |member: &str| key[member].as_str().unwrap().to_owned();
    assert_eq!(key["missing_in"], serde_json::json!([]));
    (text("access_key_id"), text("secret_access_key"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_access_key_created_in_one_region_works_in_all_and_is_refused_in_all() {
    let cluster = Cluster::start();
    let (id, secret) = user(&cluster, "alice");
    let clients = REGIONS.map(|region| cluster.direct_as(region, &id, &secret));
    for kms in &clients {
        eventually("the access key is known", || async { kms.list_keys().send().await.ok() }).await;
    }
    let key_id = keys::create_primary(&clients[0]).await;
    keys::replicate(&clients[0], &clients[1], &key_id).await;
    let sealed = keys::encrypt(&clients[0], &key_id, b"of alice").await;
    assert_eq!(keys::decrypt(&clients[1], &sealed).await, b"of alice");

    for (change, code) in [("disable", Some("UnrecognizedClientException")), ("enable", None)] {
        drop(cluster.cli(&["identity", "user", change, "alice", "--region", US]).done());
        for kms in &clients {
            eventually("the change is in force", || async {
                let answer = kms.list_keys().send().await;
                (answer.err().map(|e| e.code().unwrap_or("?").to_owned()).as_deref() == code).then_some(())
            })
            .await;
        }
    }
    drop(cluster.cli(&["identity", "access-key", "delete", &id, "--region", AP]).done());
    for kms in &clients {
        eventually("the deleted access key is refused", || async {
            let answer = kms.list_keys().send().await;
            answer.is_err_and(|error| error.code() == Some("UnrecognizedClientException")).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_region_accepts_the_directory_only_during_its_lease() {
    // Long enough for an election and two commands on a busy machine.
    let cluster = Cluster::start_with(ClusterOptions::with(&["--identity-lease", "10s"]));
    let (id, secret) = user(&cluster, "bob");
    let [us, ap] = [US, AP].map(|region| cluster.direct_as(region, &id, &secret));
    for kms in [&us, &ap] {
        eventually("the access key is known", || async { kms.list_keys().send().await.ok() }).await;
    }
    cluster.chaos(&["isolate", AP]).await;
    drop(cluster.cli(&["identity", "access-key", "disable", &id, "--region", US]).done());
    // The Region cannot know of the change yet, and accepts the access key during the lease.
    ap.list_keys().send().await.unwrap();
    let refused = eventually("the lease is over", || async {
        ap.list_keys().send().await.err().map(|error| error.code().map(str::to_owned))
    })
    .await;
    assert_eq!(refused.as_deref(), Some("ServiceUnavailableException"));
    // Principals of the file are still accepted, because the file is local.
    let administrator = cluster.direct(AP);
    administrator.list_keys().send().await.unwrap();
    let change = cluster.cli_async(&["identity", "user", "create", "carol", "--region", AP]).await;
    assert_eq!(change.code, 69, "changes need a majority: {change:?}");

    cluster.chaos(&["heal"]).await;
    eventually("the Region has applied that the access key is disabled", || async {
        let answer = ap.list_keys().send().await;
        answer.is_err_and(|error| error.code() == Some("UnrecognizedClientException")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_refuses_what_iam_refuses() {
    let cluster = Cluster::start();
    let identity = |arguments: &[&str]| cluster.cli(&[&["identity"], arguments].concat());
    drop(identity(&["user", "create", "dora"]).done());
    let refuses = |arguments: &[&str], code: &str| {
        let answer = identity(arguments);
        assert_eq!(answer.code, 1, "{answer:?}");
        assert!(answer.stderr.contains(code), "{answer:?}");
    };
    refuses(&["user", "create", "dora"], "EntityAlreadyExists");
    refuses(&["user", "describe", "nobody"], "NoSuchEntity");
    refuses(&["user", "create", "a b"], "ValidationError");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "{}").unwrap();
    let document = file.path().to_str().unwrap();
    refuses(&["policy", "put", "dora", "p", "--document", document], "MalformedPolicyDocument");
    refuses(&["boundary", "delete", "dora"], "NoSuchEntity");
    for _ in 0..2 {
        drop(identity(&["access-key", "create", "dora"]).done());
    }
    refuses(&["access-key", "create", "dora"], "LimitExceeded");
    drop(identity(&["user", "delete", "dora", "--yes"]).done());
    refuses(&["access-key", "list", "dora"], "NoSuchEntity");
}
