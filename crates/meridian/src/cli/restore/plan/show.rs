//! Prints the plan or the report of a restore.

use super::{Names, Plan};
use crate::cli::restore::folder::FolderReport;
use crate::cli::restore::sending::Terms;
use crate::cli::restore::survey::Survey;
use crate::output::{self, Format};
use kms_client::text::time;
use kms_proto::cluster::v1::ItemFate;
use serde_json::{Value, json};

/// Most names in a line about what needs no attention; JSON has all.
const NAMED_MAX: usize = 5;
/// Most names in a line that the operator has to check.
const CHECKED_MAX: usize = 100;

impl Plan {
    /// Prints the plan or, with `done`, the report.
    pub(in crate::cli::restore) fn print(
        &self,
        survey: &Survey,
        terms: &Terms,
        done: bool,
        format: Format,
    ) -> anyhow::Result<()> {
        if format == Format::Json {
            return output::json(&json!({ (if done { "restored" } else { "plan" }): self.to_json(terms) }));
        }
        let header = &survey.header;
        output::line(format_args!("Backup of {} of {}.", header.region, time(header.origin.taken_at.millis())));
        self.lines(done).iter().for_each(|line| output::line(format_args!("{line}.")));
        // A report in this format follows its plan.
        let mut revocable =
            self.revocable(terms).into_iter().filter(|(.., names)| !done && !names.is_empty()).peekable();
        if revocable.peek().is_some() {
            output::line("Access that was revoked after the backup is granted again. Check these:");
        }
        for (_, text, names) in revocable {
            output::line(format_args!("  {} {text}: {}.", names.len(), named(&names, CHECKED_MAX)));
        }
        Ok(())
    }

    fn lines(&self, done: bool) -> Vec<String> {
        let (returns, return_) = if done { ("returned", "returned") } else { ("returns", "return") };
        let mut lines = Vec::new();
        let mut add = |names: &Names, most: usize, text: &str| {
            if !names.is_empty() {
                lines.push(format!("{} {text}: {}", names.len(), named(names, most)));
            }
        };
        let items = |fate| self.items(fate).cloned().collect::<Names>();
        add(&self.returning, NAMED_MAX, &format!("keys {return_}"));
        add(&self.completing, NAMED_MAX, "keys exist, and get what they lack");
        add(&self.with_materials, NAMED_MAX, &format!("keys get {} versions of key material", self.materials));
        add(&self.existing, NAMED_MAX, "keys exist and stay as they are");
        add(
            &self.replaced,
            CHECKED_MAX,
            "existing keys get the policy, state, tags, aliases and grants of this newer backup",
        );
        add(&self.destroyed, NAMED_MAX, "keys were destroyed after the backup and are skipped");
        add(&self.left, NAMED_MAX, "multi-Region keys are no longer held by the Region and are skipped");
        add(
            &self.without_material,
            CHECKED_MAX,
            "keys were still being created and are skipped, because the backup has no material of them",
        );
        add(&self.scheduled, NAMED_MAX, "keys were to be deleted; they return disabled");
        add(
            &self.lacking_material,
            CHECKED_MAX,
            "keys have a version that no Region has; restore a newer backup or import it",
        );
        add(
            &self.others_must_import,
            CHECKED_MAX,
            "keys get an imported version that their other Regions must import too",
        );
        add(
            &self.imports_left_out,
            NAMED_MAX,
            "keys have imported material that has expired or was deleted since; it is skipped",
        );
        add(
            &self.keep_deleted_imports,
            CHECKED_MAX,
            "keys keep imported material that was deleted before this backup; delete it again",
        );
        add(&self.aliases_left_out, CHECKED_MAX, "aliases name another key now and are skipped");
        add(
            &items(ItemFate::Returns),
            NAMED_MAX,
            &format!("users, roles, access keys, policies or residency rules {return_}"),
        );
        add(&items(ItemFate::Replaced), CHECKED_MAX, "get the properties of this newer backup");
        add(&items(ItemFate::Deleted), CHECKED_MAX, "were deleted before this newer backup and are deleted again");
        add(&items(ItemFate::Taken), CHECKED_MAX, "are skipped, because the cluster has others of these names");
        add(
            &items(ItemFate::Skipped),
            CHECKED_MAX,
            "are skipped, because they were deleted since or the backup lacks their secret",
        );
        let counts =
            [(self.aliases, "aliases"), (self.grants, "grants"), (self.imports, "versions of imported key material")];
        lines.extend(
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what} {return_}")),
        );
        if self.grants_left_out > 0 {
            lines.push(format!(
                "{} grants are skipped: their grantee no longer is the same user or role",
                self.grants_left_out
            ));
        }
        lines.extend(
            self.obstacles.iter().take(CHECKED_MAX).map(|(name, why)| format!("{name} does not return: {why}")),
        );
        if self.from_earlier_version {
            let text = "The Region runs an earlier version, so it is unknown whether existing keys lack material";
            lines.push(format!("{text}. Repeat the restore after the upgrade"));
        }
        lines.extend(self.folder.iter().flat_map(FolderReport::lines));
        if !self.has_work() {
            lines.push(format!("Nothing {returns}"));
        }
        lines
    }

    /// Returns everything that gives access as it did at the time of the backup: its name in JSON, a text, and names.
    fn revocable(&self, terms: &Terms) -> Vec<(&'static str, &'static str, Names)> {
        let shared = self.items(ItemFate::Returns).chain(self.items(ItemFate::Replaced)).cloned().collect();
        let keys = self.returning.union(&self.replaced).cloned().collect();
        let mut all = vec![
            (
                "keys",
                "keys may have been disabled, scheduled for deletion, or given a stricter policy or other tags",
                keys,
            ),
            ("imported_material", "keys have imported material that may have been deleted", self.with_imports.clone()),
            ("grants", "grants may have been retired or revoked", self.grant_ids.clone()),
            ("aliases", "aliases may have been deleted or moved", self.alias_names.clone()),
            (
                "shared",
                "users, roles, access keys or residency rules may have been deleted, disabled or restricted",
                shared,
            ),
        ];
        if terms.is_current {
            all.iter_mut().filter(|(name, ..)| *name != "shared").for_each(|(.., names)| names.clear());
        }
        all
    }

    fn to_json(&self, terms: &Terms) -> Value {
        let items = |fate| self.items(fate).collect::<Vec<_>>();
        let revocable = self.revocable(terms).into_iter().map(|(name, _, names)| (name.to_owned(), json!(names)));
        json!({
            "returning_keys": self.returning,
            "completed_keys": self.completing,
            "existing_keys": self.existing,
            "replaced_keys": self.replaced,
            "destroyed_keys": self.destroyed,
            "keys_no_longer_held": self.left,
            "keys_without_material": self.without_material,
            "keys_pending_deletion": self.scheduled,
            "keys_lacking_material": self.lacking_material,
            "keys_to_import_elsewhere": self.others_must_import,
            "keys_with_imports_left_out": self.imports_left_out,
            "keys_with_deleted_imports": self.keep_deleted_imports,
            "forbidden_keys": self.forbidden.iter().map(|(key_id, rule)| json!({ "key_id": key_id, "rule": rule }))
                .collect::<Vec<_>>(),
            "not_restored": self.obstacles.iter().map(|(name, reason)| json!({ "name": name, "reason": reason }))
                .collect::<Vec<_>>(),
            "aliases": self.aliases,
            "aliases_left_out": self.aliases_left_out,
            "grants": self.grants,
            "grants_left_out": self.grants_left_out,
            "imported_materials": self.imports,
            "added_materials": self.materials,
            "shared": {
                "returning": items(ItemFate::Returns),
                "replaced": items(ItemFate::Replaced),
                "deleted": items(ItemFate::Deleted),
                "name_taken": items(ItemFate::Taken),
                "skipped": items(ItemFate::Skipped),
            },
            "folder": self.folder.as_ref().map(FolderReport::to_json),
            "may_have_been_revoked": revocable.collect::<serde_json::Map<_, _>>(),
        })
    }
}

fn named(names: &Names, most: usize) -> String {
    let named: Vec<&str> = names.iter().take(most).map(String::as_str).collect();
    let more = if names.len() > most { " … (--output json has all)" } else { "" };
    format!("{}{more}", named.join(", "))
}
