//! The findings of a Region, and whether its store counts as complete.

use kms_core::control::{FileKind, FormatLevel};
use kms_core::recovery::backup_folder::{Evidence, FolderEvidence};
use kms_core::verdict::{BackupGap, Condition, Distrust, Folder, Impact, Listener, Missing, Start, Trust, findings};
use kms_types::KeyId;

type Fault = fn(&mut Condition);

fn folder(condition: &mut Condition) -> &mut Folder {
    condition.folder.get_or_insert_default()
}

fn why() -> String {
    "a reason".to_owned()
}

/// Each fault, with the finding that it causes.
const FAULTS: [(Fault, &str, Impact); 45] = [
    (|it| it.is_stopping = true, "stopping", Impact::Unready),
    (|it| it.is_log_stopped = true, "log-stopped", Impact::Unready),
    (|it| it.partition_fault = Some(why()), "other-partition", Impact::Unready),
    (|it| folder(it).prevents_founding = true, "not-founded", Impact::Unready),
    (|it| it.of_other_bootstrap = vec![why()], "other-founding", Impact::Unhealthy),
    (|it| it.distrust = Some(Distrust::OlderStore(why())), "no-vote", Impact::Unhealthy),
    (|it| it.distrust = Some(Distrust::Diverged(why())), "no-vote", Impact::Unready),
    (|it| it.trust = Trust::NewSealingKey, "new-keys", Impact::Unready),
    (|it| it.start = Some(Start::CatchingUp(None)), "starting", Impact::Unready),
    (|it| it.audit_refusal = Some(why()), "audit-log", Impact::Unready),
    (|it| it.keys_without_material = 1, "missing-material", Impact::Unhealthy),
    (|it| it.presumed_expiries = [KeyId::multi_region([1; 16])].into(), "presumed-expiry", Impact::Unhealthy),
    (|it| it.wrong_clock = Some((why(), true)), "clock", Impact::Unready),
    (|it| it.is_lease_over = true, "lease-expired", Impact::Degraded),
    (|it| (it.is_lease_over, it.needs_directory) = (true, true), "lease-expired", Impact::Unready),
    (|it| it.missing = Some(Missing { from: why(), until: why() }), "incomplete", Impact::Unhealthy),
    (|it| folder(it).lacks_changes = true, "incomplete", Impact::Unhealthy),
    (|it| (folder(it).lacks_changes, folder(it).waits) = (true, true), "incomplete", Impact::Degraded),
    (|it| folder(it).write_fault = Some(why()), "folder-failed", Impact::Unhealthy),
    (|it| folder(it).full_backup_fault = Some(why()), "full-backup-failed", Impact::Unhealthy),
    (|it| folder(it).read_fault = Some(why()), "folder-unreadable", Impact::Unhealthy),
    (|it| folder(it).removal_fault = Some(why()), "folder-not-pruned", Impact::Unhealthy),
    (|it| folder(it).of_second_writer = vec![why()], "second-writer", Impact::Unhealthy),
    (|it| it.has_former_root_key = true, "former-root-key", Impact::Unhealthy),
    (|it| it.former_files = vec![FileKind::Principals], "former-file", Impact::Unhealthy),
    (|it| it.cloned_regions = vec![why()], "second-node", Impact::Unhealthy),
    (|it| it.expired_certificates = vec![Listener::Api], "certificate-expired", Impact::Unhealthy),
    (|it| it.uncertified_api_host = Some(why()), "certificate-name", Impact::Unhealthy),
    (|it| it.awaits_restore = true, "incomplete", Impact::Degraded),
    (|it| it.is_stale = true, "incomplete", Impact::Unready),
    (|it| it.open_roles = vec![(why(), why())], "open-trust", Impact::Unhealthy),
    (|it| it.lost_changes = vec![why()], "lost-changes", Impact::Unhealthy),
    (|it| it.outdated_files = [FileKind::Recipient].into(), "outdated-file", Impact::Unhealthy),
    (|it| it.commit_obstacle = Some(Default::default()), "cannot-commit", Impact::Unhealthy),
    (|it| it.differing_states = Some(Default::default()), "states-differ", Impact::Unhealthy),
    (|it| it.lacks_mirror = true, "not-mirrored", Impact::Unhealthy),
    (|it| it.without_mirror_since = Some(why()), "no-mirror", Impact::Unhealthy),
    (|it| it.backup_gap = Some(BackupGap::NoFolder), "not-backed-up", Impact::Unhealthy),
    (|it| it.backup_gap = Some(BackupGap::OnDataFileSystem(why())), "not-backed-up", Impact::Unhealthy),
    (|it| it.backup_gap = Some(BackupGap::InMemory(why())), "not-backed-up", Impact::Unhealthy),
    (|it| it.backup_gap = Some(BackupGap::InContainer(why())), "not-backed-up", Impact::Unhealthy),
    (|it| it.retention_failure = Some("the share hangs".to_owned()), "audit-retention", Impact::Unhealthy),
    (|it| it.mirror_retention_failure = Some("the share hangs".to_owned()), "audit-retention", Impact::Unhealthy),
    (|it| it.migrates_from = Some(FormatLevel::APPLICATIONS), "migrating", Impact::Unhealthy),
    (|it| folder(it).of_later_cluster = vec![why()], "second-writer", Impact::Unhealthy),
];

fn after(faults: &[Fault]) -> Condition {
    let mut condition = Condition { region: "eu-west-1".to_owned(), ..Condition::default() };
    faults.iter().for_each(|fault| fault(&mut condition));
    condition
}

#[test]
fn each_fault_is_one_finding_that_names_the_region_and_a_step_and_is_in_the_manual() {
    assert_eq!(findings(&after(&[|it| drop(folder(it).clone())])), []);
    let page = include_str!("../../../../docs/health.md");
    for (fault, name, impact) in FAULTS {
        let [found] = findings(&after(&[fault])).try_into().unwrap();
        assert_eq!((found.name, found.impact), (name, impact));
        assert!(found.cause.contains("eu-west-1") && !found.next_step.is_empty(), "{found:?}");
        assert!(page.contains(&format!("## `{name}`\n")), "{name}");
    }
}

#[test]
fn only_the_findings_that_are_new_in_version_1_0_wait_for_its_level() {
    let new_names = ["cannot-commit", "states-differ", "no-mirror", "not-backed-up", "open-trust"];
    for (fault, name, _) in FAULTS {
        let level = if new_names.contains(&name) { FormatLevel::SAFE_DEFAULTS } else { FormatLevel::FLOOR };
        assert_eq!(findings(&after(&[fault]))[0].level, level, "{name}");
    }
}

#[test]
fn the_worst_finding_comes_first() {
    let found = findings(&after(&FAULTS.map(|(fault, ..)| fault)));
    assert!(found.len() > 15 && found.is_sorted_by(|a, b| a.impact >= b.impact), "{found:?}");
}

#[test]
fn nothing_is_given_up_that_only_needs_other_permissions() {
    let found = findings(&after(&[|it| folder(it).lacks_changes = true, |it| folder(it).read_fault = Some(why())]));
    assert!(found.len() == 2 && !found.iter().any(|it| it.next_step.contains("stop-waiting")), "{found:?}");
}

#[test]
fn nothing_is_given_up_that_only_needs_the_former_root_key() {
    let found = findings(&after(&[|it| folder(it).lacks_changes = true, |it| it.trust = Trust::NewSealingKey]));
    assert!(found.len() == 2 && !found.iter().any(|it| it.next_step.contains("stop-waiting")), "{found:?}");
    assert!(found[0].next_step.starts_with("Stop its node, put the former root key back"), "{found:?}");
}

#[test]
fn a_store_is_complete_only_with_its_positions_and_a_suspect_one_needs_its_folder_too() {
    let seen = |has_unmerged_files, has_earlier_files| Some(FolderEvidence { has_unmerged_files, has_earlier_files });
    for folder in [None, seen(false, false), seen(true, false), seen(true, true), seen(false, true)] {
        let lacks = |lacks_position, is_suspect| {
            Evidence { lacks_position, is_suspect, lacks_import: false, folder }.lacks_changes()
        };
        assert!(Evidence { is_suspect: true, lacks_import: true, folder, ..Evidence::default() }.lacks_changes());
        assert!(lacks(true, false) && lacks(true, true) && !lacks(false, false), "{folder:?}");
        assert_eq!(lacks(false, true), folder != seen(false, true), "{folder:?}");
    }
}
