//! A copy of the store's owner and of its passphrase's salt in a plain file, for `meridian node --check`. The check
//! cannot open the store, because a running node has locked it. A start never reads the copy, and neither is a secret.

use super::{KekFiles, ownership, root};
use crate::config::{NodeConfig, RootKeyProvider};
use anyhow::Context as _;
use hex::FromHex as _;
use kms_control::StoreOwner;
use kms_crypto::RegionKek;
use kms_files::{files, text_file};
use kms_types::{ClusterId, RegionName};
use serde::{Deserialize, Serialize};

const FILE: &str = "store.toml";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Summary {
    cluster_id: String,
    region: String,
    node_id: u64,
    /// In hexadecimal; absent for a root key from a file.
    passphrase_salt: Option<String>,
}

/// The result of a comparison that has found no mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RootKeyCheck {
    /// The root key opens the data, or there is none yet.
    Fits,
    /// Only an earlier version has opened the store, so a passphrase cannot be compared.
    SaltUnknown,
}

/// Writes the copy for a store that has just been opened. A full disk must not stop the start.
pub(super) fn write(config: &NodeConfig, salt: Option<[u8; 16]>) {
    let (cluster_id, region) = (config.cluster_id.to_string(), config.region.to_string());
    let summary = Summary { cluster_id, region, node_id: config.node_id, passphrase_salt: salt.map(hex::encode) };
    if read(config).as_ref() == Some(&summary) {
        return;
    }
    let text = toml::to_string(&summary).unwrap_or_default();
    let text = format!("# For `meridian node --check`. Each start writes this file.\n{text}");
    if let Err(error) = files::replace(&config.data_dir.join(FILE), text.as_bytes(), 0o600) {
        tracing::warn!(%error, "{FILE} cannot be written; `meridian node --check` needs it to compare a passphrase");
    }
}

fn read(config: &NodeConfig) -> Option<Summary> {
    text_file::from_toml(&text_file::read(&config.data_dir.join(FILE)).ok()?).ok()
}

/// Compares the configuration with the store's owner, and the root key with the wrapped Region KEKs.
///
/// # Errors
/// The error with which a start would end.
pub(crate) fn check_root_key(config: &NodeConfig) -> anyhow::Result<RootKeyCheck> {
    let wrapped = KekFiles::peek(&config.data_dir)
        .with_context(|| format!("the Region KEKs in {} cannot be read", config.data_dir.display()))?;
    if wrapped.is_empty() {
        return Ok(RootKeyCheck::Fits);
    }
    let summary = read(config);
    if let Some(Summary { cluster_id, region, node_id, .. }) = &summary {
        let (cluster_id, region) = (ClusterId::parse(cluster_id)?, RegionName::parse(region)?);
        ownership::compare(config, &StoreOwner { cluster_id, region, node_id: *node_id })?;
    }
    let salt = summary.map(|summary| summary.passphrase_salt);
    let needs_salt = config.previous_root_key.iter().chain([&config.root_key]).any(RootKeyProvider::needs_salt);
    if needs_salt && salt.is_none() {
        return Ok(RootKeyCheck::SaltUnknown);
    }
    let salt = salt.flatten().map(<[u8; 16]>::from_hex).transpose().context("store.toml in data_dir is damaged")?;
    let opens = |root: &root::Root| wrapped.iter().any(|kek| RegionKek::unwrap(kek, &root.key, &config.region).is_ok());
    root::find(config, salt, &wrapped, opens).map(|_| RootKeyCheck::Fits)
}
