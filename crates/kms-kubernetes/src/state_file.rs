//! The file that records what the plugin has reported, across restarts. It has a line `KEY_ID VERSION` with the newest
//! material of each key that has encrypted. The last line is the most recent one.

use crate::PluginError;
use crate::choice::Material;
use crate::key::{MaterialName, ReportedId};
use kms_files::{files, text_file};
use kms_types::KeyId;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

/// The state file, and what it had at the start.
#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// The line of the key that encrypts.
    own: Option<Line>,
    others: Vec<Line>,
}

#[derive(Clone, Copy, Debug)]
struct Line {
    id: ReportedId,
    version: u32,
}

impl StateFile {
    /// Reads the file. If the plugin returns to `key` from another one, records a new `key_id` for its material.
    pub(crate) fn open(path: &Path, key: KeyId) -> Result<Self, PluginError> {
        let wrong = |reason: &dyn Display| PluginError::Configuration(format!("{}: {reason}", path.display()));
        let mut state = Self { path: path.to_owned(), own: None, others: Vec::new() };
        if !path.try_exists().map_err(|error| wrong(&error))? {
            path.parent().map_or(Ok(()), files::create_private_directory).map_err(|error| wrong(&error))?;
            return Ok(state);
        }
        let text = text_file::read(path).map_err(|fault| wrong(&fault))?;
        let lines = text.trim().lines().map(parse).collect::<Option<Vec<_>>>().filter(|lines| !lines.is_empty());
        state.others = lines.ok_or_else(|| wrong(&"is damaged, or is not a state file of the plugin"))?;
        let has_changed = state.others.last().is_some_and(|line| line.id.name.key != key);
        state.own = state.others.extract_if(.., |line| line.id.name.key == key).last();
        if has_changed && let Some(own) = &mut state.own {
            own.id.returns = own.id.returns.saturating_add(1);
            let returned = Material { name: own.id.name, version: own.version };
            state.write(returned).map_err(|error| wrong(&error))?;
        }
        Ok(state)
    }

    /// Returns the recorded material of the key; `None` before its first use.
    pub(crate) fn newest(&self) -> Option<Material> {
        self.own.map(|line| Material { name: line.id.name, version: line.version })
    }

    /// Returns the `key_id` of a material.
    pub(crate) fn key_id(&self, name: MaterialName) -> ReportedId {
        self.own.map(|line| line.id).filter(|id| id.name == name).unwrap_or(ReportedId { name, returns: 0 })
    }

    /// Records the newest material, and returns when it is on stable storage.
    pub(crate) fn write(&self, material: Material) -> io::Result<()> {
        let own = Line { id: self.key_id(material.name), version: material.version };
        let lines = self.others.iter().chain([&own]).map(|line| format!("{} {}\n", line.id, line.version));
        files::replace(&self.path, lines.collect::<String>().as_bytes(), 0o600)
    }
}

fn parse(text: &str) -> Option<Line> {
    let (id, version) = text.trim().split_once(' ')?;
    Some(Line { id: ReportedId::parse(id)?, version: version.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::tests::material;

    #[test]
    fn the_file_counts_for_its_own_key_and_a_damaged_one_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (path, newest) = (directory.path().join("new/state"), material(1, 4));
        let open = || StateFile::open(&path, newest.name.key);
        assert_eq!(open().unwrap().newest(), None);
        open().unwrap().write(newest).unwrap();
        // Frozen: the form of version 0.2.
        assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{} 4\n", newest.name));
        assert_eq!(open().unwrap().newest(), Some(newest));
        assert_eq!(StateFile::open(&path, KeyId::multi_region([1; 16])).unwrap().newest(), None);
        for damaged in [newest.name.to_string(), String::new()] {
            std::fs::write(&path, damaged).unwrap();
            assert!(open().unwrap_err().to_string().contains("is damaged"));
        }
    }

    #[test]
    fn key_id_changes_with_key_or_material_only_and_never_repeats() {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut reported, mut last) = (directory.path().join("state"), Vec::new(), None);
        for start in [(1, 1), (2, 1), (1, 1), (1, 1), (3, 1), (2, 1), (1, 1), (1, 2), (2, 2), (1, 2), (1, 2)] {
            let mut used = material(start.1, start.1.into());
            used.name.key = KeyId::multi_region([start.0; 16]);
            let state = StateFile::open(&path, used.name.key).unwrap();
            if state.newest() != Some(used) {
                state.write(used).unwrap();
            }
            let id = state.key_id(used.name);
            if last.replace(start) == Some(start) {
                assert_eq!(reported.last(), Some(&id));
            } else {
                assert!(!reported.contains(&id), "{id}");
                reported.push(id);
            }
        }
    }
}
