//! Removes old files from the backup folder. No other code of a node removes a finished file.
//!
//! Whatever has chosen the files may be out of date: a snapshot can be taken at any moment, and put back days later. So each
//! file is compared with the store once more.

use super::survey::{self, Standing, Survey};
use crate::node::backups::ledger::Ledger;
use kms_backup::{Contents, FolderFile, RegionFiles, matches_receipts};
use std::io::ErrorKind;

/// Removes those of the `old` files whose contents the store has now. `open` is the file to which the node is appending.
pub(super) fn prune(
    files: &RegionFiles,
    ledger: &Ledger,
    open: Option<FolderFile>,
    old: &[FolderFile],
) -> anyhow::Result<()> {
    let mut entries = Survey::take(files, ledger, open)?.0;
    entries.retain(|entry| old.contains(&entry.file));

    // A full backup and its file of changes can be read only together.
    for pair in entries.chunk_by(|a, b| a.file.generation == b.file.generation && a.file.number == b.file.number) {
        let mut is_proven = true;
        for entry in pair {
            is_proven &= match entry.standing {
                Standing::Written => survey::contents(files, ledger, entry.file)? == Contents::Same,
                Standing::Merged(_) => {
                    matches_receipts(&files.path(entry.file), entry.file.kind, &ledger.receipts(files, entry.file)?)?
                }
                Standing::Lacking => false,
            };
        }

        for entry in pair {
            if !is_proven {
                tracing::warn!(
                    file = files.name(entry.file),
                    "an old backup file stays, because it is not as this node wrote or merged it"
                );
            } else if let Err(error) = std::fs::remove_file(files.path(entry.file))
                && error.kind() != ErrorKind::NotFound
            {
                return Err(error.into());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::backups::ledger::{receipt_row, reported_row};
    use kms_backup::{Generation, Kind, Position};
    use kms_core::recovery::backup::{Coverage, Receipt};
    use kms_store::MemoryStore;
    use kms_types::{ClusterId, RegionName};
    use std::sync::Arc;

    const GENERATION: Generation = Generation { number: 1, id: 7 };

    fn bytes(records: &str) -> Vec<u8> {
        let position = Position { batches: 2, intact: Position::BYTES + records.len() as u64 };
        [position.encode(), records.into()].concat()
    }

    fn files_in(directory: &tempfile::TempDir) -> RegionFiles {
        RegionFiles {
            directory: directory.path().to_owned(),
            cluster_id: ClusterId::parse("prod").unwrap(),
            region: RegionName::parse("eu-west-1").unwrap(),
        }
    }

    /// Lets a store write the files with the number 1, and puts one more file into the folder. Then asks for the removal of all,
    /// with a batch number beyond all of them. Returns whether that one file has stayed.
    fn stays(number: u64, kind: Kind, records: &str) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let files = files_in(&directory);
        let file = |number, kind| FolderFile { generation: GENERATION, number, kind };

        let ledger = Ledger(Arc::new(MemoryStore::default()));
        ledger.set_batches(GENERATION, 100).unwrap();
        for own in [file(1, Kind::Full), file(1, Kind::Changes)] {
            let written = bytes("own record");
            std::fs::write(files.path(own), &written).unwrap();
            let receipt = receipt_row(own, Receipt::default().after(&written));
            ledger.write([receipt, reported_row(GENERATION.id, 0)]).unwrap();
        }

        let path = files.path(file(number, kind));
        std::fs::write(&path, bytes(records)).unwrap();
        prune(&files, &ledger, Some(file(3, Kind::Changes)), &files.list().unwrap()).unwrap();
        path.exists()
    }

    #[test]
    fn a_file_stays_if_another_one_of_its_name_was_merged() {
        let directory = tempfile::tempdir().unwrap();
        let files = files_in(&directory);
        let file = FolderFile { generation: GENERATION, number: 1, kind: Kind::Changes };

        let ledger = Ledger(Arc::new(MemoryStore::default()));
        let receipt = Receipt::default().after(&bytes("own record"));
        let merged = Coverage {
            files: vec![(files.name(file), receipt.length)],
            receipts: vec![(files.name(file), receipt)],
            positions: Vec::new(),
        };
        ledger.add_merged(&merged, Default::default()).unwrap();

        for (records, stays) in [("its record", true), ("short", true), ("own record", false)] {
            std::fs::write(files.path(file), bytes(records)).unwrap();
            prune(&files, &ledger, None, &[file]).unwrap();
            assert_eq!(files.path(file).exists(), stays, "{records}");
        }
    }

    #[test]
    fn a_file_stays_if_an_old_position_hides_its_later_records() {
        let directory = tempfile::tempdir().unwrap();
        let files = files_in(&directory);
        let file = FolderFile { generation: GENERATION, number: 1, kind: Kind::Changes };

        let ledger = Ledger(Arc::new(MemoryStore::default()));
        let receipt = Receipt::default().after(&bytes("own record"));
        ledger.set_batches(GENERATION, 2).unwrap();
        ledger.write([receipt_row(file, receipt), reported_row(GENERATION.id, 0)]).unwrap();
        ledger.set_closed_length(file, receipt.length + 4).unwrap();

        for (end, standing) in [("later", Standing::Lacking), ("torn", Standing::Written)] {
            std::fs::write(files.path(file), [bytes("own record"), end.into()].concat()).unwrap();
            assert_eq!(Survey::take(&files, &ledger, None).unwrap().0[0].standing, standing);
            prune(&files, &ledger, None, &[file]).unwrap();
            assert_eq!(files.path(file).exists(), standing == Standing::Lacking);
        }
    }

    #[test]
    fn only_a_file_that_matches_its_receipt_is_removed() {
        for kind in [Kind::Full, Kind::Changes] {
            assert!(!stays(1, kind, "own record"), "{kind:?}");
            assert!(stays(2, kind, "own record"), "{kind:?} was written after the snapshot");
            for other in ["its record", "own record, and a later one", "short"] {
                assert!(stays(1, kind, other), "{kind:?}: {other}");
            }
        }
    }
}
