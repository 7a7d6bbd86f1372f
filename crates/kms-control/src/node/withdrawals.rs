//! Returns to the leader the revocations that only a diverged node has applied.
//!
//! The node keeps its state until they are committed. After a crash it therefore finds the rest again.

use super::Inner;
use kms_core::control::{ControlBody, ControlOutcome, LossRecord, LostItems, RecoveryBody};
use kms_core::recovery::restore::LostChanges;
use kms_types::RegionName;
use std::collections::BTreeSet;

/// Most items that one line of the log names.
const NAMED_MAX: usize = 100;

/// Proposes the withdrawals, and reports what stays lost. Returns the index of the last command that took effect, or 0 without
/// one. Returns `None` if the leader stops answering.
///
/// `on_record` is what the leader has of this Region's lost items.
pub(super) async fn send(inner: &Inner, leader: &RegionName, lost: LostChanges, on_record: LostItems) -> Option<u64> {
    if let Some(body) = lost.begin {
        inner.propose_once(leader, body).await?;
    }
    let (mut last, mut returned) = (0, BTreeSet::new());
    let mut to_repeat: BTreeSet<_> = lost.to_repeat.iter().map(ToString::to_string).collect();
    for (item, body) in lost.withdrawals {
        // A large return must not end the wait of `catch_up`.
        inner.filled.note();
        match inner.propose_once(leader, body).await? {
            (ControlOutcome::Refused(refusal), _) => {
                tracing::warn!(%item, %refusal, "the control log has refused a withdrawal");
                to_repeat.insert(item.to_string());
            }
            (_, index) => {
                last = index;
                returned.insert(item.to_string());
            }
        }
    }

    if !returned.is_empty() {
        tracing::warn!(
            count = returned.len(),
            items = named(&returned),
            "withdrawals were returned to the control log"
        );
    }
    if to_repeat.is_empty() {
        return Some(last);
    }

    tracing::error!(count = to_repeat.len(), items = named(&to_repeat), "changes of these items are lost; repeat them");
    let mut lost_items = LostItems { names: BTreeSet::new(), accepted_at: on_record.accepted_at };
    lost_items.add(to_repeat);
    let report = RecoveryBody::ReportLosses(Box::new(LossRecord { lost_items, ..LossRecord::default() }));
    if let (ControlOutcome::Done, index) = inner.propose_once(leader, ControlBody::Recovery(report)).await? {
        last = index;
    }
    Some(last)
}

fn named(items: &BTreeSet<String>) -> String {
    items.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ")
}
