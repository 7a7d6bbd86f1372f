//! `promote --from` and `--back-to`, the commands for operators, and what the control log must remember of them.

use super::World;
use kms_core::control::{ControlBody, ControlState, KeySet, MovePrimaries, OperatorBody};
use kms_types::{KeyId, KeyState, OperatorName, Rights};
use std::collections::BTreeMap;

impl World {
    /// Makes a Region the primary Region of all keys that share theirs with `key_id`.
    pub(super) fn take_over(&mut self, at: usize, key_id: &KeyId) -> bool {
        let from = self.sites[at].view.state.key_set(key_id).map(|set| set.primary.clone());
        self.promote_all(at, true, |_, set| Some(&set.primary) == from.as_ref())
    }

    /// Returns the keys that have left a Region to it.
    pub(super) fn take_back(&mut self, at: usize) -> bool {
        let region = self.sites[at].region.clone();
        self.promote_all(at, false, |state, set| state.left_regions(&set.key_id).contains(&region))
    }

    fn promote_all(&mut self, at: usize, is_departure: bool, wanted: impl Fn(&ControlState, &KeySet) -> bool) -> bool {
        let site = &self.sites[at];
        let (state, to) = (&site.view.state, site.region.clone());
        let sets = state.key_sets().filter(|set| set.primary != to && wanted(state, set));
        let ready = sets.filter(|set| self.can_be_primary(at, &set.key_id));
        let epochs: BTreeMap<_, _> = ready.map(|set| (set.key_id, set.epoch)).collect();
        let may_propose = self.is_certain(at) && !epochs.is_empty();
        may_propose && self.propose(at, ControlBody::MovePrimaries(MovePrimaries { to, epochs, is_departure }))
    }

    /// Returns whether a Region has a usable replica.
    pub(super) fn can_be_primary(&self, at: usize, key_id: &KeyId) -> bool {
        let state = self.sites[at].disk.regional.key(key_id).map(|record| record.state());
        state.is_some_and(|state| !state.is_pending_deletion() && state != KeyState::Creating)
    }

    /// Revokes an administrator, even the last one. If the Region knows of only one, it may create another instead.
    pub(super) fn change_operators(&mut self, at: usize) -> bool {
        let named = &self.sites[at].view.state.operators().named;
        let mut active = named.iter().filter(|(_, entry)| entry.revoked_at.is_none());
        let body = match (active.next(), active.next().is_some() || at == 0) {
            (Some((name, _)), true) => OperatorBody::Revoke(name.clone()),
            _ => OperatorBody::Create(OperatorName::parse(&format!("admin-{}", named.len())).unwrap(), Rights::Admin),
        };
        self.propose(at, ControlBody::Operators(body))
    }

    /// Checks that no command undoes a revocation or revokes everybody, and that exactly the keys which have left a Region
    /// would return to it.
    pub(super) fn check_departures(&self, before: &ControlState, body: &ControlBody) -> Result<(), String> {
        let after = &self.latest.state;
        let revoked =
            |state: &ControlState| state.operators().named.values().filter(|it| it.revoked_at.is_some()).count();
        if revoked(after) < revoked(before) || revoked(after) == after.operators().named.len() {
            return Err(format!("access: the operators are {:?}", after.operators()));
        }
        for (old, new) in after.key_sets().filter_map(|new| Some((before.key_set(&new.key_id)?, new))) {
            let (was, is) = (before.left_regions(&new.key_id), after.left_regions(&new.key_id));
            let is_right = match body {
                _ if old.primary == new.primary => was == is,
                ControlBody::MovePrimaries(_) if was.contains(&new.primary) => !is.contains(&new.primary),
                ControlBody::MovePrimaries(body) => {
                    is.starts_with(was) && is.contains(&old.primary) == body.is_departure
                }
                _ => is.is_empty(),
            };
            if !is_right {
                return Err(format!("{}: it had left {was:?}, and now {is:?}", new.key_id));
            }
        }
        Ok(())
    }
}
