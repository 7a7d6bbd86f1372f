//! One call of the AWS API that a plan contains.

use crate::keys::grant_terms;
use crate::keys::survey::Replica;
use kms_proto::cluster::v1::{KeyGrant, ProposedKey};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Bound on the grants in a proposal, which must fit into one request.
const PROPOSED_GRANT_BYTES_MAX: usize = 256 << 10;

/// One call of the AWS API.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the variants are the API's operations")]
pub enum Step {
    ReplicateKey {
        policy: String,
        description: String,
        tags: BTreeMap<String, String>,
    },
    CreateGrant(Box<KeyGrant>),
    RevokeGrant(Box<KeyGrant>),
    /// `RevokeGrant` for a grant that another Region has revoked.
    RepeatRevocation {
        grant: Box<KeyGrant>,
        revoked_in: String,
    },
    CreateAlias(String),
    UpdateAlias {
        alias: String,
        former_key_id: String,
    },
    DeleteAlias(String),
    TagResource(BTreeMap<String, String>),
    UntagResource(Vec<String>),
    PutKeyPolicy(String),
}

impl Step {
    /// Returns whether the step changes a property that the policy of a session can test.
    pub const fn changes_tags_or_aliases(&self) -> bool {
        matches!(
            self,
            Self::CreateAlias(_)
                | Self::UpdateAlias { .. }
                | Self::DeleteAlias(_)
                | Self::TagResource(_)
                | Self::UntagResource(_)
        )
    }

    /// Returns the name of the operation.
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::ReplicateKey { .. } => "ReplicateKey",
            Self::CreateGrant(_) => "CreateGrant",
            Self::RevokeGrant(_) | Self::RepeatRevocation { .. } => "RevokeGrant",
            Self::CreateAlias(_) => "CreateAlias",
            Self::UpdateAlias { .. } => "UpdateAlias",
            Self::DeleteAlias(_) => "DeleteAlias",
            Self::TagResource(_) => "TagResource",
            Self::UntagResource(_) => "UntagResource",
            Self::PutKeyPolicy(_) => "PutKeyPolicy",
        }
    }

    /// Returns what the call changes, for operators.
    pub fn summary(&self) -> String {
        match self {
            Self::ReplicateKey { .. } => "with the policy, tags and description of the source".to_owned(),
            Self::CreateGrant(grant) | Self::RevokeGrant(grant) => describe(grant),
            Self::RepeatRevocation { grant, revoked_in } => {
                format!("{}, which {revoked_in} has revoked", describe(grant))
            }
            Self::CreateAlias(alias) | Self::DeleteAlias(alias) => alias.clone(),
            Self::UpdateAlias { alias, former_key_id } => format!("{alias}, which points to {former_key_id} now"),
            Self::TagResource(tags) => {
                Vec::from_iter(tags.iter().map(|(name, value)| format!("{name} = {value}"))).join(", ")
            }
            Self::UntagResource(names) => names.join(", "),
            Self::PutKeyPolicy(_) => "replaces the policy by that of the source".to_owned(),
        }
    }

    /// Returns the grant that the call creates or revokes.
    pub fn grant(&self) -> Option<&KeyGrant> {
        match self {
            Self::CreateGrant(grant) | Self::RevokeGrant(grant) | Self::RepeatRevocation { grant, .. } => Some(grant),
            _ => None,
        }
    }

    /// Returns the request. `key_arn` is the key's ARN in the Region that gets it.
    pub(super) fn request(&self, key_arn: &str, target_region: &str) -> Value {
        let mut request = self.parameters();
        match self {
            Self::DeleteAlias(_) => {}
            Self::CreateAlias(_) | Self::UpdateAlias { .. } => request["TargetKeyId"] = key_arn.into(),
            _ => request["KeyId"] = key_arn.into(),
        }
        if matches!(self, Self::ReplicateKey { .. }) {
            request["ReplicaRegion"] = target_region.into();
        }
        request
    }

    /// Returns the members of the request that name neither the key nor a Region.
    pub(super) fn parameters(&self) -> Value {
        let listed = |tags: &BTreeMap<String, String>| {
            Vec::from_iter(tags.iter().map(|(name, value)| json!({ "TagKey": name, "TagValue": value })))
        };

        without_empty_members(match self {
            Self::ReplicateKey { policy, description, tags } => {
                json!({ "Policy": policy, "Description": description, "Tags": listed(tags) })
            }
            Self::CreateGrant(grant) => json!({
                "Name": grant.name,
                "GranteePrincipal": grant.grantee_principal,
                "GranteeServicePrincipal": grant.grantee_service_principal,
                "RetiringPrincipal": grant.retiring_principal,
                "RetiringServicePrincipal": grant.retiring_service_principal,
                "Operations": grant.operations,
                "Constraints": without_empty_members(json!({
                    "EncryptionContextEquals": grant.context_equals,
                    "EncryptionContextSubset": grant.context_subset,
                    "SourceArn": grant.source_arn,
                })),
            }),
            Self::RevokeGrant(grant) | Self::RepeatRevocation { grant, .. } => json!({ "GrantId": grant.grant_id }),
            Self::CreateAlias(alias) | Self::UpdateAlias { alias, .. } | Self::DeleteAlias(alias) => {
                json!({ "AliasName": alias })
            }
            Self::TagResource(tags) => json!({ "Tags": listed(tags) }),
            Self::UntagResource(names) => json!({ "TagKeys": names }),
            Self::PutKeyPolicy(policy) => json!({ "PolicyName": "default", "Policy": policy }),
        })
    }
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut step =
            json!({ "operation": self.operation(), "summary": self.summary(), "parameters": self.parameters() });
        if let Some(grant) = self.grant() {
            step["grant_id"] = grant.grant_id.as_str().into();
        }
        step.serialize(serializer)
    }
}

/// Returns the terms and the ID of a grant.
pub(super) fn describe(grant: &KeyGrant) -> String {
    format!("{} (ID {})", grant_terms::text(grant), grant.grant_id)
}

fn without_empty_members(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| ![json!(""), json!([]), json!({})].contains(value));
    }
    object
}

/// Returns the tags of a replica that get another value by these steps.
pub(super) fn replaced_tags(steps: &[Step], present: &Replica) -> Vec<String> {
    let tagged = steps.iter().filter_map(|step| if let Step::TagResource(tags) = step { Some(tags) } else { None });
    tagged.flat_map(BTreeMap::keys).filter(|name| present.properties.tags.contains_key(*name)).cloned().collect()
}

/// Returns the key as it would be after these steps, and the number of changed grants that it does not reflect.
pub(super) fn result_of(steps: &[Step], present: Option<&Replica>) -> (ProposedKey, usize) {
    let mut key = ProposedKey::default();
    if let Some(present) = present {
        key.tags.clone_from(&present.properties.tags);
        key.aliases.clone_from(&present.key.aliases);
    }

    let mut grant_bytes = 0;
    let mut grants_left_out = 0;
    for step in steps {
        if let Some(grant) = step.grant() {
            grant_bytes += step.summary().len() + grant.name.len();
            if grant_bytes > PROPOSED_GRANT_BYTES_MAX {
                grants_left_out += 1;
                continue;
            }
        }
        match step {
            Step::CreateGrant(grant) => key.new_grants.push(KeyGrant::clone(grant)),
            Step::RevokeGrant(grant) | Step::RepeatRevocation { grant, .. } => {
                key.revoked_grant_ids.push(grant.grant_id.clone());
            }
            Step::CreateAlias(alias) | Step::UpdateAlias { alias, .. } => key.aliases.push(alias.clone()),
            Step::DeleteAlias(alias) => key.aliases.retain(|other| other != alias),
            Step::TagResource(tags) => key.tags.extend(tags.clone()),
            Step::UntagResource(names) => key.tags.retain(|name, _| !names.contains(name)),
            Step::PutKeyPolicy(policy) => key.policy.clone_from(policy),
            Step::ReplicateKey { policy, tags, .. } => {
                key.policy.clone_from(policy);
                key.tags.clone_from(tags);
            }
        }
    }
    (key, grants_left_out)
}
