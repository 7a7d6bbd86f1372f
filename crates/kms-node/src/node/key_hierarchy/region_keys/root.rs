//! Which of the configured root keys opens the store, and the change from one to the other.
//!
//! ```text
//! prepare   write every Region KEK once more, under the new root key
//! commit    one write to the store: the new check value and salt
//! settle    overwrite the former files, and rename the new ones
//! ```
//! Before the commit the previous key alone opens the store, and after it the new one alone. A start settles.

use super::{KEK_PREFIX, KekFiles, ownership, row_of, summary};
use crate::config::{NodeConfig, RootKeyError, RootKeyProvider};
use crate::error::NodeError;
use kms_crypto::{Entropy, KekEpoch, RegionKek, RootKey};
use kms_service::Keks;
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix};

/// Check value of the root key.
pub(super) const CHECK_KEY: &[u8] = b"hierarchy/check";
/// Salt of a passphrase.
const SALT_KEY: &[u8] = b"hierarchy/salt";
/// The newest epoch that a previous root key has wrapped, big endian.
const EXPOSED_KEY: &[u8] = b"hierarchy/exposed";

/// A root key, and the salt with which it was derived.
#[derive(Debug)]
pub(in crate::node) struct Root {
    pub(in crate::node) key: RootKey,
    pub(super) salt: Option<[u8; 16]>,
    /// Whether it is that of `[previous_root_key]`.
    pub(in crate::node) is_previous: bool,
}

impl Root {
    /// Adds the rows that make this key the store's.
    pub(super) fn record(&self, config: &NodeConfig, batch: &mut WriteBatch) {
        batch.put(CHECK_KEY, self.check_value(config));
        match self.salt {
            Some(salt) => batch.put(SALT_KEY, salt),
            None => batch.remove(SALT_KEY),
        };
    }

    fn check_value(&self, config: &NodeConfig) -> [u8; 16] {
        self.key.check_value(&format!("{}/{}", config.cluster_id, config.region))
    }
}

/// Loads a provider's key for data with this salt; `None` if the data belongs to another kind of provider.
pub(super) fn load(provider: &RootKeyProvider, salt: Option<[u8; 16]>) -> Result<Option<Root>, RootKeyError> {
    Ok(provider.load(salt.as_ref())?.map(|key| Root { key, salt, is_previous: false }))
}

/// Returns the first configured root key that `accept` takes, with its result. A provider that fails is an error only if
/// the other one is not accepted, so that a mistake in the new key cannot keep a Region down.
pub(super) fn first<T>(
    config: &NodeConfig,
    load: impl Fn(&RootKeyProvider) -> Result<Option<Root>, RootKeyError>,
    mut accept: impl FnMut(&Root) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<Option<(Root, T)>> {
    let mut failure = None;
    for (place, provider) in [&config.root_key].into_iter().chain(&config.previous_root_key).enumerate() {
        match load(provider) {
            Ok(Some(root)) => {
                if let Some(accepted) = accept(&root)? {
                    return Ok(Some((Root { is_previous: place > 0, ..root }, accepted)));
                }
            }
            Ok(None) => {}
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(None), |error| Err(error.into()))
}

/// Returns whether the store has a root key yet.
pub(super) fn is_recorded(store: &dyn Store) -> anyhow::Result<bool> {
    Ok(store.get(Keyspace::Node, CHECK_KEY)?.is_some())
}

/// Returns the salt of the store's passphrase, if it has one.
pub(super) fn salt(store: &dyn Store) -> anyhow::Result<Option<[u8; 16]>> {
    let stored = store.get(Keyspace::Node, SALT_KEY)?.map(<[u8; 16]>::try_from).transpose();
    Ok(stored.map_err(|_invalid| NodeError::damaged("the stored salt is damaged"))?)
}

/// Loads the configured root key that opens the store. The node does not keep it, so each use reads it again.
///
/// # Errors
/// Explains why none does.
pub(in crate::node) fn in_force(config: &NodeConfig, store: &dyn Store) -> anyhow::Result<Root> {
    let (salt, check) = (salt(store)?, store.get(Keyspace::Node, CHECK_KEY)?.unwrap_or_default());
    let mut wrapped = KekFiles::peek(&config.data_dir)?;
    for row in scan_prefix(store, Keyspace::Node, KEK_PREFIX) {
        wrapped.push(row?.1);
    }
    find(config, salt, &wrapped, |root| check == root.check_value(config))
}

/// Returns the configured root key that `fits` data with this salt and these wrapped KEKs, or explains why none does.
pub(super) fn find(
    config: &NodeConfig,
    salt: Option<[u8; 16]>,
    wrapped_keks: &[Vec<u8>],
    fits: impl Fn(&Root) -> bool,
) -> anyhow::Result<Root> {
    let mut mismatch = None;
    let accept = |root: &Root| {
        let fits = fits(root);
        if !fits {
            mismatch
                .get_or_insert_with(|| ownership::explain_mismatch(config, &root.key, wrapped_keks, salt.is_some()));
        }
        Ok(fits.then_some(()))
    };
    // An interrupted first start of version 0.1 may have left a salt in a store that a file opens.
    let found = first(config, |provider| load(provider, salt.filter(|_| provider.needs_salt())), accept)?;
    Ok(found.ok_or_else(|| mismatch.unwrap_or_else(|| ownership::provider_changed(config)))?.0)
}

/// Loads the key of `[root_key]` for data that it does not wrap yet. A passphrase gets a new salt.
pub(in crate::node) fn draw(config: &NodeConfig, entropy: &dyn Entropy) -> anyhow::Result<Root> {
    let mut salt = [0; 16];
    entropy.fill(&mut salt)?;
    let root = load(&config.root_key, config.root_key.needs_salt().then_some(salt))?;
    root.ok_or_else(|| anyhow::anyhow!("{} gives no root key", config.root_key.describe()))
}

/// The Region's KEKs and where they are stored.
#[derive(Clone, Copy)]
pub(in crate::node) struct Hierarchy<'a> {
    pub(in crate::node) config: &'a NodeConfig,
    pub(in crate::node) store: &'a dyn Store,
    pub(in crate::node) files: &'a KekFiles,
    pub(in crate::node) keks: &'a Keks,
}

impl Hierarchy<'_> {
    /// Makes `new` the store's root key. The caller keeps epochs from beginning and ending meanwhile.
    pub(in crate::node) fn change(self, new: &Root, entropy: &dyn Entropy) -> anyhow::Result<()> {
        self.prepare(new, entropy)?;
        self.commit(new)?;
        self.settle(new)
    }

    /// Removes what an interrupted change has left. `root` is the key in force.
    pub(in crate::node) fn settle(self, root: &Root) -> anyhow::Result<()> {
        summary::write(self.config, root.salt);
        Ok(self.files.settle(|wrapped| RegionKek::unwrap(wrapped, &root.key, &self.config.region).is_ok())?)
    }

    fn prepare(self, new: &Root, entropy: &dyn Entropy) -> anyhow::Result<()> {
        for (epoch, kek) in self.keks {
            self.files.write_next(*epoch, &kek.wrap(&new.key, &self.config.region, entropy)?)?;
        }
        Ok(())
    }

    fn commit(self, new: &Root) -> anyhow::Result<()> {
        let mut batch = WriteBatch::new();
        new.record(self.config, &mut batch);
        for epoch in self.keks.keys() {
            batch.remove(row_of(KEK_PREFIX, *epoch));
        }
        if let Some(newest) = self.keks.keys().next_back() {
            batch.put(EXPOSED_KEY, newest.0.to_be_bytes());
        }
        Ok(self.store.write_durably(Keyspace::Node, batch)?)
    }
}

/// Returns whether a previous root key has wrapped the newest epoch. With an older copy of that epoch's file, it would
/// open everything that is stored under it from now on.
pub(in crate::node) fn is_exposed(store: &dyn Store, newest: KekEpoch) -> anyhow::Result<bool> {
    Ok(store.get(Keyspace::Node, EXPOSED_KEY)?.is_some_and(|epoch| epoch == newest.0.to_be_bytes()))
}

#[cfg(test)]
mod tests {
    use super::super::{RootKeyCheck, check_root_key, open, test_config};
    use super::*;
    use crate::config::create_root_key;
    use crate::entropy::SystemEntropy;
    use kms_store::MemoryStore;

    #[test]
    fn after_a_crash_at_any_step_exactly_one_key_opens_the_store() {
        for steps in 0..=4 {
            let directory = tempfile::tempdir().unwrap();
            let at = directory.path();
            ["old.key", "new.key"].iter().for_each(|name| create_root_key(&at.join(name)).unwrap());
            let (old, new) = (test_config(at, "prod", 1, "old.key"), test_config(at, "prod", 1, "new.key"));
            let both = NodeConfig { previous_root_key: Some(old.root_key.clone()), ..new.clone() };
            let store = MemoryStore::default();
            let keys = open(&old, &store, &SystemEntropy).unwrap();
            let hierarchy = Hierarchy { config: &both, store: &store, files: &keys.files, keks: &keys.keks };
            let root = draw(&both, &SystemEntropy).unwrap();
            let overwrite = || Ok(std::fs::write(at.join("region-keks/0000000001.kek"), [0; 40])?);
            let all: [&dyn Fn() -> anyhow::Result<()>; 4] =
                [&|| hierarchy.prepare(&root, &SystemEntropy), &|| hierarchy.commit(&root), &overwrite, &|| {
                    hierarchy.settle(&root)
                }];
            all[..steps].iter().for_each(|step| step().unwrap());

            let is_committed = steps >= 2;
            assert_eq!(check_root_key(&both).unwrap(), RootKeyCheck::Fits, "{steps}");
            assert_eq!(in_force(&both, &store).unwrap().is_previous, !is_committed, "{steps}");
            assert_eq!(is_exposed(&store, KekEpoch(1)).unwrap(), is_committed, "{steps}");
            let (working, other) = if is_committed { (&new, &old) } else { (&old, &new) };
            open(other, &store, &SystemEntropy).unwrap_err();
            assert_eq!(open(working, &store, &SystemEntropy).unwrap().sealing.public(), keys.sealing.public());
            let other = draw(other, &SystemEntropy).unwrap().key;
            let files = KekFiles::peek(at).unwrap();
            assert!(files.len() == 1 && RegionKek::unwrap(&files[0], &other, &old.region).is_err(), "{steps}");
        }
    }

    #[test]
    fn a_new_key_that_cannot_be_read_leaves_the_previous_one_in_force() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        create_root_key(&at.join("old.key")).unwrap();
        let (old, missing) = (test_config(at, "prod", 1, "old.key"), test_config(at, "prod", 1, "missing.key"));
        let store = MemoryStore::default();
        open(&old, &store, &SystemEntropy).unwrap();
        assert!(in_force(&missing, &store).unwrap_err().to_string().contains("missing.key"));
        let both = NodeConfig { previous_root_key: Some(old.root_key), ..missing };
        assert!(in_force(&both, &store).unwrap().is_previous);
    }
}
