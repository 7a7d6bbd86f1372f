//! The facts of a request that conditions can test: caller, origin, key and parameters.
//!
//! A fact is computed only when a condition reads it: values are borrowed, and lists are closures.

mod circumstances;
mod facts;
mod key_facts;
mod parameters;
mod token_facts;

pub(crate) use facts::Fact;
pub use facts::{Facts, Names, Pairs};
pub use key_facts::{KeyFacts, MultiRegionKeyType};
pub use token_facts::TokenFacts;

use crate::action::Action;
use crate::condition_key::{ConditionKey, NamedKey, equals_lowercase};
use crate::grant::GrantTerms;
use crate::principal::Principal;
use circumstances::Circumstances;
use kms_types::{AccountId, EncryptionContext, Timestamp};
use parameters::Parameters;
use std::time::Duration;

/// Most values of one condition key that are compared, which bounds the time of a decision. No request that AWS KMS
/// accepts has more.
pub(crate) const VALUES_MAX: usize = 1_000;

/// The caller and the condition keys of one request.
///
/// Each setter adds a fact. A condition key without a fact is absent, and so is one that the action does not have (AWS
/// KMS Developer Guide, "AWS KMS condition keys"). For an omitted parameter, set its default, unless the setter's
/// comment states otherwise.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    action: Action,
    principal: Principal<'a>,
    circumstances: Circumstances<'a>,
    resource_account: Option<AccountId>,
    key: Option<KeyFacts>,
    unused_since: Option<(Timestamp, Duration)>,
    resource_tags: Option<Pairs<'a>>,
    resource_aliases: Option<(Names<'a>, usize)>,
    parameters: Parameters<'a>,
    encryption_context: Option<&'a EncryptionContext>,
    new_grant: Option<&'a GrantTerms<'a>>,
    recipient_attestation: Option<Pairs<'a>>,
    other: Option<&'a Facts>,
}

impl<'a> RequestContext<'a> {
    /// Creates a request without further facts.
    #[must_use]
    pub fn new(action: Action, principal: Principal<'a>) -> Self {
        Self {
            action,
            principal,
            circumstances: Circumstances::default(),
            resource_account: None,
            key: None,
            unused_since: None,
            resource_tags: None,
            resource_aliases: None,
            parameters: Parameters::default(),
            encryption_context: None,
            new_grant: None,
            recipient_attestation: None,
            other: None,
        }
    }

    /// Returns the requested action.
    #[must_use]
    pub const fn action(&self) -> Action {
        self.action
    }

    /// Returns the caller.
    #[must_use]
    pub const fn principal(&self) -> &Principal<'a> {
        &self.principal
    }

    /// Sets `kms:EncryptionContext:…` and `kms:EncryptionContextKeys`, which the constraints of grants test too. Also
    /// set an empty context if the operation can have one.
    #[must_use]
    pub const fn encryption_context(mut self, context: &'a EncryptionContext) -> Self {
        self.encryption_context = Some(context);
        self
    }

    /// Sets the grant that CreateGrant creates: `kms:GranteePrincipal` or
    /// `kms:GranteeServicePrincipal`, `kms:GrantOperations`, `kms:GrantConstraintType`, `kms:GrantConstraintSourceArn`,
    /// and the pairs of its constraints as the encryption context. RetireGrant has the constraints of its grant.
    #[must_use]
    pub const fn new_grant(mut self, terms: &'a GrantTerms<'a>) -> Self {
        self.new_grant = Some(terms);
        self
    }

    /// Sets `kms:RecipientAttestation:…`: measurements by the last part of the key's name, such as `ImageSha384` and
    /// `PCR0`, as lower-case hexadecimal. Only those of a verified attestation document may be set.
    #[must_use]
    pub const fn recipient_attestation(mut self, measurements: Pairs<'a>) -> Self {
        self.recipient_attestation = Some(measurements);
        self
    }

    /// Sets condition keys that have no setter of their own, such as `sts:ExternalId`. They never replace a key with a
    /// setter.
    #[must_use]
    pub const fn other(mut self, facts: &'a Facts) -> Self {
        self.other = Some(facts);
        self
    }

    /// Sets `aws:ResourceAccount`. Each decision function does it, because it knows the resource.
    pub(crate) const fn on_resource_of(mut self, account: AccountId) -> Self {
        self.resource_account = Some(account);
        self
    }

    /// Returns the grant that CreateGrant creates.
    pub(crate) const fn grant_to_make(&self) -> Option<&'a GrantTerms<'a>> {
        self.new_grant
    }

    /// Returns the encryption context of the request.
    pub(crate) const fn context_of_encryption(&self) -> Option<&'a EncryptionContext> {
        self.encryption_context
    }

    /// Calls `see` with every value of a condition key. Returns whether the request has the key, which can be without
    /// values.
    pub(crate) fn visit(&self, key: &ConditionKey, see: &mut dyn FnMut(Fact<'_>)) -> bool {
        if !key.actions().contains(self.action) {
            return false;
        }
        let is_present = match key {
            ConditionKey::Named(named) => self.visit_named(*named, see),
            ConditionKey::EncryptionContext(name) => {
                let mut found = false;
                self.visit_pairs(|pair| match pair {
                    Some((key, value)) if equals_lowercase(key, name) => {
                        found = true;
                        see(Fact::Text(value));
                    }
                    Some(_) => {}
                    None => {
                        found = true;
                        see(Fact::Excess);
                    }
                });
                found
            }
            ConditionKey::PrincipalTag(tag) => visit_tag(self.circumstances.principal_tags, tag, see),
            ConditionKey::RequestTag(tag) => visit_tag(self.parameters.tags, tag, see),
            ConditionKey::ResourceTag(tag) | ConditionKey::RoleTag(tag) => visit_tag(self.resource_tags, tag, see),
            ConditionKey::RecipientAttestation(name) => visit_tag(self.recipient_attestation, name, see),
            ConditionKey::Claim(claim) => self.circumstances.token.is_some_and(|token| token.visit(claim, see)),
            ConditionKey::Elsewhere(_) | ConditionKey::Unknown(_) => false,
        };
        is_present || self.other.is_some_and(|facts| facts.visit(key, see))
    }

    /// Returns the value of a policy variable, or `None` unless the key has exactly one.
    pub(crate) fn text(&self, key: &ConditionKey) -> Option<String> {
        let (mut value, mut count) = (None, 0);
        self.visit(key, &mut |fact| {
            count += 1;
            value = fact.text();
        });
        value.filter(|_| count == 1)
    }

    fn visit_named(&self, key: NamedKey, see: &mut dyn FnMut(Fact<'_>)) -> bool {
        match key {
            NamedKey::EncryptionContextKeys => {
                let mut found = false;
                self.visit_pairs(|pair| {
                    found = true;
                    see(pair.map_or(Fact::Excess, |(key, _)| Fact::Text(key)));
                });
                found
            }
            NamedKey::GrantOperations => self.new_grant.is_some_and(|terms| {
                terms.operations.iter().for_each(|operation| see(Fact::Text(operation.as_str())));
                true
            }),
            NamedKey::GrantConstraintType => self.new_grant.is_some_and(|terms| {
                terms.constraints.types().for_each(|name| see(Fact::Text(name)));
                terms.constraints.types().next().is_some()
            }),
            NamedKey::ResourceAliases => self.visit_aliases(see),
            NamedKey::TagKeys => self.parameters.visit_tag_keys(see),
            single => match self.single(single) {
                Some(fact) => {
                    see(fact);
                    true
                }
                None => false,
            },
        }
    }

    // The values that come from the key, the circumstances or the parameters, at most one per key.
    fn single(&self, key: NamedKey) -> Option<Fact<'_>> {
        let of_key = || self.key.as_ref().and_then(|facts| facts.fact(key));
        let of_grant = || self.new_grant.and_then(|terms| terms.fact(key));
        match key {
            NamedKey::ResourceAccount => return self.resource_account.as_ref().map(|id| Fact::Text(id.as_str())),
            NamedKey::TrailingDaysWithoutKeyUsage => return self.days_without_use().map(Fact::Number),
            _ => {}
        }
        let circumstances = &self.circumstances;
        circumstances.fact(key, &self.principal).or_else(of_key).or_else(of_grant).or_else(|| self.parameters.fact(key))
    }

    /// Returns `kms:TrailingDaysWithoutKeyUsage` in whole days, as AWS counts them.
    fn days_without_use(&self) -> Option<u64> {
        let (since, day) = self.unused_since?;
        let unused = self.circumstances.time()?.since(since);
        u64::try_from(unused.as_millis().checked_div(day.as_millis())?).ok()
    }

    /// Visits the pairs of the encryption context. `None` instead of a pair means too many pairs.
    fn visit_pairs(&self, mut see: impl FnMut(Option<(&str, &str)>)) {
        // These two have no encryption context. The constraints of their grant replace it.
        if matches!(self.action, Action::CreateGrant | Action::RetireGrant) {
            self.new_grant.iter().flat_map(|terms| terms.constraints.pairs()).for_each(|pair| see(Some(pair)));
            return;
        }
        for (count, pair) in self.encryption_context.iter().flat_map(|context| context.iter()).enumerate() {
            if count == VALUES_MAX {
                see(None);
                return;
            }
            see(Some(pair));
        }
    }

    fn visit_aliases(&self, see: &mut dyn FnMut(Fact<'_>)) -> bool {
        let Some((aliases, limit)) = self.resource_aliases else { return false };
        let mut count = 0;
        aliases.walk(&mut |_| count += 1);
        if count > limit {
            // AWS denies access by aliases to a key with more aliases than its quota ("kms:ResourceAliases").
            see(Fact::Excess);
        } else {
            aliases.walk(&mut |name| see(Fact::Text(name)));
        }
        count > 0
    }
}

/// Visits the values of a tag or a measurement. AWS KMS distinguishes tag keys by case, but conditions do not.
fn visit_tag(tags: Option<Pairs<'_>>, wanted: &str, see: &mut dyn FnMut(Fact<'_>)) -> bool {
    let mut found = false;
    if let Some(tags) = tags {
        tags.walk(&mut |key, value| {
            if equals_lowercase(key, wanted) {
                found = true;
                see(Fact::Text(value));
            }
        });
    }
    found
}

#[cfg(test)]
mod tests;
