//! Residency rules: which Regions may hold which keys. A cluster has one set of rules, which is replaced as a whole.

use super::{ControlState, Holder, HolderStatus, KeySet, MaterialVersion};
use kms_types::{AccountId, KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Most rules of a cluster.
const RULES_MAX: usize = 256;
/// Most characters of a rule's name.
const RULE_NAME_MAX: usize = 128;
/// Most accounts, keys or Regions in one rule.
const RULE_ENTRIES_MAX: usize = 1024;
/// Most exceptions: keys that may stay in a Region against the rules.
pub const ACCEPTED_MAX: usize = 4096;

/// The rules in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResidencyRules {
    /// The number of replacements, starting from 1.
    pub version: u64,
    /// When these rules were set.
    pub put_at: Timestamp,
    /// The Region in which they were set.
    pub put_by: RegionName,
    /// The rules, in the order of their file.
    pub rules: Vec<ResidencyRule>,
    /// Violations that existed when these rules were set, and that an operator accepted.
    pub accepted: BTreeSet<ResidencyException>,
}

/// Lets one replica stay against one rule. It ends with the replica, or when the rules are replaced.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResidencyException {
    /// The key.
    pub key_id: KeyId,
    /// The Region of the replica.
    pub region: RegionName,
    /// The rule's name. An exception from before format level 9 has none, and is for every rule.
    pub rule: Option<String>,
}

/// A rule. It applies to keys that match all its selectors; without selectors it applies to every key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResidencyRule {
    /// Unique name, reported to callers whose request is refused.
    pub name: String,
    /// Owners of the keys; empty for any.
    pub accounts: BTreeSet<AccountId>,
    /// Key and value of a tag; `None` for any.
    pub tag: Option<(String, String)>,
    /// The keys; empty for any.
    pub keys: BTreeSet<KeyId>,
    /// The Regions that may hold the key.
    pub allow: BTreeSet<RegionName>,
}

/// The properties of a key that the rules check.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// Owner.
    pub account: &'a AccountId,
    /// The key; `None` for one that has no ID yet.
    pub key_id: Option<&'a KeyId>,
    /// Tags, possibly of several Regions. A rule matches if the key has its tag in one of them.
    pub tags: &'a [&'a BTreeMap<String, String>],
}

/// A whole key as the rules see it: where it is, and the tags that it has in any of these Regions.
#[derive(Clone, Debug)]
pub struct Placement<'a> {
    /// Owner.
    pub account: &'a AccountId,
    /// The key; `None` for one that has no ID yet.
    pub key_id: Option<&'a KeyId>,
    /// The Regions that hold it.
    pub regions: BTreeSet<&'a RegionName>,
    /// The tags that count.
    pub tags: Vec<&'a BTreeMap<String, String>>,
}

impl<'a> Placement<'a> {
    /// Returns the placement of a key that no Region holds.
    #[must_use]
    pub const fn nowhere(account: &'a AccountId, key_id: Option<&'a KeyId>) -> Self {
        Self { account, key_id, regions: BTreeSet::new(), tags: Vec::new() }
    }

    /// Returns the placement of a key set, with the tags that the control log knows.
    #[must_use]
    pub fn of(set: &'a KeySet) -> Self {
        let (regions, tags) = (set.holders.keys().collect(), set.holders.values().flat_map(Holder::tags).collect());
        Self { account: &set.account, key_id: Some(&set.key_id), regions, tags }
    }

    /// Returns the placement after a Region has got the key with these tags, or has added them.
    #[must_use]
    pub fn with(&self, region: &'a RegionName, tags: &'a BTreeMap<String, String>) -> Self {
        let mut after = self.clone();
        after.regions.insert(region);
        after.tags.push(tags);
        after
    }

    fn subject(&self) -> Subject<'_> {
        Subject { account: self.account, key_id: self.key_id, tags: &self.tags }
    }
}

impl ControlState {
    /// Compares the violations of a whole key before and after a change, and returns the first new one: a Region and the
    /// rule that forbids the key there. Every change of a key's holders or tags is decided here.
    ///
    /// Only a replica that exists can use an exception, and only one that names the rule. A replica that `returns` from a
    /// backup existed when the exceptions were made, so all of them count.
    #[must_use]
    pub fn added_violation<'a>(
        &self,
        before: &Placement<'_>,
        after: &Placement<'a>,
        returns: bool,
    ) -> Option<(&'a RegionName, &ResidencyRule)> {
        let (rules, subject) = (self.residency.as_ref()?, after.subject());
        after.regions.iter().find_map(|region| {
            let is_holder = before.regions.contains(region);
            let is_new = |rule: &&ResidencyRule| {
                let is_old = is_holder && rule.is_about(&before.subject());
                let is_excused = is_holder && rules.has_exception(&subject, region, Some(&rule.name));
                !(is_old || is_excused || returns && rules.excuse(&subject, region, rule))
            };
            let rule = rules.rules.iter().filter(|rule| rule.forbids(&subject, region)).find(is_new)?;
            Some((*region, rule))
        })
    }

    /// Returns the first rule in force that keeps a key's material and its primary role from a Region.
    #[must_use]
    pub fn forbidding(&self, subject: &Subject<'_>, region: &RegionName) -> Option<&ResidencyRule> {
        let rules = self.residency.as_ref()?;
        self.violated(rules, subject, region).into_iter().find(|rule| !rules.excuse(subject, region, rule))
    }

    /// Returns [`Self::forbidding`] for a key of which only the key set is known.
    #[must_use]
    pub fn forbidding_set(&self, set: &KeySet, region: &RegionName) -> Option<&ResidencyRule> {
        self.forbidding(&Subject::of(set), region)
    }

    /// Returns those of `rules` that a key violates in a Region, regardless of exceptions. All holders have the same
    /// material, so the tags of each of them count in addition to those of the subject.
    #[must_use]
    pub fn violated<'a>(
        &self,
        rules: &'a ResidencyRules,
        subject: &Subject<'_>,
        region: &RegionName,
    ) -> Vec<&'a ResidencyRule> {
        let set = subject.key_id.and_then(|key_id| self.key_sets.get(key_id));
        let of_holders = set.into_iter().flat_map(|set| set.holders.values()).flat_map(Holder::tags);
        let tags: Vec<_> = subject.tags.iter().copied().chain(of_holders).collect();
        rules.rules.iter().filter(|rule| rule.forbids(&Subject { tags: &tags, ..*subject }, region)).collect()
    }

    /// Returns whether a holder has had material that no holder within the rules has. It may get that back even if a rule
    /// forbids it, because the key would be lost otherwise.
    #[must_use]
    pub fn has_last_copy(&self, set: &KeySet, subject: &Subject<'_>, region: &RegionName) -> bool {
        let Some(own) = set.holders.get(region) else { return false };
        let is_elsewhere = |version: &MaterialVersion| {
            set.holders.iter().any(|(other, holder)| {
                let is_usable = !holder.unopened.contains(&version.material_id);
                let has_it = if set.is_external() { version.imported_by.contains(other) } else { is_usable };
                has_it && self.forbidding(subject, other).is_none()
            })
        };
        set.holders.len() == 1 || own.status == HolderStatus::Ready && !set.materials.iter().all(is_elsewhere)
    }
}

impl<'a> Subject<'a> {
    /// Returns the subject for a key set, without further tags.
    #[must_use]
    pub const fn of(set: &'a KeySet) -> Self {
        Self { account: &set.account, key_id: Some(&set.key_id), tags: &[] }
    }
}

impl Holder {
    /// Returns the tags of the Region's key resource, as far as the control log knows them.
    pub fn tags(&self) -> impl Iterator<Item = &BTreeMap<String, String>> {
        let initial = match &self.status {
            HolderStatus::Creating(initial) => Some(&initial.tags),
            HolderStatus::Ready => None,
        };
        initial.into_iter().chain(self.kept.as_ref().map(|kept| &kept.properties.tags))
    }
}

impl ResidencyRules {
    /// Returns the first rule that forbids a key in a Region by the subject's own tags, unless an operator accepted
    /// that. [`ControlState::forbidding`] decides about the material of a multi-Region key.
    #[must_use]
    pub fn forbidding(&self, subject: &Subject<'_>, region: &RegionName) -> Option<&ResidencyRule> {
        self.rules.iter().find(|rule| rule.forbids(subject, region) && !self.excuse(subject, region, rule))
    }

    /// Returns whether an operator allowed the key to stay in the Region against this rule.
    #[must_use]
    pub fn excuse(&self, subject: &Subject<'_>, region: &RegionName, rule: &ResidencyRule) -> bool {
        self.has_exception(subject, region, None) || self.has_exception(subject, region, Some(&rule.name))
    }

    fn has_exception(&self, subject: &Subject<'_>, region: &RegionName, rule: Option<&String>) -> bool {
        let exception =
            |key_id: &KeyId| ResidencyException { key_id: *key_id, region: region.clone(), rule: rule.cloned() };
        subject.key_id.is_some_and(|key_id| self.accepted.contains(&exception(key_id)))
    }

    /// Returns whether any rule checks tags.
    #[must_use]
    pub fn look_at_tags(&self) -> bool {
        self.rules.iter().any(|rule| rule.tag.is_some())
    }

    /// Checks limits and names of the rules.
    ///
    /// # Errors
    /// The first problem.
    pub fn check(rules: &[ResidencyRule]) -> Result<(), String> {
        if rules.len() > RULES_MAX {
            return Err(format!("there are {} rules, and the limit is {RULES_MAX}", rules.len()));
        }
        let names: BTreeSet<&str> = rules.iter().map(|rule| rule.name.as_str()).collect();
        if names.len() != rules.len() {
            return Err("two rules have the same name".to_owned());
        }
        rules.iter().try_for_each(ResidencyRule::check)
    }
}

/// Returns whether a character ends a line or changes the direction of the text around it: either could forge a line of
/// a log or of a table that shows the name. The ranges are fixed, so that every member judges alike.
fn is_hidden(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

impl ResidencyRule {
    fn forbids(&self, subject: &Subject<'_>, region: &RegionName) -> bool {
        !self.allow.contains(region) && self.is_about(subject)
    }

    fn is_about(&self, subject: &Subject<'_>) -> bool {
        let tagged = |(key, value): &(String, String)| subject.tags.iter().any(|tags| tags.get(key) == Some(value));
        (self.accounts.is_empty() || self.accounts.contains(subject.account))
            && (self.keys.is_empty() || subject.key_id.is_some_and(|key_id| self.keys.contains(key_id)))
            && self.tag.as_ref().is_none_or(tagged)
    }

    fn check(&self) -> Result<(), String> {
        let length = self.name.chars().count();
        if length > RULE_NAME_MAX {
            return Err(format!("the name of a rule has {length} characters, and the limit is {RULE_NAME_MAX}"));
        }
        if length == 0 || self.name.chars().any(is_hidden) {
            return Err("a rule needs a name of printable characters".to_owned());
        }
        if self.allow.is_empty() {
            return Err("a rule must allow at least one Region".to_owned());
        }
        let lists = [(self.accounts.len(), "accounts"), (self.keys.len(), "keys"), (self.allow.len(), "Regions")];
        if let Some((count, what)) = lists.into_iter().find(|(count, _)| *count > RULE_ENTRIES_MAX) {
            return Err(format!("the rule {} names {count} {what}, and the limit is {RULE_ENTRIES_MAX}", self.name));
        }
        Ok(())
    }
}
