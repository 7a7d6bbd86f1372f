//! Encodes commands and parts of rows for the recovery of a Region that lost its disk.

use super::{key_set, parts};
use crate::format::{Format, parse_schedule, schedule};
use crate::regional_codec::stamps;
use crate::{FormatError, state::v1 as pb};
use kms_core::control::{
    ClusterKeys, ClusterRestore, FileKind, Fingerprints, KeptProperties, LossRecord, LostItems, Position, Positions,
    RecoveryBody, RegionRecovery, ReportPositions, ResealMaterial, RestoreMaterial, SecretId, Secrets, SecretsInUse,
    ShortKeyId, UnconfirmedKeys,
};
use kms_core::disable::DisableOrder;
use kms_types::{KeyMaterialId, Timestamp};
use pb::recovery_command::Body;
use std::collections::BTreeSet;

pub(super) fn command(body: &RecoveryBody) -> pb::RecoveryCommand {
    let body = match body {
        RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost } => {
            Body::KeepSealingKey(pb::KeepSealingKey {
                sealing_public_key: sealing_public_key.clone(),
                wrapped: wrapped.clone(),
                store_lost: *store_lost,
            })
        }
        RecoveryBody::TrustKeys { region, sealing_public_key, signing_public_key } => {
            Body::TrustSealingKey(pb::TrustSealingKey {
                region: region.to_string(),
                sealing_public_key: sealing_public_key.clone(),
                signing_public_key: signing_public_key.clone(),
            })
        }
        RecoveryBody::ReportDestructions(keys) => {
            let keys =
                keys.iter().map(|(id, at)| pb::report_destructions::Key { key_id: id.to_string(), at_ms: at.millis() });
            Body::ReportDestructions(pb::ReportDestructions { keys: keys.collect() })
        }
        RecoveryBody::WithdrawDestruction { key_id, reported_at } => {
            Body::WithdrawDestruction(pb::WithdrawDestruction {
                key_id: key_id.to_string(),
                reported_at_ms: reported_at.millis(),
            })
        }
        RecoveryBody::ReportUnopened { key_id, added_at, materials, checksum } => {
            Body::ReportUnopened(pb::ReportUnopened {
                key_id: key_id.to_string(),
                added_at_ms: added_at.millis(),
                material_ids: material_ids(materials),
                checksum: *checksum,
            })
        }
        RecoveryBody::ResealMaterial(b) => Body::ResealMaterial(pb::ResealMaterial {
            key_id: b.key_id.to_string(),
            region: b.region.to_string(),
            registered_at_ms: b.registered_at.millis(),
            boxes: parts::material_boxes(&b.boxes),
        }),
        RecoveryBody::RestoreMaterial(b) => Body::RestoreMaterial(pb::RestoreMaterial {
            key_id: b.key_id.to_string(),
            versions: b.versions.iter().map(key_set::material).collect(),
            on_demand_rotations: b.on_demand_rotations,
            joins: b.joins.as_ref().map(kept),
            primary_epoch: b.primary_epoch,
            rotation: b.rotation.and_then(|(value, _)| value).map(schedule),
            rotation_set_at_ms: b.rotation.map(|(_, set_at)| set_at.millis()),
            on_behalf_of: b.on_behalf_of.as_ref().map(ToString::to_string),
        }),
        RecoveryBody::ReportFingerprints(report) => {
            let all = Fingerprints(report.iter().map(|(kind, it)| (*kind, vec![it.clone()])).collect());
            Body::ReportFingerprints(pb::ReportFingerprints { fingerprints: fingerprints(&all) })
        }
        RecoveryBody::ReturnDisableOrder(key_id, order) => {
            Body::ReturnDisableOrder(pb::ReturnDisableOrder { key_id: key_id.to_string(), order: order.to_bits() })
        }
        RecoveryBody::ReportPositions(report) => Body::ReportPositions(pb::ReportPositions {
            reached: report.reached.iter().map(position).collect(),
            retired: report.retired.iter().copied().collect(),
        }),
        RecoveryBody::ReportRestore(report) => Body::ReportRestore(cluster_restore(report)),
        RecoveryBody::ReportMirror(is_mirrored) => Body::ReportMirror(*is_mirrored),
        RecoveryBody::ReportSecrets(report) => Body::ReportSecrets(secrets_in_use(report)),
        RecoveryBody::AcceptSecrets => Body::AcceptSecrets(pb::AcceptSecrets {}),
        RecoveryBody::ReportLosses(record) => Body::ReportLosses(loss_record(record)),
        RecoveryBody::AcceptLostItems => Body::AcceptLostItems(pb::AcceptLostItems {}),
        RecoveryBody::KeepProperties { key_id, added_at, kept: properties } => {
            Body::KeepProperties(pb::KeepProperties {
                key_id: key_id.to_string(),
                added_at_ms: added_at.millis(),
                kept: Some(kept(properties)),
            })
        }
    };
    pb::RecoveryCommand { body: Some(body) }
}

pub(super) fn parse_command(format: Format, m: pb::RecoveryCommand) -> Result<RecoveryBody, FormatError> {
    Ok(match format.required(m.body, "kind of recovery")? {
        Body::KeepSealingKey(m) => RecoveryBody::KeepKeys {
            sealing_public_key: m.sealing_public_key,
            wrapped: m.wrapped,
            store_lost: m.store_lost,
        },
        Body::TrustSealingKey(m) => RecoveryBody::TrustKeys {
            region: format.region(&m.region)?,
            sealing_public_key: m.sealing_public_key,
            signing_public_key: m.signing_public_key,
        },
        Body::ReportDestructions(m) => {
            let keys = m.keys.iter().map(|key| Ok((format.key_id(&key.key_id)?, Timestamp::from_millis(key.at_ms))));
            RecoveryBody::ReportDestructions(keys.collect::<Result<_, FormatError>>()?)
        }
        Body::WithdrawDestruction(m) => RecoveryBody::WithdrawDestruction {
            key_id: format.key_id(&m.key_id)?,
            reported_at: Timestamp::from_millis(m.reported_at_ms),
        },
        Body::ReportUnopened(m) => RecoveryBody::ReportUnopened {
            key_id: format.key_id(&m.key_id)?,
            added_at: Timestamp::from_millis(m.added_at_ms),
            materials: parse_material_ids(format, &m.material_ids)?,
            checksum: m.checksum,
        },
        Body::ResealMaterial(m) => RecoveryBody::ResealMaterial(ResealMaterial {
            key_id: format.key_id(&m.key_id)?,
            region: format.region(&m.region)?,
            registered_at: Timestamp::from_millis(m.registered_at_ms),
            boxes: parts::parse_material_boxes(format, m.boxes)?,
        }),
        Body::RestoreMaterial(m) => RecoveryBody::RestoreMaterial(Box::new(RestoreMaterial {
            key_id: format.key_id(&m.key_id)?,
            versions: m.versions.into_iter().map(key_set::parse_material).collect::<Result<_, _>>()?,
            on_demand_rotations: m.on_demand_rotations,
            joins: m.joins.map(|kept| parse_kept(format, kept)).transpose()?,
            primary_epoch: m.primary_epoch,
            rotation: m.rotation_set_at_ms.map(|ms| (m.rotation.map(parse_schedule), Timestamp::from_millis(ms))),
            on_behalf_of: m.on_behalf_of.map(|region| format.region(&region)).transpose()?,
        })),
        Body::ReportFingerprints(m) => {
            let all = parse_fingerprints(format, m.fingerprints)?.0.into_iter();
            let report = all.map(|(kind, mut values)| Ok((kind, format.required(values.pop(), "fingerprint")?)));
            RecoveryBody::ReportFingerprints(report.collect::<Result<_, FormatError>>()?)
        }
        Body::ReturnDisableOrder(m) => {
            RecoveryBody::ReturnDisableOrder(format.key_id(&m.key_id)?, DisableOrder::from_bits(m.order))
        }
        Body::ReportPositions(m) => RecoveryBody::ReportPositions(ReportPositions {
            reached: m.reached.iter().map(parse_position).collect(),
            retired: m.retired.into_iter().collect(),
        }),
        Body::ReportRestore(m) => RecoveryBody::ReportRestore(parse_cluster_restore(format, m)?),
        Body::ReportMirror(is_mirrored) => RecoveryBody::ReportMirror(is_mirrored),
        Body::ReportSecrets(m) => RecoveryBody::ReportSecrets(parse_secrets_in_use(m)),
        Body::AcceptSecrets(_) => RecoveryBody::AcceptSecrets,
        Body::ReportLosses(m) => RecoveryBody::ReportLosses(Box::new(parse_loss_record(format, m)?)),
        Body::AcceptLostItems(_) => RecoveryBody::AcceptLostItems,
        Body::KeepProperties(m) => RecoveryBody::KeepProperties {
            key_id: format.key_id(&m.key_id)?,
            added_at: Timestamp::from_millis(m.added_at_ms),
            kept: parse_kept(format, format.required(m.kept, "kept properties")?)?,
        },
    })
}

/// Encodes a Region's recovery data. Returns `None` if it is empty, so that old rows keep their checksums.
pub(super) fn of_region(recovery: &RegionRecovery) -> Option<pb::RegionRecovery> {
    let message = pb::RegionRecovery {
        wrapped_sealing_key: recovery.wrapped_keys.clone(),
        former_wrapped_keys: recovery.former_wrapped_keys.clone(),
        unconfirmed: recovery.unconfirmed.as_ref().map(|key| pb::UnconfirmedKey {
            sealing_public_key: key.sealing_public_key.clone(),
            signing_public_key: key.signing_public_key.clone(),
            since_ms: key.since.millis(),
        }),
        store_lost_at_ms: recovery.store_lost_at.map(Timestamp::millis),
        fingerprints: fingerprints(&recovery.fingerprints),
        positions: recovery.positions.0.iter().map(position).collect(),
        cluster_restore: (recovery.cluster_restore != ClusterRestore::default())
            .then(|| cluster_restore(&recovery.cluster_restore)),
        is_mirrored: recovery.is_mirrored,
        secrets: (recovery.secrets != Secrets::default()).then(|| secrets(&recovery.secrets)),
        lost_items: (recovery.lost_items != LostItems::default()).then(|| lost_items(&recovery.lost_items)),
    };
    (*recovery != RegionRecovery::default()).then_some(message)
}

pub(super) fn parse_of_region(
    format: Format,
    value: Option<pb::RegionRecovery>,
) -> Result<RegionRecovery, FormatError> {
    let Some(value) = value else { return Ok(RegionRecovery::default()) };
    Ok(RegionRecovery {
        wrapped_keys: value.wrapped_sealing_key,
        former_wrapped_keys: value.former_wrapped_keys,
        unconfirmed: value.unconfirmed.map(|key| UnconfirmedKeys {
            sealing_public_key: key.sealing_public_key,
            signing_public_key: key.signing_public_key,
            since: Timestamp::from_millis(key.since_ms),
        }),
        store_lost_at: value.store_lost_at_ms.map(Timestamp::from_millis),
        fingerprints: parse_fingerprints(format, value.fingerprints)?,
        positions: Positions(value.positions.iter().map(parse_position).collect()),
        cluster_restore: parse_cluster_restore(format, value.cluster_restore.unwrap_or_default())?,
        is_mirrored: value.is_mirrored,
        secrets: parse_secrets(value.secrets.unwrap_or_default()),
        lost_items: parse_lost_items(value.lost_items.unwrap_or_default()),
    })
}

pub(crate) fn loss_record(record: &LossRecord) -> pb::LossRecord {
    pb::LossRecord {
        lost_items: Some(lost_items(&record.lost_items)),
        files: fingerprints(&record.files),
        withdrawn_secrets: record.withdrawn_secrets.iter().map(|secret| secret.0).collect(),
        files_accepted_at_ms: record.files_accepted_at.map(Timestamp::millis),
    }
}

pub(crate) fn parse_loss_record(format: Format, m: pb::LossRecord) -> Result<LossRecord, FormatError> {
    Ok(LossRecord {
        lost_items: parse_lost_items(m.lost_items.unwrap_or_default()),
        files: parse_fingerprints(format, m.files)?,
        withdrawn_secrets: m.withdrawn_secrets.into_iter().map(SecretId).collect(),
        files_accepted_at: m.files_accepted_at_ms.map(Timestamp::from_millis),
    })
}

fn lost_items(lost: &LostItems) -> pb::LostItems {
    pb::LostItems {
        names: lost.names.iter().cloned().collect(),
        accepted_at_ms: lost.accepted_at.map(Timestamp::millis),
    }
}

fn parse_lost_items(m: pb::LostItems) -> LostItems {
    LostItems { names: m.names.into_iter().collect(), accepted_at: m.accepted_at_ms.map(Timestamp::from_millis) }
}

fn secrets(secrets: &Secrets) -> pb::RegionSecrets {
    pb::RegionSecrets {
        in_use: Some(secrets_in_use(&secrets.in_use)),
        withdrawn: secrets.withdrawn.iter().map(|secret| secret.0).collect(),
        accepted_at_ms: secrets.accepted_at.map(Timestamp::millis),
    }
}

fn parse_secrets(m: pb::RegionSecrets) -> Secrets {
    Secrets {
        in_use: parse_secrets_in_use(m.in_use.unwrap_or_default()),
        withdrawn: m.withdrawn.into_iter().map(SecretId).collect(),
        accepted_at: m.accepted_at_ms.map(Timestamp::from_millis),
    }
}

fn secrets_in_use(in_use: &SecretsInUse) -> pb::SecretsInUse {
    pb::SecretsInUse {
        principals: in_use.principals.iter().map(|secret| secret.0).collect(),
        recipient: in_use.recipient.map(|secret| secret.0),
    }
}

fn parse_secrets_in_use(m: pb::SecretsInUse) -> SecretsInUse {
    SecretsInUse { principals: m.principals.into_iter().map(SecretId).collect(), recipient: m.recipient.map(SecretId) }
}

fn cluster_restore(restore: &ClusterRestore) -> pb::ClusterRestore {
    pb::ClusterRestore {
        source_keys: restore.source.0.iter().map(|key| key.0).collect(),
        regions: restore.regions.iter().map(ToString::to_string).collect(),
        is_done: restore.is_done,
    }
}

fn parse_cluster_restore(format: Format, m: pb::ClusterRestore) -> Result<ClusterRestore, FormatError> {
    Ok(ClusterRestore {
        source: ClusterKeys(m.source_keys.into_iter().map(ShortKeyId).collect()),
        regions: m.regions.iter().map(|region| format.region(region)).collect::<Result<_, _>>()?,
        is_done: m.is_done,
    })
}

fn position(it: &Position) -> pb::RegionPosition {
    pb::RegionPosition {
        generation: it.generation,
        batch: it.batch,
        began_ms: it.began.millis(),
        at_ms: it.at.millis(),
    }
}

fn parse_position(m: &pb::RegionPosition) -> Position {
    let (began, at) = (Timestamp::from_millis(m.began_ms), Timestamp::from_millis(m.at_ms));
    Position { generation: m.generation, batch: m.batch, began, at }
}

fn fingerprints(all: &Fingerprints) -> Vec<pb::Fingerprints> {
    all.0
        .iter()
        .map(|(kind, values)| pb::Fingerprints { kind: kind.as_str().to_owned(), values: values.clone() })
        .collect()
}

fn parse_fingerprints(format: Format, all: Vec<pb::Fingerprints>) -> Result<Fingerprints, FormatError> {
    let parse = |it: pb::Fingerprints| Ok((format.required(FileKind::parse(&it.kind), "kind of file")?, it.values));
    Ok(Fingerprints(all.into_iter().map(parse).collect::<Result<_, FormatError>>()?))
}

pub(super) fn kept(value: &KeptProperties) -> pb::KeptProperties {
    pb::KeptProperties {
        properties: Some(parts::initial(&value.properties)),
        enabled: value.enabled,
        awaits_deletion: value.awaits_deletion,
        stamps: value.stamps.as_ref().map(stamps::message),
    }
}

pub(super) fn parse_kept(format: Format, value: pb::KeptProperties) -> Result<KeptProperties, FormatError> {
    let properties = parts::parse_initial(format.required(value.properties, "kept properties")?);
    Ok(KeptProperties {
        properties,
        enabled: value.enabled,
        awaits_deletion: value.awaits_deletion,
        stamps: value.stamps.map(stamps::parse).transpose()?,
    })
}

pub(super) fn material_ids(ids: &BTreeSet<KeyMaterialId>) -> Vec<Vec<u8>> {
    ids.iter().map(|id| id.as_bytes().to_vec()).collect()
}

pub(super) fn parse_material_ids(format: Format, ids: &[Vec<u8>]) -> Result<BTreeSet<KeyMaterialId>, FormatError> {
    ids.iter().map(|id| format.material_id(id)).collect()
}
