//! Bootstraps a cluster exactly once.
//!
//! An empty store looks the same before the bootstrap and after the loss of a disk, and the configuration names only the
//! first members. So the bootstrap node bootstraps a cluster only if all of this holds:
//!
//! - Enough other initial members report an empty store that the remaining ones cannot be a majority. With three, both others
//!   have to answer. There is no deadline after which the node would bootstrap a cluster without them.
//! - The same is true of the members that it last knew (`members_file.rs`).
//! - No member of an existing cluster has called it or another bootstrapping node during the bootstrap wait. Members probe each
//!   other several times a second.
//! - No bootstrapping node that answers runs an earlier version, which would stop at the first command.
//! - No node that answers has a backup folder of this installation ([`crate::LocalReplicas::prevents_founding`]).
//!
//! After the loss of all stores the configurations may name different members, and none may have `bootstrap`. An operator
//! then gives every node the same members ([`ControlNode::order_bootstrap`]). They take the place of both lists above,
//! and the one with the lowest number bootstraps the cluster.

use super::{ControlNode, Inner};
use crate::ControlError;
use crate::config::Member;
use crate::types::MemberNode;
use futures::future::join_all;
use kms_core::control::FormatLevel;
use kms_core::recovery::survivors::witnesses_needed;
use kms_proto::peer::v1 as pb;
use openraft::errors::{InitializeError, RaftError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Pause between two rounds of asking the others.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// What this node has learnt about its cluster from other nodes.
#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    exists: AtomicBool,
    /// Whether the log says that a bootstrapping node runs an earlier version.
    has_named_earlier_version: AtomicBool,
    /// The node that bootstraps the cluster on an operator's order.
    ordered_founder: watch::Sender<Option<u64>>,
    /// Notified when other nodes can call this one.
    pub(super) listens: Notify,
}

impl Bootstrap {
    /// Records that a node has shown a log of this cluster.
    pub(crate) fn note_existing(&self) {
        self.exists.store(true, Ordering::Release);
    }

    /// Returns whether the cluster is known to exist.
    pub(super) fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }
}

impl ControlNode {
    /// Lets this empty node take part in a bootstrap with these members. Has no effect once it knows of a cluster.
    ///
    /// # Errors
    /// [`ControlError::Configuration`] when the members contradict each other, or lack this node.
    pub fn order_bootstrap(&self, mut members: Vec<Member>) -> Result<(), ControlError> {
        let inner = &self.inner;
        // The operator may reach a node at another address than the Regions do.
        for member in &mut members {
            if let Some(configured) = inner.config.members.iter().find(|known| known.node_id == member.node_id) {
                member.address.clone_from(&configured.address);
            }
        }
        crate::ControlConfig { members: members.clone(), ..inner.config.clone() }.check()?;

        if inner.status().is_unbootstrapped {
            let founder = members.iter().map(|member| member.node_id).min();
            inner.members.set_founders(members);
            inner.bootstrap.ordered_founder.send_replace(founder);
        }
        Ok(())
    }
}

/// Bootstraps the cluster if it does not exist, and this node is to do that. `remembered` are the members that this node
/// knew before its start, if they were not the initial members.
pub(super) async fn found_cluster(inner: Arc<Inner>, mut remembered: Vec<Member>) {
    if !matches!(inner.log.is_pristine(), Ok(true)) {
        return;
    }
    let own = inner.config.node_id;
    let is_founder = |ordered: &Option<u64>| ordered.map_or(inner.config.bootstrap, |founder| founder == own);
    let mut order = inner.bootstrap.ordered_founder.subscribe();

    if inner.config.bootstrap && inner.config.founding_wait_ms > 0 {
        inner.bootstrap.listens.notified().await;
        tokio::time::sleep(Duration::from_millis(inner.config.founding_wait_ms)).await;
    }

    let mut has_warned = false;
    while !inner.bootstrap.exists() {
        let Ok(ordered) = order.wait_for(is_founder).await.map(|ordered| *ordered) else { return };
        if ordered.is_some() {
            remembered.clear();
        }
        let founders = &inner.members.founders();
        let (founders_are_empty, others_are_empty) =
            tokio::join!(are_empty(&inner, founders, false), are_empty(&inner, &remembered, false));
        if *order.borrow() != ordered {
            continue;
        }

        // The second round allows the others to vote for the bootstrapping node.
        if founders_are_empty && others_are_empty && are_empty(&inner, founders, true).await {
            return initialise(&inner, founders).await;
        }
        let awaits_remembered = !remembered.is_empty() && !others_are_empty;
        if awaits_remembered && !inner.bootstrap.exists() && !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                file = ?inner.config.members_file,
                "this node's store is empty, and it waits for the members of its cluster that this file names. If the \
                 whole cluster is lost, delete the file and restart the node to bootstrap a new one"
            );
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    tracing::info!("the cluster exists already; this node joins it with an empty log");
}

/// Returns whether so many of these members have empty stores that the remaining ones cannot be a majority, and no node
/// knows of a cluster.
async fn are_empty(inner: &Inner, members: &[Member], bootstrap: bool) -> bool {
    let others = members.iter().filter(|member| member.node_id != inner.config.node_id);
    let asked = others.map(|member| async move {
        let link = inner.links.direct_to(member);
        let request = pb::ProbeRequest { founding: bootstrap, ..inner.probe_request(member.node_id) };
        let answer = link.probe(request, inner.config.call_deadline()).await.ok()?;
        (inner.take_answer(&link, &answer).await && answer.pristine).then_some(answer)
    });
    let empty: Vec<pb::ProbeResponse> = join_all(asked).await.into_iter().flatten().collect();
    if let Some(earlier) = empty.iter().find(|answer| FormatLevel(answer.format_level) < FormatLevel::LATEST) {
        if !inner.bootstrap.has_named_earlier_version.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                region = earlier.region,
                "no cluster is bootstrapped until this Region runs the same version"
            );
        }
        return false;
    }

    let is_prevented = inner.ports.local.prevents_founding() || empty.iter().any(|answer| answer.prevents_founding);
    empty.len() >= witnesses_needed(members.len()) && !is_prevented && !inner.bootstrap.exists()
}

async fn initialise(inner: &Inner, founders: &[Member]) {
    let members: BTreeMap<u64, MemberNode> =
        founders.iter().map(|member| (member.node_id, MemberNode { region: member.region.to_string() })).collect();
    let id = Some(u128::from_be_bytes((inner.ports.draw_proposal_id)().0));
    match inner.bootstrap_id.take(id) {
        Ok(own) if own == id => {}
        Ok(_) => return tracing::info!("another member has bootstrapped the cluster"),
        Err(error) => return tracing::error!(%error, "the cluster cannot be bootstrapped"),
    }
    inner.finish_joining().await;
    match inner.raft.initialize(members).await {
        Ok(()) => tracing::info!("bootstrapped the cluster"),
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
            tracing::info!("another member has bootstrapped the cluster");
        }
        Err(RaftError::APIError(error)) => {
            tracing::error!(%error, "the cluster cannot be bootstrapped");
        }
        Err(RaftError::Fatal(fatal)) => {
            tracing::error!(error = %inner.stop_reason(&fatal), "the cluster cannot be bootstrapped");
        }
    }
}
