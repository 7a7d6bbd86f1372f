//! Stored samples in `tests/vectors/state`. Each kind has one file with the row key (for a row) and the value, a line
//! of hex digits each. Files are only added: a changed file would mean that existing stores no longer open.

use crate::state_formats::samples;
use kms_proto::regional_codec::{STATE_PREFIXES, restoration_key};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Rows that 0.1 and 0.2 have written for a restored key. Later versions only look up whether a key has one.
const RESTORATIONS: [&str; 3] = ["begun", "complete", "of-backups"];

fn restoration_files() -> [String; 3] {
    RESTORATIONS.map(|name| format!("regional-row-restoration-{name}.hex"))
}

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/state")
}

#[test]
fn stored_samples_decode_and_encode_to_the_same_bytes() {
    let mut missing = Vec::new();
    for (name, sample) in samples::all() {
        let (key, value) = sample.encode();
        let Ok(text) = std::fs::read_to_string(folder().join(format!("{name}.hex"))) else {
            missing.push(format!("{name}.hex:\n{}\n{}", hex::encode(key), hex::encode(value)));
            continue;
        };
        let mut lines = text.lines().map(|line| hex::decode(line).unwrap());
        let frozen = (lines.next().unwrap(), lines.next().unwrap());
        assert_eq!(lines.next(), None, "{name}: lines after the value");
        assert_eq!(sample.decode_like(&frozen.0, &frozen.1).as_ref(), Ok(&sample), "{name}");
        assert_eq!((key, value), frozen, "{name}");
    }
    assert!(missing.is_empty(), "new samples; add their bytes to tests/vectors/state:\n{}", missing.join("\n"));
}

#[test]
fn every_stored_file_has_a_sample() {
    let names: BTreeSet<_> =
        samples::all().into_iter().map(|(name, _)| format!("{name}.hex")).chain(restoration_files()).collect();
    let files = std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(files.collect::<BTreeSet<_>>(), names);
}

#[test]
fn the_row_of_a_key_that_an_earlier_version_has_restored_is_found_and_not_loaded() {
    for file in restoration_files() {
        let text = std::fs::read_to_string(folder().join(&file)).unwrap();
        let key = hex::decode(text.lines().next().unwrap()).unwrap();
        assert_eq!(key, restoration_key(&samples::single()), "{file}");
        assert!(!STATE_PREFIXES.contains(&key[0]));
    }
}
