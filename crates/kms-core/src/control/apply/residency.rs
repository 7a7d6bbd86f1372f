//! Residency rules in `apply`: replacing them, enforcing them, and recording the history of keys.

use super::Step;
use crate::control::history::Cause;
use crate::control::{
    ACCEPTED_MAX, ControlBody, ControlChange, ControlEffect, ControlState, HolderStatus, KeyHistory, KeySet, Mark,
    Placement, PutResidencyRules, RecoveryBody, Refusal, ResidencyException, ResidencyRule, ResidencyRules, Rule,
    Subject,
};
use kms_types::{AccountId, KeyId, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ControlState {
    pub(super) fn put_residency_rules(&self, region: &RegionName, at: Timestamp, body: &PutResidencyRules) -> Step {
        let current = self.residency.as_ref().map_or(0, |rules| rules.version);
        if body.expected_version != current {
            return Err(Refusal::ResidencyVersion { current });
        }
        if !self.could_read(body) || ResidencyRules::check(&body.rules).is_err() || body.accepted.len() > ACCEPTED_MAX {
            return Err(Refusal::Malformed);
        }
        let rules = ResidencyRules {
            version: current.saturating_add(1),
            put_at: at,
            put_by: region.clone(),
            rules: body.rules.clone(),
            accepted: body.accepted.clone(),
        };
        for set in self.key_sets.values() {
            for (region, holder) in &set.holders {
                let subject = Subject::of(set);
                let rule = match &holder.status {
                    _ if self.binds_whole_keys() => self
                        .violated(&rules, &subject, region)
                        .into_iter()
                        .find(|it| !rules.excuse(&subject, region, it)),
                    HolderStatus::Creating(it) => rules.forbidding(&Subject { tags: &[&it.tags], ..subject }, region),
                    HolderStatus::Ready => rules.forbidding(&subject, region),
                };
                refuse(rule)?;
            }
        }
        // The former rules may have kept material from a holder.
        let waiting = self.key_sets.values().filter(|set| set.holders.values().any(|it| !it.unopened.is_empty()));
        let effects = waiting.map(|set| ControlEffect::Reconcile(set.key_id)).collect();
        Ok((vec![ControlChange::PutResidencyRules(Arc::new(rules))], effects))
    }

    /// Refuses the result of any command if it adds a violation, and ends the exceptions of the replicas that it removes.
    pub(super) fn within_rules(
        &self,
        body: &ControlBody,
        (mut changes, effects): (Vec<ControlChange>, Vec<ControlEffect>),
    ) -> Step {
        let Some(rules) = self.residency.as_ref().filter(|_| self.follows(Rule::ResidencyOfResults)) else {
            return Ok((changes, effects));
        };
        let mut changed = BTreeMap::new();
        for change in &changes {
            if let ControlChange::PutKeySet(new) = change {
                self.check_result(body, new)?;
                changed.insert(new.key_id, Some(new));
            } else if let ControlChange::DeleteKeySet(key_id) = change {
                changed.insert(*key_id, None);
            }
        }
        let has_ended = |ResidencyException { key_id, region, .. }: &ResidencyException| {
            let Some(new) = changed.get(key_id) else { return false };
            let had = self.key_sets.get(key_id).is_some_and(|old| old.is_held_by(region));
            let has = new.is_some_and(|new| new.is_held_by(region));
            // Earlier versions have kept the exceptions of deleted replicas. A new replica must not inherit one.
            had != has && (had || matches!(body, ControlBody::AddReplica(_)))
        };
        if !changed.is_empty() && rules.accepted.iter().any(has_ended) {
            let mut rules = ResidencyRules::clone(rules);
            rules.accepted.retain(|exception| !has_ended(exception));
            changes.push(ControlChange::PutResidencyRules(Arc::new(rules)));
        }
        Ok((changes, effects))
    }

    fn check_result(&self, body: &ControlBody, new: &KeySet) -> Result<(), Refusal> {
        let old = self.key_sets.get(&new.key_id);
        let returns = match body {
            // A Region reports tags that it has already. Refusing the report would only hide the violation.
            ControlBody::Recovery(RecoveryBody::KeepProperties { .. }) => return Ok(()),
            // The backup may have the only copy of the key, or of a version.
            ControlBody::RestoreKeySet(_) => return Ok(()),
            ControlBody::Recovery(RecoveryBody::RestoreMaterial(offer)) => {
                if old.is_some_and(|old| old.needs_backup_with(&offer.versions)) {
                    return Ok(());
                }
                true
            }
            _ => false,
        };
        let before = old.map_or_else(|| Placement::nowhere(&new.account, Some(&new.key_id)), |old| Placement::of(old));
        refuse(self.added_violation(&before, &Placement::of(new), returns).map(|(_, rule)| rule))
    }

    /// Refuses a new holder that a rule forbids. `tags` are those in the command.
    pub(super) fn check_residency(
        &self,
        account: &AccountId,
        key_id: &KeyId,
        tags: &[&BTreeMap<String, String>],
        region: &RegionName,
    ) -> Result<(), Refusal> {
        let subject = Subject { account, key_id: Some(key_id), tags };
        if self.binds_whole_keys() {
            return refuse(self.forbidding(&subject, region));
        }
        refuse(self.residency.as_ref().and_then(|rules| rules.forbidding(&subject, region)))
    }

    /// Refuses material or the primary role for a holder that a rule forbids.
    pub(super) fn check_holder(&self, set: &KeySet, region: &RegionName) -> Result<(), Refusal> {
        if self.binds_whole_keys() { self.check_residency(&set.account, &set.key_id, &[], region) } else { Ok(()) }
    }

    pub(super) fn binds_whole_keys(&self) -> bool {
        self.follows(Rule::ResidencyOfWholeKeys)
    }

    /// Returns the updated histories of the keys that the changes affect.
    pub(super) fn histories_after(
        &self,
        changes: &[ControlChange],
        mark: Mark,
        body: &ControlBody,
    ) -> Vec<ControlChange> {
        let cause = match body {
            _ if !self.follows(Rule::CausesInHistories) => Cause::Ordinary,
            ControlBody::Membership(_) => Cause::Removal,
            ControlBody::RestoreKeySet(_) => Cause::Restore,
            _ => Cause::Ordinary,
        };
        let concerned = changes.iter().filter_map(|change| match change {
            ControlChange::PutKeySet(set) => Some((set.key_id, Some(set.as_ref()))),
            ControlChange::DeleteKeySet(key_id) => Some((*key_id, None)),
            ControlChange::PutRegion(_)
            | ControlChange::PutResidencyRules(_)
            | ControlChange::PutCheckpoints(..)
            | ControlChange::PutAuditBreak(_)
            | ControlChange::PutOperators(_)
            | ControlChange::PutLeftRegions(..)
            | ControlChange::PutKeyHistory(_)
            | ControlChange::PutJournal(_)
            | ControlChange::DeleteJournal(_)
            | ControlChange::PutFormatLevel(_)
            | ControlChange::PutMember(_)
            | ControlChange::PutGroupEpoch(_)
            | ControlChange::PutDestroyedKey(_)
            | ControlChange::DeleteDestroyedKey(_)
            | ControlChange::Identity(_)
            | ControlChange::PutRecent { .. } => None,
        });
        let after = concerned.filter_map(|(key_id, new)| {
            let before = self.histories.get(&key_id).map(AsRef::as_ref);
            let old = self.key_sets.get(&key_id).map(AsRef::as_ref);
            let history = KeyHistory::after(before, old, new, mark, cause)?;
            let history = match (body, old, new) {
                (ControlBody::RestoreKeySet(named), _, Some(new)) => history.with_lacking(&named.0, new, mark),
                _ if !self.follows(Rule::WithdrawnImports) => history,
                (ControlBody::WithdrawImportedMaterial { material_id, .. }, _, Some(new)) => {
                    history.with_withdrawal(&new.primary, *material_id, mark)
                }
                (_, Some(old), _) => history.with_empty_removals(old, new, mark, cause),
                _ => history,
            };
            (before != Some(&history)).then_some(history)
        });
        after.map(|history| ControlChange::PutKeyHistory(Arc::new(history))).collect()
    }
}

fn refuse(rule: Option<&ResidencyRule>) -> Result<(), Refusal> {
    rule.map_or(Ok(()), |rule| Err(Refusal::ResidencyForbidden { rule: rule.name.clone() }))
}
