//! Rotation of the Region KEK: a new epoch begins by schedule or by command, everything is re-wrapped, and the old
//! epoch is destroyed.
//!
//! ```text
//! begin      draw, wrap under the root key, write the file, sync; from now on the new KEK wraps
//! re-wrap    the Region's own keys, then material row by row through the regional log; requests continue
//! destroy    a day later, when no row names an older epoch: overwrite and remove the old file
//! ```
//! After a crash at any point the next start continues. The day between is for import tokens, which are valid as long; a
//! command can skip it, which invalidates the tokens. Grant tokens of a destroyed epoch are invalid too: they are meant for
//! the first minutes of a grant.

use super::region_keys::root::{self, Hierarchy, Root};
use super::region_keys::{self, KekFiles};
use crate::config::NodeConfig;
use crate::node::storage::regional_writer::RegionalWriter;
use crate::signatures::RegionSigner;
use anyhow::Context as _;
use kms_core::regional::{NewMaterial, RegionalBody, RegionalChange};
use kms_crypto::{Entropy, KekEpoch, KeptKeys, RegionKek};
use kms_proto::regional_codec::{MATERIAL_PREFIX, row_to_change};
use kms_service::{Clock, Keyring, RegionalLog as _};
use kms_store::{Keyspace, Store};
use kms_types::{KeyId, Timestamp};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Materials in one command of the regional log; bounds the batch, whose rows are up to some kilobytes each.
const MATERIALS_PER_COMMAND: usize = 32;
/// Materials to re-wrap, and where the next page of rows starts.
type Page = (Vec<(KeyId, NewMaterial)>, Option<Vec<u8>>);

/// Rows that are read at once.
const ROWS_PER_PAGE: usize = 256;
/// Longest and shortest time between two checks of the schedule.
const TICK_MAX: Duration = Duration::from_secs(60);
const TICK_MIN: Duration = Duration::from_millis(20);
/// Pause after a failure, such as a full queue.
const PAUSE: Duration = Duration::from_secs(1);

/// The Region's KEKs and the progress of their rotation.
pub(crate) struct KekRotation {
    config: NodeConfig,
    /// The configuration with the root keys in force; a reload replaces it.
    root_keys: Mutex<Arc<NodeConfig>>,
    store: Arc<dyn Store>,
    files: KekFiles,
    entropy: Arc<dyn Entropy>,
    clock: Arc<dyn Clock>,
    keyring: Arc<Keyring>,
    regional: Arc<RegionalWriter>,
    /// Whether rows under older epochs may be left.
    unfinished: AtomicBool,
    /// Whether old epochs are destroyed as soon as nothing needs them.
    at_once: AtomicBool,
    rewrapped: AtomicU64,
    wake: Notify,
    /// Held while an epoch begins or ends, and while the root key changes.
    beginning: tokio::sync::Mutex<()>,
    /// Held while the Region's own keys are written.
    own_keys: Mutex<()>,
}

impl std::fmt::Debug for KekRotation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KekRotation").field("unfinished", &self.unfinished).finish_non_exhaustive()
    }
}

/// What the rotation works with.
pub(crate) struct KekRotationParts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) files: KekFiles,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) regional: Arc<RegionalWriter>,
}

/// The epochs for operators.
#[derive(Clone, Debug)]
pub(crate) struct KekStatus {
    /// Every epoch that exists, with the time at which it began.
    pub(crate) epochs: Vec<(KekEpoch, Option<Timestamp>)>,
    /// Whether rows under older epochs may be left.
    pub(crate) unfinished: bool,
    /// Materials re-wrapped since the node started.
    pub(crate) rewrapped: u64,
    /// When the next epoch begins by schedule.
    pub(crate) next_at: Option<Timestamp>,
}

impl KekRotation {
    /// Prepares the rotation; [`KekRotation::run`] starts it.
    pub(crate) fn new(config: NodeConfig, parts: KekRotationParts) -> Self {
        let KekRotationParts { store, files, entropy, clock, keyring, regional } = parts;
        let unfinished = AtomicBool::new(keyring.keks().len() > 1);
        Self {
            root_keys: Mutex::new(Arc::new(config.clone())),
            config,
            store,
            files,
            entropy,
            clock,
            keyring,
            regional,
            unfinished,
            at_once: AtomicBool::new(false),
            rewrapped: AtomicU64::new(0),
            wake: Notify::new(),
            beginning: tokio::sync::Mutex::new(()),
            own_keys: Mutex::new(()),
        }
    }

    /// Does what is due until shutdown.
    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let tick = (self.config.day_length.days(1) / 20).clamp(TICK_MIN, TICK_MAX);
        loop {
            let wait = match self.step(&shutdown).await {
                Ok(()) => tick,
                Err(error) => {
                    tracing::error!(error = format!("{error:#}"), "Region KEK rotation failed; it will be retried");
                    tick.max(PAUSE)
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = self.wake.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Begins a new epoch. Everything is re-wrapped afterwards; with `at_once` the old epochs are destroyed immediately
    /// after that.
    ///
    /// # Errors
    /// Fails when the root key cannot be had or the disk fails; nothing has changed then.
    pub(crate) async fn begin(self: &Arc<Self>, at_once: bool) -> anyhow::Result<KekEpoch> {
        let _one_at_a_time = self.beginning.lock().await;
        let rotation = Arc::clone(self);
        let kek = spawn_blocking(move || rotation.draw()).await??;
        let epoch = kek.epoch();
        self.unfinished.store(true, Ordering::Release);
        if at_once {
            self.at_once.store(true, Ordering::Release);
        }
        self.keyring.adopt(Arc::new(kek));
        tracing::info!(epoch = epoch.0, "a new epoch of the Region KEK has begun");
        self.wake.notify_one();
        Ok(epoch)
    }

    /// Returns the configuration whose root keys are in force.
    pub(crate) fn root_keys(&self) -> Arc<NodeConfig> {
        Arc::clone(&self.root_keys.lock())
    }

    /// Uses the root keys of a reloaded configuration from now on.
    ///
    /// # Errors
    /// Fails when none of them opens the store; the former ones stay in force.
    pub(crate) fn configure(&self, config: &NodeConfig) -> anyhow::Result<()> {
        let _no_change = self.beginning.blocking_lock();
        let former = self.root_keys();
        // Other reloads must not depend on a token.
        if config.root_key != former.root_key
            || config.previous_root_key.is_some()
            || former.previous_root_key.is_some()
        {
            root::in_force(config, self.store.as_ref())?;
            *self.root_keys.lock() = Arc::new(config.clone());
        }
        Ok(())
    }

    /// Loads the root key that opens the store. Blocks.
    pub(super) fn root_key(&self) -> anyhow::Result<Root> {
        root::in_force(&self.root_keys(), self.store.as_ref())
    }

    /// Wraps the KEKs under the key of `[root_key]`, unless they are already, and begins a new epoch soon. `announce` is
    /// called before anything is written. Blocks.
    pub(crate) fn change_root_key(
        &self,
        announce: impl FnOnce(&NodeConfig) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let _no_other_epoch = self.beginning.blocking_lock();
        let (config, keks, present) = (self.root_keys(), self.keyring.keks(), self.root_key()?);
        let hierarchy = Hierarchy { config: &config, store: self.store.as_ref(), files: &self.files, keks: &keks };
        hierarchy.settle(&present)?;
        if !present.is_previous {
            return Ok(());
        }
        let new = root::draw(&config, self.entropy.as_ref())?;
        announce(&config)?;
        hierarchy.change(&new, self.entropy.as_ref())?;
        self.wake.notify_one();
        Ok(())
    }

    /// Returns whether nothing in the store is wrapped under a KEK that a previous root key has wrapped.
    pub(crate) fn has_left_exposed_keks(&self) -> bool {
        let is_exposed = self.newest().and_then(|newest| root::is_exposed(self.store.as_ref(), newest));
        is_exposed.is_ok_and(|is_exposed| !is_exposed) && !self.unfinished.load(Ordering::Acquire)
    }

    /// Replaces this Region's keys with those that it had before it lost its store; durable afterwards.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn adopt_keys(&self, keys: KeptKeys, signer: &RegionSigner) -> anyhow::Result<()> {
        let _writing = self.own_keys.lock();
        let (store, keks) = (self.store.as_ref(), self.keyring.keks());
        region_keys::replace_own_keys(&self.config, store, &keks, &keys, self.entropy.as_ref())?;
        self.keyring.adopt_sealing_key(keys.sealing);
        if let Some(signing) = keys.signing {
            signer.adopt(signing);
        }
        Ok(())
    }

    /// Returns the epochs as operators see them.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn status(&self) -> anyhow::Result<KekStatus> {
        let keks = self.keyring.keks();
        let epochs = keks.keys().map(|epoch| {
            let began = region_keys::began_at(self.store.as_ref(), *epoch)?;
            Ok((*epoch, began))
        });
        let epochs: Vec<_> = epochs.collect::<anyhow::Result<_>>()?;
        let newest = epochs.last().and_then(|(_, began)| *began);
        Ok(KekStatus {
            epochs,
            unfinished: self.unfinished.load(Ordering::Acquire),
            rewrapped: self.rewrapped.load(Ordering::Relaxed),
            next_at: newest.map(|began| self.next_after(began)),
        })
    }

    fn draw(&self) -> anyhow::Result<RegionKek> {
        let newest = self.newest()?;
        let epoch = KekEpoch(newest.0.checked_add(1).context("the epochs of the Region KEK are exhausted")?);
        let (store, entropy) = (self.store.as_ref(), self.entropy.as_ref());
        let root = self.root_key()?.key;
        let kek = RegionKek::generate(epoch, entropy)?;
        self.files.write(epoch, &kek.wrap(&root, &self.config.region, entropy)?)?;
        region_keys::note_beginning(store, epoch, self.clock.latest())?;
        Ok(kek)
    }

    async fn step(self: &Arc<Self>, shutdown: &CancellationToken) -> anyhow::Result<()> {
        let newest = self.newest()?;
        match region_keys::began_at(self.store.as_ref(), newest)? {
            Some(began)
                if self.next_after(began) <= self.clock.earliest()
                    || root::is_exposed(self.store.as_ref(), newest)? =>
            {
                self.begin(false).await?;
            }
            Some(_) => {}
            // An epoch without a recorded time counts from now on.
            None => region_keys::note_beginning(self.store.as_ref(), newest, self.clock.latest())?,
        }
        if self.unfinished.load(Ordering::Acquire) {
            self.rewrap(shutdown).await?;
        }
        if self.keyring.keks().len() > 1 && !self.unfinished.load(Ordering::Acquire) {
            let _no_change = self.beginning.lock().await;
            self.destroy_old()?;
        }
        Ok(())
    }

    /// Re-wraps everything that is wrapped under an older epoch, in passes until one finds nothing.
    async fn rewrap(self: &Arc<Self>, shutdown: &CancellationToken) -> anyhow::Result<()> {
        let newest = self.newest()?;
        // Waits until all commands from before the epoch are in the store. The material of later ones is re-wrapped
        // before they are applied.
        self.submit(Vec::new()).await?;
        let rotation = Arc::clone(self);
        spawn_blocking(move || {
            let _writing = rotation.own_keys.lock();
            let keks = rotation.keyring.keks();
            region_keys::rewrap_own_keys(&rotation.config, rotation.store.as_ref(), &keks, rotation.entropy.as_ref())
        })
        .await??;
        while self.pass(shutdown).await? > 0 {}
        if shutdown.is_cancelled() {
            return Ok(());
        }
        // A new epoch may have begun meanwhile; then there is work again.
        let _no_beginning = self.beginning.lock().await;
        if self.newest()? == newest {
            self.unfinished.store(false, Ordering::Release);
            tracing::info!(epoch = newest.0, "everything in the store is wrapped under the newest Region KEK");
        }
        Ok(())
    }

    /// Reads every row of material once; returns how many materials were re-wrapped.
    async fn pass(self: &Arc<Self>, shutdown: &CancellationToken) -> anyhow::Result<u64> {
        let (mut start, mut found) = (vec![MATERIAL_PREFIX], 0);
        while !shutdown.is_cancelled() {
            let rotation = Arc::clone(self);
            let (rewrapped, next) = spawn_blocking(move || rotation.page(&start)).await??;
            for chunk in rewrapped.chunks(MATERIALS_PER_COMMAND) {
                self.submit(chunk.to_vec()).await?;
                let count = u64::try_from(chunk.len()).unwrap_or(u64::MAX);
                found += count;
                self.rewrapped.fetch_add(count, Ordering::Relaxed);
            }
            match next {
                Some(next) => start = next,
                None => break,
            }
        }
        Ok(found)
    }

    /// Reads a page of rows. Returns the materials to re-wrap, and where the next page starts.
    fn page(&self, start: &[u8]) -> anyhow::Result<Page> {
        let end = [MATERIAL_PREFIX.saturating_add(1)];
        let rows = self.store.range(Keyspace::Regional, start, Some(&end), ROWS_PER_PAGE)?;
        // The least key behind the last one.
        let next = rows.last().filter(|_| rows.len() == ROWS_PER_PAGE).map(|(key, _)| [key.as_slice(), &[0]].concat());
        let mut rewrapped = Vec::new();
        for (key, value) in rows {
            if let RegionalChange::PutMaterial(key_id, material) = row_to_change(&key, &value)?
                && let Some(material) = self.keyring.rewrapped(&key_id, &material)?
            {
                rewrapped.push((key_id, material));
            }
        }
        Ok((rewrapped, next))
    }

    async fn submit(&self, materials: Vec<(KeyId, NewMaterial)>) -> anyhow::Result<()> {
        self.regional.submit(RegionalBody::RewrapMaterial(materials)).await?;
        Ok(())
    }

    fn destroy_old(&self) -> anyhow::Result<()> {
        let newest = self.newest()?;
        let began = region_keys::began_at(self.store.as_ref(), newest)?;
        let waited = began.is_some_and(|began| began.plus(self.config.day_length.days(1)) <= self.clock.earliest());
        let at_once = self.at_once.load(Ordering::Acquire);
        if !waited && !at_once {
            return Ok(());
        }
        for epoch in self.keyring.keks().keys().filter(|epoch| **epoch != newest) {
            // Import tokens last for 24 hours of real time; the wait may be shorter.
            if !at_once && self.keyring.is_needed_by_imports(*epoch, self.clock.earliest()) {
                continue;
            }
            self.keyring.retire(*epoch);
            region_keys::destroy(self.store.as_ref(), &self.files, *epoch)?;
            tracing::info!(epoch = epoch.0, "an old epoch of the Region KEK is destroyed");
        }
        self.at_once.store(false, Ordering::Release);
        Ok(())
    }

    fn newest(&self) -> anyhow::Result<KekEpoch> {
        self.keyring.keks().last_key_value().map(|(epoch, _)| *epoch).context("there is no Region KEK")
    }

    fn next_after(&self, began: Timestamp) -> Timestamp {
        began.plus(self.config.day_length.days(self.config.kek_rotation_days))
    }
}
