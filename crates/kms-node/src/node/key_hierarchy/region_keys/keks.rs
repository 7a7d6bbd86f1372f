//! Opens the Region KEKs at start, and finishes the destruction of one that a crash interrupted.

use super::kek_files::KekFiles;
use super::{KEK_PREFIX, SEALING_KEY, SIGNING_KEY};
use crate::error::NodeError;
use anyhow::Context as _;
use kms_core::regional::RegionalChange;
use kms_crypto::{KekEpoch, KeyMaterial, RegionKek, RootKey, SealingKey, SigningKey};
use kms_proto::regional_codec::{MATERIAL_PREFIX, row_to_change};
use kms_service::Keks;
use kms_store::{Keyspace, Store, scan_prefix};
use kms_types::RegionName;
use std::sync::Arc;

/// Opens every KEK in the files and in the rows of the first versions.
///
/// A crash may have interrupted the destruction of an old epoch. The first release overwrote the file in place and left no
/// record of that. So a file whose destruction had begun, or that does not open, is destroyed when another epoch opens and
/// no row of the store is wrapped under it.
///
/// # Errors
/// Fails when a KEK that something is still wrapped under does not open.
pub(super) fn open(store: &dyn Store, files: &KekFiles, root: &RootKey, region: &RegionName) -> anyhow::Result<Keks> {
    let mut keks = Keks::new();
    for row in scan_prefix(store, Keyspace::Node, KEK_PREFIX) {
        let kek = RegionKek::unwrap(&row?.1, root, region)
            .map_err(|error| NodeError::damaged(format!("a Region KEK in the store is damaged: {error}")))?;
        keks.insert(kek.epoch(), Arc::new(kek));
    }
    let mut doubtful = Vec::new();
    for file in files.read().context("the files of the Region KEKs cannot be read")? {
        match RegionKek::unwrap(&file.wrapped, root, region) {
            Ok(kek) if !file.is_condemned => drop(keks.insert(kek.epoch(), Arc::new(kek))),
            opened => doubtful.push((file, opened.ok())),
        }
    }
    for (file, opened) in doubtful {
        let path = file.path.display();
        let epoch = file.epoch;
        if !keks.is_empty() && !is_needed(store, epoch)? {
            files.destroy(epoch)?;
            tracing::info!(epoch = epoch.0, "finished the interrupted destruction of an old Region KEK");
        } else if let Some(kek) = opened {
            files.keep(epoch)?;
            keks.insert(epoch, Arc::new(kek));
        } else {
            return Err(NodeError::damaged(format!(
                "the Region KEK of epoch {epoch} in {path} is damaged, and keys are still wrapped under it; put this file \
                 back from a backup. Nothing was changed"
            ))
            .into());
        }
    }
    Ok(keks)
}

/// Returns whether any key in the store is wrapped under an epoch.
fn is_needed(store: &dyn Store, epoch: KekEpoch) -> anyhow::Result<bool> {
    if let Some(wrapped) = store.get(Keyspace::Node, SEALING_KEY)?
        && SealingKey::wrapped_epoch(&wrapped)? == epoch
    {
        return Ok(true);
    }
    if let Some(wrapped) = store.get(Keyspace::Node, SIGNING_KEY)?
        && SigningKey::wrapped_epoch(&wrapped)? == epoch
    {
        return Ok(true);
    }
    for row in scan_prefix(store, Keyspace::Regional, &[MATERIAL_PREFIX]) {
        let (key, value) = row?;
        if let RegionalChange::PutMaterial(_, material) = row_to_change(&key, &value)?
            && KeyMaterial::wrapped_epoch(&material.wrapped)? == epoch
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::process::system::SystemEntropy;
    use kms_store::MemoryStore;
    use std::path::Path;

    /// Returns a store whose sealing key is wrapped under epoch 2, and the files of epochs 1 and 2.
    fn rotated(directory: &Path) -> (MemoryStore, KekFiles, RootKey, RegionName) {
        let region = RegionName::parse("eu-west-1").unwrap();
        let root = RootKey::from_bytes(&[7; 32]).unwrap();
        let files = KekFiles::open(directory).unwrap();
        let keks = [1, 2].map(|epoch| RegionKek::generate(KekEpoch(epoch), &SystemEntropy).unwrap());
        for kek in &keks {
            files.write(kek.epoch(), &kek.wrap(&root, &region, &SystemEntropy).unwrap()).unwrap();
        }
        let sealing = SealingKey::generate(&SystemEntropy).unwrap();
        let store = MemoryStore::default();
        let wrapped = sealing.wrap(&keks[1], &region, &SystemEntropy).unwrap();
        store.put_durably(Keyspace::Node, SEALING_KEY, &wrapped).unwrap();
        (store, files, root, region)
    }

    fn epochs(keks: &Keks) -> Vec<u32> {
        keks.keys().map(|epoch| epoch.0).collect()
    }

    #[test]
    fn an_old_epoch_whose_destruction_was_interrupted_is_destroyed() {
        let zeros = |bytes: &mut Vec<u8>| bytes.fill(0);
        let half = |bytes: &mut Vec<u8>| bytes[..40].fill(0);
        type Damage = fn(&mut Vec<u8>);
        let cases: [(Damage, bool); 5] =
            [(zeros, false), (half, false), (Vec::clear, false), (zeros, true), (|_| {}, true)];
        for (damage, has_marker) in cases {
            let directory = tempfile::tempdir().unwrap();
            let (store, files, root, region) = rotated(directory.path());
            let old = directory.path().join("region-keks/0000000001.kek");
            let mut bytes = std::fs::read(&old).unwrap();
            damage(&mut bytes);
            std::fs::write(&old, &bytes).unwrap();
            if has_marker {
                std::fs::write(old.with_extension("destroyed"), b"").unwrap();
            }
            assert_eq!(epochs(&open(&store, &files, &root, &region).unwrap()), [2]);
            assert_eq!(std::fs::read_dir(directory.path().join("region-keks")).unwrap().count(), 1);
        }
    }

    #[test]
    fn an_epoch_that_wraps_a_key_is_kept_whatever_the_record_says() {
        let directory = tempfile::tempdir().unwrap();
        let (store, files, root, region) = rotated(directory.path());
        let marker = directory.path().join("region-keks/0000000002.destroyed");
        std::fs::write(&marker, b"").unwrap();
        assert_eq!(epochs(&open(&store, &files, &root, &region).unwrap()), [1, 2]);
        assert!(!marker.exists());
    }

    #[test]
    fn a_damaged_epoch_that_wraps_a_key_stays_and_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let (store, files, root, region) = rotated(directory.path());
        let needed = directory.path().join("region-keks/0000000002.kek");
        std::fs::write(&needed, [0; 80]).unwrap();
        let refused = open(&store, &files, &root, &region).unwrap_err().to_string();
        assert!(refused.contains("0000000002.kek is damaged, and keys are still wrapped under it"), "{refused}");
        assert!(needed.exists() && directory.path().join("region-keks/0000000001.kek").exists());
    }
}
