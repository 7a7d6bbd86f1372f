//! Separates the conditions that only a real request can decide from those that caller, key and Region decide.

use super::{Resources, Statement};
use crate::condition_key::{ConditionKey, NamedKey};
use crate::pattern::Pattern;
use crate::principal::PrincipalKind;
use crate::request::RequestContext;
use std::collections::BTreeSet;

impl Statement {
    /// Returns the statement without its open conditions, and these as text. Returns `None` if it is about other actions.
    pub(crate) fn without_open_conditions(&self, context: &RequestContext<'_>) -> Option<(Self, Vec<String>)> {
        if !self.actions.contains(context.action()) {
            return None;
        }

        let mut settled = self.clone();
        let is_missing = |key: &ConditionKey| !is_open(key, context) && !context.visit(key, &mut |_| {});
        let open = settled.conditions.extract_if(.., |condition| {
            condition.keys().any(|key| is_open(key, context)) && !condition.is_decided_without(self.effect, is_missing)
        });
        let mut open: Vec<String> =
            open.map(|condition| format!("{condition}{}", values_of_key(condition.keys(), context))).collect();

        if self.resources.patterns().flat_map(Pattern::keys).any(|key| is_open(key, context)) {
            let (element, patterns) = match &self.resources {
                Resources::All => return Some((settled, open)),
                Resources::These(patterns) => ("Resource", patterns),
                Resources::AllBut(patterns) => ("NotResource", patterns),
            };
            let patterns: Vec<String> = patterns.iter().map(ToString::to_string).collect();
            let values = values_of_key(self.resources.patterns().flat_map(Pattern::keys), context);
            open.push(format!("{element} {}{values}", patterns.join(", ")));
            settled.resources = Resources::All;
        }
        Some((settled, open))
    }
}

/// Returns a clause with the key's tags and aliases that an open condition reads. Without it, the condition would have the
/// same text before and after a change that gives the access to other callers.
fn values_of_key<'a>(keys: impl Iterator<Item = &'a ConditionKey>, context: &RequestContext<'_>) -> String {
    let mut clauses = BTreeSet::new();
    for key in keys {
        if !matches!(key, ConditionKey::ResourceTag(_) | ConditionKey::Named(NamedKey::ResourceAliases)) {
            continue;
        }

        let mut values = Vec::new();
        context.visit(key, &mut |fact| values.extend(fact.text().map(|text| format!("{text:?}"))));
        values.sort();
        let values = if values.is_empty() { "absent".to_owned() } else { values.join(", ") };
        clauses.insert(format!(", where {} is {values}", key.name()));
    }
    clauses.into_iter().collect()
}

/// Returns whether the value of a condition key can differ between one caller's requests for one action on one key.
fn is_open(key: &ConditionKey, context: &RequestContext<'_>) -> bool {
    match key {
        _ if !key.actions().contains(context.action()) => false,
        // Each session of a role has its own name and tags.
        ConditionKey::PrincipalTag(_) | ConditionKey::Named(NamedKey::UserId) => {
            matches!(context.principal().kind, PrincipalKind::Session { .. })
        }
        ConditionKey::Named(NamedKey::RequestAlias) => !context.visit(key, &mut |_| {}),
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
