//! Commands about the directory of principals. Documents are opaque texts here: the proposer has parsed them, and
//! a Region that cannot parse one denies the request.

mod edit;
mod restore;
mod role;
mod session_key;

use super::Step;
use crate::control::identity::{
    AccessKeyEntry, CreatePrincipal, FormerPrincipal, IdentityBody, IdentityChange, ManagedPolicies, NameId, Position,
    PrincipalChange, PrincipalEntry, RecipientBox, RecipientBoxes,
};
use crate::control::{ControlChange, ControlState, FormatLevel, Mark, Refusal, RegionRole, Rule};
use kms_types::{AccessKeyId, IamName, IamPath, PrincipalId, RegionName, Timestamp, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Longest unique ID and certificate URI, in bytes.
const UNIQUE_ID_BYTES_MAX: usize = 128;
const CERTIFICATE_BYTES_MAX: usize = 2_048;

type Changes = Result<Vec<IdentityChange>, Refusal>;

/// Returns whether a command is among those of [`crate::recovery::restore::LostChanges`].
fn is_withdrawal(body: &IdentityBody) -> bool {
    match body {
        IdentityBody::Restore(IdentityChange::PutSwitch(switch)) => switch.position != Position::On,
        IdentityBody::Restore(IdentityChange::PutFormer(_) | IdentityChange::PutRevision(_))
        | IdentityBody::DeletePrincipal { .. }
        | IdentityBody::DeleteRole { .. } => true,
        _ => false,
    }
}

impl ControlState {
    pub(super) fn change_identity(&self, region: &RegionName, mark: Mark, body: &IdentityBody) -> Step {
        // The bootstrapping node may be a witness, and may not have registered yet. A late member returns its
        // withdrawals also to a control log that has lost its registration; `check_witness` has refused a witness.
        let is_member = self.follows(Rule::LateRevocations) && !self.members.is_empty() && self.takes_keys(region);
        if !(is_member && is_withdrawal(body) || matches!(body, IdentityBody::Begin(_))) {
            self.check_holds_keys(region)?;
        }
        let Mark { index, at } = mark;
        let mut changes = match body {
            IdentityBody::CreatePrincipal(body) => self.create_principal(at, body),
            IdentityBody::ChangePrincipal { id, change } => self.change_principal(id, change),
            IdentityBody::DeletePrincipal { id } => self.delete_principal(index, id),
            IdentityBody::CreateAccessKey { id, user, boxes } => self.create_access_key(at, id, user, boxes),
            IdentityBody::EnableAccessKey { id, enabled } => self.change_access_key(id, |key| key.enabled = *enabled),
            IdentityBody::DeleteAccessKey { id } => self.delete_access_key(id),
            IdentityBody::ResealAccessKey { id, boxes } => self.reseal_access_key(id, boxes),
            IdentityBody::CreateRole(body) => self.create_role(at, body),
            IdentityBody::ChangeRole { id, change } => self.change_role(id, change),
            IdentityBody::DeleteRole { id } => self.delete_role(index, id),
            IdentityBody::CreateSessionKey { epoch, boxes, end_sessions } => {
                self.create_session_key(at, *epoch, boxes, *end_sessions)
            }
            IdentityBody::ResealSessionKey { epoch, boxes } => self.reseal_session_key(*epoch, boxes),
            IdentityBody::Restore(row) => self.restore_row(index, row),
            IdentityBody::Edit { seen, edit } => self.edit_directory(index, *seen, edit),
            IdentityBody::Begin(level) => return self.begin_directory(*level),
        }?;
        if self.follows(Rule::Stamps) && !matches!(body, IdentityBody::Restore(_)) {
            changes.extend(self.identities.switches_after(&changes, at));
        }
        let changes = changes.into_iter().map(ControlChange::Identity).collect();
        Ok((changes, Vec::new()))
    }

    fn begin_directory(&self, level: FormatLevel) -> Step {
        if !level.can_begin_a_cluster() {
            return Err(Refusal::Malformed);
        }
        let changes = [ControlChange::PutFormatLevel(level), ControlChange::Identity(IdentityChange::PutIamApi(true))];
        Ok((if self.format_level == FormatLevel::default() { changes.into() } else { Vec::new() }, Vec::new()))
    }

    /// Refuses a new name that differs from another one only in letter case.
    fn check_new_name(&self, id: &NameId) -> Result<(), Refusal> {
        let is_taken = self.follows(Rule::DistinctNames) && self.identities.has_name_like(id);
        if is_taken { Err(Refusal::PrincipalExists) } else { Ok(()) }
    }

    fn create_principal(&self, at: Timestamp, body: &CreatePrincipal) -> Changes {
        check_unique_id(&body.unique_id)?;
        if !body.certificate.as_ref().is_none_or(|uri| (1..=CERTIFICATE_BYTES_MAX).contains(&uri.len())) {
            return Err(Refusal::Malformed);
        }
        check_tags(&body.tags)?;
        if self.identities.principal(&body.id).is_some() {
            return Err(Refusal::PrincipalExists);
        }
        self.check_new_name(&NameId::User(body.id.clone()))?;
        if body.certificate.as_ref().is_some_and(|uri| self.identities.has_certificate(uri)) {
            return Err(Refusal::PrincipalExists);
        }
        if self.identities.users_of(&body.id.account) >= limits::USERS_PER_ACCOUNT_MAX {
            return Err(Refusal::IdentityLimit);
        }
        put_principal(PrincipalEntry {
            id: body.id.clone(),
            unique_id: body.unique_id.clone(),
            path: body.path.clone(),
            created_at: at,
            enabled: true,
            certificate: body.certificate.clone(),
            policies: Default::default(),
            boundary: None,
            managed: ManagedPolicies::default(),
            tags: body.tags.clone(),
        })
    }

    fn change_principal(&self, id: &PrincipalId, change: &PrincipalChange) -> Changes {
        let found = self.identities.principal(id).ok_or(Refusal::PrincipalNotFound)?;
        let mut entry = PrincipalEntry::clone(found);
        let PrincipalEntry { enabled, policies, boundary, managed, .. } = &mut entry;
        Common { enabled, policies, boundary, managed }.change(change, self.format_level)?;
        put_principal(entry)
    }

    fn delete_principal(&self, index: u64, id: &PrincipalId) -> Changes {
        let user = self.identities.principal(id).ok_or(Refusal::PrincipalNotFound)?;
        let keys = self.identities.access_keys_of(id).map(|key| IdentityChange::DeleteAccessKey(key.id.clone()));
        let former = self.former(index, NameId::User(id.clone()), &user.path, &user.unique_id);
        Ok(keys.chain([IdentityChange::DeletePrincipal(id.clone())]).chain(former).collect())
    }

    /// Returns the row for a deleted principal.
    fn former(&self, index: u64, id: NameId, path: &IamPath, unique_id: &str) -> Option<IdentityChange> {
        let deleted = self.identities.revision().unwrap_or_default().name_epoch(index);
        let line = FormerPrincipal { deleted, id, path: path.clone(), unique_id: unique_id.to_owned() };
        (self.follows(Rule::FormerPrincipals)).then(|| IdentityChange::PutFormer(Arc::new(line)))
    }

    fn create_access_key(
        &self,
        at: Timestamp,
        id: &AccessKeyId,
        user: &PrincipalId,
        boxes: &RecipientBoxes,
    ) -> Changes {
        self.identities.principal(user).ok_or(Refusal::PrincipalNotFound)?;
        if self.identities.access_key(id).is_some() {
            return Err(Refusal::AccessKeyExists);
        }
        if self.identities.access_keys_of(user).count() >= limits::ACCESS_KEYS_PER_USER_MAX {
            return Err(Refusal::IdentityLimit);
        }
        self.check_recipients(boxes)?;
        let (id, user, boxes) = (id.clone(), user.clone(), boxes.clone());
        let entry = AccessKeyEntry { id, user, created_at: at, enabled: true, boxes };
        Ok(vec![IdentityChange::PutAccessKey(Arc::new(entry))])
    }

    fn change_access_key(&self, id: &AccessKeyId, change: impl FnOnce(&mut AccessKeyEntry)) -> Changes {
        let mut entry = AccessKeyEntry::clone(self.identities.access_key(id).ok_or(Refusal::AccessKeyNotFound)?);
        change(&mut entry);
        Ok(vec![IdentityChange::PutAccessKey(Arc::new(entry))])
    }

    fn delete_access_key(&self, id: &AccessKeyId) -> Changes {
        self.identities.access_key(id).ok_or(Refusal::AccessKeyNotFound)?;
        Ok(vec![IdentityChange::DeleteAccessKey(id.clone())])
    }

    fn reseal_access_key(&self, id: &AccessKeyId, boxes: &RecipientBoxes) -> Changes {
        let old = &self.identities.access_key(id).ok_or(Refusal::AccessKeyNotFound)?.boxes;
        let resealed = self.resealed(old, boxes)?;
        self.change_access_key(id, |key| key.boxes = resealed)
    }

    /// Adds boxes to those of a secret. Each must be for a Region that has none that it can open.
    fn resealed(&self, old: &RecipientBoxes, new: &RecipientBoxes) -> Result<RecipientBoxes, Refusal> {
        let is_wanted = |(region, new): (&RegionName, &RecipientBox)| {
            self.is_recipient(region, new) && old.get(region).is_none_or(|old| !self.is_recipient(region, old))
        };
        if new.is_empty() || !new.iter().all(is_wanted) {
            return Err(Refusal::BoxesMismatch);
        }
        let both = old.iter().chain(new);
        Ok(both.map(|(region, sealed)| (region.clone(), sealed.clone())).collect())
    }

    /// Refuses boxes that are not for exactly the Regions that serve requests, sealed to their present sealing keys.
    fn check_recipients(&self, boxes: &RecipientBoxes) -> Result<(), Refusal> {
        let counted =
            self.regions.values().filter(|entry| entry.left_at.is_none() || !self.follows(Rule::PresentRecipients));
        let serving = counted.filter(|entry| entry.role == RegionRole::Full).map(|entry| &entry.region);
        let current = boxes.iter().all(|(region, sealed)| self.is_recipient(region, sealed));
        if serving.eq(boxes.keys()) && current { Ok(()) } else { Err(Refusal::BoxesMismatch) }
    }
}

/// The properties that users and roles share, borrowed for a change.
struct Common<'a> {
    enabled: &'a mut bool,
    policies: &'a mut BTreeMap<IamName, String>,
    boundary: &'a mut Option<String>,
    managed: &'a mut ManagedPolicies,
}

impl Common<'_> {
    fn change(self, change: &PrincipalChange, level: FormatLevel) -> Result<(), Refusal> {
        match change {
            PrincipalChange::Enabled(enabled) => *self.enabled = *enabled,
            PrincipalChange::PutPolicy(name, document) => {
                check_document(document, level)?;
                self.policies.insert(name.clone(), document.clone());
                if !level.admits_inline_policies(self.policies) {
                    return Err(Refusal::IdentityLimit);
                }
            }
            PrincipalChange::DeletePolicy(name) => {
                self.policies.remove(name).ok_or(Refusal::PolicyNotFound)?;
            }
            PrincipalChange::Boundary(Some(document)) => {
                check_document(document, level)?;
                *self.boundary = Some(document.clone());
                self.managed.boundary = None;
            }
            PrincipalChange::Boundary(None) => {
                if self.boundary.take().is_none() {
                    self.managed.boundary.take().ok_or(Refusal::PolicyNotFound)?;
                }
            }
        }
        Ok(())
    }
}

fn check_unique_id(id: &str) -> Result<(), Refusal> {
    if (1..=UNIQUE_ID_BYTES_MAX).contains(&id.len()) { Ok(()) } else { Err(Refusal::Malformed) }
}

fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), Refusal> {
    let fits = |(key, value): (&String, &String)| {
        (1..=limits::PRINCIPAL_TAG_KEY_BYTES_MAX).contains(&key.len())
            && value.len() <= limits::PRINCIPAL_TAG_VALUE_BYTES_MAX
    };
    let all_fit = tags.len() <= limits::TAGS_PER_PRINCIPAL_MAX && tags.iter().all(fits);
    if all_fit { Ok(()) } else { Err(Refusal::IdentityLimit) }
}

fn check_document(document: &str, level: FormatLevel) -> Result<(), Refusal> {
    if (1..=level.directory_policy_bytes_max()).contains(&document.len()) {
        Ok(())
    } else {
        Err(Refusal::IdentityLimit)
    }
}

fn put_principal(entry: PrincipalEntry) -> Changes {
    Ok(vec![IdentityChange::PutPrincipal(Arc::new(entry))])
}
