//! Periodic probes of every other member: its identity, its progress and its view of this node.

use super::clocks::PeerClocks;
use super::status::{ControlRole, PeerProbe};
use super::{Inner, relaying};
use crate::ControlError;
use crate::config::Member;
use crate::links::{CallError, Contact, Link, OUTDATED, ProcessId};
use crate::log_store::Position;
use crate::members::Progress;
use crate::ports::MissingMaterial;
use kms_core::control::FormatLevel;
use kms_proto::peer::v1 as pb;
use kms_store::StoreError;
use kms_types::{KeyId, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

/// A cluster counts as idle when its members have agreed on the same last entry for this long.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Probes of an idle cluster are about this many times further apart.
const IDLE_FACTOR: u32 = 3;
/// Time for a member's first answer. The nodes of a new cluster never start at the same instant.
const FIRST_ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Time between two log lines about a member that stays unreachable.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);
/// Padding of a large probe and of its answer: more than one packet of a path with the usual MTU of 1,500 bytes.
const LARGE: &[u8] = &[0; 2 * 1024];
/// The same for jumbo frames. It is too costly for a link that shows no trouble.
const JUMBO: &[u8] = &[0; 10 * 1024];
/// Time between two large probes of a link that works.
const LARGE_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Further time for each KiB of padding: a link of 10 KB/s carries it there and back in that time.
const ALLOWANCE_PER_KIB: Duration = Duration::from_millis(200);

/// The latest answer of every member that has been asked. Here `reachable` is about the direct link only.
#[derive(Debug, Default)]
pub(super) struct ProbeBoard {
    peers: Mutex<BTreeMap<u64, PeerProbe>>,
    /// When a probe last showed a new entry, or anything but a healthy member with this node's state.
    unsettled: watch::Sender<Option<Instant>>,
    /// Notified after each probe, answered or not.
    pub(super) updated: Notify,
    /// Notifies all waiters of each heartbeat that this node sends or accepts.
    pub(super) heartbeat: Notify,
}

impl ProbeBoard {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, PeerProbe>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_unsettled(&self) {
        self.unsettled.send_replace(Some(Instant::now()));
    }

    /// Returns whether the cluster is idle. Every member has this node's control state then.
    pub(super) fn is_idle(&self) -> bool {
        self.unsettled.borrow().is_some_and(|at| at.elapsed() >= IDLE_AFTER)
    }

    /// Waits until the cluster is not idle.
    pub(super) async fn until_busy(&self) {
        let mut unsettled = self.unsettled.subscribe();
        while self.is_idle() && unsettled.changed().await.is_ok() {}
    }

    /// Waits for the first heartbeat within `margin` of a time, or for the end of that margin. An idle node then wakes once
    /// for heartbeats and probes.
    async fn heartbeat_around(&self, time: Instant, margin: Duration) {
        let heartbeat = async {
            while Instant::now() + margin < time {
                self.heartbeat.notified().await;
            }
        };
        tokio::time::timeout_at(time + margin, heartbeat).await.unwrap_or_default();
    }

    /// Records the answer to a relayed probe.
    pub(super) fn take_relayed(
        &self,
        member: &Member,
        answer: &pb::ProbeResponse,
        now: Timestamp,
        round_trip: Duration,
    ) {
        self.update(member, |peer| peer.take_answer(answer, now, round_trip));
    }

    fn update(&self, member: &Member, change: impl FnOnce(&mut PeerProbe)) {
        change(self.lock().entry(member.node_id).or_insert_with(|| unknown(member)));
        self.updated.notify_one();
    }
}

/// Returns what is known of a member before its first answer.
fn unknown(member: &Member) -> PeerProbe {
    PeerProbe {
        region: member.region.clone(),
        node_id: member.node_id,
        voter: true,
        reachable: false,
        relayed: false,
        role: None,
        round_trip: None,
        applied: None,
        last_seen: None,
        format_level: None,
        missing_material: None,
        joining: false,
        connected: Vec::new(),
        clocks: None,
    }
}

/// Probes each other member for as long as it is one.
pub(super) async fn probe_members(inner: Arc<Inner>) {
    let mut members = inner.members.follow();
    let mut tasks = JoinSet::new();
    let mut probing: BTreeMap<u64, AbortHandle> = BTreeMap::new();
    loop {
        let view = Arc::clone(&members.borrow_and_update());
        probing.retain(|node_id, task| {
            let stays = view.get(*node_id).is_some();
            if !stays {
                task.abort();
            }
            stays
        });
        inner.probes.lock().retain(|node_id, _| view.get(*node_id).is_some());
        inner.links.drop_former();
        for node_id in view.numbers().filter(|node_id| *node_id != inner.config.node_id) {
            let probe = || inner.tasks.track_future(watch_member(Arc::clone(&inner), node_id));
            probing.entry(node_id).or_insert_with(|| tasks.spawn(probe()));
        }
        tokio::select! {
            // Fails only when the node is gone.
            changed = members.changed() => if changed.is_err() {
                return;
            },
            Some(ended) = tasks.join_next() => if let Some(panic) = ended.err().and_then(|end| end.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            },
        }
    }
}

async fn watch_member(inner: Arc<Inner>, node_id: u64) {
    let (failed, failures) = watch::channel(0);
    tokio::join!(probe_for_ever(&inner, node_id, failed), relaying::while_broken(&inner, node_id, failures));
}

/// Probes a member over the direct link. Counts the probes since its last answer in `failed`.
async fn probe_for_ever(inner: &Inner, node_id: u64, failed: watch::Sender<u32>) {
    let deadline = inner.config.call_deadline();
    let mut applied = inner.shared.applied_index();
    let (mut was_reachable, mut last_index, mut due) = (None, None, Instant::now());
    let (mut since, mut logged) = (due, due);
    let mut large_due = due + LARGE_PROBE_INTERVAL;
    let mut applied_at_large_probe = None;
    loop {
        if inner.probes.is_idle() {
            let interval = inner.config.probe_interval();
            tokio::select! {
                () = inner.probes.heartbeat_around(due + interval * (IDLE_FACTOR - 1), interval / 2) => {}
                _new_entry = applied.changed() => {}
            }
        } else {
            tokio::time::sleep_until(due).await;
        }
        let asked = Instant::now();
        due = asked + inner.config.probe_interval();
        // Looked up each time, because the address may have changed.
        let Some(link) = inner.links.direct(node_id) else { continue };
        let digest_index = *applied.borrow_and_update();
        let applied_entry = inner.applied_entry();
        let mut answer = link.probe(pb::ProbeRequest { digest_index, ..inner.probe_request(node_id) }, deadline).await;
        let round_trip = asked.elapsed();
        let now = inner.ports.clock.now();

        // A link that drops large packets passes small probes, also on each new connection after a stalled one.
        let has_failed = *failed.borrow() > 0;
        if let Ok(small) = &answer
            && (has_failed || asked >= large_due)
        {
            large_due = asked + LARGE_PROBE_INTERVAL;
            let applied_there = Some(small.applied_index);
            let is_stuck = applied_there < digest_index && applied_there == applied_at_large_probe;
            applied_at_large_probe = applied_there;

            let paddings: &[&[u8]] = if has_failed || is_stuck { &[LARGE, JUMBO] } else { &[LARGE] };
            answer = probe_large(inner, &link, paddings).await.and(answer);
        }

        let problem = match &answer {
            Ok(answer) if inner.take_answer(&link, answer).await => None,
            Ok(_) if inner.links.is_outdated(&link.member.region) => Some(OUTDATED.to_owned()),
            Ok(_) => Some("it answers for another cluster or node".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        if let (None, Ok(answer), Some(applied_entry)) = (&problem, &answer, &applied_entry) {
            inner.check_probed_leader(answer, applied_entry);
        }
        let unchanged = digest_index.filter(|_| problem.is_none() && last_index == digest_index);
        if !unchanged.zip(answer.as_ref().ok()).is_some_and(|(index, answer)| inner.is_settled(answer, index)) {
            inner.probes.note_unsettled();
        }
        last_index = digest_index;
        inner.probes.update(&link.member, |peer| {
            peer.reachable = problem.is_none();
            if let (None, Ok(answer)) = (&problem, &answer) {
                peer.take_answer(answer, now, round_trip);
            }
        });
        failed.send_if_modified(|count| {
            let now = if answer.is_ok() { 0 } else { count.saturating_add(1) };
            std::mem::replace(count, now) != now
        });

        let may_be_starting = was_reachable.is_none() && problem.is_some() && since.elapsed() < FIRST_ANSWER_WITHIN;
        if may_be_starting {
            continue;
        }
        if was_reachable != Some(problem.is_none()) {
            was_reachable = Some(problem.is_none());
            (since, logged) = (asked, asked);
            match problem {
                None => tracing::info!(region = %link.member.region, "peer reachable"),
                Some(problem) => tracing::warn!(region = %link.member.region, problem, "peer unreachable"),
            }
        } else if let Some(problem) = problem.filter(|_| logged.elapsed() >= REMINDER_INTERVAL) {
            logged = asked;
            let for_seconds = since.elapsed().as_secs();
            tracing::warn!(region = %link.member.region, problem, for_seconds, "peer still unreachable");
        }
    }
}

/// Checks that a link carries large packets in both directions.
async fn probe_large(inner: &Inner, link: &Link, paddings: &[&'static [u8]]) -> Result<(), CallError> {
    for padding in paddings {
        let allowance = ALLOWANCE_PER_KIB * u32::try_from(padding.len() / 1024).unwrap_or(u32::MAX);
        let padding = bytes::Bytes::from_static(padding);
        let request = pb::ProbeRequest { padding, ..inner.probe_request(link.member.node_id) };
        if let Err(error) = link.probe(request, inner.config.call_deadline() + allowance).await {
            return Err(CallError::Unreachable(format!("a small probe passed, but no large one: {error}")));
        }
    }
    Ok(())
}

impl PeerProbe {
    fn take_answer(&mut self, answer: &pb::ProbeResponse, now: Timestamp, round_trip: Duration) {
        self.role = ControlRole::parse(&answer.role);
        self.round_trip = Some(round_trip);
        self.applied = Some(answer.applied_index);
        self.last_seen = Some(now);
        self.format_level = Some(readable_level(answer));
        self.missing_material = missing_material(answer);
        self.joining = answer.joining;
        self.connected.clone_from(&answer.connected);
        self.clocks = PeerClocks::of(answer, now, round_trip);
    }
}

/// Returns the highest level that the peer reads. The first release reports none.
fn readable_level(answer: &pb::ProbeResponse) -> FormatLevel {
    FormatLevel(answer.format_level).max(FormatLevel::default())
}

/// Reads the keys that the peer reports. IDs that cannot be read stay in the count.
fn missing_material(answer: &pb::ProbeResponse) -> Option<MissingMaterial> {
    let keys = answer.missing_material_keys.iter().filter_map(|key| KeyId::parse(key).ok()).collect();
    answer.missing_material_count.map(|count| MissingMaterial { count, keys })
}

impl Inner {
    /// Returns the latest answers of the other members.
    pub(super) fn peer_probes(&self) -> Vec<PeerProbe> {
        let latest = |member: &Member| {
            let mut peer = self.probes.lock().get(&member.node_id).cloned().unwrap_or_else(|| unknown(member));
            peer.relayed = !peer.reachable && self.links.is_relayed(member.node_id);
            peer.reachable |= peer.relayed;
            peer
        };
        self.members.peers().iter().map(latest).collect()
    }

    /// Returns whether a member is healthy, and has this node's state after the same last entry.
    fn is_settled(&self, answer: &pb::ProbeResponse, index: u64) -> bool {
        let agrees = self.shared.digest_at(index).is_some_and(|own| answer.digest.as_deref() == Some(&own[..]));
        agrees && answer.applied_index == index && !answer.joining && answer.leader.is_some()
    }

    /// Builds the probe of a member, with the furthest position that this node has seen of it.
    pub(super) fn probe_request(&self, node_id: u64) -> pb::ProbeRequest {
        // A member that does not answer may have lost its disk, and refuse this node until it gets the members.
        let answers = self.probes.lock().get(&node_id).is_some_and(|peer| peer.reachable);
        let members = self.members.report_for(if answers { self.progress_of(node_id) } else { Progress::default() });
        let signing_keys = if members.is_empty() { Vec::new() } else { self.signing_keys_of(node_id) };
        let Progress { group_epoch, applied } = self.members.progress();
        pb::ProbeRequest {
            founding: false,
            seen: self.furthest_seen(node_id).map(Position::to_pb),
            digest_index: None,
            node_id: self.config.node_id,
            group_epoch,
            applied_index: applied,
            members,
            relayed: false,
            signing_keys: signing_keys.into_iter().map(Into::into).collect(),
            padding: bytes::Bytes::new(),
        }
    }

    /// Evaluates what a member reports about itself and this node. Returns `false` when another node has answered, or a
    /// version from below the floor.
    pub(super) async fn take_answer(&self, link: &Link, answer: &pb::ProbeResponse) -> bool {
        let member = &link.member;
        if answer.cluster_id != self.config.cluster_id.as_str() || answer.region != member.region.as_str() {
            return false;
        }
        // Also from a later node of the Region than the one that this node knows.
        let progress = Progress { group_epoch: answer.group_epoch, applied: answer.applied_index };
        self.heed(answer, progress);
        if !answer.pristine {
            self.bootstrap.note_existing();
        }
        if answer.node_id != member.node_id {
            return false;
        }

        let level = readable_level(answer);
        self.links.set_contact(member, Contact::with(level, self.shared.state().format_level()));
        if level < FormatLevel::FLOOR {
            self.probes.update(member, |peer| peer.format_level = Some(level));
            return false;
        }

        self.processes.note_answer(&member.region, answer.process_id.map(ProcessId));
        self.reports.record(answer);
        let compared = async {
            self.sighted(member.node_id, answer, progress)?;
            self.compare_with_sighting(answer.seen.map(Position::from_pb).transpose()?).await
        };
        if let Err(error) = compared.await {
            tracing::warn!(region = %member.region, %error, "a peer's report about this node cannot be compared");
        }
        true
    }

    /// Answers a member's probe, after comparing what it has seen of this node and reports of the members.
    pub(crate) async fn answer_probe(
        &self,
        node_id: u64,
        request: pb::ProbeRequest,
    ) -> Result<pb::ProbeResponse, ControlError> {
        self.compare_with_sighting(request.seen.map(Position::from_pb).transpose()?).await?;
        let progress = Progress { group_epoch: request.group_epoch, applied: request.applied_index };
        self.members.take_report(node_id, progress, &request.members);
        let status = self.status();
        let is_empty = self.log.is_pristine()?;
        let pristine = is_empty && !self.bootstrap.exists();
        if request.founding && pristine {
            self.finish_joining().await;
            if !self.joining.is_done() {
                return Err(ControlError::Storage(StoreError::Closed));
            }
        }
        let missing = self.ports.local.missing_material();
        let digest = request.digest_index.and_then(|index| self.shared.digest_at(index));
        Ok(pb::ProbeResponse {
            cluster_id: self.config.cluster_id.to_string(),
            region: self.config.region.to_string(),
            node_id: self.config.node_id,
            role: status.role.as_str().to_owned(),
            term: status.term,
            leader: status.leader.map(|region| region.to_string()),
            log_length: if is_empty { 0 } else { status.last_log.saturating_add(1) },
            applied_index: status.applied,
            pristine,
            prevents_founding: pristine && self.ports.local.prevents_founding(),
            format_level: FormatLevel::LATEST.0,
            missing_material_count: Some(missing.count),
            missing_material_keys: missing.keys.iter().map(ToString::to_string).collect(),
            joining: status.joining,
            connected: self.connected(),
            wall_clock_ms: self.ports.clock.now().millis(),
            steady_clock_ms: self.ports.clock.steady().millis(),
            position: self.durable_position().await?.map(Position::to_pb),
            seen: self.furthest_seen(node_id).map(Position::to_pb),
            digest: digest.map(|digest| digest.to_vec().into()),
            former: false,
            process_id: Some(self.links.own_process.0),
            group_epoch: self.members.progress().group_epoch,
            voters: self.voters().into_iter().collect(),
            connectivity: Some(self.connectivity()),
            padding: request.padding,
        })
    }
}
