//! `node.toml` as it is written, before it is checked.

use super::{ConfigError, NodeConfig, Problem};
use kms_files::text_file;
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The sections and keys that a reload applies. The control log decides who is a member, so `peer` only has addresses.
const RELOADED: [&str; 5] = ["tls", "principals_file", "sts", "peer", "log.filter"];
/// A reload applies new values of these keys, but cannot turn TLS on or off.
const API_FILES: [&str; 2] = ["api.cert", "api.key"];

/// The text of a `node.toml`.
#[derive(Debug)]
pub struct Written {
    path: PathBuf,
    text: String,
}

impl Written {
    /// Reads the file.
    ///
    /// # Errors
    /// [`ConfigError`] if it cannot be read as text.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let text = text_file::read(path)
            .map_err(|fault| ConfigError::one(path, Problem::new("file", format!("cannot be read: {fault}"))))?;
        Ok(Self { path: path.to_owned(), text })
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Checks the text. Relative paths in it are relative to the file's directory.
    ///
    /// # Errors
    /// [`ConfigError`] with every mistake that was found.
    pub fn check(&self) -> Result<NodeConfig, ConfigError> {
        let base = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        NodeConfig::parse(&self.text, base).map_err(|problems| ConfigError::new(&self.path, problems))
    }

    /// Returns whether the log is to be JSON, also if the file has mistakes.
    pub fn asks_for_json(&self) -> bool {
        self.values().get("log.format").and_then(Value::as_str) != Some("text")
    }

    /// Returns the Region, also if the file has mistakes elsewhere.
    pub fn region(&self) -> Option<RegionName> {
        RegionName::parse(self.values().get("region")?.as_str()?).ok()
    }

    /// Returns the keys that differ in a later version of the file, and that a reload does not apply.
    pub(crate) fn keys_that_need_a_restart(&self, later: &Self) -> Vec<String> {
        let (before, after) = (self.values(), later.values());
        let needs_restart = |key: &&String| {
            let (before, after) = (before.get(*key), after.get(*key));
            if API_FILES.contains(&key.as_str()) {
                return before.is_some() != after.is_some();
            }
            let section = key.split('.').next().unwrap_or_default();
            before != after && !RELOADED.iter().any(|reloaded| reloaded == key || *reloaded == section)
        };
        let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        keys.into_iter().filter(needs_restart).cloned().collect()
    }

    /// Returns the values by their names in `docs/configuration.md`, as far as the text is TOML.
    fn values(&self) -> BTreeMap<String, Value> {
        let mut values = BTreeMap::new();
        // After a syntax error, the lines before it still have the Region.
        let head = |error: toml::de::Error| {
            let end = self.text.get(..error.span()?.start)?.rfind('\n')?;
            self.text.get(..end)?.parse::<Table>().ok()
        };
        for (name, value) in self.text.parse::<Table>().map_or_else(head, Some).unwrap_or_default() {
            match value {
                Value::Table(section) => {
                    values.extend(section.into_iter().map(|(key, it)| (format!("{name}.{key}"), it)))
                }
                value => drop(values.insert(name, value)),
            }
        }
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str) -> Written {
        Written { path: "node.toml".into(), text: text.to_owned() }
    }

    #[test]
    fn changed_keys_are_named_unless_a_reload_applies_them() {
        let before =
            written("node_id = 1\n[api]\ncert = 'a'\n[log]\nformat = 'json'\n[tls]\nca = 'a'\n[raft]\nx = 1\n");
        let after = "node_id = 2\n[api]\ncert = 'b'\nkey = 'c'\n[log]\nformat = 'json'\nfilter = 'warn'\n[tls]\nca = 'b'\n\
                     [[peer]]\naddress = 'h:1'\n[limits]\nrequests_max = 16\n";
        let keys = before.keys_that_need_a_restart(&written(after));
        assert_eq!(keys, ["api.key", "limits.requests_max", "node_id", "raft.x"]);
        assert!(before.keys_that_need_a_restart(&before).is_empty());
    }

    #[test]
    fn a_file_with_a_mistake_still_names_its_region_and_log_format() {
        let broken = written("region = 'eu-west-1'\n[log]\nformat = 'text'\n[api\n");
        assert_eq!((broken.region(), broken.asks_for_json()), (RegionName::parse("eu-west-1").ok(), false));
        assert!(written("nonsense").asks_for_json());
    }
}
