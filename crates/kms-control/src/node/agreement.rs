//! Comparing the control states of all members at one index.
//!
//! Members that applied the same entries have the same state. A difference means a damaged store, different entries, or
//! a bug. A member that differs from the majority takes over the majority's state. Without a majority no member
//! changes, and the fault names all that differ.

use super::standing::Doubt;
use super::{ControlNode, Inner};
use crate::state_machine::StateDigest;
use futures::future::join_all;
use kms_proto::peer::v1 as pb;
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

/// Time between two comparisons.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// Control states that differ at the same index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateFault {
    /// Index at which they were compared.
    pub index: u64,
    /// The Regions that differ from the majority; all that differ when there is no majority.
    pub regions: BTreeSet<RegionName>,
    /// Whether a majority agrees, whose state the others take over.
    pub decided: bool,
}

/// Result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    Agreed,
    /// A majority agrees. These members differ from it.
    Differ(BTreeSet<u64>),
    /// These members differ, and no majority agrees.
    Undecided(BTreeSet<u64>),
}

/// The latest comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct Agreement {
    fault: Option<StateFault>,
    majority: BTreeSet<u64>,
}

/// Compares the states. Only voters make a majority: a new member has copied the state of another one.
fn judge(voters: &BTreeSet<u64>, digests: &BTreeMap<u64, StateDigest>) -> Verdict {
    let mut groups: BTreeMap<&StateDigest, BTreeSet<u64>> = BTreeMap::new();
    for (node_id, digest) in digests {
        groups.entry(digest).or_default().insert(*node_id);
    }
    let all = || digests.keys().copied();
    match groups.values().find(|group| group.intersection(voters).count() > voters.len() / 2) {
        _ if groups.len() <= 1 => Verdict::Agreed,
        Some(majority) => Verdict::Differ(all().filter(|node_id| !majority.contains(node_id)).collect()),
        None => Verdict::Undecided(all().collect()),
    }
}

pub(super) async fn compare_for_ever(inner: Arc<Inner>) {
    loop {
        tokio::time::sleep(COMPARE_INTERVAL).await;
        // The probes compare the states of an idle cluster.
        inner.probes.until_busy().await;
        compare(&inner).await;
    }
}

/// Compares the states of all members that answer. Returns `false` when this node's state differs from a majority's.
pub(super) async fn compare(inner: &Inner) -> bool {
    let own = inner.config.node_id;
    let Some((index, digests)) = collect(inner).await else {
        return inner.joining.standing().doubt() != Some(Doubt::StateDiffers);
    };
    let verdict = judge(&inner.voters(), &digests);
    let (differing, decided) = match verdict {
        Verdict::Agreed => (BTreeSet::new(), true),
        Verdict::Differ(nodes) => (nodes, true),
        Verdict::Undecided(nodes) => (nodes, false),
    };
    let regions: BTreeSet<RegionName> = differing.iter().filter_map(|id| inner.region_of(*id)).collect();
    let fault = (!regions.is_empty()).then_some(StateFault { index, regions, decided });
    let majority = digests.into_keys().filter(|node_id| decided && !differing.contains(node_id)).collect();
    report(inner, Agreement { fault, majority });
    let differs = decided && differing.contains(&own);
    if differs && inner.joining.standing().doubt() != Some(Doubt::StateDiffers) {
        inner.doubt(Doubt::StateDiffers).await;
    }
    !differs
}

/// Returns the checksums at the last index that all answering members have applied; `None` when there is nothing to
/// compare.
async fn collect(inner: &Inner) -> Option<(u64, BTreeMap<u64, StateDigest>)> {
    let peers = inner.peer_probes();
    let reached = peers.iter().filter(|peer| peer.reachable).filter_map(|peer| peer.applied);
    let index = reached.chain(*inner.shared.applied_index().borrow()).min().filter(|index| *index > 0)?;
    let own = inner.shared.digest_at(index)?;
    let deadline = inner.config.call_deadline();
    let links = inner.links.all();
    let asked = links.iter().map(|link| async move {
        let node_id = link.member.node_id;
        let request = pb::ProbeRequest { digest_index: Some(index), ..inner.probe_request(node_id) };
        let answer = link.probe(request, deadline).await.ok()?;
        let digest = answer.digest.as_ref().and_then(|digest| digest[..].try_into().ok())?;
        inner.take_answer(link, &answer).await.then_some((node_id, digest))
    });
    let others: BTreeMap<u64, StateDigest> = join_all(asked).await.into_iter().flatten().collect();
    // Read again, because the state may have been replaced meanwhile.
    if others.is_empty() || inner.shared.digest_at(index) != Some(own) {
        return None;
    }
    Some((index, others.into_iter().chain([(inner.config.node_id, own)]).collect()))
}

/// Stores the result and logs a change.
fn report(inner: &Inner, agreement: Agreement) {
    let mut latest = inner.agreement.lock().unwrap_or_else(PoisonError::into_inner);
    let named = |fault: &Option<StateFault>| fault.as_ref().map(|fault| (fault.regions.clone(), fault.decided));
    if named(&latest.fault) != named(&agreement.fault) {
        match &agreement.fault {
            None => tracing::info!("the control states of the Regions agree again"),
            Some(StateFault { index, regions, decided: true }) => tracing::error!(
                index,
                ?regions,
                "the control state of these Regions differs from the majority's: they are filled again"
            ),
            Some(StateFault { index, regions, decided: false }) => tracing::error!(
                index,
                ?regions,
                "the control states of these Regions differ, and no majority has the same state"
            ),
        }
    }
    *latest = agreement;
}

impl Inner {
    /// Returns whether a member's state was the majority's at the latest comparison.
    pub(super) fn agrees_with_majority(&self, node_id: u64) -> bool {
        self.agreement.lock().unwrap_or_else(PoisonError::into_inner).majority.contains(&node_id)
    }

    pub(super) fn state_fault(&self) -> Option<StateFault> {
        self.agreement.lock().unwrap_or_else(PoisonError::into_inner).fault.clone()
    }
}

impl ControlNode {
    /// Returns why this node takes no part in elections; `None` when it does, or has only just started.
    #[must_use]
    pub fn doubt(&self) -> Option<Doubt> {
        self.inner.joining.standing().doubt()
    }

    /// Returns whether this node's store is trusted, so that it may answer for shared properties.
    #[must_use]
    pub fn is_undoubted(&self) -> bool {
        self.inner.joining.is_done()
    }

    /// Returns when this node's store is in doubt; at once while it is.
    pub async fn doubted(&self) {
        let mut standing = self.inner.joining.follow();
        if standing.wait_for(|standing| standing.doubt().is_some()).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(voters: u64, states: &[(u64, u8)]) -> Verdict {
        judge(&(1..=voters).collect(), &states.iter().map(|(node_id, state)| (*node_id, [*state; 32])).collect())
    }

    #[test]
    fn a_majority_decides_which_state_is_wrong() {
        assert_eq!(judged(3, &[(1, 7), (2, 7), (3, 7)]), Verdict::Agreed);
        assert_eq!(judged(3, &[(1, 7), (2, 8), (3, 7)]), Verdict::Differ([2].into()));
        assert_eq!(judged(5, &[(1, 7), (2, 8), (3, 7), (4, 9), (5, 7)]), Verdict::Differ([2, 4].into()));
    }

    #[test]
    fn nobody_is_cut_off_without_a_majority() {
        assert_eq!(judged(2, &[(1, 7), (2, 8)]), Verdict::Undecided([1, 2].into()));
        assert_eq!(judged(3, &[(1, 7), (2, 8)]), Verdict::Undecided([1, 2].into()));
        // Two of five are not a majority.
        assert_eq!(judged(5, &[(1, 7), (2, 7), (3, 8)]), Verdict::Undecided([1, 2, 3].into()));
        assert_eq!(judged(3, &[(1, 7), (2, 7)]), Verdict::Agreed);
    }

    #[test]
    fn a_member_without_a_vote_makes_no_majority() {
        assert_eq!(judged(2, &[(1, 7), (2, 8), (3, 7)]), Verdict::Undecided([1, 2, 3].into()));
        assert_eq!(judged(2, &[(1, 7), (2, 7), (3, 8)]), Verdict::Differ([3].into()));
    }
}
