//! The plan of a recovery, as an operator reads it.

use super::survey::NewGroup;
use crate::promote::Move;
use crate::text::non_empty;
use crate::{ClientError, Result, serialise};
use kms_proto::cluster::v1 as pb;
use serde::Serialize;
use std::collections::BTreeMap;

/// A new group of the Regions that answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// Identifies the plan by the epoch of the group, the logs of the survivors and the lost members.
    #[serde(rename = "plan")]
    pub hash: String,
    /// The epoch of the group before the recovery.
    pub group_epoch: u64,
    /// The Regions that answer. The first has the furthest log, and leads the new group.
    pub survivors: Vec<Survivor>,
    /// The other survivors whose stores are empty or may be older copies. The new leader fills them.
    pub refilled: Vec<String>,
    /// The members to give up. There are none if all answer, but too many must be filled.
    pub lost: Vec<LostMember>,
    /// The most entries of the control log that one Region is known to have had beyond the new leader's.
    pub entries_known_lost: u64,
    /// Each Region that had such entries, with their number.
    #[serde(skip)]
    pub lost_entries: Vec<(String, u64)>,
    /// Keys whose primary Region is lost, or of whose material no survivor has a usable copy.
    pub keys: Vec<AffectedKey>,
}

/// A member of the new group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Survivor {
    /// Its Region.
    pub region: String,
    /// The node's number.
    pub node_id: u64,
    /// Whether it leads the new group.
    pub leads: bool,
    /// The term of its last entry; `None` for an empty log.
    pub last_term: Option<u64>,
    /// The index of that entry.
    pub last_index: Option<u64>,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// Why it takes no part in elections.
    pub doubt_reason: Option<String>,
}

/// A member that is given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostMember {
    /// Its Region.
    pub region: String,
    /// The node's number.
    pub node_id: u64,
    /// The last entry that it is known to have stored.
    pub last_known_index: Option<u64>,
    /// Why it counts as lost.
    pub cause: String,
    /// When it last answered a survivor, in milliseconds since 1970.
    #[serde(rename = "last_answer", serialize_with = "serialise::time")]
    pub last_answer_ms: Option<u64>,
}

/// A multi-Region key that the loss affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AffectedKey {
    /// The key's ID.
    pub key_id: String,
    /// The account that owns it.
    pub account: String,
    /// Its primary Region now.
    pub primary_region: String,
    /// The survivors with a usable copy of all of its material.
    pub living_regions: Vec<String>,
    /// The one of them that should become its primary Region; `None` if the key may be lost.
    pub promote_to: Option<String>,
}

impl Plan {
    /// `causes` has the reason why each silent Region did not answer.
    pub(super) fn new(group: &NewGroup, causes: &BTreeMap<String, String>, keys: Vec<pb::AffectedKey>) -> Self {
        let survivors = group.survivors().enumerate().map(|(place, survivor)| Survivor {
            region: survivor.region.clone(),
            node_id: survivor.node_id,
            leads: place == 0,
            last_term: survivor.last.map(|last| last.term),
            last_index: survivor.last.map(|last| last.index),
            applied_index: survivor.applied_index,
            doubt_reason: non_empty(survivor.doubt_reason.clone()),
        });
        let unlisted =
            |region| format!("Region {region}: no survivor reaches it, and the cluster file does not name it");
        let lost = group.lost.iter().map(|member| LostMember {
            region: member.region.clone(),
            node_id: member.node_id,
            last_known_index: member.last_known.map(|last| last.index),
            cause: causes.get(&member.region).cloned().unwrap_or_else(|| unlisted(&member.region)),
            last_answer_ms: member.last_seen_ms,
        });
        let keys = keys.into_iter().map(|key| AffectedKey {
            promote_to: group.promote_to(&key).cloned(),
            key_id: key.key_id,
            account: key.account,
            primary_region: key.primary_region,
            living_regions: key.living_regions,
        });
        Self {
            hash: group.hash(),
            group_epoch: group.leader.group_epoch,
            survivors: survivors.collect(),
            refilled: group.refilled_regions(),
            lost: lost.collect(),
            entries_known_lost: group.lost_entries().map(|(_, entries)| entries).max().unwrap_or(0),
            lost_entries: group.lost_entries().map(|(member, entries)| (member.region.clone(), entries)).collect(),
            keys: keys.collect(),
        }
    }

    /// Returns the Region that leads the new group.
    pub fn leader(&self) -> &str {
        self.survivors.first().map_or("", |leader| &leader.region)
    }

    /// Returns the names of the lost Regions.
    pub fn lost_regions(&self) -> Vec<String> {
        self.lost.iter().map(|member| member.region.clone()).collect()
    }

    /// Returns the promotions that give each key a living primary Region, for [`crate::promote::apply_all`] after the
    /// recovery.
    pub fn moves(&self) -> Vec<Move> {
        let wanted = |key: &AffectedKey| {
            let to_region = key.promote_to.clone()?;
            Some(Move { key_id: key.key_id.clone(), from_region: key.primary_region.clone(), to_region })
        };
        self.keys.iter().filter_map(wanted).collect()
    }

    /// Checks that the plan can be carried out.
    ///
    /// # Errors
    /// Fails when the store of the new leader may be an older copy.
    pub fn check(&self) -> Result<()> {
        let Some(Survivor { region, doubt_reason: Some(reason), .. }) = self.survivors.first() else { return Ok(()) };
        Err(ClientError::failed(format!(
            "{region} has the furthest log and must lead, but {reason}. If no newer data exists, accept the store with \
             `meridian region accept-restored {region}`, and plan again"
        )))
    }

    /// Returns the question that an operator answers before [`super::apply`].
    pub fn question(&self) -> String {
        if self.lost.is_empty() {
            return format!("Continue with the log of {}? Shared changes that it lacks are lost.", self.leader());
        }
        let lost = self.lost_regions().join(", ");
        format!("Give up {lost} permanently? Their machines must be off or disconnected, and stay so.")
    }

    /// Describes what the plan does, after the name of the new leader.
    pub fn action(&self) -> String {
        let (lost, refilled) = (self.lost_regions().join(", "), self.refilled.join(", "));
        match (lost.is_empty(), refilled.is_empty()) {
            (true, _) => format!("leads and brings {refilled} up to date"),
            (false, true) => format!("leads a new group without {lost}"),
            (false, false) => format!("leads a new group without {lost}, and brings {refilled} up to date"),
        }
    }
}
