//! The task that keeps this Region's rows in line with the control state, key by key.
//!
//! The control log's observer only names the keys to check. Each check compares the two states to find the next step. A
//! key that waits for other Regions is checked again later.
//!
//! Steps in this Region and steps that cross the network have separate permits, so that a new key does not wait for the
//! round trips of others.

use super::missing_material::MissingMaterial;
use super::unacknowledged::Unacknowledged;
use crate::node::backups::backup_folder::BackupFolder;
use crate::node::backups::staleness::Staleness;
use crate::node::identity::identities::KnownPrincipals;
use crate::node::membership::review::Review;
use crate::node::peers::peer_addresses::PeerAddresses;
use futures::FutureExt as _;
use kms_core::control::{ControlChange, ControlEffect, ControlState};
use kms_service::{Progress, Service};
use kms_types::KeyId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Keys whose steps in this Region are taken at the same time.
const LOCAL_PERMITS: usize = 16;
/// Keys that wait for other Regions at the same time. Half of the proposals that a Region may have in flight.
const NETWORK_PERMITS: usize = 256;
/// Pause before a key that waits for other Regions is checked again.
const WAITING_PAUSE: Duration = Duration::from_millis(250);
/// Pause before a failed step is repeated.
const FAILED_PAUSE: Duration = Duration::from_secs(1);

/// Keys to compare with the control state.
#[derive(Debug, Default)]
pub(crate) struct PendingKeys {
    keys: Mutex<BTreeSet<KeyId>>,
    /// The key that was taken last.
    last_taken: Mutex<Option<KeyId>>,
    wake: Notify,
    /// Keys that changed since their events were last recorded; at most all keys.
    changed: Mutex<BTreeSet<KeyId>>,
    /// Counts the changes of keys and of the control state, for tasks that follow them.
    changes: watch::Sender<u64>,
    /// Keys that are being worked on, or wait for a permit on the network.
    working: AtomicUsize,
}

impl PendingKeys {
    pub(crate) fn add(&self, keys: impl IntoIterator<Item = KeyId>) {
        self.keys.lock().extend(keys);
        self.wake.notify_one();
    }

    /// Adds keys whose events are to be recorded. Called for every change of the regional and the control state, also
    /// for those that concern no key.
    pub(crate) fn note_changed(&self, keys: impl IntoIterator<Item = KeyId>) {
        self.changed.lock().extend(keys);
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Returns what reports the changes from now on.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Takes the keys that changed.
    pub(crate) fn take_changed(&self) -> BTreeSet<KeyId> {
        std::mem::take(&mut self.changed.lock())
    }

    /// Returns whether no key waits for its next step. Keys that wait for other Regions do not count.
    pub(crate) fn is_idle(&self) -> bool {
        // The lock is held while keys are taken, so that none is between the two.
        self.keys.lock().is_empty() && self.working.load(Ordering::Acquire) == 0
    }

    /// Returns the number of keys to compare.
    pub(crate) fn len(&self) -> usize {
        self.keys.lock().len()
    }

    /// Takes keys in turn, continuing after the last one. Lowest first, high IDs would wait as long as new keys arrive.
    fn take(&self, most: usize, except: &BTreeSet<KeyId>) -> Vec<KeyId> {
        let (mut keys, mut last) = (self.keys.lock(), self.last_taken.lock());
        let later = keys.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let earlier = keys.iter().take_while(|key| Some(**key) <= *last);
        let taken: Vec<_> = later.chain(earlier).filter(|k| !except.contains(k)).take(most).copied().collect();
        *last = taken.last().copied().or(*last);
        for key in &taken {
            keys.remove(key);
        }
        self.working.fetch_add(taken.len(), Ordering::AcqRel);
        taken
    }
}

/// Publishes applied control commands and puts the keys they touch among the pending ones.
#[derive(Debug)]
pub(crate) struct Observer {
    pub(crate) tls: Arc<crate::tls::NodeTls>,
    pub(crate) published: Arc<kms_service::PublishedState>,
    pub(crate) pending: Arc<PendingKeys>,
    pub(crate) identity: Arc<KnownPrincipals>,
    pub(crate) unacknowledged: Arc<Unacknowledged>,
    pub(crate) missing: Arc<MissingMaterial>,
    pub(crate) addresses: Arc<PeerAddresses>,
    pub(crate) review: Arc<Review>,
    pub(crate) folder: Option<Arc<BackupFolder>>,
    pub(crate) staleness: Arc<Staleness>,
}

impl Observer {
    /// Returns whether a change that is not published yet changes more of this Region's entry than its positions.
    fn changes_own_entry(&self, change: &ControlChange) -> bool {
        let ControlChange::PutRegion(new) = change else { return false };
        new.region == *self.published.region()
            && self.published.read(|_, control| control.region(&new.region).cloned()).is_none_or(|old| {
                let mut old = Arc::unwrap_or_clone(old);
                old.recovery.positions.clone_from(&new.recovery.positions);
                old != **new
            })
    }
}

impl kms_control::ControlObserver for Observer {
    fn applied(&self, index: u64, changes: &[ControlChange], effects: &[ControlEffect]) {
        let has_new_entry = changes.iter().any(|change| self.changes_own_entry(change));
        self.published.absorb_control(changes);
        self.unacknowledged.applied(index, changes);
        self.identity.applied(changes);
        for change in changes {
            match change {
                ControlChange::PutOperators(operators) => self.tls.revoke(operators),
                ControlChange::PutRegion(entry) if entry.region == *self.published.region() => self.staleness.refresh(),
                _ => {}
            }
        }
        self.addresses.applied(changes);
        self.folder.iter().for_each(|folder| folder.applied(changes));
        let keys: Vec<KeyId> = effects
            .iter()
            .map(|effect| match effect {
                ControlEffect::Reconcile(key_id) | ControlEffect::PrimaryMoved { key_id, .. } => *key_id,
            })
            .collect();
        self.missing.check(keys.iter().copied());
        self.pending.note_changed(keys.iter().copied());
        self.pending.add(keys);
        // With another sealing key in its line, this Region may open other boxes. Below the floor, most steps have waited.
        if has_new_entry || changes.iter().any(|change| matches!(change, ControlChange::PutFormatLevel(_))) {
            self.pending.add(all_multi_region_keys(&self.published));
        }
    }

    fn diverged(&self, has_diverged: bool) {
        self.published.set_diverged(has_diverged);
    }

    fn replaced(&self, index: u64, state: &ControlState) {
        self.published.replace_control(state.clone());
        self.staleness.refresh();
        self.tls.revoke(&state.operators());
        self.review.control_state_loaded(index);
        self.identity.load_all();
        self.folder.iter().for_each(|folder| folder.replaced());
        state.members().for_each(|entry| self.addresses.note(entry));
        let keys = all_multi_region_keys(&self.published);
        self.missing.check(keys.iter().copied());
        self.pending.note_changed(keys.iter().copied());
        self.pending.add(keys);
    }
}

/// Returns every multi-Region key of either state.
pub(crate) fn all_multi_region_keys(published: &kms_service::PublishedState) -> Vec<KeyId> {
    published.read(|regional, control| {
        let local = regional.multi_region_keys().copied();
        let shared = control.key_sets().map(|set| set.key_id);
        local.chain(shared).collect::<BTreeSet<_>>().into_iter().collect()
    })
}

/// The keys that the reconciler has taken.
#[derive(Debug, Default)]
struct Permits {
    /// Keys for which a task runs.
    running: BTreeSet<KeyId>,
    /// How many of them may use the network.
    on_network: usize,
    /// Keys whose next step needs the network. One that changes meanwhile gets its local steps without waiting.
    for_network: PendingKeys,
}

impl Permits {
    /// Takes as many keys as there are free permits, each with whether it may use the network.
    fn fill(&mut self, pending: &PendingKeys) -> Vec<(KeyId, bool)> {
        let local = pending.take(LOCAL_PERMITS.saturating_sub(self.running.len() - self.on_network), &self.running);
        self.running.extend(&local);
        let remote = self.for_network.take(NETWORK_PERMITS.saturating_sub(self.on_network), &self.running);
        self.running.extend(&remote);
        self.on_network += remote.len();
        local.into_iter().map(|key| (key, false)).chain(remote.into_iter().map(|key| (key, true))).collect()
    }

    /// Frees the permit of a key whose task has ended.
    fn free(&mut self, key_id: KeyId, was_on_network: bool, needs_network: bool, pending: &PendingKeys) {
        self.running.remove(&key_id);
        self.on_network -= usize::from(was_on_network);
        if needs_network {
            self.for_network.add([key_id]);
        }
        pending.working.store(self.running.len() + self.for_network.len(), Ordering::Release);
    }
}

/// Works among the pending ones until shutdown.
pub(crate) async fn run(
    service: Arc<Service>,
    pending: Arc<PendingKeys>,
    missing: Arc<MissingMaterial>,
    shutdown: CancellationToken,
) {
    let mut working = JoinSet::new();
    let mut permits = Permits::default();
    let mut later: BTreeSet<(Instant, KeyId)> = BTreeSet::new();
    loop {
        for (key_id, on_network) in permits.fill(&pending) {
            let service = Arc::clone(&service);
            let steps = async move {
                if on_network {
                    service.synchronise(&key_id).await.map(Some)
                } else {
                    service.synchronise_locally(&key_id).await
                }
            };
            working.spawn(async move {
                // After a panic the key is retried as after an error. It would otherwise keep its permit permanently.
                let result = AssertUnwindSafe(steps).catch_unwind().await;
                (key_id, on_network, result.unwrap_or(Err(kms_service::KmsError::Internal)))
            });
        }
        let next_due = later.first().map(|(at, _)| *at);
        let due = async {
            match next_due {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = pending.wake.notified() => {}
            () = due => {
                let now = Instant::now();
                while later.first().is_some_and(|(at, _)| *at <= now) {
                    pending.add(later.pop_first().map(|(_, key_id)| key_id));
                }
            }
            Some(finished) = working.join_next(), if !working.is_empty() => {
                if let Ok((key_id, on_network, result)) = finished {
                    missing.check([key_id]);
                    permits.free(key_id, on_network, matches!(result, Ok(None)), &pending);
                    match result {
                        Ok(None | Some(Progress::Quiet)) => {}
                        // The end of the review adds every key again, and so does a new format level.
                        Ok(Some(Progress::Waiting)) if service.published().may_be_behind() => {}
                        Ok(Some(Progress::Waiting)) if service.published().read(|_, it| it.is_below_floor()) => {}
                        Ok(Some(Progress::Waiting)) => { later.insert((Instant::now() + WAITING_PAUSE, key_id)); }
                        Err(error) => {
                            tracing::warn!(%key_id, %error, "a key could not be synchronised; it will be retried");
                            later.insert((Instant::now() + FAILED_PAUSE, key_id));
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_wait_for_the_network_leave_the_local_permits_free() {
        let key = |number: usize| KeyId::parse(&format!("mrk-{number:032x}")).unwrap();
        let (pending, mut permits) = (PendingKeys::default(), Permits::default());
        let count = 2 * NETWORK_PERMITS;
        pending.add((0..count).map(key));
        while pending.len() > 0 {
            for (key_id, _) in permits.fill(&pending).into_iter().filter(|(_, on_network)| !on_network) {
                permits.free(key_id, false, true, &pending);
            }
        }
        assert_eq!((permits.on_network, permits.for_network.len()), (NETWORK_PERMITS, NETWORK_PERMITS));
        assert!(!pending.is_idle());

        // Key 0 is on the network, the one before `count` waits for a permit there, and `count` is new.
        pending.add([key(0), key(count - 1), key(count)]);
        assert_eq!(permits.fill(&pending), [(key(count), false), (key(count - 1), false)]);
        permits.free(key(0), true, false, &pending);
        assert_eq!(permits.fill(&pending), [(key(0), false), (key(NETWORK_PERMITS), true)]);
    }

    #[test]
    fn a_high_key_id_gets_its_turn_while_lower_ones_keep_arriving() {
        let key = |digit: &str| KeyId::parse(&format!("mrk-{}", digit.repeat(32))).unwrap();
        let (pending, none) = (PendingKeys::default(), BTreeSet::new());
        pending.add([key("1"), key("f")]);
        assert_eq!(pending.take(1, &none), [key("1")]);
        pending.add([key("0"), key("1")]);
        assert_eq!(pending.take(1, &none), [key("f")]);
        assert_eq!(pending.take(5, &none), [key("0"), key("1")]);
    }
}
