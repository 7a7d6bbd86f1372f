//! Rate quotas by the content of a request, and floods of refusals at every protocol.

use super::region::{MemoryAudit, audited_api};
use super::*;
use crate::XksCall;
use kms_service::{RateClass, RequestRates, Unrecorded};
use std::time::Duration;

fn unrecorded(api: &Api) -> String {
    let mut unrecorded = Unrecorded::default();
    api.calls().refusals().collect_into(&mut unrecorded);
    unrecorded.to_string()
}

/// Returns quotas that refuse every request of one class, however slowly the test runs.
fn none_of(class: &str) -> RequestRates {
    RequestRates([(RateClass::parse(class).unwrap(), 0)].into())
}

#[tokio::test]
async fn the_algorithm_of_a_request_selects_its_rate_quota() {
    const RSA: &str = "RSAES_OAEP_SHA_256";
    let encrypt = |algorithm: &str| json!({"KeyId": "alias/a", "Plaintext": "AA==", "EncryptionAlgorithm": algorithm});
    let sign = |algorithm: &str| json!({"KeyId": "alias/a", "Message": "AA==", "SigningAlgorithm": algorithm});
    let verify =
        json!({"KeyId": "alias/a", "Message": "AA==", "Signature": "AA==", "SigningAlgorithm": "ML_DSA_SHAKE_256"});
    let re_encrypt =
        json!({"CiphertextBlob": "AA==", "DestinationKeyId": "alias/a", "DestinationEncryptionAlgorithm": RSA});
    let pair = |spec: &str| json!({"KeyId": "alias/a", "KeyPairSpec": spec});
    let requests = [
        ("GenerateRandom", json!({"NumberOfBytes": 1}), "symmetric"),
        ("Encrypt", encrypt("SYMMETRIC_DEFAULT"), "symmetric"),
        ("Encrypt", encrypt(RSA), "rsa"),
        ("Decrypt", json!({"KeyId": "alias/a", "CiphertextBlob": "AA==", "EncryptionAlgorithm": RSA}), "rsa"),
        ("ReEncrypt", re_encrypt, "rsa"),
        ("Sign", sign("RSASSA_PSS_SHA_256"), "rsa"),
        ("Sign", sign("ECDSA_SHA_256"), "ecc"),
        ("Verify", verify, "ml_dsa"),
        ("GenerateDataKeyPair", pair("RSA_2048"), "GenerateDataKeyPair_RSA_2048"),
        ("GenerateDataKeyPairWithoutPlaintext", pair("RSA_4096"), "GenerateDataKeyPair_RSA_4096"),
        ("ListKeys", json!({}), "ListKeys"),
    ];

    let api = api();
    for (_, _, limited) in &requests {
        api.service.set_request_rates(none_of(limited));
        for (operation, body, class) in &requests {
            let code = call(&api, operation, body.to_string().as_bytes()).await.outcome.code;
            assert_eq!(code == Some("ThrottlingException"), class == limited, "{operation} {body} {limited}: {code:?}");
        }
    }
}

#[tokio::test]
async fn a_flood_of_throttled_requests_is_counted_and_other_errors_keep_their_records() {
    let audit = Arc::<MemoryAudit>::default();
    let api = audited_api(Arc::clone(&audit));
    api.service.set_request_rates(none_of("ListKeys"));
    for _ in 0..1_200 {
        assert_eq!(call(&api, "ListKeys", b"{}").await.outcome.code, Some("ThrottlingException"));
    }

    let recorded = audit.lines.lock().unwrap().len();
    let counted = format!(" {} of arn:aws:iam::111122223333:user/alice (quota).", 1_200 - recorded);
    assert!((1_000..1_200).contains(&recorded) && unrecorded(&api).ends_with(&counted), "{recorded}");

    assert_eq!(call(&api, "DescribeKey", b"{}").await.outcome.code, Some("ValidationException"));
    assert_eq!(audit.lines.lock().unwrap().len(), recorded + 1);
}

#[tokio::test]
async fn unsigned_requests_to_every_protocol_share_one_allowance_of_records() {
    let audit = Arc::<MemoryAudit>::default();
    let api = audited_api(Arc::clone(&audit));
    let xks = api.xks();
    let unsigned =
        |path: &str, name: &str, value: &str| Request::post(path).header(name, value).body(Vec::new()).unwrap();

    for _ in 0..400 {
        send(&api, unsigned("/", "x-amz-target", "TrentService.ListKeys")).await;
        send(&api, unsigned("/", "content-type", "application/x-www-form-urlencoded")).await;

        let (head, _) = unsigned("/kms/xks/v1/health", "content-type", "application/json").into_parts();
        let call = XksCall::at(&head.method, head.uri.path());
        drop(xks.handle((api.request_id(), Origin::default()), (call, &head), Ok(Bytes::new()), &|| true).await);
        drop(api.refuse(api.request_id(), &head, Origin::default(), WireError::RequestTimeout).await);
    }

    let recorded = audit.lines.lock().unwrap().len();
    let counted = format!(" 0 throttled and {} unauthenticated requests.", 1_600 - recorded);
    assert!((1_000..1_200).contains(&recorded) && unrecorded(&api).contains(&counted), "{recorded}");

    let signed = call(&api, "ListKeys", b"{}").await;
    assert_eq!((signed.status, signed.outcome.delay), (200, Duration::ZERO));
    assert_eq!(audit.lines.lock().unwrap().len(), recorded + 1);
}
