//! Rows of managed policies, and the references to them.

use super::{parse_name, parse_path};
use crate::format::{Format, VERSION, pairs, texts};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::identity::{IdentityChange, ManagedPolicies, PolicyEntry, PolicyId, PolicyRef, PolicyVersion};
use kms_types::Timestamp;
use pb::managed_policy_entry::Version;
use prost::Message;
use std::sync::Arc;

/// First byte of the row of a managed policy.
pub(super) const PREFIX: u8 = 0x26;

const POLICY: Format = Format("managed policy");

pub(super) fn id(id: &PolicyId) -> pb::ManagedPolicyId {
    pb::ManagedPolicyId { account: id.account.to_string(), name: id.name.to_string() }
}

pub(super) fn parse_id(f: Format, value: &pb::ManagedPolicyId) -> Result<PolicyId, FormatError> {
    Ok(PolicyId { account: f.account(&value.account)?, name: parse_name(f, &value.name)? })
}

pub(super) fn reference(to: &PolicyRef) -> pb::TextPair {
    pb::TextPair { key: to.name.to_string(), value: to.unique_id.clone() }
}

pub(super) fn parse_references(
    f: Format,
    attached: Vec<pb::TextPair>,
    boundary: Option<pb::TextPair>,
) -> Result<ManagedPolicies, FormatError> {
    let one = |pair: pb::TextPair| parse_name(f, &pair.key).map(|name| PolicyRef { name, unique_id: pair.value });
    let attached = attached.into_iter().map(one).collect::<Result<_, _>>()?;
    Ok(ManagedPolicies { attached, boundary: boundary.map(one).transpose()? })
}

pub(super) fn row_key(id: &PolicyId) -> Vec<u8> {
    super::row_key(PREFIX, &[id.account.as_str().as_bytes(), id.name.as_str().as_bytes()].concat())
}

pub(super) fn encode(entry: &PolicyEntry) -> Vec<u8> {
    let version = |(number, version): (&u32, &PolicyVersion)| Version {
        number: *number,
        document: version.document.clone(),
        created_at_ms: version.created_at.millis(),
    };
    pb::ManagedPolicyEntry {
        format: VERSION,
        id: Some(id(&entry.id)),
        unique_id: entry.unique_id.clone(),
        path: entry.path.as_str().to_owned(),
        created_at_ms: entry.created_at.millis(),
        description: entry.description.clone(),
        versions: entry.versions.iter().map(version).collect(),
        default_version: entry.default_version,
        last_version: entry.last_version,
        tags: pairs(&entry.tags),
    }
    .encode_to_vec()
}

pub(super) fn decode(bytes: &[u8]) -> Result<IdentityChange, FormatError> {
    let m: pb::ManagedPolicyEntry = POLICY.message(bytes)?;
    POLICY.version(m.format)?;
    let version = |Version { number, document, created_at_ms }| {
        (number, PolicyVersion { document, created_at: Timestamp::from_millis(created_at_ms) })
    };
    Ok(IdentityChange::PutPolicy(Arc::new(PolicyEntry {
        id: parse_id(POLICY, &POLICY.required(m.id, "name of a policy")?)?,
        unique_id: m.unique_id,
        path: parse_path(POLICY, &m.path)?,
        created_at: Timestamp::from_millis(m.created_at_ms),
        description: m.description,
        versions: m.versions.into_iter().map(version).collect(),
        default_version: m.default_version,
        last_version: m.last_version,
        tags: texts(m.tags),
    })))
}
