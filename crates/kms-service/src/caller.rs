//! The caller of a request, its origin, and data for the audit record that is collected during the request. Only
//! authentication creates a [`Caller`].

use crate::draft::{Draft, Subject};
use crate::{Committed, RequestId, Slot, ThrottleCause};
use kms_attestation::Attestation;
use kms_audit::{Elements, Member};
use kms_core::control::{ControlOutcome, Refusal};
use kms_policy::{
    Decision, DocumentKind, FormerName, NamedPolicy, PolicyDocument, Principal, PrincipalKind, TokenFacts,
};
use kms_types::{AccountId, GrantId, KeyArn, KeyMaterialId, KmsOperation, NameEpoch, Partition, RegionName, Timestamp};
use kms_web_identity::WebIdentity;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

/// An authenticated principal and the request that it makes.
///
/// Outside this crate only [`crate::CallRecord::authenticated`] creates one, and nothing changes one. So every operation
/// has an audit record, and that record names the principal for whom the operation ran.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The principal, shared by all its requests.
    pub(crate) identity: Arc<Identity>,
    /// The ID of the request.
    pub(crate) request_id: RequestId,
    /// The origin of the request.
    pub(crate) origin: Origin,
    /// Data for the request's audit record. Clones of a caller share it.
    pub(crate) details: Arc<AuditDetails>,
}

/// A principal with all data for decisions and audit records. Created when the principal changes, not for each request,
/// with compiled policies.
#[derive(Clone, Debug)]
pub struct Identity {
    /// ARN of the user, of the role session, or of the account's root user.
    pub arn: Arc<str>,
    /// The principal's account.
    pub account: AccountId,
    /// What kind of principal it is.
    pub kind: IdentityKind,
    /// The epoch since which `arn` means this principal and not an earlier one of the same name.
    pub named_since: NameEpoch,
    /// The names that a renamed user has had.
    pub former_names: Vec<FormerName>,
    /// The unique ID (`AIDA…`; for a session the role's `AROA…`, a colon and the session's name).
    pub principal_id: Arc<str>,
    /// The access key that signs; `None` for mutual TLS. It is an identifier, not a secret.
    pub access_key_id: Option<Arc<str>>,
    /// Identity policies.
    pub policies: Vec<NamedPolicy>,
    /// The permission boundary, if one is set.
    pub boundary: Option<NamedPolicy>,
    /// The inline and managed policies that a role session was started with.
    pub session_policies: Vec<NamedPolicy>,
    /// Tags of the user, or of the role and its session.
    pub tags: BTreeMap<String, String>,
    /// The condition keys of the web identity token that the caller shows, or that started its session.
    pub token: Option<TokenFacts>,
    /// When the session began, if a user or a root user signs with credentials from `GetSessionToken`.
    pub user_session_began: Option<Timestamp>,
}

/// The kinds of principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityKind {
    /// The account's root user.
    Root,
    /// A user.
    User,
    /// A session of a role.
    Session {
        /// ARN of the role, path included.
        role_arn: Arc<str>,
        /// The epoch since which `role_arn` means this role and not an earlier one of the same name.
        role_named_since: NameEpoch,
        /// When the session began.
        issued_at: Timestamp,
        /// The source identity that the session was started with.
        source_identity: Option<Arc<str>>,
        /// The tags that sessions started by this one inherit.
        transitive_tags: BTreeMap<String, String>,
    },
    /// A caller with the token of an identity provider. It can only request a session of a role.
    Federated(WebIdentity),
}

/// The origin of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The peer's address; `None` within the process.
    pub source_ip: Option<IpAddr>,
    /// Whether the request came over TLS.
    pub secure_transport: bool,
    /// The TLS connection, if known; shared by the requests of the connection.
    pub tls: Option<Arc<TlsConnection>>,
    /// `User-Agent`, or the protocol's equivalent.
    pub user_agent: Option<Arc<str>>,
    /// `Referer`, which only conditions use.
    pub referer: Option<Arc<str>>,
    /// Whether the request is signed for the global endpoint of STS, which every Region serves.
    pub is_global: bool,
}

/// The negotiated parameters of a TLS connection, with the names of IANA's registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConnection {
    /// Such as `TLSv1.3`.
    pub version: &'static str,
    /// Such as `TLS_AES_256_GCM_SHA384`.
    pub cipher_suite: Box<str>,
}

/// Data about one request, collected for its audit record. Only the request itself writes, so the locks are never
/// contended.
#[derive(Debug, Default)]
pub struct AuditDetails {
    collected: Mutex<Collected>,
    /// The request's slot. It is kept here so that it lasts until the record is durable.
    slot: Mutex<Option<Slot>>,
    /// Only a request that can change something has a draft.
    pub(crate) draft: OnceLock<Box<Mutex<Draft>>>,
}

/// What [`AuditDetails`] have collected.
#[derive(Clone, Debug, Default)]
pub struct Collected {
    /// The decisive decision: the denial if there is one, otherwise the last decision.
    pub decision: Option<Decision>,
    /// Keys and aliases of the decisions, each once, with its owner's account.
    pub resources: Vec<(Arc<str>, AccountId)>,
    /// Index in the control log of the last change that the request made.
    pub control_log_index: Option<u64>,
    /// The verified attestation document of the request.
    pub attestation: Option<Arc<Attestation>>,
    /// Key materials that the request used, each with its member in the record.
    pub materials: Vec<(Member, KeyMaterialId)>,
    /// The grant that the request retired.
    pub retired_grant: Option<GrantId>,
    /// The Region that the caller says it has failed over from.
    pub failover_from: Option<RegionName>,
    /// The Region whose loss the caller only rehearses with this request.
    pub failover_check: Option<RegionName>,
    /// Whether the caller says that the agent has relayed the request to its local Region.
    pub is_via_agent: bool,
    /// Whether the caller says that the agent could not sign the request for another Region.
    pub is_unsignable: bool,
    /// Why the request was throttled, if that happened before it had any effect.
    pub throttled: Option<ThrottleCause>,
    /// The subject of a change that has begun, while its outcome is unknown.
    pub undecided: Option<Box<Subject>>,
    /// What the log of a second Region gets if the request succeeds, or may have taken effect.
    pub call_elsewhere: Option<Box<CallElsewhere>>,
}

/// The call that CloudTrail shows in the second Region of a request, in the name of the same caller.
#[derive(Clone, Debug)]
pub struct CallElsewhere {
    /// The key in that Region.
    pub key: KeyArn,
    /// The operation of the record.
    pub operation: KmsOperation,
    /// Its `requestParameters`.
    pub parameters: Elements<'static>,
    /// Its `responseElements`.
    pub response: Elements<'static>,
}

impl Caller {
    /// Creates the caller of a request without known origin.
    pub(crate) fn new(identity: Arc<Identity>, request_id: RequestId) -> Self {
        Self { identity, request_id, origin: Origin::default(), details: Arc::default() }
    }

    /// Returns the principal.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the ID of the request.
    #[must_use]
    pub const fn request_id(&self) -> RequestId {
        self.request_id
    }

    /// Returns what collects the data for the request's audit record.
    #[must_use]
    pub const fn details(&self) -> &Arc<AuditDetails> {
        &self.details
    }

    /// Returns the principal's ARN.
    #[must_use]
    pub fn arn(&self) -> &Arc<str> {
        &self.identity.arn
    }

    /// Returns the principal's account.
    #[must_use]
    pub fn account(&self) -> AccountId {
        self.identity.account
    }
}

impl Identity {
    /// Creates a principal of the principals file of a cluster in this partition. An administrator has one identity
    /// policy, which allows everything. Other principals have none. An ARN of another partition is the name of a user,
    /// whatever it looks like.
    #[must_use]
    pub fn bootstrap(
        partition: Partition,
        arn: &str,
        account: AccountId,
        administrator: bool,
        access_key_id: Option<&str>,
    ) -> Self {
        let session = arn.strip_prefix(&format!("arn:{partition}:sts::{account}:assumed-role/"));
        let role = session.and_then(|session| session.split_once('/'));
        let kind = match role {
            // The ARN of a session does not contain the path of its role, and the file has no start time.
            Some((role, _)) => IdentityKind::Session {
                role_arn: format!("arn:{partition}:iam::{account}:role/{role}").into(),
                role_named_since: NameEpoch::FIRST,
                issued_at: Timestamp::from_millis(0),
                source_identity: None,
                transitive_tags: BTreeMap::new(),
            },
            None if *arn == *account.root_arn(partition) => IdentityKind::Root,
            None => IdentityKind::User,
        };
        Self {
            arn: arn.into(),
            account,
            kind,
            // A principal of the file has no history, so its name always means the same principal.
            named_since: NameEpoch::FIRST,
            former_names: Vec::new(),
            // The file has no unique IDs.
            principal_id: arn.into(),
            access_key_id: access_key_id.map(Into::into),
            policies: if administrator { vec![administrator_access()] } else { Vec::new() },
            boundary: None,
            session_policies: Vec::new(),
            tags: BTreeMap::new(),
            token: None,
            user_session_began: None,
        }
    }

    /// Creates a caller with a token that requests a role of this account.
    #[must_use]
    pub fn federated(identity: WebIdentity, partition: Partition, account: AccountId) -> Self {
        let arn = provider_arn(partition, account, identity.provider());
        let token = TokenFacts::new(identity.provider(), &arn);
        let token = identity.claims().fold(token, |facts, (name, values)| facts.with(name, values));
        Self {
            principal_id: format!("{arn}:{}:{}", identity.audience(), identity.subject()).into(),
            arn: arn.into(),
            account,
            kind: IdentityKind::Federated(identity),
            named_since: NameEpoch::FIRST,
            former_names: Vec::new(),
            access_key_id: None,
            policies: Vec::new(),
            boundary: None,
            session_policies: Vec::new(),
            tags: BTreeMap::new(),
            token: Some(token),
            user_session_began: None,
        }
    }

    /// Returns whether the principal is a session of a role or of a user.
    pub(crate) const fn is_session(&self) -> bool {
        self.user_session_began.is_some() || matches!(self.kind, IdentityKind::Session { .. })
    }

    /// Returns the ARNs by which a policy or grant can name the principal: its own, former ones, and for a session the
    /// role's. None occurs twice.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let role = match &self.kind {
            IdentityKind::Session { role_arn, .. } => Some(&**role_arn),
            IdentityKind::Root | IdentityKind::User | IdentityKind::Federated(_) => None,
        };
        let former = self.former_names.iter().map(|former| former.arn.as_str());
        let former: BTreeSet<&str> = former.filter(|arn| *arn != &*self.arn).collect();
        std::iter::once(&*self.arn).chain(role).chain(former)
    }

    /// Returns whether the principal's policies and boundary have an Allow for an action of the IAM API. Conditions and
    /// Deny statements are not evaluated.
    #[must_use]
    pub fn may_call_iam(&self) -> bool {
        let allows = |policy: &NamedPolicy| policy.document.may_allow_iam();
        (self.kind == IdentityKind::Root || self.policies.iter().any(allows))
            && self.boundary.as_ref().is_none_or(allows)
    }

    /// Returns the principal for policy decisions.
    #[must_use]
    pub fn principal(&self) -> Principal<'_> {
        let kind = match &self.kind {
            IdentityKind::Root => PrincipalKind::Root,
            IdentityKind::User => PrincipalKind::User,
            IdentityKind::Session { role_arn, role_named_since, .. } => {
                PrincipalKind::Session { role_arn, role_named_since: *role_named_since }
            }
            IdentityKind::Federated(_) => PrincipalKind::Federated,
        };
        Principal {
            arn: &self.arn,
            account: self.account,
            kind,
            named_since: self.named_since,
            former_names: &self.former_names,
        }
    }
}

/// Returns the ARN of an identity provider for the roles of an account.
pub(crate) fn provider_arn(partition: Partition, account: AccountId, provider: &str) -> String {
    format!("arn:{partition}:iam::{account}:oidc-provider/{provider}")
}

/// Name of the identity policy that administrators of the principals file have.
const ADMINISTRATOR_ACCESS: &str = "AdministratorAccess";

/// Returns the identity policy of administrators, with the name and text of AWS's.
fn administrator_access() -> NamedPolicy {
    const TEXT: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;
    let document = PolicyDocument::stored(TEXT, DocumentKind::Identity);
    NamedPolicy { name: ADMINISTRATOR_ACCESS.into(), document: Arc::new(document) }
}

impl AuditDetails {
    /// Records a decision.
    pub fn decided(&self, decision: &Decision) {
        let mut collected = self.collected.lock();
        if !matches!(collected.decision, Some(Decision::Denied(_))) {
            collected.decision = Some(decision.clone());
        }
    }

    /// Records a key or an alias of a decision.
    pub fn touched(&self, arn: &Arc<str>, owner: AccountId) {
        let mut collected = self.collected.lock();
        if !collected.resources.iter().any(|(known, _)| known == arn) {
            collected.resources.push((Arc::clone(arn), owner));
        }
    }

    /// Records the index of a change in the control log.
    pub fn committed_at(&self, index: u64) {
        self.collected.lock().control_log_index = Some(index);
    }

    /// Records the Region that the caller says it has failed over from. No decision depends on it.
    pub fn failed_over_from(&self, region: RegionName) {
        self.collected.lock().failover_from = Some(region);
    }

    /// Records that the agent has relayed the request to its local Region. No decision depends on it.
    pub fn came_via_agent(&self) {
        self.collected.lock().is_via_agent = true;
    }

    /// Records that the agent could not sign the request for another Region. No decision depends on it.
    pub fn agent_cannot_sign(&self) {
        self.collected.lock().is_unsignable = true;
    }

    /// Records that the request only checks whether calls could fail over from a Region.
    pub fn checked_failover_from(&self, region: RegionName) {
        self.collected.lock().failover_check = Some(region);
    }

    /// Keeps the request's slot.
    pub(crate) fn hold(&self, slot: Slot) {
        *self.slot.lock() = Some(slot);
    }

    /// Passes the request's turn on, if it has one.
    pub(crate) fn release_slot(&self) {
        let slot = self.slot.lock().take();
        drop(slot);
    }

    /// Records that the request was throttled before it had any effect.
    pub(crate) fn throttled(&self, cause: ThrottleCause) {
        self.collected.lock().throttled = Some(cause);
    }

    /// Records a verified attestation document.
    pub(crate) fn attested(&self, attestation: Attestation) {
        self.collected.lock().attestation = Some(Arc::new(attestation));
    }

    /// Records the key material that the request used, if materials of its key have IDs.
    pub(crate) fn used(&self, member: Member, material: Option<KeyMaterialId>) {
        self.collected.lock().materials.extend(material.map(|material| (member, material)));
    }

    /// Records the grant that the request retired.
    pub(crate) fn retired(&self, grant: GrantId) {
        self.collected.lock().retired_grant = Some(grant);
    }

    /// Records the index of a proposal that took effect. Returns the refusal of one that did not.
    pub(crate) fn settled(&self, committed: Committed) -> Result<(), Refusal> {
        match (committed.outcome, committed.index) {
            (ControlOutcome::Refused(refusal), _) => Err(refusal),
            (ControlOutcome::Done, index) => {
                index.into_iter().for_each(|index| self.committed_at(index));
                Ok(())
            }
        }
    }

    /// Records the subject of a change that begins, or removes it because the outcome is known.
    pub(crate) fn set_undecided(&self, subject: Option<Subject>) {
        self.collected.lock().undecided = subject.map(Box::new);
    }

    /// Records what the log of a second Region gets.
    pub(crate) fn show_elsewhere(&self, call: CallElsewhere) {
        self.collected.lock().call_elsewhere = Some(Box::new(call));
    }

    /// Records the key of an operator's call, about which no policy decides.
    pub(crate) fn add_key(&self, arn: &KeyArn) {
        self.collected.lock().resources.push((arn.to_string().into(), arn.account));
    }

    /// Returns the data so far.
    #[must_use]
    pub fn collected(&self) -> Collected {
        self.collected.lock().clone()
    }

    /// Reads the data so far. `read` must not collect any.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Collected) -> T) -> T {
        read(&self.collected.lock())
    }
}
