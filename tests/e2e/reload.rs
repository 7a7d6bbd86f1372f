//! SIGHUP: a node reads certificates, principals and the log filter again, and drops no request for it.

use meridian_tests::http1::RawRequest;
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, certificate, shown_certificate};
use meridian_tests::sigv4::Signer;
use meridian_tests::{Cluster, EU, REGIONS, US, binary, eventually, ports};
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

/// A principal that is added while the nodes run.
const NEW_PRINCIPAL: &str = "
[[principal]]
access_key = \"LATER\"
secret_key = \"later-secret\"
arn = \"arn:aws:iam::111122223333:user/later\"
account = \"111122223333\"
administrator = true
";

fn later(region: &str) -> Signer {
    let (access_key, secret_key) = ("LATER".to_owned(), "later-secret".to_owned());
    Signer { access_key, secret_key, region: region.to_owned(), service: "kms".to_owned() }
}

fn change(file: &std::path::Path, change: impl FnOnce(String) -> String) {
    let text = std::fs::read_to_string(file).unwrap();
    std::fs::write(file, change(text)).unwrap();
}

/// Returns the faults of the files that a Region could not use at its last reload.
async fn faults(cluster: &Installed, region: &str) -> Vec<Value> {
    let status = cluster.cli(&["status", "--output", "json"]).await.json();
    let found = status["regions"].as_array().unwrap().iter().find(|found| found["region"] == region).unwrap();
    found["reload_faults"].as_array().cloned().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_files_come_into_force_while_requests_continue() {
    let mut cluster = Installed::start(&[US, EU], &[]).await;
    // A request stays incomplete during the reload, however busy the machine is.
    assert!(cluster.stop(US).success());
    cluster.configure(US, "\n[limits]\napi_first_request_timeout_ms = 120000\napi_request_timeout_ms = 120000\n");
    cluster.start_again(US).await;
    let (directory, authority) = (cluster.directory().join(US), cluster.authority());
    let operator = Identity::named(&cluster.directory(), "operator");
    let random = json!({ "NumberOfBytes": 8 });
    let as_later = || async {
        let request = RawRequest::signed(&cluster.api(US), &later(US), "GenerateRandom", random.to_string());
        request.send_tls(&cluster.api(US), &authority).await.status
    };
    assert_eq!(as_later().await, 400);

    let is_over = AtomicBool::new(false);
    let requests = async {
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            drop(cluster.done(US, "GenerateRandom", &random).await);
            count += 1;
        }
        count
    };
    let reload = async {
        let directory_of_all = cluster.directory();
        let renew = ["certificates", "renew", directory_of_all.to_str().unwrap(), US];
        drop(meridian_tests::cli::run(&renew).done());
        change(&directory.join("principals.toml"), |text| text + NEW_PRINCIPAL);
        change(&directory.join("node.toml"), |text| text.replace("[log]", "[log]\nfilter = \"debug\""));
        cluster.reload(US);
        eventually("the new principal is served", || async { (as_later().await == 200).then_some(()) }).await;
    };
    // A request that has arrived in part is answered, too.
    let (api, request) = (cluster.api(US), cluster.request(US, "GenerateRandom", &random));
    let halves = request.send_tls_in_halves(&api, &authority, reload);
    let finished = async {
        let status = halves.await.status;
        is_over.store(true, Ordering::Relaxed);
        status
    };
    let (status, count) = tokio::join!(finished, requests);
    assert_eq!(status, 200);
    assert!(count > 0);

    let renewed = certificate(&directory.join("node.pem"));
    assert_eq!(shown_certificate(&cluster.api(US), &authority, None).await, renewed);
    assert_eq!(shown_certificate(&cluster.grpc(US), &authority, Some(&operator)).await, renewed);
    eventually("the log has more", || async { cluster.log(US).contains("\"level\":\"DEBUG\"").then_some(()) }).await;
    assert!(faults(&cluster, US).await.is_empty());
    // Both Regions connect again, with the new certificate on one side.
    cluster.kill(EU);
    cluster.start_again(EU).await;
    cluster.until_settled().await;
}

#[tokio::test]
async fn a_file_that_cannot_be_used_changes_nothing_and_is_reported() {
    let cluster = Installed::start(&[US], &[]).await;
    let (principals, certificate) = ("principals.toml", "node.pem");
    let file = |name: &str| cluster.directory().join(US).join(name);
    let good = [principals, certificate].map(|name| std::fs::read(file(name)).unwrap());
    std::fs::write(file(principals), "secret_key = \"never shown").unwrap();
    std::fs::copy(cluster.authority(), file(certificate)).unwrap();
    cluster.reload(US);
    let reported = eventually("the faults are in the status", || async {
        Some(faults(&cluster, US).await).filter(|faults| !faults.is_empty())
    })
    .await;
    let text = json!(reported).to_string();
    assert!(text.contains(principals) && text.contains(certificate) && !text.contains("never shown"), "{text}");
    let table = cluster.cli(&["status"]).await.done().stdout;
    assert!(table.contains("us-east-1 cannot use a file, and keeps its former contents if it had any: "), "{table}");
    assert!(cluster.log(US).contains("a file could not be read again; its former contents stay in force"));
    let metrics = meridian_tests::http1::get(&cluster.operations(US), "/metrics").await.body;
    assert!(String::from_utf8(metrics).unwrap().contains("\nmeridian_reload_failed 1\n"));

    std::fs::write(file(principals), &good[0]).unwrap();
    drop(cluster.done(US, "GenerateRandom", &json!({ "NumberOfBytes": 8 })).await);
    std::fs::write(file(certificate), &good[1]).unwrap();
    cluster.reload(US);
    eventually("the faults are over", || async { faults(&cluster, US).await.is_empty().then_some(()) }).await;
    let data_dir = cluster.data_dir(US);
    for operation in ["ReportFault", "ReportRecovery"] {
        let search = ["audit", "search", "--output", "json", "--operation", operation, "--data-dir"];
        eventually("the fault and its end are recorded", || async {
            let found = meridian_tests::cli::run(&[&search[..], &[data_dir.to_str().unwrap()]].concat()).json();
            let is_ours = |event: &Value| event["serviceEventDetails"]["component"] == "Configuration";
            found.as_array()?.iter().any(is_ours).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_development_cluster_passes_it_to_every_region() {
    let cluster = Cluster::start();
    change(&cluster.data_dir().join("principals.toml"), |text| text + NEW_PRINCIPAL);
    cluster.reload();
    for region in REGIONS {
        let kms = cluster.direct_as(region, "LATER", "later-secret");
        eventually("the new principal is served", || async {
            kms.generate_random().number_of_bytes(8).send().await.ok()
        })
        .await;
    }
}

/// A terminal, which is closed at the end.
struct Terminal(Child);

impl Drop for Terminal {
    fn drop(&mut self) {
        // Fails if it has ended already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The system sends the same signal when a terminal is closed. Everything started there ends then.
#[tokio::test]
async fn a_development_cluster_ends_with_its_terminal() {
    let base = ports::free_base();
    // Runs its command on a terminal of its own.
    let terminal = Command::new("script")
        .args(["--quiet", "--return", "--command"])
        .arg(format!("exec {} dev --port {base} --regions {US}", binary::meridian().display()))
        .arg("/dev/null")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let terminal = Terminal(terminal);
    let port = base.to_string();
    let pid = eventually("the Region answers", || async {
        let status = meridian_tests::cli::run(&["chaos", "status", "--output", "json", "--port", &port]);
        (status.code == 0).then(|| status.json()["regions"][0]["pid"].as_i64())?
    })
    .await;
    drop(terminal);
    eventually("the Region has ended", || async {
        (!std::path::Path::new(&format!("/proc/{pid}")).exists() && ports::all_free(base)).then_some(())
    })
    .await;
}
