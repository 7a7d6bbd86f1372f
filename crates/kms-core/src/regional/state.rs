//! The regional state, and how rows change it.

mod loader;

pub use loader::RegionalLoader;

use super::deadlines::Deadlines;
use super::grants::Grants;
use super::{
    AliasRecord, GrantPrincipal, GrantRecord, KeyRecord, KeyStamps, LastUse, Property, RegionalChange, Removal,
    ScheduledDestruction, Stamp,
};
use kms_types::{AccountId, AliasName, GrantId, KeyId, KeyMaterialId, Timestamp};
use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// All key resources, aliases and grants of one Region. Does not contain material.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionalState {
    keys: BTreeMap<KeyId, KeyRows>,
    aliases: BTreeMap<(AccountId, AliasName), Arc<AliasRecord>>,
    /// Alias names by target; derived from the aliases.
    aliases_by_key: BTreeMap<KeyId, BTreeSet<AliasName>>,
    grants: Grants,
    /// Whether a last use was loaded whose key does not exist.
    has_stray_use: bool,
    /// The stamps of the keys that have a row for them.
    stamps: BTreeMap<KeyId, Arc<KeyStamps>>,
    /// The stamp of older keys without such a row.
    unstamped_until: Option<Stamp>,
    /// Tombstones. A node keeps those of grants only in its store; see [`super::RegionalBody::needed_tombstones`].
    removals: BTreeMap<Removal, Stamp>,
    /// Destroyed single-Region keys that the control log does not have on record yet.
    unreported: BTreeSet<KeyId>,
    /// Dates that destroy nothing, because a change that the store lacks may have lifted them.
    held: BTreeSet<ScheduledDestruction>,
    /// Number of keys by account; derived from the keys.
    key_counts: BTreeMap<AccountId, usize>,
    /// Number of keys by key policy; derived from the keys.
    policies: BTreeMap<Arc<str>, usize>,
    /// Derived from the keys.
    deadlines: Deadlines,
}

/// The rows that nearly every key has. A map for each would store the key ID twice.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyRows {
    record: Arc<KeyRecord>,
    last_use: Option<Arc<LastUse>>,
}

impl RegionalState {
    /// Returns when the next imported material expires, or `None` if none does.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Timestamp> {
        self.deadlines.expiries.first().map(|(at, _, _)| *at)
    }

    /// Returns a key.
    #[must_use]
    pub fn key(&self, key_id: &KeyId) -> Option<&Arc<KeyRecord>> {
        self.keys.get(key_id).map(|rows| &rows.record)
    }

    /// Returns all keys by ID, starting after `after`.
    pub fn keys_after<'a>(&'a self, after: Option<&KeyId>) -> impl Iterator<Item = &'a Arc<KeyRecord>> + use<'a> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(*id));
        self.keys.range((from, Bound::Unbounded)).map(|(_, rows)| &rows.record)
    }

    /// Returns all keys by ID, each with its last use.
    pub fn keys_with_last_uses(&self) -> impl Iterator<Item = (&Arc<KeyRecord>, Option<&LastUse>)> {
        self.keys.values().map(|rows| (&rows.record, rows.last_use.as_deref()))
    }

    /// Returns the IDs of the multi-Region keys, without reading the others.
    pub fn multi_region_keys(&self) -> impl Iterator<Item = &KeyId> {
        // `mrk-` sorts after every hex digit.
        self.keys.range(KeyId::multi_region([0; 16])..).map(|(key_id, _)| key_id)
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the number of keys in an account, in constant time.
    #[must_use]
    pub fn key_count_of(&self, account: &AccountId) -> usize {
        self.key_counts.get(account).copied().unwrap_or_default()
    }

    /// Returns an alias.
    #[must_use]
    pub fn alias(&self, account: &AccountId, name: &AliasName) -> Option<&Arc<AliasRecord>> {
        self.aliases.get(&(*account, name.clone()))
    }

    /// Returns all aliases of an account by name, starting after `after`.
    pub fn aliases_after<'a>(
        &'a self,
        account: AccountId,
        after: Option<&AliasName>,
    ) -> impl Iterator<Item = &'a Arc<AliasRecord>> + use<'a> {
        use std::ops::Bound;
        let first = AliasName::parse("alias/-").ok().map(|least| (account, least));
        let from = match (after, first) {
            (Some(name), _) => Bound::Excluded((account, name.clone())),
            (None, Some(least)) => Bound::Included(least),
            (None, None) => Bound::Unbounded,
        };
        self.aliases.range((from, Bound::Unbounded)).map(|(_, alias)| alias).take_while(move |a| a.account == account)
    }

    /// Returns all aliases of all accounts.
    pub fn aliases(&self) -> impl Iterator<Item = &Arc<AliasRecord>> {
        self.aliases.values()
    }

    /// Returns the names of the aliases that point at a key.
    pub fn aliases_of(&self, key_id: &KeyId) -> impl Iterator<Item = &AliasName> {
        self.aliases_by_key.get(key_id).into_iter().flatten()
    }

    /// Returns how many aliases point at a key.
    #[must_use]
    pub fn alias_count_of(&self, key_id: &KeyId) -> usize {
        self.aliases_by_key.get(key_id).map_or(0, BTreeSet::len)
    }

    /// Returns a grant.
    #[must_use]
    pub fn grant(&self, key_id: &KeyId, grant_id: &GrantId) -> Option<&Arc<GrantRecord>> {
        self.grants.get(key_id, grant_id)
    }

    /// Returns all grants on a key by ID, from the one after `after`.
    pub fn grants_of(&self, key_id: &KeyId, after: Option<GrantId>) -> impl Iterator<Item = &Arc<GrantRecord>> {
        self.grants.of_key(key_id, after)
    }

    /// Returns how many grants there are on a key.
    #[must_use]
    pub fn grant_count_of(&self, key_id: &KeyId) -> usize {
        self.grants.count_of(key_id)
    }

    /// Returns the grants on a key for one grantee, by ID, from the one after `after`.
    pub fn grants_of_grantee(
        &self,
        key_id: &KeyId,
        grantee: &GrantPrincipal,
        after: Option<GrantId>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> {
        self.grants.of_grantee(key_id, grantee, after)
    }

    /// Returns the grants on all keys that a principal may retire, by key and ID, from the one after `after`.
    pub fn grants_retirable_by(
        &self,
        principal: &GrantPrincipal,
        after: Option<(KeyId, GrantId)>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> {
        self.grants.retirable_by(principal, after)
    }

    /// Returns the grant with the same name and parameters as another one, if that has a name.
    pub(crate) fn grant_like(&self, other: &GrantRecord) -> Option<&Arc<GrantRecord>> {
        self.grants.same_as(other)
    }

    /// Returns when a key was last used.
    #[must_use]
    pub fn last_use(&self, key_id: &KeyId) -> Option<&LastUse> {
        self.keys.get(key_id)?.last_use.as_deref()
    }

    /// Returns the grants on all keys.
    pub fn grants(&self) -> impl Iterator<Item = &Arc<GrantRecord>> {
        self.grants.iter()
    }

    /// Returns the stamps of a key resource.
    #[must_use]
    pub fn stamps(&self, record: &KeyRecord) -> Cow<'_, KeyStamps> {
        let since = Stamp::at(record.created_at).max(self.unstamped_until.unwrap_or_default());
        self.stamps.get(&record.key_id).map_or(Cow::Owned(KeyStamps::since(since)), |own| Cow::Borrowed(own))
    }

    /// Returns the stamp of what a version without stamps has written, if one has written this store.
    pub(crate) const fn unstamped_until(&self) -> Option<Stamp> {
        self.unstamped_until
    }

    /// Returns whether the stamps of a key have a row.
    pub(super) fn has_own_stamps(&self, key_id: &KeyId) -> bool {
        self.stamps.contains_key(key_id)
    }

    /// Returns the stamp of a tombstone.
    #[must_use]
    pub fn removal(&self, removal: &Removal) -> Option<Stamp> {
        self.removals.get(removal).copied()
    }

    /// Returns the stamp of a property's tombstone that has left the stamps of its key.
    pub(crate) fn tombstone_of(&self, key_id: KeyId, property: &Property) -> Option<Stamp> {
        self.removal(&Removal::of(key_id, property)?)
    }

    /// Forgets the tombstones of grants, which the store has by now. Callers can create any number of them.
    pub fn forget_revoked_grants(&mut self) {
        let grant = |key_id, byte| Removal::Grant(key_id, GrantId::from_bytes([byte; 32]));
        let all = grant(KeyId::from_uuid([0; 16]), 0)..=grant(KeyId::multi_region([u8::MAX; 16]), u8::MAX);
        self.removals.extract_if(all, |_, _| true).for_each(drop);
    }

    /// Returns all tombstones that this state has.
    pub fn removals(&self) -> impl Iterator<Item = (&Removal, Stamp)> {
        self.removals.iter().map(|(removal, stamp)| (removal, *stamp))
    }

    /// Returns the tombstones from before a time that may be dropped.
    pub fn tombstones_before(&self, time: Timestamp) -> impl Iterator<Item = (&Removal, Stamp)> {
        self.removals().filter(move |(removal, stamp)| match removal {
            Removal::Tombstones => false,
            Removal::Key(key_id) if self.is_unreported(key_id) => false,
            _ => stamp.time() < time,
        })
    }

    /// Returns the destroyed single-Region keys that the control log does not have on record yet.
    pub fn unreported(&self) -> impl ExactSizeIterator<Item = &KeyId> {
        self.unreported.iter()
    }

    /// Returns whether a destroyed key is not on record in the control log yet.
    pub(crate) fn is_unreported(&self, key_id: &KeyId) -> bool {
        self.unreported.contains(key_id)
    }

    /// Returns every scheduled deletion and every expiry, without reading single-Region keys that have none.
    #[must_use]
    pub fn dates(&self) -> BTreeSet<ScheduledDestruction> {
        let deleted = self.deadlines.deletions.iter().map(|(_, key_id)| key_id);
        let expiring = self.deadlines.expiries.iter().map(|(_, key_id, _)| key_id);
        let keys = deleted.chain(expiring).chain(self.multi_region_keys());
        keys.filter_map(|key_id| self.key(key_id)).flat_map(|record| record.dates()).collect()
    }

    /// Returns the number of keys whose deletion is scheduled or has begun.
    #[must_use]
    pub fn pending_deletion_count(&self) -> usize {
        let Deadlines { deletions, set_deletions, awaiting_replicas, .. } = &self.deadlines;
        deletions.len().saturating_add(set_deletions.len()).saturating_add(awaiting_replicas.len())
    }

    /// Returns the date and the key of the earliest deletion that has not begun and is not held.
    #[must_use]
    pub fn next_deletion(&self) -> Option<(Timestamp, KeyId)> {
        let is_ahead = |(at, key_id): &&(Timestamp, KeyId)| {
            let date = ScheduledDestruction { key_id: *key_id, material_id: None, at: Some(*at) };
            !self.is_held(&date) && self.has_date(&date)
        };
        let lists = [&self.deadlines.deletions, &self.deadlines.set_deletions];
        lists.into_iter().filter_map(|list| list.iter().find(is_ahead)).min().copied()
    }

    /// Returns the held dates by key, starting after `after`.
    pub fn held_dates(&self, after: Option<ScheduledDestruction>) -> impl Iterator<Item = &ScheduledDestruction> {
        use std::ops::Bound;
        let held = self.held.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        // Earlier versions change dates without ending their holds.
        held.filter(|date| self.has_date(date))
    }

    /// Returns the held expiries by key. It does not look up the keys of held deletions, of which there can be many.
    pub(crate) fn held_expiries(&self) -> impl Iterator<Item = &ScheduledDestruction> {
        self.held.iter().filter(|date| date.material_id.is_some() && self.has_date(date))
    }

    /// Returns whether a date is held.
    #[must_use]
    pub fn is_held(&self, date: &ScheduledDestruction) -> bool {
        self.held.contains(date)
    }

    /// Returns whether the scheduled deletion of a key is held.
    #[must_use]
    pub fn is_deletion_held(&self, record: &KeyRecord) -> bool {
        record.deletion().is_some_and(|date| self.is_held(&date))
    }

    /// Returns whether a key has this date.
    pub(crate) fn has_date(&self, date: &ScheduledDestruction) -> bool {
        self.key(&date.key_id).is_some_and(|record| record.dates().any(|own| own == *date))
    }

    /// Returns the held dates of one key.
    pub(super) fn holds_of(&self, key_id: &KeyId) -> impl Iterator<Item = &ScheduledDestruction> {
        let first = ScheduledDestruction { key_id: *key_id, material_id: None, at: None };
        self.held.range(first..).take_while(move |date| date.key_id == first.key_id)
    }

    /// Returns the keys with material that has expired at one of two times, but not at the other.
    pub fn expiring_between(&self, one: Timestamp, other: Timestamp) -> impl Iterator<Item = KeyId> {
        let until = self.deadlines.expiries.iter().take_while(move |(at, _, _)| *at <= one.max(other));
        until.filter(move |(at, _, _)| *at > one.min(other)).map(|(_, key_id, _)| *key_id)
    }

    /// Returns single-Region keys whose waiting period is over and not held, earliest first.
    pub fn deletions_due(&self, now: Timestamp) -> impl Iterator<Item = &Arc<KeyRecord>> {
        self.passed(&self.deadlines.deletions, now).filter(|record| !self.is_deletion_held(record))
    }

    /// Returns multi-Region keys whose waiting period is over and not held, earliest first.
    pub fn set_deletions_due(&self, now: Timestamp) -> impl Iterator<Item = &Arc<KeyRecord>> {
        self.passed(&self.deadlines.set_deletions, now).filter(|record| !self.is_deletion_held(record))
    }

    /// Returns Enabled single-Region keys whose automatic rotation is due, earliest first.
    pub fn rotations_due(&self, now: Timestamp) -> impl Iterator<Item = &Arc<KeyRecord>> {
        self.passed(&self.deadlines.rotations, now)
    }

    /// Returns expired imported material of keys in every state, earliest first. Skips held dates.
    pub fn expiries_due(&self, now: Timestamp) -> impl Iterator<Item = (KeyId, KeyMaterialId)> {
        let passed = self.deadlines.expiries.iter().take_while(move |(due, _, _)| *due <= now);
        let passed = passed.filter(|&&(at, key_id, material_id)| {
            !self.is_held(&ScheduledDestruction { key_id, material_id: Some(material_id), at: Some(at) })
        });
        passed.map(|(_, key_id, material_id)| (*key_id, *material_id))
    }

    /// Returns a key policy, which is the text of another key if that has an equal one. Most keys of an account have the
    /// same policy, and it is longer than all their other properties.
    pub(super) fn shared_policy(&self, text: &str) -> Arc<str> {
        self.policies.get_key_value(text).map_or_else(|| text.into(), |(known, _)| Arc::clone(known))
    }

    /// Applies one changed row.
    pub fn absorb(&mut self, change: &RegionalChange) {
        match change {
            RegionalChange::PutKey(record) => {
                match self.keys.entry(record.key_id) {
                    Entry::Vacant(place) => {
                        place.insert(KeyRows { record: Arc::clone(record), last_use: None });
                    }
                    Entry::Occupied(mut rows) => {
                        let old = std::mem::replace(&mut rows.get_mut().record, Arc::clone(record));
                        self.unindex(&old);
                    }
                }
                self.index(record);
            }
            RegionalChange::DeleteKey(key_id) => {
                if let Some(old) = self.keys.remove(key_id) {
                    self.unindex(&old.record);
                }
            }
            RegionalChange::PutAlias(alias) => {
                self.forget_alias_target(&alias.account, &alias.name);
                self.aliases_by_key.entry(alias.target).or_default().insert(alias.name.clone());
                self.aliases.insert((alias.account, alias.name.clone()), Arc::clone(alias));
            }
            RegionalChange::DeleteAlias(account, name) => {
                self.forget_alias_target(account, name);
                self.aliases.remove(&(*account, name.clone()));
            }
            RegionalChange::PutGrant(grant) => self.grants.insert(grant),
            RegionalChange::DeleteGrant(key_id, grant_id) => self.grants.remove(key_id, grant_id),
            RegionalChange::PutLastUse(key_id, last_use) => match self.keys.get_mut(key_id) {
                Some(rows) => rows.last_use = Some(Arc::clone(last_use)),
                None => self.has_stray_use = true,
            },
            RegionalChange::DeleteLastUse(key_id) => {
                if let Some(rows) = self.keys.get_mut(key_id) {
                    rows.last_use = None;
                }
            }
            RegionalChange::PutStamps(key_id, stamps) => drop(self.stamps.insert(*key_id, Arc::clone(stamps))),
            RegionalChange::DeleteStamps(key_id) => drop(self.stamps.remove(key_id)),
            RegionalChange::PutRemoval(removal, stamp) => drop(self.removals.insert(removal.clone(), *stamp)),
            RegionalChange::DeleteRemoval(removal) => drop(self.removals.remove(removal)),
            RegionalChange::PutUnstampedUntil(stamp) => self.unstamped_until = Some(*stamp),
            RegionalChange::PutUnreported(key_id) => {
                self.unreported.insert(*key_id);
            }
            RegionalChange::DeleteUnreported(key_id) => {
                self.unreported.remove(key_id);
            }
            RegionalChange::PutSuspension(date) => {
                self.held.insert(*date);
            }
            RegionalChange::DeleteSuspension(date) => {
                self.held.remove(date);
            }
            RegionalChange::PutMaterial(..) | RegionalChange::DeleteMaterial(..) => {}
        }
    }

    /// Returns every row of the state except wrapped material, which only the store has.
    pub fn rows(&self) -> impl Iterator<Item = RegionalChange> {
        let keys = self.keys_after(None).map(|k| RegionalChange::PutKey(Arc::clone(k)));
        let aliases = self.aliases.values().map(|a| RegionalChange::PutAlias(Arc::clone(a)));
        let grants = self.grants.iter().map(|g| RegionalChange::PutGrant(Arc::clone(g)));
        let uses =
            self.keys.iter().filter_map(|(id, rows)| Some(RegionalChange::PutLastUse(*id, rows.last_use.clone()?)));
        let stamps = self.stamps.iter().map(|(key_id, own)| RegionalChange::PutStamps(*key_id, Arc::clone(own)));
        let removals = self.removals().map(|(removal, stamp)| RegionalChange::PutRemoval(removal.clone(), stamp));
        let stamps = stamps.chain(removals).chain(self.unstamped_until.map(RegionalChange::PutUnstampedUntil));
        let unreported = self.unreported.iter().map(|key_id| RegionalChange::PutUnreported(*key_id));
        let held = self.held.iter().map(|date| RegionalChange::PutSuspension(*date));
        keys.chain(aliases).chain(grants).chain(uses).chain(unreported).chain(held).chain(stamps)
    }

    /// Checks every key, and that aliases, grants and last uses belong to keys.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        self.keys_after(None).try_for_each(|record| record.check_invariants())?;
        let target_is_there = |a: &Arc<AliasRecord>| self.key(&a.target).is_some_and(|k| k.account == a.account);
        if !self.aliases.values().all(target_is_there) {
            return Err("the target of an alias is not a key of its account");
        }
        let key_is_there = |g: &Arc<GrantRecord>| self.key(&g.key_id).is_some_and(|k| k.account == g.account);
        if !self.grants.iter().all(key_is_there) {
            return Err("the key of a grant is not in its account");
        }
        if self.has_stray_use {
            return Err("a last use has no key");
        }
        Ok(())
    }

    fn passed<'a>(
        &'a self,
        deadlines: &'a BTreeSet<(Timestamp, KeyId)>,
        now: Timestamp,
    ) -> impl Iterator<Item = &'a Arc<KeyRecord>> {
        deadlines.iter().take_while(move |(due, _)| *due <= now).filter_map(|(_, key_id)| self.key(key_id))
    }

    /// Adds a record to everything that is derived from the keys.
    fn index(&mut self, record: &KeyRecord) {
        self.deadlines.insert(record);
        let of_account = self.key_counts.entry(record.account).or_default();
        *of_account = of_account.saturating_add(1);
        let with_policy = self.policies.entry(Arc::clone(&record.policy)).or_default();
        *with_policy = with_policy.saturating_add(1);
    }

    /// Removes a former record from everything that is derived from the keys.
    fn unindex(&mut self, old: &KeyRecord) {
        self.deadlines.remove(old);
        subtract(&mut self.key_counts, &old.account);
        subtract(&mut self.policies, &old.policy);
    }

    fn forget_alias_target(&mut self, account: &AccountId, name: &AliasName) {
        let Some(old) = self.aliases.get(&(*account, name.clone())) else { return };
        if let Some(names) = self.aliases_by_key.get_mut(&old.target) {
            names.remove(name);
            if names.is_empty() {
                self.aliases_by_key.remove(&old.target);
            }
        }
    }
}

/// Counts one key less, and removes a count of zero.
fn subtract<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count = count.saturating_sub(1);
        if *count == 0 {
            counts.remove(key);
        }
    }
}
