//! `meridian drill` on a development cluster, with its report.

use meridian_tests::{AP, Cluster, EU, US, eventually, keys};
use serde_json::Value;
use std::path::Path;

/// Creates a key in all three Regions, with an alias in the first one.
async fn key_everywhere(cluster: &Cluster) -> String {
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    keys::replicate(&us, &ap, &key_id).await;
    us.create_alias().alias_name("alias/drilled").target_key_id(&key_id).send().await.unwrap();
    key_id
}

fn is_kept(report: &Value) -> bool {
    report["promises"].as_array().unwrap().iter().all(|promise| promise["kept"] == true)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_region_is_practised_and_the_signed_report_cannot_be_changed() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let elsewhere = keys::create_primary(&cluster.direct(US)).await;
    keys::replicate(&cluster.direct(US), &cluster.direct(AP), &elsewhere).await;
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path().to_str().unwrap();
    let drill = ["drill", "region-loss", "--key", "alias/drilled", "--from", US, "--to", EU, "--measure", "1s"];
    let answer = cluster.cli_async(&[&drill[..], &["--report", directory, "--output", "json"]].concat()).await.done();
    let report = answer.json();
    assert!(report["passed"] == true && is_kept(&report), "{report}");
    assert_eq!(report["shared_changes"]["lost"], 0);
    assert!(report["ciphertexts"]["acknowledged"].as_u64().unwrap() > 10);
    assert!(report["times_ms"]["recovery"].as_u64().unwrap() >= report["times_ms"]["promotion"].as_u64().unwrap());
    let regions = report["regions"].as_array().unwrap();
    let stayed_up: Vec<bool> = regions.iter().map(|region| region["stayed_up"] == true).collect();
    assert_eq!(stayed_up, [false, true, true]);
    assert!(regions[0]["cryptography"]["failed"].as_u64().unwrap() > 0, "the lost Region was not called: {report}");
    for step in ["cut off", "promoted", "rotated", "healed", "converged"] {
        assert!(report["steps"].as_array().unwrap().iter().any(|found| found["name"] == step), "{step}: {report}");
    }
    let described = cluster.cli_async(&["keys", "describe", &key_id, "--output", "json"]).await.done().json();
    assert_eq!(described["key"]["primary_region"], EU);
    assert_eq!(described["rotation"]["on_demand_rotations"], 1);
    let users = cluster.cli_async(&["identity", "user", "list", "--output", "json"]).await.done();
    assert!(!users.stdout.contains("drill-"), "the drill left users: {users:?}");

    verified_offline(&cluster, directory).await;

    drop(cluster.cli_async(&["promote", &key_id, "--to", US, "--yes"]).await.done());
    let all = cluster.cli_async(&[&drill[..], &["--all-keys", "--no-rotation"]].concat()).await.done();
    assert!(format!("{all:?}").contains(&format!("Moved away from {US}: 2 keys")), "{all:?}");
    let returned = cluster.cli_async(&["promote", "--back-to", US, "--yes", "--output", "json"]).await.done().json();
    assert_eq!(returned["result"]["moved"], 2);
}

/// Checks that the signature covers both files of a report, and that the Region has recorded it.
async fn verified_offline(cluster: &Cluster, directory: &str) {
    let data_dir = cluster.data_dir();
    let verify = || {
        meridian_tests::cli::run(&[
            "drill",
            "verify",
            directory,
            "--data-dir",
            data_dir.to_str().unwrap(),
            "--output",
            "json",
        ])
    };
    let verified = verify().done().json();
    assert!(verified["drill"] == "region-loss" && verified["requester"] == "operator", "{verified}");
    let search = ["audit", "search", "--operation", "SignDrillReport", "--output", "json"];
    let records = cluster.cli_async(&search).await.done();
    assert!(records.stdout.contains(verified["request_id"].as_str().unwrap()), "{records:?}");

    for file in ["drill.json", "drill.html"] {
        let path = Path::new(directory).join(file);
        let original = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, original.replacen("kept", "Kept", 1)).unwrap();
        let refused = verify();
        assert_eq!(refused.code, 1, "{refused:?}");
        assert!(refused.stderr.contains(&format!("{file}: was changed")), "{refused:?}");
        std::fs::write(&path, original).unwrap();
    }
    drop(verify().done());
    let file = cluster_file(cluster);
    let remote = meridian_tests::cli::run(&["drill", "verify", directory, "--cluster", &file, "--output", "json"]);
    assert_eq!(remote.done().json(), verified);
    // Another cluster refuses the report as soon as it has written its own public keys.
    let other = Cluster::start();
    let refused = eventually("the other cluster has public keys", || async {
        let answer = other.cli_async(&["drill", "verify", directory]).await;
        (answer.code != 69).then_some(answer)
    })
    .await;
    assert!(refused.code == 1 && refused.stderr.contains("is of the cluster"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_promise_ends_a_drill_with_exit_code_1() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let drill =
        ["drill", "region-loss", "--key", &key_id, "--from", US, "--to", AP, "--no-rotation", "--measure", "0s"];
    let answer = cluster.cli_async(&[&drill[..], &["--within", "1ms"]].concat()).await;
    assert_eq!(answer.code, 1, "{answer:?}");
    let sentence = "broken promise: Another Region takes over within 1 ms. It took ";
    assert_eq!(answer.stderr.matches("broken promise").count(), 1, "{answer:?}");
    assert!(answer.stderr.contains(sentence), "{answer:?}");
    // The cluster is whole again all the same.
    drop(cluster.cli_async(&["status"]).await.done());

    for (arguments, reason) in [
        (["--from", EU, "--to", US], "the primary Region of"),
        (["--from", AP, "--to", "sa-east-1"], "there is no Region sa-east-1"),
        (["--from", AP, "--to", AP], "must be different"),
    ] {
        let refused = cluster.cli_async(&[&["drill", "region-loss", "--key", &key_id], &arguments[..]].concat()).await;
        assert_ne!(refused.code, 0, "{refused:?}");
        assert!(refused.stderr.contains(reason), "{reason}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_and_a_lost_disk_are_practised() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let rotation = ["drill", "rotation", "--key", &key_id, "--measure", "1s", "--output", "json"];
    let report = cluster.cli_async(&rotation).await.done().json();
    assert!(is_kept(&report) && report["times_ms"]["rotation"].as_u64().is_some(), "{report}");

    let single = keys::create(&cluster.direct(AP)).await;
    let ciphertext = keys::encrypt(&cluster.direct(AP), &single, b"single").await;
    let restore = ["drill", "restore", "--key", &key_id, "--region", AP, "--measure", "1s", "--output", "json"];
    let report = cluster.cli_async(&restore).await.done().json();
    let note = report["notes"][0].as_str().unwrap();
    assert!(is_kept(&report) && note.starts_with("2 single-Region keys") && note.contains("2 of them"), "{report}");
    assert_eq!(keys::decrypt(&cluster.direct(AP), &ciphertext).await, b"single");
}

/// Writes a cluster file for a development cluster, and returns its path.
fn cluster_file(cluster: &Cluster) -> String {
    let status = cluster.cli(&["status", "--output", "json"]).json();
    let mut text = format!("cluster_id = {}\n", status["regions"][0]["cluster_id"]);
    text += "ca = \"ca/ca.pem\"\ncert = \"operator.pem\"\nkey = \"operator-key.pem\"\n";
    for region in meridian_tests::REGIONS {
        text += &format!("[[endpoint]]\nregion = \"{region}\"\ngrpc = \"{}\"\n", cluster.grpc(region));
    }
    let file = cluster.data_dir().join("cluster.toml");
    std::fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}
