//! When keys were last used: saved every few seconds and at the end.

use crate::error::NodeError;
use crate::node::process::beat;
use kms_core::control::AuditBreakReason;
use kms_service::{Clock, PublishedState, Service};
use kms_store::{Keyspace, Store};
use kms_types::Timestamp;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two savings: what a crash can lose.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest saving at the end of the node.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Row with the time since when this Region records uses. Below every row kind of the regional codec.
const TRACKED_SINCE_KEY: &[u8] = &[0x02];
/// Row of [`Keyspace::Node`] with the time at which the store was last found to be a copy.
const LOST_BEFORE_KEY: &[u8] = b"uses/lost-before";

/// Saves the uses of keys until shutdown.
pub(crate) async fn run(service: Arc<Service>, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = beat::next(SAVE_INTERVAL) => save(&service).await,
        }
    }
}

/// Saves the uses since the last time. After a failure the next call saves them.
pub(crate) async fn save(service: &Service) {
    match tokio::time::timeout(SAVE_TIMEOUT, service.save_last_uses()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "the last uses of keys could not be saved"),
        Err(_elapsed) => tracing::warn!("the last uses of keys could not be saved in time"),
    }
}

/// Returns since when this Region records uses of keys: its first start with a version that does.
///
/// # Errors
/// Fails when the store does, or the row is damaged.
pub(crate) fn tracked_since(store: &dyn Store, clock: &dyn Clock) -> anyhow::Result<Timestamp> {
    if let Some(row) = store.get(Keyspace::Regional, TRACKED_SINCE_KEY)? {
        let bytes = row.as_slice().try_into();
        let bytes = bytes.map_err(|_length| NodeError::damaged("the time since when uses are tracked is damaged"))?;
        return Ok(Timestamp::from_millis(u64::from_be_bytes(bytes)));
    }
    let now = clock.now();
    store.put_durably(Keyspace::Regional, TRACKED_SINCE_KEY, &now.millis().to_be_bytes())?;
    Ok(now)
}

/// Publishes the time before which the store may lack uses. `found_copy_at` is given if it has just proved to be a copy.
///
/// # Errors
/// Fails when the store does, or the row is damaged.
pub(crate) fn publish_loss(
    store: &dyn Store,
    published: &PublishedState,
    found_copy_at: Option<Timestamp>,
) -> anyhow::Result<()> {
    if let Some(now) = found_copy_at {
        store.put_durably(Keyspace::Node, LOST_BEFORE_KEY, &now.millis().to_be_bytes())?;
    }
    if let Some(row) = store.get(Keyspace::Node, LOST_BEFORE_KEY)? {
        let bytes = row.as_slice().try_into();
        let bytes = bytes.map_err(|_length| NodeError::damaged("the time before which uses are lost is damaged"))?;
        published.distrust_uses_before(Timestamp::from_millis(u64::from_be_bytes(bytes)));
    }

    // Earlier versions wrote no such row, but they declared the loss of the copy's audit records.
    let declared = published.read(|_, control| {
        let mut breaks = control.audit_breaks(published.region());
        breaks.rfind(|declared| declared.reason == AuditBreakReason::OlderDirectory).map(|declared| declared.at)
    });
    published.distrust_uses_before(declared.unwrap_or_default());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    #[derive(Debug)]
    struct At(u64);

    impl Clock for At {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(self.0)
        }
    }

    #[test]
    fn the_time_of_a_copy_outlasts_a_restart() {
        let store = MemoryStore::default();
        let start = |found_copy_at: Option<u64>| {
            let published = PublishedState::new(
                kms_types::Partition::default(),
                kms_types::RegionName::parse("us-east-1").unwrap(),
            );
            publish_loss(&store, &published, found_copy_at.map(Timestamp::from_millis)).unwrap();
            published.uses_lost_before().millis()
        };
        assert_eq!([start(None), start(Some(7)), start(None)], [0, 7, 7]);
    }

    #[test]
    fn the_first_start_counts() {
        let store = MemoryStore::default();
        for now in [7, 8, 1] {
            assert_eq!(tracked_since(&store, &At(now)).unwrap(), Timestamp::from_millis(7));
        }
    }
}
