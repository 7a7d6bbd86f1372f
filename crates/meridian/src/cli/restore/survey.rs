//! Reads a whole backup once: what it has, and whether it is undamaged. Needs no cluster.

use super::file::{BackupFile, Next};
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_client::text::time;
use kms_core::backup::SharedBackup;
use kms_crypto::BackupIdentity;
use kms_proto::backup_codec::{BackupEnd, BackupHeader};
use kms_types::Origin;
use serde_json::json;
use std::io::Read;

/// The content of a backup in numbers.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) header: BackupHeader,
    pub(super) header_bytes: Vec<u8>,
    pub(super) end: BackupEnd,
    /// SHA-256 of the file before its last record.
    pub(super) digest: [u8; 32],
    /// Users, roles and residency rules.
    pub(super) shared: SharedBackup,
    /// Keys that were still being created and have no material.
    without_material: Vec<String>,
    multi_region_keys: u64,
    materials: usize,
    aliases: usize,
    grants: usize,
}

impl Survey {
    /// Reads the file to its end.
    ///
    /// # Errors
    /// Fails at the first damage.
    pub(super) fn of(input: impl Read, identity: &BackupIdentity) -> Result<Self, Failure> {
        let mut file = BackupFile::open(input, identity)?;
        let (mut keys, mut multi_region_keys, mut materials, mut aliases, mut grants) = (0_u64, 0_u64, 0, 0, 0);
        let (mut shared, mut without_material) = (SharedBackup::default(), Vec::new());
        let (end, digest) = loop {
            match file.next()? {
                Next::Shared(rows) => rows.rows().for_each(|row| shared.absorb(&row)),
                Next::Key(key, secrets) => {
                    let first = u64::from(key.part == 0);
                    keys += first;
                    if key.part == 0 && secrets.is_empty() && key.record.origin != Origin::External {
                        without_material.push(key.record.key_id.to_string());
                    }
                    multi_region_keys += if key.record.is_multi_region() { first } else { 0 };
                    materials += secrets.len();
                    aliases += key.aliases.len();
                    grants += key.grants.len();
                }
                Next::End(end, digest) => break (end, digest),
            }
        };
        if end.keys != keys {
            return Err(Failure::damaged(format!("the file has {keys} keys instead of {}", end.keys)));
        }
        let (header, header_bytes) = (file.header, file.header_bytes);
        Ok(Self {
            header,
            header_bytes,
            end,
            digest,
            shared,
            without_material,
            multi_region_keys,
            materials,
            aliases,
            grants,
        })
    }

    /// Prints the answer to `--verify`.
    pub(super) fn print(&self, format: Format) -> anyhow::Result<()> {
        let Self { header, end, shared, .. } = self;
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
                "keys": end.keys,
                "multi_region_keys": self.multi_region_keys,
                "materials": self.materials,
                "aliases": self.aliases,
                "grants": self.grants,
                "users": users,
                "roles": roles,
                "residency_rules": rules,
                "keys_without_material": self.without_material,
            }));
        }
        let facts = [
            ("Region", format!("{} of the cluster {}", header.region, header.cluster_id)),
            ("Made", time(header.origin.taken_at.millis())),
            ("Control log", format!("applied up to {}", header.applied_index)),
            ("Audit log", format!("record {}, {}", header.audit_sequence, header.audit_hash)),
            ("Recipient", hex::encode(header.recipient)),
            ("Signed with", hex::encode(end.signing_key_id)),
            ("Keys", format!("{} ({} multi-Region)", end.keys, self.multi_region_keys)),
            ("Materials", self.materials.to_string()),
            ("Aliases", self.aliases.to_string()),
            ("Grants", self.grants.to_string()),
            ("Shared", format!("{users} users, {roles} roles, {rules} residency rules")),
        ];
        for (name, value) in facts {
            output::line(format_args!("{name:<12} {value}"));
        }
        for key_id in &self.without_material {
            output::line(format_args!("{key_id} was still being created, so the backup has no material of it."));
        }
        output::line("The file is complete and undamaged.");
        Ok(())
    }
}
