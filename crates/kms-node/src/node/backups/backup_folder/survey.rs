//! Compares the files in the folder with the [`Ledger`]. It reads names, sizes, and the beginning and end of files.

use crate::node::backups::ledger::Ledger;
use kms_backup::{Contents, FolderFile, Generation, Kind, Position, ReadError, RegionFiles, read_header};
use kms_files::uncached::UncachedFile;
use kms_proto::backup_codec::BackupHeader;
use kms_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io;
use std::path::Path;
use std::time::Duration;

/// How long the files of another store stay after they have been merged.
const MERGED_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Whether this store has the contents of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has written the file.
    Written,
    /// It has merged the file at this time.
    Merged(Timestamp),
    /// It has not.
    Lacking,
}

/// A file in the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) file: FolderFile,
    pub(super) bytes: u64,
    pub(super) standing: Standing,
}

/// The Region's files at one moment, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Survey(pub(super) Vec<Entry>);

impl Survey {
    /// Lists the folder. `open` is the file to which the node is appending. Blocks for as long as the volume does.
    pub(super) fn take(files: &RegionFiles, ledger: &Ledger, open: Option<FolderFile>) -> anyhow::Result<Self> {
        let (listed, mut entries, mut restored_at) = (files.list()?, Vec::new(), None);
        for generation in listed.chunk_by(|a, b| a.generation == b.generation).rev() {
            let is_written = is_written(files, ledger, generation, open)?;
            let mut marked_at = None;
            for &file in generation.iter().rev() {
                let path = files.path(file);
                let metadata = std::fs::metadata(&path)?;
                let bytes = length(&path, &metadata)?;
                let merged_at = ledger.merged_at(&files.name(file), bytes)?.or(restored_at);
                let standing =
                    if is_written { Standing::Written } else { merged_at.map_or(Standing::Lacking, Standing::Merged) };
                if file.kind == Kind::Restored && is_written {
                    marked_at =
                        Some(Timestamp::default().plus(metadata.modified()?.duration_since(std::time::UNIX_EPOCH)?));
                }
                // The mark of 0.2 is empty, so no store can lack it.
                if file.kind != Kind::Restored || is_written {
                    entries.push(Entry { file, bytes, standing });
                }
            }
            restored_at = marked_at.or(restored_at);
        }
        entries.reverse();
        Ok(Self(entries))
    }

    /// Returns the generations with files that this store lacks, each with the bytes of all its files.
    pub(super) fn lacking(&self) -> BTreeMap<Generation, u64> {
        let lacking = self.0.iter().filter(|it| it.standing == Standing::Lacking).map(|it| it.file.generation);
        let bytes = |generation| self.0.iter().filter(|it| it.file.generation == generation).map(|it| it.bytes).sum();
        lacking.map(|generation| (generation, bytes(generation))).collect()
    }

    /// Returns the survey as it was before this store merged any file.
    pub(super) fn without_merges(&self) -> Self {
        let unmerged = |entry: &Entry| match entry.standing {
            Standing::Merged(_) => Entry { standing: Standing::Lacking, ..*entry },
            Standing::Written | Standing::Lacking => *entry,
        };
        Self(self.0.iter().map(unmerged).collect())
    }

    /// Returns the last readable header of a generation.
    pub(super) fn header(&self, files: &RegionFiles, generation: Generation) -> Option<BackupHeader> {
        let mut own =
            self.0.iter().rev().filter(|it| it.file.generation == generation && it.file.kind != Kind::Restored);
        let unreadable =
            |error: &ReadError| tracing::warn!(%generation, %error, "a file in the backup folder cannot be read");
        own.find_map(|it| read_header(&files.path(it.file), it.file.kind).inspect_err(unreadable).ok())
    }

    /// Names the first file that this store lacks and cannot open, with the reason.
    pub(super) fn read_fault(&self, files: &RegionFiles) -> Option<String> {
        let mut lacking = self.0.iter().filter(|it| it.standing == Standing::Lacking);
        lacking
            .find_map(|it| File::open(files.path(it.file)).err().map(|why| format!("{}: {why}", files.name(it.file))))
    }

    /// Returns the files before `full` whose contents this store has.
    pub(super) fn covered(&self, full: FolderFile) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(move |it| it.file < full && it.standing != Standing::Lacking)
    }

    /// Returns the files to remove after `full` is complete. The survey must be from before its snapshot. One earlier
    /// full backup stays, with the changes after it.
    pub(super) fn removable(&self, full: FolderFile, now: Timestamp) -> Vec<FolderFile> {
        let fulls = self.covered(full).filter(|it| it.file.kind == Kind::Full && it.standing == Standing::Written);
        let fulls: Vec<FolderFile> = fulls.map(|it| it.file).collect();
        let Some(kept) = fulls.last() else { return Vec::new() };
        let others: BTreeSet<_> =
            self.0.iter().filter(|it| it.standing != Standing::Written).map(|it| it.file).collect();
        let lacking = self.lacking();
        let is_removable = |it: &&Entry| match (it.standing, it.file.kind) {
            // The changes of the directory cannot be read without their full backup.
            _ if lacking.contains_key(&it.file.generation) => false,
            (Standing::Merged(at), _) => now.since(at) >= MERGED_KEPT_FOR,
            _ if others.is_empty() => it.file < *kept,
            (_, Kind::Restored) => false,
            _ => it.file < *kept,
        };
        self.covered(full).filter(is_removable).map(|it| it.file).collect()
    }
}

/// Returns the length of a file at the volume. [`Survey::read_fault`] names a file that cannot be opened.
fn length(path: &Path, cached: &Metadata) -> io::Result<u64> {
    if cached.is_file()
        && let Ok(file) = UncachedFile::open(path)
    {
        return file.length();
    }
    Ok(cached.len())
}

/// Compares a file of a generation that this store has begun with its receipt.
pub(super) fn contents(files: &RegionFiles, ledger: &Ledger, file: FolderFile) -> anyhow::Result<Contents> {
    let has_receipts = ledger.reported(file.generation.id)?.is_some();
    if !has_receipts {
        return Ok(Contents::Same);
    }

    // The position alone may hide later batches: a resumed machine writes back the one that its snapshot had not synced yet.
    if file.kind == Kind::Changes
        && let Some(own_length) = ledger.closed_length(file)?
        && UncachedFile::open(&files.path(file))?.length()? > own_length
    {
        return Ok(Contents::Other);
    }

    match ledger.receipt(file)? {
        Some(receipt) => Ok(Contents::of(&files.path(file), file.kind, receipt)?),
        None => Ok(Contents::Other),
    }
}

/// Returns whether this store has begun a generation, and no file of it shows a change that the store lacks.
fn is_written(
    files: &RegionFiles,
    ledger: &Ledger,
    generation: &[FolderFile],
    open: Option<FolderFile>,
) -> anyhow::Result<bool> {
    let Some(first) = generation.first() else { return Ok(false) };
    let Some(stored) = ledger.batches(first.generation.id)? else { return Ok(false) };

    // The open file changes meanwhile. Its appender checks it before each write.
    for &file in generation.iter().filter(|file| file.kind == Kind::Changes && Some(**file) != open) {
        if contents(files, ledger, file)? == Contents::Other {
            return Ok(false);
        }
    }
    if open.is_some_and(|open| open.generation == first.generation) {
        return Ok(true);
    }

    // The file before the last one gets changes until the node has switched over.
    for file in generation.iter().rev().filter(|file| file.kind == Kind::Changes).take(2) {
        match Position::read(&mut UncachedFile::open(&files.path(*file))?) {
            Ok(position) if position.batches <= stored => {}
            Err(error @ ReadError::Failed(_)) => return Err(error.into()),
            Ok(_) | Err(_) => return Ok(false),
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    fn file(generation: u32, number: u64, kind: Kind) -> FolderFile {
        FolderFile { generation: Generation { number: generation, id: 0xabc }, number, kind }
    }

    fn pairs(generation: u32, numbers: std::ops::RangeInclusive<u64>, standing: Standing) -> Vec<Entry> {
        let files = numbers.flat_map(|number| [Kind::Full, Kind::Changes].map(|kind| file(generation, number, kind)));
        files.map(|file| Entry { file, bytes: 1, standing }).collect()
    }

    fn removable(entries: &[Vec<Entry>], days: u32) -> Vec<(u32, u64, Kind)> {
        let (full, now) = (file(9, 1, Kind::Full), Timestamp::default().plus(DAY * days));
        let files = Survey(entries.concat()).removable(full, now);
        files.iter().map(|file| (file.generation.number, file.number, file.kind)).collect()
    }

    #[test]
    fn one_earlier_full_backup_stays_with_its_changes() {
        assert_eq!(removable(&[pairs(1, 1..=1, Standing::Written)], 0), []);
        let two = [pairs(1, 1..=1, Standing::Written), pairs(2, 1..=1, Standing::Written)];
        assert_eq!(removable(&two, 0), [(1, 1, Kind::Full), (1, 1, Kind::Changes)]);
    }

    #[test]
    fn a_file_stays_until_the_store_has_had_its_contents_for_a_week() {
        let beside = |standing| [pairs(1, 1..=1, standing), pairs(2, 1..=1, Standing::Written)];
        assert_eq!(removable(&beside(Standing::Lacking), 1_000), []);
        let merged = beside(Standing::Merged(Timestamp::default()));
        assert_eq!(removable(&merged, 6), []);
        assert_eq!(removable(&merged, 7), [(1, 1, Kind::Full), (1, 1, Kind::Changes)]);
    }

    #[test]
    fn a_merged_full_backup_stays_while_the_store_lacks_the_changes_after_it() {
        let mut earlier = pairs(1, 1..=1, Standing::Merged(Timestamp::default()));
        earlier[1].standing = Standing::Lacking;
        assert_eq!(removable(&[earlier, pairs(2, 1..=1, Standing::Written)], 1_000), []);
    }
}
