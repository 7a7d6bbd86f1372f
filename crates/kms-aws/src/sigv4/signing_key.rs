//! Derived signing keys, of which each principal caches a few.

use super::time::AmzDate;
use arc_swap::ArcSwapOption;
use aws_lc_rs::hmac::{HMAC_SHA256, Key, Tag, sign};
use kms_service::SecretAccessKey;
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroize as _;

/// The last part of every credential scope.
pub(super) const TERMINATOR: &str = "aws4_request";

/// Date, Region and service of a key.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) date: &'a AmzDate,
    pub(super) region: &'a str,
    pub(super) service: &'static str,
}

/// The HMAC state initialised with the signing key of one date, Region and service.
pub(super) struct SigningKey {
    day: u64,
    region: Box<str>,
    service: &'static str,
    keyed: Key,
}

impl SigningKey {
    /// Derives the key: a chain of four HMACs (AWS SigV4, "Calculate the signature").
    pub(super) fn derive(secret: &SecretAccessKey, Scope { date, region, service }: Scope<'_>) -> Self {
        let mut first = Vec::with_capacity(4 + secret.expose().len());
        first.extend_from_slice(b"AWS4");
        first.extend_from_slice(secret.expose().as_bytes());
        let mut keyed = Key::new(HMAC_SHA256, &first);
        first.zeroize();
        for part in [date.date(), region, service, TERMINATOR] {
            keyed = Key::new(HMAC_SHA256, sign(&keyed, part.as_bytes()).as_ref());
        }
        Self { day: date.day(), region: region.into(), service, keyed }
    }

    /// Returns the HMAC of a text.
    pub(super) fn sign(&self, text: &[u8]) -> Tag {
        sign(&self.keyed, text)
    }

    fn fits(&self, date: &AmzDate, region: &str, service: &str) -> bool {
        self.day == date.day() && &*self.region == region && self.service == service
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(hidden)")
    }
}

/// The signing keys of one principal: a slot for each of eight days, because a presigned request is valid for at most
/// seven. Read without a lock.
#[derive(Debug, Default)]
pub(crate) struct SigningKeys([ArcSwapOption<SigningKey>; 8]);

impl SigningKeys {
    pub(super) fn get_or_derive(&self, secret: &SecretAccessKey, scope: Scope<'_>) -> Arc<SigningKey> {
        let Scope { date, region, service } = scope;
        let slot = &self.0[usize::try_from(date.day() % 8).unwrap_or_default()];
        if let Some(key) = slot.load_full().filter(|key| key.fits(date, region, service)) {
            return key;
        }
        let key = Arc::new(SigningKey::derive(secret, scope));
        slot.store(Some(Arc::clone(&key)));
        key
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

    fn date(value: &str) -> AmzDate {
        AmzDate::parse(value).unwrap()
    }

    /// The AWS General Reference shows only the key, so the test compares the HMAC of an empty input.
    #[test]
    fn derivation_matches_the_documented_key() {
        let documented = hex::decode("c4afb1cc5771d871763a393e44b703571b55cc28424d1a5e86da6ed3c154a4b9").unwrap();
        let derived = SigningKey::derive(
            &SecretAccessKey::new(SECRET.into()),
            Scope { date: &date("20150830T123600Z"), region: "us-east-1", service: "iam" },
        );
        assert_eq!(derived.sign(b"").as_ref(), sign(&Key::new(HMAC_SHA256, &documented), b"").as_ref());
    }

    #[test]
    fn a_key_is_derived_once_per_date_and_region() {
        let (keys, secret) = (SigningKeys::default(), SecretAccessKey::new(SECRET.into()));
        let get =
            |day: &str, region: &str| keys.get_or_derive(&secret, Scope { date: &date(day), region, service: "kms" });
        let first = get("20150830T000000Z", "us-east-1");
        assert!(Arc::ptr_eq(&first, &get("20150830T235959Z", "us-east-1")));
        assert!(!Arc::ptr_eq(&first, &get("20150830T000000Z", "eu-west-1")));
        assert!(!Arc::ptr_eq(&first, &get("20150907T000000Z", "us-east-1")));
    }
}
