//! Backups and the changes in a backup folder. An input is a whole file, or the message of one record: a fuzzer cannot
//! reach messages through their encryption, but anyone with the recipient's public key can write them.

use crate::vectors::{self, Constant};
use kms_crypto::{BackupIdentity, BackupOpener, BackupRecord, BackupSealer};
use kms_proto::folder_codec::{self, FolderChange};
use kms_proto::{backup_codec, control_codec, regional_codec, state::v1 as pb};
use kms_types::Timestamp;
use prost::Message as _;
use std::sync::LazyLock;

const VECTORS: &str = "crypto/backup-v1.txt";

static IDENTITY: LazyLock<BackupIdentity> =
    LazyLock::new(|| BackupIdentity::parse(&vectors::value(VECTORS, "identity")).unwrap());
static FILES: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let (mut sealer, start) = BackupSealer::begin(&IDENTITY.recipient(), b"header", &Constant).unwrap();
    let record = sealer.seal(b"message", [], &Constant).unwrap();
    let small = [start, record, sealer.finish(b"end", &Constant).unwrap()].concat();
    [hex::decode(vectors::value(VECTORS, "file")).unwrap(), small]
});

/// Returns the records of a complete file.
fn read(file: &[u8]) -> Option<Vec<BackupRecord>> {
    let (start, mut rest) = file.split_at_checked(BackupOpener::start_length(file.first_chunk()?).ok()?)?;
    BackupOpener::header(start).expect("the start has the length that it announces");
    let mut opener = BackupOpener::begin(&IDENTITY, start).ok()?;
    let mut records = Vec::new();
    while !rest.is_empty() {
        let length = BackupOpener::record_length(rest.first_chunk()?).ok()?;
        let (record, after) = rest.split_at_checked(BackupOpener::HEAD_BYTES + length)?;
        records.push(opener.open(record).ok()?);
        rest = after;
    }
    records.last()?.is_last.then_some(records)
}

/// Checks that only unchanged files open, and that a message has only one encoding.
pub fn check(input: &[u8]) -> bool {
    let opens = read(input).is_some();
    assert_eq!(opens, FILES.iter().any(|file| file == input));
    let encoded = [
        backup_codec::decode_header(input).map(|header| backup_codec::encode_header(&header)),
        backup_codec::decode_key(input).map(|key| backup_codec::encode_key(&key)),
        backup_codec::decode_shared(input).map(|shared| backup_codec::encode_shared(&shared)),
        backup_codec::decode_end(input).map(|end| backup_codec::encode_end(&end)),
        folder_codec::decode_change(input).map(|(at, change)| folder_codec::encode_change(at, &change)),
        backup_codec::decode_item(input).map(|item| backup_codec::encode_item(&item)),
    ];
    encoded.iter().flatten().for_each(|encoded| assert_eq!(encoded, input));
    opens || encoded.iter().any(Result::is_ok)
}

/// Returns the stored file and messages, and messages made of stored rows.
pub fn seeds() -> Vec<Vec<u8>> {
    let messages = vectors::samples("backup", "");
    let keys = messages.iter().filter_map(|sample| backup_codec::decode_key(&sample.value).ok());
    let mut changes: Vec<_> = keys.map(FolderChange::Key).collect();
    for sample in ["regional-row-alias", "regional-row-grant"].iter().flat_map(|kind| vectors::samples("state", kind)) {
        changes.push(FolderChange::Regional(regional_codec::row_to_change(&sample.key, &sample.value).unwrap()));
    }
    let mut seeds = FILES.to_vec();
    for sample in ["control-row-user", "control-row-role"].iter().flat_map(|kind| vectors::samples("state", kind)) {
        let row = pb::BackupRow { key: sample.key.clone(), value: sample.value.clone() };
        seeds.push(pb::BackupShared { format: 1, rows: vec![row] }.encode_to_vec());
        changes.push(FolderChange::Shared(control_codec::Row { key: sample.key, value: Some(sample.value) }));
    }
    seeds.extend(changes.iter().map(|change| folder_codec::encode_change(Timestamp::from_millis(1), change)));
    seeds.extend(messages.into_iter().map(|sample| sample.value));
    seeds
}
