//! The properties of a key that decisions need, for keys of this Region and of others.

use crate::ServiceConfig;
use crate::entry;
use crate::key_grants::KeyGrants;
use crate::last_use::LastUseCell;
use crate::ports::ReplicaAccess;
use kms_policy::{KeyFacts, KeyResource, MultiRegionKeyType, PolicyDocument};
use kms_types::{AccountId, AliasName, KeyArn, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A key as decisions see it.
#[derive(Debug)]
pub(crate) struct KeyView<'a> {
    pub(crate) arn: Arc<str>,
    pub(crate) account: AccountId,
    pub(crate) policy: &'a PolicyDocument,
    pub(crate) facts: KeyFacts,
    pub(crate) tags: &'a BTreeMap<String, String>,
    pub(crate) aliases: &'a [AliasName],
    /// `None` for a key of another Region: grants permit no action on such a key.
    pub(crate) grants: Option<&'a KeyGrants>,
    /// The last use and the creation date; `None` for a key of another Region, because only DisableKey and
    /// ScheduleKeyDeletion need them.
    pub(crate) used: Option<(&'a LastUseCell, Timestamp)>,
}

impl<'a> KeyView<'a> {
    pub(super) fn resource(&'a self) -> KeyResource<'a> {
        KeyResource { arn: &self.arn, account: &self.account, policy: self.policy }
    }

    /// Returns when the key was last used. For an unused key: when it was created, or when this Region began to record
    /// uses, whichever is later (AWS KMS Developer Guide, "kms:TrailingDaysWithoutKeyUsage").
    pub(super) fn unused_since(&self, config: &ServiceConfig) -> Option<Timestamp> {
        let (last_use, created_at) = self.used?;
        Some(last_use.read().map_or(created_at.max(config.uses_tracked_since), |used| used.at))
    }
}

/// A related key in another Region, as that Region described it.
#[derive(Debug)]
pub(crate) struct RemoteKey {
    pub(crate) arn: KeyArn,
    arn_text: Arc<str>,
    facts: KeyFacts,
    policy: PolicyDocument,
    tags: BTreeMap<String, String>,
    aliases: Vec<AliasName>,
}

impl RemoteKey {
    /// Creates the view of a replica from its Region's description. `facts` can come from any related key.
    pub(crate) fn new(arn: KeyArn, facts: KeyFacts, replica: ReplicaAccess) -> Self {
        Self {
            arn_text: arn.to_string().into(),
            facts: KeyFacts { multi_region: Some(MultiRegionKeyType::Replica), ..facts },
            arn,
            policy: entry::compile(&replica.policy, replica.policy_names),
            tags: replica.tags,
            aliases: replica.aliases,
        }
    }

    pub(super) fn view(&self) -> KeyView<'_> {
        KeyView {
            arn: Arc::clone(&self.arn_text),
            account: self.arn.account,
            policy: &self.policy,
            facts: self.facts,
            tags: &self.tags,
            aliases: &self.aliases,
            grants: None,
            used: None,
        }
    }
}
