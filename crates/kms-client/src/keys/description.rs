//! Keys as a Region describes them to operators.

use crate::{ClientError, HolderState, Result, serialise};
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use serde::Serialize;

/// A key in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KeySummary {
    /// The key's ID.
    pub key_id: String,
    /// The account that owns it.
    pub account: String,
    /// Its `KeyState` in the Region that answers, as in the AWS KMS API.
    pub key_state: String,
    /// Its `KeySpec`, as in the AWS KMS API.
    pub key_spec: String,
    /// Whether it is a multi-Region key.
    pub multi_region: bool,
    /// Its primary Region; empty for a single-Region key.
    pub primary_region: String,
    /// The Regions that hold a replica.
    pub replica_regions: Vec<String>,
    /// Rises with each change of the primary Region.
    pub epoch: u64,
    /// The material with which it encrypts.
    pub current_material_id: String,
    /// The material of a rotation in progress; empty if there is none.
    pub staged_material_id: String,
    /// Its aliases in the Region that answers.
    pub aliases: Vec<String>,
}

/// One key with its Regions, materials and rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Description {
    /// The Region that gave the description.
    #[serde(serialize_with = "serialise::region")]
    pub answered_by: RegionName,
    /// Index of the control log that the description reflects.
    pub applied_index: u64,
    /// The key's ARN.
    pub arn: String,
    /// The owner's text about the key.
    pub description: String,
    /// What lists show of the key.
    pub key: KeySummary,
    /// Its versions of key material.
    pub materials: Vec<Material>,
    /// The Regions that hold it; none for a single-Region key.
    pub holders: Vec<Holder>,
    /// Its schedule, and a rotation in progress.
    pub rotation: Option<Rotation>,
}

/// One version of a key's material.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Material {
    /// The version's ID.
    pub material_id: String,
    /// `CURRENT`, `NON_CURRENT` or `STAGED`.
    pub state: String,
    /// When it was created, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// When the key began to encrypt with it.
    pub activated_at_ms: Option<u64>,
    /// `AUTOMATIC` or `ON_DEMAND`; empty for the first material.
    pub rotation_type: String,
    /// Regions that an operator excluded from the activation.
    pub without_regions: Vec<String>,
}

/// A Region that holds a multi-Region key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Holder {
    /// The Region's name.
    pub region: String,
    /// Whether it is the key's primary Region.
    pub primary: bool,
    /// Its state in the control log.
    pub status: HolderState,
    /// Its `KeyState`, as in the AWS KMS API; `None` if it did not answer, or has no key resource yet.
    pub key_state: Option<String>,
    /// Whether it has the staged material; `None` if nothing is staged or it was not asked.
    pub has_staged_material: Option<bool>,
    /// Whether it has the current material; `None` if it did not answer.
    pub has_current_material: Option<bool>,
    /// Materials whose sealed box does not open there.
    #[serde(skip)]
    pub unopened_materials: u64,
}

/// The rotation of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Rotation {
    /// Whether the key rotates by schedule.
    pub enabled: bool,
    /// Days between two scheduled rotations.
    pub period_days: u32,
    /// When the next one is due, in milliseconds since 1970.
    pub next_rotation_ms: Option<u64>,
    /// How often the key was rotated on demand.
    pub on_demand_rotations: u32,
    /// What a rotation in progress waits for; empty if none is in progress.
    pub waits_for: String,
}

impl From<pb::KeySummary> for KeySummary {
    fn from(key: pb::KeySummary) -> Self {
        Self {
            key_id: key.key_id,
            account: key.account,
            key_state: key.key_state,
            key_spec: key.key_spec,
            multi_region: key.multi_region,
            primary_region: key.primary_region,
            replica_regions: key.replica_regions,
            epoch: key.epoch,
            current_material_id: key.current_material_id,
            staged_material_id: key.staged_material_id,
            aliases: key.aliases,
        }
    }
}

impl Description {
    pub(super) fn of(region: &RegionName, answer: pb::DescribeKeyResponse) -> Result<Self> {
        let material = |material: pb::MaterialStatus| Material {
            material_id: material.material_id,
            state: material.state,
            created_at_ms: material.created_at_ms,
            activated_at_ms: material.activated_at_ms,
            rotation_type: material.rotation_type,
            without_regions: material.without_regions,
        };
        let holder = |holder: pb::HolderStatus| Holder {
            region: holder.region,
            primary: holder.primary,
            status: holder.status.into(),
            key_state: holder.key_state,
            has_staged_material: holder.has_staged_material,
            has_current_material: holder.has_current_material,
            unopened_materials: holder.unopened_materials,
        };
        let rotation = |rotation: pb::RotationStatus| Rotation {
            enabled: rotation.enabled,
            period_days: rotation.period_days,
            next_rotation_ms: rotation.next_rotation_ms,
            on_demand_rotations: rotation.on_demand_rotations,
            waits_for: rotation.waits_for,
        };
        Ok(Self {
            answered_by: region.clone(),
            applied_index: answer.applied_index,
            arn: answer.arn,
            description: answer.description,
            key: answer.key.ok_or_else(|| ClientError::failed("the Region's answer has no key in it"))?.into(),
            materials: answer.materials.into_iter().map(material).collect(),
            holders: answer.holders.into_iter().map(holder).collect(),
            rotation: answer.rotation.map(rotation),
        })
    }

    /// Returns the properties of the key that the control log decides.
    pub(super) fn shared(&self) -> impl PartialEq {
        let holders: Vec<_> = self.holders.iter().map(|holder| (&holder.region, &holder.status)).collect();
        let schedule = self.rotation.as_ref().map(|it| (it.enabled, it.period_days, it.next_rotation_ms));
        (self.key.epoch, holders, &self.materials, schedule)
    }
}
