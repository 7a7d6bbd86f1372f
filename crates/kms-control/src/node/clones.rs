//! Keeps a second process with a member's certificate, such as a clone of its machine, from speaking for that member.
//!
//! A member is the process that answers at the member's address. Each process draws an ID at its start, sends it with every
//! call, and reports it in its answers to probes. A call with an ID that this node has not heard from that address causes one
//! more probe: the member has either restarted, or it is not the caller.

use super::Inner;
use crate::config::Member;
use crate::links::ProcessId;
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// A second process is reported once it has called for this long. The last calls of a process that has ended can arrive
/// after its successor has answered.
const REPORTED_AFTER: Duration = Duration::from_secs(1);
/// How long it is reported after its last call.
const REPORTED_FOR: Duration = Duration::from_secs(10);
/// Most second processes that are remembered for one Region.
const CLONES_MAX: usize = 16;

/// What a node does with a call while the member does not answer at its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unconfirmed {
    /// For changes. A member that cannot be called would not learn their outcome anyway.
    Refuse,
    /// For Raft's own messages and reads, which must work over a link that is broken in one direction.
    Accept,
}

/// The processes that call in the name of each Region.
#[derive(Debug, Default)]
pub(super) struct Processes(Mutex<BTreeMap<RegionName, OfRegion>>);

#[derive(Debug, Default)]
struct OfRegion {
    /// The process that has last answered at the member's address.
    member: Option<ProcessId>,
    /// Other processes, each with its first and its latest call.
    clones: BTreeMap<ProcessId, (Instant, Instant)>,
}

impl Processes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<RegionName, OfRegion>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the process that has answered at a member's address.
    pub(super) fn note_answer(&self, region: &RegionName, process: Option<ProcessId>) {
        let mut all = self.lock();
        let known = all.entry(region.clone()).or_default();
        known.member = process;
        known.clones.retain(|clone, _| Some(*clone) != process);
    }

    /// Returns whether a caller is the member; `None` if only a probe can show that.
    fn recognise(&self, region: &RegionName, caller: ProcessId, now: Instant) -> Option<bool> {
        let mut all = self.lock();
        let known = all.get_mut(region)?;
        if known.member == Some(caller) {
            return Some(true);
        }

        let (_, latest_call) = known.clones.get_mut(&caller)?;
        *latest_call = now;
        Some(false)
    }

    fn note_clone(&self, region: &RegionName, clone: ProcessId, now: Instant) {
        let mut all = self.lock();
        let clones = &mut all.entry(region.clone()).or_default().clones;
        if clones.len() >= CLONES_MAX {
            clones.pop_first();
        }
        if clones.insert(clone, (now, now)).is_none() {
            tracing::warn!(%region, "the caller is not the node that answers at this Region's address, and is refused");
        }
    }

    /// Returns the Regions in whose name a second process is calling.
    pub(super) fn cloned_regions(&self, now: Instant) -> Vec<RegionName> {
        let is_calling = |(first, latest): &(Instant, Instant)| {
            latest.duration_since(*first) >= REPORTED_AFTER && now.duration_since(*latest) < REPORTED_FOR
        };
        let all = self.lock();
        let cloned = all.iter().filter(|(_, known)| known.clones.values().any(is_calling));
        cloned.map(|(region, _)| region.clone()).collect()
    }
}

impl Inner {
    /// Refuses a caller that is not the process at its Region's address.
    pub(crate) async fn refuse_clone(
        &self,
        region: &RegionName,
        caller: ProcessId,
        unconfirmed: Unconfirmed,
    ) -> Result<(), Status> {
        // A former member has no address any more.
        let Some(member) = self.members.peer_in(region) else { return Ok(()) };

        let mut is_member = self.processes.recognise(region, caller, Instant::now());
        // Raft's messages must not wait for a probe that will get no answer.
        if is_member.is_none() && (unconfirmed == Unconfirmed::Refuse || self.answers_probes(&member)) {
            is_member = self.ask_address(&member, caller).await;
        }

        match (is_member, unconfirmed) {
            (Some(true), _) | (None, Unconfirmed::Accept) => Ok(()),
            (Some(false), _) => Err(Status::permission_denied("another process answers at the caller's address")),
            (None, Unconfirmed::Refuse) => Err(Status::unavailable("the caller does not answer at its address")),
        }
    }

    /// Records a probe of a second process, so that an idle one stays reported.
    pub(crate) fn note_prober(&self, region: &RegionName, caller: ProcessId) {
        self.processes.recognise(region, caller, Instant::now());
    }

    fn answers_probes(&self, member: &Member) -> bool {
        self.peer_probes().iter().any(|peer| peer.node_id == member.node_id && peer.reachable)
    }

    /// Returns whether the caller is the process at the member's address; `None` if none answers there.
    async fn ask_address(&self, member: &Member, caller: ProcessId) -> Option<bool> {
        let link = self.links.get(member.node_id)?;
        // Marked as relayed, because only the regular probes decide whether the direct link works.
        let request = kms_proto::peer::v1::ProbeRequest { relayed: true, ..self.probe_request(member.node_id) };
        let answer = link.probe(request, self.config.call_deadline() * 2).await.ok()?;
        if !self.take_answer(&link, &answer).await {
            return None;
        }

        let is_member = answer.process_id.map(ProcessId) == Some(caller);
        if !is_member {
            self.processes.note_clone(&member.region, caller, Instant::now());
        }
        Some(is_member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_process_is_reported_while_it_keeps_calling() {
        let (processes, region) = (Processes::default(), RegionName::parse("eu-west-1").unwrap());
        let [member, clone] = [ProcessId(1), ProcessId(2)];
        let mut now = Instant::now();
        processes.note_answer(&region, Some(member));
        assert_eq!([member, clone].map(|caller| processes.recognise(&region, caller, now)), [Some(true), None]);

        processes.note_clone(&region, clone, now);
        assert_eq!(processes.cloned_regions(now), [], "one late call is no clone");
        now += REPORTED_AFTER;
        assert_eq!(processes.recognise(&region, clone, now), Some(false));
        assert_eq!(processes.cloned_regions(now), std::slice::from_ref(&region));
        now += REPORTED_FOR;
        assert_eq!(processes.cloned_regions(now), []);

        processes.note_answer(&region, Some(clone));
        assert_eq!(processes.recognise(&region, clone, now), Some(true), "the address has moved to it");
    }
}
