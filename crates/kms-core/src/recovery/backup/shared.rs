//! What a backup has of the state that all Regions share, apart from key sets.

use crate::control::identity::{IdentityChange, IdentityState, Meant, NameId, Position, Switch};
use crate::control::{ControlChange, ControlState, Operators, ResidencyRules};
use crate::regional::GrantRecord;
use kms_types::NameEpoch;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Most rows in a part whose rows do not depend on each other.
const ROWS_PER_PART: usize = 100;

/// Users with their access keys, roles, managed policies, deleted principals, the switch of the IAM API, residency rules
/// and operators, or a part of them. Session token keys are left out, so sessions end with their cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedBackup {
    /// The directory of principals.
    pub directory: IdentityState,
    /// The residency rules.
    pub rules: Option<Arc<ResidencyRules>>,
    /// The operators and the revoked certificates. They do not return to a new cluster, which has another authority.
    pub operators: Option<Arc<Operators>>,
}

impl SharedBackup {
    /// Returns what a backup has of a control state.
    #[must_use]
    pub fn of(control: &ControlState) -> Self {
        let directory = control.identities().rows().map(ControlChange::Identity);
        let rules = control.residency().cloned().map(ControlChange::PutResidencyRules);
        let operators = Some(control.operators()).filter(|list| **list != Operators::default());
        let rows = directory.chain(rules).chain(operators.map(ControlChange::PutOperators));
        rows.collect()
    }

    /// Returns whether backups have rows of this kind.
    #[must_use]
    pub const fn has_row(change: &ControlChange) -> bool {
        use IdentityChange::{DeleteSessionKey, PutRestoredAsOf, PutSessionKey};
        match change {
            ControlChange::Identity(row) => !matches!(row, PutSessionKey(_) | DeleteSessionKey(_) | PutRestoredAsOf(_)),
            ControlChange::PutResidencyRules(_) | ControlChange::PutOperators(_) => true,
            _ => false,
        }
    }

    /// Applies a changed row, if backups have its kind.
    pub fn absorb(&mut self, change: &ControlChange) {
        match change {
            ControlChange::Identity(row) if Self::has_row(change) => self.directory.absorb(row),
            ControlChange::PutResidencyRules(rules) => self.rules = Some(Arc::clone(rules)),
            ControlChange::PutOperators(operators) => self.operators = Some(Arc::clone(operators)),
            _ => {}
        }
    }

    /// Returns every row.
    pub fn rows(&self) -> impl Iterator<Item = ControlChange> {
        let rules = self.rules.clone().map(ControlChange::PutResidencyRules);
        let operators = self.operators.clone().map(ControlChange::PutOperators);
        self.directory.rows().map(ControlChange::Identity).chain(rules).chain(operators)
    }

    /// Returns whether there is nothing to restore. The switch of the IAM API matters only together with principals.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        use IdentityChange::{PutIamApi, PutPause, PutRevision};
        self.rows().all(|row| matches!(row, ControlChange::Identity(PutIamApi(_) | PutRevision(_) | PutPause(_))))
    }

    /// Divides the rows into the parts that return together. The stages must return in this order, each after the one
    /// before is complete. Revoked certificates come first, because a new cluster accepts them until then. Deleted principals
    /// decide whom the names in all texts mean. Switches, the state of the IAM API and managed policies precede the users and
    /// roles whose permissions they decide.
    #[must_use]
    pub fn stages(&self) -> [Vec<Self>; 4] {
        let (directory, part) = (&self.directory, |row| Self::from_iter([ControlChange::Identity(row)]));
        let former = directory.former_principals().map(|former| part(IdentityChange::PutFormer(Arc::clone(former))));
        let users = directory.principals().map(|user| {
            let keys = directory.access_keys_of(&user.id).cloned().map(IdentityChange::PutAccessKey);
            keys.chain([IdentityChange::PutPrincipal(Arc::clone(user))]).map(ControlChange::Identity).collect()
        });
        let roles = directory.roles().map(|role| part(IdentityChange::PutRole(Arc::clone(role))));
        let rules = self.rules.iter().map(|rules| Self { rules: Some(Arc::clone(rules)), ..Self::default() });
        let policies = directory.policies().map(|policy| part(IdentityChange::PutPolicy(Arc::clone(policy))));
        let switch = part(IdentityChange::PutIamApi(directory.serves_iam()));
        let profiles = directory.profiles().map(|profile| part(IdentityChange::PutProfile(Arc::clone(profile))));
        [
            self.operators_part().into_iter().chain(former).collect(),
            in_parts(directory.switches().cloned().map(IdentityChange::PutSwitch)),
            policies.chain(profiles).chain([switch]).collect(),
            users.chain(roles).chain(rules).collect(),
        ]
    }

    /// Returns the stages for the cluster that made the backup: the withdrawals, and then what a restore only names.
    #[must_use]
    pub fn stages_for_own_cluster(&self) -> [Vec<Self>; 4] {
        let [_, _, policies, principals] = self.stages();
        let opened = self.directory.switches().filter(|switch| switch.position == Position::On);
        [self.withdrawals(), in_parts(opened.cloned().map(IdentityChange::PutSwitch)), policies, principals]
    }

    /// Returns the parts that can withdraw access from the cluster that made the backup: what is deleted, disabled or
    /// revoked. Certificates come last, because the operator who restores may use one of them.
    #[must_use]
    pub fn withdrawals(&self) -> Vec<Self> {
        let mut parts = in_parts(self.directory.deleted_principals().cloned().map(IdentityChange::PutFormer));
        parts.extend(in_parts(self.closed_switches().cloned().map(IdentityChange::PutSwitch)));
        parts.extend(self.operators_part());
        parts
    }

    /// Returns the part with the operators and the revoked certificates.
    #[must_use]
    pub fn operators_part(&self) -> Option<Self> {
        self.operators.clone().map(|list| Self::from_iter([ControlChange::PutOperators(list)]))
    }

    /// Returns whether this state has every withdrawal of another one, or a later request in its place. That holds for
    /// every later state of the same control log.
    #[must_use]
    pub fn has_withdrawals_of(&self, other: &Self) -> bool {
        let (directory, operators) = (&self.directory, self.operators.clone().unwrap_or_default());
        other
            .directory
            .deleted_principals()
            .all(|former| directory.deletion_of(&former.id, &former.unique_id).is_some())
            && other.closed_switches().all(|switch| !switch.supersedes(directory.switch(&switch.of)))
            && other.operators.iter().all(|list| operators.missing_of(list).next().is_none())
    }

    /// Returns whether this can be the same state as another one, or a later state of its control log.
    #[must_use]
    pub fn may_follow(&self, other: &Self) -> bool {
        let clock = |state: &Self| state.directory.revision().map(|revision| revision.at);
        clock(self) >= clock(other) && !self.directory.has_skipped(&other.directory) && self.has_withdrawals_of(other)
    }

    /// Returns whether one of these users and roles, also a deleted one, exists in a directory.
    #[must_use]
    pub fn shares_principal_with(&self, other: &IdentityState) -> bool {
        let users = self.directory.principals().map(|user| user.user_id());
        let roles = self.directory.roles().map(|role| role.unique_id.as_str());
        let deleted = self.directory.former_principals().map(|former| former.unique_id.as_str());

        // The unique ID of a renamed user is longer than its user ID.
        let is_user = |id: &str| other.principals().any(|user| user.unique_id == id);
        users.chain(roles).chain(deleted).any(|id| other.named_by(id).is_some() || is_user(id))
    }

    fn closed_switches(&self) -> impl Iterator<Item = &Switch> {
        self.directory.switches().filter(|switch| switch.position != Position::On)
    }

    /// Returns the deleted principals that texts of these epochs follow. A new cluster finds its own epochs for the
    /// texts through them. The result also has the revision.
    #[must_use]
    pub fn landmarks(&self, epochs: impl IntoIterator<Item = NameEpoch>) -> Self {
        let former = epochs.into_iter().filter_map(|epoch| self.directory.last_deleted_until(epoch));
        let former = former.map(|former| IdentityChange::PutFormer(Arc::clone(former)));
        former.chain(self.directory.revision().map(IdentityChange::PutRevision)).map(ControlChange::Identity).collect()
    }

    /// Returns whether a grant may return to a new cluster. Its grantee must not be deleted, and its name must not be
    /// among those that other principals have there.
    #[must_use]
    pub fn keeps_grantee(&self, grant: &GrantRecord, taken: &BTreeSet<NameId>) -> bool {
        grant.grantee.arn().is_none_or(|arn| {
            let is_gone = matches!(self.directory.meant(arn, grant.names), Meant::Gone { .. });
            !is_gone && NameId::of_arn(arn).is_none_or(|id| !taken.contains(&id))
        })
    }
}

fn in_parts(rows: impl Iterator<Item = IdentityChange>) -> Vec<SharedBackup> {
    let rows: Vec<ControlChange> = rows.map(ControlChange::Identity).collect();
    rows.chunks(ROWS_PER_PART).map(|rows| rows.iter().cloned().collect()).collect()
}

impl FromIterator<ControlChange> for SharedBackup {
    fn from_iter<T: IntoIterator<Item = ControlChange>>(rows: T) -> Self {
        let mut shared = Self::default();
        rows.into_iter().for_each(|row| shared.absorb(&row));
        shared
    }
}
