//! The journal of the writer: what it protects, when its space is needed elsewhere, and logs without it.

use crate::fixture::{DAY_ONE, Node, append, decrypt, log};
use kms_audit::{AuditError, AuditLog, DiskVolume, Head, MemoryVolume, PowerCut, Priority, Volume as _, WriterPorts};
use std::sync::Arc;

const JOURNAL: &str = "audit-eu-west-1.journal";
const BYTES: u64 = 64 * 1024;

fn node() -> Node {
    let mut node = Node::new();
    node.options.journal_bytes = BYTES;
    node
}

/// Opens a log that must have these records, and returns the numbers in it.
fn numbers_after(node: &Node, volume: MemoryVolume, known: &[Head]) -> Vec<u64> {
    let mut node = node.on(volume);
    node.options.known_heads = known.to_vec();
    drop(node.open());
    let report = node.verify_with(known, &[]);
    assert!(report.is_clean(), "{:?}", report.findings);
    node.numbers()
}

#[test]
fn records_that_only_the_journal_has_return_after_a_power_cut() {
    let node = node();
    let log = node.open();
    let heads = [1, 2, 3].map(|number| append(&log, decrypt(number, DAY_ONE)));
    let cut = node.volume.after(PowerCut::LosesUnsynced);
    let files = node.on(cut.clone()).files();
    assert_eq!(node.on(cut.clone()).numbers(), [0; 0], "the day's file has lost them");
    assert_eq!(files.last_journaled().unwrap(), Some(heads[2].sequence));
    assert_eq!(numbers_after(&node, cut, &heads), [1, 2, 3]);
}

#[test]
fn a_damaged_log_keeps_the_records_that_only_the_journal_has() {
    let node = node();
    let log = node.open();
    let heads = [1, 2, 3].map(|number| append(&log, decrypt(number, DAY_ONE)));
    let mut after = node.on(node.volume.after(PowerCut::LosesUnsynced));
    after.volume.remove("audit-eu-west-1.head").unwrap();
    assert_eq!(after.numbers(), [0; 0], "the day's file has lost them");
    after.options.danger_go_on_after_damage = true;
    drop(after.open());
    assert_eq!(after.numbers(), [1, 2, 3]);
    let report = after.verify_with(&heads, &[]);
    assert!(report.is_clean(), "{:?}", report.findings);
}

#[test]
fn a_version_without_a_journal_continues_a_log_that_was_stopped_or_killed() {
    let node = node();
    let log = node.open();
    let heads = [1, 2, 3].map(|number| append(&log, decrypt(number, DAY_ONE)));
    let killed = node.volume.after(PowerCut::KeepsUnsynced);
    drop(log);
    let stopped = node.volume.after(PowerCut::LosesUnsynced);
    for volume in [killed, stopped] {
        volume.remove(JOURNAL).unwrap();
        assert_eq!(numbers_after(&node, volume, &heads), [1, 2, 3]);
    }
}

#[test]
fn a_refused_record_does_not_return_from_the_journal() {
    let node = node();
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE));
    // The file's write succeeds, and so does that of the journal; its sync fails.
    node.volume.fail_at_step(2);
    assert_eq!(log.append(decrypt(2, DAY_ONE), Priority::Request), Err(AuditError::Device));
    assert_eq!(numbers_after(&node, node.volume.after(PowerCut::KeepsUnsynced), &[]), [1]);
}

#[test]
fn a_full_disk_takes_the_space_of_the_journal_before_a_record_is_refused() {
    let node = node();
    let log = node.open();
    append(&log, decrypt(0, DAY_ONE));
    assert_eq!(node.volume.read(JOURNAL).map(|content| content.len() as u64), Some(BYTES));
    node.volume.set_capacity(Some(node.volume.used()));
    let mut heads = Vec::new();
    let refusal = loop {
        let number = heads.len() as u64 + 1;
        match log.append(decrypt(number, DAY_ONE), Priority::Request) {
            Ok(kms_audit::Receipt::Recorded(head)) => heads.push(head),
            other => break other,
        }
    };
    assert_eq!(refusal, Err(AuditError::Full));
    assert!(heads.len() > 30, "{} records in {BYTES} bytes", heads.len());
    assert_eq!(node.volume.read(JOURNAL), None);
    let after = node.volume.after(PowerCut::LosesUnsynced);
    after.set_capacity(None);
    assert_eq!(numbers_after(&node, after, &heads).len(), heads.len() + 1);
}

#[test]
fn a_start_on_a_full_disk_takes_the_space_of_the_former_journal() {
    let node = node();
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE));
    drop(log);
    node.volume.set_capacity(Some(node.volume.used()));
    let log = node.open();
    append(&log, decrypt(2, DAY_ONE));
    assert_eq!(node.volume.read(JOURNAL), None);
}

#[test]
fn a_log_without_space_for_a_journal_works_without() {
    let node = node();
    let log = node.open();
    node.volume.set_capacity(Some(node.volume.used() + BYTES));
    let heads = [1, 2].map(|number| append(&log, decrypt(number, DAY_ONE)));
    assert_eq!(node.volume.read(JOURNAL), None);
    assert_eq!(numbers_after(&node, node.volume.after(PowerCut::LosesUnsynced), &heads), [1, 2]);
}

#[test]
fn a_journal_on_disk_is_private_and_is_used_again() {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = tempfile::tempdir().unwrap();
    let node = node();
    let volume = Arc::new(DiskVolume::new(directory.path().to_owned()));
    for number in 0..3 {
        let ports = WriterPorts { volume: Arc::clone(&volume) as _, ..node.ports() };
        let opened = AuditLog::open(ports, log(), &node.options).unwrap();
        append(&opened, decrypt(number, DAY_ONE));
        append(&opened, decrypt(100 + number, DAY_ONE));
        let metadata = std::fs::metadata(directory.path().join(JOURNAL)).unwrap();
        assert_eq!((metadata.permissions().mode() & 0o777, metadata.len()), (0o600, BYTES));
    }
}
