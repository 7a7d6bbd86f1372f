//! `[root_key]`: where the root key comes from.

use super::Checker;
use crate::config::environment::credentials_directory;
use serde::Deserialize;
use std::path::PathBuf;

/// Exactly one of the three is needed.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawRootKey {
    pub(super) file: Option<String>,
    pub(super) credential: Option<String>,
    pub(super) passphrase_file: Option<String>,
}

/// Where the root key comes from.
#[derive(Clone, Debug)]
pub enum RootKeyProvider {
    /// A file that holds the key itself, as 64 hexadecimal digits.
    File(PathBuf),
    /// A passphrase, stretched with Argon2id.
    Passphrase {
        /// File whose first line is the passphrase.
        passphrase_file: PathBuf,
    },
}

impl Checker {
    pub(super) fn root_key(&mut self, raw: Option<RawRootKey>) -> Option<RootKeyProvider> {
        let raw = self.required("root_key", raw)?;
        match (raw.file, raw.credential, raw.passphrase_file) {
            (Some(file), None, None) => self.path("root_key.file", Some(file)).map(RootKeyProvider::File),
            (None, Some(name), None) => self.credential("root_key.credential", &name).map(RootKeyProvider::File),
            (None, None, Some(file)) => {
                let passphrase_file = self.path("root_key.passphrase_file", Some(file))?;
                Some(RootKeyProvider::Passphrase { passphrase_file })
            }
            _ => {
                self.problem("root_key", "needs exactly one of `file`, `credential` and `passphrase_file`");
                None
            }
        }
    }

    /// Returns the path of a systemd credential of this process.
    fn credential(&mut self, key: &str, name: &str) -> Option<PathBuf> {
        if name.is_empty() || name.starts_with('.') || name.contains('/') {
            self.problem(key, "must be the name of a credential, as in LoadCredential=");
            return None;
        }
        let Some(directory) = credentials_directory() else {
            self.problem(
                key,
                "systemd gives this process no credentials; outside of the service, set CREDENTIALS_DIRECTORY to the \
                 absolute path of the directory that has the file",
            );
            return None;
        };
        Some(directory.join(name))
    }
}
