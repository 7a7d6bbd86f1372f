//! The events of an exploration: every way in which a cluster can continue.

use super::requests::WINDOW_DAYS;
use super::{Damage, Kind, Request, World};
use kms_core::control::ControlOutcome;
use kms_core::regional::Lifecycle;
use std::fmt;
use std::time::Duration;

/// Most keys that a cluster ever has.
const KEYS_MAX: usize = 2;
/// Most proposals whose outcome is open at the same time.
const IN_FLIGHT_MAX: usize = 2;

/// One event. Regions, keys and proposals have numbers from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A client or an operator sends a request to a Region.
    Request {
        /// The Region.
        at: u8,
        /// The request.
        request: Request,
        /// The key; any number for requests that name none.
        key: u8,
    },
    /// A proposal is committed. With several on their way, the order is open.
    Commit(u8),
    /// A proposal is lost.
    Lose(u8),
    /// A proposer gives up before the outcome is known. The proposal may still be committed.
    GiveUp(u8),
    /// A Region learns everything that was committed.
    Follow(u8),
    /// A Region takes the next step for a key.
    Step {
        /// The Region.
        at: u8,
        /// The key.
        key: u8,
    },
    /// A Region does what is due for a key.
    Due {
        /// The Region.
        at: u8,
        /// The key.
        key: u8,
    },
    /// A Region reviews its store after a start, and brings its entry in the list of Regions up to date.
    Line(u8),
    /// The leader continues to remove a Region.
    Removal,
    /// All waiting periods end.
    Wait,
    /// A node restarts.
    Crash(u8),
    /// A Region loses its disk.
    LoseDisk(u8),
    /// A Region gets an older copy of its disk.
    PutCopyBack(u8),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request { at, request, key } => write!(f, "Region {at} is asked: {request:?}, key {key}"),
            Self::Commit(sent) => write!(f, "proposal {sent} is committed"),
            Self::Lose(sent) => write!(f, "proposal {sent} is lost"),
            Self::GiveUp(sent) => write!(f, "the proposer of {sent} gives up"),
            Self::Follow(at) => write!(f, "Region {at} learns what was committed"),
            Self::Step { at, key } => write!(f, "Region {at} takes a step for key {key}"),
            Self::Due { at, key } => write!(f, "Region {at} does what is due for key {key}"),
            Self::Line(at) => write!(f, "Region {at} updates its entry"),
            Self::Removal => f.write_str("the leader continues a removal"),
            Self::Wait => f.write_str("all waiting periods end"),
            Self::Crash(at) => write!(f, "Region {at} restarts"),
            Self::LoseDisk(at) => write!(f, "Region {at} loses its disk"),
            Self::PutCopyBack(at) => write!(f, "Region {at} gets an older copy of its disk"),
        }
    }
}

impl World {
    /// Returns the events that may be possible now. Some turn out to have no effect.
    pub(crate) fn events(&self) -> Vec<Event> {
        let count = |length: usize| 0..u8::try_from(length).unwrap();
        let sites = || count(self.sites.len());
        let mut events = Vec::with_capacity(64);
        for sent in count(self.in_flight.len()) {
            events.extend([Event::Commit(sent), Event::Lose(sent)]);
            if self.left.faults > 0 {
                events.push(Event::GiveUp(sent));
            }
        }
        events.extend([Event::Removal, Event::Wait]);
        for at in sites().filter(|at| self.takes_part(usize::from(*at))) {
            events.extend([Event::Follow(at), Event::Line(at)]);
            events.extend(count(self.keys.len()).flat_map(|key| [Event::Step { at, key }, Event::Due { at, key }]));
            if self.left.faults > 0 {
                events.extend([Event::Crash(at), Event::LoseDisk(at), Event::PutCopyBack(at)]);
            }
        }
        if self.left.requests > 0 {
            for at in sites() {
                let ask = |request, key| Event::Request { at, request, key };
                events.extend(
                    [Request::Create(Kind::MultiRegion), Request::Join, Request::Leave].map(|request| ask(request, 0)),
                );
                for key in count(self.keys.len()) {
                    let replicate = sites().map(Request::Replicate);
                    let others = [Request::Rotate, Request::ActivateWithoutOthers, Request::Promote];
                    let own = [Request::Delete, Request::CancelDeletion, Request::Restore];
                    events.extend(replicate.chain(others).chain(own).map(|request| ask(request, key)));
                }
            }
        }
        events
    }

    /// Carries out an event. Returns `false` if it has no effect, or if the exploration leaves it out.
    ///
    /// # Errors
    /// The promise that is broken.
    pub(crate) fn happen(&mut self, event: Event) -> Result<bool, String> {
        self.now = self.now.plus(Duration::from_millis(1));
        let at = |at: u8| usize::from(at);
        let done = match event {
            Event::Request { at, request, key } => {
                self.left.requests -= 1;
                let key_id = self.keys.get(usize::from(key)).copied();
                let fits = !matches!(request, Request::Create(_)) || self.keys.len() < KEYS_MAX;
                let is_member = request == Request::Join || self.takes_part(usize::from(at));
                fits && is_member && self.request(usize::from(at), request, key_id.as_ref())
            }
            Event::Commit(sent) => return self.happen_commit(at(sent)),
            Event::Lose(sent) => {
                self.in_flight.remove(at(sent));
                true
            }
            Event::GiveUp(sent) => {
                self.left.faults -= 1;
                !std::mem::replace(&mut self.in_flight[at(sent)].forgotten, true)
            }
            Event::Follow(region) => {
                let latest = self.latest.clone();
                let is_behind = self.sites[at(region)].view.index < latest.index;
                self.follow(at(region), &latest);
                is_behind
            }
            Event::Step { at, key } => {
                let (at, key_id) = (usize::from(at), self.keys[usize::from(key)]);
                let done = self.step(at, &key_id);
                self.recovered(at);
                done
            }
            Event::Due { at, key } => {
                let key_id = self.keys[usize::from(key)];
                self.do_due(usize::from(at), Some(key_id))
            }
            Event::Line(region) => self.review(at(region)) | self.renew_line(at(region)),
            Event::Removal => self.advance_removal(),
            Event::Wait => self.end_waiting_periods(),
            Event::Crash(region) => {
                self.left.faults -= 1;
                self.crash(at(region));
                true
            }
            Event::LoseDisk(region) => {
                self.left.faults -= 1;
                self.can_spare(at(region)).then(|| self.lose_disk(at(region), Damage::Disk)).is_some()
            }
            Event::PutCopyBack(region) => {
                self.left.faults -= 1;
                self.can_spare(at(region)) && self.put_copy_back(at(region))
            }
        };
        Ok(done && self.in_flight.len() <= IN_FLIGHT_MAX)
    }

    /// Commits a proposal. A refused one leaves no trace, so that the number of states stays small.
    fn happen_commit(&mut self, sent: usize) -> Result<bool, String> {
        let sent = self.in_flight.remove(sent);
        let before = self.latest.clone();
        if self.commit(&sent)? != Some(ControlOutcome::Done) {
            self.latest = before;
        }
        Ok(true)
    }

    fn end_waiting_periods(&mut self) -> bool {
        let records = self.sites.iter().flat_map(|site| site.disk.regional.keys_after(None));
        let dates = records.filter_map(|record| match record.lifecycle {
            Lifecycle::PendingDeletion { deletion_date, .. } => Some(deletion_date),
            Lifecycle::Creating
            | Lifecycle::Enabled
            | Lifecycle::Disabled
            | Lifecycle::PendingReplicaDeletion { .. }
            | Lifecycle::Deleting { .. } => None,
        });
        let waits = dates.into_iter().any(|date| date > self.now);
        if waits {
            self.now = self.now.plus(Self::day().days(WINDOW_DAYS));
        }
        waits
    }
}
