//! The certificate of a replaced, removed or lost node is revoked, and that node still learns of its end.

use kms_proto::peer::v1::peer_client::PeerClient;
use kms_proto::peer::v1::{ProbeRequest, ReadIndexRequest};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::{AP, EU, REGIONS, US, cli, eventually};
use std::fs;
use std::path::{Path, PathBuf};

const NEW: &str = "sa-east-1";

/// Copies the certificate and key of a Region's directory to a new one.
fn keep(cluster: &Installed, region: &str, name: &str) -> PathBuf {
    let copy = cluster.directory().join(name);
    fs::create_dir(&copy).unwrap();
    copy_certificate(&cluster.directory().join(region), &copy);
    copy
}

fn copy_certificate(from: &Path, to: &Path) {
    for file in ["node.pem", "node-key.pem"] {
        fs::copy(from.join(file), to.join(file)).unwrap();
    }
}

fn renew(cluster: &Installed, region: &str) {
    drop(cli::run(&["certificates", "renew", cluster.directory().to_str().unwrap(), region]).done());
}

/// Calls the peer service of us-east-1 with a directory's certificate, and returns whether it is refused as revoked.
async fn is_revoked(cluster: &Installed, directory: &Path) -> bool {
    let identity = Identity::named(directory, "node");
    let channel = connect(&cluster.grpc(US), US, &cluster.authority(), Some(&identity)).await.unwrap();
    let answer = PeerClient::new(channel).read_index(ReadIndexRequest::default()).await;
    answer.is_err_and(|status| status.message().ends_with("is revoked"))
}

async fn until_revoked(cluster: &Installed, directory: &Path) {
    eventually("the certificate is revoked", || async { is_revoked(cluster, directory).await.then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_machine_loses_every_certificate_and_stops_when_it_returns() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let first = keep(&cluster, EU, "first");
    assert!(cluster.stop(EU).success());
    renew(&cluster, EU);
    cluster.start_again(EU).await;
    cluster.until_settled().await;
    cluster.kill(EU);
    // The directory has neither certificate that the node has used.
    let used = keep(&cluster, EU, "used");
    renew(&cluster, EU);
    let never_installed = keep(&cluster, EU, "never-installed");

    let out = cluster.directory().join("new");
    let replace = ["region", "replace", EU, "--yes", "--no-wait", "--out", out.to_str().unwrap()];
    drop(cluster.cli(&replace).await.done());
    for former in [&first, &used, &never_installed] {
        until_revoked(&cluster, former).await;
    }
    drop(cluster.cli(&replace).await.done());
    assert!(!is_revoked(&cluster, &out.join(EU)).await, "a repetition keeps the new certificate");

    let identity = Identity::named(&used, "node");
    let channel = connect(&cluster.grpc(US), US, &cluster.authority(), Some(&identity)).await.unwrap();
    let mut peer = PeerClient::new(channel);
    let as_new_node = peer.probe(ProbeRequest { node_id: 4, ..ProbeRequest::default() }).await;
    assert!(as_new_node.unwrap_err().message().ends_with("is revoked"));

    let mut as_former_node = tonic::Request::new(ProbeRequest { node_id: 2, ..ProbeRequest::default() });
    as_former_node.metadata_mut().insert("meridian-founding", "empty".parse().unwrap());
    let notice = peer.probe(as_former_node).await.unwrap().into_inner();
    assert!(notice.format_level >= 12, "a former node must not take its peers for outdated ones: {notice:?}");

    copy_certificate(&used, &cluster.directory().join(EU));
    cluster.start_without_waiting(EU);
    assert_eq!(cluster.ended(EU).code(), Some(64), "{}", cluster.log(EU));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_destroys_its_keys_and_its_certificate_ends() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let (of_eu, of_ap) = (keep(&cluster, EU, "of-eu"), keep(&cluster, AP, "of-ap"));
    // Another member's certificate in the directory is not the removed node's.
    copy_certificate(&of_eu, &cluster.directory().join(AP));
    let removed = cluster.cli(&["region", "remove", AP, "--yes"]).await.done();
    assert!(removed.stdout.contains("has destroyed the keys"), "{removed:?}");
    assert_eq!(cluster.ended(AP).code(), Some(64));
    until_revoked(&cluster, &of_ap).await;
    assert!(!is_revoked(&cluster, &of_eu).await);

    // The removal is not repeated, so the Region's return revokes the certificate.
    cluster.add(AP).await;
    drop(cluster.cli(&["region", "remove", EU, "--yes", "--no-wait"]).await.done());
    assert_eq!(cluster.ended(EU).code(), Some(64));
    let warns = || async { cluster.cli(&["status"]).await.stderr.contains("certificate is still valid").then_some(()) };
    eventually("status names the certificate", warns).await;
    cluster.add(EU).await;
    until_revoked(&cluster, &of_eu).await;
    cluster.until_settled().await;
    assert_eq!(cluster.cli(&["status"]).await.done().stderr, "");

    // A node that never ran has only the certificate in its directory.
    drop(cluster.cli(&["region", "add", &format!("{NEW}=127.0.0.20"), "--no-wait"]).await.done());
    let unused = keep(&cluster, NEW, "unused");
    drop(cluster.cli(&["region", "add", &format!("{NEW}=127.0.0.21"), "--no-wait"]).await.done());
    until_revoked(&cluster, &unused).await;
    assert!(!is_revoked(&cluster, &cluster.directory().join(NEW)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_stays_valid_while_the_cluster_needs_its_vote() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let former = keep(&cluster, EU, "former");
    cluster.kill(AP);
    cluster.done(US, "CreateKey", &serde_json::json!({ "MultiRegion": true })).await;

    let replace = ["region", "replace", &format!("{EU}=127.0.0.20"), "--yes", "--no-wait"];
    let first = cluster.cli(&replace).await.done();
    // The reason depends on the leader: if the former node leads, no Region confirms the members now.
    assert!(first.stderr.contains("is still valid") && first.stderr.contains("certificates revoke"), "{first:?}");
    assert!(!is_revoked(&cluster, &former).await);

    cluster.start_again(AP).await;
    assert_eq!(cluster.ended(EU).code(), Some(64));
    drop(cluster.cli(&replace).await.done());
    until_revoked(&cluster, &former).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_revokes_the_certificates_of_the_lost_nodes() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    // The survivor has every earlier entry once it has applied this one.
    cluster.done(US, "CreateKey", &serde_json::json!({ "MultiRegion": true })).await;
    cluster.kill(EU);
    cluster.kill(AP);
    let hash = eventually("the majority counts as lost", || async {
        let plan = cluster.cli(&["recover", "plan", "--output", "json"]).await;
        if plan.code == 0 { plan.json()["plan"].as_str().map(str::to_owned) } else { None }
    })
    .await;
    drop(cluster.cli(&["recover", "apply", "--plan", &hash, "--yes"]).await.done());

    for lost in [EU, AP] {
        until_revoked(&cluster, &cluster.directory().join(lost)).await;
    }
    cluster.start_without_waiting(EU);
    assert_eq!(cluster.ended(EU).code(), Some(64));
}
