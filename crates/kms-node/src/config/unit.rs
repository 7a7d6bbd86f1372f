//! The systemd unit of a node, as far as `--check` needs it: its user, its credentials and its sandbox.
//!
//! The files are read directly, so that a check also works where systemd does not run yet.

use super::environment::unit_directories;
use kms_files::text_file;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const NAME: &str = "meridian-node.service";
/// What the package's unit hands over for a credential whose file is missing.
pub(super) const NO_CREDENTIAL: &str = "missing";

/// The settings of the section `[Service]`, with those of the drop-ins.
#[derive(Clone, Debug, Default)]
pub struct ServiceUnit {
    /// Keys and values, in the order in which they apply.
    settings: Vec<(String, String)>,
}

/// What a check can know of a credential.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Credential {
    /// systemd reads this file.
    File(PathBuf),
    /// The unit provides it, and this process cannot read it.
    Withheld,
    /// The unit does not provide it.
    NotLoaded,
}

impl ServiceUnit {
    /// Returns the installed unit if it starts the node with this node.toml.
    pub(super) fn that_runs(config: &Path) -> Option<Self> {
        let directories = unit_directories();
        let main = directories.iter().find_map(|directory| text_file::read(&directory.join(NAME)).ok())?;
        // Drop-ins apply in the order of their names. For equal names, the first directory takes precedence.
        let entries = directories.iter().rev().flat_map(|it| std::fs::read_dir(it.join(format!("{NAME}.d"))));
        let drop_ins: BTreeMap<_, _> = entries.flatten().flatten().map(|it| (it.file_name(), it.path())).collect();
        let drop_ins = drop_ins.values().filter(|path| path.extension().is_some_and(|kind| kind == "conf"));
        let unit = Self::parse([main].into_iter().chain(drop_ins.flat_map(|path| text_file::read(path))));
        let config = config.canonicalize().ok()?;
        let is_config =
            |word: &str| word.starts_with('/') && Path::new(word).canonicalize().is_ok_and(|it| it == config);
        let is_its_own = unit.last("ExecStart")?.split([' ', '=', '"']).any(is_config);
        is_its_own.then_some(unit)
    }

    fn parse(files: impl IntoIterator<Item = String>) -> Self {
        let mut settings = Vec::new();
        for text in files {
            let mut is_service = false;
            for line in text.replace("\r\n", "\n").replace('\r', "\n").replace("\\\n", " ").lines() {
                let line = line.trim();
                if line.starts_with('[') {
                    is_service = line == "[Service]";
                } else if let Some((key, value)) = line.split_once('=').filter(|_| is_service) {
                    settings.push((key.trim().to_owned(), value.trim().to_owned()));
                }
            }
        }
        Self { settings }
    }

    fn last(&self, key: &str) -> Option<&str> {
        self.settings.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// Returns the credentials of `LoadCredential` or `SetCredential` by name, each with its value and whether it is
    /// encrypted. An empty setting ends the earlier ones.
    fn credentials(&self, key: &str) -> BTreeMap<&str, (&str, bool)> {
        let mut found = BTreeMap::new();
        for (name, value) in &self.settings {
            let Some(kind) = name.strip_prefix(key) else { continue };
            let (name, value) = value.split_once(':').unwrap_or((value, ""));
            if name.is_empty() {
                found.clear();
            } else {
                found.insert(name, (value, kind == "Encrypted"));
            }
        }
        found
    }

    /// Returns the user of the service, if its name and its own groups decide what it can read.
    #[must_use]
    pub fn user(&self) -> Option<(&str, &str)> {
        let user = self.last("User").filter(|user| !["", "root", "0"].contains(user))?;
        let group = self.last("Group").filter(|group| !group.is_empty()).unwrap_or(user);
        self.last("SupplementaryGroups").is_none().then_some((user, group))
    }

    pub(super) fn credential(&self, name: &str) -> Credential {
        let is_set = self.credentials("SetCredential").get(name).is_some_and(|(value, _)| *value != NO_CREDENTIAL);
        let loaded = self.credentials("LoadCredential");
        let Some((value, is_encrypted)) = loaded.get(name) else {
            // The files of a directory and imported credentials get names that the unit does not list.
            let has_directory = loaded.values().any(|(value, _)| Path::new(value).is_dir());
            let is_possible = is_set || has_directory || self.last("ImportCredential").is_some();
            return if is_possible { Credential::Withheld } else { Credential::NotLoaded };
        };
        let Some(path) = plain_path(value) else { return Credential::Withheld };
        match std::fs::File::open(path).map_err(|error| error.kind()) {
            Err(ErrorKind::NotFound) if !is_set => Credential::File(path.to_owned()),
            Ok(_) if !is_encrypted => Credential::File(path.to_owned()),
            Ok(_) | Err(_) => Credential::Withheld,
        }
    }

    /// Names the credentials for which systemd would refuse to start the service, whether or not node.toml uses them.
    #[must_use]
    pub fn mistakes(&self) -> Vec<String> {
        let defaults = self.credentials("SetCredential");
        let required = self.credentials("LoadCredential").into_iter().filter(|(name, _)| !defaults.contains_key(name));
        let missing =
            required.filter(|(_, (value, _))| plain_path(value).is_some_and(|it| it.try_exists().ok() == Some(false)));
        let mistake = |(name, (path, _)): (&str, (&str, bool))| {
            format!(
                "{NAME} loads the credential {name} from {path}, which is missing, so its next start fails; remove \
                 that line, or add `SetCredential={name}:{NO_CREDENTIAL}`"
            )
        };
        missing.map(mistake).collect()
    }

    /// Returns the setting that hides a file from the service.
    pub(super) fn hiding(&self, file: &Path) -> Option<&'static str> {
        let hidden = [("ProtectHome", &["/home", "/root", "/run/user"][..]), ("PrivateTmp", &["/tmp", "/var/tmp"][..])];
        let file = file.canonicalize().ok()?;
        let has_mounts = self.last("BindPaths").or(self.last("BindReadOnlyPaths")).is_some();
        let is_on = |key| self.last(key).is_some_and(|value| ["yes", "true", "on", "1", "tmpfs"].contains(&value));
        let found = hidden.into_iter().find(|(key, places)| is_on(key) && places.iter().any(|it| file.starts_with(it)));
        found.map(|(key, _)| key).filter(|_| !has_mounts)
    }
}

/// Returns the path in a setting, unless systemd expands it or searches for it.
fn plain_path(value: &str) -> Option<&Path> {
    (value.starts_with('/') && !value.contains('%')).then(|| Path::new(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGED: &str = include_str!("../../../../deploy/meridian-node.service");

    fn with(drop_in: &str) -> ServiceUnit {
        ServiceUnit::parse([PACKAGED.replace("/etc/meridian", "/nowhere"), format!("[Service]\r\n{drop_in}")])
    }

    #[test]
    fn the_packaged_unit_starts_without_a_file_of_the_root_key() {
        let unit = with("");
        assert_eq!((unit.mistakes(), unit.user()), (Vec::new(), Some(("meridian", "meridian"))));
        assert_eq!(unit.credential("root.key"), Credential::File("/nowhere/root.key".into()));
        assert_eq!(unit.credential("root-2.key"), Credential::NotLoaded);
    }

    #[test]
    fn a_missing_credential_without_a_default_is_a_mistake() {
        for drop_in in [
            "LoadCredential=old:/nowhere/old",
            "LoadCredentialEncrypted = old:/nowhere/old",
            "Nice=1\rLoadCredential=old:/nowhere/old\r",
        ] {
            let mistakes = with(drop_in).mistakes();
            assert!(mistakes.len() == 1 && mistakes[0].contains("/nowhere/old"), "{mistakes:?}");
        }
        assert_eq!(with("SetCredential=").mistakes().len(), 2);
        for drop_in in ["SetCredential=\nLoadCredential=", "#LoadCredential=old:/nowhere/old", "LoadCredential=old"] {
            assert_eq!(with(drop_in).mistakes(), [""; 0], "{drop_in}");
        }
    }

    #[test]
    fn an_encrypted_credential_is_withheld_and_a_temporary_file_is_hidden() {
        let file = tempfile::NamedTempFile::new_in("/tmp").unwrap();
        let unit = with(&format!("LoadCredentialEncrypted=root.key:{}", file.path().display()));
        assert_eq!(unit.credential("root.key"), Credential::Withheld);
        assert_eq!(unit.hiding(file.path()), Some("PrivateTmp"));
        assert_eq!(with("PrivateTmp=no").hiding(file.path()), None);
    }
}
