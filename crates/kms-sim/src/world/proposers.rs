//! Which Region proposes a command that not every member may propose.

use super::World;
use crate::steps::Boxes as _;
use kms_core::control::{ControlBody, RecoveryBody};

impl World {
    /// Returns the Region through which an operator makes a change: one with a majority, and a witness as the last choice.
    pub(super) fn for_operator(&self) -> Option<usize> {
        let serves = |at: &usize| !self.sites[*at].witness && self.has_majority(*at);
        let first = self.with_majority()?;
        [first].into_iter().chain(self.members()).find(serves).or(Some(first))
    }

    /// Returns the proposer and its command: a holder, if it must confirm a restore. `None` if no holder does.
    pub(super) fn through_holder(&self, at: usize, body: ControlBody) -> Option<(usize, ControlBody)> {
        let ControlBody::Recovery(RecoveryBody::RestoreMaterial(request)) = &body else { return Some((at, body)) };
        let (from, known) = (&self.sites[at].region, &self.sites[at].view.state);
        let set = known.key_set(&request.key_id).filter(|set| request.extends(set));
        let holders = set.map(|set| known.confirming_holders(set, from)).unwrap_or_default();
        if holders.is_empty() {
            return Some((at, body));
        }
        let answering = holders.into_iter().filter_map(|region| self.site(region));
        answering.filter(|holder| self.reaches(at, *holder) && self.has_majority(*holder)).find_map(|holder| {
            let site = &self.sites[holder];
            let opens = |_: &_, id: &_, sealed: &_| site.keyring().open(sealed).as_ref() == Some(id);
            let confirmed = self.latest.state.confirmation(&site.region, from, *request.clone(), opens)?;
            Some((holder, ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(confirmed)))))
        })
    }
}
