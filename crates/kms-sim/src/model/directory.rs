//! The model of the directory of principals.

mod roles;

pub use roles::Role;

use super::Model;
use kms_core::control::RegionRole;
use kms_core::control::identity::{DirectoryEdit, IdentityBody, IdentityChange, PrincipalChange, RecipientBoxes};
use kms_types::{AccessKeyId, IamName, PrincipalId, RegionName, RoleId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The Regions that have a box, with the registration time of their sealing key.
type Recipients = BTreeMap<RegionName, Timestamp>;

/// The model's state of the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryModel {
    /// Users by name.
    pub users: BTreeMap<PrincipalId, User>,
    /// Access keys: their user, whether they are enabled, and the boxes.
    pub keys: BTreeMap<AccessKeyId, (PrincipalId, bool, Recipients)>,
    /// Roles by name.
    pub roles: BTreeMap<RoleId, Role>,
    /// Session token keys by epoch: when they were created, and the boxes.
    pub session_keys: BTreeMap<u64, (Timestamp, Recipients)>,
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Whether the user is enabled.
    pub enabled: bool,
    /// The certificate, if any.
    pub certificate: Option<String>,
    /// Documents by name.
    pub policies: BTreeMap<IamName, String>,
    /// The permission boundary.
    pub boundary: Option<String>,
}

impl Model {
    /// Returns the directory of principals.
    pub fn directory(&self) -> &DirectoryModel {
        &self.directory
    }

    pub(super) fn follow_identity(&mut self, me: &RegionName, at: Timestamp, body: &IdentityBody) -> Option<()> {
        self.may_hold(me)?;
        match body {
            IdentityBody::CreatePrincipal(b) => {
                let users = &self.directory.users;
                let is_new = !users.contains_key(&b.id)
                    && (b.certificate.is_none() || users.values().all(|user| user.certificate != b.certificate));
                (is_new && b.tags.len() <= 50).then_some(())?;
                let certificate = b.certificate.clone();
                let user = User { enabled: true, certificate, policies: BTreeMap::new(), boundary: None };
                self.directory.users.insert(b.id.clone(), user);
            }
            IdentityBody::ChangePrincipal { id, change } => self.directory.users.get_mut(id)?.change(change)?,
            IdentityBody::DeletePrincipal { id } => {
                self.directory.users.remove(id)?;
                self.directory.keys.retain(|_, (user, ..)| user != id);
            }
            IdentityBody::CreateAccessKey { id, user, boxes } => {
                let directory = &self.directory;
                let room = directory.keys.values().filter(|(owner, ..)| owner == user).count() < 2;
                let is_new = directory.users.contains_key(user) && !directory.keys.contains_key(id);
                (room && is_new && self.are_for_all(boxes)).then_some(())?;
                self.directory.keys.insert(id.clone(), (user.clone(), true, sealing_keys(boxes)));
            }
            IdentityBody::EnableAccessKey { id, enabled } => self.directory.keys.get_mut(id)?.1 = *enabled,
            IdentityBody::DeleteAccessKey { id } => drop(self.directory.keys.remove(id)?),
            IdentityBody::ResealAccessKey { id, boxes } => {
                let (.., old) = self.directory.keys.get(id)?;
                self.are_lacking(old, boxes)?;
                self.directory.keys.get_mut(id)?.2.extend(sealing_keys(boxes));
            }
            IdentityBody::CreateRole(_)
            | IdentityBody::ChangeRole { .. }
            | IdentityBody::DeleteRole { .. }
            | IdentityBody::CreateSessionKey { .. }
            | IdentityBody::ResealSessionKey { .. } => self.follow_roles(at, body)?,
            IdentityBody::Edit { seen, edit } if *seen > 0 => self.follow_edit(me, at, edit)?,
            // A drawn edit is current, or from before the creation of its subject. The others are never drawn.
            IdentityBody::Edit { .. } | IdentityBody::Restore(_) | IdentityBody::Begin(_) => return None,
        }
        Some(())
    }

    fn follow_edit(&mut self, me: &RegionName, at: Timestamp, edit: &DirectoryEdit) -> Option<()> {
        let DirectoryModel { users, keys, .. } = &mut self.directory;
        match edit.clone() {
            DirectoryEdit::DeleteUser(id) => self.follow_identity(me, at, &IdentityBody::DeletePrincipal { id })?,
            DirectoryEdit::DeleteRole(id) => self.follow_identity(me, at, &IdentityBody::DeleteRole { id })?,
            DirectoryEdit::DeleteAccessKey(id) => drop(keys.remove(&id)?),
            DirectoryEdit::Put(IdentityChange::PutPrincipal(user)) => users.get_mut(&user.id)?.enabled = user.enabled,
            DirectoryEdit::Rename { user, name, .. } => {
                let to = PrincipalId { account: user.account, name };
                (to == user || !users.contains_key(&to)).then_some(())?;
                let moved = users.remove(&user)?;
                keys.values_mut().filter(|(owner, ..)| *owner == user).for_each(|(owner, ..)| owner.clone_from(&to));
                users.insert(to, moved);
            }
            // Never drawn.
            DirectoryEdit::Put(_) | DirectoryEdit::DeletePolicy(_) | DirectoryEdit::DeleteProfile(_) => return None,
        }
        Some(())
    }

    fn serving(&self) -> impl Iterator<Item = &RegionName> {
        self.regions.iter().filter(|(_, role)| **role == RegionRole::Full).map(|(region, _)| region)
    }

    /// Returns whether there is a box for each Region that serves requests and for no other.
    fn are_for_all(&self, boxes: &RecipientBoxes) -> bool {
        let serving: BTreeSet<_> = self.serving().collect();
        boxes.keys().eq(serving) && self.are_current(boxes)
    }

    /// Accepts boxes for Regions that had none, or none for their present sealing key.
    fn are_lacking(&self, old: &Recipients, boxes: &RecipientBoxes) -> Option<()> {
        let lacked = |region: &RegionName| old.get(region) != self.sealing.get(region).map(|(_, at)| at);
        (!boxes.is_empty() && self.are_current(boxes) && boxes.keys().all(lacked)).then_some(())
    }

    /// Returns whether every box is for the present sealing key of a Region that serves requests.
    fn are_current(&self, boxes: &RecipientBoxes) -> bool {
        boxes.iter().all(|(region, sealed)| {
            let now = self.sealing.get(region).map(|(_, at)| *at);
            self.may_hold(region).is_some() && now == Some(sealed.registered_at)
        })
    }
}

impl User {
    fn change(&mut self, change: &PrincipalChange) -> Option<()> {
        match change {
            PrincipalChange::Enabled(enabled) => self.enabled = *enabled,
            PrincipalChange::PutPolicy(name, document) => {
                (!document.is_empty()).then_some(())?;
                self.policies.insert(name.clone(), document.clone());
            }
            PrincipalChange::DeletePolicy(name) => drop(self.policies.remove(name)?),
            PrincipalChange::Boundary(Some(document)) => {
                (!document.is_empty()).then_some(())?;
                self.boundary = Some(document.clone());
            }
            PrincipalChange::Boundary(None) => drop(self.boundary.take()?),
        }
        Some(())
    }
}

fn sealing_keys(boxes: &RecipientBoxes) -> Recipients {
    boxes.iter().map(|(region, sealed)| (region.clone(), sealed.registered_at)).collect()
}
