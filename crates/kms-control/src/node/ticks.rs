//! Pauses openraft's timer while it has nothing to do.
//!
//! That timer ticks five times per heartbeat, which would be half of the work of an idle node. A tick starts an election
//! or sends a heartbeat if one is due. A member needs no election while it has a leader. The leader of an idle cluster
//! sends its heartbeats from here, at longer intervals.

use super::Inner;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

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
        sleep(inner.config.probe_interval()).await;
    }
}
