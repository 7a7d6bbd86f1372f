//! The floor: the least work that answers Encrypt. It has one random key, no policies and no audit log.
//!
//! It shares no code with a node's operations, so that it does not become slower with them.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use aws_lc_rs::rand::{SystemRandom, fill};
use base64::Engine as _;
use http::HeaderMap;
use kms_aws::blob_codec;
use kms_aws_client::signature::Signer;
use serde::Deserialize;
use std::collections::BTreeMap;

const SALT_BYTES: usize = 16;

pub(super) struct Floor(hmac::Key);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Encrypt<'a> {
    key_id: &'a str,
    plaintext: &'a str,
    #[serde(borrow)]
    encryption_context: BTreeMap<&'a str, &'a str>,
}

impl Floor {
    pub(super) fn new() -> anyhow::Result<Self> {
        Ok(Self(hmac::Key::generate(HMAC_SHA256, &SystemRandom::new())?))
    }

    /// Verifies the signature, parses the body, encrypts, and returns the answer's body; `None` for a wrong request.
    pub(super) fn answer(&self, signer: &mut Signer, headers: &HeaderMap, body: &[u8]) -> Option<String> {
        let expected = signer.authorization(headers, body)?;
        verify_slices_are_equal(expected.as_bytes(), headers.get("authorization")?.as_bytes()).ok()?;
        let Encrypt { key_id, plaintext, encryption_context } = serde_json::from_slice(body).ok()?;
        let blob = self.encrypt(key_id, &encryption_context, &blob_codec().decode(plaintext).ok()?)?;
        let mut answer = String::with_capacity(body.len() + 256);
        answer.push_str(r#"{"CiphertextBlob":""#);
        blob_codec().encode_string(blob, &mut answer);
        // A borrowed JSON string has no characters that need an escape.
        answer.extend([r#"","EncryptionAlgorithm":"SYMMETRIC_DEFAULT","KeyId":""#, key_id, r#""}"#]);
        Some(answer)
    }

    /// Encrypts with AES-256-GCM under a key that is derived for this message.
    pub(super) fn encrypt<S: AsRef<str>>(
        &self,
        key_id: &str,
        context: &BTreeMap<S, S>,
        plaintext: &[u8],
    ) -> Option<Vec<u8>> {
        let mut random = [0; SALT_BYTES + NONCE_LEN];
        fill(&mut random).ok()?;
        let (salt, nonce) = random.split_at(SALT_BYTES);
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, hmac::sign(&self.0, salt).as_ref()).ok()?);
        let mut associated = String::with_capacity(256);
        associated.push_str(key_id);
        context.iter().for_each(|(name, value)| associated.extend(["\0", name.as_ref(), "\0", value.as_ref()]));
        let mut blob = Vec::with_capacity(random.len() + plaintext.len() + AES_256_GCM.tag_len());
        blob.extend_from_slice(plaintext);
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut blob).ok()?;
        blob.extend_from_slice(&random);
        Some(blob)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::RegionName;

    #[test]
    fn the_floor_encrypts_only_what_is_signed() {
        let mut signer = Signer::new("id", "secret", &RegionName::parse("eu-west-1").unwrap());
        let body = r#"{"KeyId":"k","Plaintext":"AAAA","EncryptionContext":{}}"#;
        let names = ["content-type", "host", "x-amz-date", "x-amz-target"].into_iter();
        let mut headers: HeaderMap =
            names.map(|name| (name.parse().unwrap(), "20260101T000000Z".parse().unwrap())).collect();
        headers.insert("authorization", signer.authorization(&headers, body.as_bytes()).unwrap().parse().unwrap());
        let floor = Floor::new().unwrap();
        let answer = floor.answer(&mut signer, &headers, body.as_bytes()).unwrap();
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        let blob = blob_codec().decode(answer["CiphertextBlob"].as_str().unwrap()).unwrap();
        assert_eq!(blob.len(), 3 + 16 + SALT_BYTES + NONCE_LEN);
        assert_eq!(floor.answer(&mut signer, &headers, body.replace("AAAA", "BBBB").as_bytes()), None);
    }
}
