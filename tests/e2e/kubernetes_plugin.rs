//! `meridian kubernetes-plugin` with a gRPC client in the place of the API server. `tests/tools` has the real one.

use kms_proto::kubernetes::v2::EncryptResponse;
use meridian_tests::installed::Installed;
use meridian_tests::kubernetes_plugin::Plugin;
use meridian_tests::{AP, Cluster, EU, US, blob, cli, eventually, keys, refused};
use rustix::process::Signal;
use serde_json::json;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use tonic::{Code, Status};

const SEED: &[u8] = b"32 bytes that no log may contain";
const PAGE: &str = include_str!("../../docs/integrations.md");

#[track_caller]
fn fails<T: std::fmt::Debug>(outcome: Result<T, Status>, code: Code, text: &str) {
    let error = outcome.unwrap_err();
    assert!(error.code() == code && error.message().contains(text), "expected {code:?} with {text:?}: {error:?}");
}

async fn reports(plugin: &Plugin, key_id: &str) {
    eventually(&format!("the plugin reports {key_id}"), || async {
        (plugin.status().await.ok()? == key_id).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_id_survives_a_failover_follows_a_rotation_and_never_goes_back() {
    let cluster = Cluster::start();
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key = keys::create_primary(&eu).await;
    keys::replicate(&eu, &us, &key).await;
    keys::replicate(&eu, &ap, &key).await;
    let (old_material, port) = (keys::material(&eu, &key).await, cluster.base().to_string());
    let arguments = ["--port", &port, "--key", &key, "--region", US, "--region", EU];
    let mut plugin = Plugin::start(&arguments).await;
    let old = format!("{key}/{old_material}");
    assert_eq!(plugin.status().await.unwrap(), old);
    let before = plugin.encrypt(SEED).await.unwrap();
    assert_eq!(before.key_id, old);

    // A frozen Region keeps its connection open, and would use up the whole timeout.
    cluster.chaos(&["pause", US]).await;
    let (decrypted, encrypted, status) = tokio::join!(plugin.decrypt(&before), plugin.encrypt(SEED), plugin.status());
    assert_eq!(decrypted.unwrap(), SEED);
    assert_eq!([encrypted.unwrap().key_id, status.unwrap()], [old.as_str(); 2]);
    cluster.chaos(&["resume", US]).await;

    // The first Region still answers the plugin, with the old material.
    cluster.chaos(&["isolate", US]).await;
    eventually("the others rotate the key", || async { eu.rotate_key_on_demand().key_id(&key).send().await.ok() })
        .await;
    let activate = ["rotation", "activate", &key, "--without", US, "--yes"];
    eventually("it is activated", || async { (cluster.cli_async(&activate).await.code == 0).then_some(()) }).await;
    let new = format!("{key}/{}", keys::material_changes(&eu, &key, &old_material).await);
    assert_eq!(keys::material(&us, &key).await, old_material);
    reports(&plugin, &new).await;
    let after = plugin.encrypt(SEED).await.unwrap();
    assert_eq!([&after.key_id, &plugin.status().await.unwrap()], [&new; 2]);
    assert_eq!(plugin.decrypt(&after).await.unwrap(), SEED);
    let relabelled = EncryptResponse { key_id: new.clone(), ..before.clone() };
    fails(plugin.decrypt(&relabelled).await, Code::InvalidArgument, "other key material");

    // A plugin without a state file finds the newer material too.
    reports(&Plugin::start(&arguments).await, &new).await;

    // After a restart, only the state file shows that the remaining Region is behind.
    cluster.chaos(&["kill", EU]).await;
    plugin.restart(&arguments).await;
    fails(plugin.status().await, Code::Unavailable, "us-east-1: it has not activated key material");
    fails(plugin.encrypt(SEED).await, Code::Unavailable, "us-east-1: it has not activated key material");
    assert_eq!(plugin.decrypt(&before).await.unwrap(), SEED);
    assert_eq!((plugin.get("/readyz").await.0, plugin.get("/healthz").await.0), (503, 200));

    cluster.chaos(&["heal"]).await;
    reports(&plugin, &new).await;
    assert_eq!(plugin.decrypt(&after).await.unwrap(), SEED);
    eventually("the plugin is ready", || async { (plugin.get("/readyz").await.0 == 200).then_some(()) }).await;
    check_metrics(&plugin.get("/metrics").await.1);
    assert!(!plugin.log().contains(std::str::from_utf8(SEED).unwrap()));
}

fn check_metrics(metrics: &str) {
    for series in [
        r#"region_usable{region="us-east-1"} 1"#,
        r#"region_usable{region="eu-west-1"} 0"#,
        r#"requests_total{method="Encrypt",outcome="error"} 1"#,
        r#"requests_total{method="Decrypt",outcome="ok"} 2"#,
        "key_material_version 2",
    ] {
        assert!(metrics.contains(&format!("meridian_kubernetes_{series}\n")), "{series} is not in {metrics}");
    }
    let served = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE meridian_kubernetes_")?.split_once(' '));
    let described = PAGE.lines().filter_map(|line| line.strip_prefix("| `meridian_kubernetes_")?.split_once('`'));
    assert_eq!(
        served.map(|it| it.0).collect::<BTreeSet<_>>(),
        described.map(|it| it.0).collect(),
        "docs/integrations.md"
    );
}

/// Gives the user `kubernetes` these actions, for the plugin's encryption context only.
async fn allow(cluster: &Installed, actions: &[&str]) {
    let condition = json!({ "StringEquals": { "kms:EncryptionContext:purpose": "kubernetes-kms-v2" } });
    let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": "*", "Condition": condition });
    let file = cluster.directory().join("policy.json");
    std::fs::write(&file, json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()).unwrap();
    let put = ["identity", "policy", "put", "kubernetes", "secrets", "--document", file.to_str().unwrap()];
    drop(cluster.cli(&put).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_principal_of_an_installed_cluster_changes_its_key_and_outlasts_an_outage() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let (kms, directory) = (cluster.kms(US), cluster.directory().display().to_string());
    let (file, principal) = (format!("{directory}/cluster.toml"), format!("{directory}/principal-kubernetes.pem"));
    let issue = || drop(cli::run(&["certificates", "principal", &directory, "kubernetes"]).done());
    issue();
    let uri = "spiffe://installed/principal/kubernetes";
    drop(cluster.cli(&["identity", "user", "create", "kubernetes", "--certificate", uri]).await.done());
    allow(&cluster, &["kms:Encrypt"]).await;
    let (first, second) = (keys::create(&kms).await, keys::create(&kms).await);
    let access = ["--cluster", &file, "--principal", &principal];
    let mut plugin = Plugin::start(&[&access[..], &["--key", &first]].concat()).await;
    assert_eq!(plugin.socket().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    check_refused_starts(&plugin, &access, &first);

    // What the plugin could not decrypt, it does not encrypt.
    eventually("the missing permission is named", || async {
        plugin.encrypt(SEED).await.unwrap_err().message().contains("kms:Decrypt").then_some(())
    })
    .await;
    allow(&cluster, &["kms:Encrypt", "kms:Decrypt"]).await;
    reports(&plugin, &format!("{first}/{}", keys::material(&kms, &first).await)).await;
    reports(&plugin, &format!("{first}/{}", keys::rotate(&kms, &first).await)).await;
    let earlier = plugin.encrypt(SEED).await.unwrap();

    // The encryption context separates Secrets from other uses of the key, in both directions.
    refused(kms.decrypt().ciphertext_blob(blob(&earlier.ciphertext)).send().await)
        .is_code("InvalidCiphertextException");
    let foreign = EncryptResponse { ciphertext: keys::encrypt(&kms, &first, SEED).await, ..earlier.clone() };
    fails(plugin.decrypt(&foreign).await, Code::InvalidArgument, "us-east-1: InvalidCiphertextException");
    fails(plugin.encrypt(&[0; 513]).await, Code::InvalidArgument, "has 513 bytes, and must have 1 to 512");
    let malformed = EncryptResponse { key_id: first.clone(), ..earlier.clone() };
    fails(plugin.decrypt(&malformed).await, Code::InvalidArgument, "does not have the form");

    plugin.restart(&[&access[..], &["--key", &second]].concat()).await;
    fails(plugin.decrypt(&earlier).await, Code::FailedPrecondition, "--decrypt-key");
    plugin.restart(&[&access[..], &["--key", &second, "--decrypt-key", &first]].concat()).await;
    assert_eq!(plugin.decrypt(&earlier).await.unwrap(), SEED);
    let key_id = format!("{second}/{}", keys::material(&kms, &second).await);
    assert_eq!(plugin.encrypt(SEED).await.unwrap().key_id, key_id);

    // After the outage, only the new certificate is accepted.
    drop(cluster.cli(&["certificates", "revoke", &principal, "--yes"]).await.done());
    cluster.kill(US);
    fails(plugin.status().await, Code::Unavailable, "us-east-1: ");
    fails(plugin.decrypt(&earlier).await, Code::Unavailable, "us-east-1: ");
    for revoked in [principal.clone(), principal.replace(".pem", "-key.pem")] {
        std::fs::remove_file(revoked).unwrap();
    }
    issue();
    plugin.reload();
    cluster.start_again(US).await;
    reports(&plugin, &key_id).await;

    assert!(plugin.end(Signal::TERM).unwrap().success());
    assert!(!plugin.socket().exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_key_gets_a_new_key_id_and_a_plugin_without_its_socket_ends() {
    let cluster = Cluster::start();
    let (kms, port) = (cluster.direct(US), cluster.base().to_string());
    let (a, b) = (keys::create(&kms).await, keys::create(&kms).await);
    let with = |key, other| ["--port", &port, "--region", US, "--key", key, "--decrypt-key", other];
    let mut plugin = Plugin::start(&with(&a, &b)).await;
    let first = plugin.encrypt(SEED).await.unwrap();
    plugin.restart(&with(&b, &a)).await;
    assert!(plugin.status().await.unwrap().starts_with(&b));
    plugin.restart(&with(&a, &b)).await;
    let again = plugin.encrypt(SEED).await.unwrap();
    assert_eq!([&again.key_id, &plugin.status().await.unwrap()], [&format!("{}/1", first.key_id); 2]);

    std::fs::remove_file(plugin.socket()).unwrap();
    assert_eq!(plugin.ended().code(), Some(1));
    assert!(plugin.log().contains("was removed or replaced"));
    plugin.restart(&with(&a, &b)).await;
    assert_eq!(plugin.status().await.unwrap(), again.key_id);
    assert_eq!([plugin.decrypt(&first).await.unwrap(), plugin.decrypt(&again).await.unwrap()], [SEED; 2]);
}

fn check_refused_starts(running: &Plugin, access: &[&str], key: &str) {
    let (socket, file) = (running.socket().display().to_string(), access[1]);
    for (arguments, code, text) in [
        ([access, &["--socket", &socket, "--key", key]].concat(), 1, "another process listens there"),
        ([access, &["--socket", file, "--key", key]].concat(), 1, "is not a socket"),
        ([access, &["--socket", "@kms", "--key", key]].concat(), 2, "abstract socket"),
        ([access, &["--socket", &socket, "--key", "alias/a"]].concat(), 2, "an alias can mean another key"),
        ([access, &["--socket", &socket, "--key", key, "--region", EU]].concat(), 2, "has no Region eu-west-1"),
        (vec!["--cluster", file, "--socket", &socket, "--key", key], 64, "is not that of a principal"),
    ] {
        let answer = cli::run(&[&["kubernetes-plugin"], &arguments[..]].concat());
        assert!(answer.code == code && answer.stderr.contains(text), "{arguments:?}: {answer:?}");
    }
}
