//! The published state of this Region: the keys and aliases that requests see.
//!
//! Cryptographic requests read two concurrent maps without a lock. The full, ordered states are behind a lock that only
//! writers, listings and schedulers take. Only rows that are on stable storage change them.

use crate::compiled_policies::CompiledPolicies;
use crate::entry::{Live, Local};
use crate::key_places::KeyPlaces;
use crate::names::FileNames;
use crate::{Identity, KeyEntry, KmsError};
use kms_core::control::{ControlChange, ControlState};
use kms_core::disable::{DisableOrder, Orders};
use kms_core::recovery::behind::Knowledge;
use kms_core::regional::{KeyRecord, LastUse, RegionalChange, RegionalState};
use kms_types::{AccountId, AliasName, KeyId, Partition, RegionName, Timestamp};
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The published state of one Region.
#[derive(Debug)]
pub struct PublishedState {
    local: Arc<Local>,
    entries: papaya::HashMap<KeyId, Arc<KeyEntry>>,
    aliases: papaya::HashMap<(AccountId, AliasName), KeyId>,
    /// Keys with an unsaved use.
    unsaved_uses: papaya::HashMap<KeyId, ()>,
    /// Keys that this Region does not install because a residency rule forbids them here, with the rule's name.
    refused_residency: papaya::HashMap<KeyId, String>,
    /// Keys that the reconciler has found set aside, until [`Self::take_set_aside`].
    set_aside: parking_lot::Mutex<BTreeSet<KeyId>>,
    key_places: KeyPlaces,
    /// Names of the principals of the principals file.
    file_names: FileNames,
    may_be_behind: AtomicBool,
    has_diverged: AtomicBool,
    is_stale: AtomicBool,
    is_folder_unread: AtomicBool,
    awaits_changes: AtomicBool,
    /// [`ControlState::awaits_restore`] for this Region.
    awaits_restore: AtomicBool,
    /// Whether a key has lost a date since [`Self::take_lifted_date`].
    lifted_date: AtomicBool,
    /// [`Self::uses_lost_before`], in milliseconds.
    uses_lost_before_ms: AtomicU64,
    states: RwLock<States>,
}

#[derive(Debug, Default)]
struct States {
    regional: RegionalState,
    control: ControlState,
    policies: CompiledPolicies,
    /// The entries refuse material that has expired by this time.
    time: Timestamp,
    /// Counts changes of keys, aliases and residency rules.
    revision: u64,
}

impl States {
    fn has_disable_order(&self, key_id: &KeyId) -> bool {
        let Some(record) = self.regional.key(key_id) else { return false };
        let set = self.control.key_set(key_id).map(AsRef::as_ref);
        Orders::of(&self.regional, record, set).latest != DisableOrder::NONE
    }
}

impl PublishedState {
    /// Creates an empty state.
    #[must_use]
    pub fn new(partition: Partition, region: RegionName) -> Self {
        Self {
            local: Arc::new(Local::new(partition, region)),
            entries: papaya::HashMap::new(),
            aliases: papaya::HashMap::new(),
            unsaved_uses: papaya::HashMap::new(),
            refused_residency: papaya::HashMap::new(),
            set_aside: Default::default(),
            key_places: KeyPlaces::default(),
            file_names: FileNames::default(),
            may_be_behind: AtomicBool::new(false),
            has_diverged: AtomicBool::new(false),
            is_stale: AtomicBool::new(false),
            is_folder_unread: AtomicBool::new(false),
            awaits_changes: AtomicBool::new(false),
            awaits_restore: AtomicBool::new(false),
            lifted_date: AtomicBool::new(false),
            uses_lost_before_ms: AtomicU64::new(0),
            states: RwLock::new(States::default()),
        }
    }

    /// Returns the Region.
    #[must_use]
    pub fn region(&self) -> &RegionName {
        &self.local.region
    }

    pub(crate) const fn key_places(&self) -> &KeyPlaces {
        &self.key_places
    }

    /// Returns a key of this Region. Takes no lock.
    #[must_use]
    pub fn key(&self, key_id: &KeyId) -> Option<Arc<KeyEntry>> {
        self.entries.pin().get(key_id).cloned()
    }

    /// Returns the target of an alias. Takes no lock.
    #[must_use]
    pub fn alias_target(&self, account: AccountId, name: AliasName) -> Option<KeyId> {
        self.aliases.pin().get(&(account, name)).copied()
    }

    /// Reads both states under one lock: for listings, schedulers and operators, not for cryptographic requests.
    pub fn read<T>(&self, read: impl FnOnce(&RegionalState, &ControlState) -> T) -> T {
        let states = self.states.read();
        read(&states.regional, &states.control)
    }

    /// Returns a number that rises with every change of a key, an alias or the residency rules, but not with uses.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.states.read().revision
    }

    /// Returns when the store was last found to be a copy, which may lack earlier uses of keys. Zero if it never was.
    #[must_use]
    pub fn uses_lost_before(&self) -> Timestamp {
        Timestamp::from_millis(self.uses_lost_before_ms.load(Ordering::Acquire))
    }

    /// Moves [`Self::uses_lost_before`] forward.
    pub fn distrust_uses_before(&self, time: Timestamp) {
        self.uses_lost_before_ms.fetch_max(time.millis(), Ordering::AcqRel);
    }

    /// Returns whether this Region has yet to compare its store with the control log.
    #[must_use]
    pub fn may_be_behind(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// Returns [`Self::may_be_behind`] for the pure functions. Call it before reading the states, which are then at
    /// least as new.
    pub(crate) fn knowledge(&self) -> Knowledge {
        if self.may_be_behind() { Knowledge::MayBeBehind } else { Knowledge::Current }
    }

    /// Sets whether this Region may be behind.
    pub fn set_knowledge(&self, knowledge: Knowledge) {
        self.may_be_behind.store(knowledge == Knowledge::MayBeBehind, Ordering::Release);
    }

    /// Sets whether the control state has changes that the leader lacks. No request is authorised then.
    pub fn set_diverged(&self, has_diverged: bool) {
        self.has_diverged.store(has_diverged, Ordering::Release);
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::Acquire)
    }

    /// Sets whether the store is [stale](kms_core::recovery::stale). No use of a key is authorised then.
    pub fn set_stale(&self, is_stale: bool) {
        self.is_stale.store(is_stale, Ordering::Release);
    }

    /// Returns whether the store is stale.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Ordering::Acquire)
    }

    /// Sets what this Region knows of its backup folder. While that `is_unread`, it may have a change that lifts a date,
    /// so time destroys nothing. While the Region `awaits_changes` from it, it does not say that anything is missing.
    pub fn set_folder(&self, is_unread: bool, awaits_changes: bool) {
        self.is_folder_unread.store(is_unread, Ordering::Release);
        self.awaits_changes.store(awaits_changes, Ordering::Release);
    }

    pub(crate) fn is_folder_unread(&self) -> bool {
        self.is_folder_unread.load(Ordering::Acquire)
    }

    /// Returns whether this Region waits for changes from its backup folder, or for its part of a lost cluster.
    #[must_use]
    pub fn awaits_changes(&self) -> bool {
        self.awaits_changes.load(Ordering::Acquire) || self.awaits_restore.load(Ordering::Acquire)
    }

    /// Refuses to answer for something that is missing here while it may still return from the backup folder. A client
    /// such as Terraform would create it again.
    pub(crate) fn check_complete(&self) -> Result<(), KmsError> {
        if self.is_stale() {
            return Err(KmsError::StaleStore);
        }
        if self.awaits_changes() { Err(KmsError::Restoring) } else { Ok(()) }
    }

    /// Returns whether a deletion was cancelled or an expiry was changed since the last call.
    pub fn take_lifted_date(&self) -> bool {
        self.lifted_date.swap(false, Ordering::AcqRel)
    }

    /// Makes keys unusable whose material has expired, whether or not it may be destroyed yet.
    pub(crate) fn withhold_expired(&self, now: Timestamp) {
        let states = self.states.read();
        let is_due = states.regional.expiring_between(states.time, now).next().is_some();
        drop(states);
        if is_due {
            self.advance_time(now);
        }
    }

    /// Sets the time at which entries refuse expired material, also those that a merge publishes from now on.
    pub(crate) fn advance_time(&self, now: Timestamp) {
        let mut states = self.states.write();
        let keys: Vec<_> = states.regional.expiring_between(states.time, now).collect();
        states.time = now;
        keys.iter().for_each(|key_id| self.publish(&mut states, key_id));
    }

    /// Publishes the regional state that a node has loaded at its start, before any other regional row.
    pub fn load_regional(&self, regional: &RegionalState) {
        let mut states = self.states.write();
        states.regional = regional.clone();
        self.entries.pin().reserve(regional.key_count());
        for (record, last_use) in regional.keys_with_last_uses() {
            let live = Self::live(regional, &record.key_id, last_use);
            self.replace(&mut states, Arc::clone(record), None, live);
        }
        for alias in regional.aliases() {
            self.aliases.pin().insert((alias.account, alias.name.clone()), alias.target);
        }
    }

    /// Publishes regional rows.
    pub fn absorb_regional(&self, changes: &[RegionalChange]) {
        let mut states = self.states.write();
        // The state of these keys depends on two rows, so requests must not see one without the other.
        let mut with_order = BTreeSet::new();
        for change in changes {
            if let RegionalChange::PutKey(new) = change
                && let Some(old) = states.regional.key(&new.key_id)
                && old.dates().any(|date| !new.dates().any(|kept| kept == date))
            {
                self.lifted_date.store(true, Ordering::Release);
            }
            states.regional.absorb(change);
            match change {
                RegionalChange::PutKey(record) if states.has_disable_order(&record.key_id) => {
                    with_order.insert(record.key_id);
                }
                RegionalChange::PutStamps(key_id, _) if states.has_disable_order(key_id) => {
                    with_order.insert(*key_id);
                }
                RegionalChange::PutKey(record) => self.publish(&mut states, &record.key_id),
                RegionalChange::DeleteKey(key_id) => self.publish(&mut states, key_id),
                RegionalChange::PutAlias(alias) => {
                    let before = self
                        .aliases
                        .pin()
                        .insert((alias.account, alias.name.clone()), alias.target)
                        .copied()
                        .filter(|before| *before != alias.target);
                    before.iter().chain([&alias.target]).for_each(|key_id| self.publish(&mut states, key_id));
                }
                RegionalChange::DeleteAlias(account, name) => {
                    let before = self.aliases.pin().remove(&(*account, name.clone())).copied();
                    before.iter().for_each(|key_id| self.publish(&mut states, key_id));
                }
                // Material is not published, and a last use is deleted only together with its key.
                RegionalChange::PutMaterial(..)
                | RegionalChange::DeleteMaterial(..)
                | RegionalChange::DeleteLastUse(_)
                | RegionalChange::PutStamps(..)
                | RegionalChange::DeleteStamps(_)
                | RegionalChange::PutRemoval(..)
                | RegionalChange::DeleteRemoval(_)
                | RegionalChange::PutUnstampedUntil(_)
                | RegionalChange::PutSuspension(_)
                | RegionalChange::DeleteSuspension(_)
                | RegionalChange::PutUnreported(_)
                | RegionalChange::DeleteUnreported(_) => {}
                RegionalChange::PutGrant(grant) => self.with_live(&grant.key_id, |live| live.grants.insert(grant)),
                RegionalChange::DeleteGrant(key_id, grant_id) => {
                    self.with_live(key_id, |live| live.grants.remove(grant_id));
                }
                RegionalChange::PutLastUse(key_id, last_use) => {
                    self.with_live(key_id, |live| live.last_use.restore(last_use));
                }
            }
        }

        for key_id in &with_order {
            self.publish(&mut states, key_id);
        }
        states.regional.forget_revoked_grants();
    }

    /// Publishes control rows.
    pub fn absorb_control(&self, changes: &[ControlChange]) {
        let mut states = self.states.write();
        for change in changes {
            states.control.absorb(change);
            match change {
                ControlChange::PutKeySet(set) => self.publish(&mut states, &set.key_id),
                ControlChange::DeleteKeySet(key_id) => self.publish(&mut states, key_id),
                ControlChange::PutRegion(_) => {
                    states.revision += 1;
                    self.awaits_restore.store(states.control.awaits_restore(self.region()), Ordering::Release);
                }
                ControlChange::PutResidencyRules(_) => states.revision += 1,
                ControlChange::PutRecent { .. }
                | ControlChange::PutOperators(_)
                | ControlChange::PutLeftRegions(..)
                | ControlChange::PutKeyHistory(_)
                | ControlChange::PutJournal(_)
                | ControlChange::DeleteJournal(_)
                | ControlChange::PutAuditBreak(_)
                | ControlChange::PutFormatLevel(_)
                | ControlChange::PutMember(_)
                | ControlChange::PutGroupEpoch(_)
                | ControlChange::PutDestroyedKey(_)
                | ControlChange::DeleteDestroyedKey(_)
                | ControlChange::PutCheckpoints(..)
                | ControlChange::Identity(_) => {}
            }
        }
    }

    /// Publishes a whole control state, as after the installation of a snapshot.
    pub fn replace_control(&self, control: ControlState) {
        let mut states = self.states.write();
        let mut touched: Vec<KeyId> = states.control.key_sets().map(|s| s.key_id).collect();
        touched.extend(control.key_sets().map(|s| s.key_id));
        self.awaits_restore.store(control.awaits_restore(self.region()), Ordering::Release);
        states.control = control;
        for key_id in touched {
            self.publish(&mut states, &key_id);
        }
    }

    /// Replaces the principals of the principals file. Names in policies and grants can mean them.
    pub fn set_file_principals<'a>(&self, principals: impl IntoIterator<Item = &'a Identity>) {
        self.file_names.replace(principals);
    }

    pub(crate) const fn file_names(&self) -> &FileNames {
        &self.file_names
    }

    /// Returns the keys that this Region does not install, with the residency rule that forbids them here.
    #[must_use]
    pub fn refused_residency(&self) -> Vec<(KeyId, String)> {
        self.refused_residency.pin().iter().map(|(key_id, rule)| (*key_id, rule.clone())).collect()
    }

    /// Records the residency rule that forbids a key in this Region, or that none does.
    pub(crate) fn note_refused_residency(&self, key_id: KeyId, rule: Option<&str>) {
        let refused = self.refused_residency.pin();
        match rule {
            Some(rule) if refused.insert(key_id, rule.to_owned()).is_none() => {
                tracing::error!(%key_id, rule, "a residency rule forbids this key here: its material is not opened");
            }
            Some(_) => {}
            None => drop(refused.remove(&key_id)),
        }
    }

    pub(crate) fn note_set_aside(&self, key_id: KeyId) {
        self.set_aside.lock().insert(key_id);
    }

    /// Returns the keys that were found set aside since the last call.
    #[must_use]
    pub fn take_set_aside(&self) -> BTreeSet<KeyId> {
        std::mem::take(&mut self.set_aside.lock())
    }

    /// Records that a key has an unsaved use. Takes no lock.
    pub(crate) fn add_unsaved_use(&self, key_id: KeyId) {
        self.unsaved_uses.pin().insert(key_id, ());
    }

    /// Returns the keys with an unsaved use, at most those used in the few seconds between two savings. They are
    /// in the order of their rows, so that a saving reads each page of the store once.
    pub(crate) fn unsaved_uses(&self) -> Vec<KeyId> {
        let mut keys: Vec<KeyId> = self.unsaved_uses.pin().keys().copied().collect();
        keys.sort_unstable();
        keys
    }

    /// Removes a key from those with an unsaved use. Must come before the use is read, so that a later use adds it again.
    pub(crate) fn remove_unsaved_use(&self, key_id: &KeyId) {
        self.unsaved_uses.pin().remove(key_id);
    }

    fn with_live(&self, key_id: &KeyId, change: impl FnOnce(&Live)) {
        if let Some(entry) = self.entries.pin().get(key_id) {
            change(&entry.live);
        }
    }

    /// Creates the part of a new key that all its entries share.
    fn live(regional: &RegionalState, key_id: &KeyId, last_use: Option<&LastUse>) -> Arc<Live> {
        let live = Live::default();
        regional.grants_of(key_id, None).for_each(|grant| live.grants.insert(grant));
        if let Some(last_use) = last_use {
            live.last_use.restore(last_use);
        }
        Arc::new(live)
    }

    fn publish(&self, states: &mut States, key_id: &KeyId) {
        states.revision += 1;
        let Some(record) = states.regional.key(key_id).cloned() else {
            self.entries.pin().remove(key_id);
            return;
        };
        let before = self.key(key_id);
        let live = match &before {
            Some(entry) => Arc::clone(&entry.live),
            None => Self::live(&states.regional, key_id, states.regional.last_use(key_id)),
        };
        self.replace(states, record, before, live);
    }

    /// Publishes the entry of a key. Reuses the compiled policy of the entry `before` if it is unchanged.
    fn replace(&self, states: &mut States, record: Arc<KeyRecord>, before: Option<Arc<KeyEntry>>, live: Arc<Live>) {
        let key_id = record.key_id;
        let set = states.control.key_set(&key_id).cloned();
        let is_same =
            |entry: &Arc<KeyEntry>| entry.policy.names() == record.policy_names && entry.record.policy == record.policy;
        let policy = match before.filter(is_same) {
            Some(entry) => Arc::clone(&entry.policy),
            None => states.policies.compiled(&record.policy, record.policy_names, &key_id),
        };
        let aliases = states.regional.aliases_of(&key_id).cloned().collect();
        let orders = Orders::of(&states.regional, &record, set.as_deref());
        let entry = KeyEntry::new(Arc::clone(&self.local), record, set, policy, aliases, live).at(states.time);
        self.entries.pin().insert(key_id, Arc::new(entry.under(orders)));
    }
}
