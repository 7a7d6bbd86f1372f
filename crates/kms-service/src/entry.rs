//! A key for requests. Regional record and key set are joined once per change, not once per request.

use kms_core::control::KeySet;
use kms_core::disable::{DisableOrder, Orders};
use kms_core::recovery::quarantine;
use kms_core::regional::{KeyRecord, LocalMaterial};
use kms_core::{RotationSchedule, state_matrix};
use kms_policy::{DocumentKind, KeyFacts, MultiRegionKeyType, PolicyDocument};
use kms_types::{
    AliasName, KeyArn, KeyMaterialId, KeyState, KmsOperation, NameEpoch, Partition, RegionName, Timestamp,
};
use std::sync::Arc;

use crate::authorise::KeyView;
use crate::key_grants::KeyGrants;
use crate::key_uses::UseCell;
use crate::last_use::LastUseCell;
use crate::{KmsError, ReplicaAccess};

/// A key resource of this Region with all data that requests need. It is immutable. Each change publishes a new one.
#[derive(Debug)]
pub struct KeyEntry {
    local: Arc<Local>,
    /// Independent properties.
    pub record: Arc<KeyRecord>,
    /// Shared properties of a multi-Region key.
    pub set: Option<Arc<KeySet>>,
    /// The key policy, compiled.
    pub(crate) policy: Arc<PolicyDocument>,
    /// The aliases of the key.
    pub(crate) aliases: Box<[AliasName]>,
    /// The part that changes without a new entry.
    pub(crate) live: Arc<Live>,
    state: KeyState,
    /// The latest order to disable the key that this Region knows.
    pub(crate) order: DisableOrder,
    /// The time by which expiries are judged. Each expiry publishes a new entry.
    as_of: Timestamp,
    /// Whether requests may use the key; see [`quarantine::is_held`].
    pub is_held: bool,
}

/// The place of a Region's keys in their ARNs. All entries share it.
#[derive(Debug)]
pub(crate) struct Local {
    pub(crate) partition: Partition,
    pub(crate) region: RegionName,
    /// The text of an ARN up to its account.
    arn_prefix: String,
}

impl Local {
    pub(crate) fn new(partition: Partition, region: RegionName) -> Self {
        Self { arn_prefix: format!("arn:{partition}:kms:{region}:"), partition, region }
    }
}

/// The part of a key that changes too often to publish a new entry each time. All entries of the key share it.
#[derive(Debug, Default)]
pub(crate) struct Live {
    pub(crate) grants: KeyGrants,
    pub(crate) last_use: LastUseCell,
    pub(crate) uses: UseCell,
}

impl KeyEntry {
    /// Joins regional record and key set. `policy` is the compiled policy of the record.
    #[must_use]
    pub(crate) fn new(
        local: Arc<Local>,
        record: Arc<KeyRecord>,
        set: Option<Arc<KeySet>>,
        policy: Arc<PolicyDocument>,
        aliases: Box<[AliasName]>,
        live: Arc<Live>,
    ) -> Self {
        let is_held = quarantine::is_held(&local.region, set.as_deref(), &record);
        Self {
            local,
            is_held,
            state: record.state(),
            order: DisableOrder::NONE,
            as_of: Timestamp::default(),
            record,
            set,
            policy,
            aliases,
            live,
        }
    }

    /// Returns the entry with its key state at a time; see [`KeyRecord::state_at`].
    #[must_use]
    pub(crate) fn at(self, time: Timestamp) -> Self {
        Self { state: self.record.state_at(time), as_of: time, ..self }
    }

    /// Returns whether a version has expired. Callers then see it as deleted, although its destruction follows later or is held.
    pub(crate) fn has_expired(&self, version: &LocalMaterial) -> bool {
        version.expires_at().is_some_and(|at| at <= self.as_of)
    }

    /// Returns the entry with the effect of operators' orders to disable the key.
    pub(crate) fn under(self, orders: Orders) -> Self {
        let is_disabled = self.state == KeyState::Enabled && orders.disable_key();
        let state = if is_disabled { KeyState::Disabled } else { self.state };
        Self { state, order: orders.latest, ..self }
    }

    /// Returns the key's ARN in this Region.
    #[must_use]
    pub fn arn(&self) -> KeyArn {
        let KeyRecord { account, key_id, .. } = *self.record;
        KeyArn { partition: self.local.partition, region: self.local.region.clone(), account, key_id }
    }

    /// Returns the ARN as text. Storing it would add a seventh to the memory of a key.
    #[must_use]
    pub fn arn_text(&self) -> Arc<str> {
        let KeyRecord { account, key_id, .. } = &*self.record;
        let text = [self.local.arn_prefix.as_bytes(), account.as_bytes(), b":key/", key_id.as_bytes()].concat();
        // All parts are ASCII.
        str::from_utf8(&text).unwrap_or_default().into()
    }

    /// Returns the material that this Region encrypts with: the newest that is activated and installed here. Imported
    /// material is also named while it is missing and the key waits for its import.
    #[must_use]
    pub fn current(&self) -> Option<KeyMaterialId> {
        let record = &self.record;
        match &self.set {
            Some(set) if set.is_external() => set.current().map(|m| m.material_id),
            Some(set) => {
                let usable = set.materials.iter().rev().filter(|m| m.activation.is_some());
                usable.map(|m| m.material_id).find(|id| record.has_material(id))
            }
            None if record.is_multi_region() => None,
            None => record.current_material().map(|m| m.material_id),
        }
    }

    /// Returns the position of a material among the key's versions, from 1. For a multi-Region key it comes from the key
    /// set, because a Region may install the versions in any order.
    pub(crate) fn version_of(&self, id: &KeyMaterialId) -> Option<u32> {
        let index = match &self.set {
            Some(set) => set.materials.iter().rposition(|m| m.material_id == *id),
            None => self.record.materials.iter().rposition(|m| m.material_id == *id),
        };
        u32::try_from(index?).ok()?.checked_add(1)
    }

    /// Returns the key state that callers see.
    #[must_use]
    pub const fn state(&self) -> KeyState {
        self.state
    }

    /// Returns whether this Region is the primary of a multi-Region key.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.set.as_ref().is_some_and(|set| set.primary == self.local.region)
    }

    /// Returns the schedule of automatic rotation, `None` if it is off.
    #[must_use]
    pub fn rotation(&self) -> Option<RotationSchedule> {
        self.set.as_ref().map_or(self.record.rotation, |set| set.rotation)
    }

    /// Returns the condition keys of the key.
    pub(crate) fn facts(&self) -> KeyFacts {
        let record = &self.record;
        let role = if self.is_primary() { MultiRegionKeyType::Primary } else { MultiRegionKeyType::Replica };
        KeyFacts {
            spec: record.spec,
            usage: record.usage,
            origin: record.origin,
            multi_region: record.is_multi_region().then_some(role),
        }
    }

    /// Returns the key for decisions.
    pub(crate) fn view(&self) -> KeyView<'_> {
        KeyView {
            arn: self.arn_text(),
            account: self.record.account,
            policy: &self.policy,
            facts: self.facts(),
            tags: &self.record.tags,
            aliases: &self.aliases,
            grants: Some(&self.live.grants),
            used: Some((&self.live.last_use, self.record.created_at)),
        }
    }

    /// Returns the properties by which other Regions decide about access to this replica.
    #[must_use]
    pub fn replica_access(&self) -> ReplicaAccess {
        let KeyRecord { policy, policy_names, tags, .. } = &*self.record;
        let (policy, policy_names, tags) = (policy.to_string(), *policy_names, tags.clone());
        ReplicaAccess { policy, policy_names, tags, aliases: self.aliases.to_vec() }
    }

    /// Checks that the key state allows the operation, and that no operator's order forbids it.
    ///
    /// # Errors
    /// [`KmsError::InvalidState`].
    pub fn check_state(&self, operation: KmsOperation) -> Result<(), KmsError> {
        let checked = self.order.check(operation).and(state_matrix::check(operation, self.state()));
        checked.map_err(|fault| KmsError::InvalidState { key: self.arn(), fault })
    }
}

/// Compiles the text of a stored key policy.
pub(crate) fn compile(policy: &str, names: NameEpoch) -> PolicyDocument {
    PolicyDocument::stored(policy, DocumentKind::Key).with_names(names)
}
