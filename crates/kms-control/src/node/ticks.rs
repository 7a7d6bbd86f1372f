//! Sends the leader's heartbeats, and pauses openraft's timer while it has nothing to do.
//!
//! openraft drops an answer that takes longer than its interval between heartbeats. It therefore gets twice the
//! configured interval, and the leader sends heartbeats from here at the configured one, or less often while idle.
//!
//! openraft's timer would be a large part of the work of an idle node. A tick starts an election or sends a heartbeat if
//! one is due. A member needs no election while it has a leader, and an idle leader needs no further heartbeats.

use super::Inner;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub(super) async fn pause_when_unneeded(inner: Arc<Inner>) {
    let mut metrics = inner.raft.server_metrics();
    loop {
        inner.raft.runtime_config().tick(true);
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        tokio::select! {
            never = lead(&inner), if leads => match never {},
            never = follow(&inner), if !leads => match never {},
            changed = metrics.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn follow(inner: &Inner) -> Infallible {
    // No election is due before the lease has ended, so the pause delays none.
    let lease = Duration::from_millis(inner.config.lease_ms());
    loop {
        let is_silent = timeout(lease, inner.leader_accepted.notified()).await.is_err();
        inner.raft.runtime_config().tick(is_silent);
        inner.probes.heartbeat.notify_waiters();
    }
}

async fn lead(inner: &Inner) -> Infallible {
    let heartbeat = Duration::from_millis(inner.config.heartbeat_ms);
    loop {
        let mut due = Instant::now();
        while inner.probes.is_idle() {
            inner.raft.runtime_config().tick(false);
            inner.probes.heartbeat.notify_waiters();
            // A read barrier sends a heartbeat to every member. openraft's trigger for one would log a line each time.
            if let Ok(Ok(_index)) = timeout_at(due + heartbeat, inner.read_index_here()).await {
                due += inner.config.idle_heartbeat(due.elapsed());
                sleep_until(due).await;
            } else {
                // A slow link or a busy machine needs the usual margin before an election.
                inner.probes.note_unsettled();
            }
        }
        inner.raft.runtime_config().tick(true);
        let next = Instant::now() + heartbeat;
        // A late answer still renews the lease.
        drop(timeout_at(next, inner.read_index_here()).await);
        sleep_until(next).await;
    }
}
