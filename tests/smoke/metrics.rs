//! Compares the metrics of a node, the agent and the Kubernetes plugin with their list in tests/interfaces.

#[path = "../interfaces/list.rs"]
mod list;

use meridian_tests::kubernetes_plugin::Plugin;
use meridian_tests::{AP, Cluster, ClusterOptions, EU, US, aws, binary, eventually, http1, keys, ports};
use serde_json::json;
use std::collections::BTreeSet;
use std::process::Stdio;

const LIST: &str = include_str!("../interfaces/metrics.txt");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_and_their_labels_are_those_of_their_list() {
    // The metrics about identity providers exist only with one. Any odd number of 2,048 bits passes for a modulus.
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys.json");
    let key = json!({"kty": "RSA", "kid": "one", "n": "_".repeat(341) + "w", "e": "AQAB"});
    std::fs::write(&file, json!({"keys": [key]}).to_string()).unwrap();
    let issuer = format!("https://issuer.example.com={}", file.display());
    let cluster = Cluster::start_with(ClusterOptions::with(&["--oidc-issuer", &issuer, "--identity-lease", "5s"]));

    let [us, eu] = [US, EU].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;

    let plugin = Plugin::start(&["--port", &cluster.base().to_string(), "--key", &key_id]).await;
    eventually("the plugin encrypts", || async { plugin.encrypt(b"x").await.ok() }).await;
    let mut scrapes = plugin.get("/metrics").await.1;
    scrapes += &of_agent(&cluster, &key_id).await;

    // Lost Regions give series to a lagging key, a rotation in progress, and the finding of an expired lease.
    cluster.chaos(&["kill", EU]).await;
    us.rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
    scrapes +=
        &until_series(&cluster, &["key_uses_total", "key_replication_lag_milliseconds", "key_rotation_stage_seconds"])
            .await;
    cluster.chaos(&["kill", AP]).await;
    scrapes += &until_series(&cluster, &["finding"]).await;

    list::compare("metrics.txt", &list::items(LIST), &items(&scrapes));
}

/// Returns a node's metrics as soon as these have a series.
async fn until_series(cluster: &Cluster, names: &[&str]) -> String {
    eventually(&format!("the node has series of {names:?}"), || async {
        let text = scrape(&cluster.operations(US)).await;
        names.iter().all(|name| text.contains(&format!("\nmeridian_{name}{{"))).then_some(text)
    })
    .await
}

/// Makes a call through an agent, and returns its metrics.
async fn of_agent(cluster: &Cluster, key_id: &str) -> String {
    let address = format!("127.0.0.1:{}", ports::free_base());
    // The agent ends with its program, and `cat` ends when this test drops the pipe.
    let mut agent = std::process::Command::new(binary::meridian())
        .args(["agent", "--listen", &address, "--endpoint", &format!("{US}=http://{}", cluster.api(US)), "--", "cat"])
        .env_clear()
        .envs([
            ("AWS_ACCESS_KEY_ID", aws::ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", aws::SECRET_KEY),
            ("PATH", "/usr/bin:/bin"),
        ])
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the agent listens", || async { tokio::net::TcpStream::connect(&address).await.ok() }).await;

    keys::encrypt(&aws::client(&format!("http://{address}"), US), key_id, b"x").await;
    let text = scrape(&address).await;
    agent.wait().unwrap();
    text
}

async fn scrape(address: &str) -> String {
    String::from_utf8(http1::get(address, "/metrics").await.body).unwrap()
}

/// Returns the type of each metric, and each label of its series.
fn items(scrapes: &str) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    let mut family = "";
    for line in scrapes.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            family = name;
            items.insert(format!("{name} {kind}"));
        } else if let Some((_, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let names = labels.split("\",").filter_map(|label| label.split_once("=\""));
            items.extend(names.map(|(label, _)| format!("{family} label {label}")));
        }
    }
    items
}
