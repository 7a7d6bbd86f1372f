//! The review of a store after a start, in the order of `kms-node/src/node/membership/review.rs`, and the
//! operator's decision about the dates that it holds.

use super::World;
use super::access::Withdrawal;
use kms_core::control::HolderStatus;
use kms_core::recovery::behind::{Baseline, Knowledge};
use kms_core::regional::{RegionalBody, Resolution, ScheduledDestruction};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// After this time, the change that closed a store is committed or never will be.
pub(crate) const DECIDED_AFTER: Duration = Duration::from_secs(20);

impl World {
    pub(super) fn begin_review(&mut self, at: usize) {
        let (now, site) = (self.wall(at), &mut self.sites[at]);
        let (index, since) = *site.disk.unreviewed.get_or_insert((site.view.index, now));
        let states = (&*site.disk.regional, &*site.view.state);
        let baseline = Baseline::take(&site.region, states, since, index != site.view.index);
        site.baseline = Some(Arc::new(baseline));
    }

    pub(super) fn knowledge(&self, at: usize) -> Knowledge {
        if self.sites[at].baseline.is_some() { Knowledge::MayBeBehind } else { Knowledge::Current }
    }

    /// Does the work that waits for a linearisable read: one round of corrections, and opening a store whose departure
    /// has not happened. Returns whether there was any.
    pub(crate) fn review(&mut self, at: usize) -> bool {
        let site = &self.sites[at];
        let opens = site.disk.closed.is_some_and(|since| self.now.since(since) >= DECIDED_AFTER);
        if !(opens || site.baseline.is_some()) || !self.is_certain(at) {
            return false;
        }
        let site = &mut self.sites[at];
        (site.votes, site.has_voted) = (true, true);
        site.disk.closed.take_if(|_| opens);
        let Some(baseline) = &site.baseline else { return true };
        let corrections = baseline.corrections(&site.disk.regional, &site.view.state, site.disk.is_copy);
        if corrections.is_empty() {
            (site.baseline, site.disk.unreviewed, site.disk.is_copy) = (None, None, false);
            site.disk.view = site.view.clone();
            self.tell_of_log(at);
            self.touched.extend(self.keys.iter().copied());
        }
        for body in corrections {
            self.submit(at, body);
        }
        true
    }

    /// `meridian region held-dates`. The operator asks the keys' owners, and applies the dates that are still wanted and
    /// due. Returns whether any date was held.
    pub(crate) fn resolve_held_dates(&mut self, at: usize) -> bool {
        let regional = Arc::clone(&self.sites[at].disk.regional);
        let site = &self.sites[at];
        // An operator is slower than a node's report that a key is ready, before which the node holds a waiting deletion again.
        let is_returning = |date: &ScheduledDestruction| {
            let holder = site.view.state.key_set(&date.key_id).and_then(|set| set.holders.get(&site.region));
            date.at.is_none() && holder.is_some_and(|holder| holder.status != HolderStatus::Ready)
        };
        let dates: Vec<ScheduledDestruction> =
            regional.held_dates(None).copied().filter(|it| site.baseline.is_none() && !is_returning(it)).collect();
        for date in &dates {
            let is_wanted = match date.material_id {
                Some(material_id) => self.has_ended(at, (date.key_id, material_id)),
                None => self.may_delete(at, date.key_id),
            };
            if let Some(material_id) = date.material_id.filter(|_| !is_wanted) {
                self.allow(at, date.key_id, |it| *it == Withdrawal::Import(material_id));
            }
            let resolution = if is_wanted { Resolution::Apply } else { Resolution::Discard };
            self.submit(at, RegionalBody::ResolveSuspensions(BTreeSet::from([*date]), resolution));
        }
        !dates.is_empty()
    }
}
