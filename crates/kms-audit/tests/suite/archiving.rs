//! Archived days: verification works with and without their files, and reports a missing day that has no note.

use crate::fixture::{DAY, DAY_ONE, Keys, Node, RealKey, append, decrypt, region};
use crate::layout::catalogue;
use kms_audit::{
    Archive, ArchiveError, ArchivePlace, AuditLog, CheckpointCopy, ClusterEvidence, ControlFacts, Day, Discrepancy,
    Evidence, Filter, Flaw, LogFiles, MemoryVolume, Obligation, PowerCut, Priority, Reconciliation, RegionLog, Report,
    Search, ServiceEvent, ServiceRecord, SignedArchiveNote, Start, Tree, Uuid, Verifier, Volume as _, archive_notes,
    reconcile, verify,
};
use kms_types::Timestamp;
use std::assert_matches;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};

pub(crate) const PLACE: &str = "/mnt/archive";

pub(crate) fn day(number: u64) -> Day {
    Day::of(Timestamp::from_millis(DAY_ONE + number * DAY))
}

/// Creates a log of four days with two requests and a change each. The last day is open.
pub(crate) fn four_days() -> (Node, AuditLog) {
    let node = Node::new();
    let log = node.open();
    for number in 0..4 {
        let time = DAY_ONE + number * DAY + 5;
        node.clock.store(time, Ordering::SeqCst);
        append(&log, decrypt(2 * number, time));
        append(&log, decrypt(2 * number + 1, time));
        let change = ServiceRecord {
            event_id: Uuid::from_bytes([9; 16]),
            time: Timestamp::from_millis(time),
            event: ServiceEvent::ApplyControlChange { change: "CreateKeySet" },
            control_log_index: Some(10 * (number + 1)),
        };
        log.append(change.record(node.log.region()), Priority::Operator).unwrap();
    }
    (node, log)
}

pub(crate) fn archive(
    log: &AuditLog,
    to: &MemoryVolume,
    before: Day,
) -> Result<Option<SignedArchiveNote>, ArchiveError> {
    log.archive(Archive { to: place_of(&tree(to)), before, continues: &|| true, copied: &|_| () })
        .map(|moved| moved.map(|moved| moved.signed))
}

pub(crate) fn tree(volume: &MemoryVolume) -> Arc<dyn Tree> {
    Arc::new(volume.clone())
}

/// Returns an archive at [`PLACE`].
pub(crate) fn place_of(to: &Arc<dyn Tree>) -> ArchivePlace<'_> {
    static KEYS: LazyLock<CheckpointCopy> = LazyLock::new(|| RealKey::of(1).known());
    ArchivePlace { to, place: PLACE, keys: &KEYS }
}

/// Returns the only folder of an archive.
pub(crate) fn folder_in(archive: &MemoryVolume, node: &Node) -> Arc<dyn Tree> {
    let of_region = archive.folder(node.log.region().as_str());
    let [name] = of_region.names().unwrap().try_into().unwrap();
    of_region.folder(&name)
}

pub(crate) fn notes_in(archive: &MemoryVolume, node: &Node) -> Vec<SignedArchiveNote> {
    archive_notes(&*folder_in(archive, node), &node.log).unwrap()
}

pub(crate) fn notes(node: &Node) -> Vec<SignedArchiveNote> {
    archive_notes(&node.volume, &node.log).unwrap()
}

pub(crate) fn with_archive(node: &Node, archive: &MemoryVolume) -> LogFiles {
    catalogue(Some(node), &[tree(archive)]).logs.remove(0).files
}

pub(crate) fn verified(node: &Node, files: &LogFiles, notes: &[SignedArchiveNote]) -> Report {
    let verifier = Keys::of(node.log.region());
    let evidence = Evidence {
        start: Start::Origin,
        heads: &[],
        checkpoints: &[],
        breaks: &[],
        ended_by: None,
        archived: notes,
        verifier: &verifier as &dyn Verifier,
    };
    verify(files, &evidence).unwrap()
}

#[test]
fn a_log_verifies_with_its_archive_and_without_and_not_without_the_note() {
    let (node, log) = four_days();
    let whole = verified(&node, &node.files(), &[]);
    let place = MemoryVolume::new();
    let note = archive(&log, &place, day(2)).unwrap().unwrap();
    assert!(note.is_genuine(&Keys::of(node.log.region())));
    assert!(note.note.place.starts_with("/mnt/archive/eu-west-1/0001-") && note.note.days.len() == 2, "{note:?}");
    assert_eq!(node.files().days(), [day(2), day(3)]);
    assert_eq!(archive(&log, &place, day(2)).unwrap(), None, "nothing is left to be moved");

    let notes = notes(&node);
    assert_eq!(notes, [note]);
    let with = verified(&node, &with_archive(&node, &place), &notes);
    assert_eq!(with, whole);
    let without = verified(&node, &node.files(), &notes);
    assert!(without.is_clean(), "{:?}", without.findings);
    let [unread] = without.archived.as_slice() else { panic!("{:?}", without.archived) };
    assert_eq!((unread.days, unread.records, unread.changes_to), ((day(0), day(1)), (1, 7), 20));
    assert_eq!((without.records + 7, without.last), (whole.records, whole.last));
    let undeclared = verified(&node, &node.files(), &[]);
    assert_eq!(undeclared.findings[0].flaw, Flaw::Missing { from: 1, to: 7 });

    // The next archive has the earlier notes too.
    let other = MemoryVolume::new();
    node.clock.fetch_add(1, Ordering::SeqCst);
    let root = tree(&other);
    let to = ArchivePlace { place: "/mnt/other", ..place_of(&root) };
    log.archive(Archive { to, before: day(3), continues: &|| true, copied: &|_| () }).unwrap().unwrap();
    assert_eq!(node.files().days(), [day(3)]);
    drop(log);
    let notes = self::notes(&node);
    assert_eq!((notes.len(), notes_in(&other, &node)), (2, notes.clone()));
    let without = verified(&node, &node.files(), &notes);
    assert!(without.is_clean() && without.archived.len() == 2, "{without:?}");
    node.volume.remove(&node.files().name(day(3))).unwrap();
    assert!(verified(&node, &node.files(), &notes).is_clean(), "no evidence shows that there was more");
    let known = [whole.last.unwrap()];
    let verifier = Keys::of(node.log.region());
    let evidence = Evidence { heads: &known, archived: &notes, start: Start::Origin, ..none(&verifier) };
    let cut = verify(&node.files(), &evidence).unwrap();
    assert_matches!(cut.findings[0].flaw, Flaw::CutOff { from: 11, .. }, "{:?}", cut.findings);
}

fn none(verifier: &dyn Verifier) -> Evidence<'_> {
    let (start, ended_by) = (Start::Anywhere, None);
    Evidence { start, heads: &[], checkpoints: &[], breaks: &[], ended_by, archived: &[], verifier }
}

#[test]
fn a_forged_note_and_a_note_of_other_records_are_findings() {
    let (node, log) = four_days();
    archive(&log, &MemoryVolume::new(), day(2)).unwrap();
    drop(log);
    let genuine = notes(&node).remove(0);
    let mut forged = genuine.clone();
    forged.note.days[1].last.sequence -= 1;
    let report = verified(&node, &node.files(), &[forged]);
    let flaws: Vec<&Flaw> = report.findings.iter().map(|finding| &finding.flaw).collect();
    assert_eq!(flaws, [&Flaw::Missing { from: 1, to: 7 }, &Flaw::ArchiveNote]);
    // A signed note is a finding too when the rest of the log continues another chain.
    let mut other = genuine.note;
    other.days[1].last.hash = other.days[0].last.hash;
    let other = other.sign(&Keys::of(node.log.region())).unwrap();
    let report = verified(&node, &node.files(), &[other]);
    assert_eq!(report.findings.iter().map(|finding| &finding.flaw).collect::<Vec<_>>(), [&Flaw::Unlinked]);
}

#[test]
fn damage_is_still_a_finding_after_its_day_was_moved() {
    let (node, log) = four_days();
    let name = node.files().name(day(1));
    let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
    node.volume.put(&name, text.replacen("192.0.2.7", "192.0.2.8", 1).as_bytes());
    archive(&log, &MemoryVolume::new(), day(2)).unwrap();
    drop(log);
    let report = verified(&node, &node.files(), &notes(&node));
    assert!(report.findings.iter().any(|finding| finding.flaw == Flaw::Archived { findings: 1 }), "{report:?}");
}

#[test]
fn a_power_cut_at_any_step_loses_no_day_and_the_next_archiving_completes_it() {
    let steps = {
        let (node, log) = four_days();
        let before = node.volume.steps();
        archive(&log, &node.volume, day(2)).unwrap_err();
        let place = MemoryVolume::new();
        archive(&log, &place, day(2)).unwrap();
        (node.volume.steps() - before, place.steps())
    };
    assert!(steps.0 > 5 && steps.1 > 10, "{steps:?}");
    for (own, step) in (0..steps.0).map(|step| (true, step)).chain((0..steps.1).map(|step| (false, step))) {
        let (node, log) = four_days();
        let place = MemoryVolume::new();
        if own {
            node.volume.cut_power_at_step(step)
        } else {
            place.cut_power_at_step(step)
        }
        drop(archive(&log, &place, day(2)));
        drop(log);
        for cut in [PowerCut::LosesUnsynced, PowerCut::KeepsUnsynced].into_iter().chain((0..8).map(PowerCut::Tears)) {
            let (node, place) = (node.on(node.volume.after(cut)), place.after(cut));
            let what = format!("own {own}, step {step}, {cut:?}");
            let log = node.open();
            for _ in 0..2 {
                for files in [node.files(), with_archive(&node, &place)] {
                    let report = verified(&node, &files, &notes(&node));
                    assert!(report.is_clean(), "{what}: {:?}", report.findings);
                }
                let found = Search::new(with_archive(&node, &place), Filter::default());
                let decrypts = found.filter(|found| found.as_ref().unwrap().event.name == "Decrypt").count();
                assert_eq!(decrypts, 8, "{what}");
                archive(&log, &place, day(2)).unwrap();
                assert_eq!(node.files().days()[0], day(2), "{what}");
            }
        }
    }
}

#[test]
fn nothing_is_moved_onto_itself_or_to_a_full_folder() {
    let (node, log) = four_days();
    let before = node.files().days();
    let refused = archive(&log, &node.volume, day(2)).unwrap_err();
    assert_matches!(refused, ArchiveError::SameFolder);
    let place = MemoryVolume::new();
    place.set_capacity(Some(place.used() + 500));
    let refused = archive(&log, &place, day(2)).unwrap_err();
    assert_matches!(refused, ArchiveError::Io { .. });
    place.set_capacity(None);
    let calls = std::cell::Cell::new(0);
    for calls_max in 0..8 {
        calls.set(0);
        let continues = || calls.replace(calls.get() + 1) < calls_max;
        let stopped = log.archive(Archive {
            to: place_of(&tree(&place)),
            before: day(2),
            continues: &continues,
            copied: &|_| (),
        });
        assert_matches!(stopped, Err(ArchiveError::Stopped));
    }
    assert_eq!((node.files().days(), notes(&node).len()), (before, 0));
    archive(&log, &place, day(2)).unwrap().unwrap();
}

#[test]
fn changes_recorded_in_archived_days_are_not_missing() {
    let (node, log) = four_days();
    archive(&log, &MemoryVolume::new(), day(2)).unwrap();
    drop(log);
    let region = region("eu-west-1");
    let obligation = |index| Obligation { region: region.clone(), index, event: "ApplyControlChange".to_owned() };
    let reconciled = |indices: &[u64]| -> Reconciliation {
        let obligations = indices.iter().map(|index| obligation(*index)).collect();
        let facts = ControlFacts { from: 1, to: 100, obligations, ..ControlFacts::default() };
        let (files, notes, verifier) = (node.files(), notes(&node), Keys::of(&region));
        let log = RegionLog { files: &files, start: Start::Origin, heads: &[], breaks: &[], archived: &notes };
        reconcile(&ClusterEvidence {
            regions: std::slice::from_ref(&region),
            logs: &[log],
            checkpoints: &[],
            countersignatures_min: 0,
            countersignatures_within: std::time::Duration::ZERO,
            verifier: &verifier,
            control: Some(&facts),
        })
        .unwrap()
    };
    let whole = reconciled(&[10, 20, 30, 40]);
    assert!(whole.is_clean(), "{:?}", whole.discrepancies);
    let missing = reconciled(&[10, 20, 25, 30, 40]).discrepancies;
    assert_matches!(missing[..], [Discrepancy::UnrecordedChange { index: 25, .. }], "{missing:?}");
}
