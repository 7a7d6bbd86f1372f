//! Sends the leader's heartbeats, and pauses openraft's own timer for them while the cluster is idle.
//!
//! openraft drops an answer that takes longer than its interval between heartbeats. It therefore gets twice the
//! configured interval, and the leader sends heartbeats from here at the configured one, or less often while idle.

use super::Inner;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

pub(super) async fn pause_when_unneeded(inner: Arc<Inner>) {
    let mut metrics = inner.raft.server_metrics();
    loop {
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        tokio::select! {
            never = lead(&inner), if leads => never,
            never = follow(&inner), if !leads => never,
            changed = metrics.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Lets the probes of an idle follower share the wake-up of a heartbeat.
async fn follow(inner: &Inner) -> ! {
    loop {
        inner.leader_accepted.notified().await;
        inner.probes.heartbeat.notify_waiters();
    }
}

async fn lead(inner: &Inner) -> ! {
    let heartbeat = Duration::from_millis(inner.config.heartbeat_ms);
    loop {
        let mut due = Instant::now();
        while inner.probes.is_idle() {
            set_timer(inner, false);
            inner.probes.heartbeat.notify_waiters();
            // A read barrier sends a heartbeat to every member. openraft's trigger for one would log a line each time.
            if let Ok(Ok(_entry)) = timeout_at(due + heartbeat, inner.read_index_here()).await {
                due += inner.config.idle_heartbeat(due.elapsed());
                sleep_until(due).await;
            } else {
                // A slow link or a busy machine needs the usual margin before an election.
                inner.probes.note_unsettled();
            }
        }
        set_timer(inner, true);
        let next = Instant::now() + heartbeat;
        // A late answer still renews the lease.
        drop(timeout_at(next, inner.read_index_here()).await);
        sleep_until(next).await;
    }
}

/// Each call of `tick` wakes openraft, so only a change is passed on.
fn set_timer(inner: &Inner, is_running: bool) {
    if inner.raft.runtime_config().is_tick_enabled() != is_running {
        inner.raft.runtime_config().tick(is_running);
    }
}
