//! Following a log, and keeping a copy of it.

use crate::archiving::archive;
use crate::fixture::{DAY, DAY_ONE, Node, append, decrypt, log, wait_until};
use kms_audit::{
    Day, Filter, Follower, Head, LogCopy, LogFiles, MemoryVolume, Mirror, MirrorDirectory, MirrorError, MirrorUpkeep,
    PageBounds, PlainLimits, PowerCut, Search, Volume as _, tail,
};
use kms_types::Timestamp;
use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

const PAGE: PageBounds = PageBounds { records: 3, bytes: usize::MAX, lines: 100 };

fn lines_of(files: LogFiles) -> Vec<String> {
    Search::new(files, Filter::default()).map(|found| found.unwrap().text).collect()
}

fn read_all(follower: &mut Follower, files: &LogFiles, durable: u64) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let page = follower.read(files, durable, PAGE).unwrap();
        lines.extend(page.lines);
        if page.ended {
            return lines;
        }
    }
}

fn open(directory: &Path) -> Mirror {
    MirrorDirectory::open(directory, log().cluster())
        .unwrap()
        .region(log().region(), Default::default(), || crate::fixture::uuid(7))
        .unwrap()
}

/// Copies what the mirror lacks, like a mirror that has just started.
fn copy(node: &Node, directory: &Path) -> Result<(), MirrorError> {
    let mut mirror = open(directory);
    let mut follower = Follower::after(&node.files(), None, &mirror.landmarks().unwrap()).unwrap();
    read_all(&mut follower, &node.files(), u64::MAX).chunks(4).try_for_each(|page| mirror.add(page, false))
}

fn first_folder(directory: &Path) -> std::path::PathBuf {
    let entries = std::fs::read_dir(directory.join("eu-west-1")).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.is_dir()).min().unwrap()
}

fn copies(directory: &Path) -> Vec<Vec<String>> {
    MirrorDirectory::logs(directory).unwrap().into_iter().map(|log| lines_of(log.files)).collect()
}

#[test]
fn a_follower_gets_no_record_that_a_crash_could_undo() {
    let files = Node::written("eu-west-1", 10).files();
    let (all, mut follower) = (lines_of(files.clone()), Follower::after(&files, None, &[]).unwrap());
    assert_eq!(read_all(&mut follower, &files, 7), all[..7]);
    assert_eq!(follower.position().sequence, 7);
    let other = Head { sequence: 9, ..follower.position() };
    let mut resumed = Follower::after(&files, None, &[other, follower.position()]).unwrap();
    assert_eq!(read_all(&mut resumed, &files, u64::MAX), all[7..]);
}

#[test]
fn the_mirror_has_each_record_once_across_midnight_compression_archiving_and_its_own_restarts() {
    let (mut node, directory, mut all) = (Node::new(), tempfile::tempdir().unwrap(), Vec::new());
    node.options.compress_closed_days = true;
    let writer = node.open();
    for day in 0..4 {
        node.clock.store(DAY_ONE + day * DAY, std::sync::atomic::Ordering::SeqCst);
        (0..5).for_each(|number| _ = append(&writer, decrypt(10 * day + number, DAY_ONE + day * DAY)));
        let plain = || node.volume.names().unwrap().iter().filter(|name| name.ends_with(".jsonl")).count();
        wait_until("the closed day is compressed", || plain() == 1);
        let today = Day::of(Timestamp::from_millis(DAY_ONE + day * DAY));
        all.extend(lines_of(node.files().starting(today)));
        if day == 2 {
            // With the mirror's last record.
            wait_until("the days are archived", || archive(&writer, &MemoryVolume::new(), today).is_ok());
        }
        copy(&node, directory.path()).unwrap();
        assert_eq!(copies(directory.path()), [all.clone()], "day {day}");
    }
    let folder = first_folder(directory.path());
    let compressed = folder.join("audit-eu-west-1-2026-11-24.jsonl.zst");
    let mirror = MirrorDirectory::open(directory.path(), log().cluster()).unwrap();
    let compress = |unchanged_since| {
        let limits = PlainLimits { unchanged_since, keep_bytes: None };
        MirrorUpkeep::default().compress(&mirror, limits, &|| true).unwrap();
    };
    compress(SystemTime::UNIX_EPOCH);
    assert!(!compressed.exists(), "a shipper may still need the plain file");
    compress(SystemTime::now());
    assert_eq!(copies(directory.path()), [all]);
    for file in [compressed, folder.join("audit-eu-west-1-2026-11-25.jsonl")] {
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o137, 0, "{}", file.display());
    }
}

#[test]
fn an_older_copy_and_a_new_disk_each_begin_a_folder_with_only_their_new_records() {
    let (node, directory) = (Node::written("eu-west-1", 20), tempfile::tempdir().unwrap());
    let older = node.on(node.volume.after_kill());
    let work = |node: &Node, numbers: std::ops::Range<u64>| {
        let writer = node.open();
        numbers.for_each(|number| _ = append(&writer, decrypt(number, DAY_ONE + DAY + number)));
        drop(writer);
        copy(node, directory.path()).unwrap();
        lines_of(node.files())
    };
    let first = work(&node, 100..109);
    older.clock.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
    let second = work(&older, 200..230);
    let third = work(&node.on(MemoryVolume::new()), 300..303);
    assert_eq!(copies(directory.path()), [first, second[22..].to_vec(), third]);
}

#[test]
fn a_changed_byte_stops_the_mirror_after_the_record_before_it() {
    let (node, directory) = (Node::written("eu-west-1", 10), tempfile::tempdir().unwrap());
    let all = lines_of(node.files());
    let name = node.files().name(node.files().days()[0]);
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
    for (from, to) in [("alice", "alike"), ("\"sequence\":3", "\"sequence\":9"), ("\"sequence\":3", "\"sequence\":1")] {
        node.volume.put(&name, text.replace(&all[2], &all[2].replace(from, to)).as_bytes());
        let stopped = copy(&node, directory.path()).unwrap_err();
        assert_matches!(stopped, MirrorError::Altered { after: 2 }, "{to}: {stopped}");
        assert_eq!(copies(directory.path()), [all[..2].to_vec()]);
    }
    let mut follower = Follower::after(&node.files(), None, &[]).unwrap();
    open(directory.path()).add(&read_all(&mut follower, &node.files(), u64::MAX), true).unwrap();
    assert_eq!(copies(directory.path()), [all[..2].to_vec(), all[3..].to_vec()]);
}

#[test]
fn a_mirror_refuses_a_second_writer_another_cluster_and_a_copy_that_was_cut() {
    let (node, directory) = (Node::written("eu-west-1", 4), tempfile::tempdir().unwrap());
    copy(&node, directory.path()).unwrap();
    let other = kms_types::ClusterId::parse("other").unwrap();
    assert_matches!(MirrorDirectory::open(directory.path(), &other), Err(MirrorError::OtherCluster(_)));
    let first = MirrorDirectory::open(directory.path(), log().cluster()).unwrap();
    assert_matches!(MirrorDirectory::open(directory.path(), log().cluster()), Err(MirrorError::InUse));
    let file = first_folder(directory.path()).join("audit-eu-west-1-2026-11-23.jsonl");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.lines().next().unwrap().to_owned() + "\n").unwrap();
    assert_matches!(
        first.region(log().region(), Default::default(), || crate::fixture::uuid(7)),
        Err(MirrorError::Damaged)
    );
}

#[test]
fn a_copy_keeps_what_it_has_stored_and_continues_after_a_power_cut_at_any_step() {
    let node = Node::written("eu-west-1", 8);
    let all = lines_of(node.files());
    // Returns how many records are stored.
    let run = |volume: &MemoryVolume, known: usize| {
        let Ok(mut copy) = LogCopy::open(Arc::new(volume.clone()), log()) else { return known };
        let stored = |copy: &LogCopy| copy.head().map_or(0, |head| usize::try_from(head.sequence).unwrap());
        assert!(stored(&copy) >= known, "{} of {known} records are left", stored(&copy));
        all[stored(&copy)..].chunks(4).try_for_each(|page| copy.append(page)).unwrap_or_default();
        stored(&copy)
    };
    let whole = MemoryVolume::new();
    assert_eq!(run(&whole, 0), all.len());
    for step in 0..whole.steps() {
        for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain((0..8).map(PowerCut::Tears)) {
            let volume = MemoryVolume::new();
            volume.cut_power_at_step(step);
            let stored = run(&volume, 0);
            let after = volume.after(cut);
            assert_eq!(run(&after, stored), all.len(), "step {step}, {cut:?}");
            for name in node.files().days().iter().map(|day| node.files().name(*day)) {
                assert!(after.read(&name) == node.volume.read(&name), "step {step}, {cut:?}: {name} differs");
            }
        }
    }
}

#[test]
fn a_search_by_time_skips_the_start_of_a_long_day_and_misses_nothing() {
    let node = Node::new();
    let writer = node.open();
    // A record every 10 s. Halfway, the clock is set back by ten minutes.
    let time = |number: u64| DAY_ONE + 10_000 * number - if number >= 2_000 { 600_000 } else { 0 };
    (0..4_000).for_each(|number| _ = append(&writer, decrypt(number, time(number))));
    let name = node.files().name(node.files().days()[0]);
    let copy = node.on(MemoryVolume::new());
    copy.volume.put(&name, &[b"no record\n".as_slice(), &node.volume.read(&name).unwrap()].concat());
    for from in [time(1_990), time(3_995)] {
        let filter = Filter { from: Some(Timestamp::from_millis(from)), ..Filter::default() };
        let (mut search, wanted) =
            (Search::new(copy.files(), filter.clone()), (0..4_000).filter(|it| time(*it) >= from).count());
        assert_eq!((search.by_ref().count(), search.unreadable()), (wanted, 0));
        assert_eq!(tail(&copy.files(), &filter, 10_000).unwrap().len(), wanted);
    }
}
