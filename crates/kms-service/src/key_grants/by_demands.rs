//! Finds the grants whose constraints a request can meet, without reading the others.
//!
//! The index is a trie. A grant's path begins with its grantee, and continues with its demands in the order of their
//! hashes. A search follows only the demands that the request meets. So it reaches exactly the grants whose demands are
//! all met, however many pairs they share with other grants.
//!
//! A node is stored under the keyed hash of its path. The index only proposes grants, and the decision checks each of
//! them, so a collision of hashes cannot allow a request.

use super::ById;
use crate::authorise::constraints_of;
use kms_core::regional::GrantRecord;
use kms_policy::Demand;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Most grants of a node that are copied for each change. A concurrent map for every node would need too much memory.
const COPIED_MAX: usize = 16;

/// The grants on one key. Readers take no lock; there is one writer.
#[derive(Default)]
pub(super) struct ByDemands {
    hasher: RandomState,
    nodes: papaya::HashMap<u64, Node>,
}

#[derive(Clone, Default)]
struct Node {
    children: usize,
    /// The grants whose path ends here.
    grants: Grants,
}

#[derive(Clone)]
enum Grants {
    Few(Vec<Arc<GrantRecord>>),
    Many(Arc<ById>),
}

impl ByDemands {
    /// Adds a grant, or replaces the one with the same ID and path.
    pub(super) fn insert(&self, grant: &Arc<GrantRecord>) {
        let nodes = self.nodes.pin();
        for (height, place) in self.path(grant).into_iter().rev().enumerate() {
            let existing = nodes.get(&place);
            let mut node = existing.cloned().unwrap_or_default();
            if height == 0 {
                node.grants.insert(grant);
            } else {
                node.children += 1;
            }
            nodes.insert(place, node);

            if existing.is_some() {
                return;
            }
        }
    }

    /// Removes a grant, and the nodes that only it needed.
    pub(super) fn remove(&self, grant: &GrantRecord) {
        let nodes = self.nodes.pin();
        for (height, place) in self.path(grant).into_iter().rev().enumerate() {
            let Some(mut node) = nodes.get(&place).cloned() else { return };
            if height == 0 {
                node.grants.remove(grant);
            } else {
                node.children = node.children.saturating_sub(1);
            }

            if node.children > 0 || !node.grants.is_empty() {
                nodes.insert(place, node);
                return;
            }
            nodes.remove(&place);
        }
    }

    /// Calls `see` for each grant to this grantee whose demands are all among `met`, until it returns `Break`.
    pub(super) fn walk(
        &self,
        grantee: &str,
        met: &[Demand<'_>],
        see: &mut dyn FnMut(&GrantRecord) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.descend(self.hasher.hash_one(grantee), &self.steps(met), see)
    }

    /// Returns the places of the nodes from the grantee to the grant; none for a grant to a service.
    pub(super) fn path(&self, grant: &GrantRecord) -> Vec<u64> {
        let Some(grantee) = grant.grantee.arn() else { return Vec::new() };

        let mut place = self.hasher.hash_one(grantee);
        let mut path = vec![place];
        for step in self.steps(&constraints_of(&grant.constraints).demands()) {
            place = self.hasher.hash_one((place, step));
            path.push(place);
        }
        path
    }

    fn steps(&self, demands: &[Demand<'_>]) -> Vec<u64> {
        let mut steps: Vec<u64> = demands.iter().map(|demand| self.hasher.hash_one(demand)).collect();
        steps.sort_unstable();
        steps.dedup();
        steps
    }

    /// Visits a node and the nodes below it. The limits on a grant's constraints bound the depth.
    fn descend(
        &self,
        place: u64,
        mut steps: &[u64],
        see: &mut dyn FnMut(&GrantRecord) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let nodes = self.nodes.pin();
        let Some(node) = nodes.get(&place) else { return ControlFlow::Continue(()) };
        node.grants.walk(see)?;

        if node.children > 0 {
            while let Some((step, later)) = steps.split_first() {
                self.descend(self.hasher.hash_one((place, *step)), later, see)?;
                steps = later;
            }
        }
        ControlFlow::Continue(())
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

impl Default for Grants {
    fn default() -> Self {
        Self::Few(Vec::new())
    }
}

impl Grants {
    fn insert(&mut self, grant: &Arc<GrantRecord>) {
        match self {
            Self::Many(many) => {
                many.pin().insert(grant.grant_id, Arc::clone(grant));
            }
            Self::Few(few) => {
                few.retain(|other| other.grant_id != grant.grant_id);
                few.push(Arc::clone(grant));
                if few.len() > COPIED_MAX {
                    let many = few.drain(..).map(|grant| (grant.grant_id, grant)).collect();
                    *self = Self::Many(Arc::new(many));
                }
            }
        }
    }

    fn remove(&mut self, grant: &GrantRecord) {
        match self {
            Self::Many(many) => {
                many.pin().remove(&grant.grant_id);
            }
            Self::Few(few) => few.retain(|other| other.grant_id != grant.grant_id),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Many(many) => many.is_empty(),
            Self::Few(few) => few.is_empty(),
        }
    }

    fn walk(&self, see: &mut dyn FnMut(&GrantRecord) -> ControlFlow<()>) -> ControlFlow<()> {
        match self {
            Self::Many(many) => many.pin().values().try_for_each(|grant| see(grant)),
            Self::Few(few) => few.iter().try_for_each(|grant| see(grant)),
        }
    }
}
