//! Checkpoints of the audit logs. This Region periodically signs the head of its own log and countersigns the
//! checkpoints of the others, through the control log. It keeps a copy of all checkpoints beside its log.
//!
//! A Region countersigns a checkpoint only if it follows the previous one, so that a Region cannot get two versions of
//! a record countersigned.

mod own_log;

use super::RegionAudit;
use super::events::RecordedTo;
use crate::node::keys::reconciler::PendingKeys;
use crate::node::membership::catch_up::CaughtUp;
use crate::node::membership::registration::Registration;
use crate::node::process::beat;
use crate::signatures::region_keys;
use kms_audit::{
    BreakReason, Checkpoint, CheckpointCopy, Countersignature, DeclaredBreak, DiskVolume, Head, Journal, LogName,
    RecordHash, Signature, SignedCheckpoint, SigningKeyId,
};
use kms_control::ControlNode;
use kms_core::control::{
    AuditBreak, AuditBreakReason, AuditCheckpoint, AuditHead, AuditSignature, ControlBody, ControlOutcome,
    ControlState, CountersignCheckpoint, JOURNAL_MAX,
};
use kms_crypto::SigningPublicKey;
use kms_service::{Clock, ControlLog as _, Service};
use kms_types::{ClusterId, RegionName};
use own_log::Agreed;
pub(crate) use own_log::OwnLog;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Changes within this time are handled together: checkpoints of others are countersigned within about a second.
const GATHERING: Duration = Duration::from_millis(500);
/// Time between two polls: what had no majority is proposed again after it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Longest wait for a checkpoint at shutdown, which needs a majority.
const LAST_DEADLINE: Duration = Duration::from_secs(1);

/// What signing and countersigning use.
#[derive(Debug)]
pub(crate) struct CheckpointParts {
    pub(crate) cluster_id: ClusterId,
    pub(crate) service: Arc<Service>,
    pub(crate) control: ControlNode,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) audit: Arc<RegionAudit>,
    pub(crate) registration: Registration,
    pub(crate) pending: Arc<PendingKeys>,
    pub(crate) caught_up: Arc<CaughtUp>,
}

/// Signs, countersigns and keeps copies until shutdown.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    parts: CheckpointParts,
    directory: PathBuf,
    interval: Duration,
    recorded_to: RecordedTo,
    own_log: OwnLog,
    /// What was written into the copy last.
    copied: Option<(usize, Vec<SignedCheckpoint>, usize)>,
    contradicted: bool,
}

impl Checkpoints {
    pub(crate) const fn new(
        parts: CheckpointParts,
        directory: PathBuf,
        interval: Duration,
        recorded_to: RecordedTo,
        own_log: OwnLog,
    ) -> Self {
        Self { parts, directory, interval, recorded_to, own_log, copied: None, contradicted: false }
    }

    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.settle_and_sign() => {}
        }
        if tokio::time::timeout(LAST_DEADLINE, self.sign_own()).await.is_err() {
            tracing::debug!("no checkpoint was signed at the end");
        }
        self.keep_copy();
    }

    /// Never returns. May be dropped at any time: a proposal in progress is made again after the next start.
    async fn settle_and_sign(&mut self) {
        // Before that, the checkpoints in the control log may be of a log that this Region has already declared as
        // lost.
        self.parts.caught_up.done().await;
        self.account_for_log().await;
        self.parts.audit.is_settled.store(true, Ordering::Release);
        self.parts.control.until_floor().await;
        self.keep_signing().await;
    }

    /// Declares the loss of the former log if there was one, and writes the copy in which `meridian audit` finds that.
    async fn account_for_log(&mut self) {
        let is_current = !self.parts.service.published().may_be_behind();
        self.own_log.declare_loss(&self.parts).await;

        let agreed = Agreed::of(&self.parts.control.state(), self.parts.service.region());
        self.keep_copy();
        let is_accounted_for = is_current && self.own_log.has_signed_last_of(&agreed);
        self.parts.audit.is_accounted_for.store(is_accounted_for, Ordering::Release);
    }

    async fn keep_signing(&mut self) {
        let (mut signed_at, mut is_lifted) = (tokio::time::Instant::now(), false);
        let mut news = self.parts.pending.changes();
        loop {
            news.mark_unchanged();
            self.account_for_log().await;
            self.countersign_others().await;
            // A checkpoint reveals a disk image from before it, whose dates must not destroy anything. The record of the
            // request may be written only after this round, so the next one signs too.
            let was_lifted = std::mem::replace(&mut is_lifted, self.parts.service.published().take_lifted_date());
            if is_lifted || was_lifted || signed_at.elapsed() >= self.interval {
                signed_at = tokio::time::Instant::now();
                self.sign_own().await;
            }
            let until_due = self.interval.saturating_sub(signed_at.elapsed()).max(GATHERING.min(self.interval));
            let next = beat::next_or_news(POLL_INTERVAL, &mut news, GATHERING);
            tokio::time::timeout(until_due, next).await.unwrap_or_default();
        }
    }

    async fn sign_own(&mut self) {
        let region = self.parts.service.region().clone();
        let agreed = Agreed::of(&self.parts.control.state(), &region);
        if !self.parts.registration.can_sign(&self.parts.control)
            || self.parts.service.published().may_be_behind()
            || !self.own_log.has_signed_last_of(&agreed)
        {
            return;
        }
        // The index first: the checkpoint guarantees the records of this Region's changes up to it.
        let mut control_log_index = self.recorded_to.index();
        let head = self.parts.audit.status().head;
        if let Some(last) = agreed.checkpoints.last() {
            if last.sequence == head.sequence && last.hash == *head.hash.as_bytes() {
                return;
            }
            if last.sequence >= head.sequence {
                if !self.contradicted {
                    tracing::error!(
                        signed = last.sequence,
                        last = head.sequence,
                        "the audit log is not the one that this \
                         Region has signed; it signs no more checkpoints"
                    );
                }
                self.contradicted = true;
                return;
            }
            // After a start: the log has everything that earlier checkpoints guarantee.
            control_log_index = control_log_index.max(last.control_log_index);
        }
        // Otherwise the checkpoint would count as one of the former log.
        if agreed.breaks.last().is_some_and(|index| control_log_index < *index) {
            return;
        }
        if let Err(error) = self.own_log.signs(head, &agreed).await {
            tracing::error!(%error, "no checkpoint is signed: the store cannot record it");
            return;
        }
        let log = self.log_of(&region);
        let checkpoint = Checkpoint { log, head, time: self.parts.clock.now(), control_log_index };
        match checkpoint.sign(self.parts.registration.signer.as_ref()) {
            Ok(signed) => self.propose(ControlBody::SignCheckpoint(to_core(&signed))).await,
            Err(error) => tracing::error!(%error, "no checkpoint can be signed"),
        }
    }

    async fn countersign_others(&self) {
        if self.parts.registration.can_sign(&self.parts.control) {
            for body in self.countersignatures() {
                self.propose(ControlBody::CountersignCheckpoint(body)).await;
            }
        }
    }

    /// Signs the newest checkpoints of the other Regions. The state is not held while they are proposed, because the
    /// next change would copy it.
    fn countersignatures(&self) -> Vec<CountersignCheckpoint> {
        let mut bodies = Vec::new();
        let own = self.parts.service.region();
        let state = self.parts.control.state();
        let keys = region_keys(&state);
        for line in state.regions().filter(|line| line.region != *own) {
            let log = self.log_of(&line.region);
            let kept: Vec<SignedCheckpoint> =
                state.checkpoints(&line.region).iter().map(|kept| from_core(&log, kept)).collect();
            let Some((newest, earlier)) = kept.split_last() else { continue };
            let is_mine = |other: &Countersignature| other.region == *own;
            if newest.countersignatures.iter().any(is_mine) {
                continue;
            }
            let goes_on = earlier.last().is_none_or(|before| newest.follows(&before.checkpoint));
            if !goes_on || newest.check(&keys).is_err() {
                tracing::warn!(region = %line.region, "an invalid checkpoint of another Region was not countersigned");
                continue;
            }
            let mut signed = newest.clone();
            let now = self.parts.clock.now();
            if let Err(error) = signed.countersign(own.clone(), now, self.parts.registration.signer.as_ref()) {
                tracing::error!(%error, "no checkpoint can be countersigned");
                continue;
            }
            let Some(mine) = signed.countersignatures.iter().find(|other| is_mine(other)) else { continue };
            bodies.push(CountersignCheckpoint {
                of: line.region.clone(),
                sequence: signed.checkpoint.head.sequence,
                hash: *signed.checkpoint.head.hash.as_bytes(),
                signature: to_core_signature(mine.time, &mine.signature),
            });
        }
        bodies
    }

    async fn propose(&self, body: ControlBody) {
        match self.parts.control.propose(body).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => {}
            Ok(ControlOutcome::Refused(refusal)) => tracing::warn!(%refusal, "a checkpoint was refused"),
            Err(error) => tracing::debug!(%error, "a checkpoint waits for a majority"),
        }
    }

    /// Writes keys and checkpoints of all Regions beside the log, if they have changed.
    fn keep_copy(&mut self) {
        let applied = self.parts.control.applied_index();
        let state = self.parts.control.state();
        let mut known = without_journal(&state, &self.parts.cluster_id);
        let wanted = (known.keys.len(), known.checkpoints.clone(), known.breaks.len());
        if self.copied.as_ref() == Some(&wanted) {
            return;
        }
        known.journal = journal(&state, applied);
        drop(state);
        match known.write(&DiskVolume::new(self.directory.clone())) {
            Ok(()) => self.copied = Some(wanted),
            Err(error) => tracing::warn!(%error, "the copy of checkpoints could not be written"),
        }
    }

    fn log_of(&self, region: &RegionName) -> LogName {
        LogName::new(self.parts.cluster_id.clone(), region.clone())
    }
}

/// Collects keys, checkpoints and breaks of all Regions' logs from the control state.
pub(crate) fn known_of_all_logs(control: &ControlNode, cluster_id: &ClusterId) -> CheckpointCopy {
    // Read before the state, which then holds everything up to here.
    let applied = control.applied_index();
    let state = control.state();
    let mut known = without_journal(&state, cluster_id);
    known.journal = journal(&state, applied);
    known
}

/// Returns the journal of a control state with all entries up to `applied`.
fn journal(state: &ControlState, applied: u64) -> Journal {
    let changes: BTreeSet<_> = state.journal().map(|entry| (entry.index, entry.region.clone())).collect();
    let is_full = changes.len() >= JOURNAL_MAX;
    let from = changes.first().filter(|_| is_full).map_or(0, |(index, _)| *index);
    Journal { from, to: applied, changes }
}

/// Collects everything but the journal, which is long.
pub(crate) fn without_journal(state: &ControlState, cluster_id: &ClusterId) -> CheckpointCopy {
    let mut known = CheckpointCopy::new(cluster_id.clone());
    for line in state.present_and_former_regions() {
        for key in line.former_signing_keys.iter().chain([&line.signing_public_key]) {
            if let Ok(key) = SigningPublicKey::from_bytes(key) {
                known.keys.push((line.region.clone(), key));
            }
        }
        let log = LogName::new(cluster_id.clone(), line.region.clone());
        let former = state.audit_breaks(&line.region).flat_map(|declared| &declared.former);
        let kept = former.chain(state.checkpoints(&line.region));
        known.checkpoints.extend(kept.map(|kept| from_core(&log, kept)));
        known.breaks.extend(state.audit_breaks(&line.region).filter_map(|declared| break_from_core(&log, declared)));
    }
    known
}

fn break_from_core(log: &LogName, declared: &AuditBreak) -> Option<DeclaredBreak> {
    Some(DeclaredBreak {
        log: log.clone(),
        index: declared.index,
        time: declared.at,
        reason: match declared.reason {
            AuditBreakReason::NewDirectory => BreakReason::NewDirectory,
            AuditBreakReason::OlderDirectory => BreakReason::OlderDirectory,
            AuditBreakReason::AcceptedLoss => BreakReason::AcceptedLoss,
        },
        lost: head_from_core(declared.lost()?),
        present: head_from_core(declared.present),
    })
}

const fn head_from_core(head: AuditHead) -> Head {
    Head { sequence: head.sequence, hash: RecordHash::from_bytes(head.hash) }
}

fn to_core(signed: &SignedCheckpoint) -> AuditCheckpoint {
    let checkpoint = &signed.checkpoint;
    AuditCheckpoint {
        sequence: checkpoint.head.sequence,
        hash: *checkpoint.head.hash.as_bytes(),
        control_log_index: checkpoint.control_log_index,
        signature: to_core_signature(checkpoint.time, &signed.signature),
        countersignatures: Default::default(),
    }
}

fn to_core_signature(at: kms_types::Timestamp, signature: &Signature) -> AuditSignature {
    AuditSignature { at, key: *signature.key.as_bytes(), bytes: signature.bytes.clone() }
}

fn from_core(log: &LogName, kept: &AuditCheckpoint) -> SignedCheckpoint {
    let others = kept.countersignatures.iter().map(|(region, other)| Countersignature {
        region: region.clone(),
        time: other.at,
        signature: from_core_signature(other),
    });
    SignedCheckpoint {
        checkpoint: Checkpoint {
            log: log.clone(),
            head: Head { sequence: kept.sequence, hash: RecordHash::from_bytes(kept.hash) },
            time: kept.signature.at,
            control_log_index: kept.control_log_index,
        },
        signature: from_core_signature(&kept.signature),
        countersignatures: others.collect(),
    }
}

fn from_core_signature(signature: &AuditSignature) -> Signature {
    Signature { key: SigningKeyId::from_bytes(signature.key), bytes: signature.bytes.clone() }
}
