//! The multi-Region keys whose newest material is missing in this Region. Cryptography with them does not work here,
//! even if the control state has them as ready.

use super::reconciler::PendingKeys;
use kms_service::PublishedState;
use kms_types::KeyId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Pause between two checks of the first installation.
const TRY_PAUSE: Duration = Duration::from_millis(50);
/// Every new replica and every rotation lacks its material for a moment. It is a fault only after this time.
const INSTALLATION_TIME: Duration = Duration::from_secs(5);

/// What the keys lack, kept up to date key by key, so that neither probes nor health checks read all keys.
#[derive(Debug)]
pub(crate) struct MissingMaterial {
    published: Arc<PublishedState>,
    /// Each key with the time since which it lacks material.
    keys: Mutex<BTreeMap<KeyId, (Import, Instant)>>,
    /// Whether every key has been tried since the start.
    tried: AtomicBool,
}

/// Where the missing material comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Import {
    /// From the control log; the Region installs it automatically.
    ControlLog,
    /// From the key's owner, who has not imported it here.
    Owner,
}

/// Number of keys without their material.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MissingCount {
    /// Keys without their newest material.
    pub(crate) all: usize,
    /// Those of them that the Region is to install from the control log.
    pub(crate) not_installed: usize,
}

impl MissingMaterial {
    /// Knows nothing until the first keys are checked.
    pub(crate) fn new(published: &Arc<PublishedState>) -> Self {
        Self { published: Arc::clone(published), keys: Mutex::default(), tried: AtomicBool::new(false) }
    }

    /// Compares these keys with the published states.
    pub(crate) fn check(&self, keys: impl IntoIterator<Item = KeyId>) {
        for key_id in keys {
            let missing = self.published.read(|regional, control| {
                let set = control.key_set(&key_id).filter(|set| set.is_held_by(self.published.region()))?;
                let current = set.current().map(|version| version.material_id);
                let record = regional.key(&key_id);
                let has_it = record.is_some_and(|key| current.is_some_and(|id| key.has_material(&id)));
                let import = if set.is_external() { Import::Owner } else { Import::ControlLog };
                (!has_it).then_some(import)
            });
            let mut keys = self.keys.lock();
            match missing {
                Some(import) => drop(keys.entry(key_id).or_insert_with(|| (import, Instant::now()))),
                None => drop(keys.remove(&key_id)),
            }
        }
    }

    /// Waits until each key that lacks material has been tried once; call it after the control log has been caught up
    /// with. A Region with a new disk installs all of its keys then. Keys that wait for other Regions are not waited
    /// for.
    pub(crate) async fn await_first_try(&self, pending: &PendingKeys, shutdown: &CancellationToken) {
        while self.count().not_installed > 0 && !pending.is_idle() {
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(TRY_PAUSE) => {}
            }
        }
        self.tried.store(true, Ordering::Release);
    }

    /// Returns whether the Region has yet to try the material that it lacks, or has no usable multi-Region key at all.
    pub(crate) fn serves_too_few(&self) -> bool {
        if self.count().not_installed == 0 {
            return false;
        }
        if !self.tried.load(Ordering::Acquire) {
            return true;
        }
        let has_one = self.published.read(|_, control| {
            let keys = self.keys.lock();
            let held = control.key_sets().filter(|set| set.is_held_by(self.published.region()) && !set.is_external());
            held.into_iter().any(|set| !keys.contains_key(&set.key_id))
        });
        !has_one
    }

    /// Returns the number of keys without their material.
    pub(crate) fn count(&self) -> MissingCount {
        let keys = self.keys.lock();
        let not_installed = keys.values().filter(|(import, _)| *import == Import::ControlLog).count();
        MissingCount { all: keys.len(), not_installed }
    }

    /// Returns the number of keys whose material the Region should have installed by now. After a start that is all material.
    pub(crate) fn overdue(&self) -> usize {
        let is_starting = !self.tried.load(Ordering::Acquire);
        let is_overdue = |(import, since): &&(Import, Instant)| {
            *import == Import::ControlLog && (is_starting || since.elapsed() >= INSTALLATION_TIME)
        };
        self.keys.lock().values().filter(is_overdue).count()
    }

    /// Returns every key without its material.
    pub(crate) fn all(&self) -> BTreeSet<KeyId> {
        self.keys.lock().keys().copied().collect()
    }

    /// Returns the first keys without their material, by key ID.
    pub(crate) fn first(&self, most: usize) -> Vec<KeyId> {
        self.keys.lock().keys().take(most).copied().collect()
    }
}
