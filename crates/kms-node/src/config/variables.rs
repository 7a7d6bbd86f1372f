//! Keys of `node.toml` from environment variables: `MERIDIAN__LOG__FILTER` sets `log.filter`.
//!
//! The prefix ends in two underscores, because Kubernetes sets `MERIDIAN_PORT` and others for a Service of that name.

use super::Problem;
use super::node_toml::RawConfig;
use config::{Environment, Source as _};
use std::collections::BTreeMap;
use toml::{Table, Value};

const PREFIX: &str = "MERIDIAN";
const SEPARATOR: &str = "__";

/// The variables that set keys. They take precedence over the file.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    /// Texts by their keys. A section comes before its keys, so these take precedence over it.
    values: BTreeMap<String, String>,
    /// Why the environment cannot be read.
    fault: Option<String>,
}

impl Variables {
    /// Reads the environment of this process.
    pub fn of_process() -> Self {
        Self::collect(None)
    }

    #[cfg(test)]
    pub(super) fn of(variables: &[(&str, &str)]) -> Self {
        Self::collect(Some(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()))
    }

    fn collect(source: Option<config::Map<String, String>>) -> Self {
        let environment = Environment::with_prefix(PREFIX).separator(SEPARATOR).source(source);
        let found = environment.collect();
        let fault = found.as_ref().err().map(ToString::to_string);
        // An environment file with CRLF leaves a carriage return in each value.
        let values = found.into_iter().flatten().map(|(key, value)| (key, value.to_string().trim().to_owned()));
        Self { values: values.filter(|(_, value)| !value.is_empty()).collect(), fault }
    }

    /// Returns whether no variable sets a key.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.fault.is_none()
    }

    /// Returns the names of the variables.
    pub fn names(&self) -> Vec<String> {
        self.values.keys().map(|key| name_of(key)).collect()
    }

    /// Returns whether a variable with this name would set a key.
    pub fn is_name(name: &str) -> bool {
        name.to_ascii_uppercase().starts_with(&name_of(""))
    }

    /// Sets the values in the table of a file. Returns the variables that have an unknown key or a wrong type.
    pub(super) fn apply(&self, table: &mut Table) -> Vec<Problem> {
        let mut problems = Vec::from_iter(self.fault.as_ref().map(|fault| Problem::new("environment", fault)));
        for (key, text) in &self.values {
            match typed(key, text) {
                Ok(value) => set(table, key, value),
                Err(error) => problems.push(Problem::new(name_of(key), error.message().trim_end())),
            }
        }
        problems
    }

    /// Returns the variables that set a key, a part of it, or its section.
    pub(super) fn sources_of(&self, key: &str) -> Vec<String> {
        let is_within = |part: &str, whole: &str| {
            part.strip_prefix(whole).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        self.values.keys().filter(|set| is_within(key, set) || is_within(set, key)).map(|set| name_of(set)).collect()
    }
}

fn name_of(key: &str) -> String {
    format!("{PREFIX}{SEPARATOR}{}", key.to_ascii_uppercase().replace('.', SEPARATOR))
}

/// Reads a value as TOML if its key accepts that, and otherwise as text. So `7` is a number for `node_id` and a text for
/// `cluster_id`.
fn typed(key: &str, text: &str) -> Result<Value, toml::de::Error> {
    let accepted = |value: Value| {
        let mut alone = Table::new();
        set(&mut alone, key, value.clone());
        alone.try_into::<RawConfig>().map(|_| value)
    };
    match text.parse::<Value>() {
        Ok(value) if !value.is_datetime() => {
            accepted(value).or_else(|error| accepted(text.into()).map_err(|_as_text| error))
        }
        Ok(_) | Err(_) => accepted(text.into()),
    }
}

fn set(table: &mut Table, key: &str, value: Value) {
    let Some((section, rest)) = key.split_once('.') else { return drop(table.insert(key.to_owned(), value)) };
    // A section of another type is a mistake in the file, which is reported with its line.
    if let Value::Table(section) = table.entry(section).or_insert_with(|| Table::new().into()) {
        set(section, rest, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::template;
    use crate::config::{NodeConfig, RootKeyProvider};
    use std::assert_matches;
    use std::path::Path;

    fn parse(variables: &[(&str, &str)]) -> Result<NodeConfig, Vec<Problem>> {
        NodeConfig::parse_with(
            &template(None, "127.0.0.1:8711", None),
            Path::new("/etc"),
            &Variables::of(variables),
            None,
        )
    }

    #[test]
    fn a_value_has_the_type_of_its_key() {
        for (text, cluster) in [("7", "7"), ("true", "true"), ("2026-01-01", "2026-01-01"), ("\"prod\"\r", "prod")] {
            assert_eq!(parse(&[("MERIDIAN__CLUSTER_ID", text)]).unwrap().cluster_id.as_str(), cluster);
        }
        let config = parse(&[
            ("MERIDIAN__NODE_ID", "7"),
            ("MERIDIAN__BOOTSTRAP", "false"),
            ("MERIDIAN__DATA_DIR", "Data 1"),
            ("MERIDIAN__OPS__LISTEN", "[::]:9"),
            ("MERIDIAN__LOG__FILTER", "info,openraft=warn"),
            ("MERIDIAN__ROOT_KEY", "{ passphrase_file = 'a' }"),
            ("MERIDIAN__ROOT_KEY__PASSPHRASE_FILE", "b"),
            ("MERIDIAN__PEER", "[{ region = 'us-east-1', node_id = 7, address = 'a:1' }]"),
        ])
        .unwrap();
        assert_eq!((config.node_id, config.bootstrap, config.peers.len()), (7, false, 1));
        assert_eq!((config.data_dir.as_path(), config.ops_listen.port()), (Path::new("/etc/Data 1"), 9));
        assert_eq!(config.log.filter, "info,openraft=warn");
        assert_matches!(config.root_key, RootKeyProvider::Passphrase { passphrase_file } if passphrase_file.ends_with("b"));
    }

    #[test]
    fn variables_of_kubernetes_and_empty_ones_set_nothing() {
        let others = [
            ("MERIDIAN_PORT", "tcp://10.96.0.7:8710"),
            ("MERIDIAN_SERVICE_HOST", "10.96.0.7"),
            ("MERIDIAN_API_PORT_8710_TCP", "tcp://10.96.0.8:8710"),
            ("MERIDIAN_REGION", "eu-west-1"),
            ("MERIDIAN__REGION", ""),
        ];
        assert!(Variables::of(&others).is_empty());
        assert!(Variables::is_name("MERIDIAN__REGION") && !Variables::is_name("MERIDIAN_PORT"));
    }

    #[test]
    fn a_mistake_names_its_variable() {
        for (name, value, key, message) in [
            ("MERIDIAN__LOG__FILTRE", "warn", "MERIDIAN__LOG__FILTRE", "unknown field `filtre`"),
            ("MERIDIAN__NODE_ID", "one", "MERIDIAN__NODE_ID", "expected u64"),
            ("MERIDIAN__RAFT__HEARTBEAT_MS", "1", "raft.heartbeat_ms (from MERIDIAN__RAFT__HEARTBEAT_MS)", "is 1"),
            ("MERIDIAN__ROOT_KEY__CREDENTIAL", "a", "root_key (from MERIDIAN__ROOT_KEY__CREDENTIAL)", "exactly one"),
            ("MERIDIAN__BACKUP", "{ recipients = ['a'] }", "backup.recipients[1] (from MERIDIAN__BACKUP)", "is not"),
        ] {
            let problems = parse(&[(name, value)]).unwrap_err();
            assert_matches!(&problems[..], [it] if it.key == key && it.message.contains(message), "{problems:?}");
        }
    }

    #[test]
    fn a_new_node_gets_the_value_of_a_variable_only_if_the_regions_share_it() {
        let variables = [
            ("MERIDIAN__ATTESTATION", "{}"),
            ("MERIDIAN__STS", "{}"),
            ("MERIDIAN__IDENTITY__LEASE", "5m"),
            ("MERIDIAN__AUDIT__EXPIRE", "true"),
        ];
        let settings = parse(&variables).unwrap().settings;
        let exported = settings.export().unwrap();
        assert!(
            exported.iter().all(|it| it.key != "audit.expire") && settings.local().any(|it| it.key == "audit.expire")
        );
        assert_eq!(exported.iter().find(|it| it.key == "identity.lease").unwrap().value.as_str(), Some("5m"));
    }
}
