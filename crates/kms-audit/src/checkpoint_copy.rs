//! `witnesses.jsonl` beside a Region's audit log: everything needed to check the logs of all Regions offline. It has
//! the cluster's name, the public signing keys, the checkpoints that this Region knows, and which Region made which
//! change of the control log. Each Region keeps such a copy, so that none can rewrite its log together with all copies
//! of its checkpoints. Version 3 adds declared breaks of logs and is written only when there are some; version 1 had no
//! changes.

mod breaks;
mod keys;
mod majority;

pub use keys::RegionKeys;

use crate::compression::write_durably;
use crate::log_files::unless_missing;
use crate::{DeclaredBreak, LogName, SignedCheckpoint, Volume};
use kms_crypto::SigningPublicKey;
use kms_types::{ClusterId, RegionName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::io;

const VERSION: u64 = 3;
const VERSION_WITHOUT_BREAKS: u64 = 2;
const VERSION_WITHOUT_CHANGES: u64 = 1;

/// The contents of the file.
#[derive(Clone, Debug)]
pub struct CheckpointCopy {
    /// The cluster whose checkpoints these are.
    pub cluster_id: ClusterId,
    /// Public signing keys, former ones included.
    pub keys: Vec<(RegionName, SigningPublicKey)>,
    /// Checkpoints of all Regions' logs.
    pub checkpoints: Vec<SignedCheckpoint>,
    /// Declared breaks of all Regions' logs.
    pub breaks: Vec<DeclaredBreak>,
    /// Breaks that another copy lacks although it has later changes. They are not accepted.
    pub disputed_breaks: Vec<DeclaredBreak>,
    /// The changes of the control log.
    pub journal: Journal,
}

/// Changes of a part of the control log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journal {
    /// All changes from this index on are here.
    pub from: u64,
    /// And up to this one.
    pub to: u64,
    /// Index and Region.
    pub changes: BTreeSet<(u64, RegionName)>,
}

impl Journal {
    /// Adds the changes of another copy. The result begins where both copies are complete.
    fn merge(&mut self, other: Self) {
        let from = self.from.max(other.from);
        let to = self.to.max(other.to);
        self.changes.extend(other.changes);
        self.changes.retain(|(index, _)| *index >= from);
        (self.from, self.to) = (from, to);
    }
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Head {
    version: u64,
    cluster: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Key {
    signing_key_of: String,
    public_key: String,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Part {
    changes_from: u64,
    changes_to: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Change {
    change: u64,
    made_by: String,
}

impl CheckpointCopy {
    /// Name of the file. Released versions read and write it, so it stays.
    pub const FILE: &str = "witnesses.jsonl";
    /// Longest file that is read, in bytes: 64 Regions with all their keys and checkpoints fit many times over.
    pub const BYTES_MAX: u64 = 16 << 20;

    /// Creates an empty copy.
    pub fn new(cluster_id: ClusterId) -> Self {
        let (keys, checkpoints, journal) = Default::default();
        Self { cluster_id, keys, checkpoints, breaks: Vec::new(), disputed_breaks: Vec::new(), journal }
    }

    /// Writes the file, whole or not at all.
    ///
    /// # Errors
    /// Fails when the disk does.
    pub fn write(&self, directory: &dyn Volume) -> io::Result<()> {
        let text = self.to_text()?;
        write_durably(directory, Self::FILE, |_, file| {
            file.write_at(text.as_bytes(), 0)?;
            file.sync()
        })
    }

    /// Returns the content of the file.
    ///
    /// # Errors
    /// Fails when a line cannot be serialised.
    pub fn to_text(&self) -> serde_json::Result<String> {
        let version = if self.breaks.is_empty() { VERSION_WITHOUT_BREAKS } else { VERSION };
        let mut text = serde_json::to_string(&Head { version, cluster: self.cluster_id.to_string() })?;
        text.push('\n');
        for (region, key) in &self.keys {
            let line = Key { signing_key_of: region.to_string(), public_key: hex::encode(key.as_bytes()) };
            text.push_str(&serde_json::to_string(&line)?);
            text.push('\n');
        }
        for checkpoint in &self.checkpoints {
            text.push_str(&checkpoint.to_line());
            text.push('\n');
        }
        for declared in &self.breaks {
            text.push_str(&breaks::to_line(declared)?);
            text.push('\n');
        }
        let part = Part { changes_from: self.journal.from, changes_to: self.journal.to };
        text.push_str(&serde_json::to_string(&part)?);
        text.push('\n');
        for (index, region) in &self.journal.changes {
            text.push_str(&serde_json::to_string(&Change { change: *index, made_by: region.to_string() })?);
            text.push('\n');
        }
        Ok(text)
    }

    /// Reads the file of a directory; `None` when there is none.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] when it is not such a file, and any error of the file system.
    pub fn read(directory: &dyn Volume) -> io::Result<Option<Self>> {
        let Some(file) = unless_missing(directory.open_latest(Self::FILE))? else { return Ok(None) };
        let length = file.length()?;
        if length > Self::BYTES_MAX {
            return Err(damaged(format!("it has {length} bytes, and the limit is {} bytes", Self::BYTES_MAX)));
        }

        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        let read = file.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        Self::parse(&String::from_utf8_lossy(&bytes)).map(Some)
    }

    /// Adds the keys of another copy.
    pub fn add_keys(&mut self, other: &Self) {
        for key in &other.keys {
            if !self.keys.contains(key) {
                self.keys.push(key.clone());
            }
        }
    }

    /// Adds what another copy has and this one has not.
    pub fn merge(&mut self, other: Self) {
        self.merge_breaks(&other);
        self.add_keys(&other);
        self.journal.merge(other.journal);
        let news = other.checkpoints.into_iter().filter(|checkpoint| !self.checkpoints.contains(checkpoint));
        self.checkpoints.extend(news.collect::<Vec<_>>());
    }

    /// Returns the declared breaks of one log, oldest first.
    pub fn breaks_of(&self, log: &LogName) -> Vec<DeclaredBreak> {
        let mut own: Vec<DeclaredBreak> = self.breaks.iter().filter(|declared| declared.log == *log).cloned().collect();
        own.sort_by_key(|declared| declared.index);
        own
    }

    /// Returns the keys for checking signatures.
    pub fn verifier(&self) -> RegionKeys {
        let mut keys = RegionKeys::default();
        self.keys.iter().for_each(|(region, key)| keys.add(region.clone(), key.clone()));
        keys
    }

    /// Parses the content of the file.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] when it is not such a file.
    pub fn parse(text: &str) -> io::Result<Self> {
        Self::parse_lines(text).map_err(damaged)
    }

    fn parse_lines(text: &str) -> Result<Self, Box<dyn Error>> {
        let mut lines = text.lines();
        let head: Head = serde_json::from_str(lines.next().unwrap_or_default())?;
        if !matches!(head.version, VERSION_WITHOUT_CHANGES | VERSION_WITHOUT_BREAKS | VERSION) {
            return Err(format!("version {} is not known here", head.version).into());
        }

        let mut read = Self::new(ClusterId::parse(&head.cluster)?);
        for line in lines {
            if let Ok(key) = serde_json::from_str::<Key>(line) {
                let public = SigningPublicKey::from_bytes(&hex::decode(&key.public_key)?)?;
                read.keys.push((RegionName::parse(&key.signing_key_of)?, public));
            } else if let Ok(part) = serde_json::from_str::<Part>(line) {
                (read.journal.from, read.journal.to) = (part.changes_from, part.changes_to);
            } else if let Ok(change) = serde_json::from_str::<Change>(line) {
                read.journal.changes.insert((change.change, RegionName::parse(&change.made_by)?));
            } else if let Some(declared) = breaks::parse_line(&read.cluster_id, line)? {
                read.breaks.push(declared);
            } else {
                read.checkpoints.push(SignedCheckpoint::parse_line(line)?);
            }
        }
        Ok(read)
    }
}

fn damaged(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged: {reason}", CheckpointCopy::FILE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Checkpoint, Head, MemoryVolume, RecordHash, Signature, SigningKeyId};
    use kms_crypto::{Entropy, EntropyError, SigningKey};
    use kms_types::Timestamp;

    #[derive(Debug)]
    struct Same;

    impl Entropy for Same {
        fn fill(&self, dest: &mut [u8]) -> Result<(), EntropyError> {
            dest.fill(7);
            Ok(())
        }
    }

    fn sample() -> CheckpointCopy {
        let region = RegionName::parse("eu-west-1").unwrap();
        let signer = SigningKey::generate(&Same).unwrap();
        let checkpoint = Checkpoint {
            log: LogName::new(ClusterId::parse("c").unwrap(), region.clone()),
            head: Head { sequence: 3, hash: RecordHash::from_bytes([5; 32]) },
            time: Timestamp::from_millis(9),
            control_log_index: 4,
        };
        let key = SigningKeyId::from_bytes(signer.public().id());
        let signature = Signature { key, bytes: signer.sign(&checkpoint.signed_bytes()).unwrap() };
        let checkpoints = vec![SignedCheckpoint { checkpoint, signature, countersignatures: Vec::new() }];
        let journal = Journal { from: 2, to: 9, changes: BTreeSet::from([(4, region.clone())]) };
        let keys = vec![(region, signer.public())];
        CheckpointCopy { keys, checkpoints, journal, ..CheckpointCopy::new(ClusterId::parse("c").unwrap()) }
    }

    #[test]
    fn a_copy_comes_back_from_its_file_and_its_signatures_hold() {
        let directory = MemoryVolume::new();
        assert!(CheckpointCopy::read(&directory).unwrap().is_none());
        let sample = sample();
        sample.write(&directory).unwrap();
        let read = CheckpointCopy::read(&directory).unwrap().unwrap();
        assert_eq!((&read.keys, &read.checkpoints), (&sample.keys, &sample.checkpoints));
        assert_eq!(read.journal, sample.journal);
        assert_eq!(read.checkpoints[0].check(&read.verifier()), Ok(Vec::new()));
        let mut merged = read.clone();
        merged.merge(sample);
        assert_eq!((merged.keys.len(), merged.checkpoints.len()), (1, 1));
    }

    #[test]
    fn a_copy_of_the_first_version_is_read_and_has_no_changes() {
        let directory = MemoryVolume::new();
        let text = sample().to_text().unwrap().replace("\"version\":2", "\"version\":1");
        let lines: Vec<&str> = text.lines().filter(|line| !line.contains("\"change")).collect();
        directory.put(CheckpointCopy::FILE, lines.join("\n").as_bytes());
        let read = CheckpointCopy::read(&directory).unwrap().unwrap();
        assert_eq!((read.keys.len(), read.checkpoints.len(), read.journal), (1, 1, Journal::default()));
    }

    #[test]
    fn copies_of_the_journal_are_joined_from_where_all_of_them_are_complete() {
        let region = RegionName::parse("eu-west-1").unwrap();
        let of = |from, to, indices: &[u64]| Journal {
            from,
            to,
            changes: indices.iter().map(|index| (*index, region.clone())).collect(),
        };
        let mut joined = of(0, 5, &[1, 3, 5]);
        joined.merge(of(3, 8, &[3, 7]));
        assert_eq!(joined, of(3, 8, &[3, 5, 7]));
    }

    #[test]
    fn one_region_cannot_add_a_key_or_a_break_and_cannot_hide_checkpoints_or_changes() {
        let (honest, mut lying) = (sample(), sample());
        let Checkpoint { log, head, time, .. } = lying.checkpoints.remove(0).checkpoint;
        lying.keys.push((RegionName::parse("us-east-1").unwrap(), honest.keys[0].1.clone()));
        let reason = crate::BreakReason::AcceptedLoss;
        lying.breaks.push(DeclaredBreak { log, index: u64::MAX, time, reason, lost: head, present: head });
        lying.journal = Journal { from: u64::MAX, to: u64::MAX, changes: BTreeSet::new() };
        let empty = CheckpointCopy::new(honest.cluster_id.clone());
        let copies = [lying.clone(), honest.clone(), empty.clone(), honest.clone(), empty];
        let agreed = CheckpointCopy::of_majority(honest.cluster_id.clone(), &copies);
        assert_eq!(agreed.to_text().unwrap(), honest.to_text().unwrap());
        assert_eq!(agreed.disputed_breaks, lying.breaks);
    }

    #[test]
    fn a_damaged_copy_is_refused() {
        let directory = MemoryVolume::new();
        let text = sample().to_text().unwrap();
        for damaged in
            [text.replace("\"version\":2", "\"version\":4"), text.replace("sequence", "sequins"), String::new()]
        {
            directory.put(CheckpointCopy::FILE, damaged.as_bytes());
            CheckpointCopy::read(&directory).unwrap_err();
        }
    }
}
