//! Archives with a folder for each chain: they stand on their own, and no failure replaces or loses a record.

use crate::archiving::{PLACE, day, tree};
use crate::fixture::{Node, RealKey, log};
use crate::segments::{append_all, found, node, wait_until_closed};
use kms_audit::{
    Archive, ArchiveError, ArchivePlace, AuditLog, BreakReason, Catalogue, Check, CheckpointCopy, Days, DeclaredBreak,
    Destination, Entry, Filter, Finding, Flaw, Folder, MemoryVolume, PowerCut, RecordGap, Retention, Tree, Volume as _,
};
use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(crate) fn signing_node() -> Node {
    Node { real_key: Some(Arc::new(RealKey::of(1))), ..node() }
}

fn known() -> CheckpointCopy {
    RealKey::of(1).known()
}

/// Archives every record.
pub(crate) fn archive_all(log: &AuditLog, to: &MemoryVolume, place: &str) -> Result<(), ArchiveError> {
    let to = ArchivePlace { to: &tree(to), place, keys: &known() };
    log.archive(Archive { to, before: day(99), continues: &|| true, copied: &|_| () }).map(drop)
}

/// Lists a Region's directory, and archives or mirrors.
pub(crate) fn catalogue(own: Option<&Node>, roots: &[Arc<dyn Tree>]) -> Catalogue {
    let cluster = log().cluster().clone();
    let of_node = |node: &Node| Folder::of_directory(&tree(&node.volume), Path::new("/data"), &cluster).unwrap();
    let of_root = |root| Folder::find(root, Path::new("/copy"), Some(&cluster)).unwrap();
    Catalogue::of(own.map(of_node).unwrap_or_default(), roots.iter().flat_map(of_root).collect(), roots.to_vec())
}

/// Returns all records and gaps.
pub(crate) fn read(catalogue: &Catalogue) -> (Vec<String>, Vec<RecordGap>) {
    let history = Arc::new(catalogue.history(&log(), None, None).unwrap());
    let (mut lines, mut gaps) = (Vec::new(), Vec::new());
    for entry in history.read(&Filter::default(), None) {
        match entry.unwrap() {
            Entry::Page(page) => lines.extend(page.found.into_iter().map(|found| found.text)),
            Entry::Gap(gap) => gaps.push(gap),
        }
    }
    (lines, gaps)
}

/// Returns the findings of `audit verify --archive`. The cluster's keys count if a Region's log is among the sources.
pub(crate) fn findings(catalogue: &Catalogue, days: Days) -> Vec<Finding> {
    let of_cluster = (!catalogue.logs.is_empty()).then(known);
    let mut check = Check::of(catalogue, log().cluster().clone(), of_cluster, days, true).unwrap();
    let mut reports = check.verify_logs().unwrap();
    check.complete(&mut reports);
    let of_copies = check.copies.into_iter().map(|copy| copy.report);
    reports.into_iter().chain(of_copies).flat_map(|report| report.findings).collect()
}

/// Returns the path of every file in the folders of the chains.
pub(crate) fn paths(archive: &MemoryVolume) -> Vec<String> {
    let of_region = archive.folder("eu-west-1");
    let mut paths = Vec::new();
    for chain in of_region.names().unwrap_or_default() {
        paths.extend(of_region.folder(&chain).names().unwrap().iter().map(|name| format!("eu-west-1/{chain}/{name}")));
    }
    paths
}

/// Appends records and archives all. Returns the lines that were moved.
fn work(node: &Node, numbers: std::ops::Range<u64>, archive: &MemoryVolume) -> Vec<String> {
    let writer = node.open();
    append_all(node, &writer, numbers);
    wait_until_closed(node);
    let lines = found(node).into_iter().map(|found| found.text).collect();
    archive_all(&writer, archive, PLACE).unwrap();
    lines
}

#[test]
fn an_archive_alone_is_read_and_verified_and_a_missing_segment_is_a_finding() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    let lines = [work(&node, 0..18, &archive), work(&node, 18..36, &archive)].concat();
    let alone = |archive: &MemoryVolume| catalogue(None, &[tree(archive)]);
    assert_eq!(read(&alone(&archive)), (lines, Vec::new()));
    assert_eq!(findings(&alone(&archive), Days::default()), []);

    let segments: Vec<String> = paths(&archive).into_iter().filter(|path| path.ends_with(".zst")).collect();
    assert!(segments.len() > 10, "{segments:?}");
    for path in segments {
        let copy = archive.after_kill();
        copy.remove(&path).unwrap();
        assert_ne!(findings(&alone(&copy), Days::default()), [], "{path}");
        assert_eq!(read(&alone(&copy)).1.len(), 1, "{path}");

        if path.contains("2026-11-22") {
            assert_eq!(findings(&alone(&copy), Days { from: Some(day(1)), to: None }), [], "{path}");
        }
    }
}

#[test]
fn a_compressed_file_is_checked_although_a_plain_one_lies_beside_it() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    work(&node, 0..5, &archive);
    let mut segments = paths(&archive).into_iter().filter(|path| path.ends_with(".zst"));
    let [first, second] = [(); 2].map(|()| segments.next().unwrap());
    let plain = zstd::decode_all(archive.read(&first).unwrap().as_slice()).unwrap();
    archive.put(first.trim_end_matches(".zst"), &plain);
    assert_eq!(findings(&catalogue(None, &[tree(&archive)]), Days::default()), []);

    for content in [b"no records".to_vec(), archive.read(&second).unwrap()] {
        archive.put(&first, &content);
        for own in [None, Some(&node)] {
            assert_ne!(findings(&catalogue(own, &[tree(&archive)]), Days::default()), []);
        }
    }
}

#[test]
fn summaries_show_that_the_newest_segments_were_deleted_with_their_notes() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    work(&node, 0..5, &archive);
    work(&node, 5..9, &archive);
    for path in paths(&archive).iter().filter(|path| path.contains("/0002-") && !path.ends_with(".summary")) {
        archive.remove(path).unwrap();
    }
    let found = findings(&catalogue(None, &[tree(&archive)]), Days::default());
    assert!(found.iter().any(|finding| finding.to_string().contains("neither its records")), "{found:?}");
}

#[test]
fn keys_that_the_cluster_does_not_know_are_a_finding() {
    let (forger, archive) = (Node { real_key: Some(Arc::new(RealKey::of(2))), ..node() }, MemoryVolume::new());
    let writer = forger.open();
    append_all(&forger, &writer, 0..5);
    let to = ArchivePlace { to: &tree(&archive), place: PLACE, keys: &RealKey::of(2).known() };
    writer.archive(Archive { to, before: day(99), continues: &|| true, copied: &|_| () }).unwrap();

    let forged = catalogue(None, &[tree(&archive)]);
    assert_eq!(findings(&forged, Days::default()), [], "the folder agrees with itself");
    let mut check = Check::of(&forged, log().cluster().clone(), Some(known()), Days::default(), true).unwrap();
    check.complete(&mut []);
    assert_eq!(check.keys[0].is_of_cluster, Some(false));
    assert!(check.copies[0].report.findings.iter().any(|finding| matches!(finding.flaw, Flaw::File(_))), "{check:?}");
}

#[test]
fn a_snapshot_and_a_new_disk_replace_no_file_and_each_record_is_read_once() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    let mut lines = work(&node, 0..6, &archive);
    let snapshot = node.on(node.volume.after_kill());
    lines.extend(work(&node, 6..11, &archive));

    for (node, numbers) in [(snapshot, 12..20), (node.on(MemoryVolume::new()), 20..23)] {
        let before = archive.after_kill();
        node.clock.fetch_add(1, Ordering::SeqCst);
        let further: Vec<String> =
            work(&node, numbers, &archive).into_iter().filter(|it| !lines.contains(it)).collect();
        lines.extend(further);

        for path in paths(&before) {
            assert!(archive.read(&path) == before.read(&path), "{path} has changed");
        }
        assert_eq!(read(&catalogue(None, &[tree(&archive)])), (lines.clone(), Vec::new()));
    }
}

#[test]
fn after_a_snapshot_a_damaged_segment_is_named_and_hides_no_record_of_another_one() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    work(&node, 0..4, &archive);
    let snapshot = node.on(node.volume.after_kill());
    work(&node, 12..20, &archive);
    work(&snapshot, 24..38, &archive);
    let (all, _) = read(&catalogue(None, &[tree(&archive)]));

    for path in paths(&archive).into_iter().filter(|path| path.ends_with(".zst")) {
        let content = archive.read(&path).unwrap();
        let text = String::from_utf8(zstd::decode_all(content.as_slice()).unwrap()).unwrap();
        let copy = archive.after_kill();
        copy.put(&path, &content[..content.len() / 2]);

        let (lines, gaps) = read(&catalogue(None, &[tree(&copy)]));
        // Both branches have the record at which the snapshot was taken, so one of them may still yield it.
        for line in &all {
            let count = lines.iter().filter(|it| *it == line).count();
            assert!(count == 1 || count == 0 && text.contains(line), "{path}: {count} times {line}");
        }
        assert_eq!(gaps.is_empty(), lines == all, "{path}: {gaps:?}");
    }
}

#[test]
fn the_last_folder_of_a_lost_log_is_missed_although_no_note_names_it() {
    let lost = signing_node();
    let archive = MemoryVolume::new();
    work(&lost, 0..3, &archive);
    work(&lost, 3..6, &archive);
    let node = lost.on(MemoryVolume::new());
    let head = node.open().status().head;

    let mut of_cluster = known();
    let reason = BreakReason::NewDirectory;
    of_cluster.breaks.push(DeclaredBreak {
        log: log(),
        index: 9,
        time: day(1).start(),
        reason,
        lost: head,
        present: head,
    });
    let missing = |archive: &MemoryVolume, from| {
        let catalogue = catalogue(Some(&node), &[tree(archive)]);
        let days = Days { from, to: None };
        let mut check = Check::of(&catalogue, log().cluster().clone(), Some(of_cluster.clone()), days, true).unwrap();
        let mut reports = check.verify_logs().unwrap();
        check.complete(&mut reports);
        let findings = reports.iter().flat_map(|report| &report.findings);
        findings.filter(|finding| finding.to_string().contains("may have records of a lost log")).count()
    };
    let without = |part: &str| {
        let copy = archive.after_kill();
        paths(&archive).iter().filter(|path| path.contains(part)).for_each(|path| copy.remove(path).unwrap());
        copy
    };
    assert_eq!(missing(&archive, None), 0);
    assert_eq!(missing(&without("/0002-"), None), 1);
    assert_eq!(missing(&without("/000"), None), 2);
    assert_eq!(missing(&without("/000"), Some(day(2))), 0);

    // An archive of version 0.6 lists no folders, but a later folder's number shows the gap.
    work(&node, 6..9, &archive);
    let unlisted = without("/0002-");
    for name in unlisted.folder("eu-west-1.folders").names().unwrap() {
        unlisted.remove(&format!("eu-west-1.folders/{name}")).unwrap();
    }
    assert_eq!(missing(&unlisted, None), 1);
}

#[test]
fn a_damaged_note_stays_a_finding_and_does_not_stop_the_archiving() {
    let (node, archive) = (signing_node(), MemoryVolume::new());
    let mut lines = work(&node, 0..5, &archive);
    let notes = node.volume.read("audit-eu-west-1.archived").unwrap();
    node.volume.put("audit-eu-west-1.archived", &notes[..notes.len() - 20]);

    lines.extend(work(&node, 5..9, &archive));
    assert_eq!(read(&catalogue(None, &[tree(&archive)])), (lines, Vec::new()));
    let found = findings(&catalogue(Some(&node), &[tree(&archive)]), Days::default());
    assert!(found.iter().any(|finding| finding.to_string().contains("archived is damaged")), "{found:?}");
}

#[test]
fn an_empty_mount_point_takes_no_records() {
    let (node, share) = (signing_node(), MemoryVolume::new());
    work(&node, 0..3, &share);
    let writer = node.open();
    append_all(&node, &writer, 3..6);

    let mount_point = MemoryVolume::new();
    let refused = archive_all(&writer, &mount_point, PLACE).unwrap_err();
    assert_matches!(refused, ArchiveError::Emptied(_));
    assert_eq!(mount_point.names().unwrap(), [""; 0]);

    // A Region with a new disk cannot know, and writes beneath the mount point.
    mount_point.put("cluster", b"dev-1\n");
    mount_point.create_folder("us-east-1").unwrap();
    archive_all(&writer, &mount_point, PLACE).unwrap_err();

    archive_all(&writer, &share, PLACE).unwrap();
    assert_eq!(findings(&catalogue(Some(&node), &[tree(&share)]), Days::default()), []);
}

#[test]
fn after_a_lost_disk_retention_takes_no_empty_mount_point_for_a_new_archive() {
    let mut node = signing_node();
    node.options.retention = Retention { keep_bytes: None, keep_days: Some(0) };
    let writer = node.open();
    append_all(&node, &writer, 0..14);
    let head = writer.status().head;
    let mut keys = known();
    keys.breaks.push(DeclaredBreak {
        log: log(),
        index: 9,
        time: day(0).start(),
        reason: BreakReason::NewDirectory,
        lost: head,
        present: head,
    });

    let archive = MemoryVolume::new();
    let remove_old = || {
        let place = ArchivePlace { to: &tree(&archive), place: PLACE, keys: &keys };
        writer.remove_old(Destination::Archive(place), day(1).start(), &|| true)
    };
    assert_matches!(remove_old(), Err(ArchiveError::Emptied(_)));
    archive.create_folder("eu-west-1").unwrap();
    assert!(remove_old().unwrap().is_some());
}

#[test]
fn a_power_cut_at_any_step_loses_no_record_and_the_archive_stands_alone_after_the_next_run() {
    // The first run creates the folders and the keys. The second one adds to them.
    for has_earlier_run in [false, true] {
        let prepared = || {
            let (node, archive) = (signing_node(), MemoryVolume::new());
            let writer = node.open();
            append_all(&node, &writer, 0..2);
            if has_earlier_run {
                archive_all(&writer, &archive, PLACE).unwrap();
            }
            append_all(&node, &writer, 2..5);
            wait_until_closed(&node);
            (node, writer, archive)
        };
        let (node, writer, archive) = prepared();
        let before = [node.volume.steps(), archive.steps()];
        archive_all(&writer, &archive, PLACE).unwrap();
        let steps = [node.volume.steps() - before[0], archive.steps() - before[1]];
        assert!(steps.iter().all(|steps| *steps > 15), "{steps:?}");

        for (side, step) in (0..2).flat_map(|side| (0..steps[side]).map(move |step| (side, step))) {
            let (node, writer, archive) = prepared();
            [&node.volume, &archive][side].cut_power_at_step(step);
            drop(archive_all(&writer, &archive, PLACE));
            drop(writer);

            for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced, PowerCut::Tears(step)] {
                let what = format!("{has_earlier_run} {side} {step} {cut:?}");
                check_recovery(&node.on(node.volume.after(cut)), &archive.after(cut), &what);
            }
        }
    }
}

fn check_recovery(node: &Node, archive: &MemoryVolume, what: &str) {
    let writer = node.open();
    let together = catalogue(Some(node), &[tree(archive)]);
    let (lines, gaps) = read(&together);
    assert_eq!((lines.len() as u64, gaps), (writer.status().head.sequence, Vec::new()), "{what}");
    assert_eq!(findings(&together, Days::default()), [], "{what}");

    archive_all(&writer, archive, PLACE).unwrap();
    let alone = catalogue(None, &[tree(archive)]);
    assert_eq!(read(&alone), (lines, Vec::new()), "{what}");
    assert_eq!(findings(&alone, Days::default()), [], "{what}");
}
