//! Closed days: the writer compresses them, and readers see the same records.

use crate::fixture::{DAY, DAY_ONE, Node, append, decrypt, wait_until};
use kms_audit::{Filter, Flaw, Found, LogFiles, PageBounds, PowerCut, Search, tail};
use std::sync::atomic::Ordering;

/// Returns a node whose writer compresses.
fn compressing(node: &Node) -> Node {
    let mut node = node.clone();
    node.options.compress_closed_days = true;
    node
}

fn names(node: &Node) -> Vec<String> {
    let files = node.files();
    files.days().iter().map(|day| files.name(*day)).collect()
}

/// Waits until only the last day has a plain file.
fn wait_until_compressed(node: &Node) {
    let (last, closed) = { names(node).split_last().map(|(last, closed)| (last.clone(), closed.to_vec())).unwrap() };
    wait_until("closed days are compressed", || closed.iter().all(|name| node.volume.read(name).is_none()));
    assert!(node.volume.read(&last).is_some());
}

/// Opens the log once, until its closed days are compressed.
pub(crate) fn compress(node: &Node) {
    let log = compressing(node).open();
    wait_until_compressed(node);
    drop(log);
}

fn found(files: &LogFiles) -> Vec<Found> {
    Search::new(files.clone(), Filter::default()).map(Result::unwrap).collect()
}

#[test]
fn a_day_is_compressed_when_it_closes_and_at_the_next_start() {
    let node = compressing(&Node::new());
    let log = node.open();
    for number in 0..4 {
        let time = DAY_ONE + number * DAY;
        node.clock.store(time, Ordering::SeqCst);
        append(&log, decrypt(number, time));
        wait_until_compressed(&node);
    }
    drop(log);
    assert!(node.verify().is_clean());
    assert_eq!(names(&node).len(), 4);

    let plain = Node::written("eu-west-1", 50);
    let before = found(&plain.files());
    let node = compressing(&plain);
    let log = node.open();
    wait_until_compressed(&node);
    drop(log);
    assert_eq!(found(&node.files())[..before.len()], before);
    assert!(node.verify().is_clean());
}

#[test]
fn searches_tails_and_look_ups_see_the_same_records_in_compressed_days() {
    let node = Node::written("eu-west-1", 4000);
    let (plain, name) = (node.files(), names(&node)[0].clone());
    let (all, last) = (found(&plain), tail(&plain, &Filter::default(), 3000).unwrap());
    drop(compressing(&node).open());
    compress(&node);
    // The files as listed while the day was plain, and as listed now.
    for files in [plain, node.files()] {
        assert!(node.volume.read(&name).is_none());
        assert_eq!(found(&files)[..all.len()], all);
        for found in all.iter().step_by(311) {
            assert_eq!(files.record(found.event.head.sequence).unwrap(), Some(found.event.head));
            let mut rest = Search::resume(files.clone(), Filter::default(), found.end()).unwrap();
            let page = rest.page(PageBounds { records: 1, bytes: usize::MAX, lines: usize::MAX }).unwrap();
            assert_eq!(page.found[0].event.head.sequence, found.event.head.sequence + 1);
        }
        let newest = tail(&files, &Filter::default(), last.len() + 4).unwrap();
        assert!(newest.windows(last.len()).any(|part| part == last), "the same offsets and texts");
    }
}

#[test]
fn a_log_opens_after_a_crash_right_after_midnight_although_a_day_is_compressed() {
    let node = compressing(&Node::new());
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE));
    // The stored head is from the first day, because the interval is an hour.
    append(&log, decrypt(2, DAY_ONE + DAY));
    wait_until_compressed(&node);
    let after = node.on(node.volume.after(PowerCut::LosesUnsynced));
    drop(log);
    append(&after.open(), decrypt(3, DAY_ONE + DAY));
    let report = after.verify();
    assert!(report.is_clean(), "{:?}", report.findings);
    let numbers = found(&after.files()).iter().filter(|found| found.event.name == "Decrypt").count();
    assert_eq!(numbers, 3);
}

#[test]
fn a_damaged_compressed_day_is_a_finding_and_the_days_after_it_are_still_checked() {
    let node = Node::written("eu-west-1", 50);
    compress(&node);
    let name = names(&node)[0].clone() + ".zst";
    let mut bytes = node.volume.read(&name).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x55;
    node.volume.put(&name, &bytes);
    let report = node.verify();
    let is_named = |flaw: &Flaw| matches!(flaw, Flaw::Unreadable { reason } if reason.contains(&name));
    assert!(report.findings.iter().any(|finding| is_named(&finding.flaw)), "{:?}", report.findings);
    assert!(report.findings.iter().any(|finding| matches!(finding.flaw, Flaw::Missing { .. })));
    assert_eq!(report.last, node.files().record(report.last.unwrap().sequence).unwrap());
    assert!(Search::new(node.files(), Filter::default()).any(|found| found.is_err()), "every search reports it");
}
