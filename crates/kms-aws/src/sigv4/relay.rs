//! SigV4 for a proxy beside the signer: verifies a request, and signs it for another Region.

use super::presented::{ALGORITHM, Presented};
use super::query::Query;
use super::signing_key::{Scope, SigningKey, SigningKeys, TERMINATOR};
use super::time::AmzDate;
use super::{CLOCK_SKEW_MAX, KMS, SignatureFault, Verifier};
use super::{canonical, check_date, check_signed_headers, signature};
use crate::FAILOVER_FROM;
use crate::handler::protocol::AwsService;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use http::request::Parts;
use kms_service::SecretAccessKey;
use kms_types::{RegionName, Timestamp};
use std::sync::Arc;

/// A secret access key with the signing keys that were derived from it. Clones share them.
#[derive(Clone, Debug)]
pub struct SigningSecret {
    secret: SecretAccessKey,
    derived: Arc<SigningKeys>,
}

impl SigningSecret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(secret: SecretAccessKey) -> Self {
        Self { secret, derived: Arc::default() }
    }

    /// Returns the text of the secret.
    #[must_use]
    pub fn expose(&self) -> &str {
        self.secret.expose()
    }
}

/// What the signature of a request claims. Only [`SignedRequest::verify`] checks it.
#[derive(Clone, Debug)]
pub struct SignedRequest {
    /// The access key ID.
    pub access_key: String,
    /// The Region of the credential scope, which may be a name such as `aws-global`.
    pub region: String,
    /// The service of the credential scope, such as `kms`.
    pub service: String,
    /// Whether the signature is in the query.
    pub is_presigned: bool,
    stamp: AmzDate,
    signed_headers: String,
}

impl SignedRequest {
    /// Reads the signature of a request; `None` if it has none, or an incomplete one.
    #[must_use]
    pub fn of(parts: &Parts) -> Option<Self> {
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let presented = Presented::find(parts, &query, Some(CLOCK_SKEW_MAX)).ok()?;
        let [access_key, _, region, service, _] = presented.scope.parts().map(str::to_owned);
        let (is_presigned, stamp) = (presented.expires.is_some(), presented.stamp);
        Some(Self { access_key, region, service, is_presigned, stamp, signed_headers: presented.signed_headers.into() })
    }

    /// Returns whether the signature covers a header, whose name is given in lower case.
    pub(crate) fn covers(&self, header: &str) -> bool {
        self.signed_headers.split(';').any(|name| name == header)
    }

    /// Dates a new request for [`Self::sign_for`]. The signature will cover its present headers and `Host`.
    #[must_use]
    pub fn begin(
        parts: &mut Parts,
        access_key: &str,
        service: &str,
        region: &RegionName,
        now: Timestamp,
    ) -> Option<Self> {
        let stamp = AmzDate::at(now);
        parts.headers.insert("x-amz-date", HeaderValue::from_str(stamp.as_str()).ok()?);

        // Proxies may change the user agent.
        let names = parts.headers.keys().map(|name| name.as_str()).filter(|name| *name != "user-agent");
        Some(Self {
            access_key: access_key.to_owned(),
            region: region.to_string(),
            service: service.to_owned(),
            is_presigned: false,
            stamp,
            signed_headers: names.chain(["host"]).collect::<Vec<_>>().join(";"),
        })
    }

    /// Checks a request as a Region would: signed headers, date, scope and signature. The Region of the
    /// scope and the session token are left to the caller and the Region. `any` is the name of any Region.
    ///
    /// # Errors
    /// [`SignatureFault`].
    pub fn verify(
        &self,
        parts: &Parts,
        body: &[u8],
        secret: &SigningSecret,
        any: &RegionName,
        now: Timestamp,
    ) -> Result<(), SignatureFault> {
        let verifier = Verifier::of_other_region(any.clone(), self.signing_name());
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let presented = Presented::find(parts, &query, verifier.window().presigned)?;
        check_signed_headers(parts, &presented)?;
        check_date(&presented, verifier.window().skew, now)?;
        let [_, date, _, service, terminator] = presented.scope.parts();
        let has_scope = (date, service, terminator) == (presented.stamp.date(), self.signing_name(), TERMINATOR);
        let expected = self.calculate(parts, body, secret).filter(|_| has_scope).ok_or(SignatureFault::Mismatch)?;
        verify_slices_are_equal(&expected, presented.signature.as_bytes()).map_err(|_other| SignatureFault::Mismatch)
    }

    /// Signs a request for a Region, with the same headers and [`FAILOVER_FROM`]. The date stays, so the request
    /// expires when the caller's own does. Returns `None` if the request cannot have such a signature.
    #[must_use]
    pub fn sign_for(&self, region: &str, mut parts: Parts, body: &[u8], secret: &SigningSecret) -> Option<Parts> {
        let note = FAILOVER_FROM;
        let mut names: Vec<&str> = self.signed_headers.split(';').collect();
        names.extend(parts.headers.contains_key(&note).then_some(note.as_str()));
        names.sort_unstable();
        names.dedup();
        let scope = format!("{}/{}/{region}/{}/{TERMINATOR}", self.access_key, self.stamp.date(), self.signing_name());
        let start = format!("{ALGORITHM} Credential={scope}, SignedHeaders={}, Signature=", names.join(";"));
        parts.headers.insert(AUTHORIZATION, HeaderValue::from_str(&start).ok()?);
        let signature = self.calculate(&parts, body, secret)?;
        parts.headers.insert(AUTHORIZATION, HeaderValue::from_bytes(&[start.as_bytes(), &signature].concat()).ok()?);
        Some(parts)
    }

    fn signing_name(&self) -> &'static str {
        let mut known = AwsService::ALL.into_iter().map(AwsService::signing_name);
        known.find(|name| *name == self.service).unwrap_or(KMS)
    }

    /// Returns the signature that belongs to the scope and the signed headers which a request presents.
    fn calculate(
        &self,
        parts: &Parts,
        body: &[u8],
        SigningSecret { secret, derived }: &SigningSecret,
    ) -> Option<[u8; 64]> {
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let presented = Presented::find(parts, &query, Some(CLOCK_SKEW_MAX)).ok()?;
        let [_, _, region, ..] = presented.scope.parts();
        let scope = Scope { date: &presented.stamp, region, service: self.signing_name() };

        // The cache has one key for each day. That of a failover must not replace the one that verifies the next request.
        let key = if region == self.region {
            derived.get_or_derive(secret, scope)
        } else {
            Arc::new(SigningKey::derive(secret, scope))
        };
        signature(&key, &presented, &canonical::hash(parts, &query, &presented, body)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sigv4::tests::{Draft, NOW, SECRET, principals};
    use std::assert_matches;

    fn secret() -> SigningSecret {
        SigningSecret::new(SecretAccessKey::new(SECRET.into()))
    }

    fn europe() -> RegionName {
        RegionName::parse("eu-west-1").unwrap()
    }

    fn verify(request: http::Request<Vec<u8>>, now: u64) -> Result<(), SignatureFault> {
        let (parts, body) = request.into_parts();
        SignedRequest::of(&parts).unwrap().verify(&parts, &body, &secret(), &europe(), Timestamp::from_millis(now))
    }

    #[test]
    fn a_request_is_verified_as_strictly_as_by_a_region() {
        let draft = || Draft::new("TrentService.Encrypt", b"{}");
        assert_eq!(verify(draft().sign(), NOW), Ok(()));
        assert_eq!(verify(Draft::form("Action=GetCallerIdentity").sign(), NOW + 600_000), Ok(()));
        assert_matches!(verify(draft().sign(), NOW + 600_000), Err(SignatureFault::Expired(_)));
        assert_matches!(verify(draft().sign(), NOW - 600_000), Err(SignatureFault::NotYetCurrent(_)));
        let other_body = draft().sign().map(|_| b"{ }".to_vec());
        for request in
            [other_body, Draft { secret: "other", ..draft() }.sign(), Draft { service: "s3", ..draft() }.sign()]
        {
            assert_eq!(verify(request, NOW), Err(SignatureFault::Mismatch));
        }
        let unsigned_target = Draft { signed: vec!["host", "x-amz-date"], ..draft() }.sign();
        assert_eq!(verify(unsigned_target, NOW), Err(SignatureFault::UnsignedHeader("X-Amz-Target")));
    }

    #[test]
    fn a_signature_for_another_region_leaves_the_callers_signing_key_cached() {
        let (parts, body) = Draft::new("TrentService.Encrypt", b"{}").sign().into_parts();
        let signed = SignedRequest::of(&parts).unwrap();
        let secret = secret();
        let cached = || {
            let scope = Scope { date: &signed.stamp, region: &signed.region, service: KMS };
            secret.derived.get_or_derive(&secret.secret, scope)
        };

        let before = cached();
        signed.sign_for("ap-southeast-1", parts.clone(), &body, &secret).unwrap();
        assert!(Arc::ptr_eq(&before, &cached()));

        let again = signed.sign_for(&signed.region, parts, &body, &secret).unwrap();
        let now = Timestamp::from_millis(NOW);
        assert_eq!(signed.verify(&again, &body, &self::secret(), &europe(), now), Ok(()));
    }

    #[test]
    fn the_other_region_accepts_the_new_signature_which_covers_the_note_and_keeps_the_date() {
        let (mut parts, _) = Draft::new("TrentService.Encrypt", b"{}").sign().into_parts();
        let signed = SignedRequest::of(&parts).unwrap();
        parts.headers.insert(FAILOVER_FROM, HeaderValue::from_static("us-east-1"));
        let mut parts = signed.sign_for("eu-west-1", parts, b"{ }", &secret()).unwrap();
        let region = Verifier::new(europe(), KMS);
        let accepts =
            |parts: &Parts, now| region.verify(&principals(), parts, b"{ }", Timestamp::from_millis(now)).is_ok();
        assert_eq!([accepts(&parts, NOW), accepts(&parts, NOW + 600_000)], [true, false]);
        parts.headers.remove(FAILOVER_FROM);
        assert!(!accepts(&parts, NOW));
    }
}
