//! What the plan and the report of a restore say about a folder, and about the existing rows that it amends.

use super::contents::Contents;
use kms_client::text::time;
use kms_core::regional::{Amendment, KeyRecord, Lifecycle, RowChange};
use kms_types::KeyId;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Keys named in a line for people; JSON has all.
const NAMED_MAX: usize = 5;

/// The part of a plan or report that only a folder has.
#[derive(Clone, Debug, Default)]
pub(in crate::cli::restore) struct FolderReport {
    generations: Vec<String>,
    last_write: String,
    damage: Vec<String>,
    torn: Vec<String>,
    /// Whether the folder has the Region's present store too, without which no existing key is amended.
    has_present_store: bool,
    amended: BTreeSet<String>,
    /// Amended keys that may become more accessible.
    enabled: BTreeSet<String>,
    other_policy: BTreeSet<String>,
    pending_deletion: BTreeSet<String>,
    /// Keys that one store has destroyed and another one has kept.
    disputed: BTreeSet<String>,
    aliases: usize,
    grants: usize,
}

impl FolderReport {
    pub(super) fn new(contents: &Contents, has_present_store: bool) -> Self {
        let last_write = contents.generations.iter().map(|end| end.written_at.millis()).max();
        Self {
            generations: contents.generations.iter().map(|end| end.generation.to_string()).collect(),
            last_write: time(last_write.unwrap_or_default()),
            damage: contents.damage.clone(),
            torn: contents.torn.clone(),
            has_present_store,
            ..Self::default()
        }
    }

    pub(super) fn with(mut self, amendments: &[Amendment], disputed: &BTreeSet<KeyId>) -> Self {
        self.disputed = disputed.iter().map(ToString::to_string).collect();
        for amendment in amendments {
            match amendment {
                Amendment::Key(RowChange { from, to: Some(to) }) => self.add_key(from.as_deref(), to),
                Amendment::Key(_) => {}
                Amendment::Alias(_) => self.aliases += 1,
                Amendment::Grant(_) => self.grants += 1,
            }
        }
        self
    }

    fn add_key(&mut self, from: Option<&KeyRecord>, to: &KeyRecord) {
        let is_scheduled = |key: &KeyRecord| !matches!(key.lifecycle, Lifecycle::Enabled | Lifecycle::Disabled);
        let is_enabled = |key: &KeyRecord| key.lifecycle == Lifecycle::Enabled;
        let lists = [
            (&mut self.amended, from.is_some()),
            (&mut self.enabled, is_enabled(to) && from.is_some_and(|from| !is_enabled(from))),
            (&mut self.other_policy, from.is_some_and(|from| from.policy != to.policy)),
            (&mut self.pending_deletion, is_scheduled(to) && !from.is_some_and(is_scheduled)),
        ];
        for (list, _) in lists.into_iter().filter(|(_, applies)| *applies) {
            list.insert(to.key_id.to_string());
        }
    }

    /// Returns whether an existing row changes.
    pub(in crate::cli::restore) fn has_work(&self) -> bool {
        self.amended.len() + self.pending_deletion.len() + self.aliases + self.grants > 0
    }

    /// Returns sentences for people, without their full stops.
    pub(in crate::cli::restore) fn lines(&self) -> Vec<String> {
        let mut lines = self.file_lines();
        let lists = [
            (&self.amended, "existing keys get their last properties from the folder"),
            (&self.enabled, "of them are enabled again"),
            (&self.other_policy, "of them get another key policy"),
            (&self.pending_deletion, "keys are pending deletion again; a waiting period that has ended starts again"),
            (
                &self.disputed,
                "keys that only some of the stores have destroyed are skipped, unless --destroyed names them",
            ),
        ];
        for (keys, text) in lists.into_iter().filter(|(keys, _)| !keys.is_empty()) {
            let named: Vec<&str> = keys.iter().take(NAMED_MAX).map(String::as_str).collect();
            let more = if keys.len() > NAMED_MAX { " …" } else { "" };
            lines.push(format!("{} {text}: {}{more}", keys.len(), named.join(", ")));
        }
        let counts = [(self.aliases, "aliases are deleted or moved again"), (self.grants, "grants are revoked again")];
        lines.extend(counts.iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{count} {text}")));
        if !self.has_present_store {
            lines.push(
                "The Region's present store has not written to this folder, so existing keys keep their properties"
                    .into(),
            );
        }
        lines
    }

    /// Returns the sentences about the files.
    pub(super) fn file_lines(&self) -> Vec<String> {
        let (generations, last_write) = (self.generations.join(", "), &self.last_write);
        let read = format!("Read from the backup folder: generation {generations}, last written {last_write}");
        let torn = self.torn.iter().map(|name| format!("{name} ends in an incomplete write, which is skipped"));
        let damage = self.damage.iter().map(|damage| format!("{damage}. Keys and revocations may be missing"));
        [read].into_iter().chain(torn).chain(damage).collect()
    }

    pub(in crate::cli::restore) fn to_json(&self) -> Value {
        json!({
            "generations": self.generations,
            "last_written_at": self.last_write,
            "damage": self.damage,
            "files_with_incomplete_write": self.torn,
            "has_present_store": self.has_present_store,
            "amended_keys": self.amended,
            "enabled_keys": self.enabled,
            "keys_with_other_policy": self.other_policy,
            "keys_pending_deletion": self.pending_deletion,
            "keys_destroyed_by_one_store": self.disputed,
            "amended_aliases": self.aliases,
            "revoked_grants": self.grants,
        })
    }
}
