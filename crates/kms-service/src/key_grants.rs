//! The grants on one key, indexed by grantee and constraints for decisions, and by ID for grant tokens.

mod by_demands;
mod context_names;

use by_demands::ByDemands;
use context_names::ContextNames;
use kms_core::regional::{GrantPrincipal, GrantRecord};
use kms_policy::RequestContext;
use kms_types::GrantId;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

type ById = papaya::HashMap<GrantId, Arc<GrantRecord>>;

/// The grants on one key. Readers take no lock; the publisher of rows is the only writer. A key without grants needs
/// almost no memory.
#[derive(Default)]
pub(crate) struct KeyGrants(OnceLock<Box<Maps>>);

#[derive(Default)]
struct Maps {
    by_id: ById,
    /// Without grants to services, because no request comes from one.
    by_grantee: papaya::HashMap<String, Arc<ById>>,
    /// The same grants as `by_grantee`.
    by_demands: ByDemands,
    context_names: ContextNames,
}

impl std::fmt::Debug for KeyGrants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "KeyGrants({})", self.0.get().map_or(0, |maps| maps.by_id.len()))
    }
}

impl KeyGrants {
    pub(crate) fn insert(&self, grant: &Arc<GrantRecord>) {
        let maps = self.0.get_or_init(Box::default);
        let former = maps.by_id.pin().get(&grant.grant_id).cloned();
        if former.is_some_and(|former| maps.by_demands.path(&former) != maps.by_demands.path(grant)) {
            self.remove(&grant.grant_id);
        }

        maps.by_demands.insert(grant);
        if let GrantPrincipal::Arn(grantee) = &grant.grantee {
            let by_grantee = maps.by_grantee.pin();
            let of_grantee = match by_grantee.get(grantee) {
                Some(of_grantee) => Arc::clone(of_grantee),
                None => Arc::clone(by_grantee.get_or_insert_with(grantee.clone(), Arc::default)),
            };
            of_grantee.pin().insert(grant.grant_id, Arc::clone(grant));
        }
        maps.context_names.add(grant);
        if let Some(replaced) = maps.by_id.pin().insert(grant.grant_id, Arc::clone(grant)) {
            maps.context_names.remove(replaced);
        }
    }

    pub(crate) fn remove(&self, grant_id: &GrantId) {
        let Some(maps) = self.0.get() else { return };
        let by_id = maps.by_id.pin();
        let Some(grant) = by_id.remove(grant_id) else { return };
        maps.by_demands.remove(grant);
        maps.context_names.remove(grant);

        let GrantPrincipal::Arn(grantee) = &grant.grantee else { return };
        let by_grantee = maps.by_grantee.pin();
        let Some(of_grantee) = by_grantee.get(grantee) else { return };
        of_grantee.pin().remove(grant_id);
        if of_grantee.is_empty() {
            by_grantee.remove(grantee);
        }
    }

    /// Returns whether the key has had a grant since the node's start.
    pub(crate) fn has_had_any(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns whether the grant exists.
    pub(crate) fn has(&self, grant_id: &GrantId) -> bool {
        self.0.get().is_some_and(|maps| maps.by_id.pin().contains_key(grant_id))
    }

    /// Returns the names in the encryption context that any grant on the key tests; none if this grantee has no grant.
    pub(crate) fn context_names_for(&self, grantee: &str) -> Vec<String> {
        match self.0.get() {
            Some(maps) if maps.by_grantee.pin().contains_key(grantee) => maps.context_names.all(),
            Some(_) | None => Vec::new(),
        }
    }

    /// Calls `see` for each grant to this grantee, until it returns `Break`.
    pub(crate) fn walk(&self, grantee: &str, see: &mut dyn FnMut(&GrantRecord) -> ControlFlow<()>) -> ControlFlow<()> {
        let Some(maps) = self.0.get() else { return ControlFlow::Continue(()) };
        let by_grantee = maps.by_grantee.pin();
        let Some(of_grantee) = by_grantee.get(grantee) else { return ControlFlow::Continue(()) };
        of_grantee.pin().values().try_for_each(|grant| see(grant))
    }

    /// Walks like [`Self::walk`], but skips grants whose constraints the request cannot meet.
    pub(crate) fn walk_for(
        &self,
        grantee: &str,
        request: &RequestContext<'_>,
        see: &mut dyn FnMut(&GrantRecord) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let Some(maps) = self.0.get() else { return ControlFlow::Continue(()) };
        if !maps.by_grantee.pin().contains_key(grantee) {
            return ControlFlow::Continue(());
        }

        match request.met_demands() {
            Some(met) => maps.by_demands.walk(grantee, &met, see),
            None => self.walk(grantee, see),
        }
    }
}

#[cfg(test)]
mod tests;
