//! The decisions of a restore: what returns from a backup, and the commands that bring it back.
//!
//! [`Source::batches`] gives the order. [`Restorer::plan`] compares one key with the two states and returns the next step.
//! The caller takes the step and plans again until none is left, so an interrupted restore continues where it stopped.
//! It then asks other Regions about the [`Restorer::handover`].
//!
//! The Region's own rows get their [merge](crate::recovery::merge) with the source. A key set gets the versions that it lacks, and
//! later settings.

mod addition;
mod departure;
mod diverged;
mod handover;
mod imports;
mod key_set;
mod own_keys;
mod report;
mod rows;
mod settings;
mod shared;
mod source;
mod step;

pub use super::legacy::{Answer, Preference, ReplicaName, Stamping};
pub(crate) use addition::{Addition, Offered};
pub use diverged::LostChanges;
pub use handover::Handover;
pub use own_keys::OwnKeys;
pub use report::{Fate, KeyReport, Obstacle};
pub use shared::{SharedFate, SharedItem, SharedPlan};
pub use source::{Batch, FolderMerge, Replay, Source, keep_latest};
pub use step::{Action, Step};

use crate::control::{ControlBody, ControlState, RecoveryBody};
use crate::recovery::backup::{BackupOrigin, KeyBackup, SharedBackup};
use crate::regional::{KeyRecord, KeyStamps, Property, RegionalState, Removal, Stamp};
use kms_types::{GrantId, KeyId, KeyMaterialId, NameEpoch, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use step::Draft;

/// How a source is restored.
#[derive(Clone, Debug)]
pub struct Terms {
    /// When the source was last written, and by which store.
    pub origin: BackupOrigin,
    /// Where its stamps come from.
    pub stamping: Stamping,
    /// Whether an operator restores a folder. Unlike a file, it can have the last requests before a loss.
    pub is_folder: bool,
    /// Whether the control state is current. Otherwise no key set changes, and a later restore must complete this one.
    pub is_certain: bool,
    /// Whether the cluster was created again after a total loss.
    pub new_cluster: bool,
    /// Whether the cluster has another history than the source: its own, or that of another lost cluster. The times of the two
    /// cannot be compared.
    pub is_second_cluster: bool,
    /// Whether the source names its certificate authorities, and the cluster trusts none of them.
    pub has_other_authority: bool,
    /// The [`SharedBackup::landmarks`] of the texts that return. `None` if the backup's principals do not return. In a
    /// new cluster, names then mean the present principals, and grants for users and roles are skipped.
    pub landmarks: Option<SharedBackup>,
    /// Whether only single-Region keys return, without aliases and grants.
    pub keys_only: bool,
    /// Keys that the operator brings back although they, or their imported material, count as destroyed.
    pub brought_back: BTreeSet<KeyId>,
    /// The operator's answers to [`Obstacle::Kinship`].
    pub answers: BTreeMap<KeyId, Answer>,
    /// The operator's answer to [`Obstacle::Dispute`].
    pub preference: Option<Preference>,
    /// See [`Source::lost_imports`].
    pub lost_imports: BTreeMap<KeyMaterialId, Timestamp>,
    /// The source's [`Removal::Departure`]s of the offered keys. A plan is made before the store has them.
    pub departures: BTreeMap<KeyId, Stamp>,
}

impl Terms {
    /// Returns the terms of a restore without options.
    #[must_use]
    pub const fn new(origin: BackupOrigin, stamping: Stamping) -> Self {
        Self {
            origin,
            stamping,
            is_folder: false,
            is_certain: true,
            new_cluster: false,
            is_second_cluster: false,
            has_other_authority: false,
            landmarks: None,
            keys_only: false,
            brought_back: BTreeSet::new(),
            answers: BTreeMap::new(),
            preference: None,
            lost_imports: BTreeMap::new(),
            departures: BTreeMap::new(),
        }
    }

    /// Returns whether the source's operators and revoked certificates are merged. A new cluster with a new authority
    /// accepts none of those certificates, and may give the same names to other operators.
    #[must_use]
    pub const fn merges_operators(&self) -> bool {
        !(self.new_cluster && self.has_other_authority)
    }
}

/// Whether a source with later stamps may replace properties, aliases and grants that exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// It may. Plans are made with this too.
    Given,
    /// The plan showed no replacement. If one is needed now, the key stays as it is.
    Withheld,
    /// The caller only wants additions.
    NotAsked,
}

/// One key of a backup, or one part of it.
#[derive(Clone, Copy, Debug)]
pub struct Offer<'a> {
    /// The rows.
    pub key: &'a KeyBackup,
    /// The last grant of the part before.
    pub grants_after: Option<GrantId>,
    /// The operator's consent.
    pub consent: Consent,
}

/// The present state of the Region.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    /// The regional state.
    pub regional: &'a RegionalState,
    /// The control state.
    pub control: &'a ControlState,
    /// The time for the stamps of an operator's request.
    pub now: Timestamp,
    /// Returns whether the principals file has an ARN.
    pub in_principals_file: &'a dyn Fn(&str) -> bool,
    /// Returns whether these bytes have this signature under a present or former signing key of the Region.
    pub has_signed: &'a dyn Fn(&[u8], &[u8]) -> bool,
    /// Returns whether the store has the tombstone of a grant, which `regional` may lack.
    pub is_revoked: &'a dyn Fn(&Removal) -> bool,
}

impl std::fmt::Debug for Present<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Present({:?})", self.now)
    }
}

/// What is left to do for a key.
#[derive(Clone, Debug)]
pub struct KeyPlan {
    /// The effect of all remaining steps.
    pub report: KeyReport,
    /// The next step.
    pub step: Option<Step>,
}

/// Compares a backup with the present state of its Region.
#[derive(Clone, Debug)]
pub struct Restorer {
    pub(super) region: RegionName,
    pub(super) terms: Terms,
    /// The destructions that the control log has on record.
    destroyed: BTreeMap<KeyId, Timestamp>,
    /// The epochs of the landmarks in this cluster, by their epochs in the backup.
    epochs: BTreeMap<NameEpoch, NameEpoch>,
}

impl Restorer {
    /// Prepares the comparison.
    #[must_use]
    pub fn new(region: &RegionName, terms: Terms, control: &ControlState) -> Self {
        let destroyed = control.destroyed_in(region);
        let landmarks = terms.landmarks.iter().flat_map(|landmarks| landmarks.directory.former_principals());
        let here = landmarks.filter_map(|former| {
            Some((former.deleted, control.identities().deletion_of(&former.id, &former.unique_id)?))
        });
        let epochs = here.collect();
        Self { region: region.clone(), terms, destroyed, epochs }
    }

    /// Returns what is left to do for a key.
    #[must_use]
    pub fn plan(&self, offer: &Offer<'_>, present: &Present<'_>) -> KeyPlan {
        let saved = self.translated(offer.key, present);
        match self.as_answered(offer, &saved, present) {
            Ok(None) => self.plan_translated(offer, &saved, present),
            Ok(Some(key)) => {
                self.plan_translated(&Offer { key: &key, ..*offer }, &self.translated(&key, present), present)
            }
            Err(question) => KeyPlan { report: KeyReport::refused(saved.0.key_id, question), step: None },
        }
    }

    fn plan_translated(&self, offer: &Offer<'_>, saved: &(KeyRecord, KeyStamps), present: &Present<'_>) -> KeyPlan {
        let (key, mut report) = (offer.key, KeyReport::new(saved.0.key_id));
        // A second cluster's key may share nothing but its ID with the existing one.
        if self.terms.is_second_cluster && is_unrelated(key, present) {
            return KeyPlan { report: KeyReport::refused(report.key_id, Obstacle::OtherKey), step: None };
        }

        let step = match key.record.is_multi_region() {
            true if self.terms.keys_only => None,
            true if self.stays_departed(&key.record, present) => {
                report.fate = Fate::Left;
                None
            }
            true if !self.terms.is_certain => {
                let existing = present.regional.key(&report.key_id).filter(|it| it.created_at == key.record.created_at);
                let step = existing.and_then(|it| self.plan_rows(offer, saved, Some(it), present, &mut report));
                step.filter(|step| matches!(step.0, Draft::Rows(..)))
            }
            true => self.plan_multi_region(offer, saved, present, &mut report),
            false => self.plan_single_region(offer, saved, present, &mut report),
        };
        let step = step.or_else(|| self.plan_orphaned_aliases(offer, present, &mut report));
        report.settle();
        if key.part == 0 {
            return KeyPlan { report, step };
        }
        // Only the first part comes with material.
        (report.materials, report.imports, report.imports_left_out) = (0, 0, 0);
        KeyPlan { report, step: step.filter(|step| !step.needs_material()) }
    }

    fn plan_single_region(
        &self,
        offer: &Offer<'_>,
        saved: &(KeyRecord, KeyStamps),
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let key_id = saved.0.key_id;
        let Some(existing) = present.regional.key(&key_id) else {
            if self.is_destroyed(saved, present) {
                report.fate = Fate::Destroyed;
                return None;
            }
            // No residency rule applies: the key can be in no other Region.
            report.fate = Fate::Returns;
            if self.is_superseded_by_store(&key_id) {
                // The record of its destruction may have been dropped.
                report.obstacle = Some(Obstacle::Unexplained);
                return None;
            }
            return self.plan_rows(offer, saved, None, present, report);
        };
        self.plan_rows(offer, saved, Some(existing), present, report).or_else(|| {
            // A void record would keep the key from returning once more from an older backup.
            let state = present.regional.stamps(existing).of(&Property::State).time();
            let reported_at = *self.destroyed.get(&key_id).filter(|at| **at < state)?;
            let body = ControlBody::Recovery(RecoveryBody::WithdrawDestruction { key_id, reported_at });
            let is_left = present.control.has_destruction(&self.region, key_id, reported_at);
            (is_left && self.terms.is_certain).then(|| Step(Draft::Ready(Box::new(Action::Propose(body)))))
        })
    }

    /// Returns whether a key that the Region lacks was destroyed after its last state in the source.
    fn is_destroyed(&self, (record, stamps): &(KeyRecord, KeyStamps), present: &Present<'_>) -> bool {
        let (key_id, destroyed) = (&record.key_id, self.destruction(&record.key_id, present));
        let is_outweighed = destroyed.is_some() && self.yields_to_any_destruction(record);
        let is_unreported = present.regional.is_unreported(key_id) && destroyed.is_none();
        is_outweighed
            || stamps.is_destroyed(record, destroyed)
            || is_unreported && !self.terms.brought_back.contains(key_id)
    }

    /// Returns the epoch in this cluster for a text of the backup.
    fn names(&self, epoch: NameEpoch, control: &ControlState) -> NameEpoch {
        match (self.terms.new_cluster, &self.terms.landmarks) {
            (false, _) => epoch,
            (true, None) => control.identities().latest_epoch(),
            (true, Some(_)) => self.epochs.range(..=epoch).next_back().map_or(NameEpoch::FIRST, |(_, here)| *here),
        }
    }
}

/// Returns whether the Region has versions of a key, and a source has none of them.
fn is_unrelated(key: &KeyBackup, present: &Present<'_>) -> bool {
    present.regional.key(&key.record.key_id).is_some_and(|existing| {
        let is_shared = key.record.materials.iter().any(|version| existing.material(&version.material_id).is_some());
        !existing.materials.is_empty() && !is_shared
    })
}
