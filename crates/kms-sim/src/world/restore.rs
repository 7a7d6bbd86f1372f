//! `meridian restore` of a file or a folder, step by step. The decisions are those of `kms_core::restore` and
//! `kms_core::backup_folder`; the order around a folder is that of `meridian/src/cli/restore/folder.rs`.

use super::access::Withdrawal;
use super::backup::{Backup, is_usable_in, settled};
use super::client::wrapped;
use super::losses::versions;
use super::{Excuse, Keyring, Request, World};
use crate::steps::Boxes as _;
use kms_core::backup::KeyBackup;
use kms_core::backup_folder::{Fold, missing_in, state_after_restore};
use kms_core::regional::{Amend, Amendment, KeyRecord, Lifecycle, RegionalBody, RowChange};
use kms_core::restore::{Action, Consent, Fate, KeyPlan, KeyReport, Obstacle, Offer, Present, Restorer, Terms};
use kms_types::{KeyId, Origin, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most steps for one key.
const STEPS_MAX: u8 = 20;

/// One run of the command.
#[derive(Clone, Debug)]
pub(crate) struct Restoring {
    backup: Arc<Backup>,
    /// For a folder, its files as the command has read them.
    folder: Option<Arc<Fold>>,
    /// The site's [`super::Site::restores`] when the command began.
    number: u64,
    /// The position of the present key, and the steps taken for it.
    position: (usize, u8),
    /// The keys that have changed, each with its first fate.
    returned: BTreeMap<KeyId, Fate>,
    /// Whether the operator asks the owners about imported material that the plan skips.
    pub(crate) is_thorough: bool,
    /// Whether everything has returned that could, so that the command ends with 0.
    pub(crate) is_complete: bool,
}

impl World {
    /// Prepares the restore of a file.
    pub(crate) fn restoring(&self, backup: Arc<Backup>) -> Restoring {
        let number = self.sites[backup.at].restores;
        Restoring {
            backup,
            folder: None,
            number,
            position: (0, 0),
            returned: BTreeMap::new(),
            is_thorough: false,
            is_complete: true,
        }
    }

    /// Reads a Region's folder. Returns `None` if the folder is away or has nothing to restore.
    pub(crate) fn restoring_folder(&mut self, at: usize) -> Option<Restoring> {
        let folder = self.sites[at].folder.as_ref().filter(|folder| !folder.is_away)?;
        let lost = folder.unrestored.as_ref()?;
        let (cluster, origin) = (lost.cluster, lost.origin);
        let mut fold = folder.fold.clone();
        if cluster != self.cluster {
            // Rows of a new cluster are not merged with earlier ones.
            fold = lost.fold.clone();
            fold.next_generation();
        }
        let keys = KeyBackup::all(fold.last(), &folder.key_sets).into_iter();
        let keys = keys.filter(|key| !fold.is_disputed(&key.record.key_id));
        let keys = self.written_and_read(keys.filter_map(|key| missing_in(fold.store(), key)).collect());
        self.sites[at].restores += 1;
        let restoring = self.restoring(Arc::new(Backup { at, cluster, origin, keys }));
        Some(Restoring { folder: Some(Arc::new(fold)), ..restoring })
    }

    /// Takes the next step of a restore. Returns `false` when it has ended.
    pub(crate) fn restore_next(&mut self, command: &mut Restoring) -> bool {
        let (backup, (position, steps)) = (Arc::clone(&command.backup), command.position);
        let (at, site) = (backup.at, &self.sites[backup.at]);
        let has_own_keys = site.view.state.region(&site.region).is_some_and(|it| site.keyring().is_named_by(it));
        let is_ready = self.takes_part(at) && self.is_certain(at) && site.baseline.is_none() && has_own_keys;
        if !is_ready || self.is_closed(at) || site.restores != command.number {
            command.is_complete = false;
            return false;
        }
        if position == 0 && steps == 0 && command.folder.is_some() {
            self.accept_missed_changes(at);
        }
        let Some(key) = backup.keys.get(position) else {
            self.finish_folder(command);
            return false;
        };
        let KeyPlan { report, step } = self.plan_key(command, key);
        self.trace(|world| format!("{}: restore of {:?}: {report:?}", world.sites[at].region, backup.origin));
        if matches!(report.fate, Fate::Returns | Fate::Completes) {
            command.returned.entry(report.key_id).or_insert(report.fate);
        }
        if !self.is_up_to_date(command) {
            // A folder has the changes of its own cluster.
            self.accept_warnings(at, &key.record, &report, command.folder.as_ref().map(|_| backup.cluster));
        }
        let Some(step) = step.filter(|_| steps < STEPS_MAX) else {
            command.is_complete &= report.obstacle.is_none() && steps < STEPS_MAX;
            command.position = (position + 1, 0);
            match report.obstacle {
                Some(Obstacle::NotHeld) => self.replicate_as_advised(at, report.key_id),
                Some(Obstacle::OtherKey) if key.record.origin == Origin::External || self.has_no_proof(&key.record) => {
                    self.excuse(Excuse::OtherKey, true);
                    self.ledger().diverged.extend([report.key_id]);
                }
                _ => {}
            }
            return true;
        };
        command.position.1 += 1;
        let site = &self.sites[at];
        let seal = |id: &_, region: &_| site.view.state.region(region).map(|to| site.keyring().seal(to, id)).ok_or(());
        match step.action(seal, |id| Ok(wrapped(*id))) {
            Ok(Action::Propose(body)) => self.propose(at, body),
            Ok(Action::Submit(body)) => {
                self.submit(at, body);
                // The node plans again at once.
                return self.restore_next(command);
            }
            Ok(Action::Reconcile) | Err(()) => self.step(at, &report.key_id),
        };
        true
    }

    /// Returns whether this cluster has never had any material of a saved key, so that it cannot tell the backup from a
    /// made-up one.
    fn has_no_proof(&self, saved: &KeyRecord) -> bool {
        let history = self.latest.state.history(&saved.key_id);
        history.is_some_and(|it| it.restored && !it.holdings.iter().any(|it| saved.has_material(&it.material_id)))
    }

    /// Returns whether a restore has read the changes of the Region's present store.
    fn is_up_to_date(&self, command: &Restoring) -> bool {
        command.folder.is_some() && command.backup.cluster == self.cluster
    }

    fn plan_key(&self, command: &Restoring, key: &KeyBackup) -> KeyPlan {
        let (backup, is_current) = (&command.backup, self.is_up_to_date(command));
        let site = &self.sites[backup.at];
        let (regional, control, history) = (&*site.disk.regional, &*site.view.state, &site.disk.history);
        let missed_until = history.missed_until(&backup.origin).or(is_current.then_some(history.since));
        let new_cluster = backup.cluster != self.cluster;
        let brought_back = self.wanted_back(command, key).into_iter().collect();
        let terms = Terms { is_current, new_cluster, brought_back, ..Terms::new(backup.origin, missed_until) };
        let present = Present { regional, control, now: self.latest_time(backup.at), in_principals_file: &|_| false };
        let offer = Offer { key, grants_after: None, consent: Consent::Given };
        Restorer::new(&site.region, terms, regional, control).plan(&offer, &present)
    }

    /// Returns the key if the operator names it with `--destroyed`: the plan of a file may skip imported material that
    /// was lost and not deleted.
    fn wanted_back(&self, command: &Restoring, key: &KeyBackup) -> Option<KeyId> {
        let (at, record) = (command.backup.at, &key.record);
        let is_imported = record.is_multi_region() && record.origin == Origin::External;
        let is_wanted = |version| !self.ledger.destroyed.contains(&(at, version));
        let is_named = is_imported
            && versions(record).any(is_wanted)
            && command.is_thorough
            && !self.ledger.deleted.contains(&record.key_id);
        (is_named && command.folder.is_none()).then_some(record.key_id)
    }

    /// Ends the withdrawals that a plan warns of, as `restore` prints them, except those of one cluster.
    fn accept_warnings(&mut self, at: usize, saved: &KeyRecord, report: &KeyReport, except: Option<u64>) {
        let has_saved_state = report.fate == Fate::Returns || report.replaces;
        self.excuse(
            Excuse::PlanWarned,
            has_saved_state || report.imports + report.grants.len() + report.aliases.len() > 0,
        );
        let is_given_up = self.ledger.given_up.contains(&report.key_id) && report.key_id.is_multi_region();
        self.allow_except(at, report.key_id, except, |what| match what {
            Withdrawal::Disabled => has_saved_state,
            Withdrawal::Policy(_) => false,
            Withdrawal::Grant(grant_id) => report.grants.contains(grant_id),
            Withdrawal::Alias(name) => report.aliases.contains(name),
            Withdrawal::Import(_) => report.imports > 0 || report.replaces,
            Withdrawal::Destroyed => is_given_up && report.fate == Fate::Returns,
        });
        if has_saved_state {
            self.allow_policy(at, saved.key_id, &saved.policy, except);
        }
        // Imported material returns with the expiry that it had.
        for version in saved.materials.iter().filter(|_| report.imports > 0 || report.replaces) {
            if let Some(end) = version.expires_at() {
                let ends = self.ledger().import_ends.entry((at, (saved.key_id, version.material_id)));
                ends.and_modify(|known| *known = end.min(*known)).or_insert(end);
            }
        }
    }

    /// Expects nothing of keys whose last changes the folder has missed. They return as they were before.
    fn accept_missed_changes(&mut self, at: usize) {
        let folder = self.sites[at].folder.as_ref().unwrap();
        let records = folder.missed.iter().filter_map(|key_id| folder.fold.last().key(key_id));
        for record in records.cloned().collect::<Vec<_>>() {
            self.excuse(Excuse::FolderMissedChange, true);
            self.allow(at, record.key_id, |_| true);
            if record.state().is_pending_deletion() {
                self.ledger().deletions.insert((at, record.key_id), Timestamp::default());
            }
            for version in record.materials.iter().filter(|it| !it.is_present() || it.expires_at().is_some()) {
                self.ledger().import_ends.insert((at, (record.key_id, version.material_id)), Timestamp::default());
            }
        }
    }

    /// A restore that has read the folder enables a key although a client has disabled it since, if the outdated row was
    /// disabled too. Its plan names that key.
    fn accept_late_disabling(&mut self, at: usize, amendment: &Amendment) {
        let Amendment::Key(RowChange { from: Some(from), to: Some(to) }) = amendment else { return };
        let last = self.sites[at].folder.as_ref().and_then(|folder| folder.fold.last().key(&to.key_id));
        let states = (from.lifecycle, to.lifecycle, last.map(|last| last.lifecycle));
        if states == (Lifecycle::Disabled, Lifecycle::Enabled, Some(Lifecycle::Disabled)) {
            self.excuse(Excuse::DisabledDuringRestore, true);
            self.allow(at, to.key_id, |what| *what == Withdrawal::Disabled);
        }
    }

    /// Follows the advice to replicate a key to the Region of a backup. Its owner enables it for that.
    fn replicate_as_advised(&mut self, at: usize, key_id: KeyId) {
        let Some(primary) = self.latest.state.key_set(&key_id).and_then(|set| self.site(&set.primary)) else { return };
        for request in [Request::CancelDeletion, Request::Enable, Request::Replicate(u8::try_from(at).unwrap())] {
            if self.reaches(at, primary) {
                self.request(primary, request, Some(&key_id));
            }
        }
    }

    /// Amends the rows that exist, and records in the folder that the Region has its earlier generations.
    fn finish_folder(&mut self, command: &mut Restoring) {
        let (at, Some(read)) = (command.backup.at, &command.folder) else { return };
        let is_unseen = |fold: &Fold, key_id| !is_usable_in(fold.store(), key_id);
        let is_outdated = command.returned.keys().any(|key_id| key_id.is_multi_region() && is_unseen(read, key_id));
        let is_same_cluster = command.backup.cluster == self.cluster;
        let fold = if is_outdated && is_same_cluster { &self.sites[at].folder.as_ref().unwrap().fold } else { &**read };
        let returned = command.returned.iter().filter(|(key_id, _)| is_unseen(fold, key_id));
        let states =
            returned.filter_map(|(id, fate)| state_after_restore(fold.last().key(id)?, *fate != Fate::Returns));
        let amendments: Vec<Amendment> = fold.amendments().into_iter().chain(states).collect();
        self.accept_missed_changes(at);
        for amendment in amendments {
            self.accept_late_disabling(at, &amendment);
            let amend = Amend { amendment, now: self.latest_time(at), day_length: Self::day() };
            command.is_complete &= self.submit(at, RegionalBody::Amend(Box::new(amend)));
        }
        let (in_cluster, ledger) = (self.material_of_the_cluster(), Arc::clone(&self.ledger));
        let site = &mut self.sites[at];
        let folder = site.folder.as_mut().unwrap();
        command.is_complete &= !folder.is_away;
        if command.is_complete {
            let unamended = folder.fold.amendments().into_iter().filter(|_| !is_same_cluster);
            folder.missed = unamended.flat_map(|amendment| amendment.keys()).collect();
            // The earlier generations go. The folder stays responsible for what the restore should have returned.
            let was_offered = |key_id| command.backup.keys.iter().any(|key| key.record.key_id == key_id);
            let is_given_up = |key_id| ledger.given_up.contains(&key_id) && !was_offered(key_id);
            folder.versions.retain(|version| !(in_cluster.contains(version) || is_given_up(version.0)));
            folder.versions.extend(site.disk.regional.keys_after(None).flat_map(|record| settled(record)));
            (folder.fold, folder.unrestored) = (Fold::default(), None);
            folder.fold.full((*site.disk.regional).clone());
            // In a new cluster, a restore amends no row that exists.
            if is_same_cluster {
                self.resume_withdrawals(at);
            }
        }
    }
}

impl super::Site {
    pub(super) fn keyring(&self) -> Keyring<'_> {
        Keyring(&self.region, self.disk.sealing)
    }
}
