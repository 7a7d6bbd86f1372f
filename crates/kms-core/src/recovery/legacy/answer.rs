//! An operator's answer to the question of [`super::kinship`]: are these two replicas, and which is the new one?
//!
//! The merge takes the replica that seems to have begun later for the new one. Without a recorded beginning that can be wrong: a
//! deleted replica looks new after its restore. The restore then offers the merge a source that has the opposite effect.

use crate::recovery::backup::KeyBackup;
use crate::recovery::merge::Replica;
use crate::recovery::quarantine::{follows_deletion, is_quarantined};
use crate::recovery::restore::{Consent, KeyReport, Obstacle, Offer, Present, Restorer};
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Property, Stamp};
use kms_types::{KeyId, Timestamp};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// An operator's answer to [`Obstacle::Kinship`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The source and the store have one replica.
    SameReplica,
    /// The replica with this [`ReplicaName::seen_at`] is the new one. The other one was deleted.
    NewReplica(Timestamp),
}

impl Answer {
    /// Collects the keys with the `same` replica and those with a `new` one.
    ///
    /// # Errors
    /// Returns a key that has two different answers.
    pub fn by_key(same: impl IntoIterator<Item = KeyId>, new: &[ReplicaName]) -> Result<BTreeMap<KeyId, Self>, KeyId> {
        let mut answers: BTreeMap<_, _> = same.into_iter().map(|key_id| (key_id, Self::SameReplica)).collect();
        for name in new {
            let answer = Self::NewReplica(name.seen_at);
            if *answers.entry(name.key_id).or_insert(answer) != answer {
                return Err(name.key_id);
            }
        }
        Ok(answers)
    }
}

/// Identifies a replica in a question and its answer, as `KEY-ID@TIME`. "The one in the source" would not do, because a folder
/// can have both replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaName {
    /// The key.
    pub key_id: KeyId,
    /// The earliest known time at which the replica existed.
    pub seen_at: Timestamp,
}

impl fmt::Display for ReplicaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.key_id, self.seen_at.millis())
    }
}

impl FromStr for ReplicaName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.split_once('@').and_then(|(key_id, millis)| {
            Some(Self { key_id: KeyId::parse(key_id).ok()?, seen_at: Timestamp::from_millis(millis.parse().ok()?) })
        });
        name.ok_or("must be KEY-ID@TIME, as the restore prints it")
    }
}

impl Restorer {
    /// Returns the operator's answer about two replicas of a key, unless it names neither of them.
    pub(in crate::recovery) fn answer(&self, key_id: &KeyId, replicas: [Replica; 2]) -> Option<Answer> {
        let is_named = |answer| replicas.iter().any(|it| answer == Answer::NewReplica(it.seen_at()));
        self.terms.answers.get(key_id).copied().filter(|answer| *answer == Answer::SameReplica || is_named(*answer))
    }

    /// Returns the source to offer instead, if the operator has reversed the apparent order of the replicas. Returns the question
    /// if it has no answer, and the result depends on one.
    pub(in crate::recovery) fn as_answered(
        &self,
        offer: &Offer<'_>,
        saved: &(KeyRecord, KeyStamps),
        present: &Present<'_>,
    ) -> Result<Option<KeyBackup>, Obstacle> {
        let ((record, stamps), key_id) = (saved, saved.0.key_id);
        let stored = present.regional.key(&key_id).filter(|it| it.is_multi_region() && !self.terms.keys_only);
        let Some(stored) = stored else { return Ok(None) };
        let own_stamps = present.regional.stamps(stored);
        let (own, its) = (Replica::of(stored, &own_stamps), Replica::of(record, stamps));
        let have_no_age = own_stamps.base.max(stamps.base) == Stamp::UNKNOWN;
        // An awaited resource continues the other one, unless that has lost its age.
        let is_continued =
            |one: &KeyStamps, other: &KeyStamps| one.is_awaited() && (other.is_awaited() || !have_no_age);
        let may_be_two = stored.created_at != record.created_at
            && !is_continued(&own_stamps, stamps)
            && !is_continued(stamps, &own_stamps);
        if !(own.is_in_doubt(its) || may_be_two && have_no_age && stored.policy != record.policy) {
            return Ok(None);
        }
        let deleted = (!own.seems_later_than(its)).then(|| material_only(offer.key, stamps, (stored, &own_stamps)));
        let replacement = |since| replacement((offer.key, stamps), (stored, &own_stamps), since);
        // It leaves the requests since the last restore alone, so it has no effect once the successor has been restored.
        let new = (!its.seems_later_than(own)).then(|| replacement(stamps.base.time()));
        let effect = |key: &KeyBackup| self.effect(&Offer { key, ..*offer }, present);
        match self.answer(&key_id, [own, its]) {
            Some(Answer::SameReplica) => Ok(None),
            Some(Answer::NewReplica(at)) if at == own.seen_at() => Ok(deleted),
            Some(Answer::NewReplica(_)) => match new.filter(|key| effect(key) != KeyReport::new(key_id)) {
                None => Ok(None),
                // It joins with a new creation time, which must follow its beginning.
                Some(key) if is_quarantined(&self.region, present.control, stored) => Ok(Some(key)),
                // A backup of the stored resource without stamps counts as set when it was written, which can be just now.
                // The first part counts as the whole list, so that an interruption leaves no grant of the deleted replica.
                Some(key) => Ok(Some(KeyBackup { more: key.more && key.part > 0, ..replacement(present.now) })),
            },
            None => {
                let deleted = deleted.filter(|_| own.may_be_later_than(its));
                let new = new.filter(|_| {
                    its.may_be_later_than(own) && !follows_deletion(&self.region, present.control, &key_id)
                });
                let order_matters =
                    may_be_two && deleted.iter().chain(&new).any(|key| effect(key) != effect(offer.key));
                if order_matters || self.kinship_matters(offer.key, saved, present) {
                    let [stored, offered] = [own, its].map(|it| ReplicaName { key_id, seen_at: it.seen_at() });
                    return Err(Obstacle::Kinship { stored, offered });
                }
                Ok(None)
            }
        }
    }

    /// Returns what an offer changes in the stored resource's properties, aliases and grants.
    fn effect(&self, offer: &Offer<'_>, present: &Present<'_>) -> KeyReport {
        let (saved, none) = (self.translated(offer.key, present), KeyReport::new(offer.key.record.key_id));
        let consent = if offer.consent == Consent::Withheld { Consent::Given } else { offer.consent };
        let mut report = none.clone();
        self.plan_rows(&Offer { consent, ..*offer }, &saved, present.regional.key(&none.key_id), present, &mut report);
        let KeyReport { replaces, has_other_policy, aliases, aliases_removed, grants, grants_revoked, .. } = report;
        KeyReport { replaces, has_other_policy, aliases, aliases_removed, grants, grants_revoked, ..none }
    }
}

/// Returns a deleted replica as a source of the stored one, which adds nothing but key material.
fn material_only(key: &KeyBackup, stamps: &KeyStamps, (stored, own): (&KeyRecord, &KeyStamps)) -> KeyBackup {
    let mut own = KeyStamps { listed: Stamp::UNKNOWN, ..own.clone() };
    own.own.retain(|property, _| !matches!(property, Property::AnyImport | Property::Import(_)));
    own.own.extend(imports(&key.record, stamps));
    let record = KeyRecord { materials: key.record.materials.clone(), ..stored.clone() }.into();
    KeyBackup { record, stamps: Some(own), aliases: Vec::new(), grants: Vec::new(), ..key.clone() }
}

/// Returns a successor as if it had begun after the stored resource was restored, and not before `since`. To date that resource
/// back would not last, because the control log and its backups keep its stamps.
fn replacement(
    (key, stamps): (&KeyBackup, &KeyStamps),
    (stored, own): (&KeyRecord, &KeyStamps),
    since: Timestamp,
) -> KeyBackup {
    let began = own.base.max(own.listed).max(Stamp::at(stored.created_at)).replaced_at(since);
    // A base at the beginning would record it, and so prove that the successor's own backups are of a former replica.
    let base = began.replaced_at(began.time());
    let mut later = KeyStamps { base, listed: base, lineage: None, ..stamps.clone() };
    later.own.retain(|property, stamp| {
        *stamp > base || matches!(property, Property::Rotation | Property::AnyImport | Property::Import(_))
    });
    later.own.extend(imports(&key.record, stamps));
    if stored.lifecycle != Lifecycle::Enabled {
        // Only a later request enables the key.
        later.own.insert(Property::State, stamps.of(&Property::State));
    }
    let record = KeyRecord { created_at: began.time(), ..KeyRecord::clone(&key.record) }.into();
    KeyBackup { record, stamps: Some(later), ..key.clone() }
}

/// Returns the stamps of a source's imports. They stay, so that no answer undoes a later deletion.
fn imports(record: &KeyRecord, stamps: &KeyStamps) -> impl Iterator<Item = (Property, Stamp)> {
    let present = record.materials.iter().filter(|it| it.import.is_some() && it.is_present());
    present.map(|it| Property::Import(it.material_id)).map(|import| (import.clone(), stamps.of(&import)))
}
