//! Prints the plan or the report of a restore.

use crate::output::{self, Format};
use kms_client::restore::{Findings, FolderFacts, Names, Plan};
use kms_client::text::{counted, time};
use kms_proto::cluster::v1::ItemFate;
use kms_types::Timestamp;
use serde_json::{Value, json};

/// Most names in a line about what needs no attention; JSON has all.
const NAMED_MAX: usize = 5;
/// Most names in a line that the operator has to check.
const CHECKED_MAX: usize = 100;

/// Prints a plan or, with what `done` says, its report.
pub(super) fn print(plan: &Plan, done: Option<&Findings>, format: Format) -> anyhow::Result<()> {
    let (found, done) = (done.unwrap_or(&plan.findings), done.is_some());
    if format == Format::Json {
        return output::json(
            &json!({ (if done { "restored" } else { "plan" }): output::plan_value(&to_json(plan, found))? }),
        );
    }
    if !done {
        output::line(output::plan_heading(0));
    }
    output::line(format_args!("Backup of {} of {}.", plan.region, time(plan.written_at.millis())));
    if plan.is_partial {
        output::line(format_args!("{}.", super::PARTIAL));
    }
    let folder = plan.folder.iter().flat_map(|folder| folder_lines(folder, plan.written_at));
    let absent = plan.absent_regions.iter().map(|region| {
        format!("The lost cluster also had {region}, which this one lacks. Add it with `meridian region add`, and restore it")
    });
    let nothing = (!found.has_work()).then(|| format!("Nothing {}", if done { "was restored" } else { "to restore" }));
    lines(found, done)
        .into_iter()
        .chain(folder)
        .chain(absent)
        .chain(nothing)
        .for_each(|line| output::line(format_args!("{line}.")));
    // A report in this format follows its plan.
    let mut revocable = revocable(plan, found).into_iter().filter(|(.., names)| !done && !names.is_empty()).peekable();
    if revocable.peek().is_some() {
        output::line("Access that was revoked after the backup is granted again. Check these:");
    }
    for (_, text, names) in revocable {
        output::line(format_args!("  {} {text}: {}.", names.len(), named(&names, CHECKED_MAX)));
    }
    if !done && plan.options.new_cluster {
        output::line("If the cluster has kept its CA, repeat later revocations of operators and certificates.");
        output::line(
            "No backup has the principals file. If it comes from `meridian init`, withdraw again the secrets that you had changed.",
        );
    }
    Ok(())
}

/// Returns the sentences about the files that were read from a folder, without their full stops.
pub(super) fn file_lines(generations: &Names, written_at: Timestamp, torn: &[String]) -> impl Iterator<Item = String> {
    let (generations, last_write) = (named(generations, CHECKED_MAX), time(written_at.millis()));
    let read = format!("Read from the backup folder: generation {generations}, last written {last_write}");
    [read].into_iter().chain(torn.iter().map(|name| format!("{name} ends in an incomplete write, which is skipped")))
}

fn folder_lines(folder: &FolderFacts, written_at: Timestamp) -> Vec<String> {
    let unread =
        folder.damage.iter().chain(&folder.locked).map(|why| format!("{why}. Keys and revocations may be missing"));
    let lists = [
        (
            &folder.of_second_writer,
            "of them were written by another node, and are merged too. If that was a clone or a test, do not continue",
        ),
        (&folder.foreign, "generations are of another cluster and are skipped"),
        (&folder.destroyed, "keys were destroyed and are skipped; --destroyed restores a single-Region key"),
    ];
    let lists = lists.into_iter().filter(|(names, _)| !names.is_empty());
    let lists = lists.map(|(names, text)| format!("{} {text}: {}", names.len(), named(names, NAMED_MAX)));
    file_lines(&folder.generations, written_at, &folder.torn).chain(unread).chain(lists).collect()
}

fn lines(found: &Findings, done: bool) -> Vec<String> {
    let return_ = if done { "restored" } else { "to restore" };
    let mut lines = Vec::new();
    let mut add = |names: &Names, most: usize, text: &str| {
        if !names.is_empty() {
            lines.push(format!("{} {text}: {}", names.len(), named(names, most)));
        }
    };
    let items = |fate| found.items(fate).cloned().collect::<Names>();
    add(&found.returning, NAMED_MAX, &format!("keys {return_}"));
    add(
        &found.completing.difference(&found.replaced).cloned().collect(),
        NAMED_MAX,
        "keys exist, and get what they lack",
    );
    add(&found.with_materials, NAMED_MAX, &format!("keys get {} versions of key material", found.materials));
    add(&found.existing, NAMED_MAX, "keys exist and stay as they are");
    add(
        &found.replaced,
        CHECKED_MAX,
        "existing keys get the policy, state, tags, aliases and grants of this newer backup",
    );
    add(&found.enabled, CHECKED_MAX, "of them are enabled again");
    add(&found.other_policy, CHECKED_MAX, "of them get another key policy");
    // Every version is named, because nothing may bring it back.
    add(&found.deleted_materials, usize::MAX, "versions of imported key material are DELETED, as in this backup");
    add(&found.destroyed, NAMED_MAX, "keys were destroyed after the backup and are skipped");
    add(
        &found.left,
        NAMED_MAX,
        "multi-Region keys are no longer held by the Region and are skipped; replicate those again that it should hold",
    );
    add(
        &found.without_material,
        CHECKED_MAX,
        "keys were still being created and are skipped, because the backup has no material of them",
    );
    add(
        &found.scheduled,
        NAMED_MAX,
        "keys are pending deletion; their deletions are suspended, see `meridian region held-dates`",
    );
    add(
        &found.lacking_material,
        CHECKED_MAX,
        "keys have a version that no Region has; restore a newer backup or import it",
    );
    add(
        &found.others_must_import,
        CHECKED_MAX,
        "keys get an imported version that their other Regions must import too",
    );
    add(
        &found.imports_left_out,
        NAMED_MAX,
        "keys have imported material that counts as deleted since; it is skipped unless you name the key with --destroyed",
    );
    add(
        &found.outdated,
        CHECKED_MAX,
        "keys get no aliases, grants or further tags, because the Region no longer knows what was removed that long ago",
    );
    add(&found.aliases_left_out, CHECKED_MAX, "aliases name another key now and are skipped");
    add(
        &items(ItemFate::Returns),
        NAMED_MAX,
        &format!("users, roles, access keys, policies or residency rules {return_}"),
    );
    add(&items(ItemFate::Replaced), CHECKED_MAX, "get the properties of this newer backup");
    add(&items(ItemFate::Deleted), CHECKED_MAX, "are deleted or revoked again, as in this backup");
    add(&items(ItemFate::Taken), CHECKED_MAX, "are skipped, because the cluster has others of these names");
    add(
        &items(ItemFate::Skipped),
        CHECKED_MAX,
        "are skipped, because they were deleted since or the backup lacks their secret",
    );
    add(
        &items(ItemFate::Lost),
        CHECKED_MAX,
        "were added or changed in the lost Regions only; repeat these changes, and confirm that with `meridian region stop-waiting`",
    );
    let counts = [
        (found.aliases.len() as u64, format!("aliases {return_}")),
        (found.grants.len() as u64, format!("grants {return_}")),
        (found.imports, format!("versions of imported key material {return_}")),
        (found.aliases_removed, "aliases are deleted or moved again".to_owned()),
        (found.grants_revoked, "grants are revoked again".to_owned()),
    ];
    lines.extend(counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")));
    if found.grants_left_out > 0 {
        lines.push(format!(
            "{} skipped: the grantee no longer is the same user or role",
            counted(found.grants_left_out, "grant")
        ));
    }
    lines.extend(
        found.obstacles.iter().take(CHECKED_MAX).map(|(name, why)| format!("{name} is {}: {why}", found.extent(name))),
    );
    lines
}

/// Returns everything that gives access as it did at the time of the backup: its name in JSON, a text, and names.
fn revocable(plan: &Plan, found: &Findings) -> Vec<(&'static str, &'static str, Names)> {
    // In its own cluster, a backup only withdraws shared items.
    let shared = found.items(ItemFate::Returns).chain(found.items(ItemFate::Replaced));
    let shared = shared.filter(|_| plan.options.new_cluster).cloned().collect();
    let keys = found.returning.union(&found.replaced).cloned().collect();
    let mut all = vec![
        ("keys", "keys may have been disabled, scheduled for deletion, or given a stricter policy or other tags", keys),
        ("imported_material", "keys have imported material that may have been deleted", found.with_imports.clone()),
        ("grants", "grants may have been retired or revoked", found.grants.clone()),
        ("aliases", "aliases may have been deleted or moved", found.aliases.clone()),
        (
            "shared",
            "users, roles, access keys or residency rules may have been deleted, disabled or restricted",
            shared,
        ),
    ];
    // A new cluster writes to a stale folder too, and does not know how far the lost one had come.
    if !plan.options.new_cluster && plan.folder.as_ref().is_some_and(|folder| folder.has_present_store) {
        all.iter_mut().filter(|(name, ..)| *name != "shared").for_each(|(.., names)| names.clear());
    }
    all
}

fn to_json(plan: &Plan, found: &Findings) -> Value {
    let items = |fate| found.items(fate).collect::<Vec<_>>();
    let revocable = revocable(plan, found).into_iter().map(|(name, _, names)| (name.to_owned(), json!(names)));
    let obstacles = |is_changed| {
        let some = found.obstacles.iter().filter(|(name, _)| found.is_restored_in_part(name) == is_changed);
        some.map(|(name, reason)| json!({ "name": name, "reason": reason })).collect::<Vec<_>>()
    };
    let folder = plan.folder.as_ref().map(|folder| {
        json!({
            "generations": folder.generations,
            "foreign_generations": folder.foreign,
            "second_writer_generations": folder.of_second_writer,
            "last_written_at": time(plan.written_at.millis()),
            "damage": folder.damage,
            "files_for_other_recipient": folder.locked,
            "files_with_incomplete_write": folder.torn,
            "has_present_store": folder.has_present_store,
            "amended_keys": found.replaced,
            "enabled_keys": found.enabled,
            "keys_with_other_policy": found.other_policy,
            "keys_pending_deletion": found.scheduled,
            "keys_destroyed_by_one_store": folder.destroyed,
            "amended_aliases": found.aliases_removed,
            "revoked_grants": found.grants_revoked,
        })
    });
    json!({
        "returning_keys": found.returning,
        "completed_keys": found.completing,
        "existing_keys": found.existing,
        "replaced_keys": found.replaced,
        "destroyed_keys": found.destroyed,
        "keys_no_longer_held": found.left,
        "keys_without_material": found.without_material,
        "keys_pending_deletion": found.scheduled,
        "keys_lacking_material": found.lacking_material,
        "keys_to_import_elsewhere": found.others_must_import,
        "keys_with_imports_left_out": found.imports_left_out,
        "keys_with_deleted_imports": [],
        "deleted_materials": found.deleted_materials,
        "absent_regions": plan.absent_regions.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "keys_from_outdated_backup": found.outdated,
        "forbidden_keys": found.forbidden.iter().map(|(key_id, rule)| json!({ "key_id": key_id, "rule": rule }))
            .collect::<Vec<_>>(),
        "not_restored": obstacles(false),
        "restored_in_part": obstacles(true),
        "aliases": found.aliases.len(),
        "aliases_left_out": found.aliases_left_out,
        "grants": found.grants.len(),
        "grants_left_out": found.grants_left_out,
        "imported_materials": found.imports,
        "added_materials": found.materials,
        "shared": {
            "returning": items(ItemFate::Returns),
            "replaced": items(ItemFate::Replaced),
            "deleted": items(ItemFate::Deleted),
            "name_taken": items(ItemFate::Taken),
            "skipped": items(ItemFate::Skipped),
            "lost": items(ItemFate::Lost),
        },
        "is_partial": plan.is_partial,
        "folder": folder,
        "may_have_been_revoked": revocable.collect::<serde_json::Map<_, _>>(),
    })
}

fn named(names: &Names, most: usize) -> String {
    let named: Vec<&str> = names.iter().take(most).map(String::as_str).collect();
    let more = if names.len() > most { " … (--output json has all)" } else { "" };
    format!("{}{more}", named.join(", "))
}
