//! The model of residency: which commands the rules refuse, and which Region held which material when. It derives the
//! history from each kind of command, while the core derives it from the changes of the key set.

use super::Model;
use kms_core::control::{
    ControlBody, ControlCommand, HoldingEnd, PutResidencyRules, ResidencyException, ResidencyRule,
};
use kms_types::{AccountId, KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

type Tags = BTreeMap<String, String>;

/// A period in which a Region holds a material version.
#[derive(Clone, Debug)]
pub(crate) struct Holding {
    pub(crate) region: RegionName,
    pub(crate) material_id: KeyMaterialId,
    pub(crate) from: Timestamp,
    pub(crate) installed: Option<Timestamp>,
    pub(crate) ended: Option<(Timestamp, HoldingEnd)>,
}

impl Holding {
    fn begin(region: &RegionName, material_id: KeyMaterialId, from: Timestamp) -> Self {
        Self { region: region.clone(), material_id, from, installed: None, ended: None }
    }
}

/// The model's state of residency.
#[derive(Clone, Debug, Default)]
pub(super) struct Residency {
    version: u64,
    rules: Vec<ResidencyRule>,
    accepted: BTreeSet<ResidencyException>,
    accounts: BTreeMap<KeyId, AccountId>,
    /// The tags of each key in each of its Regions.
    tags: BTreeMap<KeyId, BTreeMap<RegionName, Tags>>,
    holdings: BTreeMap<KeyId, Vec<Holding>>,
    /// Activated material, with the excluded Regions.
    without: BTreeMap<KeyMaterialId, BTreeSet<RegionName>>,
}

impl Model {
    /// Returns the history of every material version of a key.
    pub(crate) fn holdings(&self, key_id: &KeyId) -> &[Holding] {
        self.residency.holdings.get(key_id).map_or(&[], Vec::as_slice)
    }

    /// Returns all keys that were ever created.
    pub fn keys_ever(&self) -> impl Iterator<Item = &KeyId> {
        self.residency.holdings.keys()
    }

    pub(super) fn allowed(
        &self,
        account: &AccountId,
        key_id: &KeyId,
        tags: &[&Tags],
        region: &RegionName,
    ) -> Option<()> {
        let Residency { rules, accepted, .. } = &self.residency;
        let all_tags = [tags, &self.residency.tags_of(key_id)].concat();
        allowed(rules, accepted, account, key_id, &all_tags, region).then_some(())
    }

    /// Accepts a new replica's tags unless they bring a rule to the key that one of its holders breaks. No exception covers that.
    pub(super) fn spares_holders(&self, key_id: &KeyId, tags: &Tags) -> Option<()> {
        let (account, before) = (self.account_of(key_id)?, self.residency.tags_of(key_id));
        let holders = &self.keys.get(key_id)?.holders;
        let is_new = |rule: &&ResidencyRule| {
            is_about(rule, &account, key_id, &[tags]) && !is_about(rule, &account, key_id, &before)
        };

        let mut new_rules = self.residency.rules.iter().filter(is_new);
        new_rules.all(|rule| holders.keys().all(|region| rule.allow.contains(region))).then_some(())
    }

    pub(super) fn account_of(&self, key_id: &KeyId) -> Option<AccountId> {
        self.residency.accounts.get(key_id).copied()
    }

    pub(super) fn follow_rules(&mut self, b: &PutResidencyRules) -> Option<()> {
        let names: BTreeSet<_> = b.rules.iter().map(|rule| &rule.name).collect();
        let well_formed = names.len() == b.rules.len() && b.rules.iter().all(|rule| !rule.allow.is_empty());
        (well_formed && b.expected_version == self.residency.version).then_some(())?;
        for (key_id, key) in &self.keys {
            for region in key.holders.keys() {
                let account = self.account_of(key_id)?;
                let tags = self.residency.tags_of(key_id);
                allowed(&b.rules, &b.accepted, &account, key_id, &tags, region).then_some(())?;
            }
        }
        self.residency.version += 1;
        self.residency.rules.clone_from(&b.rules);
        self.residency.accepted.clone_from(&b.accepted);
        Some(())
    }

    /// Records which Regions gain or lose material through an accepted command. `was_ready` is from before the command.
    pub(super) fn follow_holdings(&mut self, command: &ControlCommand, was_ready: bool, external: bool) {
        let (me, at) = (&command.region, command.at);
        let residency = &mut self.residency;
        match &command.body {
            ControlBody::CreateKeySet(b) => {
                residency.accounts.insert(b.key_id, b.account);
                residency.tags.entry(b.key_id).or_default().insert(me.clone(), b.initial.tags.clone());
                let holdings = residency.holdings.entry(b.key_id).or_default();
                holdings.extend(b.first.iter().map(|(id, _)| Holding::begin(me, *id, at)));
                residency.without.extend(b.first.iter().map(|(id, _)| (*id, BTreeSet::new())));
            }
            ControlBody::AddReplica(b) => {
                residency.tags.entry(b.key_id).or_default().insert(b.replica.clone(), b.initial.tags.clone());
                let holdings = residency.holdings.entry(b.key_id).or_default();
                holdings.extend(b.boxes.keys().map(|id| Holding::begin(&b.replica, *id, at)));
            }
            ControlBody::ReplicaReady { key_id, .. } => {
                let without = residency.without.clone();
                let received = |id: &KeyMaterialId| without.get(id).is_some_and(|regions| !regions.contains(me));
                let installed = |it: &&mut Holding| !was_ready && it.region == *me && received(&it.material_id);
                residency.open(key_id).filter(installed).for_each(|it| it.installed = it.installed.or(Some(at)));
            }
            ControlBody::RemoveReplica { key_id, .. } => {
                residency.tags.entry(*key_id).or_default().remove(me);
                residency.accepted.retain(|it| it.key_id != *key_id || it.region != *me);
                let mine = |it: &&mut Holding| it.region == *me;
                residency.open(key_id).filter(mine).for_each(|it| it.ended = Some((at, HoldingEnd::ReplicaRemoved)));
            }
            ControlBody::DeleteKeySet { key_id } => {
                residency.open(key_id).for_each(|it| it.ended = Some((at, HoldingEnd::KeyDeleted)));
            }
            ControlBody::StageMaterial(b) => {
                let holdings = residency.holdings.entry(b.key_id).or_default();
                holdings.extend(b.boxes.keys().map(|region| Holding::begin(region, b.material_id, at)));
            }
            ControlBody::ActivateMaterial(b) if !external => {
                residency.without.insert(b.material_id, b.without.clone());
                let asked = |it: &&mut Holding| it.material_id == b.material_id && !b.without.contains(&it.region);
                residency.open(&b.key_id).filter(asked).for_each(|it| it.installed = Some(at));
            }
            ControlBody::ReportImport(b) => {
                let mine = |it: &&mut Holding| it.region == *me && it.material_id == b.material_id;
                let known = residency.open(&b.key_id).any(|it| mine(&&mut *it));
                if b.present && !known {
                    let holdings = residency.holdings.entry(b.key_id).or_default();
                    holdings.push(Holding { installed: Some(at), ..Holding::begin(me, b.material_id, at) });
                } else if !b.present {
                    let ended = Some((at, HoldingEnd::ImportRemoved));
                    residency.open(&b.key_id).filter(mine).for_each(|it| it.ended = ended);
                }
            }
            ControlBody::WithdrawImportedMaterial { key_id, material_id, .. } => {
                let of_it = |it: &&mut Holding| it.material_id == *material_id;
                residency.open(key_id).filter(of_it).for_each(|it| it.ended = Some((at, HoldingEnd::Withdrawn)));

                // The primary Region has seen the material, also if no Region has reported it.
                let ended = Some((at, HoldingEnd::Withdrawn));
                let holdings = residency.holdings.entry(*key_id).or_default();
                if !holdings.iter().any(|it| it.material_id == *material_id && it.ended == ended) {
                    holdings.push(Holding { ended, ..Holding::begin(me, *material_id, at) });
                }
            }
            ControlBody::RegisterRegion(_)
            | ControlBody::ActivateMaterial(_)
            | ControlBody::SetRotation(_)
            | ControlBody::UpdatePrimary(_)
            | ControlBody::OfferImportedMaterial(_)
            | ControlBody::Identity(_)
            | ControlBody::SignCheckpoint(_)
            | ControlBody::CountersignCheckpoint(_)
            | ControlBody::DeclareAuditBreak(_)
            | ControlBody::RaiseFormat(_)
            | ControlBody::Membership(_)
            | ControlBody::RestoreKeySet(_)
            | ControlBody::MovePrimaries(_)
            | ControlBody::ReplicasReady(_)
            | ControlBody::Operators(_)
            | ControlBody::DisableEverywhere(_)
            | ControlBody::EndDisableOrder(..)
            | ControlBody::ReportDestroyed(_)
            | ControlBody::Recovery(_)
            | ControlBody::PutResidencyRules(_) => {}
        }
    }
}

impl Residency {
    fn tags_of(&self, key_id: &KeyId) -> Vec<&Tags> {
        self.tags.get(key_id).into_iter().flat_map(BTreeMap::values).collect()
    }

    fn open(&mut self, key_id: &KeyId) -> impl Iterator<Item = &mut Holding> {
        self.holdings.get_mut(key_id).into_iter().flatten().filter(|it| it.ended.is_none())
    }
}

fn allowed(
    rules: &[ResidencyRule],
    accepted: &BTreeSet<ResidencyException>,
    account: &AccountId,
    key_id: &KeyId,
    tags: &[&Tags],
    region: &RegionName,
) -> bool {
    if accepted.contains(&ResidencyException { key_id: *key_id, region: region.clone(), rule: None }) {
        return true;
    }
    rules.iter().all(|rule| !is_about(rule, account, key_id, tags) || rule.allow.contains(region))
}

fn is_about(rule: &ResidencyRule, account: &AccountId, key_id: &KeyId, tags: &[&Tags]) -> bool {
    let owner = rule.accounts.is_empty() || rule.accounts.contains(account);
    let named = rule.keys.is_empty() || rule.keys.contains(key_id);
    let tagged = match &rule.tag {
        None => true,
        Some((key, value)) => tags.iter().any(|tags| tags.get(key).is_some_and(|found| found == value)),
    };
    owner && named && tagged
}
