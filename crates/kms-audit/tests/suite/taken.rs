//! Another program deletes, renames or truncates the file that is being written.

use crate::fixture::{DAY_ONE, Node, append, decrypt, log, number, wait_until};
use crate::layout::catalogue;
use crate::segments::wait_until_closed;
use kms_audit::{
    AuditLog, DiskVolume, Entry, Event, Filter, Follower, LogFiles, PageBounds, Search, Sequences, Volume as _,
    WriterPorts,
};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = "audit-eu-west-1-2026-11-22.jsonl";

/// What is done to the file, and whether the earlier records survive it.
type Change = (fn(&Path), bool);

const CHANGES: [Change; 5] = [
    (|file| std::fs::remove_file(file).unwrap(), true),
    (|file| std::fs::rename(file, file.with_extension("1")).and_then(|()| std::fs::write(file, "")).unwrap(), true),
    (|file| std::fs::write(file, "").unwrap(), false),
    (|file| std::fs::File::options().write(true).open(file).unwrap().set_len(100).unwrap(), false),
    (
        |file| {
            let entries: Vec<_> = std::fs::read_dir(file.parent().unwrap()).unwrap().collect();
            entries.into_iter().for_each(|it| std::fs::remove_file(it.unwrap().path()).unwrap());
        },
        true,
    ),
];

fn open(node: &Node, directory: &Path) -> AuditLog {
    let ports = WriterPorts { volume: Arc::new(DiskVolume::new(directory.to_owned())), ..node.ports() };
    AuditLog::open(ports, log(), &node.options).unwrap()
}

fn files(directory: &Path) -> LogFiles {
    LogFiles::of(Arc::new(DiskVolume::new(directory.to_owned())), log()).unwrap()
}

#[test]
fn no_later_record_is_lost_the_fault_is_recorded_and_the_log_opens_again() {
    for (at, (change, keeps_all)) in CHANGES.into_iter().enumerate() {
        let (mut node, directory) = (Node::new(), tempfile::tempdir().unwrap());
        // A journal would bring the first record back.
        node.options.journal_bytes = 0;
        let writer = open(&node, directory.path());
        let before = append(&writer, decrypt(1, DAY_ONE));
        let mut follower = Follower::after(&files(directory.path()), None, &[before]).unwrap();
        change(&directory.path().join(FILE));
        (2..5).for_each(|number| _ = append(&writer, decrypt(number, DAY_ONE)));
        let taken = writer.status().taken.unwrap();
        assert_eq!((taken.count, taken.has_lost_records), (1, !keeps_all), "change {at}");
        drop(writer);
        drop(open(&node, directory.path()));

        let mut search = Search::new(files(directory.path()), Filter::default());
        let events: Vec<_> = search.by_ref().map(|found| found.unwrap().event).collect();
        let numbers: Vec<u64> = events.iter().filter(|event| event.name == "Decrypt").map(number).collect();
        assert_eq!(
            (numbers, search.unreadable()),
            (Vec::from_iter(if keeps_all { 1..5 } else { 2..5 }), 0),
            "change {at}"
        );
        assert_eq!(events.iter().filter(|event| event.name == "ReportFault").count(), 1, "change {at}");
        let bounds = PageBounds { records: 100, bytes: usize::MAX, lines: 100 };
        let followed = follower.read(&files(directory.path()), u64::MAX, bounds).unwrap().lines;
        assert_eq!(followed.len(), events.iter().filter(|event| event.head > before).count(), "change {at}");
    }
}

#[test]
fn a_search_that_skips_blocks_names_the_records_that_a_truncation_has_removed() {
    for kept_records in [0, 1] {
        let mut node = crate::segments::node();
        node.options.journal_bytes = 0;
        let writer = node.open();
        let mut last = append(&writer, decrypt(0, DAY_ONE));
        let open_lines = || {
            let name = node.files().name(*node.files().segments().last().unwrap());
            let text = String::from_utf8(node.volume.read(&name).unwrap_or_default()).unwrap();
            (name, text.split_inclusive('\n').map(str::len).collect::<Vec<_>>())
        };
        while node.files().segments().len() < 2 || open_lines().1.len() < 2 {
            last = append(&writer, decrypt(last.sequence, DAY_ONE));
        }

        let (name, lengths) = open_lines();
        let kept: usize = lengths[..kept_records].iter().sum();
        node.volume.open_or_create(&name).unwrap().set_length(kept as u64).unwrap();
        (100..110).for_each(|number| _ = append(&writer, decrypt(number, DAY_ONE)));
        wait_until_closed(&node);

        let history = Arc::new(catalogue(Some(&node), &[]).history(&log(), None, None).unwrap());
        let by_nobody = Filter { principal: Some("nobody".to_owned()), ..Filter::default() };
        let gap_in = |entry| if let Ok(Entry::Gap(gap)) = entry { Some(gap.records) } else { None };
        let gaps: Vec<_> = history.read(&by_nobody, None).filter_map(gap_in).collect();
        assert_eq!(gaps, [Sequences { first: last.sequence - 1 + kept_records as u64, last: last.sequence }]);
    }
}

#[test]
fn a_search_that_skips_blocks_names_the_records_that_a_stopped_log_has_lost_at_the_start_of_a_segment() {
    let mut node = crate::segments::node();
    node.options.journal_bytes = 0;
    let writer = node.open();
    while node.files().segments().len() < 3 {
        append(&writer, decrypt(0, DAY_ONE));
    }
    wait_until_closed(&node);
    drop(writer);

    let segment = *node.files().segments().last().unwrap();
    let name = node.files().name(segment);
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
    let lost: Vec<u64> = text.lines().map(|line| Event::parse(line).unwrap().head.sequence).collect();
    node.volume.put(&name, b"");
    node.options.danger_go_on_after_damage = true;
    let writer = node.open();

    let gaps = || {
        let history = Arc::new(catalogue(Some(&node), &[]).history(&log(), None, None).unwrap());
        let by_nobody = Filter { principal: Some("nobody".to_owned()), ..Filter::default() };
        let gap_in = |entry| if let Ok(Entry::Gap(gap)) = entry { Some(gap.records) } else { None };
        history.read(&by_nobody, None).filter_map(gap_in).collect::<Vec<_>>()
    };
    let expected = [Sequences { first: lost[0], last: lost[lost.len() - 1] }];
    assert_eq!(gaps(), expected, "while the segment is open");

    (100..110).for_each(|number| _ = append(&writer, decrypt(number, DAY_ONE)));
    let count = |suffix: &str| node.volume.names().unwrap().iter().filter(|name| name.ends_with(suffix)).count();
    wait_until("the other closed segments are compressed", || count(".jsonl") == 2);
    assert!(node.volume.read(&name).is_some(), "the segment after the gap stays plain");
    assert_eq!(gaps(), expected, "after it has closed");
}

#[test]
fn an_idle_writer_notices_it_too() {
    for (change, _) in &CHANGES[..4] {
        let (mut node, directory) = (Node::new(), tempfile::tempdir().unwrap());
        node.options.interval = Duration::from_millis(5);
        let writer = open(&node, directory.path());
        change(&directory.path().join(FILE));
        wait_until("the fault is recorded", || writer.status().taken.is_some() && writer.status().head.sequence > 1);
        drop(writer);
        drop(open(&node, directory.path()));
    }
}

#[test]
fn records_that_only_the_journal_has_synced_survive_a_truncation() {
    let (node, directory) = (Node::new(), tempfile::tempdir().unwrap());
    let writer = open(&node, directory.path());
    append(&writer, decrypt(1, DAY_ONE));
    std::fs::write(directory.path().join(FILE), "").unwrap();
    append(&writer, decrypt(2, DAY_ONE));
    let filter = Filter { operation: Some("Decrypt".to_owned()), ..Filter::default() };
    assert_eq!(Search::new(files(directory.path()), filter).count(), 2);
}
