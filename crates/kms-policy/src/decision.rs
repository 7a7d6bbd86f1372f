//! Access decisions, each with the statement that decided (AWS KMS Developer Guide, "Determining access to AWS
//! KMS keys"; IAM User Guide, "Policy evaluation logic").
//!
//! 1. A Deny that applies, in any policy, denies.
//! 2. In the key's own account one of these allows: the key policy names the caller; the key policy names the account
//!    and an identity policy of the caller allows; a grant covers the request.
//! 3. From another account both sides allow: the key policy or a grant, and an identity policy of the caller; and only
//!    actions that AWS KMS offers across accounts.
//! 4. Permission boundary and session policy only narrow.
//! 5. Everything else is denied.

mod explanation;

pub use explanation::{Allowed, Decision, Denied, PolicySource, StatementRef};

use crate::action::Action;
use crate::document::PolicyDocument;
use crate::grant::GrantTerms;
use crate::principal::{Named, Principal, PrincipalKind};
use crate::request::RequestContext;
use crate::statement::Effect;
use kms_types::{AccountId, GrantId};
use std::ops::ControlFlow;
use std::sync::Arc;

/// A policy of a principal with the name under which an explanation mentions it.
#[derive(Clone, Debug)]
pub struct NamedPolicy {
    /// The name.
    pub name: Arc<str>,
    /// The policy.
    pub document: Arc<PolicyDocument>,
}

/// The caller's policies.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallerPolicies<'a> {
    /// Identity policies.
    pub identity: &'a [NamedPolicy],
    /// The permission boundary, if one is set.
    pub boundary: Option<&'a NamedPolicy>,
    /// The policies that a role session was started with. If there are any, one of them must allow a request.
    pub session: &'a [NamedPolicy],
}

/// The key that a request is about.
#[derive(Clone, Copy, Debug)]
pub struct KeyResource<'a> {
    /// The key's ARN.
    pub arn: &'a str,
    /// The key's account.
    pub account: &'a AccountId,
    /// The key policy.
    pub policy: &'a PolicyDocument,
}

/// A request and the caller's policies.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// The caller, the action and the condition keys of the request.
    pub context: &'a RequestContext<'a>,
    /// The caller's policies.
    pub policies: CallerPolicies<'a>,
}

/// Decides about an action on a key. `grants` are those of the key whose grantee can be the caller. They are read in
/// their order, and only if the policies neither allow nor deny. RetireGrant is decided by
/// [`crate::decide_on_retirement`].
#[must_use]
pub fn decide_on_key<'g>(
    request: &AccessRequest<'_>,
    key: &KeyResource<'_>,
    grants: impl IntoIterator<Item = (GrantId, GrantTerms<'g>)>,
) -> Decision {
    decide_with_grants(request, key, |see| {
        for (id, terms) in grants {
            if see(id, &terms).is_break() {
                return;
            }
        }
    })
}

/// Decides like [`decide_on_key`], but takes the grants from a function, so that the caller need not collect them.
/// `grants` is called at most once, and only if the policies neither allow nor deny. It passes one grant after another
/// until the callback returns `Break`.
#[must_use]
pub fn decide_with_grants(
    request: &AccessRequest<'_>,
    key: &KeyResource<'_>,
    grants: impl FnOnce(&mut dyn FnMut(GrantId, &GrantTerms<'_>) -> ControlFlow<()>),
) -> Decision {
    let context = request.context.on_resource_of(*key.account);
    let request = &AccessRequest { context: &context, ..*request };
    let (action, principal) = (context.action(), context.principal());
    if !action.is_on_key() || action == Action::RetireGrant {
        return Decision::Denied(Denied::Misplaced);
    }
    let own = principal.account == *key.account;
    if !own && !action.is_across_accounts() {
        return Decision::Denied(Denied::CrossAccount);
    }
    let on_key = judge(request, key.policy, Some(key.arn), || PolicySource::Key);
    let mut caller = Caller::judge(request, Some(key.arn));
    if let Some(statement) = on_key.deny.or(caller.deny.take()) {
        return Decision::Denied(Denied::Explicit(statement));
    }
    let is_admitted = on_key.allow.is_some();
    match on_key.allow {
        Some((Named::Exactly, statement)) if own => return caller.narrowed_for_named(statement, principal),
        Some((Named::Broadly, statement)) if own => return caller.narrowed(Allowed::KeyPolicy(statement)),
        // The account is named, or the caller is of another account: an identity policy must allow too. If none does, a
        // grant still can.
        Some((_, statement)) => {
            if let Some(identity) = caller.identity_allows(principal) {
                return caller.narrowed(Allowed::KeyAndIdentity(statement, identity));
            }
        }
        None => {}
    }
    caller.by_grant(request.context, own, is_admitted, grants)
}

/// Decides about an action that no key policy controls, on a resource of the caller's own account, or on none: the
/// actions of an account, an action on an alias as far as it concerns the alias, and TagResource for a key that
/// CreateKey creates with tags.
#[must_use]
pub fn decide_on_account(request: &AccessRequest<'_>, resource: Option<&str>) -> Decision {
    // The resource belongs to the caller's account: those of other accounts are refused below.
    let context = request.context.on_resource_of(request.context.principal().account);
    let request = &AccessRequest { context: &context, ..*request };
    let (action, principal) = (context.action(), context.principal());
    let is_on_alias = resource.is_some_and(|arn| arn.contains(":alias/"))
        && matches!(action, Action::CreateAlias | Action::UpdateAlias | Action::DeleteAlias);
    let is_on_new_key = action == Action::TagResource && resource.is_some_and(|arn| arn.contains(":key/"));
    if (action.is_on_key() && !is_on_alias && !is_on_new_key) || action.is_on_role() {
        return Decision::Denied(Denied::Misplaced);
    }
    if resource.is_some_and(|arn| arn.split(':').nth(4) != Some(principal.account.as_str())) {
        return Decision::Denied(Denied::CrossAccount);
    }
    let mut caller = Caller::judge(request, resource);
    if let Some(statement) = caller.deny.take() {
        return Decision::Denied(Denied::Explicit(statement));
    }
    match caller.identity_allows(principal) {
        Some(identity) => caller.narrowed(Allowed::Identity(identity)),
        None => Decision::Denied(Denied::NoIdentityPolicy),
    }
}

/// Decides whether a role's trust policy lets a principal assume the role. A trust policy that names a caller of the
/// role's own account suffices. If it names the account, or a principal of another account, an identity policy of the
/// caller must allow too.
#[must_use]
pub fn decide_on_role(
    request: &AccessRequest<'_>,
    role_arn: &str,
    role_account: &AccountId,
    trust: &PolicyDocument,
) -> Decision {
    let context = request.context.on_resource_of(*role_account);
    let request = &AccessRequest { context: &context, ..*request };
    let principal = context.principal();
    if !context.action().is_on_role() {
        return Decision::Denied(Denied::Misplaced);
    }
    let trusted = judge(request, trust, Some(role_arn), || PolicySource::Trust);
    let mut caller = Caller::judge(request, Some(role_arn));
    if let Some(statement) = trusted.deny.or(caller.deny.take()) {
        return Decision::Denied(Denied::Explicit(statement));
    }
    let own = principal.account == *role_account;
    match trusted.allow {
        None => Decision::Denied(Denied::NoKeyPolicy),
        Some((Named::Exactly, statement)) if own => caller.narrowed_for_named(statement, principal),
        Some((Named::Broadly, statement)) if own => caller.narrowed(Allowed::KeyPolicy(statement)),
        Some((_, statement)) => match caller.identity_allows(principal) {
            Some(identity) => caller.narrowed(Allowed::KeyAndIdentity(statement, identity)),
            None => Decision::Denied(Denied::NoIdentityPolicy),
        },
    }
}

/// The result of evaluating one policy.
#[derive(Debug, Default)]
pub(crate) struct Judgement {
    pub(crate) deny: Option<StatementRef>,
    /// The Allow that names the caller most exactly.
    pub(crate) allow: Option<(Named, StatementRef)>,
}

/// Evaluates the statements up to the first Deny that applies.
pub(crate) fn judge(
    request: &AccessRequest<'_>,
    document: &PolicyDocument,
    resource: Option<&str>,
    source: impl Fn() -> PolicySource,
) -> Judgement {
    let place = |index: usize, sid: &Option<Arc<str>>| StatementRef { source: source(), index, sid: sid.clone() };
    let mut best: Option<(Named, usize)> = None;
    for (index, statement) in document.statements.iter().enumerate() {
        // An Allow that names the caller no better than one before has nothing to add.
        if statement.effect == Effect::Allow && matches!(best, Some((Named::Exactly, _))) {
            continue;
        }
        let Some(named) = statement.applies(request, resource, document.names) else { continue };
        match (statement.effect, best) {
            (Effect::Deny, _) => return Judgement { deny: Some(place(index, &statement.sid)), allow: None },
            (Effect::Allow, Some((before, _))) if before >= named => {}
            (Effect::Allow, _) => best = Some((named, index)),
        }
    }
    let allow = best.and_then(|(named, index)| {
        document.statements.get(index).map(|statement| (named, place(index, &statement.sid)))
    });
    Judgement { deny: None, allow }
}

/// The result of evaluating the caller's policies.
pub(crate) struct Caller {
    pub(crate) deny: Option<StatementRef>,
    identity: Option<StatementRef>,
    boundary_allows: bool,
    session_allows: bool,
}

impl Caller {
    pub(crate) fn judge(request: &AccessRequest<'_>, resource: Option<&str>) -> Self {
        let CallerPolicies { identity, boundary, session } = request.policies;
        let mut caller = Self { deny: None, identity: None, boundary_allows: true, session_allows: session.is_empty() };
        for policy in identity {
            let judgement =
                judge(request, &policy.document, resource, || PolicySource::Identity(Arc::clone(&policy.name)));
            caller.deny = caller.deny.or(judgement.deny);
            caller.identity = caller.identity.or(judgement.allow.map(|(_, statement)| statement));
        }
        if let Some(policy) = boundary {
            let judgement =
                judge(request, &policy.document, resource, || PolicySource::Boundary(Arc::clone(&policy.name)));
            caller.deny = caller.deny.or(judgement.deny);
            caller.boundary_allows = judgement.allow.is_some();
        }
        for policy in session {
            let judgement =
                judge(request, &policy.document, resource, || PolicySource::Session(Arc::clone(&policy.name)));
            caller.deny = caller.deny.or(judgement.deny);
            caller.session_allows |= judgement.allow.is_some();
        }
        caller
    }

    /// Returns the identity policy that allows, if one does; the root user needs none.
    pub(crate) fn identity_allows(&self, principal: &Principal<'_>) -> Option<Option<StatementRef>> {
        match (&self.identity, principal.kind) {
            (Some(statement), _) => Some(Some(statement.clone())),
            (None, PrincipalKind::Root) => Some(None),
            (None, PrincipalKind::User | PrincipalKind::Session { .. } | PrincipalKind::Federated) => None,
        }
    }

    /// Applies permission boundary and session policy to an allowed request.
    pub(crate) fn narrowed(&self, allowed: Allowed) -> Decision {
        match (self.boundary_allows, self.session_allows) {
            (false, _) => Decision::Denied(Denied::Boundary),
            (true, false) => Decision::Denied(Denied::SessionPolicy),
            (true, true) => Decision::Allowed(allowed),
        }
    }

    /// Applies the session policy to the permission of a statement that names this user or session. The permission
    /// boundary does not limit it. The session policy limits it only if the statement names a user: a session with a
    /// policy of its own is not what the statement names.
    fn narrowed_for_named(&self, statement: StatementRef, principal: &Principal<'_>) -> Decision {
        match principal.kind {
            PrincipalKind::Root | PrincipalKind::User if !self.session_allows => {
                Decision::Denied(Denied::SessionPolicy)
            }
            PrincipalKind::Root | PrincipalKind::User | PrincipalKind::Session { .. } | PrincipalKind::Federated => {
                Decision::Allowed(Allowed::KeyPolicy(statement))
            }
        }
    }

    /// Decides by the grants, after the policies have neither allowed nor denied. `is_admitted` is whether the key
    /// policy admits the caller. Boundary and session policy narrow what a grant permits, also when it names the caller
    /// itself (not documented).
    fn by_grant(
        &self,
        context: &RequestContext<'_>,
        own: bool,
        is_admitted: bool,
        grants: impl FnOnce(&mut dyn FnMut(GrantId, &GrantTerms<'_>) -> ControlFlow<()>),
    ) -> Decision {
        let (mut is_granted, mut allowed) = (false, None);
        grants(&mut |id, terms| {
            let Some(named) = terms.covers(context) else { return ControlFlow::Continue(()) };
            is_granted = true;
            // A grant to an account leaves the decision to its identity policies. A caller of another account always
            // needs one.
            let identity =
                if own && named != Named::Account { Some(None) } else { self.identity_allows(context.principal()) };
            match identity {
                Some(identity) => {
                    allowed = Some(Allowed::Grant(id, identity));
                    ControlFlow::Break(())
                }
                None => ControlFlow::Continue(()),
            }
        });
        match allowed {
            Some(allowed) => self.narrowed(allowed),
            None if is_admitted || is_granted => Decision::Denied(Denied::NoIdentityPolicy),
            None => Decision::Denied(Denied::NoKeyPolicy),
        }
    }
}
