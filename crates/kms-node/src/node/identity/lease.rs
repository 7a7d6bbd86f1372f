//! Confirms the lease on the directory of principals, and keeps it in the store for the next start.

mod row;

use crate::node::process::system::{StartId, start_id};
use kms_control::ControlNode;
use kms_core::lease::LeaseState;
use kms_service::Lease;
use kms_store::{Keyspace, Store};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Row of [`Keyspace::Node`].
const LEASE_KEY: &[u8] = b"identity/lease";
/// Longest wait for one confirmation.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The lease is confirmed this often within its length, so that a lost answer does not end it.
const CONFIRMATIONS_PER_LEASE: u32 = 8;
/// The lease is stored at most this often within its length. A crash shortens it by no more than the time in between.
const SAVES_PER_LEASE: u32 = 60;
/// Shortest and longest pause between confirmations.
const CONFIRM_PAUSE_MIN: Duration = Duration::from_millis(100);
const CONFIRM_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The lease with its row in the store.
#[derive(Debug)]
pub(crate) struct StoredLease {
    lease: Arc<Lease>,
    store: Arc<dyn Store>,
    start: StartId,
    /// Held from reading the state to storing it, so that an older state never replaces a newer one.
    saving: parking_lot::Mutex<()>,
}

impl StoredLease {
    /// Continues the stored lease, unless the store is in doubt or a copy.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn open(lease: &Arc<Lease>, store: &Arc<dyn Store>, control: &ControlNode) -> anyhow::Result<Arc<Self>> {
        let (lease, store, start) = (Arc::clone(lease), Arc::clone(store), start_id());
        if let Some(bytes) = store.get(Keyspace::Node, LEASE_KEY)? {
            let is_trusted = control.doubt().is_none() && !control.is_copy()?;
            // An unreadable row counts as none: users of the directory then wait for a majority.
            match row::decode(&bytes).filter(|_| is_trusted) {
                Some((stored_in, state)) => lease.resume(state, stored_in == start && start != StartId::default()),
                None => store.put_durably(Keyspace::Node, LEASE_KEY, &row::encode(start, &LeaseState::default()))?,
            }
        }
        Ok(Arc::new(Self { lease, store, start, saving: parking_lot::Mutex::new(()) }))
    }

    /// Accepts the directory for this long from now, also after a restart.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) async fn extend(self: &Arc<Self>, length: Duration) -> anyhow::Result<()> {
        self.lease.extend(length);
        tracing::warn!(seconds = length.as_secs(), "an operator has extended the lease on the directory of principals");
        self.save().await
    }

    /// The sync also covers the control state that the confirmation is about.
    async fn save(self: &Arc<Self>) -> anyhow::Result<()> {
        let this = Arc::clone(self);
        let saved = spawn_blocking(move || {
            let _one_at_a_time = this.saving.lock();
            this.store.put_durably(Keyspace::Node, LEASE_KEY, &row::encode(this.start, &this.lease.to_store()))
        });
        Ok(saved.await??)
    }

    async fn save_or_log(self: &Arc<Self>) {
        if let Err(error) = self.save().await {
            tracing::warn!(%error, "the lease on the directory of principals could not be stored");
        }
    }

    /// Confirms the lease until shutdown. While this Region's store is in doubt, nothing is confirmed and the lease is
    /// revoked.
    pub(crate) async fn confirm(self: Arc<Self>, control: ControlNode, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(self.keep_confirming(&control)).await;
        self.save_or_log().await;
    }

    async fn keep_confirming(self: &Arc<Self>, control: &ControlNode) {
        let lease = &self.lease;
        let pause = (lease.length() / CONFIRMATIONS_PER_LEASE).clamp(CONFIRM_PAUSE_MIN, CONFIRM_PAUSE_MAX);
        let (mut saved_at, mut was_confirmed, mut wait) = (Instant::now(), false, Duration::ZERO);
        loop {
            let round = async {
                tokio::time::sleep(wait).await;
                (lease.moment(), control.confirm_current(CONFIRM_TIMEOUT).await)
            };
            let (asked, answered) = tokio::select! {
                () = control.doubted(), if lease.age().is_some() || lease.holds() => {
                    lease.revoke();
                    self.save_or_log().await;
                    (was_confirmed, wait) = (false, Duration::ZERO);
                    continue;
                }
                round = round => round,
            };
            let is_confirmed = answered.is_ok() && control.is_undoubted();
            let ends_extension = is_confirmed && lease.extension_left().is_some();
            if is_confirmed {
                lease.confirm(asked);
            } else {
                tracing::debug!(error = ?answered.err(), "the directory of principals was not confirmed");
            }
            let is_due = saved_at.elapsed() >= (lease.length() / SAVES_PER_LEASE).max(pause);
            if is_due || ends_extension || is_confirmed != was_confirmed {
                self.save_or_log().await;
                saved_at = Instant::now();
            }
            // A failed confirmation is repeated soon: a Region that starts or returns waits for it.
            (was_confirmed, wait) = (is_confirmed, if is_confirmed { pause } else { CONFIRM_PAUSE_MIN });
        }
    }
}
