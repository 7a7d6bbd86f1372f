//! The KMS operations, one file each. Every operation has the same order: resolve the key, authorise, check its state,
//! execute.
//!
//! A [`Service`] is one Region's KMS. It reads its [`PublishedState`] without locks that requests share, and
//! changes it through the ports [`RegionalLog`] and [`ControlLog`]. The AWS API and gRPC call the same functions, so the
//! service depends on no transport, and neither on Raft nor on a storage engine.

mod acknowledgements;
mod assume_role;
mod audit;
mod authorise;
mod background;
mod backup;
mod call_record;
mod caller;
mod compiled_policies;
mod confirmation;
mod disable;
mod draft;
mod drill_key;
mod entry;
mod error;
mod explain;
mod external;
mod failover;
mod iam;
mod identities;
mod identity_admin;
mod key_generation;
mod key_grants;
mod key_places;
mod key_properties;
mod key_regions;
mod key_uses;
mod keyring;
mod known_keys;
mod last_use;
mod lease;
mod names;
mod operator;
mod overload;
mod policy_warnings;
mod ports;
mod promote;
mod published_state;
mod recipient;
mod replay;
mod request_id;
mod residency;
mod resolve;
mod restore;
mod rounds;
mod service;
mod sessions;
mod slow_keys;
mod unlock;
mod unopened;
mod unresolved;
mod user_sessions;

pub mod operations;

pub use assume_role::{AssumeRoleError, AssumeRoleRequest, AssumeRoleResponse};
pub use audit::AuditSink;
pub use authorise::Authenticated;
pub use authorise::key_access::{ChangedGrants, KeyAccess, ProposedGrant, ProposedKey};
pub use background::{FormerKeys, Progress, QuarantineError};
pub use call_record::{CallLog, CallRecord};
pub use caller::{AuditDetails, CallElsewhere, Caller, Collected, Identity, IdentityKind, Origin, TlsConnection};
pub use disable::{CommittedOrder, DisableConfirmation, DisableError};
pub use draft::Subject;
pub use entry::KeyEntry;
pub use error::{KeyMisuse, KmsError, Validation};
pub use explain::{AccessExplanation, AccessQuestion, ExplainedDecision, source_words};
pub use external::{ExternalCall, ExternalKey, XKS_ACCESS_KEY_PREFIX};
pub use failover::{PromotedKeys, PromotionsPage};
pub use iam::{
    AccountDirectory, Change, Changed, Entity, EntityKind, EntityName, IamCall, IamTarget, NewEntity, PolicyUsage,
    Reauthenticate,
};
pub use identities::{DirectoryKey, Identities, KnownRole};
pub use identity_admin::{AccessKeyKind, IdentityError, NewPrincipal, NewRole};
pub use key_properties::{FoundGrant, RevokedGrants};
pub use key_regions::KeyRegions;
pub use key_uses::{KeyUses, UseClass, UsesByClass};
pub use keyring::{Keks, Keyring, KeyringError, SecretName};
pub use kms_attestation::{AttestationVerifier, RootError, TrustRoots};
pub use kms_core::StateFault;
pub use kms_core::control::identity::{
    AccessKeyEntry, ManagedPolicies, PolicyEntry, PolicyRef, PolicyVersion, PrincipalEntry, ProfileEntry, RoleEntry,
};
pub use kms_crypto::{ExternalCiphertext, SESSION_TOKEN_BYTES_MAX, SecretAccessKey};
pub use kms_policy::{Action, XKS_METADATA};
pub use kms_web_identity::{IssuerError, TokenError, TokenIssuer, TokenIssuers, TokenKey, WebIdentity};
pub use lease::Lease;
pub use names::{ShownTrust, UnknownPrincipals};
pub use operator::{FoundKey, HolderReports};
pub use overload::{
    CallerName, FairQueue, Lane, QueueLimits, RateClass, Refusals, RequestRates, Slot, ThrottleCause, ThrottledCaller,
    Unrecorded,
};
pub use ports::{
    Clock, Committed, ControlLog, ControlLogError, KeyRoom, NotBegun, PeerError, Peers, PortFuture, RegionalLog,
    RegionalLogError, ReplicaAccess, ReplicaReport, Work, WorkKind, Workers,
};
pub use promote::{PromoteError, PromotePlan, Promoted, Promoter};
pub use published_state::PublishedState;
pub use recipient::{Delivered, Recipient};
pub use replay::{KnownCallers, Replay, ReplayResult, Replayed, ReplayedKey};
pub use request_id::RequestId;
pub use residency::ResidencyViolation;
pub use restore::{Materials, OfferedKey, Restore, RestoredItem};
pub use service::{Ports, Quotas, Service, ServiceConfig};
pub use sessions::{Session, SessionFault, Sessions};
pub use user_sessions::{GetSessionTokenRequest, GetSessionTokenResponse, UserSession};
