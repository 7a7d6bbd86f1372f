//! Statements that Regions sign, as saved reports hold them, and the public keys that verify them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kms_audit::{Signature, SigningKeyId};
use kms_client::Client;
use kms_crypto::SigningPublicKey;
use kms_node::signatures::RegionKeys;
use kms_proto::cluster::v1::ListSigningKeysRequest;
use kms_types::RegionName;
use serde::{Deserialize, Serialize};

/// A Region's statement and its signature, in Base64.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    pub(super) region: String,
    statement: String,
    signing_key_id: String,
    signature: String,
}

impl Signed {
    /// Creates the saved form of a Region's answer.
    pub(super) fn new(region: &RegionName, statement: &[u8], signing_key_id: &[u8], signature: &[u8]) -> Self {
        Self {
            region: region.to_string(),
            statement: BASE64_STANDARD.encode(statement),
            signing_key_id: BASE64_STANDARD.encode(signing_key_id),
            signature: BASE64_STANDARD.encode(signature),
        }
    }

    /// Returns the bytes of the statement and the signature. Neither has been verified.
    ///
    /// # Errors
    /// Returns what is wrong with the statement, as the end of a sentence.
    pub(super) fn parts(&self) -> Result<(Vec<u8>, Signature), &'static str> {
        let bytes = |text: &String| BASE64_STANDARD.decode(text).map_err(|_form| "is not Base64");
        let statement = bytes(&self.statement)?;
        let key: [u8; 32] = bytes(&self.signing_key_id)?.try_into().map_err(|_length| "names no signing key")?;
        Ok((statement, Signature { key: SigningKeyId::from_bytes(key), bytes: bytes(&self.signature)? }))
    }
}

/// Asks a Region for the public keys of all Regions.
///
/// # Errors
/// Fails when the Region does not answer.
pub(super) async fn signing_keys(client: &Client, region: &RegionName) -> anyhow::Result<RegionKeys> {
    let mut service = client.residency(region)?;
    let answer = client.ask(region, service.list_signing_keys(ListSigningKeysRequest {})).await?;
    let mut keys = RegionKeys::default();
    for key in answer.keys {
        // A key of a kind that this version does not know checks nothing.
        if let (Ok(region), Ok(public)) =
            (RegionName::parse(&key.region), SigningPublicKey::from_bytes(&key.public_key))
        {
            keys.add(region, public);
        }
    }
    Ok(keys)
}
