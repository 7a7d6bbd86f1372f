//! Requests of clients and operators, with the checks that the service makes before it uses the core.

use super::{Keyring, Revocation, World};
use crate::cast;
use crate::steps::{Boxes as _, encrypts_with};
use kms_core::RotationSchedule;
use kms_core::control::{
    ActivateMaterial, AddReplica, ControlBody, KeySet, RestoreKeySet, SetRotation, StageMaterial, UpdatePrimary,
};
use kms_core::recovery::copies::Departure;
use kms_core::recovery::quarantine::is_held;
use kms_core::regional::{KeyRecord, RegionalBody, ScheduleDeletion};
use kms_types::{KeyId, KeyMaterialId, KeyState, KmsOperation, RotationType, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The waiting period that clients request, in days.
pub(crate) const WINDOW_DAYS: u32 = 7;
/// The period of automatic rotations, in days.
const ROTATION_DAYS: u32 = 90;

/// A kind of key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A multi-Region key with generated material.
    MultiRegion,
    /// A multi-Region key with imported material.
    MultiRegionImported,
    /// A single-Region key with generated material.
    SingleRegion,
    /// A single-Region key with imported material.
    SingleRegionImported,
}

/// A request to one Region about one key or, for changes of the members, about that Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// `CreateKey`.
    Create(Kind),
    /// `ReplicateKey` to the Region with this number.
    Replicate(u8),
    /// `RotateKeyOnDemand`.
    Rotate,
    /// `EnableKeyRotation` for a multi-Region key.
    ScheduleRotation,
    /// Completes a rotation without the Regions that lack the material.
    ActivateWithoutOthers,
    /// Makes the Region the primary one.
    Promote,
    /// Makes it the primary one of all keys with the same primary Region.
    TakeOver,
    /// Returns the keys that have left it.
    TakeBack,
    /// Creates or revokes an operator.
    ChangeOperators,
    /// Creates an access key, or a user for it.
    CreateAccessKey,
    /// Revokes an access key.
    Revoke(Revocation),
    /// `ScheduleKeyDeletion`.
    Delete,
    /// `CancelKeyDeletion`.
    CancelDeletion,
    /// `DisableKey`.
    Disable,
    /// `meridian keys disable --everywhere`.
    DisableEverywhere,
    /// `meridian keys enable --everywhere`.
    EnableEverywhere,
    /// `EnableKey`.
    Enable,
    /// `PutKeyPolicy`.
    PutPolicy,
    /// `RevokeGrant`, or `CreateGrant` for a key without one.
    ChangeGrant,
    /// `CreateAlias`, `UpdateAlias` or `DeleteAlias`.
    ChangeAlias,
    /// `ImportKeyMaterial` with new material.
    ImportNew,
    /// `ImportKeyMaterial` with material of the key.
    Import {
        /// Whether the material expires.
        expires: bool,
    },
    /// `DeleteImportedKeyMaterial`.
    DeleteImport,
    /// Adds the Region to the cluster.
    Join,
    /// Removes the Region from the cluster, if that loses no key.
    Leave,
    /// Creates a key again from the copy of the Region's disk.
    Restore,
}

impl World {
    /// Carries out a request. Returns `false` if the Region refuses it or has nothing to do.
    pub(crate) fn request(&mut self, at: usize, request: Request, key_id: Option<&KeyId>) -> bool {
        let record = key_id.and_then(|key_id| self.served(at, key_id)).cloned();
        match (request, key_id, record) {
            (Request::Create(kind), ..) => self.create(at, kind),
            (Request::Join, ..) => self.join(at),
            (Request::TakeBack, ..) => self.take_back(at),
            (Request::ChangeOperators, ..) => self.change_operators(at),
            (Request::CreateAccessKey, ..) => self.create_access_key(at),
            (Request::Revoke(how), ..) => self.revoke_access_key(at, how),
            (Request::Leave, ..) => {
                let (mut command, proposals) = (self.departing(at, Departure::Region, false), self.in_flight.len());
                self.advance(&mut command) && self.advance(&mut command) && self.in_flight.len() > proposals
            }
            (Request::Restore, Some(key_id), _) => self.restore(at, key_id),
            (_, _, None) | (Request::Restore, None, _) => false,
            (_, _, Some(record)) => self.request_about(at, request, &record),
        }
    }

    /// Returns a key resource unless requests get `NotFoundException`.
    pub(super) fn served(&self, at: usize, key_id: &KeyId) -> Option<&Arc<KeyRecord>> {
        let (site, set) = (&self.sites[at], self.sites[at].view.state.key_set(key_id));
        site.disk.regional.key(key_id).filter(|record| is_held(&site.region, set.map(AsRef::as_ref), record))
    }

    fn request_about(&mut self, at: usize, request: Request, record: &KeyRecord) -> bool {
        let (key_id, site) = (record.key_id, &self.sites[at]);
        let set = site.view.state.key_set(&key_id).filter(|set| set.primary == site.region).cloned();
        let enabled = record.state() == KeyState::Enabled && !self.orders(at, record).disable_key();
        let body = match (request, set) {
            (Request::Delete, _) => return self.schedule_deletion(at, key_id),
            (Request::CancelDeletion, _) => return self.acknowledge(at, key_id, RegionalBody::CancelDeletion(key_id)),
            (Request::Disable, _) => return self.acknowledge(at, key_id, RegionalBody::DisableKey(key_id)),
            (Request::DisableEverywhere, _) => return self.disable_everywhere(at, record),
            (Request::EnableEverywhere, _) => return self.end_order(at, record),
            (Request::Enable, _) => return self.enable(at, record),
            (Request::PutPolicy, _) => return self.put_policy(at, key_id),
            (Request::ChangeGrant, _) => return self.change_grant(at, key_id),
            (Request::ChangeAlias, _) => return self.change_alias(at, key_id),
            (Request::ImportNew | Request::Import { .. }, _)
                if !self.orders_allow(at, record, KmsOperation::ImportKeyMaterial) =>
            {
                return false;
            }
            (Request::ImportNew, _) => return self.import_new(at, record),
            (Request::Import { expires }, _) => return self.import_known(at, record, expires),
            (Request::DeleteImport, _) => return self.delete_import(at, record),
            (Request::TakeOver, _) => return self.take_over(at, &key_id),
            (Request::Promote, _) => return self.promote(at, &key_id),
            (Request::Rotate, _) if !key_id.is_multi_region() => return self.rotate_single_region_key(at, record),
            (Request::Replicate(to), Some(set)) if enabled => self.new_replica(at, &set, record, to),
            (Request::Rotate, Some(set)) if enabled && set.is_external() => activation(&set, BTreeSet::new()),
            (Request::Rotate, Some(set)) if enabled => self.new_material(at, &set, RotationType::OnDemand),
            (Request::ScheduleRotation, Some(set)) if enabled && !set.is_external() => {
                // No run lasts a whole period, so the first rotation comes early.
                let next_at = self.now.plus(Self::day().days(1));
                let schedule = Some(RotationSchedule { period_days: ROTATION_DAYS, next_at });
                Some(ControlBody::SetRotation(SetRotation { key_id, expected_epoch: set.epoch, schedule }))
            }
            (Request::ActivateWithoutOthers, Some(set)) => self.activation_without_others(&set),
            _ => None,
        };
        body.is_some_and(|body| self.propose(at, body))
    }

    fn new_replica(&mut self, at: usize, set: &KeySet, record: &KeyRecord, to: u8) -> Option<ControlBody> {
        let (initial, site) = (self.new_properties(), &self.sites[at]);
        let replica = self.sites.get(usize::from(to))?.region.clone();
        let line = site.view.state.region(&replica).filter(|_| !set.is_held_by(&replica))?;
        let keyring = Keyring(&site.region, site.disk.sealing);
        let seal = |id: KeyMaterialId| record.has_material(&id).then(|| (id, keyring.seal(line, &id)));
        let generated = set.materials.iter().filter(|_| !set.is_external());
        // A witness has no key to seal to.
        (!line.sealing_public_key.is_empty()).then_some(())?;
        Some(ControlBody::AddReplica(AddReplica {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            boxes: generated.map(|version| seal(version.material_id)).collect::<Option<_>>()?,
            replica,
            initial,
            primary_tags: BTreeMap::new(),
        }))
    }

    pub(super) fn new_material(&mut self, at: usize, set: &KeySet, rotation_type: RotationType) -> Option<ControlBody> {
        let material_id = cast::material(self.draw());
        let site = &self.sites[at];
        let keyring = Keyring(&site.region, site.disk.sealing);
        let seal = |to| Some((Clone::clone(to), keyring.seal(site.view.state.region(to)?, &material_id)));
        set.staged().is_none().then_some(())?;
        Some(ControlBody::StageMaterial(StageMaterial {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            material_id,
            rotation_type,
            boxes: set.holders.keys().map(seal).collect::<Option<_>>()?,
            next_rotation_at: (rotation_type == RotationType::Automatic)
                .then(|| self.now.plus(Self::day().days(ROTATION_DAYS))),
            on_demand_limit: limits::ON_DEMAND_ROTATIONS_MAX,
        }))
    }

    fn activation_without_others(&self, set: &KeySet) -> Option<ControlBody> {
        let material_id = set.staged()?.material_id;
        let lacks = |region: &&kms_types::RegionName| {
            let record = self.site(region).and_then(|site| self.sites[site].disk.regional.key(&set.key_id));
            !record.is_some_and(|record| record.has_material(&material_id))
        };
        let without = set.holders.keys().filter(lacks).cloned().collect::<BTreeSet<_>>();
        (!without.is_empty() && !without.contains(&set.primary)).then(|| activation(set, without))?
    }

    /// Promotes a Region. The plan needs a linearisable read and a usable replica there.
    fn promote(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let Some(set) = site.view.state.key_set(key_id).filter(|_| self.is_certain(at)) else { return false };
        let usable = self.can_be_primary(at, key_id);
        let (from, to, expected_epoch) = (set.primary.clone(), site.region.clone(), set.epoch);
        let body = UpdatePrimary { key_id: *key_id, from, to, expected_epoch, is_departure: false };
        usable && body.from != body.to && self.propose(at, ControlBody::UpdatePrimary(body))
    }

    fn schedule_deletion(&mut self, at: usize, key_id: KeyId) -> bool {
        let site = &self.sites[at];
        let set = site.view.state.key_set(&key_id);
        let waits = set.is_some_and(|set| set.primary == site.region && set.replicas().next().is_some());
        let deletion_date = (!waits).then(|| self.latest_time(at).plus(Self::day().days(WINDOW_DAYS)));
        let body = ScheduleDeletion { key_id, window_days: WINDOW_DAYS, deletion_date };
        self.acknowledge(at, key_id, RegionalBody::ScheduleDeletion(body))
    }

    /// Proposes a key set from the copy of a disk, as the Region's own.
    fn restore(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let set = site.copy.as_ref().and_then(|copy| copy.view.state.key_set(key_id));
        let Some(set) = set.filter(|set| set.is_held_by(&site.region) && set.staged().is_none()) else { return false };
        let (mut set, region) = (KeySet::clone(set), site.region.clone());
        set.primary.clone_from(&region);
        set.holders = BTreeMap::from([(region.clone(), kms_core::control::Holder::new(self.now, Default::default()))]);
        set.materials.iter_mut().for_each(|version| version.boxes.retain(|holder, _| *holder == region));
        self.propose(at, ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set))))
    }

    /// Returns a Region that still has a key which it no longer holds.
    pub(crate) fn former_holder(&self) -> Option<(KeyId, usize)> {
        let mut places = self.latest.state.key_sets().flat_map(|set| (0..self.sites.len()).map(move |at| (set, at)));
        let is_former = |(set, at): &(&Arc<KeySet>, usize)| {
            let site = &self.sites[*at];
            !set.is_held_by(&site.region) && site.disk.regional.key(&set.key_id).is_some()
        };
        places.find(is_former).map(|(set, at)| (set.key_id, at))
    }

    /// Returns the material with which a Region encrypts now, if it does.
    pub(crate) fn encrypts_with(&self, at: usize, key_id: &KeyId) -> Option<KeyMaterialId> {
        let site = &self.sites[at];
        let record = self.served(at, key_id).filter(|it| it.state_at(self.earliest(at)) == KeyState::Enabled)?;
        if self.orders(at, record).disable_key() {
            return None;
        }
        if record.is_multi_region() {
            encrypts_with(site.view.state.key_set(key_id)?, record)
        } else {
            record.current_material().map(|version| version.material_id)
        }
    }
}

fn activation(set: &KeySet, without: BTreeSet<kms_types::RegionName>) -> Option<ControlBody> {
    Some(ControlBody::ActivateMaterial(ActivateMaterial {
        key_id: set.key_id,
        expected_epoch: set.epoch,
        material_id: set.staged()?.material_id,
        without,
        on_demand_limit: limits::ON_DEMAND_ROTATIONS_MAX,
    }))
}
