//! Rows of instance profiles.

use super::{managed, parse_path};
use crate::format::{Format, VERSION, pairs, texts};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::identity::{IdentityChange, ProfileEntry, ProfileId};
use kms_types::Timestamp;
use prost::Message;
use std::sync::Arc;

/// First byte of the row of an instance profile.
pub(super) const PREFIX: u8 = 0x50;

const PROFILE: Format = Format("instance profile");

pub(super) fn row_key(id: &ProfileId) -> Vec<u8> {
    super::row_key(PREFIX, &[id.account.as_str().as_bytes(), id.name.as_str().as_bytes()].concat())
}

pub(super) fn encode(entry: &ProfileEntry) -> Vec<u8> {
    pb::InstanceProfileEntry {
        format: VERSION,
        id: Some(managed::id(&entry.id)),
        unique_id: entry.unique_id.clone(),
        path: entry.path.as_str().to_owned(),
        created_at_ms: entry.created_at.millis(),
        role_id: entry.role_id.clone(),
        tags: pairs(&entry.tags),
    }
    .encode_to_vec()
}

pub(super) fn decode(bytes: &[u8]) -> Result<IdentityChange, FormatError> {
    let m: pb::InstanceProfileEntry = PROFILE.message(bytes)?;
    PROFILE.version(m.format)?;
    Ok(IdentityChange::PutProfile(Arc::new(ProfileEntry {
        id: managed::parse_id(PROFILE, &PROFILE.required(m.id, "name of an instance profile")?)?,
        unique_id: m.unique_id,
        path: parse_path(PROFILE, &m.path)?,
        created_at: Timestamp::from_millis(m.created_at_ms),
        role_id: m.role_id,
        tags: texts(m.tags),
    })))
}
