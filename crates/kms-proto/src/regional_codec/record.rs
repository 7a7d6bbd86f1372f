//! Encodes rows of key resources.

use crate::format::{Format, VERSION, pairs, parse_schedule, rotation_type, schedule, texts};
use crate::{FormatError, state::v1 as pb};
use kms_core::regional::{Expiry, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial};
use kms_types::{NameEpoch, Timestamp};
use pb::LifecycleState as State;
use prost::Message;

const F: Format = Format("key record");

pub(super) fn encode(record: &KeyRecord) -> Vec<u8> {
    pb::KeyRecord {
        format: VERSION,
        key_id: record.key_id.as_str().to_owned(),
        account: record.account.as_str().to_owned(),
        spec: record.spec.as_str().to_owned(),
        usage: record.usage.as_str().to_owned(),
        origin: record.origin.as_str().to_owned(),
        created_at_ms: record.created_at.millis(),
        description: record.description.clone(),
        policy: (*record.policy).to_owned(),
        tags: pairs(&record.tags),
        lifecycle: Some(lifecycle(record.lifecycle)),
        materials: record.materials.iter().map(material).collect(),
        rotation: record.rotation.map(schedule),
        on_demand_rotations: record.on_demand_rotations,
        policy_names: record.policy_names.0,
    }
    .encode_to_vec()
}

pub(super) fn decode(bytes: &[u8]) -> Result<KeyRecord, FormatError> {
    let m: pb::KeyRecord = F.message(bytes)?;
    F.version(m.format)?;
    // `collect` would reserve room for four versions, and most keys have one.
    let mut materials = Vec::with_capacity(m.materials.len());
    for material in &m.materials {
        materials.push(parse_material(material)?);
    }
    Ok(KeyRecord {
        key_id: F.key_id(&m.key_id)?,
        account: F.account(&m.account)?,
        spec: F.spec(&m.spec)?,
        usage: F.usage(&m.usage)?,
        origin: F.origin(&m.origin)?,
        created_at: Timestamp::from_millis(m.created_at_ms),
        description: m.description,
        policy: m.policy.into(),
        tags: texts(m.tags),
        lifecycle: parse_lifecycle(F.required(m.lifecycle, "key state")?)?,
        materials,
        rotation: m.rotation.map(parse_schedule),
        on_demand_rotations: m.on_demand_rotations,
        policy_names: NameEpoch(m.policy_names),
    })
}

fn lifecycle(value: Lifecycle) -> pb::Lifecycle {
    let (state, window_days, deletion_date_ms) = match value {
        Lifecycle::Creating => (State::Creating, 0, 0),
        Lifecycle::Enabled => (State::Enabled, 0, 0),
        Lifecycle::Disabled => (State::Disabled, 0, 0),
        Lifecycle::PendingDeletion { deletion_date, window_days }
        | Lifecycle::Deleting { deletion_date, window_days } => {
            (State::PendingDeletion, window_days, deletion_date.millis())
        }
        Lifecycle::PendingReplicaDeletion { window_days } => (State::PendingReplicaDeletion, window_days, 0),
    };
    let deletion_begun = matches!(value, Lifecycle::Deleting { .. });
    pb::Lifecycle { state: state.into(), window_days, deletion_date_ms, deletion_begun }
}

fn parse_lifecycle(m: pb::Lifecycle) -> Result<Lifecycle, FormatError> {
    let window_days = m.window_days;
    let deletion_date = Timestamp::from_millis(m.deletion_date_ms);
    Ok(match State::try_from(m.state) {
        Ok(State::Creating) => Lifecycle::Creating,
        Ok(State::Enabled) => Lifecycle::Enabled,
        Ok(State::Disabled) => Lifecycle::Disabled,
        Ok(State::PendingDeletion) if m.deletion_begun => Lifecycle::Deleting { deletion_date, window_days },
        Ok(State::PendingDeletion) => Lifecycle::PendingDeletion { deletion_date, window_days },
        Ok(State::PendingReplicaDeletion) => Lifecycle::PendingReplicaDeletion { window_days },
        Ok(State::Unspecified) | Err(_) => return Err(F.error("key state")),
    })
}

fn material(value: &LocalMaterial) -> pb::LocalMaterial {
    let (kind, at) =
        value.rotation.map_or((pb::RotationType::Unspecified, 0), |(kind, at)| (rotation_type(kind), at.millis()));
    pb::LocalMaterial {
        material_id: value.material_id.as_bytes().to_vec(),
        created_at_ms: value.created_at.millis(),
        rotation_type: kind.into(),
        rotated_at_ms: at,
        import: value.import.as_deref().map(import),
    }
}

fn parse_material(m: &pb::LocalMaterial) -> Result<LocalMaterial, FormatError> {
    let kind = F.rotation_type(m.rotation_type)?;
    Ok(LocalMaterial {
        material_id: F.material_id(&m.material_id)?,
        created_at: Timestamp::from_millis(m.created_at_ms),
        rotation: kind.map(|kind| (kind, Timestamp::from_millis(m.rotated_at_ms))),
        import: m.import.as_ref().map(parse_import).map(Box::new),
    })
}

fn import(value: &ImportedMaterial) -> pb::ImportedMaterial {
    pb::ImportedMaterial {
        present: value.present,
        expires_at_ms: value.expiry.map(|expiry| expiry.time().millis()),
        description: value.description.clone(),
        pending: value.pending,
    }
}

/// Reads an expiry. No caller can set one in the past, so the Unix epoch is free for a presumed one.
const fn parse_expiry(millis: u64) -> Expiry {
    if millis == 0 { Expiry::Presumed } else { Expiry::At(Timestamp::from_millis(millis)) }
}

fn parse_import(m: &pb::ImportedMaterial) -> ImportedMaterial {
    ImportedMaterial {
        present: m.present,
        expiry: m.expires_at_ms.map(parse_expiry),
        description: m.description.clone(),
        pending: m.pending,
    }
}
