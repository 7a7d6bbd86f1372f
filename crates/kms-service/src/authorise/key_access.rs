//! Finds what each principal may do with a key, as the key is or as an operator proposes to change it.

use super::terms_of;
use crate::operations::create_grant::fits;
use crate::{Caller, FoundKey, Identity, KmsError, RequestId, Service, entry};
use kms_core::regional::{GrantConstraints, GrantPrincipal, GrantRecord};
use kms_policy::{
    Action, KeyFacts, KeyResource, MultiRegionKeyType, Names, Pairs, Permission, PolicyDocument, permissions_on_key,
};
use kms_types::{AccountId, GrantId, GrantOperation, NameEpoch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Properties that a key does not have yet.
#[derive(Debug)]
pub struct ProposedKey {
    /// The new key policy; `None` keeps the present one.
    pub policy: Option<String>,
    /// All tags.
    pub tags: BTreeMap<String, String>,
    /// All aliases.
    pub aliases: Vec<String>,
    /// The grants to add.
    pub new_grants: Vec<ProposedGrant>,
    /// The grants to leave out.
    pub revoked_grants: BTreeSet<GrantId>,
}

/// A grant that does not exist yet.
#[derive(Debug)]
pub struct ProposedGrant {
    /// The ID by which the answer names it.
    pub grant_id: GrantId,
    /// The grantee's ARN.
    pub grantee: String,
    /// The permitted operations.
    pub operations: BTreeSet<GrantOperation>,
    /// The conditions of the permission.
    pub constraints: GrantConstraints,
}

/// A snapshot of everything about one key that decisions read.
#[derive(Debug)]
pub struct KeyAccess {
    arn: String,
    account: AccountId,
    facts: KeyFacts,
    policy: Arc<PolicyDocument>,
    tags: BTreeMap<String, String>,
    aliases: Vec<String>,
    grants_by_grantee: BTreeMap<String, Vec<Arc<GrantRecord>>>,
    /// The only grantees whose permissions are of interest; `None` for all principals.
    grantees: Option<BTreeSet<String>>,
    /// Whether a permission that tests the request's alias is listed for each alias too.
    lists_aliases: bool,
}

/// The part of a key's access that a change of some grants can affect.
#[derive(Debug)]
pub struct ChangedGrants {
    grantees: BTreeSet<GrantPrincipal>,
    contexts: BTreeSet<BTreeMap<String, String>>,
}

impl ChangedGrants {
    /// Returns whether a grant to one of the grantees can give a permission that a changed grant gives.
    fn may_overlap(&self, grant: &GrantRecord) -> bool {
        let context = grant.constraints.context_equals().or(grant.constraints.context_subset());
        context.is_none_or(|context| self.contexts.contains(context))
    }
}

impl KeyAccess {
    /// Returns the principals that the policy and the grants name.
    pub fn named_principals(&self) -> BTreeSet<&str> {
        self.policy.principal_arns().chain(self.grants_by_grantee.keys().map(String::as_str)).collect()
    }

    /// Leaves out what grants allow.
    #[must_use]
    pub fn without_grants(self) -> Self {
        Self { grants_by_grantee: BTreeMap::new(), ..self }
    }

    /// Also lists what each alias allows that a policy tests with `kms:RequestAlias`. That condition has the same text before
    /// and after a change of the aliases, so a comparison needs these permissions.
    #[must_use]
    pub fn by_each_alias(self) -> Self {
        Self { lists_aliases: true, ..self }
    }

    fn add_grant(&mut self, grant: Arc<GrantRecord>) {
        if let Some(grantee) = grant.grantee.arn() {
            self.grants_by_grantee.entry(grantee.to_owned()).or_default().push(grant);
        }
    }

    fn supports(&self, action: Action) -> bool {
        let KeyFacts { spec, usage, .. } = self.facts;
        action.is_on_key() && action.grant_operation().is_none_or(|operation| fits(operation, spec, usage))
    }
}

impl Service {
    /// Returns the changed grants of a proposal, unless it changes anything else.
    pub fn changed_grants(&self, found: &FoundKey, proposed: &ProposedKey) -> Option<ChangedGrants> {
        let entry = self.published().key(&found.key_id)?;
        let aliases: BTreeSet<&str> = entry.aliases.iter().map(|alias| alias.as_str()).collect();
        let keeps_aliases = aliases == proposed.aliases.iter().map(String::as_str).collect::<BTreeSet<_>>();
        if proposed.policy.is_some() || proposed.tags != entry.record.tags || !keeps_aliases {
            return None;
        }

        let mut changed = ChangedGrants { grantees: BTreeSet::new(), contexts: BTreeSet::new() };
        let mut add = |grantee: GrantPrincipal, constraints: &GrantConstraints| {
            changed.grantees.insert(grantee);
            changed.contexts.extend(constraints.context_equals().or(constraints.context_subset()).cloned());
        };
        for grant in &proposed.new_grants {
            add(GrantPrincipal::Arn(grant.grantee.clone()), &grant.constraints);
        }
        self.published().read(|regional, _| {
            for grant in proposed.revoked_grants.iter().filter_map(|id| regional.grant(&found.key_id, id)) {
                add(grant.grantee.clone(), &grant.constraints);
            }
        });
        Some(changed)
    }

    /// Takes the snapshot of a key for [`Self::permissions`]. With a proposal, the key may be a future replica. With
    /// `only`, the snapshot leaves out the principals and grants that those changes cannot affect.
    ///
    /// # Errors
    /// [`KmsError::KeyNotFound`] if this Region does not have the key, and no replica is proposed.
    pub fn key_access(
        &self,
        found: &FoundKey,
        proposed: Option<ProposedKey>,
        only: Option<&ChangedGrants>,
    ) -> Result<KeyAccess, KmsError> {
        let entry = self.published().key(&found.key_id);
        let facts = match (&entry, &found.set, &proposed) {
            (Some(entry), _, _) => entry.facts(),
            (None, Some(set), Some(_)) => {
                let multi_region = Some(MultiRegionKeyType::Replica);
                KeyFacts { spec: set.spec, usage: set.usage, origin: set.origin, multi_region }
            }
            (None, _, _) => return Err(KmsError::KeyNotFound(found.arn.clone())),
        };
        let mut key = KeyAccess {
            arn: found.arn.to_string(),
            account: found.arn.account,
            facts,
            policy: entry
                .as_ref()
                .map_or_else(|| PolicyDocument::unreadable().into(), |entry| Arc::clone(&entry.policy)),
            tags: entry.as_ref().map(|entry| entry.record.tags.clone()).unwrap_or_default(),
            aliases: entry.iter().flat_map(|entry| &entry.aliases).map(ToString::to_string).collect(),
            grants_by_grantee: BTreeMap::new(),
            grantees: only
                .map(|only| only.grantees.iter().filter_map(GrantPrincipal::arn).map(str::to_owned).collect()),
            lists_aliases: false,
        };

        let mut grants: Vec<_> = self.published().read(|regional, _| {
            let Some(only) = only else { return regional.grants_of(&found.key_id, None).cloned().collect() };
            let own = only.grantees.iter().flat_map(|grantee| regional.grants_of_grantee(&found.key_id, grantee, None));
            own.filter(|grant| only.may_overlap(grant)).cloned().collect()
        });
        if let Some(proposed) = proposed {
            if let Some(text) = proposed.policy {
                let policy = entry::compile(&text, NameEpoch::FIRST);
                let names = self.published().read(|_, control| control.identities().epoch_of(policy.principal_arns()));
                key.policy = Arc::new(policy.with_names(names));
            }
            key.tags = proposed.tags;
            key.aliases = proposed.aliases;
            grants.retain(|grant| !proposed.revoked_grants.contains(&grant.grant_id));
            grants.extend(proposed.new_grants.into_iter().map(|grant| Arc::new(self.as_created_now(found, grant))));
        }

        grants.into_iter().for_each(|grant| key.add_grant(grant));
        Ok(key)
    }

    /// Returns each way in which a principal may use or manage a key, with its actions.
    pub fn permissions(&self, key: &KeyAccess, identity: &Arc<Identity>) -> BTreeMap<Permission, Vec<Action>> {
        // The request has no ID of its own, because it is never made.
        let caller = Caller::new(Arc::clone(identity), RequestId::from_random([0; 16]));
        let resource = KeyResource { arn: &key.arn, account: &key.account, policy: &key.policy };
        let any_access = self.access(&caller, Action::DescribeKey);
        if key.grantees.as_ref().is_some_and(|only| !any_access.grantee_names().any(|name| only.contains(&name))) {
            return BTreeMap::new();
        }

        let grants = any_access.grantee_names().filter_map(|name| key.grants_by_grantee.get(&name)).flatten();
        let grants: Vec<_> = grants.map(|grant| (grant.grant_id, terms_of(grant))).collect();

        let mut found = BTreeMap::<_, Vec<_>>::new();
        for action in Action::all().filter(|action| key.supports(*action)) {
            let access = self.access(&caller, action);
            let context = access.context.key(key.facts).resource_tags(Pairs::of_map(&key.tags));
            let context = context.resource_aliases(Names::of(&key.aliases), self.config().quotas.aliases_per_key);
            let mut permissions = permissions_on_key(&access.request(&context), &resource, &grants);

            if key.lists_aliases && permissions.iter().any(tests_alias) {
                for alias in &key.aliases {
                    let context = context.request_alias(alias);
                    for mut permission in permissions_on_key(&access.request(&context), &resource, &grants) {
                        permission.conditions.insert(0, format!("the request names the key as {alias}"));
                        permissions.push(permission);
                    }
                }
            }
            for permission in permissions {
                found.entry(permission).or_default().push(action);
            }
        }
        found
    }

    fn as_created_now(&self, key: &FoundKey, grant: ProposedGrant) -> GrantRecord {
        GrantRecord {
            key_id: key.key_id,
            account: key.arn.account,
            grant_id: grant.grant_id,
            name: None,
            created_at: self.now(),
            names: self.published().read(|_, control| control.identities().epoch_of([grant.grantee.as_str()])),
            grantee: GrantPrincipal::Arn(grant.grantee),
            retiring: None,
            issuing_account: key.arn.account,
            operations: grant.operations,
            constraints: grant.constraints,
        }
    }
}

fn tests_alias(permission: &Permission) -> bool {
    permission.conditions.iter().any(|condition| condition.contains("kms:requestalias"))
}
