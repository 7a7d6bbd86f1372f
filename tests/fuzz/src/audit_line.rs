//! Reading of the audit log. An input is the file of a day, plain or compressed, and also a checkpoint or archive note.

use crate::audit_log::{self, DAY_FILE, DAY_START};
use crate::vectors;
use kms_audit::{
    Event, Filter, Found, HistoryQuery, MemoryVolume, ReadLine, Search, SignedArchiveNote, SignedCheckpoint,
    key_requests, look_up, tail,
};
use kms_types::Timestamp;
use std::time::{Duration, Instant};

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Checks that all readers end and agree on the records of a file, and that a signed line has only one form.
pub fn check(input: &[u8]) -> bool {
    if let Ok(line) = str::from_utf8(input) {
        if let (ReadLine::Use(call), _) = ReadLine::parse(line) {
            assert!(call.keys().is_none_or(|keys| keys.len() <= 2));
            assert_eq!(ReadLine::parse(&call.to_line()).0, ReadLine::Use(call));
        }
        let checkpoint = SignedCheckpoint::parse_line(line).ok().map(|checkpoint| checkpoint.to_line());
        if let Some(written) = checkpoint.or_else(|| Some(SignedArchiveNote::parse_line(line)?.to_line())) {
            assert_eq!(written, line);
            return true;
        }
    }
    let (volume, is_compressed) = (MemoryVolume::new(), input.starts_with(&GZIP));
    volume.put(&format!("{DAY_FILE}{}", if is_compressed { ".gz" } else { "" }), input);
    let files = audit_log::files(&volume);
    let (from, to) = (Timestamp::from_millis(0), Timestamp::from_millis(u64::MAX));
    let query = HistoryQuery { account: audit_log::account(), attribute: None, from, to, before: None, count: 50 };
    let read = (
        audit_log::verified(&files),
        Search::new(files.clone(), Filter::default()).collect::<Result<Vec<Found>, _>>(),
        tail(&files, &Filter::default(), 3),
        look_up(&files, &query, &|| true),
        key_requests(&files, None, usize::MAX, |_| {}),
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

/// Returns a closed day as the writer compresses it.
fn compressed_day() -> Vec<u8> {
    let volume = MemoryVolume::new();
    let log = audit_log::open(&volume);
    log.allow_compression();
    audit_log::record(&log, Timestamp::from_millis(DAY_START.millis() + 86_400_000), "alias/app");
    let started = Instant::now();
    while volume.read(DAY_FILE).is_some() {
        assert!(started.elapsed() < Duration::from_secs(60), "the closed day is not compressed");
        std::thread::sleep(Duration::from_millis(10));
    }
    volume.read(&format!("{DAY_FILE}.gz")).unwrap()
}

/// Returns the stored records singly and as a short log, the stored checkpoint, and a compressed day.
pub fn seeds() -> Vec<Vec<u8>> {
    let (log, checkpoint) = (vectors::text("audit/log-v2.jsonl"), vectors::text("audit/checkpoint-v1.jsonl"));
    let start: String = log.split_inclusive('\n').take(4).collect();
    let texts = log.split_inclusive('\n').chain([start.as_str(), checkpoint.trim_end()]);
    texts.map(Into::into).chain([compressed_day()]).collect()
}
