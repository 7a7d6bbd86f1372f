//! The decisions of a restore: what returns from a backup, and the commands that bring it back.
//!
//! [`Restorer::plan`] compares one key of a backup with the two states and returns the next step. The caller takes the
//! step and plans again until none is left, so an interrupted restore continues where it stopped.
//!
//! * Key material that the backup has and the cluster lacks is added, unless it was deleted on purpose. A restore
//!   destroys no material.
//! * Aliases, grants and imported material return only from a backup whose state the store has missed
//!   ([`crate::backup::StoreHistory`]), and only once. Otherwise they were deleted, not lost.
//! * Of several such backups the newest decides the policy, the key state, the aliases and the grants, in whichever
//!   order they are restored. It replaces what exists only with the operator's consent.

mod key_set;
mod report;
mod rows;
mod shared;
mod step;

pub use report::{Fate, KeyReport, Obstacle};
pub use shared::{SharedFate, SharedItem, SharedPlan};
pub use step::{Action, Step};

use crate::backup::{BackupOrigin, KeyBackup, SharedBackup};
use crate::control::{ControlState, Subject};
use crate::regional::{KeyRecord, RegionalState};
use kms_types::{GrantId, KeyId, NameEpoch, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// How an operator restores a backup.
#[derive(Clone, Debug)]
pub struct Terms {
    /// The state from which the backup was made.
    pub origin: BackupOrigin,
    /// The answer of [`crate::backup::StoreHistory::missed_until`].
    pub missed_until: Option<Timestamp>,
    /// Whether the backup has every change up to now. It then only adds, and leaves no record for keys that lack
    /// nothing.
    pub is_current: bool,
    /// Whether the cluster was created again after a total loss.
    pub new_cluster: bool,
    /// In a new cluster, the [`SharedBackup::landmarks`] of the texts that return. `None` if the backup's principals do
    /// not return: names then mean the present principals, and grants for users and roles are skipped.
    pub landmarks: Option<SharedBackup>,
    /// Whether only single-Region keys return, without aliases and grants.
    pub keys_only: bool,
    /// Keys that the operator brings back although they, or their imported material, count as destroyed.
    pub brought_back: BTreeSet<KeyId>,
}

impl Terms {
    /// Returns the terms of a restore without options.
    #[must_use]
    pub const fn new(origin: BackupOrigin, missed_until: Option<Timestamp>) -> Self {
        Self {
            origin,
            missed_until,
            is_current: false,
            new_cluster: false,
            landmarks: None,
            keys_only: false,
            brought_back: BTreeSet::new(),
        }
    }
}

/// Whether a newer backup may replace properties, aliases and grants that exist.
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

/// The present state of the Region. The control state must be current.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    /// The regional state.
    pub regional: &'a RegionalState,
    /// The control state.
    pub control: &'a ControlState,
    /// The latest time that it may be now.
    pub now: Timestamp,
    /// Returns whether the principals file has an ARN.
    pub in_principals_file: &'a dyn Fn(&str) -> bool,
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
    region: RegionName,
    terms: Terms,
    /// Single-Region keys that count as destroyed.
    destroyed: BTreeSet<KeyId>,
    /// The epochs of the landmarks in this cluster, by their epochs in the backup.
    epochs: BTreeMap<NameEpoch, NameEpoch>,
}

impl Restorer {
    /// Prepares the comparison.
    #[must_use]
    pub fn new(region: &RegionName, terms: Terms, regional: &RegionalState, control: &ControlState) -> Self {
        let reported = control.destroyed_for(terms.origin.taken_at);
        let destroyed = regional.unreported().copied().chain(reported).collect();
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
        let key = offer.key;
        let names = self.names(key.record.policy_names, present.control);
        let record = key.record.returning(present.now, names, present.control.format_level());
        let mut report = KeyReport::new(record.key_id);
        let step = match record.is_multi_region() {
            true if self.terms.keys_only => None,
            true => self.plan_multi_region(offer, &record, present, &mut report),
            false => self.plan_single_region(offer, &record, present, &mut report),
        };
        if report.fate == Fate::Exists && report.has_changes() {
            report.fate = Fate::Completes;
        }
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
        record: &KeyRecord,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let existing = present.regional.key(&record.key_id);
        if existing.is_none() {
            // A key that is missing in the store from which the backup was made was destroyed there.
            let is_destroyed = self.terms.missed_until.is_none() || self.destroyed.contains(&record.key_id);
            if is_destroyed && !self.terms.brought_back.contains(&record.key_id) {
                report.fate = Fate::Destroyed;
                return None;
            }
            report.fate = Fate::Returns;
            report.obstacle = self.forbidding(record, present.control);
            if report.obstacle.is_some() {
                return None;
            }
        }
        self.plan_rows(offer, record, existing, present, report)
    }

    /// Returns the epoch in this cluster for a text of the backup.
    fn names(&self, epoch: NameEpoch, control: &ControlState) -> NameEpoch {
        match (self.terms.new_cluster, &self.terms.landmarks) {
            (false, _) => epoch,
            (true, None) => control.identities().latest_epoch(),
            (true, Some(_)) => self.epochs.range(..=epoch).next_back().map_or(NameEpoch::FIRST, |(_, here)| *here),
        }
    }

    fn forbidding(&self, record: &KeyRecord, control: &ControlState) -> Option<Obstacle> {
        let subject = Subject { account: &record.account, key_id: Some(&record.key_id), tags: &[&record.tags] };
        control.residency()?.forbidding(&subject, &self.region).map(|rule| Obstacle::Forbidden(rule.name.clone()))
    }
}
