//! Authorisation of calls of the IAM API, with the resources and condition keys of the Service Authorization Reference.

use super::{AccountDirectory, Change, Entity, EntityKind, EntityName, IamCall, tags};
use crate::authorise::Resource;
use crate::{Action, Caller, IdentityError, KmsError};
use kms_policy::{Decision, Denied, Facts, Names, Pairs};
use kms_types::IamPath;
use std::collections::{BTreeMap, BTreeSet};

const SWITCHED_OFF: &str = "The IAM API is switched off in this cluster. An operator can switch it on with `meridian \
                            identity iam-api enable`.";

impl AccountDirectory<'_> {
    /// Decides about a call that concerns no entity, and records the decision. A list is authorised on the ARN of its
    /// path, as AWS's denials show.
    pub(super) fn authorise_list(self, call: IamCall<'_>, path: Option<&str>) -> Result<(), IdentityError> {
        self.check_is_served()?;
        let arn = path.map(|path| self.arn_of(path));
        let resource = arn.as_deref().map_or(Resource::Account, Resource::Principal);
        self.service.access(call.caller, call.action).authorise(resource).map_err(from_denial)
    }

    fn check_is_served(self) -> Result<(), IdentityError> {
        if self.state().serves_iam() {
            Ok(())
        } else if self.control.is_new() {
            Err(IdentityError::Starting)
        } else {
            Err(IdentityError::Denied(SWITCHED_OFF.to_owned()))
        }
    }

    /// Decides about a call and records the decision. `found` is the entity that `name` means, if it exists.
    pub(super) fn authorise(
        self,
        IamCall { caller, action }: IamCall<'_>,
        name: &EntityName,
        found: Option<&Entity>,
        change: Option<&Change>,
    ) -> Result<(), IdentityError> {
        self.check_is_served()?;
        let (facts, tag_keys, no_tags) = (self.facts(found, change), tag_keys(found, change), BTreeMap::new());
        let request_tags = match change {
            Some(Change::Create(new)) => &new.tags,
            Some(Change::Tag(tags)) => tags,
            _ => &no_tags,
        };
        let resource_tags = match change {
            Some(Change::Create(new)) => &new.tags,
            _ => found.map_or(&no_tags, Entity::tags),
        };
        for (action, arn) in self.needs(action, name, found, change) {
            let access = self.service.access(caller, action).with(|context| {
                let context = context.other(&facts).resource_tags(Pairs::of_map(resource_tags));
                let context = context.request_tags(Pairs::of_map(request_tags));
                if tag_keys.is_empty() { context } else { context.tag_keys(Names::of(&tag_keys)) }
            });
            access.authorise(Resource::Principal(&arn)).map_err(from_denial)?;
        }
        if found.zip(change).is_some_and(|(entity, change)| self.changes_own_boundary(caller, entity, change)) {
            caller.details.decided(&Decision::Denied(Denied::Boundary));
            return Err(IdentityError::Denied(format!(
                "User: {} is not authorized to perform: {action} because no principal can change its own permissions boundary",
                caller.arn()
            )));
        }
        Ok(())
    }

    /// Returns the actions that a call needs, each with its resource.
    fn needs(
        self,
        action: Action,
        name: &EntityName,
        found: Option<&Entity>,
        change: Option<&Change>,
    ) -> Vec<(Action, String)> {
        match (change, found) {
            (Some(Change::Create(new)), _) => {
                let tagging = match name.kind {
                    EntityKind::User => Action::TagUser,
                    EntityKind::Role => Action::TagRole,
                    EntityKind::Policy => Action::TagPolicy,
                    EntityKind::Profile => Action::TagInstanceProfile,
                };
                let actions = [action].into_iter().chain((!new.tags.is_empty()).then_some(tagging));
                actions.map(|action| (action, self.arn_at(name.kind, &new.path, &name.name))).collect()
            }
            (Some(Change::Rename(to, path)), Some(user)) => {
                let to = to.as_ref().map_or(user.name(), |to| to.as_str());
                let renamed = self.arn_at(name.kind, path.as_ref().unwrap_or(user.path()), to);
                vec![(action, self.arn(user)), (action, renamed)]
            }
            (_, Some(entity)) => vec![(action, self.arn(entity))],
            // A missing entity has the path of the given ARN, or none.
            (_, None) => {
                let with_path = name.name.split_once('/').map_or(name.name.as_str(), |(_, rest)| rest);
                vec![(action, self.arn_at(name.kind, &IamPath::default(), with_path))]
            }
        }
    }

    /// Returns `iam:PermissionsBoundary`, which is the requested boundary or else the present one, and `iam:PolicyARN`.
    /// Both are spelt as the policy is, so that another letter case evades no condition. `kms_policy` knows the actions
    /// that have each key.
    fn facts(self, found: Option<&Entity>, change: Option<&Change>) -> Facts {
        let arn = |text: &String| self.find(&EntityName::policy(text)).map_or_else(|| text.clone(), |it| self.arn(&it));
        let boundary = match change {
            Some(Change::Create(new)) => new.boundary.as_ref().map(arn),
            Some(Change::Boundary(Some(policy))) => Some(arn(policy)),
            _ => found.and_then(|entity| entity.managed().boundary.as_ref()).map(|to| self.referred_arn(to)),
        };
        let policy = match change {
            Some(Change::Attach(policy) | Change::Detach(policy)) => Some(arn(policy)),
            _ => None,
        };
        let given = [("iam:PermissionsBoundary", boundary), ("iam:PolicyARN", policy)];
        let given = given.into_iter().filter_map(|(key, value)| Some((key, value?)));
        given.fold(Facts::default(), |facts, (key, value)| facts.with(key, [value]))
    }

    /// Returns whether a change replaces or removes the caller's boundary, or puts another version of it into force.
    fn changes_own_boundary(self, caller: &Caller, entity: &Entity, change: &Change) -> bool {
        let Some(boundary) = &caller.identity.boundary else { return false };
        match change {
            Change::Boundary(_) => caller.identity.principal_id.split(':').next() == Some(entity.unique_id()),
            // A managed policy has its ARN as its name.
            Change::CreateVersion(_, true) | Change::SetDefaultVersion(_) => *boundary.name == *self.arn(entity),
            _ => false,
        }
    }
}

/// Returns `aws:TagKeys`: the keys of the request, and the stored spelling of each tag that it replaces or removes. So
/// another letter case evades no condition.
fn tag_keys(found: Option<&Entity>, change: Option<&Change>) -> Vec<String> {
    let mut keys: BTreeSet<String> = match change {
        Some(Change::Create(new)) => return new.tags.keys().cloned().collect(),
        Some(Change::Tag(tags)) => tags.keys().cloned().collect(),
        Some(Change::Untag(keys)) => keys.iter().cloned().collect(),
        _ => return Vec::new(),
    };
    keys.extend(found.map(|entity| tags::affected(entity, &keys)).unwrap_or_default());
    keys.into_iter().collect()
}

fn from_denial(error: KmsError) -> IdentityError {
    if let KmsError::AccessDenied(text) = error { IdentityError::Denied(text) } else { IdentityError::Internal }
}
