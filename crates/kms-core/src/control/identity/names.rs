//! Who had which name. A text that names a principal means the one that had the name when it was written, or else the first
//! that got it afterwards. Another principal created later under the same name gets nothing from the text.
//!
//! Every text keeps a [`NameEpoch`] for that, and the directory keeps a line for every principal that was deleted. Whom a
//! name means follows from these two alone, in every Region and at any time. A rename adds such a line too, and the unique
//! ID in it leads to the user.

use super::{IdentityState, PrincipalEntry};
use kms_types::{AccountId, IamName, IamPath, NameEpoch, Partition, PrincipalId, RoleId};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Most renames of one user. Each adds a name that decisions about the user compare.
pub const RENAMES_MAX: u32 = 100;
/// Separates a unique ID from the number of renames.
const RENAMES_MARK: char = '/';

/// Splits a stored unique ID into the ID that callers see and the number of renames.
fn split(unique_id: &str) -> (&str, u32) {
    let counted = unique_id.split_once(RENAMES_MARK).and_then(|(id, renames)| Some((id, renames.parse().ok()?)));
    counted.unwrap_or((unique_id, 0))
}

impl PrincipalEntry {
    /// Returns the unique ID that callers and policies see. A rename does not change it.
    #[must_use]
    pub fn user_id(&self) -> &str {
        split(&self.unique_id).0
    }

    /// Returns how often the user has got another name or path.
    #[must_use]
    pub fn renames(&self) -> u32 {
        split(&self.unique_id).1
    }

    /// Returns the value of [`Self::unique_id`] after one more rename.
    #[must_use]
    pub fn unique_id_after_rename(&self) -> String {
        format!("{}{RENAMES_MARK}{}", self.user_id(), self.renames().saturating_add(1))
    }
}

/// A user or a role by its name, which is unique within account and kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameId {
    /// A user.
    User(PrincipalId),
    /// A role.
    Role(RoleId),
}

impl NameId {
    /// Returns the user or role that an ARN names, or whose session it names.
    #[must_use]
    pub fn of_arn(arn: &str) -> Option<Self> {
        Name::parse(arn).map(|name| name.id)
    }
}

/// A user or role that was deleted, or a former name of a renamed user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerPrincipal {
    /// The place of its deletion in the control log. Texts of an earlier epoch that name it mean it.
    pub deleted: NameEpoch,
    /// Account and name.
    pub id: NameId,
    /// The path.
    pub path: IamPath,
    /// The unique ID.
    pub unique_id: String,
}

impl FormerPrincipal {
    /// Returns the ARN that the user or role had.
    #[must_use]
    pub fn arn(&self, partition: Partition) -> String {
        match &self.id {
            NameId::User(id) => id.arn(partition, &self.path),
            NameId::Role(id) => id.arn(partition, &self.path),
        }
    }
}

/// Whom a name in a text means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meant {
    /// The user or role that has the name now.
    Present,
    /// A user that has another name or path now.
    Renamed(Arc<PrincipalEntry>),
    /// A user or role that was deleted.
    Gone {
        /// Its unique ID; for a session, followed by a colon and the session's name.
        unique_id: String,
    },
    /// No principal: no user or role of the directory has had the name since the text was written.
    Unknown,
}

/// A user or role as an ARN names it.
#[derive(Debug)]
struct Name<'a> {
    id: NameId,
    /// `None` in the ARN of a session, which has the role's name without its path.
    path: Option<IamPath>,
    session: Option<&'a str>,
}

impl<'a> Name<'a> {
    /// Reads the ARN of a user, a role or a session of a role. Other principals are not in the directory.
    fn parse(arn: &'a str) -> Option<Self> {
        let mut parts = arn.splitn(6, ':').skip(2);
        let (service, _region, account, resource) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        let account = AccountId::parse(account).ok()?;
        let (kind, rest) = resource.split_once('/')?;
        if (service, kind) == ("sts", "assumed-role") {
            let (role, session) = rest.split_once('/')?;
            let id = NameId::Role(RoleId { account, name: IamName::parse_principal(role).ok()? });
            return Some(Self { id, path: None, session: Some(session) });
        }
        let (path, name) = match rest.rsplit_once('/') {
            Some((path, name)) => (IamPath::parse(&format!("/{path}/")).ok()?, name),
            None => (IamPath::default(), rest),
        };
        let name = IamName::parse_principal(name).ok()?;
        let id = match (service, kind) {
            ("iam", "user") => NameId::User(PrincipalId { account, name }),
            ("iam", "role") => NameId::Role(RoleId { account, name }),
            _ => return None,
        };
        Some(Self { id, path: Some(path), session: None })
    }
}

impl IdentityState {
    /// Returns the point since which a name means its present or next principal: the latest deletion of a principal of
    /// the same name. Without a path, deletions of principals with every path count, as in ARNs of sessions.
    #[must_use]
    pub fn named_since(&self, id: &NameId, path: Option<&IamPath>) -> NameEpoch {
        self.former_of(id, path).next_back().map_or(NameEpoch::FIRST, |former| former.deleted)
    }

    /// Returns the epoch for a new text that names these ARNs. It is the earliest one with the same meaning, so that
    /// texts with the same meaning have the same epoch.
    #[must_use]
    pub fn epoch_of<'a>(&self, arns: impl IntoIterator<Item = &'a str>) -> NameEpoch {
        let names = arns.into_iter().filter_map(Name::parse);
        names.map(|name| self.named_since(&name.id, name.path.as_ref())).max().unwrap_or_default()
    }

    /// Returns the epoch for a new text, whatever names it has.
    #[must_use]
    pub fn latest_epoch(&self) -> NameEpoch {
        self.former.last_key_value().map_or(NameEpoch::FIRST, |(deleted, _)| *deleted)
    }

    /// Returns the deleted principals in the order of their deletion.
    pub fn former_principals(&self) -> impl Iterator<Item = &Arc<FormerPrincipal>> {
        self.former.values()
    }

    /// Returns the last principal that was deleted up to an epoch.
    #[must_use]
    pub fn last_deleted_until(&self, epoch: NameEpoch) -> Option<&Arc<FormerPrincipal>> {
        self.former.range(..=epoch).next_back().map(|(_, former)| former)
    }

    /// Returns when the principal with this name and unique ID was deleted, if it was.
    #[must_use]
    pub fn deletion_of(&self, id: &NameId, unique_id: &str) -> Option<NameEpoch> {
        self.former_of(id, None).find(|former| former.unique_id == unique_id).map(|former| former.deleted)
    }

    /// Returns the records of deleted users and roles, without the former names of users that still exist.
    pub fn deleted_principals(&self) -> impl Iterator<Item = &Arc<FormerPrincipal>> {
        let renamed: BTreeSet<&str> = self.renamed_users().map(|user| user.user_id()).collect();
        self.former_principals().filter(move |former| !renamed.contains(split(&former.unique_id).0))
    }

    /// Returns the user that has this ARN now.
    #[must_use]
    pub fn user_with_arn(&self, arn: &str) -> Option<&Arc<PrincipalEntry>> {
        let Name { id: NameId::User(id), path, .. } = Name::parse(arn)? else { return None };
        self.principal(&id).filter(|user| path.as_ref() == Some(&user.path))
    }

    /// Returns the former names of a user, each with the epochs of the texts in which it means that user.
    #[must_use]
    pub fn former_names(&self, user: &PrincipalEntry) -> Vec<(&FormerPrincipal, Range<NameEpoch>)> {
        if user.renames() == 0 {
            return Vec::new();
        }
        let since = |name: &FormerPrincipal| {
            let before = self.former_of(&name.id, Some(&name.path)).rfind(|other| other.deleted < name.deleted);
            before.map_or(NameEpoch::FIRST, |other| other.deleted)
        };
        let own = self.former.values().filter(|former| split(&former.unique_id).0 == user.user_id());
        own.map(|name| (name.as_ref(), since(name)..name.deleted)).collect()
    }

    /// Returns whom an ARN means in a text of this epoch.
    #[must_use]
    pub fn meant(&self, arn: &str, epoch: NameEpoch) -> Meant {
        let Some(Name { id, path, session }) = Name::parse(arn) else { return Meant::Unknown };
        let gone = self.former_of(&id, path.as_ref()).find(|former| former.deleted > epoch);
        if let Some(FormerPrincipal { unique_id, .. }) = gone.map(AsRef::as_ref) {
            let (unique_id, _) = split(unique_id);
            return match self.renamed_users().find(|user| user.user_id() == unique_id) {
                Some(user) if NameId::User(user.id.clone()) == id && path.as_ref() == Some(&user.path) => {
                    Meant::Present
                }
                Some(user) => Meant::Renamed(Arc::clone(user)),
                None => Meant::Gone {
                    unique_id: session.map_or_else(|| unique_id.to_owned(), |it| format!("{unique_id}:{it}")),
                },
            };
        }
        if self.has(&id, path.as_ref()) { Meant::Present } else { Meant::Unknown }
    }

    /// Returns whether an ARN names a user, a role or a session of a role that is not in the directory. Returns `false`
    /// for accounts, services and federated users, which the directory does not contain.
    #[must_use]
    pub fn lacks(&self, arn: &str) -> bool {
        let is_kept_here = [":user/", ":role/", ":assumed-role/"].iter().any(|kind| arn.contains(kind));
        is_kept_here && !Name::parse(arn).is_some_and(|name| self.has(&name.id, name.path.as_ref()))
    }

    fn has(&self, id: &NameId, path: Option<&IamPath>) -> bool {
        let now = match id {
            NameId::User(id) => self.principal(id).map(|user| &user.path),
            NameId::Role(id) => self.role(id).map(|role| &role.path),
        };
        now.is_some_and(|now| path.is_none_or(|path| path == now))
    }

    /// Returns the deleted principals that had a name, in the order of their deletion.
    fn former_of(&self, id: &NameId, path: Option<&IamPath>) -> impl DoubleEndedIterator<Item = &Arc<FormerPrincipal>> {
        let deletions = self.deletions.get(id).into_iter().flatten();
        deletions
            .filter_map(|deleted| self.former.get(deleted))
            .filter(move |f| path.is_none_or(|path| f.path == *path))
    }
}
