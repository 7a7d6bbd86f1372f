//! Encodes commands and outcomes of the control log, and the rows of the control state.
//!
//! Decoding accepts exactly the bytes that encoding writes. `kms-store/ROWS.md` has the keys of the rows.

mod audit_break;
mod boxes;
mod checkpoint;
mod command;
mod drill;
mod failover;
mod identity;
mod journal;
mod key_set;
mod membership;
mod operators;
mod outcome;
mod parts;
mod recovery;
mod residency;

pub use crate::format::Row;
pub use boxes::{BOXES_PREFIX, are_boxes_of, joined_key_set, split_rows};
pub use command::{decode_command, decode_committed, encode_command, encode_readable};
pub use drill::{DRILL_LABEL, DRILLS, DrillStatement, decode_drill_statement, encode_drill_statement};
pub use outcome::{decode_outcome, encode_outcome};
pub(crate) use recovery::{loss_record, parse_loss_record};
pub use residency::{ResidencyStatement, STATEMENT_LABEL, decode_statement, encode_statement};

use crate::format::{Format, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::{ControlChange, FormatLevel, ProposalId, RecentProposals, RegionEntry};
use kms_types::{KeyId, Timestamp};
use prost::Message;
use std::sync::Arc;

/// First byte of the row of a Region.
pub const REGION_PREFIX: u8 = 0x10;
/// First byte of the row of a key set.
pub const KEY_SET_PREFIX: u8 = 0x11;
/// First byte of the row of a Region's checkpoints.
pub const CHECKPOINTS_PREFIX: u8 = 0x18;
/// First byte of the row of a declared break of an audit log.
pub const AUDIT_BREAK_PREFIX: u8 = 0x19;
/// First byte of the row of a journal entry.
pub const JOURNAL_PREFIX: u8 = 0x28;
/// First byte of the row of a recent outcome.
pub const RECENT_PREFIX: u8 = 0x12;

/// The row of the residency rules.
pub const RESIDENCY_PREFIX: u8 = 0x2d;
/// The row of the format level.
pub const FORMAT_LEVEL_PREFIX: u8 = 0x2f;
/// First byte of the row of a key's history.
pub const HISTORY_PREFIX: u8 = 0x2e;

const ROW: Format = Format("control row key");
const FORMAT_LEVEL: Format = Format("format level");
const REGION: Format = Format("Region entry");
const RECENT: Format = Format("recent outcome");

/// Encodes a changed row.
#[must_use]
pub fn change_to_row(change: &ControlChange) -> Row {
    match change {
        ControlChange::PutRegion(entry) => {
            Row { key: row_key(REGION_PREFIX, entry.region.as_str().as_bytes()), value: Some(encode_region(entry)) }
        }
        ControlChange::PutKeySet(set) => {
            Row { key: row_key(KEY_SET_PREFIX, set.key_id.as_bytes()), value: Some(key_set::encode(set)) }
        }
        ControlChange::DeleteKeySet(key_id) => Row { key: row_key(KEY_SET_PREFIX, key_id.as_bytes()), value: None },
        ControlChange::Identity(change) => identity::to_row(change),
        ControlChange::PutResidencyRules(rules) => {
            Row { key: vec![RESIDENCY_PREFIX], value: Some(residency::encode_rules(rules)) }
        }
        ControlChange::PutKeyHistory(history) => Row {
            key: row_key(HISTORY_PREFIX, history.key_id.as_bytes()),
            value: Some(residency::encode_history(history)),
        },
        ControlChange::PutCheckpoints(region, kept) => Row {
            key: row_key(CHECKPOINTS_PREFIX, region.as_str().as_bytes()),
            value: Some(checkpoint::row_value(region, kept)),
        },
        ControlChange::PutAuditBreak(declared) => audit_break::row(declared),
        ControlChange::PutJournal(entry) => {
            Row { key: row_key(JOURNAL_PREFIX, &entry.index.to_be_bytes()), value: Some(journal::row_value(entry)) }
        }
        ControlChange::DeleteJournal(index) => Row { key: row_key(JOURNAL_PREFIX, &index.to_be_bytes()), value: None },
        ControlChange::PutFormatLevel(level) => {
            let message = pb::FormatLevel { format: VERSION, level: level.0 };
            Row { key: vec![FORMAT_LEVEL_PREFIX], value: Some(message.encode_to_vec()) }
        }
        ControlChange::PutOperators(all) => operators::row(all),
        ControlChange::PutLeftRegions(key_id, left) => failover::row(key_id, left),
        ControlChange::PutMember(entry) => membership::member_row(entry),
        ControlChange::PutGroupEpoch(epoch) => membership::group_epoch_row(*epoch),
        ControlChange::PutDestroyedKey(key) => membership::destroyed_row(key),
        ControlChange::DeleteDestroyedKey(key) => membership::dropped_row(key),
        ControlChange::PutRecent { slot, sequence, id, outcome } => {
            let message = pb::RecentOutcome {
                format: VERSION,
                sequence: *sequence,
                proposal_id: id.0.to_vec(),
                refused: outcome::refused(outcome),
            };
            Row { key: row_key(RECENT_PREFIX, &slot.to_be_bytes()), value: Some(message.encode_to_vec()) }
        }
    }
}

/// Decodes a stored row into the change that wrote it.
///
/// # Errors
/// [`FormatError`] when [`change_to_row`] would not write this key and value, or the two do not belong together.
pub fn row_to_change(key: &[u8], value: &[u8]) -> Result<ControlChange, FormatError> {
    let change = match key.first() {
        Some(&REGION_PREFIX) => decode_region(value)?,
        Some(&KEY_SET_PREFIX) => ControlChange::PutKeySet(Arc::new(key_set::decode(value)?)),
        Some(&RECENT_PREFIX) => decode_recent(key, value)?,
        Some(&prefix) if identity::has_prefix(prefix) => ControlChange::Identity(identity::decode(prefix, value)?),
        Some(&identity::REVISION_PREFIX) => ControlChange::Identity(identity::decode_revision(value)?),
        Some(&RESIDENCY_PREFIX) => ControlChange::PutResidencyRules(Arc::new(residency::decode_rules(value)?)),
        Some(&HISTORY_PREFIX) => ControlChange::PutKeyHistory(Arc::new(residency::decode_history(value)?)),
        Some(&operators::PREFIX) => operators::parse_row(value)?,
        Some(&failover::PREFIX) => failover::parse_row(value)?,
        Some(&JOURNAL_PREFIX) => journal::parse_row(value)?,
        Some(&CHECKPOINTS_PREFIX) => checkpoint::parse_row(value)?,
        Some(&AUDIT_BREAK_PREFIX) => audit_break::parse_row(value)?,
        Some(&prefix) if membership::PREFIXES.contains(&prefix) => membership::parse_row(prefix, value)?,
        Some(&FORMAT_LEVEL_PREFIX) => {
            let message: pb::FormatLevel = FORMAT_LEVEL.message(value)?;
            FORMAT_LEVEL.version(message.format)?;
            ControlChange::PutFormatLevel(parse_level(FORMAT_LEVEL, message.level)?)
        }
        _ => return Err(ROW.error("unknown kind of row")),
    };
    let row = change_to_row(&change);
    if row.key != key {
        return Err(ROW.error("the key does not belong to the value"));
    }
    Format("control row").canonical(value, row.value.as_deref().unwrap_or_default())?;
    Ok(change)
}

/// Returns the key of a key set's row.
#[must_use]
pub fn key_set_key(key_id: &KeyId) -> Vec<u8> {
    row_key(KEY_SET_PREFIX, key_id.as_bytes())
}

/// Reads a format level. Refuses a level that this version does not support.
fn parse_level(format: Format, level: u32) -> Result<FormatLevel, FormatError> {
    let known = (FormatLevel::default()..=FormatLevel::LATEST).contains(&FormatLevel(level));
    if known { Ok(FormatLevel(level)) } else { Err(format.error("written by a later version of Meridian")) }
}

fn row_key(prefix: u8, rest: &[u8]) -> Vec<u8> {
    [&[prefix], rest].concat()
}

fn encode_region(entry: &RegionEntry) -> Vec<u8> {
    pb::RegionEntry {
        format: VERSION,
        region: entry.region.to_string(),
        sealing_public_key: entry.sealing_public_key.clone(),
        role: parts::role(entry.role).into(),
        registered_at_ms: entry.registered_at.millis(),
        signing_public_key: entry.signing_public_key.clone(),
        former_signing_keys: entry.former_signing_keys.clone(),
        recovery: recovery::of_region(&entry.recovery),
        left_at_ms: entry.left_at.map(Timestamp::millis),
    }
    .encode_to_vec()
}

fn decode_region(bytes: &[u8]) -> Result<ControlChange, FormatError> {
    let message: pb::RegionEntry = REGION.message(bytes)?;
    REGION.version(message.format)?;
    Ok(ControlChange::PutRegion(Arc::new(RegionEntry {
        region: REGION.region(&message.region)?,
        role: parts::parse_role(REGION, message.role)?,
        sealing_public_key: message.sealing_public_key,
        registered_at: Timestamp::from_millis(message.registered_at_ms),
        signing_public_key: message.signing_public_key,
        former_signing_keys: message.former_signing_keys,
        recovery: recovery::parse_of_region(REGION, message.recovery)?,
        left_at: message.left_at_ms.map(Timestamp::from_millis),
    })))
}

fn decode_recent(key: &[u8], bytes: &[u8]) -> Result<ControlChange, FormatError> {
    let message: pb::RecentOutcome = RECENT.message(bytes)?;
    RECENT.version(message.format)?;
    // The row may have been written at a level with a shorter ring. The caller compares the key.
    let [short, long] =
        [FormatLevel::default(), FormatLevel::LATEST].map(|level| RecentProposals::slot(message.sequence, level));
    Ok(ControlChange::PutRecent {
        slot: if key.ends_with(&short.to_be_bytes()) { short } else { long },
        sequence: message.sequence,
        id: ProposalId(RECENT.required(message.proposal_id.try_into().ok(), "proposal ID")?),
        outcome: outcome::parse_refused(RECENT, message.refused)?,
    })
}
