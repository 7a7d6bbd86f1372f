//! A new group of the surviving members, after a majority was lost permanently.
//!
//! An operator gives up the lost members at the survivor with the furthest log. That node's Raft then takes their votes
//! and confirmations for granted ([`GivenUp`](crate::network::GivenUp)), so the node leads the old membership. It
//! declares them lost, which begins a new epoch of the group, and removes them from Raft's membership. After that no
//! member is given up.
//!
//! Members that answer with an empty disk or an older copy give no vote, but are not given up. The node assumes their
//! votes for one election, and then fills them as any leader does.
//!
//! The given-up members are stored before that has an effect. A node that crashes in between continues after its start.

mod evidence;

use super::standing::{Doubt, Standing};
use super::status::ControlRole;
use super::{ControlNode, Inner};
use crate::ControlError;
use crate::log_store::Position;
use crate::types::LogId;
use evidence::{Alive, Objection};
use futures::future::join_all;
use kms_core::control::{ControlBody, ControlOutcome, MembershipBody, NewMember, RegionRole};
pub use kms_core::recovery::survivors::EntryId as LogPosition;
use kms_types::{RegionName, Timestamp};
use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait until the logs of the survivors no longer change.
const SETTLE_DEADLINE: Duration = Duration::from_secs(5);
/// Longest wait of an operator for the new group. It is formed later too.
const FORM_DEADLINE: Duration = Duration::from_secs(15);
/// Pause between two attempts to form it.
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// What a node has of the control log, and which voters it knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// How often a new group was formed after the loss of a majority.
    pub group_epoch: u64,
    /// The last entry in its log; `None` for an empty log.
    pub last: Option<LogPosition>,
    /// The voters, this node among them.
    pub members: Vec<SurveyedMember>,
    /// Numbers of the members that this node has given up and not removed yet.
    pub given_up: BTreeSet<u64>,
    /// Whether it leads, and a majority has just confirmed that.
    pub leads: bool,
}

/// A voter as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyedMember {
    /// Node number.
    pub node_id: u64,
    /// Region of the node.
    pub region: RegionName,
    /// Whether it answered the latest probe.
    pub is_reached: bool,
    /// The last entry that it is known to have stored.
    pub last_known: Option<LogPosition>,
    /// When it last answered; `None` if it has not since this node started.
    pub last_seen: Option<Timestamp>,
}

/// Why members are not given up.
#[derive(Clone, Debug, thiserror::Error)]
pub enum GiveUpError {
    /// A new group was formed since the operator's plan.
    #[error("the group has changed: its epoch is {current} now")]
    AnotherEpoch {
        /// The present epoch.
        current: u64,
    },
    /// A majority, or a member that is to be given up, is alive.
    #[error("{0}")]
    NotLost(String),
    /// The surviving members do not allow it.
    #[error("{0}")]
    Refused(String),
    /// Another survivor did not answer for some seconds.
    #[error("{0}")]
    Silent(String),
    /// The store of this node is in doubt.
    #[error("this Region cannot lead a new group: {0}")]
    InDoubt(Doubt),
    /// Another request is being carried out, the node has only just started, or its log still changes.
    #[error("{0}; try again")]
    Passing(String),
    /// The members are given up. The new group follows in the background.
    #[error("the lost members are given up, but the new group has not been formed yet; this Region continues to try")]
    NotFormedYet,
    /// The control log has stopped.
    #[error("the control log of this Region has stopped")]
    Stopped,
    /// The store failed.
    #[error(transparent)]
    Failed(#[from] ControlError),
}

fn position(id: LogId) -> LogPosition {
    LogPosition { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
}

impl ControlNode {
    /// Reports what this node has, for the decision about lost members. Needs no leader and sends no request.
    ///
    /// # Errors
    /// [`ControlError`] when the store fails.
    pub fn survey(&self) -> Result<Survey, ControlError> {
        let inner = &self.inner;
        let last = inner.last_entry()?.map(position);
        let peers = inner.peer_probes();
        let membership = Arc::clone(&inner.raft.metrics().borrow_watched().membership_config);
        let member = |node_id: u64| {
            let peer = peers.iter().find(|peer| peer.node_id == node_id);
            let is_self = node_id == inner.config.node_id;
            let known = inner.furthest_seen(node_id).and_then(|position| position.last).map(position);
            Some(SurveyedMember {
                node_id,
                region: RegionName::parse(&membership.get_node(&node_id)?.region).ok()?,
                is_reached: is_self || peer.is_some_and(|peer| peer.reachable),
                last_known: if is_self { last } else { known },
                last_seen: peer.and_then(|peer| peer.last_seen),
            })
        };
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        Ok(Survey {
            group_epoch: inner.shared.state().group_epoch(),
            last,
            members: voters.into_iter().filter_map(member).collect(),
            given_up: inner.log.given_up()?,
            leads: inner.leads_majority(),
        })
    }

    /// Gives up members that are lost permanently, and with them the majority. Forms a new group of the others, which
    /// this node leads, and returns the new group's epoch. May be repeated. Without `nodes`, this node only takes the lead
    /// of members whose stores are in doubt, and the epoch stays.
    ///
    /// # Errors
    /// [`GiveUpError`] when a majority is alive, a member to be given up is alive, another survivor does not answer or
    /// must lead, or the group's epoch is not `expected_epoch`.
    pub async fn give_up(&self, nodes: BTreeSet<u64>, expected_epoch: u64) -> Result<u64, GiveUpError> {
        let inner = Arc::clone(&self.inner);
        // Ends also if the caller is gone.
        let task = self.inner.spawn(async move {
            tokio::select! {
                outcome = inner.give_up(nodes, expected_epoch) => outcome,
                () = inner.stop.cancelled() => Err(GiveUpError::Stopped),
            }
        });
        task.await.unwrap_or(Err(GiveUpError::Stopped))
    }
}

/// Continues after a restart, and then forms a new group whenever members are given up.
pub(super) async fn form_groups(inner: Arc<Inner>) {
    let mut reported = String::new();
    let mut report = |error: Box<dyn Error + Send + Sync>| {
        let error = error.to_string();
        if error != reported {
            tracing::warn!(error, "the new group without the lost members cannot be formed yet");
            reported = error;
        }
    };
    loop {
        match inner.resume().await {
            Ok(true) => break,
            Ok(false) => {}
            Err(error) => report(error.into()),
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    let mut given_up = inner.given_up.follow();
    // Fails only when the node is gone.
    while given_up.wait_for(|nodes| !nodes.is_empty()).await.is_ok() {
        if let Err(error) = inner.form_group().await {
            report(error);
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
}

impl Inner {
    async fn give_up(&self, nodes: BTreeSet<u64>, expected_epoch: u64) -> Result<u64, GiveUpError> {
        let busy = |_held| GiveUpError::Passing("lost members are being given up already".to_owned());
        let _deciding = self.giving_up.try_lock().map_err(busy)?;
        let is_settled = self.has_applied_membership();
        let current = self.shared.state().group_epoch();
        if !nodes.is_empty() && nodes.iter().all(|node_id| self.has_left(*node_id)) {
            return Ok(current);
        }
        if current != expected_epoch {
            return Err(GiveUpError::AnotherEpoch { current });
        }
        if !is_settled && nodes.iter().any(|node_id| !self.voters().contains(node_id)) {
            // After a crash, this node may not know yet that they are removed.
            return Err(GiveUpError::Passing("the latest change of the members is not committed yet".to_owned()));
        }
        // The leader's task may have removed some of them before a crash.
        let nodes: BTreeSet<u64> = nodes.into_iter().filter(|node_id| !self.has_left(*node_id)).collect();
        let nodes = &nodes | &self.given_up.nodes();
        let doubtful = self.check_loss(&nodes).await?;
        self.log.keep_given_up(&nodes)?;
        self.log.barrier().await?;
        let regions: Vec<String> = nodes.iter().map(|node_id| self.name_of(*node_id)).collect();
        if !regions.is_empty() {
            tracing::warn!(?regions, "an operator gave up these members; this Region forms a new group without them");
        }
        self.given_up.set(nodes);
        self.lead_despite(doubtful).await?;
        let mut given_up = self.given_up.follow();
        match tokio::time::timeout(FORM_DEADLINE, given_up.wait_for(BTreeSet::is_empty)).await {
            Ok(Ok(_)) => Ok(self.shared.state().group_epoch()),
            Ok(Err(_)) => Err(GiveUpError::Stopped),
            Err(_elapsed) => Err(GiveUpError::NotFormedYet),
        }
    }

    /// Wins an election with the assumed votes of members whose stores are in doubt. Nothing is stored: after a crash,
    /// the operator repeats the request.
    async fn lead_despite(&self, doubtful: BTreeSet<u64>) -> Result<(), GiveUpError> {
        if doubtful.is_empty() {
            return Ok(());
        }
        let regions: Vec<String> = doubtful.iter().map(|node_id| self.name_of(*node_id)).collect();
        tracing::warn!(?regions, "an operator lets this Region lead without the votes of these members, to fill them");
        let _assumed = self.given_up.assume_votes(doubtful);
        let until = Instant::now() + SETTLE_DEADLINE;
        while let Err(error) = self.lead().await {
            if Instant::now() >= until {
                return Err(GiveUpError::Passing(format!("this Region has not been elected: {error}")));
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        Ok(())
    }

    /// Stands for election unless this node leads, also while it follows a leader that has lost its majority.
    async fn lead(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        if self.status().role != ControlRole::Leader {
            self.raft.trigger().elect(false).await?;
            let elected = self.raft.wait(Some(self.config.call_deadline()));
            elected.state(ServerState::Leader, "leading the surviving members").await?;
        }
        Ok(())
    }

    fn leads_majority(&self) -> bool {
        self.status().quorum_ack_ms.is_some_and(|age| age <= self.config.election_max_ms)
    }

    /// Checks until the survivors' logs no longer change. A leader that has lost its majority accepts entries for one
    /// more lease. Only after that is it certain which survivor has the furthest log. Returns the survivors whose
    /// stores are in doubt.
    async fn check_loss(&self, lost: &BTreeSet<u64>) -> Result<BTreeSet<u64>, GiveUpError> {
        let until = Instant::now() + SETTLE_DEADLINE;
        let mut before = None;
        loop {
            match self.examine(lost).await {
                Ok(now) if before.as_ref() == Some(&now) => {
                    return Ok(now.into_iter().filter(|(_, (_, in_doubt))| *in_doubt).map(|(id, _)| id).collect());
                }
                Ok(_) if Instant::now() >= until => {
                    return Err(GiveUpError::Passing("the logs of the surviving Regions still change".to_owned()));
                }
                Ok(now) => before = Some(now),
                Err(GiveUpError::Passing(_) | GiveUpError::Silent(_)) if Instant::now() < until => before = None,
                Err(error) => return Err(error),
            }
            tokio::time::sleep(self.config.call_deadline()).await;
        }
    }

    /// Asks all voters, and decides whether this node may give up these members. Returns the last entry of each
    /// survivor, and whether its store is in doubt.
    async fn examine(&self, lost: &BTreeSet<u64>) -> Result<BTreeMap<u64, (Option<LogId>, bool)>, GiveUpError> {
        match self.joining.standing() {
            Standing::Member => {}
            Standing::Asking => return Err(GiveUpError::Passing("this Region has only just started".to_owned())),
            Standing::Doubtful(doubt) => return Err(GiveUpError::InDoubt(doubt)),
        }
        let deadline = self.config.call_deadline();
        let links = self.links.all();
        let asked = links.iter().map(|link| async move {
            let node_id = link.member.node_id;
            let answer = link.probe(self.probe_request(node_id), deadline).await.ok()?;
            let position = answer.position.map(Position::from_pb).transpose().ok()?;
            let is_genuine = self.take_answer(link, &answer).await;
            let last = position.and_then(|position| position.last);
            // Any member that answers it is alive, also a stalled leader.
            let connected = answer.connectivity.map_or(answer.connected, |connectivity| connectivity.direct);
            is_genuine.then_some((node_id, Alive { last, in_doubt: answer.joining, connected }))
        });
        let mut alive: BTreeMap<u64, Alive> = join_all(asked).await.into_iter().flatten().collect();
        let own = self.config.node_id;
        alive.insert(own, Alive { last: self.last_entry()?, in_doubt: false, connected: Vec::new() });
        evidence::judge(own, &self.voter_sets(), lost, &alive).map_err(|objection| self.explain(objection))?;
        // Members in doubt confirm a leader that they would not elect.
        if alive.values().any(|member| member.in_doubt) && self.given_up.nodes().is_empty() && self.leads_majority() {
            return Err(GiveUpError::Passing("this Region still leads a majority".to_owned()));
        }
        Ok(alive.into_iter().map(|(node_id, member)| (node_id, (member.last, member.in_doubt))).collect())
    }

    fn explain(&self, objection: Objection) -> GiveUpError {
        let name = |node_id| self.name_of(node_id);
        match objection {
            // Its removal is being committed.
            Objection::NoVoter(node_id) if self.is_declared_lost(node_id) => {
                GiveUpError::Passing(format!("{} is being removed", name(node_id)))
            }
            Objection::NoVoter(node_id) => {
                GiveUpError::Refused(format!("{} does not vote in this cluster", name(node_id)))
            }
            Objection::Lives(node_id) => GiveUpError::NotLost(format!(
                "{} answers: only members that are lost permanently can be given up",
                name(node_id)
            )),
            // What a survivor reports of its connections may be some moments old.
            Objection::IsReached { node_id, by } => {
                GiveUpError::Passing(format!("{} still reaches {}", name(by), name(node_id)))
            }
            Objection::MajorityLives => {
                GiveUpError::NotLost("a majority of the members is alive: there is nothing to recover".to_owned())
            }
            Objection::Silent(node_id) => GiveUpError::Silent(format!(
                "{} does not answer, and it is not among the members to give up",
                name(node_id)
            )),
            Objection::Behind(node_id) => GiveUpError::Refused(format!(
                "{} must lead the new group, because it has the furthest log",
                name(node_id)
            )),
        }
    }

    /// Continues after a restart, if the members answer as they did when the others were given up. Returns whether
    /// nothing is left to decide.
    async fn resume(&self) -> Result<bool, GiveUpError> {
        // An operator's request takes precedence.
        let Ok(_deciding) = self.giving_up.try_lock() else { return Ok(false) };
        let stored = self.log.given_up()?;
        if stored.is_empty() || !self.given_up.nodes().is_empty() {
            return Ok(true);
        }
        let voters = self.voters();
        if stored.is_disjoint(&voters) {
            // The last change of the membership may still wait for its commit.
            let is_committed = !self.is_named(&stored);
            if is_committed {
                self.forget_given_up().await?;
            }
            return Ok(is_committed);
        }
        match self.check_loss(&(&stored & &voters)).await {
            Ok(doubtful) => {
                self.given_up.set(stored);
                self.lead_despite(doubtful).await?;
                Ok(true)
            }
            Err(GiveUpError::NotLost(reason)) if !stored.iter().any(|node_id| self.is_declared_lost(*node_id)) => {
                tracing::warn!(reason, "the members that were given up before the restart are kept");
                self.forget_given_up().await?;
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    /// Takes the next step towards a group without the given-up members.
    async fn form_group(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        let lost = self.given_up.nodes();
        if !self.is_named(&lost) {
            self.forget_given_up().await?;
            let epoch = self.shared.state().group_epoch();
            tracing::info!(epoch, "a new group without the lost members is formed");
            return Ok(());
        }
        self.lead().await?;
        self.declare_lost(&lost).await?;
        let removed = self.raft.change_membership(ChangeMembers::RemoveVoters(lost), false);
        tokio::time::timeout(self.config.propose_deadline(), removed).await??;
        Ok(())
    }

    /// Records in the control state that these members are lost. Has no effect on those recorded before.
    async fn declare_lost(&self, lost: &BTreeSet<u64>) -> Result<(), Box<dyn Error + Send + Sync>> {
        // Entries of former leaders count too.
        let index = self.committed_index(Instant::now() + self.config.propose_deadline()).await?;
        tokio::time::timeout(self.config.propose_deadline(), self.applied(index)).await??;
        if self.shared.state().members().len() == 0 {
            let founders = self.config.members.iter().map(|member| NewMember {
                node_id: member.node_id,
                region: member.region.clone(),
                address: member.address.clone(),
                witness: member.role == RegionRole::Witness,
            });
            self.propose(ControlBody::Membership(MembershipBody::Record(founders.collect()))).await?;
        }
        let state = self.shared.state();
        let takes_part = |node_id: &u64| state.member(*node_id).is_some_and(|entry| entry.standing.takes_part());
        let nodes: BTreeSet<u64> = lost.iter().copied().filter(takes_part).collect();
        if nodes.is_empty() {
            return Ok(());
        }
        let body = MembershipBody::DeclareLost { nodes, expected_epoch: state.group_epoch() };
        drop(state);
        match self.propose(ControlBody::Membership(body)).await?.outcome {
            ControlOutcome::Done => Ok(()),
            ControlOutcome::Refused(refusal) => Err(refusal.into()),
        }
    }

    async fn forget_given_up(&self) -> Result<(), ControlError> {
        self.log.keep_given_up(&BTreeSet::new())?;
        self.log.barrier().await?;
        self.given_up.set(BTreeSet::new());
        Ok(())
    }

    /// Returns whether a member was declared lost or removed, and Raft's membership no longer names it.
    fn has_left(&self, node_id: u64) -> bool {
        self.is_declared_lost(node_id) && !self.is_named(&[node_id].into())
    }

    fn is_declared_lost(&self, node_id: u64) -> bool {
        self.shared.state().member(node_id).is_some_and(|entry| !entry.standing.takes_part())
    }

    /// Returns whether one of these nodes votes. That is possible until the latest membership is committed.
    fn is_named(&self, nodes: &BTreeSet<u64>) -> bool {
        !self.has_applied_membership() || !self.voters().is_disjoint(nodes)
    }

    /// Returns whether this node has applied the latest membership in its log, which is therefore committed.
    fn has_applied_membership(&self) -> bool {
        let index = self.raft.metrics().borrow_watched().membership_config.log_id().map(|id| id.index);
        index <= *self.shared.applied_index().borrow()
    }

    /// Returns the sets of voters that must each have a majority. There are two while the membership changes.
    fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        self.raft.metrics().borrow_watched().membership_config.get_joint_config().clone()
    }

    fn last_entry(&self) -> Result<Option<LogId>, ControlError> {
        Ok(self.log.position()?.and_then(|position| position.last))
    }

    fn name_of(&self, node_id: u64) -> String {
        self.region_of(node_id).map_or_else(|| format!("node {node_id}"), |region| region.to_string())
    }
}
