//! Reading of the audit log. An input is the file of a segment, plain or compressed, or a summary, a checkpoint or an
//! archive note.

use crate::audit_log::{self, DAY_FILE, DAY_START};
use crate::vectors;
use kms_audit::{
    Cursor, Day, Event, Filter, Found, HistoryQuery, MemoryVolume, PageBounds, ReadLine, Search, SignedArchiveNote,
    SignedCheckpoint, look_up, read_key_requests, tail,
};
use kms_types::Timestamp;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The first bytes of each kind of compressed file, and its suffix.
const COMPRESSED: [(&[u8], &str); 2] = [(&[0x1f, 0x8b], ".gz"), (&[0x50, 0x2a, 0x4d, 0x18], ".zst")];
/// Calls on the closed day of the seeds: enough for its summary to have groups.
const CALLS: usize = 4;
const SUMMARY_FILE: &str = "audit-eu-west-1-2026-11-22.summary";

/// Checks that all readers end and agree on the records of a file, and that a signed line has only one form.
pub fn check(input: &[u8]) -> bool {
    if let Ok(line) = str::from_utf8(input) {
        if let (ReadLine::KeyUse(call), _) = ReadLine::parse(line) {
            assert!(call.keys().is_none_or(|keys| keys.len() <= 2));
            assert_eq!(ReadLine::parse(&call.to_line()).0, ReadLine::KeyUse(call));
        }
        let checkpoint = SignedCheckpoint::parse_line(line).ok().map(|checkpoint| checkpoint.to_line());
        if let Some(written) = checkpoint.or_else(|| Some(SignedArchiveNote::parse_line(line)?.to_line())) {
            assert_eq!(written, line);
            return true;
        }
    }
    if input.starts_with(b"MASUMM") {
        return check_summary(input);
    }

    let suffix = COMPRESSED.iter().find(|(start, _)| input.starts_with(start)).map(|(_, suffix)| *suffix);
    let is_compressed = suffix.is_some();
    let volume = MemoryVolume::new();
    volume.put(&format!("{DAY_FILE}{}", suffix.unwrap_or_default()), input);
    let files = audit_log::files(&volume);
    let (from, to) = (Timestamp::from_millis(0), Timestamp::from_millis(u64::MAX));
    let query = HistoryQuery { account: audit_log::account(), attribute: None, from, to, before: None, count: 50 };
    let read = (
        audit_log::verified(&files),
        Search::new(files.clone(), Filter::default()).collect::<Result<Vec<Found>, _>>(),
        tail(&files, &Filter::default(), 3),
        look_up(&files, &query, &|| true),
        read_key_requests(&files, None, Cursor { day: Day::of(DAY_START), offset: u64::MAX }, usize::MAX, |_| {}),
    );
    let (Ok(report), Ok(found), Ok(last), Ok(_), Ok(_)) = read else {
        assert!(is_compressed, "a plain file can always be read");
        return false;
    };
    assert_eq!(last, found[found.len().saturating_sub(3)..]);
    for Found { offset, text, event, .. } in &found {
        assert_eq!(Event::parse(text).as_ref(), Some(event));
        assert!(is_compressed || input[usize::try_from(*offset).unwrap()..].starts_with(text.as_bytes()));
    }
    if report.is_clean() {
        assert_eq!((report.records, report.last), (found.len() as u64, found.last().map(|last| last.event.head)));
    }
    !found.is_empty()
}

/// Checks that a summary changes the answer of a search only if verification finds it wrong.
fn check_summary(input: &[u8]) -> bool {
    static CLOSED: LazyLock<MemoryVolume> = LazyLock::new(closed_day);
    let volume = CLOSED.after_kill();
    volume.put(SUMMARY_FILE, input);
    let files = audit_log::files(&volume);

    let by_caller = Filter { principal: Some("alias/app".to_owned()), ..Filter::default() };
    let found = Search::new(files.clone(), by_caller).map(Result::unwrap).count();
    let bounds = PageBounds { records: 100, bytes: usize::MAX, lines: 1_000 };
    Search::new(files.clone(), Filter::default()).with_groups([].into()).page(bounds).unwrap();

    let is_clean = audit_log::verified(&files).unwrap().is_clean();
    assert!(!is_clean || found == CALLS + 1);
    is_clean
}

/// Returns a log whose first day is closed and compressed.
fn closed_day() -> MemoryVolume {
    let volume = MemoryVolume::new();
    let log = audit_log::open(&volume);
    for _ in 0..CALLS {
        audit_log::record(&log, DAY_START, "alias/app");
    }
    audit_log::record(&log, Timestamp::from_millis(DAY_START.millis() + 86_400_000), "alias/app");

    let started = Instant::now();
    while volume.read(DAY_FILE).is_some() {
        assert!(started.elapsed() < Duration::from_secs(60), "the closed day is not compressed");
        std::thread::sleep(Duration::from_millis(10));
    }
    volume
}

/// Returns the stored records singly and as a short log, the stored checkpoint, a day in both compressed forms, and its summary.
pub fn seeds() -> Vec<Vec<u8>> {
    let (log, checkpoint) = (vectors::text("audit/log-v2.jsonl"), vectors::text("audit/checkpoint-v1.jsonl"));
    let start: String = log.split_inclusive('\n').take(4).collect();
    let texts = log.split_inclusive('\n').chain([start.as_str(), checkpoint.trim_end()]);

    let segments = closed_day();
    let closed = [
        Some(include_bytes!("../../vectors/audit/day-v1.jsonl.gz").to_vec()),
        segments.read(&format!("{DAY_FILE}.zst")),
        segments.read(SUMMARY_FILE),
    ];
    texts.map(Into::into).chain(closed.map(Option::unwrap)).collect()
}
