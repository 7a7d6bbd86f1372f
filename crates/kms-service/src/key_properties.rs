//! The properties of a key for operators who compare Regions, with principals shown as the AWS API shows them.

use crate::operations::grants::GrantListEntry;
use crate::{KeyEntry, Service};
use kms_types::{GrantId, Timestamp};

impl Service {
    /// Returns whether this Region's keys may lack changes, because its store may be an older copy.
    pub fn may_lack_changes(&self) -> bool {
        let published = self.published();
        published.may_be_behind() || published.awaits_changes() || published.has_diverged()
    }

    /// Returns a key's policy as GetKeyPolicy does.
    pub fn policy_of(&self, entry: &KeyEntry) -> String {
        self.shown_policy(&entry.record)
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
