//! Runs readings of many keys on the blocking pool.
//!
//! The runtime of operators' calls also serves Raft. A pass over 100,000 keys on it delays heartbeats and probes until
//! the other Regions elect another leader.

use tonic::Status;

/// Runs a reading where it delays no other task.
pub(super) async fn on_own_thread<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(read).await.map_err(|error| Status::internal(error.to_string()))
}
