//! A Region behind a load balancer that speaks the PROXY protocol.

use meridian_tests::US;
use meridian_tests::http1;
use meridian_tests::installed::Installed;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

const PROXY: &str = "127.0.0.200:0";
/// What the load balancer writes first for a client at 192.0.2.7.
const HEADER: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\x7f\0\0\x02\xc3\x50\x01\xbb";

/// Opens a connection as the load balancer, and sends these bytes first.
async fn connect(address: &str, bytes: &[u8]) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(PROXY.parse().unwrap()).unwrap();
    let mut socket = socket.connect(address.parse().unwrap()).await.unwrap();
    socket.write_all(bytes).await.unwrap();
    socket
}

#[tokio::test]
async fn the_client_of_a_load_balancer_is_the_one_that_it_names() {
    let mut cluster = Installed::start(&[US], &[]).await;
    cluster.kill(US);
    let file = cluster.directory().join(US).join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let proxied = text.replace("[api]\n", "[api]\nproxy_protocol_from = [\"127.0.0.200/31\"]\n");
    assert_ne!(text, proxied);
    std::fs::write(&file, proxied).unwrap();
    cluster.start_again(US).await;

    let address = cluster.api(US);
    let created = cluster.done(US, "CreateKey", &json!({})).await;
    let key_id = created["KeyMetadata"]["KeyId"].as_str().unwrap();
    let policy = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::111122223333:root" }, "Action": "kms:*", "Resource": "*" },
        { "Effect": "Deny", "Principal": "*", "Action": "kms:DescribeKey", "Resource": "*",
          "Condition": { "NotIpAddress": { "aws:SourceIp": "192.0.2.0/24" } } },
    ]});
    drop(cluster.done(US, "PutKeyPolicy", &json!({ "KeyId": key_id, "Policy": policy.to_string() })).await);
    let describe = json!({ "KeyId": key_id });
    assert_eq!(cluster.call(US, "DescribeKey", &describe).await.0, 400, "another address");
    let socket = connect(&address, HEADER).await;
    let request = cluster.request(US, "DescribeKey", &describe);
    let answer = request.send_tls_over(socket, &address, &cluster.authority(), async {}).await;
    assert_eq!(answer.status, 200, "{answer:?}");

    let data_dir = cluster.data_dir(US);
    let search = ["audit", "search", "--output", "json", "--operation", "DescribeKey", "--data-dir"];
    let found = meridian_tests::cli::run(&[&search[..], &[data_dir.to_str().unwrap()]].concat()).done();
    let found: Value = found.json();
    let addresses: Vec<&str> =
        found.as_array().unwrap().iter().map(|record| record["sourceIPAddress"].as_str().unwrap()).collect();
    assert_eq!(addresses, ["127.0.0.1", "192.0.2.7"], "{found}");

    // Without a header, a TLS handshake isn't even answered.
    let mut socket = connect(&address, b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\0\0\0\0\0\0").await;
    let mut answer = Vec::new();
    let reading = tokio::time::timeout(Duration::from_secs(5), socket.read_to_end(&mut answer));
    drop(reading.await.expect("the server closes the connection at once"));
    assert!(answer.is_empty(), "{answer:?}");
}

#[tokio::test]
async fn health_checks_work_with_every_method_and_with_a_proxy_header() {
    let cluster = Installed::start(&[US], &[]).await;
    let local = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0".as_slice();
    for header in [b"".as_slice(), HEADER, local, b"PROXY TCP4 192.0.2.7 127.0.0.2 50000 8730\r\n"] {
        for (method, status) in [("GET", 200), ("HEAD", 200), ("OPTIONS", 200), ("POST", 404)] {
            for path in ["/readyz", "/healthz"] {
                let request = [header, format!("{method} {path} HTTP/1.0\r\n\r\n").as_bytes()].concat();
                let answer = http1::exchange(&cluster.operations(US), &request).await;
                assert_eq!((answer.status, answer.body.is_empty()), (status, method == "HEAD"), "{method} {header:?}");
            }
        }
    }
}
