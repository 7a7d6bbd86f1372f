//! Writing of audit records. An input is a caller's text.

use crate::audit_log::{self, DAY_FILE, DAY_START};
use crate::vectors;
use kms_audit::{Event, MemoryVolume};
use serde_json::Value;

/// Checks that any text stays inside its string, is read back, and leaves a log that verifies.
pub fn check(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let volume = MemoryVolume::new();
    audit_log::record(&audit_log::open(&volume), DAY_START, text);
    let report = audit_log::verified(&audit_log::files(&volume)).unwrap();
    assert!(report.is_clean(), "{report:?}");

    let file = String::from_utf8(volume.read(DAY_FILE).unwrap()).unwrap();
    let [_started, line, _stopped] = file.split_terminator('\n').collect::<Vec<_>>()[..] else { panic!("{file}") };
    assert!(!line.chars().any(|c| c.is_control() || ('\u{2028}'..='\u{202e}').contains(&c)), "{line}");
    let event = Event::parse(line).expect("a search reads the record");
    assert_eq!((event.name.as_str(), event.head.sequence), ("Decrypt", 2));
    let record: Value = serde_json::from_str(line).unwrap();
    for member in ["/userAgent", "/errorMessage", "/userIdentity/userName", "/requestParameters/keyId"] {
        // A record can omit an empty text.
        let read = record.pointer(member).map_or("", |value| value.as_str().unwrap());
        let is_cut = record["meridian"]["cutValues"].as_u64().is_some_and(|count| count > 0);
        let is_start = read.strip_suffix('…').is_some_and(|start| text.starts_with(start));
        assert!(read == text || (is_cut && is_start), "{member}: {read}");
    }
    true
}

/// Returns the stored records, as texts that try to pass for a record, and texts that need escapes.
pub fn seeds() -> Vec<Vec<u8>> {
    let stored = vectors::text("audit/log-v2.jsonl");
    stored.split_inclusive('\n').chain(["alias/app", "a\"b\u{1b}\u{202e}é"]).map(Into::into).collect()
}
