//! Chooses a third member that relays this node's calls while the direct link to a member is broken.

use super::Inner;
use super::status::PeerProbe;
use crate::links::Link;
use kms_proto::peer::v1 as pb;
use tokio::sync::watch;
use tokio::time::Instant;

/// Direct probes that must fail in a row. A single one fails on a busy machine too.
const FAILED_PROBES: u32 = 2;
/// Deadline of a relayed probe, in deadlines of a direct call. It passes two links and may need a TLS handshake.
const DEADLINE_FACTOR: u32 = 4;

/// Relays the calls to a member whenever its direct probes fail. `failed` counts those since the last answer.
pub(super) async fn while_broken(inner: &Inner, node_id: u64, mut failed: watch::Receiver<u32>) {
    while failed.wait_for(|count| *count >= FAILED_PROBES).await.is_ok() {
        tokio::select! {
            _mended = failed.wait_for(|count| *count == 0) => {}
            () = through_any(inner, node_id) => {}
        }
    }
}

/// Tries each member that reaches the target in turn, until the future is dropped.
async fn through_any(inner: &Inner, node_id: u64) {
    loop {
        for relay in inner.peer_probes() {
            if relay.is_direct() && inner.reports.of(relay.node_id).calls_directly(node_id) {
                through(inner, node_id, &relay).await;
            }
        }
        tokio::time::sleep(inner.config.probe_interval()).await;
    }
}

/// Sends the calls through one member for as long as the target answers that way.
async fn through(inner: &Inner, node_id: u64, relay: &PeerProbe) {
    let Some(link) = inner.links.relayed(node_id, relay.node_id) else { return };
    let mut in_use = None;
    while answers(inner, &link).await {
        in_use.get_or_insert_with(|| {
            tracing::warn!(region = %link.member.region, through = %relay.region, "calls to a peer are relayed");
            inner.links.prefer(&link)
        });
        tokio::time::sleep(inner.config.probe_interval()).await;
    }
}

async fn answers(inner: &Inner, link: &Link) -> bool {
    let request = pb::ProbeRequest { relayed: true, ..inner.probe_request(link.member.node_id) };
    let asked = Instant::now();
    match link.probe(request, inner.config.call_deadline() * DEADLINE_FACTOR).await {
        Ok(answer) => {
            let (now, round_trip) = (inner.ports.clock.now(), asked.elapsed());
            let is_member = inner.take_answer(link, &answer).await;
            if is_member {
                inner.probes.take_relayed(&link.member, &answer, now, round_trip);
            }
            is_member
        }
        Err(error) => {
            tracing::debug!(region = %link.member.region, %error, "a relayed probe got no answer");
            false
        }
    }
}
