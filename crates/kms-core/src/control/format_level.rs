//! Format levels: the commands and rows of the control log that every member can read.
//!
//! A member stops at a command that it cannot read. A newer command is therefore proposed only after its format level
//! has been committed, and that requires every member to support the level. Once a higher level is committed, no member
//! can return to a version that does not support it.
//!
//! A cluster runs at the level of this release, or at that of the previous one: the floor. Below the floor it is new, or is being
//! migrated, and accepts only what takes it to the latest level. `legacy_rules` has the rules for earlier entries.

use super::identity::{IdentityBody, IdentityChange, Switched};
use super::{
    ControlBody, ControlChange, ControlState, FileKind, KeptProperties, MembershipBody, NodeCertificate, OperatorBody,
    RecoveryBody,
};

/// A set of commands and rows of the control log. Each level includes all lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatLevel(pub u32);

impl FormatLevel {
    /// The level of the previous release, 0.6. It is the lowest one at which a cluster makes changes, and every member must read it.
    pub const FLOOR: Self = Self(11);
    /// The level of version 1.0.
    pub const SAFE_DEFAULTS: Self = Self(12);
    /// The highest level that this version supports.
    pub const LATEST: Self = Self::SAFE_DEFAULTS;

    /// Returns the levels above this one at which this version runs, ascending.
    pub fn next_levels(self) -> impl Iterator<Item = Self> {
        (Self::FLOOR.0..=Self::LATEST.0).map(Self).filter(move |level| *level > self)
    }

    /// Returns what the level switches on, as a sentence for operators. Empty for a level at which this version does not run.
    #[must_use]
    pub const fn switches_on(self) -> &'static str {
        match self {
            Self::FLOOR => "The migration ends: the Regions accept changes, and write their backup folders.",
            Self::SAFE_DEFAULTS => {
                "`meridian status` has new findings: a Region that is not backed up, a cluster without an audit mirror, a \
                 Region that can make no shared change, Regions whose control states differ, and a role that trusts every customer of a shared issuer. `keys disable \
                 --everywhere` holds until `keys enable --everywhere`. A revocation names the certificate's issuer. `GetSessionToken` works."
            }
            _ => "",
        }
    }
}

impl ControlBody {
    /// Returns the lowest level, from the floor on, at which every member can read this command.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        match self {
            Self::Recovery(body) => body.level(),
            Self::EndDisableOrder(..) => FormatLevel::SAFE_DEFAULTS,
            Self::UpdatePrimary(body) if body.is_departure => FormatLevel::SAFE_DEFAULTS,
            Self::RestoreKeySet(body) => body.0.disable_order.level(),
            Self::Identity(IdentityBody::Restore(IdentityChange::PutSwitch(switch)))
                if switch.of == Switched::Sessions =>
            {
                FormatLevel::SAFE_DEFAULTS
            }
            Self::Operators(OperatorBody::RevokeSerial(id)) if id.issuer.is_some() => FormatLevel::SAFE_DEFAULTS,
            // Listed, so that the author of a new command has to choose its level.
            Self::RaiseFormat(_)
            | Self::RegisterRegion(_)
            | Self::CreateKeySet(_)
            | Self::AddReplica(_)
            | Self::ReplicaReady { .. }
            | Self::ReplicasReady(_)
            | Self::RemoveReplica { .. }
            | Self::DeleteKeySet { .. }
            | Self::StageMaterial(_)
            | Self::ActivateMaterial(_)
            | Self::SetRotation(_)
            | Self::UpdatePrimary(_)
            | Self::MovePrimaries(_)
            | Self::DisableEverywhere(_)
            | Self::OfferImportedMaterial(_)
            | Self::ReportImport(_)
            | Self::WithdrawImportedMaterial { .. }
            | Self::Identity(_)
            | Self::Operators(_)
            | Self::SignCheckpoint(_)
            | Self::CountersignCheckpoint(_)
            | Self::DeclareAuditBreak(_)
            | Self::PutResidencyRules(_)
            | Self::Membership(_)
            | Self::ReportDestroyed(_) => FormatLevel::FLOOR,
        }
    }

    /// Returns whether a cluster below the floor needs this command: to raise its level, or to get a majority for that.
    const fn leads_to_floor(&self) -> bool {
        matches!(
            self,
            Self::RaiseFormat(_)
                | Self::Identity(IdentityBody::Begin(_))
                // `recover` gives up the lost members.
                | Self::Membership(MembershipBody::Record(_) | MembershipBody::DeclareLost { .. })
                // It also records that the log has gone back, as `region accept-restored` does.
                | Self::Identity(IdentityBody::Restore(IdentityChange::PutRevision(_)))
        )
    }
}

impl RecoveryBody {
    fn level(&self) -> FormatLevel {
        match self {
            Self::ReportFingerprints(files) => {
                let certificate = files.get(&FileKind::Certificate).and_then(|text| NodeCertificate::parse(text));
                let has_issuer = certificate.is_some_and(|certificate| certificate.id.issuer.is_some());
                if has_issuer { FormatLevel::SAFE_DEFAULTS } else { FormatLevel::FLOOR }
            }
            Self::ReturnDisableOrder(_, order) => order.level(),
            Self::RestoreMaterial(body) => body.joins.as_ref().map_or(FormatLevel::FLOOR, KeptProperties::level),
            Self::KeepProperties { kept, .. } => kept.level(),
            Self::KeepKeys { .. }
            | Self::TrustKeys { .. }
            | Self::ReportUnopened { .. }
            | Self::ResealMaterial(_)
            | Self::ReportDestructions(_)
            | Self::WithdrawDestruction { .. }
            | Self::ReportPositions(_)
            | Self::ReportRestore(_)
            | Self::ReportMirror(_)
            | Self::ReportSecrets(_)
            | Self::AcceptSecrets
            | Self::ReportLosses(_)
            | Self::AcceptLostItems => FormatLevel::FLOOR,
        }
    }
}

impl KeptProperties {
    fn level(&self) -> FormatLevel {
        self.stamps.as_ref().map_or(FormatLevel::FLOOR, |stamps| stamps.disable_order.level())
    }
}

impl ControlState {
    /// Returns the committed level.
    #[must_use]
    pub fn format_level(&self) -> FormatLevel {
        self.format_level
    }

    /// Returns whether a Region with this state makes no changes. The state is new, is being migrated, or is a step of a replay.
    #[must_use]
    pub fn is_below_floor(&self) -> bool {
        self.format_level < FormatLevel::FLOOR
    }

    /// Returns whether the state is from before the cluster's first command, which gives it the latest level.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.format_level == FormatLevel::default() && self.regions.is_empty()
    }

    /// Returns whether the state has an earlier version's data, and only `meridian upgrade finish` takes it to the floor.
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        self.is_below_floor() && !self.is_new()
    }

    /// Returns whether a Region may propose a command at the level in force.
    #[must_use]
    pub fn admits(&self, body: &ControlBody) -> bool {
        body.level() <= self.format_level || body.leads_to_floor()
    }

    /// Raises the level. It is never lowered, because the log keeps what was written at a higher level.
    pub(super) fn raise_format(&self, level: FormatLevel) -> Vec<ControlChange> {
        if level > self.format_level { vec![ControlChange::PutFormatLevel(level)] } else { Vec::new() }
    }
}
