//! The node's own keys at start: root key from its provider, Region KEKs from their files, sealing and signing key from
//! the store, made on the first start. `kek_rotation.rs` begins new epochs.

mod kek_files;
mod keks;
mod ownership;
pub(in crate::node) mod root;
mod summary;

pub(crate) use kek_files::KekFiles;
pub(in crate::node) use kek_files::directory;
#[cfg(test)]
pub(in crate::node) use ownership::tests::config as test_config;
pub(crate) use summary::{RootKeyCheck, check_root_key};

use crate::config::NodeConfig;
use crate::error::NodeError;
use kms_crypto::{
    CryptoError, Entropy, KekEpoch, KeptFor, KeptKeys, RegionKek, RootKey, SealingKey, SigningKey, kept_salt,
};
use kms_service::Keks;
use kms_store::{Keyspace, Store, WriteBatch};
use kms_types::Timestamp;
use root::Root;
use std::sync::Arc;

/// The wrapped sealing key.
const SEALING_KEY: &[u8] = b"hierarchy/sealing";
/// The wrapped signing key.
const SIGNING_KEY: &[u8] = b"hierarchy/signing";
/// Prefix of wrapped Region KEKs in the store, where the first versions kept them; the epoch follows, big endian.
const KEK_PREFIX: &[u8] = b"hierarchy/kek/";
/// Prefix of the times, in milliseconds, at which epochs began; the epoch follows, big endian.
const BEGAN_PREFIX: &[u8] = b"hierarchy/kek-began/";

#[derive(Debug)]
pub(crate) struct RegionKeys {
    /// Region KEKs by epoch.
    pub keks: Keks,
    /// The Region's HPKE private key.
    pub sealing: SealingKey,
    /// What the Region signs with.
    pub signing: Arc<SigningKey>,
    /// Where the wrapped KEKs are.
    pub files: KekFiles,
}

/// Opens the keys of a store, or makes them in an empty store.
///
/// # Errors
/// Fails when the root key cannot be had, is another store's, or the stored keys do not open.
pub(crate) fn open(config: &NodeConfig, store: &dyn Store, entropy: &dyn Entropy) -> anyhow::Result<RegionKeys> {
    ownership::check_owner(config, store)?;
    let keys = if root::is_recorded(store)? {
        load(config, store, &root::in_force(config, store)?.key, entropy)
    } else {
        create(config, store, entropy)
    }?;
    summary::write(config, root::salt(store)?);
    Ok(keys)
}

/// Returns when an epoch began; `None` for one without a recorded time.
///
/// # Errors
/// Fails when the store does.
pub(crate) fn began_at(store: &dyn Store, epoch: KekEpoch) -> anyhow::Result<Option<Timestamp>> {
    let Some(stored) = store.get(Keyspace::Node, &row_of(BEGAN_PREFIX, epoch))? else { return Ok(None) };
    let millis: [u8; 8] =
        stored.try_into().map_err(|_invalid| NodeError::damaged("the time at which a Region KEK began is damaged"))?;
    Ok(Some(Timestamp::from_millis(u64::from_be_bytes(millis))))
}

/// Records when an epoch began; durable afterwards.
///
/// # Errors
/// Fails when the store does.
pub(crate) fn note_beginning(store: &dyn Store, epoch: KekEpoch, at: Timestamp) -> anyhow::Result<()> {
    Ok(store.put_durably(Keyspace::Node, &row_of(BEGAN_PREFIX, epoch), &at.millis().to_be_bytes())?)
}

/// Wraps the Region's own keys in the store under the newest KEK; durable afterwards.
///
/// # Errors
/// Fails when the store does, or a key does not open.
pub(crate) fn rewrap_own_keys(
    config: &NodeConfig,
    store: &dyn Store,
    keks: &Keks,
    entropy: &dyn Entropy,
) -> anyhow::Result<()> {
    let (newest, kek) = keks.last_key_value().ok_or_else(|| anyhow::anyhow!("there is no Region KEK"))?;
    let mut batch = WriteBatch::new();
    let wrapped = stored_sealing_key(store)?;
    if SealingKey::wrapped_epoch(&wrapped)? != *newest {
        let sealing = open_sealing_key(config, keks, &wrapped)?;
        batch.put(SEALING_KEY, sealing.wrap(kek, &config.region, entropy)?);
    }
    if let Some(wrapped) = store.get(Keyspace::Node, SIGNING_KEY)?
        && SigningKey::wrapped_epoch(&wrapped)? != *newest
    {
        let signing = open_signing_key(config, keks, &wrapped)?;
        batch.put(SIGNING_KEY, signing.wrap(kek, &config.region, entropy)?);
    }
    Ok(store.write_durably(Keyspace::Node, batch)?)
}

/// Replaces the Region's own keys in the store; durable afterwards.
///
/// # Errors
/// Fails when the store does.
pub(crate) fn replace_own_keys(
    config: &NodeConfig,
    store: &dyn Store,
    keks: &Keks,
    keys: &KeptKeys,
    entropy: &dyn Entropy,
) -> anyhow::Result<()> {
    let (_, kek) = keks.last_key_value().ok_or_else(|| anyhow::anyhow!("there is no Region KEK"))?;
    let mut batch = WriteBatch::new();
    batch.put(SEALING_KEY, keys.sealing.wrap(kek, &config.region, entropy)?);
    if let Some(signing) = &keys.signing {
        batch.put(SIGNING_KEY, signing.wrap(kek, &config.region, entropy)?);
    }
    Ok(store.write_durably(Keyspace::Node, batch)?)
}

/// Opens the keys that the control log keeps for this Region; `None` when they were kept under none of the configured
/// root keys.
///
/// # Errors
/// Fails when the root key cannot be read, or the bytes are no kept keys.
pub(crate) fn open_kept_keys(config: &NodeConfig, kept: &[u8]) -> anyhow::Result<Option<KeptKeys>> {
    let salt = kept_salt(kept)?;
    let open = |root: &Root| match KeptKeys::open(kept, &root.key, kept_for(config)) {
        Ok(keys) => Ok(Some(keys)),
        Err(CryptoError::Refused) => Ok(None),
        Err(error) => Err(error.into()),
    };
    Ok(root::first(config, |provider| root::load(provider, salt), open)?.map(|(_, keys)| keys))
}

/// Wraps this Region's own keys for the control log, unless `present` is these keys under today's root key.
///
/// # Errors
/// Fails when the root key cannot be read, or the store fails.
pub(crate) fn keep_keys(
    config: &NodeConfig,
    store: &dyn Store,
    keks: &Keks,
    present: &[u8],
    entropy: &dyn Entropy,
) -> anyhow::Result<Option<Vec<u8>>> {
    let Root { key: root, salt, .. } = root::in_force(config, store)?;
    let sealing = open_sealing_key(config, keks, &stored_sealing_key(store)?)?;
    let signing = store.get(Keyspace::Node, SIGNING_KEY)?;
    let signing = signing.ok_or_else(|| NodeError::damaged("the store has no signing key"))?;
    let signing = open_signing_key(config, keks, &signing)?;
    let are_these = |kept: KeptKeys| {
        kept.sealing.public() == sealing.public() && kept.signing.is_some_and(|key| key.public() == signing.public())
    };
    if kept_salt(present) == Ok(salt) && KeptKeys::open(present, &root, kept_for(config)).is_ok_and(are_these) {
        return Ok(None);
    }
    Ok(Some(KeptKeys::wrap(&sealing, &signing, &root, salt.as_ref(), kept_for(config), entropy)?))
}

fn kept_for(config: &NodeConfig) -> KeptFor<'_> {
    KeptFor { cluster_id: &config.cluster_id, region: &config.region }
}

/// Destroys the wrapped KEK of an epoch that wraps nothing any more.
///
/// # Errors
/// Fails when the disk does.
pub(crate) fn destroy(store: &dyn Store, files: &KekFiles, epoch: KekEpoch) -> anyhow::Result<()> {
    files.destroy(epoch)?;
    let mut batch = WriteBatch::new();
    batch.remove(row_of(KEK_PREFIX, epoch));
    batch.remove(row_of(BEGAN_PREFIX, epoch));
    Ok(store.write_durably(Keyspace::Node, batch)?)
}

fn row_of(prefix: &[u8], epoch: KekEpoch) -> Vec<u8> {
    [prefix, &epoch.0.to_be_bytes()].concat()
}

fn load(config: &NodeConfig, store: &dyn Store, root: &RootKey, entropy: &dyn Entropy) -> anyhow::Result<RegionKeys> {
    let files = KekFiles::open(&config.data_dir)?;
    files.settle(|wrapped| RegionKek::unwrap(wrapped, root, &config.region).is_ok())?;
    let keks = keks::open(store, &files, root, &config.region)?;
    let sealing = open_sealing_key(config, &keks, &stored_sealing_key(store)?)?;
    let signing = match store.get(Keyspace::Node, SIGNING_KEY)? {
        Some(wrapped) => open_signing_key(config, &keks, &wrapped)?,
        None => add_signing_key(config, store, &keks, entropy)?,
    };
    Ok(RegionKeys { keks, sealing, signing: Arc::new(signing), files })
}

fn open_signing_key(config: &NodeConfig, keks: &Keks, wrapped: &[u8]) -> anyhow::Result<SigningKey> {
    let kek = kek_of(config, keks, SigningKey::wrapped_epoch(wrapped)?)?;
    Ok(SigningKey::unwrap(wrapped, kek, &config.region).map_err(|error| damaged_key("signing", &error))?)
}

fn damaged_key(which: &str, error: &CryptoError) -> NodeError {
    NodeError::damaged(format!("the Region's {which} key in the store is damaged: {error}"))
}

/// Draws the signing key of a store from before Regions signed anything.
fn add_signing_key(
    config: &NodeConfig,
    store: &dyn Store,
    keks: &Keks,
    entropy: &dyn Entropy,
) -> anyhow::Result<SigningKey> {
    let (_, kek) = keks.last_key_value().ok_or_else(|| anyhow::anyhow!("the store has no Region KEK"))?;
    let signing = SigningKey::generate(entropy)?;
    store.put_durably(Keyspace::Node, SIGNING_KEY, &signing.wrap(kek, &config.region, entropy)?)?;
    Ok(signing)
}

fn stored_sealing_key(store: &dyn Store) -> anyhow::Result<Vec<u8>> {
    let stored = store.get(Keyspace::Node, SEALING_KEY)?;
    Ok(stored.ok_or_else(|| NodeError::damaged("the store has no sealing key"))?)
}

fn open_sealing_key(config: &NodeConfig, keks: &Keks, wrapped: &[u8]) -> anyhow::Result<SealingKey> {
    let kek = kek_of(config, keks, SealingKey::wrapped_epoch(wrapped)?)?;
    Ok(SealingKey::unwrap(wrapped, kek, &config.region).map_err(|error| damaged_key("sealing", &error))?)
}

fn kek_of<'a>(config: &NodeConfig, keks: &'a Keks, epoch: KekEpoch) -> anyhow::Result<&'a RegionKek> {
    let found = keks.get(&epoch).map(AsRef::as_ref);
    Ok(found.ok_or_else(|| {
        let directory = directory(&config.data_dir);
        NodeError::damaged(format!("the Region KEK of epoch {epoch} is missing in {}", directory.display()))
    })?)
}

fn create(config: &NodeConfig, store: &dyn Store, entropy: &dyn Entropy) -> anyhow::Result<RegionKeys> {
    let root = root::draw(config, entropy)?;
    let epoch = KekEpoch(1);
    let kek = RegionKek::generate(epoch, entropy)?;
    let sealing = SealingKey::generate(entropy)?;
    let signing = SigningKey::generate(entropy)?;
    // First: a store that has its check value has its KEK. What a crash in between leaves is written over.
    let files = KekFiles::open(&config.data_dir)?;
    files.write(epoch, &kek.wrap(&root.key, &config.region, entropy)?)?;
    let mut batch = WriteBatch::new();
    batch.put(SEALING_KEY, sealing.wrap(&kek, &config.region, entropy)?);
    batch.put(SIGNING_KEY, signing.wrap(&kek, &config.region, entropy)?);
    root.record(config, &mut batch);
    store.write_durably(Keyspace::Node, batch)?;
    Ok(RegionKeys { keks: Keks::from([(epoch, Arc::new(kek))]), sealing, signing: Arc::new(signing), files })
}
