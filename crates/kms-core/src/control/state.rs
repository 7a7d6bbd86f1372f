//! The control state, and how it is loaded from rows.

use super::identity::{IdentityState, RecipientBox};
use super::{
    AuditBreak, AuditCheckpoint, ControlChange, DestroyedKey, FormatLevel, Holding, JournalEntry, KeyHistory, KeySet,
    MemberEntry, RecentProposals, RegionRecovery, ResidencyRules,
};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// The state that all Regions share. Cloning it for a snapshot is cheap, because clones share the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlState {
    pub(super) regions: BTreeMap<RegionName, Arc<RegionEntry>>,
    pub(super) key_sets: BTreeMap<KeyId, Arc<KeySet>>,
    pub(super) recent: RecentProposals,
    pub(super) format_level: FormatLevel,
    pub(super) identities: IdentityState,
    pub(super) residency: Option<Arc<ResidencyRules>>,
    /// `None` until the first change of the operators.
    pub(super) operators: Option<Arc<super::Operators>>,
    /// The Regions that a key has left with all their keys, and to which it has not returned.
    pub(super) left_regions: BTreeMap<KeyId, Vec<RegionName>>,
    pub(super) histories: BTreeMap<KeyId, Arc<KeyHistory>>,
    /// Checkpoints of each Region's audit log, oldest first.
    pub(super) checkpoints: BTreeMap<RegionName, Arc<Vec<AuditCheckpoint>>>,
    /// Declared breaks of audit logs, by Region and index.
    pub(super) audit_breaks: BTreeMap<(RegionName, u64), Arc<AuditBreak>>,
    /// The journal, by index.
    pub(super) journal: BTreeMap<u64, Arc<JournalEntry>>,
    /// Nodes that are or were members, by number.
    pub(super) members: BTreeMap<u64, Arc<MemberEntry>>,
    /// How often a new group was formed after the loss of a majority.
    pub(super) group_epoch: u64,
    /// Destroyed single-Region keys, oldest first.
    pub(super) destroyed: BTreeSet<DestroyedKey>,
    /// Automatic rotations by due date; derived from the key sets.
    pub(super) rotations_due: BTreeSet<(Timestamp, KeyId)>,
}

/// Most former signing keys kept for a Region.
pub const FORMER_SIGNING_KEYS_MAX: usize = 16;

/// An entry of the list of Regions.
#[derive(Clone, PartialEq, Eq)]
pub struct RegionEntry {
    /// The Region.
    pub region: RegionName,
    /// Encoded HPKE public key, to which everything for the Region is sealed. Empty for a witness.
    pub sealing_public_key: Vec<u8>,
    /// Whether the Region may hold keys.
    pub role: RegionRole,
    /// When the sealing key took effect. Boxes identify the key by this time.
    pub registered_at: Timestamp,
    /// Encoded public key that verifies the Region's signatures. Empty until the Region has registered one.
    pub signing_public_key: Vec<u8>,
    /// Former signing keys, oldest first, for verifying old signatures; at most [`FORMER_SIGNING_KEYS_MAX`].
    pub former_signing_keys: Vec<Vec<u8>>,
    /// What the Region needs after losing its disk.
    pub recovery: RegionRecovery,
    /// When the Region left the cluster. The entry stays for the keys that verify its signatures.
    pub left_at: Option<Timestamp>,
}

impl fmt::Debug for RegionEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegionEntry({}, {:?})", self.region, self.role)
    }
}

/// The role of a Region in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionRole {
    /// Holds keys and serves requests.
    Full,
    /// Only votes: holds no keys and opens no boxes.
    Witness,
}

impl ControlState {
    /// Returns a key set.
    #[must_use]
    pub fn key_set(&self, key_id: &KeyId) -> Option<&Arc<KeySet>> {
        self.key_sets.get(key_id)
    }

    /// Returns all key sets, ordered by key ID.
    pub fn key_sets(&self) -> impl Iterator<Item = &Arc<KeySet>> {
        self.key_sets.values()
    }

    /// Returns a Region's entry, unless it has left the cluster.
    #[must_use]
    pub fn region(&self, region: &RegionName) -> Option<&Arc<RegionEntry>> {
        self.regions.get(region).filter(|entry| entry.left_at.is_none())
    }

    /// Returns the Regions of the cluster, ordered by name.
    pub fn regions(&self) -> impl Iterator<Item = &Arc<RegionEntry>> {
        self.present_and_former_regions().filter(|entry| entry.left_at.is_none())
    }

    /// Returns all Regions that are or were in the cluster, ordered by name. Their signatures stay valid.
    pub fn present_and_former_regions(&self) -> impl Iterator<Item = &Arc<RegionEntry>> {
        self.regions.values()
    }

    /// Returns key sets whose automatic rotation is due, earliest first. Skips those with a rotation in progress.
    pub fn rotations_due(&self, now: Timestamp) -> impl Iterator<Item = &KeySet> {
        let passed = self.rotations_due.iter().take_while(move |(due, _)| *due <= now);
        passed.filter_map(|(_, key_id)| self.key_sets.get(key_id).map(AsRef::as_ref))
    }

    /// Returns the directory of principals.
    #[must_use]
    pub fn identities(&self) -> &IdentityState {
        &self.identities
    }

    /// Returns whether a box is sealed to the present key of a Region that serves requests.
    #[must_use]
    pub fn is_recipient(&self, region: &RegionName, sealed: &RecipientBox) -> bool {
        let entry = self.region(region).filter(|entry| entry.role == RegionRole::Full);
        entry.is_some_and(|entry| entry.registered_at == sealed.registered_at)
    }

    /// Returns the residency rules in force, or `None` if none were ever set.
    #[must_use]
    pub fn residency(&self) -> Option<&Arc<ResidencyRules>> {
        self.residency.as_ref()
    }

    /// Returns where the material of a key has been, or `None` if the key has not changed since histories are recorded.
    #[must_use]
    pub fn history(&self, key_id: &KeyId) -> Option<&Arc<KeyHistory>> {
        self.histories.get(key_id)
    }

    /// Returns the last period in which a Region has had a material version.
    pub(crate) fn last_holding(&self, region: &RegionName, key_id: &KeyId, id: &KeyMaterialId) -> Option<&Holding> {
        self.history(key_id)?.holdings.iter().rfind(|it| it.region == *region && it.material_id == *id)
    }

    /// Returns the histories of all keys, deleted ones included.
    pub(crate) fn histories(&self) -> impl Iterator<Item = &Arc<KeyHistory>> {
        self.histories.values()
    }

    /// Returns the latest changes of shared properties by index, at most [`super::JOURNAL_MAX`].
    pub fn journal(&self) -> impl ExactSizeIterator<Item = &Arc<JournalEntry>> {
        self.journal.values()
    }

    /// Returns the index of the newest change in the journal, or 0 if there is none.
    #[must_use]
    pub fn journal_end(&self) -> u64 {
        self.journal.keys().next_back().copied().unwrap_or_default()
    }

    /// Returns the changes after an index.
    pub fn journal_after(&self, index: u64) -> impl Iterator<Item = &Arc<JournalEntry>> {
        self.journal.range(index.saturating_add(1)..).map(|(_, entry)| entry)
    }

    /// Returns whether the journal would still have the change at an index.
    pub(crate) fn journal_covers(&self, index: u64) -> bool {
        self.journal.keys().next().is_some_and(|oldest| *oldest <= index)
    }

    /// Returns the outcomes of recent proposals.
    #[must_use]
    pub fn recent(&self) -> &RecentProposals {
        &self.recent
    }

    /// Loads one row, from `apply`, from the store or from a snapshot.
    pub fn absorb(&mut self, change: &ControlChange) {
        match change {
            ControlChange::PutKeySet(set) => {
                self.forget_deadline(&set.key_id);
                if let Some(due) = rotation_deadline(set) {
                    self.rotations_due.insert((due, set.key_id));
                }
                self.key_sets.insert(set.key_id, Arc::clone(set));
            }
            ControlChange::DeleteKeySet(key_id) => {
                self.forget_deadline(key_id);
                self.key_sets.remove(key_id);
            }
            ControlChange::PutRegion(entry) => {
                self.regions.insert(entry.region.clone(), Arc::clone(entry));
            }
            ControlChange::Identity(change) => self.identities.absorb(change),
            ControlChange::PutOperators(operators) => self.operators = Some(Arc::clone(operators)),
            ControlChange::PutLeftRegions(key_id, left) if left.is_empty() => drop(self.left_regions.remove(key_id)),
            ControlChange::PutLeftRegions(key_id, left) => drop(self.left_regions.insert(*key_id, left.clone())),
            ControlChange::PutResidencyRules(rules) => self.residency = Some(Arc::clone(rules)),
            ControlChange::PutKeyHistory(history) => {
                self.histories.insert(history.key_id, Arc::clone(history));
            }
            ControlChange::PutCheckpoints(region, kept) => {
                self.checkpoints.insert(region.clone(), Arc::clone(kept));
            }
            ControlChange::PutAuditBreak(declared) => {
                self.audit_breaks.insert((declared.region.clone(), declared.index), Arc::clone(declared));
            }
            ControlChange::PutJournal(entry) => {
                self.journal.insert(entry.index, Arc::clone(entry));
            }
            ControlChange::DeleteJournal(index) => {
                self.journal.remove(index);
            }
            ControlChange::PutRecent { slot, sequence, id, outcome } => {
                self.recent.insert(*slot, *sequence, *id, outcome.clone());
            }
            ControlChange::PutFormatLevel(level) => self.format_level = *level,
            ControlChange::PutMember(entry) => {
                self.members.insert(entry.node.node_id, Arc::clone(entry));
            }
            ControlChange::PutGroupEpoch(epoch) => self.group_epoch = *epoch,
            ControlChange::PutDestroyedKey(key) => {
                self.destroyed.insert(key.clone());
            }
            ControlChange::DeleteDestroyedKey(key) => {
                self.destroyed.remove(key);
            }
        }
    }

    /// Returns every row of the state. Loading them all into an empty state gives this state again.
    pub fn rows(&self) -> impl Iterator<Item = ControlChange> {
        let regions = self.regions.values().map(|e| ControlChange::PutRegion(Arc::clone(e)));
        let sets = self.key_sets.values().map(|s| ControlChange::PutKeySet(Arc::clone(s)));
        let recent = self.recent.iter().map(|(slot, sequence, id, outcome)| ControlChange::PutRecent {
            slot,
            sequence,
            id: *id,
            outcome: outcome.clone(),
        });
        let residency = self.residency.iter().map(|r| ControlChange::PutResidencyRules(Arc::clone(r)));
        let histories = self.histories.values().map(|h| ControlChange::PutKeyHistory(Arc::clone(h)));
        let checkpoints = self.checkpoints.iter();
        let checkpoints =
            checkpoints.map(|(region, kept)| ControlChange::PutCheckpoints(region.clone(), Arc::clone(kept)));
        let breaks = self.audit_breaks.values().map(|declared| ControlChange::PutAuditBreak(Arc::clone(declared)));
        let journal = self.journal.values().map(|entry| ControlChange::PutJournal(Arc::clone(entry)));
        let identities = self.identities.rows().map(ControlChange::Identity);
        let raised = self.format_level > FormatLevel::default();
        let format_level = raised.then_some(ControlChange::PutFormatLevel(self.format_level));
        let members = self.members.values().map(|entry| ControlChange::PutMember(Arc::clone(entry)));
        let epoch = (self.group_epoch > 0).then_some(ControlChange::PutGroupEpoch(self.group_epoch));
        let destroyed = self.destroyed.iter().cloned().map(ControlChange::PutDestroyedKey);
        let all = regions.chain(sets).chain(identities).chain(recent).chain(format_level);
        let all = all.chain(checkpoints).chain(breaks).chain(residency).chain(histories).chain(journal);
        let operators = self.operators.clone().map(ControlChange::PutOperators);
        let left = self.left_regions.iter().map(|(key_id, left)| ControlChange::PutLeftRegions(*key_id, left.clone()));
        all.chain(members).chain(epoch).chain(destroyed).chain(operators).chain(left)
    }

    /// Returns the key sets whose IDs follow `after`, in their order.
    pub fn key_sets_after(&self, after: Option<&KeyId>) -> impl Iterator<Item = &Arc<KeySet>> {
        let start = after.map_or(Bound::Unbounded, |key_id| Bound::Excluded(*key_id));
        self.key_sets.range((start, Bound::Unbounded)).map(|(_, set)| set)
    }

    /// Returns the operators and the revoked certificates.
    #[must_use]
    pub fn operators(&self) -> Arc<super::Operators> {
        self.operators.clone().unwrap_or_default()
    }

    /// Returns the Regions that a key has left and to which it has not returned, oldest first.
    #[must_use]
    pub fn left_regions(&self, key_id: &KeyId) -> &[RegionName] {
        self.left_regions.get(key_id).map_or(&[], Vec::as_slice)
    }

    /// Checks every key set, and that each holder is a known Region that may hold keys.
    ///
    /// # Errors
    /// The key and its first broken invariant.
    pub fn check_invariants(&self) -> Result<(), (KeyId, &'static str)> {
        for (key_id, set) in &self.key_sets {
            set.check_invariants().map_err(|broken| (*key_id, broken))?;
            let holds = |region| self.region(region).is_some_and(|e| e.role == RegionRole::Full);
            if !set.holders.keys().all(holds) {
                return Err((*key_id, "a holder is not a Region that may hold keys"));
            }
            if self.histories.get(key_id).is_some_and(|history| !history.matches_key_set(set)) {
                return Err((*key_id, "the history does not match the holders of the material"));
            }
        }
        Ok(())
    }

    fn forget_deadline(&mut self, key_id: &KeyId) {
        if let Some(due) = self.key_sets.get(key_id).and_then(|old| rotation_deadline(old)) {
            self.rotations_due.remove(&(due, *key_id));
        }
    }
}

/// Returns when the key set is due for automatic rotation, or `None` while a rotation is in progress.
fn rotation_deadline(set: &KeySet) -> Option<Timestamp> {
    if set.staged().is_some() { None } else { set.rotation.map(|r| r.next_at) }
}
