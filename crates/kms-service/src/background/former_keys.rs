//! Recovers material with sealing keys that this Region had before an operator confirmed new ones.

use super::Progress;
use crate::{AuditDetails, KmsError, Service};
use kms_core::control::{ControlBody, KeySet, RecoveryBody, ResealMaterial, SealedBox};
use kms_crypto::SealingKey;
use kms_types::{KeyId, KeyMaterialId};
use std::collections::{BTreeMap, BTreeSet};

/// The former sealing keys of this Region that its root key opens.
#[derive(Debug, Default)]
pub struct FormerKeys {
    keys: Vec<SealingKey>,
    /// Versions whose box opens with none of them.
    tried: BTreeSet<(KeyId, KeyMaterialId)>,
}

impl FormerKeys {
    /// Adds a key.
    pub fn add(&mut self, key: SealingKey) {
        self.keys.push(key);
        self.tried.clear();
    }
}

impl Service {
    /// Opens the boxes that this Region has reported with its former keys, and seals their material to the present key.
    /// Returns the number of keys that got material.
    ///
    /// # Errors
    /// Returns a [`KmsError`] when the control log fails. It is always correct to call again later.
    pub async fn reopen_boxes(&self, former: &mut FormerKeys) -> Result<usize, KmsError> {
        if former.keys.is_empty() {
            return Ok(0);
        }
        let mut recovered = 0;
        for key_id in self.keys_with_unopened_boxes() {
            let (set, line) = self
                .published()
                .read(|_, control| (control.key_set(&key_id).cloned(), control.region(self.region()).cloned()));
            let Some((set, line)) = set.zip(line) else { continue };
            let boxes = self.reopened(&set, former);
            if boxes.is_empty() {
                continue;
            }
            let body = ResealMaterial { key_id, region: line.region.clone(), registered_at: line.registered_at, boxes };
            let body = ControlBody::Recovery(RecoveryBody::ResealMaterial(body));
            if self.shared(&AuditDetails::default(), body).await? == Progress::Waiting {
                break;
            }
            recovered += 1;
        }
        Ok(recovered)
    }

    fn reopened(&self, set: &KeySet, former: &mut FormerKeys) -> BTreeMap<KeyMaterialId, SealedBox> {
        let mut boxes = BTreeMap::new();
        for id in set.holders.get(self.region()).into_iter().flat_map(|holder| &holder.unopened) {
            if former.tried.contains(&(set.key_id, *id)) {
                continue;
            }
            match former.keys.iter().find_map(|key| self.keyring().reopen(key, set, id).ok()) {
                Some(sealed) => drop(boxes.insert(*id, sealed)),
                None => drop(former.tried.insert((set.key_id, *id))),
            }
        }
        boxes
    }
}
