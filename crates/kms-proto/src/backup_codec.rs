//! Encodes the messages of backup files: the header, the shared rows, the tombstones, the keys, and the end.
//!
//! Decoding accepts exactly the bytes that encoding writes. The rows of a key are encoded as in the store.

use crate::format::{Format, VERSION};
use crate::{FormatError, control_codec, coverage_codec, regional_codec, state::v1 as pb};
use kms_core::control::{ClusterKeys, ControlChange, KeySet, LossRecord, ShortKeyId};
use kms_core::recovery::backup::{BackupOrigin, KeyBackup, SharedBackup};
use kms_core::regional::{RegionalChange, Removal, Stamp};
use kms_types::{ClusterId, RegionName, Timestamp};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

const HEADER: Format = Format("backup header");
const KEY: Format = Format("key in a backup");
const SHARED: Format = Format("shared rows in a backup");
const REMOVALS: Format = Format("tombstones in a backup");
const COVERAGE: Format = Format("files that a backup covers");
const LOSSES: Format = Format("loss record in a backup");
const END: Format = Format("end of a backup");

/// The bytes that a Region signs begin with this label. The SHA-256 of the file before its last record follows.
pub const SIGNATURE_LABEL: &[u8] = b"meridian/v1/backup";

/// The header of a backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupHeader {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The Region.
    pub region: RegionName,
    /// The state from which the backup was made.
    pub origin: BackupOrigin,
    /// Index up to which the Region had applied the control log.
    pub applied_index: u64,
    /// Sequence number of the last durable record of the Region's audit log.
    pub audit_sequence: u64,
    /// Its hash, in hexadecimal.
    pub audit_hash: String,
    /// SHA-256 of the recipient's public key.
    pub recipient: [u8; 32],
    /// ID of the key that signs the file. `None` exactly in a file without stamps.
    pub signing_key_id: Option<[u8; 32]>,
    /// The data key, sealed to the Region's own sealing key. Empty unless the Region restores itself from this file.
    pub region_data_key: Vec<u8>,
    /// Whether the Region was `incomplete`. Before 0.6, only a Region that restores itself said so, and only in its folder.
    pub is_partial: bool,
    /// The generations in its folder that it lacked, each with its ID and the bytes of its files. Unless the Region was
    /// waiting, an operator had given them up.
    pub lacking: Vec<(u64, u64)>,
    /// Short hashes of the authorities that the node trusted. By them an empty node recognises the folder of its own
    /// installation, and a restore decides whether revocations still apply. Empty below format level 9, and in single files
    /// of 0.4.
    pub authorities: Vec<u64>,
    /// The ID of the newest generation that the folder had when the node began this one. Zero if it had none, outside a
    /// folder, and below format level 9.
    pub follows: u64,
    /// The signing keys of the cluster, which identify it. Empty below format level 10.
    pub cluster_keys: ClusterKeys,
    /// The Regions that may hold keys. Empty below format level 10.
    pub regions: BTreeSet<RegionName>,
    /// The ID of the last generation that the node of this store has ended itself, by a fault or a clean stop. A node that
    /// still writes that generation has returned to a snapshot. Zero if there is none, and below format level 11.
    pub succeeds: u64,
    /// When the series of single files began to which this one belongs. Each file of a series has the changes of the earlier
    /// ones. `None` in a folder, and below format level 11.
    pub series_since: Option<Timestamp>,
    /// How far the Region's changes were known to go, whether or not the store had them: IDs of generations, each with a batch.
    /// Empty outside a folder, and below format level 11.
    pub known_batches: Vec<(u64, u64)>,
}

impl BackupHeader {
    /// Returns all known keys of the cluster that has written the file, if `signer` has signed it.
    #[must_use]
    pub fn cluster(&self, signer: &[u8; 32]) -> ClusterKeys {
        let mut keys = self.cluster_keys.clone();
        keys.0.insert(ShortKeyId::of(signer));
        keys
    }
}

/// A record between the header and the end of a backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupItem {
    /// Users, roles, access keys, deleted principals or residency rules.
    Shared(Box<SharedBackup>),
    /// Tombstones.
    Removals(Vec<(Removal, Stamp)>),
    /// A part of what this file covers; see [`coverage_codec`].
    Coverage(Vec<coverage_codec::Entry>),
    /// The Region's part of the control state that shows returned access.
    Losses(LossRecord),
    /// A key, or a part of one.
    Key(KeyBackup),
}

/// The last record of a backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupEnd {
    /// Number of keys.
    pub keys: u64,
    /// ID of the key that signed.
    pub signing_key_id: [u8; 32],
    /// The signature of [`signed_bytes`].
    pub signature: Vec<u8>,
}

/// Returns the bytes that a Region signs. `digest` is the SHA-256 of the file before its last record.
#[must_use]
pub fn signed_bytes(digest: &[u8; 32]) -> Vec<u8> {
    [SIGNATURE_LABEL, digest].concat()
}

/// Encodes a header.
#[must_use]
pub fn encode_header(header: &BackupHeader) -> Vec<u8> {
    pb::BackupHeader {
        format: VERSION,
        cluster_id: header.cluster_id.to_string(),
        region: header.region.to_string(),
        taken_at_ms: header.origin.taken_at.millis(),
        store_since_ms: header.origin.store_since.millis(),
        applied_index: header.applied_index,
        audit_sequence: header.audit_sequence,
        audit_hash: header.audit_hash.clone(),
        recipient: header.recipient.to_vec(),
        signing_key_id: header.signing_key_id.map(Vec::from).unwrap_or_default(),
        region_data_key: header.region_data_key.clone(),
        is_partial: header.is_partial,
        lacking: header.lacking.iter().map(|&(id, bytes)| pb::LackingGeneration { id, bytes }).collect(),
        authorities: header.authorities.clone(),
        follows: header.follows,
        cluster_keys: header.cluster_keys.0.iter().map(|key| key.0).collect(),
        regions: header.regions.iter().map(ToString::to_string).collect(),
        succeeds: header.succeeds,
        series_since_ms: header.series_since.map(Timestamp::millis),
        known_batches: header
            .known_batches
            .iter()
            .map(|&(generation, batch)| pb::KnownBatch { generation, batch })
            .collect(),
    }
    .encode_to_vec()
}

/// Decodes a header.
///
/// # Errors
/// [`FormatError`] when [`encode_header`] would not write these bytes.
pub fn decode_header(bytes: &[u8]) -> Result<BackupHeader, FormatError> {
    let m: pb::BackupHeader = HEADER.message(bytes)?;
    HEADER.version(m.format)?;
    let header = BackupHeader {
        cluster_id: HEADER.required(ClusterId::parse(&m.cluster_id).ok(), "cluster ID")?,
        region: HEADER.region(&m.region)?,
        origin: BackupOrigin {
            taken_at: Timestamp::from_millis(m.taken_at_ms),
            store_since: Timestamp::from_millis(m.store_since_ms),
        },
        applied_index: m.applied_index,
        audit_sequence: m.audit_sequence,
        audit_hash: m.audit_hash,
        recipient: HEADER.required(m.recipient.try_into().ok(), "recipient")?,
        signing_key_id: m.signing_key_id.try_into().ok(),
        region_data_key: m.region_data_key,
        is_partial: m.is_partial,
        lacking: m.lacking.iter().map(|it| (it.id, it.bytes)).collect(),
        authorities: m.authorities,
        follows: m.follows,
        cluster_keys: ClusterKeys(m.cluster_keys.into_iter().map(ShortKeyId).collect()),
        regions: m.regions.iter().map(|region| HEADER.region(region)).collect::<Result<_, _>>()?,
        succeeds: m.succeeds,
        series_since: m.series_since_ms.map(Timestamp::from_millis),
        known_batches: m.known_batches.iter().map(|it| (it.generation, it.batch)).collect(),
    };
    HEADER.canonical(bytes, &encode_header(&header))?;
    Ok(header)
}

/// Encodes a key without its material.
#[must_use]
pub fn encode_key(key: &KeyBackup) -> Vec<u8> {
    let key_set = key.set.as_ref().map(|set| control_codec::change_to_row(&ControlChange::PutKeySet(Arc::clone(set))));
    let vouchers = key.vouchers.iter().map(|(id, signature)| pb::backup_key::Voucher {
        material_id: id.as_bytes().to_vec(),
        signature: signature.clone(),
    });
    pb::BackupKey {
        format: VERSION,
        part: key.part,
        more: key.more,
        rows: key.rows().map(regional_row).collect(),
        key_set: key_set.and_then(|row| row.value),
        vouchers: vouchers.collect(),
    }
    .encode_to_vec()
}

/// Decodes a key.
///
/// # Errors
/// [`FormatError`] when [`encode_key`] would not write these bytes, or rows belong to another key.
pub fn decode_key(bytes: &[u8]) -> Result<KeyBackup, FormatError> {
    let m: pb::BackupKey = KEY.message(bytes)?;
    KEY.version(m.format)?;
    let mut changes = m.rows.iter().map(|row| regional_codec::row_to_change(&row.key, &row.value));
    let Some(RegionalChange::PutKey(record)) = changes.next().transpose()? else {
        return Err(KEY.error("does not begin with a key resource"));
    };
    let (key_id, account) = (record.key_id, record.account);
    let (mut stamps, mut aliases, mut last_use, mut grants) = (None, Vec::new(), None, Vec::new());
    for change in changes {
        match change? {
            RegionalChange::PutAlias(alias) if alias.target == key_id && alias.account == account => {
                aliases.push(alias);
            }
            RegionalChange::PutStamps(of, own) if of == key_id => stamps = Some(Arc::unwrap_or_clone(own)),
            RegionalChange::PutLastUse(used, at) if used == key_id => last_use = Some(at),
            RegionalChange::PutGrant(grant) if grant.key_id == key_id && grant.account == account => {
                grants.push(grant);
            }
            _ => return Err(KEY.error("a row that does not belong to the key")),
        }
    }
    let set = m.key_set.as_deref().map(|value| decode_key_set(&record.key_id, value)).transpose()?;
    let voucher = |it: pb::backup_key::Voucher| Ok((KEY.material_id(&it.material_id)?, it.signature));
    let key = KeyBackup {
        record,
        stamps,
        set,
        vouchers: m.vouchers.into_iter().map(voucher).collect::<Result<_, FormatError>>()?,
        aliases,
        last_use: last_use.map(Arc::unwrap_or_clone),
        grants,
        part: m.part,
        more: m.more,
    };
    KEY.canonical(bytes, &encode_key(&key))?;
    Ok(key)
}

fn decode_key_set(key_id: &kms_types::KeyId, value: &[u8]) -> Result<Arc<KeySet>, FormatError> {
    let row_key = [&[control_codec::KEY_SET_PREFIX], key_id.as_bytes().as_slice()].concat();
    match control_codec::row_to_change(&row_key, value)? {
        ControlChange::PutKeySet(set) => Ok(set),
        _ => Err(KEY.error("key set")),
    }
}

/// Encodes shared rows.
#[must_use]
pub fn encode_shared(shared: &SharedBackup) -> Vec<u8> {
    let rows = shared.rows().map(|change| control_codec::change_to_row(&change));
    let rows = rows.map(|row| pb::BackupRow { key: row.key, value: row.value.unwrap_or_default() });
    pb::BackupShared { format: VERSION, rows: rows.collect() }.encode_to_vec()
}

/// Encodes tombstones.
#[must_use]
pub fn encode_removals(removals: &[(Removal, Stamp)]) -> Vec<u8> {
    let rows =
        removals.iter().map(|(removal, stamp)| regional_row(RegionalChange::PutRemoval(removal.clone(), *stamp)));
    pb::BackupRemovals { format: VERSION, rows: rows.collect() }.encode_to_vec()
}

/// Decodes tombstones.
///
/// # Errors
/// [`FormatError`] when [`encode_removals`] would not write these bytes.
pub fn decode_removals(bytes: &[u8]) -> Result<Vec<(Removal, Stamp)>, FormatError> {
    let m: pb::BackupRemovals = REMOVALS.message(bytes)?;
    let removal = |row: &pb::BackupRow| match regional_codec::row_to_change(&row.key, &row.value)? {
        RegionalChange::PutRemoval(removal, stamp) => Ok((removal, stamp)),
        _ => Err(REMOVALS.error("a row that is no tombstone")),
    };
    let removals: Vec<_> = m.rows.iter().map(removal).collect::<Result<_, _>>()?;
    REMOVALS.canonical(bytes, &encode_removals(&removals))?;
    Ok(removals)
}

/// Encodes a loss record.
#[must_use]
pub fn encode_loss_record(record: &LossRecord) -> Vec<u8> {
    pb::BackupLossRecord { format: VERSION, record: Some(control_codec::loss_record(record)) }.encode_to_vec()
}

/// Decodes a loss record.
///
/// # Errors
/// [`FormatError`] when [`encode_loss_record`] would not write these bytes.
pub fn decode_loss_record(bytes: &[u8]) -> Result<LossRecord, FormatError> {
    let m: pb::BackupLossRecord = LOSSES.message(bytes)?;
    let record = control_codec::parse_loss_record(LOSSES, m.record.unwrap_or_default())?;
    LOSSES.canonical(bytes, &encode_loss_record(&record))?;
    Ok(record)
}

/// Encodes a record. It must not be empty.
#[must_use]
pub fn encode_item(item: &BackupItem) -> Vec<u8> {
    match item {
        BackupItem::Shared(shared) => encode_shared(shared),
        BackupItem::Removals(removals) => encode_removals(removals),
        BackupItem::Coverage(files) => {
            let files =
                files.iter().map(|(name, bytes)| pb::backup_coverage::File { name: name.clone(), bytes: *bytes });
            pb::BackupCoverage { format: VERSION, files: files.collect() }.encode_to_vec()
        }
        BackupItem::Losses(record) => encode_loss_record(record),
        BackupItem::Key(key) => encode_key(key),
    }
}

/// Decodes a record. The field number of its rows shows its kind.
///
/// # Errors
/// [`FormatError`] when [`encode_item`] would not write these bytes.
pub fn decode_item(bytes: &[u8]) -> Result<BackupItem, FormatError> {
    if pb::BackupShared::decode(bytes).is_ok_and(|message| !message.rows.is_empty()) {
        return decode_shared(bytes).map(Box::new).map(BackupItem::Shared);
    }
    if pb::BackupRemovals::decode(bytes).is_ok_and(|message| !message.rows.is_empty()) {
        return decode_removals(bytes).map(BackupItem::Removals);
    }
    if pb::BackupLossRecord::decode(bytes).is_ok_and(|message| message.record.is_some()) {
        return decode_loss_record(bytes).map(BackupItem::Losses);
    }
    let Some(m) = pb::BackupCoverage::decode(bytes).ok().filter(|message| !message.files.is_empty()) else {
        return decode_key(bytes).map(BackupItem::Key);
    };
    let item = BackupItem::Coverage(m.files.into_iter().map(|file| (file.name, file.bytes)).collect());
    COVERAGE.canonical(bytes, &encode_item(&item))?;
    Ok(item)
}

fn regional_row(change: RegionalChange) -> pb::BackupRow {
    let row = regional_codec::change_to_row(&change);
    pb::BackupRow { key: row.key, value: row.value.unwrap_or_default() }
}

/// Decodes shared rows.
///
/// # Errors
/// [`FormatError`] when [`encode_shared`] would not write these bytes.
pub fn decode_shared(bytes: &[u8]) -> Result<SharedBackup, FormatError> {
    let m: pb::BackupShared = SHARED.message(bytes)?;
    SHARED.version(m.format)?;
    let shared =
        m.rows.iter().map(|row| control_codec::row_to_change(&row.key, &row.value)).collect::<Result<_, _>>()?;
    SHARED.canonical(bytes, &encode_shared(&shared))?;
    Ok(shared)
}

/// Encodes the end of a file.
#[must_use]
pub fn encode_end(end: &BackupEnd) -> Vec<u8> {
    pb::BackupEnd {
        format: VERSION,
        keys: end.keys,
        signing_key_id: end.signing_key_id.to_vec(),
        signature: end.signature.clone(),
    }
    .encode_to_vec()
}

/// Decodes the end of a file.
///
/// # Errors
/// [`FormatError`] when [`encode_end`] would not write these bytes.
pub fn decode_end(bytes: &[u8]) -> Result<BackupEnd, FormatError> {
    let m: pb::BackupEnd = END.message(bytes)?;
    END.version(m.format)?;
    let end = BackupEnd {
        keys: m.keys,
        signing_key_id: END.required(m.signing_key_id.try_into().ok(), "signing key ID")?,
        signature: m.signature,
    };
    END.canonical(bytes, &encode_end(&end))?;
    Ok(end)
}
