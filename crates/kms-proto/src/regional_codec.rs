//! Encodes the rows of the regional state.
//!
//! Decoding accepts exactly the bytes that encoding writes. `kms-store/ROWS.md` has the keys of the rows.
//!
//! A node loads all rows at start except wrapped material and the tombstones of grants, which it reads when needed.

mod grant;
mod last_use;
mod record;
pub(crate) mod stamps;
mod suspension;

pub use crate::format::Row;
pub use stamps::removal_key;

use crate::format::{Format, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::regional::{AliasRecord, NewMaterial, RegionalChange};
use kms_types::{AccountId, AliasName, GrantId, KeyId, KeyMaterialId, Timestamp};
use prost::Message;
use std::sync::Arc;

/// First byte of the row of a key.
pub const KEY_PREFIX: u8 = 0x10;
/// First byte of the row of an alias.
pub const ALIAS_PREFIX: u8 = 0x11;
/// First byte of the row of wrapped material.
pub const MATERIAL_PREFIX: u8 = 0x12;
/// First byte of the row of a grant.
pub const GRANT_PREFIX: u8 = 0x13;
/// First byte of the row of a key's last use.
pub const LAST_USE_PREFIX: u8 = 0x14;
/// First byte of the row of a key that an earlier version has restored.
const RESTORATION_PREFIX: u8 = 0x15;
/// First byte of the row of a destroyed key that the control log does not have on record yet.
pub const UNREPORTED_PREFIX: u8 = 0x16;
/// First byte of the row of a held date.
pub const SUSPENSION_PREFIX: u8 = 0x17;
/// First byte of the row of a key's stamps.
pub const STAMPS_PREFIX: u8 = 0x40;
/// First byte of the row of a tombstone.
pub const REMOVAL_PREFIX: u8 = 0x41;
/// First bytes of the rows with the tombstones of grants.
pub const REVOKED_GRANTS: [u8; 2] = [REMOVAL_PREFIX, 1];
/// The row with the stamp of what an earlier version has written.
pub const UNSTAMPED_PREFIX: u8 = 0x42;
/// The rows that form the state in memory: all except wrapped material.
pub const STATE_PREFIXES: [u8; 9] = [
    KEY_PREFIX,
    ALIAS_PREFIX,
    GRANT_PREFIX,
    LAST_USE_PREFIX,
    UNREPORTED_PREFIX,
    SUSPENSION_PREFIX,
    STAMPS_PREFIX,
    REMOVAL_PREFIX,
    UNSTAMPED_PREFIX,
];

const ROW: Format = Format("regional row key");
const READ_BACK: Format = Format("regional row");
const ALIAS: Format = Format("alias");
const MATERIAL: Format = Format("wrapped material");
const UNREPORTED: Format = Format("destroyed key");

/// Encodes a changed row.
#[must_use]
pub fn change_to_row(change: &RegionalChange) -> Row {
    match change {
        RegionalChange::PutKey(record) => {
            Row { key: key_record_key(&record.key_id), value: Some(record::encode(record)) }
        }
        RegionalChange::DeleteKey(key_id) => Row { key: key_record_key(key_id), value: None },
        RegionalChange::PutAlias(alias) => {
            Row { key: alias_key(&alias.account, &alias.name), value: Some(encode_alias(alias)) }
        }
        RegionalChange::DeleteAlias(account, name) => Row { key: alias_key(account, name), value: None },
        RegionalChange::PutMaterial(key_id, material) => {
            let message = pb::WrappedMaterial { format: VERSION, wrapped: material.wrapped.clone() };
            Row { key: material_key(key_id, &material.material_id), value: Some(message.encode_to_vec()) }
        }
        RegionalChange::DeleteMaterial(key_id, material_id) => {
            Row { key: material_key(key_id, material_id), value: None }
        }
        RegionalChange::PutGrant(grant) => {
            Row { key: grant_key(&grant.key_id, &grant.grant_id), value: Some(grant::encode(grant)) }
        }
        RegionalChange::DeleteGrant(key_id, grant_id) => Row { key: grant_key(key_id, grant_id), value: None },
        RegionalChange::PutLastUse(key_id, last_use) => {
            Row { key: last_use_key(key_id), value: Some(last_use::encode(last_use)) }
        }
        RegionalChange::DeleteLastUse(key_id) => Row { key: last_use_key(key_id), value: None },
        RegionalChange::PutStamps(key_id, own) => {
            Row { key: of_key(STAMPS_PREFIX, key_id), value: Some(stamps::message(own).encode_to_vec()) }
        }
        RegionalChange::DeleteStamps(key_id) => Row { key: of_key(STAMPS_PREFIX, key_id), value: None },
        RegionalChange::PutRemoval(removal, stamp) => {
            Row { key: stamps::removal_key(removal), value: Some(stamps::encode(*stamp)) }
        }
        RegionalChange::DeleteRemoval(removal) => Row { key: stamps::removal_key(removal), value: None },
        RegionalChange::PutUnstampedUntil(stamp) => {
            Row { key: vec![UNSTAMPED_PREFIX], value: Some(stamps::encode(*stamp)) }
        }
        RegionalChange::PutUnreported(key_id) => {
            let message = pb::UnreportedKey { format: VERSION };
            Row { key: of_key(UNREPORTED_PREFIX, key_id), value: Some(message.encode_to_vec()) }
        }
        RegionalChange::DeleteUnreported(key_id) => Row { key: of_key(UNREPORTED_PREFIX, key_id), value: None },
        RegionalChange::PutSuspension(date) => {
            Row { key: suspension::key(date), value: Some(suspension::VALUE.to_vec()) }
        }
        RegionalChange::DeleteSuspension(date) => Row { key: suspension::key(date), value: None },
    }
}

/// Encodes changed rows for the store, after checking that a node gets them back at its next start.
///
/// # Errors
/// The [`FormatError`] that would prevent that start.
pub fn readable_rows(changes: &[RegionalChange]) -> Result<Vec<Row>, FormatError> {
    let readable = |change: &RegionalChange| {
        if let RegionalChange::PutKey(record) = change {
            record.check_invariants().map_err(|broken| READ_BACK.error(broken))?;
        }
        let row = change_to_row(change);
        match &row.value {
            Some(value) if row_to_change(&row.key, value)? != *change => Err(READ_BACK.error("is read as another row")),
            Some(_) | None => Ok(row),
        }
    };
    changes.iter().map(readable).collect()
}

/// Decodes a stored row into the change that wrote it.
///
/// # Errors
/// [`FormatError`] when [`change_to_row`] would not write this key and value, or the two do not belong together.
pub fn row_to_change(key: &[u8], value: &[u8]) -> Result<RegionalChange, FormatError> {
    let change = match key.split_first() {
        Some((&KEY_PREFIX, _)) => RegionalChange::PutKey(Arc::new(record::decode(value)?)),
        Some((&ALIAS_PREFIX, _)) => RegionalChange::PutAlias(Arc::new(decode_alias(value)?)),
        Some((&MATERIAL_PREFIX, rest)) => {
            let (key_id, material_id) = parse_material_key(rest)?;
            let message: pb::WrappedMaterial = MATERIAL.message(value)?;
            MATERIAL.version(message.format)?;
            RegionalChange::PutMaterial(key_id, NewMaterial { material_id, wrapped: message.wrapped })
        }
        Some((&GRANT_PREFIX, _)) => RegionalChange::PutGrant(Arc::new(grant::decode(value)?)),
        Some((&LAST_USE_PREFIX, rest)) => {
            RegionalChange::PutLastUse(parse_key_id(rest)?, Arc::new(last_use::decode(value)?))
        }
        Some((&STAMPS_PREFIX, rest)) => {
            RegionalChange::PutStamps(parse_key_id(rest)?, Arc::new(stamps::decode_of_key(value)?))
        }
        Some((&REMOVAL_PREFIX, rest)) => {
            RegionalChange::PutRemoval(stamps::parse_removal(rest)?, stamps::decode(value)?)
        }
        Some((&UNSTAMPED_PREFIX, _)) => RegionalChange::PutUnstampedUntil(stamps::decode(value)?),
        Some((&UNREPORTED_PREFIX, rest)) => {
            let message: pb::UnreportedKey = UNREPORTED.message(value)?;
            UNREPORTED.version(message.format)?;
            RegionalChange::PutUnreported(parse_key_id(rest)?)
        }
        Some((&SUSPENSION_PREFIX, rest)) => RegionalChange::PutSuspension(suspension::parse(rest)?),
        _ => return Err(ROW.error("unknown kind of row")),
    };
    let row = change_to_row(&change);
    if row.key != key {
        return Err(ROW.error("the key does not belong to the value"));
    }
    Format("regional row").canonical(value, row.value.as_deref().unwrap_or_default())?;
    Ok(change)
}

/// Returns the key of the row with one wrapped material version.
#[must_use]
pub fn material_key(key_id: &KeyId, material_id: &KeyMaterialId) -> Vec<u8> {
    [&[MATERIAL_PREFIX], key_id.as_bytes().as_slice(), material_id.as_bytes().as_slice()].concat()
}

/// Returns the key of a key's row.
#[must_use]
pub fn key_record_key(key_id: &KeyId) -> Vec<u8> {
    [&[KEY_PREFIX], key_id.as_bytes().as_slice()].concat()
}

/// Returns the key of an alias's row.
#[must_use]
pub fn alias_key(account: &AccountId, name: &AliasName) -> Vec<u8> {
    [&[ALIAS_PREFIX], account.as_str().as_bytes(), name.as_str().as_bytes()].concat()
}

/// Returns the key of a grant's row.
#[must_use]
pub fn grant_key(key_id: &KeyId, grant_id: &GrantId) -> Vec<u8> {
    [&[GRANT_PREFIX], key_id.as_bytes().as_slice(), grant_id.as_bytes().as_slice()].concat()
}

/// Returns the key of the row with a key's last use.
#[must_use]
pub fn last_use_key(key_id: &KeyId) -> Vec<u8> {
    [&[LAST_USE_PREFIX], key_id.as_bytes().as_slice()].concat()
}

/// Returns the key of the row that an earlier version has written when it restored a key.
#[must_use]
pub fn restoration_key(key_id: &KeyId) -> Vec<u8> {
    of_key(RESTORATION_PREFIX, key_id)
}

fn of_key(prefix: u8, key_id: &KeyId) -> Vec<u8> {
    [&[prefix], key_id.as_bytes().as_slice()].concat()
}

fn parse_key_id(bytes: &[u8]) -> Result<KeyId, FormatError> {
    ROW.key_id(ROW.required(str::from_utf8(bytes).ok(), "key ID")?)
}

fn parse_material_key(rest: &[u8]) -> Result<(KeyId, KeyMaterialId), FormatError> {
    let (key_id, material_id) = ROW.required(rest.split_at_checked(36), "too short")?;
    Ok((parse_key_id(key_id)?, ROW.material_id(material_id)?))
}

fn encode_alias(alias: &AliasRecord) -> Vec<u8> {
    pb::AliasRecord {
        format: VERSION,
        account: alias.account.to_string(),
        name: alias.name.to_string(),
        target: alias.target.to_string(),
        created_at_ms: alias.created_at.millis(),
        updated_at_ms: alias.updated_at.millis(),
    }
    .encode_to_vec()
}

fn decode_alias(bytes: &[u8]) -> Result<AliasRecord, FormatError> {
    let m: pb::AliasRecord = ALIAS.message(bytes)?;
    ALIAS.version(m.format)?;
    Ok(AliasRecord {
        account: ALIAS.account(&m.account)?,
        name: ALIAS.alias(&m.name)?,
        target: ALIAS.key_id(&m.target)?,
        created_at: Timestamp::from_millis(m.created_at_ms),
        updated_at: Timestamp::from_millis(m.updated_at_ms),
    })
}
