//! What the control log accepts from a witness. A witness often runs in a less protected place, and holds no keys.

use crate::control::identity::IdentityBody;
use crate::control::{
    ControlBody, ControlState, MemberEntry, MemberStanding, MembershipBody, RecoveryBody, Refusal, RegionRole, Rule,
};
use kms_types::RegionName;

impl ControlState {
    /// Refuses a witness's command unless a witness needs it.
    pub(super) fn check_witness(&self, region: &RegionName, body: &ControlBody) -> Result<(), Refusal> {
        let is_witness = match self.member_of(region) {
            Some(entry) => entry.node.witness,
            None => self.region(region).is_some_and(|entry| entry.role == RegionRole::Witness),
        };
        let is_refused = is_witness && self.follows(Rule::LimitsOnWitnesses) && !self.witness_needs(body);
        if is_refused { Err(Refusal::Witness) } else { Ok(()) }
    }

    /// A command that is not listed here is refused, so a new one is safe by default.
    fn witness_needs(&self, body: &ControlBody) -> bool {
        match body {
            // Its own entries, and the audit logs.
            ControlBody::RegisterRegion(body) => body.role == RegionRole::Witness,
            ControlBody::Recovery(RecoveryBody::KeepKeys { .. } | RecoveryBody::ReportFingerprints(_) | RecoveryBody::ReportMirror(_))
            | ControlBody::SignCheckpoint(_)
            | ControlBody::CountersignCheckpoint(_)
            | ControlBody::DeclareAuditBreak(_)
            // It may bootstrap the cluster, and it may lead, also after the loss of a majority.
            | ControlBody::Identity(IdentityBody::Begin(_))
            | ControlBody::Membership(
                MembershipBody::Record(_)
                | MembershipBody::ReleaseReplicas { .. }
                | MembershipBody::FinishRemoval { .. }
                | MembershipBody::DeclareLost { .. },
            )
            // No Region confirms its own keys, and the witness may be the only other one that runs.
            | ControlBody::Recovery(RecoveryBody::TrustKeys { .. }) => true,
            // It may be the only member that has seen a lost change. It names the item, and an operator repeats the change.
            ControlBody::Recovery(RecoveryBody::ReportLosses(record)) => record.has_only_items(),
            ControlBody::RaiseFormat(level) => *level <= self.format_level,
            // An operator's commands that rebuild a cluster of which only witnesses are left.
            ControlBody::Membership(MembershipBody::Replace { node_id, .. }) => {
                let is_gone = self.members.get(node_id).is_some_and(|entry| !entry.standing.takes_part());
                is_gone || self.has_only_witnesses(Some(*node_id))
            }
            ControlBody::Membership(MembershipBody::Add(_)) | ControlBody::Operators(_) => {
                self.has_only_witnesses(None)
            }
            _ => false,
        }
    }

    fn has_only_witnesses(&self, except: Option<u64>) -> bool {
        let serves = |entry: &MemberEntry| {
            !entry.node.witness && entry.standing == MemberStanding::Present && Some(entry.node.node_id) != except
        };
        !self.members.is_empty() && !self.members.values().any(|entry| serves(entry))
    }
}
