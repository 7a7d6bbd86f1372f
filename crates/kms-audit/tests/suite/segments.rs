//! Segments within a day: how they are closed, and that readers and a start after a power cut see one log.

use crate::fixture::{DAY, DAY_ONE, Node, append, decrypt, number, wait_until};
use flate2::{Compression, GzBuilder};
use kms_audit::{
    AuditLog, Filter, Follower, Found, Head, LogCopy, MemoryVolume, OpenError, PageBounds, PowerCut, Priority, Receipt,
    Search, Volume as _, tail,
};
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Holds three records.
const SEGMENT_BYTES: u64 = 2_500;

/// Returns a node that closes a segment after a few records, and compresses it.
pub(crate) fn node() -> Node {
    let mut node = Node::new();
    node.options.segment_bytes = Some(SEGMENT_BYTES);
    node.options.compress_closed_days = true;
    node
}

/// Waits until every closed segment is compressed and has its summary.
pub(crate) fn wait_until_closed(node: &Node) {
    wait_until("closed segments are compressed", || {
        let names = node.volume.names().unwrap();
        let count = |suffix: &str| names.iter().filter(|name| name.ends_with(suffix)).count();
        count(".jsonl") == 1 && count(".summary") == count(".zst") + count(".gz")
    });
}

/// Appends a record for each number. A day has twelve of them.
pub(crate) fn append_all(node: &Node, log: &AuditLog, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let time = DAY_ONE + number / 12 * DAY + number;
        node.clock.store(time, Ordering::SeqCst);
        append(log, decrypt(number, time));
    }
}

pub(crate) fn found(node: &Node) -> Vec<Found> {
    Search::new(node.files(), Filter::default()).map(Result::unwrap).collect()
}

fn written(node: &Node) -> Vec<Found> {
    let log = node.open();
    append_all(node, &log, 0..30);
    drop(log);
    found(node)
}

#[test]
fn readers_see_the_same_records_at_the_same_positions_as_in_whole_days() {
    let mut in_days = Node::new();
    in_days.options.segment_bytes = Some(u64::MAX);
    let expected = written(&in_days);
    let node = node();
    assert_eq!(written(&node), expected);

    let log = node.open();
    wait_until_closed(&node);
    let files = node.files();
    assert_eq!((in_days.files().segments().len(), files.days().len()), (3, 3));
    assert!(files.segments().len() > 9, "{:?}", files.segments());

    let all = found(&node);
    assert_eq!(all[..expected.len()], expected);
    for (index, record) in all.iter().enumerate() {
        let head = record.event.head;
        assert_eq!(files.record(head.sequence).unwrap(), Some(head));
        assert_eq!(files.position_after(head.sequence).unwrap(), Some(record.end()));
        assert_eq!(tail(&files, &Filter::default(), all.len() - index).unwrap(), all[index..]);

        let rest = Search::resume(files.clone(), Filter::default(), record.end()).unwrap();
        assert_eq!(rest.map(Result::unwrap).collect::<Vec<_>>(), all[index + 1..]);
        let everything = PageBounds { records: usize::MAX, bytes: usize::MAX, lines: usize::MAX };
        let followed = Follower::after(&files, None, &[head]).unwrap().read(&files, u64::MAX, everything).unwrap();
        assert!(followed.lines.iter().eq(all[index + 1..].iter().map(|later| &later.text)));
    }
    drop(log);
    assert!(node.verify().is_clean());
}

#[test]
fn days_that_an_earlier_version_has_compressed_get_summaries() {
    let node = Node::written("eu-west-1", 30);
    let closed = node.files().segments()[0];
    let name = node.files().name(closed);
    node.volume.put(&format!("{name}.gz"), &gzip_day(&node.volume.read(&name).unwrap()));
    node.volume.remove(&name).unwrap();
    let summary = name.replace(".jsonl", ".summary");
    node.volume.remove(&summary).unwrap();

    let log = node.open();
    wait_until("the day has a summary", || node.volume.read(&summary).is_some());
    drop(log);
    assert!(node.verify().is_clean());
}

/// Returns a short day as versions before 0.5 have compressed it.
fn gzip_day(day: &[u8]) -> Vec<u8> {
    let index = |place: usize| {
        let numbers = [day.len(), 1 << 20, place].map(|number| (number as u64).to_le_bytes()).concat();
        let extra = [b"MA".as_slice(), &24_u16.to_le_bytes(), &numbers].concat();
        GzBuilder::new().extra(extra).write(Vec::new(), Compression::default()).finish().unwrap()
    };
    let mut member = GzBuilder::new().write(index(index(0).len()), Compression::default());
    member.write_all(day).unwrap();
    member.finish().unwrap()
}

#[test]
fn a_missing_segment_and_an_edited_one_are_findings_that_name_the_place() {
    let mut node = node();
    node.options.compress_closed_days = false;
    written(&node);
    let segment = node.files().segments()[2];
    let name = node.files().name(segment);
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();

    node.volume.put(&name, text.replacen("alice", "alike", 1).as_bytes());
    let findings: Vec<String> = node.verify().findings.iter().map(ToString::to_string).collect();
    assert_eq!(findings, [format!("2026-11-22.offset-{:015} line 1: record 7 was edited", segment.start)]);

    node.volume.remove(&name).unwrap();
    assert!(node.verify().findings[0].to_string().ends_with("record 7 is missing, up to record 9"));
}

/// Appends across several segments and midnight until a step fails. Returns the acknowledged records.
fn run(node: &Node) -> Vec<(u64, Head)> {
    let log = match AuditLog::open(node.ports(), node.log.clone(), &node.options) {
        Ok(log) => log,
        Err(OpenError::Io { .. }) => return Vec::new(),
        Err(other) => panic!("{other}"),
    };

    let mut acknowledged = Vec::new();
    for number in 0..9 {
        let time = DAY_ONE + number / 7 * DAY + number;
        node.clock.store(time, Ordering::SeqCst);
        if let Ok(Receipt::Recorded(head)) = log.append(decrypt(number, time), Priority::Request) {
            acknowledged.push((number, head));
        }
        // Waiting keeps the steps of the two threads apart, so that each of them gets its power cut.
        wait_until("the closed segment is compressed", || {
            node.volume
                .names()
                .ok()
                .is_none_or(|names| names.iter().filter(|name| name.ends_with(".jsonl")).count() <= 1)
        });
    }
    acknowledged
}

#[test]
fn a_power_cut_at_any_step_of_closing_a_segment_loses_no_acknowledged_record() {
    for journal_bytes in [0, 4 * 1024] {
        let node = || {
            let mut node = node();
            node.options.journal_bytes = journal_bytes;
            node
        };
        let whole = node();
        assert_eq!(run(&whole).len(), 9);
        assert!(whole.files().segments().len() >= 4 && whole.volume.steps() > 90, "{}", whole.volume.steps());

        for step in 0..whole.volume.steps() {
            let node = node();
            node.volume.cut_power_at_step(step);
            let acknowledged = run(&node);

            for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced, PowerCut::Tears(step), PowerCut::Tears(!step)]
            {
                let what = format!("step {step}, {cut:?}, journal of {journal_bytes} bytes");
                check(&node.on(node.volume.after(cut)), &acknowledged, &what);
            }
        }
    }
}

/// Starts again. Every acknowledged record must exist once, and the closing of every segment must be completed.
fn check(node: &Node, acknowledged: &[(u64, Head)], what: &str) {
    let mut node = node.clone();
    node.options.known_heads = acknowledged.iter().map(|(_, head)| *head).collect();
    let log = node.open();
    append(&log, decrypt(1000, DAY_ONE + 2 * DAY));
    wait_until_closed(&node);
    drop(log);

    let decrypts = found(&node).into_iter().filter(|found| found.event.name == "Decrypt");
    let numbers: Vec<u64> = decrypts.map(|found| number(&found.event)).collect();
    assert!(numbers.is_sorted_by(|one, next| one < next), "{what}: {numbers:?}");
    assert!(acknowledged.iter().all(|(number, _)| numbers.contains(number)), "{what}: {numbers:?}");
    let report = node.verify_with(&node.options.known_heads, &[]);
    assert!(report.is_clean(), "{what}: {:?}", report.findings);
}

#[test]
fn a_mirrors_copy_in_segments_continues_after_a_power_cut_at_any_step() {
    let source = Node::written("eu-west-1", 10);
    let all: Vec<String> = found(&source).into_iter().map(|found| found.text).collect();
    // Returns how many records are stored.
    let run = |volume: &MemoryVolume, known: usize| {
        let Ok(mut copy) = LogCopy::open(Arc::new(volume.clone()), source.log.clone()) else { return known };
        copy.close_segments_at(1_500);
        let stored = |copy: &LogCopy| copy.head().map_or(0, |head| usize::try_from(head.sequence).unwrap());
        assert!(stored(&copy) >= known, "{} of {known} records are left", stored(&copy));
        all[stored(&copy)..].chunks(2).try_for_each(|page| copy.append(page)).unwrap_or_default();
        stored(&copy)
    };
    let whole = MemoryVolume::new();
    assert_eq!(run(&whole, 0), all.len());
    assert!(source.on(whole.clone()).files().segments().len() > 4);

    for step in 0..whole.steps() {
        for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain((0..6).map(PowerCut::Tears)) {
            let volume = MemoryVolume::new();
            volume.cut_power_at_step(step);
            let stored = run(&volume, 0);
            let after = volume.after(cut);
            assert_eq!(run(&after, stored), all.len(), "step {step}, {cut:?}");
            assert_eq!(found(&source.on(after)), found(&source), "step {step}, {cut:?}");
        }
    }
}
