//! The decision about RetireGrant: the grant names the principals that can retire it, and policies can only deny it
//! (AWS KMS Developer Guide, "Retiring and revoking grants").

use crate::action::Action;
use crate::decision::{AccessRequest, Allowed, Caller, Decision, Denied, KeyResource, PolicySource, judge};
use crate::grant::GrantTerms;
use crate::principal::Named;
use kms_types::{AccountId, GrantId};

/// A grant to retire.
#[derive(Clone, Copy, Debug)]
pub struct RetirableGrant<'a> {
    /// The grant.
    pub id: GrantId,
    /// Its terms.
    pub terms: GrantTerms<'a>,
    /// The retiring principal that it names.
    pub retiring_principal: Option<&'a str>,
    /// The account that created it.
    pub issuing_account: AccountId,
}

/// Decides about RetireGrant.
///
/// The retiring principal can retire the grant without any policy, and so can the grantee if RetireGrant is among the
/// operations. If one of them is an account, or for the account that created the grant, an identity policy must allow
/// `kms:RetireGrant`. For all others such a policy is not enough. In a key policy only a Deny of `kms:RetireGrant`
/// counts.
#[must_use]
pub fn decide_on_retirement(
    request: &AccessRequest<'_>,
    key: &KeyResource<'_>,
    grant: &RetirableGrant<'_>,
) -> Decision {
    let context = request.context.on_resource_of(*key.account).new_grant(&grant.terms);
    let request = &AccessRequest { context: &context, ..*request };
    let principal = context.principal();
    if context.action() != Action::RetireGrant {
        return Decision::Denied(Denied::Misplaced);
    }
    let mut caller = Caller::judge(request, Some(key.arn));
    let on_key = judge(request, key.policy, Some(key.arn), || PolicySource::Key);
    if let Some(statement) = on_key.deny.or(caller.deny.take()) {
        return Decision::Denied(Denied::Explicit(statement));
    }
    let retiring = grant.retiring_principal.and_then(|name| principal.named_by(name, grant.terms.names));
    let issuing = (principal.account == grant.issuing_account).then_some(Named::Account);
    match retiring.max(grant.terms.covers(request.context)).max(issuing) {
        Some(Named::Exactly | Named::Broadly) => caller.narrowed(Allowed::Grant(grant.id, None)),
        Some(Named::Account) => match caller.identity_allows(principal) {
            Some(identity) => caller.narrowed(Allowed::Grant(grant.id, identity)),
            None => Decision::Denied(Denied::NoIdentityPolicy),
        },
        None => Decision::Denied(Denied::NoKeyPolicy),
    }
}
