//! The users, roles and managed policies of one account.

use crate::{IdentityError, Service};
use kms_core::control::ControlState;
use kms_core::control::identity::{
    AccessKeyEntry, IdentityState, ManagedPolicies, PolicyEntry, PolicyRef, PrincipalEntry, ProfileEntry, RoleEntry,
};
use kms_types::{AccessKeyId, AccountId, IamName, IamPath, PrincipalId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The kinds of entity. Each kind has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntityKind {
    /// A user.
    User,
    /// A role.
    Role,
    /// A managed policy.
    Policy,
    /// An instance profile.
    Profile,
}

/// An entity as a request names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityName {
    /// Its kind.
    pub kind: EntityKind,
    /// Its name in any letter case. For a managed policy, also its ARN.
    pub name: String,
}

/// A user, a role, a managed policy or an instance profile.
#[derive(Clone, Debug)]
pub enum Entity {
    /// A user.
    User(Arc<PrincipalEntry>),
    /// A role.
    Role(Arc<RoleEntry>),
    /// A managed policy.
    Policy(Arc<PolicyEntry>),
    /// An instance profile.
    Profile(Arc<ProfileEntry>),
}

/// How many users and roles refer to a managed policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyUsage {
    /// Those to which it is attached.
    pub attachments: u64,
    /// Those whose permissions boundary it is.
    pub boundaries: u64,
}

/// One account's part of the directory of principals, in one state.
#[derive(Clone, Copy, Debug)]
pub struct AccountDirectory<'a> {
    pub(super) service: &'a Service,
    pub(super) account: AccountId,
    pub(super) control: &'a ControlState,
}

impl fmt::Display for EntityKind {
    /// Writes the kind as ARNs have it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::User => "user",
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Profile => "instance-profile",
        })
    }
}

impl EntityName {
    /// Names a managed policy.
    #[must_use]
    pub fn policy(name: &str) -> Self {
        Self { kind: EntityKind::Policy, name: name.to_owned() }
    }
}

impl fmt::Display for EntityName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// Evaluates an expression on the entry of any kind of entity.
macro_rules! of_entry {
    ($entity:expr, $entry:ident => $value:expr) => {
        match $entity {
            Entity::User($entry) => $value,
            Entity::Role($entry) => $value,
            Entity::Policy($entry) => $value,
            Entity::Profile($entry) => $value,
        }
    };
}

impl Entity {
    /// Returns its kind.
    #[must_use]
    pub const fn kind(&self) -> EntityKind {
        match self {
            Self::User(_) => EntityKind::User,
            Self::Role(_) => EntityKind::Role,
            Self::Policy(_) => EntityKind::Policy,
            Self::Profile(_) => EntityKind::Profile,
        }
    }

    /// Returns its name.
    #[must_use]
    pub fn name(&self) -> &str {
        of_entry!(self, entry => entry.id.name.as_str())
    }

    /// Returns its path.
    #[must_use]
    pub fn path(&self) -> &IamPath {
        of_entry!(self, entry => &entry.path)
    }

    /// Returns its unique ID.
    #[must_use]
    pub fn unique_id(&self) -> &str {
        match self {
            Self::User(user) => user.user_id(),
            _ => of_entry!(self, entry => &entry.unique_id),
        }
    }

    /// Returns when it was created.
    #[must_use]
    pub fn created_at(&self) -> Timestamp {
        of_entry!(self, entry => entry.created_at)
    }

    /// Returns its tags.
    #[must_use]
    pub fn tags(&self) -> &BTreeMap<String, String> {
        of_entry!(self, entry => &entry.tags)
    }

    /// Returns the inline policies of a user or role. Other entities have none.
    #[must_use]
    pub fn inline(&self) -> &BTreeMap<IamName, String> {
        static NONE: BTreeMap<IamName, String> = BTreeMap::new();
        match self {
            Self::User(user) => &user.policies,
            Self::Role(role) => &role.policies,
            Self::Policy(_) | Self::Profile(_) => &NONE,
        }
    }

    /// Returns the inline policy of a name in any letter case.
    ///
    /// # Errors
    /// [`IdentityError::NotFound`].
    pub fn inline_policy(&self, name: &IamName) -> Result<(&IamName, &String), IdentityError> {
        let like = || self.inline().iter().find(|(known, _)| known.as_str().eq_ignore_ascii_case(name.as_str()));
        let missing = || IdentityError::NotFound(format!("the inline policy {name} of the {self}"));
        self.inline().get_key_value(name).or_else(like).ok_or_else(missing)
    }

    /// Returns the name of an inline policy as the entity spells it, or else as it is given.
    pub(super) fn inline_name(&self, name: &IamName) -> IamName {
        self.inline_policy(name).map_or(name, |(known, _)| known).clone()
    }

    /// Returns the managed policies of a user or role. Other entities have none.
    #[must_use]
    pub fn managed(&self) -> &ManagedPolicies {
        static NONE: ManagedPolicies = ManagedPolicies { attached: BTreeSet::new(), boundary: None };
        match self {
            Self::User(user) => &user.managed,
            Self::Role(role) => &role.managed,
            Self::Policy(_) | Self::Profile(_) => &NONE,
        }
    }

    /// Returns a copy with changed tags.
    pub(super) fn with_tags(&self, tags: BTreeMap<String, String>) -> Self {
        let mut copy = self.clone();
        of_entry!(&mut copy, entry => Arc::make_mut(entry).tags = tags);
        copy
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

impl<'a> AccountDirectory<'a> {
    pub(super) fn state(self) -> &'a IdentityState {
        self.control.identities()
    }

    /// Returns the entities of a kind, ordered by name.
    pub fn all(self, kind: EntityKind) -> Box<dyn Iterator<Item = Entity> + 'a> {
        let (state, own) = (self.state(), self.account);
        match kind {
            EntityKind::User => {
                Box::new(state.principals().filter(move |it| it.id.account == own).cloned().map(Entity::User))
            }
            EntityKind::Role => {
                Box::new(state.roles().filter(move |it| it.id.account == own).cloned().map(Entity::Role))
            }
            EntityKind::Policy => {
                Box::new(state.policies().filter(move |it| it.id.account == own).cloned().map(Entity::Policy))
            }
            EntityKind::Profile => {
                Box::new(state.profiles().filter(move |it| it.id.account == own).cloned().map(Entity::Profile))
            }
        }
    }

    /// Finds an entity. Of several older names that differ only in letter case, the exact one takes precedence.
    #[must_use]
    pub fn find(self, EntityName { kind, name }: &EntityName) -> Option<Entity> {
        let short = name.rsplit('/').next().unwrap_or_default();
        let like = self.all(*kind).filter(|entity| entity.name().eq_ignore_ascii_case(short));
        let found = like.min_by_key(|entity| entity.name() != short)?;
        (short == name || self.arn(&found).eq_ignore_ascii_case(name)).then_some(found)
    }

    /// Finds an entity that must exist.
    ///
    /// # Errors
    /// [`IdentityError::NotFound`].
    pub fn require(self, name: &EntityName) -> Result<Entity, IdentityError> {
        self.find(name).ok_or_else(|| self.not_found(name))
    }

    pub(super) fn not_found(self, name: &EntityName) -> IdentityError {
        let is_of_file = self.service.published().file_names().like(name.kind, self.account, &name.name).is_some();
        IdentityError::NotFound(if is_of_file {
            format!("the {name} is in the principals file, which IAM does not manage; in the directory it")
        } else if name.name.contains(":iam::aws:") {
            format!("Meridian has no AWS managed policies, so the {name}")
        } else {
            format!("the {name} of account {}", self.account)
        })
    }

    /// Describes a user of the principals file, which has neither a unique ID nor a date of creation.
    pub(super) fn user_of_file(self, EntityName { kind, name }: &EntityName) -> Option<Entity> {
        let arn = self.service.published().file_names().like(*kind, self.account, name)?;
        let (path, name) = arn.split_at_checked(arn.rfind('/')? + 1)?;
        let letters = name.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        Some(Entity::User(Arc::new(PrincipalEntry {
            id: PrincipalId { account: self.account, name: IamName::parse_principal(name).ok()? },
            unique_id: format!("FILE{}{letters}", self.account),
            path: IamPath::parse(path.split_once(":user")?.1).ok()?,
            created_at: Timestamp::default(),
            enabled: true,
            certificate: None,
            policies: BTreeMap::new(),
            boundary: None,
            managed: ManagedPolicies::default(),
            tags: BTreeMap::new(),
        })))
    }

    /// Returns the ARN of an entity.
    #[must_use]
    pub fn arn(self, entity: &Entity) -> String {
        self.arn_at(entity.kind(), entity.path(), entity.name())
    }

    pub(super) fn arn_at(self, kind: EntityKind, path: &IamPath, name: &str) -> String {
        self.arn_of(&format!("{kind}{}{name}", path.as_str()))
    }

    /// Returns the ARN of a resource of this account, such as `user/shop/`.
    pub(super) fn arn_of(self, resource: &str) -> String {
        format!("arn:{}:iam::{}:{resource}", self.service.partition(), self.account)
    }

    /// Returns the managed policy to which a user or role refers.
    #[must_use]
    pub fn referred(self, to: &PolicyRef) -> Option<&'a Arc<PolicyEntry>> {
        self.state().referred(self.account, to)
    }

    /// Returns the ARN of the managed policy to which a user or role refers.
    #[must_use]
    pub fn referred_arn(self, to: &PolicyRef) -> String {
        let path = self.referred(to).map(|policy| policy.path.clone()).unwrap_or_default();
        self.arn_at(EntityKind::Policy, &path, to.name.as_str())
    }

    /// Returns the usage of every managed policy that is in use.
    #[must_use]
    pub fn usage(self) -> BTreeMap<&'a PolicyRef, PolicyUsage> {
        let mut usage = BTreeMap::<_, PolicyUsage>::new();
        for managed in self.state().managed_in(self.account) {
            managed.attached.iter().for_each(|to| usage.entry(to).or_default().attachments += 1);
            managed.boundary.iter().for_each(|to| usage.entry(to).or_default().boundaries += 1);
        }
        usage
    }

    /// Returns the access keys of a user. Other entities have none.
    #[must_use]
    pub fn access_keys(self, entity: &Entity) -> Vec<Arc<AccessKeyEntry>> {
        let Entity::User(user) = entity else { return Vec::new() };
        self.state().access_keys_of(&user.id).cloned().collect()
    }

    /// Returns the name of the user of an access key of this account.
    pub(super) fn user_of_access_key(self, id: &AccessKeyId) -> Option<EntityName> {
        let key = self.state().access_key(id).filter(|key| key.user.account == self.account)?;
        Some(EntityName { kind: EntityKind::User, name: key.user.name.to_string() })
    }

    /// Returns the role of an instance profile.
    #[must_use]
    pub fn role_of(self, profile: &ProfileEntry) -> Option<Entity> {
        let unique_id = profile.role_id.as_ref()?;
        self.state().roles().find(|role| role.unique_id == *unique_id).cloned().map(Entity::Role)
    }

    /// Returns the instance profiles that have a role.
    pub fn profiles_of(self, role: &Entity) -> impl Iterator<Item = Entity> {
        let own = self.state().profiles().filter(|profile| profile.role_id.as_deref() == Some(role.unique_id()));
        own.cloned().map(Entity::Profile)
    }

    /// Returns the trust policy of a role, with the unique IDs of deleted principals in place of their ARNs.
    #[must_use]
    pub fn trust(self, role: &RoleEntry) -> String {
        self.service.shown_trust(role, self.state())
    }
}
