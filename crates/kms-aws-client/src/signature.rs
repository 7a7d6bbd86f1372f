//! AWS Signature Version 4 for `POST /`, the one form of request that drills, the benchmark and the demonstration send.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use http::HeaderMap;
use kms_types::RegionName;
use zeroize::Zeroizing;

const SIGNED_HEADERS: &str = "content-type;host;x-amz-date;x-amz-target";
/// Length of the date at the start of `X-Amz-Date`.
const DATE_BYTES: usize = 8;

/// Returns a time in the form of `X-Amz-Date`.
pub fn amz_date(time: jiff::Timestamp) -> String {
    time.strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Signs for one principal and Region.
#[derive(Clone)]
pub struct Signer {
    access_key: String,
    region: RegionName,
    service: &'static str,
    signed_headers: &'static str,
    secret: Key,
    /// The credential scope of the last request, and its signing key.
    today: Option<(String, Key)>,
}

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signer").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

impl Signer {
    /// Creates a signer for requests of the KMS API.
    pub fn new(access_key: &str, secret_key: &str, region: &RegionName) -> Self {
        let secret = Key::new(HMAC_SHA256, Zeroizing::new(["AWS4", secret_key].concat()).as_bytes());
        let (access_key, region) = (access_key.to_owned(), region.clone());
        Self { access_key, region, service: "kms", signed_headers: SIGNED_HEADERS, secret, today: None }
    }

    /// Returns a signer for another service or other headers. Their names are sorted and separated by semicolons.
    pub fn for_service(self, service: &'static str, signed_headers: &'static str) -> Self {
        Self { service, signed_headers, today: None, ..self }
    }

    /// Returns the `Authorization` header of `POST /`, or `None` if a header to sign is missing.
    pub fn authorization(&mut self, headers: &HeaderMap, body: &[u8]) -> Option<String> {
        let time = headers.get("x-amz-date")?.to_str().ok()?;
        let date = time.get(..DATE_BYTES)?;
        self.today.take_if(|(scope, _)| !scope.starts_with(date));
        let (scope, key) = self.today.get_or_insert_with(|| {
            let parts = [date, self.region.as_str(), self.service, "aws4_request"];
            let derive = |key: Key, part: &&str| Key::new(HMAC_SHA256, sign(&key, part.as_bytes()).as_ref());
            (parts.join("/"), parts.iter().fold(self.secret.clone(), derive))
        });
        let (mut text, mut digits) = (String::with_capacity(512), [0; 64]);
        text.push_str("POST\n/\n\n");
        for name in self.signed_headers.split(';') {
            text.extend([name, ":", headers.get(name)?.to_str().ok()?, "\n"]);
        }
        text.extend(["\n", self.signed_headers, "\n", in_hex(digest(&SHA256, body).as_ref(), &mut digits)?]);
        let hash = digest(&SHA256, text.as_bytes());
        text.clear();
        text.extend(["AWS4-HMAC-SHA256\n", time, "\n", scope, "\n", in_hex(hash.as_ref(), &mut digits)?]);
        let signature = sign(key, text.as_bytes());
        text.clear();
        text.extend(["AWS4-HMAC-SHA256 Credential=", &self.access_key, "/", scope]);
        text.extend([
            ", SignedHeaders=",
            self.signed_headers,
            ", Signature=",
            in_hex(signature.as_ref(), &mut digits)?,
        ]);
        Some(text)
    }
}

fn in_hex<'a>(bytes: &[u8], digits: &'a mut [u8; 64]) -> Option<&'a str> {
    hex::encode_to_slice(bytes, digits).ok()?;
    str::from_utf8(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signer_changes_its_key_at_midnight() {
        let new = || Signer::new("id", "secret", &RegionName::parse("eu-west-1").unwrap());
        let at = |signer: &mut Signer, time: &str| {
            let headers = SIGNED_HEADERS.split(';').map(|name| (name.parse().unwrap(), time.parse().unwrap()));
            signer.authorization(&headers.collect(), b"{}").unwrap()
        };
        let mut signer = new();
        assert!(at(&mut signer, "20260101T235959Z").contains("id/20260101/eu-west-1/kms/aws4_request"));
        assert_eq!(at(&mut signer, "20260102T000000Z"), at(&mut new(), "20260102T000000Z"));
    }
}
