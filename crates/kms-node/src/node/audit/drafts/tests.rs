//! A request gets exactly one record, wherever a run ends.

use super::*;
use crate::signatures::RegionSigner;
use kms_audit::{
    ApiCall, Elements, Identity, LogName, Member, MemoryVolume, Operation, Outcome, RequestOrigin, WriterOptions,
    WriterPorts,
};
use kms_crypto::SigningKey;
use kms_store::MemoryStore;
use kms_types::{ClusterId, RegionName, Timestamp};
use serde_json::Value;
use std::time::Instant;

const BEGAN: u64 = 1_800_000_000_000;
const NOW: u64 = BEGAN + 3_600_000;
/// A caller's text that looks like the members that a late record replaces.
const DESCRIPTION: &str = r#","eventTime":"x","meridian":{"version":1,"timeMillis":"#;

#[derive(Debug)]
struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(NOW)
    }
}

/// One run of a node.
struct Run {
    store: Arc<MemoryStore>,
    volume: MemoryVolume,
    drafts: Arc<Drafts>,
}

fn name() -> LogName {
    LogName::new(ClusterId::parse("test").unwrap(), RegionName::parse("eu-west-1").unwrap())
}

fn call(number: u8, outcome: Outcome<'_>) -> Record {
    let none = Elements::new();
    let call = ApiCall {
        event_id: Uuid::from_bytes([number; 16]),
        request_id: Uuid::from_bytes([number; 16]),
        time: Timestamp::from_millis(BEGAN),
        operation: Operation::kms("CreateKey"),
        identity: Identity::Operator { name: "alice", serial: None },
        origin: RequestOrigin { address: "", user_agent: DESCRIPTION, tls: None },
        outcome,
        parameters: &Elements::new().text(Member::DESCRIPTION, DESCRIPTION),
        response: &none,
        additional: &none,
        resources: &[],
        recipient: None,
        decision: None,
        control_log_index: None,
    };
    call.record(name().region())
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        thread::sleep(Duration::from_millis(2));
    }
}

impl Run {
    fn start(store: MemoryStore, volume: MemoryVolume) -> Self {
        let key = SigningKey::generate(&crate::node::system::SystemEntropy).unwrap();
        let ports = WriterPorts {
            volume: Arc::new(volume.clone()),
            clock: Arc::new(|| Still.now()),
            event_ids: Arc::new(Uuid::new_v4),
            signer: Arc::new(RegionSigner::new(Arc::new(key))),
        };
        // A journal would have room for records on a full disk.
        let options = WriterOptions {
            reserve_bytes: 0,
            journal_bytes: 0,
            interval: Duration::from_millis(5),
            ..WriterOptions::default()
        };
        let log = Arc::new(AuditLog::open(ports.clone(), name(), &options).unwrap());

        let store = Arc::new(store);
        let files = LogFiles::of(ports.volume, name()).unwrap();
        let drafts = Drafts::open(Arc::<MemoryStore>::clone(&store), log, files, Arc::new(Still)).unwrap();
        Self { store, volume, drafts }
    }

    fn keep(&self, number: u8) {
        let draft = call(number, Outcome::Failure { code: "Interrupted", message: "" });
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(self.drafts.keep(&draft)).unwrap();
    }

    fn calls(&self) -> Vec<Value> {
        let files = LogFiles::of(Arc::new(self.volume.clone()), name()).unwrap();
        let filter = Filter { operation: Some("CreateKey".to_owned()), ..Filter::default() };
        Search::new(files, filter).map(|found| serde_json::from_str(&found.unwrap().text).unwrap()).collect()
    }

    /// Waits until no draft is left, and returns the error code of each call's record.
    fn settled(&self) -> Vec<Value> {
        wait_until("no draft is left", || scan_prefix(self.store.as_ref(), Keyspace::Node, PREFIX).count() == 0);
        self.calls().iter().map(|call| call["errorCode"].clone()).collect()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.drafts.close();
    }
}

#[test]
fn after_any_number_of_crashes_each_request_has_one_record() {
    let first = Run::start(MemoryStore::new(), MemoryVolume::new());
    first.keep(1);
    first.keep(2);
    first.drafts.log.append(call(1, Outcome::Success), Priority::Request).unwrap();
    let expected = [Value::Null, "Interrupted".into()];

    // The second run ends before its log has the late record.
    let full = first.volume.after_kill();
    full.set_capacity(Some(full.used()));
    let second = Run::start(first.store.crash(), full);
    assert_eq!(second.calls().len(), 1);

    let freed = second.volume.after_kill();
    freed.set_capacity(None);
    let third = Run::start(second.store.crash(), freed);
    assert_eq!(third.settled(), expected);

    // The third run ends before its store has removed the drafts.
    let fourth = Run::start(first.store.crash(), third.volume.after_kill());
    assert_eq!(fourth.settled(), expected);

    let late = &fourth.calls()[1];
    assert_eq!(late["meridian"]["timeMillis"], NOW);
    assert_eq!(late["meridian"]["requestTimeMillis"], BEGAN);
    assert_eq!(late["eventTime"], "2027-01-15T09:00:00Z");
    assert_eq!(late["requestParameters"]["description"], DESCRIPTION);
    assert_eq!(late["userAgent"], DESCRIPTION);
}

#[test]
fn a_draft_replaces_a_record_that_the_log_has_refused() {
    let run = Run::start(MemoryStore::new(), MemoryVolume::new());
    run.keep(1);
    run.volume.set_broken(true);
    let record = call(1, Outcome::Success);
    let answer = run.drafts.log.append(record.clone(), Priority::Request);
    assert_eq!(answer, Err(AuditError::Device));
    run.drafts.settle(record.event_id(), &answer);

    run.volume.set_broken(false);
    assert_eq!(run.settled(), ["Interrupted"]);
}

/// Frozen: these bytes are in databases in the field.
#[test]
fn the_row_never_changes() {
    let head = Head { sequence: 258, hash: RecordHash::from_bytes([5; 32]) };
    let value = row_value(head, b"{");
    assert_eq!(hex::encode(&value), format!("010000000000000102{}7b", "05".repeat(32)));
    assert_eq!(parse(&value), Some((head, b"{".as_slice())));
    assert_eq!(parse(&value[1..]), None);
    assert_eq!(row_key(Uuid::from_bytes([b'x'; 16])), b"audited/draft/xxxxxxxxxxxxxxxx");
}
