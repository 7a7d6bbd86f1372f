//! Whether the Regions form one group that can commit changes, from the answers of all of them.

use super::{RegionStatus, StatusAnswer};
use crate::fault_tolerance::Voters;
use crate::{Doubt, RaftRole};

const SEE_NO_ANSWER: &str = "See docs/health.md#a-region-does-not-answer.";

/// The state of the control log's group.
pub(super) struct Group {
    /// The voters, and those that take part in elections. `None` if no Region answers.
    voters: Option<Voters>,
    /// The Region that leads.
    pub(super) leader: Option<String>,
    /// Whether the leader's heartbeats get no answer in time from a majority. It accepts no change then.
    is_stalled: bool,
    /// Regions that the leader does not reach, not even through a relay.
    pub(super) cut_off: Vec<String>,
    /// Regions that report that they can make no shared change.
    blocked: Vec<String>,
    /// Whether all that answer do.
    are_all_blocked: bool,
    /// The broken links that a third Region replaces, by the calling and the called Region.
    relayed: Vec<(String, String)>,
    /// Regions that answer and do not belong to the leader's group.
    pub(super) strangers: Vec<String>,
    /// Regions that give no vote because their disks are empty.
    empty: Vec<String>,
    /// Whether every Region that answers has an empty disk.
    pub(super) is_blank: bool,
    /// Regions of which nothing is known: neither this client nor the best informed Region reaches them.
    unknown: Vec<String>,
    /// Regions that do not answer this client, and that the best informed Region reached at its last probe.
    second_hand: Vec<String>,
}

/// Returns the Region that knows most: the newest leader, or else one that follows it, or the one that has applied most.
pub(super) fn best_informed(answers: &[StatusAnswer]) -> Option<&RegionStatus> {
    let answered = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    // A deposed leader that is cut off may still call itself one; the later term is right.
    answered.max_by_key(|status| {
        let follows_a_leader = !status.leader_region.is_empty() && !status.joining;
        let term = (leads(status) || follows_a_leader).then_some(status.term);
        (status.group_epoch, term, leads(status), status.applied_index)
    })
}

/// Returns whether a Region has an empty disk and has applied no entry.
pub(super) fn is_blank(status: &RegionStatus) -> bool {
    status.doubt == Some(Doubt::NewDisk) && status.applied_index == 0
}

fn leads(status: &RegionStatus) -> bool {
    status.raft_role == RaftRole::Leader
}

/// Returns whether no majority answers a leader within its lease, without which it accepts no change.
fn is_stalled(leader: &RegionStatus) -> bool {
    let setting = |name: &str| leader.settings.get(name).and_then(|ms| ms.parse::<u64>().ok());
    let Some(silence) = leader.quorum_ack_ms else { return false };
    if setting("raft.election_timeout_max_ms").is_some_and(|max| silence > max.saturating_mul(2)) {
        return true;
    }
    // A late answer ends the silence, but renews no lease. That lasts about half of the shortest election time.
    let times = setting("raft.election_timeout_min_ms").zip(setting("raft.heartbeat_ms"));
    let Some(lease) = times.map(|(election, heartbeat)| (election / 2).max(heartbeat.saturating_mul(2))) else {
        return false;
    };
    let voters = || leader.peers.iter().filter(|peer| peer.voter);
    let in_time = voters().filter(|peer| peer.reachable && peer.round_trip_us / 1_000 < lease).count();
    let is_slow = voters().any(|peer| peer.reachable && peer.round_trip_us / 1_000 >= lease);
    silence >= lease && is_slow && in_time * 2 < voters().count()
}

fn relayed_links(status: &RegionStatus) -> impl Iterator<Item = (String, String)> {
    let relayed = status.peers.iter().filter(|peer| peer.relayed);
    relayed.map(|peer| (status.region.clone(), peer.region.clone()))
}

impl Group {
    pub(super) fn of(answers: &[StatusAnswer]) -> Self {
        let answered: Vec<_> = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect();
        let names = |wanted: &dyn Fn(&RegionStatus) -> bool| -> Vec<String> {
            answered.iter().filter(|status| wanted(status)).map(|status| status.region.clone()).collect()
        };
        let best = best_informed(answers);
        let peers = best.map(|best| best.peers.as_slice()).unwrap_or_default();
        let voting = || peers.iter().filter(|peer| peer.voter);
        let is_reached = |region: &str| peers.iter().any(|peer| peer.region == region && peer.reachable);
        let is_silent = |region: &str| !answered.iter().any(|status| status.region == region);
        // The leader need not answer this client. Its followers know it.
        let leader = best.and_then(|best| {
            let follows = is_reached(&best.leader_region) && is_silent(&best.leader_region);
            if leads(best) { Some(best.region.clone()) } else { follows.then(|| best.leader_region.clone()) }
        });
        let voters = best.map(|best| {
            // A Region with an empty disk knows no voters.
            let all = if leader.is_some() || voting().next().is_some() { voting().count() + 1 } else { answers.len() };
            let others = voting().filter(|peer| peer.reachable && !peer.joining).count();
            // No Region probes a former member, so its vote cannot be counted on.
            let all = all.saturating_add(usize::try_from(best.former_voters).unwrap_or(usize::MAX));
            Voters { all, living: others + usize::from(!best.joining) }
        });
        let leading = best.filter(|best| leads(best));
        let cut_off = voting().filter(|peer| leading.is_some() && !peer.reachable);
        let blocked = names(&RegionStatus::cannot_commit);
        let silent = answers.iter().map(|(region, _)| region.to_string()).filter(|it| is_silent(it));
        let (second_hand, unknown) = silent.partition(|it| is_reached(it));
        Self {
            voters,
            leader,
            // The only voter sends no heartbeats.
            is_stalled: leading.is_some_and(is_stalled) && voters.is_some_and(|voters| voters.all > 1),
            cut_off: cut_off.map(|peer| peer.region.clone()).collect(),
            are_all_blocked: !blocked.is_empty() && blocked.len() == answered.len(),
            blocked,
            relayed: answered.iter().flat_map(|status| relayed_links(status)).collect(),
            strangers: names(&|status| leading.is_some_and(|leader| is_stranger(status, leader))),
            empty: names(&|status| status.doubt == Some(Doubt::NewDisk)),
            is_blank: best.is_some() && answered.iter().all(|status| is_blank(status)),
            unknown,
            second_hand,
        }
    }

    /// Regions that may still be lost before no majority is left; `None` when none is known to be left now.
    pub(super) fn spare(&self) -> Option<usize> {
        self.voters?.may_lose()
    }

    /// Returns whether Regions answer, and too few of them take part in elections.
    pub(super) fn lacks_majority(&self) -> bool {
        self.voters.is_some() && self.spare().is_none()
    }

    /// Returns whether no Region that answers can make a shared change, and an election will not repair that in a moment.
    pub(super) fn has_stopped(&self) -> bool {
        self.lacks_majority() || self.is_stalled || self.are_all_blocked
    }

    /// Returns whether a Region that answers can make a shared change now.
    pub(super) fn commits(&self) -> bool {
        self.leader.is_some() && self.spare().is_some() && !self.has_stopped()
    }

    /// Returns the first problem of the group; `None` if there is none.
    pub(super) fn problem(&self) -> Option<String> {
        let Some(leader) = &self.leader else {
            return Some("no Region leads: shared properties cannot be changed now".to_owned());
        };
        if !self.strangers.is_empty() {
            return Some(format!(
                "these Regions are not in the group that {leader} leads: {}",
                self.strangers.join(", ")
            ));
        }
        if !self.cut_off.is_empty() {
            return Some(format!("the leader {leader} does not reach {}", self.cut_off.join(", ")));
        }
        self.is_stalled.then(|| {
            format!("no majority answers the leader {leader} in time: shared properties cannot be changed now")
        })
    }

    /// Says whether control changes work.
    pub(super) fn headline(&self) -> String {
        let Some(Voters { all, living }) = self.voters else {
            return "Shared changes: unknown, because no Region answers.".to_owned();
        };
        match (self.spare(), self.leader.is_some()) {
            (None, _) if self.unknown.is_empty() => format!(
                "Shared changes (replicas, rotations, promotions) have stopped: {living} of {all} Regions take part in \
                 elections and a majority is needed."
            ),
            (None, _) => format!(
                "Shared changes (replicas, rotations, promotions) have stopped in the Regions that answer: {living} of \
                 {all} Regions take part in elections and a majority is needed. The state of {} is unknown.",
                self.unknown.join(", ")
            ),
            (Some(_), false) => "Shared changes wait for a leader to be elected.".to_owned(),
            (Some(_), true) if self.is_stalled => {
                "Shared changes (replicas, rotations, promotions) have stopped: no majority answers the leader's \
                 heartbeats in time."
                    .to_owned()
            }
            (Some(_), true) if self.are_all_blocked => {
                "Shared changes (replicas, rotations, promotions) have stopped in the Regions that answer.".to_owned()
            }
            (Some(_), true) if !self.blocked.is_empty() => {
                format!("Shared changes work, but not in {}.", self.blocked.join(" and "))
            }
            (Some(0), true) => format!(
                "Shared changes work with {living} of {all} Regions; no further Region can be lost before they stop."
            ),
            (Some(spare), true) => {
                format!(
                    "Shared changes work with {living} of {all} Regions; {spare} more can be lost before they stop."
                )
            }
        }
    }

    /// Describes what keeps the group from being whole.
    pub(super) fn details(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        match &self.leader {
            Some(leader) => {
                if !self.cut_off.is_empty() {
                    let regions = self.cut_off.join(", ");
                    sentences.push(format!("The leader {leader} does not reach {regions}. {SEE_NO_ANSWER}"));
                }
                if !self.strangers.is_empty() {
                    sentences.push(format!(
                        "The Regions form more than one group: the group that {leader} leads does not include {}. Stop the \
                         nodes of the group that you give up, and replace them with `meridian region replace`. See \
                         docs/members.md#replace-a-node.",
                        self.strangers.join(", ")
                    ));
                }
            }
            None if self.is_blank && !self.unknown.is_empty() => sentences.push(format!(
                "Start {}. The Regions that answer have empty disks, and a new cluster elects its first leader only when all \
                 its Regions run.",
                self.unknown.join(" and ")
            )),
            None if self.spare().is_none() && !self.empty.is_empty() => sentences.push(format!(
                "Regions with empty disks give no vote, so no leader can be elected: {}. `meridian recover plan` shows how \
                 the cluster continues. See docs/majority.md.",
                self.empty.join(", ")
            )),
            None => {}
        }
        if self.lacks_majority() && self.empty.is_empty() && !self.unknown.is_empty() {
            sentences.push(format!(
                "No key can move without a majority. Start or reconnect {}. After a permanent loss, \
                 `meridian recover plan` shows how the cluster continues. See docs/majority.md.",
                self.unknown.join(" or ")
            ));
        }
        for (from, to) in &self.relayed {
            sentences.push(format!(
                "{from} cannot connect to {to}, and depends on a third Region that relays its calls. See \
                 docs/health.md#two-regions-do-not-reach-each-other."
            ));
        }
        if !self.second_hand.is_empty() {
            sentences.push(format!(
                "The count of Regions includes {}: no answer arrived here, but another Region had one a moment ago. \
                 {SEE_NO_ANSWER}",
                self.second_hand.join(" and ")
            ));
        }
        sentences
    }
}

/// Returns whether a Region that answers is in another group than the leader. A Region that is joining has not learnt
/// the members yet.
fn is_stranger(status: &RegionStatus, leader: &RegionStatus) -> bool {
    let seen = leader.peers.iter().find(|peer| peer.node_id == status.node_id && peer.region == status.region);
    let knows_leader = status.joining || status.peers.iter().any(|peer| peer.node_id == leader.node_id);
    // A deposed leader steps down as soon as it hears of the later term.
    let leads_too = leads(status) && seen.is_some_and(|peer| peer.reachable) && status.term >= leader.term;
    status.region != leader.region && (seen.is_none() || !knows_leader || leads_too)
}
