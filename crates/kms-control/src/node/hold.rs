//! Holds proposals back until the control log has on record that it has gone back to an earlier state.
//!
//! A change of the directory before that record would look like one of the lost changes, and like the latest of them. A
//! restore would then skip the revocations that were really lost.

use super::{ControlNode, Inner};
use kms_core::control::ControlBody;
use kms_core::control::identity::{IdentityBody, IdentityChange};
use kms_proto::control_codec::decode_command;
use std::sync::Arc;

/// While one exists, its node commits as the leader only that record and what `recover` needs. Other proposers retry.
#[derive(Clone, Debug, Default)]
pub struct Hold(Arc<()>);

impl ControlNode {
    /// Begins a hold, which ends when the result is dropped.
    #[must_use]
    pub fn hold_proposals(&self) -> Hold {
        self.inner.holds.clone()
    }
}

impl Inner {
    pub(super) fn holds_back(&self, command: &[u8]) -> bool {
        let passes = |body: &ControlBody| {
            matches!(
                body,
                ControlBody::Membership(_)
                    | ControlBody::RaiseFormat(_)
                    | ControlBody::Identity(IdentityBody::Restore(IdentityChange::PutRevision(_)))
            )
        };
        Arc::strong_count(&self.holds.0) > 1 && !decode_command(command).is_ok_and(|command| passes(&command.body))
    }
}
