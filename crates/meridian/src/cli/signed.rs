//! The public keys that verify the statements which Regions sign.

use kms_audit::RegionKeys;
use kms_client::Client;
use kms_crypto::SigningPublicKey;
use kms_proto::cluster::v1::ListSigningKeysRequest;
use kms_types::RegionName;

pub(super) use kms_drill::signed::Signed;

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
