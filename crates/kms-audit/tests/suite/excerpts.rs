//! Ranges of days: an intact log has no findings in any range, and records that are removed at its ends are found.

use crate::archiving::{archive, day, four_days, notes, with_archive};
use crate::fixture::{Keys, Node};
use kms_audit::{
    Checkpoint, Evidence, Excerpt, LogFiles, MemoryVolume, Report, SignedCheckpoint, Start, Volume as _, verify,
};

fn verified(node: &Node, files: LogFiles, checkpoints: &[SignedCheckpoint], (first, last): (u64, u64)) -> Report {
    let (checkpoints, archived) = (checkpoints.to_vec(), notes(node));
    let mut part = Excerpt { files, start: Start::Origin, end: None, checkpoints, breaks: Vec::new(), archived };
    part.limit(Some(day(first)), Some(day(last))).unwrap();
    let evidence = Evidence {
        start: part.start,
        heads: part.end.as_slice(),
        checkpoints: &part.checkpoints,
        breaks: &part.breaks,
        ended_by: None,
        archived: &part.archived,
        verifier: &Keys::of(node.log.region()),
    };
    verify(&part.files, &evidence).unwrap()
}

fn content(node: &Node, number: u64) -> (String, String) {
    let name = node.files().name(day(number));
    let file = node.volume.open(&name).unwrap();
    let mut bytes = vec![0; usize::try_from(file.length().unwrap()).unwrap()];
    file.read_at(&mut bytes, 0).unwrap();
    (name, String::from_utf8(bytes).unwrap())
}

#[test]
fn every_range_of_an_intact_log_is_clean_with_and_without_its_archive() {
    let (node, log) = four_days();
    let latest =
        Checkpoint { log: node.log.clone(), head: log.status().head, time: day(3).start(), control_log_index: 1 };
    let checkpoints = [latest.sign(&Keys::of(node.log.region())).unwrap()];
    let records = [0, 1, 2, 3].map(|number| content(&node, number).1.lines().count() as u64);
    let check = |files: LogFiles, readable: u64| {
        for (first, last) in (0..4).flat_map(|first| (first..4).map(move |last| (first, last))) {
            let report = verified(&node, files.clone(), &checkpoints, (first, last));
            let expected = (0..).zip(records).filter(|(at, _)| (first.max(readable)..=last).contains(at));
            assert!(report.is_clean(), "{first} to {last}: {report:?}");
            assert_eq!(report.records, expected.map(|(_, count)| count).sum::<u64>(), "{first} to {last}");
        }
    };
    check(node.files(), 0);
    let place = MemoryVolume::new();
    archive(&log, &place, day(2)).unwrap().unwrap();
    check(node.files(), 2);
    check(with_archive(&node, &place), 0);
}

#[test]
fn records_that_are_removed_at_either_end_or_moved_out_of_the_range_are_found() {
    let (node, _log) = four_days();
    let [(before, earlier), (name, text), (after, later)] = [0, 1, 2].map(|number| content(&node, number));
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    for (to_earlier, kept, to_later) in [("", &lines[1..], ""), ("", &lines[..2], ""), ("", &[], "")]
        .into_iter()
        .chain([(lines[0], &lines[1..], ""), ("", &lines[..2], lines[2])])
    {
        node.volume.put(&before, format!("{earlier}{to_earlier}").as_bytes());
        node.volume.put(&name, kept.concat().as_bytes());
        node.volume.put(&after, format!("{to_later}{later}").as_bytes());
        assert!(!verified(&node, node.files(), &[], (1, 1)).is_clean(), "{to_earlier:?} {kept:?} {to_later:?}");
    }
}
