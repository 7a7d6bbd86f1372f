//! Signatures in the `Authorization` header. An input is a request, verified as it is and after it was signed.

use crate::signed_request::{ALGORITHM, CREDENTIAL, Request, STAMP};

/// Signs a request with all of its headers.
fn signed(mut request: Request) -> Request {
    request.query.clear();
    request.remove("authorization");
    request.remove("x-amz-security-token");
    request.set("host", "kms.example");
    request.set("x-amz-date", STAMP);
    let (names, signature) = (String::from_utf8_lossy(&request.header_names()).into_owned(), request.signature(""));
    let fields = format!("{ALGORITHM} Credential={CREDENTIAL}, SignedHeaders={names}, Signature={signature}");
    request.set("authorization", &fields);
    request
}

/// Checks that a correct signature of any headers is accepted, and that no accepted request can be changed.
pub fn check(input: &[u8]) -> bool {
    let request = Request::parse(input);
    let signed = signed(request.clone());
    assert!(signed.check() || signed.verify("kms").is_none(), "{:?}", signed.verify("kms"));
    request.check()
}

/// Returns the requests of the stored vectors, signed for KMS.
pub fn seeds() -> Vec<Vec<u8>> {
    Request::stored().into_iter().map(|request| signed(request).to_input()).collect()
}
