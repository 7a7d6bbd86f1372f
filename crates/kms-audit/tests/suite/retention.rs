//! Segments that are archived or expire while their day runs, on a Region and on a mirror.

use crate::archiving::{day, folder_in, notes, notes_in, place_of, tree, verified, with_archive};
use crate::fixture::{DAY, DAY_ONE, Keys, Node, RealKey, decrypt, log, region, uuid};
use crate::segments::{append_all, found, node, wait_until_closed};
use kms_audit::{
    Archive, ArchiveError, ArchiveNote, AuditError, AuditLog, Destination, Evidence, Flaw, LogFiles, MemoryVolume,
    MirrorDirectory, MirrorRetention, MirrorUpkeep, Moved, PowerCut, Priority, Report, Retention, SignedArchiveNote,
    Start, Volume as _, archive_notes, verify,
};
use kms_types::Timestamp;
use std::sync::atomic::Ordering;

const KEEP_BYTES: u64 = 8_000;

fn bounded() -> Node {
    let mut node = node();
    node.options.retention = Retention { keep_bytes: Some(KEEP_BYTES), keep_days: None };
    node
}

fn remove_old(node: &Node, log: &AuditLog, destination: Destination<'_>) -> Result<(), ArchiveError> {
    let now = Timestamp::from_millis(node.clock.load(Ordering::SeqCst));
    while log.remove_old(destination, now, &|| true)?.is_some() {}
    Ok(())
}

fn archive_all(log: &AuditLog, to: &MemoryVolume) -> Result<Option<Moved>, ArchiveError> {
    log.archive(Archive { to: place_of(&tree(to)), before: day(99), continues: &|| true, copied: &|_| () })
}

fn clean(node: &Node, files: &LogFiles) -> Report {
    let report = verified(node, files, &notes(node));
    assert!(report.is_clean(), "{:?}", report.findings);
    report
}

fn stored_bytes(node: &Node) -> u64 {
    let segments = node.volume.names().unwrap().into_iter().filter(|name| name.contains("-2026-"));
    segments.map(|name| node.volume.read(&name).unwrap().len() as u64).sum()
}

#[test]
fn the_log_stays_within_its_limit_with_one_note_a_day_and_verifies_after_each_removal() {
    let archive = MemoryVolume::new();
    let root = tree(&archive);
    for destination in [Destination::Archive(place_of(&root)), Destination::Expiry] {
        let node = bounded();
        let log = node.open();
        for number in 0..48 {
            append_all(&node, &log, number..number + 1);
            wait_until_closed(&node);
            remove_old(&node, &log, destination).unwrap();
            assert!(stored_bytes(&node) <= KEEP_BYTES, "{} bytes", stored_bytes(&node));
            clean(&node, &node.files());
        }

        let notes = notes(&node);
        assert!((3..=4).contains(&notes.len()), "{notes:?}");
        assert!(notes[0].note.days[0].segments.count > 3, "{notes:?}");
        assert_eq!(SignedArchiveNote::parse_line(&notes[0].to_line()).as_ref(), Some(&notes[0]));

        let has_expired = matches!(destination, Destination::Expiry);
        assert!(notes.iter().all(|signed| signed.note.has_expired() == has_expired));
        if !has_expired {
            assert_eq!(clean(&node, &with_archive(&node, &archive)).records, 49);
            assert_eq!(notes_in(&archive, &node), notes);
        }
    }
}

#[test]
fn nothing_is_removed_before_its_age() {
    let mut node = node();
    node.options.retention = Retention { keep_bytes: None, keep_days: Some(1) };
    let log = node.open();
    append_all(&node, &log, 0..48);
    remove_old(&node, &log, Destination::Expiry).unwrap();
    assert_eq!(node.files().days(), [day(2), day(3)]);
    assert!(clean(&node, &node.files()).archived[0].to_string().ends_with("(2026-11-22 to 2026-11-23) have expired"));
}

#[test]
fn a_segment_that_disappears_without_a_note_stays_a_finding_after_its_neighbours_expire() {
    let node = bounded();
    let log = node.open();
    append_all(&node, &log, 0..36);
    wait_until_closed(&node);
    node.volume.remove(&(node.files().name(node.files().segments()[1]) + ".zst")).unwrap();

    remove_old(&node, &log, Destination::Expiry).unwrap();
    assert!(node.files().days()[0] > day(0));
    let report = verified(&node, &node.files(), &notes(&node));
    assert_eq!(
        report.findings.iter().map(|finding| &finding.flaw).collect::<Vec<_>>(),
        [&Flaw::Missing { from: 4, to: 6 }]
    );
}

#[test]
fn the_other_segments_of_a_day_are_read_when_the_archive_lacks_one() {
    let node = node();
    let log = node.open();
    append_all(&node, &log, 0..24);
    let archive = MemoryVolume::new();
    archive_all(&log, &archive).unwrap();
    assert_eq!(clean(&node, &with_archive(&node, &archive)).records, 25);

    let files = with_archive(&node, &archive);
    let without = |index: usize| {
        let copy = archive.after_kill();
        folder_in(&copy, &node).remove(&(files.name(files.segments()[index]) + ".zst")).unwrap();
        with_archive(&node, &copy)
    };
    let report = clean(&node, &without(0));
    let [unread] = report.archived.as_slice() else { panic!("{report:?}") };
    assert_eq!((report.records, unread.records, unread.is_missing_in_folder), (22, (1, 3), true));

    let report = verified(&node, &without(2), &notes(&node));
    assert_eq!((report.records, &report.findings[0].flaw), (22, &Flaw::Missing { from: 7, to: 9 }));
}

#[test]
fn a_search_learns_whether_records_of_its_period_were_removed() {
    let node = node();
    let log = node.open();
    append_all(&node, &log, 0..5);
    assert_eq!(node.files().removed_before(None).unwrap(), None);

    let archive = MemoryVolume::new();
    archive_all(&log, &archive).unwrap();
    append_all(&node, &log, 5..7);
    let time = |number| Some(Timestamp::from_millis(DAY_ONE + number));
    let removed = [None, time(4), time(5)].map(|from| node.files().removed_before(from).unwrap());
    assert_eq!(removed, [time(5), time(5), None]);
    assert_eq!(with_archive(&node, &archive).removed_before(None).unwrap(), None);
}

#[test]
fn segments_that_expire_while_the_log_is_verified_are_no_finding() {
    // The second round has a note from before the verification, which a later one includes.
    let node = bounded();
    let log = node.open();
    for numbers in [0..20, 20..23] {
        append_all(&node, &log, numbers);
        wait_until_closed(&node);
        let listed = node.files();
        let notes_before = notes(&node);
        remove_old(&node, &log, Destination::Expiry).unwrap();
        assert!(node.files().segments().len() < listed.segments().len());

        let report = verified(&node, &listed, &notes_before);
        assert!(report.is_clean(), "{:?}", report.findings);
        assert_eq!(report.last, Some(log.status().head));
    }
}

#[test]
fn a_disk_without_any_free_space_is_freed_by_archiving_the_open_segment() {
    let mut node = node();
    node.options.journal_bytes = 0;
    node.options.segment_bytes = Some(u64::MAX);
    node.options.interval = std::time::Duration::from_millis(5);
    let log = node.open();
    append_all(&node, &log, 0..11);
    log.keep_space_for_notes().unwrap();
    node.volume.set_capacity(Some(node.volume.used()));
    assert_eq!(log.append(decrypt(11, DAY_ONE), Priority::Operator), Err(AuditError::Exhausted));

    let archive = MemoryVolume::new();
    let moved = archive_all(&log, &archive).unwrap().unwrap();
    assert_eq!((moved.first, moved.signed.note.days[0].last.sequence), (1, 12));
    crate::fixture::wait_until("requests are recorded", || log.append(decrypt(12, DAY_ONE), Priority::Request).is_ok());
    drop(log);

    drop(node.open());
    assert_eq!(clean(&node, &with_archive(&node, &archive)).first, Some(1));
}

#[test]
fn a_power_cut_at_any_step_of_a_removal_leaves_a_log_that_opens_and_verifies() {
    let prepared = || {
        let node = node();
        let log = node.open();
        let archive = MemoryVolume::new();
        append_all(&node, &log, 0..2);
        archive_all(&log, &archive).unwrap();
        append_all(&node, &log, 2..7);
        wait_until_closed(&node);
        (node, log, archive)
    };
    let (node, log, archive) = prepared();
    let before = [node.volume.steps(), archive.steps()];
    archive_all(&log, &archive).unwrap();
    let steps = [node.volume.steps() - before[0], archive.steps() - before[1]];
    assert!(steps.iter().all(|steps| *steps > 25), "{steps:?}");

    for (side, step) in (0..2).flat_map(|side| (0..steps[side]).map(move |step| (side, step))) {
        let (node, log, archive) = prepared();
        [&node.volume, &archive][side].cut_power_at_step(step);
        drop(archive_all(&log, &archive));
        drop(log);

        for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced, PowerCut::Tears(step), PowerCut::Tears(!step)] {
            let node = node.on(node.volume.after(cut));
            let archive = archive.after(cut);
            let log = node.open();
            for _ in 0..2 {
                clean(&node, &node.files());
                let whole = clean(&node, &with_archive(&node, &archive));
                assert_eq!(
                    (whole.records, whole.archived),
                    (log.status().head.sequence, Vec::new()),
                    "{side} {step} {cut:?}"
                );
                archive_all(&log, &archive).unwrap();
            }
        }
    }
}

fn sign_for_mirror(note: ArchiveNote) -> Result<SignedArchiveNote, ArchiveError> {
    let signer = region("us-east-1");
    Ok(ArchiveNote { mirror_signer: Some(signer.clone()), ..note }.sign(&Keys::of(&signer))?)
}

#[test]
fn a_mirror_archives_old_days_with_a_note_that_explains_no_gap_in_the_region() {
    let source = Node::new();
    let writer = source.open();
    append_all(&source, &writer, 0..36);
    let lines: Vec<String> = found(&source).into_iter().map(|found| found.text).collect();
    let [root, archive] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let directory = MirrorDirectory::open(root.path(), log().cluster()).unwrap();
    directory.region(log().region(), Retention::default(), || uuid(7)).unwrap().add(&lines[..30], false).unwrap();

    let old = MirrorRetention {
        retention: Retention { keep_bytes: None, keep_days: Some(0) },
        archive: Some(archive.path()),
        keys: &RealKey::of(1).known(),
        draw: || uuid(7),
        now: Timestamp::from_millis(DAY_ONE + 9 * DAY),
        sign: &sign_for_mirror,
    };
    let mut upkeep = MirrorUpkeep::default();
    let unsigned = MirrorRetention { sign: &|_| Err(ArchiveError::Stopped), ..old };
    upkeep.remove_old(&directory, unsigned, &|| true).unwrap_err();
    assert_eq!(MirrorDirectory::logs(root.path()).unwrap()[0].files.days().len(), 3, "nothing goes without a note");
    assert_eq!(upkeep.remove_old(&directory, old, &|| true).unwrap().len(), 1);
    assert_eq!(upkeep.remove_old(&directory, old, &|| true).unwrap(), []);

    // The segment with the last record stays, so the mirror resumes in the same folder.
    directory.region(log().region(), Retention::default(), || uuid(7)).unwrap().add(&lines[30..], false).unwrap();
    let [copy] = MirrorDirectory::logs(root.path()).unwrap().try_into().unwrap();
    assert_eq!(copy.files.days(), [day(2)]);
    assert_eq!(MirrorDirectory::logs(archive.path()).unwrap()[0].files.days(), [day(0), day(1)]);

    let notes = copy.files.notes().unwrap();
    let verifier = Keys::of(log().region());
    let evidence = Evidence {
        start: Start::Origin,
        heads: &[],
        checkpoints: &[],
        breaks: &[],
        ended_by: None,
        archived: &notes,
        verifier: &verifier,
    };
    let report = verify(&copy.files, &evidence).unwrap();
    assert!(report.is_clean() && report.archived[0].records == (1, 25), "{report:?}");

    source.volume.put("audit-eu-west-1.archived", (notes[0].to_line() + "\n").as_bytes());
    archive_notes(&source.volume, &source.log).unwrap_err();
}
