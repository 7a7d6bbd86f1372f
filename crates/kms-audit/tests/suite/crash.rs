//! Power cuts at every write and sync, with every result that a disk may leave.

use crate::fixture::{DAY, DAY_ONE, Node, append, decrypt};
use kms_audit::{AuditLog, Head, MemoryVolume, OpenError, PowerCut, Priority, Receipt};
use std::sync::atomic::Ordering;

const RECORDS: u64 = 12;
const SEEDS: u64 = 12;
/// Holds about four records, so that it becomes full several times.
const JOURNAL: u64 = 4 * 1024;
/// Each half holds two or three records. Only this journal uses its halves.
const HALVES: u64 = 5 * 1024;

fn node(journal_bytes: u64) -> Node {
    let mut node = Node::new();
    node.options.journal_bytes = journal_bytes;
    node
}

/// Appends until a step fails, across midnight. Returns the acknowledged records.
fn run(node: &Node) -> Vec<(u64, Head)> {
    let mut acknowledged = Vec::new();
    let log = match AuditLog::open(node.ports(), node.log.clone(), &node.options) {
        Ok(log) => log,
        Err(OpenError::Io { .. }) => return acknowledged,
        Err(other) => panic!("{other}"),
    };
    for number in 0..RECORDS {
        let time = DAY_ONE + DAY * (number / (RECORDS / 2)) + number;
        node.clock.store(time, Ordering::SeqCst);
        if let Ok(Receipt::Recorded(head)) = log.append(decrypt(number, time), Priority::Request) {
            acknowledged.push((number, head));
        }
    }
    acknowledged
}

/// Opens the log after a power cut. Checks that every acknowledged record exists once, and that the chain continues.
fn check(node: &Node, acknowledged: &[(u64, Head)], what: &str) {
    let mut node = node.clone();
    node.options.known_heads = acknowledged.iter().map(|(_, head)| *head).collect();
    let log = node.open();
    let next = append(&log, decrypt(1000, DAY_ONE + 2 * DAY));
    drop(log);
    let numbers = node.numbers();
    for (number, head) in acknowledged {
        assert_eq!(numbers.iter().filter(|other| *other == number).count(), 1, "{what}: record {number}");
        assert!(head.sequence < next.sequence, "{what}");
    }
    assert!(numbers.is_sorted(), "{what}: {numbers:?}");
    let heads: Vec<Head> = acknowledged.iter().map(|(_, head)| *head).collect();
    let report = node.verify_with(&heads, &[]);
    assert!(report.is_clean(), "{what}: {:?}", report.findings);
}

#[test]
fn a_power_cut_at_any_step_loses_no_acknowledged_record() {
    for journal in [0, JOURNAL] {
        assert_eq!(run(&node(journal)).len(), 12);

        // Another thread stores the head, so the number of steps varies.
        for step in 0.. {
            let node = node(journal);
            node.volume.cut_power_at_step(step);
            let acknowledged = run(&node);
            if !node.volume.is_cut() {
                assert!(step > 30, "{step} steps");
                break;
            }

            let tears = (0..SEEDS).map(|seed| PowerCut::Tears(seed + SEEDS * step));
            for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain(tears) {
                let what = format!("step {step}, {cut:?}, journal of {journal} bytes");
                check(&node.on(node.volume.after(cut)), &acknowledged, &what);
            }
        }
    }
}

/// The other thread's steps come in any order with the writer's, so a run may have fewer steps than the one before.
#[test]
fn a_fault_while_another_thread_syncs_the_days_file_loses_no_acknowledged_record() {
    let whole = node(HALVES);
    assert_eq!(run(&whole).len(), 12);
    let second_half = &whole.volume.read("audit-eu-west-1.journal").unwrap()[usize::try_from(HALVES / 2).unwrap()..];
    assert_eq!(second_half[0], b'{');
    for step in 0..whole.volume.steps() {
        let (cut, failed) = (node(HALVES), node(HALVES));
        cut.volume.cut_power_at_step(step);
        failed.volume.fail_at_step(step);
        for node in [cut, failed] {
            let acknowledged = run(&node);
            let tears = (0..SEEDS).map(|seed| PowerCut::Tears(seed + SEEDS * step));
            for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain(tears) {
                check(&node.on(node.volume.after(cut)), &acknowledged, &format!("step {step}, {cut:?}"));
            }
        }
    }
}

#[test]
fn a_second_power_cut_during_the_recovery_loses_no_acknowledged_record() {
    let cuts = (0..400).map(|n| (n % 40, n / 10));
    for (journal, (first, second)) in cuts.flat_map(|steps| [(0, steps), (JOURNAL, steps)]) {
        let node = node(journal);
        node.volume.cut_power_at_step(first);
        let mut acknowledged = run(&node);
        let again = node.on(node.volume.after(PowerCut::Tears(first)));
        again.volume.cut_power_at_step(second);
        acknowledged.extend(run(&again));
        let mut found = again.on(again.volume.after(PowerCut::Tears(second)));
        let heads: Vec<Head> = acknowledged.iter().map(|(_, head)| *head).collect();
        found.options.known_heads.clone_from(&heads);
        drop(found.open());
        let report = found.verify_with(&heads, &[]);
        assert!(report.is_clean(), "steps {first} and {second}: {:?}", report.findings);
    }
}

#[test]
fn a_power_cut_during_the_start_after_a_kill_loses_no_acknowledged_record() {
    let killed = node(JOURNAL);
    let log = killed.open();
    let acknowledged = [1, 2].map(|number| (number, append(&log, decrypt(number, DAY_ONE))));
    let left = killed.volume.after_kill();
    for step in 0..12 {
        let started = killed.on(left.after_kill());
        started.volume.cut_power_at_step(step);
        drop(AuditLog::open(started.ports(), started.log.clone(), &started.options));
        check(&started.on(started.volume.after(PowerCut::LosesUnsynced)), &acknowledged, &format!("step {step}"));
    }
}

#[test]
fn a_failed_step_is_an_error_and_the_reopened_log_continues() {
    for journal in [0, JOURNAL] {
        let whole = node(journal);
        run(&whole);
        for step in 0..whole.volume.steps() {
            let node = node(journal);
            node.volume.fail_at_step(step);
            let acknowledged = run(&node);
            check(&node.on(node.volume.after(PowerCut::LosesUnsynced)), &acknowledged, &format!("step {step}"));
        }
    }
}

#[test]
fn unacknowledged_bytes_at_the_end_are_removed_and_recorded() {
    let node = Node::new();
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE));
    let cut: MemoryVolume = node.volume.after(PowerCut::KeepsUnsynced);
    drop(log);
    let node = node.on(cut);
    let name = node.files().name(node.files().days()[0]);
    let whole = node.volume.read(&name).unwrap();
    node.volume.put(&name, &[whole.as_slice(), b"{\"eventVersion\":\"1.1"].concat());
    let log = node.open();
    append(&log, decrypt(2, DAY_ONE));
    drop(log);
    assert_eq!(node.numbers(), [1, 2]);
    assert!(node.verify().is_clean());
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
    assert!(text.contains("\"stoppedCleanly\":false,\"droppedBytes\":20"), "{text}");
}
