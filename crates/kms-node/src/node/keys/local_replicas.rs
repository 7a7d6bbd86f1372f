//! What this Region reports to others about its replicas.

use super::missing_material::MissingMaterial;
use crate::config::NodeConfig;
use crate::node::backups::reporter::Reporter;
use crate::node::membership::write_fence::WriteFence;
use futures::future::BoxFuture;
use kms_control::InventoryPage;
use kms_core::control::RestoreMaterial;
use kms_core::recovery::copies::StoredKey;
use kms_service::{Clock, KeyRoom, Keyring, PublishedState, ReplicaReport};
use kms_types::{AccountId, KeyId, RegionName};
use std::sync::Arc;
use std::time::Duration;

/// Most keys and material versions in one page of the inventory, together. Each takes about 40 bytes.
const PAGE_ENTRIES_MAX: usize = 25_000;

/// Longest wait of a replacement for the report of the last changes. The call that closes the store has a short deadline.
const REPORT_DEADLINE: Duration = Duration::from_millis(200);

/// Answers from the published state: only what is on stable storage here.
#[derive(Debug)]
pub(crate) struct LocalReplicas {
    pub(crate) published: Arc<PublishedState>,
    pub(crate) missing: Arc<MissingMaterial>,
    pub(crate) fence: Arc<WriteFence>,
    keyring: Arc<Keyring>,
    clock: Arc<dyn Clock>,
    reporter: Arc<Reporter>,
    /// Most keys of one account in this Region.
    pub(crate) keys_per_account: usize,
}

impl LocalReplicas {
    pub(crate) fn new(
        config: &NodeConfig,
        published: &Arc<PublishedState>,
        missing: &Arc<MissingMaterial>,
        keyring: &Arc<Keyring>,
        clock: &Arc<dyn Clock>,
        reporter: &Arc<Reporter>,
    ) -> Self {
        Self {
            reporter: Arc::clone(reporter),
            keyring: Arc::clone(keyring),
            clock: Arc::clone(clock),
            published: Arc::clone(published),
            missing: Arc::clone(missing),
            fence: Arc::new(WriteFence::open(&config.data_dir)),
            keys_per_account: config.quotas.keys_per_account,
        }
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

    fn reserve(&self, key_id: KeyId, account: AccountId) -> KeyRoom {
        self.published.reserve_replica(key_id, account, self.keys_per_account, self.clock.now())
    }

    fn inventory(&self, after: Option<KeyId>, with_single_region: bool) -> InventoryPage {
        // The IDs of multi-Region keys follow the greatest UUID.
        let after = after.max((!with_single_region).then(|| KeyId::from_uuid([u8::MAX; 16])));
        self.published.read(|regional, _| {
            let (mut keys, mut entries) = (Vec::new(), 0_usize);
            for record in regional.keys_after(after.as_ref()) {
                if entries >= PAGE_ENTRIES_MAX {
                    return InventoryPage { keys, truncated: true };
                }
                entries += 1 + record.materials.len();
                keys.push((record.key_id, StoredKey::of(record)));
            }
            InventoryPage { keys, truncated: false }
        })
    }

    fn confirmation(&self, from: &RegionName, request: RestoreMaterial) -> Option<RestoreMaterial> {
        self.published.read(|_, control| {
            control.confirmation(self.published.region(), from, request, |set, id, it| self.keyring.opens(set, id, it))
        })
    }

    fn set_closed(&self, closed: bool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.fence.set(closed).await;
            if closed {
                self.reporter.report_now(REPORT_DEADLINE).await;
            }
        })
    }

    fn prevents_founding(&self) -> bool {
        self.reporter.folder().is_some_and(|folder| folder.prevents_founding())
    }

    fn missing_material(&self) -> kms_control::MissingMaterial {
        let keys = self.missing.first(kms_control::MissingMaterial::KEYS_MAX).into_iter().collect();
        kms_control::MissingMaterial { count: self.missing.count().all as u64, keys }
    }
}
