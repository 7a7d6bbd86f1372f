//! Asks members for the keys in their stores, and closes a leaving member's store for new key material.

use super::ControlNode;
use crate::links::{CallError, within};
use crate::ports::InventoryPage;
use kms_core::recovery::copies::{Inventory, StoredKey};
use kms_proto::peer::v1 as pb;
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::time::Duration;

/// Longest wait for one answer.
const ANSWER_DEADLINE: Duration = Duration::from_secs(5);

/// Why a member gave no usable answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoAnswer(String);

impl From<CallError> for NoAnswer {
    fn from(error: CallError) -> Self {
        Self(error.to_string())
    }
}

impl ControlNode {
    /// Returns the keys in the store of a Region, which may be this one.
    ///
    /// # Errors
    /// [`NoAnswer`], at once if the Region did not answer its last probe.
    pub async fn inventory(&self, region: &RegionName, with_single_region: bool) -> Result<Inventory, NoAnswer> {
        let mut keys = Inventory::new();
        loop {
            let after = keys.last_key_value().map(|(key_id, _)| *key_id);
            let page = self.inventory_page(region, after, with_single_region).await?;
            keys.extend(page.keys);
            if !page.truncated {
                return Ok(keys);
            }
            if keys.last_key_value().map(|(key_id, _)| *key_id) == after {
                return Err(malformed());
            }
        }
    }

    /// Closes the store of a Region for new key material, or opens it again.
    ///
    /// # Errors
    /// [`NoAnswer`], at once if the Region did not answer its last probe.
    pub async fn set_closed(&self, region: &RegionName, closed: bool) -> Result<(), NoAnswer> {
        if *region == self.inner.config.region {
            self.inner.ports.local.set_closed(closed).await;
            return Ok(());
        }
        let link = self.answering_link(region)?;
        let request = pb::SetClosedRequest { closed, to_node_id: link.member.node_id };
        within(ANSWER_DEADLINE, link.client().set_closed(request)).await?;
        Ok(())
    }

    async fn inventory_page(
        &self,
        region: &RegionName,
        after: Option<KeyId>,
        with_single_region: bool,
    ) -> Result<InventoryPage, NoAnswer> {
        if *region == self.inner.config.region {
            // Raft runs between two pages.
            tokio::task::yield_now().await;
            return Ok(self.inner.ports.local.inventory(after, with_single_region));
        }
        let link = self.answering_link(region)?;
        let after_key_id = after.map(|key_id| key_id.to_string()).unwrap_or_default();
        let request = pb::InventoryRequest { after_key_id, with_single_region, to_node_id: link.member.node_id };
        // Heartbeats must not wait behind a large page.
        let page = within(ANSWER_DEADLINE, link.snapshot_client().inventory(request)).await?;
        let keys = page.keys.iter().map(key_from_pb).collect::<Option<_>>().ok_or_else(malformed)?;
        Ok(InventoryPage { keys, truncated: page.truncated })
    }

    fn answering_link(&self, region: &RegionName) -> Result<crate::links::Link, NoAnswer> {
        let link = self.inner.links.by_region(region);
        let link = link.ok_or_else(|| NoAnswer("its node was given up".to_owned()))?;
        // A member that was never seen may have started a moment ago.
        let is_down = |peer: &super::PeerProbe| !peer.reachable && peer.last_seen.is_some();
        if self.inner.peer_probes().iter().any(|peer| peer.node_id == link.member.node_id && is_down(peer)) {
            return Err(NoAnswer(format!("it does not answer the probes of {}", self.inner.config.region)));
        }
        Ok(link)
    }
}

fn malformed() -> NoAnswer {
    NoAnswer("its list of keys is malformed".to_owned())
}

pub(crate) fn page_to_pb(page: InventoryPage) -> pb::InventoryResponse {
    let key = |(key_id, stored): (KeyId, StoredKey)| pb::StoredKey {
        key_id: key_id.to_string(),
        created_at_ms: stored.created_at.millis(),
        material_ids: stored.materials.iter().map(|id| id.as_bytes().to_vec().into()).collect(),
        awaits_deletion: stored.awaits_deletion,
        is_disabled: stored.is_disabled,
    };
    pb::InventoryResponse { keys: page.keys.into_iter().map(key).collect(), truncated: page.truncated }
}

fn key_from_pb(key: &pb::StoredKey) -> Option<(KeyId, StoredKey)> {
    let materials = key.material_ids.iter().map(|id| id.as_ref().try_into().ok().map(KeyMaterialId::from_bytes));
    let stored = StoredKey {
        created_at: Timestamp::from_millis(key.created_at_ms),
        materials: materials.collect::<Option<_>>()?,
        awaits_deletion: key.awaits_deletion,
        is_disabled: key.is_disabled,
    };
    Some((KeyId::parse(&key.key_id).ok()?, stored))
}
