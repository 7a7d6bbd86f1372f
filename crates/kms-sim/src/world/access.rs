//! The second invariant: no key is more accessible than a client left it, unless a plan said so.
//!
//! A withdrawal that only a lost disk had cannot bind a Region. It is suspended then. All others must hold as soon as
//! the Region has compared its store with the control log.

use super::stored::Addition;
use super::{Disk, Excuse, World};
use kms_core::control::{HolderStatus, HoldingEnd};
use kms_core::regional::{KeyRecord, Lifecycle, RegionalBody};
use kms_types::{AliasName, GrantId, KeyId, KeyMaterialId, KeyState};

/// A change that makes a key less accessible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Withdrawal {
    /// The key was disabled, or its deletion was scheduled.
    Disabled,
    /// The key has the first of these policies, or one from a backup that a plan has warned of. Every policy is
    /// different, and any other one counts as more permissive.
    Policy(Vec<String>),
    /// A grant was revoked.
    Grant(GrantId),
    /// An alias was deleted, or names another key now.
    Alias(AliasName),
    /// Imported material was deleted.
    Import(KeyMaterialId),
    /// The key was destroyed in this Region.
    Destroyed,
}

/// An acknowledged withdrawal.
#[derive(Clone, Debug)]
pub(super) struct Withdrawn {
    what: Withdrawal,
    is_suspended: bool,
    /// The cluster that has acknowledged it.
    cluster: u64,
}

impl World {
    pub(super) fn withdraw(&mut self, at: usize, key_id: KeyId, what: Withdrawal) {
        self.allow(at, key_id, |it| {
            *it == what || matches!((it, &what), (Withdrawal::Policy(_), Withdrawal::Policy(_)))
        });
        let withdrawn = Withdrawn { what, is_suspended: false, cluster: self.cluster };
        self.ledger().withdrawals.entry((at, key_id)).or_default().push(withdrawn);
    }

    /// Records a withdrawal that a site has acknowledged. An older copy may acknowledge it for a replica that was deleted.
    /// That does not bind a later replica, which has its own policy.
    pub(super) fn withdraw_from_resource(&mut self, at: usize, key_id: KeyId, what: Withdrawal) {
        let is_held = self.latest.state.key_set(&key_id).is_some_and(|set| set.is_held_by(&self.sites[at].region));
        if !self.excuse(Excuse::AcknowledgedForFormerReplica, is_held && self.resource(at, &key_id).is_none()) {
            self.withdraw(at, key_id, what);
        } else if let Withdrawal::Policy(policies) = what {
            policies.iter().for_each(|policy| self.allow_policy(at, key_id, policy, None));
        }
    }

    /// Withdraws an alias from every key that it has ever named at a site, except its new target.
    pub(super) fn move_alias(&mut self, at: usize, name: &AliasName, target: Option<KeyId>) {
        for key_id in self.keys.clone() {
            if target == Some(key_id) {
                self.allow(at, key_id, |it| *it == Withdrawal::Alias(name.clone()));
            } else if self.ledger.added.contains(&(at, key_id, Addition::Alias(name.clone()))) {
                self.withdraw(at, key_id, Withdrawal::Alias(name.clone()));
            }
        }
    }

    /// Ends withdrawals, because a client or an operator has decided so.
    pub(super) fn allow(&mut self, at: usize, key_id: KeyId, ends: impl Fn(&Withdrawal) -> bool) {
        self.allow_except(at, key_id, None, ends);
    }

    /// Ends withdrawals, except those that the cluster `except` has acknowledged.
    pub(super) fn allow_except(
        &mut self,
        at: usize,
        key_id: KeyId,
        except: Option<u64>,
        ends: impl Fn(&Withdrawal) -> bool,
    ) {
        if let Some(all) = self.ledger().withdrawals.get_mut(&(at, key_id)) {
            all.retain(|it| !ends(&it.what) || except == Some(it.cluster));
        }
    }

    /// As in AWS, a key that begins to wait for an import is no longer disabled: the import enables it.
    pub(super) fn note_waiting_for_import(&mut self, at: usize, body: &RegionalBody) {
        let key_id = match body {
            RegionalBody::CancelDeletion(key_id)
            | RegionalBody::DeleteImportedMaterial { key_id, .. }
            | RegionalBody::ExpireMaterial { key_id, .. }
            | RegionalBody::SettleMaterial { key_id, .. } => *key_id,
            RegionalBody::ExpectMaterial(body) => body.key_id,
            RegionalBody::ResolveDates(dates, _) => dates.first().unwrap().key_id,
            _ => return,
        };
        let record = self.sites[at].disk.regional.key(&key_id);
        if record.is_some_and(|record| record.lifecycle == Lifecycle::Enabled && record.lacks_import()) {
            self.allow(at, key_id, |what| *what == Withdrawal::Disabled);
        }
    }

    /// Accepts a policy besides the last one, unless the cluster `except` has acknowledged that.
    pub(super) fn allow_policy(&mut self, at: usize, key_id: KeyId, policy: &str, except: Option<u64>) {
        let all = self.ledger().withdrawals.get_mut(&(at, key_id)).into_iter().flatten();
        for withdrawn in all.filter(|it| except != Some(it.cluster)) {
            if let Withdrawal::Policy(policies) = &mut withdrawn.what {
                policies.push(policy.to_owned());
            }
        }
    }

    /// Suspends the withdrawals that a site undoes without an operator, because the control log does not have them.
    /// `copy` is the older copy from which the site starts, if any.
    pub(super) fn suspend_unknown_withdrawals(&mut self, at: usize, copy: Option<&Disk>) {
        let mut withdrawals = self.ledger.withdrawals.clone();
        for ((_, key_id), all) in withdrawals.iter_mut().filter(|((site, _), _)| *site == at) {
            for withdrawn in all {
                withdrawn.is_suspended |= self.is_undone(at, key_id, &withdrawn.what, copy);
            }
        }
        self.ledger().withdrawals = withdrawals;
    }

    /// Suspends the removals of imported material that an older copy has yet to learn of, and that the control log has lost
    /// together with its majority.
    pub(super) fn suspend_unknown_removals(&mut self, at: usize) {
        let (mut withdrawals, disk) = (self.ledger.withdrawals.clone(), &self.sites[at].disk);
        for ((_, key_id), all) in withdrawals.iter_mut().filter(|((site, _), _)| *site == at && disk.is_copy) {
            for withdrawn in all.iter_mut().filter(|it| matches!(it.what, Withdrawal::Import(_))) {
                withdrawn.is_suspended |= self.is_undone(at, key_id, &withdrawn.what, Some(disk));
            }
        }
        self.ledger().withdrawals = withdrawals;
    }

    /// Ends the policies of replicas that their sites have never created, when the whole control log is lost. No folder
    /// has them.
    pub(super) fn forget_uncreated_replicas(&mut self) {
        for (at, key_id) in std::mem::take(&mut self.ledger().uncreated) {
            self.excuse(Excuse::UncreatedReplica, true);
            self.allow(at, key_id, |what| matches!(what, Withdrawal::Policy(_)));
        }
    }

    /// Makes the suspended withdrawals of a site binding again, after a restore from its backup folder.
    pub(super) fn resume_withdrawals(&mut self, at: usize) {
        let here = self.ledger().withdrawals.iter_mut().filter(|((site, _), _)| *site == at);
        // A restore destroys no key.
        here.flat_map(|(_, all)| all).for_each(|it| it.is_suspended &= it.what == Withdrawal::Destroyed);
        self.touched.extend(self.keys.iter().copied());
    }

    fn is_undone(&self, at: usize, key_id: &KeyId, what: &Withdrawal, copy: Option<&Disk>) -> bool {
        let (state, region) = (&self.latest.state, &self.sites[at].region);
        let is_in_copy = copy.is_some_and(|copy| copy.regional.key(key_id).is_some());
        let holder = state.key_set(key_id).and_then(|set| set.holders.get(region));
        match (what, holder) {
            (Withdrawal::Disabled, Some(holder)) => holder.kept.as_ref().is_none_or(|kept| kept.enabled),
            (Withdrawal::Policy(policies), Some(holder)) => match &holder.status {
                HolderStatus::Creating(initial) => !policies.contains(&initial.policy),
                HolderStatus::Ready => {
                    holder.kept.as_ref().is_none_or(|kept| !policies.contains(&kept.properties.policy))
                }
            },
            (Withdrawal::Destroyed, Some(_)) => true,
            (Withdrawal::Destroyed, None) => {
                state.history(key_id).is_none() && !state.destroyed_keys().any(|it| it.key_id == *key_id)
            }
            (Withdrawal::Import(material_id), Some(_)) if is_in_copy => {
                // A Region also reports its imports as removed after the loss of a disk.
                let lost_at = |state: &kms_core::control::ControlState| state.region(region)?.recovery.store_lost_at;
                let holdings = state.history(key_id).into_iter().flat_map(|history| &history.holdings);
                let last = holdings.rev().find(|it| it.region == *region && it.material_id == *material_id);
                let is_reported = last.and_then(|it| it.ended).is_some_and(|(_, end)| end == HoldingEnd::ImportRemoved);
                let then = copy.and_then(|copy| copy.view.state.key_set(key_id)?.material(material_id));
                let was_reported = then.is_some_and(|version| version.imported_by.contains(region));
                !(was_reported && is_reported && copy.is_some_and(|copy| lost_at(&copy.view.state) == lost_at(state)))
            }
            _ => is_in_copy,
        }
    }

    /// Checks that a key which a Region serves has every withdrawal that binds it.
    pub(super) fn check_access(&self, at: usize, record: &KeyRecord) -> Result<(), String> {
        let site = &self.sites[at];
        if record.state_at(self.latest_time(at)) != KeyState::Enabled {
            return Ok(());
        }
        let is_undone = |what: &Withdrawal| match what {
            Withdrawal::Disabled | Withdrawal::Destroyed => true,
            Withdrawal::Policy(policies) => policies.iter().all(|policy| **policy != *record.policy),
            Withdrawal::Grant(grant_id) => site.disk.regional.grant(&record.key_id, grant_id).is_some(),
            Withdrawal::Alias(name) => site.disk.regional.aliases_of(&record.key_id).any(|it| it == name),
            Withdrawal::Import(id) => {
                record.material(id).is_some_and(|it| it.is_present() && !it.is_pending() && it.expires_at().is_none())
            }
        };
        let is_excused = |withdrawn: &Withdrawn| {
            self.excuse(Excuse::NotReviewed, site.baseline.is_some())
                || self.excuse(Excuse::FormerReplica, self.resource(at, &record.key_id).is_none())
                || self.excuse(Excuse::WithdrawalOnLostDisk, withdrawn.is_suspended)
        };
        let mut all = self.ledger.withdrawals.get(&(at, record.key_id)).into_iter().flatten();
        match all.find(|it| is_undone(&it.what) && !is_excused(it)) {
            Some(undone) => Err(format!("access: the key is usable despite {:?}", undone.what)),
            None => Ok(()),
        }
    }
}
