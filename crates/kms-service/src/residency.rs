//! Enforces the residency rules on requests, and finds keys that violate them.
//!
//! The control log checks changes of multi-Region keys again. A refused command stays in the log with its boxes, so a
//! request is checked before anything is sealed. A disconnected Region applies the rules that it received last.

use crate::{KeyEntry, KmsError, Service};
use kms_core::control::{ControlState, Placement, ResidencyRule, ResidencyRules, Subject};
use kms_types::{AccountId, KeyId, RegionName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// A key that a Region holds against a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResidencyViolation {
    /// The key.
    pub key_id: KeyId,
    /// The Region that holds it.
    pub region: RegionName,
    /// The rule's name.
    pub rule: String,
    /// Whether an operator has accepted the violation.
    pub accepted: bool,
}

impl Service {
    /// Returns the violations of up to `limit` keys, by key ID: those in this Region, and with `all_holders` those that
    /// it knows of in the others.
    #[must_use]
    pub fn residency_violations(
        &self,
        rules: &ResidencyRules,
        all_holders: bool,
        after: Option<&KeyId>,
        limit: usize,
    ) -> Vec<ResidencyViolation> {
        self.published().read(|regional, control| {
            let of_key = |key_id: KeyId| {
                let (record, set) = (regional.key(&key_id), control.key_set(&key_id));
                let account = record.map(|record| &record.account).or(set.map(|set| &set.account))?;
                let tags = record.map(|record| &record.tags);
                let subject = Subject { account, key_id: Some(&key_id), tags: tags.as_slice() };
                let holders = set.iter().filter(|_| all_holders).flat_map(|set| set.holders.keys());
                let regions: BTreeSet<_> = holders.chain(record.map(|_| self.region())).collect();
                let mut found = Vec::new();
                for region in regions {
                    found.extend(control.violated(rules, &subject, region).into_iter().map(|rule| {
                        ResidencyViolation {
                            key_id,
                            region: region.clone(),
                            rule: rule.name.clone(),
                            accepted: rules.excuse(&subject, region, rule),
                        }
                    }));
                }
                Some((key_id, found)).filter(|it| !it.1.is_empty())
            };
            let here = regional.keys_after(after).filter_map(|record| of_key(record.key_id)).take(limit);
            let shared = control.key_sets_after(after).filter_map(|set| of_key(set.key_id)).take(limit);
            let found: BTreeMap<_, _> = here.chain(shared).collect();
            found.into_values().take(limit).flatten().collect()
        })
    }

    /// Refuses a new key that the rules forbid in this Region.
    pub(crate) async fn check_new_key(
        &self,
        account: &AccountId,
        tags: &BTreeMap<String, String>,
    ) -> Result<(), KmsError> {
        self.check_by_newest_rules(|control| {
            let before = Placement::nowhere(account, None);
            let added = control.added_violation(&before, &before.with(self.region(), tags), false);
            refuse(&"A key with these properties", added)
        })
        .await
    }

    /// Refuses tags under which a rule forbids the key in a Region that holds it. The other Regions' tags do not count,
    /// because the control log may still have one that was removed.
    pub(crate) async fn check_new_tags(
        &self,
        entry: &KeyEntry,
        new: &BTreeMap<String, String>,
    ) -> Result<(), KmsError> {
        self.check_by_newest_rules(|control| {
            let before = Placement { tags: vec![&entry.record.tags], ..self.placement(entry, control) };
            let added = control.added_violation(&before, &before.with(self.region(), new), false);
            refuse(&format_args!("{} with these tags", entry.arn()), added)
        })
        .await
    }

    /// Refuses a replica that a rule forbids, or whose tags make a rule forbid a present holder.
    pub(crate) async fn check_new_replica(
        &self,
        entry: &KeyEntry,
        replica: &RegionName,
        tags: &BTreeMap<String, String>,
    ) -> Result<(), KmsError> {
        self.check_by_newest_rules(|control| {
            let before = self.placement(entry, control);
            refuse(&entry.arn(), control.added_violation(&before, &before.with(replica, tags), false))
        })
        .await
    }

    /// Refuses a request that gives material or the primary role to a holder where a rule forbids the key.
    pub(crate) async fn check_destinations(&self, entry: &KeyEntry, regions: &[&RegionName]) -> Result<(), KmsError> {
        let record = &entry.record;
        let subject = Subject { account: &record.account, key_id: Some(&record.key_id), tags: &[&record.tags] };
        self.check_by_newest_rules(|control| {
            refuse(
                &entry.arn(),
                regions.iter().find_map(|region| Some((*region, control.forbidding(&subject, region)?))),
            )
        })
        .await
    }

    /// Repeats a check that fails after catching up: the caller may just have changed the rules or a tag in another Region.
    async fn check_by_newest_rules(
        &self,
        check: impl Fn(&ControlState) -> Result<(), KmsError>,
    ) -> Result<(), KmsError> {
        let check = || self.published().read(|_, control| check(control));
        let verdict = check();
        let is_newer = verdict.is_err() && self.control().read_barrier(self.config().catch_up_deadline).await.is_ok();
        if is_newer { check() } else { verdict }
    }

    fn placement<'a>(&'a self, entry: &'a KeyEntry, control: &'a ControlState) -> Placement<'a> {
        let record = &entry.record;
        let shared = control.key_set(&record.key_id).map(|set| Placement::of(set));
        shared.unwrap_or(Placement::nowhere(&record.account, Some(&record.key_id))).with(self.region(), &record.tags)
    }

    /// Copies changed tags to the control log before the caller gets its answer, if a rule selects keys by one of them.
    /// Without a majority the background work does so later.
    pub(crate) async fn share_tags(&self, entry: &KeyEntry, is_changed: impl Fn(&str) -> bool) {
        let is_selector = self.published().read(|_, control| {
            let rules = control.residency().into_iter().flat_map(|rules| &rules.rules);
            rules.filter_map(|rule| rule.tag.as_ref()).any(|(key, _)| is_changed(key))
        });
        if is_selector {
            self.report_to_key_set(&entry.record.key_id).await;
        }
    }

    /// Returns the primary's tags for checking a replication; none if no rule uses tags.
    pub(crate) fn tags_for_rules(&self, entry: &KeyEntry) -> BTreeMap<String, String> {
        let look = self.published().read(|_, control| control.residency().is_some_and(|rules| rules.look_at_tags()));
        // Reads the entry again, because its tags may have changed while other Regions were asked.
        let newest = look.then(|| self.published().key(&entry.record.key_id)).flatten();
        newest.map(|entry| entry.record.tags.clone()).unwrap_or_default()
    }
}

fn refuse(what: &dyn Display, violation: Option<(&RegionName, &ResidencyRule)>) -> Result<(), KmsError> {
    violation.map_or(Ok(()), |(region, rule)| Err(residency_denied(what, region, &rule.name)))
}

/// Creates the error for a violated residency rule. AWS has no such rules. Like an explicit deny in a service control
/// policy it is an `AccessDeniedException` that names the rule. Rules are checked after authorisation, so that
/// unauthorised callers do not learn them.
pub(crate) fn residency_denied(what: &dyn Display, region: &RegionName, rule: &str) -> KmsError {
    KmsError::AccessDenied(format!(
        "{what} may not be in Region {region}, with an explicit deny in the residency rule {rule}"
    ))
}
