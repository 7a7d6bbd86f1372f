//! Claims about damaged backup files: each message names the damage and its place.

use super::*;
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::regional::{KeyRecord, Lifecycle, LocalMaterial};
use kms_crypto::{BackupSealer, Entropy, EntropyError};
use kms_proto::backup_codec::{encode_end, encode_header, encode_key};
use kms_types::{AccountId, ClusterId, KeyId, KeySpec, KeyUsage, NameEpoch, Origin, RegionName, Timestamp};
use std::sync::Arc;

pub(crate) struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
        getrandom::fill(dest).map_err(|_unavailable| EntropyError)
    }
}

/// Returns the header of a file without stamps.
pub(crate) fn header(identity: &BackupIdentity) -> BackupHeader {
    let at = Timestamp::from_millis(1);
    BackupHeader {
        cluster_id: ClusterId::parse("prod").unwrap(),
        region: RegionName::parse("us-east-1").unwrap(),
        origin: BackupOrigin { taken_at: at, store_since: at },
        applied_index: 1,
        audit_sequence: 1,
        audit_hash: String::new(),
        recipient: identity.recipient().fingerprint(),
        signing_key_id: None,
        region_data_key: Vec::new(),
        is_partial: false,
        lacking: Vec::new(),
        authorities: Vec::new(),
        follows: 0,
        cluster_keys: Default::default(),
        regions: Default::default(),
        succeeds: 0,
        series_since: None,
        known_batches: Vec::new(),
    }
}

pub(crate) fn key(n: u8, material: &KeyMaterial) -> KeyBackup {
    let key_id = KeyId::single_region([n; 16]);
    let at = Timestamp::from_millis(1);
    let version =
        LocalMaterial { material_id: material.material_id(&key_id), created_at: at, rotation: None, import: None };
    let record = KeyRecord {
        key_id,
        account: AccountId::parse("111122223333").unwrap(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: Origin::AwsKms,
        created_at: at,
        description: String::new(),
        policy: "{}".into(),
        policy_names: NameEpoch::FIRST,
        tags: BTreeMap::new(),
        lifecycle: Lifecycle::Enabled,
        materials: vec![version],
        rotation: None,
        on_demand_rotations: 0,
    };
    KeyBackup::of_resource(&Arc::new(record), None, None)
}

/// Returns the private key, and a file with two keys in its parts. The second key can lack its material.
fn file(complete: bool) -> (BackupIdentity, [Vec<u8>; 4]) {
    let identity = BackupIdentity::generate(&SystemEntropy).unwrap();
    let (mut sealer, start) =
        BackupSealer::begin(&identity.recipient(), &encode_header(&header(&identity)), &SystemEntropy).unwrap();
    let material = KeyMaterial::generate(KeySpec::SymmetricDefault, &SystemEntropy).unwrap();
    let mut record =
        |n, materials: &[KeyMaterial]| sealer.seal(&encode_key(&key(n, &material)), materials, &SystemEntropy).unwrap();
    let one = record(1, std::slice::from_ref(&material));
    let two = record(2, if complete { std::slice::from_ref(&material) } else { &[] });
    let end = BackupEnd { keys: 2, signing_key_id: [0; 32], signature: Vec::new() };
    (identity, [start, one, two, sealer.finish(&encode_end(&end), &SystemEntropy).unwrap()])
}

fn read_all(identity: &BackupIdentity, bytes: &[u8]) -> Result<u64, String> {
    let mut file = BackupFile::open(bytes, &with_identity(identity)).map_err(|failure| failure.to_string())?;
    loop {
        match file.next().map_err(|failure| failure.to_string())? {
            Next::Item(..) => {}
            Next::End(end, _) => return Ok(end.keys),
        }
    }
}

#[test]
fn damage_is_named_with_its_place() {
    let (identity, parts) = file(true);
    let [start, one, two, end] = parts.each_ref().map(Vec::as_slice);
    assert_eq!(read_all(&identity, &parts.concat()), Ok(2));
    let second = format!("record 2 at byte {}", start.len() + one.len());
    let fails = |parts: &[&[u8]], message: &str| {
        assert_eq!(read_all(&identity, &parts.concat()), Err(message.to_owned()));
    };
    fails(&[start, one, end], &format!("{second} was changed, or belongs to another place or file"));
    fails(&[start, one, &two[..9]], &format!("{second} is incomplete: the file was cut off"));
    fails(&[start, one], &format!("{second} is missing: the file was cut off"));
    fails(&[start, one, two, end, &[0]], "the file has more bytes after its end");
    fails(&[&start[..20]], "the file ends in its header: it was cut off");
    fails(&[b"something else"], "this is not a backup, or it is from a newer version");
    let other = BackupIdentity::generate(&SystemEntropy).unwrap();
    assert!(read_all(&other, &parts.concat()).unwrap_err().starts_with("the backup is for the recipient "));
}

#[test]
fn a_key_without_its_material_is_damaged() {
    let (identity, parts) = file(false);
    assert!(read_all(&identity, &parts.concat()).unwrap_err().contains(" lacks the key material "));
}
