//! One control log for all Regions of a test, with links that a test can cut.

use super::sources::TestClock;
use kms_core::LogPosition;
use kms_core::control::{
    ControlBody, ControlChange, ControlCommand, ControlOutcome, ControlState, FormatLevel, ProposalId, RecoveryBody,
    Refusal, RestoreMaterial,
};
use kms_service::{
    Clock, Committed, ControlLog, ControlLogError, KeyRoom, Keyring, PeerError, Peers, PortFuture, PublishedState,
    ReplicaReport,
};
use kms_types::{AccountId, KeyId, RegionName};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How a Region is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// Applies every command immediately.
    Up,
    /// Is connected, but applies commands only when it calls a read barrier.
    Lagging,
    /// Can send but not receive: its proposals take effect, and it gets no outcome.
    Deaf,
    /// Can receive but not send: its proposals are lost, and it cannot know that.
    Unheard,
    /// Can neither send nor receive.
    Away,
}

/// The log, and the state of each Region.
#[derive(Debug)]
pub(crate) struct SharedLog {
    clock: Arc<TestClock>,
    /// The level in force at the start.
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    commands: Vec<ControlCommand>,
    places: BTreeMap<RegionName, Place>,
    /// The replicas for which a request has waited.
    awaited: Vec<(RegionName, KeyId)>,
}

#[derive(Debug)]
struct Place {
    link: Link,
    applied: usize,
    state: ControlState,
    published: Arc<PublishedState>,
    keys_per_account: usize,
    /// `None` on a witness.
    keyring: Option<Arc<Keyring>>,
}

impl Place {
    fn room(&self, key_id: &KeyId) -> Option<KeyRoom> {
        let account = self.state.key_set(key_id)?.account;
        let count = self.published.read(|regional, _| regional.key_count_of(&account));
        Some(KeyRoom { count: u64::try_from(count).unwrap(), quota: u64::try_from(self.keys_per_account).unwrap() })
    }

    /// Applies and publishes new commands. Returns the last outcome.
    fn catch_up(&mut self, commands: &[ControlCommand]) -> Option<ControlOutcome> {
        let mut last = None;
        for command in &commands[self.applied..] {
            self.applied += 1;
            let index = u64::try_from(self.applied).unwrap();
            let applied = self.state.apply(LogPosition { term: 1, index }, command);
            self.state.check_invariants().unwrap();
            self.published.absorb_control(&applied.changes);
            last = Some(applied.outcome);
        }
        last
    }
}

impl SharedLog {
    pub(crate) fn new(clock: Arc<TestClock>) -> Self {
        Self { clock, inner: Mutex::default() }
    }

    pub(crate) fn join(&self, published: Arc<PublishedState>, keys_per_account: usize, keyring: Option<Arc<Keyring>>) {
        let region = published.region().clone();
        let mut state = ControlState::default();
        let level = ControlChange::PutFormatLevel(FormatLevel::LATEST);
        state.absorb(&level);
        published.absorb_control(&[level]);

        let place = Place { link: Link::Up, applied: 0, state, published, keys_per_account, keyring };
        self.inner.lock().unwrap().places.insert(region, place);
    }

    pub(crate) fn set_link(&self, region: &RegionName, link: Link) {
        let mut inner = self.inner.lock().unwrap();
        let Inner { commands, places, .. } = &mut *inner;
        let place = places.get_mut(region).unwrap();
        place.link = link;
        if link == Link::Up {
            place.catch_up(commands);
        }
    }

    pub(crate) fn link(&self, region: &RegionName) -> Link {
        self.inner.lock().unwrap().places[region].link
    }

    pub(crate) fn len(&self) -> usize {
        self.inner.lock().unwrap().commands.len()
    }

    /// Returns the replicas for which a request has waited.
    pub(crate) fn awaited(&self) -> Vec<(RegionName, KeyId)> {
        self.inner.lock().unwrap().awaited.clone()
    }

    /// Returns the commands, for tests of the log's content.
    pub(crate) fn commands(&self) -> Vec<ControlCommand> {
        self.inner.lock().unwrap().commands.clone()
    }

    pub(crate) fn propose(&self, region: &RegionName, body: ControlBody) -> Result<ControlOutcome, ControlLogError> {
        self.commit(region, None, body).map(|committed| committed.outcome)
    }

    fn commit(
        &self,
        region: &RegionName,
        id: Option<ProposalId>,
        body: ControlBody,
    ) -> Result<Committed, ControlLogError> {
        let mut inner = self.inner.lock().unwrap();
        if !inner.places[region].state.admits(&body) {
            return Err(ControlLogError::EarlierVersions);
        }
        inner.check_majority(region)?;
        if inner.places[region].link == Link::Unheard {
            return Err(ControlLogError::NoMajority { sent: true });
        }

        let number = u128::try_from(inner.commands.len()).unwrap();
        inner.commands.push(ControlCommand {
            proposal_id: id.unwrap_or(ProposalId(number.to_be_bytes())),
            region: region.clone(),
            at: self.clock.now(),
            body,
        });
        let Inner { commands, places, .. } = &mut *inner;
        let place = places.get_mut(region).unwrap();
        let outcome = if place.link == Link::Deaf { None } else { place.catch_up(commands) };
        for place in places.values_mut().filter(|place| place.link == Link::Up) {
            place.catch_up(commands);
        }
        let outcome = outcome.ok_or(ControlLogError::NoMajority { sent: true })?;
        Ok(Committed { outcome, index: Some(u64::try_from(commands.len()).unwrap()) })
    }

    fn read_barrier(&self, region: &RegionName) -> Result<u64, ControlLogError> {
        let mut inner = self.inner.lock().unwrap();
        inner.check_majority(region)?;
        if inner.places[region].link == Link::Deaf {
            return Err(ControlLogError::NoMajority { sent: false });
        }
        let Inner { commands, places, .. } = &mut *inner;
        let place = places.get_mut(region).unwrap();
        place.catch_up(commands);
        Ok(u64::try_from(place.applied).unwrap())
    }
}

impl Inner {
    fn check_majority(&self, region: &RegionName) -> Result<(), ControlLogError> {
        let present = self.places.values().filter(|place| place.link != Link::Away).count();
        if self.places[region].link == Link::Away || 2 * present <= self.places.len() {
            return Err(ControlLogError::NoMajority { sent: false });
        }
        Ok(())
    }
}

/// One Region's access to the shared log and the other Regions.
#[derive(Debug)]
pub(crate) struct Seat {
    pub(crate) region: RegionName,
    pub(crate) log: Arc<SharedLog>,
}

impl ControlLog for Seat {
    fn propose(&self, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        Box::pin(async move { self.log.commit(&self.region, None, body) })
    }

    fn propose_as(&self, id: ProposalId, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>> {
        Box::pin(async move { self.log.commit(&self.region, Some(id), body) })
    }

    fn read_barrier(&self, _: Duration) -> PortFuture<'_, Result<u64, ControlLogError>> {
        Box::pin(async move { self.log.read_barrier(&self.region) })
    }
}

impl Peers for Seat {
    fn replica_report<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        _: Duration,
    ) -> PortFuture<'a, Result<ReplicaReport, PeerError>> {
        Box::pin(async move {
            let inner = self.log.inner.lock().unwrap();
            let place = inner.places.get(region).ok_or_else(|| PeerError::Unknown(region.clone()))?;
            let cut = place.link == Link::Away || inner.places[&self.region].link == Link::Away;
            if cut && *region != self.region {
                return Err(PeerError::Unreachable(region.clone()));
            }
            let entry = place.published.key(key_id);
            Ok(ReplicaReport {
                state: entry.as_ref().map(|entry| entry.state()),
                materials: entry
                    .iter()
                    .flat_map(|e| e.record.materials.iter().filter(|m| m.is_present()).map(|m| m.material_id))
                    .collect(),
                applied_index: u64::try_from(place.applied).unwrap(),
                room: place.room(key_id),
                access: entry.map(|entry| entry.replica_access()),
            })
        })
    }

    fn reserve_replica<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        account: AccountId,
        deadline: Duration,
    ) -> PortFuture<'a, Result<Option<KeyRoom>, PeerError>> {
        Box::pin(async move {
            // Fails in the same cases.
            self.replica_report(region, key_id, deadline).await?;
            let place = &self.log.inner.lock().unwrap().places[region];
            Ok(Some(place.published.reserve_replica(*key_id, account, place.keys_per_account, self.log.clock.now())))
        })
    }

    fn confirm_restore<'a>(
        &'a self,
        holder: &'a RegionName,
        request: &'a RestoreMaterial,
    ) -> PortFuture<'a, Result<Committed, PeerError>> {
        Box::pin(async move {
            let unreachable = |_| PeerError::Unreachable(holder.clone());
            self.log.read_barrier(holder).map_err(unreachable)?;
            let confirmed = {
                let place = &self.log.inner.lock().unwrap().places[holder];
                let opens = |set: &_, id: &_, sealed: &_| place.keyring.as_ref().unwrap().opens(set, id, sealed);
                place.state.confirmation(holder, &self.region, request.clone(), opens)
            };
            let Some(body) = confirmed else {
                return Ok(Committed { outcome: ControlOutcome::Refused(Refusal::NotConfirmed), index: None });
            };
            let body = ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body)));
            self.log.commit(holder, None, body).map_err(unreachable)
        })
    }

    /// Records the call and returns at once, because these Regions do no background work.
    fn await_replica<'a>(&'a self, region: &'a RegionName, key_id: &'a KeyId, _: Duration) -> PortFuture<'a, ()> {
        Box::pin(async move { self.log.inner.lock().unwrap().awaited.push((region.clone(), *key_id)) })
    }
}
