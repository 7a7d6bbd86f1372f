//! Residency rules: which Regions may hold which keys. A cluster has one set of rules, which is replaced as a whole.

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
    /// Keys that violated these rules in a Region when they were set, and that an operator allowed to stay there.
    pub accepted: BTreeSet<(KeyId, RegionName)>,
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

impl ResidencyRules {
    /// Returns the first rule that forbids the key in the Region. Exceptions that an operator accepted are not
    /// forbidden.
    #[must_use]
    pub fn forbidding(&self, subject: &Subject<'_>, region: &RegionName) -> Option<&ResidencyRule> {
        let accepted = subject.key_id.is_some_and(|key_id| self.accepted.contains(&(*key_id, region.clone())));
        self.violated(subject, region).filter(|_| !accepted)
    }

    /// Returns the first rule that the key violates in the Region, regardless of exceptions.
    #[must_use]
    pub fn violated(&self, subject: &Subject<'_>, region: &RegionName) -> Option<&ResidencyRule> {
        self.rules.iter().find(|rule| !rule.allow.contains(region) && rule.is_about(subject))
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
