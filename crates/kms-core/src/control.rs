//! The control state: everything that the Regions agree on through the control log.

mod apply;
mod audit_break;
mod checkpoint;
mod cluster_restore;
mod command;
mod destroyed;
mod fingerprints;
mod format_level;
mod history;
pub mod identity;
mod journal;
mod key_set;
mod legacy_rules;
mod losses;
mod membership;
mod operators;
mod outcome;
mod positions;
mod recent;
mod recovery;
mod residency;
mod restore;
mod secrets;
mod state;

pub use audit_break::{AUDIT_BREAKS_MAX, AuditBreak, AuditBreakReason, AuditHead, DeclareAuditBreak};
pub use checkpoint::{AuditCheckpoint, AuditSignature, CHECKPOINTS_MAX, CountersignCheckpoint};
pub use cluster_restore::{CLUSTER_KEYS_MAX, ClusterKeys, ClusterRestore, ShortKeyId};
pub use command::{
    ActivateMaterial, AddReplica, ControlBody, ControlCommand, CreateKeySet, InitialProperties, KEYS_PER_COMMAND_MAX,
    MovePrimaries, OfferImportedMaterial, ProposalId, PutResidencyRules, RegisterRegion, ReportImport, SetRotation,
    StageMaterial, UpdatePrimary,
};
pub use destroyed::{DESTROYED_MAX, DESTROYED_REPORT_MAX, DestroyedKey, ReportDestroyed};
pub use fingerprints::{ClusterFingerprints, FileKind, Fingerprints, NodeCertificate};
pub use format_level::FormatLevel;
pub use history::{HOLDINGS_MAX, Holding, HoldingEnd, KeyHistory, Mark};
pub use journal::{JOURNAL_MAX, JournalEntry, SharedChange};
pub use key_set::{Activation, BOXES_MAX, Holder, HolderStatus, KeySet, MaterialVersion, SealedBox};
pub(crate) use legacy_rules::Rule;
pub use losses::{LossRecord, LostItems};
pub use membership::{
    ADDRESS_BYTES_MAX, MEMBERS_MAX, MemberEntry, MemberStanding, MembershipBody, NewMember, RELEASED_MAX,
};
pub use operators::{OPERATORS_MAX, OperatorBody, OperatorEntry, Operators, REVOKED_SERIALS_MAX};
pub use outcome::{Applied, ControlChange, ControlEffect, ControlOutcome, Refusal};
pub use positions::{Fork, OwnGeneration, Position, Positions, ReportPositions};
pub use recent::{RECENT_PROPOSALS, RecentProposals};
pub use recovery::{KeptProperties, RecoveryBody, RegionRecovery, ResealMaterial, UnconfirmedKeys};
pub use residency::{ACCEPTED_MAX, Placement, ResidencyException, ResidencyRule, ResidencyRules, Subject};
pub use restore::{KeyEnd, RestoreKeySet, RestoreMaterial};
pub use secrets::{SECRETS_MAX, SecretId, Secrets, SecretsInUse};
pub use state::{ControlState, FORMER_SIGNING_KEYS_MAX, RegionEntry, RegionRole};
