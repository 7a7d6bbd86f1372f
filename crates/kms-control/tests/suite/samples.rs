//! Regions and commands for the tests of the store and of whole clusters.

use kms_core::control::{ControlBody, CreateKeySet, InitialProperties, RegionRole, RegisterRegion, SealedBox};
use kms_types::{AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsage, Origin, RegionName};

pub const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];
/// Regions for members that join later.
const MORE_REGIONS: [&str; 2] = ["eu-north-1", "ca-central-1"];

pub fn region(index: usize) -> RegionName {
    RegionName::parse(REGIONS.iter().chain(&MORE_REGIONS).nth(index).unwrap()).unwrap()
}

pub fn register(key: u8) -> ControlBody {
    ControlBody::RegisterRegion(RegisterRegion {
        sealing_public_key: vec![1; 32],
        role: RegionRole::Full,
        signing_public_key: vec![key; 32],
    })
}

pub fn create_key(index: usize, number: u8) -> ControlBody {
    ControlBody::CreateKeySet(CreateKeySet {
        key_id: KeyId::multi_region([number; 16]),
        account: AccountId::parse("111122223333").unwrap(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: Origin::AwsKms,
        first: Some((
            KeyMaterialId::from_bytes([number; 32]),
            SealedBox { source: region(index), bytes: vec![number; 64] },
        )),
        initial: InitialProperties::default(),
    })
}
