//! The regional log of one Region, in memory.

use super::sources::TestClock;
use kms_core::regional::{
    RegionalBody, RegionalChange, RegionalCommand, RegionalOutcome, RegionalState, Removal, Stamp,
};
use kms_service::{Clock, Keyring, PortFuture, PublishedState, RegionalLog, RegionalLogError, Service};
use kms_types::{KeyId, KeyMaterialId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

pub(crate) struct TestRegionalLog {
    clock: Arc<TestClock>,
    published: Arc<PublishedState>,
    inner: Mutex<Inner>,
    full: AtomicBool,
    is_slow: AtomicBool,
    /// How many more checks find the store open.
    open_checks: AtomicUsize,
    /// Set after the creation of the service, which needs the log.
    users: OnceLock<(Weak<Keyring>, Weak<Service>)>,
}

#[derive(Default)]
struct Inner {
    state: RegionalState,
    materials: BTreeMap<(KeyId, KeyMaterialId), Vec<u8>>,
    applied: usize,
}

impl std::fmt::Debug for TestRegionalLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TestRegionalLog")
    }
}

impl TestRegionalLog {
    pub(crate) fn new(clock: Arc<TestClock>, published: Arc<PublishedState>) -> Self {
        Self {
            clock,
            published,
            inner: Mutex::default(),
            full: AtomicBool::new(false),
            is_slow: AtomicBool::new(false),
            open_checks: AtomicUsize::new(usize::MAX),
            users: OnceLock::new(),
        }
    }

    pub(crate) fn set_users(&self, keyring: &Arc<Keyring>, service: &Arc<Service>) {
        self.users.set((Arc::downgrade(keyring), Arc::downgrade(service))).ok().unwrap();
    }

    /// Sets whether the queue is full.
    pub(crate) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::SeqCst);
    }

    /// Lets other requests run before each change, as a disk does.
    pub(crate) fn slow_down(&self) {
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// Closes the store after it was found open this many times.
    pub(crate) fn close_after(&self, checks: usize) {
        self.open_checks.store(checks, Ordering::SeqCst);
    }

    pub(crate) fn len(&self) -> usize {
        self.inner.lock().unwrap().applied
    }

    /// Returns how many versions of a key's wrapped material are stored.
    pub(crate) fn stored_versions(&self, key_id: &KeyId) -> usize {
        self.inner.lock().unwrap().materials.keys().filter(|(key, _)| key == key_id).count()
    }

    /// Returns the properties of a key that have a stamp of their own.
    pub(crate) fn stamped(&self, key_id: &KeyId) -> Vec<kms_core::regional::Property> {
        let inner = self.inner.lock().unwrap();
        inner.state.stamps(inner.state.key(key_id).unwrap()).own.keys().cloned().collect()
    }

    fn apply(&self, body: RegionalBody) -> RegionalOutcome {
        let mut inner = self.inner.lock().unwrap();
        let Inner { state, materials, applied } = &mut *inner;
        let result = state.apply(&RegionalCommand { at: self.clock.now(), body });
        state.check_invariants().unwrap();
        *applied += 1;
        for change in &result.changes {
            match change {
                RegionalChange::PutMaterial(key_id, new) => {
                    materials.insert((*key_id, new.material_id), new.wrapped.clone());
                }
                RegionalChange::DeleteMaterial(key_id, id) => {
                    materials.remove(&(*key_id, *id));
                }
                _ => {}
            }
        }
        drop(inner);
        match self.users.get().and_then(|(keyring, _)| keyring.upgrade()) {
            Some(keyring) => Service::absorb_regional(&self.published, &keyring, &result.changes),
            None => self.published.absorb_regional(&result.changes),
        }
        result.outcome
    }

    async fn synchronise(&self, key_id: &KeyId) {
        if let Some(service) = self.users.get().and_then(|(_, service)| service.upgrade()) {
            service.synchronise(key_id).await.unwrap();
        }
    }

    fn is_held(&self, key_id: &KeyId) -> bool {
        self.published.key(key_id).is_some_and(|entry| entry.is_held)
    }

    fn is_installed(&self, key_id: &KeyId, material: &KeyMaterialId) -> bool {
        self.published.key(key_id).is_some_and(|entry| entry.is_held && entry.record.has_material(material))
    }
}

impl RegionalLog for TestRegionalLog {
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>> {
        Box::pin(async move {
            if self.is_slow.load(Ordering::SeqCst) {
                tokio::task::yield_now().await;
            }
            if self.full.load(Ordering::SeqCst) { Err(RegionalLogError::Busy) } else { Ok(self.apply(body)) }
        })
    }

    fn is_closed(&self) -> PortFuture<'_, bool> {
        let left = self.open_checks.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        Box::pin(std::future::ready(left.is_err()))
    }

    fn wrapped_material(&self, key_id: &KeyId, material: &KeyMaterialId) -> Result<Option<Vec<u8>>, RegionalLogError> {
        Ok(self.inner.lock().unwrap().materials.get(&(*key_id, *material)).cloned())
    }

    fn revoked_grant(&self, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError> {
        Ok(self.inner.lock().unwrap().state.removal(grant))
    }

    fn revoked_grants(&self, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError> {
        let inner = self.inner.lock().unwrap();
        let later = inner.state.removals().filter(|(it, _)| matches!(it, Removal::Grant(..)) && Some(*it) > after);
        Ok(later.map(|(it, stamp)| (it.clone(), stamp)).take(1_000).collect())
    }

    /// Executes the Region's background work for the key instead of waiting for it. Deadlines expire immediately.
    fn await_material<'a>(
        &'a self,
        key_id: &'a KeyId,
        material: &'a KeyMaterialId,
        _: Duration,
    ) -> PortFuture<'a, bool> {
        Box::pin(async move {
            if !self.is_installed(key_id, material) {
                self.synchronise(key_id).await;
            }
            self.is_installed(key_id, material)
        })
    }

    fn await_key<'a>(&'a self, key_id: &'a KeyId, _: Duration) -> PortFuture<'a, bool> {
        Box::pin(async move {
            if !self.is_held(key_id) {
                self.synchronise(key_id).await;
            }
            self.is_held(key_id)
        })
    }
}
