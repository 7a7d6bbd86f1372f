//! Crashes and damage: what the log store and the state machine keep, and what stops them.

use crate::samples::{create_key, region, register};
use futures::stream;
use kms_control::{ControlError, ControlObserver, LogStore, SnapshotData, StateMachine, TypeConfig, level_to_migrate};
use kms_core::control::{
    ControlBody, ControlChange, ControlCommand, ControlEffect, ControlState, FormatLevel, ProposalId, RegionRole,
    RegisterRegion,
};
use kms_proto::control_codec::{BOXES_PREFIX, encode_command};
use kms_proto::peer::v1 as pb;
use kms_store::{DurableCallback, Keyspace, MemoryStore, Row, Store, StoreError, WriteBatch, scan_prefix};
use kms_types::{KeyId, RegionName, Timestamp};
use openraft::alias::{EntryOf, LogIdOf};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, LogId, Vote};
use prost::Message;
use std::assert_matches;
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Longest wait for anything; the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
struct Observed {
    applied: Mutex<Vec<u64>>,
    state: Mutex<ControlState>,
}

impl ControlObserver for Observed {
    fn applied(&self, index: u64, changes: &[ControlChange], _effects: &[ControlEffect]) {
        self.applied.lock().unwrap().push(index);
        let mut state = self.state.lock().unwrap();
        changes.iter().for_each(|change| state.absorb(change));
    }

    fn replaced(&self, _index: u64, state: &ControlState) {
        *self.state.lock().unwrap() = state.clone();
    }
}

fn log_id(index: u64) -> LogIdOf<TypeConfig> {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn blank(index: u64) -> EntryOf<TypeConfig> {
    openraft::Entry { log_id: log_id(index), payload: EntryPayload::Blank }
}

/// Returns an entry that changes the sealing key of `us-east-1`.
fn registers(index: u64) -> EntryOf<TypeConfig> {
    let byte = u8::try_from(index).unwrap();
    let command = ControlCommand {
        proposal_id: ProposalId([byte; 16]),
        region: RegionName::parse("us-east-1").unwrap(),
        at: Timestamp::from_millis(index),
        body: ControlBody::RegisterRegion(RegisterRegion {
            sealing_public_key: vec![byte; 32],
            role: RegionRole::Full,
            signing_public_key: Vec::new(),
        }),
    };
    openraft::Entry { log_id: log_id(index), payload: EntryPayload::Normal(encode_command(&command).into()) }
}

async fn apply(machine: &mut StateMachine, entries: Vec<EntryOf<TypeConfig>>) -> Result<(), std::io::Error> {
    machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await
}

fn open(store: &Arc<MemoryStore>) -> (StateMachine, Arc<Observed>) {
    let observed = Arc::new(Observed::default());
    let machine = StateMachine::open(Arc::clone(store) as _, Arc::clone(&observed) as _).expect("the state opens");
    (machine, observed)
}

fn control_error(error: &std::io::Error) -> &ControlError {
    error.get_ref().and_then(|inner| inner.downcast_ref()).expect("one of ours")
}

#[tokio::test]
async fn what_is_acknowledged_survives_a_power_cut() {
    let store = Arc::new(MemoryStore::new());
    let mut log = LogStore::open(Arc::clone(&store) as _).unwrap();
    let vote = Vote { leader_id: LeaderId { term: 3, node_id: 2 }, committed: false };
    log.save_vote(&vote).await.unwrap();
    log.blocking_append((0..10).map(blank)).await.unwrap();
    let mut after = LogStore::open(Arc::new(store.crash())).unwrap();
    assert_eq!(after.read_vote().await.unwrap(), Some(vote));
    assert_eq!(after.try_get_log_entries(..).await.unwrap(), (0..10).map(blank).collect::<Vec<_>>());
}

#[tokio::test]
async fn nothing_is_acknowledged_when_the_barrier_fails() {
    let store = Arc::new(MemoryStore::new());
    let mut log = LogStore::open(Arc::clone(&store) as _).unwrap();
    store.fail_next_barrier();
    assert!(log.blocking_append([blank(0)]).await.is_err(), "the disk did not confirm");
    let vote = Vote { leader_id: LeaderId { term: 1, node_id: 1 }, committed: false };
    let refused = log.save_vote(&vote).await.unwrap_err();
    assert_matches!(control_error(&refused), ControlError::Storage(_), "{refused}");
}

#[tokio::test]
async fn a_purge_that_a_crash_interrupted_is_finished() {
    let store = Arc::new(MemoryStore::new());
    let mut log = LogStore::open(Arc::clone(&store) as _).unwrap();
    log.blocking_append((0..10).map(blank)).await.unwrap();
    let mut noted = WriteBatch::new();
    noted.put(*b"raft/purged", pb::LogId { term: 1, node_id: 1, index: 6 }.encode_to_vec());
    store.write(Keyspace::Node, noted).unwrap();
    let mut after = LogStore::open(Arc::clone(&store) as _).unwrap();
    let left = after.try_get_log_entries(..).await.unwrap();
    assert_eq!(left, (7..10).map(blank).collect::<Vec<_>>());
    assert_eq!(after.get_log_state().await.unwrap().last_purged_log_id, Some(log_id(6)));
}

/// A store on which entries are removed only as often as the test allows.
#[derive(Debug)]
struct SlowRemoval {
    rows: Arc<MemoryStore>,
    allowed: Mutex<Receiver<()>>,
}

impl Store for SlowRemoval {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.rows.get(keyspace, key)
    }
    fn range(&self, of: Keyspace, start: &[u8], end: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, StoreError> {
        self.rows.range(of, start, end, limit)
    }
    fn last(&self, keyspace: Keyspace) -> Result<Option<Row>, StoreError> {
        self.rows.last(keyspace)
    }
    fn write(&self, keyspace: Keyspace, batch: WriteBatch) -> Result<(), StoreError> {
        self.rows.write(keyspace, batch)
    }
    fn remove_range(&self, keyspace: Keyspace, start: &[u8], end: Option<&[u8]>) -> Result<(), StoreError> {
        self.allowed.lock().unwrap().recv_timeout(TIMEOUT).map_err(|_waited| StoreError::Closed)?;
        self.rows.remove_range(keyspace, start, end)
    }
    fn on_durable(&self, callback: DurableCallback) {
        self.rows.on_durable(callback);
    }
    fn barrier(&self) -> Result<(), StoreError> {
        self.rows.barrier()
    }
}

#[tokio::test]
async fn votes_and_entries_do_not_wait_for_the_removal_of_purged_entries() {
    let (allow, allowed) = mpsc::channel();
    let rows = Arc::new(MemoryStore::new());
    let mut log =
        LogStore::open(Arc::new(SlowRemoval { rows: Arc::clone(&rows), allowed: Mutex::new(allowed) })).unwrap();
    let stored = || rows.range(Keyspace::RaftLog, &[], None, usize::MAX).unwrap().len();
    log.blocking_append((0..1_000).map(blank)).await.unwrap();
    log.purge(log_id(899)).await.unwrap();
    log.blocking_append([blank(1_000)]).await.unwrap();
    log.save_vote(&Vote { leader_id: LeaderId { term: 3, node_id: 2 }, committed: false }).await.unwrap();
    assert_eq!(stored(), 1_001, "nothing is removed yet");
    // Readers see the same as after the removal, and so do those of a store that a power cut stopped in between.
    let state = log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(899)), Some(log_id(1_000))));
    assert_eq!(log.try_get_log_entries(..).await.unwrap(), (900..=1_000).map(blank).collect::<Vec<_>>());
    let mut after = LogStore::open(Arc::new(rows.crash())).unwrap();
    assert_eq!(after.get_log_state().await.unwrap(), state);
    assert_eq!(after.try_get_log_entries(..).await.unwrap(), (900..=1_000).map(blank).collect::<Vec<_>>());
    // A second purge goes beyond the last entry, as after the installation of a snapshot.
    log.purge(log_id(2_000)).await.unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(log_id(2_000)));
    log.blocking_append([blank(2_001)]).await.unwrap();
    (0..10).for_each(|_| allow.send(()).unwrap());
    let started = Instant::now();
    while stored() != 1 {
        assert!(started.elapsed() < TIMEOUT, "{} entries are left", stored());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(log.try_get_log_entries(..).await.unwrap(), [blank(2_001)]);
}

#[tokio::test]
async fn a_hole_in_the_log_is_an_error() {
    let store = Arc::new(MemoryStore::new());
    let mut log = LogStore::open(Arc::clone(&store) as _).unwrap();
    log.blocking_append((0..10).map(blank)).await.unwrap();
    store.remove_range(Keyspace::RaftLog, &4_u64.to_be_bytes(), Some(&5_u64.to_be_bytes())).unwrap();
    let error = log.try_get_log_entries(2..8).await.unwrap_err();
    assert_matches!(control_error(&error), ControlError::DamagedLog { missing: 4 }, "{error}");
}

#[tokio::test]
async fn messages_to_a_peer_are_bounded_by_bytes() {
    let store = Arc::new(MemoryStore::new());
    let mut log = LogStore::open(store as _).unwrap();
    let large =
        |index| openraft::Entry { log_id: log_id(index), payload: EntryPayload::Normal(vec![0; 400 * 1024].into()) };
    log.blocking_append((0..10).map(large)).await.unwrap();
    assert_eq!(log.limited_get_log_entries(0, 10).await.unwrap().len(), 2);
    let huge = openraft::Entry { log_id: log_id(10), payload: EntryPayload::Normal(vec![0; 3 << 20].into()) };
    log.blocking_append([huge]).await.unwrap();
    assert_eq!(log.limited_get_log_entries(10, 11).await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_unknown_command_halts_and_is_not_skipped() {
    let store = Arc::new(MemoryStore::new());
    let (mut machine, observed) = open(&store);
    let unknown = openraft::Entry { log_id: log_id(2), payload: EntryPayload::Normal(vec![0xff; 9].into()) };
    let error = apply(&mut machine, vec![blank(0), registers(1), unknown, registers(3)]).await.unwrap_err();
    assert_matches!(control_error(&error), ControlError::UnknownCommand { index: 2, .. }, "{error}");
    let text = control_error(&error).to_string();
    let expected = format!(
        "entry 2 of the control log cannot be read: this version of Meridian reads format level {}",
        FormatLevel::LATEST.0
    );
    assert!(text.starts_with(&expected) && text.contains("install it here too"), "{text}");
    // Entries before it are applied, entries after it are not, also after a restart.
    assert_eq!(*observed.applied.lock().unwrap(), [0, 1]);
    let (mut again, observed) = open(&store);
    assert_eq!(again.applied_state().await.unwrap().0, Some(log_id(1)));
    assert_eq!(observed.state.lock().unwrap().regions().next().unwrap().sealing_public_key, [1; 32]);
}

#[tokio::test]
async fn an_interrupted_snapshot_installation_is_finished_at_the_next_start() {
    let (from, to) = (Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new()));
    let (mut source, _) = open(&from);
    apply(&mut source, (0..50).map(registers).collect()).await.unwrap();
    let snapshot = source.get_snapshot_builder().await.build_snapshot().await.unwrap();
    snapshot.snapshot.stored(&snapshot.meta).await.unwrap();
    // The same snapshot in a store whose state is older and half removed, with the record of the installation.
    let (mut target, _) = open(&to);
    apply(&mut target, (0..5).map(registers).collect()).await.unwrap();
    for (key, value) in from.range(Keyspace::Snapshot, &[], None, usize::MAX).unwrap() {
        let mut copied = WriteBatch::new();
        copied.put(key, value);
        to.write(Keyspace::Snapshot, copied).unwrap();
    }
    let mut noted = WriteBatch::new();
    noted.put(*b"i", 0_u64.to_be_bytes());
    to.write(Keyspace::Snapshot, noted).unwrap();
    to.remove_range(Keyspace::Control, &[], Some(&[0x11])).unwrap();
    let (mut after, observed) = open(&to);
    assert_eq!(after.applied_state().await.unwrap().0, snapshot.meta.last_log_id);
    assert_eq!(observed.state.lock().unwrap().regions().next().unwrap().sealing_public_key, [49; 32]);
    assert_eq!(to.get(Keyspace::Snapshot, b"i").unwrap(), None);
}

#[tokio::test]
async fn an_installed_snapshot_equals_the_log_that_it_stands_for() {
    let (from, to) = (Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new()));
    let (mut source, _) = open(&from);
    apply(&mut source, (0..40).map(registers).collect()).await.unwrap();
    let snapshot = source.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let (mut target, observed) = open(&to);
    apply(&mut target, vec![registers(0)]).await.unwrap();
    target.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    let rest: Vec<_> = (40..60).map(registers).collect();
    apply(&mut target, rest.clone()).await.unwrap();
    apply(&mut source, rest).await.unwrap();
    let rows = |store: &MemoryStore| store.range(Keyspace::Control, &[], None, usize::MAX).unwrap();
    assert_eq!(rows(&from), rows(&to));
    let (_, reopened) = open(&to);
    assert_eq!(*observed.state.lock().unwrap(), *reopened.state.lock().unwrap());
}

#[tokio::test]
async fn a_damaged_snapshot_leaves_the_state_as_it_was() {
    let (from, to) = (Arc::new(MemoryStore::new()), Arc::new(MemoryStore::new()));
    let (mut source, _) = open(&from);
    apply(&mut source, (0..40).map(registers).collect()).await.unwrap();
    let snapshot = source.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let stored = SnapshotData::Stored(snapshot.snapshot.stored(&snapshot.meta).await.unwrap());
    let (key, mut bytes) = from.range(Keyspace::Snapshot, b"c", Some(b"d"), 1).unwrap().remove(0);
    *bytes.last_mut().unwrap() ^= 1;
    let mut damage = WriteBatch::new();
    damage.put(key, bytes);
    from.write(Keyspace::Snapshot, damage).unwrap();
    let (mut target, _) = open(&to);
    apply(&mut target, vec![registers(0)]).await.unwrap();
    let refused = target.install_snapshot(&snapshot.meta, stored).await.unwrap_err();
    assert_matches!(
        control_error(&refused),
        ControlError::DamagedSnapshot(_) | ControlError::UnknownRow { .. },
        "{refused}"
    );
    assert_eq!(open(&to).0.applied_state().await.unwrap().0, Some(log_id(0)));
}

#[tokio::test]
async fn a_snapshot_is_no_second_copy_and_survives_a_power_cut() {
    let store = Arc::new(MemoryStore::new());
    let (mut machine, _) = open(&store);
    for round in 0..4 {
        apply(&mut machine, (round * 10..round * 10 + 10).map(registers).collect()).await.unwrap();
        drop(machine.get_snapshot_builder().await.build_snapshot().await.unwrap());
    }
    assert_eq!(store.range(Keyspace::Snapshot, &[], None, usize::MAX).unwrap().len(), 1, "its position");
    let (mut machine, observed) = open(&Arc::new(store.crash()));
    assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta.last_log_id, Some(log_id(39)));
    assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(39)));
    assert_eq!(observed.state.lock().unwrap().regions().next().unwrap().sealing_public_key, [39; 32]);
}

#[tokio::test]
async fn the_copy_for_a_peer_is_used_again_until_the_next_snapshot() {
    let store = Arc::new(MemoryStore::new());
    let (mut machine, _) = open(&store);
    let copy_after = async |machine: &mut StateMachine, entry| {
        apply(machine, vec![registers(entry)]).await.unwrap();
        let latest = machine.get_current_snapshot().await.unwrap().unwrap();
        latest.snapshot.stored(&latest.meta).await.unwrap()
    };
    apply(&mut machine, vec![registers(0)]).await.unwrap();
    drop(machine.get_snapshot_builder().await.build_snapshot().await.unwrap());
    let being_sent = copy_after(&mut machine, 1).await;
    assert!(Arc::ptr_eq(&being_sent, &copy_after(&mut machine, 2).await));

    drop(machine.get_snapshot_builder().await.build_snapshot().await.unwrap());
    let count =
        |store: &MemoryStore, kind: u8| store.range(Keyspace::Snapshot, &[kind], Some(&[kind + 1]), 9).unwrap().len();
    assert_eq!(count(&store, b'c'), 1, "the chunk is still being read");
    // Version 0.2 would take a manifest for its snapshot, although the entries after it are purged.
    assert_eq!(count(&store.crash(), b'm'), 0);
    drop(being_sent);
    drop(machine.get_snapshot_builder().await.build_snapshot().await.unwrap());
    assert_eq!(count(&store, b'c'), 0);
}

fn command(index: u8, body: ControlBody) -> EntryOf<TypeConfig> {
    let (proposal_id, at) = (ProposalId([index; 16]), Timestamp::from_millis(index.into()));
    let command = ControlCommand { proposal_id, region: region(0), at, body };
    openraft::Entry { log_id: log_id(index.into()), payload: EntryPayload::Normal(encode_command(&command).into()) }
}

#[tokio::test]
async fn rows_of_keys_wait_and_their_boxes_are_apart() {
    let store = Arc::new(MemoryStore::new());
    let boxes = || scan_prefix(&*store, Keyspace::Control, &[BOXES_PREFIX]).count();
    let (mut machine, observed) = open(&store);
    let level = ControlBody::RaiseFormat(FormatLevel::LATEST);
    apply(&mut machine, vec![command(0, register(1)), command(1, level)]).await.unwrap();
    apply(&mut machine, vec![command(2, create_key(0, 7))]).await.unwrap();
    assert_eq!(observed.state.lock().unwrap().key_sets().count(), 1);
    assert_eq!(open(&store).0.applied_state().await.unwrap().0, Some(log_id(1)), "the log has the rest");

    drop(machine.get_snapshot_builder().await.build_snapshot().await.unwrap());
    let (mut machine, reopened) = open(&store);
    assert_eq!(*reopened.state.lock().unwrap(), *observed.state.lock().unwrap());
    assert_eq!(boxes(), 1);

    let deletion = ControlBody::DeleteKeySet { key_id: KeyId::multi_region([7; 16]) };
    apply(&mut machine, vec![command(3, deletion), blank(4)]).await.unwrap();
    assert_eq!((open(&store).1.state.lock().unwrap().key_sets().count(), boxes()), (0, 0));
}

#[tokio::test]
async fn no_row_waits_below_the_floor() {
    let store = Arc::new(MemoryStore::new());
    let mut machine = open(&store).0;
    let level = ControlBody::RaiseFormat(FormatLevel::COPIES);
    apply(&mut machine, vec![command(0, register(1)), command(1, level)]).await.unwrap();
    apply(&mut machine, vec![command(2, create_key(0, 7))]).await.unwrap();
    assert_eq!(open(&store).1.state.lock().unwrap().key_sets().count(), 1);
}

#[tokio::test]
async fn a_store_needs_a_migration_if_it_has_data_and_neither_its_state_nor_its_log_reaches_the_floor() {
    let store = Arc::new(MemoryStore::new());
    let mut machine = open(&store).0;
    assert_eq!(level_to_migrate(&*store).unwrap(), None, "an empty store");

    apply(&mut machine, vec![command(0, register(1))]).await.unwrap();
    assert_eq!(level_to_migrate(&*store).unwrap(), Some(FormatLevel::FIRST));
    apply(&mut machine, vec![command(1, ControlBody::RaiseFormat(FormatLevel::APPLICATIONS))]).await.unwrap();
    assert_eq!(level_to_migrate(&*store).unwrap(), Some(FormatLevel::APPLICATIONS));

    let finish = command(2, ControlBody::RaiseFormat(FormatLevel::FLOOR));
    let mut log = LogStore::open(Arc::clone(&store) as _).unwrap();
    log.blocking_append([finish]).await.unwrap();
    assert_eq!(level_to_migrate(&*store).unwrap(), None, "the node ended before it applied the entry");
}
