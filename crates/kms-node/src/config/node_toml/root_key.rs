//! `[root_key]` and `[previous_root_key]`: where a root key comes from.

use super::Checker;
use crate::config::environment::credentials_directory;
use crate::config::unit::Credential;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// Exactly one source is needed.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawRootKey {
    pub(super) file: Option<String>,
    pub(super) credential: Option<String>,
    pub(super) passphrase_file: Option<String>,
    pub(super) pkcs11_module: Option<String>,
    pub(super) pkcs11_token: Option<String>,
    pub(super) pkcs11_key: Option<String>,
    pub(super) pkcs11_pin_file: Option<String>,
}

/// Where the root key comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RootKeyProvider {
    /// A file that holds the key itself, as 64 hexadecimal digits.
    File(PathBuf),
    /// A passphrase, stretched with Argon2id.
    Passphrase {
        /// File whose first line is the passphrase.
        passphrase_file: PathBuf,
    },
    /// A key that stays in a PKCS #11 token.
    Token(TokenKey),
    /// Only in a check: a credential that systemd gives to the service, and that this process cannot read.
    Withheld,
    /// Only in a restore test: a key that ends with this process.
    Memory(MemoryKey),
}

/// A root key that is stored nowhere. Data that it wraps is unreadable once the process has ended.
#[derive(Clone, Debug)]
pub struct MemoryKey(pub(crate) std::sync::Arc<kms_crypto::RootKey>);

impl PartialEq for MemoryKey {
    fn eq(&self, other: &Self) -> bool {
        std::sync::Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for MemoryKey {}

/// A secret key in a PKCS #11 token, from which the token derives the root key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenKey {
    /// The vendor's shared library.
    pub module: PathBuf,
    /// Label of the token.
    pub token: String,
    /// Label of the key.
    pub key: String,
    /// File whose first line is the user's PIN.
    pub pin_file: PathBuf,
    /// File that lists the versions of the PIN's file which a token has refused.
    pub refusals: PathBuf,
}

impl Checker {
    /// Checks the section with this name.
    pub(super) fn root_key(
        &mut self,
        section: &str,
        raw: RawRootKey,
        data_dir: Option<&Path>,
    ) -> Option<RootKeyProvider> {
        let key = |name: &str| format!("{section}.{name}");
        let has_token = [&raw.pkcs11_module, &raw.pkcs11_token, &raw.pkcs11_key, &raw.pkcs11_pin_file]
            .into_iter()
            .any(Option::is_some);
        match (raw.file, raw.credential, raw.passphrase_file, has_token) {
            (Some(file), None, None, false) => self.visible_path(&key("file"), Some(file)).map(RootKeyProvider::File),
            (None, Some(name), None, false) => self.credential(&key("credential"), &name),
            (None, None, Some(file), false) => {
                let passphrase_file = self.visible_path(&key("passphrase_file"), Some(file))?;
                Some(RootKeyProvider::Passphrase { passphrase_file })
            }
            (None, None, None, true) => {
                let module = self.visible_path(&key("pkcs11_module"), raw.pkcs11_module);
                let token = self.required(&key("pkcs11_token"), raw.pkcs11_token);
                let label = self.required(&key("pkcs11_key"), raw.pkcs11_key);
                let pin_file = self.visible_path(&key("pkcs11_pin_file"), raw.pkcs11_pin_file);
                let refusals = data_dir?.join("refused-pins");
                let key = TokenKey { module: module?, token: token?, key: label?, pin_file: pin_file?, refusals };
                Some(RootKeyProvider::Token(key))
            }
            _ => {
                self.problem(
                    section,
                    "needs exactly one of `file`, `credential`, `passphrase_file` and the `pkcs11_` keys",
                );
                None
            }
        }
    }

    /// Returns the path of a file that the sandbox of the node's unit does not hide.
    fn visible_path(&mut self, key: &str, value: Option<String>) -> Option<PathBuf> {
        let path = self.path(key, value)?;
        if let Some(setting) = self.unit.as_ref().and_then(|unit| unit.hiding(&path)) {
            self.problem(key, format!("{setting}= of the systemd unit hides {} from the node", path.display()));
        }
        Some(path)
    }

    /// Finds a systemd credential of this process, or for a check the one that the next start of the unit gets.
    fn credential(&mut self, key: &str, name: &str) -> Option<RootKeyProvider> {
        if name.is_empty() || name.starts_with('.') || name.contains('/') {
            self.problem(key, "must be the name of a credential, as in LoadCredential=");
            return None;
        }
        let is_given = || credentials_directory().is_some_and(|it| std::fs::File::open(it.join(name)).is_ok());
        match self.unit.as_ref().map(|unit| unit.credential(name)) {
            Some(Credential::File(path)) => return Some(RootKeyProvider::File(path)),
            Some(Credential::Withheld) if !is_given() => return Some(RootKeyProvider::Withheld),
            Some(Credential::NotLoaded) => {
                self.problem(key, format!("the systemd unit has no line `LoadCredential={name}:FILE`"));
                return None;
            }
            Some(Credential::Withheld) | None => {}
        }
        let Some(directory) = credentials_directory() else {
            self.problem(
                key,
                "systemd gives this process no credentials; outside of the service, set CREDENTIALS_DIRECTORY to the \
                 absolute path of the directory that has the file",
            );
            return None;
        };
        Some(RootKeyProvider::File(directory.join(name)))
    }
}
