//! Converts the content of a restore's requests and responses.

use crate::grpc::status::check_count;
use kms_core::control::LossRecord;
use kms_core::recovery::backup::SharedBackup;
use kms_core::recovery::restore::{Consent, Fate, KeyReport, Obstacle, SharedFate};
use kms_core::regional::{Removal, Stamp};
use kms_proto::backup_codec::{decode_key, decode_loss_record, decode_removals, decode_shared};
use kms_proto::cluster::v1 as pb;
use kms_service::{Materials, OfferedKey, RestoredItem};
use kms_types::{GrantId, KeyMaterialId};
use std::collections::BTreeSet;
use tonic::Status;

/// Most keys, and most shared parts, in one call.
pub(super) const PARTS_MAX: usize = 1_000;

/// The parts of a backup in one request.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) keys: Vec<OfferedKey<'static>>,
    pub(super) removals: Vec<(Removal, Stamp)>,
    pub(super) shared: Vec<SharedBackup>,
    pub(super) losses: Option<LossRecord>,
}

impl Content {
    pub(super) fn of(request: &pb::RestoreKeysRequest) -> Result<Self, Status> {
        check_count("keys", request.keys.len(), PARTS_MAX)?;
        check_count("shared parts", request.shared.len(), PARTS_MAX)?;
        let keys: Vec<OfferedKey<'_>> = request.keys.iter().map(sealed_key).collect::<Result<_, _>>()?;
        if keys.iter().map(|sealed| sealed.key.record.key_id).collect::<BTreeSet<_>>().len() < keys.len() {
            return Err(Status::invalid_argument("two parts of one key"));
        }
        let shared = request.shared.iter().map(|part| decode_shared(part)).collect::<Result<_, _>>();
        let invalid = |error: kms_proto::FormatError| Status::invalid_argument(error.to_string());
        let removals =
            request.removals.as_deref().map(decode_removals).transpose().map_err(invalid)?.unwrap_or_default();
        check_count("tombstones", removals.len(), PARTS_MAX)?;
        let losses = request.loss_record.as_deref().map(decode_loss_record).transpose().map_err(invalid)?;
        Ok(Self { keys, removals, losses, shared: shared.map_err(invalid)? })
    }
}

fn sealed_key(sealed: &pb::SealedKey) -> Result<OfferedKey<'static>, Status> {
    let id = |bytes: &[u8]| {
        <[u8; 32]>::try_from(bytes).map_err(|_length| Status::invalid_argument("an ID must have 32 bytes"))
    };
    let boxes =
        sealed.materials.iter().map(|it| Ok((KeyMaterialId::from_bytes(id(&it.material_id)?), it.sealed.clone())));
    Ok(OfferedKey {
        key: decode_key(&sealed.key).map_err(|error| Status::invalid_argument(error.to_string()))?,
        materials: Materials::Sealed(boxes.collect::<Result<_, Status>>()?),
        grants_after: sealed.grants_after.as_deref().map(id).transpose()?.map(GrantId::from_bytes),
        consent: match sealed.may_replace {
            Some(true) => Consent::Given,
            Some(false) => Consent::Withheld,
            None => Consent::NotAsked,
        },
    })
}

pub(super) fn response(
    keys: Vec<pb::RestoredKey>,
    removed: Vec<KeyReport>,
    shared: impl IntoIterator<Item = RestoredItem>,
    needs_shared: bool,
) -> pb::RestoreKeysResponse {
    let (removed, shared) =
        (removed.into_iter().map(|it| key(it, false)).collect(), shared.into_iter().map(item).collect());
    pb::RestoreKeysResponse {
        keys,
        removed,
        shared,
        needs_shared,
        compares_material: true,
        merges: true,
        compares_replicas: true,
        has_own_items: false,
    }
}

pub(super) fn key(report: KeyReport, has_steps: bool) -> pb::RestoredKey {
    let fate = match report.fate {
        Fate::Returns => pb::KeyFate::Returns,
        Fate::Completes => pb::KeyFate::Completes,
        Fate::Exists => pb::KeyFate::Exists,
        Fate::Destroyed => pb::KeyFate::Destroyed,
        Fate::Left => pb::KeyFate::Left,
        Fate::NoMaterial => pb::KeyFate::NoMaterial,
    };
    pb::RestoredKey {
        key_id: report.key_id.to_string(),
        fate: fate.into(),
        aliases: count(report.aliases.len()),
        grants: count(report.grants.len()),
        grants_left_out: count(report.grants_left_out),
        was_pending_deletion: report.was_pending_deletion,
        residency_rule: if let Some(Obstacle::Forbidden(rule)) = &report.obstacle {
            rule.clone()
        } else {
            String::new()
        },
        imports: count(report.imports),
        has_steps: has_steps || report.is_changed,
        obstacle: report.obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
        materials: count(report.materials),
        imports_left_out: count(report.imports_left_out),
        keeps_deleted_import: false,
        lacks_material: report.lacks_material,
        others_must_import: report.others_must_import,
        alias_names: report.aliases.iter().map(ToString::to_string).collect(),
        aliases_left_out: report.aliases_left_out.iter().map(ToString::to_string).collect(),
        grant_ids: report.grants.iter().map(ToString::to_string).collect(),
        replaces: report.replaces,
        enables: report.enables,
        has_other_policy: report.has_other_policy,
        aliases_removed: count(report.aliases_removed),
        grants_revoked: count(report.grants_revoked),
        deleted_material_ids: report.deleted_materials.iter().map(ToString::to_string).collect(),
        is_outdated: report.is_outdated,
    }
}

fn item(restored: RestoredItem) -> pb::RestoredItem {
    let fate = match restored.fate {
        SharedFate::Returns => pb::ItemFate::Returns,
        SharedFate::Replaced => pb::ItemFate::Replaced,
        SharedFate::Deleted => pb::ItemFate::Deleted,
        SharedFate::Unchanged => pb::ItemFate::Unchanged,
        SharedFate::Taken => pb::ItemFate::Taken,
        SharedFate::Lost => pb::ItemFate::Lost,
        SharedFate::Skipped => pb::ItemFate::Skipped,
    };
    let obstacle = restored.obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default();
    pb::RestoredItem { item: restored.item.to_string(), fate: fate.into(), obstacle }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
