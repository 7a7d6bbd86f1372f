//! `node.toml` and its environment variables as they are written, before they are checked.

use super::{ConfigError, NodeConfig, Problem, ServiceUnit, Variables};
use kms_files::text_file;
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The sections and keys that a reload applies. The control log decides who is a member, so `peer` only has addresses.
const RELOADED: [&str; 11] = [
    "root_key",
    "previous_root_key",
    "tls",
    "xks.client_ca",
    "xks.client_names",
    "principals_file",
    "sts",
    "quotas.aws_request_rates",
    "quotas.requests_per_second",
    "peer",
    "log.filter",
];
/// A reload applies new values of these keys, but cannot turn TLS on or off.
const API_FILES: [&str; 4] = ["api.cert", "api.key", "xks.cert", "xks.key"];

/// The text of a `node.toml`, and the variables that take precedence over it.
#[derive(Debug)]
pub struct Written {
    /// `None` if the variables are the whole configuration.
    path: Option<PathBuf>,
    text: String,
    variables: Variables,
    /// Only for a check: the unit that starts the node with this file.
    unit: Option<ServiceUnit>,
}

impl Written {
    /// Reads the file, if there is one.
    ///
    /// # Errors
    /// [`ConfigError`] if it cannot be read as text.
    pub fn read(path: Option<&Path>, variables: Variables) -> Result<Self, ConfigError> {
        let read = |path| {
            text_file::read(path)
                .map_err(|fault| ConfigError::one(path, Problem::new("file", format!("cannot be read: {fault}"))))
        };
        Ok(Self {
            text: path.map(read).transpose()?.unwrap_or_default(),
            path: path.map(Path::to_owned),
            variables,
            unit: None,
        })
    }

    /// Makes a check find credentials as the systemd unit does that starts the node with this file, if there is one.
    #[must_use]
    pub fn with_unit(self) -> Self {
        Self { unit: self.path().and_then(ServiceUnit::that_runs), ..self }
    }

    /// Returns the unit that [`Self::with_unit`] has found.
    pub const fn unit(&self) -> Option<&ServiceUnit> {
        self.unit.as_ref()
    }

    /// Returns whether a root key is a systemd credential.
    pub fn names_credential(&self) -> bool {
        self.values().keys().any(|key| key.ends_with("root_key.credential"))
    }

    /// Reads the file again. The variables of a process do not change.
    pub(crate) fn read_again(&self) -> Result<Self, ConfigError> {
        Self::read(self.path(), self.variables.clone())
    }

    /// Returns the path of the file.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns what messages call this configuration.
    pub fn name(&self) -> &Path {
        self.path().unwrap_or(Path::new("the environment"))
    }

    /// Returns the variables that set keys.
    pub const fn variables(&self) -> &Variables {
        &self.variables
    }

    /// Checks the configuration. Relative paths start at the file's directory, or without a file at the current one.
    ///
    /// # Errors
    /// [`ConfigError`] with every mistake that was found.
    pub fn check(&self) -> Result<NodeConfig, ConfigError> {
        let directory = self.path().and_then(Path::parent).filter(|parent| !parent.as_os_str().is_empty());
        NodeConfig::parse_with(&self.text, directory.unwrap_or(Path::new(".")), &self.variables, self.unit())
            .map_err(|problems| ConfigError::new(self.name(), problems))
    }

    /// Returns `ops.listen`, also if there are mistakes elsewhere. It may be missing only if there is no file.
    ///
    /// # Errors
    /// [`ConfigError`] if it is not an address.
    pub fn ops_listen(&self) -> Result<Option<SocketAddr>, ConfigError> {
        let value = self.values().remove("ops.listen");
        let address = value.as_ref().and_then(|value| value.as_str()?.parse().ok());
        if address.is_none() && (value.is_some() || self.path.is_some()) {
            let problem = Problem::new("ops.listen", "must be an address such as 127.0.0.1:8730");
            return Err(ConfigError::one(self.name(), problem.with_sources(&self.variables)));
        }
        Ok(address)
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

    /// Returns the keys that differ in a later version of the file, and that a variable sets.
    pub(crate) fn keys_that_variables_override(&self, later: &Self) -> Vec<String> {
        let (before, after) = (by_name(self.file()), by_name(later.file()));
        let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        let changed = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
        changed.filter(|key| !self.variables.sources_of(key).is_empty()).cloned().collect()
    }

    /// Returns the values in force, as far as they can be read.
    fn values(&self) -> BTreeMap<String, Value> {
        let mut table = self.file();
        // `check` reports the variables that cannot be used.
        drop(self.variables.apply(&mut table));
        by_name(table)
    }

    /// Returns the file, as far as it is TOML.
    fn file(&self) -> Table {
        // After a syntax error, the lines before it still have the Region.
        let head = |error: toml::de::Error| {
            let end = self.text.get(..error.span()?.start)?.rfind('\n')?;
            self.text.get(..end)?.parse::<Table>().ok()
        };
        self.text.parse::<Table>().map_or_else(head, Some).unwrap_or_default()
    }
}

/// Returns the values by their names in `docs/configuration.md`.
fn by_name(table: Table) -> BTreeMap<String, Value> {
    let mut values = BTreeMap::new();
    for (name, value) in table {
        match value {
            Value::Table(section) => values.extend(section.into_iter().map(|(key, it)| (format!("{name}.{key}"), it))),
            value => drop(values.insert(name, value)),
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str) -> Written {
        Written { path: Some("node.toml".into()), text: text.to_owned(), variables: Variables::default(), unit: None }
    }

    #[test]
    fn a_change_of_a_key_that_a_variable_sets_needs_no_restart_and_has_no_effect() {
        let with = |text| Written { variables: Variables::of(&[("MERIDIAN__NODE_ID", "3")]), ..written(text) };
        let (before, after) = (with("node_id = 1"), with("node_id = 2\nbootstrap = true"));
        assert_eq!(before.keys_that_need_a_restart(&after), ["bootstrap"]);
        assert_eq!(before.keys_that_variables_override(&after), ["node_id"]);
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
