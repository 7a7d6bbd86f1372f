//! Encodes the move of many primary Regions, and the Regions that a key has left.

use super::row_key;
use crate::format::{Format, Row, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::{ControlChange, MovePrimaries};
use kms_types::{KeyId, RegionName};
use prost::Message as _;

pub(super) const PREFIX: u8 = 0x31;
const ROW: Format = Format("Regions that a key has left");

pub(super) fn moves(body: &MovePrimaries) -> pb::MovePrimaries {
    let key = |(key_id, epoch): (&KeyId, &u64)| pb::move_primaries::Key {
        key_id: key_id.to_string(),
        expected_epoch: *epoch,
    };
    pb::MovePrimaries {
        to: body.to.to_string(),
        keys: body.epochs.iter().map(key).collect(),
        is_departure: body.is_departure,
    }
}

pub(super) fn parse_moves(format: Format, m: &pb::MovePrimaries) -> Result<MovePrimaries, FormatError> {
    let epochs = m.keys.iter().map(|key| Ok((format.key_id(&key.key_id)?, key.expected_epoch)));
    Ok(MovePrimaries {
        to: format.region(&m.to)?,
        epochs: epochs.collect::<Result<_, FormatError>>()?,
        is_departure: m.is_departure,
    })
}

pub(super) fn row(key_id: &KeyId, left: &[RegionName]) -> Row {
    let regions = left.iter().map(ToString::to_string).collect();
    let message = pb::LeftRegions { format: VERSION, key_id: key_id.to_string(), regions };
    Row { key: row_key(PREFIX, key_id.as_bytes()), value: (!left.is_empty()).then(|| message.encode_to_vec()) }
}

pub(super) fn parse_row(value: &[u8]) -> Result<ControlChange, FormatError> {
    let message: pb::LeftRegions = ROW.message(value)?;
    ROW.version(message.format)?;
    let left = message.regions.iter().map(|region| ROW.region(region)).collect::<Result<_, _>>()?;
    Ok(ControlChange::PutLeftRegions(ROW.key_id(&message.key_id)?, left))
}
