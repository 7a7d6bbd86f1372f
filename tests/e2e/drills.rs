//! `meridian drill` on a development cluster, with its report.

use crate::operators::{does, is_refused, run, with_principal};
use meridian_tests::installed::Installed;
use meridian_tests::{AP, Cluster, EU, US, eventually, keys};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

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
async fn a_leader_to_which_no_region_can_connect_is_practised() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let leader = cluster.leader().await;
    if leader != US {
        drop(cluster.cli_async(&["promote", &key_id, "--to", &leader, "--yes"]).await.done());
    }

    let to = if leader == EU { AP } else { EU };
    let drill = ["drill", "region-loss", "--key", &key_id, "--from", &leader, "--to", to, "--cut", "block"];
    let more = ["--measure", "1s", "--within", "1m", "--output", "json"];
    let report = cluster.cli_async(&[&drill[..], &more].concat()).await.done().json();
    assert!(report["passed"] == true && is_kept(&report), "{report}");
    assert!(report["steps"].to_string().contains("accepts no connection from another Region"), "{report}");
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
    assert_eq!((&report["operator"], &report["not_tried"]), (&json!("operator"), &json!([])));
    assert!(regions.iter().all(|region| region["aws_api"]["calls"].as_u64() > Some(0)), "{report}");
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
    let sentence = "failed check: Another Region takes over within 1 ms. It took ";
    assert_eq!(answer.stderr.matches("failed check").count(), 1, "{answer:?}");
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
    let count = ["audit", "search", "--region", AP, "--limit", "100000", "--output", "json"];
    let records = cluster.cli_async(&count).await.done().json().as_array().unwrap().len();
    let answer = cluster.cli_async(&restore).await.done();
    let announced =
        answer.stderr.split_once("and with it ").unwrap().1.split_once(" records of its audit log").unwrap().0;
    let announced: usize = announced.replace(',', "").parse().unwrap();
    assert!((records..records + 100).contains(&announced), "{records}: {answer:?}");
    let report = answer.json();
    let note = report["notes"][0].as_str().unwrap();
    assert!(
        is_kept(&report) && note.ends_with("has its 2 single-Region keys as before, and decrypts with 2."),
        "{report}"
    );
    assert_eq!(keys::decrypt(&cluster.direct(AP), &ciphertext).await, b"single");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_report_of_a_frozen_region_names_what_stopped() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let single = keys::create(&cluster.direct(US)).await;
    cluster.direct(US).create_alias().alias_name("alias/cache").target_key_id(&single).send().await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("drill.json"), "earlier").unwrap();
    let drill =
        ["drill", "region-loss", "--key", &key_id, "--from", US, "--to", EU, "--measure", "1s", "--no-rotation"];
    // A busy machine can miss the drill's times, so only the report counts.
    let more = ["--cut", "pause", "--hold", "8s", "--output", "json", "--report", directory.path().to_str().unwrap()];
    let report = cluster.cli_async(&[&drill[..], &more].concat()).await.json();
    let (impact, outage) = (&report["impact"], &report["outage"]);
    assert!(outage["to_ms"].as_u64().unwrap() - outage["from_ms"].as_u64().unwrap() >= 8_000, "{outage}");
    assert_eq!(impact["has_stopped"], true);
    assert_eq!(impact["keys"], json!([{ "key_id": single, "multi_region": false, "aliases": ["alias/cache"] }]));
    assert_eq!(impact["aliases"], json!([{ "name": "alias/drilled", "key_id": key_id }]));
    // The drill calls as the user who has set all this up, which does not make an application of that user.
    assert_eq!(impact["applications"]["rows"], json!([]));
    assert_eq!(report["not_tried"][0]["promise"], "The key rotates without the lost Region");
    assert_eq!(std::fs::read_to_string(directory.path().join("earlier-1/drill.json")).unwrap(), "earlier");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_on_an_installation_checks_everything_before_it_asks() {
    let mut cluster = Installed::make(&[US, EU, AP], &[]);
    with_principal(&cluster);
    cluster.serve_http();
    cluster.start_all().await;
    let key = keys::create_primary(&cluster.kms(US)).await;
    keys::replicate(&cluster.kms(US), &cluster.kms(EU), &key).await;
    let common = format!("--key {key} --measure 1s --callers 1 --principal principal-app.pem");
    let loss = format!("drill region-loss --from {US} --to {EU} {common}");
    is_refused(&cluster, ".", &loss, "add --yes");
    is_refused(&cluster, ".", &format!("{loss} --report cluster.toml/a"), "cannot write to");
    let no_kms = format!("{loss} --endpoint {EU}=http://{}", cluster.operations(EU));
    is_refused(&cluster, ".", &no_kms, "applications could not use it");

    // A busy machine can miss the drill's times, so only the report counts.
    let output = run(&cluster, ".", &format!("drill rotation {common} --report done")).1;
    let report = std::fs::read_to_string(cluster.directory().join("done/drill.json")).expect(&output);
    let report: Value = serde_json::from_str(&report).unwrap();
    assert!(report["regions"][1]["endpoint_checks"]["calls"].as_u64() > Some(0), "{report}");
    assert!(report["not_tried"][0]["promise"].as_str().unwrap().ends_with("through its AWS API"), "{report}");
    assert!(!does(&cluster, ".", "drill verify done").contains("every check"));

    let statement = |effect, action| json!({ "Effect": effect, "Principal": "*", "Action": action, "Resource": "*" });
    let policy = json!({ "Statement": [statement("Allow", "kms:*"), statement("Deny", "kms:RotateKeyOnDemand")] });
    cluster.kms(EU).put_key_policy().key_id(&key).policy(policy.to_string()).send().await.unwrap();
    is_refused(&cluster, ".", &loss, &format!("lacks kms:RotateKeyOnDemand in {EU}"));

    // On loopback, no application on another machine reaches the Region.
    cluster.kill(AP);
    let (file, api) = (cluster.directory().join(AP).join("node.toml"), cluster.api(AP));
    let address = api.as_str();
    let on_loopback = format!("127.0.0.1:{}", address.rsplit_once(':').unwrap().1);
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(address, &on_loopback)).unwrap();
    cluster.start_again(AP).await;
    eventually("the drill names the endpoint", || async {
        run(&cluster, ".", &loss)
            .1
            .contains(&format!("the AWS API of {AP} at http://{address} does not answer"))
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_with_the_former_disk_is_signed_as_no_restore() {
    let folder = meridian_tests::backup_folder::BackupFolder::create();
    let mut cluster = crate::backup_folder::start(&meridian_tests::REGIONS, &folder, "").await;
    keys::create(&cluster.kms(AP)).await;
    cluster.until_settled().await;

    let mut command = std::process::Command::new(meridian_tests::binary::meridian());
    command.args(["drill", "restore", "--region", AP, "--measure", "0s", "--yes", "--output", "json", "--cluster"]);
    command.arg(cluster.directory()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut drill = command.spawn().unwrap();
    for line in BufReader::new(drill.stderr.take().unwrap()).lines().map(Result::unwrap) {
        if line.starts_with("Cut ") {
            cluster.kill(AP);
        } else if line.starts_with("Bring ") {
            cluster.start_again(AP).await;
        }
        if line.contains("has not recovered") {
            break;
        }
    }

    let output = drill.wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &report["passed"]), (Some(1), &json!(false)), "{report}");
    let kept = report["promises"].as_array().unwrap().iter().filter(|promise| promise["kept"] == true);
    let kept: String = kept.map(Value::to_string).collect();
    assert!(!kept.contains("restored") && !report["steps"].to_string().contains("disk"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advice_names_its_cluster_and_the_plan_what_stays_behind() {
    let cluster = Cluster::start();
    let key_id = key_everywhere(&cluster).await;
    let single = keys::create(&cluster.direct(US)).await;
    cluster.direct(US).create_alias().alias_name("alias/cache").target_key_id(&single).send().await.unwrap();
    let file = cluster_file(&cluster);
    let plan = eventually("the plan has the names", || async {
        let plan = cluster.cli_async(&["promote", "--from", US, "--plan"]).await.stdout;
        plan.contains(&format!("Stays behind single-Region keys, 1: {single} (alias/cache)")).then_some(plan)
    })
    .await;
    assert!(plan.starts_with("Cluster      dev-") && plan.contains(&format!("{key_id} (alias/drilled)")), "{plan}");
    assert!(plan.contains("the new primary Region lacks, 1: alias/drilled"), "{plan}");

    cluster.chaos(&["kill", US]).await;
    let advice = eventually("status advises a promotion", || async {
        let status = meridian_tests::cli::run(&["status", "--cluster", &file]).stdout;
        Some(format!("promote --from{}", status.split_once("meridian promote --from")?.1.lines().next()?))
    })
    .await;
    assert_eq!(advice, format!("promote --from {US} --cluster {file}"));
    let pasted: Vec<&str> = advice.split(' ').chain(["--yes"]).collect();
    eventually("the pasted advice moves the key", || async {
        meridian_tests::cli::run(&pasted).stdout.contains("The primary Region of 1 key has moved").then_some(())
    })
    .await;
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
