//! Encodes rows of the last use of keys.

use crate::format::{Format, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::regional::LastUse;
use kms_types::{KmsOperation, Timestamp};
use prost::Message;
use uuid::Uuid;

const F: Format = Format("last use");

pub(super) fn encode(value: &LastUse) -> Vec<u8> {
    pb::LastUse {
        format: VERSION,
        operation: value.operation.name().to_owned(),
        at_ms: value.at.millis(),
        request_id: Uuid::from_bytes(value.request_id).to_string(),
    }
    .encode_to_vec()
}

pub(super) fn decode(bytes: &[u8]) -> Result<LastUse, FormatError> {
    let m: pb::LastUse = F.message(bytes)?;
    F.version(m.format)?;
    let operation = KmsOperation::parse(&m.operation).filter(|operation| operation.uses_material());
    Ok(LastUse {
        operation: F.required(operation, "operation")?,
        at: Timestamp::from_millis(m.at_ms),
        request_id: F.required(Uuid::try_parse(&m.request_id).ok(), "request ID")?.into_bytes(),
    })
}
