//! Rows of the pauses between revisions of the directory.

use super::Row;
use crate::format::{Format, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::identity::{IdentityChange, Pause};
use kms_types::Timestamp;
use prost::Message;

/// First byte of the row of a pause.
pub(super) const PREFIX: u8 = 0x52;

const PAUSE: Format = Format("pause of the directory");

pub(super) fn to_row(Pause { slot, from, until }: Pause) -> Row {
    let message =
        pb::DirectoryPause { format: VERSION, slot: slot.into(), from_ms: from.millis(), until_ms: until.millis() };
    Row { key: vec![PREFIX, slot], value: Some(message.encode_to_vec()) }
}

pub(super) fn decode(bytes: &[u8]) -> Result<IdentityChange, FormatError> {
    let message: pb::DirectoryPause = PAUSE.message(bytes)?;
    PAUSE.version(message.format)?;

    let slot = PAUSE.required(u8::try_from(message.slot).ok(), "slot")?;
    let from = Timestamp::from_millis(message.from_ms);
    let until = Timestamp::from_millis(PAUSE.required(Some(message.until_ms).filter(|until| *until > 0), "end")?);
    Ok(IdentityChange::PutPause(Pause { slot, from, until }))
}
