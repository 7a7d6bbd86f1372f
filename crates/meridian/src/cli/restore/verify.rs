//! Prints the answer to `--verify`: what a backup has, in numbers.

use crate::output::{self, Format};
use kms_backup::{Backup, Signed};
use kms_client::text::{counted, time};
use kms_core::recovery::backup::KeyBackup;
use kms_types::Origin;
use serde_json::json;

pub(super) fn print(backup: &Backup, is_partial: bool, format: Format) -> anyhow::Result<()> {
    let (Signed { header, end, .. }, shared) = (&backup.signed, backup.shared.last().cloned().unwrap_or_default());
    let mut keys: Vec<&KeyBackup> = backup.source.keys.iter().filter(|key| !backup.source.has_destroyed(key)).collect();
    keys.dedup_by_key(|key| key.record.key_id);
    let sum = |count: fn(&KeyBackup) -> usize| keys.iter().map(|key| count(key)).sum::<usize>();
    let versions = |key: &KeyBackup| key.record.materials.iter().filter(|version| version.is_present()).count();
    let (multi_region_keys, materials) = (sum(|key| key.record.is_multi_region().into()), sum(versions));
    let (aliases, grants) = (sum(|key| key.aliases.len()), sum(|key| key.grants.len()));
    let without_material = keys.iter().filter(|key| versions(key) == 0 && key.record.origin != Origin::External);
    let without_material: Vec<_> = without_material.map(|key| key.record.key_id.to_string()).collect();
    let (users, roles) = (shared.directory.principals().count(), shared.directory.roles().count());
    let rules = shared.rules.as_ref().map_or(0, |rules| rules.rules.len());
    if format == Format::Json {
        return output::json(&json!({
            "cluster_id": header.cluster_id.as_str(),
            "region": header.region.as_str(),
            "made_at": time(header.origin.taken_at.millis()),
            "applied_index": header.applied_index,
            "audit": { "sequence": header.audit_sequence, "hash": header.audit_hash },
            "recipient": hex::encode(header.recipient),
            "signing_key": hex::encode(end.signing_key_id),
            "keys": keys.len(),
            "multi_region_keys": multi_region_keys,
            "materials": materials,
            "aliases": aliases,
            "grants": grants,
            "users": users,
            "roles": roles,
            "residency_rules": rules,
            "keys_without_material": without_material,
            "is_partial": is_partial,
        }));
    }
    let facts = [
        ("Region", format!("{} of the cluster {}", header.region, header.cluster_id)),
        ("Made", time(header.origin.taken_at.millis())),
        ("Control log", format!("applied up to {}", header.applied_index)),
        ("Audit log", format!("record {}, {}", header.audit_sequence, header.audit_hash)),
        ("Recipient", hex::encode(header.recipient)),
        ("Signed with", hex::encode(end.signing_key_id)),
        ("Keys", format!("{} ({} multi-Region)", keys.len(), multi_region_keys)),
        ("Materials", materials.to_string()),
        ("Aliases", aliases.to_string()),
        ("Grants", grants.to_string()),
        ("Shared", [counted(users, "user"), counted(roles, "role"), counted(rules, "residency rule")].join(", ")),
    ];
    for (name, value) in facts {
        output::line(format_args!("{name:<12} {value}"));
    }
    for key_id in &without_material {
        output::line(format_args!("{key_id} was still being created, so the backup has no material of it."));
    }
    if is_partial {
        output::line(format_args!("The file is undamaged. {}.", super::PARTIAL));
    } else {
        output::line("The file is complete and undamaged.");
    }
    Ok(())
}
