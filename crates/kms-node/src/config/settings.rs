//! The settings in `node.toml` that do not depend on a machine. A new node gets them from the cluster, and `status`
//! compares those that should be the same in every Region.

use super::{BackupRecipients, NodeConfig};
use anyhow::Context as _;
use kms_files::text_file;
use kms_service::UnknownPrincipals;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::{Table, Value};

/// Sections and keys that identify a node. Every node gets its own.
pub(super) const IDENTITY: [&str; 6] = ["region", "partition", "cluster_id", "node_id", "bootstrap", "peer"];
/// Sections and keys that belong to one machine. A command names those that a new node lacks. Every other key is passed on.
pub(super) const LOCAL: [&str; 15] = [
    "data_dir",
    "principals_file",
    "api.listen",
    "api.cert",
    "api.key",
    "api.url",
    "xks",
    "grpc",
    "ops",
    "tls",
    "root_key",
    "previous_root_key",
    "raft.founding_wait_ms",
    "audit.danger_go_on",
    "audit.danger_go_on_after_damage",
];
/// Sections and keys whose value in the cluster takes precedence over the one in a Region's former file.
const SHARED: [&str; 10] = [
    "day_length",
    "unknown_principals",
    "identity",
    "sts",
    "attestation",
    "audit.mirror_required",
    "backup.recipients",
    "backup.self_restore",
    "quotas",
    "raft",
];
/// Those that a reload applies.
const RELOADED: [&str; 4] = ["sts", "log.filter", "quotas.aws_request_rates", "quotas.requests_per_second"];

/// The values that a `node.toml` sets, by their names in `docs/configuration.md`.
#[derive(Clone)]
pub struct Settings {
    /// Where relative paths start.
    base: PathBuf,
    values: BTreeMap<String, Value>,
    /// Those that belong to the machine. They are addresses and names, and no secrets.
    local: BTreeMap<String, Value>,
    /// Keys among `values` that this machine's environment sets for its node alone.
    of_environment: BTreeSet<String>,
}

/// One setting in a form for another machine.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    /// Its key in `node.toml`.
    pub key: String,
    /// The value, with empty texts in place of file names.
    pub value: Value,
    /// The contents of these files. All are public: certificates and public keys.
    pub files: Vec<String>,
    /// Their names without directories. A node of an earlier version reports none.
    pub file_names: Vec<String>,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}

impl Settings {
    /// Takes the settings from the table of a `node.toml` in the directory `base`.
    pub fn of(table: &Table, base: &Path) -> Self {
        let mut values = BTreeMap::new();
        for (name, value) in table {
            match value {
                Value::Table(section) => {
                    values.extend(section.iter().map(|(key, value)| (format!("{name}.{key}"), value.clone())));
                }
                value => drop(values.insert(name.clone(), value.clone())),
            }
        }
        values.retain(|key, _| !is_among(key, &IDENTITY));
        let (local, values) = values.into_iter().partition(|(key, _)| is_among(key, &LOCAL));
        Self { base: base.to_owned(), values, local, of_environment: BTreeSet::new() }
    }

    /// Marks what variables have changed in the settings of the `file`. In a new node's file such a value would outlast its
    /// variable, and could contradict a later one. Settings that the Regions share and those of backups are still passed on.
    #[must_use]
    pub(super) fn with_variables_over(self, file: &Self) -> Self {
        let changed = self.values.iter().filter(|(key, value)| file.values.get(*key) != Some(*value));
        let own = changed.map(|(key, _)| key).filter(|key| !is_among(key, &SHARED) && !is_among(key, &["backup"]));
        Self { of_environment: own.cloned().collect(), ..self }
    }

    /// Returns the settings that are not passed on, because they belong to the machine.
    pub fn local(&self) -> impl Iterator<Item = Setting> {
        let of_environment = self.values.iter().filter(|(key, _)| self.of_environment.contains(*key));
        self.local.iter().chain(of_environment).map(|(key, value)| Setting::without_files(key.clone(), value.clone()))
    }

    /// Returns the settings in force after a reload has read `later`.
    pub(crate) fn reloaded(&self, later: Self) -> Self {
        let mut values = self.values.clone();
        values.retain(|key, _| !is_among(key, &RELOADED));
        values.extend(later.values.into_iter().filter(|(key, _)| is_among(key, &RELOADED)));
        Self { base: later.base, values, local: later.local, of_environment: self.of_environment.clone() }
    }

    /// Returns the keys that are set and should be the same in every Region.
    pub fn shared_keys(&self) -> impl Iterator<Item = &String> {
        self.values.keys().filter(|key| is_among(key, &SHARED))
    }

    /// Returns the settings with the files that they name.
    ///
    /// # Errors
    /// Fails when such a file cannot be read.
    pub fn export(&self) -> anyhow::Result<Vec<Setting>> {
        let export = |(key, value): (&String, &Value)| {
            let mut value = value.clone();
            let names = file_names(key, &mut value).into_iter();
            let paths: Vec<PathBuf> = names.map(|name| self.base.join(std::mem::take(name))).collect();

            let read = |path: &PathBuf| {
                text_file::read(path).with_context(|| format!("{key}: cannot read {}", path.display()))
            };
            let files = paths.iter().map(read).collect::<anyhow::Result<_>>()?;
            let file_names =
                paths.iter().map(|path| path.file_name().unwrap_or_default().display().to_string()).collect();
            Ok(Setting { key: key.clone(), value, files, file_names })
        };
        self.values.iter().filter(|(key, _)| !self.of_environment.contains(*key)).map(export).collect()
    }
}

impl Setting {
    /// Creates a setting that names no file.
    pub const fn without_files(key: String, value: Value) -> Self {
        Self { key, value, files: Vec::new(), file_names: Vec::new() }
    }

    /// Returns whether a key makes sense on another node.
    pub fn is_passed_on(key: &str) -> bool {
        !is_among(key, &IDENTITY) && !is_among(key, &LOCAL)
    }

    /// Returns whether the setting should be the same in every Region.
    pub fn is_shared(&self) -> bool {
        is_among(&self.key, &SHARED)
    }
}

pub(super) fn is_among(key: &str, names: &[&str]) -> bool {
    let section = key.split('.').next().unwrap_or_default();
    names.iter().any(|name| *name == key || *name == section)
}

/// Returns the names of the public files in the value of a key.
pub fn file_names<'a>(key: &str, value: &'a mut Value) -> Vec<&'a mut String> {
    let named: Vec<&mut Value> = match (key, value) {
        ("backup.recipient", file) => vec![file],
        ("attestation.roots", Value::Array(files)) => files.iter_mut().collect(),
        ("sts.oidc_issuers", Value::Array(issuers)) => {
            let values = issuers.iter_mut().filter_map(Value::as_table_mut).flat_map(|issuer| issuer.iter_mut());
            values.filter(|(key, _)| matches!(key.as_str(), "keys" | "ca")).map(|(_, file)| file).collect()
        }
        _ => Vec::new(),
    };
    named.into_iter().filter_map(|value| if let Value::String(name) = value { Some(name) } else { None }).collect()
}

impl NodeConfig {
    /// Makes this a node of a development cluster. Tests of applications name the principals of their real accounts, so it
    /// accepts unknown ones by default.
    pub fn make_development(&mut self) {
        self.is_development = true;
        self.migrates = true;
        if !self.settings.values.contains_key("unknown_principals") {
            self.unknown_principals = UnknownPrincipals::Accept;
        }
    }

    /// Returns the values in force that should be the same in every Region, defaults included. Equal values have equal
    /// texts.
    pub(crate) fn compared(&self) -> BTreeMap<&'static str, String> {
        let Self { quotas, raft, .. } = self;
        let recipients = match &self.backup_recipients {
            BackupRecipients::Any => "any".to_owned(),
            BackupRecipients::These(known) => listed(known.iter().map(hex::encode).collect()),
        };
        let issuers = self.oidc_issuers.iter().map(|it| format!("{} for {}", it.url, listed(it.audiences.clone())));
        let unknown = match self.unknown_principals {
            UnknownPrincipals::Accept => "accept",
            UnknownPrincipals::Refuse => "refuse",
        };
        let rates = self.request_rates.own.iter().map(|(class, rate)| format!("{class}={rate}"));
        let folder = if self.settings.values.contains_key("backup.directory") { "set" } else { "none" };
        BTreeMap::from([
            ("day_length", length(self.day_length.days(1))),
            ("unknown_principals", unknown.to_owned()),
            ("identity.lease", length(self.identity_lease)),
            ("sts.oidc_issuers", listed(issuers.collect())),
            ("attestation.roots", format!("{} files", self.attestation_roots.len())),
            ("backup.recipients", recipients),
            ("backup.directory", folder.to_owned()),
            ("audit.danger_go_on", self.audit.danger_go_on.to_string()),
            ("quotas.keys_per_account", quotas.keys_per_account.to_string()),
            ("quotas.aliases_per_key", quotas.aliases_per_key.to_string()),
            ("quotas.grants_per_key", quotas.grants_per_key.to_string()),
            ("quotas.on_demand_rotations_per_key", quotas.on_demand_rotations_per_key.to_string()),
            ("quotas.aws_request_rates", self.request_rates.has_aws_defaults.to_string()),
            ("quotas.requests_per_second", listed(rates.collect())),
            ("region_kek.rotation_days", self.kek_rotation_days.to_string()),
            ("raft.heartbeat_ms", raft.heartbeat.as_millis().to_string()),
            ("raft.election_timeout_min_ms", raft.election_timeout_min.as_millis().to_string()),
            ("raft.election_timeout_max_ms", raft.election_timeout_max.as_millis().to_string()),
        ])
    }
}

fn listed(mut items: Vec<String>) -> String {
    items.sort();
    if items.is_empty() { "none".to_owned() } else { items.join(" ") }
}

/// Formats a length of time in the greatest unit that divides it.
fn length(time: Duration) -> String {
    let millis = time.as_millis();
    let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let (size, unit) = units.into_iter().find(|(size, _)| millis.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("{}{unit}", millis / size)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::template;

    fn config(lease: &str, base: &Path) -> NodeConfig {
        NodeConfig::parse(&template(None, "127.0.0.1:8711", None).replace("lease = \"90s\"", lease), base).unwrap()
    }

    #[test]
    fn a_default_is_equal_to_the_same_value_in_another_unit() {
        let compared = |lease| config(lease, Path::new(".")).compared();
        assert_eq!(compared("lease = '60m'"), compared(""));
        assert_eq!(compared("lease = '90000ms'")["identity.lease"], "90s");
    }

    #[test]
    fn an_endpoint_is_not_passed_on_but_the_authority_of_an_issuer_is() {
        assert!(!Setting::is_passed_on("api.url") && Setting::is_passed_on("api.forward"));
        let mut issuers: Value = "[{ url = 'https://idp.example', fetch = true, ca = 'ca.pem' }]".parse().unwrap();
        assert_eq!(file_names("sts.oidc_issuers", &mut issuers).pop().cloned().as_deref(), Some("ca.pem"));
    }

    #[test]
    fn exported_settings_have_public_files_and_nothing_of_the_machine() {
        let base = tempfile::tempdir().unwrap();
        std::fs::write(base.path().join("idp.json"), "{}").unwrap();
        let text = "data_dir = 'data'\n[tls]\nkey = 'node-key.pem'\n[log]\nformat = 'json'\n\
                    [[sts.oidc_issuers]]\nurl = 'https://idp.example'\nkeys = 'idp.json'\n";
        let exported = Settings::of(&text.parse().unwrap(), base.path()).export().unwrap();
        let keys: Vec<&str> = exported.iter().map(|setting| setting.key.as_str()).collect();
        assert_eq!(keys, ["log.format", "sts.oidc_issuers"]);
        assert_eq!((exported[1].value[0]["keys"].as_str(), &exported[1].files[..]), (Some(""), &["{}".to_owned()][..]));
        assert_eq!(exported[1].file_names, ["idp.json"]);
    }
}
