//! This Region's entry in the list of Regions: its public keys, and its private keys for the loss of its disk.
//!
//! ```text
//! no line                       register
//! line with other keys          open the kept keys with the root key and use them; without it, register the new keys,
//!                               which wait for an operator
//! line with this Region's keys  check that the kept keys are there and open; report the fingerprints of its files
//! ```

use super::beat;
use super::fingerprints::{self, RootKeyUse};
use super::handles::Handles;
use super::kek_rotation::KekRotation;
use super::reconciler;
use super::region_keys;
use super::registration::fingerprint_of;
use kms_core::control::{
    ControlBody, ControlOutcome, FormatLevel, RecoveryBody, RegionEntry, RegionRole, RegisterRegion,
};
use kms_crypto::{Entropy, SealingKey};
use kms_service::{ControlLog as _, FormerKeys};
use kms_store::Store;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// Pause after a step, so that what fails at once is not repeated at once.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// Pause between two checks of a line that is as it should be.
const SETTLED_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for the leader's answer.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the line as it should be.
pub(crate) struct RegionLine {
    store: Arc<dyn Store>,
    entropy: Arc<dyn Entropy>,
    handles: Arc<Handles>,
    /// The root key for which `refused`, `kept` and the tried keys in `former` hold.
    generation: Option<u64>,
    /// Whether the control log has been followed up to what was committed when this node started.
    followed: bool,
    /// Kept keys that do not give this Region the keys in its line.
    refused: Option<Vec<u8>>,
    /// The kept keys that are known to open.
    kept: Option<Vec<u8>>,
    /// The former kept keys that were tried with the root key, and those that it opened.
    former: (Vec<Vec<u8>>, FormerKeys),
    /// Whether the line has yet to show that this Region lost its store.
    loss_to_report: bool,
    /// The last failure that was logged.
    failure: String,
    reported_wait: bool,
}

impl std::fmt::Debug for RegionLine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RegionLine")
    }
}

impl RegionLine {
    pub(crate) fn new(store: Arc<dyn Store>, entropy: Arc<dyn Entropy>, handles: Arc<Handles>) -> Self {
        let failure = String::new();
        Self {
            generation: None,
            store,
            entropy,
            handles,
            followed: false,
            refused: None,
            kept: None,
            former: Default::default(),
            loss_to_report: false,
            failure,
            reported_wait: false,
        }
    }

    /// Takes step after step until shutdown.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        loop {
            let pause = tokio::select! {
                () = shutdown.cancelled() => return,
                done = self.step() => match done {
                    Ok(pause) => pause,
                    Err(error) => self.report(&error),
                },
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = beat::next(pause) => {}
            }
        }
    }

    /// Logs a failure once; the same one comes again with every attempt.
    fn report(&mut self, error: &anyhow::Error) -> Duration {
        let text = format!("{error:#}");
        if text != self.failure {
            tracing::warn!(error = text, "this Region's entry in the list of Regions is not as it should be yet");
            self.failure = text;
        }
        SETTLED_PAUSE
    }

    async fn step(&mut self) -> anyhow::Result<Duration> {
        let generation = self.handles.root_key_change.generation();
        if std::mem::replace(&mut self.generation, generation) != generation {
            (self.refused, self.kept, self.former.0) = (None, None, Vec::new());
        }
        let registration = &self.handles.registration;
        // Read before the line, which is then at least as new.
        let may_be_behind = self.handles.service.published().may_be_behind();
        let line = self.line();
        if let Some(line) = line.as_ref().filter(|line| registration.is_in(line)) {
            if line.recovery.unconfirmed.is_none() {
                // An older line does not show that the root key has changed since.
                if may_be_behind && !line.recovery.wrapped_keys.is_empty() {
                    return Ok(STEP_PAUSE);
                }
                let pause = self.keep_keys(line).await?;
                if !may_be_behind && pause == SETTLED_PAUSE {
                    self.report_fingerprints(line).await;
                }
                self.use_former_keys(line).await?;
                return Ok(pause);
            }
            tracing::error!(
                "other keys were registered for this Region, and it withdraws them. If it did not lose its disk, its \
                 certificate may have been stolen"
            );
            self.register().await;
            return Ok(STEP_PAUSE);
        }
        // Before a new key is registered: the line may be in a part of the log that this node has yet to read.
        if !self.followed {
            if let Err(error) = self.handles.control.read_barrier(BARRIER_TIMEOUT).await {
                tracing::debug!(%error, "this Region could not be registered yet");
                return Ok(STEP_PAUSE);
            }
            self.followed = true;
            return Ok(Duration::ZERO);
        }
        if let Some(line) = line {
            let is_lost = line.sealing_public_key != self.handles.registration.sealing_public_key();
            if let Some(folder) = self.handles.backup_folder.clone().filter(|_| is_lost) {
                spawn_blocking(move || folder.note_lack()).await??;
            }
            if self.recover(&line).await? {
                return Ok(Duration::ZERO);
            }
            if self.handles.registration.is_unconfirmed(&line) {
                self.report_wait();
                return Ok(SETTLED_PAUSE);
            }
        }
        self.register().await;
        Ok(STEP_PAUSE)
    }

    /// Uses the keys in the line in place of those that were drawn for an empty store. Returns whether it does.
    async fn recover(&mut self, line: &RegionEntry) -> anyhow::Result<bool> {
        let kept = &line.recovery.wrapped_keys;
        if kept.is_empty() || self.refused.as_ref() == Some(kept) {
            return Ok(false);
        }
        let (config, bytes) = (self.handles.keks.root_keys(), kept.clone());
        let opened = spawn_blocking(move || region_keys::open_kept_keys(&config, &bytes)).await??;
        // A witness has no sealing key in its line.
        let is_sealing_key =
            |key: &SealingKey| line.role == RegionRole::Witness || key.public().as_bytes() == line.sealing_public_key;
        let Some(mut keys) = opened.filter(|keys| is_sealing_key(&keys.sealing)) else {
            tracing::error!(
                "the root key is not the one that this Region had before it lost its store, so its keys in the control \
                 log cannot be opened; the Region continues with new ones, which an operator has to confirm"
            );
            self.refused = Some(kept.clone());
            return Ok(false);
        };
        keys.signing = keys.signing.filter(|key| key.public().as_bytes() == line.signing_public_key);
        if keys.signing.is_none() && self.handles.registration.is_done(&self.handles.control) {
            // Kept by a version that did not keep the signing key.
            self.refused = Some(kept.clone());
            return Ok(false);
        }
        // Before the keys are used: after a crash, nothing here shows that the store was lost.
        self.report_loss(line).await;
        let (keks, signer) = (Arc::clone(&self.handles.keks), Arc::clone(&self.handles.signer));
        spawn_blocking(move || KekRotation::adopt_keys(&keks, keys, &signer)).await??;
        tracing::warn!(
            "this Region came with an empty store and has its own keys back: its multi-Region keys return; its \
             single-Region keys, aliases, grants and imported key material are gone unless there is a backup"
        );
        self.handles.identity.load_all();
        self.handles.pending.add(reconciler::all_multi_region_keys(self.handles.service.published()));
        Ok(true)
    }

    /// Recovers material that is sealed to a former key of this Region, if the root key of that time is back.
    async fn use_former_keys(&mut self, line: &RegionEntry) -> anyhow::Result<()> {
        let (tried, opened) = &mut self.former;
        for kept in &line.recovery.former_wrapped_keys {
            if tried.contains(kept) {
                continue;
            }
            let (config, bytes) = (self.handles.keks.root_keys(), kept.clone());
            if let Some(keys) = spawn_blocking(move || region_keys::open_kept_keys(&config, &bytes)).await?? {
                opened.add(keys.sealing);
            }
            tried.push(kept.clone());
        }
        let keys = self.handles.service.reopen_boxes(opened).await?;
        if keys > 0 {
            tracing::info!(keys, "the former root key has recovered material of multi-Region keys");
        }
        Ok(())
    }

    /// Keeps the Region's own keys in the line, for the loss of its disk.
    async fn keep_keys(&mut self, line: &RegionEntry) -> anyhow::Result<Duration> {
        let present = line.recovery.wrapped_keys.clone();
        let needed = match line.role {
            RegionRole::Full => FormatLevel::RECOVERY,
            RegionRole::Witness => FormatLevel::SIGNING_KEYS,
        };
        let readable = self.handles.control.state().format_level() >= needed;
        if !readable || self.kept.as_ref() == Some(&present) {
            self.handles.root_key_change.kept(self.generation);
            if self.loss_to_report {
                self.report_loss(line).await;
            }
            return Ok(SETTLED_PAUSE);
        }
        let (config, store, entropy) =
            (self.handles.keks.root_keys(), Arc::clone(&self.store), Arc::clone(&self.entropy));
        let (keks, old) = (self.handles.registration.keyring.keks(), line.clone());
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
        *self.handles.fingerprints.root_key.lock() = Some(root_key);
        let Some(wrapped) = wrapped else {
            self.kept = Some(present);
            return Ok(SETTLED_PAUSE);
        };
        let sealing_public_key = line.sealing_public_key.clone();
        let body = RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost: false };
        self.propose(ControlBody::Recovery(body)).await;
        Ok(STEP_PAUSE)
    }

    /// Reports the files that are not the ones in the line.
    async fn report_fingerprints(&self, line: &RegionEntry) {
        let reported = &line.recovery.fingerprints;
        let files = fingerprints::in_use(&self.handles).into_iter();
        let changed: BTreeMap<_, _> =
            files.filter(|(kind, it)| reported.present(*kind).unwrap_or_default() != it).collect();
        if !changed.is_empty() && self.handles.control.state().format_level() >= FormatLevel::STAMPS {
            self.propose(ControlBody::Recovery(RecoveryBody::ReportFingerprints(changed))).await;
        }
    }

    /// Records in the line that the store was lost. Without a majority, or below the format level for it, the
    /// keys are used all the same, and `keep_keys` reports the loss later.
    async fn report_loss(&mut self, line: &RegionEntry) {
        let body = RecoveryBody::KeepKeys {
            sealing_public_key: line.sealing_public_key.clone(),
            wrapped: line.recovery.wrapped_keys.clone(),
            store_lost: true,
        };
        self.loss_to_report = !self.propose(ControlBody::Recovery(body)).await;
    }

    async fn register(&self) {
        let registration = &self.handles.registration;
        let body = RegisterRegion {
            sealing_public_key: registration.sealing_public_key(),
            role: registration.role,
            signing_public_key: registration.signing_public_key(),
        };
        self.propose(ControlBody::RegisterRegion(body)).await;
    }

    /// Returns whether the change took effect. A failure is logged.
    async fn propose(&self, body: ControlBody) -> bool {
        match self.handles.control.propose(body).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => return true,
            Ok(ControlOutcome::Refused(refusal)) => tracing::error!(%refusal, "the cluster refuses this Region"),
            Err(error) => tracing::debug!(%error, "this Region could not be registered yet"),
        }
        false
    }

    fn report_wait(&mut self) {
        if !std::mem::replace(&mut self.reported_wait, true) {
            let registration = &self.handles.registration;
            let fingerprint = fingerprint_of(&registration.sealing_public_key(), &registration.signing_public_key());
            tracing::error!(
                fingerprint,
                "this Region has new keys: nothing is sealed to it, and its signatures are invalid, until an operator \
                 confirms them: meridian region trust {}; its single-Region keys, aliases, grants and imported key \
                 material are gone unless there is a backup",
                registration.region
            );
        }
    }

    fn line(&self) -> Option<Arc<RegionEntry>> {
        self.handles.control.state().region(&self.handles.registration.region).cloned()
    }
}
