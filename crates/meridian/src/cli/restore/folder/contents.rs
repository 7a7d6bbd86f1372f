//! Reads the files of one Region in a backup folder, and adds them up.

use super::changes::{ChangesFile, Signed};
use crate::cli::restore::file::{BackupFile, Next};
use crate::exit::{Exit, Failure};
use kms_core::backup_folder::{Fold, absorb_key_set};
use kms_core::control::ControlState;
use kms_core::regional::{RegionalChange, RegionalState};
use kms_crypto::{BackupIdentity, KeyMaterial};
use kms_node::node::backup_folder::files::{FolderFile, Generation, Kind, RegionFiles};
use kms_proto::control_codec::change_to_row;
use kms_proto::folder_codec::FolderChange;
use kms_types::{KeyId, KeyMaterialId, Timestamp};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;

/// What the files of a Region add up to.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) fold: Fold,
    /// The last key set of each multi-Region key.
    pub(super) key_sets: ControlState,
    pub(super) materials: BTreeMap<(KeyId, KeyMaterialId), KeyMaterial>,
    /// The generations that have a readable file, oldest first.
    pub(super) generations: Vec<GenerationEnd>,
    /// The signature of each file that was read, with its name.
    pub(super) signatures: Vec<(String, Signed)>,
    /// Files that are missing or damaged. Everything else has been read.
    pub(super) damage: Vec<String>,
    /// Files that end in an incomplete write.
    pub(super) torn: Vec<String>,
}

/// Users, roles and residency rules as rows of the control state. A deleted row has no value.
pub(super) type SharedRows = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// A generation after its last file.
#[derive(Debug)]
pub(super) struct GenerationEnd {
    pub(super) generation: Generation,
    /// Its last file.
    pub(super) signed: Signed,
    /// When its store last wrote to the folder.
    pub(super) written_at: Timestamp,
    pub(super) shared: SharedRows,
}

impl Contents {
    /// Reads these generations of the listed files.
    ///
    /// # Errors
    /// Fails when a file is for another recipient or cannot be opened. Damage is collected instead.
    pub(super) fn read(
        files: &RegionFiles,
        listed: &[FolderFile],
        generations: &[Generation],
        identity: &BackupIdentity,
    ) -> Result<Self, Failure> {
        let mut reader = Reader {
            files,
            identity,
            contents: Self::default(),
            written_at: Timestamp::from_millis(0),
            shared: SharedRows::new(),
        };
        for generation in generations {
            let own = listed.iter().filter(|file| file.generation == *generation && file.kind != Kind::Restored);
            reader.generation(&own.copied().collect::<Vec<_>>())?;
        }
        Ok(reader.contents)
    }
}

struct Reader<'a> {
    files: &'a RegionFiles,
    identity: &'a BackupIdentity,
    contents: Contents,
    written_at: Timestamp,
    shared: SharedRows,
}

impl Reader<'_> {
    fn generation(&mut self, mut own: &[FolderFile]) -> Result<(), Failure> {
        let Some(&FolderFile { generation, .. }) = own.first() else { return Ok(()) };
        let (signed_before, mut next_number) = (self.contents.signatures.len(), 1);
        self.written_at = Timestamp::from_millis(0);
        if self.contents.generations.is_empty() {
            // The first generation counts as it ended, so its newest readable full backup replaces all earlier files.
            for (index, file) in own.iter().enumerate().rev().filter(|(_, file)| file.kind == Kind::Full) {
                if self.file(*file)? {
                    (own, next_number) = (own.get(index + 1..).unwrap_or_default(), file.number);
                    break;
                }
            }
        } else {
            self.contents.fold.next_generation();
        }
        let reads_full = !self.contents.generations.is_empty();
        for file in own.iter().filter(|file| file.kind == Kind::Changes || reads_full) {
            if file.kind == Kind::Changes {
                self.expect(FolderFile { number: next_number, ..*file }, file.number == next_number);
                next_number = file.number.saturating_add(1);
            }
            self.file(*file)?;
        }
        // A file of changes is created before its full backup.
        let ends_in_changes = own.last().is_some_and(|file| file.kind == Kind::Changes);
        self.expect(FolderFile { generation, number: next_number, kind: Kind::Changes }, ends_in_changes);
        if let Some((_, signed)) = self.contents.signatures.iter().skip(signed_before).next_back() {
            let end = GenerationEnd {
                generation,
                signed: signed.clone(),
                written_at: self.written_at,
                shared: std::mem::take(&mut self.shared),
            };
            self.contents.generations.push(end);
        }
        Ok(())
    }

    fn expect(&mut self, file: FolderFile, exists: bool) {
        if !exists {
            self.contents.damage.push(format!("{} is missing", self.files.name(file)));
        }
    }

    /// Reads a file. Returns whether it was undamaged.
    fn file(&mut self, file: FolderFile) -> Result<bool, Failure> {
        let name = self.files.name(file);
        let input = File::open(self.files.path(file)).map_err(|error| {
            let advice = if error.kind() == std::io::ErrorKind::NotFound { "; repeat the command" } else { "" };
            Failure::failed(format!("{name} cannot be opened: {error}{advice}"))
        })?;
        let read = match file.kind {
            Kind::Changes => self.changes(BufReader::new(input), &name),
            Kind::Full | Kind::Restored => self.full(BufReader::new(input), &name),
        };
        match read {
            Ok(()) => return Ok(true),
            Err(failure) if failure.exit() == Exit::Configuration => {
                self.contents.damage.push(format!("{name}: {failure}"))
            }
            Err(failure) => return Err(Failure::new(failure.exit(), format!("{name}: {failure}"))),
        }
        Ok(false)
    }

    fn full(&mut self, input: BufReader<File>, name: &str) -> Result<(), Failure> {
        let (mut file, mut state) = (BackupFile::open(input, self.identity)?, RegionalState::default());
        let mut shared = SharedRows::new();
        let (end, digest) = loop {
            match file.next()? {
                Next::Shared(part) => {
                    shared.extend(part.rows().map(|row| change_to_row(&row)).map(|row| (row.key, row.value)))
                }
                Next::Key(key, materials) => {
                    let key_id = key.record.key_id;
                    self.contents
                        .materials
                        .extend(materials.into_iter().map(|(id, material)| ((key_id, id), material)));
                    key.set.into_iter().for_each(|set| absorb_key_set(&mut self.contents.key_sets, set));
                    let last_use = key.last_use.map(|used| RegionalChange::PutLastUse(key_id, used.into()));
                    let aliases = key.aliases.into_iter().map(RegionalChange::PutAlias);
                    let grants = key.grants.into_iter().map(RegionalChange::PutGrant);
                    let rows = [RegionalChange::PutKey(key.record)].into_iter().chain(last_use).chain(aliases);
                    rows.chain(grants).for_each(|row| state.absorb(&row));
                }
                Next::End(end, digest) => break (end, digest),
            }
        };
        self.signed(name, Signed { header: file.header, digest, end })?;
        self.contents.fold.full(state);
        self.shared = shared;
        Ok(())
    }

    fn changes(&mut self, input: BufReader<File>, name: &str) -> Result<(), Failure> {
        let (mut file, signed) = ChangesFile::open(input, self.identity)?;
        self.signed(name, signed)?;
        while let Some((at, change, materials)) = file.next()? {
            self.written_at = self.written_at.max(at);
            let (contents, is_correction) = (&mut self.contents, matches!(change, FolderChange::CorrectedKey(_)));
            match change {
                FolderChange::Probe => {}
                FolderChange::Key(key) | FolderChange::CorrectedKey(key) => {
                    let key_id = key.record.key_id;
                    contents.materials.extend(materials.into_iter().map(|it| ((key_id, it.material_id(&key_id)), it)));
                    key.set.into_iter().for_each(|set| absorb_key_set(&mut contents.key_sets, set));
                    match is_correction {
                        true => contents.fold.absorb_correction(&key.record),
                        false => contents.fold.absorb(&RegionalChange::PutKey(key.record)),
                    }
                }
                FolderChange::KeySet(key) => {
                    key.set.into_iter().for_each(|set| absorb_key_set(&mut contents.key_sets, set));
                }
                FolderChange::Regional(change) => contents.fold.absorb(&change),
                FolderChange::Shared(row) => drop(self.shared.insert(row.key, row.value)),
            }
        }
        self.contents.torn.extend(file.is_torn.then(|| name.to_owned()));
        Ok(())
    }

    fn signed(&mut self, name: &str, signed: Signed) -> Result<(), Failure> {
        let header = &signed.header;
        if (&header.cluster_id, &header.region) != (&self.files.cluster_id, &self.files.region) {
            let text = format!("this is a backup of {} in the cluster {}", header.region, header.cluster_id);
            return Err(Failure::failed(text));
        }
        self.written_at = self.written_at.max(header.origin.taken_at);
        self.contents.signatures.push((name.to_owned(), signed));
        Ok(())
    }
}
