//! A development cluster in the place of an emulator: fixed seeds, its options, and faults by HTTP.

use aws_sdk_kms::types::{KeyState, Tag};
use meridian_tests::http1::{self, RawRequest};
use meridian_tests::installed::Installed;
use meridian_tests::sigv4::Signer;
use meridian_tests::{Cluster, ClusterOptions, EU, US, cli, keys, refused, search};
use serde_json::{Value, json};
use std::process::Command;

const MRK: &str = "mrk-0123456789abcdef0123456789abcdef";
const UUID: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";
const MATERIAL: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

fn with_seed(name: &str, text: &str, more: &[&str]) -> (Cluster, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join(name);
    std::fs::write(&file, text).unwrap();
    (Cluster::start_with(ClusterOptions::with(&[&["--seed", file.to_str().unwrap()], more].concat())), directory)
}

fn openssl(line: &str) -> String {
    let output = Command::new("openssl").args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

async fn control(cluster: &Cluster, action: &str, body: &Value) -> u16 {
    let address = cluster.shared_endpoint();
    let headers = [("host", address.as_str()), ("content-type", "application/json")];
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let line = format!("POST /_meridian/{action} HTTP/1.1");
    RawRequest { line, headers, body: body.to_string().into_bytes() }.send(&address).await.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ciphertext_outlasts_its_cluster_and_regions_differ_as_the_seed_says() {
    let seed = format!(
        "account = '000000000000'\naccess_key = 'test'\nsecret_key = 'test'\n\
         [[user]]\nname = 'reader'\naccess_key = 'reader'\nsecret_key = 'x'\n\
         [[key]]\nid = '{MRK}'\nmaterial = '{MATERIAL}'\n\
         [[key.grant]]\ngrantee = 'reader'\noperations = ['Decrypt']\n\
         [key.in.{EU}]\nstate = 'Disabled'\naliases = ['alias/only-here']\n"
    );
    let (first, _files) = with_seed("keys.toml", &seed, &[]);
    let ciphertext = keys::encrypt(&first.direct_as(US, "test", "test"), MRK, b"stored").await;
    drop(first);

    let (mut cluster, files) = with_seed("keys.toml", &seed, &[]);
    for _again_after_a_change_of_the_seed in 0..2 {
        let reader = cluster.direct_as(US, "reader", "x");
        assert_eq!(keys::decrypt(&reader, &ciphertext).await, b"stored");
        assert!(refused(reader.describe_key().key_id(MRK).send().await).message.contains("000000000000:user/reader"));
        assert_eq!(keys::state(&cluster.kms(EU), "alias/only-here").await, Some(KeyState::Disabled));
        assert_eq!(keys::state(&cluster.kms(US), "alias/only-here").await, None);
        assert_eq!(cluster.kms(US).list_grants().key_id(MRK).send().await.unwrap().grants().len(), 1);

        cluster.stop();
        std::fs::write(files.path().join("keys.toml"), format!("{seed}# changed\n")).unwrap();
        cluster.start_again();
    }
    for file in search::files(&cluster.data_dir()) {
        assert!(!String::from_utf8_lossy(&std::fs::read(&file).unwrap_or_default()).contains(MATERIAL), "{file:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_local_kms_keep_their_public_keys() {
    let pairs = [("Ecc", "ecparam -name secp384r1 -genkey"), ("Rsa", "genrsa -traditional 2048")];
    let pairs = pairs.map(|(group, line)| (group, openssl(line)));
    let id = |index: usize| format!("{index}{}", &UUID[1..]);
    let mut seed = "Keys:\n  Asymmetric:\n".to_owned();
    for (index, (group, pem)) in pairs.iter().enumerate() {
        let (id, pem) = (id(index), json!(pem));
        seed += &format!(
            "    {group}:\n      - Metadata: {{KeyId: {id}, KeyUsage: SIGN_VERIFY}}\n        PrivateKeyPem: {pem}\n"
        );
    }

    let (cluster, files) = with_seed("seed.yaml", &seed, &[]);
    for (index, (_, pem)) in pairs.iter().enumerate() {
        let [private, public] = ["private.pem", "public.der"].map(|name| files.path().join(name));
        std::fs::write(&private, pem).unwrap();
        openssl(&format!("pkey -in {} -pubout -outform DER -out {}", private.display(), public.display()));
        let served = cluster.kms(US).get_public_key().key_id(id(index)).send().await.unwrap();
        assert_eq!(served.public_key.unwrap().into_inner(), std::fs::read(public).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_installation_takes_neither_chosen_material_nor_the_credentials_of_emulators() {
    let mut cluster = Installed::make(&[US], &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let create = |value: String| {
        let tag = Tag::builder().tag_key("_custom_key_material_").tag_value(value).build().unwrap();
        cluster.kms(US).create_key().tags(tag).send()
    };
    let key_id = create(MATERIAL.to_owned()).await.unwrap().key_metadata.unwrap().key_id;
    let installed = keys::material(&cluster.kms(US), &key_id).await;
    assert_eq!(refused(create("A".repeat(400)).await).code, "ValidationException");

    let mut with_token = cluster.request(US, "ListKeys", &json!({}));
    assert_eq!(with_token.send(&cluster.api(US)).await.status, 200);
    with_token.headers.push(("x-amz-security-token".to_owned(), "testing".to_owned()));
    assert_eq!(with_token.send(&cluster.api(US)).await.status, 400);

    let (development, _files) =
        with_seed("keys.toml", &format!("[[key]]\nid = '{key_id}'\nmaterial = '{MATERIAL}'"), &[]);
    assert_ne!(keys::material(&development.kms(US), &key_id).await, installed);

    let [file, config] = ["principals.toml", "node.toml"].map(|name| cluster.directory().join(US).join(name));
    let administrator = cluster.administrator(US);
    let short = std::fs::read_to_string(&file).unwrap().replace(&administrator.secret_key, "test");
    let short = short.replace(&format!("access_key = \"{}\"", administrator.access_key), "access_key = \"q\"");
    std::fs::write(file, short).unwrap();
    let checked = cli::run(&["node", "--check", "--config", config.to_str().unwrap()]);
    assert!(checked.code == 64 && checked.stderr.contains("at least 8 characters"), "{checked:?}");
    assert!(checked.stderr.contains("3 to 128 characters"), "{checked:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_begin_and_end_by_http_and_a_reset_ends_all() {
    let cluster = Cluster::start();
    assert_eq!(http1::get(&cluster.shared_endpoint(), "/readyz").await.status, 200);
    let list = |region| cluster.kms(region).list_keys().send();

    let failure = json!({ "fault": "fail", "region": EU, "error": "InvalidMarkerException" });
    assert_eq!(control(&cluster, "begin", &failure).await, 200);
    assert_eq!(refused(list(EU).await).code, "InvalidMarkerException");
    assert_eq!(control(&cluster, "end", &failure).await, 200);
    list(EU).await.unwrap();

    for (fault, region) in [("kill", US), ("pause", EU), ("isolate", EU), ("throttle", EU)] {
        assert_eq!(control(&cluster, "begin", &json!({ "fault": fault, "region": region })).await, 200);
    }
    assert_eq!(control(&cluster, "begin", &json!({ "fault": "kill", "region": US })).await, 409);
    assert_eq!(control(&cluster, "reset", &json!({})).await, 200);
    let key_id = keys::create_primary(&cluster.kms(US)).await;
    keys::replicate(&cluster.kms(US), &cluster.kms(EU), &key_id).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_meets_a_policy_that_demands_it_also_through_the_agent_and_at_another_address() {
    let statements = json!([
        { "Effect": "Allow", "Principal": { "AWS": "111122223333" }, "Action": "kms:*", "Resource": "*" },
        { "Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*",
          "Condition": { "Bool": { "aws:SecureTransport": "false" } } },
    ]);
    let seed =
        format!("[[key]]\nid = '{MRK}'\npolicy = '{}'", json!({ "Version": "2012-10-17", "Statement": statements }));
    assert!(with_seed("keys.toml", &seed, &[]).0.printed().contains("Add --tls"));

    let (cluster, _files) = with_seed("keys.toml", &seed, &["--tls", "--agent", "--listen", "0.0.0.0"]);
    let (address, authority) = (cluster.shared_endpoint(), cluster.data_dir().join("ca/ca.pem"));
    let body = json!({ "KeyId": MRK, "Plaintext": "eA==" }).to_string();
    let request = RawRequest::signed(&address, &Signer::administrator(US), "Encrypt", &body);
    assert_eq!(request.send_tls(&address, &authority).await.status, 200);
    assert_eq!(request.send(&address).await.status, 400);

    cluster.chaos(&["kill", US]).await;
    assert_eq!(request.send_tls(&address, &authority).await.status, 200);
    assert_eq!(http1::get(&address.replace("127.0.0.1", "127.0.0.9"), "/readyz").await.status, 200);
    assert!(cluster.printed().contains("Warning: this cluster listens at 0.0.0.0"));
}
