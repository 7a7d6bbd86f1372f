//! Presigned requests. An input is a request, verified as it is and after its parameters were encoded and signed.

use crate::signed_request::{ALGORITHM, CREDENTIAL, Request, STAMP, split_once};

/// Percent-encodes as the canonical request does (RFC 3986 §2.3).
fn canonical(bytes: &[u8]) -> String {
    let is_unreserved = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~".contains(byte);
    bytes.iter().map(|b| if is_unreserved(b) { char::from(*b).to_string() } else { format!("%{b:02X}") }).collect()
}

/// Percent-encodes in another valid way: in lower case, and also digits.
fn unusual(bytes: &[u8]) -> String {
    let is_literal = |byte: &u8| byte.is_ascii_alphabetic() || b"-/+".contains(byte);
    bytes.iter().map(|b| if is_literal(b) { char::from(*b).to_string() } else { format!("%{b:02x}") }).collect()
}

/// Presigns a request. The names and values in its query count as not yet encoded.
fn presigned(mut request: Request) -> Request {
    request.remove("authorization");
    request.remove("x-amz-security-token");
    request.set("host", "kms.example");
    let (given, names) = (request.query.clone(), request.header_names());
    let mut pairs: Vec<(&[u8], &[u8])> = given.split(|byte| *byte == b'&').map(|pair| split_once(pair, b'=')).collect();
    pairs.retain(|(name, _)| !name.starts_with(b"X-Amz-"));
    pairs.extend([
        (&b"X-Amz-Algorithm"[..], ALGORITHM.as_bytes()),
        (b"X-Amz-Credential", CREDENTIAL.as_bytes()),
        (b"X-Amz-Date", STAMP.as_bytes()),
        (b"X-Amz-Expires", b"60"),
        (b"X-Amz-SignedHeaders", &names),
    ]);
    let encoded =
        |encode: fn(&[u8]) -> String| pairs.iter().map(|(name, value)| [encode(name), encode(value)]).collect();
    let join = |pairs: Vec<[String; 2]>| pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&");
    let mut sorted: Vec<[String; 2]> = encoded(canonical);
    sorted.sort();
    let signature = request.signature(&join(sorted));
    request.query = format!("{}&X-Amz-Signature={signature}", join(encoded(unusual))).into_bytes();
    request
}

/// Checks that a correct signature of any parameters is accepted, and that no accepted request can be changed.
pub fn check(input: &[u8]) -> bool {
    let request = Request::parse(input);
    let presigned = presigned(request.clone());
    assert!(presigned.check() || presigned.verify("kms").is_none(), "{:?}", presigned.verify("kms"));
    request.check()
}

/// Returns the requests of the stored vectors, presigned for KMS.
pub fn seeds() -> Vec<Vec<u8>> {
    Request::stored().into_iter().map(|request| presigned(request).to_input()).collect()
}
