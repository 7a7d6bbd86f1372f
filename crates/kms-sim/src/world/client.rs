//! Requests that create keys, import material, or change what belongs to one Region.

use super::{Keyring, Kind, World};
use crate::cast;
use crate::steps::Boxes as _;
use kms_core::control::{ControlBody, CreateKeySet, InitialProperties, OfferImportedMaterial};
use kms_core::regional::{
    CreateKey, GrantConstraints, GrantPrincipal, ImportMaterial, KeyRecord, NewGrant, NewMaterial, RegionalBody,
    RotateMaterial, SetAlias,
};
use kms_types::{AliasName, GrantId, GrantOperation, ImportType, KeyId, KeyMaterialId, Origin, RotationType, limits};
use std::collections::BTreeSet;

/// Validity of imported material that expires, in days.
const VALID_DAYS: u32 = 5;
/// Names of aliases in a Region. With few, they move between keys often.
const ALIASES: u64 = 2;

/// Wraps material for a store. The material is its ID.
pub(super) fn wrapped(material_id: KeyMaterialId) -> NewMaterial {
    NewMaterial { material_id, wrapped: material_id.as_bytes().to_vec() }
}

impl World {
    /// Returns properties with a policy that no other key has.
    pub(super) fn new_properties(&mut self) -> InitialProperties {
        InitialProperties { policy: format!("policy {}", self.draw()), ..InitialProperties::default() }
    }

    pub(super) fn create(&mut self, at: usize, kind: Kind) -> bool {
        let (number, initial) = (self.draw(), self.new_properties());
        let (account, (spec, usage)) = (cast::account(), self.spec);
        let is_imported = matches!(kind, Kind::MultiRegionImported | Kind::SingleRegionImported);
        let origin = if is_imported { Origin::External } else { Origin::AwsKms };
        let material_id = (!is_imported).then(|| cast::material(number));
        if matches!(kind, Kind::SingleRegion | Kind::SingleRegionImported) {
            let (key_id, material) = (cast::single_region_key(number), material_id.map(wrapped));
            let InitialProperties { policy, policy_names, description, tags } = initial;
            let body =
                CreateKey { key_id, account, spec, usage, origin, description, policy, policy_names, tags, material };
            let is_created = self.acknowledge(at, key_id, RegionalBody::CreateKey(Box::new(body)));
            self.keys.extend(is_created.then_some(key_id));
            return is_created;
        }
        let site = &self.sites[at];
        let keyring = Keyring(&site.region, site.disk.sealing);
        let Some(own) = site.view.state.region(&site.region).filter(|line| keyring.is_named_by(line)) else {
            return false;
        };
        let (key_id, first) = (cast::multi_region_key(number), material_id.map(|id| (id, keyring.seal(own, &id))));
        self.propose(
            at,
            ControlBody::CreateKeySet(CreateKeySet { key_id, account, spec, usage, origin, first, initial }),
        )
    }

    pub(super) fn rotate_single_region_key(&mut self, at: usize, record: &KeyRecord) -> bool {
        let (key_id, on_demand_limit) = (record.key_id, limits::ON_DEMAND_ROTATIONS_MAX);
        let body = if record.origin == Origin::External {
            RegionalBody::RotateToImported { key_id, on_demand_limit }
        } else {
            let (material, rotation_type) = (wrapped(cast::material(self.draw())), RotationType::OnDemand);
            let body = RotateMaterial { key_id, material, rotation_type, next_rotation_at: None, on_demand_limit };
            RegionalBody::RotateMaterial(body)
        };
        self.acknowledge(at, key_id, body)
    }

    /// Imports the versions that the key lacks, or else its first one again.
    pub(super) fn import_known(&mut self, at: usize, record: &KeyRecord, expires: bool) -> bool {
        let mut versions: Vec<_> = record.materials.iter().filter(|it| !it.is_present()).collect();
        versions.extend(record.materials.first().filter(|_| versions.is_empty()));
        let import = |id| self.import(at, record.key_id, id, ImportType::ExistingKeyMaterial, expires);
        versions.into_iter().map(|version| version.material_id).map(import).filter(|is_done| *is_done).count() > 0
    }

    /// Imports new material. For a multi-Region key the control log decides first, and a later request brings the
    /// material, like a client that repeats its call.
    pub(super) fn import_new(&mut self, at: usize, record: &KeyRecord) -> bool {
        let (key_id, material_id) = (record.key_id, cast::material(self.draw()));
        if !record.is_multi_region() {
            return self.import(at, key_id, material_id, ImportType::NewKeyMaterial, false);
        }
        let site = &self.sites[at];
        let set = site.view.state.key_set(&key_id).filter(|set| set.is_external() && set.primary == site.region);
        let Some(expected_epoch) = set.filter(|set| set.staged().is_none()).map(|set| set.epoch) else { return false };
        let body = OfferImportedMaterial { key_id, expected_epoch, material_id, description: String::new() };
        self.propose(at, ControlBody::OfferImportedMaterial(body))
    }

    fn import(&mut self, at: usize, key_id: KeyId, id: KeyMaterialId, import_type: ImportType, expires: bool) -> bool {
        let expires_at = expires.then(|| self.now.plus(Self::day().days(VALID_DAYS)));
        let body = ImportMaterial { key_id, material: wrapped(id), import_type, expires_at, description: None };
        self.acknowledge(at, key_id, RegionalBody::ImportMaterial(Box::new(body)))
    }

    /// Deletes the newest imported material. The primary withdraws staged material from all Regions.
    pub(super) fn delete_import(&mut self, at: usize, record: &KeyRecord) -> bool {
        let (key_id, site) = (record.key_id, &self.sites[at]);
        let newest = record.materials.iter().rfind(|it| it.import.is_some() && it.is_present());
        let Some(material_id) = newest.map(|version| version.material_id) else { return false };
        let set = site.view.state.key_set(&key_id).filter(|set| set.primary == site.region);
        match set.filter(|set| set.staged().is_some_and(|it| it.material_id == material_id)).map(|set| set.epoch) {
            Some(expected_epoch) => {
                self.propose(at, ControlBody::WithdrawImportedMaterial { key_id, expected_epoch, material_id })
            }
            None => {
                let body = RegionalBody::DeleteImportedMaterial { key_id, material_id: Some(material_id) };
                self.acknowledge(at, key_id, body)
            }
        }
    }

    pub(super) fn put_policy(&mut self, at: usize, key_id: KeyId) -> bool {
        let InitialProperties { policy, policy_names, .. } = self.new_properties();
        self.acknowledge(at, key_id, RegionalBody::PutKeyPolicy(key_id, policy, policy_names))
    }

    /// Points an alias at a key, or deletes it if it names that key.
    pub(super) fn change_alias(&mut self, at: usize, key_id: KeyId) -> bool {
        let (account, name) = (cast::account(), AliasName::parse(&format!("alias/{}", self.draw() % ALIASES)).unwrap());
        let former = self.sites[at].disk.regional.alias(&account, &name).map(|alias| alias.target);
        let alias = SetAlias { account, name, target: key_id, alias_limit: usize::MAX };
        let body = match former {
            None => RegionalBody::CreateAlias(alias),
            Some(former) if former == key_id => RegionalBody::DeleteAlias(account, alias.name),
            Some(_) => RegionalBody::UpdateAlias(alias),
        };
        self.acknowledge(at, key_id, body)
    }

    /// Revokes the key's grant, or creates one if it has none.
    pub(super) fn change_grant(&mut self, at: usize, key_id: KeyId) -> bool {
        let first = self.sites[at].disk.regional.grants_of(&key_id, None).next().map(|grant| grant.grant_id);
        let body = match first {
            Some(grant_id) => RegionalBody::DeleteGrant { key_id, grant_id },
            None => RegionalBody::CreateGrant(Box::new(new_grant(key_id, *cast::material(self.draw()).as_bytes()))),
        };
        self.acknowledge(at, key_id, body)
    }

    /// Creates a grant with a chosen ID, as `keys sync` does. Every store that is asked gets the same one.
    pub(super) fn copy_grant(&mut self, at: usize, key_id: KeyId) -> bool {
        let grant = NewGrant { is_id_chosen: true, ..new_grant(key_id, [u8::MAX; 32]) };
        self.acknowledge(at, key_id, RegionalBody::CreateGrant(Box::new(grant)))
    }
}

fn new_grant(key_id: KeyId, grant_id: [u8; 32]) -> NewGrant {
    NewGrant {
        key_id,
        grant_id: GrantId::from_bytes(grant_id),
        is_id_chosen: false,
        name: None,
        grantee: GrantPrincipal::Service("ebs.amazonaws.com".to_owned()),
        retiring: None,
        names: Default::default(),
        issuing_account: cast::account(),
        operations: BTreeSet::from([GrantOperation::Decrypt]),
        constraints: GrantConstraints::default(),
        grant_limit: limits::GRANTS_PER_KEY_MAX,
    }
}
