//! A leader that lacks an entry which it has written itself.
//!
//! It may have returned to a snapshot with memory before the others could elect another leader. Its followers then have the true
//! log, and must keep it. Or a majority has gone back with it, and this node has [diverged](super::divergence).
//!
//! Until it knows which, a node refuses that leader, but votes and serves requests. If most members do so, they elect another one.

use super::Inner;
use super::status::ControlRole;
use crate::links::Link;
use crate::log_store::Position;
use crate::types::LogId;
use crate::wire::log_id_from_pb;
use futures::future::join_all;
use kms_proto::peer::v1 as pb;
use openraft::async_runtime::WatchReceiver as _;
use std::sync::Arc;
use std::time::Duration;

/// A leader in one term.
pub(super) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;

/// Pause after an inquiry that has settled nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Inner {
    /// Records that a leader lacks an entry which this node has applied.
    pub(super) fn note_contradiction(&self, leader: LeaderId, applied: &LogId) {
        if leader != applied.leader_id || self.has_diverged() {
            return self.note_divergence(applied.index);
        }
        if self.suspect.send_replace(Some(leader)) != Some(leader) {
            tracing::error!(
                leader = leader.node_id,
                applied = applied.index,
                "the leader lacks entries of the control log that it has written, so a snapshot was put back. This Region \
                 refuses that leader"
            );
        }
    }

    /// Checks the answer to a probe. Heartbeats do not show that a leader has gone back, and an idle one sends nothing else.
    pub(super) fn check_probed_leader(&self, answer: &pb::ProbeResponse, applied_before: &LogId) {
        let leader = LeaderId { term: answer.term, node_id: answer.node_id };
        let leads_in_doubt = answer.joining && ControlRole::parse(&answer.role) == Some(ControlRole::Leader);
        let is_lacking = |applied: &LogId| applied.leader_id == leader && answer.log_length <= applied.index;

        // The state may have been replaced during the call.
        if leads_in_doubt && is_lacking(applied_before) && self.applied_entry().is_some_and(|now| is_lacking(&now)) {
            self.note_contradiction(leader, applied_before);
        }
    }

    pub(super) fn suspects(&self, leader: LeaderId) -> bool {
        *self.suspect.borrow() == Some(leader)
    }

    /// Records a divergence if a majority follows the suspected leader, and no majority has this node's log.
    pub(super) async fn inquire(&self, leader: LeaderId) {
        let Some((applied, link)) = self.applied_entry().zip(self.links.get(leader.node_id)) else { return };
        // A member with the true log answers heartbeats until it notices too, so the leader's majority alone proves nothing.
        if self.majority_has(&applied).await {
            return;
        }

        let confirmed = link.read_index(self.config.call_deadline() * 2).await.ok().and_then(|answer| answer.entry);
        if confirmed.is_some_and(|entry| log_id_from_pb(entry).leader_id == leader) && self.suspects(leader) {
            self.note_divergence(applied.index);
        }
    }

    async fn majority_has(&self, applied: &LogId) -> bool {
        let voters = self.voters();
        let mut others = self.links.all();
        others.retain(|link| voters.contains(&link.member.node_id) && link.member.node_id != applied.leader_id.node_id);

        let answers = join_all(others.iter().map(|link| self.member_has(link, applied))).await;
        let holders = answers.into_iter().chain([voters.contains(&self.config.node_id)]).filter(|has| *has);
        holders.count() > voters.len() / 2
    }

    async fn member_has(&self, link: &Link, applied: &LogId) -> bool {
        let request = pb::ProbeRequest { digest_index: Some(applied.index), ..self.probe_request(link.member.node_id) };
        let Ok(answer) = link.probe(request, self.config.call_deadline()).await else { return false };

        // Both histories use the same IDs, so a checksum is the better evidence.
        if answer.applied_index >= applied.index {
            return self.shared.digest_at(applied.index).is_some_and(|own| answer.digest.as_deref() == Some(&own[..]));
        }
        let last = answer.position.and_then(|position| Position::from_pb(position).ok()?.last);
        last.is_some_and(|last| last.leader_id == applied.leader_id && last.index >= applied.index)
    }
}

/// Inquires about each suspected leader until this node has diverged, or has seen a later election.
pub(super) async fn settle(inner: Arc<Inner>) {
    let mut suspect = inner.suspect.subscribe();
    loop {
        let followed = inner.raft.metrics().borrow_watched().vote.leader_id;
        if *suspect.borrow_and_update() == Some(followed) && !inner.has_diverged() {
            inner.inquire(followed).await;
            tokio::time::sleep(RETRY_PAUSE).await;
        } else if suspect.changed().await.is_err() {
            return;
        }
    }
}
