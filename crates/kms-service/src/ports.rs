//! The interfaces that the service needs and the binary implements.

use crate::{CallerName, KmsError};
use kms_core::control::{ControlBody, ControlOutcome, ProposalId, RestoreMaterial};
use kms_core::regional::{RegionalBody, RegionalOutcome, Removal, Stamp};
use kms_types::{AccountId, AliasName, KeyId, KeyMaterialId, KeyState, NameEpoch, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// A boxed future, so that ports can be trait objects.
pub type PortFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The control log.
pub trait ControlLog: Send + Sync + std::fmt::Debug {
    /// Proposes a command as this Region, waits until it is committed by a majority and applied here, and returns its
    /// outcome. The command takes effect at most once, even if it is sent several times.
    fn propose(&self, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>>;

    /// Proposes a command with an ID that the caller stores. A second proposal with the same ID returns the outcome of
    /// the first, as long as the log has it. If the first never arrived, the second takes effect.
    fn propose_as(&self, id: ProposalId, body: ControlBody) -> PortFuture<'_, Result<Committed, ControlLogError>>;

    /// Returns once this Region has applied everything that was committed at the time of the call. Later reads are then
    /// linearisable.
    fn read_barrier(&self, deadline: Duration) -> PortFuture<'_, Result<u64, ControlLogError>>;
}

/// A committed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The outcome.
    pub outcome: ControlOutcome,
    /// Index of the entry that took effect. `None` if the command was sent more than once, because the log may then
    /// have it twice and only the first entry counts.
    pub index: Option<u64>,
}

/// Errors of the control log. Most of them leave the outcome unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlLogError {
    /// No majority or no leader within the deadline. If `sent`, the command may still take effect.
    #[error("the control log has no majority of Regions within reach")]
    NoMajority {
        /// Whether the command was sent to a leader.
        sent: bool,
    },
    /// The node is shutting down or has stopped after a fault.
    #[error("the control log of this Region has stopped")]
    Stopped,
    /// The command needs a higher format level than the one in force, which a member may be unable to read, or
    /// the cluster is being migrated. Nothing was sent. The caller can retry once an operator has finished the upgrade.
    #[error(
        "this change is possible once the upgrade of the cluster is finished: update every Region, then run `meridian \
         upgrade finish`"
    )]
    EarlierVersions,
}

impl ControlLogError {
    /// Returns whether the command certainly does not take effect.
    #[must_use]
    pub const fn is_without_effect(&self) -> bool {
        matches!(self, Self::NoMajority { sent: false } | Self::EarlierVersions)
    }
}

impl From<ControlLogError> for KmsError {
    fn from(error: ControlLogError) -> Self {
        match error {
            ControlLogError::NoMajority { sent: true } => Self::OutcomeUnknown,
            ControlLogError::NoMajority { sent: false } => Self::DependencyTimeout,
            ControlLogError::EarlierVersions => Self::UnfinishedUpgrade,
            ControlLogError::Stopped => Self::Internal,
        }
    }
}

/// The regional log. A single writer makes each command durable before it returns the outcome.
pub trait RegionalLog: Send + Sync + std::fmt::Debug {
    /// Applies a command. Returns once it is on stable storage and published.
    fn submit(&self, body: RegionalBody) -> PortFuture<'_, Result<RegionalOutcome, RegionalLogError>>;

    /// Returns whether the store is about to be given up, so that [`Self::submit`] refuses new material.
    fn is_closed(&self) -> PortFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Reads the wrapped bytes of a material version from the store.
    ///
    /// # Errors
    /// [`RegionalLogError::Storage`] if the store fails.
    fn wrapped_material(&self, key_id: &KeyId, material: &KeyMaterialId) -> Result<Option<Vec<u8>>, RegionalLogError>;

    /// Reads the stamp of a tombstone from the store, which alone has those of grants.
    ///
    /// # Errors
    /// [`RegionalLogError::Storage`] if the store fails.
    fn revoked_grant(&self, grant: &Removal) -> Result<Option<Stamp>, RegionalLogError>;

    /// Reads up to 1,000 tombstones of grants, from the one after `after`. None are left if the result is empty.
    ///
    /// # Errors
    /// [`RegionalLogError::Storage`] if the store fails.
    fn revoked_grants(&self, after: Option<&Removal>) -> Result<Vec<(Removal, Stamp)>, RegionalLogError>;

    /// Waits until the Region has the key resource, as in [`Self::await_key`], with the material installed.
    fn await_material<'a>(
        &'a self,
        key_id: &'a KeyId,
        material: &'a KeyMaterialId,
        deadline: Duration,
    ) -> PortFuture<'a, bool>;

    /// Waits until the Region has the key resource, and has not set it aside; `false` if the deadline passes first.
    fn await_key<'a>(&'a self, key_id: &'a KeyId, deadline: Duration) -> PortFuture<'a, bool>;
}

/// Errors of the regional log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegionalLogError {
    /// The queue of changes is full. The caller can retry.
    #[error("too many changes are waiting to be written")]
    Busy,
    /// The command adds key material, and the backup folder cannot be written. The caller can retry.
    #[error("the backup folder of this Region cannot be written")]
    NoBackup,
    /// The Region's store is being given up, so new key material would be lost with it.
    #[error("This Region's node is being removed or replaced, and accepts no new key material.")]
    Leaving,
    /// The cluster is new or is being migrated, and accepts no change yet.
    #[error(transparent)]
    BelowFloor(ControlLogError),
    /// The store has failed or the node is shutting down.
    #[error("the store of this Region has stopped")]
    Storage,
}

/// The other Regions.
pub trait Peers: Send + Sync + std::fmt::Debug {
    /// Asks a Region for a report on its replica of a key. This Region's own name is allowed.
    fn replica_report<'a>(
        &'a self,
        region: &'a RegionName,
        key_id: &'a KeyId,
        deadline: Duration,
    ) -> PortFuture<'a, Result<ReplicaReport, PeerError>>;

    /// Asks another Region to hold a place for a replica in the account's quota of keys. Returns the room without that
    /// replica; `None` if the Region does not report it. The default is for a Region without peers.
    fn reserve_replica<'a>(
        &'a self,
        region: &'a RegionName,
        _key_id: &'a KeyId,
        _account: AccountId,
        _deadline: Duration,
    ) -> PortFuture<'a, Result<Option<KeyRoom>, PeerError>> {
        Box::pin(std::future::ready(Err(PeerError::Unknown(region.clone()))))
    }

    /// Waits until a Region has the key resource of its replica. Ends at the deadline, and immediately if the Region
    /// does not respond.
    fn await_replica<'a>(&'a self, region: &'a RegionName, key_id: &'a KeyId, deadline: Duration)
    -> PortFuture<'a, ()>;

    /// Asks a holder of a key to confirm what this Region's backup adds to it, and to propose that. After an error the
    /// command may still take effect. The default is for a Region without peers.
    fn confirm_restore<'a>(
        &'a self,
        holder: &'a RegionName,
        _request: &'a RestoreMaterial,
    ) -> PortFuture<'a, Result<Committed, PeerError>> {
        Box::pin(std::future::ready(Err(PeerError::Unknown(holder.clone()))))
    }
}

/// A Region's report on its replica of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The key state there; `None` if the Region has no such key resource.
    pub state: Option<KeyState>,
    /// The installed material versions.
    pub materials: Vec<KeyMaterialId>,
    /// The index up to which the Region has applied the control log.
    pub applied_index: u64,
    /// The quota of keys of the key's account; `None` if the Region does not report it.
    pub room: Option<KeyRoom>,
    /// The properties that decide about access to the replica; `None` without a key resource, or if the Region does not
    /// report them.
    pub access: Option<ReplicaAccess>,
}

/// The properties that decide in a Region about access to its replica of a key. They are independent, so no other
/// Region has them (`docs/adr/0008-two-regions-one-decision.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaAccess {
    /// The key policy.
    pub policy: String,
    /// The epoch that binds the names in the key policy to principals.
    pub policy_names: NameEpoch,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Aliases.
    pub aliases: Vec<AliasName>,
}

/// The number of an account's keys in a Region, and their quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRoom {
    /// Keys in every state.
    pub count: u64,
    /// The Region's quota.
    pub quota: u64,
}

impl KeyRoom {
    /// Returns whether the quota allows no further key.
    pub(crate) const fn is_full(&self) -> bool {
        self.count >= self.quota
    }
}

/// Why there is no report of a Region.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// No response within the deadline.
    #[error("the Region {0} does not answer")]
    Unreachable(RegionName),
    /// The Region is not part of the cluster.
    #[error("the Region {0} is not part of the cluster")]
    Unknown(RegionName),
}

/// The clocks. A wall clock can be wrong for a while, so there is a second one that never jumps.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Returns the time of the wall clock: for signatures, tokens and all dates that callers send or see.
    fn now(&self) -> Timestamp;

    /// Returns the time of the steady clock; the Unix epoch before it has one. The default is for a wall clock that is
    /// always right, as in tests.
    fn steady(&self) -> Timestamp {
        self.now()
    }

    /// Returns the time since the machine's start. The default counts from its first call, which is enough for tests.
    fn running(&self) -> Duration {
        static ORIGIN: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
        ORIGIN.get_or_init(std::time::Instant::now).elapsed()
    }

    /// Returns the earlier time of the two clocks. Irreversible actions wait until it has reached their date.
    fn earliest(&self) -> Timestamp {
        self.now().min(self.steady())
    }

    /// Returns the later time of the two clocks. Waiting periods start at it, so that none is too short.
    fn latest(&self) -> Timestamp {
        self.now().max(self.steady())
    }
}

/// Work for a worker thread.
pub type Work = Box<dyn FnOnce() + Send>;

/// Kinds of work that would block a thread of the async runtime for too long. Each kind has its own threads, so that no
/// kind delays another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkKind {
    /// Generates an RSA key, which takes up to several seconds.
    RsaKey,
    /// Verifies an attestation document, which takes several milliseconds.
    Attestation,
    /// Uses a key pair whose operations take a millisecond or more, such as an RSA private key.
    KeyPair,
}

/// The worker threads.
pub trait Workers: Send + Sync + std::fmt::Debug {
    /// Executes the work on a thread for its kind and returns after its end. Callers are queued fairly. Work that has not begun
    /// when the future is dropped is never executed.
    fn run(&self, caller: CallerName, kind: WorkKind, work: Work) -> PortFuture<'_, Result<(), NotBegun>>;
}

/// Why work was not begun. The caller can retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotBegun {
    /// The queue is full, and this caller has most of it.
    #[error("too much work is waiting for a worker thread")]
    QueueFull,
    /// No thread was free before the deadline.
    #[error("no worker thread was free in time")]
    Late,
}
