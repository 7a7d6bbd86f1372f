//! The control logs of released versions, applied from their first entry, give the states that those versions had.
//!
//! A Region with a new disk replays the log. If a rule for old entries changed, it would diverge from the others.

use kms_control::{ControlObserver, StateMachine};
use kms_core::LogPosition;
use kms_core::control::{ControlChange, ControlEffect, ControlState};
use kms_proto::control_codec::{change_to_row, decode_committed};
use kms_proto::peer::v1 as pb;
use kms_store::{Keyspace, SledStore, Store, StoreOptions, scan_prefix};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};

const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];
/// This archive is older than the first release. Its nodes stored no journal, no histories of keys and no Region that
/// activated a version, so only its digest is compared.
const UNRELEASED: &str = "v1.tar.gz";

/// The rows of a state in their stored encoding, which leaves out empty fields.
type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Receives the state that a store holds, with the index of its last applied entry.
#[derive(Debug, Default)]
struct Stored(OnceLock<(u64, ControlState)>);

impl ControlObserver for Stored {
    fn applied(&self, _index: u64, _changes: &[ControlChange], _effects: &[ControlEffect]) {}

    fn replaced(&self, index: u64, state: &ControlState) {
        self.0.set((index, state.clone())).expect("the state is loaded once");
    }
}

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors")
}

fn rows(state: &ControlState) -> Rows {
    let rows = state.rows().map(|change| change_to_row(&change));
    rows.map(|row| (row.key, row.value.expect("a row of a state has a value"))).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

fn digest(rows: &Rows) -> String {
    let mut sha256 = Sha256::new();
    for part in rows.iter().flat_map(|(key, value)| [key, value]) {
        sha256.update(u64::try_from(part.len()).unwrap().to_be_bytes());
        sha256.update(part);
    }
    hex(&sha256.finalize()[..16])
}

/// Returns the keys of the rows in which two states differ.
fn differing_keys(one: &Rows, other: &Rows) -> Vec<String> {
    let changed = one.keys().filter(|key| one.get(*key) != other.get(*key));
    let added = other.keys().filter(|key| !one.contains_key(*key));
    changed.chain(added).map(|key| hex(key)).collect()
}

/// Replays a store's log and compares the result with the stored state. Returns the last index, the format level and the
/// digest.
fn replay(directory: &Path, name: &str) -> String {
    let store: Arc<dyn Store> = Arc::new(SledStore::open(directory, StoreOptions::default()).unwrap());
    let stored = Arc::new(Stored::default());
    drop(StateMachine::open(Arc::clone(&store), Arc::clone(&stored) as _).unwrap());
    let (stored_index, stored_state) = stored.0.get().unwrap();

    let log = scan_prefix(&*store, Keyspace::RaftLog, b"");
    let entries: Vec<pb::Entry> = log.map(|row| pb::Entry::decode(row.unwrap().1.as_slice()).unwrap()).collect();
    let last_index = entries.last().expect("the log has entries").log_id.unwrap().index;
    assert!((1..=last_index).contains(stored_index), "{name} has stored a state that its log covers");

    let mut state = ControlState::default();
    for (index, entry) in (0..).zip(entries) {
        let log_id = entry.log_id.unwrap();
        assert_eq!(log_id.index, index, "{name} has every entry from the first one");
        if let Some(pb::entry::Payload::Command(bytes)) = entry.payload {
            state.apply(LogPosition { term: log_id.term, index }, &decode_committed(&bytes).unwrap());
        }

        // A node may store its state later than its log.
        if index == *stored_index && !name.starts_with(UNRELEASED) {
            let keys = differing_keys(&rows(&state), &rows(stored_state));
            assert!(keys.is_empty(), "{name} has stored other rows at entry {stored_index}: {keys:?}");
        }
    }
    format!("{last_index} {} {}", state.format_level().0, digest(&rows(&state)))
}

/// Replays the logs of all archives in a folder of the vectors, and compares them with its `replay.txt`.
fn replay_all(folder: &str) {
    let folder = vectors().join(folder);
    let files = std::fs::read_dir(&folder).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut archives: Vec<String> = files.filter(|file| file.contains(".tar.")).collect();
    archives.sort();

    let mut found = Vec::new();
    for archive in archives {
        let work = tempfile::tempdir().unwrap();
        let stores = REGIONS.map(|region| format!("./{region}/data/store"));
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--no-same-owner", "--file"]).arg(folder.join(&archive)).args(&stores);
        assert!(tar.current_dir(&work).status().unwrap().success(), "{archive} is unpacked");

        for (region, store) in REGIONS.iter().zip(&stores) {
            let name = format!("{archive} {region}");
            found.push(format!("{name} {}", replay(&work.path().join(store), &name)));
        }
    }

    let frozen = std::fs::read_to_string(folder.join("replay.txt")).unwrap();
    let frozen: Vec<&str> = frozen.lines().filter(|line| !line.starts_with('#')).collect();
    let unknown: Vec<&str> = found.iter().map(String::as_str).filter(|line| !frozen.contains(line)).collect();
    assert!(unknown.is_empty(), "replay.txt lacks these results:\n{}", unknown.join("\n"));
    assert_eq!(found.len(), frozen.len(), "replay.txt names a store that no archive has");
}

#[test]
fn the_logs_of_released_development_clusters_replay_to_their_frozen_states() {
    replay_all("data-directory");
}

#[test]
fn the_logs_of_killed_and_lagging_clusters_replay_to_their_frozen_states() {
    replay_all("clusters");
}
