//! What this Region reports to others about its replicas.

use super::missing_material::MissingMaterial;
use kms_service::{KeyRoom, PublishedState, ReplicaReport};
use kms_types::KeyId;
use std::sync::Arc;

/// Answers from the published state: only what is on stable storage here.
#[derive(Debug)]
pub(crate) struct LocalReplicas {
    pub(crate) published: Arc<PublishedState>,
    pub(crate) missing: Arc<MissingMaterial>,
    /// Most keys of one account in this Region.
    pub(crate) keys_per_account: usize,
}

impl LocalReplicas {
    pub(crate) fn new(
        published: &Arc<PublishedState>,
        missing: &Arc<MissingMaterial>,
        keys_per_account: usize,
    ) -> Self {
        Self { published: Arc::clone(published), missing: Arc::clone(missing), keys_per_account }
    }

    /// Returns the room of the account that owns the key, also before this Region has created its replica.
    fn room(&self, key_id: &KeyId) -> Option<KeyRoom> {
        let count = self.published.read(|regional, control| {
            let account = regional.key(key_id).map(|record| record.account);
            let account = account.or_else(|| control.key_set(key_id).map(|set| set.account))?;
            Some(regional.key_count_of(&account))
        })?;
        Some(KeyRoom { count: u64::try_from(count).ok()?, quota: u64::try_from(self.keys_per_account).ok()? })
    }
}

impl kms_control::LocalReplicas for LocalReplicas {
    fn report(&self, key_id: &KeyId) -> ReplicaReport {
        let entry = self.published.key(key_id);
        let known = entry.iter().flat_map(|e| &e.record.materials);
        let materials = known.filter(|m| m.is_present()).map(|m| m.material_id).collect();
        // The control node knows how far it has applied its log, and fills that in.
        ReplicaReport {
            state: entry.as_ref().map(|e| e.state()),
            materials,
            applied_index: 0,
            room: self.room(key_id),
            access: entry.map(|e| e.replica_access()),
        }
    }

    fn missing_material(&self) -> kms_control::MissingMaterial {
        let keys = self.missing.first(kms_control::MissingMaterial::KEYS_MAX).into_iter().collect();
        kms_control::MissingMaterial { count: self.missing.count().all as u64, keys }
    }
}
