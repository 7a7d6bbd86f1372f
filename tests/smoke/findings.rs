//! How a script tells a finding from an error, as docs/compatibility.md states it. Both can exit with code 1, but only
//! a finding prints a JSON document.

use meridian_tests::cli::{self, Answer};
use meridian_tests::{Cluster, EU, US, eventually, keys};
use serde_json::Value;

fn finding(answer: &Answer) -> Value {
    assert_eq!(answer.code, 1, "{answer:?}");
    answer.json()
}

fn is_error(answer: &Answer) {
    assert!(answer.code == 1 && answer.stdout.is_empty() && !answer.stderr.is_empty(), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_of_a_cluster_prints_a_document_for_a_finding_and_none_for_an_error() {
    let cluster = Cluster::start();
    let run = |line: &str| cluster.cli(&Vec::from_iter(line.split(' ').chain(["--output", "json"])));
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().to_str().unwrap();

    let [us, eu] = [US, EU].map(|region| cluster.direct(region));
    let shared = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &shared).await;
    us.create_alias().alias_name("alias/only-here").target_key_id(&shared).send().await.unwrap();
    assert_eq!(finding(&run("keys diff"))[0]["differences"][0]["value"], "alias/only-here");
    is_error(&run("keys diff alias/unknown"));
    let timer = format!("{folder}/timer");
    drop(cluster.cli(&["operator", "create", "timer", "--permission", "backup", "--out", &timer]).done());
    for command in ["keys diff", "keys list --unused-for 1d"] {
        let line = format!("{command} --cluster {timer} --output json");
        is_error(&cli::run(&Vec::from_iter(line.split(' '))));
    }

    let reversed = run("audit search --from 1h --to 2h");
    assert!(reversed.code == 2 && reversed.stderr.contains("--from is after --to"), "{reversed:?}");

    keys::encrypt(&us, &keys::create(&us).await, b"x").await;
    eventually("the forecast has the use that stops", || async {
        let forecast = finding(&run("readiness --without us-east-1"));
        (forecast["uses"][0]["verdict"] == "stops").then_some(())
    })
    .await;
    is_error(&run("readiness --without us-east-9"));

    std::fs::write(directory.path().join("rules.toml"), "[[rule]]\nname = 'eu'\nallow = ['eu-west-1']").unwrap();
    assert_eq!(finding(&run(&format!("residency check {folder}/rules.toml")))["violations"][0]["region"], US);

    let drill = format!("drill region-loss --key {shared} --from {US} --to {EU} --yes --measure 1s --no-rotation");
    assert_eq!(finding(&run(&format!("{drill} --within 1ms --report {folder}/drill")))["passed"], false);
    is_error(&run("drill rotation --key alias/unknown --yes"));

    // These two verify a signature. They print nothing for a file that they do not accept.
    drop(run(&format!("drill verify {folder}/drill")).done());
    std::fs::write(directory.path().join("drill/drill.html"), "altered").unwrap();
    is_error(&run(&format!("drill verify {folder}/drill")));

    let report = run(&format!("residency report {shared}")).done().stdout;
    std::fs::write(directory.path().join("report.json"), report.replace("\"from_index\": ", "\"from_index\": 1"))
        .unwrap();
    is_error(&run(&format!("residency verify {folder}/report.json")));

    cluster.chaos(&["kill", EU]).await;
    let status = run("status");
    assert!(status.code == 69 && status.json().is_object(), "{status:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_audit_log_is_a_finding() {
    let mut cluster = Cluster::start();
    keys::create(&cluster.direct(US)).await;
    cluster.stop();

    for entry in std::fs::read_dir(cluster.region_dir(US).join("data/audit")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "jsonl") {
            let text = std::fs::read_to_string(&path).unwrap();
            std::fs::write(&path, text.replace("CreateKey", "CreateKex")).unwrap();
        }
    }

    let data_dir = cluster.data_dir();
    let run = |command| cli::run(&["audit", command, "--data-dir", data_dir.to_str().unwrap(), "--output", "json"]);
    assert!(finding(&run("verify")).as_array().unwrap().iter().any(|log| log["findings_total"].as_u64() > Some(0)));
    assert_eq!(finding(&run("reconcile"))["clean"], false);
}

#[test]
fn a_verdict_is_a_finding_and_a_busy_port_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("mine.toml");
    std::fs::write(&file, "after = '1s'\nstep = [{at = '0s', fault = 'throttle', for = '1s'}]").unwrap();
    let start = ["chaos", "run", file.to_str().unwrap(), "--regions", US, "--output", "json"];
    let program = ["--", "sh", "-c", "echo not JSON; sleep 1; exit 3"];

    let report = finding(&cli::run(&[&start[..], &program].concat()));
    assert_eq!(report["verdict"], "Failed");

    let taken = std::net::TcpListener::bind(("127.0.0.1", meridian_tests::ports::free_base())).unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    is_error(&cli::run(&[&start[..], &["--port", &port], &program].concat()));
}
