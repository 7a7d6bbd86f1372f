//! Requests of clients and operators, with the checks that the service makes before it uses the core.

use super::{Keyring, World};
use crate::cast;
use crate::steps::{Boxes as _, encrypts_with};
use kms_core::control::{
    ActivateMaterial, AddReplica, ControlBody, CreateKeySet, InitialProperties, KeySet, MembershipBody, RestoreKeySet,
    StageMaterial, UpdatePrimary,
};
use kms_core::regional::{KeyRecord, RegionalBody, ScheduleDeletion};
use kms_types::{KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsage, Origin, RotationType, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The waiting period that clients request, in days.
pub(crate) const WINDOW_DAYS: u32 = 7;

/// A request to one Region about one key or, for changes of the members, about that Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// `CreateKey`, for a multi-Region key.
    Create,
    /// `ReplicateKey` to the Region with this number.
    Replicate(u8),
    /// `RotateKeyOnDemand`.
    Rotate,
    /// Completes a rotation without the Regions that lack the material.
    ActivateWithoutOthers,
    /// Makes the Region the primary one.
    Promote,
    /// `ScheduleKeyDeletion`.
    Delete,
    /// `CancelKeyDeletion`.
    CancelDeletion,
    /// `DisableKey`.
    Disable,
    /// `EnableKey`.
    Enable,
    /// Adds the Region to the cluster.
    Join,
    /// Removes the Region from the cluster.
    Leave,
    /// Gives the Region a new node.
    Replace,
    /// Creates a key again from the copy of the Region's disk.
    Restore,
}

impl World {
    /// Carries out a request. Returns `false` if the Region refuses it or has nothing to do.
    pub(crate) fn request(&mut self, at: usize, request: Request, key_id: Option<&KeyId>) -> bool {
        let region = self.sites[at].region.clone();
        let node_id = self.sites[at].node_id;
        match (request, key_id) {
            (Request::Create, _) => self.create(at),
            (Request::Join, _) => {
                let body = MembershipBody::Add(self.new_member(&region));
                self.standing(at).is_none_or(|standing| !standing.takes_part()) && self.change_members(body)
            }
            (Request::Leave, _) => match self.move_a_primary_away(at) {
                Some(moving) => moving,
                None => self.change_members(MembershipBody::BeginRemoval { node_id, relies_on: Default::default() }),
            },
            (Request::Replace, _) => {
                let body =
                    MembershipBody::Replace { node_id, by: self.new_member(&region), relies_on: Default::default() };
                self.can_spare(at) && self.change_members(body)
            }
            (_, None) => false,
            (Request::Restore, Some(key_id)) => self.restore(at, key_id),
            (Request::Delete, Some(key_id)) => self.schedule_deletion(at, key_id),
            (Request::CancelDeletion, Some(key_id)) => self.submit(at, RegionalBody::CancelDeletion(*key_id)),
            (Request::Disable, Some(key_id)) => self.submit(at, RegionalBody::DisableKey(*key_id)),
            (Request::Enable, Some(key_id)) => self.submit(at, RegionalBody::EnableKey(*key_id)),
            (Request::Promote, Some(key_id)) => self.promote(at, key_id),
            (Request::Replicate(_) | Request::Rotate | Request::ActivateWithoutOthers, Some(key_id)) => {
                let site = &self.sites[at];
                let set = site.view.state.key_set(key_id).filter(|set| set.primary == site.region).cloned();
                let record = site.disk.regional.key(key_id).cloned();
                let (Some(set), Some(record)) = (set, record) else { return false };
                self.request_to_primary(at, request, &set, &record)
            }
        }
    }

    fn request_to_primary(&mut self, at: usize, request: Request, set: &KeySet, record: &KeyRecord) -> bool {
        let enabled = record.state() == KeyState::Enabled;
        let body = match request {
            Request::Replicate(to) if enabled => self.new_replica(at, set, record, to),
            Request::Rotate if enabled => self.new_material(at, set),
            Request::ActivateWithoutOthers => self.activation_without_others(set),
            _ => None,
        };
        body.is_some_and(|body| self.propose(at, body))
    }

    fn create(&mut self, at: usize) -> bool {
        let number = self.draw();
        let site = &self.sites[at];
        let keyring = Keyring(&site.region, site.disk.sealing);
        let Some(own) = site.view.state.region(&site.region).filter(|line| keyring.is_named_by(line)) else {
            return false;
        };
        let material_id = cast::material(number);
        let body = CreateKeySet {
            key_id: cast::multi_region_key(number),
            account: cast::account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            origin: Origin::AwsKms,
            first: Some((material_id, keyring.seal(own, &material_id))),
            initial: InitialProperties::default(),
        };
        self.propose(at, ControlBody::CreateKeySet(body))
    }

    fn new_replica(&self, at: usize, set: &KeySet, record: &KeyRecord, to: u8) -> Option<ControlBody> {
        let site = &self.sites[at];
        let replica = self.sites.get(usize::from(to))?.region.clone();
        let line = site.view.state.region(&replica).filter(|_| !set.is_held_by(&replica))?;
        let keyring = Keyring(&site.region, site.disk.sealing);
        let seal = |id: KeyMaterialId| record.has_material(&id).then(|| (id, keyring.seal(line, &id)));
        Some(ControlBody::AddReplica(AddReplica {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            boxes: set.materials.iter().map(|version| seal(version.material_id)).collect::<Option<_>>()?,
            replica,
            initial: InitialProperties::default(),
            primary_tags: BTreeMap::new(),
        }))
    }

    fn new_material(&mut self, at: usize, set: &KeySet) -> Option<ControlBody> {
        let material_id = cast::material(self.draw());
        let site = &self.sites[at];
        let keyring = Keyring(&site.region, site.disk.sealing);
        let seal = |to| Some((Clone::clone(to), keyring.seal(site.view.state.region(to)?, &material_id)));
        set.staged().is_none().then_some(())?;
        Some(ControlBody::StageMaterial(StageMaterial {
            key_id: set.key_id,
            expected_epoch: set.epoch,
            material_id,
            rotation_type: RotationType::OnDemand,
            boxes: set.holders.keys().map(seal).collect::<Option<_>>()?,
            next_rotation_at: None,
            on_demand_limit: limits::ON_DEMAND_ROTATIONS_MAX,
        }))
    }

    fn activation_without_others(&self, set: &KeySet) -> Option<ControlBody> {
        let material_id = set.staged()?.material_id;
        let lacks = |region: &&kms_types::RegionName| {
            let record = self.site(region).and_then(|site| self.sites[site].disk.regional.key(&set.key_id));
            !record.is_some_and(|record| record.has_material(&material_id))
        };
        let without = set.holders.keys().filter(lacks).cloned().collect::<std::collections::BTreeSet<_>>();
        let (key_id, expected_epoch) = (set.key_id, set.epoch);
        let on_demand_limit = limits::ON_DEMAND_ROTATIONS_MAX;
        let sensible = !without.is_empty() && !without.contains(&set.primary);
        let body = ActivateMaterial { key_id, expected_epoch, material_id, without, on_demand_limit };
        sensible.then_some(ControlBody::ActivateMaterial(body))
    }

    /// Promotes a Region. The plan needs a linearisable read and a usable replica there.
    fn promote(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let Some(set) = site.view.state.key_set(key_id).filter(|_| self.is_certain(at)) else { return false };
        let record = site.disk.regional.key(key_id);
        let usable = record.is_some_and(|r| !r.state().is_pending_deletion() && r.state() != KeyState::Creating);
        let (from, to, expected_epoch) = (set.primary.clone(), site.region.clone(), set.epoch);
        let body = UpdatePrimary { key_id: *key_id, from, to, expected_epoch };
        usable && body.from != body.to && self.propose(at, ControlBody::UpdatePrimary(body))
    }

    fn schedule_deletion(&mut self, at: usize, key_id: &KeyId) -> bool {
        let site = &self.sites[at];
        let set = site.view.state.key_set(key_id);
        let waits = set.is_some_and(|set| set.primary == site.region && set.replicas().next().is_some());
        let deletion_date = (!waits).then(|| self.latest_time(at).plus(Self::day().days(WINDOW_DAYS)));
        let body = ScheduleDeletion { key_id: *key_id, window_days: WINDOW_DAYS, deletion_date };
        self.submit(at, RegionalBody::ScheduleDeletion(body))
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

    /// Proposes a change of the members through any Region that reaches a majority.
    pub(super) fn change_members(&mut self, body: MembershipBody) -> bool {
        let mut members = (0..self.sites.len()).filter(|at| self.takes_part(*at) && self.has_majority(*at));
        let Some(through) = members.next() else { return false };
        self.propose(through, ControlBody::Membership(body))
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
        let record = site.disk.regional.key(key_id).filter(|record| record.state() == KeyState::Enabled)?;
        encrypts_with(site.view.state.key_set(key_id)?, record)
    }
}
