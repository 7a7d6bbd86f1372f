//! The messages of backup files: stored samples, round trips, and refusal of all other bytes.

use kms_core::control::ControlChange;
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::regional::RegionalChange;
use kms_proto::backup_codec::{
    BackupEnd, BackupHeader, BackupItem, decode_end, decode_header, decode_item, decode_key, encode_end, encode_header,
    encode_item, encode_key,
};
use kms_proto::folder_codec::{FolderChange, decode_change, encode_change};
use kms_proto::{control_codec, regional_codec};
use kms_types::{ClusterId, RegionName, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use std::path::PathBuf;
use std::sync::Arc;

fn vectors(folder: &str, name: &str) -> Vec<Vec<u8>> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors").join(folder).join(name);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    text.lines().map(|line| hex::decode(line).unwrap()).collect()
}

/// Returns a stored sample of the regional state.
fn regional(name: &str) -> RegionalChange {
    let row = vectors("state", &format!("regional-row-{name}.hex"));
    regional_codec::row_to_change(&row[0], &row[1]).unwrap()
}

fn header() -> BackupHeader {
    BackupHeader {
        cluster_id: ClusterId::parse("prod").unwrap(),
        region: RegionName::parse("us-east-1").unwrap(),
        origin: BackupOrigin {
            taken_at: Timestamp::from_millis(1_790_000_000_000),
            store_since: Timestamp::from_millis(1_780_000_000_000),
        },
        applied_index: 36,
        audit_sequence: 14,
        audit_hash: "ab".repeat(32),
        recipient: [7; 32],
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

fn stamped_header() -> BackupHeader {
    BackupHeader { signing_key_id: Some([8; 32]), region_data_key: vec![6; 10], ..header() }
}

/// Returns the records that only files with stamps have, each with the name of its stored sample.
fn stamped_items() -> [(&'static str, BackupItem); 5] {
    let RegionalChange::PutStamps(_, stamps) = regional("stamps") else { unreachable!("a sample of another kind") };
    let removals = ["tombstones-dropped", "tombstone-of-grant", "tombstone-of-alias", "tombstone-of-key"].map(|name| {
        let RegionalChange::PutRemoval(removal, stamp) = regional(name) else {
            unreachable!("a sample of another kind")
        };
        (removal, stamp)
    });
    let vouchers = [(kms_types::KeyMaterialId::from_bytes([7; 32]), vec![9; 64])].into();
    let covered = "prod.us-east-1.0002-0000000000000abc.000014.changes".to_owned();
    [
        ("stamped-key-v1.hex", BackupItem::Key(KeyBackup { stamps: Some(Arc::unwrap_or_clone(stamps)), ..key() })),
        ("vouched-key-v1.hex", BackupItem::Key(KeyBackup { vouchers, ..key() })),
        ("tombstones-v1.hex", BackupItem::Removals(removals.into())),
        ("coverage-v1.hex", BackupItem::Coverage(vec![(covered, 4_096)])),
        ("loss-record-v1.hex", BackupItem::Losses(crate::state_formats::recovery::loss_record())),
    ]
}

fn end() -> BackupEnd {
    BackupEnd { keys: 300, signing_key_id: [8; 32], signature: vec![9; 64] }
}

fn key() -> KeyBackup {
    let (RegionalChange::PutKey(record), RegionalChange::PutLastUse(_, last_use)) =
        (regional("key-enabled"), regional("last-use"))
    else {
        unreachable!("samples of other kinds")
    };
    let (RegionalChange::PutAlias(alias), RegionalChange::PutGrant(grant)) = (regional("alias"), regional("grant"))
    else {
        unreachable!("samples of other kinds")
    };
    let (aliases, grants) = (vec![alias], vec![grant]);
    KeyBackup {
        record,
        stamps: None,
        set: None,
        vouchers: [].into(),
        aliases,
        last_use: Some((*last_use).clone()),
        grants,
        part: 1,
        more: true,
    }
}

fn multi_region_key() -> KeyBackup {
    let row = vectors("state", "control-row-key-set.hex");
    let ControlChange::PutKeySet(set) = control_codec::row_to_change(&row[0], &row[1]).unwrap() else {
        unreachable!("a sample of another kind")
    };
    let mut record = kms_core::regional::KeyRecord::clone(&key().record);
    record.key_id = set.key_id;
    let (aliases, grants) = (Vec::new(), Vec::new());
    let whole = KeyBackup {
        record: Arc::new(record),
        stamps: None,
        set: Some(set),
        vouchers: [].into(),
        aliases,
        last_use: None,
        grants,
        part: 0,
        more: false,
    };
    let [part] = whole.into_parts().try_into().unwrap();
    part
}

#[test]
fn stored_samples_decode_and_encode_to_the_same_bytes() {
    let samples = [
        ("header-v1.hex", encode_header(&header())),
        ("key-v1.hex", encode_key(&key())),
        ("multi-region-key-v1.hex", encode_key(&multi_region_key())),
        ("end-v1.hex", encode_end(&end())),
    ];
    for (name, encoded) in &samples {
        let stored = vectors("backup", name);
        assert_eq!(stored.first().map(hex::encode), Some(hex::encode(encoded)), "{name}");
    }
    assert_eq!(decode_header(&samples[0].1), Ok(header()));
    assert_eq!(decode_key(&samples[1].1), Ok(key()));
    assert_eq!(decode_key(&samples[2].1), Ok(multi_region_key()));
    assert_eq!(decode_end(&samples[3].1), Ok(end()));
}

#[test]
fn stored_samples_with_stamps_decode_and_encode_to_the_same_bytes() {
    let header = ("stamped-header-v1.hex", encode_header(&stamped_header()));
    assert_eq!(decode_header(&header.1), Ok(stamped_header()));
    let items = stamped_items().map(|(name, item)| {
        assert_eq!(decode_item(&encode_item(&item)).as_ref(), Ok(&item), "{name}");
        (name, encode_item(&item))
    });
    let other =
        items.into_iter().chain([header]).filter(|(name, bytes)| vectors("backup", name).first() != Some(bytes));
    let other: Vec<_> = other.map(|(name, bytes)| format!("{name}: {}", hex::encode(bytes))).collect();
    assert!(other.is_empty(), "these differ from tests/vectors/backup:\n{}", other.join("\n"));
    assert_eq!(decode_item(&vectors("backup", "key-v1.hex")[0]), Ok(BackupItem::Key(key())));
}

#[test]
fn rows_of_another_key_are_refused() {
    let RegionalChange::PutGrant(grant) = regional("grant") else { unreachable!("a sample of another kind") };
    let mixed = KeyBackup { grants: vec![grant], ..multi_region_key() };
    assert_eq!(decode_key(&encode_key(&mixed)).unwrap_err().problem, "a row that does not belong to the key");
}

#[test]
fn records_of_a_backup_folder_keep_their_bytes() {
    let RegionalChange::PutGrant(grant) = regional("grant") else { unreachable!("a sample of another kind") };
    let RegionalChange::PutAlias(alias) = regional("alias") else { unreachable!("a sample of another kind") };
    let shared = |value| FolderChange::Shared(control_codec::Row { key: vec![0x2d], value });
    // Frozen: each kind of record has this field number in folders in the field.
    let records = [
        (3, FolderChange::Key(key())),
        (4, FolderChange::KeySet(multi_region_key())),
        (5, FolderChange::Regional(regional("alias"))),
        (5, FolderChange::Regional(regional("grant"))),
        (5, FolderChange::Regional(regional("tombstone-of-key"))),
        (6, FolderChange::Regional(RegionalChange::DeleteKey(grant.key_id))),
        (6, FolderChange::Regional(RegionalChange::DeleteAlias(alias.account, alias.name.clone()))),
        (6, FolderChange::Regional(RegionalChange::DeleteGrant(grant.key_id, grant.grant_id))),
        (7, shared(Some(vec![1]))),
        (8, shared(None)),
        (9, FolderChange::CorrectedKey(key())),
    ];
    let at = Timestamp::from_millis(7);
    assert_eq!(encode_change(at, &FolderChange::Probe), [0x08, 1, 0x10, 7]);
    for (field, change) in records {
        let bytes = encode_change(at, &change);
        assert_eq!(bytes[..5], [0x08, 1, 0x10, 7, field << 3 | 2]);
        assert_eq!(decode_change(&bytes), Ok((at, change)));
    }
    decode_change(&encode_change(at, &FolderChange::Regional(regional("material")))).unwrap_err();
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_bytes_are_refused_or_canonical(
        which in 0_usize..8,
        place in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        cut in any::<bool>(),
        arbitrary in vec(any::<u8>(), 0..200),
    ) {
        let samples = [encode_header(&header()), encode_key(&key()), encode_key(&multi_region_key()), encode_end(&end())];
        let stamped = stamped_items().map(|(_, item)| encode_item(&item));
        let mut damaged = samples.into_iter().chain(stamped).chain([encode_header(&stamped_header())]).nth(which).unwrap();
        let at = place.index(damaged.len());
        if cut { damaged.truncate(at) } else { damaged[at] = byte }
        for bytes in [damaged, arbitrary] {
            if let Ok(header) = decode_header(&bytes) {
                prop_assert_eq!(&encode_header(&header), &bytes);
            }
            if let Ok(key) = decode_key(&bytes) {
                prop_assert_eq!(&encode_key(&key), &bytes);
            }
            if let Ok(item) = decode_item(&bytes) {
                prop_assert_eq!(&encode_item(&item), &bytes);
            }
            if let Ok(end) = decode_end(&bytes) {
                prop_assert_eq!(&encode_end(&end), &bytes);
            }
        }
    }
}

#[test]
fn the_members_of_format_level_11_follow_the_earlier_ones_in_a_header() {
    let series_since = Some(Timestamp::from_millis(2));
    let header = BackupHeader { succeeds: 1, series_since, known_batches: vec![(3, 4)], ..stamped_header() };
    let added = hex::decode("b1040100000000000000c2040b0903000000000000001004c80402").unwrap();

    let bytes = [encode_header(&stamped_header()), added].concat();
    assert_eq!(encode_header(&header), bytes);
    assert_eq!(decode_header(&bytes), Ok(header));
}
