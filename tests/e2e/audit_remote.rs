//! `audit verify` and `audit reconcile` with `--cluster`: the command finds what was done to the files of a running Region.

use crate::closed_days::write_former_days;
use kms_proto::cluster::v1::ReadAuditFileRequest;
use kms_proto::cluster::v1::audit_client::AuditClient;
use meridian_tests::cli::{self, Answer};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{self, Identity};
use meridian_tests::{EU, US, avoid_midnight, eventually};
use serde_json::{Value, json};
use std::path::Path;

const WITNESS: &str = "eu-north-1";

/// Runs a command of `audit` as an operator with the permission `read`.
fn audit(cluster: &Installed, line: &str) -> Answer {
    let directory = cluster.directory().join("auditor");
    let arguments = ["audit", "--cluster", directory.to_str().unwrap()].into_iter().chain(line.split(' '));
    cli::run(&arguments.collect::<Vec<_>>())
}

/// Returns the exit code of `verify`, and its report on the log with former days.
fn verify(cluster: &Installed, options: &str) -> (i32, Value) {
    let answer = audit(cluster, format!("verify --output json {options}").trim_end());
    (answer.code, answer.json()[0].take())
}

/// Changes the lines of a file until `check` has returned.
fn with_changed(file: &Path, change: impl FnOnce(&mut Vec<String>), check: impl FnOnce()) {
    let original = std::fs::read_to_string(file).unwrap();
    let mut lines = original.split_inclusive('\n').map(str::to_owned).collect();
    change(&mut lines);
    std::fs::write(file, lines.concat()).unwrap();
    check();
    std::fs::write(file, original).unwrap();
}

async fn start() -> Installed {
    let mut cluster = Installed::make(&[EU, US], &[WITNESS]);
    let directory = cluster.data_dir(EU).join("audit");
    std::fs::create_dir_all(&directory).unwrap();
    write_former_days(&directory);
    cluster.configure(EU, "\n[audit]\ncompress_closed_days = false\ncheckpoint_interval = \"500ms\"\n");
    cluster.start_all().await;
    let out = cluster.directory().join("auditor");
    drop(
        cluster
            .cli(&["operator", "create", "auditor", "--rights", "read", "--out", out.to_str().unwrap()])
            .await
            .done(),
    );
    cluster
}

#[tokio::test]
async fn a_reader_finds_tampering_in_a_running_cluster() {
    avoid_midnight().await;
    let mut cluster = start().await;
    let created = cluster.done(EU, "CreateKey", &json!({ "MultiRegion": true })).await;
    let key_id = created["KeyMetadata"]["KeyId"].as_str().unwrap();
    eventually("a checkpoint covers the former days", || async {
        let (code, whole) = verify(&cluster, "");
        (code == 0 && whole["first"] == 1 && whole["witnessed_to"].as_u64()? > 1_500).then_some(())
    })
    .await;
    let reconciled = audit(&cluster, &format!("reconcile --output json --key {key_id}")).done();
    assert!(reconciled.stderr.contains("Reading audit-eu-west-1-2020-01-01.jsonl: "), "{reconciled:?}");
    let reconciled = reconciled.json();
    assert_eq!((&reconciled["clean"], reconciled["logs"].as_array().unwrap().len()), (&json!(true), 3), "{reconciled}");
    assert!(reconciled["uses"].as_array().unwrap().iter().any(|it| it["eventName"] == "CreateKey"), "{reconciled}");

    let second_day = "--from 2020-01-02 --to 2020-01-02";
    let (code, range) = verify(&cluster, second_day);
    assert_eq!((code, &range["records"]), (0, &json!(500)), "{range}");
    assert!(audit(&cluster, &format!("reconcile {second_day}")).done().stdout.contains("no checkpoint covers the end"));
    assert_eq!(audit(&cluster, "verify --to 2019-01-01").code, 69);

    let day = cluster.data_dir(EU).join(format!("audit/audit-{EU}-2020-01-02.jsonl"));
    let finds = |options: &str, text: &str| {
        let (code, report) = verify(&cluster, options);
        assert!(code == 1 && report["findings"].to_string().contains(text), "{options}: {report}");
    };
    let edit = |lines: &mut Vec<String>| lines[99] = lines[99].replace("fault ", "Fault ");
    with_changed(&day, edit, || {
        finds("", r#""line":100"#);
        assert_eq!(audit(&cluster, "reconcile").code, 1);
        assert_eq!(verify(&cluster, "--from 2020-01-03").0, 0);
    });
    with_changed(&day, |lines| drop(lines.remove(0)), || finds(second_day, "missing"));
    with_changed(&day, |lines| drop(lines.pop()), || finds(second_day, "missing"));
    only_files_of_the_log_are_sent(&cluster).await;

    // A running Region writes its latest day again. `audit_log_lost` has the loss that only checkpoints show.
    for file in meridian_tests::search::files(&cluster.data_dir(EU).join("audit")) {
        let name = file.file_name().unwrap().to_str().unwrap();
        if name.starts_with("audit-") && name.ends_with(".jsonl") && !name.contains("-2020-") {
            std::fs::rename(&file, file.with_extension("hidden")).unwrap();
        }
    }
    eventually("the latest day is back", || async { (verify(&cluster, "").0 == 0).then_some(()) }).await;

    cluster.kill(EU);
    let partial = audit(&cluster, "reconcile --output json");
    assert!(partial.code == 69 && partial.stderr.contains("not checked: eu-west-1"), "{partial:?}");
    let partial = partial.json();
    assert_eq!((&partial["clean"], &partial["unchecked"]), (&json!(false), &json!([EU])), "{partial}");
}

async fn only_files_of_the_log_are_sent(cluster: &Installed) {
    let identity = Identity::named(&cluster.directory().join("auditor"), "operator");
    let channel = mutual_tls::connect(&cluster.grpc(EU), EU, &cluster.authority(), Some(&identity)).await;
    let mut client = AuditClient::new(channel.unwrap());
    let configuration = cluster.directory().join(EU).join("node.toml");
    for name in ["../../node.toml", configuration.to_str().unwrap(), "audit-eu-west-1.head", ""] {
        let refused = client.read_audit_file(ReadAuditFileRequest { name: name.to_owned(), offset: 0 }).await;
        assert_eq!(refused.unwrap_err().code(), tonic::Code::NotFound, "{name}");
    }
}
