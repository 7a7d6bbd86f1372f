//! Reads the files of one Region in a backup folder, and merges them.
//!
//! Files are read from the newest to the oldest, so that those are skipped which a later full backup covers. They are then
//! merged into one [`Backup`] for each signing key, because a folder may have the files of several clusters.

mod sum;

use crate::changes::ChangesFile;
use crate::{Backup, FolderFile, Generation, Kind, Opening, ReadError, RegionFiles, Signed};
use kms_core::recovery::backup::{Coverage, Reach};
use kms_crypto::KeyMaterial;
use kms_proto::folder_codec::FolderChange;
use kms_types::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read};
use sum::Sum;

/// How to read a folder.
#[derive(Clone, Copy)]
pub struct FolderReader<'a> {
    /// The Region's files.
    pub files: &'a RegionFiles,
    /// Opens each of them.
    pub opening: Opening<'a>,
    /// Returns whether the Region has signed a file; `None` if the caller checks [`Folder::signatures`] afterwards.
    pub is_own: &'a dyn Fn(&Signed) -> Option<bool>,
    /// Is called before each read from the volume, which may hang.
    pub progress: &'a dyn Fn(),
    /// Whether covered files are read too. They have keys that were destroyed since.
    pub reads_covered: bool,
}

impl std::fmt::Debug for FolderReader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FolderReader({:?})", self.files)
    }
}

/// What the files of a Region add up to.
#[derive(Debug, Default)]
pub struct Folder {
    /// One source for each signing key and format, oldest first.
    pub backups: Vec<Backup>,
    /// The signature of each file that was read.
    pub signatures: Vec<(FolderFile, Signed)>,
    /// Files that are missing, damaged or not the Region's, as sentences. Everything else has been read.
    pub damage: Vec<String>,
    /// Files that are sealed to another key, each with a sentence.
    pub locked: Vec<(Generation, String)>,
    /// Files that end in an incomplete write.
    pub torn: Vec<String>,
}

impl Folder {
    /// Returns whether the `wanted` files have no generation at whose end the Region was complete. Only the last file of each
    /// counts, because a Region learns of a loss after it has begun to write.
    #[must_use]
    pub fn is_partial(&self, is_wanted: impl Fn(&Signed) -> bool) -> bool {
        let generations = self.signatures.chunk_by(|(a, _), (b, _)| a.generation == b.generation);
        let last_files = generations.filter_map(<[_]>::last).map(|(_, signed)| signed);
        last_files.filter(|signed| is_wanted(signed)).all(|signed| signed.header.is_partial)
    }

    /// Returns whether the newest of the `wanted` files knows of changes that none of them can return. A bucket may have such a
    /// file beside older, complete ones.
    #[must_use]
    pub fn lacks_known_changes(&self, is_wanted: impl Fn(&Signed) -> bool) -> bool {
        // In a new, empty folder the numbers of generations begin again, so they do not order the files of a bucket.
        let wanted = self.signatures.iter().filter(|(_, signed)| is_wanted(signed));
        let Some((newest, signed)) = wanted.max_by_key(|(_, signed)| signed.header.origin.taken_at) else {
            return false;
        };
        let has_full = self.signatures.iter().any(|(file, _)| *file == FolderFile { kind: Kind::Full, ..*newest });
        if has_full && !signed.header.is_partial {
            return false;
        }

        let backups = || self.backups.iter().filter(|backup| is_wanted(&backup.signed));
        let is_reached = |(generation, batch): &(u64, u64)| {
            let mut positions = backups().flat_map(|backup| &backup.coverage.positions);
            positions.any(|(id, reach)| id == generation && reach.batch >= *batch)
        };
        backups().any(|backup| backup.has_unusable_changes) || !signed.header.known_batches.iter().all(is_reached)
    }
}

/// A file after it was read.
struct Opened {
    file: FolderFile,
    signed: Signed,
    content: Content,
    /// This file, and the files and positions that it covers, unless it is damaged or the changes beside it are missing.
    whole: Coverage,
}

enum Content {
    Full(Box<Backup>),
    Changes(Vec<(Timestamp, FolderChange, Vec<KeyMaterial>)>),
}

/// What a full backup covers of a file: its length, and the signing key for which that counts, or `None` for all.
type Covered = BTreeMap<String, (u64, Option<[u8; 32]>)>;

impl FolderReader<'_> {
    /// Reads these files of the `listed` ones, which are all in the folder.
    ///
    /// # Errors
    /// Fails when the file system does. Damage is collected instead.
    pub fn read(&self, listed: &[FolderFile], is_wanted: impl Fn(&FolderFile) -> bool) -> Result<Folder, ReadError> {
        let (mut folder, mut covered, mut opened) = (Folder::default(), Covered::new(), Vec::new());
        for &file in listed.iter().rev().filter(|file| file.kind != Kind::Restored && is_wanted(file)) {
            let name = self.files.name(file);
            // The changes of the directory apply to the state in their full backup, so that is read with them.
            let needs_base = |last: &Opened| last.file.generation == file.generation && last.file.kind == Kind::Changes;
            let is_covered = covered.contains_key(&name);
            if self.reads_covered || opened.last().is_some_and(needs_base) {
                covered.remove(&name);
            }
            match self.file(file, &covered, &mut folder) {
                Ok(Some(mut read)) => {
                    // Without stamps, no full backup says which files it covers.
                    let is_needed = !is_covered && read.signed.header.signing_key_id.is_some();
                    if let Some(missing) = missing_beside(file, listed, is_needed) {
                        let text = format!("{} is missing", self.files.name(missing));
                        folder.damage.extend((!folder.damage.contains(&text)).then_some(text));
                        // No listing shows the missing file, so only this one can keep its generation from counting as merged.
                        read.whole = Coverage::default();
                    }
                    let is_trusted = (self.is_own)(&read.signed) == Some(true);
                    let key = (!is_trusted).then_some(read.signed.end.signing_key_id);
                    for (name, bytes) in &read.whole.files {
                        covered.entry(name.clone()).or_insert((*bytes, key));
                    }
                    opened.push(read);
                }
                Ok(None) => {}
                Err(ReadError::Damaged(why)) => folder.damage.push(format!("{name}: {why}")),
                Err(ReadError::Locked(why)) => folder.locked.push((file.generation, format!("{name}: {why}"))),
                Err(ReadError::Failed(why)) => return Err(ReadError::Failed(format!("{name}: {why}"))),
            }
        }
        let mut sums: Vec<Sum> = Vec::new();
        let stamped: BTreeSet<_> = opened.iter().filter_map(|it| it.signed.header.signing_key_id).collect();
        for read in opened.into_iter().rev() {
            let (file, key) = (read.file, read.signed.end.signing_key_id);
            let is_restored = listed.iter().any(|it| it.generation == file.generation && it.kind == Kind::Restored);
            let has_earlier = folder
                .signatures
                .iter()
                .any(|(it, signed)| it.generation < file.generation && signed.end.signing_key_id == key);
            // A file with stamps may cover the earlier generations, which are then unread or removed.
            let may_have_earlier = has_earlier || file.generation.number > 1 && stamped.contains(&key);
            folder.signatures.push((file, read.signed.clone()));
            let place = sums.iter().position(|sum| sum.takes(&read.signed)).unwrap_or_else(|| {
                sums.push(Sum::new(read.signed.clone()));
                sums.len() - 1
            });
            sums[place].add(read, is_restored || !may_have_earlier)?;
            (self.progress)();
        }
        folder.backups = sums.into_iter().map(Sum::finish).collect::<Result<_, _>>()?;
        Ok(folder)
    }

    /// Reads a file, unless a later full backup covers it.
    fn file(&self, file: FolderFile, covered: &Covered, folder: &mut Folder) -> Result<Option<Opened>, ReadError> {
        let (name, path) = (self.files.name(file), self.files.path(file));
        let failed = |error: io::Error| ReadError::Failed(format!("the file cannot be opened: {error}"));
        (self.progress)();
        let input = File::open(&path).map_err(failed)?;
        let bytes = input.metadata().map_err(failed)?.len();
        if let Some((_, key)) = covered.get(&name).filter(|(length, _)| *length >= bytes) {
            let has_key = |key| crate::read_header(&path, file.kind).is_ok_and(|it| it.signing_key_id == Some(key));
            if key.is_none_or(has_key) {
                return Ok(None);
            }
        }
        let input = BufReader::new(Watched(input, self.progress));
        let mut whole = Coverage { files: vec![(name.clone(), bytes)], positions: Vec::new() };
        let (signed, content) = if file.kind == Kind::Changes {
            let ((mut changes, signed), mut records) = (ChangesFile::open(input, self.opening)?, Vec::new());
            let outcome =
                std::iter::from_fn(|| changes.next().transpose()).try_for_each(|it| it.map(|it| records.push(it)));
            let at = records.last().map_or(signed.header.origin.taken_at, |(at, ..)| *at);
            whole.positions.push((file.generation.id, Reach { batch: changes.position.batches, at }));
            if let Err(error) = outcome {
                let ReadError::Damaged(why) = error else { return Err(error) };
                folder.damage.push(format!("{name}: {why}"));
                whole = Coverage::default();
            }
            folder.torn.extend(changes.is_torn.then_some(name));
            (signed, Content::Changes(records))
        } else {
            let mut backup = Backup::read(input, self.opening)?;
            whole.add(std::mem::take(&mut backup.coverage));
            (backup.signed.clone(), Content::Full(Box::new(backup)))
        };
        let (header, files) = (&signed.header, self.files);
        if (&header.cluster_id, &header.region) != (&files.cluster_id, &files.region) {
            let text = format!("this is a backup of {} in the cluster {}", header.region, header.cluster_id);
            return Err(ReadError::Damaged(text));
        }
        if (self.is_own)(&signed) == Some(false) {
            return Err(ReadError::Damaged(format!("{} has not signed this file", files.region)));
        }
        Ok(Some(Opened { file, signed, content, whole }))
    }
}

/// Returns the file that must be in the folder beside a file that is read, and is not.
fn missing_beside(file: FolderFile, listed: &[FolderFile], is_needed: bool) -> Option<FolderFile> {
    // No earlier file has the state at which the oldest changes begin.
    if file.kind == Kind::Changes && listed.first() == Some(&file) && is_needed {
        return Some(FolderFile { kind: Kind::Full, ..file });
    }
    let needed = match file.kind {
        // A file of changes is created before its full backup.
        Kind::Full => file.number,
        Kind::Changes if !listed.contains(&FolderFile { kind: Kind::Full, ..file }) => file.number.checked_sub(1)?,
        Kind::Changes | Kind::Restored => return None,
    };
    Some(FolderFile { number: needed, kind: Kind::Changes, ..file }).filter(|it| it.number > 0 && !listed.contains(it))
}

struct Watched<'a>(File, &'a dyn Fn());

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.1)();
        self.0.read(buffer)
    }
}

#[cfg(test)]
mod tests;
