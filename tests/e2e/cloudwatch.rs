//! CloudWatch's figures of keys, with the AWS SDK, which speaks RPC v2 CBOR: they agree with the requests that were made, also
//! after a crash.

use aws_sdk_cloudwatch::Client;
use aws_sdk_cloudwatch::error::ProvideErrorMetadata as _;
use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, DimensionFilter, Statistic};
use meridian_tests::{Cluster, EU, US, avoid_midnight, aws, eventually, keys};
use std::time::{Duration, SystemTime};

const HOUR: Duration = Duration::from_secs(3600);

fn dimension(name: &str, value: &str) -> Dimension {
    Dimension::builder().name(name).value(value).build()
}

/// Returns the successful requests of one operation with a key in the last hours.
async fn requests(client: &Client, region: &str, key_id: &str, operation: &str) -> f64 {
    let now = SystemTime::now();
    let arn = format!("arn:aws:kms:{region}:{}:key/{key_id}", aws::ACCOUNT);
    let statistics = client
        .get_metric_statistics()
        .namespace("AWS/KMS")
        .metric_name("SuccessfulRequest")
        .dimensions(dimension("KeyArn", &arn))
        .dimensions(dimension("Operation", operation))
        .start_time(DateTime::from(now - HOUR))
        .end_time(DateTime::from(now + HOUR))
        .period(60)
        .statistics(Statistic::Sum);
    statistics.send().await.unwrap().datapoints().iter().filter_map(|point| point.sum()).sum()
}

#[tokio::test]
async fn figures_agree_with_the_requests_across_a_crash() {
    let mut cluster = Cluster::start();
    let (us, eu) = (cluster.direct(US), cluster.direct(EU));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    let mut ciphertext = Vec::new();
    for _ in 0..7 {
        ciphertext = keys::encrypt(&us, &key_id, b"x").await;
    }
    for _ in 0..3 {
        keys::decrypt(&eu, &ciphertext).await;
    }
    us.decrypt().ciphertext_blob(aws::blob(b"no ciphertext")).send().await.unwrap_err();
    let figures = async |cluster: &Cluster| {
        let mut found = Vec::new();
        for region in [US, EU] {
            let client = aws::cloud_watch(&format!("http://{}", cluster.api(region)), region);
            for operation in ["Encrypt", "Decrypt"] {
                found.push(requests(&client, region, &key_id, operation).await);
            }
        }
        found
    };
    // Each answer counts all requests that were answered before it.
    assert_eq!(figures(&cluster).await, [7.0, 0.0, 0.0, 3.0]);
    cluster.kill();
    cluster.start_again();
    assert_eq!(figures(&cluster).await, [7.0, 0.0, 0.0, 3.0]);
    keys::encrypt(&cluster.direct(EU), &key_id, b"x").await;
    assert_eq!(figures(&cluster).await, [7.0, 0.0, 1.0, 3.0]);

    let client = aws::cloud_watch(&format!("http://{}", cluster.api(EU)), EU);
    let by_key = DimensionFilter::builder().name("KeyId").value(&key_id).build();
    let listed = client.list_metrics().namespace("AWS/KMS").dimensions(by_key).send().await.unwrap();
    let names: Vec<_> = listed.metrics().iter().filter_map(|metric| metric.metric_name()).collect();
    assert_eq!(names, ["NumberOfDecryptCalls", "NumberOfEncryptRequests"]);
    let refused = client.list_dashboards().send().await.unwrap_err();
    assert_eq!(refused.code(), Some("InvalidAction"));
}

#[tokio::test]
async fn requests_stay_counted_after_their_records_were_archived_and_the_node_has_crashed() {
    let mut cluster = Cluster::start();
    let key_id = keys::create(&cluster.direct(US)).await;
    let file = cluster.region_dir(US).join("data/key-figures");
    let first = eventually("the figures are saved", || async { std::fs::read(&file).ok() }).await;
    keys::encrypt(&cluster.direct(US), &key_id, b"x").await;

    let archive = tempfile::tempdir().unwrap();
    let command = ["audit", "archive", "--out", archive.path().to_str().unwrap(), "--keep-days", "0"];
    drop(cluster.cli_async(&command).await.done());
    eventually("they are saved again", || async { (std::fs::read(&file).unwrap() != first).then_some(()) }).await;

    cluster.kill();
    cluster.start_again();
    let client = aws::cloud_watch(&format!("http://{}", cluster.api(US)), US);
    assert_eq!(requests(&client, US, &key_id, "Encrypt").await, 1.0);
}

#[tokio::test]
async fn requests_stay_counted_after_a_truncation_of_the_log_and_a_crash() {
    avoid_midnight().await;
    let mut cluster = Cluster::start();
    let key_id = keys::create(&cluster.direct(US)).await;
    for _ in 0..20 {
        keys::encrypt(&cluster.direct(US), &key_id, b"x").await;
    }
    cluster.stop();
    cluster.start_again();

    // The first line stays, so that the file is still there and ends before the saved position.
    let open = crate::audit_mirror::day_file(&cluster.region_dir(US).join("data/audit"));
    let first_line = std::fs::read_to_string(&open).unwrap().find('\n').unwrap() as u64 + 1;
    std::fs::File::options().write(true).open(&open).unwrap().set_len(first_line).unwrap();
    eventually("the node has replaced the file", || async {
        keys::create(&cluster.direct(US)).await;
        cluster.cli_async(&["status"]).await.stdout.contains("truncated the day's audit file").then_some(())
    })
    .await;
    keys::encrypt(&cluster.direct(US), &key_id, b"x").await;

    cluster.kill();
    cluster.start_again();
    let client = aws::cloud_watch(&format!("http://{}", cluster.api(US)), US);
    assert_eq!(requests(&client, US, &key_id, "Encrypt").await, 21.0);
}
