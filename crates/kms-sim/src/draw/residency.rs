//! Residency rules: for all keys, for one key, or for a tag that some keys have.

use super::{Draw, Flaw, Proposer};
use crate::cast;
use kms_core::control::{ControlBody, ControlState, PutResidencyRules, ResidencyException, ResidencyRule};
use std::collections::{BTreeMap, BTreeSet};

impl Proposer {
    /// Creates rules that often allow the present state, and sometimes accept exceptions.
    pub(super) fn put_rules(&mut self, state: &ControlState, draw: &Draw) -> ControlBody {
        let number = self.next();
        let version = state.residency().map_or(0, |rules| rules.version);
        let sets: Vec<_> = state.key_sets().collect();
        let chosen = (!sets.is_empty()).then(|| draw.key.get(&sets).key_id);
        let mut rule = ResidencyRule {
            name: format!("rule {number}"),
            accounts: BTreeSet::from([cast::account()]),
            tag: None,
            keys: BTreeSet::new(),
            allow: (0..cast::HOLDING_REGIONS).filter(|n| *n != draw.region).map(cast::region).collect(),
        };
        match number % 3 {
            0 => rule.keys.extend(chosen),
            1 => rule.tag = Some(("data".to_owned(), "home".to_owned())),
            _ => {}
        }
        if draw.flaw == Some(Flaw::Value) {
            rule.allow.clear();
        }
        // Every other time the operator accepts all present violations.
        let holders = sets.iter().flat_map(|set| set.holders.keys().map(|region| (set.key_id, region.clone())));
        let holders = holders.map(|(key_id, region)| ResidencyException { key_id, region, rule: None });
        let accepted = if number.is_multiple_of(2) { holders.collect() } else { BTreeSet::new() };
        // Sometimes remove the rules, because otherwise hardly any later command would succeed.
        let rules = if number.is_multiple_of(5) && draw.flaw.is_none() { Vec::new() } else { vec![rule] };
        let expected_version = version + u64::from(draw.flaw == Some(Flaw::Epoch));
        ControlBody::PutResidencyRules(PutResidencyRules { expected_version, rules, accepted })
    }
}

/// Returns the tag that one in `every` keys or replicas has.
pub(super) fn sometimes_home(number: u64, every: u64) -> BTreeMap<String, String> {
    let tag = number.is_multiple_of(every).then(|| ("data".to_owned(), "home".to_owned()));
    tag.into_iter().collect()
}
