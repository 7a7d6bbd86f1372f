//! Fixed names: Regions, the account, key IDs, material IDs and fake sealed boxes.

use kms_core::control::{InitialProperties, SealedBox};
use kms_types::{AccessKeyId, AccountId, KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::BTreeMap;

/// Returns one of three Regions that hold keys, or the fourth, which is a witness.
#[must_use]
pub fn region(n: usize) -> RegionName {
    let names = ["us-east-1", "eu-west-1", "ap-southeast-1", "sa-east-1"];
    RegionName::parse(names[n % names.len()]).unwrap()
}

/// Number of Regions that may hold keys.
pub const HOLDING_REGIONS: usize = 3;

/// Returns the only account.
#[must_use]
pub fn account() -> AccountId {
    AccountId::parse("111122223333").unwrap()
}

/// Returns the n-th multi-Region key ID.
#[must_use]
pub fn multi_region_key(n: u64) -> KeyId {
    KeyId::multi_region(u128::from(n).to_be_bytes())
}

/// Returns the n-th single-Region key ID.
#[must_use]
pub fn single_region_key(n: u64) -> KeyId {
    KeyId::single_region(u128::from(n).to_be_bytes())
}

/// Returns the n-th material ID.
#[must_use]
pub fn material(n: u64) -> KeyMaterialId {
    let mut bytes = [0; 32];
    bytes[24..].copy_from_slice(&n.to_be_bytes());
    KeyMaterialId::from_bytes(bytes)
}

/// Creates a fake box: readable text with the destination and the material, so that checks can look inside.
#[must_use]
pub fn sealed(source: &RegionName, destination: &RegionName, material_id: &KeyMaterialId) -> SealedBox {
    SealedBox { source: source.clone(), bytes: format!("to {destination}: {material_id}").into_bytes() }
}

/// Opens a fake box, in its destination only.
#[must_use]
pub fn open(destination: &RegionName, sealed: &SealedBox) -> Option<KeyMaterialId> {
    let text = str::from_utf8(&sealed.bytes).ok()?;
    let id = text.strip_prefix(&format!("to {destination}: "))?;
    KeyMaterialId::parse(id).ok()
}

/// Creates a fake box with a secret of the directory of principals.
#[must_use]
pub fn sealed_secret(source: &RegionName, destination: &RegionName, what: &str) -> SealedBox {
    SealedBox { source: source.clone(), bytes: format!("to {destination}: {what}").into_bytes() }
}

/// Returns the name of an access key's secret.
#[must_use]
pub fn access_key_secret(id: &AccessKeyId) -> String {
    format!("access key {id}")
}

/// Returns the name of the session token key of an epoch.
#[must_use]
pub fn session_key_secret(epoch: u64) -> String {
    format!("session key {epoch}")
}

/// Returns properties that depend on the creation time, which distinguishes a replica from an earlier one.
#[must_use]
pub fn initial(at: Timestamp) -> InitialProperties {
    let at = at.millis();
    InitialProperties {
        policy: format!("policy of {at}"),
        policy_names: Default::default(),
        description: String::new(),
        tags: BTreeMap::from([("created".to_owned(), at.to_string())]),
    }
}
