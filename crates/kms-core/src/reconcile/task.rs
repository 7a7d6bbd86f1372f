//! The command for the next step of a multi-Region key. The caller only opens and seals boxes, and asks other Regions.

use super::{Step, creation, forbidden_step, forbidding, next_allowed_step};
use crate::control::{
    ControlBody, ControlState, Holder, HolderStatus, InitialProperties, KeptProperties, KeySet, RecoveryBody,
    RegionEntry, ReportImport, RestoreMaterial,
};
use crate::recovery::behind::{Knowledge, change, later_in_log};
use crate::recovery::legacy::{is_from_replay, migrated_expiries};
use crate::recovery::lost_versions;
use crate::recovery::merge::{Cells, Replica, later_replica};
use crate::recovery::quarantine::{follows_deletion, is_quarantined};
use crate::recovery::restore::{Addition, Offered};
use crate::regional::{
    InstallMaterial, KeyRecord, KeyStamps, Lifecycle, NewMaterial, Property, RegionalBody, RegionalState, Removal,
    Stamp,
};
use crate::steady_clock::STEP;
use kms_types::{AccountId, DayLength, KeyId, KeyMaterialId, RegionName, Timestamp};
use std::sync::Arc;

/// Everything on which a Region's next task depends.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The Region.
    pub region: &'a RegionName,
    /// The control state that the Region has applied.
    pub control: &'a ControlState,
    /// The Region's own state.
    pub regional: &'a RegionalState,
    /// Whether the Region may be behind.
    pub knowledge: Knowledge,
    /// Whether the Region has the sealing key that its entry names. Otherwise it can open no box.
    pub has_sealing_key: bool,
    /// The earlier and the later time of the Region's two clocks.
    pub clocks: [Timestamp; 2],
    /// The length of a day.
    pub day: DayLength,
    /// Returns the key policy for a key whose own is lost.
    pub default_policy: &'a dyn Fn(&AccountId) -> String,
}

impl std::fmt::Debug for Place<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Place({}, {:?})", self.region, self.knowledge)
    }
}

/// One piece of work for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Submit a command to the regional log.
    Submit(RegionalBody),
    /// Submit a command that destroys something, after a linearisable read that leads to the same task.
    SubmitOnceCertain(RegionalBody),
    /// Keep the key resource, and submit this command only after the days of [`crate::recovery::quarantine`].
    Quarantine(RegionalBody),
    /// Propose a command to the control log.
    Propose(ControlBody),
    /// Open boxes, install their material, and report those that do not open.
    Install(Install),
    /// Seal these versions again for a Region that cannot open its boxes.
    Reseal {
        /// The Region.
        to: Arc<RegionEntry>,
        /// The versions, all of which are installed here.
        materials: Vec<KeyMaterialId>,
    },
    /// Seal the material into the empty boxes and propose the command, after a linearisable read that leads to the same task.
    ReturnVersions(Box<RestoreMaterial>),
    /// Activate the staged material if every holder reports that it has the material.
    ActivateOnceInstalled(Arc<KeySet>, KeyMaterialId),
    /// Do nothing, because the residency rule with this name forbids the key here.
    Forbidden(String),
    /// Check the key again later.
    Wait,
}

/// See [`Task::Install`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Install {
    /// The key set with the boxes.
    pub set: Arc<KeySet>,
    /// The versions whose boxes are to be opened, oldest first.
    pub materials: Vec<KeyMaterialId>,
    /// Whether the key becomes usable, if its current material is among the opened or installed ones.
    complete: bool,
    disabled: bool,
}

impl Install {
    /// Returns the command that installs the opened material, or `None` if it would change nothing.
    #[must_use]
    pub fn command(&self, opened: Vec<NewMaterial>) -> Option<RegionalBody> {
        let is_missing =
            |id: &KeyMaterialId| self.materials.contains(id) && !opened.iter().any(|new| new.material_id == *id);
        let complete = self.complete && self.set.current().is_some_and(|version| !is_missing(&version.material_id));
        let (key_id, disabled) = (self.set.key_id, self.disabled && complete);
        let body = InstallMaterial { key_id, materials: opened, complete, disabled };
        (complete || !body.materials.is_empty()).then_some(RegionalBody::InstallMaterial(body))
    }
}

impl Place<'_> {
    /// Returns the next task for a multi-Region key, or `None` if the states agree. Call it again after each task.
    ///
    /// A Region that may be behind only adds material to its keys. Any other task could follow from a state that the
    /// control log has left long ago, or report old properties as new ones. Below the floor it does no more either.
    #[must_use]
    pub fn next_task(&self, key_id: &KeyId) -> Option<Task> {
        let task = self.task_when_current(key_id)?;
        let is_safe = matches!(task, Task::Install(Install { complete: false, .. }) | Task::Forbidden(_));
        let may_change = self.knowledge == Knowledge::Current && !self.control.is_below_floor();
        Some(if is_safe || may_change { task } else { Task::Wait })
    }

    /// Returns the next task, whether or not the Region may take it now.
    #[must_use]
    pub fn task_when_current(&self, key_id: &KeyId) -> Option<Task> {
        let (set, record) = (self.control.key_set(key_id), self.regional.key(key_id).map(AsRef::as_ref));
        let migrated = record.and_then(|record| migrated_expiries((self.region, self.control), self.regional, record));
        if let Some(body) = migrated.and_then(|cells| change(self.regional, cells)) {
            return Some(Task::Submit(body));
        }
        if let Some(task) = set.zip(record).and_then(|(set, record)| self.exchange_disable_order(set, record)) {
            return Some(task);
        }

        let may_hold = |holder: &RegionName| {
            (holder != self.region || self.has_sealing_key)
                && set.is_none_or(|set| forbidding(self.control, set, record, holder).is_none())
        };
        let step = next_allowed_step(self.region, set.map(AsRef::as_ref), record, &may_hold);
        let rule = step.as_ref().and_then(|step| forbidden_step(self.region, self.control, record, key_id, step));
        let is_held = record.is_some_and(|record| self.regional.is_deletion_held(record));
        let step = step.filter(|step| match step {
            Step::StartDeletionClock { .. } => !is_held,
            // An empty store gets its sealing key after the control log has recorded the loss. A restore would take an
            // earlier report for a deletion.
            Step::ReportImport { present: false, .. } => self.has_sealing_key,
            _ => true,
        });
        // The removal of a tag that forbids the step must reach the control log.
        if (rule.is_some() || matches!(step, None | Some(Step::DriveRotation(_))))
            && let (Some(set), Some(record)) = (set, record)
            && let Some(task) = self.exchange_properties(set, record).or_else(|| self.exchange_schedule(set, record))
        {
            return Some(task);
        }
        let may_return = |set: &KeySet, record| match step {
            None | Some(Step::DriveRotation(_) | Step::ForgetMaterial(_)) => true,
            Some(Step::Destroy) => !set.is_held_by(self.region) && is_quarantined(self.region, self.control, record),
            Some(_) => false,
        };
        if let (Some(set), Some(record)) = (set, record)
            && may_return(set, record)
            && let Some(body) = lost_versions::return_command(self.region, self.control, (set, record), &may_hold)
        {
            return Some(if self.has_sealing_key { Task::ReturnVersions(Box::new(body)) } else { Task::Wait });
        }
        if let Some(rule) = rule {
            return Some(Task::Forbidden(rule.name.clone()));
        }
        if let (None, Some(set), Some(record)) = (&step, set, record)
            && !is_held
            && self.has_needless_clock(set, record)
        {
            return Some(Task::Submit(RegionalBody::AwaitReplicaDeletion(*key_id)));
        }
        let step = step?;
        Some(self.task_for(step, *key_id, set, record).unwrap_or(Task::Wait))
    }

    /// Returns whether a primary key counts down to its deletion although it has replicas. Its clock starts while a restore has
    /// made another Region the primary one, before a later source returns that role.
    fn has_needless_clock(&self, set: &KeySet, record: &KeyRecord) -> bool {
        let has_replicas = set.primary == *self.region && set.replicas().next().is_some();
        has_replicas && set.primary_claim.is_some() && matches!(record.lifecycle, Lifecycle::PendingDeletion { .. })
    }

    /// Returns the task that applies the latest order to disable the key, or returns it to a control log that lacks it. The
    /// resource of a former replica returns its order too, because the order binds the successor.
    fn exchange_disable_order(&self, set: &KeySet, record: &KeyRecord) -> Option<Task> {
        let is_held = set.holders.get(self.region)?.added_at == record.created_at;
        if is_held && let Some(order) = set.pending_order(self.regional, record) {
            let body = RegionalBody::ApplyDisableOrder(set.key_id, order);
            return (record.lifecycle != Lifecycle::Creating).then_some(Task::Submit(body));
        }

        let applied = self.regional.stamps(record).disable_order.at_level(self.control.format_level());
        let is_lost = applied > set.disable_order;
        is_lost.then_some(Task::Propose(ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(set.key_id, applied))))
    }

    /// Returns the task that brings the control log's copy of the properties and the key resource to their merge. The
    /// Region recovers the properties from that copy after losing its disk.
    fn exchange_properties(&self, set: &KeySet, record: &KeyRecord) -> Option<Task> {
        let is_own = |holder: &&Holder| holder.status == HolderStatus::Ready && holder.added_at == record.created_at;
        let holder = set.holders.get(self.region).filter(is_own)?;
        // A replica that was created again after its deletion gets that deletion back, with a date that is held.
        let removal = Removal::Key(set.key_id);
        let tombstone = self.regional.removal(&removal).map(|stamp| Cells::of_removals([(removal, stamp)]));
        if let Some(deletion) = tombstone.and_then(|cells| change(self.regional, cells)) {
            return Some(Task::Submit(deletion));
        }
        let (stamps, level) = (self.regional.stamps(record), self.control.format_level());
        if holder.kept.as_ref().is_some_and(|kept| kept.match_record(record, &stamps, level)) {
            return None;
        }
        // A proposal of a lost store may be committed after this one has started.
        if let Some(later) = later_in_log(self.regional, record, holder) {
            return Some(Task::Submit(later));
        }
        let kept = KeptProperties::of(record, &stamps, level)?;
        let body = RecoveryBody::KeepProperties { key_id: set.key_id, added_at: record.created_at, kept };
        Some(Task::Propose(ControlBody::Recovery(body)))
    }

    /// Returns the task that gives the later rotation schedule to the key set or to the key resource. The resource keeps a
    /// copy for a control log that goes back.
    fn exchange_schedule(&self, set: &KeySet, record: &KeyRecord) -> Option<Task> {
        let stamps = self.regional.stamps(record);
        let own = stamps.own.get(&Property::Rotation).copied().unwrap_or_default().time();
        if own < set.rotation_set_at {
            return change(self.regional, Cells::of_schedule(record, &stamps, set)).map(Task::Submit);
        }
        let may_propose = self.control.takes_keys(self.region);
        let addition = Addition { region: self.region, control: self.control, set, may_hold: &|_| false };
        let body = addition.command(Offered { rotation: Some((record.rotation, own)), ..Offered::default() })?;
        may_propose.then(|| Task::Propose(ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body)))))
    }

    fn creation(&self, set: &KeySet, holder: &Holder, mut kept: KeptProperties) -> Task {
        let mut listed = self.control.beginning(&set.key_id, self.region, holder);
        if self.has_returned_from_store(holder) {
            listed = Stamp::UNKNOWN;
        }
        if let Some(stamps) = &mut kept.stamps {
            // A replica that has returned from a backup began before the control log added it again.
            listed = listed.min(stamps.base);
            // A backup that is still to return replaces the default policy, but not one that a caller has chosen.
            let has_returned =
                stamps.lineage.is_some() || holder.kept.is_some() && holder.status != HolderStatus::Ready;
            let is_chosen = !has_returned && kept.properties.policy != (self.default_policy)(&set.account);
            if is_chosen && stamps.base == Stamp::UNKNOWN {
                stamps.own.entry(Property::Policy).or_insert(Stamp::at(holder.added_at));
            }
        }
        let is_recovered = holder.status == HolderStatus::Ready && holder.kept.is_some() && kept.stamps.is_none();
        let stamps = kept.stamps.get_or_insert_default();
        if stamps.base == Stamp::UNKNOWN && follows_deletion(self.region, self.control, &set.key_id) {
            stamps.outrank_deleted_replica(holder.added_at);
        } else if is_recovered && listed == Stamp::UNKNOWN {
            // The key has returned from a backup, so no history shows its earlier replicas. The log's copy counts as any source
            // without stamps that was written after the creation.
            stamps.base = Stamp::at(holder.added_at).replaced_at(holder.added_at);
        } else if listed == Stamp::UNKNOWN && !is_recovered && holder.kept.as_ref().is_none_or(|it| it.stamps.is_none())
        {
            stamps.mark_awaited();
        }
        Task::Submit(creation(set, holder.added_at, kept, listed))
    }

    /// Returns whether the control log has added a replica again that was set aside. Only the store knows when it began.
    fn has_returned_from_store(&self, holder: &Holder) -> bool {
        let lacks_stamps = holder.kept.as_ref().is_some_and(|kept| kept.stamps.is_none());
        lacks_stamps && holder.status != HolderStatus::Ready
    }

    /// Returns `None` if the step has to wait.
    fn task_for(
        &self,
        step: Step,
        key_id: KeyId,
        set: Option<&Arc<KeySet>>,
        record: Option<&KeyRecord>,
    ) -> Option<Task> {
        let holder = set.and_then(|set| set.holders.get(self.region));
        Some(match step {
            Step::Destroy => self.end_resource(set, record?)?,
            Step::CreateResource => self.creation(set?, holder?, self.properties(set?, holder?)?),
            Step::Install { materials, complete } => self.install(set?, record?, materials, complete)?,
            Step::ReportReady => match record?.deletion().filter(|it| it.at.is_none() && !self.regional.is_held(it)) {
                // A former primary has returned, and may lack its replicas. No caller has begun its waiting period.
                Some(date) => Task::Submit(RegionalBody::SuspendDestructions(vec![date])),
                None => Task::Propose(ControlBody::ReplicaReady { key_id, added_at: holder?.added_at }),
            },
            Step::Reseal { region, materials } => {
                Task::Reseal { to: Arc::clone(self.control.region(&region)?), materials }
            }
            Step::StartDeletionClock { window_days } => {
                // After a start of the machine both clocks can be behind, and no caller's signature confirms the time.
                let [earliest, latest] = self.clocks;
                let deletion_date =
                    (latest.since(earliest) <= STEP).then(|| latest.plus(self.day.days(window_days)))?;
                Task::Submit(RegionalBody::StartDeletionClock { key_id, deletion_date })
            }
            Step::DriveRotation(material_id) => Task::ActivateOnceInstalled(Arc::clone(set?), material_id),
            Step::ExpectMaterial(body) => Task::Submit(RegionalBody::ExpectMaterial(Box::new(body))),
            Step::SettleMaterial(material_id) => Task::Submit(RegionalBody::SettleMaterial { key_id, material_id }),
            Step::ForgetMaterial(material_id) => {
                let created_at = record?.material(&material_id)?.created_at;
                let is_withdrawn = self.control.was_withdrawn(&key_id, &material_id);
                Task::SubmitOnceCertain(RegionalBody::ForgetMaterial { key_id, material_id, created_at, is_withdrawn })
            }
            Step::ReportImport { material_id, present } => {
                let report = ReportImport { key_id, added_at: holder?.added_at, material_id, present };
                Task::Propose(ControlBody::ReportImport(report))
            }
        })
    }

    /// Returns the task for a key resource that the key set no longer names.
    fn end_resource(&self, set: Option<&Arc<KeySet>>, record: &KeyRecord) -> Option<Task> {
        let KeyRecord { key_id, created_at, .. } = *record;
        let destroy = RegionalBody::DestroyReplica { key_id, created_at };
        let is_quarantined = is_quarantined(self.region, self.control, record);
        let is_allowed = forbidden_step(self.region, self.control, None, &key_id, &Step::CreateResource).is_none();
        let Some((set, holder)) = set.filter(|_| is_allowed).and_then(|set| Some((set, set.holders.get(self.region)?)))
        else {
            return Some(if is_quarantined { Task::Quarantine(destroy) } else { Task::SubmitOnceCertain(destroy) });
        };
        let Some(kept) = self.properties(set, holder) else {
            return (!is_quarantined).then_some(Task::SubmitOnceCertain(destroy));
        };
        let Task::Submit(RegionalBody::CreateReplica(mut new)) = self.creation(set, holder, kept.clone()) else {
            return None;
        };
        let stored = Replica::of(record, &self.regional.stamps(record));
        let may_succeed = new.replica().may_succeed(stored);
        if may_succeed {
            // This drops the earlier aliases and grants without tombstones, so that a source of the new resource returns its own.
            new.stamps.listed = new.replica().lineage.began;
        }
        let renewed = || KeyRecord { created_at: new.created_at, ..record.clone() };
        let mut returning = new.is_return_of(record).then(|| Cells::of_kept(&renewed(), &kept, &new.stamps));
        if let Some(cells) = returning.as_mut() {
            // The source that has joined and the store may have different replicas. The resource continues the later one.
            cells.close_former(key_id, stored);
            let continued = stored.continued_at(new.created_at).filter(|_| !may_succeed);
            let joined = new.stamps.lineage.filter(|_| !stored.may_succeed(new.replica()));
            new.stamps.lineage = later_replica(joined, continued);
        }
        if let Some(closing) = self.regional.closing(record, &new) {
            return Some(Task::SubmitOnceCertain(closing));
        }
        let is_changed = self.regional.has_requests_after(record, new.stamps.listed);
        if !is_quarantined && !is_changed {
            return Some(Task::SubmitOnceCertain(destroy));
        }
        // The resource is usable as soon as it is renewed, so it takes later properties first.
        let cells =
            returning.or_else(|| is_changed.then(|| Cells::of_successor(record, &kept, &new.stamps, is_quarantined)));
        let later = cells.and_then(|cells| change(self.regional, cells));
        Some(Task::SubmitOnceCertain(later.unwrap_or(RegionalBody::RenewReplica { created_at, new })))
    }

    fn install(&self, set: &Arc<KeySet>, record: &KeyRecord, ids: Vec<KeyMaterialId>, complete: bool) -> Option<Task> {
        if !ids.is_empty() && !self.has_sealing_key {
            return None;
        }
        let mut disabled = false;
        if complete {
            let holder = set.holders.get(self.region)?;
            let kept = self.properties(set, holder)?;
            if is_from_replay(self.regional, record, holder) && !kept.properties.match_record(record) {
                return Some(self.creation(set, holder, kept));
            }
            // A proposal of a lost store may have been committed since the resource was created.
            if !kept.properties.match_record(record)
                && let Some(later) = later_in_log(self.regional, record, holder)
            {
                return Some(Task::Submit(later));
            }
            // A control log that has gone back lacks the key state with which the resource was created.
            let logged = kept.stamps.as_ref().map(|stamps| stamps.of(&Property::State));
            let own = self.regional.stamps(record).own.get(&Property::State).copied();
            let logged_order = kept.stamps.as_ref().map(|stamps| stamps.disable_order).unwrap_or_default();
            disabled = !kept.enabled || own > logged || self.regional.stamps(record).disable_order > logged_order;
        }
        Some(Task::Install(Install { set: Arc::clone(set), materials: ids, complete, disabled }))
    }

    /// Returns the properties with which a key resource becomes usable, whatever the origin of its material.
    fn properties(&self, set: &KeySet, holder: &Holder) -> Option<KeptProperties> {
        let mut kept = match &holder.status {
            // Only a key that returns from a backup has kept properties before it is ready.
            HolderStatus::Creating(initial) => KeptProperties {
                properties: initial.clone(),
                enabled: holder.kept.as_ref().is_none_or(|kept| kept.enabled),
                awaits_deletion: false,
                stamps: match &holder.kept {
                    Some(kept) => kept.stamps.clone(),
                    None => Some(KeyStamps {
                        disable_order: holder.added_after,
                        ..KeyStamps::since(self.control.beginning(&set.key_id, self.region, holder))
                    }),
                },
            },
            HolderStatus::Ready => self.lost_properties(set)?,
        };
        // The control log has gone back to before a deletion that this store has carried out.
        if let Some(stamps) = &kept.stamps {
            let replica = Replica::new(holder.added_at, stamps.base, stamps.lineage);
            let destroyed = self.regional.removal(&Removal::Key(set.key_id));
            kept.enabled &= !replica.is_destroyed(stamps.of(&Property::State), destroyed);
        }
        Some(kept)
    }

    /// Returns the properties of a key resource that was on a lost disk: its own from the control log, otherwise those
    /// of another holder, the primary first. `None` if the control log has none yet.
    fn lost_properties(&self, set: &KeySet) -> Option<KeptProperties> {
        let kept_by = |region| set.holders.get(region)?.kept.clone();
        let borrowed = || [&set.primary].into_iter().chain(set.holders.keys()).find_map(kept_by);
        // Another Region's stamps say nothing about this one.
        let kept = kept_by(self.region).or_else(|| Some(KeptProperties { stamps: None, ..borrowed()? }));
        // If no other Region holds the key, its policy is lost. The default policy keeps the key manageable.
        kept.or_else(|| {
            let properties = InitialProperties { policy: (self.default_policy)(&set.account), ..Default::default() };
            (set.holders.len() == 1).then_some(KeptProperties {
                properties,
                enabled: true,
                awaits_deletion: false,
                stamps: None,
            })
        })
    }
}
