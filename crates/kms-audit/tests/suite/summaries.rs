//! Summaries: searches give the same answers with them and read less, and verification finds a wrong one.

use crate::fixture::{DAY, DAY_ONE, Node, account, alice, append, decrypt, key_arn, region, uuid, wait_until};
use crate::segments::{append_all, found, wait_until_closed};
use kms_audit::{
    ApiCall, AttributeKey, Elements, Filter, Flaw, Found, HistoryQuery, Identity, LookupAttribute, Member,
    MemoryVolume, Operation, Outcome, PageBounds, Priority, ReadLine, Record, RequestOrigin, Resource, Search,
    UserIdentity, Volume as _, WantedOutcome, look_up, tail,
};
use kms_types::{AccountId, KeyId, Timestamp};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

const RECORDS: u64 = 3_000;
/// The numbers of the only records of a quiet account. They are in the second block of two segments.
const RARE: [u64; 2] = [1_000, 2_300];
const RARE_KEY: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";

fn quiet_account() -> AccountId {
    AccountId::parse("444455556666").unwrap()
}

fn time(number: u64) -> Timestamp {
    Timestamp::from_millis(DAY_ONE + 1_000 * number)
}

/// Returns a call for one of two tenants and an object of its own.
fn call(number: u64) -> Record {
    let is_rare = RARE.contains(&number);
    let account = if is_rare { quiet_account() } else { account() };
    let bob = UserIdentity { arn: "arn:aws:iam::444455556666:user/bob", user_name: "bob", account, ..alice() };
    let key = if is_rare { RARE_KEY } else { "mrk-1234abcd12ab34cd56ef1234567890ab" };
    let object = number.to_string();
    let context = [("Tenant", ["a", "b"][usize::from(number.is_multiple_of(3))]), ("Object", object.as_str())];

    let call = ApiCall {
        event_id: uuid(number),
        request_id: uuid(number | 1 << 63),
        time: time(number),
        operation: Operation::kms(if is_rare { "GenerateDataKey" } else { "Encrypt" }),
        identity: Identity::User(if is_rare { bob } else { alice() }),
        origin: RequestOrigin { address: "192.0.2.7", user_agent: "aws-cli/2.31", tls: None },
        outcome: if is_rare {
            Outcome::Failure { code: "AccessDeniedException", message: "" }
        } else {
            Outcome::Success
        },
        parameters: &Elements::new().pairs(Member::ENCRYPTION_CONTEXT, context),
        response: &Elements::new(),
        additional: &Elements::new(),
        resources: &[Resource { arn: &format!("arn:aws:kms:eu-west-1:{account}:key/{key}"), account }],
        recipient: Some(account),
        decision: None,
        control_log_index: None,
    };
    call.record(&region("eu-west-1"))
}

/// Returns a log with two closed segments of two blocks each, and an open one.
fn summarised() -> Node {
    static LOG: LazyLock<Node> = LazyLock::new(|| {
        let mut node = Node::new();
        node.options.segment_bytes = Some(1_400_000);
        node.options.compress_closed_days = true;
        let log = node.open();
        for number in 0..RECORDS {
            append(&log, call(number));
        }
        log.append(decrypt(RECORDS, time(RECORDS).millis()), Priority::Request).unwrap();
        wait_until_closed(&node);
        drop(log);
        assert_eq!(node.files().segments().len(), 3);
        node
    });
    LOG.on(LOG.volume.after_kill())
}

fn summary_names(volume: &MemoryVolume) -> Vec<String> {
    volume.names().unwrap().into_iter().filter(|name| name.ends_with(".summary")).collect()
}

fn without_summaries() -> Node {
    let node = summarised();
    summary_names(&node.volume).iter().for_each(|name| node.volume.remove(name).unwrap());
    node
}

/// Returns a log whose closed segments cannot be read in their first blocks, which have no rare record.
fn with_damaged_first_blocks() -> Node {
    let node = summarised();
    for name in node.volume.names().unwrap().iter().filter(|name| name.ends_with(".zst")) {
        let mut bytes = node.volume.read(name).unwrap();
        bytes[1_000] ^= 0x55;
        node.volume.put(name, &bytes);
    }
    node
}

fn search(node: &Node, filter: &Filter) -> Vec<Found> {
    Search::new(node.files(), filter.clone()).map(Result::unwrap).collect()
}

#[test]
fn a_search_for_rare_records_reads_only_their_blocks_and_misses_none() {
    let none = Filter::default;
    let filters = [
        (Filter { key: Some(KeyId::parse(RARE_KEY).unwrap()), ..none() }, 2),
        (Filter { principal: Some("bob".into()), ..none() }, 2),
        (Filter { operation: Some("generatedatakey".into()), ..none() }, 2),
        (Filter { outcome: Some(WantedOutcome::Denied), ..none() }, 2),
        (Filter { outcome: Some(WantedOutcome::Failure), ..none() }, 2),
        (Filter { outcome: Some(WantedOutcome::parse("accessdeniedexception")), ..none() }, 2),
        (Filter { request_id: Some(uuid(RARE[1] | 1 << 63).to_string()), ..none() }, 1),
        (Filter { from: Some(time(RARE[0])), to: Some(time(RARE[0] + 5)), ..none() }, 5),
        (Filter { only_failovers: true, ..none() }, 0),
    ];
    let plain = without_summaries();
    let damaged = with_damaged_first_blocks();
    assert!(Search::new(damaged.files(), none()).any(|found| found.is_err()));

    for (filter, count) in filters {
        let expected = search(&plain, &filter);
        assert_eq!(expected.len(), count, "{filter:?}");
        assert_eq!(search(&damaged, &filter), expected, "{filter:?}");
        assert_eq!(tail(&damaged.files(), &filter, 9).unwrap(), expected, "{filter:?}");
    }
}

#[test]
fn a_quiet_account_gets_its_events_without_reading_those_of_others() {
    let attributes = [
        (AttributeKey::Username, "bob".to_owned()),
        (AttributeKey::ResourceName, RARE_KEY.to_owned()),
        (AttributeKey::ResourceName, format!("arn:aws:kms:eu-west-1:444455556666:key/{RARE_KEY}")),
        (AttributeKey::EventName, "GenerateDataKey".to_owned()),
        (AttributeKey::EventSource, "kms.amazonaws.com".to_owned()),
        (AttributeKey::AccessKeyId, "AKIAEXAMPLE".to_owned()),
    ];
    let damaged = kms_audit::DamagedDays::default();
    let files = with_damaged_first_blocks().files().remembering(&damaged);

    for attribute in attributes.map(|(key, value)| Some(LookupAttribute { key, value })).into_iter().chain([None]) {
        let query = HistoryQuery {
            account: quiet_account(),
            attribute,
            from: time(0),
            to: time(RARE[1]),
            before: None,
            count: 50,
        };
        let page = look_up(&files, &query, &|| true).unwrap();
        assert_eq!(
            page.events.iter().map(|event| event.time).collect::<Vec<_>>(),
            [time(RARE[1]), time(RARE[0])],
            "{query:?}"
        );
    }
    assert_eq!(damaged.days(), [], "no other block was read");
}

#[test]
fn a_search_stops_at_its_end_but_finds_records_after_a_clock_that_was_ahead() {
    let node = Node::new();
    let log = node.open();
    append(&log, decrypt(0, DAY_ONE));
    append(&log, decrypt(1, DAY_ONE + 5 * DAY));
    let first_day = Filter { to: Some(Timestamp::from_millis(DAY_ONE + DAY)), ..Filter::default() };
    let later = node.files().name(node.files().days()[1]);
    let copy = node.on(node.volume.after_kill());
    copy.volume.put(&later, &[node.volume.read(&later).unwrap(), b"no record\n".to_vec()].concat());
    let mut stopped = Search::new(copy.files(), first_day.clone());
    assert_eq!((stopped.by_ref().count(), stopped.unreadable()), (2, 0));

    // The clock is corrected, and the log continues in the file of the later day.
    append(&log, decrypt(2, DAY_ONE + 7));
    assert_eq!(search(&node, &first_day).len(), 3);
}

#[test]
fn a_search_of_the_open_segment_finds_the_records_after_a_clock_was_set_back() {
    const HOUR: u64 = 3_600_000;
    let node = Node::new();
    let log = node.open();
    // The segment's first and last record are in order, and do not show the step.
    for (number, hour) in [(0, 5), (1, 2), (2, 6)] {
        append(&log, decrypt(number, DAY_ONE + hour * HOUR));
    }

    let [from, to] = [1, 3].map(|hour| Some(Timestamp::from_millis(DAY_ONE + hour * HOUR)));
    assert_eq!(search(&node, &Filter { from, to, ..Filter::default() }).len(), 1);
}

#[test]
fn a_wrong_or_damaged_summary_is_a_finding_and_a_deleted_one_is_built_again() {
    let node = crate::segments::node();
    let log = node.open();
    append_all(&node, &log, 12..36);
    wait_until_closed(&node);
    drop(log);
    assert!(node.verify().is_clean());
    let names = summary_names(&node.volume).split_off(4);
    let [right, other] = [&names[2], &names[1]].map(|name| node.volume.read(name).unwrap());
    assert_eq!(right[8..16], other[8..16], "both segments have the same length");

    let mut damaged = right.clone();
    damaged[right.len() - 10] ^= 1;
    for wrong in [other, b"x".to_vec(), damaged] {
        node.volume.put(&names[2], &wrong);
        assert_eq!(node.verify().findings.iter().map(|finding| &finding.flaw).collect::<Vec<_>>(), [&Flaw::Summary]);
    }
    let by_alice = Filter { principal: Some("alice".into()), ..Filter::default() };
    assert_eq!(search(&node, &by_alice).len(), 24, "a search ignores the damaged summary");

    node.volume.remove(&names[2]).unwrap();
    assert!(node.verify().is_clean());
    let _log = node.open();
    wait_until_closed(&node);
    assert_eq!(node.volume.read(&names[2]), Some(right));
}

#[test]
fn the_writer_builds_the_same_summaries_as_a_start_that_parses_the_files() {
    let (written, parsed) = (summarised(), without_summaries());
    let _log = parsed.open();
    wait_until_closed(&parsed);

    let names = summary_names(&written.volume);
    assert_eq!(names.len(), 2);
    for name in names {
        assert!(written.volume.read(&name) == parsed.volume.read(&name), "{name}");
    }
}

#[test]
fn a_request_with_a_number_as_the_name_of_a_key_is_found_and_counted() {
    let node = crate::segments::node();
    let log = node.open();
    let arn = key_arn("eu-west-1");
    let members = [Member::KEY_ID, Member::SOURCE_KEY_ID, Member::DESTINATION_KEY_ID, Member::TARGET_KEY_ID];
    for (number, member) in (0..).zip(members) {
        let call = ApiCall {
            event_id: uuid(number),
            request_id: uuid(number),
            time: time(number),
            operation: Operation::kms("Decrypt"),
            identity: Identity::User(alice()),
            origin: RequestOrigin { address: "192.0.2.7", user_agent: "aws-cli/2.31", tls: None },
            outcome: Outcome::Success,
            parameters: &Elements::new().number(member, 5),
            response: &Elements::new(),
            additional: &Elements::new(),
            resources: &[Resource { arn: &arn.to_string(), account: account() }],
            recipient: Some(account()),
            decision: None,
            control_log_index: None,
        };
        append(&log, call.record(&region("eu-west-1")));
    }
    append(&log, decrypt(4, DAY_ONE + DAY));
    wait_until_closed(&node);

    assert_eq!(search(&node, &Filter { key: Some(arn.key_id), ..Filter::default() }).len(), 5);
    let mut requests = 0;
    log.key_requests(|| Ok(node.files()), None, usize::MAX, |_, count| requests += count).unwrap();
    assert_eq!(requests, 5);
    assert!(node.verify().is_clean());

    // Stored summaries mark the block of such a record with the widest period, and verification compares that.
    let summary = node.volume.read(&summary_names(&node.volume)[0]).unwrap();
    assert_eq!(summary[16..32], *[0, u64::MAX].map(u64::to_le_bytes).as_flattened());
}

#[test]
fn a_segment_that_was_rewritten_with_an_unbroken_chain_is_not_sealed() {
    let (node, forger) = (crate::segments::node(), crate::segments::node());
    let (log, forged) = (node.open(), forger.open());
    append(&log, decrypt(1, DAY_ONE));
    append(&forged, decrypt(2, DAY_ONE));
    let name = node.files().name(node.files().segments()[0]);
    node.volume.open_or_create(&name).unwrap().write_at(&forger.volume.read(&name).unwrap(), 0).unwrap();

    // The thread takes the segments in order, so it has seen the first one when the second one is compressed.
    append(&log, decrypt(3, DAY_ONE + DAY));
    append(&log, decrypt(4, DAY_ONE + 2 * DAY));
    let has_name = |suffix: &str| node.volume.names().unwrap().iter().any(|name| name.ends_with(suffix));
    wait_until("the second day is compressed", || has_name("23.jsonl.zst"));
    assert!(has_name("22.jsonl") && !has_name("22.summary"));
}

/// Returns how often each call occurs if only the tenant matters, the emptied names, and the number of lines that were read.
fn calls(node: &Node, from: Timestamp, tested: Option<&str>) -> (HashMap<ReadLine, u64>, BTreeSet<String>, usize) {
    let mut search = Search::new(node.files(), Filter { from: Some(from), ..Filter::default() });
    if let Some(tested) = tested {
        search = search.with_groups([tested.to_owned()].into());
    }

    let mut counts = HashMap::new();
    let mut emptied = BTreeSet::new();
    let mut lines = 0;
    loop {
        let page = search.page(PageBounds { records: 200, bytes: 1_000, lines: 200 }).unwrap();
        emptied.extend(page.emptied);
        let groups = page.groups.into_iter().map(|group| (group.record, group.calls));
        for (line, calls) in groups.chain(page.found.into_iter().map(|found| (found.text, 1))) {
            let mut read = ReadLine::parse(&line).0;
            if let ReadLine::KeyUse(call) = &mut read {
                call.keep_context(|name| name == "tenant");
            }
            *counts.entry(read).or_default() += calls;
            lines += 1;
        }
        if page.ended {
            return (counts, emptied, lines);
        }
    }
}

#[test]
fn groups_have_the_same_calls_as_the_records_unless_an_emptied_value_matters() {
    let node = summarised();
    let all = found(&node).len();
    for (from, share) in [(time(0), 4), (time(500), 2)] {
        let (expected, _, _) = calls(&node, from, None);
        let (grouped, emptied, lines) = calls(&node, from, Some("tenant"));
        assert_eq!((grouped, emptied), (expected, ["object".to_owned()].into()));
        assert!(lines < all / share, "{lines} of {all} lines");
    }

    let (_, emptied, lines) = calls(&node, time(0), Some("object"));
    assert_eq!((emptied, lines), (BTreeSet::new(), all));
}

/// Turns the summaries into those of the first version, which has the same groups for uses of keys.
fn with_first_version(node: Node) -> Node {
    for name in summary_names(&node.volume) {
        let mut file = node.volume.read(&name).unwrap();
        file[..8].copy_from_slice(b"MASUMM01");
        let check = Sha256::digest(&file[..40]);
        file[40..48].copy_from_slice(&check[..8]);
        node.volume.put(&name, &file);
    }
    node
}

#[test]
fn a_summary_of_the_first_version_serves_searches_and_is_verified_but_gives_no_groups() {
    let by_bob = Filter { principal: Some("bob".into()), ..Filter::default() };
    assert_eq!(search(&with_first_version(with_damaged_first_blocks()), &by_bob).len(), 2);

    let node = with_first_version(summarised());
    assert!(node.verify().is_clean());
    assert_eq!(calls(&node, time(0), Some("tenant")).2, found(&node).len());

    let name = &summary_names(&node.volume)[0];
    let mut damaged = node.volume.read(name).unwrap();
    damaged[100] ^= 1;
    node.volume.put(name, &damaged);
    assert!(!node.verify().is_clean());
}

/// Verification compares each stored summary with a new one. If this changes, the version in the summary's header must too.
#[test]
fn the_content_of_a_summary_is_frozen() {
    let node = with_first_version(summarised());
    let file = node.volume.read(&summary_names(&node.volume)[0]).unwrap();
    let content = [&file[..32], &zstd::decode_all(&file[48..]).unwrap()].concat();
    let hash = kms_audit::RecordHash::from_bytes(Sha256::digest(content).into());
    assert_eq!(hash.to_string(), "ff86263c262b718b7f28d78487338c9ff2cdf219ae0f9945332afb874bc930f2");
}
