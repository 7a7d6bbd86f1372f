//! Enforces the residency rules on requests, and finds keys in this Region that violate them.
//!
//! The control log checks changes of multi-Region keys again. Single-Region keys and later tags never reach it, so
//! these checks are the only ones. A disconnected Region applies the rules that it received last.

use crate::{KeyEntry, KmsError, Service};
use kms_core::control::{ControlState, ResidencyRules, Subject};
use kms_core::regional::KeyRecord;
use kms_types::{AccountId, KeyId, RegionName};
use std::collections::BTreeMap;
use std::fmt::Display;

/// A key in this Region that violates a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResidencyViolation {
    /// The key.
    pub key_id: KeyId,
    /// The rule's name.
    pub rule: String,
    /// Whether an operator has accepted the violation.
    pub accepted: bool,
}

impl Service {
    /// Returns up to `limit` keys of this Region that violate the rules, by their tags in this Region.
    #[must_use]
    pub fn residency_violations(
        &self,
        rules: &ResidencyRules,
        after: Option<&KeyId>,
        limit: usize,
    ) -> Vec<ResidencyViolation> {
        let violation = |record: &KeyRecord| {
            let (key_id, tags) = (record.key_id, [&record.tags]);
            let subject = Subject { account: &record.account, key_id: Some(&key_id), tags: &tags };
            let rule = rules.violated(&subject, self.region())?.name.clone();
            let accepted = rules.accepted.contains(&(key_id, self.region().clone()));
            Some(ResidencyViolation { key_id, rule, accepted })
        };
        self.published()
            .read(|regional, _| regional.keys_after(after).filter_map(|r| violation(r)).take(limit).collect())
    }

    /// Refuses a new key that the rules forbid in this Region.
    pub(crate) fn check_new_key(&self, account: &AccountId, tags: &BTreeMap<String, String>) -> Result<(), KmsError> {
        let (tags, region) = ([tags], self.region());
        let subject = Subject { account, key_id: None, tags: &tags };
        self.published()
            .read(|_, control| check(control, &subject, region, &format_args!("A key with these properties")))
    }

    /// Refuses tags under which a rule forbids the key in a Region that holds it. Tags belong to one Region, but the
    /// same material is in every holder.
    pub(crate) fn check_new_tags(&self, entry: &KeyEntry, new: &BTreeMap<String, String>) -> Result<(), KmsError> {
        let mut tags = entry.record.tags.clone();
        tags.extend(new.iter().map(|(key, value)| (key.clone(), value.clone())));
        let tags = [&tags];
        let subject = Subject { account: &entry.record.account, key_id: Some(&entry.record.key_id), tags: &tags };
        self.published().read(|_, control| {
            let set = control.key_set(&entry.record.key_id);
            let others = set.iter().flat_map(|set| set.holders.keys());
            let mut holders = others.chain([self.region()]);
            holders.try_for_each(|region| {
                check(control, &subject, region, &format_args!("{} with these tags", entry.arn()))
            })
        })
    }

    /// Returns the primary's tags for checking a replication; none if no rule uses tags.
    pub(crate) fn tags_for_rules(&self, entry: &KeyEntry) -> BTreeMap<String, String> {
        let look = self.published().read(|_, control| control.residency().is_some_and(|rules| rules.look_at_tags()));
        // Reads the entry again, because its tags may have changed while other Regions were asked.
        let newest = look.then(|| self.published().key(&entry.record.key_id)).flatten();
        newest.map(|entry| entry.record.tags.clone()).unwrap_or_default()
    }
}

fn check(
    control: &ControlState,
    subject: &Subject<'_>,
    region: &RegionName,
    what: &dyn Display,
) -> Result<(), KmsError> {
    match control.residency().and_then(|rules| rules.forbidding(subject, region)) {
        Some(rule) => Err(residency_denied(what, region, &rule.name)),
        None => Ok(()),
    }
}

/// Creates the error for a violated residency rule. AWS has no such rules. Like an explicit deny in a service control
/// policy it is an `AccessDeniedException` that names the rule. Rules are checked after authorisation, so that
/// unauthorised callers do not learn them.
pub(crate) fn residency_denied(what: &dyn Display, region: &RegionName, rule: &str) -> KmsError {
    KmsError::AccessDenied(format!(
        "{what} may not be in Region {region}, with an explicit deny in the residency rule {rule}"
    ))
}
