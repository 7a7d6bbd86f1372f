//! Compression of a closed segment.

use super::*;
use crate::{Chain, Day, LogName, MemoryVolume, PowerCut};
use kms_types::ClusterId;
use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

const PLAIN: &str = "audit-eu-west-1-2026-11-22.jsonl";
const SUMMARY: &str = "audit-eu-west-1-2026-11-22.summary";

fn log() -> LogName {
    LogName::new(ClusterId::parse("dev-1").unwrap(), RegionName::parse("eu-west-1").unwrap())
}

fn day() -> Day {
    Day::parse("2026-11-22").unwrap()
}

/// Creates a day with this number of records. Returns its file too.
fn written(records: usize) -> (MemoryVolume, Vec<u8>) {
    let chain = Chain::new(log());
    let (mut head, mut text) = (chain.origin(), Vec::new());
    for _ in 0..records {
        head = chain.seal(&head, day(), b"{\"meridian\":{\"version\":1", &mut text);
    }
    let volume = MemoryVolume::new();
    volume.put(PLAIN, &text);
    (volume, text)
}

fn files(volume: &MemoryVolume) -> LogFiles {
    LogFiles::of(Arc::new(volume.clone()), log()).unwrap()
}

fn compress(volume: &MemoryVolume) -> Result<(), NotCompressed> {
    ClosedSegment { files: &files(volume), segment: day().into(), written: None, continues: &|| true }.compress()
}

/// Returns the day as readers see it.
fn content(volume: &MemoryVolume) -> Vec<u8> {
    let files = files(volume);
    assert_eq!(files.days(), [day()]);
    let mut content = files.open(day().into()).unwrap();
    let mut bytes = vec![0; usize::try_from(content.length().unwrap()).unwrap()];
    assert_eq!(content.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes
}

fn names(volume: &MemoryVolume) -> Vec<String> {
    volume.names().unwrap()
}

/// Returns the files of the compressed day.
fn finished() -> Vec<String> {
    vec![format!("{PLAIN}.zst"), SUMMARY.to_owned()]
}

#[test]
fn a_closed_segment_is_replaced_by_its_compressed_file_while_others_read_it() {
    let (volume, text) = written(500);
    let reader = volume.open(PLAIN).unwrap();
    compress(&volume).unwrap();
    assert_eq!(names(&volume), finished());
    assert!(volume.used() * 2 < text.len() as u64, "{} bytes", volume.used());
    assert!(content(&volume) == text);

    let mut bytes = vec![0; text.len()];
    assert_eq!(reader.read_at(&mut bytes, 0).unwrap(), text.len());
    assert!(bytes == text, "an open file stays whole");
}

#[test]
fn a_power_cut_at_any_step_leaves_the_segment_whole_and_the_next_start_compresses_it() {
    let (whole, text) = written(20);
    compress(&whole).unwrap();
    let steps = whole.steps();
    assert!(steps > 6, "{steps}");

    for step in 0..steps {
        let (volume, _) = written(20);
        volume.cut_power_at_step(step);
        compress(&volume).unwrap_err();
        let tears = (0..30).map(PowerCut::Tears);
        for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain(tears) {
            let volume = volume.after(cut);
            assert!(content(&volume) == text, "step {step}, {cut:?}");
            if volume.read(PLAIN).is_some() {
                compress(&volume).unwrap();
            }
            assert_eq!(names(&volume), finished(), "step {step}, {cut:?}");
            assert!(content(&volume) == text, "step {step}, {cut:?}");
            assert_eq!(volume.read(SUMMARY), whole.read(SUMMARY), "step {step}, {cut:?}");
        }
    }
}

#[test]
fn a_failing_or_full_disk_leaves_the_plain_file() {
    let (whole, text) = written(20);
    compress(&whole).unwrap();
    for step in 0..whole.steps() {
        let (volume, _) = written(20);
        volume.fail_at_step(step);
        compress(&volume).unwrap_err();
        assert!(content(&volume) == text, "step {step}");
    }

    for more in [0, length(text.len()) / 4 - 1] {
        let (volume, _) = written(20);
        volume.set_capacity(Some(volume.used() + more));
        let error = compress(&volume).unwrap_err();
        let is_full = matches!(&error, NotCompressed::Io(error) if error.kind() == io::ErrorKind::StorageFull);
        assert!(is_full, "{error}");
        assert_eq!((names(&volume), content(&volume)), (vec![PLAIN.to_owned()], text.clone()));
    }
}

#[test]
fn a_segment_with_a_changed_record_stays_as_it_is() {
    let (volume, mut text) = written(20);
    text[2000] ^= 1;
    volume.put(PLAIN, &text);
    let error = compress(&volume).unwrap_err();
    assert_matches!(error, NotCompressed::Findings(1));
    assert_eq!((names(&volume), content(&volume)), (vec![PLAIN.to_owned()], text));
}

#[test]
fn a_writer_that_ends_does_not_wait_for_the_rest_of_a_segment() {
    let (volume, text) = written(20);
    for calls in 0..10 {
        let left = AtomicU32::new(calls);
        let continues = || left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
        let closed =
            ClosedSegment { files: &files(&volume), segment: day().into(), written: None, continues: &continues };
        let error = closed.compress().unwrap_err();
        assert_matches!(error, NotCompressed::Stopped);
        assert_eq!((names(&volume), content(&volume)), (vec![PLAIN.to_owned()], text.clone()));
    }
}
