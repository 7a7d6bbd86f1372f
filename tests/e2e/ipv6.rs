//! Listeners on IPv6: `init` writes them for an IPv6 address, and their IPv4 clients are recorded as IPv4.

use meridian_tests::installed::Installed;
use meridian_tests::{US, cli};
use serde_json::json;

#[test]
fn a_region_with_an_ipv6_address_listens_on_ipv6() {
    let out = tempfile::tempdir().unwrap();
    let init = ["init", "--cluster-id", "six", "--account", "111122223333", "--out", out.path().to_str().unwrap()];
    drop(
        cli::run(&[&init[..], &["--region", "us-east-1=[fd00::1]", "--region", "eu-west-1=10.0.0.1"]].concat()).done(),
    );
    for (region, any) in [("us-east-1", "[::]"), ("eu-west-1", "0.0.0.0")] {
        let text = std::fs::read_to_string(out.path().join(region).join("node.toml")).unwrap();
        for part in [format!("listen = \"{any}:8710\""), format!("listen = \"{any}:8720\""), "[fd00::1]:8720".into()] {
            assert!(text.contains(&part), "{part}: {text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ipv4_clients_of_ipv6_listeners_are_recorded_as_ipv4() {
    let mut cluster = Installed::make(&[US], &[]);
    let file = cluster.directory().join(US).join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let mapped = text.replace("listen = \"127.0.0.2:", "listen = \"[::ffff:127.0.0.2]:");
    assert_ne!(mapped, text);
    std::fs::write(&file, mapped).unwrap();
    cluster.start_all().await;
    drop(cluster.done(US, "ListKeys", &json!({})).await);
    drop(cluster.cli(&["identity", "user", "create", "ada"]).await.done());
    for operation in ["ListKeys", "CreateUser"] {
        let found = cluster.cli(&["audit", "search", "--operation", operation, "--output", "json"]).await.done().stdout;
        assert!(found.contains("\"127.0.0.") && !found.contains("::ffff"), "{found}");
    }
}
