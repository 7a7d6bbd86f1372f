//! Builds the canonical request and hashes it.

use super::presented::Presented;
use super::query::Query;
use aws_lc_rs::digest::{SHA256, digest};
use http::header::HOST;
use http::request::Parts;
use kms_types::ascii::hex_digits;

/// Length of the canonical request of an SDK without a session token.
const TYPICAL_BYTES: usize = 512;

/// Returns the hex hash of the canonical request (AWS SigV4, "Create a canonical request"): method, path, query, signed
/// headers, and the hash of the received body. The body hash in the request's headers is not used.
///
/// Returns `None` if the list of signed headers is not lower-case, sorted and without repetition, as SigV4 requires.
pub(super) fn hash(parts: &Parts, query: &Query<'_>, presented: &Presented<'_>, body: &[u8]) -> Option<[u8; 64]> {
    let mut request = Vec::with_capacity(TYPICAL_BYTES);
    // The accepted paths have letters, digits and slashes only, so they need no encoding.
    for line in [parts.method.as_str(), &crate::path::normal(parts.uri.path()), &query.canonical("X-Amz-Signature")] {
        request.extend_from_slice(line.as_bytes());
        request.push(b'\n');
    }
    if presented.signed_headers.bytes().fold(false, |found, c| found | c.is_ascii_uppercase()) {
        return None;
    }
    let mut before = "";
    for name in presented.signed_headers.split(';') {
        if name <= before {
            return None;
        }
        before = name;
        request.extend_from_slice(name.as_bytes());
        request.push(b':');
        push_values(&mut request, parts, if name == super::AUTHORITY { HOST.as_str() } else { name });
        request.push(b'\n');
    }
    request.push(b'\n');
    request.extend_from_slice(presented.signed_headers.as_bytes());
    request.push(b'\n');
    request.extend_from_slice(&hex(digest(&SHA256, body).as_ref())?);
    hex(digest(&SHA256, &request).as_ref())
}

/// Appends all values of a header, joined by commas.
fn push_values(request: &mut Vec<u8>, parts: &Parts, name: &str) {
    let mut first = true;
    for value in parts.headers.get_all(name) {
        if !first {
            request.push(b',');
        }
        first = false;
        push_trimmed(request, value.as_bytes());
    }
    // HTTP/2 names the host in `:authority`.
    if first
        && name == HOST.as_str()
        && let Some(authority) = parts.uri.authority()
    {
        request.extend_from_slice(authority.as_str().as_bytes());
    }
}

/// Appends a header value without outer spaces, and with each run of inner spaces as one.
fn push_trimmed(request: &mut Vec<u8>, value: &[u8]) {
    let value = value.trim_ascii();
    let doubled = value.contains(&b' ') && value.windows(2).any(|pair| pair == b"  ");
    if !doubled {
        request.extend_from_slice(value);
        return;
    }
    for (index, word) in value.split(|c| *c == b' ').filter(|word| !word.is_empty()).enumerate() {
        if index > 0 {
            request.push(b' ');
        }
        request.extend_from_slice(word);
    }
}

/// Returns the 64 lower-case hex digits of a SHA-256 hash or HMAC; `None` for a digest of another length.
pub(super) fn hex(digest: &[u8]) -> Option<[u8; 64]> {
    Some(hex_digits(digest.try_into().ok()?))
}
