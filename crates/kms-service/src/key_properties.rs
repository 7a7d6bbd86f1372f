//! The properties of a key for operators who compare Regions, with principals shown as the AWS API shows them.

use crate::operations::grants::GrantListEntry;
use crate::{KeyEntry, KmsError, Service};
use kms_core::regional::Removal;
use kms_types::{GrantId, KeyId, Timestamp};

/// Most pages of tombstones that one listing reads. A key can have millions.
const REVOCATION_PAGES_MAX: usize = 100;
/// A listing with this many revocations reads no further page.
const REVOCATIONS_LISTED: usize = 500;

/// The grants of a key that callers have revoked or retired.
#[derive(Debug, Default)]
pub struct RevokedGrants {
    /// Each with the time of that request.
    pub listed: Vec<(GrantId, Timestamp)>,
    /// The ID after which the next listing begins; `None` if this one is the last.
    pub next_after: Option<GrantId>,
}

/// What a Region knows about a grant ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FoundGrant {
    /// The grant exists.
    Present(Box<GrantListEntry>),
    /// A caller has revoked or retired it.
    Revoked,
    /// It has a tombstone that no caller has asked for, such as that of a deleted replica's grant.
    Dropped,
    /// The Region has neither the grant nor a tombstone.
    Unknown,
}

impl Service {
    /// Returns whether this Region's keys may lack changes, because its store may be an older copy.
    pub fn may_lack_changes(&self) -> bool {
        let published = self.published();
        published.may_be_behind() || published.awaits_changes() || published.has_diverged()
    }

    /// Returns the time since when this Region has recorded every use of its keys.
    pub fn uses_known_since(&self) -> Timestamp {
        self.config().uses_tracked_since.max(self.published().uses_lost_before())
    }

    /// Returns a key's policy as GetKeyPolicy does.
    pub fn policy_of(&self, entry: &KeyEntry) -> String {
        self.shown_policy(&entry.record)
    }

    /// Looks up a grant, or its tombstone in the store.
    ///
    /// # Errors
    /// Fails if the store does. A caller must not take that for a missing tombstone.
    pub fn find_grant(&self, key_id: &KeyId, grant_id: &GrantId) -> Result<FoundGrant, KmsError> {
        let present = self.published().read(|regional, control| {
            regional.grant(key_id, grant_id).map(|grant| self.grant_entry(grant, control.identities()))
        });
        if let Some(grant) = present {
            return Ok(FoundGrant::Present(Box::new(grant)));
        }

        // The store has a revocation before it is published, so one of the two readings finds a known ID.
        let tombstone = self.regional().revoked_grant(&Removal::Grant(*key_id, *grant_id));
        Ok(match tombstone.map_err(|_storage| KmsError::Internal)? {
            Some(stamp) if stamp.is_of_request() => FoundGrant::Revoked,
            Some(_) => FoundGrant::Dropped,
            None => FoundGrant::Unknown,
        })
    }

    /// Lists a key's revocations since a time, in the order of their IDs and with bounded work.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn grants_revoked_since(
        &self,
        key_id: &KeyId,
        since: Timestamp,
        after: Option<GrantId>,
    ) -> Result<RevokedGrants, KmsError> {
        let mut listed = Vec::new();
        let mut after = after.unwrap_or(GrantId::from_bytes([0; 32]));

        for _ in 0..REVOCATION_PAGES_MAX {
            let page = self.revoked_grants(Some(&Removal::Grant(*key_id, after)))?;
            if page.is_empty() {
                return Ok(RevokedGrants { listed, next_after: None });
            }
            for (removal, stamp) in page {
                after = match removal {
                    Removal::Grant(of_key, grant_id) if of_key == *key_id => grant_id,
                    _ => return Ok(RevokedGrants { listed, next_after: None }),
                };
                if stamp.is_of_request() && stamp.time() >= since {
                    listed.push((after, stamp.time()));
                }
            }
            if listed.len() >= REVOCATIONS_LISTED {
                break;
            }
        }
        Ok(RevokedGrants { listed, next_after: Some(after) })
    }

    /// Returns at most `limit` grants of a key as ListGrants does.
    pub fn grants_on(&self, entry: &KeyEntry, after: Option<GrantId>, limit: usize) -> Vec<GrantListEntry> {
        self.published().read(|regional, control| {
            let grants = regional.grants_of(&entry.record.key_id, after).take(limit);
            grants.map(|grant| self.grant_entry(grant, control.identities())).collect()
        })
    }
}

impl KeyEntry {
    /// Returns the time of the last cryptographic use in this Region, even if it has not been saved yet.
    pub fn last_used_at(&self) -> Option<Timestamp> {
        self.live.last_use.read().map(|used| used.at)
    }
}
