//! Decides whether this Region should get requests, from the state of all its parts.

use super::handles::Handles;
use kms_control::{ControlRole, Doubt, SnapshotProgress};
use std::borrow::Cow;

impl Handles {
    /// Returns the report of a ready Region. It serves its other keys when some lack material.
    pub(crate) fn ready_text(&self) -> String {
        if let Some(doubt) = self.control.doubt() {
            let users = if self.is_witness() { "" } else { ", and users of the directory are refused" };
            return format!("ready, but this Region takes no part in elections{users}: {doubt}\n");
        }
        let missing = self.keys.missing.count().not_installed;
        if missing > 0 {
            return format!("ready, but {missing} multi-Region keys lack their newest material in this Region\n");
        }
        if !self.member.registration.can_sign(&self.control) {
            let reason = "the other Regions do not accept its signatures until an operator confirms its new keys";
            return format!("ready, but {reason}: see `meridian region trust --help`\n");
        }
        "ready\n".to_owned()
    }

    /// Returns why the Region should not get requests yet; `None` when it is ready.
    pub(crate) fn not_ready(&self) -> Option<Cow<'static, str>> {
        let reason = self.obstacle();
        if reason.is_none() {
            self.peers.partitions.note_ready();
        }
        reason
    }

    fn obstacle(&self) -> Option<Cow<'static, str>> {
        if self.requests.stopping.is_announced() {
            return Some("this node is stopping".into());
        }
        let status = self.control.status();
        if status.doubt == Some(Doubt::Diverged) {
            return Some(format!("this Region is not ready: {}", Doubt::Diverged).into());
        }
        if status.role == ControlRole::Stopped {
            return Some("the control log of this Region has stopped".into());
        }
        if let Some(reason) = self.peers.partitions.disagreement() {
            return Some(reason.into());
        }
        if self.member.registration.awaits_trust(&self.control) {
            let reason = "this Region has new keys that no operator has confirmed: see `meridian region trust --help`";
            return Some(reason.into());
        }
        let merges = self.backups.folder.as_ref().is_some_and(|folder| folder.delays_start());
        if merges && self.caught_up.is_reviewed() && self.member.registration.can_sign(&self.control) {
            return Some("this Region merges its backup folder".into());
        }
        if !self.caught_up.is_done() {
            let reason = "this Region catches up with the control log";
            return Some(match status.receiving {
                Some(SnapshotProgress { received, total }) => {
                    format!("{reason}: {received} of {total} bytes of a snapshot have arrived").into()
                }
                None => reason.into(),
            });
        }
        if !self.member.registration.is_done(&self.control) {
            let reason = "this Region is not in the cluster's list of Regions yet: it waits for a majority of Regions";
            return Some(reason.into());
        }
        if !self.audit.is_settled() {
            return Some("this Region compares its audit log with the checkpoints in the control log".into());
        }
        self.audit.refusal().or_else(|| self.keys.missing.not_ready()).map(Cow::Borrowed)
    }
}
