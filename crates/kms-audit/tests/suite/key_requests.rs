//! Successful requests by key: counted by the writer, or read from the files in parts while the log grows.

use crate::fixture::{DAY, DAY_ONE, Node, append, decrypt, key_arn};
use kms_audit::{AuditLog, Cursor, ReadTo};
use std::assert_matches;
use std::cell::Cell;

/// What one call has passed on.
#[derive(Debug, PartialEq)]
struct Part {
    to: ReadTo,
    requests: u64,
    has_read_files: bool,
}

fn next_part(node: &Node, log: &AuditLog, from: Option<Cursor>, lines: usize) -> Part {
    let has_read_files = Cell::new(false);
    let files = || {
        has_read_files.set(true);
        Ok(node.files())
    };

    let mut requests = 0;
    let to = log.key_requests(files, from, lines, |request, count| {
        assert_eq!(request.operation(), "Decrypt");
        assert!(request.resources().eq([key_arn("eu-west-1").to_string().as_str()]));
        requests += count;
    });
    Part { to: to.unwrap(), requests, has_read_files: has_read_files.get() }
}

fn end_of(part: &Part) -> Option<Cursor> {
    let ReadTo::End(end) = part.to else { panic!("not read to the end: {part:?}") };
    Some(end)
}

#[test]
fn each_request_counts_once_and_the_files_are_read_only_until_the_end_is_reached() {
    let node = Node::written("eu-west-1", 100);
    let log = node.open();
    let (mut from, mut written, mut found) = (None, 100, 0);
    let end = loop {
        let part = next_part(&node, &log, from, 7);
        assert!(part.has_read_files && part.requests <= 7, "{part:?}");
        found += part.requests;
        let ReadTo::Limit(to) = part.to else { break end_of(&part) };

        from = Some(to);
        append(&log, decrypt(written, DAY_ONE + DAY));
        written += 1;
    };
    assert_eq!(found, written);

    // Into the file of a later day.
    for number in 0..20 {
        append(&log, decrypt(written + number, DAY_ONE + 5 * DAY));
    }
    let part = next_part(&node, &log, end, 7);
    assert_eq!((part.requests, part.has_read_files), (20, false));
    assert_eq!(next_part(&node, &log, end_of(&part), 7), Part { to: part.to, requests: 0, has_read_files: false });
}

#[test]
fn requests_that_were_counted_only_in_memory_are_read_after_a_crash() {
    let node = Node::new();
    let log = node.open();
    let saved = end_of(&next_part(&node, &log, None, 7));
    for number in 0..5 {
        append(&log, decrypt(number, DAY_ONE));
    }
    assert_eq!(next_part(&node, &log, saved, 7).requests, 5);

    let node = node.on(node.volume.after_kill());
    let part = next_part(&node, &node.open(), saved, 7);
    assert_eq!((part.requests, part.has_read_files), (5, true));
}

#[test]
fn a_log_that_has_lost_its_end_is_counted_from_its_new_end() {
    let (longer, shorter) = (Node::written("eu-west-1", 100), Node::written("eu-west-1", 10));
    let end = end_of(&next_part(&longer, &longer.open(), None, usize::MAX));
    let log = shorter.open();
    let part = next_part(&shorter, &log, end, 7);
    assert_eq!(part.requests, 0);

    append(&log, decrypt(10, DAY_ONE + DAY));
    assert_eq!(next_part(&shorter, &log, end_of(&part), 7).requests, 1);
}

#[test]
fn a_damaged_day_does_not_prevent_the_reading_of_later_ones() {
    let node = Node::written("eu-west-1", 100);
    let log = node.open();
    node.volume.put("audit-eu-west-1-2026-11-21.jsonl.gz", b"damaged");
    assert_eq!(node.files().days().len(), 3);

    let part = next_part(&node, &log, None, usize::MAX);
    assert_matches!(part.to, ReadTo::End(_), "{part:?}");
    assert_eq!(part.requests, 100);
}

#[test]
fn an_edited_record_is_not_counted() {
    let node = Node::written("eu-west-1", 10);
    let name = node.files().name(node.files().days()[0]);
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
    node.volume.put(&name, text.replacen("Decrypt", "Encrypt", 1).as_bytes());

    assert_eq!(next_part(&node, &node.open(), None, usize::MAX).requests, 9);
}
