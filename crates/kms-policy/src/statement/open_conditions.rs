//! Separates the conditions that only a real request can decide from those that caller, key and Region decide.

use super::{Resources, Statement};
use crate::condition_key::{ConditionKey, NamedKey};
use crate::pattern::Pattern;
use crate::principal::PrincipalKind;
use crate::request::RequestContext;

impl Statement {
    /// Returns the statement without its open conditions, and these as text. Returns `None` if it is about other actions.
    pub(crate) fn without_open_conditions(&self, context: &RequestContext<'_>) -> Option<(Self, Vec<String>)> {
        if !self.actions.contains(context.action()) {
            return None;
        }

        let mut settled = self.clone();
        let open = settled.conditions.extract_if(.., |condition| condition.keys().any(|key| is_open(key, context)));
        let mut open: Vec<String> = open.map(|condition| condition.to_string()).collect();

        if self.resources.patterns().flat_map(Pattern::keys).any(|key| is_open(key, context)) {
            let (element, patterns) = match &self.resources {
                Resources::All => return Some((settled, open)),
                Resources::These(patterns) => ("Resource", patterns),
                Resources::AllBut(patterns) => ("NotResource", patterns),
            };
            let patterns: Vec<String> = patterns.iter().map(ToString::to_string).collect();
            open.push(format!("{element} {}", patterns.join(", ")));
            settled.resources = Resources::All;
        }
        Some((settled, open))
    }
}

/// Returns whether the value of a condition key can differ between one caller's requests for one action on one key.
fn is_open(key: &ConditionKey, context: &RequestContext<'_>) -> bool {
    match key {
        _ if !key.actions().contains(context.action()) => false,
        // Each session of a role has its own name and tags.
        ConditionKey::PrincipalTag(_) | ConditionKey::Named(NamedKey::UserId) => {
            matches!(context.principal().kind, PrincipalKind::Session { .. })
        }
        ConditionKey::ResourceTag(_)
        | ConditionKey::Named(
            NamedKey::CallerAccount
            | NamedKey::CustomerMasterKeySpec
            | NamedKey::CustomerMasterKeyUsage
            | NamedKey::KeyOrigin
            | NamedKey::KeySpec
            | NamedKey::KeyUsage
            | NamedKey::MultiRegion
            | NamedKey::MultiRegionKeyType
            | NamedKey::PrincipalAccount
            | NamedKey::PrincipalArn
            | NamedKey::PrincipalIsAwsService
            | NamedKey::PrincipalType
            | NamedKey::RequestedRegion
            | NamedKey::ResourceAccount
            | NamedKey::ResourceAliases
            | NamedKey::UserName
            | NamedKey::ViaAwsService,
        ) => false,
        _ => true,
    }
}
