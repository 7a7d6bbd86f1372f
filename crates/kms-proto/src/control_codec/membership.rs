//! Encodes changes of the members and the rows that they write, and the record of destroyed keys.

use super::row_key;
use crate::format::{Format, Row, VERSION};
use crate::{FormatError, state::v1 as pb};
use kms_core::control::{
    ControlChange, DestroyedKey, MemberEntry, MemberStanding, MembershipBody, NewMember, ReportDestroyed,
};
use kms_types::{KeyId, Timestamp};
use pb::change_members::Change;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;

const MEMBER_PREFIX: u8 = 0x1a;
const GROUP_EPOCH_PREFIX: u8 = 0x1b;
const DESTROYED_PREFIX: u8 = 0x1c;
/// First bytes of the rows in this file.
pub(super) const PREFIXES: [u8; 3] = [MEMBER_PREFIX, GROUP_EPOCH_PREFIX, DESTROYED_PREFIX];

const MEMBER: Format = Format("member");
const GROUP_EPOCH: Format = Format("epoch of the group");
const DESTROYED: Format = Format("destroyed key");

pub(super) fn member_row(entry: &MemberEntry) -> Row {
    let message = pb::MemberEntry {
        format: VERSION,
        node: Some(member(&entry.node)),
        standing: standing(entry.standing).into(),
        since_ms: entry.since.millis(),
    };
    Row { key: row_key(MEMBER_PREFIX, &entry.node.node_id.to_be_bytes()), value: Some(message.encode_to_vec()) }
}

pub(super) fn destroyed_row(key: &DestroyedKey) -> Row {
    let message = pb::DestroyedKey {
        format: VERSION,
        at_ms: key.at.millis(),
        key_id: key.key_id.to_string(),
        region: key.region.to_string(),
    };
    Row { value: Some(message.encode_to_vec()), ..dropped_row(key) }
}

/// Returns the change that removes the row of a destroyed key.
pub(super) fn dropped_row(key: &DestroyedKey) -> Row {
    let rest = [&key.at.millis().to_be_bytes()[..], key.key_id.as_bytes()].concat();
    Row { key: row_key(DESTROYED_PREFIX, &rest), value: None }
}

pub(super) fn group_epoch_row(epoch: u64) -> Row {
    let message = pb::GroupEpoch { format: VERSION, epoch };
    Row { key: vec![GROUP_EPOCH_PREFIX], value: Some(message.encode_to_vec()) }
}

pub(super) fn parse_row(prefix: u8, value: &[u8]) -> Result<ControlChange, FormatError> {
    match prefix {
        MEMBER_PREFIX => {
            let m: pb::MemberEntry = MEMBER.message(value)?;
            MEMBER.version(m.format)?;
            let entry = MemberEntry {
                node: parse_member(MEMBER, m.node)?,
                standing: parse_standing(m.standing)?,
                since: Timestamp::from_millis(m.since_ms),
            };
            Ok(ControlChange::PutMember(Arc::new(entry)))
        }
        DESTROYED_PREFIX => {
            let m: pb::DestroyedKey = DESTROYED.message(value)?;
            DESTROYED.version(m.format)?;
            Ok(ControlChange::PutDestroyedKey(DestroyedKey {
                at: Timestamp::from_millis(m.at_ms),
                key_id: DESTROYED.key_id(&m.key_id)?,
                region: DESTROYED.region(&m.region)?,
            }))
        }
        _ => {
            let m: pb::GroupEpoch = GROUP_EPOCH.message(value)?;
            GROUP_EPOCH.version(m.format)?;
            Ok(ControlChange::PutGroupEpoch(m.epoch))
        }
    }
}

pub(super) fn command(body: &MembershipBody) -> pb::ChangeMembers {
    let change = match body {
        MembershipBody::Record(founders) => {
            Change::Record(pb::Members { members: founders.iter().map(member).collect() })
        }
        MembershipBody::Add(added) => Change::Add(member(added)),
        MembershipBody::Replace { node_id, by, .. } => {
            Change::Replace(pb::ReplaceMember { node_id: *node_id, by: Some(member(by)) })
        }
        MembershipBody::BeginRemoval { node_id, .. } => Change::BeginRemoval(*node_id),
        MembershipBody::ReleaseReplicas { node_id, keys } => {
            Change::ReleaseReplicas(pb::ReleaseReplicas { node_id: *node_id, key_ids: key_ids(keys) })
        }
        MembershipBody::GiveUpKeys { node_id, keys } => {
            Change::GiveUpKeys(pb::GiveUpKeys { node_id: *node_id, key_ids: key_ids(keys) })
        }
        MembershipBody::FinishRemoval { node_id } => Change::FinishRemoval(*node_id),
        MembershipBody::DeclareLost { nodes, expected_epoch } => {
            let nodes = nodes.iter().copied().collect();
            Change::DeclareLost(pb::DeclareLost { nodes, expected_epoch: *expected_epoch })
        }
    };
    let relies_on = match body {
        MembershipBody::Replace { relies_on, .. } | MembershipBody::BeginRemoval { relies_on, .. } => {
            relies_on.iter().copied().collect()
        }
        _ => Vec::new(),
    };
    pb::ChangeMembers { change: Some(change), relies_on }
}

pub(super) fn parse_command(format: Format, m: pb::ChangeMembers) -> Result<MembershipBody, FormatError> {
    let relies_on = m.relies_on.into_iter().collect();
    Ok(match format.required(m.change, "change of members")? {
        Change::Record(m) => {
            let members = m.members.into_iter().map(|m| parse_member(format, Some(m)));
            MembershipBody::Record(members.collect::<Result<_, _>>()?)
        }
        Change::Add(m) => MembershipBody::Add(parse_member(format, Some(m))?),
        Change::Replace(m) => {
            MembershipBody::Replace { node_id: m.node_id, by: parse_member(format, m.by)?, relies_on }
        }
        Change::BeginRemoval(node_id) => MembershipBody::BeginRemoval { node_id, relies_on },
        Change::ReleaseReplicas(m) => {
            MembershipBody::ReleaseReplicas { node_id: m.node_id, keys: parse_key_ids(format, &m.key_ids)? }
        }
        Change::GiveUpKeys(m) => {
            MembershipBody::GiveUpKeys { node_id: m.node_id, keys: parse_key_ids(format, &m.key_ids)? }
        }
        Change::FinishRemoval(node_id) => MembershipBody::FinishRemoval { node_id },
        Change::DeclareLost(m) => {
            MembershipBody::DeclareLost { nodes: m.nodes.into_iter().collect(), expected_epoch: m.expected_epoch }
        }
    })
}

pub(super) fn report_destroyed(body: &ReportDestroyed) -> pb::ReportDestroyed {
    pb::ReportDestroyed { key_ids: key_ids(&body.0) }
}

pub(super) fn parse_report_destroyed(format: Format, m: &pb::ReportDestroyed) -> Result<ReportDestroyed, FormatError> {
    Ok(ReportDestroyed(parse_key_ids(format, &m.key_ids)?))
}

fn key_ids(keys: &BTreeSet<KeyId>) -> Vec<String> {
    keys.iter().map(ToString::to_string).collect()
}

fn parse_key_ids(format: Format, key_ids: &[String]) -> Result<BTreeSet<KeyId>, FormatError> {
    key_ids.iter().map(|key_id| format.key_id(key_id)).collect()
}

fn member(value: &NewMember) -> pb::Member {
    pb::Member {
        node_id: value.node_id,
        region: value.region.to_string(),
        address: value.address.clone(),
        witness: value.witness,
    }
}

fn parse_member(format: Format, value: Option<pb::Member>) -> Result<NewMember, FormatError> {
    let value = format.required(value, "member")?;
    Ok(NewMember {
        node_id: value.node_id,
        region: format.region(&value.region)?,
        address: value.address,
        witness: value.witness,
    })
}

const fn standing(value: MemberStanding) -> pb::MemberStanding {
    match value {
        MemberStanding::Present => pb::MemberStanding::Present,
        MemberStanding::Leaving => pb::MemberStanding::Leaving,
        MemberStanding::Lost => pb::MemberStanding::Lost,
        MemberStanding::Removed => pb::MemberStanding::Removed,
    }
}

fn parse_standing(value: i32) -> Result<MemberStanding, FormatError> {
    match pb::MemberStanding::try_from(value) {
        Ok(pb::MemberStanding::Present) => Ok(MemberStanding::Present),
        Ok(pb::MemberStanding::Leaving) => Ok(MemberStanding::Leaving),
        Ok(pb::MemberStanding::Lost) => Ok(MemberStanding::Lost),
        Ok(pb::MemberStanding::Removed) => Ok(MemberStanding::Removed),
        Ok(pb::MemberStanding::Unspecified) | Err(_) => Err(MEMBER.error("standing")),
    }
}
