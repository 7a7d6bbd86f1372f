//! The interface to the audit log: whether a request can be recorded, and that its record is durable before the
//! response.

use crate::{Collected, Identity, IdentityKind, PortFuture, RequestId};
use kms_attestation::Platform;
use kms_audit::{AuditError, Elements, Member, Priority, Record, RoleIdentity, Statement, UserIdentity, Uuid};
use kms_policy::{Allowed, Decision, Denied, PolicySource, StatementRef};
use kms_types::RegionName;
use std::fmt;

/// The destination of audit records. A request is answered only after [`AuditSink::record`] has confirmed that its
/// record is on stable storage.
pub trait AuditSink: Send + Sync + fmt::Debug {
    /// Checks whether a record would be accepted now. Callers check before the work, so that nothing is done that
    /// cannot be recorded.
    ///
    /// # Errors
    /// [`AuditError`] with the reason.
    fn check(&self, priority: Priority) -> Result<(), AuditError>;

    /// Passes a record to the log and waits, with a deadline, until it is on stable storage. The call itself passes the
    /// record. Dropping the future only ends the wait.
    fn record(&self, record: Record, priority: Priority) -> PortFuture<'_, Result<(), AuditError>>;

    /// Keeps the draft of a record on stable storage outside the log, and waits for that with a deadline. A later draft
    /// with the same event ID replaces it. The log gets the draft unless it accepts a record with that ID, also after a
    /// crash.
    fn keep_draft(&self, draft: Record) -> PortFuture<'_, Result<(), AuditError>>;

    /// Keeps a record for the log of another Region on stable storage in place of its draft, and waits for that with a
    /// deadline. Dropping the future only ends the wait. That Region gets the record later, also after a crash. The default is
    /// for a Region without peers.
    fn pass_on(&self, _region: &RegionName, _record: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Like [`Self::pass_on`], for a draft. The other Region gets it only if the node ends before it is replaced or discarded.
    fn keep_draft_for(&self, _region: &RegionName, _draft: &Record) -> PortFuture<'_, Result<(), AuditError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Removes the draft for another Region.
    fn discard_draft_for(&self, _region: &RegionName, _event_id: Uuid) {}
}

/// Converts the ID of a request for records.
pub(crate) fn audit_uuid(id: RequestId) -> Uuid {
    Uuid::from_bytes(*id.as_bytes())
}

impl Identity {
    /// Returns the principal in the form of records.
    pub(crate) fn in_audit(&self) -> kms_audit::Identity<'_> {
        let access_key_id = self.access_key_id.as_deref();
        match &self.kind {
            IdentityKind::Root => kms_audit::Identity::Root { arn: &self.arn, account: self.account, access_key_id },
            IdentityKind::User => kms_audit::Identity::User(UserIdentity {
                arn: &self.arn,
                principal_id: &self.principal_id,
                account: self.account,
                access_key_id,
                user_name: last_part(&self.arn),
            }),
            IdentityKind::Session { role_arn, issued_at, .. } => kms_audit::Identity::AssumedRole(RoleIdentity {
                arn: &self.arn,
                principal_id: &self.principal_id,
                account: self.account,
                access_key_id,
                role_arn,
                role_id: self.principal_id.split(':').next().unwrap_or_default(),
                role_name: last_part(role_arn),
                session_created_at: *issued_at,
            }),
            IdentityKind::Federated(identity) => kms_audit::Identity::WebIdentity {
                provider: &self.arn,
                principal_id: &self.principal_id,
                subject: identity.subject(),
            },
        }
    }
}

impl Collected {
    /// Returns `additionalEventData` as CloudTrail shows it: the key materials that were used, the retired grant, and
    /// the recipient's measurements from a verified attestation document. Meridian adds the Region of a failover, and the
    /// grant or material of a change whose outcome is unknown.
    #[must_use]
    pub fn additional(&self) -> Elements<'static> {
        let subject = self.undecided.as_ref().map(|subject| subject.ids.clone()).unwrap_or_default();
        let materials = self.materials.iter();
        let shown = materials.fold(subject, |shown, (member, id)| shown.text(*member, id.to_string()));
        let shown = match &self.retired_grant {
            Some(grant) => shown.text(Member::GRANT_ID, grant.to_string()),
            None => shown,
        };
        let shown = match &self.failover_from {
            Some(region) => shown.text(Member::FAILOVER_FROM, region.to_string()),
            None => shown,
        };
        let shown = match &self.failover_check {
            Some(region) => shown.text(Member::FAILOVER_CHECK, region.to_string()),
            None => shown,
        };
        let shown = if self.is_via_agent { shown.flag(Member::VIA_AGENT, true) } else { shown };
        let shown = if self.is_unsignable { shown.flag(Member::AGENT_CANNOT_SIGN, true) } else { shown };
        let Some(attestation) = &self.attestation else { return shown };
        let module_id = attestation.module_id().to_owned();
        let recipient = Elements::new().text(Member::ATTESTATION_DOCUMENT_MODULE_ID, module_id);
        let registers = match attestation.platform() {
            Platform::Enclave => Member::ENCLAVE_REGISTERS,
            Platform::NitroTpm => Member::NITRO_TPM_REGISTERS,
        };
        let registers =
            registers.into_iter().filter_map(|(number, member)| Some((member, attestation.register(number)?)));
        let recipient = registers.fold(recipient, |recipient, (member, content)| recipient.text(member, content));
        shown.object(Member::RECIPIENT, recipient)
    }
}

fn last_part(arn: &str) -> &str {
    arn.rsplit_once('/').map_or(arn, |(_, name)| name)
}

/// A decision in the form of records.
#[derive(Debug)]
pub(crate) struct AuditDecision<'a> {
    allowed: bool,
    rule: &'static str,
    grant_id: Option<String>,
    statements: Vec<Statement<'a>>,
}

impl<'a> AuditDecision<'a> {
    /// Takes the statements and the rule from a decision.
    pub(crate) fn of(decision: &'a Decision) -> Self {
        let (rule, grant, statements) = match decision {
            Decision::Allowed(Allowed::KeyPolicy(on_key)) => ("KeyPolicy", None, [Some(on_key), None]),
            Decision::Allowed(Allowed::KeyAndIdentity(on_key, identity)) => {
                ("KeyPolicyAndIdentityPolicy", None, [Some(on_key), identity.as_ref()])
            }
            Decision::Allowed(Allowed::Grant(grant, identity)) => {
                ("Grant", Some(grant.to_string()), [identity.as_ref(), None])
            }
            Decision::Allowed(Allowed::Identity(identity)) => ("IdentityPolicy", None, [identity.as_ref(), None]),
            Decision::Denied(denied) => {
                let (rule, statement) = denial(denied);
                (rule, None, [statement, None])
            }
        };
        Self {
            allowed: decision.is_allowed(),
            rule,
            grant_id: grant,
            statements: statements.into_iter().flatten().map(in_audit).collect(),
        }
    }

    /// Returns the decision for a record.
    pub(crate) fn view(&self) -> kms_audit::Decision<'_> {
        kms_audit::Decision {
            allowed: self.allowed,
            rule: self.rule,
            grant_id: self.grant_id.as_deref(),
            statements: &self.statements,
        }
    }
}

const fn denial(denied: &Denied) -> (&'static str, Option<&StatementRef>) {
    match denied {
        Denied::Explicit(statement) => ("ExplicitDeny", Some(statement)),
        Denied::NoIdentityPolicy => ("NoIdentityPolicy", None),
        Denied::NoKeyPolicy => ("NoKeyPolicy", None),
        Denied::Boundary => ("PermissionBoundary", None),
        Denied::SessionPolicy => ("SessionPolicy", None),
        Denied::CrossAccount => ("CrossAccount", None),
        Denied::Misplaced => ("Misplaced", None),
    }
}

fn in_audit(statement: &StatementRef) -> Statement<'_> {
    let (policy_type, policy_name) = match &statement.source {
        PolicySource::Key => ("Key", None),
        PolicySource::Trust => ("Trust", None),
        PolicySource::Identity(name) => ("Identity", Some(name.as_ref())),
        PolicySource::Boundary(name) => ("Boundary", Some(name.as_ref())),
        PolicySource::Session(name) => ("Session", Some(name.as_ref())),
    };
    let index = u64::try_from(statement.index).unwrap_or(u64::MAX);
    Statement { policy_type, policy_name, index, sid: statement.sid.as_deref() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::{AccountId, Partition};
    use std::sync::Arc;

    #[test]
    fn a_decision_names_its_rule_and_its_statements() {
        let statement = |source, index| StatementRef { source, index, sid: Some("Sid".into()) };
        let key = statement(PolicySource::Key, 1);
        let identity = statement(PolicySource::Identity(Arc::from("Administrators")), 0);
        let decision = Decision::Allowed(Allowed::KeyAndIdentity(key.clone(), Some(identity)));
        let noted = AuditDecision::of(&decision);
        assert_eq!((noted.view().allowed, noted.view().rule), (true, "KeyPolicyAndIdentityPolicy"));
        let places: Vec<_> =
            noted.view().statements.iter().map(|s| (s.policy_type, s.policy_name, s.index, s.sid)).collect();
        let expected = [("Key", None, 1, Some("Sid")), ("Identity", Some("Administrators"), 0, Some("Sid"))];
        assert_eq!(places, expected);
        let denied = Decision::Denied(Denied::Explicit(key));
        let noted = AuditDecision::of(&denied);
        assert_eq!(
            (noted.view().allowed, noted.view().rule, noted.view().statements.len()),
            (false, "ExplicitDeny", 1)
        );
    }

    #[test]
    fn a_user_is_named_by_the_last_part_of_the_arn() {
        let account = AccountId::parse("111122223333").unwrap();
        let arn = "arn:aws:iam::111122223333:user/team/alice";
        let user = Identity::bootstrap(Partition::Aws, arn, account, false, Some("AKID"));
        let kms_audit::Identity::User(user) = user.in_audit() else { panic!("not a user") };
        assert_eq!((user.user_name, user.access_key_id), ("alice", Some("AKID")));
    }
}
