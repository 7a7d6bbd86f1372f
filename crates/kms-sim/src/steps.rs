//! The tasks of `kms_core::reconcile` with simulated cryptography ([`Boxes`]).

use kms_core::control::{
    ActivateMaterial, ControlBody, ControlState, KeySet, RecoveryBody, RegionEntry, ResealMaterial, SealedBox,
};
use kms_core::reconcile::{self, Install};
use kms_core::recovery::behind::Knowledge;
use kms_core::regional::{KeyRecord, NewMaterial, RegionalBody, RegionalState};
use kms_types::{DayLength, KeyId, KeyMaterialId, RegionName, Timestamp, limits};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The sealing key of a Region.
pub trait Boxes {
    /// Returns whether a Region's entry names this sealing key.
    fn is_named_by(&self, entry: &RegionEntry) -> bool;
    /// Opens a box that is sealed to this key.
    fn open(&self, sealed: &SealedBox) -> Option<KeyMaterialId>;
    /// Seals material to the key in a Region's entry.
    fn seal(&self, to: &RegionEntry, material_id: &KeyMaterialId) -> SealedBox;
}

/// Everything on which a Region's next step depends.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a, B> {
    /// The Region.
    pub region: &'a RegionName,
    /// The control state that the Region has applied.
    pub control: &'a ControlState,
    /// The Region's own state.
    pub regional: &'a RegionalState,
    /// Whether the Region may be behind.
    pub knowledge: Knowledge,
    /// The Region's sealing key.
    pub boxes: &'a B,
    /// The earlier and the later time of the Region's two clocks.
    pub clocks: [Timestamp; 2],
    /// The length of a day.
    pub day: DayLength,
}

/// One piece of work for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Submit a command to the regional log.
    Submit(RegionalBody),
    /// Submit a command that destroys something, after a linearisable read that leads to the same task.
    SubmitOnceCertain(RegionalBody),
    /// Submit this command only after the days of `kms_core::recovery::quarantine`.
    Quarantine(RegionalBody),
    /// Propose a command to the control log.
    Propose(ControlBody),
    /// Propose a command after a linearisable read that leads to the same task.
    ProposeOnceCertain(ControlBody),
    /// Propose this command if every holder reports that it has the material.
    ActivateOnceInstalled(ActivateMaterial),
}

impl<B: Boxes> Place<'_, B> {
    /// Returns the next task for a key. Returns `None` if the states agree, or if the Region has to wait for others.
    #[must_use]
    pub fn next_task(&self, key_id: &KeyId) -> Option<Task> {
        let Self { region, control, regional, knowledge, boxes, clocks, day } = *self;
        let has_sealing_key = control.region(region).is_none_or(|entry| boxes.is_named_by(entry));
        let may_act = has_sealing_key && knowledge == Knowledge::Current;
        let opens = |id: &KeyMaterialId, sealed: &SealedBox| boxes.open(sealed).as_ref() == Some(id);
        let corrected = |(entry, set): (&Arc<RegionEntry>, &Arc<KeySet>)| {
            let outdated = || reconcile::outdated_boxes(entry, (set, regional.key(key_id)?), opens);
            reconcile::withdrawn_report(entry, set, opens).or_else(outdated)
        };
        if let Some(body) = control.region(region).zip(control.key_set(key_id)).filter(|_| may_act).and_then(corrected)
        {
            return Some(Task::Propose(body));
        }
        let default_policy = &|_: &_| String::new();
        let place =
            reconcile::Place { region, control, regional, knowledge, has_sealing_key, clocks, day, default_policy };
        match place.next_task(key_id)? {
            reconcile::Task::Submit(body) => Some(Task::Submit(body)),
            reconcile::Task::SubmitOnceCertain(body) => Some(Task::SubmitOnceCertain(body)),
            reconcile::Task::Quarantine(body) => Some(Task::Quarantine(body)),
            reconcile::Task::Propose(body) => Some(Task::Propose(body)),
            reconcile::Task::Install(install) => self.install(&install),
            reconcile::Task::Reseal { to, materials } => {
                let boxes = materials.iter().map(|id| (*id, boxes.seal(&to, id))).collect();
                let (key_id, region, registered_at) = (*key_id, to.region.clone(), to.registered_at);
                recover(RecoveryBody::ResealMaterial(ResealMaterial { key_id, region, registered_at, boxes }))
            }
            reconcile::Task::ReturnVersions(mut body) => {
                for version in &mut body.versions {
                    for (to, sealed) in &mut version.boxes {
                        *sealed = boxes.seal(control.region(to)?, &version.material_id);
                    }
                }
                Some(Task::ProposeOnceCertain(ControlBody::Recovery(RecoveryBody::RestoreMaterial(body))))
            }
            reconcile::Task::ActivateOnceInstalled(set, material_id) => {
                Some(Task::ActivateOnceInstalled(ActivateMaterial {
                    key_id: *key_id,
                    expected_epoch: set.epoch,
                    material_id,
                    without: BTreeSet::new(),
                    on_demand_limit: limits::ON_DEMAND_ROTATIONS_MAX,
                }))
            }
            reconcile::Task::Forbidden(_) | reconcile::Task::Wait => None,
        }
    }

    /// Installs the materials whose boxes open. When none is left of those, reports the others.
    fn install(&self, install: &Install) -> Option<Task> {
        let set = &install.set;
        let opens = |id: &KeyMaterialId| {
            let sealed = set.material(id).and_then(|version| version.boxes.get(self.region));
            sealed.and_then(|sealed| self.boxes.open(sealed)).as_ref() == Some(id)
        };
        let (opened, materials): (Vec<_>, Vec<_>) = install.materials.iter().partition(|id| opens(id));
        let wrap = |material_id: KeyMaterialId| NewMaterial { material_id, wrapped: material_id.as_bytes().to_vec() };
        install
            .command(opened.into_iter().map(wrap).collect())
            .map(Task::Submit)
            .or_else(|| set.report_unopened(self.region, materials.into_iter().collect()).map(Task::Propose))
    }
}

/// Returns the material with which a Region encrypts: the newest that is activated and installed there. Repeats
/// `KeyEntry::new` of `kms-service` for keys whose material Meridian generates.
#[must_use]
pub fn encrypts_with(set: &KeySet, record: &KeyRecord) -> Option<KeyMaterialId> {
    let activated = set.materials.iter().rev().filter(|version| version.activation.is_some());
    activated.map(|version| version.material_id).find(|id| record.has_material(id))
}

fn recover(body: RecoveryBody) -> Option<Task> {
    Some(Task::Propose(ControlBody::Recovery(body)))
}
