//! `meridian bench` sends real requests in every protocol, and reports as many as the node has answered.

use aws_sdk_kms::types::KeyState;
use meridian_tests::installed::Installed;
use meridian_tests::{Cluster, EU, US, cli, http1, keys};

const BRIEFLY: [&str; 7] = ["bench", "--duration", "600ms", "--connections", "2", "--output", "json"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_is_measured_in_every_protocol() {
    let cluster = Cluster::start();
    let all = ["--operation", "encrypt,decrypt,generate-data-key", "--protocol", "http1,http2,grpc", "--region", EU];
    let report = cluster.cli_async(&[&BRIEFLY[..], &all, &["--rate", "50"]].concat()).await.done().json();
    let comparisons = report.as_array().unwrap();
    assert_eq!(comparisons.len(), 9);
    for figures in comparisons.iter().flat_map(|it| [&it["node"], &it["floor"], &it["empty"]]) {
        assert!((1..=30).contains(&figures["requests"].as_u64().unwrap()), "{figures}");
        assert!(figures["cpu_us_per_request"].as_f64().unwrap() > 0.0, "{figures}");
    }
    // Each connection makes one more call before the measurement.
    let decrypts = comparisons.iter().filter(|it| it["operation"] == "Decrypt");
    let decrypts: u64 = decrypts.map(|it| it["node"]["requests"].as_u64().unwrap() + 2).sum();
    let metrics = String::from_utf8(http1::get(&cluster.operations(EU), "/metrics").await.body).unwrap();
    let counted = format!("meridian_region_key_uses_total{{region=\"{EU}\",class=\"decrypt\"}} {decrypts}\n");
    assert!(metrics.contains(&counted), "{counted}{metrics}");

    let eu = cluster.direct(EU);
    let key_id = eu.list_keys().send().await.unwrap().keys()[0].key_id.clone().unwrap();
    assert_eq!(keys::state(&eu, &key_id).await, Some(KeyState::PendingDeletion));
    let refused = cluster.cli_async(&["bench", "--region", EU, "--key", &key_id]).await;
    assert!(refused.code == 1 && refused.stderr.contains("KMSInvalidStateException"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_installed_node_is_measured_over_tls() {
    let cluster = Installed::start(&[US], &[]).await;
    let file = cluster.directory().join(US).join("node.toml");
    let bench = |more: &[&str]| cli::run(&[&BRIEFLY[..], &["--config", file.to_str().unwrap()], more].concat());
    let report = bench(&["--protocol", "http1,http2"]).done().json();
    assert!(report[1]["protocol"] == "HTTP/2" && report[1]["node"]["requests"].as_u64().unwrap() > 0, "{report}");
    let foreign = bench(&["--server-name", "other.example"]);
    assert!(foreign.code == 1 && foreign.stderr.contains("--server-name"), "{foreign:?}");
    let no_certificate = bench(&["--protocol", "grpc"]);
    assert!(no_certificate.code == 2 && no_certificate.stderr.contains("--principal"), "{no_certificate:?}");
}
