//! The journal of changes to shared properties, with their Regions and positions in the control log. `meridian audit
//! reconcile` compares the audit logs with it.

use super::identity::IdentityBody;
use super::{ControlBody, MembershipBody, RecoveryBody};
use kms_types::RegionName;

/// Most entries in the journal. The oldest are dropped first.
pub const JOURNAL_MAX: usize = 10_000;

/// One applied change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalEntry {
    /// Index in the control log.
    pub index: u64,
    /// The proposing Region.
    pub region: RegionName,
    /// The kind of change.
    pub change: SharedChange,
}

/// The kinds of change in the journal: those that requests, operators and schedules cause. Reports between Regions are
/// left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the command of the same name")]
pub enum SharedChange {
    CreateKeySet,
    AddReplica,
    RemoveReplica,
    DeleteKeySet,
    StageMaterial,
    ActivateMaterial,
    SetRotation,
    UpdatePrimary,
    OfferImportedMaterial,
    WithdrawImportedMaterial,
    PutResidencyRules,
    ChangePrincipals,
    CreateSessionKey,
    TrustSealingKey,
    ChangeMembers,
    RestoreKeySet,
    ChangeOperators,
    DisableEverywhere,
    EnableEverywhere,
}

impl SharedChange {
    /// Every kind.
    pub const ALL: [Self; 19] = [
        Self::CreateKeySet,
        Self::AddReplica,
        Self::RemoveReplica,
        Self::DeleteKeySet,
        Self::StageMaterial,
        Self::ActivateMaterial,
        Self::SetRotation,
        Self::UpdatePrimary,
        Self::OfferImportedMaterial,
        Self::WithdrawImportedMaterial,
        Self::PutResidencyRules,
        Self::ChangePrincipals,
        Self::CreateSessionKey,
        Self::TrustSealingKey,
        Self::ChangeMembers,
        Self::RestoreKeySet,
        Self::ChangeOperators,
        Self::DisableEverywhere,
        Self::EnableEverywhere,
    ];

    /// Returns the kind of change that a command makes, or `None` if the journal does not record it.
    #[must_use]
    pub const fn of(body: &ControlBody) -> Option<Self> {
        Some(match body {
            ControlBody::CreateKeySet(_) => Self::CreateKeySet,
            ControlBody::AddReplica(_) => Self::AddReplica,
            ControlBody::RemoveReplica { .. } => Self::RemoveReplica,
            ControlBody::DeleteKeySet { .. } => Self::DeleteKeySet,
            ControlBody::StageMaterial(_) => Self::StageMaterial,
            ControlBody::ActivateMaterial(_) => Self::ActivateMaterial,
            ControlBody::SetRotation(_) => Self::SetRotation,
            ControlBody::UpdatePrimary(_) | ControlBody::MovePrimaries(_) => Self::UpdatePrimary,
            ControlBody::Operators(_) => Self::ChangeOperators,
            ControlBody::DisableEverywhere(_) => Self::DisableEverywhere,
            ControlBody::EndDisableOrder(..) => Self::EnableEverywhere,
            ControlBody::OfferImportedMaterial(_) => Self::OfferImportedMaterial,
            ControlBody::WithdrawImportedMaterial { .. } => Self::WithdrawImportedMaterial,
            ControlBody::PutResidencyRules(_) => Self::PutResidencyRules,
            // Regions do this automatically, and it changes no permission.
            ControlBody::Identity(IdentityBody::ResealAccessKey { .. } | IdentityBody::ResealSessionKey { .. }) => {
                return None;
            }
            // The bootstrapping node does this automatically, before the cluster has served the IAM API.
            ControlBody::Identity(IdentityBody::Begin(_)) => return None,
            ControlBody::Identity(IdentityBody::CreateSessionKey { .. }) => Self::CreateSessionKey,
            ControlBody::Identity(_) => Self::ChangePrincipals,
            ControlBody::Recovery(RecoveryBody::TrustKeys { .. }) => Self::TrustSealingKey,
            ControlBody::Membership(
                MembershipBody::Add(_)
                | MembershipBody::Replace { .. }
                | MembershipBody::BeginRemoval { .. }
                | MembershipBody::GiveUpKeys { .. }
                | MembershipBody::DeclareLost { .. },
            ) => Self::ChangeMembers,
            ControlBody::RestoreKeySet(_) | ControlBody::Recovery(RecoveryBody::RestoreMaterial(_)) => Self::RestoreKeySet,
            ControlBody::RegisterRegion(_)
            // The leader does these automatically.
            | ControlBody::Membership(_)
            | ControlBody::ReportDestroyed(_)
            | ControlBody::Recovery(_)
            | ControlBody::ReplicaReady { .. }
            | ControlBody::ReplicasReady(_)
            | ControlBody::ReportImport(_)
            | ControlBody::SignCheckpoint(_)
            | ControlBody::CountersignCheckpoint(_)
            | ControlBody::DeclareAuditBreak(_)
            | ControlBody::RaiseFormat(_) => return None,
        })
    }

    /// Returns the name of the command.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::CreateKeySet => "CreateKeySet",
            Self::AddReplica => "AddReplica",
            Self::RemoveReplica => "RemoveReplica",
            Self::DeleteKeySet => "DeleteKeySet",
            Self::StageMaterial => "StageMaterial",
            Self::ActivateMaterial => "ActivateMaterial",
            Self::SetRotation => "SetRotation",
            Self::UpdatePrimary => "UpdatePrimary",
            Self::OfferImportedMaterial => "OfferImportedMaterial",
            Self::WithdrawImportedMaterial => "WithdrawImportedMaterial",
            Self::PutResidencyRules => "PutResidencyRules",
            Self::ChangeOperators => "ChangeOperators",
            Self::DisableEverywhere => "DisableEverywhere",
            Self::EnableEverywhere => "EnableEverywhere",
            Self::ChangePrincipals => "ChangePrincipals",
            Self::CreateSessionKey => "CreateSessionKey",
            Self::TrustSealingKey => "TrustSealingKey",
            Self::ChangeMembers => "ChangeMembers",
            Self::RestoreKeySet => "RestoreKeySet",
        }
    }
}
