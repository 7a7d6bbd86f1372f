//! The names of a Region's API: in its certificates, in `api.url`, and the finding when the two do not fit.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, cli, eventually};
use std::fs;
use std::process::Command;

const NEW: &str = "sa-east-1";

/// Returns the names in the certificate of a Region's directory.
fn names(cluster: &Installed, region: &str) -> Vec<String> {
    let mut openssl = Command::new("openssl");
    openssl
        .args(["x509", "-noout", "-ext", "subjectAltName", "-in"])
        .arg(cluster.directory().join(region).join("node.pem"));
    let text = String::from_utf8(openssl.output().unwrap().stdout).unwrap();
    text.split([',', '\n']).filter_map(|entry| Some(entry.split_once(':')?.1.to_owned())).collect()
}

fn has_name(cluster: &Installed, region: &str, name: &str) -> bool {
    names(cluster, region).iter().any(|found| found == name)
}

fn url(cluster: &Installed, region: &str) -> Option<String> {
    let text = fs::read_to_string(cluster.directory().join(region).join("node.toml")).unwrap();
    text.lines().find_map(|line| line.strip_prefix("url = ")).map(|url| url.trim_matches('"').to_owned())
}

fn api_port(cluster: &Installed) -> String {
    cluster.api(US).rsplit_once(':').unwrap().1.to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_get_the_names_of_their_api() {
    let own = format!("--api-name={EU}=kms-eu.example.net");
    let mut cluster = Installed::make_with_options(&REGIONS, &[&own, "--api-name=kms.example.net"]);
    let of_eu = Some(format!("https://kms-eu.example.net:{}", api_port(&cluster)));
    assert_eq!((url(&cluster, US), url(&cluster, EU)), (None, of_eu.clone()));
    cluster.start_all().await;

    cluster.kill(EU);
    cluster.move_to_new_address(EU).await;
    assert!(has_name(&cluster, EU, "kms-eu.example.net") && has_name(&cluster, EU, "kms.example.net"));
    assert!(has_name(&cluster, EU, "127.0.0.5") && !has_name(&cluster, EU, "127.0.0.3"), "{:?}", names(&cluster, EU));
    assert_eq!(url(&cluster, EU), of_eu);
    cluster.until_settled().await;

    // Without the files, the running node has the names.
    for file in ["node.pem", "node.toml"] {
        fs::remove_file(cluster.directory().join(EU).join(file)).unwrap();
    }
    drop(cluster.cli(&["region", "replace", EU, "--node", "4", "--yes", "--no-wait"]).await.done());
    assert!(has_name(&cluster, EU, "kms.example.net"));
    assert_eq!(url(&cluster, EU), of_eu);

    let add = ["region", "add", &format!("{NEW}=127.0.0.20"), "--no-wait", "--api-name=kms.example.net"];
    assert_eq!(cluster.cli(&[&add[..], &[&own]].concat()).await.code, 2);
    drop(cluster.cli(&add).await.done());
    assert_eq!((has_name(&cluster, NEW, "kms.example.net"), url(&cluster, NEW)), (true, None));
    drop(cluster.cli(&[&add[..], &["--api-name=kms-sa.example.net"]].concat()).await.done());
    assert!(has_name(&cluster, NEW, "kms.example.net") && has_name(&cluster, NEW, "kms-sa.example.net"));
    assert_eq!(url(&cluster, NEW).as_deref(), Some("https://kms-sa.example.net:8710"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_without_the_name_of_its_url_is_a_finding_unless_a_proxy_may_end_tls() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    let port = api_port(&cluster);
    cluster.set(US, "api", "url = \"https://proxy.example.net\"");
    cluster.set(AP, "api", &format!("url = \"http://proxy.example.net:{port}\""));
    cluster.set(EU, "api", &format!("url = \"https://kms-eu.example.net:{port}\""));
    cluster.start_all().await;

    let status = eventually("only one Region is not healthy", || async {
        let status = cluster.cli(&["status"]).await;
        let text = format!("{} {}", status.stdout, status.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
        text.contains("not healthy: eu-west-1 (certificate-name)").then_some(status)
    })
    .await;
    assert!(status.code == 69 && status.stdout.contains("kms-eu.example.net"), "{status:?}");

    drop(cli::run(&["certificates", "renew", cluster.directory().to_str().unwrap(), EU]).done());
    cluster.reload(EU);
    cluster.until_settled().await;
}
