//! Rate quotas, and the audit records of a flood of refusals.

use futures::StreamExt as _;
use kms_proto::cluster::v1::PollRequest;
use kms_proto::cluster::v1::inspection_client::InspectionClient;
use kms_proto::kms::v1::GenerateRandomRequest;
use kms_proto::kms::v1::kms_client::KmsClient;
use meridian_tests::http1::{self, RawRequest};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::sigv4::Signer;
use meridian_tests::{Cluster, ClusterOptions, EU, US, cli, eventually};
use serde_json::Value;

const ACCOUNTS: [(&str, &str); 2] = [("job", "444455556666"), ("shop", "777788889999")];
const RANDOM: &str = r#"{"NumberOfBytes": 1}"#;

/// Starts two Regions without TLS. The first has an administrator in each of [`ACCOUNTS`].
async fn start() -> Installed {
    let mut cluster = Installed::make(&[US, EU], &[]);
    cluster.serve_http();

    let file = cluster.directory().join(US).join("principals.toml");
    let mut text = std::fs::read_to_string(&file).unwrap();
    for (name, account) in ACCOUNTS {
        text += &format!(
            "\n[[principal]]\naccess_key = '{}'\nsecret_key = '{name}-secret'\n\
             arn = 'arn:aws:iam::{account}:user/{name}'\naccount = '{account}'\nadministrator = true\n",
            name.to_uppercase()
        );
    }
    std::fs::write(file, text).unwrap();

    cluster.start_all().await;
    cluster
}

fn signer(name: &str) -> Signer {
    Signer { access_key: name.to_uppercase(), secret_key: format!("{name}-secret"), ..Signer::administrator(US) }
}

/// Sends requests, 16 at a time, and returns how many get this error.
async fn refused(address: &str, signer: &Signer, (operation, body): (&str, &str), count: usize, code: &str) -> usize {
    let request = RawRequest::signed(address, signer, operation, body);
    let answers = futures::stream::iter(0..count).map(|_| request.send(address)).buffer_unordered(16);
    answers.collect::<Vec<_>>().await.iter().filter(|answer| answer.json()["__type"] == code).count()
}

async fn throttled(cluster: &Installed, name: &str, count: usize) -> usize {
    refused(&cluster.api(US), &signer(name), ("GenerateRandom", RANDOM), count, "ThrottlingException").await
}

fn records(cluster: &Installed, operation: &str) -> Vec<Value> {
    let data_dir = cluster.data_dir(US);
    let search = ["audit", "search", "--output", "json", "--limit", "5000", "--operation", operation];
    let found = cli::run(&[&search[..], &["--data-dir", data_dir.to_str().unwrap()]].concat()).done().json();
    found.as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reloaded_quota_throttles_one_account_and_the_region_names_its_caller() {
    let cluster = start().await;
    assert_eq!(throttled(&cluster, "job", 30).await, 0);

    cluster.configure(US, "\n[quotas]\nrequests_per_second = { symmetric = 1 }\n");
    cluster.reload(US);
    let count = eventually("the quota is in force", || async {
        Some(throttled(&cluster, "job", 30).await).filter(|count| *count > 0)
    })
    .await;
    assert_eq!(throttled(&cluster, "shop", 1).await, 0);
    assert!(!cluster.log(US).contains("only after a restart"));

    let job = "arn:aws:iam::444455556666:user/job";
    let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    let series: Vec<&str> = metrics.lines().filter(|line| line.starts_with("meridian_throttled_requests")).collect();
    let labels = format!(r#"account="444455556666",principal="{job}",cause="quota""#);
    assert_eq!(series, [format!("meridian_throttled_requests_total{{{labels}}} {count}")]);

    let operator = Identity::named(&cluster.directory(), "operator");
    let channel = connect(&cluster.grpc(US), US, &cluster.authority(), Some(&operator)).await.unwrap();
    let polled = InspectionClient::new(channel).poll(PollRequest {}).await.unwrap().into_inner().throttled_callers;
    let polled: Vec<_> = polled.iter().map(|it| (it.principal.as_str(), it.cause.as_str(), it.requests)).collect();
    assert_eq!(polled, [(job, "quota", u64::try_from(count).unwrap())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_with_a_wrong_secret_is_recorded_or_counted_by_the_stop() {
    const SENT: usize = 1_500;
    let mut cluster = start().await;
    let stranger = Signer { secret_key: "wrong".to_owned(), ..signer("job") };
    assert_eq!(refused(&cluster.api(US), &stranger, ("ListKeys", "{}"), SENT, "InvalidSignatureException").await, SENT);
    assert_eq!(throttled(&cluster, "job", 30).await, 0);
    assert!(cluster.stop(US).success());

    let count_in = |record: &Value| {
        let text = record.to_string();
        let (count, _) = text.split_once(" throttled and ")?.1.split_once(" unauthenticated requests.")?;
        Some(count.parse::<usize>().unwrap())
    };
    let counted: usize = records(&cluster, "ReportFault").iter().filter_map(count_in).sum();
    assert!(counted > 0);
    assert_eq!(counted + records(&cluster, "ListKeys").len(), SENT);
    assert_eq!(records(&cluster, "GenerateRandom").len(), 30);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_development_cluster_can_throttle_at_the_quotas_of_aws_and_grpc_shares_them() {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--aws-request-rates"]));
    let administrator = Signer::administrator(US);
    let listing = ("DescribeCustomKeyStores", "{}");
    let count = refused(&cluster.api(US), &administrator, listing, 100, "ThrottlingException").await;
    assert!((1..=95).contains(&count), "{count}");

    let principal = Identity::named(&cluster.data_dir(), "principal-meridian");
    let channel =
        connect(&cluster.grpc(US), US, &cluster.data_dir().join("ca/ca.pem"), Some(&principal)).await.unwrap();
    let client = KmsClient::new(channel);
    client.clone().generate_random(GenerateRandomRequest { number_of_bytes: 1 }).await.unwrap();

    // AWS allows five a second, also of those that fail.
    let rotate = |_| {
        let mut client = client.clone();
        let request = kms_proto::kms::v1::RotateKeyOnDemandRequest { key_id: "alias/none".to_owned() };
        async move { client.rotate_key_on_demand(request).await.unwrap_err().code() }
    };
    let codes = futures::future::join_all((0..100).map(rotate)).await;
    let count = codes.iter().filter(|code| **code == tonic::Code::ResourceExhausted).count();
    assert!((1..=95).contains(&count), "{codes:?}");
}
