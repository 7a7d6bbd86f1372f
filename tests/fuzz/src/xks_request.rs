//! Calls of the external key store. An input is a path, an end of line, and a body.

use http::Method;
use kms_aws::{XKS_PATH, XksCall, XksRequest};
use serde_json::{Value, json};

/// Checks that an error has the specification's form, and that the layout of the JSON does not change the result.
pub fn check(input: &[u8]) -> bool {
    let (path, body) = input.split_at(input.iter().position(|byte| *byte == b'\n').unwrap_or(input.len()));
    let path = format!("{XKS_PATH}{}", String::from_utf8_lossy(path));
    let Ok(call) = XksCall::at(&Method::POST, &path) else { return false };
    let request = XksRequest::parse(call.operation, body);
    if let Ok(value) = serde_json::from_slice::<Value>(body) {
        let again = XksRequest::parse(call.operation, format!("{value:#}").as_bytes());
        assert_eq!(format!("{request:?}"), format!("{again:?}"));
    }
    let Some(fault) = request.fault() else { return true };
    let error: Value = serde_json::from_slice(&fault.body()).unwrap();
    let message = error["errorMessage"].as_str().unwrap();
    assert!(message.len() < 512 && message.bytes().all(|byte| (0x20..=0x7e).contains(&byte)), "{error}");
    false
}

/// Returns one input for each call.
pub fn seeds() -> Vec<Vec<u8>> {
    let body = json!({
        "requestMetadata": {"awsPrincipalArn": "a", "kmsKeyArn": "k", "kmsOperation": "o", "kmsRequestId": "r"},
        "encryptionAlgorithm": "AES_GCM", "ciphertextDataIntegrityValueAlgorithm": "SHA_256",
        "plaintext": "AA==", "additionalAuthenticatedData": "AAE=",
        "ciphertext": "AA==", "ciphertextMetadata": "AQ==", "initializationVector": "AAAA", "authenticationTag": "AAAA",
    });
    let paths = ["/health", "/keys/k/metadata", "/keys/k/encrypt", "/keys/k/decrypt"];
    paths.map(|path| format!("{path}\n{body}").into_bytes()).into()
}
