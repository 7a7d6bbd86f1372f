//! Explains access decisions to operators: the decision about a hypothetical request, with its reason. Callers get less
//! detail (`authorise/denial.rs`).
//!
//! The decision depends on the published state of this Region, the identity and the time. Nothing is executed or
//! recorded.

use crate::authorise::{Access, Resource};
use crate::{Caller, Identity, KeyEntry, KmsError, Origin, RequestId, Service};
use kms_policy::{Action, Allowed, Decision, Denied, Facts, NamedPolicy, PolicyDocument, PolicySource, StatementRef};
use kms_types::{EncryptionContext, GrantId, KeyRef};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A question about access.
#[derive(Clone, Debug)]
pub struct AccessQuestion {
    /// The caller of the hypothetical request.
    pub identity: Arc<Identity>,
    /// The action, as in `kms:Decrypt`.
    pub action: String,
    /// Key ID, key ARN, alias name or alias ARN; `None` for actions without a key.
    pub key_id: Option<String>,
    /// The encryption context of the request.
    pub encryption_context: EncryptionContext,
    /// Further condition keys with their values.
    pub facts: BTreeMap<String, String>,
}

/// The answer to an [`AccessQuestion`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessExplanation {
    /// Each decision with its resource. All of them must allow.
    pub decisions: Vec<ExplainedDecision>,
    /// Remarks, such as decisions that the explanation does not cover.
    pub notes: Vec<String>,
}

/// One decision with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedDecision {
    /// ARN of the key or alias, or `*`.
    pub resource: String,
    /// The decision.
    pub decision: Decision,
    /// The rule that applied.
    pub rule: &'static str,
    /// The permission that is missing; empty if allowed, or denied by a statement.
    pub missing: String,
}

impl AccessExplanation {
    /// Returns whether the request would be allowed.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        self.decisions.iter().all(|explained| explained.decision.is_allowed())
    }
}

impl ExplainedDecision {
    /// Returns the deciding statements.
    pub fn statements(&self) -> impl Iterator<Item = &StatementRef> {
        let (first, second) = match &self.decision {
            Decision::Allowed(Allowed::KeyPolicy(statement)) | Decision::Denied(Denied::Explicit(statement)) => {
                (Some(statement), None)
            }
            Decision::Allowed(Allowed::KeyAndIdentity(statement, identity)) => (Some(statement), identity.as_ref()),
            Decision::Allowed(Allowed::Grant(_, identity) | Allowed::Identity(identity)) => (None, identity.as_ref()),
            Decision::Denied(_) => (None, None),
        };
        first.into_iter().chain(second)
    }

    /// Returns the grant that allows the request, if any.
    #[must_use]
    pub const fn grant(&self) -> Option<GrantId> {
        match &self.decision {
            Decision::Allowed(Allowed::Grant(id, _)) => Some(*id),
            Decision::Allowed(_) | Decision::Denied(_) => None,
        }
    }
}

impl Service {
    /// Decides as for a request in this Region, and explains the decision.
    ///
    /// # Errors
    /// A validation error for an unknown action, or one without the key that it needs; [`KmsError::InvalidKeyId`] and
    /// similar errors if the key is unknown.
    pub fn explain_access(&self, question: &AccessQuestion) -> Result<AccessExplanation, KmsError> {
        let action = Action::parse(&question.action)
            .ok_or_else(|| KmsError::service(format!("{} is not an action of this service.", question.action)))?;
        let (caller, others) = caller_of(question);
        let access =
            self.access(&caller, action).with(|r| r.encryption_context(&question.encryption_context).other(&others));
        let mut decisions = Vec::new();
        let mut notes = notes_on(action);
        notes.extend(doubts_about_policies_of(&question.identity));
        if !action.is_on_key() {
            decisions.push(explained(&access, "*".to_owned(), access.decide(Resource::Account)));
            return Ok(AccessExplanation { decisions, notes });
        }
        let named = question.key_id.as_deref();
        let named = named.ok_or_else(|| KmsError::service(format!("{action} needs a key.")))?;
        let found = self.find_published(named)?;
        if let Some(alias) = self.alias_of(named, &caller, action) {
            decisions.push(explained(&access, alias.to_string(), access.decide(Resource::Alias(&alias))));
        }
        let access = access.naming(named);
        let decision = match self.published().key(&found.key_id) {
            Some(entry) => {
                notes.extend(doubts(&PolicySource::Key, &entry.policy));
                notes.extend(self.notes_on_names(&question.identity, &entry));
                access.decide(Resource::Key(&entry))
            }
            None => {
                notes.push(format!("Region {} does not hold the key; ask a Region that does.", self.region()));
                access.decide(Resource::Absent(&found.arn))
            }
        };
        decisions.push(explained(&access, found.arn.to_string(), decision));
        Ok(AccessExplanation { decisions, notes })
    }

    /// Reports names in the key policy that no principal has yet, and names in the policy and grants that mean a
    /// deleted principal of the same name.
    fn notes_on_names(&self, identity: &Identity, entry: &KeyEntry) -> Vec<String> {
        self.published().read(|_, control| {
            let (policy, directory) = (&entry.policy, control.identities());
            let unclaimed = self.unclaimed_names(policy, directory).into_iter().map(|arn| {
                format!(
                    "The key policy names {arn}, which does not exist. It will mean the first principal that gets this \
                     name."
                )
            });
            let mut notes: Vec<String> = unclaimed.collect();
            let is_former = |arn: &str| arn != &*identity.arn && identity.former_names.iter().any(|it| it.arn == arn);
            for arn in identity.names().filter(|arn| !is_former(arn)) {
                let is_named = policy.principal_arns().any(|named| named == arn);
                if let Some(earlier) = self.shown_instead(arn, policy.names(), directory).filter(|_| is_named) {
                    let fate = if earlier.starts_with("arn:") { "had this name" } else { "was deleted" };
                    notes.push(format!(
                        "The key policy names {arn} and means {earlier}, which {fate}. Put the policy again to name the \
                         present principal."
                    ));
                }
                let mut earlier = 0_usize;
                let _all = entry.live.grants.walk(arn, &mut |grant| {
                    earlier += usize::from(self.shown_instead(arn, grant.names, directory).is_some());
                    ControlFlow::Continue(())
                });
                if earlier > 0 {
                    notes.push(format!("Grants on the key to a deleted principal of the name {arn}: {earlier}."));
                }
            }
            notes
        })
    }

    /// Returns the alias of an action on aliases, if the question names the key by one.
    fn alias_of(&self, named: &str, caller: &Caller, action: Action) -> Option<Arc<str>> {
        if !matches!(action, Action::CreateAlias | Action::UpdateAlias | Action::DeleteAlias) {
            return None;
        }
        let arn = match self.key_ref(named).ok()? {
            KeyRef::Alias(name) => self.alias_arn(caller.account(), name),
            KeyRef::AliasArn(arn) => arn,
            KeyRef::Id(_) | KeyRef::Arn(_) => return None,
        };
        Some(arn.to_string().into())
    }
}

/// Returns the caller of the hypothetical request. It uses TLS and has no source address, unless the question has these
/// condition keys.
fn caller_of(question: &AccessQuestion) -> (Caller, Facts) {
    let mut origin = Origin { secure_transport: true, ..Origin::default() };
    let mut others = Facts::default();
    for (key, value) in &question.facts {
        match key.to_ascii_lowercase().as_str() {
            "aws:sourceip" => origin.source_ip = value.parse().ok(),
            "aws:securetransport" => origin.secure_transport = value != "false",
            "aws:useragent" => origin.user_agent = Some(value.as_str().into()),
            _ => others = others.with(key, [value.as_str()]),
        }
    }
    // The request has no ID of its own, because it is never made.
    let caller = Caller::new(Arc::clone(&question.identity), RequestId::from_random([0; 16]));
    (Caller { origin, ..caller }, others)
}

fn explained(access: &Access<'_>, resource: String, decision: Decision) -> ExplainedDecision {
    let missing = match &decision {
        Decision::Allowed(_) => String::new(),
        Decision::Denied(denied) => missing(access, &resource, denied),
    };
    ExplainedDecision { resource, rule: rule(&decision), missing, decision }
}

/// Returns a sentence about the rule that applied.
const fn rule(decision: &Decision) -> &'static str {
    match decision {
        Decision::Allowed(Allowed::KeyPolicy(_)) => "The key policy allows it for the principal itself.",
        Decision::Allowed(Allowed::KeyAndIdentity(_, Some(_))) => {
            "The key policy lets the principal's account decide, and an identity policy allows it."
        }
        Decision::Allowed(Allowed::KeyAndIdentity(_, None)) => {
            "The key policy lets the account decide, and its root user needs no identity policy."
        }
        Decision::Allowed(Allowed::Grant(_, None)) => "A grant on the key allows it.",
        Decision::Allowed(Allowed::Grant(_, Some(_))) => "A grant on the key and an identity policy allow it.",
        Decision::Allowed(Allowed::Identity(Some(_))) => {
            "An identity policy allows it. No key policy applies to this action."
        }
        Decision::Allowed(Allowed::Identity(None)) => {
            "The root user needs no identity policy. No key policy applies to this action."
        }
        Decision::Denied(Denied::Explicit(_)) => "A statement denies it, which takes precedence over every permission.",
        Decision::Denied(Denied::NoIdentityPolicy) => {
            "An identity policy must allow it for this account and resource, and none does."
        }
        Decision::Denied(Denied::NoKeyPolicy) => "Neither the key policy nor a grant allows it.",
        Decision::Denied(Denied::Boundary) => "The permission boundary of the principal does not allow it.",
        Decision::Denied(Denied::SessionPolicy) => "The policy of the session does not allow it.",
        Decision::Denied(Denied::CrossAccount) => "The action is never allowed from another account.",
        Decision::Denied(Denied::Misplaced) => "The action is not authorised on a resource of this kind.",
    }
}

fn missing(access: &Access<'_>, resource: &str, denied: &Denied) -> String {
    let (caller, action) = (access.caller(), access.action());
    let who = caller.arn();
    match denied {
        Denied::Explicit(_) | Denied::CrossAccount | Denied::Misplaced => String::new(),
        Denied::NoIdentityPolicy => {
            format!(
                "an identity policy of {who} that allows {action} on {resource} under the conditions of the request"
            )
        }
        Denied::NoKeyPolicy => format!(
            "a statement of the key policy of {resource} that allows {action} to {who}, or to account {} together with \
             an identity policy; or a grant to {who}",
            caller.account()
        ),
        Denied::Boundary => format!("a statement of the permission boundary of {who} that allows {action}"),
        Denied::SessionPolicy => format!("a statement of the session policy of {who} that allows {action}"),
    }
}

/// Returns the warnings about the policies of a principal.
fn doubts_about_policies_of(identity: &Identity) -> impl Iterator<Item = String> {
    let Identity { policies, boundary, session_policies, .. } = identity;
    let of = |source: fn(Arc<str>) -> PolicySource| {
        move |policy: &NamedPolicy| doubts(&source(Arc::clone(&policy.name)), &policy.document)
    };
    let identity = policies.iter().flat_map(of(PolicySource::Identity));
    identity
        .chain(boundary.iter().flat_map(of(PolicySource::Boundary)))
        .chain(session_policies.iter().flat_map(of(PolicySource::Session)))
}

/// Warnings about one policy, each with the policy's name.
fn doubts(source: &PolicySource, document: &PolicyDocument) -> Vec<String> {
    document.warnings().iter().map(|warning| format!("{source}, {warning}")).collect()
}

/// Returns remarks about actions that need further decisions.
fn notes_on(action: Action) -> Vec<String> {
    let note = match action {
        Action::ReplicateKey => "ReplicateKey also needs kms:CreateKey in the replica's Region, by identity policies.",
        Action::UpdatePrimaryRegion => "UpdatePrimaryRegion is decided in both Regions; ask the other Region too.",
        Action::ReEncryptFrom | Action::ReEncryptTo => {
            "ReEncrypt needs ReEncryptFrom on one key and ReEncryptTo on the other."
        }
        Action::CreateAlias | Action::UpdateAlias | Action::DeleteAlias => {
            "An action on an alias is decided on the alias and on its key; name the key by the alias to see both."
        }
        Action::CreateGrant => {
            "A grant that permits CreateGrant permits only new grants that are no wider. The \
             explanation does not know the new grant."
        }
        Action::RetireGrant => {
            "RetireGrant is decided for each grant. This explanation is for a principal that can retire \
             every grant of the account."
        }
        Action::CreateKey => "A multi-Region key also needs iam:CreateServiceLinkedRole, and tags kms:TagResource.",
        _ if action.as_str().starts_with("iam:") => {
            "This explanation is for the resource *. Statements about single users, roles or policies are left out."
        }
        _ => return Vec::new(),
    };
    vec![note.to_owned()]
}

/// Returns the kind and the name of the policy that contains a statement.
#[must_use]
pub fn source_words(source: &PolicySource) -> (&'static str, &str) {
    match source {
        PolicySource::Key => ("key policy", ""),
        PolicySource::Trust => ("trust policy", ""),
        PolicySource::Identity(name) => ("identity policy", name),
        PolicySource::Boundary(name) => ("permission boundary", name),
        PolicySource::Session(name) => ("session policy", name),
    }
}
