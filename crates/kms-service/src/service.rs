//! One Region's KMS.

use crate::acknowledgements::Acknowledgements;
use crate::iam::IamLock;
use crate::key_uses::UseBoard;
use crate::overload::Admission;
use crate::rounds::Rounds;
use crate::unopened::UnopenedBoxes;
use crate::unresolved::Unresolved;
use crate::{
    AuditDetails, Caller, CallerName, Clock, Committed, ControlLog, ControlLogError, Keyring, KmsError, NotBegun,
    Peers, PublishedState, RegionalLog, RegionalLogError, ThrottleCause, UnknownPrincipals, WorkKind, Workers,
};
use kms_attestation::{AttestationVerifier, TrustRoots};
use kms_core::control::{ControlBody, ControlChange, ControlState, KEYS_PER_COMMAND_MAX, Refusal, SharedChange};
use kms_core::regional::{RegionalBody, RegionalChange, RegionalOutcome, RegionalRefusal};
use kms_crypto::Entropy;
use kms_types::{AccountId, AliasArn, AliasName, DayLength, KeyArn, KeyId, Partition, RegionName, Timestamp, limits};
use std::sync::Arc;
use std::time::Duration;

/// Settings of the service.
#[derive(Clone, Debug)]
pub struct ServiceConfig {
    /// This Region.
    pub region: RegionName,
    /// The partition that the cluster's ARNs name. Default `aws`.
    pub partition: Partition,
    /// Length of a day of waiting and rotation periods.
    pub day_length: DayLength,
    /// Resource quotas.
    pub quotas: Quotas,
    /// Most requests for cryptography and other reads that are in work or wait for a slot. Default 1,024.
    pub requests_max: usize,
    /// A request that has waited longer for a slot is throttled. Default 5 s.
    pub slot_deadline: Duration,
    /// Since when this Region has recorded the use of keys.
    pub uses_tracked_since: Timestamp,
    /// Most keys with their own metrics. The others are counted together. Default 100.
    pub key_series: usize,
    /// How long a request with an unknown key or material waits for the control log. Default 1 s.
    pub catch_up_deadline: Duration,
    /// Deadline for responses of other Regions. Default 1 s.
    pub peer_deadline: Duration,
    /// Verifies attestation documents. By default it trusts no root certificate.
    pub attestation: Arc<AttestationVerifier>,
    /// Whether names without a principal are accepted in policies and grants. Default yes.
    pub unknown_principals: UnknownPrincipals,
    /// Whether tags of `CreateKey` can choose the key's ID and material. Only for development clusters. Default no.
    pub lets_callers_choose: bool,
}

impl ServiceConfig {
    /// Returns the defaults for a Region.
    #[must_use]
    pub fn new(region: RegionName) -> Self {
        Self {
            region,
            partition: Partition::default(),
            day_length: DayLength::default(),
            quotas: Quotas::default(),
            requests_max: 1_024,
            slot_deadline: Duration::from_secs(5),
            uses_tracked_since: Timestamp::from_millis(0),
            key_series: 100,
            catch_up_deadline: Duration::from_secs(1),
            peer_deadline: Duration::from_secs(1),
            attestation: Arc::new(AttestationVerifier::new(TrustRoots::default())),
            unknown_principals: UnknownPrincipals::default(),
            lets_callers_choose: false,
        }
    }
}

/// The quotas of AWS that can be adjusted, in this Region. The defaults are AWS's ("Resource quotas" in the AWS KMS
/// Developer Guide).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quotas {
    /// Most customer managed keys of one account, in every key state. Default 100,000.
    pub keys_per_account: usize,
    /// Most aliases of one key. Default 50.
    pub aliases_per_key: usize,
    /// Most grants on one key. Default 50,000.
    pub grants_per_key: usize,
    /// Most on-demand rotations of one key. Default 25.
    pub on_demand_rotations_per_key: u32,
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            keys_per_account: limits::KEYS_PER_ACCOUNT_MAX,
            aliases_per_key: limits::ALIASES_PER_KEY_MAX,
            grants_per_key: limits::GRANTS_PER_KEY_MAX,
            on_demand_rotations_per_key: limits::ON_DEMAND_ROTATIONS_MAX,
        }
    }
}

/// The implementations of the interfaces in `ports.rs`.
#[derive(Clone)]
#[expect(missing_docs, reason = "each port documents itself")]
pub struct Ports {
    pub control: Arc<dyn ControlLog>,
    pub regional: Arc<dyn RegionalLog>,
    pub peers: Arc<dyn Peers>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub workers: Arc<dyn Workers>,
}

impl std::fmt::Debug for Ports {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Ports")
    }
}

type Barriers = Rounds<(), Result<(), ControlLogError>>;
/// Each item is a key, and the time at which this Region was added to it.
type ReadyReports = Rounds<(KeyId, Timestamp), Result<Committed, ControlLogError>>;

/// One Region's KMS. Every operation is a method in its own file under `operations/`.
#[derive(Debug)]
pub struct Service {
    config: ServiceConfig,
    published: Arc<PublishedState>,
    keyring: Arc<Keyring>,
    ports: Ports,
    admission: Admission,
    acknowledgements: Acknowledgements,
    uses: UseBoard,
    unopened: UnopenedBoxes,
    unresolved: Unresolved,
    barriers: Barriers,
    ready_reports: ReadyReports,
    iam_lock: IamLock,
}

impl Service {
    /// Creates the service.
    #[must_use]
    pub fn new(config: ServiceConfig, published: Arc<PublishedState>, keyring: Arc<Keyring>, ports: Ports) -> Self {
        let uses = UseBoard::new(config.key_series);
        Self {
            admission: Admission::new(&config),
            config,
            published,
            keyring,
            ports,
            acknowledgements: Acknowledgements::default(),
            uses,
            unopened: UnopenedBoxes::default(),
            unresolved: Unresolved::default(),
            barriers: Rounds::new(usize::MAX),
            ready_reports: Rounds::new(KEYS_PER_COMMAND_MAX),
            iam_lock: IamLock::default(),
        }
    }

    /// Returns this Region.
    #[must_use]
    pub fn region(&self) -> &RegionName {
        &self.config.region
    }

    /// Returns the partition that the cluster's ARNs name.
    #[must_use]
    pub fn partition(&self) -> Partition {
        self.config.partition
    }

    /// Returns the ARN of a key in this Region.
    #[must_use]
    pub fn key_arn(&self, account: AccountId, key_id: KeyId) -> KeyArn {
        KeyArn { partition: self.partition(), region: self.region().clone(), account, key_id }
    }

    /// Returns the ARN of an alias in this Region.
    #[must_use]
    pub(crate) fn alias_arn(&self, account: AccountId, name: AliasName) -> AliasArn {
        AliasArn { partition: self.partition(), region: self.region().clone(), account, name }
    }

    /// Returns the settings.
    #[must_use]
    pub fn config(&self) -> &ServiceConfig {
        &self.config
    }

    /// Returns the published state.
    #[must_use]
    pub fn published(&self) -> &PublishedState {
        &self.published
    }

    /// Publishes regional rows that are on stable storage, and drops destroyed material from memory.
    pub fn absorb_regional(published: &PublishedState, keyring: &Keyring, changes: &[RegionalChange]) {
        published.absorb_regional(changes);
        for change in changes {
            if let RegionalChange::DeleteMaterial(key_id, material_id) = change {
                keyring.forget(key_id, material_id);
            }
        }
    }

    /// Publishes control rows that are persisted.
    pub fn absorb_control(&self, changes: &[ControlChange]) {
        self.published.absorb_control(changes);
    }

    /// Publishes a control state from a snapshot.
    pub fn replace_control(&self, control: ControlState) {
        self.published.replace_control(control);
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(crate) fn acknowledgements(&self) -> &Acknowledgements {
        &self.acknowledgements
    }

    pub(crate) fn unopened(&self) -> &UnopenedBoxes {
        &self.unopened
    }

    pub(crate) fn use_board(&self) -> &UseBoard {
        &self.uses
    }

    pub(crate) fn unresolved(&self) -> &Unresolved {
        &self.unresolved
    }

    /// Returns the keyring, which uses material without asking who calls. No transport may expose it.
    pub fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    pub(crate) fn barriers(&self) -> &Barriers {
        &self.barriers
    }

    pub(crate) fn ready_reports(&self) -> &ReadyReports {
        &self.ready_reports
    }

    pub(crate) fn iam_lock(&self) -> &IamLock {
        &self.iam_lock
    }

    pub(crate) fn control_log(&self) -> &Arc<dyn ControlLog> {
        &self.ports.control
    }

    pub(crate) fn control(&self) -> &dyn ControlLog {
        self.ports.control.as_ref()
    }

    pub(crate) fn regional(&self) -> &dyn RegionalLog {
        self.ports.regional.as_ref()
    }

    pub(crate) fn peers(&self) -> &dyn Peers {
        self.ports.peers.as_ref()
    }

    pub(crate) fn entropy(&self) -> &dyn Entropy {
        self.ports.entropy.as_ref()
    }

    /// Returns the random source for work on another thread.
    pub(crate) fn shared_entropy(&self) -> Arc<dyn Entropy> {
        Arc::clone(&self.ports.entropy)
    }

    /// Returns the time of the wall clock. Code that destroys something must use [`Service::clock`] and its `earliest`
    /// instead.
    pub(crate) fn now(&self) -> Timestamp {
        self.ports.clock.now()
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        self.ports.clock.as_ref()
    }

    /// Runs work that takes long on a worker thread and waits for its result. The request must have had no effect yet.
    ///
    /// # Errors
    /// [`KmsError::Throttled`] if the queue is full, [`KmsError::DependencyTimeout`] if no thread was free in time.
    pub(crate) async fn on_worker<T: Send + 'static>(
        &self,
        caller: &Caller,
        kind: WorkKind,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, KmsError> {
        let (reply, result) = futures::channel::oneshot::channel();
        let work = move || {
            // The request may have been cancelled meanwhile.
            let _result = reply.send(work());
        };

        // The workers' queue bounds these requests from here on. With their slots they would delay quick requests.
        caller.details.release_slot();
        match self.ports.workers.run(CallerName::of(&caller.identity), kind, Box::new(work)).await {
            Ok(()) => {}
            Err(NotBegun::QueueFull) => return Err(caller.throttle(ThrottleCause::Workers)),
            Err(NotBegun::Late) => return Err(KmsError::DependencyTimeout),
        }
        result.await.map_err(|_panicked| KmsError::Internal)
    }

    /// Returns 16 random bytes, for a new key ID.
    pub(crate) fn random_id(&self) -> Result<[u8; 16], KmsError> {
        let mut id = [0; 16];
        self.entropy().fill(&mut id).map_err(|_invalid| KmsError::Internal)?;
        Ok(id)
    }

    /// Submits a regional command of background work, or of an operator's call whose draft is stored. A principal's request
    /// needs [`Self::submit_change`].
    pub(crate) async fn submit(&self, body: RegionalBody) -> Result<Result<(), RegionalRefusal>, KmsError> {
        match self.submit_for(body).await? {
            RegionalOutcome::Done | RegionalOutcome::GrantExists(_) => Ok(Ok(())),
            RegionalOutcome::Refused(refusal) => Ok(Err(refusal)),
        }
    }

    /// Submits a regional command and returns its outcome.
    pub(crate) async fn submit_for(&self, body: RegionalBody) -> Result<RegionalOutcome, KmsError> {
        self.regional().submit(body).await.map_err(|error| match error {
            RegionalLogError::Leaving => KmsError::UnsupportedOperation(Some(RegionalLogError::Leaving.to_string())),
            RegionalLogError::BelowFloor(error) => error.into(),
            RegionalLogError::Busy => KmsError::Throttled,
            RegionalLogError::NoBackup => KmsError::NoBackup,
            RegionalLogError::Storage => KmsError::Internal,
        })
    }

    /// Proposes a control command, and adds its index to the details for the audit record. The operation converts a refusal
    /// into AWS's error. Background work passes empty details.
    pub(crate) async fn propose(
        &self,
        details: &AuditDetails,
        body: ControlBody,
    ) -> Result<Result<(), Refusal>, KmsError> {
        self.admit(&body).await?;
        self.draft_proposal(details, &body).await?;
        if let Some(outcome) = self.propose_through_holder(&body).await? {
            return Ok(outcome);
        }
        // `audit reconcile` looks the index up in the journal.
        let is_journalled = SharedChange::of(&body).is_some();
        let committed = self.control().propose(body).await?;
        Ok(details.settled(Committed { index: committed.index.filter(|_| is_journalled), ..committed }))
    }

    /// Fails for a command with new key material while the regional log refuses new material.
    pub(crate) async fn admit(&self, body: &ControlBody) -> Result<(), KmsError> {
        if body.adds_material() {
            self.submit_for(RegionalBody::AdmitMaterial).await?;
        }
        Ok(())
    }
}
