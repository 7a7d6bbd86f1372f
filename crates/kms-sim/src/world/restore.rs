//! A restore by an operator or by the Region itself, step by step. Its order and its decisions are those of
//! `kms_core::recovery::restore`.

use super::backup::{Backup, Signed, signature};
use super::client::wrapped;
use super::{Keyring, Request, World};
use crate::steps::Boxes as _;
use kms_core::control::ControlBody;
use kms_core::recovery::backup::{KeyBackup, SharedBackup};
use kms_core::recovery::copies::StoredKey;
use kms_core::recovery::legacy::Answer;
use kms_core::recovery::restore::{
    Action, Batch, Consent, Fate, Handover, KeyPlan, Obstacle, Offer, Present, Restorer, Stamping, Terms,
};
use kms_core::regional::{Removal, Stamp};
use kms_types::{GrantId, KeyId};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Most steps for one key.
const STEPS_MAX: u8 = 20;

/// One run of `meridian restore`, or one pass of a Region over its folder.
#[derive(Clone, Debug)]
pub(crate) struct Restoring {
    backup: Arc<Backup>,
    /// What is left to do, each with the position of its part of the backup.
    stages: VecDeque<(usize, Stage)>,
    /// The site's [`super::Site::starts`] when the restore began.
    start: u64,
    by: By,
    /// Keys that were skipped, because a part of the backup has no material of them, or has their destruction.
    skipped: BTreeSet<KeyId>,
    /// Keys for which the operator has answered a question with `--same-replica`.
    same_replicas: BTreeSet<KeyId>,
    /// Whether everything has returned that could, so that the command ends with 0.
    is_complete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Operator,
    /// See [`Terms::is_certain`].
    Region {
        is_certain: bool,
    },
}

/// A batch, with the steps that it has taken.
#[derive(Clone, Debug)]
enum Stage {
    /// Parts of the directory with these landmarks; `None` once all have returned.
    Shared(Box<SharedBackup>, Option<Vec<SharedBackup>>, u8),
    Removals(Vec<(Removal, Stamp)>),
    Keys(Vec<(KeyBackup, Option<GrantId>)>, u8),
}

impl World {
    /// Prepares `meridian restore`.
    pub(crate) fn restoring(&self, backup: Arc<Backup>) -> Restoring {
        let mut stages = VecDeque::new();
        for (part, signed) in backup.parts.iter().enumerate() {
            let is_needed = |state: &SharedBackup| {
                let terms = Terms { landmarks: Some(state.landmarks([])), ..self.terms(signed) };
                let site = &self.sites[backup.at];
                Restorer::new(&site.region, terms, &site.view.state).needs_shared(&site.view.state)
            };
            let directories = signed.directories.iter().rev().map(|saved| (&saved.state, is_needed(&saved.state)));
            let shared = |state: &SharedBackup, parts| Stage::Shared(Box::new(state.landmarks([])), parts, 0);
            let is_new = self.terms(signed).new_cluster;
            stages.extend(signed.source.batches(directories, is_new, &BTreeSet::new()).map(|batch| match batch {
                Batch::Shared(state, parts) => (part, shared(state, Some(parts))),
                Batch::EndOfShared(state) => (part, shared(state, None)),
                Batch::Removals(removals) => (part, Stage::Removals(removals)),
                Batch::Keys(keys) => (part, Stage::Keys(keys, 0)),
            }));
        }
        let (start, skipped) = (self.sites[backup.at].starts, BTreeSet::new());
        Restoring {
            backup,
            stages,
            start,
            by: By::Operator,
            skipped,
            same_replicas: BTreeSet::new(),
            is_complete: true,
        }
    }

    fn terms(&self, signed: &Signed) -> Terms {
        Terms { new_cluster: signed.cluster != self.cluster, ..Terms::new(signed.origin, Stamping::Recorded) }
    }

    pub(super) fn restoring_itself(&self, backup: Backup, is_certain: bool) -> Restoring {
        Restoring { by: By::Region { is_certain }, is_complete: is_certain, ..self.restoring(Arc::new(backup)) }
    }

    /// Runs `meridian restore` while the Regions work without faults. Returns whether it ends with 0.
    pub(crate) fn restore_to_end(&mut self, backup: Arc<Backup>) -> Result<bool, String> {
        let mut command = self.restoring(backup);
        while self.restore_next(&mut command) {
            if self.has_news() {
                self.settle()?;
            }
        }
        self.settle()?;
        Ok(command.is_complete)
    }

    /// Takes the next step of a restore, for all keys of a batch. Returns `false` when it has ended.
    pub(crate) fn restore_next(&mut self, command: &mut Restoring) -> bool {
        let (backup, at) = (Arc::clone(&command.backup), command.backup.at);
        let site = &self.sites[at];
        let is_ready = self.takes_part(at) && self.is_certain(at) && site.baseline.is_none() && site.has_own_keys();
        if command.by == By::Operator && !is_ready || self.is_closed(at) || site.starts != command.start {
            command.is_complete = false;
            return false;
        }
        let Some((part, stage)) = command.stages.pop_front() else {
            // As `kms_client::restore::apply` does, when an earlier part has returned the key afterwards.
            command.is_complete &= command.skipped.iter().all(|key_id| self.resource(at, key_id).is_none());
            if command.is_complete {
                self.tell_of_backup(&backup);
                backup.parts.iter().for_each(|signed| self.note_merged(at, signed));
            }
            return false;
        };
        self.sites[at].disk.has_restored = true;
        let signed = &backup.parts[part];
        let terms = Terms {
            is_certain: command.by != By::Region { is_certain: false },
            landmarks: if let Stage::Shared(landmarks, ..) = &stage { Some(*landmarks.clone()) } else { None },
            answers: command.same_replicas.iter().map(|key_id| (*key_id, Answer::SameReplica)).collect(),
            ..self.terms(signed)
        };
        if is_ready {
            self.tell_of_destructions(at);
        }
        let restorer = Restorer::new(&self.sites[at].region, terms, &self.sites[at].view.state);
        match stage {
            Stage::Shared(..) if !is_ready || command.by == (By::Region { is_certain: false }) => {
                command.is_complete = false
            }
            Stage::Shared(_, None, _) if !command.is_complete => {}
            Stage::Shared(landmarks, parts, steps) => {
                let bodies = self.shared_commands(at, &restorer, parts.as_deref());
                command.is_complete &= steps < STEPS_MAX;
                if !bodies.is_empty() && steps < STEPS_MAX {
                    bodies.into_iter().for_each(|body| self.propose_restored(at, body));
                    command.stages.push_front((part, Stage::Shared(landmarks, parts, steps + 1)));
                }
            }
            Stage::Removals(removals) => {
                if let Some(body) = restorer.plan_removals(&removals, &self.sites[at].disk.regional).1 {
                    command.is_complete &= self.submit(at, body);
                }
            }
            Stage::Keys(mut keys, steps) => {
                keys.retain(|(key, grants_after)| {
                    let offer = Offer { key, grants_after: *grants_after, consent: Consent::Given };
                    self.restore_key(command, signed, (&restorer, &offer), steps)
                });
                if !keys.is_empty() {
                    command.stages.push_front((part, Stage::Keys(keys, steps + 1)));
                }
            }
        }
        true
    }

    /// Returns the next commands of each part of a directory, or without parts the next one that ends its restore.
    fn shared_commands(&self, at: usize, restorer: &Restorer, parts: Option<&[SharedBackup]>) -> Vec<ControlBody> {
        let control = &self.sites[at].view.state;
        let Some(parts) = parts else { return restorer.finish_shared(control).into_iter().take(1).collect() };
        let next = |part: &SharedBackup| {
            let at_once = if part.directory.switches().next().is_some() { usize::MAX } else { 1 };
            restorer.plan_shared(part, control).into_iter().filter_map(|plan| plan.body).take(at_once)
        };
        restorer.begin_shared(control).map_or_else(|| parts.iter().flat_map(next).collect(), |body| vec![body])
    }

    /// Takes the next step for a key. Returns whether another one may follow.
    fn restore_key(
        &mut self,
        command: &mut Restoring,
        signed: &Signed,
        (restorer, offer): (&Restorer, &Offer<'_>),
        steps: u8,
    ) -> bool {
        let (at, site) = (command.backup.at, &self.sites[command.backup.at]);
        let (regional, control) = (&*site.disk.regional, &*site.view.state);
        let has_signed = &|bytes: &[u8], given: &[u8]| given == signature(self.cluster, bytes);
        let now = self.stamp_time(at, self.wall(at));
        let present =
            Present { regional, control, now, in_principals_file: &|_| false, has_signed, is_revoked: &|_| false };
        let KeyPlan { mut report, step } = restorer.plan(offer, &present);
        if step.is_none() && report.obstacle.is_none() {
            let handover = restorer.handover(offer, &present);
            report.obstacle = handover.and_then(|handover| self.ask_holders(at, report.key_id, handover));
        }
        self.trace(|world| format!("{}: restore of {:?}: {report:?}", world.sites[at].region, signed.origin.taken_at));

        // The key's owner knows that the Region has never deleted it.
        let was_deleted =
            || self.ledger.destroyed.iter().any(|(site, (key_id, _))| (*site, *key_id) == (at, report.key_id));
        let is_asked = matches!(report.obstacle, Some(Obstacle::Kinship { .. })) && command.by == By::Operator;
        if is_asked && !was_deleted() && command.same_replicas.insert(report.key_id) {
            return true;
        }

        let Some(step) = step.filter(|_| steps < STEPS_MAX) else {
            let is_complete = report.obstacle.is_none() && steps < STEPS_MAX;
            command.is_complete &= is_complete;
            command.skipped.extend(matches!(report.fate, Fate::NoMaterial | Fate::Destroyed).then_some(report.key_id));
            if is_complete && (command.by != By::Region { is_certain: false } || !report.key_id.is_multi_region()) {
                self.tell_of_key(at, report.key_id, &signed.told, false);
            }
            if report.obstacle == Some(Obstacle::NotHeld) && command.by == By::Operator && !self.is_unattended {
                self.replicate_as_advised(at, report.key_id);
            }
            return false;
        };
        let site = &self.sites[at];
        let seal = |id: &_, region: &_| site.view.state.region(region).map(|to| site.keyring().seal(to, id)).ok_or(());
        match step.action(seal, |id| Ok(wrapped(*id))) {
            Ok(Action::Propose(body)) => self.propose(at, body),
            Ok(Action::Submit(body)) => self.submit(at, body),
            Ok(Action::Reconcile) | Err(()) => self.step(at, &report.key_id),
        };
        true
    }

    /// Asks the holders that a Region reaches which versions their stores have.
    fn ask_holders(&self, at: usize, key_id: KeyId, mut handover: Handover) -> Option<Obstacle> {
        let holders: Vec<usize> = handover.holders().iter().filter_map(|holder| self.site(holder)).collect();
        for holder in holders {
            if self.reaches(at, holder)
                && let Some(record) = self.sites[holder].disk.regional.key(&key_id)
            {
                handover.confirm(&StoredKey::of(record).materials);
            }
        }
        handover.obstacle()
    }

    /// Follows the advice to replicate a key to the Region of a backup. Its owner enables it for that, and imports
    /// material unless that would hide a loss.
    pub(super) fn replicate_as_advised(&mut self, at: usize, key_id: KeyId) {
        let Some(primary) = self.latest.state.key_set(&key_id).and_then(|set| self.site(&set.primary)) else { return };
        let known = &self.latest.state.key_set(&key_id).unwrap().materials;
        let is_owed = |it: &_| self.ledger.ciphertexts.contains(it) && !self.ledger.destroyed.contains(&(primary, *it));
        let is_unused = known.iter().all(|it| !is_owed(&(key_id, it.material_id)));
        let import = if known.is_empty() { Request::ImportNew } else { Request::Import { expires: false } };
        let requests = [Request::CancelDeletion].into_iter().chain(is_unused.then_some(import));
        for request in requests.chain([Request::Enable, Request::Replicate(u8::try_from(at).unwrap())]) {
            if self.reaches(at, primary) && self.sites[primary].clock.wall == 0 {
                self.request(primary, request, Some(&key_id));
            }
        }
    }
}

impl super::Site {
    pub(super) fn keyring(&self) -> Keyring<'_> {
        Keyring(&self.region, self.disk.sealing)
    }

    /// Returns whether the Region's entry names the keys on its disk.
    pub(super) fn has_own_keys(&self) -> bool {
        self.view.state.region(&self.region).is_some_and(|entry| self.keyring().is_named_by(entry))
    }
}
