//! The data plane over gRPC: the same results as over the AWS API, with mutual TLS, and only for valid certificates.

use kms_proto::cluster::v1::StatusRequest;
use kms_proto::cluster::v1::cluster_client::ClusterClient;
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_proto::kms::v1::{
    DecryptRequest, EncryptRequest, GenerateDataKeyRequest, GenerateRandomRequest, PromoteRequest, ReEncryptRequest,
    RotateKeyOnDemandRequest,
};
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::{AP, Cluster, EU, Shared, US, blob, http1, keys};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Weak};
use tonic::{Code, Status};

fn cluster() -> Shared {
    static CLUSTER: Mutex<Weak<Cluster>> = Mutex::new(Weak::new());
    Shared::get_or_start(&CLUSTER)
}

fn authority(cluster: &Cluster) -> PathBuf {
    cluster.data_dir().join("ca/ca.pem")
}

fn principal(cluster: &Cluster) -> Identity {
    Identity::named(&cluster.data_dir(), "principal-meridian")
}

async fn client(cluster: &Cluster, region: &str) -> KmsClient {
    let channel = connect(&cluster.grpc(region), region, &authority(cluster), Some(&principal(cluster))).await;
    KmsClient::new(channel.unwrap())
}

fn code_of(status: &Status) -> Option<&str> {
    status.metadata().get("x-meridian-error").and_then(|code| code.to_str().ok())
}

#[tokio::test]
async fn both_protocols_return_the_same_results() {
    let cluster = cluster();
    let aws = cluster.direct(US);
    let mut grpc = client(&cluster, US).await;
    let key_id = keys::create(&aws).await;
    let context = keys::context(&[("tenant", "7")]);
    let encryption_context = context.clone().into_iter().collect();
    let request = EncryptRequest { key_id: key_id.clone(), plaintext: b"over gRPC".to_vec(), encryption_context };
    let encrypted = grpc.encrypt(request).await.unwrap().into_inner();
    assert_eq!(encrypted.key_id, format!("arn:aws:kms:us-east-1:111122223333:key/{key_id}"));
    let decrypt = aws.decrypt().ciphertext_blob(blob(&encrypted.ciphertext_blob)).set_encryption_context(Some(context));
    assert_eq!(decrypt.send().await.unwrap().plaintext.unwrap().as_ref(), b"over gRPC");

    let request = GenerateDataKeyRequest { key_id: key_id.clone(), number_of_bytes: 32, ..Default::default() };
    let data_key = grpc.generate_data_key(request).await.unwrap().into_inner();
    assert_eq!(data_key.plaintext.len(), 32);
    let request = ReEncryptRequest {
        ciphertext_blob: data_key.ciphertext_blob,
        destination_key_id: key_id.clone(),
        destination_encryption_context: [("b".to_owned(), "2".to_owned())].into(),
        ..Default::default()
    };
    let moved = grpc.re_encrypt(request).await.unwrap().into_inner();
    let request = DecryptRequest {
        ciphertext_blob: moved.ciphertext_blob,
        encryption_context: [("b".to_owned(), "2".to_owned())].into(),
        key_id: key_id.clone(),
    };
    let decrypted = grpc.decrypt(request).await.unwrap().into_inner();
    assert_eq!(decrypted.plaintext, data_key.plaintext);
    assert_eq!(decrypted.key_material_id, keys::material(&aws, &key_id).await);
    let drawn = grpc.generate_random(GenerateRandomRequest { number_of_bytes: 24 }).await.unwrap().into_inner();
    assert_eq!(drawn.plaintext.len(), 24);
}

#[tokio::test]
async fn the_data_plane_is_unavailable_until_the_seed_is_complete() {
    let cluster = Cluster::start();
    let grpc = client(&cluster, US).await;
    let call = || async { grpc.clone().generate_random(GenerateRandomRequest { number_of_bytes: 8 }).await };
    let marker = cluster.region_dir(US).join("awaits-seed");
    cluster.chaos(&["kill", US]).await;
    std::fs::write(&marker, "").unwrap();

    let complete_seed = async {
        let refusal = meridian_tests::eventually("the Region names its seed", || async {
            let status = call().await.expect_err("the seed is incomplete");
            status.message().contains("waits for the seed").then_some(status)
        });
        assert_eq!(refusal.await.code(), Code::Unavailable);
        std::fs::remove_file(&marker).unwrap();
    };
    futures::future::join(cluster.chaos(&["restart", US]), complete_seed).await;
    assert_eq!(call().await.unwrap().into_inner().plaintext.len(), 8);
}

#[tokio::test]
async fn calls_are_counted_by_operation_and_outcome() {
    let cluster = Cluster::start();
    let mut grpc = client(&cluster, US).await;
    drop(grpc.generate_random(GenerateRandomRequest { number_of_bytes: 24 }).await.unwrap());
    drop(grpc.generate_random(GenerateRandomRequest { number_of_bytes: 0 }).await.unwrap_err());
    let metrics = http1::get(&cluster.operations(US), "/metrics").await.body;
    let metrics = String::from_utf8(metrics).unwrap();
    let count = |outcome: &str| {
        let series = format!("meridian_grpc_calls_total{{operation=\"GenerateRandom\",outcome=\"{outcome}\"}} ");
        metrics.lines().find_map(|line| line.strip_prefix(&series)).map(str::to_owned)
    };
    assert_eq!(count("Success").as_deref(), Some("1"), "{metrics}");
    assert_eq!(count("ValidationException").as_deref(), Some("1"), "{metrics}");
    assert!(metrics.contains("meridian_grpc_call_seconds_count{operation=\"GenerateRandom\"} 2"), "{metrics}");
}

#[tokio::test]
async fn errors_carry_the_aws_code() {
    let cluster = cluster();
    let mut grpc = client(&cluster, US).await;
    let aws = cluster.direct(US);
    let key_id = keys::create(&aws).await;
    aws.disable_key().key_id(&key_id).send().await.unwrap();
    let encrypt = |key_id: &str, plaintext: Vec<u8>| EncryptRequest {
        key_id: key_id.to_owned(),
        plaintext,
        ..Default::default()
    };
    let status = grpc.encrypt(encrypt(&key_id, vec![1])).await.unwrap_err();
    assert_eq!((status.code(), code_of(&status)), (Code::FailedPrecondition, Some("DisabledException")));
    let status = grpc.encrypt(encrypt("alias/nothing", vec![1])).await.unwrap_err();
    assert_eq!((status.code(), code_of(&status)), (Code::NotFound, Some("NotFoundException")));
    let status = grpc.encrypt(encrypt(&key_id, vec![1; 4097])).await.unwrap_err();
    assert_eq!((status.code(), code_of(&status)), (Code::InvalidArgument, Some("ValidationException")));
    let wrong = DecryptRequest { ciphertext_blob: b"nonsense".to_vec(), ..Default::default() };
    let status = grpc.decrypt(wrong).await.unwrap_err();
    assert_eq!((status.code(), code_of(&status)), (Code::InvalidArgument, Some("InvalidCiphertextException")));
    let status = grpc.generate_random(GenerateRandomRequest { number_of_bytes: 0 }).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_promotion_is_planned_and_an_outdated_plan_refused() {
    let cluster = cluster();
    let (us, eu) = (cluster.direct(US), cluster.direct(EU));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    // Called in a Region that does not hold the key.
    let mut grpc = client(&cluster, AP).await;
    let ask = |plan_hash: &str| PromoteRequest {
        key_id: key_id.clone(),
        to_region: EU.to_owned(),
        plan_hash: plan_hash.to_owned(),
        unreviewed: false,
    };
    let planned = grpc.promote(ask("")).await.unwrap().into_inner();
    let plan = planned.plan.unwrap();
    assert!(planned.result.is_none() && plan.obstacles.is_empty() && plan.would_be_lost.is_empty(), "{plan:?}");
    assert_eq!((plan.from_region.as_str(), plan.epoch), (US, 1));
    let status = grpc.promote(ask("another plan")).await.unwrap_err();
    assert_eq!(status.code(), Code::Aborted, "{status:?}");
    let promoted = grpc.promote(ask(&plan.plan_hash)).await.unwrap().into_inner();
    assert_eq!(promoted.result.unwrap().epoch, 2);
    let status = grpc.promote(ask(&plan.plan_hash)).await.unwrap_err();
    assert_ne!(status.code(), Code::Ok);
    // A plan that was reviewed counts, also for a caller that would promote without one.
    let status = grpc.promote(PromoteRequest { unreviewed: true, ..ask(&plan.plan_hash) }).await.unwrap_err();
    assert_ne!(status.code(), Code::Ok);
}

#[tokio::test]
async fn a_promotion_without_a_review_takes_one_call() {
    let cluster = cluster();
    let (us, eu) = (cluster.direct(US), cluster.direct(EU));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    let mut grpc = client(&cluster, EU).await;
    let mut ask = async |to_region: &str| {
        let request = PromoteRequest {
            key_id: key_id.clone(),
            to_region: to_region.to_owned(),
            plan_hash: String::new(),
            unreviewed: true,
        };
        grpc.promote(request).await.map(tonic::Response::into_inner)
    };
    let status = ask(AP).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition, "{status:?}");
    assert!(status.message().contains("holds no replica"), "{status:?}");
    let promoted = ask(EU).await.unwrap();
    assert_eq!((promoted.plan.unwrap().from_region.as_str(), promoted.result.unwrap().epoch), (US, 2));
}

#[tokio::test]
async fn a_key_is_rotated_by_a_principal_in_its_primary_region() {
    let cluster = cluster();
    let (us, eu) = (cluster.direct(US), cluster.direct(EU));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    let before = keys::material(&us, &key_id).await;
    let request = RotateKeyOnDemandRequest { key_id: key_id.clone() };
    let status = client(&cluster, EU).await.rotate_key_on_demand(request.clone()).await.unwrap_err();
    assert_eq!((status.code(), code_of(&status)), (Code::FailedPrecondition, Some("UnsupportedOperationException")));
    let rotated = client(&cluster, US).await.rotate_key_on_demand(request).await.unwrap().into_inner();
    assert_eq!(rotated.key_id, format!("arn:aws:kms:us-east-1:111122223333:key/{key_id}"));
    let after = keys::material_changes(&us, &key_id, &before).await;
    keys::material_becomes(&eu, &key_id, &after).await;
}

/// Calls GenerateRandom with this identity and returns the error, if any.
async fn try_data_plane(cluster: &Cluster, authority: &Path, identity: Option<&Identity>) -> Result<(), Code> {
    let connected = connect(&cluster.grpc(US), US, authority, identity).await;
    // With TLS 1.3 a client learns only from the first answer that its certificate was refused.
    let Ok(channel) = connected else { return Err(Code::Unavailable) };
    let answer = KmsClient::new(channel).generate_random(GenerateRandomRequest { number_of_bytes: 1 }).await;
    answer.map(drop).map_err(|status| status.code())
}

#[tokio::test]
async fn the_data_plane_accepts_only_certificates_of_principals() {
    let cluster = cluster();
    let authority = authority(&cluster);
    let data = cluster.data_dir();
    let with = async |identity: &Identity| try_data_plane(&cluster, &authority, Some(identity)).await;
    assert_eq!(with(&principal(&cluster)).await, Ok(()));
    assert_eq!(with(&Identity::named(&data, "operator")).await, Err(Code::PermissionDenied));
    assert_eq!(with(&Identity::named(&data.join(EU), "node")).await, Err(Code::PermissionDenied));
    assert!(try_data_plane(&cluster, &authority, None).await.is_err());

    let other = Cluster::start();
    assert!(with(&principal(&other)).await.is_err(), "a certificate of another authority was accepted");
    // A client that trusts another authority must not accept this server either.
    let theirs = other.data_dir().join("ca/ca.pem");
    let distrusted = connect(&cluster.grpc(US), US, &theirs, Some(&principal(&cluster))).await;
    distrusted.unwrap_err();
    // The server's certificate is valid for one Region only.
    let elsewhere = connect(&cluster.grpc(US), EU, &authority, Some(&principal(&cluster))).await;
    elsewhere.unwrap_err();
}

#[tokio::test]
async fn the_operator_api_accepts_only_certificates_of_operators() {
    let cluster = cluster();
    let data = cluster.data_dir();
    let ask = async |identity: Identity| {
        let channel = connect(&cluster.grpc(US), US, &authority(&cluster), Some(&identity)).await.unwrap();
        ClusterClient::new(channel).status(StatusRequest {}).await.map(drop).map_err(|status| status.code())
    };
    assert_eq!(ask(Identity::named(&data, "operator")).await, Ok(()));
    assert_eq!(ask(principal(&cluster)).await, Err(Code::PermissionDenied));
    assert_eq!(ask(Identity::named(&data.join(AP), "node")).await, Err(Code::PermissionDenied));
}

#[tokio::test]
async fn unknown_malformed_and_oversized_calls_get_the_codes_of_grpc() {
    let cluster = cluster();
    let channel = connect(&cluster.grpc(US), US, &authority(&cluster), Some(&principal(&cluster))).await.unwrap();
    // A message follows a flag for compression and its length.
    let cases: [(&str, &[u8], Code); 6] = [
        ("/meridian.kms.v1.Kms/Unknown", b"\0\0\0\0\0", Code::Unimplemented),
        ("/meridian.kms.v1.Unknown/Encrypt", b"\0\0\0\0\0", Code::Unimplemented),
        ("/meridian.kms.v1.Kms/../meridian.cluster.v1.Cluster/Status", b"\0\0\0\0\0", Code::Unimplemented),
        ("/", b"", Code::Unimplemented),
        ("/meridian.kms.v1.Kms/Encrypt", b"\0\0\0\0\x01\xff", Code::Internal),
        ("/meridian.kms.v1.Kms/Encrypt", b"\0\0\x40\0\x01", Code::OutOfRange),
    ];
    for (path, message, code) in cases {
        let body = tonic::body::Body::new(http_body_util::Full::new(bytes::Bytes::from_static(message)));
        let request = http::Request::post(path).header("content-type", "application/grpc").body(body).unwrap();
        let response = tower::ServiceExt::oneshot(channel.clone(), request).await.unwrap();
        assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), code, "{path} {message:?}");
    }
}
