//! Encrypted backups: the stored sample, round trips, and every kind of damage.

use crate::fixture::{Dry, Stream, Vectors, frozen_material, specs};
use hex::encode;
use kms_crypto::{
    BackupIdentity, BackupOpener, BackupRecipient, BackupRecord, BackupSealer, CryptoError, KeyMaterial, SealingKey,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use std::assert_matches;

const BACKUP: &str = include_str!("../../../../tests/vectors/crypto/backup-v1.txt");

fn identity(label: &str) -> BackupIdentity {
    BackupIdentity::generate(&Stream::new(label)).unwrap()
}

/// Writes a file. Returns its parts: the start, and each record.
fn write(recipient: &BackupRecipient, header: &[u8], records: &[(Vec<u8>, Vec<KeyMaterial>)]) -> Vec<Vec<u8>> {
    let entropy = Stream::new("frozen backup");
    let (mut sealer, start) = BackupSealer::begin(recipient, header, &entropy).unwrap();
    let mut parts = vec![start];
    for (message, materials) in records {
        parts.push(sealer.seal(message, materials, &entropy).unwrap());
    }
    parts.push(sealer.finish(b"end", &entropy).unwrap());
    parts
}

/// Reads a file as its readers do, piece by piece.
fn read(identity: &BackupIdentity, file: &[u8]) -> Result<(Vec<u8>, Vec<BackupRecord>), CryptoError> {
    const CUT: CryptoError = CryptoError::Malformed("cut");
    let length = BackupOpener::start_length(file.first_chunk().ok_or(CUT)?)?;
    let (start, mut rest) = file.split_at_checked(length).ok_or(CUT)?;
    let header = BackupOpener::header(start)?.to_vec();
    let mut opener = BackupOpener::begin(identity, start)?;
    let mut records: Vec<BackupRecord> = Vec::new();
    while !records.last().is_some_and(|record| record.is_last) {
        let length = BackupOpener::record_length(rest.first_chunk().ok_or(CUT)?)?;
        let (record, after) = rest.split_at_checked(BackupOpener::HEAD_BYTES + length).ok_or(CUT)?;
        records.push(opener.open(record)?);
        rest = after;
    }
    if rest.is_empty() { Ok((header, records)) } else { Err(CUT) }
}

#[test]
fn a_file_of_the_folder_opens_with_the_regions_key_or_the_recipients_and_no_other() {
    let (identity, entropy) = (identity("recipient"), Stream::new("second seal"));
    let [region, other] = ["region", "other"].map(|label| SealingKey::generate(&Stream::new(label)).unwrap());
    let begin =
        || BackupSealer::begin_for_region(&identity.recipient(), &region.public(), |key| key, &entropy).unwrap();
    let ((sealer, start), (_, other_start)) = (begin(), begin());
    let (sealed, end) = (BackupOpener::header(&start).unwrap(), sealer.finish(b"end", &entropy).unwrap());
    let open = |key, sealed, start| Ok(BackupOpener::begin_as_region(key, sealed, start)?.open(&end)?.message);
    assert_eq!(open(&region, sealed, &start), Ok(b"end".to_vec()));
    assert_eq!(read(&identity, &[start.as_slice(), &end].concat()).unwrap().1[0].message, b"end");

    assert_eq!(open(&other, sealed, &start), Err(CryptoError::Refused));
    assert_eq!(open(&region, sealed, &other_start), Err(CryptoError::Refused), "the header is authenticated");
    assert_eq!(open(&region, BackupOpener::header(&other_start).unwrap(), &start), Err(CryptoError::Refused));
    open(&region, &[], &start).unwrap_err();
}

#[test]
fn the_stored_backup_is_reproduced_and_opens() {
    let identity = identity("frozen backup identity");
    let materials: Vec<_> = specs().map(frozen_material).collect();
    let message = b"a message with the material of every key spec".to_vec();
    let records = [(message.clone(), materials), (b"another".to_vec(), Vec::new())];
    let file = write(&identity.recipient(), b"header", &records).concat();
    let lines = [
        ("identity", identity.expose_for_file().trim_end().to_owned()),
        ("recipient", identity.recipient().to_text()),
        ("recipient_fingerprint", encode(identity.recipient().fingerprint())),
        ("header", encode(b"header")),
        ("first_message", encode(&message)),
        ("file", encode(&file)),
    ];
    let v = Vectors::read(BACKUP);
    assert_eq!(lines.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>(), v.lines());

    let stored = BackupIdentity::parse(v.text("identity")).unwrap();
    assert_eq!(BackupRecipient::parse(v.text("recipient")).unwrap(), stored.recipient());
    let (header, opened) = read(&stored, &v.hex("file")).unwrap();
    assert_eq!((header, opened[0].message.clone()), (v.hex("header"), v.hex("first_message")));
    assert!(opened[0].materials.iter().eq(specs().map(frozen_material).collect::<Vec<_>>().iter()));
    assert_eq!((opened.len(), opened[2].message.as_slice()), (3, b"end".as_slice()));
}

fn small_file() -> (BackupIdentity, Vec<Vec<u8>>) {
    let (identity, material) = (identity("one"), || frozen_material(kms_types::KeySpec::Hmac224));
    let records = [1_u8, 2, 3].map(|n| (vec![n; 3], vec![material()]));
    let parts = write(&identity.recipient(), b"h", &records);
    (identity, parts)
}

#[test]
fn a_record_opens_only_in_its_place_in_its_file() {
    let (identity, parts) = small_file();
    let [start, one, two, three, end] = <&[Vec<u8>; 5]>::try_from(parts.as_slice()).unwrap();
    assert_eq!(read(&identity, &parts.concat()).unwrap().1.len(), 4);
    let refused = |parts: &[&Vec<u8>]| {
        let file: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        read(&identity, &file).unwrap_err();
    };
    refused(&[start, two, one, three, end]);
    refused(&[start, one, three, end]);
    refused(&[start, one, one, two, three, end]);
    refused(&[start, one, two, three]);
    refused(&[start, one, two, three, end, end]);
    refused(&[start, end]);
    let other = BackupSealer::begin(&identity.recipient(), b"h", &Stream::new("another file")).unwrap().1;
    refused(&[&other, one, two, three, end]);
}

#[test]
fn another_recipient_opens_nothing() {
    let (_, parts) = small_file();
    assert_eq!(read(&identity("other"), &parts.concat()).unwrap_err(), CryptoError::Refused);
}

#[test]
fn each_changed_or_missing_byte_is_noticed() {
    let (identity, parts) = small_file();
    let file = parts.concat();
    for at in 0..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        assert!(read(&identity, &changed).is_err(), "byte {at}");
        assert!(read(&identity, &file[..at]).is_err(), "{at} bytes");
    }
}

#[test]
fn both_sides_compute_the_digest_that_is_signed() {
    let (identity, entropy) = (identity("one"), Stream::new("two"));
    let (mut sealer, start) = BackupSealer::begin(&identity.recipient(), b"", &entropy).unwrap();
    let mut opener = BackupOpener::begin(&identity, &start).unwrap();
    assert_eq!(sealer.digest(), opener.digest());
    let record = sealer.seal(b"message", [], &entropy).unwrap();
    opener.open(&record).unwrap();
    assert_eq!(sealer.digest(), opener.digest());
    opener.open(&sealer.finish(b"", &entropy).unwrap()).unwrap();
    assert_eq!(opener.open(&record).unwrap_err(), CryptoError::Malformed("backup file"));
}

#[test]
fn keys_are_read_from_their_own_files_only() {
    let identity = identity("one");
    let (private, public) = (identity.expose_for_file(), identity.recipient().to_text());
    assert_eq!(BackupIdentity::parse(&format!(" {}\n", *private)).unwrap().recipient(), identity.recipient());
    for wrong in [public.as_str(), "", &private[1..], &private[..private.len() - 5]] {
        assert_matches!(BackupIdentity::parse(wrong), Err(CryptoError::Malformed(_)), "{wrong}");
    }
    for wrong in [private.as_str(), "", &public[..public.len() - 4]] {
        assert_matches!(BackupRecipient::parse(wrong), Err(CryptoError::Malformed(_)), "{wrong}");
    }
    assert_eq!(format!("{identity:?}"), "BackupIdentity(SealingKey(X-Wing, secret))");
}

#[test]
fn a_header_has_a_limit_and_randomness_is_needed() {
    let recipient = identity("one").recipient();
    let long = BackupSealer::begin(&recipient, &[0; 4097], &Stream::new("two")).unwrap_err();
    assert_matches!(long, CryptoError::Length { found: 4097, .. });
    assert_matches!(BackupSealer::begin(&recipient, b"", &Dry), Err(CryptoError::Entropy(_)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read(
        header in vec(any::<u8>(), 0..200),
        records in vec((vec(any::<u8>(), 0..300), vec(any::<Index>(), 0..3)), 0..6),
    ) {
        let specs: Vec<_> = specs().collect();
        let material = |index: &Index| frozen_material(specs[index.index(specs.len())]);
        let records: Vec<_> = records.into_iter().map(|(message, m)| (message, m.iter().map(material).collect())).collect();
        let identity = identity("one");
        let (read_header, opened) = read(&identity, &write(&identity.recipient(), &header, &records).concat()).unwrap();
        prop_assert_eq!(read_header, header);
        prop_assert_eq!(opened.len(), records.len() + 1);
        for (opened, (message, materials)) in opened.iter().zip(&records) {
            prop_assert_eq!((&opened.message, &opened.materials), (message, materials));
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..2000), length in 0_u32..900) {
        let start = [b"MRDB\x01".as_slice(), &length.to_be_bytes(), &bytes].concat();
        prop_assert!(read(&identity("one"), &bytes).is_err());
        prop_assert!(read(&identity("one"), &start).is_err());
    }
}
