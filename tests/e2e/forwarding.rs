//! One endpoint for all Regions of an installed cluster.

use meridian_tests::http1::{RawRequest, RawResponse};
use meridian_tests::installed::Installed;
use meridian_tests::sigv4::Signer;
use meridian_tests::{AP, EU, REGIONS, US, cli};
use serde_json::{Value, json};
use tokio::net::TcpSocket;

/// Not the address from which the nodes connect to each other.
const CLIENT: &str = "127.0.0.77";
/// A principal that only one Region knows.
const LOCAL: &str = "\n[[principal]]\naccess_key = \"LOCAL\"\nsecret_key = \"local-secret\"\n\
                     arn = \"arn:aws:iam::111122223333:user/local\"\naccount = \"111122223333\"\nadministrator = true\n";

/// Sends a request to the endpoint of the Region `entry`.
async fn send(cluster: &Installed, entry: &str, signer: &Signer, operation: &str, body: &Value) -> RawResponse {
    let (address, socket) = (cluster.api(entry), TcpSocket::new_v4().unwrap());
    socket.bind(format!("{CLIENT}:0").parse().unwrap()).unwrap();
    let socket = socket.connect(address.parse().unwrap()).await.unwrap();
    let request = RawRequest::signed(&address, signer, operation, body.to_string());
    request.send_tls_over(socket, &address, &cluster.authority(), async {}).await
}

fn records(cluster: &Installed, region: &str, operation: &str) -> Vec<Value> {
    let data_dir = cluster.data_dir(region);
    let search =
        ["audit", "search", "--output", "json", "--operation", operation, "--data-dir", data_dir.to_str().unwrap()];
    cli::run(&search).done().json().as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_reach_the_region_of_their_signature_as_far_as_the_endpoint_allows() {
    // eu-west-1 has the default.
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.set(US, "api", "forward = \"all\"");
    cluster.set(AP, "api", "forward = \"none\"\nurl = \"https://kms.example\"");
    let principals = cluster.directory().join(US).join("principals.toml");
    std::fs::write(&principals, std::fs::read_to_string(&principals).unwrap() + LOCAL).unwrap();
    cluster.start_all().await;
    let [us, eu, ap] = REGIONS.map(|region| cluster.administrator(region));

    // As Terraform sends it.
    let key = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await["KeyMetadata"]["Arn"].clone();
    let answer = send(&cluster, EU, &us, "ReplicateKey", &json!({ "KeyId": key, "ReplicaRegion": EU })).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert!(answer.header_names.contains(&"x-amzn-RequestId".to_owned()), "{answer:?}");
    let [record] = records(&cluster, US, "ReplicateKey").try_into().unwrap();
    assert_eq!(record["requestID"].as_str(), answer.header("x-amzn-requestid"));
    assert_eq!((&record["sourceIPAddress"], &record["tlsDetails"]["tlsVersion"]), (&json!(CLIENT), &json!("TLSv1.3")));
    assert!(records(&cluster, EU, "ReplicateKey").is_empty(), "one record for one request");

    let random = json!({ "NumberOfBytes": 8 });
    assert_eq!(send(&cluster, US, &ap, "GenerateRandom", &random).await.status, 200);
    let refusals = [(EU, &ap, "GenerateRandom", "kms.example".to_owned()), (AP, &eu, "ListKeys", cluster.api(EU))];
    for (entry, signer, operation, endpoint) in refusals {
        let refusal = send(&cluster, entry, signer, operation, &random).await.json();
        assert_eq!(refusal["__type"], "InvalidSignatureException");
        assert!(refusal["message"].as_str().unwrap().ends_with(&format!(": https://{endpoint}")), "{refusal}");
        assert_eq!(records(&cluster, entry, operation).last().unwrap()["errorCode"], "InvalidSignatureException");
    }

    // The target authenticates. Only requests that it refuses use up the budget of those that the endpoint cannot verify.
    let local = Signer { access_key: "LOCAL".to_owned(), secret_key: "local-secret".to_owned(), ..us.clone() };
    let (stranger, none) = (Signer { secret_key: "wrong".to_owned(), ..us.clone() }, json!({}));
    for _ in 0..20 {
        assert_eq!(send(&cluster, EU, &local, "ListKeys", &none).await.status, 200);
    }
    let large = json!({ "Marker": "x".repeat(6_000) });
    let flood = futures::future::join_all((0..20).map(|_| send(&cluster, EU, &stranger, "ListAliases", &large))).await;
    let count = |code: &str| flood.iter().filter(|answer| answer.json()["__type"] == code).count();
    let forwarded = records(&cluster, US, "ListAliases").len();
    assert!((1..10).contains(&forwarded), "{forwarded}");
    assert_eq!((count("InvalidSignatureException"), count("ThrottlingException")), (forwarded, 20 - forwarded));
    assert_eq!(send(&cluster, EU, &us, "ListKeys", &none).await.status, 200);

    cluster.kill(AP);
    let answer = send(&cluster, US, &ap, "ListKeys", &none).await;
    assert_eq!((answer.status, &answer.json()["__type"]), (503, &json!("ServiceUnavailableException")));
    cluster.start_again(AP).await;
    assert_eq!(send(&cluster, US, &ap, "ListKeys", &none).await.status, 200);
}
