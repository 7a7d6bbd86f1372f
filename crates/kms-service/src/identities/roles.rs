//! Roles for requests.

use super::managed::{KnownPolicies, Resolved};
use super::{BOUNDARY_NAME, compiled, loaded};
use crate::{Identity, IdentityKind};
use kms_core::control::identity::{IdentityState, NameId, RoleEntry};
use kms_policy::{DocumentKind, NamedPolicy, OpenIssuer, PolicyDocument};
use kms_types::{NameEpoch, Partition, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Name under which the log mentions a trust policy.
const TRUST_NAME: &str = "trust policy";

/// An enabled role with compiled documents. A document that cannot be parsed denies everything.
#[derive(Debug)]
pub struct KnownRole {
    /// The role's entry in the control log.
    pub entry: Arc<RoleEntry>,
    pub(crate) partition: Partition,
    /// Its ARN, path included.
    pub arn: Arc<str>,
    /// The trust policy.
    pub trust: Arc<PolicyDocument>,
    /// A shared issuer whose every customer the trust policy admits.
    pub(super) open_issuer: Option<OpenIssuer>,
    /// Identity policies, inline and managed.
    pub policies: Vec<NamedPolicy>,
    /// The permission boundary, if one is set.
    pub boundary: Option<NamedPolicy>,
    /// The epoch since which the ARN means this role and not an earlier one of the same name.
    named_since: NameEpoch,
    /// The same epoch for ARNs of sessions, which name the role without its path.
    sessions_named_since: NameEpoch,
    managed: Resolved,
}

impl KnownRole {
    /// Returns a session of the role without an access key and without a session policy.
    #[must_use]
    pub fn session(&self, name: &str, issued_at: Timestamp) -> Identity {
        let RoleEntry { id, unique_id, tags, .. } = self.entry.as_ref();
        Identity {
            arn: format!("arn:{}:sts::{}:assumed-role/{}/{name}", self.partition, id.account, id.name).into(),
            account: id.account,
            kind: IdentityKind::Session {
                role_arn: Arc::clone(&self.arn),
                role_named_since: self.named_since,
                issued_at,
                source_identity: None,
                transitive_tags: BTreeMap::new(),
            },
            named_since: self.sessions_named_since,
            former_names: Vec::new(),
            principal_id: format!("{unique_id}:{name}").into(),
            access_key_id: None,
            policies: self.policies.clone(),
            boundary: self.boundary.clone(),
            session_policies: Vec::new(),
            tags: tags.clone(),
            token: None,
            user_session_began: None,
        }
    }

    pub(super) fn of(partition: Partition, entry: &Arc<RoleEntry>, managed: Resolved, state: &IdentityState) -> Self {
        let arn = &entry.id.arn(partition, &entry.path);
        let id = NameId::Role(entry.id.clone());
        let trust = loaded(arn, TRUST_NAME, &entry.trust, DocumentKind::Trust);
        let inline = entry.policies.iter().map(|(name, text)| compiled(arn, name.as_str(), text));
        let boundary = entry.boundary.as_ref().map(|text| compiled(arn, BOUNDARY_NAME, text));
        Self {
            entry: Arc::clone(entry),
            partition,
            arn: arn.as_str().into(),
            open_issuer: trust.open_issuer(),
            trust: Arc::new(trust.with_names(entry.trust_names)),
            policies: inline.chain(managed.attached.iter().cloned()).collect(),
            boundary: boundary.or_else(|| managed.boundary.clone()),
            named_since: state.named_since(&id, Some(&entry.path)),
            sessions_named_since: state.named_since(&id, None),
            managed,
        }
    }
}

/// All enabled roles.
#[derive(Debug, Default)]
pub(super) struct KnownRoles {
    by_arn: BTreeMap<String, Arc<KnownRole>>,
    by_unique_id: BTreeMap<String, Arc<KnownRole>>,
}

impl KnownRoles {
    /// Returns the enabled roles of the directory. Reuses unchanged ones with their compiled documents.
    pub(super) fn of(policies: &KnownPolicies, old: &Self, state: &IdentityState) -> Self {
        let (mut known, partition) = (Self::default(), policies.partition);
        for entry in state.roles().filter(|role| role.enabled) {
            let arn = entry.id.arn(partition, &entry.path);
            let managed = policies.resolve(entry.id.account, &entry.managed, state);
            let role = match old.by_arn.get(&arn) {
                Some(same) if Arc::ptr_eq(&same.entry, entry) && same.managed.is_same(&managed) => Arc::clone(same),
                _ => Arc::new(KnownRole::of(partition, entry, managed, state)),
            };
            known.by_unique_id.insert(entry.unique_id.clone(), Arc::clone(&role));
            known.by_arn.insert(arn, role);
        }
        known
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<KnownRole>> {
        self.by_arn.values()
    }

    pub(super) fn by_arn(&self, arn: &str) -> Option<Arc<KnownRole>> {
        self.by_arn.get(arn).cloned()
    }

    /// Returns the role of a session with this ARN, and the session's name. The ARN has the role's name without its
    /// path.
    pub(super) fn of_session<'a>(&self, arn: &'a str) -> Option<(Arc<KnownRole>, &'a str)> {
        let (account, rest) = arn.strip_prefix("arn:")?.split_once(":sts::")?.1.split_once(':')?;
        let (name, session) = rest.strip_prefix("assumed-role/")?.split_once('/')?;
        let is_meant = |role: &&Arc<KnownRole>| {
            let id = &role.entry.id;
            (id.account.as_str(), id.name.as_str(), Some(role.partition)) == (account, name, Partition::of_arn(arn))
        };
        Some((self.by_arn.values().find(is_meant).cloned()?, session))
    }

    pub(super) fn by_unique_id(&self, unique_id: &str) -> Option<Arc<KnownRole>> {
        self.by_unique_id.get(unique_id).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::LogPosition;
    use kms_core::control::identity::{CreateRole, IdentityBody, PrincipalChange, RoleChange};
    use kms_core::control::{ControlBody, ControlCommand, ControlState, ProposalId, RegionRole, RegisterRegion};
    use kms_types::{AccountId, IamName, IamPath, RegionName, RoleId};

    const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRole",
        "Principal":{"AWS":"arn:aws:iam::111122223333:root"}}]}"#;

    struct Log(ControlState, u64);

    impl Log {
        fn new() -> Self {
            let mut log = Self(ControlState::default(), 0);
            log.does(ControlBody::RaiseFormat(kms_core::control::FormatLevel::LATEST));
            let (sealing_public_key, signing_public_key) = (vec![1], Vec::new());
            let role = RegionRole::Full;
            log.does(ControlBody::RegisterRegion(RegisterRegion { sealing_public_key, role, signing_public_key }));
            log
        }

        fn does(&mut self, body: ControlBody) {
            self.1 += 1;
            let region = RegionName::parse("us-east-1").unwrap();
            let (proposal_id, at) = (ProposalId(u128::from(self.1).to_be_bytes()), Timestamp::from_millis(self.1));
            let applied = self.0.apply(LogPosition::default(), &ControlCommand { proposal_id, region, at, body });
            assert_eq!(applied.outcome, kms_core::control::ControlOutcome::Done);
        }

        fn create(&mut self, name: &str, trust: &str) {
            self.does(ControlBody::Identity(IdentityBody::CreateRole(Box::new(CreateRole {
                id: id(name),
                unique_id: format!("AROA{name}"),
                path: IamPath::parse("/team/").unwrap(),
                trust: trust.to_owned(),
                max_session_seconds: 3_600,
                tags: BTreeMap::new(),
            }))));
        }

        fn change(&mut self, name: &str, change: PrincipalChange) {
            let (id, change) = (id(name), RoleChange::Principal(change));
            self.does(ControlBody::Identity(IdentityBody::ChangeRole { id, change }));
        }

        fn known(&self, old: &KnownRoles) -> KnownRoles {
            KnownRoles::of(&KnownPolicies::new(Partition::Aws), old, self.0.identities())
        }
    }

    fn id(name: &str) -> RoleId {
        RoleId { account: AccountId::parse("111122223333").unwrap(), name: IamName::parse(name).unwrap() }
    }

    const OPS: &str = "arn:aws:iam::111122223333:role/team/ops";

    #[test]
    fn a_role_is_found_by_arn_by_unique_id_and_by_its_sessions() {
        let mut log = Log::new();
        log.create("ops", TRUST);
        let known = log.known(&KnownRoles::default());
        let role = known.by_arn(OPS).unwrap();
        assert!(Arc::ptr_eq(&role, &known.by_unique_id("AROAops").unwrap()));
        assert!(known.by_arn("arn:aws:iam::111122223333:role/ops").is_none(), "the path is part of the ARN");
        let session = role.session("alice", Timestamp::from_millis(7));
        assert_eq!(&*session.arn, "arn:aws:sts::111122223333:assumed-role/ops/alice");
        assert_eq!(&*session.principal_id, "AROAops:alice");
        let (found, name) = known.of_session(&session.arn).unwrap();
        assert!(Arc::ptr_eq(&role, &found) && name == "alice");
        for other in
            ["arn:aws:sts::111122223333:assumed-role/dev/alice", "arn:aws:sts::999999999999:assumed-role/ops/a", OPS]
        {
            assert!(known.of_session(other).is_none(), "{other}");
        }
    }

    #[test]
    fn a_disabled_role_is_unknown_and_an_unchanged_one_is_reused() {
        let mut log = Log::new();
        log.create("ops", TRUST);
        log.create("dev", TRUST);
        let before = log.known(&KnownRoles::default());
        log.change("dev", PrincipalChange::Enabled(false));
        let after = log.known(&before);
        assert!(after.by_unique_id("AROAdev").is_none());
        assert!(after.by_arn("arn:aws:iam::111122223333:role/team/dev").is_none());
        assert!(Arc::ptr_eq(&before.by_arn(OPS).unwrap(), &after.by_arn(OPS).unwrap()));
        log.change("ops", PrincipalChange::PutPolicy(IamName::parse("p").unwrap(), "{}".to_owned()));
        assert_eq!(log.known(&after).by_arn(OPS).unwrap().policies.len(), 1);
    }

    #[test]
    fn a_later_role_of_the_same_name_is_a_different_role() {
        let mut log = Log::new();
        log.create("ops", TRUST);
        let before = log.known(&KnownRoles::default());
        log.does(ControlBody::Identity(IdentityBody::DeleteRole { id: id("ops") }));
        log.does(ControlBody::Identity(IdentityBody::CreateRole(Box::new(CreateRole {
            id: id("ops"),
            unique_id: "AROAagain".to_owned(),
            path: IamPath::parse("/team/").unwrap(),
            trust: TRUST.to_owned(),
            max_session_seconds: 3_600,
            tags: BTreeMap::new(),
        }))));
        let after = log.known(&before);
        assert!(after.by_unique_id("AROAops").is_none());
        assert_eq!(after.by_arn(OPS).unwrap().entry.unique_id, "AROAagain");
    }

    #[test]
    fn a_trust_policy_that_cannot_be_read_denies() {
        let mut log = Log::new();
        log.create("ops", "{}");
        let role = log.known(&KnownRoles::default()).by_arn(OPS).unwrap();
        assert!(role.trust.warnings()[0].to_string().contains("denies everything"));
    }
}
