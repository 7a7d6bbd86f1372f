//! The event history of an account, newest first.

use crate::closed_days::compress;
use crate::fixture::{DAY, DAY_ONE, Node, account, alice, append, decrypt, key_arn, region, uuid};
use kms_audit::{
    ApiCall, AttributeKey, Cursor, DamagedDays, Elements, EventSource, HistoryPage, HistoryQuery, Identity,
    LookupAttribute, Operation, Outcome, PastEvent, Record, RequestOrigin, RoleIdentity, look_up,
};
use kms_types::{AccountId, Timestamp};
use std::collections::BTreeSet;

fn everything() -> HistoryQuery {
    let (from, to) = (Timestamp::from_millis(0), Timestamp::from_millis(u64::MAX));
    HistoryQuery { account: account(), attribute: None, from, to, before: None, count: 50 }
}

fn by(key: AttributeKey, value: &str) -> HistoryQuery {
    HistoryQuery { attribute: Some(LookupAttribute { key, value: value.to_owned() }), ..everything() }
}

/// Returns the number of the request that an event records.
fn number(event: &PastEvent) -> u64 {
    u64::from_str_radix(&event.event_id.replace('-', ""), 16).unwrap()
}

/// Follows the pages to the end. Calls `between` after each page.
fn pages(node: &Node, mut query: HistoryQuery, mut between: impl FnMut()) -> Vec<HistoryPage> {
    let mut pages = Vec::new();
    loop {
        let page = look_up(&node.files(), &query, &|| true).unwrap();
        assert!(page.events.len() <= query.count);
        query.before = page.next;
        pages.push(page);
        if query.before.is_none() {
            return pages;
        }
        between();
    }
}

fn numbers(node: &Node, query: HistoryQuery) -> Vec<u64> {
    pages(node, query, || {}).iter().flat_map(|page| &page.events).map(number).collect()
}

/// Returns the record of a call of STS by a session of a role, in an account.
fn by_session(number: u64, account: AccountId) -> Record {
    let none = Elements::new();
    let role = RoleIdentity {
        arn: "arn:aws:sts::111122223333:assumed-role/Reader/tour",
        principal_id: "AROAEXAMPLE:tour",
        account,
        access_key_id: Some("ASIAEXAMPLE"),
        role_arn: "arn:aws:iam::111122223333:role/Reader",
        role_id: "AROAEXAMPLE",
        role_name: "Reader",
        session_created_at: Timestamp::from_millis(DAY_ONE),
    };
    let call = ApiCall {
        event_id: uuid(number),
        request_id: uuid(number),
        time: Timestamp::from_millis(DAY_ONE + DAY + number),
        operation: Operation { source: EventSource::Sts, name: "TagNothing".into(), read_only: false },
        identity: Identity::AssumedRole(role),
        origin: RequestOrigin { address: "192.0.2.8", user_agent: "x\",\"meridian\":{", tls: None },
        outcome: Outcome::Failure { code: "InvalidAction", message: "" },
        parameters: &none,
        response: &none,
        additional: &none,
        resources: &[],
        recipient: Some(account),
        decision: None,
        control_log_index: None,
    };
    call.record(&region("eu-west-1"))
}

#[test]
fn pages_contain_each_event_once_while_new_ones_are_written() {
    // Each day is longer than the parts in which it is read.
    let node = Node::written("eu-west-1", 4000);
    let log = node.open();
    let mut new = 4000;
    let found = pages(&node, everything(), || {
        append(&log, decrypt(new, DAY_ONE + 2 * DAY));
        new += 1;
    });
    assert!(found.len() >= 4000 / 50 && new > 4000);
    let numbers: Vec<u64> = found.iter().flat_map(|page| &page.events).map(number).collect();
    assert!(numbers.iter().rev().copied().eq(0..4000), "{} events", numbers.len());
    assert!(found.iter().flat_map(|page| &page.events).is_sorted_by_key(|event| std::cmp::Reverse(event.time)));
}

#[test]
fn a_page_that_is_out_of_time_continues_in_the_next_one() {
    let node = Node::written("eu-west-1", 4000);
    let mut query = by(AttributeKey::EventId, &uuid(1).to_string());
    let mut calls = 0;
    let found = loop {
        let page = look_up(&node.files(), &query, &|| false).unwrap();
        calls += 1;
        if !page.events.is_empty() || page.next.is_none() {
            break page.events;
        }
        assert!(page.next < query.before || query.before.is_none(), "each page gets further");
        query.before = page.next;
    };
    assert_eq!(found.iter().map(number).collect::<Vec<_>>(), [1]);
    assert!(calls > 2, "{calls}");
}

#[test]
fn a_short_time_range_in_a_long_day_is_found_without_reading_the_rest() {
    let (node, interval) = (Node::new(), 10_000);
    let log = node.open();
    for count in 0..8_000 {
        append(&log, decrypt(count, DAY_ONE + count * interval));
    }
    drop(log);
    let at = Timestamp::from_millis(DAY_ONE + 500 * interval);
    let mut query = HistoryQuery { from: at, to: at, ..everything() };
    for _ in 0..3 {
        let page = look_up(&node.files(), &query, &|| false).unwrap();
        if !page.events.is_empty() {
            assert_eq!(page.events.iter().map(number).collect::<Vec<_>>(), [500]);
            return;
        }
        query.before = page.next;
    }
    panic!("the log is read from its end");
}

#[test]
fn a_position_after_the_end_of_a_file_means_its_end() {
    let node = Node::written("eu-west-1", 4);
    let day = *node.files().days().last().unwrap();
    let query = HistoryQuery { before: Some(Cursor { day, offset: u64::MAX }), ..everything() };
    assert_eq!(numbers(&node, query), [3, 2, 1, 0]);
}

#[test]
fn events_are_found_by_each_attribute() {
    let node = Node::new();
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE));
    append(&log, decrypt(2, DAY_ONE + DAY));
    append(&log, by_session(3, account()));
    append(&log, by_session(4, AccountId::parse("444455556666").unwrap()));
    drop(log);
    let key = key_arn("eu-west-1");
    let id = uuid(2).to_string();
    use AttributeKey as A;
    for (key, value, expected) in [
        (A::EventId, id.as_str(), [2].as_slice()),
        (A::EventName, "Decrypt", &[2, 1]),
        (A::EventName, "decrypt", &[]),
        (A::EventName, " ", &[]),
        (A::ReadOnly, "true", &[2, 1]),
        (A::ReadOnly, "false", &[3]),
        (A::Username, "alice", &[2, 1]),
        (A::Username, "tour", &[3]),
        (A::ResourceType, "AWS::KMS::Key", &[2, 1]),
        (A::ResourceName, &key.to_string(), &[2, 1]),
        (A::ResourceName, key.key_id.as_str(), &[2, 1]),
        (A::ResourceName, "mrk-1234", &[]),
        (A::EventSource, "kms.amazonaws.com", &[2, 1]),
        (A::EventSource, "sts.amazonaws.com", &[3]),
        (A::AccessKeyId, "ASIAEXAMPLE", &[3]),
        (A::AccessKeyId, "AKIAEXAMPLE", &[2, 1]),
    ] {
        assert_eq!(numbers(&node, by(key, value)), expected, "{key:?} {value}");
    }
    assert_eq!(numbers(&node, everything()), [3, 2, 1], "none of another account, none without an account");
}

#[test]
fn the_bounds_of_time_are_inclusive_to_the_second() {
    let node = Node::new();
    let log = node.open();
    for (number, time) in [(1, 0), (2, 999), (3, 1000), (4, 1999), (5, 2000), (6, DAY)] {
        append(&log, decrypt(number, DAY_ONE + time));
    }
    drop(log);
    let between = |from, to| {
        let at = |millis| Timestamp::from_millis(DAY_ONE + millis);
        numbers(&node, HistoryQuery { from: at(from), to: at(to), ..everything() })
    };
    assert_eq!(between(0, 0), [2, 1]);
    assert_eq!(between(1000, 1000), [4, 3]);
    assert_eq!(between(1000, DAY), [6, 5, 4, 3]);
    assert_eq!(between(2 * DAY, 3 * DAY), [0; 0]);
}

#[test]
fn an_event_shows_its_record_without_members_of_our_own() {
    let node = Node::new();
    let log = node.open();
    append(&log, decrypt(1, DAY_ONE + 1234));
    append(&log, by_session(2, account()));
    drop(log);
    let page = look_up(&node.files(), &everything(), &|| true).unwrap();
    let records: Vec<serde_json::Value> =
        page.events.iter().map(|event| serde_json::from_str(&event.text).unwrap()).collect();
    for (event, record) in page.events.iter().zip(&records) {
        assert_eq!((record["eventID"].as_str(), record.get("meridian")), (Some(event.event_id.as_str()), None));
    }
    assert_eq!(records[0]["userAgent"], "x\",\"meridian\":{");
    let event = &page.events[1];
    assert_eq!(event.time, Timestamp::from_millis(DAY_ONE + 1000));
    assert_eq!(event.resources, [("AWS::KMS::Key".to_owned(), key_arn("eu-west-1").to_string())]);
    assert_eq!((event.user_name.as_deref(), event.access_key_id.as_deref()), (Some("alice"), alice().access_key_id));
    let sources: BTreeSet<&str> = page.events.iter().map(|event| event.source.as_str()).collect();
    assert_eq!(sources, BTreeSet::from(["kms.amazonaws.com", "sts.amazonaws.com"]));
}

#[test]
fn a_damaged_part_of_a_compressed_day_is_left_out_and_its_day_named() {
    let node = Node::written("eu-west-1", 4000);
    let all = numbers(&node, everything());
    compress(&node);
    assert_eq!(numbers(&node, everything()), all, "nothing is damaged yet");
    let day = node.files().days()[0];
    let name = format!("{}.zst", node.files().name(day));
    let mut bytes = node.volume.read(&name).unwrap();
    let middle = bytes.len() / 4;
    bytes[middle] ^= 0x55;
    node.volume.put(&name, &bytes);
    let damaged = DamagedDays::default();
    let (mut query, mut found) = (everything(), Vec::new());
    loop {
        let page = look_up(&node.files().remembering(&damaged), &query, &|| true).unwrap();
        found.extend(page.events.iter().map(number));
        query.before = page.next;
        if query.before.is_none() {
            break;
        }
    }
    assert!(found.len() < all.len() && all.starts_with(&found), "{} events", found.len());
    assert!(found.len() > all.len() / 2, "the intact part of the day is still read");
    assert_eq!(damaged.days(), [day]);
}
