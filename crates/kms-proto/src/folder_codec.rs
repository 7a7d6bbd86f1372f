//! Encodes the records in a backup folder's files of changes.
//!
//! Decoding accepts exactly the bytes that encoding writes.

use crate::backup_codec::{decode_key, encode_key};
use crate::format::{Format, Row, VERSION};
use crate::regional_codec::{self, ALIAS_PREFIX, GRANT_PREFIX, KEY_PREFIX, stamps};
use crate::state::v1::folder_record::Kind;
use crate::{FormatError, state::v1 as pb};
use kms_core::recovery::backup::KeyBackup;
use kms_core::regional::{RegionalChange, Removal};
use kms_types::Timestamp;
use prost::Message;

const RECORD: Format = Format("record in a backup folder");

/// One change in a backup folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FolderChange {
    /// No change. The Region has checked that it can write to the folder.
    Probe,
    /// A new or changed key resource with its key set, and without aliases and grants.
    Key(KeyBackup),
    /// The same in a file without stamps, with properties from the control log or a backup.
    CorrectedKey(KeyBackup),
    /// A changed key set. The key resource identifies it and has not changed.
    KeySet(KeyBackup),
    /// A changed or deleted alias or grant, a tombstone, or a deleted key resource.
    Regional(RegionalChange),
    /// A changed or deleted row of the control state.
    Shared(Row),
}

/// Encodes a change that was made at a time.
#[must_use]
pub fn encode_change(at: Timestamp, change: &FolderChange) -> Vec<u8> {
    let kind = match change {
        FolderChange::Probe => None,
        FolderChange::Key(key) => Some(Kind::Key(encode_key(key))),
        FolderChange::CorrectedKey(key) => Some(Kind::CorrectedKey(encode_key(key))),
        FolderChange::KeySet(key) => Some(Kind::KeySet(encode_key(key))),
        FolderChange::Regional(change) => Some(match regional_codec::change_to_row(change) {
            Row { key, value: Some(value) } => Kind::Row(pb::BackupRow { key, value }),
            Row { key, value: None } => Kind::DeletedRow(key),
        }),
        FolderChange::Shared(row) => Some(match row.clone() {
            Row { key, value: Some(value) } => Kind::SharedRow(pb::BackupRow { key, value }),
            Row { key, value: None } => Kind::DeletedSharedRow(key),
        }),
    };
    pb::FolderRecord { format: VERSION, at_ms: at.millis(), kind }.encode_to_vec()
}

/// Decodes a change and its time.
///
/// # Errors
/// [`FormatError`] when [`encode_change`] would not write these bytes.
pub fn decode_change(bytes: &[u8]) -> Result<(Timestamp, FolderChange), FormatError> {
    let m: pb::FolderRecord = RECORD.message(bytes)?;
    RECORD.version(m.format)?;
    let change = match m.kind {
        None => FolderChange::Probe,
        Some(Kind::Key(key)) => FolderChange::Key(decode_key(&key)?),
        Some(Kind::CorrectedKey(key)) => FolderChange::CorrectedKey(decode_key(&key)?),
        Some(Kind::KeySet(key)) => FolderChange::KeySet(decode_key(&key)?),
        Some(Kind::Row(row)) => match regional_codec::row_to_change(&row.key, &row.value)? {
            change @ (RegionalChange::PutAlias(_) | RegionalChange::PutGrant(_) | RegionalChange::PutRemoval(..)) => {
                FolderChange::Regional(change)
            }
            _ => return Err(RECORD.error("no alias, grant or tombstone")),
        },
        Some(Kind::DeletedRow(key)) => FolderChange::Regional(deletion(&key)?),
        Some(Kind::SharedRow(row)) => FolderChange::Shared(Row { key: row.key, value: Some(row.value) }),
        Some(Kind::DeletedSharedRow(key)) => FolderChange::Shared(Row { key, value: None }),
    };
    let at = Timestamp::from_millis(m.at_ms);
    RECORD.canonical(bytes, &encode_change(at, &change))?;
    Ok((at, change))
}

fn deletion(key: &[u8]) -> Result<RegionalChange, FormatError> {
    let (prefix, name) = RECORD.required(key.split_first(), "key of a row")?;
    let kind = (1..).zip([GRANT_PREFIX, ALIAS_PREFIX, KEY_PREFIX]).find(|(_, known)| known == prefix);
    match stamps::parse_name(kind.map_or(0, |(kind, _)| kind), name)? {
        Removal::Grant(key_id, grant_id) => Ok(RegionalChange::DeleteGrant(key_id, grant_id)),
        Removal::Alias(account, name) => Ok(RegionalChange::DeleteAlias(account, name)),
        Removal::Key(key_id) => Ok(RegionalChange::DeleteKey(key_id)),
        Removal::Tombstones | Removal::Tag(..) | Removal::Import(..) | Removal::Departure(_) => {
            Err(RECORD.error("unknown kind of row"))
        }
    }
}
