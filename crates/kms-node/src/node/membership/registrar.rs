//! This Region's entry in the list of Regions: its public keys, and its private keys for the loss of its disk.
//!
//! ```text
//! no entry                       register
//! entry with other keys          open the kept keys with the root key and use them; without it, register the new keys,
//!                                which wait for an operator
//! entry with this Region's keys  check that the kept keys are there and open; report the fingerprints of its files
//! ```

use super::fingerprints::{self, OwnFingerprints, RootKeyUse};
use super::registration::{Registration, fingerprint_of};
use crate::node::backups::backup_folder::BackupFolder;
use crate::node::identity::identities::KnownPrincipals;
use crate::node::key_hierarchy::KeyHierarchy;
use crate::node::key_hierarchy::kek_rotation::KekRotation;
use crate::node::key_hierarchy::region_keys;
use crate::node::keys::reconciler::{self, PendingKeys};
use crate::node::process::beat;
use kms_control::ControlNode;
use kms_core::control::{ControlBody, ControlOutcome, RecoveryBody, RegionEntry, RegionRole, RegisterRegion};
use kms_crypto::{Entropy, SealingKey};
use kms_service::{ControlLog as _, FormerKeys, Service};
use kms_store::Store;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Pause after a step, so that what fails at once is not repeated at once.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// Pause between two checks of an entry that is as it should be.
const SETTLED_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for the leader's answer, which takes two round trips.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// What the registrar uses.
pub(crate) struct RegistrarParts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) registration: Registration,
    pub(crate) hierarchy: KeyHierarchy,
    pub(crate) fingerprints: Arc<OwnFingerprints>,
    pub(crate) principals: Arc<KnownPrincipals>,
    pub(crate) pending: Arc<PendingKeys>,
    pub(crate) backup_folder: Option<Arc<BackupFolder>>,
}

/// Keeps the entry as it should be.
pub(crate) struct Registrar {
    parts: RegistrarParts,
    /// The root key for which `refused`, `kept` and the tried keys in `former` hold.
    generation: Option<u64>,
    /// Whether the control log has been followed up to what was committed when this node started.
    followed: bool,
    /// Kept keys that do not give this Region the keys in its entry.
    refused: Option<Vec<u8>>,
    /// The kept keys that are known to open.
    kept: Option<Vec<u8>>,
    /// The former kept keys that were tried with the root key, and those that it opened.
    former: (Vec<Vec<u8>>, FormerKeys),
}

impl std::fmt::Debug for Registrar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Registrar")
    }
}

impl Registrar {
    pub(crate) fn new(parts: RegistrarParts) -> Self {
        Self { generation: None, parts, followed: false, refused: None, kept: None, former: Default::default() }
    }

    /// Takes step after step until shutdown.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        loop {
            let pause = tokio::select! {
                () = shutdown.cancelled() => return,
                done = self.step() => match done {
                    Ok(pause) => pause,
                    Err(error) => {
                        let error = format!("{error:#}");
                        tracing::warn!(error, "this Region's entry in the list of Regions is not as it should be yet");
                        SETTLED_PAUSE
                    }
                },
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = beat::next(pause) => {}
            }
        }
    }

    async fn step(&mut self) -> anyhow::Result<Duration> {
        self.parts.control.until_floor().await;

        let generation = self.parts.hierarchy.root_key_change.generation();
        if std::mem::replace(&mut self.generation, generation) != generation {
            (self.refused, self.kept, self.former.0) = (None, None, Vec::new());
        }
        let registration = &self.parts.registration;
        // Read before the entry, which is then at least as new.
        let may_be_behind = self.parts.service.published().may_be_behind();
        let entry = self.entry();
        if let Some(entry) = entry.as_ref().filter(|entry| registration.is_in(entry)) {
            if entry.recovery.unconfirmed.is_none() {
                // An older entry does not show that the root key has changed since.
                if may_be_behind && !entry.recovery.wrapped_keys.is_empty() {
                    return Ok(STEP_PAUSE);
                }
                let pause = self.keep_keys(entry).await?;
                if !may_be_behind && pause == SETTLED_PAUSE {
                    self.report_fingerprints(entry).await;
                }
                self.use_former_keys(entry).await?;
                return Ok(pause);
            }
            tracing::error!(
                "other keys were registered for this Region, and it withdraws them. If it did not lose its disk, its \
                 certificate may have been stolen"
            );
            self.register().await;
            return Ok(STEP_PAUSE);
        }
        // Before a new key is registered: the entry may be in a part of the log that this node has yet to read.
        if !self.followed {
            if let Err(error) = self.parts.control.read_barrier(BARRIER_TIMEOUT).await {
                tracing::debug!(%error, "this Region could not be registered yet");
                return Ok(STEP_PAUSE);
            }
            self.followed = true;
            return Ok(Duration::ZERO);
        }
        if let Some(entry) = entry {
            let is_lost = entry.sealing_public_key != self.parts.registration.sealing_public_key();
            if let Some(folder) = self.parts.backup_folder.clone().filter(|_| is_lost) {
                spawn_blocking(move || folder.note_lack()).await??;
            }
            if self.recover(&entry).await? {
                return Ok(Duration::ZERO);
            }
            if self.parts.registration.is_unconfirmed(&entry) {
                self.report_wait();
                return Ok(SETTLED_PAUSE);
            }
        }
        self.register().await;
        Ok(STEP_PAUSE)
    }

    /// Uses the keys in the entry in place of those that were drawn for an empty store. Returns whether it does.
    async fn recover(&mut self, entry: &RegionEntry) -> anyhow::Result<bool> {
        let kept = &entry.recovery.wrapped_keys;
        if kept.is_empty() || self.refused.as_ref() == Some(kept) {
            return Ok(false);
        }
        let (config, bytes) = (self.parts.hierarchy.keks.root_keys(), kept.clone());
        let opened = spawn_blocking(move || region_keys::open_kept_keys(&config, &bytes)).await??;
        // A witness has no sealing key in its entry.
        let is_sealing_key =
            |key: &SealingKey| entry.role == RegionRole::Witness || key.public().as_bytes() == entry.sealing_public_key;
        let Some(mut keys) = opened.filter(|keys| is_sealing_key(&keys.sealing)) else {
            tracing::error!(
                "the root key is not the one that this Region had before it lost its store, so its keys in the control \
                 log cannot be opened; the Region continues with new ones, which an operator has to confirm"
            );
            self.refused = Some(kept.clone());
            return Ok(false);
        };
        keys.signing = keys.signing.filter(|key| key.public().as_bytes() == entry.signing_public_key);
        if keys.signing.is_none() && self.parts.registration.is_done(&self.parts.control) {
            // Kept by a version that did not keep the signing key.
            self.refused = Some(kept.clone());
            return Ok(false);
        }
        // The control log must record the loss before the node adopts the keys. The node then reports its imports as
        // missing, and would not notice the loss again after a crash.
        anyhow::ensure!(self.report_loss(entry).await, "the control log has not recorded the loss of the store");
        let (keks, signer) = (Arc::clone(&self.parts.hierarchy.keks), Arc::clone(&self.parts.registration.signer));
        spawn_blocking(move || KekRotation::adopt_keys(&keks, keys, &signer)).await??;
        tracing::warn!(
            "this Region came with an empty store and has its own keys back: its multi-Region keys return; its \
             single-Region keys, aliases, grants and imported key material are gone unless there is a backup"
        );
        self.parts.principals.load_all();
        self.parts.pending.add(reconciler::all_multi_region_keys(self.parts.service.published()));
        Ok(true)
    }

    /// Recovers material that is sealed to a former key of this Region, if the root key of that time is back.
    async fn use_former_keys(&mut self, entry: &RegionEntry) -> anyhow::Result<()> {
        let (tried, opened) = &mut self.former;
        for kept in &entry.recovery.former_wrapped_keys {
            if tried.contains(kept) {
                continue;
            }
            let (config, bytes) = (self.parts.hierarchy.keks.root_keys(), kept.clone());
            if let Some(keys) = spawn_blocking(move || region_keys::open_kept_keys(&config, &bytes)).await?? {
                opened.add(keys.sealing);
            }
            tried.push(kept.clone());
        }
        let keys = self.parts.service.reopen_boxes(opened).await?;
        if keys > 0 {
            tracing::info!(keys, "the former root key has recovered material of multi-Region keys");
        }
        Ok(())
    }

    /// Keeps the Region's own keys in the entry, for the loss of its disk.
    async fn keep_keys(&mut self, entry: &RegionEntry) -> anyhow::Result<Duration> {
        let present = entry.recovery.wrapped_keys.clone();
        if self.kept.as_ref() == Some(&present) {
            self.parts.hierarchy.root_key_change.kept(self.generation);
            return Ok(SETTLED_PAUSE);
        }

        let (config, store, entropy) =
            (self.parts.hierarchy.keks.root_keys(), Arc::clone(&self.parts.store), Arc::clone(&self.parts.entropy));
        let (keks, old) = (self.parts.registration.keyring.keks(), entry.clone());
        let renewed = move || {
            let root_key = fingerprints::examine_root_key(&config, store.as_ref(), &old)?;
            // The former root key may be stolen, and the latest one must go on recovering a lost disk.
            if root_key == RootKeyUse::Former {
                tracing::error!(
                    "this Region has changed its root key, and this node uses a former one; change it again"
                );
                return anyhow::Ok((root_key, None));
            }
            let old = &old.recovery.wrapped_keys;
            Ok((root_key, region_keys::keep_keys(&config, store.as_ref(), &keks, old, entropy.as_ref())?))
        };
        let (root_key, wrapped) = spawn_blocking(renewed).await??;
        *self.parts.fingerprints.root_key.lock() = Some(root_key);
        let Some(wrapped) = wrapped else {
            self.kept = Some(present);
            return Ok(SETTLED_PAUSE);
        };
        let sealing_public_key = entry.sealing_public_key.clone();
        let body = RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost: false };
        self.propose(ControlBody::Recovery(body)).await;
        Ok(STEP_PAUSE)
    }

    /// Reports the files and secrets that are not the ones in the entry.
    async fn report_fingerprints(&self, entry: &RegionEntry) {
        let level = self.parts.control.state().format_level();
        let changed = self.parts.fingerprints.unreported(entry, level);
        if !changed.is_empty() {
            self.propose(ControlBody::Recovery(RecoveryBody::ReportFingerprints(changed))).await;
        }
        if let Some(secrets) = self.parts.fingerprints.unreported_secrets(entry) {
            self.propose(ControlBody::Recovery(RecoveryBody::ReportSecrets(secrets))).await;
        }
    }

    /// Records in the entry that the store was lost. Returns whether that took effect.
    async fn report_loss(&self, entry: &RegionEntry) -> bool {
        let body = RecoveryBody::KeepKeys {
            sealing_public_key: entry.sealing_public_key.clone(),
            wrapped: entry.recovery.wrapped_keys.clone(),
            store_lost: true,
        };
        self.propose(ControlBody::Recovery(body)).await
    }

    async fn register(&self) {
        let registration = &self.parts.registration;
        let body = RegisterRegion {
            sealing_public_key: registration.sealing_public_key(),
            role: registration.role,
            signing_public_key: registration.signing_public_key(),
        };
        self.propose(ControlBody::RegisterRegion(body)).await;
    }

    /// Returns whether the change took effect. A failure is logged.
    async fn propose(&self, body: ControlBody) -> bool {
        match self.parts.control.propose(body).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => return true,
            Ok(ControlOutcome::Refused(refusal)) => tracing::error!(%refusal, "the cluster refuses this Region"),
            Err(error) => tracing::debug!(%error, "this Region could not be registered yet"),
        }
        false
    }

    fn report_wait(&self) {
        let registration = &self.parts.registration;
        let fingerprint = fingerprint_of(&registration.sealing_public_key(), &registration.signing_public_key());
        tracing::error!(
            fingerprint,
            "this Region has new keys: nothing is sealed to it, and its signatures are invalid, until an operator \
             puts its former root key back, or confirms them: meridian region trust {} --cluster FILE; its \
             single-Region keys, aliases, grants and imported key material are gone unless there is a backup",
            registration.region
        );
    }

    fn entry(&self) -> Option<Arc<RegionEntry>> {
        self.parts.control.state().region(&self.parts.registration.region).cloned()
    }
}
