//! Turns a change into the edit for the control log, by the rules of IAM. Pure: time and random values are given.

use super::{AccountDirectory, Change, Entity, EntityKind, EntityName, NewEntity, tags};
use crate::IdentityError;
use kms_core::control::identity::{
    ATTACHED_MAX, AccessKeyEntry, DirectoryEdit, IdentityChange, ManagedPolicies, POLICIES_PER_ACCOUNT_MAX,
    POLICY_VERSIONS_MAX, PROFILES_PER_ACCOUNT_MAX, PolicyEntry, PolicyId, PolicyRef, PolicyVersion, PrincipalEntry,
    ProfileEntry, ProfileId, RENAMES_MAX, RecipientBoxes, RoleEntry,
};
use kms_types::{AccessKeyId, IamName, IamPath, PrincipalId, RoleId, Timestamp, limits};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

type Planned<T> = Result<T, IdentityError>;

/// The state and the values with which one attempt plans.
pub(super) struct Planner<'a> {
    pub(super) directory: AccountDirectory<'a>,
    pub(super) now: Timestamp,
    /// The random part of a new unique ID.
    pub(super) random: String,
    /// For [`Change::CreateAccessKey`], the ID and the sealed secret.
    pub(super) new_key: Option<(AccessKeyId, RecipientBoxes)>,
}

impl Planner<'_> {
    pub(super) fn plan(self, name: &EntityName, change: &Change) -> Planned<DirectoryEdit> {
        if let Change::Create(new) = change {
            return self.create(name, new.clone()).map(put);
        }
        let entity = self.directory.require(name)?;
        match (change, &entity) {
            (Change::Delete { with_parts }, _) => self.delete(&entity, *with_parts),
            (Change::Tag(new), _) => {
                Ok(put(entity.with_tags(tags::joined(name.kind, tags::without(&entity, new.keys()), new)?)))
            }
            (Change::Untag(keys), _) => Ok(put(entity.with_tags(tags::without(&entity, keys)))),
            (Change::Enable(enabled), Entity::User(user)) => {
                Ok(put(Entity::User(Arc::new(PrincipalEntry { enabled: *enabled, ..PrincipalEntry::clone(user) }))))
            }
            (Change::Rename(to, path), Entity::User(user)) => self.rename(user, to.as_ref(), path.as_ref()),
            (Change::CreateAccessKey(_), Entity::User(user)) => {
                check_room(
                    &entity,
                    self.directory.access_keys(&entity).len(),
                    limits::ACCESS_KEYS_PER_USER_MAX,
                    "access keys",
                )?;
                let (id, boxes) = self.new_key.ok_or(IdentityError::Internal)?;
                let key = AccessKeyEntry { id, user: user.id.clone(), created_at: self.now, enabled: true, boxes };
                Ok(DirectoryEdit::Put(IdentityChange::PutAccessKey(Arc::new(key))))
            }
            (Change::EnableAccessKey(id, enabled), _) => {
                let key = AccessKeyEntry { enabled: *enabled, ..Arc::unwrap_or_clone(self.access_key(&entity, id)?) };
                Ok(DirectoryEdit::Put(IdentityChange::PutAccessKey(Arc::new(key))))
            }
            (Change::DeleteAccessKey(id), _) => {
                Ok(DirectoryEdit::DeleteAccessKey(self.access_key(&entity, id)?.id.clone()))
            }
            (_, Entity::User(user)) => {
                let mut user = PrincipalEntry::clone(user);
                self.permissions(&entity, change, (&mut user.policies, &mut user.boundary, &mut user.managed))?;
                Ok(put(Entity::User(Arc::new(user))))
            }
            (_, Entity::Role(role)) => {
                Ok(put(Entity::Role(Arc::new(self.role(&entity, RoleEntry::clone(role), change)?))))
            }
            (_, Entity::Policy(policy)) => {
                Ok(put(Entity::Policy(Arc::new(self.versions(&entity, PolicyEntry::clone(policy), change)?))))
            }
            (_, Entity::Profile(profile)) => {
                let role_id = self.role_of_profile(&entity, profile, change)?;
                Ok(put(Entity::Profile(Arc::new(ProfileEntry { role_id, ..ProfileEntry::clone(profile) }))))
            }
        }
    }

    fn create(&self, named: &EntityName, new: NewEntity) -> Planned<Entity> {
        let NewEntity { path, tags, boundary, document, description, max_session_seconds, certificate } = new;
        let (kind, account, created_at) = (named.kind, self.directory.account, self.now);
        let (parsed, longest, limit) = match kind {
            EntityKind::User => (IamName::parse_principal(&named.name), 64, limits::USERS_PER_ACCOUNT_MAX),
            EntityKind::Role => (IamName::parse_principal(&named.name), 64, limits::ROLES_PER_ACCOUNT_MAX),
            EntityKind::Policy => (IamName::parse(&named.name), 128, POLICIES_PER_ACCOUNT_MAX),
            EntityKind::Profile => (IamName::parse(&named.name), 128, PROFILES_PER_ACCOUNT_MAX),
        };
        let name = parsed.map_err(|_invalid| {
            IdentityError::Invalid(format!(
                "the name of a {kind} has 1 to {longest} characters, which are letters, digits and any of + = , . @ _ -"
            ))
        })?;
        self.check_free(kind, &name, None)?;
        if certificate.as_ref().is_some_and(|uri| self.directory.state().has_certificate(uri)) {
            return Err(IdentityError::Exists("another user with this certificate".to_owned()));
        }
        if kind == EntityKind::Policy {
            check_policy_path(&path)?;
        }
        check_room(&"account", self.directory.all(kind).count(), limit, "of this kind")?;
        let boundary = boundary.map(|policy| self.reference(&policy)).transpose()?;
        let managed = ManagedPolicies { boundary, ..ManagedPolicies::default() };
        let (tags, description) = (tags::joined(kind, BTreeMap::new(), &tags)?, description.unwrap_or_default());
        let document = || document.ok_or_else(|| IdentityError::Invalid(format!("a new {kind} needs a document")));
        Ok(match kind {
            EntityKind::User => Entity::User(Arc::new(PrincipalEntry {
                id: PrincipalId { account, name },
                unique_id: format!("AIDA{}", self.random),
                path,
                created_at,
                enabled: true,
                certificate,
                policies: BTreeMap::new(),
                boundary: None,
                managed,
                tags,
            })),
            EntityKind::Role => Entity::Role(Arc::new(RoleEntry {
                id: RoleId { account, name },
                unique_id: format!("AROA{}", self.random),
                path,
                created_at,
                enabled: true,
                trust: self.trust(document()?, None)?,
                trust_names: self.directory.state().latest_epoch(),
                max_session_seconds: max_session_seconds.unwrap_or(limits::ROLE_SESSION_SECONDS_DEFAULT),
                policies: BTreeMap::new(),
                boundary: None,
                managed,
                description,
                tags,
            })),
            EntityKind::Policy => Entity::Policy(Arc::new(PolicyEntry {
                id: PolicyId { account, name },
                unique_id: format!("ANPA{}", self.random),
                path,
                created_at,
                description,
                versions: BTreeMap::from([(1, PolicyVersion { document: document()?, created_at })]),
                default_version: 1,
                last_version: 1,
                tags,
            })),
            EntityKind::Profile => Entity::Profile(Arc::new(ProfileEntry {
                id: ProfileId { account, name },
                unique_id: format!("AIPA{}", self.random),
                path,
                created_at,
                role_id: None,
                tags,
            })),
        })
    }

    /// Refuses a name that an entity other than `own` or a principal of the principals file has, in any letter case.
    fn check_free(&self, kind: EntityKind, name: &IamName, own: Option<&IamName>) -> Planned<()> {
        let mut others = self.directory.all(kind).filter(|it| own.is_none_or(|own| it.name() != own.as_str()));
        match others.find(|other| other.name().eq_ignore_ascii_case(name.as_str())) {
            Some(other) => Err(IdentityError::Exists(format!("the {other} of account {}", self.directory.account))),
            None => self.directory.service.published().file_names().check_free(kind, self.directory.account, name),
        }
    }

    fn delete(&self, entity: &Entity, with_parts: bool) -> Planned<DirectoryEdit> {
        let (own, edit) = match entity {
            Entity::User(user) => (None, DirectoryEdit::DeleteUser(user.id.clone())),
            Entity::Role(role) => {
                let is_in_profile = self.directory.profiles_of(entity).next().is_some();
                (
                    is_in_profile.then_some("is in an instance profile; remove it there first"),
                    DirectoryEdit::DeleteRole(role.id.clone()),
                )
            }
            Entity::Policy(policy) if self.directory.usage().contains_key(&policy.reference()) => {
                let obstacle = "is attached to a user or role, or is a permissions boundary; remove it there first";
                return Err(IdentityError::Conflict(format!("the {entity} {obstacle}")));
            }
            Entity::Policy(policy) => (
                (policy.versions.len() > 1).then_some("has other versions than its default version; delete them first"),
                DirectoryEdit::DeletePolicy(policy.id.clone()),
            ),
            Entity::Profile(profile) => (
                self.directory.role_of(profile).map(|_| "has a role; remove it first"),
                DirectoryEdit::DeleteProfile(profile.id.clone()),
            ),
        };
        let obstacles = [
            (!self.directory.access_keys(entity).is_empty()).then_some("has access keys; delete them first"),
            (!entity.inline().is_empty()).then_some("has inline policies; delete them first"),
            (!entity.managed().attached.is_empty()).then_some("has attached policies; detach them first"),
            own,
        ];
        match obstacles.into_iter().flatten().next().filter(|_| !with_parts) {
            Some(obstacle) => Err(IdentityError::Conflict(format!("the {entity} {obstacle}"))),
            None => Ok(edit),
        }
    }

    fn rename(
        &self,
        user: &Arc<PrincipalEntry>,
        to: Option<&IamName>,
        path: Option<&IamPath>,
    ) -> Planned<DirectoryEdit> {
        let (name, path) = (to.unwrap_or(&user.id.name).clone(), path.unwrap_or(&user.path).clone());
        if name != user.id.name {
            self.check_free(EntityKind::User, &name, Some(&user.id.name))?;
        } else if path == user.path {
            return Ok(put(Entity::User(Arc::clone(user))));
        } else {
            // A user from 0.1 may have the name of a principal of the file, and must not get its path too.
            self.directory.service.published().file_names().check_free(EntityKind::User, user.id.account, &name)?;
        }
        if user.renames() >= RENAMES_MAX {
            let text = format!("the user {} has been renamed {RENAMES_MAX} times, which is the limit", user.id.name);
            return Err(IdentityError::Limit(text));
        }
        Ok(DirectoryEdit::Rename { user: user.id.clone(), name, path, unique_id: user.unique_id_after_rename() })
    }

    fn access_key(&self, user: &Entity, id: &AccessKeyId) -> Planned<Arc<AccessKeyEntry>> {
        let found = self.directory.access_keys(user).into_iter().find(|key| key.id == *id);
        found.ok_or_else(|| IdentityError::NotFound(format!("the access key {id} of the {user}")))
    }

    fn reference(&self, policy: &str) -> Planned<PolicyRef> {
        match self.directory.require(&EntityName::policy(policy))? {
            Entity::Policy(policy) => Ok(policy.reference()),
            _ => Err(IdentityError::Internal),
        }
    }

    /// Returns a new trust policy if its names are accepted.
    fn trust(&self, document: String, stored: Option<&RoleEntry>) -> Planned<String> {
        self.directory.service.check_trusted_names(&document, stored, self.directory.state())?;
        Ok(document)
    }

    fn role(&self, entity: &Entity, mut role: RoleEntry, change: &Change) -> Planned<RoleEntry> {
        match change {
            Change::UpdateRole(description, seconds) => {
                role.description = description.clone().unwrap_or(role.description);
                role.max_session_seconds = seconds.unwrap_or(role.max_session_seconds);
            }
            Change::Enable(enabled) => role.enabled = *enabled,
            Change::Trust(document) => {
                role.trust = self.trust(document.clone(), Some(&role))?;
                role.trust_names = self.directory.state().latest_epoch();
            }
            _ => self.permissions(entity, change, (&mut role.policies, &mut role.boundary, &mut role.managed))?,
        }
        Ok(role)
    }

    /// Changes the inline policies, the boundary document and the managed policies of a user or role.
    fn permissions(
        &self,
        entity: &Entity,
        change: &Change,
        (inline, boundary, managed): (&mut BTreeMap<IamName, String>, &mut Option<String>, &mut ManagedPolicies),
    ) -> Planned<()> {
        let missing = |what: &str| IdentityError::NotFound(format!("the {what} of the {entity}"));
        match change {
            Change::PutInline(name, document) => {
                inline.insert(entity.inline_name(name), document.clone());
                Self::check_inline(entity, inline)?;
            }
            Change::DeleteInline(name) => drop(inline.remove(entity.inline_policy(name)?.0)),
            Change::Attach(policy) => {
                if managed.attached.insert(self.reference(policy)?) {
                    check_room(entity, managed.attached.len() - 1, ATTACHED_MAX, "attached policies")?;
                }
            }
            Change::Detach(policy) => {
                let name = self.reference(policy)?.name;
                let attached = managed.attached.iter().find(|to| to.name == name).cloned();
                managed.attached.remove(&attached.ok_or_else(|| missing(&format!("attached policy {name}")))?);
            }
            Change::Boundary(None) if boundary.is_none() && managed.boundary.is_none() => {
                return Err(missing("permissions boundary"));
            }
            Change::BoundaryDocument(document) => (*boundary, managed.boundary) = (Some(document.clone()), None),
            Change::Boundary(policy) => {
                managed.boundary = policy.as_deref().map(|policy| self.reference(policy)).transpose()?;
                *boundary = None;
            }
            _ => return Err(misplaced(entity)),
        }
        Ok(())
    }

    fn check_inline(entity: &Entity, inline: &BTreeMap<IamName, String>) -> Planned<()> {
        if !kms_core::control::identity::inline_policies_fit(inline) {
            let (count, few, size) =
                (inline.len(), limits::POLICIES_PER_PRINCIPAL_MAX, limits::INLINE_POLICY_CHARS_MAX);
            return Err(IdentityError::Limit(format!(
                "the {entity} would have {count} inline policies, and more than {few} can have {size} characters \
                 together, without white space"
            )));
        }
        Ok(())
    }

    /// Returns the unique ID of the role that an instance profile has after a change.
    fn role_of_profile(&self, entity: &Entity, profile: &ProfileEntry, change: &Change) -> Planned<Option<String>> {
        let (Change::AddRole(name) | Change::RemoveRole(name)) = change else { return Err(misplaced(entity)) };
        let role = self.directory.require(&EntityName { kind: EntityKind::Role, name: name.to_string() })?;
        if matches!(change, Change::AddRole(_)) {
            check_room(entity, usize::from(self.directory.role_of(profile).is_some()), 1, "role")?;
            Ok(Some(role.unique_id().to_owned()))
        } else if profile.role_id.as_deref() == Some(role.unique_id()) {
            Ok(None)
        } else {
            Err(IdentityError::NotFound(format!("the {role} in the {entity}")))
        }
    }

    fn versions(&self, entity: &Entity, mut policy: PolicyEntry, change: &Change) -> Planned<PolicyEntry> {
        match change {
            Change::CreateVersion(document, is_default) => {
                check_room(entity, policy.versions.len(), POLICY_VERSIONS_MAX, "versions")?;
                policy.last_version = policy.last_version.checked_add(1).ok_or(IdentityError::Internal)?;
                let version = PolicyVersion { document: document.clone(), created_at: self.now };
                policy.versions.insert(policy.last_version, version);
                if *is_default {
                    policy.default_version = policy.last_version;
                }
            }
            Change::SetDefaultVersion(number) | Change::DeleteVersion(number)
                if !policy.versions.contains_key(number) =>
            {
                return Err(IdentityError::NotFound(format!("the version v{number} of the {entity}")));
            }
            Change::SetDefaultVersion(number) => policy.default_version = *number,
            Change::DeleteVersion(number) if *number == policy.default_version => {
                let text =
                    format!("v{number} is the default version of the {entity}; make another one the default first");
                return Err(IdentityError::Conflict(text));
            }
            Change::DeleteVersion(number) => drop(policy.versions.remove(number)),
            _ => return Err(misplaced(entity)),
        }
        Ok(policy)
    }
}

fn put(entity: Entity) -> DirectoryEdit {
    DirectoryEdit::Put(match entity {
        Entity::User(user) => IdentityChange::PutPrincipal(user),
        Entity::Role(role) => IdentityChange::PutRole(role),
        Entity::Policy(policy) => IdentityChange::PutPolicy(policy),
        Entity::Profile(profile) => IdentityChange::PutProfile(profile),
    })
}

/// Refuses a path that IAM refuses for a managed policy. A wildcard in its ARN would widen the conditions that name it.
fn check_policy_path(path: &IamPath) -> Planned<()> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "/+=,.@_-".contains(c);
    if path.as_str().chars().all(is_legal) && !path.as_str().contains("//") {
        return Ok(());
    }
    let text = "the path of a managed policy has letters, digits and any of + = , . @ _ - between its slashes";
    Err(IdentityError::Invalid(text.to_owned()))
}

fn misplaced(entity: &Entity) -> IdentityError {
    IdentityError::Invalid(format!("this change is not possible for a {}", entity.kind()))
}

/// Refuses one more item for an owner that has `count` of them.
fn check_room(owner: &dyn Display, count: usize, limit: usize, items: &str) -> Planned<()> {
    if count < limit {
        return Ok(());
    }
    Err(IdentityError::Limit(format!("the {owner} has {count} {items} already, and the limit is {limit}")))
}
