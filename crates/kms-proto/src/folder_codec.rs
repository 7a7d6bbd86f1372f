//! Encodes the records in a backup folder's files of changes, and the amendments that a restore derives from them.
//!
//! Decoding accepts exactly the bytes that encoding writes.

use crate::backup_codec::{decode_key, encode_key};
use crate::format::{Format, Row, VERSION};
use crate::regional_codec::{self, ALIAS_PREFIX, GRANT_PREFIX, KEY_PREFIX};
use crate::state::v1::folder_record::Kind;
use crate::{FormatError, state::v1 as pb};
use kms_core::backup::KeyBackup;
use kms_core::regional::{Amendment, RegionalChange, RowChange};
use kms_types::{GrantId, Timestamp};
use prost::Message;
use std::sync::Arc;

const RECORD: Format = Format("record in a backup folder");
const AMENDMENT: Format = Format("amendment");
/// Lengths of a key ID and of an account ID in the key of a row.
const KEY_ID_BYTES: usize = 36;
const ACCOUNT_BYTES: usize = 12;

/// One change in a backup folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FolderChange {
    /// No change. The Region has checked that it can write to the folder.
    Probe,
    /// A new or changed key resource with its key set, and without aliases and grants.
    Key(KeyBackup),
    /// The same, with properties from the control log or a backup.
    CorrectedKey(KeyBackup),
    /// A changed key set. The key resource identifies it and has not changed.
    KeySet(KeyBackup),
    /// A changed or deleted alias or grant, or a deleted key resource.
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
            change @ (RegionalChange::PutAlias(_) | RegionalChange::PutGrant(_)) => FolderChange::Regional(change),
            _ => return Err(RECORD.error("neither an alias nor a grant")),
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
    let text = |bytes| RECORD.required(str::from_utf8(bytes).ok(), "key of a row");
    match key.split_first() {
        Some((&KEY_PREFIX, key_id)) => Ok(RegionalChange::DeleteKey(RECORD.key_id(text(key_id)?)?)),
        Some((&ALIAS_PREFIX, rest)) => {
            let (account, name) = RECORD.required(rest.split_at_checked(ACCOUNT_BYTES), "key of an alias")?;
            Ok(RegionalChange::DeleteAlias(RECORD.account(text(account)?)?, RECORD.alias(text(name)?)?))
        }
        Some((&GRANT_PREFIX, rest)) => {
            let (key_id, grant_id) = RECORD.required(rest.split_at_checked(KEY_ID_BYTES), "key of a grant")?;
            let grant_id = GrantId::from_bytes(RECORD.required(grant_id.try_into().ok(), "grant ID")?);
            Ok(RegionalChange::DeleteGrant(RECORD.key_id(text(key_id)?)?, grant_id))
        }
        _ => Err(RECORD.error("unknown kind of row")),
    }
}

/// Encodes an amendment.
#[must_use]
pub fn encode_amendment(amendment: &Amendment) -> Vec<u8> {
    fn rows<T>(change: &RowChange<T>, put: fn(Arc<T>) -> RegionalChange) -> [Option<pb::BackupRow>; 2] {
        [&change.from, &change.to].map(|row| {
            let row = regional_codec::change_to_row(&put(Arc::clone(row.as_ref()?)));
            Some(pb::BackupRow { key: row.key, value: row.value? })
        })
    }
    let [from, to] = match amendment {
        Amendment::Key(change) => rows(change, RegionalChange::PutKey),
        Amendment::Alias(change) => rows(change, RegionalChange::PutAlias),
        Amendment::Grant(change) => rows(change, RegionalChange::PutGrant),
    };
    pb::Amendment { format: VERSION, from, to }.encode_to_vec()
}

/// Decodes an amendment.
///
/// # Errors
/// [`FormatError`] when [`encode_amendment`] would not write these bytes, or they have two different rows.
pub fn decode_amendment(bytes: &[u8]) -> Result<Amendment, FormatError> {
    use RegionalChange::{PutAlias, PutGrant, PutKey};
    let m: pb::Amendment = AMENDMENT.message(bytes)?;
    AMENDMENT.version(m.format)?;
    if m.from.as_ref().zip(m.to.as_ref()).is_some_and(|(from, to)| from.key != to.key) {
        return Err(AMENDMENT.error("two different rows"));
    }
    let row = |row: Option<pb::BackupRow>| row.map(|row| regional_codec::row_to_change(&row.key, &row.value));
    let amendment = match (row(m.from).transpose()?, row(m.to).transpose()?) {
        (Some(PutKey(from)), Some(PutKey(to))) => Amendment::Key(RowChange { from: Some(from), to: Some(to) }),
        (None, Some(PutKey(to))) => Amendment::Key(RowChange { from: None, to: Some(to) }),
        (Some(PutAlias(from)), Some(PutAlias(to))) => Amendment::Alias(RowChange { from: Some(from), to: Some(to) }),
        (Some(PutAlias(from)), None) => Amendment::Alias(RowChange { from: Some(from), to: None }),
        (Some(PutGrant(from)), None) => Amendment::Grant(RowChange { from: Some(from), to: None }),
        _ => return Err(AMENDMENT.error("not a change that a restore makes to an existing row")),
    };
    AMENDMENT.canonical(bytes, &encode_amendment(&amendment))?;
    Ok(amendment)
}
