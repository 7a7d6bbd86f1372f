//! `region replace` and `region add` on a cluster from `meridian init`: settings, plans and repeated commands.

use crate::self_restore::import_mac_key;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, US, binary, eventually, keys};
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

const NEW: &str = "sa-east-1";
const RECIPIENTS: &str = "\n[backup]\nrecipients = [\"any\"]\n";

fn node_toml(cluster: &Installed, region: &str) -> String {
    std::fs::read_to_string(cluster.directory().join(region).join("node.toml")).unwrap()
}

/// Returns the member that serves a Region.
async fn member(cluster: &Installed, region: &str) -> Value {
    let listed = cluster.cli(&["region", "list", "--output", "json"]).await.done().json();
    let serves = |member: &&Value| member["region"] == region && member["standing"] != "removed";
    listed["members"].as_array().unwrap().iter().find(serves).unwrap().clone()
}

async fn differing_settings(cluster: &Installed) -> Value {
    let healthy = || async { Some(cluster.cli(&["status", "--output", "json"]).await).filter(|it| it.code == 0) };
    eventually("all Regions answer", healthy).await.json()["differing_settings"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_get_the_settings_and_a_repeated_command_acts_once() {
    let mut cluster = Installed::make(&[US, EU, AP], &[]);
    let originals = [US, EU, AP].map(|region| (region, node_toml(&cluster, region)));
    for region in [US, AP] {
        cluster.configure(region, RECIPIENTS);
    }
    cluster.start_all().await;
    assert_eq!(differing_settings(&cluster).await, json!({ "backup.recipients": { "any": [US, AP], "none": [EU] } }));
    // As when the files were edited on the machines only.
    for (region, text) in originals {
        std::fs::write(cluster.directory().join(region).join("node.toml"), text).unwrap();
    }

    cluster.kill(EU);
    std::fs::remove_dir_all(cluster.data_dir(EU)).unwrap();
    let replace = ["region", "replace", EU, "--yes"];
    let root_key = || std::fs::read(cluster.directory().join(EU).join("root.key")).unwrap();
    let former_root_key = root_key();
    let first = cluster.cli(&[&replace[..], &["--no-wait"]].concat()).await.done();
    assert!(first.stderr.contains("unknown, the Region does not answer"), "{first:?}");
    assert!(root_key() == former_root_key, "the Region keeps its root key");
    cluster.start_again(EU).await;
    drop(cluster.cli(&replace).await.done());
    assert_eq!(differing_settings(&cluster).await, json!({}));

    let created = cluster.done(EU, "CreateKey", &json!({})).await;
    let plan = cluster.cli(&["region", "replace", EU, "--node", "4", "--plan", "--output", "json"]).await.done().json();
    assert_eq!(
        (&plan["replaces"], &plan["single_region_keys"]),
        (&json!(4), &json!([created["KeyMetadata"]["KeyId"]]))
    );
    drop(cluster.cli(&replace).await.done());
    cluster.kill(EU);
    let silent = cluster.cli(&[&replace[..], &["--no-wait"]].concat()).await.done();
    assert!(silent.stderr.contains("--node 4"), "{silent:?}");
    assert_eq!(member(&cluster, EU).await["node_id"], 4);

    // The node never starts, so its address and ports can be corrected.
    for (host, port) in [("127.0.0.8", "1"), ("127.0.0.9", "1"), ("127.0.0.9", "2")] {
        let (place, grpc) = (format!("{NEW}={host}"), cluster.grpc(US));
        let grpc_port = grpc.rsplit_once(':').unwrap().1;
        drop(
            cluster
                .cli(&["region", "add", &place, "--grpc-port", grpc_port, "--api-port", port, "--no-wait"])
                .await
                .done(),
        );
        let text = node_toml(&cluster, NEW);
        assert!(text.contains(RECIPIENTS) && text.contains(&format!("\"{host}:{port}\"")), "{text}");
        assert!(text.contains(&format!("\"{host}:{grpc_port}\"")), "{text}");
    }
    assert!(node_toml(&cluster, NEW).contains("\nnode_id = 6\n"), "only another host needs another node");
    let moved = cluster.cli(&["region", "add", &format!("{AP}=127.0.0.9")]).await;
    assert!(moved.code == 1 && moved.stderr.contains("region replace"), "{moved:?}");
}

/// Runs `region replace` at a terminal, and agrees to its plan after `meanwhile`. Returns what the command prints then.
async fn replace_after(cluster: &Installed, meanwhile: impl Future) -> String {
    let mut command = tokio::process::Command::new("python3");
    command.args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"]).arg(binary::meridian());
    command.args(["region", "replace", EU, "--node", "2", "--no-wait"]).env("MERIDIAN_CLUSTER", cluster.directory());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next_line =
        async || tokio::time::timeout(Duration::from_secs(60), lines.next_line()).await.unwrap().unwrap();

    while !next_line().await.unwrap().contains("continue:") {}
    meanwhile.await;
    child.stdin.as_mut().unwrap().write_all(b"yes\n").await.unwrap();

    let mut printed = String::new();
    while let Some(line) = next_line().await {
        printed = printed + &line + " ";
    }
    printed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_may_lose_less_than_its_plan_but_not_more() {
    let mut cluster = Installed::make(&[US, EU, AP], &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let [us, eu] = [US, EU].map(|region| cluster.kms(region));
    let imported = eu.create_key().multi_region(true).origin("EXTERNAL".into());
    let imported = imported.key_spec("HMAC_256".into()).key_usage("GENERATE_VERIFY_MAC".into());
    let imported = imported.send().await.unwrap().key_metadata.unwrap().key_id;
    import_mac_key(&eu, &imported, [1; 32]).await;
    eu.replicate_key().key_id(&imported).replica_region(US).send().await.unwrap();
    keys::state_becomes(&us, &imported, &"PendingImport".into()).await;

    let grown = replace_after(&cluster, keys::create(&eu)).await;
    assert!(grown.contains("more keys would be lost"), "{grown}");
    assert_eq!(member(&cluster, EU).await["node_id"], 2);

    let shrunk = replace_after(&cluster, import_mac_key(&us, &imported, [1; 32])).await;
    eventually(&format!("the node is replaced: {shrunk}"), || async {
        let listed = cluster.cli(&["region", "list", "--output", "json"]).await.json();
        listed["members"].as_array()?.iter().any(|member| member["node_id"] == 4).then_some(())
    })
    .await;
}
