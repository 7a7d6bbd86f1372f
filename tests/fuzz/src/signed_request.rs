//! Requests for the targets of SigV4, and a signer that shares no code with the verifier.

use crate::vectors;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::request::Parts;
use kms_aws::{Principal, Principals, SignatureFault, SignatureVerifier};
use kms_service::{Identity, SecretAccessKey};
use kms_types::{AccountId, Partition, RegionName, Timestamp};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

pub(crate) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(crate) const CREDENTIAL: &str = "AKIDEXAMPLE/20150830/us-east-1/kms/aws4_request";
pub(crate) const STAMP: &str = "20150830T123600Z";
/// [`STAMP`] in milliseconds since 1970.
const NOW: u64 = 1_440_938_160_000;
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

static PRINCIPALS: LazyLock<Principals> = LazyLock::new(|| {
    let (arn, account) = ("arn:aws:iam::111122223333:user/alice", AccountId::parse("111122223333").unwrap());
    let identity = Arc::new(Identity::bootstrap(Partition::Aws, arn, account, true, Some("AKIDEXAMPLE")));
    let secret = SecretAccessKey::new(SECRET.into());
    Principals::new([Principal { access_key: "AKIDEXAMPLE".into(), secret, identity }]).unwrap()
});

/// A POST. As an input it is a line with the query, a line `name:value` for each header, an empty line, and the body.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) query: Vec<u8>,
    pub(crate) headers: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) body: Vec<u8>,
}

pub(crate) fn split_once(bytes: &[u8], separator: u8) -> (&[u8], &[u8]) {
    bytes.iter().position(|byte| *byte == separator).map_or((bytes, &[]), |at| (&bytes[..at], &bytes[at + 1..]))
}

impl Request {
    pub(crate) fn parse(input: &[u8]) -> Self {
        let (query, mut rest) = split_once(input, b'\n');
        let mut headers = Vec::new();
        loop {
            let (line, after) = split_once(rest, b'\n');
            if line.is_empty() {
                return Self { query: query.to_vec(), headers, body: after.to_vec() };
            }
            let (name, value) = split_once(line, b':');
            headers.push((name.to_ascii_lowercase(), value.to_vec()));
            rest = after;
        }
    }

    pub(crate) fn to_input(&self) -> Vec<u8> {
        let headers = self.headers.iter().flat_map(|(name, value)| [name, &b":"[..], value, b"\n"].concat());
        [&self.query, &b"\n"[..], &headers.collect::<Vec<_>>(), b"\n", &self.body].concat()
    }

    /// Returns the requests of the stored vectors, without their signatures.
    pub(crate) fn stored() -> Vec<Self> {
        let vectors: Vec<Value> = serde_json::from_str(&vectors::text("aws/sigv4.json")).unwrap();
        let bytes = |text: &Value| text.as_str().unwrap().as_bytes().to_vec();
        let request = |vector: &Value| {
            let headers = vector["headers"].as_array().unwrap().iter();
            let headers = headers.map(|pair| (bytes(&pair[0]).to_ascii_lowercase(), bytes(&pair[1]))).collect();
            Self { query: bytes(&vector["query"]), headers, body: bytes(&vector["body"]) }
        };
        vectors.iter().map(request).collect()
    }

    /// Replaces a header.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.remove(name);
        self.headers.push((name.into(), value.into()));
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.headers.retain(|(other, _)| other != name.as_bytes());
    }

    /// Returns the head as the HTTP server passes it on; `None` if the server would refuse it.
    fn parts(&self) -> Option<Parts> {
        let request = http::Request::post([&b"/?"[..], &self.query].concat());
        let request = self.headers.iter().fold(request, |request, (name, value)| request.header(&name[..], &value[..]));
        Some(request.body(()).ok()?.into_parts().0)
    }

    /// Verifies the signature for a service. Returns `None` if the request would not reach the verifier.
    pub(crate) fn verify(&self, service: &'static str) -> Option<Result<(), SignatureFault>> {
        let verifier = SignatureVerifier::new(RegionName::parse("us-east-1").unwrap(), service);
        Some(verifier.verify(&PRINCIPALS, &self.parts()?, &self.body, Timestamp::from_millis(NOW)).map(drop))
    }

    /// Returns whether KMS accepts the request. Checks that it then refuses it with any part changed.
    pub(crate) fn check(&self) -> bool {
        assert_ne!(self.verify("sts"), Some(Ok(())), "nothing is signed for STS");
        match self.verify("kms") {
            None => return false,
            Some(Err(fault)) => {
                assert!(!fault.to_string().is_empty());
                return false;
            }
            Some(Ok(())) => {}
        }
        let changes: [fn(&mut Self); 4] = [
            |request| request.body.push(0),
            |request| request.query = [&b"added=1&"[..], &request.query].concat(),
            |request| request.headers.push(("host".into(), "added".into())),
            |request| request.headers.push(("x-amz-target".into(), "TrentService.DisableKey".into())),
        ];
        for change in changes {
            let mut changed = self.clone();
            change(&mut changed);
            assert_ne!(changed.verify("kms"), Some(Ok(())), "{}", changed.to_input().escape_ascii());
        }
        true
    }

    /// Returns the names of all headers, as `SignedHeaders` lists them.
    pub(crate) fn header_names(&self) -> Vec<u8> {
        self.canonical_headers().into_keys().collect::<Vec<_>>().join(&b';')
    }

    fn canonical_headers(&self) -> BTreeMap<&[u8], Vec<Vec<u8>>> {
        let mut headers = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in &self.headers {
            let mut value = value.trim_ascii().to_vec();
            value.dedup_by(|next, before| (*next, *before) == (b' ', b' '));
            headers.entry(&name[..]).or_default().push(value);
        }
        headers
    }

    /// Signs all headers, the body, and a query in its canonical form.
    pub(crate) fn signature(&self, query: &str) -> String {
        let mut canonical = format!("POST\n/\n{query}\n").into_bytes();
        for (name, values) in self.canonical_headers() {
            canonical.extend([name, b":", &values.join(&b','), b"\n"].concat());
        }
        let body = hex::encode(Sha256::digest(&self.body));
        canonical.extend([&b"\n"[..], &self.header_names(), b"\n", body.as_bytes()].concat());
        let (_, scope) = CREDENTIAL.split_once('/').unwrap();
        let to_sign = format!("{ALGORITHM}\n{STAMP}\n{scope}\n{}", hex::encode(Sha256::digest(canonical)));
        let mac = |key: Vec<u8>, text: &str| {
            Hmac::<Sha256>::new_from_slice(&key).unwrap().chain_update(text).finalize().into_bytes().to_vec()
        };
        hex::encode(scope.split('/').chain([to_sign.as_str()]).fold(format!("AWS4{SECRET}").into_bytes(), mac))
    }
}
