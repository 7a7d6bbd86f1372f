//! Encodes a [`Coverage`] as it is stored in backups and in a Region's ledger, and sent with `ConfirmRestore`.
//!
//! All three have a list of names with numbers that only grow. A file has its own name and its length. A position has two
//! entries, under names that no file has, so version 0.3 passes them on although it knows no positions. A receipt has
//! such a name too, which ends in its tail.

use kms_core::recovery::backup::{Coverage, Reach, Receipt};
use kms_types::Timestamp;
use std::collections::BTreeMap;

/// A name with its number.
pub type Entry = (String, u64);

const POSITION: &str = "position";
const RECEIPT: &str = "receipt";
const BATCH: &str = "batch";
const TIME: &str = "time";

/// Returns the names of the two entries of a generation's position.
#[must_use]
pub fn position_names(generation: u64) -> [String; 2] {
    [BATCH, TIME].map(|part| format!("{POSITION}/{generation:016x}/{part}"))
}

/// Returns the beginning of the names of a file's receipts.
#[must_use]
pub fn receipt_prefix(file: &str) -> String {
    format!("{RECEIPT}/{file}/")
}

/// Encodes a coverage: first its files, then their receipts, then its positions.
#[must_use]
pub fn encode(coverage: &Coverage) -> Vec<Entry> {
    let mut entries = coverage.files.clone();
    for (file, receipt) in &coverage.receipts {
        entries.push((format!("{}{:016x}", receipt_prefix(file), receipt.tail), receipt.length));
    }
    for (generation, reach) in &coverage.positions {
        entries.extend(position_names(*generation).into_iter().zip([reach.batch, reach.at.millis()]));
    }
    entries
}

/// Decodes entries in any order. A position that lacks one of its entries has zero there.
pub fn decode(entries: impl IntoIterator<Item = Entry>) -> Coverage {
    let mut files = Vec::new();
    let mut receipts = Vec::new();
    let mut positions = BTreeMap::<u64, Reach>::new();

    for (name, number) in entries {
        if let Some((file, tail)) = parse_receipt(&name) {
            receipts.push((file.to_owned(), Receipt { length: number, tail }));
            continue;
        }
        match parse_position(&name) {
            Some((generation, BATCH)) => {
                let reach = positions.entry(generation).or_default();
                reach.batch = reach.batch.max(number);
            }
            Some((generation, TIME)) => {
                let reach = positions.entry(generation).or_default();
                reach.at = reach.at.max(Timestamp::from_millis(number));
            }
            _ => files.push((name, number)),
        }
    }
    Coverage { files, receipts, positions: positions.into_iter().collect() }
}

fn parse_receipt(name: &str) -> Option<(&str, u64)> {
    let (file, tail) = name.strip_prefix(RECEIPT)?.strip_prefix('/')?.split_once('/')?;
    Some((file, u64::from_str_radix(tail, 16).ok()?))
}

fn parse_position(name: &str) -> Option<(u64, &str)> {
    let (generation, part) = name.strip_prefix(POSITION)?.strip_prefix('/')?.split_once('/')?;
    Some((u64::from_str_radix(generation, 16).ok()?, part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_and_positions_are_stored_as_entries_after_the_files() {
        let reach = Reach { batch: 7, at: Timestamp::from_millis(9) };
        let coverage = Coverage {
            files: vec![("a.backup".to_owned(), 3)],
            receipts: vec![("a.backup".to_owned(), Receipt { length: 2, tail: 0xd })],
            positions: vec![(0xabc, reach)],
        };
        // Frozen: these names are in backups and stores in the field.
        let stored = [
            ("a.backup", 3),
            ("receipt/a.backup/000000000000000d", 2),
            ("position/0000000000000abc/batch", 7),
            ("position/0000000000000abc/time", 9),
        ];
        let stored = stored.map(|(name, number)| (name.to_owned(), number));

        assert_eq!(encode(&coverage), stored);
        assert_eq!(decode(stored.into_iter().rev()), coverage);
    }
}
