//! Encodes the messages of backup files: the header, the shared rows, the keys, and the end.
//!
//! Decoding accepts exactly the bytes that encoding writes. The rows of a key are encoded as in the store.

use crate::format::{Format, VERSION};
use crate::{FormatError, control_codec, regional_codec, state::v1 as pb};
use kms_core::backup::{BackupOrigin, KeyBackup, SharedBackup};
use kms_core::control::{ControlChange, KeySet};
use kms_core::regional::RegionalChange;
use kms_types::{ClusterId, RegionName, Timestamp};
use prost::Message;
use std::sync::Arc;

const HEADER: Format = Format("backup header");
const KEY: Format = Format("key in a backup");
const SHARED: Format = Format("shared rows in a backup");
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
    };
    HEADER.canonical(bytes, &encode_header(&header))?;
    Ok(header)
}

/// Encodes a key without its material.
#[must_use]
pub fn encode_key(key: &KeyBackup) -> Vec<u8> {
    let record = RegionalChange::PutKey(Arc::clone(&key.record));
    let aliases = key.aliases.iter().map(|alias| RegionalChange::PutAlias(Arc::clone(alias)));
    let last_use = key.last_use.iter().map(|used| RegionalChange::PutLastUse(key.record.key_id, used.clone().into()));
    let grants = key.grants.iter().map(|grant| RegionalChange::PutGrant(Arc::clone(grant)));
    let rows = [record].into_iter().chain(aliases).chain(last_use).chain(grants).map(|change| {
        let row = regional_codec::change_to_row(&change);
        pb::BackupRow { key: row.key, value: row.value.unwrap_or_default() }
    });
    let key_set = key.set.as_ref().map(|set| control_codec::change_to_row(&ControlChange::PutKeySet(Arc::clone(set))));
    pb::BackupKey {
        format: VERSION,
        part: key.part,
        more: key.more,
        rows: rows.collect(),
        key_set: key_set.and_then(|row| row.value),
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
    let (mut aliases, mut last_use, mut grants) = (Vec::new(), None, Vec::new());
    for change in changes {
        match change? {
            RegionalChange::PutAlias(alias) if alias.target == key_id && alias.account == account => {
                aliases.push(alias);
            }
            RegionalChange::PutLastUse(used, at) if used == key_id => last_use = Some(at),
            RegionalChange::PutGrant(grant) if grant.key_id == key_id && grant.account == account => {
                grants.push(grant);
            }
            _ => return Err(KEY.error("a row that does not belong to the key")),
        }
    }
    let set = m.key_set.as_deref().map(|value| decode_key_set(&record.key_id, value)).transpose()?;
    let key = KeyBackup {
        record,
        set,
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

/// Returns whether the message of a record has shared rows, and not a key.
#[must_use]
pub fn is_shared(bytes: &[u8]) -> bool {
    pb::BackupShared::decode(bytes).is_ok_and(|message| !message.rows.is_empty())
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
