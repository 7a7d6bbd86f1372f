//! Whether the checkpoints that the control log has of this Region are of the log that this Region has.
//!
//! They are not after the data directory was lost or replaced by an older copy. The Region then declares the break, and
//! signs the present log from there on. A log that was changed while the store stayed is another matter: the store
//! remembers what this log was signed with, and the Region does not start on a log that lacks it.

use super::CheckpointParts;
use crate::error::NodeError;
use kms_audit::{Head, RecordHash, ServiceEvent};
use kms_core::control::{
    AUDIT_BREAKS_MAX, AuditBreakReason, AuditCheckpoint, AuditHead, CHECKPOINTS_MAX, ControlBody, ControlOutcome,
    ControlState, DeclareAuditBreak,
};
use kms_service::ControlLog as _;
use kms_store::{Keyspace, Store};
use kms_types::RegionName;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// Row of [`Keyspace::Node`]: how the log began (1 byte), then sequence and hash (40 bytes) of each record that it was
/// signed at.
const SIGNED_KEY: &[u8] = b"audited/signed";
/// Length of a record in the row, in bytes.
const HEAD_BYTES: usize = 40;
/// Records that are kept: those of the checkpoints in the control log, and as many that were proposed and may get there
/// yet.
const SIGNED_MAX: usize = 2 * CHECKPOINTS_MAX;

/// How the log of this store began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Beginning {
    /// With the store.
    New,
    /// After an operator accepted the loss of the one before.
    Accepted,
}

/// What this Region's store knows of its own log.
pub(crate) struct OwnLog {
    store: Arc<dyn Store>,
    beginning: Beginning,
    signed: Vec<AuditHead>,
    /// The checkpoint whose record is missing and was reported as lost.
    reported: Option<AuditHead>,
}

impl std::fmt::Debug for OwnLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnLog").field("signed", &self.signed).finish_non_exhaustive()
    }
}

/// What the control state has about one Region's log. A copy, because the next change would copy a state that is held
/// across a wait.
pub(super) struct Agreed {
    pub(super) checkpoints: Vec<AuditCheckpoint>,
    /// The indexes of its declared breaks.
    pub(super) breaks: Vec<u64>,
}

impl Agreed {
    pub(super) fn of(state: &ControlState, region: &RegionName) -> Self {
        let breaks = state.audit_breaks(region).map(|declared| declared.index).collect();
        Self { checkpoints: state.checkpoints(region).to_vec(), breaks }
    }
}

impl OwnLog {
    /// Marks the log of a new store. To be called before the control log starts: what it brings is of an earlier log
    /// then.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn mark_new(store: &dyn Store) -> anyhow::Result<()> {
        let is_new = store.last(Keyspace::Control)?.is_none() && store.last(Keyspace::RaftLog)?.is_none();
        if is_new && store.get(Keyspace::Node, SIGNED_KEY)?.is_none() {
            write(store, &encode(Beginning::New, &[]))?;
        }
        Ok(())
    }

    /// Reads the signed records. A store of a version that recorded none has all checkpoints of its log.
    ///
    /// # Errors
    /// Fails when the store does, or the row is damaged.
    pub(crate) fn open(store: &Arc<dyn Store>, state: &ControlState, region: &RegionName) -> anyhow::Result<Self> {
        let (beginning, signed) = match store.get(Keyspace::Node, SIGNED_KEY)? {
            Some(row) => {
                decode(&row).ok_or_else(|| NodeError::damaged("the record of signed audit log heads is damaged"))?
            }
            None => (Beginning::New, state.checkpoints(region).iter().map(AuditCheckpoint::head).collect()),
        };
        Ok(Self { store: Arc::clone(store), beginning, signed, reported: None })
    }

    /// Returns the records that must be in the log.
    pub(crate) fn known(&self, state: &ControlState, region: &RegionName) -> Vec<Head> {
        let kept = state.checkpoints(region).iter().map(AuditCheckpoint::head);
        let own = kept.filter(|head| self.signed.contains(head));
        own.map(|head| Head { sequence: head.sequence, hash: RecordHash::from_bytes(head.hash) }).collect()
    }

    /// Returns the records at which this store has signed its log. A checkpoint of another one shows that the store is a
    /// copy. `None` if an operator has accepted their loss, and nothing was signed since.
    pub(crate) fn signed(&self) -> Option<Vec<AuditHead>> {
        (self.beginning == Beginning::New || !self.signed.is_empty()).then(|| self.signed.clone())
    }

    /// Called when an operator has accepted the loss of signed records.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(crate) fn accept_loss(&mut self) -> anyhow::Result<()> {
        (self.beginning, self.signed) = (Beginning::Accepted, Vec::new());
        write(self.store.as_ref(), &encode(self.beginning, &self.signed))
    }

    /// Returns whether this log has the newest checkpoint in the control log, if any.
    pub(super) fn has_signed_last_of(&self, agreed: &Agreed) -> bool {
        agreed.checkpoints.last().is_none_or(|last| self.signed.contains(&last.head()))
    }

    /// Stores the record at which this log is signed, before the checkpoint is proposed.
    ///
    /// # Errors
    /// Fails when the store does.
    pub(super) async fn signs(&mut self, head: Head, agreed: &Agreed) -> anyhow::Result<()> {
        let head = AuditHead { sequence: head.sequence, hash: *head.hash.as_bytes() };
        if self.signed.contains(&head) {
            return Ok(());
        }
        self.signed.push(head);
        let is_kept = |head: &AuditHead| agreed.checkpoints.iter().any(|kept| kept.head() == *head);
        while self.signed.len() > SIGNED_MAX {
            let oldest = self.signed.iter().position(|head| !is_kept(head)).unwrap_or_default();
            self.signed.remove(oldest);
        }
        let (store, row) = (Arc::clone(&self.store), encode(self.beginning, &self.signed));
        spawn_blocking(move || write(store.as_ref(), &row)).await?
    }

    /// Declares that the log which the control log has checkpoints of is gone, if it is. What fails is tried again at
    /// the next call. To be called once the Region has caught up with the control log.
    pub(super) async fn declare_loss(&mut self, parts: &CheckpointParts) {
        let agreed = Agreed::of(&parts.control.state(), parts.service.region());
        // The review needs the checkpoints that a declaration removes.
        if self.has_signed_last_of(&agreed) || parts.service.published().may_be_behind() {
            return;
        }
        let Some(lost) = agreed.checkpoints.last().map(AuditCheckpoint::head) else { return };
        if self.reported != Some(lost) {
            match self.is_in_log(parts, lost).await {
                Ok(true) => {
                    let head = Head { sequence: lost.sequence, hash: RecordHash::from_bytes(lost.hash) };
                    if let Err(error) = self.signs(head, &agreed).await {
                        tracing::error!(%error, "a signed audit record cannot be stored");
                    }
                    return;
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::error!(%error, "the audit log cannot be searched for the record of its last checkpoint");
                    return;
                }
            }
            if !self.report(parts, lost).await {
                return;
            }
        }
        if agreed.breaks.len() >= AUDIT_BREAKS_MAX {
            return;
        }
        let present = parts.audit.status().head;
        let present = AuditHead { sequence: present.sequence, hash: *present.hash.as_bytes() };
        let body = DeclareAuditBreak { lost, present, reason: self.reason() };
        match parts.control.propose(ControlBody::DeclareAuditBreak(body)).await.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => {
                tracing::warn!(lost = lost.sequence, "the loss of the former audit log is declared to all Regions");
            }
            Ok(ControlOutcome::Refused(refusal)) => {
                tracing::warn!(%refusal, "the loss of the former audit log could not be declared yet");
            }
            Err(error) => tracing::debug!(%error, "the loss of the former audit log could not be declared yet"),
        }
    }

    async fn is_in_log(&self, parts: &CheckpointParts, wanted: AuditHead) -> anyhow::Result<bool> {
        let files = parts.audit.files()?;
        let found = spawn_blocking(move || files.record(wanted.sequence)).await??;
        Ok(found.is_some_and(|found| *found.hash.as_bytes() == wanted.hash))
    }

    /// Records the loss in the present log, once for each run.
    async fn report(&mut self, parts: &CheckpointParts, lost: AuditHead) -> bool {
        let text = match self.reason() {
            AuditBreakReason::NewDirectory => "The Region came with a new data directory",
            AuditBreakReason::OlderDirectory => "The Region came with an older copy of its data directory",
            AuditBreakReason::AcceptedLoss => "An operator accepted the loss of audit records",
        };
        let text = format!("{text}. The former audit log had {} records or more.", lost.sequence);
        if parts.control.state().audit_breaks(parts.service.region()).count() >= AUDIT_BREAKS_MAX {
            tracing::error!(
                "the audit log of this Region has been lost {AUDIT_BREAKS_MAX} times, and no further loss can be declared: \
                 it signs no more checkpoints"
            );
        }
        let event = ServiceEvent::ReportFault { component: "AuditLog", text: &text };
        match parts.audit.report(event).await {
            Ok(()) => {
                tracing::error!("{text}");
                self.reported = Some(lost);
                true
            }
            Err(error) => {
                tracing::debug!(%error, "the loss of the former audit log could not be recorded yet");
                false
            }
        }
    }

    fn reason(&self) -> AuditBreakReason {
        match self.beginning {
            _ if !self.signed.is_empty() => AuditBreakReason::OlderDirectory,
            Beginning::New => AuditBreakReason::NewDirectory,
            Beginning::Accepted => AuditBreakReason::AcceptedLoss,
        }
    }
}

fn write(store: &dyn Store, row: &[u8]) -> anyhow::Result<()> {
    Ok(store.put_durably(Keyspace::Node, SIGNED_KEY, row)?)
}

fn encode(beginning: Beginning, signed: &[AuditHead]) -> Vec<u8> {
    let mut row = vec![match beginning {
        Beginning::New => 1,
        Beginning::Accepted => 2,
    }];
    for head in signed {
        row.extend_from_slice(&head.sequence.to_be_bytes());
        row.extend_from_slice(&head.hash);
    }
    row
}

fn decode(row: &[u8]) -> Option<(Beginning, Vec<AuditHead>)> {
    let (first, rest) = row.split_first()?;
    let beginning = match first {
        1 => Beginning::New,
        2 => Beginning::Accepted,
        _ => return None,
    };
    let (heads, []) = rest.as_chunks() else { return None };
    let head = |bytes: &[u8; HEAD_BYTES]| {
        let (sequence, hash) = bytes.split_first_chunk::<8>()?;
        Some(AuditHead { sequence: u64::from_be_bytes(*sequence), hash: hash.try_into().ok()? })
    };
    Some((beginning, heads.iter().map(head).collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_comes_back_and_a_damaged_one_does_not() {
        let heads = [1, 2].map(|number| AuditHead { sequence: number, hash: [7; 32] }).to_vec();
        for (beginning, signed) in [(Beginning::New, Vec::new()), (Beginning::Accepted, heads)] {
            let row = encode(beginning, &signed);
            assert_eq!(decode(&row), Some((beginning, signed)));
        }
        for damaged in [&[][..], &[3], &[1, 0]] {
            assert_eq!(decode(damaged), None);
        }
    }
}
