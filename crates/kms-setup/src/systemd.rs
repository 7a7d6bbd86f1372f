//! Installing a node as a systemd service: the unit, where it has its data, and the commands.

/// The unit. `deploy/` has it for packages, too.
pub const UNIT: &str = include_str!("../../../deploy/meridian-node.service");
/// Name of its file.
pub(crate) const UNIT_NAME: &str = "meridian-node.service";
/// The unit and the timer that back up a Region every day, with their file names. An operator's machine runs them.
pub const BACKUP_UNITS: [(&str, &str); 2] = [
    ("meridian-backup@.service", include_str!("../../../deploy/meridian-backup@.service")),
    ("meridian-backup@.timer", include_str!("../../../deploy/meridian-backup@.timer")),
];
/// The directory that systemd makes for the service.
pub(crate) const DATA_DIR: &str = "/var/lib/meridian";

/// Installs a Region's directory on its machine. The service's user owns what the service reads, except for the root
/// key: systemd reads that and passes it on as a credential.
pub(crate) const INSTALL: &str = "\
# Without the Debian package, first:
useradd --system --home-dir /var/lib/meridian --shell /usr/sbin/nologin meridian
install -d -m 0750 -o root -g meridian /etc/meridian
install -m 0644 meridian-node.service /etc/systemd/system
systemctl daemon-reload
# With or without it:
install -m 0600 -o meridian -g meridian node.toml ca.pem node.pem node-key.pem principals.toml /etc/meridian
install -m 0600 -o root -g root root.key /etc/meridian
systemctl enable --now meridian-node
";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api_names::ApiNames;
    use crate::init::{self, BackupOptions, NewCluster, Place, Retention};
    use crate::node_directory::{DEFAULTS, NodeSettings};
    use kms_types::{AccountId, ClusterId, Partition, RegionName};
    use std::path::Path;

    /// Returns the values of a key of the unit.
    fn settings(key: &str) -> Vec<&'static str> {
        UNIT.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
    }

    fn setting(key: &str) -> &'static str {
        let values = settings(key);
        assert_eq!(values.len(), 1, "{key}: {values:?}");
        values[0]
    }

    /// Returns the command that installs a file, and the directory where that puts it.
    fn installed<'a>(steps: &'a str, file: &str) -> (&'a str, &'a str) {
        let commands = steps.lines().filter(|line| line.starts_with("install -m"));
        let mut found = commands.filter(|line| line.split(' ').any(|word| word == file));
        let command = found.next().unwrap_or_else(|| panic!("{file} is not installed"));
        assert_eq!(found.next(), None, "{file} is installed twice");
        (command, command.rsplit_once(' ').unwrap().1)
    }

    #[test]
    fn unit_and_files_fit_together() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("prod");
        let common = NodeSettings { systemd: true, ..DEFAULTS };
        let place = Place { region: RegionName::parse("us-east-1").unwrap(), host: "10.0.0.1".to_owned(), port: None };
        let cluster = NewCluster {
            out: out.clone(),
            cluster_id: ClusterId::parse("prod").unwrap(),
            partition: Partition::default(),
            account: AccountId::parse("111122223333").unwrap(),
            members: init::members(&[place], &[], &ApiNames::default(), &common).unwrap(),
            settings: common,
            backups: Some(BackupOptions::default()),
            retention: Retention::default(),
        };
        let steps = init::write(&cluster).unwrap().instructions.join("\n");
        let written = out.join("us-east-1");
        let text = std::fs::read_to_string(written.join("node.toml")).unwrap();
        let config: toml::Value = toml::from_str(&text).unwrap();
        let value = |table: &str, key: &str| config[table][key].as_str().unwrap().to_owned();

        // Everything that was written is installed, where the unit and node.toml look for it.
        let user = setting("User");
        for entry in std::fs::read_dir(&written).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let (command, place) = installed(&steps, &name);
            let (expected, owner) = match name.as_str() {
                UNIT_NAME => ("/etc/systemd/system", None),
                "recipient.pub" => ("/etc/meridian", None),
                "root.key" => ("/etc/meridian", Some("root")),
                _ => ("/etc/meridian", Some(user)),
            };
            assert_eq!(place, expected, "{name}");
            let owned = |owner| command.contains(&format!("install -m 0600 -o {owner} -g {owner} "));
            assert!(owner.is_none_or(owned), "{command}");
        }
        let (program, arguments) = setting("ExecStart").split_once(' ').unwrap();
        assert_eq!((program, arguments), ("/usr/bin/meridian", "node --config /etc/meridian/node.toml"));
        let mut named = vec![config["principals_file"].as_str().unwrap().to_owned()];
        named.extend(["ca", "cert", "key"].map(|key| value("tls", key)));
        named.extend(["cert", "key"].map(|key| value("api", key)));
        for file in named {
            assert!(Path::new(&file).is_relative() && written.join(&file).is_file(), "{file}");
        }
        // The only directory that ProtectSystem=strict leaves writable.
        assert_eq!(setting("ProtectSystem"), "strict");
        assert_eq!(config["data_dir"].as_str().unwrap(), format!("/var/lib/{}", setting("StateDirectory")));
        let (credential, source) = settings("LoadCredential")[0].split_once(':').unwrap();
        assert_eq!(config["root_key"].as_table().unwrap().len(), 1);
        assert_eq!((credential, source), (value("root_key", "credential").as_str(), "/etc/meridian/root.key"));
    }

    #[test]
    fn the_unit_reloads_with_a_program_that_the_package_requires() {
        assert_eq!(setting("ExecReload"), "/bin/kill -HUP $MAINPID");
        assert!(include_str!("../../../deploy/debian/build").contains("procps"), "it has /bin/kill");
    }

    #[test]
    fn the_manual_has_the_commands() {
        let manual = include_str!("../../../docs/install.md");
        for command in INSTALL.lines().filter(|line| !line.starts_with('#')) {
            assert!(manual.lines().any(|line| line == command), "{command}");
        }
    }
}
